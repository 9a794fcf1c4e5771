//! Builds log entries from queued commands and host requests, and proposes them.

use bytes::Bytes;
use coracle_proto::{GroupId, Index, Input, LogId, ProposalId, RefuseReason};

use crate::Proposal;
use crate::directory::DirectoryCommand;
use crate::links::LinkEntry;
use crate::migration::MigrationEntry;
use crate::payload::{Body, encode_batch, encode_host};
use crate::task::{Answer, NotApplied, Task, UnknownReason, WaiterId};

use super::super::queue::CommandBatch;
use super::availability::Availability;
use super::{Group, Turn, not_applied};

/// The core's response to a proposal.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ProposalResult {
    /// The entry was appended at this position.
    Accepted(LogId),
    /// The entry was not appended, and never will be.
    Refused(RefuseReason),
}

impl Group {
    /// Queues a proposal until the end of the turn, or refuses it.
    pub(in super::super) fn enqueue(
        &mut self,
        turn: &mut Turn<'_>,
        proposal: Proposal,
        waiter: WaiterId,
    ) {
        if let Err(refusal) = self.admit(turn, proposal, waiter) {
            turn.refuse(waiter, refusal);
        }
    }

    fn admit(
        &mut self,
        turn: &Turn<'_>,
        proposal: Proposal,
        waiter: WaiterId,
    ) -> Result<(), NotApplied> {
        if let Some(refusal) = self.unavailable() {
            return Err(refusal);
        }
        if !self.leads() {
            return Err(NotApplied::NotLeader {
                leader: self.leader,
            });
        }
        let needs_disk_space = |body: &Bytes| DirectoryCommand::needs_disk_space(body);
        let short = self.disk_space_refusal(turn);
        let short = short.filter(|_| {
            self.id != GroupId::SYSTEM || proposal.bodies().iter().any(needs_disk_space)
        });
        if let Some(refusal) = short.or_else(|| self.refusal()) {
            return Err(refusal);
        }
        self.batching.on_arrival(turn.now);
        let pushed = self.queue.push(turn.config, proposal, waiter);
        pushed.map_err(|refusal| match refusal {
            NotApplied::Busy if self.availability == Availability::Uncommitted => {
                NotApplied::Uncommitted
            }
            refusal => refusal,
        })
    }

    /// Returns true if this replica leads and has something to propose.
    pub(in super::super) fn wants_to_propose(&self) -> bool {
        self.leads() && (!self.queue.is_empty() || self.checkpoint.wanted() || self.wants_create())
    }

    fn wants_create(&self) -> bool {
        self.creation.wanted().is_some()
    }

    /// Records that the worker found no `Create` in the log.
    pub(in super::super) fn not_created(&mut self) {
        self.creation.report_missing();
    }

    /// Records that a checkpoint is due.
    pub(in super::super) fn checkpoint_due(&mut self, urgent: bool) {
        self.checkpoint.report(urgent);
    }

    /// Proposes the pending `Create`, checkpoint and commands, within the in-flight limit.
    pub(in super::super) fn propose_waiting(&mut self, turn: &mut Turn<'_>) {
        if !self.leads() || turn.shared.is_comparing {
            return;
        }
        self.propose_create(turn);
        if self.checkpoint.wanted()
            && self.write_pause.is_none()
            && let Some(position) = self.propose_host(turn, &Body::Checkpoint, None)
        {
            self.checkpoint.proposed(position.index);
        }
        while !self.queue.is_empty() && self.may_append(turn) {
            let group = self.queue.take(turn.config, self.id);
            if !self.propose_commands(turn, group) {
                break;
            }
        }
    }

    fn may_append(&mut self, turn: &Turn<'_>) -> bool {
        // `should_wait` must run first, to update its deadline even if another condition blocks the commands.
        !self
            .batching
            .should_wait(turn.now, turn.config, &self.queue)
            && self.leads()
            && self.write_pause.is_none()
            && !self.checkpoint.holds_commands()
            && self.indexes.unapplied() < turn.config.max_inflight_groups
    }

    fn propose_create(&mut self, turn: &mut Turn<'_>) {
        if let Some(spec) = self.creation.wanted().cloned()
            && let Some(position) = self.propose_host(turn, &Body::Create(spec), None)
        {
            self.creation.proposed(position.index);
            self.timer_scheduler.release(turn.now);
        }
    }

    pub(in super::super) fn ignores_callers(&mut self, index: Index) {
        self.callers.ignored_at(index);
    }

    pub(in super::super) fn timers_chained(&mut self) {
        self.timer_scheduler.chained();
    }

