//! Disk space checks for files from clients and peers.

use std::io;
use std::sync::Arc;

use coracle_client::Code;
use coracle_driver::Disk;
use coracle_proto::NodeId;

use crate::server::rpc::Failure;

/// The multiple of `storage.low_water_bytes` that uploads must leave free, so that uploads are refused before commands.
const UPLOAD_RESERVE_FACTOR: u64 = 2;

/// The maximum size of a peer's snapshot that is accepted even below the low-water mark, because it lets the log
/// shrink.
pub(super) const SMALL_SNAPSHOT_BYTES: u64 = 64 << 20;

/// Why an upload is refused.
#[derive(Debug, thiserror::Error)]
pub(crate) enum NoSpace {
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

/// Checks that incoming files fit on the disk.
#[derive(Debug, Clone)]
pub(crate) struct SpaceChecker {
    pub(crate) node: NodeId,
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) low_water_bytes: u64,
}

impl SpaceChecker {
    /// Refuses an upload of `bytes` if the disk would be too full, or if this upload and the earlier uploads
    /// (`earlier_bytes`) together would take more than half of the available space.
    pub(crate) fn check(&self, bytes: u64, earlier_bytes: u64) -> Result<(), NoSpace> {
        let left = self.low_water_bytes.saturating_mul(UPLOAD_RESERVE_FACTOR);
        self.check_remaining_space(left.max(earlier_bytes.saturating_add(bytes)), bytes, 0)
    }

    /// Refuses a temporary copy that does not fit even after `freed` bytes are removed. A copy may use more than half
    /// of the space.
    pub(crate) fn check_copy(&self, bytes: u64, freed: u64) -> Result<(), NoSpace> {
        let left = self.low_water_bytes.saturating_mul(UPLOAD_RESERVE_FACTOR);
        self.check_remaining_space(left, bytes, freed)
    }

    /// Refuses the rest of a peer's large snapshot if it would leave too little space to accept commands.
    pub(crate) fn check_transfer(&self, total: u64, received: u64) -> Result<(), NoSpace> {
        match total > SMALL_SNAPSHOT_BYTES && received < total {
            true => self.check_remaining_space(self.low_water_bytes, total - received, 0),
            false => Ok(()),
        }
    }

    /// Fails unless `left` bytes would remain free after writing `bytes` and deleting `freed` bytes.
    fn check_remaining_space(&self, left: u64, bytes: u64, freed: u64) -> Result<(), NoSpace> {
        let Some(free) = self.disk.free_bytes()? else {
            return Ok(());
        };
        match free.saturating_add(freed) < left.saturating_add(bytes) {
            true => Err(NoSpace::Full {
                node: self.node,
                bytes,
                free,
                left,
            }),
            false => Ok(()),
        }
    }
}

impl From<NoSpace> for Failure {
    fn from(error: NoSpace) -> Self {
        Self::not_applied(Code::DiskFull, error.to_string())
    }
}

#[cfg(test)]
mod tests {
    use coracle_doubles::disk::MemoryDisk;

    use super::*;

    fn with_free(bytes: u64) -> SpaceChecker {
        let disk = MemoryDisk::new();
        disk.set_capacity(Some(bytes));
        SpaceChecker {
            node: NodeId(2),
            disk: Arc::new(disk),
            low_water_bytes: 100,
        }
    }

    #[test]
    fn a_copy_needs_its_bytes_once() {
        let fits = |bytes, freed| with_free(1000).check_copy(bytes, freed).is_ok();
        assert!(fits(800, 0) && !fits(801, 0));
        assert!(fits(850, 50) && !fits(851, 50));
    }

    #[test]
    fn only_a_large_transfer_must_stay_above_the_mark() {
        let large = SMALL_SNAPSHOT_BYTES + 1;
        assert!(with_free(50).check_transfer(large - 1, 0).is_ok());
        assert!(with_free(1000).check_transfer(large, large - 900).is_ok());
        assert!(with_free(1000).check_transfer(large, large - 901).is_err());
    }

    #[test]
    fn uploads_leave_room_for_commands_and_as_much_as_they_take() {
        let disk = MemoryDisk::new();
        disk.set_capacity(Some(1000));
        let room = SpaceChecker {
            node: NodeId(2),
            disk: Arc::new(disk),
            low_water_bytes: 100,
        };
        assert!(room.check(500, 0).is_ok());
        assert!(room.check(501, 0).is_err(), "more than half");
        assert!(room.check(100, 800).is_ok());
        let full = room.check(100, 801).unwrap_err().to_string();
        assert!(full.contains("n2 has 1000 bytes free"), "{full}");
        let room = SpaceChecker {
            low_water_bytes: 480,
            ..room
        };
        assert!(room.check(40, 0).is_ok());
        assert!(room.check(41, 0).is_err(), "twice the mark");
    }
}
