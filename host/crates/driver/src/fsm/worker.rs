//! The worker of one group, which accepts tasks, applies committed entries, waits when blocked, and reports progress.
//!
//! A replica is *quarantined*, and applies no new entries, while its results are in dispute with other replicas.

mod quarantined;

use std::collections::BTreeMap;

use coracle_contract::rows::Rows;
use coracle_contract::{Callback, Digest, MachineSpec, Schema};
use coracle_proto::{GroupId, Index};

use super::applier::Applier;
use super::host_state::HostState;
use super::options::{WorkerContext, WorkerOptions};
use super::outbox::{Outbox, halted_message};
use super::reclaim::SpaceReclaimer;
use super::replicated::Phase;
use super::saver::Saver;
use super::shared::Published;
use super::status::{Mode, WorkerState, WorkerStatus};
use super::stop::StopReason;
use super::timer_list::{self, ListedTimer, TimerPosition};
use crate::divergence::Quarantine;
use crate::failed_work::{FailedItems, WorkPosition, WorkSelection};
use crate::task::{Answer, Progress, Report, Task, UnknownReason, WaiterId};
use crate::{Floor, SnapshotRef};

/// Applies the log of one group. The host polls the worker, which owns its state and starts no thread.
///
/// [`push`](Self::push) only records a task. [`run`](Self::run) does the work and returns the reports.
#[derive(Debug)]
pub struct Worker {
    applier: Applier,
    outbox: Outbox,
    /// The snapshot that the next run begins with.
    pending_snapshot: Option<SnapshotRef>,
    /// The task to run if the worker is idle.
    idle_task: Option<Task>,
    reclaim: SpaceReclaimer,
    is_reclaim_due: bool,
    /// The index of a snapshot that was reported corrupt. While it is the newest, memory has the only intact state.
    damaged_snapshot: Option<Index>,
    waiting: Option<Wait>,
    /// The entries that are about to be skipped, by requester.
    holds: BTreeMap<WaiterId, Index>,
    quarantine: Option<Quarantine>,
    /// Whether the last run ended blocked. If so, the worker must report when it resumes, so that the group accepts
    /// commands again.
    was_blocked: bool,
    /// The last reported due time of the next timer, and the number of timer entries at that report.
    timer: (Option<u64>, u64),
}

/// The condition that a blocked worker waits for.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Wait {
    Plugin(Digest),
    /// Waits for a snapshot, or for the missing upload with this digest.
    Snapshot(String, Option<Digest>),
    Room(String),
    Upgrade(String),
    /// Waits for a newer snapshot, or for the blocking entry to be skipped.
    Halted(String),
}

impl Worker {
    /// Creates the worker of a group whose log starts at `floor`. No state is restored until the first `run`.
    pub fn new(group: GroupId, context: WorkerContext, floor: &Floor) -> Self {
        let mut worker = Self {
            applier: Applier::new(group, context, floor, Saver::new()),
            outbox: Outbox::default(),
            pending_snapshot: floor.snapshot.clone(),
            idle_task: None,
            reclaim: SpaceReclaimer::default(),
            is_reclaim_due: false,
            damaged_snapshot: None,
            waiting: None,
            holds: BTreeMap::new(),
            quarantine: None,
            was_blocked: false,
            timer: (None, 0),
        };
        if floor.snapshot.is_none() && floor.base().is_none() {
            worker.halt(format!(
                "the log is compacted up to {}, but references no snapshot",
                floor.last
            ));
        }
        worker
    }

    /// Suppresses the guest's log output up to `index`, because those entries may have been applied before a restart.
    pub fn repeat_through(&mut self, index: Index) {
        self.applier.guest_mut().repeat_through(index);
    }

    /// Returns the handle from which the group's readers are created.
    pub fn published(&self) -> Published {
        self.applier.guest().published().clone()
    }

    /// Returns the saver, which the host must run after a [`Report::SaveDue`].
    pub fn saver(&self) -> Saver {
        self.applier.snapshots().saver().clone()
    }

    /// Changes when checkpoints are due.
    pub fn set_options(&mut self, options: WorkerOptions) {
        self.applier.set_options(options);
    }

