//! Queues a leader's commands, and decides which entry is proposed next.
//!
//! A *revision* is an upgrade, restore or rollback in an fsm's history. A *host entry* is a log entry that carries no
//! client commands, such as a checkpoint or an upgrade. A *rewind* is an operator's request to set the replicated time
//! back after a clock error. The *directory* is the cluster's replicated metadata, kept by Raft group 0.

use bytes::Bytes;
use coracle_contract::MachineSpec;
use coracle_proto::{Entry, EntryKind, GroupId, Index, Instant, LogId, NodeId};

use super::super::queue::CommandQueue;
use super::Turn;
use super::availability::Availability;
use super::batching::Batching;
use super::callers::CallerLogging;
use super::checkpoint::Checkpoint;
use super::creation::Creation;
use super::hand_over::HandOver;
use super::replica::Replica;
use super::timer_scheduler::TimerScheduler;
use super::write_pause::WritePause;
use crate::Proposal;
use crate::directory::DirectoryCommand;
use crate::links::LinkEntry;
use crate::migration::MigrationEntry;
use crate::payload::{self, Body, encode_host};
use crate::task::{NotApplied, WaiterId};

/// The entries that wait to be proposed, and the state that paces and timestamps them.
#[derive(Debug)]
pub(in crate::node) struct Proposals {
    pub(super) queue: CommandQueue,
    pub(super) batching: Batching,
    pub(super) callers: CallerLogging,
    pub(super) checkpoint: Checkpoint,
    pub(super) creation: Creation,
    pub(super) timer_scheduler: TimerScheduler,
    pub(super) write_pause: Option<WritePause>,
    /// The last abort of a schema change that this replica has appended in its current term, or 0.
    last_abort: Index,
    /// The last operation entry that this replica has appended in its current term, or 0.
    last_operation: Index,
    /// The highest timestamp in the entries that this node has seen, excluding overwritten and rewound ones.
    time: u64,
}

impl Proposals {
    pub(super) fn new(group: GroupId) -> Self {
        Self {
            queue: CommandQueue::default(),
            batching: Batching::default(),
            callers: CallerLogging::default(),
            checkpoint: Checkpoint::default(),
            creation: Creation::new(group),
            timer_scheduler: TimerScheduler::default(),
            write_pause: None,
            last_abort: 0,
            last_operation: 0,
            time: 0,
        }
    }

    /// Queues a proposal until the end of the turn, or refuses it.
    pub(in crate::node) fn enqueue(
        &mut self,
        replica: &Replica,
        hand_over: &HandOver,
        turn: &mut Turn<'_>,
        proposal: Proposal,
        waiter: WaiterId,
    ) {
        if let Err(refusal) = self.admit(replica, hand_over, turn, proposal, waiter) {
            turn.refuse(waiter, refusal);
        }
    }

    fn admit(
        &mut self,
        replica: &Replica,
        hand_over: &HandOver,
        turn: &Turn<'_>,
        proposal: Proposal,
        waiter: WaiterId,
    ) -> Result<(), NotApplied> {
        if let Some(refusal) = replica.unavailable() {
            return Err(refusal);
        }
        if !replica.leads() {
            return Err(NotApplied::NotLeader {
                leader: replica.leader,
            });
        }
        let needs_disk_space = |body: &Bytes| DirectoryCommand::needs_disk_space(body);
        let disk_refusal = hand_over.disk_space_refusal(replica, turn);
        let disk_refusal = disk_refusal.filter(|_| {
            replica.group != GroupId::SYSTEM || proposal.bodies().iter().any(needs_disk_space)
        });
        if let Some(refusal) = disk_refusal.or_else(|| replica.refusal()) {
            return Err(refusal);
        }
        self.batching.on_arrival(turn.now);
        let pushed = self.queue.push(
            turn.config,
            turn.shared.running_time.now(),
            proposal,
            waiter,
        );
        pushed.map_err(|refusal| match refusal {
            NotApplied::Busy if replica.health.availability == Availability::Uncommitted => {
                NotApplied::Uncommitted
            }
            refusal => refusal,
        })
    }

    /// Returns true if this replica leads and has something to propose.
    pub(in crate::node) fn has_work(&self, replica: &Replica) -> bool {
        replica.leads()
            && (!self.queue.is_empty()
                || self.checkpoint.wanted()
                || self.creation.wanted().is_some())
    }

