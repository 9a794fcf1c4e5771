//! Selects the groups that the reconciler examines: usually the changed ones, and periodically all.
//!
//! The actions for one fsm's group do not depend on other fsms' groups. A partial scan therefore yields the same
//! actions for its groups as a full scan, and an unreported change is merely handled later.
//!
//! The *reconciler* runs on each node and moves its groups toward the state that the cluster metadata specifies. The
//! *directory* is the cluster's replicated metadata, kept by Raft group 0.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use coracle_proto::{GroupId, Instant};

use crate::Event;
use crate::directory::DirectoryState;
use crate::operations::Operation;

use super::{ReconcileAction, View, task_limiter};

/// The interval between scans when nothing changes.
const INTERVAL: Duration = Duration::from_millis(500);

/// The interval between checks of a moving group. The next move on its nodes waits for this one.
const MOVE_INTERVAL: Duration = Duration::from_millis(50);

/// The full-scan interval per group on a node with many groups. A scan costs a few microseconds per group.
const INTERVAL_PER_GROUP: Duration = Duration::from_millis(1);

/// The values of [`INTERVAL`] and [`INTERVAL_PER_GROUP`] while no task is in progress and all groups are quiescent.
const IDLE_INTERVAL: Duration = Duration::from_secs(4);
const IDLE_INTERVAL_PER_GROUP: Duration = Duration::from_millis(16);

/// Tracks the groups to examine in the next turn, and when a full scan is due.
#[derive(Debug, Default)]
pub(super) struct ScanScheduler {
    /// The groups that have changed since the last turn, or that needed an action in it.
    groups: BTreeSet<GroupId>,
    /// The last directory state whose changes were added to `groups`.
    directory: Arc<DirectoryState>,
    /// The time of the next full scan.
    all_due: Instant,
    /// The interval between full scans while the node is not idle.
    interval: Duration,
    /// Whether the directory was trusted in the last turn.
    trusted: bool,
}

impl ScanScheduler {
    /// See [`Reconciler::focus`](super::Reconciler::focus).
    pub(super) fn next(
        &mut self,
        now: Instant,
        directory: Arc<DirectoryState>,
        changed: impl IntoIterator<Item = GroupId>,
    ) -> Option<BTreeSet<GroupId>> {
        if !Arc::ptr_eq(&directory, &self.directory) {
            self.groups
                .extend(directory.fsms.changed(&self.directory.fsms));
            let operations = directory
                .active_operations()
                .chain(self.directory.active_operations());
            self.groups.extend(operations.flat_map(Operation::groups));
            // Scan all groups when the cluster's nodes change, because that may change the members of any group.
            if directory.members.nodes != self.directory.members.nodes {
                self.all_due = now;
            }
            self.directory = directory;
        }
        self.groups.extend(changed);
        self.groups.insert(GroupId::SYSTEM);
        (now < self.all_due).then(|| self.groups.clone())
    }

    /// Records the groups of all of a turn's actions, including deferred ones.
    pub(super) fn record_actions(&mut self, actions: &[ReconcileAction]) {
        self.groups = actions.iter().filter_map(group_of).collect();
    }

    /// Includes the `moving` groups in the next turn. Returns that turn's deadline, if there are any.
    pub(super) fn follow(&mut self, now: Instant, moving: Vec<GroupId>) -> Option<Instant> {
        let due = (!moving.is_empty()).then(|| now + MOVE_INTERVAL);
        self.groups.extend(moving);
        due
    }

    /// Ends a turn, and returns the time of the next scan.
    pub(super) fn finish_scan(&mut self, now: Instant, view: &View, is_idle: bool) -> Instant {
        if view.only.is_some() {
            // The node is not idle, and recent activity may have had unreported effects.
            self.all_due = self.all_due.min(now + self.interval);
            return self.all_due.min(now + INTERVAL);
        }
        let groups = u32::try_from(view.groups.len()).unwrap_or(u32::MAX);
        self.interval = INTERVAL.max(INTERVAL_PER_GROUP * groups);
        if is_idle {
            self.all_due = now + IDLE_INTERVAL.max(IDLE_INTERVAL_PER_GROUP * groups);
            return self.all_due;
        }
        self.all_due = now + self.interval;
        now + INTERVAL
    }

    /// Schedules a full scan when the directory becomes trusted, because earlier changes were ignored.
    pub(super) fn set_trusted(&mut self, now: Instant, trusted: bool) {
        if trusted && !self.trusted {
            self.all_due = now;
        }
        self.trusted = trusted;
    }
}

fn group_of(action: &ReconcileAction) -> Option<GroupId> {
    match action {
        ReconcileAction::Tell(
            Event::Host { group, .. } | Event::Remove { group, .. } | Event::Recover { group, .. },
        )
        | ReconcileAction::Retry(group) => Some(*group),
        ReconcileAction::Begin(errand) => task_limiter::group_of(errand),
        ReconcileAction::Tell(_)
        | ReconcileAction::Disconnect(_)
        | ReconcileAction::Stop(_)
        | ReconcileAction::Discard { .. } => None,
    }
}
