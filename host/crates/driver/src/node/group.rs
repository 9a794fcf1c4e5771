//! A replica of one group: drives its Raft core and performs the core's effects.

mod availability;
mod batching;
mod callers;
mod catch_up;
mod changes;
mod checkpoint;
mod creation;
mod founding;
mod hand_over;
mod indexes;
mod members;
mod notices;
mod propose;
mod recovery;
mod skips;
mod snapshot;
mod timer_scheduler;
mod witness;
mod write_pause;

use std::collections::{BTreeMap, VecDeque};

use coracle_contract::MachineSpec;
use coracle_proto::{
    Configuration, Effect, Effects, Entry, EntryKind, Envelope, GroupId, HardState, Index, Initial,
    Input, Instant, NodeId, PersistId, ProposalId, Raft, ReadId, ReadMode, RefuseReason, ReplicaId,
    Term,
};

use crate::task::{NotApplied, Task, WaiterId};
use crate::{Floor, LogError, RecoveredGroup, SnapshotRef, Write, WriteKind, payload};

use super::hosting::{InheritedState, Succession};
use super::queue::CommandQueue;
use super::tail::Tail;
use super::turn::Turn;
use super::{GroupStatus, LeaderChange};
use availability::Availability;
use batching::Batching;
use callers::CallerLogging;
use changes::Changes;
use checkpoint::Checkpoint;
use creation::Creation;
use founding::Founding;
use hand_over::HandOver;
use indexes::Indexes;
use notices::CommitNotices;
use propose::ProposalResult;
use recovery::RECOVERY_LEADER;
use skips::Skips;
use snapshot::Snapshotting;
use timer_scheduler::TimerScheduler;
use write_pause::WritePause;

pub use members::ReplicaKind;
pub(super) use skips::Proposer;

/// One replica of one group.
#[derive(Debug)]
pub(super) struct Group {
    id: GroupId,
    replica: ReplicaId,
    kind: ReplicaKind,
    raft: Raft,
    effects: Effects,
    term: Term,
    leader: Option<ReplicaId>,
    availability: Availability,
    /// Why the availability is not `Open`.
    reason: String,
    /// The reason for refusing commands after failed checkpoints let the log reach its limit. Only a successful
    /// checkpoint clears this, regardless of the worker's state.
    suspended: Option<String>,

    /// The index before the log's original first entry. A compacted log does not record it.
    base: Option<Index>,
    indexes: Indexes,
    /// The last configuration that is known to be committed.
    committed: Configuration,
    tail: Tail,
    snapshots: Snapshotting,
    /// The snapshot at the index to which a recovery has raised the worker, until it replaces the log.
    raised: Option<Box<SnapshotRef>>,
    /// Entries that lagging peers need from the log.
    wanted: VecDeque<LogRead>,

