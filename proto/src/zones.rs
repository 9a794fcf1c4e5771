//! Zones: a leader commits only what voters of several zones have on their disks.
//!
//! The rule only delays commits. Elections, messages and what is stored are as without it, so replicas need not agree
//! on it, and it may change at any moment.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::{Configuration, Index, NodeId, ReplicaId};

/// The zone of each node, and the number of zones in which an entry must be durable to commit. Cheap to clone.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default)]
pub struct Zones {
    needed: usize,
    of: Arc<BTreeMap<NodeId, String>>,
}

impl Zones {
    /// Creates the rule. If `needed` is less than two, any majority can commit.
    pub fn new(needed: usize, of: impl IntoIterator<Item = (NodeId, String)>) -> Self {
        let of = Arc::new(of.into_iter().collect());
        Self { needed, of }
    }

    /// Returns a copy that requires `needed` zones.
    #[must_use]
    pub fn needing(&self, needed: usize) -> Self {
        let of = Arc::clone(&self.of);
        Self { needed, of }
    }

    /// Returns a copy with the zone of `node` set or cleared.
    #[must_use]
    pub fn with(&self, node: NodeId, zone: Option<String>) -> Self {
        let others = self.of.iter().filter(|(other, _)| **other != node);
        let others = others.map(|(other, zone)| (*other, zone.clone()));
        Self::new(self.needed, others.chain(zone.map(|zone| (node, zone))))
    }

    /// Whether a commit waits for zones at all.
    pub fn are_awaited(&self) -> bool {
        self.needed > 1
    }

    /// How many zones a commit waits for.
    pub fn needed(&self) -> usize {
        self.needed
    }

    /// The zone of a node, if it is known.
    pub fn of(&self, node: NodeId) -> Option<&str> {
        self.of.get(&node).map(String::as_str)
    }

    /// Returns whether the voters selected by `counts` span enough zones.
    pub fn are_spanned(
        &self,
        configuration: &Configuration,
        counts: impl Fn(NodeId) -> bool,
    ) -> bool {
        self.reached(configuration, |id| counts(id.node).then_some(1)) > 0
    }

    /// The highest index that enough zones have acknowledged, in both halves of a joint configuration.
    pub(crate) fn reached(
        &self,
        configuration: &Configuration,
        acked: impl Fn(&ReplicaId) -> Option<Index>,
    ) -> Index {
        if !self.are_awaited() {
            return Index::MAX;
        }
        let halves = [&configuration.voters, &configuration.outgoing].into_iter();
        let halves = halves.filter(|half| !half.is_empty());
        let reached = halves.map(|half| self.reached_by(half, &configuration.witnesses, &acked));
        reached.min().unwrap_or(Index::MAX)
    }

