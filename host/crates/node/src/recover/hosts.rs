//! Chooses the survivors that replace lost nodes in fsms with a replica count.
//!
//! A recovery makes every survivor a member of every group. Reconcilers then remove those not chosen here, so no data
//! has to be transferred.
//!
//! The *survivors* are the nodes that remain in the cluster after `coracle recover`.

use std::collections::{BTreeMap, BTreeSet};

use coracle_driver::directory::{DirectoryCommand, DirectoryState, Fsm};
use coracle_proto::NodeId;

/// The survivors that can get a replica, and how many each has.
pub(super) struct Hosts(BTreeMap<NodeId, usize>);

impl Hosts {
    /// The survivors that the directory will accept after these promotions, of which it may refuse some.
    pub(super) fn after(
        state: &DirectoryState,
        survivors: &BTreeSet<NodeId>,
        promotions: &[DirectoryCommand],
    ) -> Self {
        let mut promoted = state.clone();
        for command in promotions {
            let _refused = promoted.apply(state.members.index + 1, 0, command.clone());
        }
        let able = survivors
            .iter()
            .filter(|node| promoted.members.runs_fsms(**node));
        let mut loads = BTreeMap::from_iter(able.map(|node| (*node, 0)));
        let sets = state.fsms.values().filter_map(Fsm::replica_set);
        for node in sets.flat_map(|set| &set.nodes) {
            loads.entry(*node).and_modify(|load| *load += 1);
        }
        Self(loads)
    }

    /// Extends `nodes` to `count` with the least loaded survivors, as far as possible.
    pub(super) fn complete(&mut self, mut nodes: Vec<NodeId>, count: u8) -> Vec<NodeId> {
        while nodes.len() < usize::from(count) {
            let others = self.0.iter_mut().filter(|entry| !nodes.contains(entry.0));
            let Some((node, load)) = others.min_by_key(|entry| *entry.1) else {
                break;
            };
            *load += 1;
            nodes.push(*node);
        }
        nodes.sort_unstable();
        nodes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_survivors_with_the_fewest_replicas_fill_the_gaps() {
        let [a, b, c] = [1, 2, 3].map(NodeId);
        let mut hosts = Hosts([(a, 1), (b, 0), (c, 5)].into());
        assert_eq!(hosts.complete(vec![c], 2), [b, c]);
        assert_eq!(hosts.complete(Vec::new(), 1), [a]);
        assert_eq!(hosts.complete(Vec::new(), 1), [b]);
        assert_eq!(hosts.complete(vec![b], 5), [a, b, c]);
    }
}