    /// Records when the next timer is due.
    pub(in super::super) fn next_timer(&mut self, turn: &Turn<'_>, due: Option<u64>) {
        self.timer_scheduler.set(turn.now, due);
    }

    /// Proposes an entry that fires timers, if one is due.
    pub(super) fn propose_timers(&mut self, turn: &mut Turn<'_>) {
        let (time, interval) = (self.time.max(turn.wall), turn.config.timer_interval);
        if !self.leads() || !self.timer_scheduler.should_fire(turn.now, time, interval) {
            return;
        }
        // The conditions that block commands also block timers.
        if self.write_pause.is_some() || self.refusal().is_some() || self.stamp(turn).is_none() {
            return;
        }
        let first =
            Some(self.raft.configuration()).filter(|configuration| configuration.index == 0);
        let voters = first
            .into_iter()
            .flat_map(|configuration| &configuration.voters);
        let founders = voters.map(|voter| voter.node).collect();
        let entry = match turn.shared.orders_timers {
            true => Body::OrderedTimers {
                founders,
                least_step: self.timer_scheduler.least_step(turn.now, time),
            },
            false => Body::Timers { founders },
        };
        if let Some(position) = self.propose_host(turn, &entry, None) {
            self.timer_scheduler
                .proposed(turn.now, time, position.index);
        }
    }

    /// Proposes an entry that was decided on the state at `seen`, a read point of this leader.
    ///
    /// Only the leader appends within its term, so no conflicting entry can lie between `seen` and the entry.
    pub(in super::super) fn propose_revision(
        &mut self,
        turn: &mut Turn<'_>,
        entry: &Body,
        seen: LogId,
        waiter: WaiterId,
    ) {
        let last_conflict = match entry {
            // The commit of a restore returns to the time of its preparation, which would undo the rewind.
            Body::Rewind => self.last_operation,
            _ => self.last_abort,
        };
        if seen.term != self.term {
            turn.refuse(
                waiter,
                NotApplied::NotLeader {
                    leader: self.leader,
                },
            );
        } else if seen.index < last_conflict {
            turn.refuse(waiter, NotApplied::Busy);
        } else {
            self.propose_host(turn, entry, Some(waiter));
        }
    }

    /// Proposes a host entry, and returns its position if it was appended.
    pub(in super::super) fn propose_host(
        &mut self,
        turn: &mut Turn<'_>,
        entry: &Body,
        waiter: Option<WaiterId>,
    ) -> Option<LogId> {
        // These entries free disk space.
        let frees_space = matches!(entry, Body::Checkpoint | Body::Retire);
        // An fsm can be removed only after its links have ended. Unlike the two above, these entries need a running
        // worker.
        let ends_link = matches!(
            entry,
            Body::Link(
                LinkEntry::Close { .. } | LinkEntry::CloseIfEmpty { .. } | LinkEntry::End { .. }
            )
        );
        let deletes_tables = matches!(
            entry,
            Body::Migration(MigrationEntry::Abort { .. } | MigrationEntry::Release { .. })
        );
        // A frozen or sealed fsm must be able to finish its operation on a nearly full disk.
        let finishes_operation =
            matches!(entry, Body::Operation(_)) && entry.restored_upload().is_none();
        let full = match self.availability {
            _ if frees_space => None,
            Availability::NoRoom if finishes_operation => None,
            Availability::NoRoom | Availability::Starved => self.refusal(),
            _ => self
                .disk_space_refusal(turn)
                .filter(|_| !ends_link && !deletes_tables && !finishes_operation),
        };
        // A quarantine ends with the other replicas' checkpoint or the fsm's removal. Neither may wait for a new
        // leader.
        let ends_quarantine = frees_space && (waiter.is_none() || *entry == Body::Retire);
        let is_exempt = ends_quarantine && self.availability == Availability::Quarantined;
        // With no other replica to heal it, a halted fsm can only be removed and restored.
        let is_exempt =
            is_exempt || (*entry == Body::Retire && self.availability == Availability::Halted);
        let refusal = self.unavailable().filter(|_| !is_exempt).or(full);
        // `Transferring` makes the client retry shortly.
        let too_early = turn.shared.is_comparing.then_some(NotApplied::Transferring);
        if let Some(refusal) = refusal.or(too_early) {
            waiter.inspect(|waiter| turn.refuse(*waiter, refusal));
            return None;
        }
        // These call methods, like the commands of clients.
        let calls = matches!(
            entry,
            Body::Commands(_)
                | Body::Link(LinkEntry::Receipts { .. })
                | Body::Migration(MigrationEntry::Step { .. })
        );
        if calls && self.stamp(turn).is_none() {
            self.refuse_for_clock(turn, waiter.into_iter().collect());
            return None;
        }
        let proposal_result = self.propose_unchecked(turn, entry);
        if let Some(ProposalResult::Accepted(position)) = proposal_result {
            match entry {
                Body::Migration(MigrationEntry::Abort { .. }) => self.last_abort = position.index,
                Body::Operation(_) => self.last_operation = position.index,
                _ => {}
            }
        }
        self.settle(turn, proposal_result, waiter.into_iter().collect())
    }

