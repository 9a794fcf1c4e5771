//! Checks replica moves (docs/operators/placement.md), without using the code of the placer or the reconciler.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use coracle_driver::directory::{DirectoryState, NodeRole};
use coracle_driver::placement::NodeReport;
use coracle_proto::{Configuration, GroupId, NodeId, ReplicaId};

use super::shadow::Shadow;
use super::{Check, violated};

const NAME: &str = "moves";

/// The target placements of each fsm since its last membership change. Only automatically placed fsms are tracked.
#[derive(Debug, Default)]
pub(super) struct Goals(BTreeMap<GroupId, Vec<Vec<NodeId>>>);

impl Goals {
    /// Updates the target placements after a directory command.
    pub(super) fn directed(&mut self, before: &DirectoryState, after: &DirectoryState) {
        for fsm in after.fsms.values() {
            let Some(set) = fsm.replica_set() else {
                self.forget(fsm.group);
                continue;
            };
            if before.fsm_of(fsm.group).is_none() {
                self.0.insert(fsm.group, Vec::new());
            }
            if let Some(goals) = self.0.get_mut(&fsm.group) {
                goals.push(set.nodes.clone());
                goals.dedup();
            }
        }
    }

    pub(super) fn forget(&mut self, group: GroupId) {
        self.0.remove(&group);
    }

    /// Checks that a replica becomes a voter only once it has the log, and that a voter is removed only once all nodes
    /// of some target placement vote.
    pub(super) fn configured(
        &mut self,
        group: GroupId,
        before: &Configuration,
        after: &Configuration,
        shadows: &BTreeMap<NodeId, Shadow>,
    ) -> Check {
        let Some(goals) = self
            .0
            .get_mut(&group)
            .filter(|_| after.index > before.index)
        else {
            return Ok(());
        };
        let has_log = |id: &ReplicaId| {
            shadows[&id.node].has_had(|log| log.born == id.born && log.last().index >= id.born)
        };
        if let Some(id) = after
            .voters
            .difference(&before.voters)
            .find(|id| !has_log(id))
        {
            return violated(NAME, format!("{id} votes in {group} before it has the log"));
        }
        let votes = |node: &NodeId| after.voters.iter().any(|id| id.node == *node);
        let has_arrived = goals.iter().any(|goal| goal.iter().all(votes));
        if !has_arrived && !after.voters.is_superset(&before.voters) {
            return violated(
                NAME,
                format!("{group} goes from {before} to {after}, and is wanted on one of {goals:?}"),
            );
        }
        goals.drain(..goals.len() - 1);
        Ok(())
    }
}

/// Returns the nodes that are not leaving, and are neither current nor future witnesses.
pub(crate) fn full_nodes(directory: &DirectoryState) -> BTreeSet<NodeId> {
    let staying = directory
        .members
        .nodes
        .iter()
        .filter(|(_, member)| !member.leaving);
    let full = staying.filter(|(_, member)| {
        ![Some(member.role), member.staged].contains(&Some(NodeRole::Witness))
    });
    full.map(|(node, _)| *node).collect()
}

/// Checks that a new replica leaves the node's reserve free, according to the node's last report.
pub(crate) fn fits(
    directory: &DirectoryState,
    reports: &BTreeMap<NodeId, NodeReport>,
    group: GroupId,
    after: &[NodeId],
) -> Check {
    let Some((_, fsm)) = directory.fsm_of(group) else {
        return Ok(());
    };
    let needs = reports
        .values()
        .flat_map(|report| &report.needs)
        .filter(|(of, _)| *of == group);
    let need = needs.map(|(_, need)| need.disk).max().unwrap_or(0);
    let (present, wanted) = (fsm.present(), directory.wanted(fsm));
    let old = &(&present.voters | &present.witnesses) | &wanted.voters;
    for node in after.iter().filter(|node| !old.contains(node)) {
        if let Some(capacity) = reports.get(node).and_then(|report| report.capacity)
            && capacity.free.disk < capacity.reserve.disk + need
        {
            return violated(
                NAME,
                format!("{group} needs {need} bytes, and moves to {node} with {capacity:?}"),
            );
        }
    }
    Ok(())
}

/// Checks a placer's decision to move a group to the nodes `after`. `silent` says how long each unresponsive node has
/// been missing.
pub(crate) fn decided(
    directory: &DirectoryState,
    silent: &BTreeMap<NodeId, Duration>,
    group: GroupId,
    after: &[NodeId],
) -> Check {
    let found = directory.fsm_of(group);
    let Some((fsm, set)) = found.and_then(|(_, fsm)| Some((fsm, fsm.replica_set()?))) else {
        return violated(NAME, format!("{group} is moved, and has no number"));
    };
    let (before, count, full) = (&set.nodes, usize::from(set.count), full_nodes(directory));
    let wrong = |why| {
        violated(
            NAME,
            format!("{group} with {count} replicas moves from {before:?} to {after:?}: {why}"),
        )
    };
    if after.len() < before.len().min(count).min(full.len()) {
        return wrong("those are too few");
    }
    if after.len() > before.len().max(count) {
        return wrong("those are too many");
    }
    let replace_after = directory
        .placement
        .replace_after_seconds
        .map_or(Duration::MAX, Duration::from_secs);
    let is_merely_down = |node: &NodeId| {
        full.contains(node)
            && silent
                .get(node)
                .is_some_and(|duration| *duration < replace_after)
    };
    let voters = fsm.present().voters;
    let mut going = before
        .iter()
        .filter(|node| voters.contains(node) && !after.contains(node));
    if before.len() <= count && going.any(is_merely_down) {
        return wrong("a node is merely down");
    }
    Ok(())
}
