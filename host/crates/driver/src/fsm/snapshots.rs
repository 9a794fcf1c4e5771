//! Tracks a group's newest durable snapshot, its pending saves, and when the next snapshot is due.
//!
//! A portable snapshot is written synchronously. An image is saved in the background, and the checkpoint request is
//! answered once the file is durable.
//!
//! The *outcome chain* is a running hash of the results of applied entries; replicas compare its latest value, the
//! *head*, to detect divergence. An *image* is a memory snapshot of a plugin instance between two calls. A *portable
//! snapshot* is the state as serialized by the plugin itself.

use std::collections::VecDeque;

use coracle_contract::Digest;
use coracle_contract::rows::Rows;
use coracle_proto::{GroupId, Index, LogId};

use super::base::Base;
use super::chain::ChainHead;
use super::guest::Guest;
use super::header::SnapshotHeader;
use super::label::Label;
use super::new_file;
use super::options::{Backlog, WorkerContext, WorkerOptions};
use super::outbox::Outbox;
use super::replicated::ReplicatedState;
use super::saver::{SaveJob, SavedSnapshot, Saver};
use super::stop::{StepError, StopReason};
use super::verdict::Verdict;
use crate::task::{Answer, NotApplied, Progress, Report, Step, UnknownReason, WaiterId};
use crate::{SnapshotRef, SnapshotWriter};

/// The snapshot files of one group, as far as its worker knows them.
#[derive(Debug)]
pub(super) struct Snapshots {
    context: WorkerContext,
    group: GroupId,
    newest: Option<SnapshotRef>,
    /// Whether `newest` has the effects of an entry that was skipped later.
    has_skipped_entry: bool,
    /// The second newest snapshot, which a node keeps by default.
    previous: Option<(LogId, Digest)>,
    /// The work applied since the last checkpoint attempt.
    backlog: Backlog,
    saver: Saver,
    /// The checkpoints whose files are not durable yet, oldest first.
    unsaved: VecDeque<PendingSave>,
    /// The heads at checkpoints whose images were digested since the last publication.
    heads: Vec<ChainHead>,
}

/// A checkpoint whose file is not yet durable, and the requests that wait for it.
#[derive(Debug)]
struct PendingSave {
    position: LogId,
    waiters: Vec<WaiterId>,
}

impl Snapshots {
    pub(super) fn new(group: GroupId, context: WorkerContext, saver: Saver) -> Self {
        Self {
            context,
            group,
            newest: None,
            has_skipped_entry: false,
            previous: None,
            backlog: Backlog::default(),
            saver,
            unsaved: VecDeque::new(),
            heads: Vec::new(),
        }
    }

    pub(super) fn set_options(&mut self, options: WorkerOptions) {
        self.context.options = options;
    }

    pub(super) fn saver(&self) -> &Saver {
        &self.saver
    }

    pub(super) fn newest(&self) -> Option<&SnapshotRef> {
        self.newest.as_ref()
    }

    /// Returns the last index of the newest snapshot, or 0 if there is none.
    pub(super) fn index(&self) -> Index {
        self.newest().map_or(0, |snapshot| snapshot.last.index)
    }

    /// Returns the index of the last checkpoint, whether or not its file is durable yet, or 0 if there is none.
    pub(super) fn last_checkpoint(&self) -> Index {
        self.unsaved
            .back()
            .map_or(self.index(), |save| save.position.index)
    }

    pub(super) fn has_skipped_entry(&self) -> bool {
        self.has_skipped_entry
    }

    /// Records that the newest snapshot has the effects of a skipped entry.
    pub(super) fn record_skipped_entry(&mut self) {
        self.has_skipped_entry = true;
    }

    /// Returns the size of the linked table files, in whichever of the last two snapshots has more.
    pub(super) fn linked_bytes(&self) -> u64 {
        let both = [
            self.newest()
                .map(|snapshot| (snapshot.last, snapshot.digest)),
            self.previous,
        ];
        let linked = both.into_iter().flatten().filter_map(|(last, digest)| {
            let file = self
                .context
                .snapshots
                .open(self.group, last, &digest)
                .ok()?;
            Some(file.files().iter().map(|file| file.bytes).sum())
        });
        linked.max().unwrap_or(0)
    }

