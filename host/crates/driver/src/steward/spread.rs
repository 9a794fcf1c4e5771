//! Balances the leaderships of fsms across the nodes.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use coracle_proto::{Configuration, DEFAULT_PRIORITY, GroupId, NodeId};

use crate::directory::DirectoryState;

/// A group that has a leader.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LedGroup {
    pub fsm: String,
    pub group: GroupId,
    pub leader: NodeId,
    pub configuration: Configuration,
}

/// A planned leadership transfer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Move {
    pub fsm: String,
    pub group: GroupId,
    pub from: NodeId,
    pub to: NodeId,
}

/// A group to balance.
#[derive(Debug, Clone)]
struct GroupLeadership {
    fsm: String,
    group: GroupId,
    leader: NodeId,
    /// The voters that may lead the group.
    candidates: BTreeSet<NodeId>,
}

/// Returns leadership transfers that balance the nodes. Afterwards, no group could move to a node that leads at least
/// two groups fewer than its current leader. Nodes in `drained` should lead nothing.
pub fn spread(
    directory: &DirectoryState,
    drained: &BTreeSet<NodeId>,
    led: &[LedGroup],
) -> Vec<Move> {
    let placed = led.iter().map(|led| {
        let voters = led
            .configuration
            .voters
            .difference(&led.configuration.witnesses);
        let voters = voters.map(|replica| replica.node).collect();
        GroupLeadership {
            fsm: led.fsm.clone(),
            group: led.group,
            leader: led.leader,
            candidates: preferred(directory, drained, voters),
        }
    });
    plan(&mut placed.collect::<Vec<_>>())
}

/// Returns the remaining voters with the highest priority. Drained voters count only if all are drained.
fn preferred(
    directory: &DirectoryState,
    drained: &BTreeSet<NodeId>,
    voters: BTreeSet<NodeId>,
) -> BTreeSet<NodeId> {
    let nodes = &directory.members.nodes;
    let priority = |node: &NodeId| nodes.get(node).map_or(DEFAULT_PRIORITY, |n| n.priority);
    let stays = |node: &NodeId| nodes.get(node).is_none_or(|node| !node.leaving);
    let mut staying: BTreeSet<_> = voters.into_iter().filter(stays).collect();
    if staying.iter().any(|node| !drained.contains(node)) {
        staying.retain(|node| !drained.contains(node));
    }
    let highest = staying.iter().map(priority).max();
    let preferred = staying.into_iter();
    preferred
        .filter(|node| Some(priority(node)) == highest)
        .collect()
}

/// Balances the leaders greedily: each transfer moves a group to a node that leads at least two groups fewer.
fn plan(groups: &mut [GroupLeadership]) -> Vec<Move> {
    let before: Vec<_> = groups.iter().map(|group| group.leader).collect();
    let mut loads = Loads::default();
    for (at, group) in groups.iter().enumerate() {
        loads.add(at, group);
    }
    for (at, group) in groups.iter_mut().enumerate() {
        if !group.candidates.contains(&group.leader)
            && let Some(&to) = group.candidates.iter().min_by_key(|node| loads.of(**node))
        {
            loads.hand_over(at, group, to);
        }
    }
    while let Some((at, to)) = loads.best_move() {
        loads.hand_over(at, &mut groups[at], to);
    }
    let moved = groups.iter().zip(before);
    let moved = moved.filter(|(group, from)| group.leader != *from);
    let mut moves = Vec::from_iter(moved.map(|(group, from)| Move {
        fsm: group.fsm.clone(),
        group: group.group,
        from,
        to: group.leader,
    }));
    moves.sort_by_key(|step| step.group);
    moves
}

/// The leadership load of each node. Moves are chosen among node pairs, whose number does not grow with the groups.
#[derive(Debug, Default)]
struct Loads {
    led: BTreeMap<NodeId, usize>,
    /// The positions of the groups that the first node leads and the second may lead.
    movable: BTreeMap<(NodeId, NodeId), BTreeSet<usize>>,
}

impl Loads {
    fn of(&self, node: NodeId) -> usize {
        self.led.get(&node).copied().unwrap_or(0)
    }

    fn add(&mut self, at: usize, group: &GroupLeadership) {
        *self.led.entry(group.leader).or_default() += 1;
        for node in &group.candidates {
            self.movable
                .entry((group.leader, *node))
                .or_default()
                .insert(at);
        }
    }

    fn hand_over(&mut self, at: usize, group: &mut GroupLeadership, to: NodeId) {
        let from = std::mem::replace(&mut group.leader, to);
        *self.led.entry(from).or_default() -= 1;
        for node in &group.candidates {
            self.movable.entry((from, *node)).or_default().remove(&at);
        }
        self.add(at, group);
    }

    /// The move between the two nodes that differ most.
    fn best_move(&self) -> Option<(usize, NodeId)> {
        let moves = self.movable.iter().filter_map(|((from, to), groups)| {
            let gain = self.of(*from).saturating_sub(self.of(*to));
            (gain >= 2).then_some((Reverse(gain), *groups.first()?, *to))
        });
        moves.min().map(|(_, at, to)| (at, to))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn group(id: u64, leader: u64, candidates: &[u64]) -> GroupLeadership {
        GroupLeadership {
            fsm: format!("f{id}"),
            group: GroupId(id),
            leader: NodeId(leader),
            candidates: candidates.iter().copied().map(NodeId).collect(),
        }
    }

    fn loads(groups: &[GroupLeadership]) -> Vec<usize> {
        let led = |node: u64| groups.iter().filter(move |g| g.leader.0 == node).count();
        (1..=3).map(led).collect()
    }

    #[test]
    fn leaders_end_up_even_with_as_few_moves_as_it_takes() {
        let mut groups: Vec<_> = (1..=9).map(|id| group(id, 1, &[1, 2, 3])).collect();
        let moves = plan(&mut groups);
        assert_eq!(loads(&groups), [3, 3, 3]);
        assert_eq!(moves.len(), 6);
        assert!(plan(&mut groups).is_empty());
    }

    #[test]
    fn a_new_node_gets_its_share_of_very_many_groups() {
        let placed = (0..100_000).map(|id| {
            let voters = [id % 11, id / 11 % 12, id / 132 % 12];
            group(id, voters[0], &voters)
        });
        let mut groups: Vec<_> = placed.collect();
        assert_eq!(plan(&mut groups).len(), 8333);
        for node in 0..12 {
            let led = groups.iter().filter(|group| group.leader.0 == node).count();
            assert!((8333..=8334).contains(&led), "n{node} leads {led}");
        }
    }

    #[test]
    fn a_group_only_goes_to_a_node_that_may_lead_it() {
        let mut groups = vec![
            group(1, 1, &[1, 2]),
            group(2, 1, &[1, 2]),
            group(3, 1, &[1]),
        ];
        plan(&mut groups);
        assert_eq!(groups[2].leader, NodeId(1));
        assert_eq!(loads(&groups), [2, 1, 0]);
    }

    #[test]
    fn a_leader_that_others_are_preferred_to_gives_way() {
        let mut groups = vec![group(1, 3, &[1, 2])];
        let moves = plan(&mut groups);
        assert_eq!(moves.len(), 1);
        assert_ne!(groups[0].leader, NodeId(3));
    }
}
