//! Operator actions for fsms with a replica count, and checks of their final placement.

use std::collections::BTreeSet;

use coracle_driver::directory::{DirectoryCommand, Fsm, Placement};
use coracle_proto::NodeId;

use super::World;
use super::operator::Requester;
use crate::invariants::moves::full_nodes;
use crate::plan::MS;
use crate::settings::zone_of;

/// The time without a move after which placement counts as stable, in nanoseconds. It exceeds the time that a placer
/// needs to collect all reports.
const CALM: u64 = 1500 * MS;

/// The share of fsms that start on all nodes. They may get a replica count later.
const UNPLACED_PER_MILLE: u64 = 150;

impl World {
    /// Adds a replica count to a creation, if the run uses counts. Returns `None` if no placer can choose nodes now.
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
        let zones = fsm.nodes.iter().filter_map(|node| zone_of(*node));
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
        if let Some(node) = nodes.find(|node| self.processes[node].lost) {
            let remove = DirectoryCommand::RemoveNode {
                node,
                expected: None,
            };
            self.order([remove].into(), Requester::Operator);
        }
    }

    /// Describes why placement has not converged yet, or returns `None`.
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
            [&nodes, full].map(|nodes| BTreeSet::from_iter(nodes.iter().copied().map(zone_of)));
        let has_zones = self.plan.placing.zones && !all.contains(&None);
        nodes.len() == full.len().min(set.count.into())
            && nodes
                .iter()
                .all(|node| full.contains(node) && self.processes[node].lives_on())
            && (!has_zones || own.len() == all.len().min(nodes.len()))
    }

    /// Describes an imbalance. Without zones, sizes and named nodes, the nodes' replica counts may differ by at most
    /// one.
    fn unbalanced(&self, full: &BTreeSet<NodeId>) -> Option<String> {
        let (fsms, placing) = (&self.invariants.directory().fsms, self.plan.placing);
        let has_named = fsms
            .values()
            .any(|fsm| matches!(fsm.placement, Placement::Nodes(_)));
        let load = |node| {
            fsms.values()
                .filter_map(Fsm::replica_set)
                .filter(|set| set.nodes.contains(node))
                .count()
        };
        let loads = Vec::from_iter(full.iter().map(load));
        let is_even = loads.iter().max()? - loads.iter().min()? <= 1;
        (!(is_even || has_named || placing.zones || placing.sizes))
            .then(|| format!("{full:?} keep {loads:?} replicas"))
    }
}
