//! Wakes the tasks that wait for the cluster view to change.
//!
//! The *reconciler* compares this node's replicas with the desired state in the cluster directory (the replicated
//! metadata), and decides what to start, change or remove.

use std::collections::BTreeSet;
use std::sync::{Mutex, MutexGuard, PoisonError};

use coracle_proto::GroupId;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

/// A change signal for any number of waiters, and the set of changed groups for the reconciler.
#[derive(Debug, Default)]
pub(crate) struct ChangeNotifier {
    /// The groups that the reconciler must reexamine. Bounded by the number of groups ever hosted here.
    groups: Mutex<BTreeSet<GroupId>>,
    version: watch::Sender<u64>,
}

impl ChangeNotifier {
    /// Marks a group for the reconciler's next pass, without waking any task.
    pub(super) fn mark(&self, group: GroupId) {
        self.groups().insert(group);
    }

    /// Returns the groups marked since the last call. Only the reconciler may call this method.
    pub(crate) fn take_marked(&self) -> BTreeSet<GroupId> {
        std::mem::take(&mut self.groups())
    }

    /// Returns a receiver that becomes ready after each call of `notify`.
    pub(crate) fn subscribe(&self) -> watch::Receiver<u64> {
        self.version.subscribe()
    }

    /// Wakes all tasks that are waiting for a change.
    pub(crate) fn notify(&self) {
        self.version.send_modify(|version| *version += 1);
    }

    /// Calls `condition` after every change until it returns a value. Returns `None` at the deadline.
    ///
    /// An fsm's worker signals only changes of its state or its operation. To wait for its applied index, watch the
    /// worker's status instead.
    pub(crate) async fn wait_for<T>(
        &self,
        deadline: Instant,
        mut condition: impl FnMut() -> Option<T>,
    ) -> Option<T> {
        // Fast path: the condition usually holds already, so avoid creating a timer.
        if let Some(found) = condition() {
            return Some(found);
        }
        let mut changes = self.subscribe();
        let found = async {
            loop {
                if let Some(found) = condition() {
                    return Some(found);
                }
                changes.changed().await.ok()?;
            }
        };
        timeout_at(deadline, found).await.ok().flatten()
    }

    fn groups(&self) -> MutexGuard<'_, BTreeSet<GroupId>> {
        self.groups.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
