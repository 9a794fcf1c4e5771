//! A replica of one group: drives its Raft core and performs the core's effects.
//!
//! A log's *floor* is the point up to which its entries have been compacted away. The *directory* is the cluster's
//! replicated metadata, kept by Raft group 0. A *worker* applies one group's committed entries to its state machine.

mod admission;
mod availability;
mod batching;
mod callers;
mod catch_up;
mod changes;
mod checkpoint;
mod creation;
mod damage;
mod founding;
mod hand_over;
mod indexes;
mod members;
mod notices;
mod proposals;
mod propose;
mod reads;
mod recovery;
mod replica;
mod skips;
mod snapshot;
mod timer_scheduler;
mod witness;
mod write_pause;

use std::collections::VecDeque;

use coracle_proto::{
    Effect, Effects, Entry, Envelope, GroupId, HardState, Index, Initial, Input, Instant,
    ProposalId, ReadMode, RefuseReason, ReplicaId, Term, TransferOutcome,
};

use super::hosting::{InheritedState, Succession};
use super::turn::Turn;
use super::{GroupStatus, LeaderChange};
use crate::task::{NotApplied, Progress, Task, WaiterId};
use crate::{Floor, LogError, RecoveredGroup, SnapshotRef, WriteKind};
use availability::Availability;
use changes::Changes;
use founding::Founding;
use hand_over::HandOver;
use indexes::Indexes;
use notices::CommitNotices;
use proposals::Proposals;
use propose::ProposalResult;
use reads::Reads;
use recovery::RECOVERY_LEADER;
use replica::Replica;
use skips::Skips;
use snapshot::Snapshotting;

pub use members::ReplicaKind;
pub(super) use skips::Proposer;

/// One replica of one group.
///
/// The group is the only type that passes inputs to the Raft core. It routes the resulting effects to its components,
/// each of which owns the state and the decisions of one job.
#[derive(Debug)]
pub(super) struct Group {
    pub(super) replica: Replica,
    pub(super) proposals: Proposals,
    pub(super) snapshots: Snapshotting,
    pub(super) skips: Skips,
    pub(super) hand_over: HandOver,
    reads: Reads,
    changes: Changes,
    notices: CommitNotices,
    founding: Founding,
    /// The buffer for the core's effects, reused between steps.
    effects: Effects,
    /// The core's response to the current proposal.
    proposal_result: Option<ProposalResult>,
    /// The snapshot at the index to which a recovery has raised the worker, until it replaces the log.
    raised: Option<Box<SnapshotRef>>,
    /// Entries that lagging peers need from the log.
    log_reads: VecDeque<LogRead>,
}

/// Entries that a peer needs from the log.
#[derive(Debug)]
struct LogRead {
    to: ReplicaId,
    from: Index,
    through: Index,
    max_bytes: usize,
}

impl Group {
    /// Creates a new replica whose log starts at `floor`.
    pub(super) fn first(
        turn: &mut Turn<'_>,
        id: GroupId,
        born: Index,
        succession: Option<&Succession>,
        floor: Floor,
    ) -> Self {
        let initial = Initial {
            hard_state: succession
                .map_or_else(HardState::default, |succession| succession.hard_state),
            floor: floor.last,
            last: floor.last.index,
            configurations: vec![floor.configuration.clone()],
            ..Initial::default()
        };
        let indexes = Indexes::new(&initial);
        let mut group = Self::new(turn, id, born, initial, indexes);
        if let Some(succession) = succession {
            group.replica.raft.note_succession(&succession.proof);
        }
        group.replica.base = floor.base();
        group.replica.kind = ReplicaKind::begun(group.replica.id, &group.replica.committed);
        group.snapshots = Snapshotting::recovered(floor);
        group
    }

    /// Restores a replica from the log.
    pub(super) fn recovered(turn: &mut Turn<'_>, id: GroupId, found: &RecoveredGroup) -> Self {
        let indexes = Indexes::recovered(found);
        let mut group = Self::new(turn, id, found.born, found.initial.clone(), indexes);
        group.snapshots = Snapshotting::recovered(found.floor.clone());
        if let Some(term) = found.known_in {
            group.replica.raft.restore_known_in(term);
        }
        group.replica.kind = ReplicaKind::recovered(group.replica.id, found);
        group.replica.base = found.floor.base().or((id == GroupId::SYSTEM).then_some(0));
        group
            .proposals
            .callers
            .may_change_at(group.replica.indexes.last());
        group
    }

