//! Writes images to snapshot files in the background, while the worker keeps applying entries.
//!
//! A file contains only the pages changed since the previous file, as long as all layers together have at most twice
//! the pages of the image.
//!
//! An *image* is a memory snapshot of a plugin instance between two calls. A *portable snapshot* is the state as
//! serialized by the plugin itself. A *layer* is a snapshot file that may hold only the changes since the file below
//! it. A *worker* applies one group's committed entries to its state machine.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};

use coracle_contract::rows::Rows;
use coracle_contract::{Digest, PAGE_BYTES};
use coracle_proto::{GroupId, LogId};

use super::baseline::{ImageBaseline, Layer};
use super::header::{ImageSummary, SnapshotHeader};
use super::image_file::{Changes, PageTree, Pause, write_pages};
use super::instance::{FrozenImage, Instance};
use super::label::Label;
use super::lock::locked;
use super::new_file;
use super::options::WorkerContext;
use super::replicated::ReplicatedState;
use super::stop::{StepError, StopReason};
use crate::task::Step;
use crate::{MAX_LAYERS, SnapshotRef, SnapshotStore, SnapshotWriter};

/// Writes the images of one group. It belongs to one thread, not necessarily the worker's.
#[derive(Debug, Clone)]
pub struct Saver(Arc<Queue>);

/// The pending and finished saves, shared between the worker and the saving thread.
#[derive(Debug, Default)]
struct Queue {
    /// Held while a file is written, so that files are written one at a time and in order.
    write_lock: Mutex<()>,
    waiting: Mutex<VecDeque<SaveJob>>,
    /// Whether the oldest save has failed. The worker decides when to retry it.
    has_failed: AtomicBool,
    /// Whether the save in progress is cancelled. Modified only while `waiting` is locked.
    is_cancelled: AtomicBool,
    /// Whether the worker is waiting for the save in progress, or will be soon.
    is_urgent: AtomicBool,
    done: Mutex<Vec<(LogId, Result<SavedSnapshot, StopReason>)>>,
}

/// The contents of one snapshot file that is to be written.
#[derive(Debug)]
pub(super) struct SaveJob {
    pub(super) context: WorkerContext,
    pub(super) header: SnapshotHeader,
    pub(super) replicated: ReplicatedState,
    pub(super) frozen: FrozenImage,
    /// Whether the file is an export, which has a full image and a portable snapshot.
    pub(super) is_export: bool,
    pub(super) baseline: ImageBaseline,
}

/// A file that is durable.
#[derive(Debug)]
pub(super) struct SavedSnapshot {
    pub(super) snapshot: SnapshotRef,
    pub(super) header: SnapshotHeader,
    /// The error that prevented an export's portable snapshot, if any.
    pub(super) lacks_state: Option<StepError>,
}

impl Saver {
    pub(super) fn new() -> Self {
        Self(Arc::default())
    }

    /// Returns true if a save is queued and the last attempt did not fail.
    pub fn is_due(&self) -> bool {
        !self.has_failed() && !locked(&self.0.waiting).is_empty()
    }

    pub(super) fn has_failed(&self) -> bool {
        self.0.has_failed.load(Ordering::Relaxed)
    }

    /// Writes the oldest queued image, which may be slow. The caller must then send the worker
    /// [`Task::Saved`](crate::task::Task::Saved). The thread's stack must be large enough for guest calls.
    ///
    /// `pause` is called between small units of work and may sleep. It is skipped for urgent saves.
    pub fn run(&self, mut pause: impl FnMut()) {
        let _write_guard = locked(&self.0.write_lock);
        self.write_oldest(&mut || {
            let flags = [&self.0.is_urgent, &self.0.is_cancelled];
            if !flags.iter().any(|flag| flag.load(Ordering::Relaxed))
                && locked(&self.0.waiting).is_empty()
            {
                pause();
            }
        });
    }

    pub(super) fn set_urgent(&self, is_urgent: bool) {
        self.0.is_urgent.store(is_urgent, Ordering::Relaxed);
    }

    /// Marks the save in progress as urgent, waits for it, and takes the write lock.
    fn lock_writer(&self) -> MutexGuard<'_, ()> {
        self.set_urgent(true);
        locked(&self.0.write_lock)
    }

    /// Blocks until there is a result to [take](Self::take_done), unless the queue is empty.
    pub(super) fn finish_one(&self) {
        let _write_guard = self.lock_writer();
        if locked(&self.0.done).is_empty() {
            self.write_oldest(&mut || {});
        }
    }

    fn write_oldest(&self, pause: Pause<'_>) {
        let mut waiting = locked(&self.0.waiting);
        let Some(save) = waiting.pop_front() else {
            return;
        };
        self.0.is_cancelled.store(false, Ordering::Relaxed);
        drop(waiting);
        let (last, saved) = (save.header.last, save.write(pause));
        let mut waiting = locked(&self.0.waiting);
        let has_failed = saved.is_err() && !self.0.is_cancelled.load(Ordering::Relaxed);
        self.0.has_failed.store(has_failed, Ordering::Relaxed);
        if has_failed {
            waiting.push_front(save);
        }
        drop(waiting);
        locked(&self.0.done).push((last, saved));
    }

    /// Deletes the finished files of a removed replica, which no worker will collect.
    pub fn end(&self, store: &dyn SnapshotStore) {
        for saved in self.take_done().into_iter().filter_map(|done| done.1.ok()) {
            // A file that cannot be deleted now is deleted at the next start.
            let _kept = store.discard(saved.header.group, &saved.snapshot);
        }
    }

    pub(super) fn push(&self, save: SaveJob) {
        locked(&self.0.waiting).push_back(save);
    }

    /// Takes the results of the saves finished since the previous call.
    pub(super) fn take_done(&self) -> Vec<(LogId, Result<SavedSnapshot, StopReason>)> {
        std::mem::take(&mut locked(&self.0.done))
    }

    /// Cancels the queued saves. If `wait` is true, first waits for the save in progress.
    pub(super) fn cancel(&self, wait: bool) {
        let _write_guard = wait.then(|| self.lock_writer());
        let mut waiting = locked(&self.0.waiting);
        self.0.has_failed.store(false, Ordering::Relaxed);
        self.0.is_cancelled.store(true, Ordering::Relaxed);
        waiting.clear();
    }
}

