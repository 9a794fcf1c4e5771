//! The load of each node, updated incrementally from the directory so that no decision scans all fsms.
//!
//! The *directory* is the cluster's replicated metadata, kept by Raft group 0.

use std::collections::{BTreeMap, BTreeSet};

use coracle_proto::{GroupId, Instant, NodeId};

use super::LOAD_BYTES;
use crate::directory::{DirectoryState, Fsms, Placement};

/// The maximum load of one replica. Sizes come from other nodes, and their sums must not overflow.
const MAX_WEIGHT: u64 = 1 << 24;

/// The key that groups fsms with the same nodes and replica count, so that one decision covers all of them.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct PlacementClass {
    pub(super) nodes: Vec<NodeId>,
    pub(super) count: u8,
}

/// A set of groups, ordered by the load of one replica.
pub(super) type ByWeight = BTreeSet<(u64, GroupId)>;

/// Tracks the load of each node, and which fsms are moving.
#[derive(Debug, Default)]
pub(super) struct LoadTracker {
    /// The directory's fsms as of the last update, for detecting changes.
    fsms: Fsms,
    /// The load of one replica of each group. Groups with the default load of 1 are omitted.
    weights: BTreeMap<GroupId, u64>,
    /// The load of each node, excluding fsms that run on all nodes. A moving replica counts at its destination.
    loads: BTreeMap<NodeId, u64>,
    /// The fsms that have their desired members.
    settled: BTreeMap<PlacementClass, ByWeight>,
    /// The moving fsms, each with the time at which its directory record last changed.
    moving: BTreeMap<GroupId, Instant>,
}

impl LoadTracker {
    /// Updates the loads for the fsms that have changed in `directory` since the last call.
    pub(super) fn follow(&mut self, now: Instant, directory: &DirectoryState) {
        let changed = BTreeSet::from_iter(directory.fsms.changed(&self.fsms));
        changed.iter().for_each(|group| self.count(*group, false));
        self.fsms = directory.fsms.clone();
        for group in changed {
            self.count(group, true);
            match self.fsms.of(group).is_some_and(|(_, fsm)| fsm.is_moving()) {
                true => self.moving.insert(group, now),
                false => self.moving.remove(&group),
            };
        }
    }

    /// Replaces the replica sizes, in bytes. A group's largest replica determines its weight.
    pub(super) fn set_sizes(&mut self, sizes: impl Iterator<Item = (GroupId, u64)>) {
        let mut weights = BTreeMap::new();
        for (group, bytes) in sizes.filter(|(_, bytes)| *bytes >= LOAD_BYTES) {
            let weight = weights.entry(group).or_insert(1);
            *weight = (1 + bytes / LOAD_BYTES).clamp(*weight, MAX_WEIGHT);
        }
        let groups = weights.keys().chain(self.weights.keys()).copied();
        let changed = BTreeSet::from_iter(
            groups.filter(|group| weights.get(group) != self.weights.get(group)),
        );
        changed.iter().for_each(|group| self.count(*group, false));
        self.weights = weights;
        changed.iter().for_each(|group| self.count(*group, true));
    }

    /// Adds an fsm to `loads` and `settled` if `is_adding` is true, and otherwise removes it from them.
    fn count(&mut self, group: GroupId, is_adding: bool) {
        let Some((_, fsm)) = self.fsms.of(group).filter(|(_, fsm)| !fsm.retiring) else {
            return;
        };
        let weight = self.weight(group);
        let nodes = match &fsm.placement {
            Placement::All => return,
            Placement::Nodes(nodes) => nodes,
            Placement::Replicas(set) => &set.nodes,
        };
        for node in nodes {
            let load = self.loads.entry(*node).or_default();
            debug_assert!(
                is_adding || *load >= weight,
                "the load of {node} must include {group}"
            );
            *load = match is_adding {
                true => *load + weight,
                false => load.saturating_sub(weight),
            };
        }
        let Some(set) = fsm.replica_set().filter(|_| !fsm.is_moving()) else {
            return;
        };
        let class = PlacementClass {
            nodes: nodes.clone(),
            count: set.count,
        };
        let groups = self.settled.entry(class.clone()).or_default();
        if is_adding {
            groups.insert((weight, group));
        } else if groups.remove(&(weight, group)) && groups.is_empty() {
            self.settled.remove(&class);
        }
    }

    /// The load of one replica of a group.
    pub(super) fn weight(&self, group: GroupId) -> u64 {
        self.weights.get(&group).copied().unwrap_or(1)
    }

    pub(super) fn load(&self, node: NodeId) -> u64 {
        self.loads.get(&node).copied().unwrap_or(0)
    }

    pub(super) fn settled(&self) -> &BTreeMap<PlacementClass, ByWeight> {
        &self.settled
    }

    pub(super) fn moving(&self) -> &BTreeMap<GroupId, Instant> {
        &self.moving
    }
}
