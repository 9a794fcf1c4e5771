//! Shares the status of this node's fsm workers between threads.
//!
//! A *worker* applies one group's committed log entries to its state machine.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use coracle_contract::Gate;
use coracle_contract::migration::{MigrationStatus, Operation};
use coracle_driver::divergence::Quarantine;
use coracle_driver::fsm::WorkerStatus;
use coracle_proto::{GroupId, Index};
use tokio::sync::watch;

use super::workers::{Subscriber, Workers};

/// The latest status that each local worker has published.
#[derive(Debug, Default)]
pub(crate) struct WorkerRegistry {
    workers: Mutex<Workers>,
}

impl WorkerRegistry {
    /// Returns the latest status of a group's worker, or `None` if the group is not hosted here.
    pub(crate) fn get(&self, group: GroupId) -> Option<Arc<WorkerStatus>> {
        let workers = self.workers();
        workers.get(group).map(|worker| worker.borrow().clone())
    }

    /// Subscribes to the status of a group's worker.
    pub(crate) fn watch(&self, group: GroupId) -> Option<watch::Receiver<Arc<WorkerStatus>>> {
        self.workers().get(group).map(watch::Sender::subscribe)
    }

    /// Waits until a group's worker has applied `index`, even if the worker is stopped now. Returns false if the group
    /// is not hosted here, or is removed meanwhile.
    pub(crate) async fn wait_applied(&self, group: GroupId, index: Index) -> bool {
        let Some(mut status) = self.watch(group) else {
            return false;
        };
        let applied = status.wait_for(|status| status.applied >= index).await;
        applied.is_ok()
    }

    /// Returns the latest status of every worker.
    pub(crate) fn all(&self) -> BTreeMap<GroupId, WorkerStatus> {
        // Clone the statuses outside the lock, which every command needs.
        let statuses: Vec<_> = self.workers().statuses().collect();
        let copy = |(group, status)| (group, Arc::unwrap_or_clone(status));
        statuses.into_iter().map(copy).collect()
    }

    /// Returns the local groups whose log time is after `time`, with their log times.
    pub(crate) fn later_than(&self, time: u64) -> Vec<(GroupId, u64)> {
        self.workers().later_than(time)
    }

    /// Returns the workers that are [stuck](super::workers::is_stuck_replica), in group order, without scanning the
    /// others.
    pub(crate) fn stuck(&self) -> Vec<Arc<WorkerStatus>> {
        self.workers().stuck()
    }

    /// Returns whether the fsm's engine epoch (its version of the rules for running plugins) enables the behaviour
    /// `gate`, or `None` if this node does not know.
    pub(crate) fn has_gate(&self, group: GroupId, gate: Gate) -> Option<bool> {
        Some(self.get(group)?.spec.as_ref()?.has(gate))
    }

    /// Returns the status of the local replica's schema changes, if it has any to report.
    pub(crate) fn migration(&self, group: GroupId) -> Option<Arc<MigrationStatus>> {
        self.get(group)?.migration.clone()
    }

    /// Returns the upgrade or code rollback for which the local replica is converting tables.
    pub(crate) fn pending_migration(&self, group: GroupId) -> Option<Operation> {
        self.migration(group)?.pending.clone()
    }

    /// Returns true if the local replica is converting tables for a code rollback.
    pub(crate) fn is_rolling_back(&self, group: GroupId) -> bool {
        self.pending_migration(group)
            .is_some_and(|pending| pending.is_rollback)
    }

    /// Returns the local replica's quarantine, or `None` if the replica is not quarantined.
    pub(crate) fn quarantine(&self, group: GroupId) -> Option<Quarantine> {
        self.get(group)?.quarantine()
    }

    /// Marks a group for the next pass of the periodic tasks. Call this after the change.
    pub(crate) fn mark_changed(&self, group: GroupId) {
        self.workers().mark_changed(group);
    }

    /// Returns the groups that have changed or been removed since the subscriber's last call.
    pub(crate) fn take_changed(&self, subscriber: Subscriber) -> BTreeSet<GroupId> {
        self.workers().take_changed(subscriber)
    }

    pub(super) fn add(&self, group: GroupId, status: WorkerStatus) {
        self.workers().add(group, status);
    }

    /// Replaces a worker's status. Returns the previous status, or `None` if the group is not hosted here.
    pub(super) fn set(
        &self,
        group: GroupId,
        status: &Arc<WorkerStatus>,
    ) -> Option<Arc<WorkerStatus>> {
        self.workers().set(group, status)
    }

    pub(super) fn forget(&self, group: GroupId) {
        self.workers().remove(group);
    }

    fn workers(&self) -> MutexGuard<'_, Workers> {
        self.workers.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::task::{Context, Poll, Waker};

    use coracle_driver::fsm::WorkerState;

    use super::*;
    use crate::server::cluster::workers::tests::status;

    const GROUP: GroupId = GroupId(3);

    #[test]
    fn a_wait_ends_when_the_entry_is_applied_without_a_change_of_state() {
        let registry = WorkerRegistry::default();
        let mut running = status(GROUP, WorkerState::Running, 0);
        registry.add(GROUP, running.clone());
        let mut context = Context::from_waker(Waker::noop());
        let mut next = pin!(registry.wait_applied(GROUP, running.applied + 1));
        let mut later = pin!(registry.wait_applied(GROUP, running.applied + 2));
        assert_eq!(next.as_mut().poll(&mut context), Poll::Pending);

        running.applied += 1;
        registry.set(GROUP, &Arc::new(running));

        assert_eq!(next.poll(&mut context), Poll::Ready(true));
        assert_eq!(later.as_mut().poll(&mut context), Poll::Pending);
        registry.forget(GROUP);
        assert_eq!(later.poll(&mut context), Poll::Ready(false));
    }
}
