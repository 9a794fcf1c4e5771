//! Tracks which local replicas are lagging.
//!
//! A follower cannot detect lag from its own log, so it polls the leader's applied index. It is behind if it lacks what
//! the leader had applied [`TOLERANCE`] ago. Because lag is relative to the leader, an fsm that is slow on all nodes
//! does not count as lagging. Otherwise it would fail every node's readiness check at once. After startup, a replica
//! counts as behind until confirmed otherwise.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use coracle_driver::fsm::{WorkerState, WorkerStatus};
use coracle_proto::{GroupId, Index};
use tokio::time::Instant;

/// How long a replica may lack what its leader has applied.
const TOLERANCE: Duration = Duration::from_secs(2);

#[derive(Debug, Default)]
pub(crate) struct Lag {
    has_begun: AtomicBool,
    is_stalled: AtomicBool,
    groups: Mutex<BTreeMap<GroupId, Replica>>,
    /// The groups that may have fallen behind without any change of their workers.
    updated: Mutex<BTreeSet<GroupId>>,
}

#[derive(Debug, Default)]
struct Replica {
    /// True until the group's index is first confirmed after startup.
    is_unconfirmed: bool,
    /// True until the replica is first seen running after startup.
    is_loading: bool,
    /// The index that the replica must apply, and the deadline for it.
    target: Option<(Index, Instant)>,
    /// The last index of the most recent incoming snapshot.
    snapshot: Index,
}

/// Why a replica counts as behind.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Behind {
    #[error("the replica is still compiling its plugin or loading its state")]
    Loading,
    #[error("the replica has not received the leader's log position since the node started")]
    Unconfirmed,
    #[error(
        "the replica is behind: it has applied entry {applied} of at least {wanted}, and is catching up"
    )]
    Lacks { applied: Index, wanted: Index },
    #[error("a log write is blocked on the replica's node")]
    Stalled,
}

/// Returns true if a worker is still starting or waiting for its plugin.
pub(crate) fn loads(status: &WorkerStatus) -> bool {
    matches!(
        status.state,
        WorkerState::Starting | WorkerState::WaitingForPlugin { .. }
    )
}

impl Lag {
    /// Starts tracking the `groups` that should run here. Called when the directory first catches up.
    pub(crate) fn begin(&self, groups: impl Iterator<Item = GroupId>) {
        let mut all = self.groups();
        for group in groups {
            let replica = all.entry(group).or_default();
            (replica.is_unconfirmed, replica.is_loading) = (true, true);
            self.updated().insert(group);
        }
        self.has_begun.store(true, Ordering::SeqCst);
    }

    pub(crate) fn has_begun(&self) -> bool {
        self.has_begun.load(Ordering::SeqCst)
    }

    pub(crate) fn is_unconfirmed(&self, group: GroupId) -> bool {
        self.groups()
            .get(&group)
            .is_some_and(|replica| replica.is_unconfirmed)
    }

    /// Records that the group has reached `index`, while the local replica is at `applied`.
    pub(crate) fn confirm(&self, group: GroupId, (index, applied): (Index, Index), now: Instant) {
        let mut all = self.groups();
        let replica = all.entry(group).or_default();
        let unmet = replica.target.filter(|(wanted, _)| applied < *wanted);
        replica.target = Some(match unmet {
            Some((_, due)) if now < due => return,
            // A lagging replica keeps its expired deadline, so it stays behind until it reaches a recent index.
            Some((wanted, due)) => (index.max(wanted), due),
            None if replica.is_unconfirmed => (index, now),
            None => (index, now + TOLERANCE),
        });
        replica.is_unconfirmed = false;
        self.updated().insert(group);
    }

    /// Records that a snapshot through `index` is being transferred to the replica.
    pub(crate) fn expect_snapshot(&self, group: GroupId, index: Index) {
        let mut all = self.groups();
        let replica = all.entry(group).or_default();
        (replica.target, replica.snapshot) = (Some((index, Instant::now())), index);
        self.updated().insert(group);
    }

    /// Whether a replica has yet to get or load a snapshot from its leader.
    pub(crate) fn lacks_snapshot(&self, status: &WorkerStatus) -> bool {
        let all = self.groups();
        all.get(&status.group)
            .is_some_and(|replica| status.applied < replica.snapshot)
    }

    /// Returns the groups whose target has been updated since the last call.
    pub(crate) fn take_updated(&self) -> BTreeSet<GroupId> {
        std::mem::take(&mut self.updated())
    }

    /// Returns true if a running replica is behind, or will be unless it makes progress.
    pub(crate) fn has_unmet_target(&self, group: GroupId, applied: Index) -> bool {
        self.groups().get(&group).is_some_and(|replica| {
            replica.is_unconfirmed || replica.target.is_some_and(|(wanted, _)| applied < wanted)
        })
    }