    fn new(
        turn: &mut Turn<'_>,
        id: GroupId,
        born: Index,
        initial: Initial,
        indexes: Indexes,
    ) -> Self {
        Self {
            replica: Replica::new(turn, id, born, initial, indexes),
            proposals: Proposals::new(id),
            snapshots: Snapshotting::default(),
            skips: Skips::default(),
            hand_over: HandOver::default(),
            reads: Reads::default(),
            changes: Changes::default(),
            notices: CommitNotices::default(),
            founding: Founding::default(),
            effects: Effects::new(),
            proposal_result: None,
            raised: None,
            log_reads: VecDeque::new(),
        }
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        if self.replica.health.is_stopped() {
            return None;
        }
        let core = self.replica.raft.deadline().map(|(at, _)| at);
        let own = [
            self.changes.deadline(),
            self.skips.deadline(),
            self.hand_over.deadline(),
            self.founding.deadline(&self.replica),
            self.notices.deadline(),
            self.proposals.deadline(&self.replica),
        ];
        own.into_iter().flatten().chain(core).min()
    }

    pub(super) fn status(&self) -> GroupStatus {
        let raft = self.replica.raft.status();
        GroupStatus {
            group: self.replica.group,
            applied: self.replica.indexes.applied(),
            snapshot: self.snapshots.newest().cloned(),
            snapshot_condition: self.snapshots.condition(&raft),
            floor: raft.floor,
            raft,
            queued: self.proposals.queue.len(),
            stopped: self
                .replica
                .health
                .is_stopped()
                .then(|| self.replica.health.reason.clone()),
        }
    }

    /// Handles all expired timers, including the core's.
    pub(super) fn on_timeout(&mut self, turn: &mut Turn<'_>) {
        self.notices.release(turn);
        self.report_unsent_snapshots(turn);
        self.snapshots.release_log(&mut self.replica, turn);
        self.changes.expire(turn);
        self.skips.expire_leases(&self.replica, turn);
        self.proposals.expire_pause(turn.now);
        if let Some(transfer) = self.hand_over.poll_transfer(&self.replica, turn) {
            self.step(turn, transfer);
        }
        if self.founding.poll_retry(&self.replica, turn) {
            self.campaign(turn);
        }
        self.propose_timers(turn);
        let due = self
            .replica
            .raft
            .deadline()
            .filter(|(at, _)| *at <= turn.now);
        if let Some((_, kind)) = due {
            let jitter = turn.shared.jitter.next();
            self.step(turn, Input::Timeout { kind, jitter });
        }
    }

    /// Applies the node's changed settings.
    pub(super) fn reconfigure(&mut self, turn: &mut Turn<'_>) {
        let config = turn.config.replica(self.replica.group, self.replica.id);
        self.step(turn, Input::Configure(config));
    }

    /// Campaigns now.
    pub(super) fn campaign(&mut self, turn: &mut Turn<'_>) {
        let jitter = turn.shared.jitter.next();
        self.step(turn, Input::Campaign { jitter });
    }

    /// Requests a linearizable read index.
    pub(super) fn read(&mut self, turn: &mut Turn<'_>, mode: ReadMode, waiter: WaiterId) {
        if let Some(refusal) = self.replica.unavailable() {
            turn.refuse(waiter, refusal);
            return;
        }
        let id = self.reads.register(turn, waiter);
        self.step(turn, Input::Read { id, mode });
    }

