//! Tracks the clients that wait for a membership change, a skip or a leadership transfer.

use std::collections::BTreeMap;
use std::time::Duration;

use coracle_proto::{
    ConfigurationChange, Index, Input, Instant, LogId, NodeId, ProposalId, Term, TransferId,
    TransferOutcome,
};

use super::availability::Availability;
use super::propose::ProposalResult;
use super::replica::Replica;
use super::{Group, Turn, not_applied};
use crate::task::{Answer, NotApplied, UnknownReason, WaiterId};

/// The number of election timeouts to wait for the result of a change after losing leadership.
const RESULT_TIMEOUTS: u32 = 4;

/// The clients that wait for an appended entry to commit, or for a leadership transfer to end.
#[derive(Debug, Default)]
pub(super) struct Changes {
    waiting: BTreeMap<(Index, Term), WaiterId>,
    transfers: BTreeMap<TransferId, WaiterId>,
    /// The deadline for answering the waiters with `Unknown`. Set while this replica does not lead.
    give_up_at: Option<Instant>,
}

impl Changes {
    /// Returns the time at which the waiters are told that the result is unknown.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.give_up_at
    }

    /// Registers a waiter for the entry at `position`. Waiters are few: each leadership has at most one uncommitted
    /// membership change, and skips are manual.
    fn expect(&mut self, position: LogId, waiter: WaiterId) {
        self.waiting.insert((position.index, position.term), waiter);
    }

    /// Starts or clears the deadline after a leader change.
    pub(super) fn on_leader_changed(&mut self, leads: bool, now: Instant, timeout: Duration) {
        self.give_up_at = match self.waiting.is_empty() || leads {
            true => None,
            // Further leader changes do not extend the deadline.
            false => self
                .give_up_at
                .or(Some(now + timeout.saturating_mul(RESULT_TIMEOUTS))),
        };
    }

    /// Removes and returns the waiters whose entry index is at most `through`.
    fn take_committed(&mut self, through: Index) -> Vec<(LogId, WaiterId)> {
        let mut done = Vec::new();
        while let Some(first) = self.waiting.first_entry()
            && first.key().0 <= through
        {
            let (index, term) = *first.key();
            done.push((LogId { term, index }, first.remove()));
        }
        if self.waiting.is_empty() {
            self.give_up_at = None;
        }
        done
    }

    fn drain(&mut self) -> Vec<WaiterId> {
        self.give_up_at = None;
        std::mem::take(&mut self.waiting).into_values().collect()
    }

    /// Answers `waiter` once the result of the latest proposal is known.
    pub(super) fn answer_once_committed(
        &mut self,
        replica: &Replica,
        turn: &mut Turn<'_>,
        proposal_result: Option<ProposalResult>,
        waiter: WaiterId,
    ) {
        match proposal_result {
            Some(ProposalResult::Accepted(position)) => {
                self.expect(position, waiter);
                // The only voter of a group, or a change that changes nothing, commits at once.
                self.settle(replica, turn);
                let (now, timeout) = (turn.now, turn.config.raft.election_timeout);
                self.on_leader_changed(replica.leads(), now, timeout);
            }
            Some(ProposalResult::Refused(reason)) => turn.refuse(waiter, not_applied(reason)),
            None => turn.answer(
                waiter,
                Answer::Unknown {
                    reason: UnknownReason::Stopped,
                },
            ),
        }
    }

    /// Handles the end of a leadership transfer.
    pub(super) fn on_transfer_ended(
        &mut self,
        turn: &mut Turn<'_>,
        id: TransferId,
        outcome: TransferOutcome,
    ) {
        if let Some(waiter) = self.transfers.remove(&id) {
            turn.answer(waiter, transfer_answer(outcome));
        }
    }

    /// Answers the waiters whose entry, or its replacement, is committed.
    pub(super) fn settle(&mut self, replica: &Replica, turn: &mut Turn<'_>) {
        for (position, waiter) in self.take_committed(replica.indexes.commit()) {
            let answer = match replica.raft.term_at(position.index) {
                Some(term) if term == position.term => Answer::Changed {
                    index: position.index,
                },
                Some(_) => Answer::NotApplied(NotApplied::Overwritten),
                None => Answer::Unknown {
                    reason: UnknownReason::Covered,
                },
            };
            turn.answer(waiter, answer);
        }
    }

    /// Answers the waiters with `Unknown` if their deadline has passed.
    pub(super) fn expire(&mut self, turn: &mut Turn<'_>) {
        if self.give_up_at.is_some_and(|at| at <= turn.now) {
            for waiter in self.drain() {
                turn.answer(
                    waiter,
                    Answer::Unknown {
                        reason: UnknownReason::Deposed,
                    },
                );
            }
        }
    }

    /// Answers all waiters when this replica stops or is removed.
    pub(super) fn shut_down(&mut self, turn: &mut Turn<'_>) {
        for waiter in self.drain() {
            turn.answer(
                waiter,
                Answer::Unknown {
                    reason: UnknownReason::Stopped,
                },
            );
        }
        for waiter in std::mem::take(&mut self.transfers).into_values() {
            turn.answer(
                waiter,
                Answer::Unknown {
                    reason: UnknownReason::Deposed,
                },
            );
        }
    }
}

impl Group {
    /// Changes the members.
    pub(in crate::node) fn change_members(
        &mut self,
        turn: &mut Turn<'_>,
        change: ConfigurationChange,
        waiter: WaiterId,
    ) {
        // A quarantined leader cannot send a new voter a snapshot, and might remove the only correct replica. An empty
        // change only completes an earlier change.
        let is_disputed = self.replica.health.availability == Availability::Quarantined
            && self.replica.leads()
            && !change.changes.is_empty();
        if self.replica.health.is_stopped() || is_disputed {
            let reason = self.replica.health.reason.clone();
            turn.refuse(waiter, NotApplied::Unavailable { reason });
            return;
        }
        let id = ProposalId(turn.shared.next_id());
        self.proposal_result = None;
        self.step(turn, Input::ChangeConfiguration { id, change });
        let proposal_result = self.proposal_result.take();
        self.changes
            .answer_once_committed(&self.replica, turn, proposal_result, waiter);
    }

    /// Hands leadership over.
    pub(in crate::node) fn transfer(
        &mut self,
        turn: &mut Turn<'_>,
        to: Option<NodeId>,
        waiter: WaiterId,
    ) {
        if self.replica.health.is_stopped() {
            let reason = self.replica.health.reason.clone();
            turn.refuse(waiter, NotApplied::Unavailable { reason });
            return;
        }
        let id = TransferId(turn.shared.next_id());
        self.changes.transfers.insert(id, waiter);
        self.step(turn, Input::Transfer { id, to });
    }
}

fn transfer_answer(outcome: TransferOutcome) -> Answer {
    let refusal = match outcome {
        TransferOutcome::Done { leader } => return Answer::Transferred { leader },
        TransferOutcome::Unknown => {
            return Answer::Unknown {
                reason: UnknownReason::Deposed,
            };
        }
        TransferOutcome::NotLeader { leader } => NotApplied::NotLeader { leader },
        TransferOutcome::NoTarget => NotApplied::NoTarget,
        TransferOutcome::Busy => NotApplied::Busy,
        TransferOutcome::TimedOut => NotApplied::TransferTimedOut,
    };
    Answer::NotApplied(refusal)
}
