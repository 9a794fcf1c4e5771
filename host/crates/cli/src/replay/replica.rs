//! A local replica that replays an fsm's log with one build of a plugin.

use std::fmt::Display;
use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::sync::Arc;

use coracle_contract::Digest;
use coracle_contract::rows::Rows;
use coracle_driver::fsm::{Finding, RoundTrip, Solo, SoloError};
use coracle_driver::{SnapshotRef, SnapshotStore as _};
use coracle_log::{RealDisk, SnapshotFiles, inspect_snapshot};
use coracle_proto::{GroupId, Index};
use coracle_runtime::{Engine, STACK_BYTES, SolePlugin};
use tempfile::TempDir;

use super::super::calls::ReplayedEntry;
use super::super::history::{History, prepare_for_replay};
use super::super::{Failure, plugin};
use coracle_node::migration::saved;

/// The chunk size for copying a snapshot.
const CHUNK_BYTES: u64 = 1 << 20;

/// The placeholder group id for a replay without a snapshot. Plugins cannot observe it.
const GROUP: GroupId = GroupId(1);

/// A local replica with a temporary directory for its snapshots.
#[derive(Debug)]
pub(in super::super) struct LocalReplica {
    solo: Solo,
    files: SnapshotFiles,
    group: GroupId,
    plugin: Arc<SolePlugin>,
    /// The snapshot from which the replica started.
    first: Option<SnapshotRef>,
    _folder: TempDir,
}

/// Creates the engine that runs plugins. A process needs only one.
pub(in super::super) fn engine() -> Result<Arc<Engine>, Failure> {
    crate::build::engine().map(Arc::new).map_err(failed)
}

/// Compiles a plugin.
pub(in super::super) fn stage(
    engine: &Arc<Engine>,
    plugin: &[u8],
) -> Result<Arc<SolePlugin>, Failure> {
    let staged = SolePlugin::stage(Arc::clone(engine), plugin.to_vec());
    let staged = staged.map_err(|e| failed(format!("cannot load the plugin: {e}")))?;
    Ok(Arc::new(staged))
}

/// Runs `work` on a thread whose stack is large enough for calling plugins.
pub(in super::super) async fn run_on_plugin_thread<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Failure> + Send + 'static,
) -> Result<T, Failure> {
    let (sender, receiver) = tokio::sync::oneshot::channel();
    let thread = std::thread::Builder::new().stack_size(STACK_BYTES);
    let started = thread.spawn(move || {
        // The receiver may already have been dropped.
        let _ = sender.send(work());
    });
    started.map_err(failed)?;
    let done = receiver.await;
    done.unwrap_or_else(|_| Err(Failure::other("the replay thread stopped unexpectedly")))
}

impl LocalReplica {
    /// Starts a replica at the beginning of `history`, and queues the entries up to `to`.
    pub(in super::super) fn begin(
        plugin: &Arc<SolePlugin>,
        history: &History,
        to: Index,
    ) -> Result<Self, Failure> {
        let begun = Self::from_snapshot(plugin, history.snapshot.as_deref())?;
        let mut side = begun.map_err(Failure::other)?;
        side.enqueue(history, to);
        Ok(side)
    }

    /// Starts a replica from a snapshot file, or with no state. The inner error is the plugin's reason for failing.
    pub(super) fn from_snapshot(
        plugin: &Arc<SolePlugin>,
        snapshot: Option<&Path>,
    ) -> Result<Result<Self, String>, Failure> {
        let Some(path) = snapshot else {
            return Self::start(plugin, GROUP, |_| Ok(None));
        };
        let info = inspect_snapshot(path).map_err(failed)?.info;
        let file = File::open(path).map_err(failed)?;
        Self::start(plugin, info.group, |files| {
            let read = |at, buffer: &mut [u8]| file.read_exact_at(buffer, at).map_err(failed);
            copy(files, info.group, info.bytes, read).map(Some)
        })
    }

    /// Starts a replica of `plugin` from this replica's current state. The inner error is a plugin's reason for
    /// failing.
    pub(super) fn hand_over(
        &mut self,
        plugin: &Arc<SolePlugin>,
    ) -> Result<Result<Self, String>, Failure> {
        let saved = match self.solo.save() {
            Ok(saved) => saved,
            Err(SoloError::Guest(reason)) => return Ok(Err(format!("the old plugin: {reason}"))),
            Err(error) => return Err(failed(error)),
        };
        Self::start(plugin, self.group, |files| {
            let copied = files.copy_from(&self.files, self.group, saved.last, &saved.digest);
            copied.map(|()| Some(saved)).map_err(failed)
        })
    }