    /// Handles a report from the worker.
    pub(super) fn on_progress(&mut self, turn: &mut Turn<'_>, progress: Progress) {
        match progress {
            Progress::Applied(index) => self.on_applied(turn, index),
            Progress::Checkpointed(snapshot) => {
                self.proposals.checkpoint.taken(snapshot.last.index);
                self.replica.health.suspended = None;
                self.snapshots
                    .on_checkpoint(&mut self.replica, turn, snapshot);
            }
            Progress::IndexRaised(snapshot) => self.on_index_raised(turn, snapshot),
            Progress::CheckpointDue { urgent } => self.proposals.checkpoint.report(urgent),
            Progress::CheckpointFailed { tail } => {
                self.proposals
                    .on_checkpoint_failed(&mut self.replica, turn, tail)
            }
            Progress::NextTimer(due) => self.proposals.timer_scheduler.set(turn.now, due),
            Progress::TimersChained => self.proposals.timer_scheduler.chained(),
            Progress::IgnoresCallers(index) => self.proposals.callers.ignored_at(index),
            Progress::Keep(from) => self
                .snapshots
                .retain_log_from(&mut self.replica, turn, from),
            Progress::Held { waiter, applied } => {
                if let Some(index) =
                    self.skips
                        .on_held(&self.replica, &self.snapshots, turn, waiter, applied)
                {
                    self.propose_skip(turn, index, waiter);
                }
            }
            Progress::NotCreated => self.proposals.creation.report_missing(),
            Progress::NoRoom => self.on_disk_full(turn),
            Progress::Starved(reason) => self.on_out_of_memory(turn, reason),
            Progress::WaitingForSnapshot => self.on_waiting_for_snapshot(turn),
            Progress::RowBytes(bytes) => self.snapshots.set_row_bytes(bytes),
            Progress::Halted(reason) => self.on_halted(turn, reason),
            Progress::Quarantined(quarantine) => self.on_quarantined(turn, quarantine.to_string()),
        }
    }

    /// Records that the worker has applied all entries up to `index`.
    fn on_applied(&mut self, turn: &mut Turn<'_>, index: Index) {
        // Ignore a late report from the worker of an earlier replica.
        if !self.replica.indexes.may_be_applied(index) {
            return;
        }
        self.replica.health.recover(Availability::NoRoom);
        self.replica.health.recover(Availability::Halted);
        self.replica.health.recover(Availability::Quarantined);
        self.replica.health.recover(Availability::Starved);
        self.replica.health.is_waiting_for_snapshot = false;
        self.hand_over.reset_backoff();
        // The worker has resumed after stalling at the end of the log.
        if index == self.replica.indexes.applied() {
            return;
        }
        self.replica.indexes.set_applied(index);
        self.proposals.on_applied(&self.replica, turn, index);
        // Record every applied index of group 0. After a restart, the node does not act on the directory until it has
        // reached that index again.
        let every = match self.replica.group {
            GroupId::SYSTEM => 1,
            _ => turn.config.applied_hint_entries,
        };
        if let Some(index) = self.replica.indexes.take_hint(every) {
            self.replica.write(turn, None, WriteKind::Applied { index });
        }
    }

    /// Records that the worker is halted until it gets another snapshot or an entry is skipped.
    fn on_halted(&mut self, turn: &mut Turn<'_>, reason: String) {
        self.replica.health.degrade(Availability::Halted, reason);
        self.hand_over.schedule(&self.replica, turn);
        self.refuse_waiting(turn);
    }

    /// Records that the worker is halted, and that its state may be wrong.
    fn on_quarantined(&mut self, turn: &mut Turn<'_>, reason: String) {
        self.replica
            .health
            .degrade(Availability::Quarantined, reason.clone());
        // Another replica may just have been allowed to continue, so reset the transfer backoff.
        self.hand_over.forget_transfers();
        self.on_halted(turn, reason);
    }

    /// Refuses all queued commands and reads with the reason why the group is unavailable.
    fn refuse_waiting(&mut self, turn: &mut Turn<'_>) {
        let refusal = self.replica.unavailable().unwrap_or(NotApplied::NoGroup);
        self.proposals.refuse_queued(turn, &refusal);
        self.reads.refuse_all(turn, &refusal);
    }

    /// Returns the state that this replica's successor inherits, or `None` while the log's base is unknown.
    pub(super) fn inherited_state(&self, proof: &Envelope) -> Option<InheritedState> {
        Some(InheritedState {
            base: self.replica.base?,
            create: self.proposals.creation.spec().cloned(),
            succession: Succession {
                hard_state: self.replica.raft.status().hard_state,
                proof: proof.clone(),
            },
        })
    }

    /// Answers all waiters before this replica is removed.
    pub(super) fn shut_down(&mut self, turn: &mut Turn<'_>) {
        self.refuse_waiting(turn);
        self.skips.shut_down(&self.replica, turn);
        self.changes.shut_down(turn);
    }