    /// Records a task for the next `run`.
    pub fn push(&mut self, task: Task) {
        let quarantined = self.quarantine.map(|quarantine| quarantine.to_string());
        let halted = match &self.waiting {
            Some(Wait::Halted(reason)) => Some(reason.as_str()),
            _ => quarantined.as_deref(),
        };
        match (task, halted) {
            (Task::Apply { through }, _) => {
                self.applier.commit_through(through);
                self.waiting
                    .take_if(|wait| matches!(wait, Wait::Snapshot(..)));
            }
            (Task::Install { snapshot }, _) => self.pending_snapshot = Some(snapshot),
            (Task::Rule(ruling), _) => self.on_chain_verdict(ruling),
            (Task::Saved, _) => {}
            (Task::SnapshotDamaged, _) => {
                self.damaged_snapshot = Some(self.applier.snapshots().index());
                self.applier.distrust_files();
                // A sleeping fsm may have lost its state, and then has to fetch a snapshot.
                self.applier.guest_mut().wake();
            }
            (task @ (Task::Rest | Task::Sleep), _) => self.idle_task = Some(task),
            (Task::Reclaim, _) => self.is_reclaim_due = true,
            (Task::Wake, _) => {
                self.idle_task = None;
                self.applier.guest_mut().wake();
            }
            (Task::Hold { waiter, index }, _) => {
                self.holds.insert(waiter, index);
                let applied = self.applier.applied();
                self.outbox.progress(Progress::Held { waiter, applied });
            }
            (Task::Release { waiter }, _) => {
                self.holds.remove(&waiter);
            }
            (Task::Recall { waiter, key }, _) => {
                // If the keys cannot be read, the key may be among them, and only the log can tell.
                let entry = self.applier.replicated().entry_of(&key);
                let index = entry.map_or(self.applier.applied(), |entry| entry.unwrap_or(0));
                let answer = Answer::ReadAt { index };
                self.outbox.report(Report::Answer { waiter, answer });
            }
            (Task::Retry, None) => self.waiting = None,
            // An undecided replica retries even after a halt, because no other replica would send it a snapshot.
            (Task::Retry, Some(_)) if self.undecided().is_some() => self.waiting = None,
            (Task::Retry, Some(_)) => {}
            (Task::PluginArrived { plugin }, _) => {
                self.waiting.take_if(|wait| *wait == Wait::Plugin(plugin));
            }
            (Task::Expect { waiters, .. }, Some(_)) => {
                self.outbox.answer_unknown(waiters, UnknownReason::Halted)
            }
            (Task::Read { waiter, .. }, Some(reason)) => {
                self.outbox.refuse_read(waiter, &halted_message(reason));
            }
            (Task::Expect { position, waiters }, None) => {
                self.outbox
                    .expect(position, waiters, self.applier.applied());
            }
            (Task::Read { waiter, index }, None) => {
                let applied = self.applier.guest().published().applied();
                self.outbox.read(waiter, index, applied);
            }
        }
    }

    /// Applies at most `budget` entries. Returns the reports, and whether more work is ready.
    pub fn run(&mut self, budget: usize) -> (Vec<Report>, bool) {
        let progress_of = |applier: &Applier| (applier.applied(), applier.snapshots().unsaved());
        let before = progress_of(&self.applier);
        let advanced = self.advance(budget.max(1));
        let is_unquarantined = self.quarantine.is_none();
        let is_blocked = advanced.is_err() || self.waiting.is_some() || !is_unquarantined;
        // Report progress on resuming, even if the worker only rebuilt its instance and applied nothing.
        let has_resumed = self.was_blocked && !is_blocked;
        let timer = self.applier.next_timer();
        if std::mem::replace(&mut self.timer, timer) != timer {
            self.outbox.progress(Progress::NextTimer(timer.0));
        }
        if self.applier.take_chained() {
            self.outbox.progress(Progress::TimersChained);
        }
        if let Some(index) = self.applier.take_ignored_callers() {
            self.outbox.progress(Progress::IgnoresCallers(index));
        }
        if is_unquarantined && (progress_of(&self.applier) != before || has_resumed) {
            self.report_progress();
        }
        self.was_blocked = is_blocked;
        let more = advanced.unwrap_or_else(|stop| {
            self.stop(stop);
            false
        });
        // Publish before answering reads, so that readers find the promised index.
        self.applier.publish(self.state());
        self.outbox.complete_reads(self.applier.applied());
        self.applier.hold_answers(&mut self.outbox);
        (self.outbox.take(), more)
    }