    /// Returns the highest index that `voters` have acknowledged in enough zones. Witnesses do not count, because no
    /// payloads could be recovered from them.
    fn reached_by(
        &self,
        voters: &BTreeSet<ReplicaId>,
        witnesses: &BTreeSet<ReplicaId>,
        acked: impl Fn(&ReplicaId) -> Option<Index>,
    ) -> Index {
        let mut furthest: Vec<(&str, Index)> = Vec::new();
        for id in voters.difference(witnesses) {
            let Some((zone, index)) = self.of(id.node).zip(acked(id)) else {
                continue;
            };
            match furthest.iter_mut().find(|(other, _)| *other == zone) {
                Some((_, its)) => *its = index.max(*its),
                None => furthest.push((zone, index)),
            }
        }
        furthest.sort_unstable_by_key(|(_, index)| Reverse(*index));
        furthest.get(self.needed - 1).map_or(0, |(_, index)| *index)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::fixtures::{change, from, leader, matched, persisted, replica, step};
    use crate::{Change, Input, Raft};

    /// The nodes from 1 on, each in the zone of its letter; `?` names none.
    fn zones(needed: usize, letters: &str) -> Zones {
        let named = (1..).zip(letters.chars()).filter(|(_, zone)| *zone != '?');
        Zones::new(
            needed,
            named.map(|(node, zone)| (NodeId(node), zone.into())),
        )
    }

    fn voters(count: u64) -> Configuration {
        Configuration::initial((1..=count).map(NodeId))
    }

    fn reached(zones: &Zones, configuration: &Configuration, acked: &[Index]) -> Index {
        zones.reached(configuration, |id| {
            acked.get(id.node.0 as usize - 1).copied()
        })
    }

    /// It and node 2 have its no-op, entry 2.
    fn with_a_majority(zones: Zones) -> Raft {
        let mut raft = leader(&[1]);
        step(&mut raft, Input::SetZones(zones));
        step(&mut raft, persisted(2, 2));
        step(&mut raft, from(2, 2, matched(2)));
        raft
    }

    #[test]
    fn a_majority_within_one_zone_commits_once_a_second_zone_has_the_entry() {
        let mut raft = with_a_majority(zones(2, "aab"));
        assert_eq!(raft.commit(), 0);
        step(&mut raft, from(3, 2, matched(2)));
        assert_eq!(raft.commit(), 2);
    }

    #[test]
    fn two_zones_are_no_substitute_for_a_majority() {
        let mut raft = leader(&[1]);
        step(&mut raft, Input::SetZones(zones(2, "abb")));
        step(&mut raft, from(2, 2, matched(2)));
        assert_eq!(raft.commit(), 0);
    }

    #[test]
    fn what_waited_is_committed_when_the_rule_ends_or_a_zone_becomes_known() {
        for later in [zones(1, "a??"), zones(2, "ab?")] {
            let mut raft = with_a_majority(zones(2, "a??"));
            assert_eq!(raft.commit(), 0);
            let effects = step(&mut raft, Input::SetZones(later));
            assert!(effects.contains(&"commit 2".to_owned()), "{effects:?}");
        }
    }

    #[test]
    fn each_zone_counts_with_its_furthest_voter() {
        let acked = [9, 8, 3, 5, 4];
        assert_eq!(reached(&zones(2, "aabbc"), &voters(5), &acked), 5);
        assert_eq!(reached(&zones(3, "aabbc"), &voters(5), &acked), 4);
        assert_eq!(reached(&zones(4, "aabbc"), &voters(5), &acked), 0);
    }

    #[test]
    fn witnesses_learners_and_nodes_of_unknown_zone_count_for_no_zone() {
        let mut witnessed = voters(3);
        witnessed.witnesses.insert(replica(3));
        assert_eq!(reached(&zones(2, "aab"), &witnessed, &[7; 3]), 0);
        let mut learnt = voters(2);
        learnt.learners.insert(replica(3));
        assert_eq!(reached(&zones(2, "aab"), &learnt, &[7; 3]), 0);
        assert_eq!(reached(&zones(2, "a??"), &voters(3), &[7; 3]), 0);
    }

    #[test]
    fn each_half_of_a_joint_configuration_needs_its_zones() {
        let mut joint = voters(3);
        joint.outgoing = [1, 2, 4].map(replica).into();
        assert_eq!(reached(&zones(2, "aabb"), &joint, &[9, 9, 9, 4]), 4);
        assert_eq!(reached(&zones(2, "aabb"), &joint, &[9, 9, 3, 9]), 3);
    }

    #[test]
    fn a_change_that_could_never_be_committed_is_refused() {
        let mut raft = with_a_majority(zones(2, "aab"));
        step(&mut raft, from(3, 2, matched(2)));
        assert_eq!(
            step(&mut raft, change(&[Change::Remove(NodeId(3))])),
            [
                "refused p1: the voters would span fewer than 2 zones, the number that a commit requires"
            ]
        );
        step(&mut raft, change(&[Change::Remove(NodeId(2))]));
        assert_eq!(raft.configuration().voters.len(), 2);
    }
}
