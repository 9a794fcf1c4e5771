//! Converts image-only uploads to portable snapshots, on dedicated threads.
//!
//! An *image-only* snapshot contains just a plugin instance's memory, which only the same plugin can load. A *portable*
//! snapshot contains the state as serialized by the plugin, which other plugins can read too.

use std::convert::Infallible;
use std::io;
use std::sync::Arc;

use coracle_client::Code;
use coracle_contract::Digest;
use coracle_driver::fsm::{ConvertError, SnapshotHeader, convert};
use coracle_driver::payload::Attachment;
use coracle_driver::{Section, SnapshotError, SnapshotStore as _, SnapshotWriter};
use coracle_log::SnapshotFiles;
use coracle_proto::GroupId;
use coracle_runtime::{STACK_BYTES, Urgency};
use tokio::sync::{OwnedMutexGuard, Semaphore, oneshot};
use tokio::time::{Instant, timeout_at};
use tracing::warn;

use super::disk_space::SpaceChecker;
use super::uses::ArtifactTracker;
use crate::server::artifacts::machines::Sandboxes;
use crate::server::rpc::{Failure, FailureKind};

/// The tracing target. It keeps this module's former path, because operators' log filters depend on it.
const LOG_TARGET: &str = "coracle_node::server::library::converter";

/// The maximum number of concurrent conversions per node. Each uses a thread and guest memory.
const MAX_CONVERSIONS: usize = 4;

/// The number of bytes written between disk space checks.
const SPACE_CHECK_INTERVAL_BYTES: u64 = 4 << 20;

#[derive(Debug)]
pub(crate) struct Converter {
    sandboxes: Sandboxes,
    files: SnapshotFiles,
    uses: Arc<ArtifactTracker>,
    room: SpaceChecker,
    permits: Arc<Semaphore>,
}

/// The parameters of a conversion.
#[derive(Debug)]
pub(crate) struct Conversion {
    pub(crate) image: Digest,
    /// The file's header, with the spec under which its plugin should run.
    pub(crate) header: SnapshotHeader,
    /// The group of the fsm that is to be restored.
    pub(crate) group: GroupId,
    /// The key of the tenant whose quota the converted file counts toward.
    pub(crate) tenant: String,
}

impl Converter {
    pub(super) fn new(
        sandboxes: Sandboxes,
        files: SnapshotFiles,
        uses: Arc<ArtifactTracker>,
        room: SpaceChecker,
    ) -> Self {
        Self {
            sandboxes,
            files,
            uses,
            room,
            permits: Arc::new(Semaphore::new(MAX_CONVERSIONS)),
        }
    }

    /// Converts an upload to a file that any plugin can restore. Returns its digest and the fsm's lock.
    ///
    /// A guest cannot be interrupted, so its thread keeps the lock if the client gives up. This limits each fsm to one
    /// conversion.
    pub(crate) async fn convert(
        self: &Arc<Self>,
        conversion: Conversion,
        group_guard: OwnedMutexGuard<()>,
        deadline: Instant,
    ) -> Result<(Digest, OwnedMutexGuard<()>), Failure> {
        let permit = timeout_at(deadline, Arc::clone(&self.permits).acquire_owned()).await;
        let permit = permit.ok().and_then(Result::ok).ok_or(FailureKind::Busy)?;
        let (converter, plugin) = (Arc::clone(self), conversion.header.spec.plugin);
        let (answer, answered) = oneshot::channel();
        let thread = std::thread::Builder::new().name("converter".into());
        let spawned = thread.stack_size(STACK_BYTES).spawn(move || {
            let _permit = permit;
            if let Err(error) = Urgency::Background.apply() {
                warn!(target: LOG_TARGET, %error, "cannot change the thread priority");
            }
            let _ignored = answer.send((converter.run(conversion), group_guard));
        });
        let internal = |reason: String| Failure::not_applied(Code::Internal, reason);
        spawned.map_err(|error| internal(format!("cannot start a thread: {error}")))?;
        let ended = |_| internal("the thread that converts the image has ended".into());
        let (converted, group_guard) = answered.await.map_err(ended)?;
        Ok((
            converted.map_err(|error| failure(plugin, error))?,
            group_guard,
        ))
    }