    /// Handles a worker that is stalled because there is no disk space for a checkpoint.
    fn on_disk_full(&mut self, turn: &mut Turn<'_>) {
        if !self.replica.health.is_stalled() {
            self.hand_over.schedule(&self.replica, turn);
        }
        self.replica
            .health
            .degrade(Availability::NoRoom, String::new());
        let refusal = self
            .hand_over
            .disk_space_refusal(&self.replica, turn)
            .unwrap_or(NotApplied::DiskFull);
        self.proposals.refuse_queued(turn, &refusal);
    }

    /// Handles a worker that is stalled because there is no memory for its instance.
    fn on_out_of_memory(&mut self, turn: &mut Turn<'_>, reason: String) {
        // Schedule the leadership transfer only once: the worker repeats this report after every retry.
        if !self.replica.health.is_stalled() {
            self.hand_over.schedule(&self.replica, turn);
        }
        self.replica
            .health
            .degrade(Availability::Starved, reason.clone());
        self.proposals
            .refuse_queued(turn, &NotApplied::Starved { reason });
    }

    /// Handles a worker whose snapshot or upload is missing or corrupt. As leader, the replica might never be repaired:
    /// it installs a peer's snapshot only up to its commit index, and the followers that it needs to commit may need
    /// its corrupt snapshot.
    fn on_waiting_for_snapshot(&mut self, turn: &mut Turn<'_>) {
        if !self.replica.health.is_stalled() {
            self.hand_over.schedule(&self.replica, turn);
        }
        self.replica.health.is_waiting_for_snapshot = true;
    }

    /// Passes `input` to the core and performs the resulting effects.
    pub(super) fn step(&mut self, turn: &mut Turn<'_>, input: Input) {
        if self.replica.health.is_stopped() {
            return;
        }
        let mut effects = std::mem::take(&mut self.effects);
        // Every node acts on the directory, so commit notices of group 0 are never delayed.
        let may_wait = self.replica.group != GroupId::SYSTEM && CommitNotices::result_from(&input);
        self.replica.raft.step(turn.now, input, &mut effects);
        if effects
            .iter()
            .any(|effect| matches!(effect, Effect::LeaderChanged { .. }))
        {
            self.notices = CommitNotices::default();
        }
        for effect in effects.drain(..) {
            self.perform(turn, effect, may_wait);
        }
        self.effects = effects;
    }

    fn perform(&mut self, turn: &mut Turn<'_>, effect: Effect, may_wait: bool) {
        match effect {
            Effect::Persist {
                id,
                hard_state,
                entries,
            } => {
                self.on_appended(turn, &entries);
                let kind = WriteKind::Append {
                    hard_state,
                    entries,
                };
                self.replica.write(turn, Some(id), kind);
            }
            Effect::Send(envelope) if envelope.to == RECOVERY_LEADER => {}
            Effect::Send(envelope) => self.notices.send(turn, envelope, may_wait),
            Effect::ReadLog {
                to,
                from,
                through,
                max_bytes,
            } => self.log_reads.push_back(LogRead {
                to,
                from,
                through,
                max_bytes,
            }),
            Effect::SendSnapshot { to } => {
                if self.snapshots.newest().is_none() {
                    // A log can start above index 1 without having a snapshot. Only a snapshot can bring the peer to
                    // that index, so request one.
                    self.proposals.checkpoint.report(false);
                }
                self.snapshots.send(&self.replica, turn, to);
            }
            Effect::InstallSnapshot {
                id,
                hard_state,
                meta,
            } => self.install(turn, id, hard_state, &meta),
            Effect::Commit { index } => self.on_commit(turn, index),
            Effect::Accepted {
                id: ProposalId(_),
                position,
            } => self.proposal_result = Some(ProposalResult::Accepted(position)),
            Effect::Refused {
                id: ProposalId(_),
                reason,
                payload: _,
            } => self.proposal_result = Some(ProposalResult::Refused(reason)),
            Effect::ReadReady { id, index } => self.reads.on_ready(&self.replica, turn, id, index),
            Effect::ReadRefused { id, reason } => self.reads.on_refused(turn, id, reason),
            Effect::TransferEnded { id, outcome } => {
                let done = matches!(outcome, TransferOutcome::Done { .. });
                self.hand_over.on_transfer_ended(turn.now, id, done);
                self.changes.on_transfer_ended(turn, id, outcome);
            }
            Effect::ConfigurationCommitted { configuration } => {
                // Send the delayed commit notices now, because this replica may be about to leave the group.
                self.notices.release(turn);
                self.on_configuration_committed(turn, configuration);
            }
            Effect::LeaderChanged { term, leader } => {
                self.on_leader_changed(
                    turn,
                    term,
                    leader.filter(|leader| *leader != RECOVERY_LEADER),
                );
            }
            Effect::Fatal { reason } => self.stop(turn, reason),
        }
    }