    /// Records that the replica is running, or has nothing to load.
    pub(crate) fn mark_loaded(&self, group: GroupId) {
        if let Some(replica) = self.groups().get_mut(&group) {
            replica.is_loading = false;
        }
    }

    /// Returns why the replica counts as behind, or `None` if it is up to date.
    pub(crate) fn behind(&self, status: &WorkerStatus, now: Instant) -> Option<Behind> {
        self.evaluate(status.group, status.applied, loads(status), now)
    }

    /// Records whether this node's log is stalled, in which case any replica may lag undetected.
    pub(crate) fn set_stalled(&self, is_stalled: bool) {
        self.is_stalled.store(is_stalled, Ordering::Relaxed);
    }

    pub(crate) fn is_stalled(&self) -> bool {
        self.is_stalled.load(Ordering::Relaxed)
    }

    /// Like [`behind`](Self::behind), but reports only confirmed lag or a stalled log.
    pub(crate) fn lags(&self, status: &WorkerStatus, now: Instant) -> Option<Behind> {
        if self.is_stalled() {
            return Some(Behind::Stalled);
        }
        let behind = self.evaluate(status.group, status.applied, false, now);
        behind.filter(|reason| *reason != Behind::Unconfirmed)
    }

    fn evaluate(
        &self,
        group: GroupId,
        applied: Index,
        loads: bool,
        now: Instant,
    ) -> Option<Behind> {
        let all = self.groups();
        let replica = all.get(&group)?;
        match replica.target {
            _ if replica.is_loading && loads => Some(Behind::Loading),
            Some((wanted, due)) if applied < wanted && due <= now => {
                Some(Behind::Lacks { applied, wanted })
            }
            _ => replica.is_unconfirmed.then_some(Behind::Unconfirmed),
        }
    }

    /// Discards the state of a group that is no longer hosted here.
    pub(crate) fn forget(&self, group: GroupId) {
        self.groups().remove(&group);
        self.updated().remove(&group);
    }

    fn updated(&self) -> MutexGuard<'_, BTreeSet<GroupId>> {
        self.updated.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn groups(&self) -> MutexGuard<'_, BTreeMap<GroupId, Replica>> {
        self.groups.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GROUP: GroupId = GroupId(3);

    fn lacks(applied: Index, wanted: Index) -> Option<Behind> {
        Some(Behind::Lacks { applied, wanted })
    }

    #[test]
    fn after_the_start_a_replica_is_behind_until_it_runs_and_has_what_the_leader_had() {
        let (lag, now) = (Lag::default(), Instant::now());
        lag.begin([GROUP].into_iter());
        assert_eq!(lag.evaluate(GROUP, 9, true, now), Some(Behind::Loading));
        assert_eq!(
            lag.evaluate(GROUP, 5, false, now),
            Some(Behind::Unconfirmed)
        );
        lag.confirm(GROUP, (9, 5), now);
        assert_eq!(lag.evaluate(GROUP, 5, false, now), lacks(5, 9));
        assert_eq!(lag.evaluate(GROUP, 9, false, now), None);
    }

    #[test]
    fn whatever_can_put_a_silent_replica_behind_is_told() {
        let (lag, now) = (Lag::default(), Instant::now());
        let is_told =
            |applied| lag.take_updated().contains(&GROUP) && lag.has_unmet_target(GROUP, applied);
        lag.begin([GROUP].into_iter());
        assert!(is_told(5));
        lag.confirm(GROUP, (5, 5), now);
        assert!(!is_told(5));
        lag.confirm(GROUP, (9, 5), now);
        assert!(is_told(5), "though it has time left");
        lag.expect_snapshot(GROUP, 20);
        assert!(is_told(9));
        assert!(lag.take_updated().is_empty());
    }

    #[test]
    fn a_replica_that_follows_closely_is_never_behind() {
        let (lag, mut now) = (Lag::default(), Instant::now());
        for applied in (0..1000).step_by(100) {
            lag.confirm(GROUP, (applied + 50, applied), now);
            assert_eq!(lag.evaluate(GROUP, applied, false, now), None);
            now += TOLERANCE;
        }
    }

    #[test]
    fn one_that_falls_behind_stays_so_until_it_has_something_recent() {
        let (lag, now) = (Lag::default(), Instant::now());
        lag.confirm(GROUP, (10, 1), now);
        lag.confirm(GROUP, (20, 2), now + TOLERANCE / 2);
        let late = now + TOLERANCE;
        assert_eq!(lag.evaluate(GROUP, 3, false, late), lacks(3, 10));
        lag.confirm(GROUP, (30, 3), late);
        assert_eq!(lag.evaluate(GROUP, 10, false, late), lacks(10, 30));
        assert_eq!(lag.evaluate(GROUP, 30, false, late), None);
    }
}