impl SaveJob {
    pub(super) fn write(&self, pause: Pause<'_>) -> Result<SavedSnapshot, StopReason> {
        let (tree, layer) = &mut *self.baseline.lock();
        let changes = tree.follow(&*self.frozen.image, pause)?;
        let digest = tree.digest(&*self.frozen.image, pause);
        let (exported, lacks_state) = match self
            .is_export
            .then(|| self.write_full(digest, tree, true, pause))
        {
            Some(Err(error)) => (None, Some(error)),
            exported => (exported, None),
        };
        let written = exported
            .unwrap_or_else(|| self.write_smallest(digest, (tree, changes), layer.as_ref(), pause));
        let (snapshot, header) =
            written.map_err(|error| error.unexpected(self.header.last.index))?;
        let summary = header.image.as_ref();
        *layer = summary.and_then(|summary| Layer::of(&snapshot, summary, &*self.frozen.image));
        Ok(SavedSnapshot {
            snapshot,
            header,
            lacks_state,
        })
    }

    /// Writes an incremental layer if possible, and otherwise the full image.
    fn write_smallest(
        &self,
        digest: Digest,
        (tree, changes): (&PageTree, Changes),
        below: Option<&Layer>,
        pause: Pause<'_>,
    ) -> Result<(SnapshotRef, SnapshotHeader), StepError> {
        let changed = below.and_then(|below| self.changed(below, tree, changes));
        match changed.map(|changed| self.write_file(digest, &changed, below, false, pause)) {
            None | Some(Err(StepError::Stop(StopReason::Gone(_)))) => {
                self.write_full(digest, tree, false, pause)
            }
            Some(written) => written,
        }
    }

    /// Returns the pages for an incremental layer, or `None` if a full image is preferable.
    fn changed(&self, below: &Layer, tree: &PageTree, changes: Changes) -> Option<Vec<u32>> {
        // The tree's generation differs from the lower layer's after loading a file or after a failed save.
        let changed = match changes.since == below.generation {
            true => changes.pages,
            false => self.frozen.image.changed_since(below.generation),
        };
        let image_pages = tree.pages().len() as u64;
        let SnapshotRef { last, digest, .. } = &below.snapshot;
        let file = self
            .context
            .snapshots
            .open(self.group(), *last, digest)
            .ok()?;
        let linked: u64 = file.files().iter().map(|file| file.bytes).sum();
        // Each layer also holds the sessions and recent rows, which may be much larger than its pages.
        let prefers_layer = image_pages >= self.context.options.layered_pages
            && (below.layers as usize) < MAX_LAYERS
            && below.pages + 2 * changed.len() as u64 <= 2 * image_pages
            && file.file_len().saturating_sub(linked) <= 2 * image_pages * PAGE_BYTES as u64;
        prefers_layer.then_some(changed)
    }

    fn write_full(
        &self,
        digest: Digest,
        tree: &PageTree,
        has_state: bool,
        pause: Pause<'_>,
    ) -> Result<(SnapshotRef, SnapshotHeader), StepError> {
        let pages: Vec<_> = tree.pages().collect();
        self.write_file(digest, &pages, None, has_state, pause)
    }

    fn write_file(
        &self,
        digest: Digest,
        pages: &[u32],
        below: Option<&Layer>,
        has_state: bool,
        pause: Pause<'_>,
    ) -> Result<(SnapshotRef, SnapshotHeader), StepError> {
        let mut header = self.header.clone();
        header.image = Some(ImageSummary {
            digest,
            outline: self.frozen.image.outline(),
            has_state,
            layers: below.map_or(0, |layer| layer.layers) + 1,
            pages: below.map_or(0, |layer| layer.pages) + pages.len() as u64,
        });
        let (store, rows) = (&*self.context.snapshots, self.frozen.image.rows());
        header.rows = rows.and_then(Rows::summary);
        let (label, below) = (
            Label::of(&self.context.directory, &header),
            below.map(|layer| &layer.snapshot),
        );
        let mut writer =
            new_file::create(store, (&header, below), (&self.replicated, label), rows)?;
        if has_state {
            self.write_state(writer.as_mut())?;
        }
        write_pages(writer.as_mut(), &*self.frozen.image, pages, pause)?;
        let digest = writer.finish()?;
        Ok((header.reference(digest), header))
    }

    /// Writes the portable snapshot from a fork, because the call modifies its instance.
    fn write_state(&self, writer: &mut dyn SnapshotWriter) -> Result<(), StepError> {
        let spec = &self.header.spec;
        let fork = Instance::fork(&*self.context.machines, spec, &self.frozen, false);
        let fork = fork.map_err(|fault| StepError::of(Step::Snapshot, fault))?;
        fork.write_state(&self.header.environment, &spec.limits, writer)
    }

    fn group(&self) -> GroupId {
        self.header.group
    }
}