    fn on_commit(&mut self, turn: &mut Turn<'_>, index: Index) {
        self.replica.indexes.announce(index);
        self.replica.health.recover(Availability::Uncommitted);
        self.replica.send_task(turn, Task::Apply { through: index });
        self.skips.release_holds(&self.replica, turn);
        self.changes.settle(&self.replica, turn);
        self.snapshots.compact_witness_log(&mut self.replica, turn);
    }

    fn on_appended(&mut self, turn: &mut Turn<'_>, entries: &[Entry]) {
        for entry in entries {
            self.proposals.on_appended(&self.replica, entry);
            self.skips.on_appended(entry, self.snapshots.floor());
            self.replica.indexes.set_last(entry.index);
            self.snapshots
                .tail
                .append(entry.index, entry.payload.len() as u64);
        }
        if !entries.is_empty() {
            self.replica.learn_kind(turn);
        }
    }

    fn on_leader_changed(&mut self, turn: &mut Turn<'_>, term: Term, leader: Option<ReplicaId>) {
        (self.replica.term, self.replica.leader) = (term, leader);
        self.proposals.on_leader_changed(turn);
        self.hand_over.on_leader_changed();
        let timeout = turn.config.raft.election_timeout;
        self.changes
            .on_leader_changed(self.replica.leads(), turn.now, timeout);

        if self.replica.should_hand_over(turn) {
            self.hand_over.on_elected(turn.now, timeout);
            self.hand_over.schedule(&self.replica, turn);
        }
        if !self.replica.leads() {
            self.proposals
                .refuse_queued(turn, &NotApplied::NotLeader { leader });
        }
        turn.out.leadership.push(LeaderChange {
            group: self.replica.group,
            term,
            leader,
            leads: self.replica.leads(),
        });
    }

    /// Stops the group after its state, its disk or a peer has violated an invariant.
    fn stop(&mut self, turn: &mut Turn<'_>, reason: String) {
        self.replica
            .health
            .degrade(Availability::Stopped, reason.clone());
        self.log_reads.clear();
        self.shut_down(turn);
        turn.out.fatal.push((self.replica.group, reason));
    }

    /// Whether peers wait for entries from the log.
    pub(super) fn wants_log(&self) -> bool {
        !self.log_reads.is_empty()
    }

    /// Reads entries for lagging peers, as far as this turn's budget goes.
    pub(super) fn read_log(&mut self, turn: &mut Turn<'_>) {
        while turn.log_reads > 0
            && turn.log_read_bytes > 0
            && let Some(read) = self.log_reads.pop_front()
        {
            turn.log_reads -= 1;
            let LogRead { from, through, .. } = read;
            match turn
                .log
                .entries(self.replica.group, from, through, read.max_bytes)
            {
                Ok(entries) => {
                    let bytes: usize = entries.iter().map(|entry| entry.payload.len()).sum();
                    turn.log_read_bytes = turn.log_read_bytes.saturating_sub(bytes);
                    let to = read.to;
                    self.step(turn, Input::LogRead { to, entries });
                }
                // The entries were compacted after the request. Reply with none; the core retries once it learns the
                // new floor.
                Err(LogError::Compacted { .. }) => {
                    let (to, entries) = (read.to, Vec::new());
                    self.step(turn, Input::LogRead { to, entries });
                }
                Err(error) => self.stop(turn, error.to_string()),
            }
        }
    }
}

fn not_applied(reason: RefuseReason) -> NotApplied {
    match reason {
        RefuseReason::NotLeader { leader } => NotApplied::NotLeader { leader },
        RefuseReason::Busy => NotApplied::Busy,
        RefuseReason::Uncommitted => NotApplied::Uncommitted,
        RefuseReason::Transferring => NotApplied::Transferring,
        RefuseReason::Change(refusal) => NotApplied::Change(refusal),
    }
}