    /// Returns the number of entries to apply before the first waiter can be answered, if there is a waiter.
    pub fn until_an_answer(&self) -> Option<usize> {
        usize::try_from(self.outbox.first()?.saturating_sub(self.applier.applied())).ok()
    }

    /// Shuts down a replica that is removed from this node, and fails all waiters.
    pub fn end(&mut self) -> Vec<Report> {
        self.applier.guest_mut().unload();
        self.applier.cancel_pending_saves(&mut self.outbox);
        self.applier
            .guest()
            .publish(self.applier.applied(), self.state());
        self.outbox
            .end(UnknownReason::Removed, &UnknownReason::Removed.to_string());
        self.outbox.take()
    }

    /// Returns the memory used outside the instance, for stored outcomes, timers and events.
    pub fn remembered_bytes(&self) -> u64 {
        (self.applier.replicated().bytes() + self.outbox.recent_bytes()) as u64
    }

    /// Returns the worker's status.
    pub fn status(&self) -> WorkerStatus {
        self.applier.status(self.state())
    }

    /// Returns the applied index and a copy of the rows, in constant time. `None` unless the fsm is running and awake.
    pub fn rows(&self) -> Option<(Index, Rows)> {
        let rows = self.applier.guest().live()?.rows().cloned();
        let is_running = self.state() == WorkerState::Running;
        is_running.then(|| (self.applier.applied(), rows.unwrap_or_default()))
    }

    /// Returns at most `limit` timers that follow `after`, in firing order. `None` unless the fsm is running.
    pub fn timers(&self, after: Option<TimerPosition>, limit: usize) -> Option<Vec<ListedTimer>> {
        let host_state = self.applier.replicated().host_state();
        let listed = host_state.map(|state| timer_list::list(state.timers(), after, limit));
        (self.state() == WorkerState::Running).then(|| listed.unwrap_or_default())
    }

    /// Returns all timers as of the applied index. Unlike [`timers`](Self::timers), this does not depend on the
    /// worker's state, because a worker that is waiting or rebuilding its instance still applies later entries.
    pub fn all_timers(&self) -> Vec<ListedTimer> {
        let host_state = self.applier.replicated().host_state();
        host_state.map_or_else(Vec::new, |state| {
            timer_list::list(state.timers(), None, usize::MAX)
        })
    }

    /// Returns at most `limit` items of the selected failed work that follow `after`. `None` unless the fsm is running.
    pub fn failed_work(
        &self,
        selection: &WorkSelection,
        after: Option<WorkPosition>,
        limit: usize,
    ) -> Option<FailedItems> {
        let host_state = self.applier.replicated().host_state();
        let listed = host_state.map(|state| state.list_failed(selection, after, limit));
        (self.state() == WorkerState::Running).then(|| listed.unwrap_or_default())
    }

    /// Counts, by method name, the timers whose method the running plugin has and `schema` lacks.
    pub fn timers_stranded_by(&self, schema: Option<&Schema>) -> BTreeMap<String, u64> {
        let running = self.applier.guest().schema();
        let host_state = self.applier.replicated().host_state();
        host_state.map_or_else(BTreeMap::new, |state| {
            state.newly_stranded(running.as_deref(), schema)
        })
    }

    /// Returns the callbacks of the messages that have no answer as of the applied index, in any state of the worker.
    pub fn callbacks(&self) -> impl Iterator<Item = &Callback> {
        let host_state = self.applier.replicated().host_state();
        host_state.into_iter().flat_map(HostState::callbacks)
    }

    /// Returns the reason to refuse an upgrade to `spec`, if the new plugin would read a duration in a pending timer or
    /// callback in a different unit.
    pub fn misread_duration(&self, spec: &MachineSpec, schema: Option<&Schema>) -> Option<String> {
        let running = self.applier.guest().schema();
        self.applier
            .replicated()
            .host_state()?
            .misread_duration(spec, running.as_deref(), schema)
    }