    fn run(&self, conversion: Conversion) -> Result<Digest, ConvertError> {
        let Conversion {
            image,
            header,
            group,
            tenant,
        } = conversion;
        let sandboxes = self.sandboxes.of(group);
        let (group, last) = (header.group, header.last);
        let create = |header: &[u8]| {
            let writer: Box<dyn SnapshotWriter> = Box::new(SpaceCheckedWriter {
                file: self.files.create_image(group, last, header)?,
                room: self.room.clone(),
                written: 0,
                allowed_length: 0,
            });
            Ok(writer)
        };
        let mut reader = self.files.open_image(&image)?;
        let converted = convert(&sandboxes, header, reader.as_mut(), create)?;
        // Track the file like an upload, so that it is cleaned up even if the client has gone.
        let bytes = self.files.image(&converted)?.bytes;
        let what = Attachment::Image(converted);
        let Ok(()) = self
            .uses
            .record_upload(what, &tenant, bytes, |_| Ok::<_, Infallible>(()));
        Ok(converted)
    }
}

fn failure(plugin: Digest, error: ConvertError) -> Failure {
    let message = format!(
        "the file has only an image of plugin {plugin}, and {error}; everything is as before"
    );
    match error {
        ConvertError::Load(detail) | ConvertError::Save(detail) => Failure {
            detail: Some(Box::new(detail)),
            ..Failure::not_applied(Code::RestoreFailed, message)
        },
        ConvertError::NoMemory(_) => Failure::not_applied(Code::Busy, message),
        ConvertError::NoRoom(_) => Failure::not_applied(Code::DiskFull, message),
        ConvertError::Host(_) => Failure::not_applied(Code::Internal, message),
    }
}

/// A writer for a file of unknown length, which leaves as much disk space free as an upload does.
#[derive(Debug)]
struct SpaceCheckedWriter {
    file: Box<dyn SnapshotWriter>,
    room: SpaceChecker,
    written: u64,
    /// The length that the file may reach before the next disk space check.
    allowed_length: u64,
}

impl SnapshotWriter for SpaceCheckedWriter {
    fn write(&mut self, section: Section, bytes: &[u8]) -> Result<(), SnapshotError> {
        let (before, more) = (self.written, bytes.len() as u64);
        self.written += more;
        if self.written > self.allowed_length {
            let more = more.max(SPACE_CHECK_INTERVAL_BYTES);
            self.room
                .check(more, before)
                .map_err(|full| SnapshotError::Io {
                    context: "writing its state".into(),
                    source: io::Error::new(io::ErrorKind::StorageFull, full),
                })?;
            self.allowed_length = before + more;
        }
        self.file.write(section, bytes)
    }

    fn finish(self: Box<Self>) -> Result<Digest, SnapshotError> {
        self.file.finish()
    }
}

#[cfg(test)]
mod tests {
    use coracle_doubles::disk::MemoryDisk;
    use coracle_proto::LogId;

    use super::*;

    #[test]
    fn a_file_that_would_fill_the_disk_is_given_up_in_time() {
        let disk = Arc::new(MemoryDisk::new());
        disk.set_capacity(Some(8 * SPACE_CHECK_INTERVAL_BYTES));
        let files = SnapshotFiles::open(Arc::clone(&disk) as _, "snapshots".as_ref()).unwrap();
        let mut file = SpaceCheckedWriter {
            file: files
                .create_image(GroupId(1), LogId::default(), &[])
                .unwrap(),
            room: SpaceChecker {
                node: coracle_proto::NodeId(1),
                disk,
                low_water_bytes: 0,
            },
            written: 0,
            allowed_length: 0,
        };
        let step = vec![0; SPACE_CHECK_INTERVAL_BYTES as usize];

        let refused = (0..7).find_map(|_| file.write(Section::State, &step).err());

        let refused = ConvertError::from(refused.unwrap());
        assert!(matches!(refused, ConvertError::NoRoom(_)), "{refused:?}");
        drop(file);
        assert_eq!(files.images().unwrap(), []);
    }
}