    fn start(
        plugin: &Arc<SolePlugin>,
        group: GroupId,
        begin: impl FnOnce(&SnapshotFiles) -> Result<Option<SnapshotRef>, Failure>,
    ) -> Result<Result<Self, String>, Failure> {
        let folder = tempfile::tempdir().map_err(failed)?;
        let disk = Arc::new(RealDisk::open(folder.path()).map_err(failed)?);
        let files = SnapshotFiles::open(disk, Path::new("snapshots")).map_err(failed)?;
        let snapshot = begin(&files)?;
        let (machines, store) = (Arc::clone(plugin), Arc::new(files.clone()));
        match Solo::begin(group, machines, store, snapshot.clone()) {
            Ok(solo) => Ok(Ok(Self {
                solo,
                files,
                group,
                plugin: Arc::clone(plugin),
                first: snapshot,
                _folder: folder,
            })),
            Err(SoloError::Guest(reason)) => Ok(Err(reason)),
            Err(error) => Err(failed(error)),
        }
    }

    /// Runs an upgrade's round-trip check on the initial snapshot. `digest` identifies this replica's plugin.
    pub(super) fn rehearse(self, digest: Digest) -> Result<Finding, Failure> {
        drop(self.solo);
        let Some(first) = &self.first else {
            return Ok(Ok(()));
        };
        let opened = self.files.open(self.group, first.last, &first.digest);
        let mut file = opened.map_err(failed)?;
        // Only the fsm's own snapshot size limit applies here.
        Ok(RoundTrip::new(&*self.plugin, Some(digest), &mut |_| Ok(())).of_file(file.as_mut()))
    }

    /// Queues the entries up to `to` that this replica has not applied yet.
    pub(super) fn enqueue(&mut self, history: &History, to: Index) {
        let applied = self.solo.status().applied;
        let next = history.entries.iter();
        let next = next.filter(|entry| entry.index > applied && entry.index <= to);
        let plugin = history.plugin.as_deref().map(plugin::digest);
        self.solo
            .commit(next.map(|entry| prepare_for_replay(entry, plugin)));
    }

    /// Applies the next queued entry. Returns `None` if the queue is empty.
    pub(in super::super) fn step(&mut self) -> Result<Option<ReplayedEntry>, Failure> {
        let applied = self.solo.step().map_err(failed)?;
        Ok(applied.map(|applied| ReplayedEntry::new(applied, self.solo.take_changes())))
    }

    /// Applies all queued entries.
    pub(super) fn finish(&mut self) -> Result<(), Failure> {
        while self.step()?.is_some() {}
        Ok(())
    }

    pub(super) fn rows(&self) -> Rows {
        self.solo.rows()
    }

    /// Returns whether the fsm has been created.
    pub(super) fn runs(&self) -> bool {
        self.solo.status().spec.is_some()
    }

    /// Returns the hash that replicas would compare at `index`, which must be the entry just applied.
    pub(super) fn head_at(&self, index: Index) -> Option<Digest> {
        self.solo.head_at(index)
    }

    /// Returns the hash of all outcomes, as `coracle status` shows it.
    pub(super) fn chain(&self) -> String {
        self.solo.status().chain.to_string()
    }
}

/// Copies a snapshot of `bytes` bytes into a replica's snapshot store, which verifies it.
fn copy(
    files: &SnapshotFiles,
    group: GroupId,
    bytes: u64,
    mut read: impl FnMut(u64, &mut [u8]) -> Result<(), Failure>,
) -> Result<SnapshotRef, Failure> {
    let mut receiver = files.receive(group).map_err(failed)?;
    let mut done = 0;
    while done < bytes {
        let mut piece = vec![0; (bytes - done).min(CHUNK_BYTES) as usize];
        read(done, &mut piece)?;
        receiver.write(&piece).map_err(failed)?;
        done += piece.len() as u64;
    }
    let (digest, header) = receiver.finish(None).map_err(failed)?;
    let header = saved::header(&header).map_err(failed)?;
    saved::present_snapshot(files, group, header.reference(digest)).map_err(failed)
}

fn failed(error: impl Display) -> Failure {
    Failure::other(error.to_string())
}
