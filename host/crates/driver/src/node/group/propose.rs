//! Proposes queued commands and host entries to the Raft core, and handles the results.
//!
//! A *host entry* is a log entry that carries no client commands, such as a checkpoint or an upgrade.

use bytes::Bytes;
use coracle_proto::{Input, LogId, ProposalId, RefuseReason};

use super::super::queue::CommandBatch;
use super::admission::host_entry_refusal;
use super::availability::Availability;
use super::replica::Replica;
use super::{Group, Turn, not_applied};
use crate::links::LinkEntry;
use crate::migration::MigrationEntry;
use crate::payload::{Body, encode_batch, stamp};
use crate::task::{Answer, NotApplied, Task, UnknownReason, WaiterId};
use crate::version::ClusterVersion;

/// The core's response to a proposal.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ProposalResult {
    /// The entry was appended at this position.
    Accepted(LogId),
    /// The entry was not appended, and never will be.
    Refused(RefuseReason),
}

impl Replica {
    /// Passes an accepted proposal's waiters to the worker, or answers those of a failed one.
    fn settle_proposal(
        &self,
        turn: &mut Turn<'_>,
        proposal_result: Option<ProposalResult>,
        waiters: Vec<WaiterId>,
    ) -> Option<LogId> {
        match proposal_result {
            Some(ProposalResult::Accepted(position)) => {
                if !waiters.is_empty() {
                    let waiters = waiters.into_iter().map(Some).collect();
                    self.send_task(turn, Task::Expect { position, waiters });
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

impl Group {
    /// Proposes the pending `Create`, checkpoint and commands, within the in-flight limit.
    pub(in crate::node) fn propose_waiting(&mut self, turn: &mut Turn<'_>) {
        if !self.replica.leads() || turn.shared.is_comparing {
            return;
        }
        self.propose_create(turn);
        if self.proposals.checkpoint.wanted()
            && self.proposals.write_pause.is_none()
            && let Some(position) = self.propose_host(turn, &Body::Checkpoint, None)
        {
            self.proposals.checkpoint.proposed(position.index);
        }
        for waiter in self.proposals.queue.expire(turn.shared.running_time.now()) {
            turn.refuse(waiter, NotApplied::Busy);
        }
        while !self.proposals.queue.is_empty() && self.proposals.may_append(&self.replica, turn) {
            let batch = self.proposals.queue.take(turn.config, self.replica.group);
            if !self.propose_commands(turn, batch) {
                break;
            }
        }
    }

    fn propose_create(&mut self, turn: &mut Turn<'_>) {
        if let Some(spec) = self.proposals.creation.wanted().cloned()
            && let Some(position) = self.propose_host(turn, &Body::Create(spec), None)
        {
            self.proposals.creation.proposed(position.index);
            self.proposals.timer_scheduler.release(turn.now);
        }
    }

    /// Proposes an entry that fires timers, if one is due.
    pub(super) fn propose_timers(&mut self, turn: &mut Turn<'_>) {
        let Some((entry, time)) = self.proposals.due_timers(&self.replica, turn) else {
            return;
        };
        if let Some(position) = self.propose_host(turn, &entry, None) {
            self.proposals
                .timer_scheduler
                .proposed(turn.now, time, position.index);
        }
    }

    /// Proposes `entry`, which the caller chose after reading the state at the log position `seen`.
    ///
    /// Refuses if a conflicting entry was appended since. Only the leader appends within its term, so it knows them
    /// all.
    pub(in crate::node) fn propose_revision(
        &mut self,
        turn: &mut Turn<'_>,
        entry: &Body,
        seen: LogId,
        waiter: WaiterId,
    ) {
        if let Some(refusal) = self.proposals.revision_refusal(&self.replica, entry, seen) {
            return turn.refuse(waiter, refusal);
        }
        self.propose_host(turn, entry, Some(waiter));
    }

    /// Proposes a host entry, and returns its position if it was appended.
    pub(in crate::node) fn propose_host(
        &mut self,
        turn: &mut Turn<'_>,
        entry: &Body,
        waiter: Option<WaiterId>,
    ) -> Option<LogId> {
        if let Some(refusal) = host_entry_refusal(
            &self.replica,
            &self.hand_over,
            turn,
            entry,
            waiter.is_some(),
        ) {
            waiter.inspect(|waiter| turn.refuse(*waiter, refusal));
            return None;
        }
        // These entries run plugin code, so like client commands they need a valid timestamp.
        let calls_plugin = matches!(
            entry,
            Body::Commands(_)
                | Body::Link(LinkEntry::Receipts { .. } | LinkEntry::PriorityReceipts { .. })
                | Body::Migration(MigrationEntry::Step { .. })
        );
        if calls_plugin && self.proposals.timestamp(&self.replica, turn).is_none() {
            self.proposals
                .refuse_for_clock(turn, waiter.into_iter().collect());
            return None;
        }
        let proposal_result = self.propose_unchecked(turn, entry);
        if let Some(ProposalResult::Accepted(position)) = proposal_result {
            self.proposals.on_host_entry_accepted(entry, position);
        }
        self.replica
            .settle_proposal(turn, proposal_result, waiter.into_iter().collect())
    }

    /// Proposes a host entry, regardless of the state machine's availability.
    pub(super) fn propose_unchecked(
        &mut self,
        turn: &mut Turn<'_>,
        entry: &Body,
    ) -> Option<ProposalResult> {
        let payload = self.proposals.encode_host_entry(&self.replica, turn, entry);
        self.propose(turn, payload)
    }

    /// Proposes a batch of commands. Returns false if no more can be proposed now.
    fn propose_commands(&mut self, turn: &mut Turn<'_>, batch: CommandBatch) -> bool {
        debug_assert!(
            !batch.proposals.is_empty(),
            "a batch contains at least one proposal"
        );
        let Some(time) = self.proposals.timestamp(&self.replica, turn) else {
            self.proposals.refuse_for_clock(turn, batch.waiters);
            return true;
        };
        let (seed, has_callers) = (
            turn.shared.entropy.bytes(),
            self.proposals.callers.is_required(),
        );
        let payload = encode_batch(time, seed, &batch.proposals, has_callers);
        match self.propose(turn, payload) {
            // Retry after the next commit has freed capacity.
            Some(ProposalResult::Refused(
                reason @ (RefuseReason::Busy | RefuseReason::Uncommitted),
            )) if self.replica.leads() => {
                self.replica.health.recover(Availability::Uncommitted);
                if reason == RefuseReason::Uncommitted {
                    self.replica
                        .health
                        .degrade(Availability::Uncommitted, String::new());
                }
                self.proposals.queue.put_back(batch);
                false
            }
            proposal_result => {
                let (commands, proposals) = (batch.commands, batch.proposals.len());
                if let Some(position) =
                    self.replica
                        .settle_proposal(turn, proposal_result, batch.waiters)
                {
                    self.proposals
                        .batching
                        .proposed(turn.now, position.index, commands, proposals);
                }
                true
            }
        }
    }

    fn propose(&mut self, turn: &mut Turn<'_>, payload: Bytes) -> Option<ProposalResult> {
        let payload = match turn.shared.version {
            ClusterVersion::V0_4 => payload,
            ClusterVersion::V0_5 => stamp(&payload, turn.shared.running_time.now().0),
        };
        let id = ProposalId(turn.shared.next_id());
        self.proposal_result = None;
        self.step(turn, Input::Propose { id, payload });
        self.proposal_result.take()
    }
}
