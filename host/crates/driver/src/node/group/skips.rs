//! Skips an entry, while ensuring that no state machine applies it in the meantime.
//!
//! A stalled state machine may resume at any moment. If it applied the entry while the skip is in flight, it would
//! report outcomes that are then undone, and might save them in a snapshot. The workers therefore first *hold* before
//! the entry. The leader's worker resumes once the skip is committed or can no longer be. The others are not told of a
//! failed skip, and resume after [`HOLD_LEASE`].

use std::collections::BTreeMap;
use std::time::Duration;

use coracle_proto::{Index, Instant, LogId};

use crate::payload::Body;
use crate::task::{Answer, NotApplied, Task, WaiterId};

use super::propose::ProposalResult;
use super::{Group, Turn};

/// How long a replica holds for another replica's skip. Far longer than it takes to contact all replicas and commit.
const HOLD_LEASE: Duration = Duration::from_secs(20);

/// The skips for which the worker holds. Skips are manual, so there are few.
#[derive(Debug, Default)]
pub(super) struct Skips {
    /// The holds that the worker has not acknowledged yet.
    requested: BTreeMap<WaiterId, (Index, Proposer)>,
    /// The positions of proposed skips whose result is not known yet.
    proposed: BTreeMap<WaiterId, LogId>,
    /// When the holds for other proposers end.
    leases: BTreeMap<WaiterId, Instant>,
}

/// The replica that proposes the skip for which a worker holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in super::super) enum Proposer {
    This,
    Another,
}

impl Skips {
    /// When the next lease ends.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.leases.values().min().copied()
    }

    /// Whether a skip of this replica's own may still be committed.
    pub(super) fn is_in_flight(&self) -> bool {
        let is_requested = self.requested.values().any(|(_, by)| *by == Proposer::This);
        is_requested || !self.proposed.is_empty()
    }
}

impl Group {
    /// Tells the worker to hold before `index`, and then proposes the skip if `by` is this replica. Neither a halted
    /// state machine nor a full disk prevents this: a skip repairs the former, and takes almost no space.
    pub(in super::super) fn hold(
        &mut self,
        turn: &mut Turn<'_>,
        index: Index,
        by: Proposer,
        waiter: WaiterId,
    ) {
        if let Some(refusal) = self.hold_refusal(index, by, self.indexes.applied()) {
            turn.refuse(waiter, refusal);
            return;
        }
        self.skips.requested.insert(waiter, (index, by));
        self.task(turn, Task::Hold { waiter, index });
    }

    /// Handles the worker's acknowledgement of a hold, with its `applied` index at that point.
    pub(in super::super) fn held(&mut self, turn: &mut Turn<'_>, waiter: WaiterId, applied: Index) {
        // A worker of an earlier replica may report once more.
        let Some((index, by)) = self.skips.requested.remove(&waiter) else {
            return;
        };
        if let Some(refusal) = self.hold_refusal(index, by, applied) {
            self.task(turn, Task::Release { waiter });
            turn.refuse(waiter, refusal);
        } else if by == Proposer::Another {
            self.skips.leases.insert(waiter, turn.now + HOLD_LEASE);
            turn.answer(waiter, Answer::Changed { index });
        } else {
            self.propose_skip(turn, index, waiter);
        }
    }

    fn propose_skip(&mut self, turn: &mut Turn<'_>, index: Index, waiter: WaiterId) {
        let proposal_result = self.propose_unchecked(turn, &Body::Skip { index });
        if let Some(ProposalResult::Accepted(position)) = proposal_result {
            self.skips.proposed.insert(waiter, position);
        } else {
            self.task(turn, Task::Release { waiter });
        }
        self.answer_once_committed(turn, proposal_result, waiter);
    }

    fn hold_refusal(&self, index: Index, by: Proposer, applied: Index) -> Option<NotApplied> {
        // A fetched snapshot may be ahead of the worker, which has yet to install it.
        let saved = self
            .snapshots
            .newest()
            .map_or(0, |snapshot| snapshot.last.index);
        let reason = if self.is_stopped() {
            self.reason.clone()
        } else if index <= applied.max(saved) {
            format!("entry {index} is already applied on this node")
        } else if !self.has_worker() || by == Proposer::This && !self.leads() {
            let leader = self.leader.filter(|leader| *leader != self.replica);
            return Some(NotApplied::NotLeader { leader });
        } else {
            return None;
        };
        Some(NotApplied::Unavailable { reason })
    }

    /// Releases the holds whose lease has expired.
    pub(super) fn expire_leases(&mut self, turn: &mut Turn<'_>) {
        let now = turn.now;
        let ended = self.skips.leases.extract_if(.., |_, end| *end <= now);
        for (waiter, _) in ended.collect::<Vec<_>>() {
            self.task(turn, Task::Release { waiter });
        }
    }

    /// Releases the holds whose skip, or an entry that rules it out, has been announced to the worker.
    pub(super) fn release_holds(&mut self, turn: &mut Turn<'_>) {
        if self.skips.proposed.is_empty() {
            return;
        }
        let index = self.indexes.announced();
        let term = self.raft.term_at(index);
        let is_decided = |_: &WaiterId, skip: &mut LogId| {
            skip.index <= index || term.is_some_and(|term| term > skip.term)
        };
        let decided: Vec<_> = self.skips.proposed.extract_if(.., is_decided).collect();
        for (waiter, _) in decided {
            self.task(turn, Task::Release { waiter });
        }
    }

    /// Refuses the skips that are not proposed yet, when this replica stops or is removed.
    pub(super) fn end_skips(&mut self, turn: &mut Turn<'_>) {
        for waiter in std::mem::take(&mut self.skips.requested).into_keys() {
            turn.refuse(waiter, self.unavailable().unwrap_or(NotApplied::NoGroup));
        }
    }
}
