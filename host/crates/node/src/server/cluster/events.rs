//! Publishes the node's events, labelled with the names of their fsms. `Happening` is the client API's type for an
//! event's kind and details.

use std::sync::{Mutex, MutexGuard, PoisonError};

use coracle_client::Happening;
use coracle_driver::directory::DirectoryHandle;
use coracle_proto::GroupId;

use super::labeler::EventLabeler;
use crate::events::Events;

/// Writes to the node's event stream. An event about a group is delayed until the name of its fsm is known.
#[derive(Debug)]
pub(crate) struct EventPublisher {
    /// The stream to which clients subscribe.
    pub(crate) stream: Events,
    directory: DirectoryHandle,
    labeler: Mutex<EventLabeler>,
}

impl EventPublisher {
    pub(super) fn new(stream: Events, directory: DirectoryHandle) -> Self {
        Self {
            stream,
            directory,
            labeler: Mutex::default(),
        }
    }

    /// Publishes an event about a group.
    pub(crate) fn publish(&self, group: GroupId, event: Happening) {
        let mut labeler = self.labeler();
        labeler.add(group, event);
        self.publish_named(labeler);
    }

    /// Publishes an event about the node as a whole.
    pub(crate) fn publish_node_event(&self, event: Happening) {
        self.stream.publish(None, None, event);
    }

    /// Publishes the delayed events that can now be named. Call this after the directory has changed.
    pub(super) fn flush(&self) {
        self.publish_named(self.labeler());
    }

    /// Publishes the events whose fsm name is known. Holding the lock keeps each group's events in order.
    fn publish_named(&self, mut labeler: MutexGuard<'_, EventLabeler>) {
        let (index, directory) = self.directory.latest();
        for (group, fsm, event) in labeler.take((index, &directory)) {
            self.stream.publish(Some(group.0), fsm, event);
        }
    }

    /// Returns the fsm name of a local group, even after the directory has dropped the fsm.
    pub(crate) fn fsm_name(&self, group: GroupId) -> Option<String> {
        let cached = self.labeler().name(group)?.to_owned();
        // A restore may have renamed the group since its last event.
        Some(
            self.directory
                .state()
                .fsm_of(group)
                .map_or(cached, |(name, _)| name.to_owned()),
        )
    }

    fn labeler(&self) -> MutexGuard<'_, EventLabeler> {
        self.labeler.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
