//! Room on the disk for what clients bring.

use std::io;
use std::sync::Arc;

use coracle_client::Code;
use coracle_driver::Disk;
use coracle_proto::NodeId;

use crate::server::rpc::Failure;

/// Uploads leave so many times `storage.low_water_bytes` free: when there is no room for them, commands
/// are still taken.
const LEFT_BY_UPLOADS: u64 = 2;

/// Why an upload is refused.
#[derive(Debug, thiserror::Error)]
pub(crate) enum NoRoom {
    #[error(
        "the disk of {node} has {free} bytes free, {bytes} more would leave less than {left}: free some space"
    )]
    Full {
        node: NodeId,
        bytes: u64,
        free: u64,
        left: u64,
    },
    #[error("the free space of the disk is not known: {0}")]
    Unknown(#[from] io::Error),
}

/// What is left for uploads.
#[derive(Debug, Clone)]
pub(crate) struct Room {
    pub(crate) node: NodeId,
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) low_water_bytes: u64,
}

impl Room {
    /// Refuses an upload of so many bytes if the disk would be too full, or if there are `others` of its
    /// kind and all of them together would take more than half of the room.
    pub(crate) fn check(&self, bytes: u64, others: u64) -> Result<(), NoRoom> {
        let Some(free) = self.disk.free_bytes()? else {
            return Ok(());
        };
        let left = self.low_water_bytes.saturating_mul(LEFT_BY_UPLOADS);
        let left = left.max(others.saturating_add(bytes));
        match free < left.saturating_add(bytes) {
            true => Err(NoRoom::Full {
                node: self.node,
                bytes,
                free,
                left,
            }),
            false => Ok(()),
        }
    }
}

impl From<NoRoom> for Failure {
    fn from(error: NoRoom) -> Self {
        Self::not_applied(Code::DiskFull, error.to_string())
    }
}

#[cfg(test)]
mod tests {
    use coracle_doubles::disk::MemoryDisk;

    use super::*;

    #[test]
    fn uploads_leave_room_for_commands_and_as_much_as_they_take() {
        let disk = MemoryDisk::new();
        disk.set_capacity(Some(1000));
        let room = Room {
            node: NodeId(2),
            disk: Arc::new(disk),
            low_water_bytes: 100,
        };
        assert!(room.check(500, 0).is_ok());
        assert!(room.check(501, 0).is_err(), "more than half");
        assert!(room.check(100, 800).is_ok());
        let full = room.check(100, 801).unwrap_err().to_string();
        assert!(full.contains("n2 has 1000 bytes free"), "{full}");
        let room = Room {
            low_water_bytes: 480,
            ..room
        };
        assert!(room.check(40, 0).is_ok());
        assert!(room.check(41, 0).is_err(), "twice the mark");
    }
}