    /// How many files are not durable yet.
    pub(super) fn unsaved(&self) -> usize {
        self.unsaved.len()
    }

    pub(super) fn backlog(&self) -> &Backlog {
        &self.backlog
    }

    /// Counts an entry toward the next checkpoint.
    pub(super) fn count_entry(&mut self, bytes: usize, fuel: u64) {
        self.backlog.add_entry(bytes, fuel);
    }

    /// Counts fuel that no entry has reported toward the next checkpoint.
    pub(super) fn count_fuel(&mut self, fuel: u64) {
        self.backlog.fuel = self.backlog.fuel.saturating_add(fuel);
    }

    /// Makes the next checkpoint due immediately.
    pub(super) fn make_urgent(&mut self) {
        self.backlog.is_urgent = true;
    }

    /// Resets the backlog after a checkpoint attempt. Failed attempts count too, or every entry would trigger a retry.
    pub(super) fn reset_backlog(&mut self) {
        self.backlog = Backlog::default();
    }

    /// Returns true if a checkpoint is urgent, or if the backlog exceeds `1 / parts` of a threshold.
    pub(super) fn is_due(&self, divisor: u64) -> bool {
        let (backlog, options) = (&self.backlog, &self.context.options);
        backlog.is_urgent
            || backlog.entries > options.checkpoint_entries / divisor
            || backlog.bytes > options.checkpoint_bytes / divisor
            || backlog.fuel > options.checkpoint_fuel / divisor
    }

    /// Takes the unpublished chain heads that include an image's digest.
    pub(super) fn take_heads(&mut self) -> impl Iterator<Item = ChainHead> {
        self.heads.drain(..)
    }

    /// Continues from another replica's snapshot, or from a local one after a restart.
    pub(super) fn install(
        &mut self,
        header: &SnapshotHeader,
        snapshot: SnapshotRef,
        outbox: &mut Outbox,
    ) {
        self.heads = header.head_with_image().into_iter().collect();
        (self.newest, self.has_skipped_entry) = (Some(snapshot), false);
        self.cancel_saves(UnknownReason::Covered, false, outbox);
        self.reset_backlog();
    }

    /// Reverts to `snapshot`, or to none, and deletes the pending files of the abandoned history.
    pub(super) fn return_to(&mut self, snapshot: Option<SnapshotRef>, outbox: &mut Outbox) {
        // Set `newest` first, so that the file is not deleted if a cancelled save has produced the same file.
        self.newest = snapshot;
        self.cancel_saves(UnknownReason::Covered, true, outbox);
    }

    /// Replaces a lost snapshot file with another replica's file for the same entry.
    pub(super) fn replace_file(&mut self, snapshot: SnapshotRef) {
        if let Some(own) = self
            .newest
            .as_mut()
            .filter(|newest| newest.last == snapshot.last)
        {
            *own = snapshot;
        }
    }

    /// Writes a portable snapshot, whose content `state` supplies. It takes effect once [accepted](Self::accept).
    pub(super) fn write(
        &self,
        header: &SnapshotHeader,
        (replicated, rows): (&ReplicatedState, Option<Rows>),
        state: impl FnOnce(&mut dyn SnapshotWriter) -> Result<(), StepError>,
    ) -> Result<SnapshotRef, StepError> {
        let header = &SnapshotHeader {
            rows: rows.as_ref().and_then(Rows::summary),
            ..header.clone()
        };
        let label = Label::of(&self.context.directory, header);
        let mut writer = new_file::create(
            &*self.context.snapshots,
            (header, None),
            (replicated, label),
            rows.as_ref(),
        )?;
        state(writer.as_mut())?;
        Ok(header.reference(writer.finish()?))
    }

    /// Makes a durable file with this header the newest one.
    pub(super) fn accept(
        &mut self,
        header: &SnapshotHeader,
        snapshot: SnapshotRef,
        outbox: &mut Outbox,
    ) {
        self.heads.extend(header.head_with_image());
        let previous = self.newest.replace(snapshot.clone());
        self.previous = previous.map(|snapshot| (snapshot.last, snapshot.digest));
        outbox.progress(Progress::Checkpointed(snapshot));
    }