    fn state(&self) -> WorkerState {
        if let Some(quarantine) = self.quarantine {
            return WorkerState::Quarantined(quarantine);
        }
        match self.waiting.clone() {
            None => self.applier.state(),
            Some(Wait::Plugin(plugin)) => WorkerState::WaitingForPlugin { plugin },
            Some(Wait::Snapshot(reason, image)) => {
                WorkerState::WaitingForSnapshot { reason, image }
            }
            Some(Wait::Room(reason)) => WorkerState::WaitingForRoom { reason },
            Some(Wait::Upgrade(reason)) => WorkerState::WaitingForUpgrade { reason },
            Some(Wait::Halted(reason)) => WorkerState::Halted { reason },
        }
    }

    /// Does one round of work, and returns true if more is ready.
    fn advance(&mut self, budget: usize) -> Result<bool, StopReason> {
        if !self.try_leave_quarantine()? {
            return self.prepare_chain_report(budget);
        }
        let idle_task = self.idle_task.take();
        self.install_pending_snapshot()?;
        self.look_ahead()?;
        self.applier.take_saved(&mut self.outbox)?;
        if !self.can_resume() && !self.applier.skip_to_retirement(&mut self.outbox)? {
            return Ok(false);
        }
        self.waiting = None;
        let last = self.last_to_apply();
        let (applier, outbox) = (&mut self.applier, &mut self.outbox);
        if applier.snapshots().saver().has_failed() {
            // Until the failed save succeeds, apply only entries that need no disk space.
            while applier.applied() < last && applier.is_before_bookkeeping() {
                applier.apply_up_to(applier.applied() + 1, outbox)?;
            }
            applier.save_all(outbox)?;
        }
        let budget = Index::try_from(budget).unwrap_or(Index::MAX);
        match applier.apply_up_to(applier.applied().saturating_add(budget).min(last), outbox) {
            // Skip ahead if the fsm is being removed, because its lost state is no longer needed.
            Err(StopReason::Gone(_)) if applier.skip_to_retirement(outbox)? => {}
            applied => applied?,
        }
        // Stop throttling the saver halfway to the next checkpoint. Otherwise saves could pile up and block the worker.
        let snapshots = applier.snapshots();
        snapshots.saver().set_urgent(snapshots.is_due(2));
        let (guest, more) = (applier.guest(), applier.applied() < last);
        let can_maintain = guest.mode() == Mode::Imaged
            && guest.live().is_some()
            && !applier.replicated().is_frozen();
        let idle_task = idle_task.filter(|_| can_maintain && !more);
        self.reclaim.observe(applier);
        if can_maintain
            && (std::mem::take(&mut self.is_reclaim_due) || idle_task == Some(Task::Sleep))
        {
            self.reclaim.step(applier)?;
        }
        match idle_task {
            Some(Task::Sleep) if self.damaged_snapshot == Some(applier.snapshots().index()) => {}
            Some(Task::Sleep) if self.reclaim.delays_sleep(applier, outbox) => {}
            Some(Task::Sleep) => applier.sleep(outbox),
            Some(_) => applier.guest_mut().freeze_idle()?,
            None => {}
        }
        Ok(more)
    }

    /// Returns the last committed index that precedes all entries that are about to be skipped.
    fn last_to_apply(&self) -> Index {
        let (applied, lookahead) = (self.applier.applied(), self.applier.lookahead());
        let held = self.holds.values().copied();
        let undecided = held.filter(|index| *index > applied && !lookahead.skips(*index));
        undecided.fold(lookahead.commit(), |last, index| last.min(index - 1))
    }

    fn install_pending_snapshot(&mut self) -> Result<(), StopReason> {
        let Some(snapshot) = self.pending_snapshot.take() else {
            return Ok(());
        };
        (self.waiting, self.damaged_snapshot) = (None, None);
        let (last, base) = (snapshot.last.index, self.applier.guest().base());
        if last > self.applier.applied() {
            self.applier.install(snapshot, &mut self.outbox)
        } else if base.is_some_and(|base| base.from < last) && self.quarantine.is_none() {
            // The local file for that checkpoint was never finished, and the earlier log is now compacted.
            self.applier.catch_up_from(Some(snapshot), &mut self.outbox)
        } else {
            self.applier.replace_file(snapshot);
            Ok(())
        }
    }

