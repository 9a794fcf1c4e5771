//! Caches the leader and the term of each local group, so that requests need not query consensus.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use coracle_driver::LeaderChange;
use coracle_proto::{GroupId, NodeId};

/// The most recent leader change that consensus has reported for each local group.
#[derive(Debug, Default)]
pub(crate) struct LeaderCache {
    leaders: Mutex<BTreeMap<GroupId, LeaderChange>>,
}

impl LeaderCache {
    /// Returns the node that leads a group, if known.
    pub(crate) fn get(&self, group: GroupId) -> Option<NodeId> {
        let leaders = self.leaders();
        let leader = leaders.get(&group)?.leader?;
        Some(leader.node)
    }

    /// Returns a group's current term, if known.
    pub(crate) fn term(&self, group: GroupId) -> Option<u64> {
        self.leaders().get(&group).map(|change| change.term)
    }

    /// Returns a group's current term if the local replica is the leader.
    pub(crate) fn led_term(&self, group: GroupId) -> Option<u64> {
        let leaders = self.leaders();
        leaders
            .get(&group)
            .filter(|change| change.leads)
            .map(|change| change.term)
    }

    /// Returns true if the local replica leads its group.
    pub(crate) fn is_local(&self, group: GroupId) -> bool {
        self.leaders()
            .get(&group)
            .is_some_and(|change| change.leads)
    }

    pub(super) fn set(&self, change: LeaderChange) {
        self.leaders().insert(change.group, change);
    }

    pub(super) fn forget(&self, group: GroupId) {
        self.leaders().remove(&group);
    }

    fn leaders(&self) -> MutexGuard<'_, BTreeMap<GroupId, LeaderChange>> {
        self.leaders.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
