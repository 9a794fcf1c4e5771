//! Skips an entry, while ensuring that no state machine applies it in the meantime.
//!
//! A stalled state machine may resume at any moment. If it applied the entry while the skip is in flight, it would
//! report outcomes that are then undone, and might save them in a snapshot. The workers therefore first *hold* before
//! the entry. The leader's worker resumes once the skip is committed or can no longer be. The others are not told of a
//! failed skip, and resume after [`HOLD_LEASE`].
//!
//! A forced skip ignores unreachable replicas, which may have the entry in a snapshot. A replica cannot undo an entry in
//! its snapshot, so the other replicas must not fetch that snapshot: none might be left to continue without the entry.
//!
//! A *worker* applies one group's committed entries to its state machine.

use std::collections::BTreeMap;
use std::time::Duration;

use coracle_proto::{Entry, Index, Instant, LogId};

use super::propose::ProposalResult;
use super::replica::Replica;
use super::snapshot::Snapshotting;
use super::{Group, Turn};
use crate::LogError;
use crate::payload::{Body, skipped_by};
use crate::task::{Answer, NotApplied, Task, WaiterId};

/// How long a replica holds for another replica's skip. Far longer than it takes to contact all replicas and commit.
const HOLD_LEASE: Duration = Duration::from_secs(20);

/// The most bytes to read at once when searching the log for skips.
const SEARCH_BYTES: usize = 1 << 20;

/// The skips for which the worker holds, and those in the log. Skips are manual, so there are few.
#[derive(Debug, Default)]
pub(in crate::node) struct Skips {
    /// The holds that the worker has not acknowledged yet.
    requested: BTreeMap<WaiterId, (Index, Proposer)>,
    /// The positions of proposed skips whose result is not known yet.
    proposed: BTreeMap<WaiterId, LogId>,
    /// When the holds for other proposers end.
    leases: BTreeMap<WaiterId, Instant>,
    /// The target of each `Skip` entry that was appended since startup, by the index of the `Skip` entry. These entries
    /// may not be readable from the disk yet.
    appended: BTreeMap<Index, Index>,
}

/// The replica that proposes the skip for which a worker holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::node) enum Proposer {
    This,
    Another,
}

