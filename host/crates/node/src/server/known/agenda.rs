//! The groups that a task has to look at, if what it finds also depends on the directory.

use std::collections::BTreeSet;
use std::sync::Arc;

use coracle_driver::directory::DirectoryState;
use coracle_proto::GroupId;

use super::Known;
use super::workers::Subscriber;

#[derive(Debug)]
pub(crate) struct Agenda {
    subscriber: Subscriber,
    /// The directory whose changes have been taken in. It is empty at first, so that every fsm is new.
    directory: Arc<DirectoryState>,
    /// The task takes those out with which it has finished.
    pub(crate) groups: BTreeSet<GroupId>,
}

impl Agenda {
    pub(crate) fn new(subscriber: Subscriber) -> Self {
        Self {
            subscriber,
            directory: Arc::default(),
            groups: BTreeSet::from([GroupId::SYSTEM]),
        }
    }

    /// Adds the groups that have changed here or in the directory. Returns the directory to judge them by.
    pub(crate) fn update(&mut self, known: &Known) -> Arc<DirectoryState> {
        self.groups.extend(known.take_news(self.subscriber));
        let now = known.directory();
        let before = std::mem::replace(&mut self.directory, Arc::clone(&now));
        if !Arc::ptr_eq(&now, &before) {
            self.groups.extend(now.fsms.changed(&before.fsms));
            // Where an fsm is to run also depends on the roles of the nodes.
            if now.members.nodes != before.members.nodes {
                self.groups.extend(now.fsms.values().map(|fsm| fsm.group));
            }
        }
        now
    }
}
