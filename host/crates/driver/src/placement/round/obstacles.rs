//! Explains why a replica that should move has not moved yet.

use std::fmt;

use coracle_proto::{GroupId, NodeId};

use super::{Round, without};
use crate::directory::MoveReason;

/// What a move waits for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Obstacle {
    UnderWay,
    Queued,
    NoMajority,
    NodeDown(NodeId),
    StuckReplica(NodeId),
    NoNode,
    NoZone,
    NoSpace,
    Failed,
    Upgrade,
    RollbackData,
}

impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::UnderWay => "the move has begun and has not finished",
            Self::Queued => "the move is waiting for its turn",
            Self::NoMajority => "a majority of the replicas is down; start their nodes",
            Self::NodeDown(node) => {
                return write!(f, "{node} is unreachable; start or remove that node");
            }
            Self::StuckReplica(node) => {
                return write!(f, "the replica on {node} is stuck; repair it");
            }
            Self::NoNode => "no other node can take a replica; add a node",
            Self::NoZone => {
                "a move would concentrate the replicas in fewer zones; add a node to this zone"
            }
            Self::NoSpace => {
                "no other node has enough free disk and memory; free some or add a node"
            }
            Self::Failed => {
                "the move has failed on every suitable node and will be retried; see their logs"
            }
            Self::Upgrade => "an upgrade, restore or rollback is in progress",
            Self::RollbackData => "an older release cannot copy rollback data; upgrade all nodes",
        })
    }
}

/// A move that is under way or needed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PendingMove {
    pub group: GroupId,
    /// The node that is to give up its replica, if any.
    pub from: Option<NodeId>,
    pub obstacle: Obstacle,
}

impl Round<'_> {
    /// The moves that are under way, and those that are needed for another reason than zones or balance.
    pub(in crate::placement) fn pending(&self) -> Vec<PendingMove> {
        let mut all = Vec::new();
        for &group in self.load_tracker.moving().keys() {
            let obstacle = self.obstacle_under_way(group);
            all.push(PendingMove {
                group,
                from: self.fsm(group).0.going().first().copied(),
                obstacle,
            });
        }
        for (class, groups) in self.load_tracker.settled() {
            let groups = || groups.iter().map(|(_, group)| *group);
            let pending = |group, from, reason| PendingMove {
                group,
                from,
                obstacle: self.obstacle(group, from, reason),
            };
            if class.nodes.len() < class.count.into() {
                all.extend(groups().map(|group| pending(group, None, MoveReason::Count)));
            }
            for &node in &class.nodes {
                if let Some(reason) = self.hosts.get(node).evacuation {
                    all.extend(groups().map(|group| pending(group, Some(node), reason)));
                } else if self.capacities.has_shortage(node) {
                    let short = groups().filter(|group| self.capacities.is_short(node, *group));
                    all.extend(short.map(|group| pending(group, Some(node), MoveReason::Full)));
                }
            }
        }
        all
    }

    /// Returns the obstacle, if any, that prevents `group` from moving for `reason` to any destination.
    pub(super) fn restriction(&self, group: GroupId, reason: MoveReason) -> Option<Obstacle> {
        if reason.is_urgent() {
            return None;
        }
        let frees_full_node = reason == MoveReason::Full;
        let mut stuck = self.observations.stuck_replicas(group);
        if let Some(node) =
            stuck.find(|node| !(frees_full_node && self.capacities.is_short(*node, group)))
        {
            return Some(Obstacle::StuckReplica(node));
        }
        let history = self
            .directory
            .histories
            .get(group)
            .filter(|history| !frees_full_node && history.keeps_a_state())?;
        if history.pending.is_some() {
            return Some(Obstacle::Upgrade);
        }
        // A node that is up but reports no capacity runs a release that cannot copy rollback data.
        let runs_older_release =
            |node: &NodeId| self.hosts.get(*node).is_up && !self.capacities.is_known(*node);
        self.directory
            .members
            .nodes
            .keys()
            .any(runs_older_release)
            .then_some(Obstacle::RollbackData)
    }

    fn obstacle_under_way(&self, group: GroupId) -> Obstacle {
        let (fsm, set) = self.fsm(group);
        if !self.has_majority(&fsm.voters()) {
            return Obstacle::NoMajority;
        }
        let stuck = self
            .observations
            .stuck_replicas(group)
            .next()
            .map(Obstacle::StuckReplica);
        self.first_down(&set.nodes)
            .or(stuck)
            .unwrap_or(Obstacle::UnderWay)
    }

    fn obstacle(&self, group: GroupId, from: Option<NodeId>, reason: MoveReason) -> Obstacle {
        let nodes = &self.fsm(group).1.nodes;
        if !self.has_majority(nodes) {
            return Obstacle::NoMajority;
        }
        let down = self.first_down(nodes).filter(|_| !reason.is_urgent());
        if let Some(obstacle) = down.or_else(|| self.restriction(group, reason)) {
            return obstacle;
        }
        let keeps_zones = |to| {
            let is_as_good = |from| {
                self.hosts.zone_peers(to, &without(nodes, from))
                    <= self.hosts.zone_peers(from, nodes)
            };
            reason.is_urgent() || from.is_none_or(is_as_good)
        };
        let is_usable = |to| self.hosts.get(to).accepts || self.capacities.has_shortage(to);
        // Narrow down the destinations step by step. The filter that removes the last one is the obstacle.
        let filters: [(&dyn Fn(NodeId) -> bool, Obstacle); 4] = [
            (&is_usable, Obstacle::NoNode),
            (&keeps_zones, Obstacle::NoZone),
            (
                &|to| self.hosts.get(to).accepts && self.fits(Some(group), to, reason),
                Obstacle::NoSpace,
            ),
            (&|to| self.admits(Some(group), to, reason), Obstacle::Failed),
        ];
        let mut candidates = Vec::from_iter(self.hosts.others(nodes));
        for (passes, obstacle) in filters {
            candidates.retain(|node| passes(*node));
            if candidates.is_empty() {
                return obstacle;
            }
        }
        Obstacle::Queued
    }

    fn first_down(&self, nodes: &[NodeId]) -> Option<Obstacle> {
        nodes
            .iter()
            .copied()
            .find(|node| !self.hosts.get(*node).is_up)
            .map(Obstacle::NodeDown)
    }
}