    /// Deletes a file that no replica may start from, because it includes an entry that may be skipped.
    pub(super) fn discard(&self, snapshot: &SnapshotRef) {
        // A file that cannot be deleted now is deleted at the next checkpoint.
        let _kept = self.context.snapshots.discard(self.group, snapshot);
    }

    /// Queues an image for the saver.
    pub(super) fn enqueue_save(&mut self, save: SaveJob, outbox: &mut Outbox) {
        self.unsaved.push_back(PendingSave {
            position: save.header.last,
            waiters: Vec::new(),
        });
        self.saver.push(save);
        outbox.report(Report::SaveDue);
    }

    /// Saves queued images synchronously until at most `max_pending` remain.
    pub(super) fn save_until(
        &mut self,
        max_pending: usize,
        guest: &mut Guest,
        outbox: &mut Outbox,
    ) -> Result<(), StopReason> {
        self.take_saved(guest, outbox)?;
        while self.unsaved.len() > max_pending {
            self.saver.finish_one();
            self.take_saved(guest, outbox)?;
        }
        Ok(())
    }

    /// Collects the saver's results. Each saved file becomes the base of the guest's history.
    pub(super) fn take_saved(
        &mut self,
        guest: &mut Guest,
        outbox: &mut Outbox,
    ) -> Result<(), StopReason> {
        let mut last = Ok(());
        for (position, saved) in self.saver.take_done() {
            match self.unsaved.front() {
                Some(oldest) if oldest.position == position => {
                    last = saved.map(|saved| self.finish(saved, guest, outbox));
                }
                _ => self.drop_unwanted(saved),
            }
        }
        last
    }

    fn finish(&mut self, saved: SavedSnapshot, guest: &mut Guest, outbox: &mut Outbox) {
        let answer = answer(saved.snapshot.last, saved.lacks_state);
        self.hold_answers(outbox);
        let waiters = self.unsaved.pop_front().map(|save| save.waiters);
        outbox.answer_all(waiters.unwrap_or_default(), &answer);
        guest.rebase(Base::of(&saved.header, &saved.snapshot));
        self.accept(&saved.header, saved.snapshot, outbox);
    }

    fn drop_unwanted(&self, saved: Result<SavedSnapshot, StopReason>) {
        if let Ok(SavedSnapshot { snapshot, .. }) = saved
            && self.newest() != Some(&snapshot)
        {
            self.discard(&snapshot);
        }
    }

    /// Cancels the pending saves of an abandoned history. If `wait` is true, none of their files remains on return.
    pub(super) fn cancel_saves(&mut self, reason: UnknownReason, wait: bool, outbox: &mut Outbox) {
        self.saver.cancel(wait);
        self.release_answers(&Answer::Unknown { reason }, outbox);
        self.unsaved.clear();
        for (_, saved) in self.saver.take_done() {
            self.drop_unwanted(saved);
        }
    }

    /// Holds back the answers to requests whose snapshot is not yet durable.
    pub(super) fn hold_answers(&mut self, outbox: &mut Outbox) {
        for unsaved in &mut self.unsaved {
            outbox.withhold(unsaved.position, &mut unsaved.waiters);
        }
    }

    /// Sends `answer` to the requests that wait for a snapshot, instead of their held answers.
    pub(super) fn release_answers(&mut self, answer: &Answer, outbox: &mut Outbox) {
        self.hold_answers(outbox);
        let waiters = self
            .unsaved
            .iter_mut()
            .flat_map(|save| save.waiters.drain(..));
        outbox.answer_all(waiters, answer);
    }
}

/// The answer to the checkpoint at `position`, whose file is durable.
fn answer(position: LogId, lacks_state: Option<StepError>) -> Answer {
    match lacks_state {
        None => Verdict::DONE.answer(position, None),
        Some(StepError::Guest(failure)) => {
            Verdict::Applied(failure.outcome()).answer(position, failure.explanation())
        }
        Some(StepError::Stop(StopReason::NoRoom(_))) => Answer::NotApplied(NotApplied::DiskFull),
        Some(StepError::Stop(stop)) => Answer::NotApplied(NotApplied::Starved {
            reason: format!("{}: {stop}", Step::Snapshot),
        }),
    }
}
