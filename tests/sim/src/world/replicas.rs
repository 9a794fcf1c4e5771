//! Fsms with a number of replicas: what operators do for them, and where they must be in the end.

use std::collections::BTreeSet;

use coracle_driver::directory::{DirectoryCommand, Fsm, Placement};
use coracle_proto::NodeId;

use super::World;
use super::operator::Asker;
use crate::invariants::moves::full_nodes;
use crate::plan::MS;
use crate::settings::zone_of;

/// Moves have stopped if there was none for so long, nanoseconds: longer than a placer takes to hear from all nodes.
const CALM: u64 = 1500 * MS;

/// So many fsms in a thousand begin on all nodes, and may get a number later.
const UNPLACED_PER_MILLE: u64 = 150;

impl World {
    /// Gives a creation a number of replicas, in runs that have such. `None`: nobody can choose nodes now.
    pub(super) fn with_replicas(&mut self, create: DirectoryCommand) -> Option<DirectoryCommand> {
        if !self.plan.faults.replicas || self.random.chance(UNPLACED_PER_MILLE) {
            return Some(create);
        }
        let (mut fsm, base) = match create {
            DirectoryCommand::CreateFsm(fsm) => (fsm, 0),
            DirectoryCommand::CreateFsmAbove { fsm, base } => (fsm, base),
            other => return Some(other),
        };
        let replicas = *self.random.pick(self.plan.faults.replica_counts());
        fsm.nodes = self.choose(&fsm.name, replicas)?;
        // A host refuses an fsm that could never commit.
        let zones = fsm.nodes.iter().filter_map(|it| zone_of(*it));
        if self.awaits_zones() && zones.clone().min() == zones.max() {
            return None;
        }
        Some(DirectoryCommand::CreatePlacedFsm {
            fsm,
            replicas,
            base,
            for_restore: false,
        })
    }

    /// After the faults, the operator removes the nodes that will never run again.
    pub(super) fn remove_lost_nodes(&mut self) {
        if !self.healed || !self.orders.are_done() {
            return;
        }
        let mut nodes = full_nodes(self.invariants.directory()).into_iter();
        if let Some(node) = nodes.find(|it| self.processes[it].lost) {
            let remove = DirectoryCommand::RemoveNode {
                node,
                expected: None,
            };
            self.order([remove].into(), Asker::Operator);
        }
    }

    /// What the placer still has to do, or to stop doing.
    pub(super) fn unplaced(&self) -> Option<String> {
        if !self.plan.faults.replicas {
            return None;
        }
        if self.now < self.placers.last_move.max(self.plan.safety) + CALM {
            return Some("replicas go on moving".into());
        }
        let directory = self.invariants.directory();
        let full = full_nodes(directory);
        let wrong = directory
            .fsms
            .values()
            .find(|fsm| !self.is_placed_well(fsm, &full));
        let wrong =
            wrong.map(|fsm| format!("{} stays at {:?} among {full:?}", fsm.group, fsm.placement));
        wrong.or_else(|| self.unbalanced(&full))
    }

    fn is_placed_well(&self, fsm: &Fsm, full: &BTreeSet<NodeId>) -> bool {
        let Some(set) = fsm.replica_set() else {
            return true;
        };
        let nodes = BTreeSet::from_iter(self.state_machines(fsm.group));
        let [own, all] =
            [&nodes, full].map(|it| BTreeSet::from_iter(it.iter().copied().map(zone_of)));
        let has_zones = self.plan.placing.zones && !all.contains(&None);
        nodes.len() == full.len().min(set.count.into())
            && nodes
                .iter()
                .all(|it| full.contains(it) && self.processes[it].lives_on())
            && (!has_zones || own.len() == all.len().min(nodes.len()))
    }

    /// Without zones, sizes and named nodes, no node has two replicas more than another.
    fn unbalanced(&self, full: &BTreeSet<NodeId>) -> Option<String> {
        let (fsms, placing) = (&self.invariants.directory().fsms, self.plan.placing);
        let has_named = fsms
            .values()
            .any(|it| matches!(it.placement, Placement::Nodes(_)));
        let load = |node| {
            fsms.values()
                .filter_map(Fsm::replica_set)
                .filter(|it| it.nodes.contains(node))
                .count()
        };
        let loads = Vec::from_iter(full.iter().map(load));
        let is_even = loads.iter().max()? - loads.iter().min()? <= 1;
        (!(is_even || has_named || placing.zones || placing.sizes))
            .then(|| format!("{full:?} keep {loads:?} replicas"))
    }
}