    pub(super) fn may_append(&mut self, replica: &Replica, turn: &Turn<'_>) -> bool {
        // `should_wait` must run first, to update its deadline even if another condition blocks the commands.
        !self
            .batching
            .should_wait(turn.now, turn.config, &self.queue)
            && replica.leads()
            && self.write_pause.is_none()
            && !self.checkpoint.holds_commands()
            && replica.indexes.unapplied() < turn.config.max_inflight_groups
    }

    /// Returns the next entry's timestamp, or `None` if the clock lags the log by more than `max_clock_lag`.
    pub(super) fn timestamp(&self, replica: &Replica, turn: &Turn<'_>) -> Option<u64> {
        let lag = self.time.saturating_sub(turn.wall);
        let is_tolerable = u128::from(lag) <= turn.config.max_clock_lag.as_nanos();
        // Group 0 is exempt: the directory must still be able to revoke tokens and audit a rewind.
        (is_tolerable || replica.group == GroupId::SYSTEM).then_some(self.time.max(turn.wall))
    }

    pub(super) fn refuse_for_clock(&self, turn: &mut Turn<'_>, waiters: Vec<WaiterId>) {
        let lag = self.time.saturating_sub(turn.wall) / 1_000_000_000;
        for waiter in waiters {
            let reason = format!(
                "the clock of this node is {lag} s behind the last entry; if the clock is right, see \
                 `coracle time rewind`"
            );
            turn.refuse(waiter, NotApplied::Unavailable { reason });
        }
    }

    /// Returns the earliest time at which a batch, a timer or the end of a write pause is due.
    pub(super) fn deadline(&self, replica: &Replica) -> Option<Instant> {
        let deadlines = [
            self.write_pause.map(|pause| pause.until),
            self.batching.deadline().filter(|_| !self.queue.is_empty()),
            self.timer_scheduler.deadline().filter(|_| replica.leads()),
        ];
        deadlines.into_iter().flatten().min()
    }

    /// Refuses all queued commands.
    pub(super) fn refuse_queued(&mut self, turn: &mut Turn<'_>, refusal: &NotApplied) {
        for waiter in self.queue.drain() {
            turn.refuse(waiter, refusal.clone());
        }
    }

    /// Records that the entries up to `index` are applied, and therefore no longer in flight.
    pub(super) fn on_applied(&mut self, replica: &Replica, turn: &Turn<'_>, index: Index) {
        self.batching.applied(turn.now, index);
        self.checkpoint.on_applied(index);
        let has_other_work = replica.indexes.unapplied() > 0 || !self.queue.is_empty();
        self.timer_scheduler.on_applied(
            turn.now,
            index,
            has_other_work,
            turn.config.timer_interval,
        );
        self.creation.on_applied(index);
    }

    /// Forgets the entries in flight, which the leader change may have lost.
    pub(super) fn on_leader_changed(&mut self, turn: &Turn<'_>) {
        (self.write_pause, self.last_abort, self.last_operation) = (None, 0, 0);
        self.creation.on_leader_changed();
        self.batching = Batching::default();
        self.checkpoint.on_leader_changed();
        self.timer_scheduler
            .on_leader_changed(turn.now + turn.config.raft.election_timeout);
    }

    /// Tracks the timestamp and plugin of an entry. Must be called before the replica's last index is updated.
    pub(super) fn on_appended(&mut self, replica: &Replica, entry: &Entry) {
        let is_stamped = entry.kind == EntryKind::Normal;
        let overwrites = entry.index <= replica.indexes.last();
        // Overwritten or rewound times must not affect this node's timestamps.
        if overwrites || is_stamped && payload::rewinds(&entry.payload) {
            self.time = 0;
        }
        if is_stamped && payload::brings_plugin(&entry.payload) {
            self.callers.may_change_at(entry.index);
        }
        if is_stamped && let Ok(time) = payload::time_of(&entry.payload) {
            self.time = self.time.max(time);
        }
    }

    /// Records that a snapshot at `index` replaces the log.
    pub(super) fn on_snapshot(&mut self, index: Index) {
        self.callers.may_change_at(index);
        // Forget the last timestamp, because the snapshot may include a rewind of the time.
        self.time = 0;
    }