    queue: CommandQueue,
    callers: CallerLogging,
    batching: Batching,
    notices: CommitNotices,
    /// The core's response to the current proposal.
    proposal_result: Option<ProposalResult>,
    reads: BTreeMap<ReadId, WaiterId>,
    changes: Changes,
    skips: Skips,
    write_pause: Option<WritePause>,
    /// The last abort of a schema change that this replica has appended in its current term, or 0.
    last_abort: Index,
    /// The last operation entry that this replica has appended in its current term, or 0.
    last_operation: Index,
    hand_over: HandOver,
    founding: Option<Founding>,
    /// The highest timestamp in the entries that this node has seen, excluding overwritten and rewound ones.
    time: u64,
    checkpoint: Checkpoint,
    timer_scheduler: TimerScheduler,
    creation: Creation,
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
            group.raft.note_succession(&succession.proof);
        }
        group.base = floor.base();
        group.kind = ReplicaKind::begun(group.replica, &group.committed);
        group.snapshots = Snapshotting::recovered(floor);
        group
    }

    /// Restores a replica from the log.
    pub(super) fn recovered(turn: &mut Turn<'_>, id: GroupId, found: &RecoveredGroup) -> Self {
        let indexes = Indexes::recovered(found);
        let mut group = Self::new(turn, id, found.born, found.initial.clone(), indexes);
        group.snapshots = Snapshotting::recovered(found.floor.clone());
        if let Some(term) = found.known_in {
            group.raft.restore_known_in(term);
        }
        group.kind = ReplicaKind::recovered(group.replica, found);
        group.base = found.floor.base().or((id == GroupId::SYSTEM).then_some(0));
        group.callers.may_change_at(group.indexes.last());
        group
    }

    fn new(
        turn: &mut Turn<'_>,
        id: GroupId,
        born: Index,
        initial: Initial,
        indexes: Indexes,
    ) -> Self {
        let replica = ReplicaId {
            node: turn.config.id,
            born,
        };
        let term = initial.hard_state.term;
        let config = turn.config.replica(id, replica);
        let raft = Raft::new(config, initial, turn.now, turn.shared.jitter.next());
        let raft = raft.in_zones(turn.shared.zones.clone());
        let committed = raft.configuration_at(indexes.commit());
        let committed = committed.cloned().unwrap_or_default();
        Self {
            id,
            replica,
            kind: ReplicaKind::Full,
            raft,
            effects: Effects::new(),
            term,
            leader: None,
            availability: Availability::default(),
            reason: String::new(),
            suspended: None,
            base: None,
            indexes,
            committed,
            tail: Tail::default(),
            snapshots: Snapshotting::default(),
            raised: None,
            wanted: VecDeque::new(),
            queue: CommandQueue::default(),
            callers: CallerLogging::default(),
            batching: Batching::default(),
            notices: CommitNotices::default(),
            proposal_result: None,
            reads: BTreeMap::new(),
            changes: Changes::default(),
            skips: Skips::default(),
            write_pause: None,
            last_abort: 0,
            last_operation: 0,
            hand_over: HandOver::default(),
            founding: None,
            time: 0,
            checkpoint: Checkpoint::default(),
            timer_scheduler: TimerScheduler::default(),
            creation: Creation::new(id),
        }
    }

    /// Sets the machine that the leader proposes in the first entry.
    pub(super) fn set_create(&mut self, create: Option<MachineSpec>) {
        if let Some(spec) = create {
            self.creation.set_spec(spec);
        }
    }

    /// Sets the log's base index, as recorded in the directory.
    pub(super) fn set_base(&mut self, base: Index) {
        self.base = Some(base);
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        if self.is_stopped() {
            return None;
        }
        let core = self.raft.deadline().map(|(at, _)| at);
        let batch_deadline = self.batching.deadline();
        let batch_deadline = batch_deadline.filter(|_| !self.queue.is_empty());
        let own = [
            self.changes.deadline(),
            self.skips.deadline(),
            self.write_pause.map(|pause| pause.until),
            self.hand_over.deadline(),
            self.founding_deadline(),
            batch_deadline,
            self.notices.deadline(),
            self.timer_scheduler.deadline().filter(|_| self.leads()),
        ];
        own.into_iter().flatten().chain(core).min()
    }

    /// This node's replica.
    pub(super) fn replica(&self) -> ReplicaId {
        self.replica
    }

    /// Index of the configuration in force.
    pub(super) fn configuration_index(&self) -> Index {
        self.raft.configuration().index
    }

    /// Returns true if this replica runs the state machine.
    pub(super) fn has_worker(&self) -> bool {
        self.kind == ReplicaKind::Full
    }

    /// The last entry that an earlier run of this node may have applied.
    pub(super) fn inherited(&self) -> Index {
        self.indexes.inherited()
    }

    pub(super) fn contacts(&self) -> Vec<NodeId> {
        self.raft.contacts()
    }

    pub(super) fn status(&self) -> GroupStatus {
        let raft = self.raft.status();
        GroupStatus {
            group: self.id,
            applied: self.indexes.applied(),
            snapshot: self.snapshots.newest().cloned(),
            floor: raft.floor,
            raft,
            queued: self.queue.len(),
            stopped: self.is_stopped().then(|| self.reason.clone()),
        }
    }

    /// Returns the applied index if this replica leads, and has commands that are queued or logged but not applied.
    pub(super) fn pending_after(&self) -> Option<Index> {
        let applied = self.indexes.applied();
        let is_pending =
            self.leads() && (!self.queue.is_empty() || self.raft.term_at(applied + 1).is_some());
        is_pending.then_some(applied)
    }

    pub(super) fn has_due_timer(&self, time: u64) -> bool {
        self.leads() && self.timer_scheduler.is_due(time)
    }

    /// Whether this replica is known to lead.
    fn leads(&self) -> bool {
        !self.is_stopped() && self.leader == Some(self.replica)
    }

    /// Handles all expired timers, including the core's.
    pub(super) fn timeout(&mut self, turn: &mut Turn<'_>) {
        self.notices.release(turn);
        self.report_unsent_snapshots(turn);
        self.release_log(turn);
        self.give_up_changes(turn);
        self.expire_leases(turn);
        self.write_pause.take_if(|pause| pause.until <= turn.now);
        self.hand_over(turn);
        self.found_again(turn);
        self.propose_timers(turn);
        let due = self.raft.deadline().filter(|(at, _)| *at <= turn.now);
        if let Some((_, kind)) = due {
            let jitter = turn.shared.jitter.next();
            self.step(turn, Input::Timeout { kind, jitter });
        }
    }

    /// Forgets the leader until a leader makes contact.
    pub(super) fn forget_leader(&mut self, turn: &mut Turn<'_>) {
        self.step(turn, Input::ForgetLeader);
    }

    /// Applies the node's changed settings.
    pub(super) fn tune(&mut self, turn: &mut Turn<'_>) {
        let config = turn.config.replica(self.id, self.replica);
        self.step(turn, Input::Configure(config));
    }

    /// Campaigns now.
    pub(super) fn campaign(&mut self, turn: &mut Turn<'_>) {
        let jitter = turn.shared.jitter.next();
        self.step(turn, Input::Campaign { jitter });
    }

    /// Requests a linearizable read index.
    pub(super) fn read(&mut self, turn: &mut Turn<'_>, mode: ReadMode, waiter: WaiterId) {
        if let Some(refusal) = self.unavailable() {
            turn.refuse(waiter, refusal);
            return;
        }
        let id = ReadId(turn.shared.next_id());
        self.reads.insert(id, waiter);
        self.step(turn, Input::Read { id, mode });
    }

    /// Records that the worker has applied all entries up to `index`.
    pub(super) fn applied(&mut self, turn: &mut Turn<'_>, index: Index) {
        // A worker of an earlier replica may report once more.
        if !self.indexes.may_be_applied(index) {
            return;
        }
        self.recover(Availability::NoRoom);
        self.recover(Availability::Halted);
        self.recover(Availability::Quarantined);
        self.recover(Availability::Starved);
        self.reset_backoff();
        // The worker has resumed after stalling at the end of the log.
        if index == self.indexes.applied() {
            return;
        }
        self.indexes.set_applied(index);
        self.batching.applied(turn.now, index);
        self.checkpoint.on_applied(index);
        let has_other_work = self.indexes.unapplied() > 0 || !self.queue.is_empty();
        self.timer_scheduler.on_applied(
            turn.now,
            index,
            has_other_work,
            turn.config.timer_interval,
        );
        self.creation.on_applied(index);
        // After a restart, group 0's hint marks the index from which the directory can be trusted.
        let every = match self.id {
            GroupId::SYSTEM => 1,
            _ => turn.config.applied_hint_entries,
        };
        if let Some(index) = self.indexes.take_hint(every) {
            self.write(turn, None, WriteKind::Applied { index });
        }
    }

    /// Records that the worker is halted until it gets another snapshot or an entry is skipped.
    pub(super) fn halt(&mut self, turn: &mut Turn<'_>, reason: String) {
        self.degrade(Availability::Halted, reason);
        self.want_hand_over(turn);
        self.refuse_waiting(turn);
    }

    /// Records that the worker is halted, and that its state may be wrong.
    pub(super) fn quarantine(&mut self, turn: &mut Turn<'_>, reason: String) {
        self.degrade(Availability::Quarantined, reason.clone());
        // Another replica may just have been allowed to continue, so reset the transfer backoff.
        self.hand_over.forget_transfers();
        self.halt(turn, reason);
    }

    /// Refuses all queued commands and reads with the reason why the group is unavailable.
    pub(super) fn refuse_waiting(&mut self, turn: &mut Turn<'_>) {
        let refusal = self.unavailable().unwrap_or(NotApplied::NoGroup);
        for waiter in self.queue.drain() {
            turn.refuse(waiter, refusal.clone());
        }
        for waiter in std::mem::take(&mut self.reads).into_values() {
            turn.refuse(waiter, refusal.clone());
        }
    }

    /// Whether a message for another replica of this node proves that this one is dead.
    pub(super) fn gives_way_to(&self, envelope: &Envelope) -> bool {
        self.raft.gives_way_to(envelope)
    }

    /// Returns the state that this replica's successor inherits, or `None` while the log's base is unknown.
    pub(super) fn inherited_state(&self, proof: &Envelope) -> Option<InheritedState> {
        Some(InheritedState {
            base: self.base?,
            create: self.creation.spec().cloned(),
            succession: Succession {
                hard_state: self.raft.status().hard_state,
                proof: proof.clone(),
            },
        })
    }

    /// Answers all waiters before this replica is removed.
    pub(super) fn end(&mut self, turn: &mut Turn<'_>) {
        self.refuse_waiting(turn);
        self.end_changes(turn);
    }

    /// Handles a worker that is stalled because there is no disk space for a checkpoint.
    pub(super) fn no_room(&mut self, turn: &mut Turn<'_>) {
        if !self.is_stalled() {
            self.want_hand_over(turn);
        }
        self.degrade(Availability::NoRoom, String::new());
        let refusal = self
            .disk_space_refusal(turn)
            .unwrap_or(NotApplied::DiskFull);
        for waiter in self.queue.drain() {
            turn.refuse(waiter, refusal.clone());
        }
    }

    /// Handles a worker that is stalled because there is no memory for its instance.
    pub(super) fn starved(&mut self, turn: &mut Turn<'_>, reason: String) {
        // The worker repeats this report after every retry.
        if !self.is_stalled() {
            self.want_hand_over(turn);
        }
        self.degrade(Availability::Starved, reason.clone());
        for waiter in self.queue.drain() {
            let reason = reason.clone();
            turn.refuse(waiter, NotApplied::Starved { reason });
        }
    }

    /// Handles a failed checkpoint, and suspends commands if the log has reached its limit.
    pub(super) fn checkpoint_failed(&mut self, turn: &mut Turn<'_>, tail: u64) {
        let limit = turn.config.max_tail_entries;
        if tail < limit {
            return;
        }
        let reason = format!(
            "checkpoints are failing, and the log has {tail} entries after the last checkpoint (the limit is \
             {limit})"
        );
        self.suspended = Some(reason.clone());
        for waiter in self.queue.drain() {
            let reason = reason.clone();
            turn.refuse(waiter, NotApplied::Suspended { reason });
        }
    }

    /// Passes `input` to the core and performs the resulting effects.
    pub(super) fn step(&mut self, turn: &mut Turn<'_>, input: Input) {
        if self.is_stopped() {
            return;
        }
        let mut effects = std::mem::take(&mut self.effects);
        // Every node acts on the directory, so commit notices of group 0 are never delayed.
        let may_wait = self.id != GroupId::SYSTEM && CommitNotices::result_from(&input);
        self.raft.step(turn.now, input, &mut effects);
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
                self.write(turn, Some(id), kind);
            }
            Effect::Send(envelope) if envelope.to == RECOVERY_LEADER => {}
            Effect::Send(envelope) => self.notices.send(turn, envelope, may_wait),
            Effect::ReadLog {
                to,
                from,
                through,
                max_bytes,
            } => self.wanted.push_back(LogRead {
                to,
                from,
                through,
                max_bytes,
            }),
            Effect::SendSnapshot { to } => self.send_snapshot(turn, to),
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
            Effect::ReadReady { id, index } => self.read_ready(turn, id, index),
            Effect::ReadRefused { id, reason } => self.read_refused(turn, id, reason),
            Effect::TransferEnded { id, outcome } => self.transferred(turn, id, outcome),
            Effect::ConfigurationCommitted { configuration } => {
                // This replica may be about to leave.
                self.notices.release(turn);
                self.configuration_committed(turn, configuration);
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

    fn write(&mut self, turn: &mut Turn<'_>, id: Option<PersistId>, kind: WriteKind) {
        let resets_known_in = kind.resets_known_in();
        turn.out.writes.push(Write {
            group: self.id,
            id,
            kind,
        });
        if resets_known_in {
            self.store_known_in(turn);
        }
    }

    fn on_commit(&mut self, turn: &mut Turn<'_>, index: Index) {
        self.indexes.announce(index);
        self.recover(Availability::Uncommitted);
        self.task(turn, Task::Apply { through: index });
        self.release_holds(turn);
        self.settle_changes(turn);
        self.compact_witness_log(turn);
    }

    fn on_appended(&mut self, turn: &mut Turn<'_>, entries: &[Entry]) {
        for entry in entries {
            let is_stamped = entry.kind == EntryKind::Normal;
            let overwrites = entry.index <= self.indexes.last();
            // Overwritten or rewound times must not affect this node's timestamps.
            if overwrites || is_stamped && payload::rewinds(&entry.payload) {
                self.time = 0;
            }
            if is_stamped && payload::brings_plugin(&entry.payload) {
                self.callers.may_change_at(entry.index);
            }
            self.indexes.set_last(entry.index);
            self.tail.append(entry.index, entry.payload.len() as u64);
            if is_stamped && let Ok(time) = payload::time_of(&entry.payload) {
                self.time = self.time.max(time);
            }
        }
        if !entries.is_empty() {
            self.learn_kind(turn);
        }
    }

    fn read_ready(&mut self, turn: &mut Turn<'_>, id: ReadId, index: Index) {
        if let Some(waiter) = self.reads.remove(&id) {
            self.task(turn, Task::Read { waiter, index });
        }
    }

    fn read_refused(&mut self, turn: &mut Turn<'_>, id: ReadId, reason: RefuseReason) {
        if let Some(waiter) = self.reads.remove(&id) {
            turn.refuse(waiter, not_applied(reason));
        }
    }

    fn on_leader_changed(&mut self, turn: &mut Turn<'_>, term: Term, leader: Option<ReplicaId>) {
        (self.term, self.leader) = (term, leader);
        (self.write_pause, self.last_abort, self.last_operation) = (None, 0, 0);
        self.creation.on_leader_changed();
        self.batching = Batching::default();
        self.checkpoint.on_leader_changed();
        let timeout = turn.config.raft.election_timeout;
        self.changes
            .on_leader_changed(self.leads(), turn.now, timeout);
        self.timer_scheduler.on_leader_changed(turn.now + timeout);
        if self.should_hand_over(turn) {
            self.hand_over.on_elected(turn.now, timeout);
            self.want_hand_over(turn);
        }
        if !self.leads() {
            for waiter in self.queue.drain() {
                turn.refuse(waiter, NotApplied::NotLeader { leader });
            }
        }
        turn.out.leadership.push(LeaderChange {
            group: self.id,
            term,
            leader,
            leads: self.leads(),
        });
    }

    /// Stops the group after its state, its disk or a peer has violated an invariant.
    fn stop(&mut self, turn: &mut Turn<'_>, reason: String) {
        self.degrade(Availability::Stopped, reason.clone());
        self.wanted.clear();
        self.refuse_waiting(turn);
        self.end_changes(turn);
        turn.out.fatal.push((self.id, reason));
    }

    /// Whether peers wait for entries from the log.
    pub(super) fn wants_log(&self) -> bool {
        !self.wanted.is_empty()
    }

    /// Reads entries for lagging peers, as far as this turn's budget goes.
    pub(super) fn read_log(&mut self, turn: &mut Turn<'_>) {
        while turn.log_reads > 0
            && turn.log_read_bytes > 0
            && let Some(wanted) = self.wanted.pop_front()
        {
            turn.log_reads -= 1;
            let LogRead { from, through, .. } = wanted;
            match turn.log.entries(self.id, from, through, wanted.max_bytes) {
                Ok(entries) => {
                    let bytes: usize = entries.iter().map(|entry| entry.payload.len()).sum();
                    turn.log_read_bytes = turn.log_read_bytes.saturating_sub(bytes);
                    let to = wanted.to;
                    self.step(turn, Input::LogRead { to, entries });
                }
                // A compaction overtook the request: the core looks again once it knows the floor.
                Err(LogError::Compacted { .. }) => {
                    let (to, entries) = (wanted.to, Vec::new());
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