    fn look_ahead(&mut self) -> Result<(), StopReason> {
        if matches!(self.waiting, Some(Wait::Snapshot(..)))
            && self.applier.retire_without_log(&mut self.outbox)
        {
            self.waiting = None;
        }
        if matches!(self.waiting, Some(Wait::Halted(_))) && !self.applier.is_stuck() {
            // Only another snapshot or the fsm's removal can unblock the worker.
            self.applier.search_end();
        } else if self.applier.look_ahead(&mut self.outbox)? {
            self.waiting = None;
        }
        Ok(())
    }

    /// Returns true if the awaited condition is met, or if the blocking entry is skipped.
    fn can_resume(&self) -> bool {
        let is_ready = match &self.waiting {
            None => true,
            Some(Wait::Plugin(plugin)) => self.applier.context().machines.has(plugin),
            Some(Wait::Room(_)) => {
                self.applier.snapshots().saver().has_failed()
                    && self.applier.is_before_bookkeeping()
            }
            Some(_) => false,
        };
        is_ready || self.applier.lookahead().skips(self.applier.applied() + 1)
    }

    fn report_progress(&mut self) {
        let (applier, outbox) = (&self.applier, &mut self.outbox);
        outbox.progress(Progress::Applied(applier.applied()));
        // Wait until all committed entries are applied, since one may be a `Create`.
        let is_empty = *applier.replicated().phase() == Phase::Empty;
        if is_empty && applier.applied() >= applier.lookahead().commit() {
            outbox.progress(Progress::NotCreated);
        }
        let snapshots = applier.snapshots();
        let can_save = applier.guest().live().is_some() && !applier.replicated().is_frozen();
        if can_save && snapshots.unsaved() == 0 && snapshots.is_due(1) {
            let urgent = snapshots.backlog().is_urgent;
            outbox.progress(Progress::CheckpointDue { urgent });
        }
    }

    fn stop(&mut self, stop: StopReason) {
        match stop {
            StopReason::PluginMissing(plugin) => self.waiting = Some(Wait::Plugin(plugin)),
            StopReason::Gone(reason) => self.wait_for_snapshot(reason, None),
            StopReason::ImageMissing(image, reason) => self.wait_for_snapshot(reason, Some(image)),
            StopReason::NoRoom(reason) => {
                self.outbox.progress(Progress::NoRoom);
                self.waiting = Some(Wait::Room(reason));
            }
            StopReason::Starved(reason) => {
                self.applier.guest_mut().unload();
                self.outbox.progress(Progress::Starved(reason.clone()));
                self.waiting = Some(Wait::Room(reason));
            }
            StopReason::Unsupported(reason) => {
                self.stop_serving(&reason, Progress::Halted(reason.clone()));
                self.waiting = Some(Wait::Upgrade(reason));
            }
            StopReason::Host(reason) => self.halt(reason),
            StopReason::Log(reason) => {
                self.outbox.report(Report::LogFailed(reason.clone()));
                self.halt(reason);
            }
        }
    }

    fn wait_for_snapshot(&mut self, reason: String, image: Option<Digest>) {
        self.outbox.progress(Progress::WaitingForSnapshot);
        self.waiting = Some(Wait::Snapshot(reason, image));
    }

    fn halt(&mut self, reason: String) {
        self.stop_serving(&reason, Progress::Halted(reason.clone()));
        self.waiting = Some(Wait::Halted(reason));
    }

    /// Prepares for a long stop: unloads the instance, fails the waiters, and reports that another replica should lead.
    fn stop_serving(&mut self, reason: &str, progress: Progress) {
        self.applier.guest_mut().unload();
        let unknown = Answer::Unknown {
            reason: UnknownReason::Halted,
        };
        self.applier.release_answers(&unknown, &mut self.outbox);
        self.outbox
            .end(UnknownReason::Halted, &halted_message(reason));
        self.outbox.progress(progress);
    }
}

#[cfg(test)]
impl Worker {
    pub(super) fn applier(&mut self) -> &mut Applier {
        &mut self.applier
    }
}
