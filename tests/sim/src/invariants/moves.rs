//! What no move of a replica may do (docs/operators/placement.md). These rules use no code of the placer or the steward.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use coracle_driver::directory::{DirectoryState, NodeRole};
use coracle_driver::placement::NodeReport;
use coracle_proto::{Configuration, GroupId, NodeId, ReplicaId};

use super::shadow::Shadow;
use super::{Check, violated};

const NAME: &str = "moves";

/// Where each fsm has been wanted since its members last changed. Only for those that nobody but the cluster has placed.
#[derive(Debug, Default)]
pub(super) struct Goals(BTreeMap<GroupId, Vec<Vec<NodeId>>>);

impl Goals {
    /// The directory has applied a command.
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

    /// A replica votes only once it has the log, and a voter goes only once all votes of some goal are given.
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

/// The nodes that stay, and neither are witnesses nor become so.
pub(crate) fn full_nodes(directory: &DirectoryState) -> BTreeSet<NodeId> {
    let staying = directory.members.nodes.iter().filter(|(_, it)| !it.leaving);
    let full =
        staying.filter(|(_, it)| ![Some(it.role), it.staged].contains(&Some(NodeRole::Witness)));
    full.map(|(node, _)| *node).collect()
}

/// A new replica goes only to a node whose last report leaves its reserve free.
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

/// A placer that sees this directory wants a group on the nodes `after`. The `silent` nodes have not answered it for so long.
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
        full.contains(node) && silent.get(node).is_some_and(|it| *it < replace_after)
    };
    let voters = fsm.present().voters;
    let mut going = before
        .iter()
        .filter(|it| voters.contains(it) && !after.contains(it));
    if before.len() <= count && going.any(is_merely_down) {
        return wrong("a node is merely down");
    }
    Ok(())
}
