//! The placer: which replica moves, and when none does.

use coracle_driver::directory::{DirectoryCommand, MoveReason, PlacementStep, ReplicaRule};
use coracle_driver::placement::{LOAD_BYTES, NodeReport, Placer};
use coracle_proto::{GroupId, Instant, NodeId};

use super::Outcome;
use super::directory::{Directory, remove};

const SECOND: u64 = 1_000_000_000;

/// A cluster of five nodes, with one large fsm on the first three. Nodes 3 and 5 have a zone to themselves.
struct Rig {
    directory: Directory,
    group: GroupId,
    placer: Placer,
}

impl Rig {
    fn new() -> Self {
        let mut directory = Directory::of(5);
        directory.create("kv");
        let group = GroupId(directory.index);
        directory.wants(group, &[1, 2, 3]);
        directory.reports(group, 6, &[1, 2, 3]);
        Self {
            directory,
            group,
            placer: Placer::default(),
        }
    }

    /// Runs the placer at time `second`, with the nodes `up` reachable.
    fn turn(&mut self, second: u64, up: &[u64]) {
        let report = |node| NodeReport {
            zone: Some(if matches!(node, 3 | 5) { "b" } else { "a" }.into()),
            sizes: vec![(self.group, LOAD_BYTES)],
            ..NodeReport::default()
        };
        let reports = up
            .iter()
            .map(|node| (NodeId(*node), report(*node)))
            .collect();
        let now = Instant(second * SECOND);
        self.placer.observe(now, &self.directory.state, &reports);
        for command in self.placer.turn(now, &self.directory.state) {
            self.directory.apply(0, command);
        }
    }

    fn expect(&self, broken: &str, nodes: [u64; 3]) -> Outcome {
        let wanted = self.directory.goal(self.group);
        match wanted == nodes.map(NodeId) {
            true => Ok(()),
            false => Err(format!("placement: {broken}: {wanted:?}")),
        }
    }
}

/// A node is down for one second less than the replacement delay, and then for the full delay.
pub(super) fn replaced_at_once() -> Outcome {
    let mut rig = Rig::new();
    let step = PlacementStep::SetClusterRule {
        rule: ReplicaRule::default(),
        replace_after_seconds: Some(60),
    };
    rig.directory.apply(0, DirectoryCommand::Placement(step));
    rig.turn(0, &[1, 2, 4]);
    rig.turn(59, &[1, 2, 4]);
    rig.expect("a node is replaced that is merely down", [1, 2, 3])?;
    rig.turn(60, &[1, 2, 4]);
    rig.expect("a node is not replaced in time", [1, 2, 4])
}

/// A node leaves, and so does its successor before it has answered the group.
pub(super) fn successors() -> Outcome {
    let mut rig = Rig::new();
    rig.directory.apply(0, remove(3));
    rig.turn(0, &[1, 2, 3, 4]);
    rig.expect("a leaving node has no successor", [1, 2, 4])?;
    rig.directory.apply(0, remove(4));
    rig.turn(1, &[1, 2, 3, 5]);
    rig.expect("a move keeps a goal that it cannot reach", [1, 2, 5])
}

/// A node leaves while the other of its zone is down for a moment.
pub(super) fn zone_stays_lost() -> Outcome {
    let mut rig = Rig::new();
    rig.directory.apply(0, remove(3));
    rig.turn(0, &[1, 2, 3, 4]);
    rig.turn(1, &[1, 2, 3, 4, 5]);
    rig.expect("a move ends in one zone", [1, 2, 5])
}

/// Two nodes are empty, and any move would leave two other nodes empty.
pub(super) fn balance_overshoots() -> Outcome {
    let mut rig = Rig::new();
    rig.turn(0, &[1, 2, 3, 4, 5]);
    rig.expect("a move makes nothing more even", [1, 2, 3])
}

/// The move of an earlier leader arrives after that of the next.
pub(super) fn late_move_counts() -> Outcome {
    let mut rig = Rig::new();
    let late = PlacementStep::Move {
        group: rig.group,
        before: rig.directory.goal(rig.group),
        after: [2, 3, 5].map(NodeId).into(),
        reason: MoveReason::Balance,
    };
    rig.directory.wants(rig.group, &[1, 2, 4]);
    rig.directory.apply(0, DirectoryCommand::Placement(late));
    rig.expect("a late move has an effect", [1, 2, 4])
}
