//! The work list of a periodic task that depends on both local groups and the directory.
//!
//! The *cluster directory* is the cluster's metadata (nodes, fsms, tenants and tokens), replicated by Raft group 0.

use std::collections::BTreeSet;
use std::sync::Arc;

use coracle_driver::directory::DirectoryState;
use coracle_proto::GroupId;

use super::ClusterView;
use super::workers::Subscriber;

#[derive(Debug)]
pub(crate) struct WorkList {
    subscriber: Subscriber,
    /// The directory at the last update. It starts empty, so that every fsm counts as changed.
    directory: Arc<DirectoryState>,
    /// The groups to examine. The task removes a group when it is done with it.
    pub(crate) groups: BTreeSet<GroupId>,
}

impl WorkList {
    pub(crate) fn new(subscriber: Subscriber) -> Self {
        Self {
            subscriber,
            directory: Arc::default(),
            groups: BTreeSet::from([GroupId::SYSTEM]),
        }
    }

    /// Adds the groups that have changed locally or in the directory, and returns the current directory.
    pub(crate) fn update(&mut self, cluster: &ClusterView) -> Arc<DirectoryState> {
        self.groups
            .extend(cluster.workers.take_changed(self.subscriber));
        let now = cluster.directory();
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
