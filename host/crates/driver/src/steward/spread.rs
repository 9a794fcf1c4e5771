//! How the leaderships of fsms are spread over the nodes.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use coracle_proto::{Configuration, DEFAULT_PRIORITY, GroupId, NodeId};

use crate::directory::DirectoryState;

/// A group that has a leader.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Led {
    pub fsm: String,
    pub group: GroupId,
    pub leader: NodeId,
    pub configuration: Configuration,
}

/// A leadership that is to go to another node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Move {
    pub fsm: String,
    pub group: GroupId,
    pub from: NodeId,
    pub to: NodeId,
}

/// One group to be spread.
#[derive(Debug, Clone)]
struct Placed {
    fsm: String,
    group: GroupId,
    leader: NodeId,
    /// The voters that may lead it.
    candidates: BTreeSet<NodeId>,
}

/// The transfers after which no node leads two more groups than another that could lead one of
/// them. `drained`: the nodes that are to lead nothing.
pub fn spread(directory: &DirectoryState, drained: &BTreeSet<NodeId>, led: &[Led]) -> Vec<Move> {
    let placed = led.iter().map(|led| {
        let voters = led
            .configuration
            .voters
            .difference(&led.configuration.witnesses);
        let voters = voters.map(|replica| replica.node).collect();
        Placed {
            fsm: led.fsm.clone(),
            group: led.group,
            leader: led.leader,
            candidates: preferred(directory, drained, voters),
        }
    });
    plan(&mut placed.collect::<Vec<_>>())
}

/// Those of the voters that stay and have the highest priority among them. A drained one counts
/// only if all are.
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

/// The transfers after which the leaders are as even as the groups' voters allow: each makes the
/// fullest node's load one less and that of an emptier one, at least two below, one more.
fn plan(groups: &mut [Placed]) -> Vec<Move> {
    let mut load: BTreeMap<NodeId, usize> = BTreeMap::new();
    for group in groups.iter() {
        for node in &group.candidates {
            load.entry(*node).or_default();
        }
        *load.entry(group.leader).or_default() += 1;
    }
    let mut moves = BTreeMap::new();
    while let Some((at, to)) = next(groups, &load) {
        let group = &mut groups[at];
        let from = std::mem::replace(&mut group.leader, to);
        *load.entry(from).or_default() -= 1;
        *load.entry(to).or_default() += 1;
        let step = moves.entry(group.group).or_insert_with(|| Move {
            fsm: group.fsm.clone(),
            group: group.group,
            from,
            to,
        });
        step.to = to;
    }
    moves.into_values().collect()
}

/// The move that helps most: of a group whose leader should not lead it, or from the fullest node.
fn next(groups: &[Placed], load: &BTreeMap<NodeId, usize>) -> Option<(usize, NodeId)> {
    let of = |node: &NodeId| load.get(node).copied().unwrap_or(0);
    let moves = groups.iter().enumerate().filter_map(|(at, group)| {
        let to = *group.candidates.iter().min_by_key(|node| of(node))?;
        let misplaced = !group.candidates.contains(&group.leader);
        let gain = of(&group.leader).saturating_sub(of(&to));
        (misplaced || gain >= 2).then_some((misplaced, gain, at, to))
    });
    let best = moves.max_by_key(|(misplaced, gain, at, _)| (*misplaced, *gain, Reverse(*at)));
    best.map(|(_, _, at, to)| (at, to))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn group(id: u64, leader: u64, candidates: &[u64]) -> Placed {
        Placed {
            fsm: format!("f{id}"),
            group: GroupId(id),
            leader: NodeId(leader),
            candidates: candidates.iter().copied().map(NodeId).collect(),
        }
    }

    fn loads(groups: &[Placed]) -> Vec<usize> {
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