impl Skips {
    /// Returns the time at which the next hold for another replica's skip expires.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.leases.values().min().copied()
    }

    /// Returns true if a skip that this replica initiated may still be committed.
    pub(super) fn is_in_flight(&self) -> bool {
        let is_requested = self.requested.values().any(|(_, by)| *by == Proposer::This);
        is_requested || !self.proposed.is_empty()
    }

    /// Records an appended entry, which replaces any at or above its index. The log is compacted up to `floor`.
    pub(super) fn on_appended(&mut self, entry: &Entry, floor: Index) {
        self.appended
            .retain(|at, _| floor < *at && *at < entry.index);
        if let Some(target) = skipped_by(entry) {
            self.appended.insert(entry.index, target);
        }
    }

    /// Returns true if a snapshot at `last` has the effects of an entry that a later entry of the log skips, or if the
    /// log cannot be read to tell. `last_skipped` is the last entry that the snapshot omits.
    pub(super) fn rules_out_snapshot(
        &self,
        replica: &Replica,
        turn: &Turn<'_>,
        last: Index,
        last_skipped: Index,
    ) -> bool {
        let Ok(inherited) = inherited_targets(replica, turn, last) else {
            return true;
        };
        let appended = self.appended.range(last + 1..).map(|(_, target)| *target);
        // A skip has no effect after the skip of a later entry, so the first effective skip decides.
        let mut targets = inherited.into_iter().chain(appended);
        targets
            .find(|target| *target > last_skipped)
            .is_some_and(|target| target <= last)
    }

    /// Tells the worker to hold before `index`, and then proposes the skip if `by` is this replica. Neither a halted
    /// state machine nor a full disk prevents this: a skip repairs the former, and takes almost no space.
    pub(in crate::node) fn hold(
        &mut self,
        replica: &Replica,
        snapshots: &Snapshotting,
        turn: &mut Turn<'_>,
        index: Index,
        by: Proposer,
        waiter: WaiterId,
    ) {
        if let Some(refusal) =
            hold_refusal(replica, snapshots, index, by, replica.indexes.applied())
        {
            turn.refuse(waiter, refusal);
            return;
        }
        self.requested.insert(waiter, (index, by));
        replica.send_task(turn, Task::Hold { waiter, index });
    }

    /// Handles the worker's acknowledgement of a hold, with its `applied` index at that point. Returns the entry to
    /// skip, if this replica should now propose the skip.
    pub(super) fn on_held(
        &mut self,
        replica: &Replica,
        snapshots: &Snapshotting,
        turn: &mut Turn<'_>,
        waiter: WaiterId,
        applied: Index,
    ) -> Option<Index> {
        // Ignore an unknown waiter, which comes from the worker of an earlier replica.
        let (index, by) = self.requested.remove(&waiter)?;
        if let Some(refusal) = hold_refusal(replica, snapshots, index, by, applied) {
            replica.send_task(turn, Task::Release { waiter });
            turn.refuse(waiter, refusal);
        } else if by == Proposer::Another {
            self.leases.insert(waiter, turn.now + HOLD_LEASE);
            turn.answer(waiter, Answer::Changed { index });
        } else {
            return Some(index);
        }
        None
    }

    /// Releases the holds whose lease has expired.
    pub(super) fn expire_leases(&mut self, replica: &Replica, turn: &mut Turn<'_>) {
        let now = turn.now;
        let ended = self.leases.extract_if(.., |_, end| *end <= now);
        for (waiter, _) in ended.collect::<Vec<_>>() {
            replica.send_task(turn, Task::Release { waiter });
        }
    }

    /// Releases the holds whose skip, or an entry that rules it out, has been announced to the worker.
    pub(super) fn release_holds(&mut self, replica: &Replica, turn: &mut Turn<'_>) {
        if self.proposed.is_empty() {
            return;
        }
        let index = replica.indexes.announced();
        let term = replica.raft.term_at(index);
        let is_decided = |_: &WaiterId, skip: &mut LogId| {
            skip.index <= index || term.is_some_and(|term| term > skip.term)
        };
        let decided: Vec<_> = self.proposed.extract_if(.., is_decided).collect();
        for (waiter, _) in decided {
            replica.send_task(turn, Task::Release { waiter });
        }
    }

    /// Refuses the skips that are not proposed yet, when this replica stops or is removed.
    pub(super) fn shut_down(&mut self, replica: &Replica, turn: &mut Turn<'_>) {
        for waiter in std::mem::take(&mut self.requested).into_keys() {
            turn.refuse(waiter, replica.unavailable().unwrap_or(NotApplied::NoGroup));
        }
    }
}

impl Group {
    pub(super) fn propose_skip(&mut self, turn: &mut Turn<'_>, index: Index, waiter: WaiterId) {
        let proposal_result = self.propose_unchecked(turn, &Body::Skip { index });
        if let Some(ProposalResult::Accepted(position)) = proposal_result {
            self.skips.proposed.insert(waiter, position);
        } else {
            self.replica.send_task(turn, Task::Release { waiter });
        }
        self.changes
            .answer_once_committed(&self.replica, turn, proposal_result, waiter);
    }
}

/// Returns the targets of the `Skip` entries that follow `after` in the log from before the last restart.
fn inherited_targets(
    replica: &Replica,
    turn: &Turn<'_>,
    after: Index,
) -> Result<Vec<Index>, LogError> {
    let through = replica.indexes.inherited().min(replica.indexes.last());
    let (mut from, mut targets) = (after + 1, Vec::new());
    while from <= through {
        let entries = turn
            .log
            .entries(replica.group, from, through, SEARCH_BYTES)?;
        targets.extend(entries.iter().filter_map(skipped_by));
        from += entries.len().max(1) as Index;
    }
    Ok(targets)
}

/// Returns the reason why the worker cannot hold before `index`, if any.
fn hold_refusal(
    replica: &Replica,
    snapshots: &Snapshotting,
    index: Index,
    by: Proposer,
    applied: Index,
) -> Option<NotApplied> {
    // A fetched snapshot may be ahead of the worker, which has yet to install it.
    let saved = snapshots.newest().map_or(0, |snapshot| snapshot.last.index);
    let reason = if replica.health.is_stopped() {
        replica.health.reason.clone()
    } else if index <= applied.max(saved) {
        format!("entry {index} is already applied on this node")
    } else if !replica.has_worker() || by == Proposer::This && !replica.leads() {
        let leader = replica.leader.filter(|leader| *leader != replica.id);
        return Some(NotApplied::NotLeader { leader });
    } else {
        return None;
    };
    Some(NotApplied::Unavailable { reason })
}
