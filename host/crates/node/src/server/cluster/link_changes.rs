//! The groups whose outbox relay may need to start or stop. Adding a group wakes the task that manages the relays.
//!
//! An *outbox relay* runs on an fsm's leader and delivers the messages that the fsm has queued.

use std::collections::BTreeSet;
use std::sync::{Mutex, MutexGuard, PoisonError};

use coracle_proto::GroupId;
use tokio::sync::Notify;

/// A set of changed groups. Group 0 in the set means that the cluster's metadata, which defines the links, has changed.
#[derive(Debug, Default)]
pub(crate) struct LinkChanges {
    groups: Mutex<BTreeSet<GroupId>>,
    added: Notify,
}

impl LinkChanges {
    /// Marks a group as changed. Call this after the change.
    pub(crate) fn add(&self, group: GroupId) {
        self.groups().insert(group);
        self.added.notify_one();
    }

    /// Waits for changes and returns the changed groups. There must be only one consumer.
    pub(crate) async fn take(&self) -> BTreeSet<GroupId> {
        self.added.notified().await;
        std::mem::take(&mut self.groups())
    }

    fn groups(&self) -> MutexGuard<'_, BTreeSet<GroupId>> {
        self.groups.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