    /// Proposes a host entry, regardless of the state machine's availability.
    pub(super) fn propose_unchecked(
        &mut self,
        turn: &mut Turn<'_>,
        entry: &Body,
    ) -> Option<ProposalResult> {
        let entry = match entry {
            Body::Rewind if turn.shared.orders_timers => &Body::RewindWithHooks,
            entry => entry,
        };
        let time = match entry {
            Body::Rewind | Body::RewindWithHooks => turn.wall,
            _ if turn.shared.is_comparing => self.time,
            _ => self.time.max(turn.wall),
        };
        let payload = encode_host(time, turn.shared.entropy.bytes(), entry);
        self.propose(turn, payload)
    }

    /// Proposes a batch of commands. Returns false if no more can be proposed now.
    fn propose_commands(&mut self, turn: &mut Turn<'_>, group: CommandBatch) -> bool {
        let Some(time) = self.stamp(turn) else {
            self.refuse_for_clock(turn, group.waiters);
            return true;
        };
        let (seed, has_callers) = (turn.shared.entropy.bytes(), self.callers.is_required());
        let payload = encode_batch(time, seed, &group.proposals, has_callers);
        match self.propose(turn, payload) {
            // Retry after the next commit has freed capacity.
            Some(ProposalResult::Refused(
                reason @ (RefuseReason::Busy | RefuseReason::Uncommitted),
            )) if self.leads() => {
                self.recover(Availability::Uncommitted);
                if reason == RefuseReason::Uncommitted {
                    self.degrade(Availability::Uncommitted, String::new());
                }
                self.queue.put_back(group);
                false
            }
            proposal_result => {
                let (commands, proposals) = (group.commands, group.proposals.len());
                if let Some(position) = self.settle(turn, proposal_result, group.waiters) {
                    self.batching
                        .proposed(turn.now, position.index, commands, proposals);
                }
                true
            }
        }
    }

    /// Returns the next entry's timestamp, or `None` if the clock lags the log by more than `max_clock_lag`.
    fn stamp(&self, turn: &Turn<'_>) -> Option<u64> {
        let lag = self.time.saturating_sub(turn.wall);
        let is_tolerable = u128::from(lag) <= turn.config.max_clock_lag.as_nanos();
        // Group 0 is exempt: the directory must still be able to revoke tokens and audit a rewind.
        (is_tolerable || self.id == GroupId::SYSTEM).then_some(self.time.max(turn.wall))
    }

    fn refuse_for_clock(&self, turn: &mut Turn<'_>, waiters: Vec<WaiterId>) {
        let lag = self.time.saturating_sub(turn.wall) / 1_000_000_000;
        for waiter in waiters {
            let reason = format!(
                "the clock of this node is {lag} s behind the last entry; if the clock is right, see `coracle time rewind`"
            );
            turn.refuse(waiter, NotApplied::Unavailable { reason });
        }
    }

    fn propose(&mut self, turn: &mut Turn<'_>, payload: Bytes) -> Option<ProposalResult> {
        let id = ProposalId(turn.shared.next_id());
        self.proposal_result = None;
        self.step(turn, Input::Propose { id, payload });
        self.proposal_result.take()
    }

    /// Passes an accepted proposal's waiters to the worker, or answers those of a failed one.
    fn settle(
        &mut self,
        turn: &mut Turn<'_>,
        proposal_result: Option<ProposalResult>,
        waiters: Vec<WaiterId>,
    ) -> Option<LogId> {
        match proposal_result {
            Some(ProposalResult::Accepted(position)) => {
                if !waiters.is_empty() {
                    let waiters = waiters.into_iter().map(Some).collect();
                    self.task(turn, Task::Expect { position, waiters });
                }
                Some(position)
            }
            Some(ProposalResult::Refused(reason)) => {
                for waiter in waiters {
                    turn.refuse(waiter, not_applied(reason));
                }
                None
            }
            // The group stopped during the proposal.
            None => {
                for waiter in waiters {
                    let reason = UnknownReason::Stopped;
                    turn.answer(waiter, Answer::Unknown { reason });
                }
                None
            }
        }
    }
}
