//! Builds self-contained copies of snapshots that link table files, for download.
//!
//! Range requests need the length and digest of the whole file, so the copy is written first. It is an unnamed file,
//! which is freed when its last handle closes, even in a crash. It outlives its snapshot, because a download may span
//! many checkpoints.

use std::collections::BTreeMap;
use std::fs::File;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use coracle_client::{Code, DigestHex, SnapshotInfo};
use coracle_contract::Digest;
use coracle_driver::SnapshotReader;
use coracle_log::layers_of_file;
use coracle_proto::{GroupId, Index, LogId};
use tokio::sync::Mutex as AsyncMutex;
use tokio::time::{Duration, Instant, sleep};

use crate::backup::whole::FlatSnapshot;
use crate::server::artifacts::ArtifactStore;
use crate::server::artifacts::transfers::{Transfers, blocking};
use crate::server::components::Components;
use crate::server::rpc::Failure;

/// The maximum number of copies per node. The least recently used is evicted.
const MAX_COPIES: usize = 8;

/// The idle time after which a copy is deleted.
const IDLE_TIME: Duration = Duration::from_secs(300);

type Copies = BTreeMap<(GroupId, Index), StandaloneCopy>;

/// A file's description and its reader.
type OpenCopy = (SnapshotInfo, Box<dyn SnapshotReader>);

#[derive(Debug)]
struct StandaloneCopy {
    /// The digest of the source snapshot.
    source: DigestHex,
    info: SnapshotInfo,
    file: File,
    last_used: Instant,
}

#[derive(Debug)]
pub(super) struct Downloads {
    artifacts: Arc<ArtifactStore>,
    transfers: Arc<Transfers>,
    folder: PathBuf,
    copies: Mutex<Copies>,
    /// Serializes writes, so that the disk space check remains valid.
    writing: Arc<AsyncMutex<()>>,
}

impl Downloads {
    pub(super) fn new(parts: &Components) -> Arc<Self> {
        Arc::new(Self {
            artifacts: Arc::clone(&parts.artifacts),
            transfers: Arc::clone(&parts.transfers),
            folder: parts.settings.file.data_dir.clone(),
            copies: Mutex::default(),
            writing: Arc::default(),
        })
    }

    /// Opens the existing copy for `key`, if any. `source` is the digest of its snapshot, if that still exists.
    pub(super) async fn kept(
        &self,
        key: (GroupId, Index),
        source: Option<DigestHex>,
    ) -> Result<Option<OpenCopy>, Failure> {
        let (info, file) = match self.copies().get_mut(&key) {
            Some(copy) if source.is_none_or(|digest| digest == copy.source) => {
                copy.last_used = Instant::now();
                (copy.info.clone(), copy.file.try_clone())
            }
            _ => return Ok(None),
        };
        let layers = blocking(move || anyhow::Ok(layers_of_file(file?, "to download".into())?));
        Ok(layers
            .await
            .map_err(internal)?
            .pop()
            .map(|layer| (info, layer)))
    }

    /// Opens or creates the copy of a snapshot. Writing continues if the client gives up, so that a retry finds the
    /// copy.
    pub(super) async fn open_or_create(
        self: &Arc<Self>,
        snapshot: SnapshotInfo,
    ) -> Result<OpenCopy, Failure> {
        let (key, source) = (
            (GroupId(snapshot.group), snapshot.index),
            Some(snapshot.digest),
        );
        if let Some(found) = self.kept(key, source).await? {
            return Ok(found);
        }
        let last = LogId {
            term: snapshot.term,
            index: snapshot.index,
        };
        let (artifacts, digest) = (Arc::clone(&self.artifacts), Digest(snapshot.digest.0));
        // Open the files before waiting for the lock, so that a checkpoint cannot delete them.
        let flat_snapshot = blocking(move || {
            FlatSnapshot::of(
                artifacts.files.layers(key.0, last, &digest)?,
                artifacts.plugins.engine.store(),
            )
        });
        let flat_snapshot = flat_snapshot
            .await
            .map_err(|reason| Failure::not_applied(Code::NotFound, reason))?;
        let write_guard = Arc::clone(&self.writing).lock_owned().await;
        if let Some(found) = self.kept(key, source).await? {
            return Ok(found);
        }
        self.free_space(flat_snapshot.bytes)?;
        let this = Arc::clone(self);
        let written = tokio::spawn(async move {
            let _write_guard = write_guard;
            if let Err(reason) = this.write(flat_snapshot, snapshot).await {
                return Err(
                    match this.transfers.detect_damage(key.0, (last, digest)).await {
                        true => Failure::not_applied(
                            Code::Unavailable,
                            format!(
                                "the snapshot is damaged on this node: retry after the automatic repair, or use \
                                 another node ({reason})"
                            ),
                        ),
                        false => internal(reason),
                    },
                );
            }
            this.kept(key, source).await
        });
        let found = written
            .await
            .map_err(|error| internal(error.to_string()))??;
        found.ok_or_else(|| internal("the copy was deleted before it could be opened".into()))
    }

    fn free_space(&self, bytes: u64) -> Result<(), Failure> {
        // Evict nothing if the new copy would not fit anyway.
        let kept = self.copies().values().map(|copy| copy.info.bytes).sum();
        self.artifacts.room.check_copy(bytes, kept)?;
        loop {
            let (room, mut copies) = (self.artifacts.room.check_copy(bytes, 0), self.copies());
            let oldest = copies
                .iter()
                .min_by_key(|entry| entry.1.last_used)
                .map(|entry| *entry.0);
            match oldest.filter(|_| room.is_err() || copies.len() >= MAX_COPIES) {
                Some(key) => copies.remove(&key),
                None => return Ok(room?),
            };
        }
    }

    async fn write(
        self: &Arc<Self>,
        flat_snapshot: FlatSnapshot,
        mut info: SnapshotInfo,
    ) -> Result<(), String> {
        let (key, source) = ((GroupId(info.group), info.index), info.digest);
        let folder = self.folder.clone();
        let copy = blocking(move || {
            let mut file = tempfile::tempfile_in(folder)?;
            info.digest = DigestHex(flat_snapshot.write(&mut file)?.0);
            info.bytes = file.metadata()?.len();
            let last_used = Instant::now();
            anyhow::Ok(StandaloneCopy {
                source,
                info,
                file,
                last_used,
            })
        });
        let (copy, this) = (copy.await?, Arc::downgrade(self));
        self.copies().insert(key, copy);
        tokio::spawn(async move {
            while let Some(remaining) = this.upgrade().and_then(|downloads| downloads.expire(key)) {
                sleep(remaining).await;
            }
        });
        Ok(())
    }

    /// Removes expired copies, and returns the remaining lifetime of the copy for `key`.
    fn expire(&self, key: (GroupId, Index)) -> Option<Duration> {
        let mut copies = self.copies();
        copies.retain(|_, copy| copy.last_used.elapsed() < IDLE_TIME);
        Some(IDLE_TIME.saturating_sub(copies.get(&key)?.last_used.elapsed()))
    }

    fn copies(&self) -> MutexGuard<'_, Copies> {
        self.copies.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn internal(reason: String) -> Failure {
    Failure::not_applied(
        Code::Internal,
        format!("cannot create a self-contained copy of the snapshot: {reason}"),
    )
}