    /// Returns the entry that fires timers and its timestamp, if a timer is due and may fire.
    pub(super) fn due_timers(&mut self, replica: &Replica, turn: &Turn<'_>) -> Option<(Body, u64)> {
        let (time, interval) = (self.time.max(turn.wall), turn.config.timer_interval);
        if !replica.leads() || !self.timer_scheduler.should_fire(turn.now, time, interval) {
            return None;
        }
        // The conditions that block commands also block timers.
        if self.write_pause.is_some()
            || replica.refusal().is_some()
            || self.timestamp(replica, turn).is_none()
        {
            return None;
        }
        let founders = founders_of(replica);
        let entry = match turn.shared.orders_timers {
            true => Body::OrderedTimers {
                founders,
                least_step: self.timer_scheduler.least_step(turn.now, time),
            },
            false => Body::Timers { founders },
        };
        Some((entry, time))
    }

    /// Returns a refusal if the term has changed, or a conflicting entry was appended, since the log position `seen` on
    /// which the caller based `entry`.
    pub(super) fn revision_refusal(
        &self,
        replica: &Replica,
        entry: &Body,
        seen: LogId,
    ) -> Option<NotApplied> {
        let last_conflict = match entry {
            // Committing a restore resets the fsm's time to when the restore was prepared, which would undo the rewind.
            Body::Rewind => self.last_operation,
            // A restore renews its links' generations, so the caller's check of the generation may be outdated.
            Body::Link(LinkEntry::Accept(_)) => self.last_operation,
            // A restore may bring back the link, whose outcomes the restored sender needs to resume.
            Body::Link(LinkEntry::End { .. }) => self.last_operation,
            _ => self.last_abort,
        };

        if seen.term != replica.term {
            return Some(NotApplied::NotLeader {
                leader: replica.leader,
            });
        }
        (seen.index < last_conflict).then_some(NotApplied::Busy)
    }

    /// Records the position of a host entry with which a later revision may conflict.
    pub(super) fn on_host_entry_accepted(&mut self, entry: &Body, position: LogId) {
        match entry {
            Body::Migration(MigrationEntry::Abort { .. }) => self.last_abort = position.index,
            Body::Operation(_) => self.last_operation = position.index,
            _ => {}
        }
    }

    /// Encodes a host entry with its timestamp and random seed.
    pub(super) fn encode_host_entry(
        &self,
        replica: &Replica,
        turn: &mut Turn<'_>,
        entry: &Body,
    ) -> Bytes {
        let entry = match entry {
            Body::Rewind if turn.shared.orders_timers => &Body::RewindWithHooks,
            Body::Link(receipts @ LinkEntry::PriorityReceipts { .. }) => {
                &Body::Link(receipts.clone().with_founders(founders_of(replica)))
            }
            entry => entry,
        };
        let time = match entry {
            Body::Rewind | Body::RewindWithHooks => turn.wall,
            _ if turn.shared.is_comparing => self.time,
            _ => self.time.max(turn.wall),
        };
        encode_host(time, turn.shared.entropy.bytes(), entry)
    }

    /// Sets the machine that the leader proposes in the first entry.
    pub(in crate::node) fn set_create(&mut self, create: Option<MachineSpec>) {
        if let Some(spec) = create {
            self.creation.set_spec(spec);
        }
    }

    /// Returns the applied index if this replica leads, and has commands that are queued or logged but not applied.
    pub(in crate::node) fn pending_after(&self, replica: &Replica) -> Option<Index> {
        let applied = replica.indexes.applied();
        let is_pending = replica.leads()
            && (!self.queue.is_empty() || replica.raft.term_at(applied + 1).is_some());
        is_pending.then_some(applied)
    }

    pub(in crate::node) fn has_due_timer(&self, replica: &Replica, time: u64) -> bool {
        replica.leads() && self.timer_scheduler.is_due(time)
    }

    /// Handles a failed checkpoint, and suspends commands if the log has reached its limit.
    pub(super) fn on_checkpoint_failed(
        &mut self,
        replica: &mut Replica,
        turn: &mut Turn<'_>,
        tail: u64,
    ) {
        let limit = turn.config.max_tail_entries;
        if tail < limit {
            return;
        }
        let reason = format!(
            "checkpoints are failing, and the log has {tail} entries after the last checkpoint (the limit is \
             {limit})"
        );
        replica.health.suspended = Some(reason.clone());
        self.refuse_queued(turn, &NotApplied::Suspended { reason });
    }
}

/// Returns the group's initial members, or nothing if its log has changed them.
fn founders_of(replica: &Replica) -> Vec<NodeId> {
    let first = Some(replica.raft.configuration()).filter(|configuration| configuration.index == 0);
    let voters = first
        .into_iter()
        .flat_map(|configuration| &configuration.voters);
    voters.map(|voter| voter.node).collect()
}
