//! Tracks the status of the nodes, and ranks them as hosts for replicas.
//!
//! A node reports itself as *unfit* if it is shutting down or lacks the resources for another replica. A node is
//! *unusable* if it is unfit, down, or drained by an operator. A replica is *stuck* if it cannot apply its log.
//!
//! A *zone* is a set of nodes that may fail together. The setting `raft.commit_zones` makes a commit wait until the
//! entry is stored in that many zones.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use coracle_proto::{GroupId, Instant, NodeId};

use super::NodeReport;
use super::capacity::{Capacities, Margin, Space};
use crate::directory::{DirectoryState, MoveReason};

/// How long a new replica may be stuck, or its node unusable, before the replica is placed elsewhere.
pub(super) const NEW_REPLICA_TIMEOUT: Duration = Duration::from_secs(30);

/// The number of resource shortages after which balancing avoids a node.
const MAX_SHORTAGES: u8 = 3;

/// How long balancing avoids a node after its last shortage, unless it restarts. Each attempt costs a state transfer.
const SHORTAGE_PAUSE: Duration = Duration::from_hours(24);

/// The conditions that the nodes have reported, with their start times.
#[derive(Debug, Default)]
pub(super) struct Observations {
    /// The time of the last reports. Durations are measured up to this time, since nothing later is known.
    at: Instant,
    nodes: BTreeMap<NodeId, NodeObservation>,
    /// The stuck replicas, each with the time at which it became stuck.
    stuck: BTreeMap<GroupId, BTreeMap<NodeId, Instant>>,
}

#[derive(Debug, Default)]
struct NodeObservation {
    /// The node's last reported zone.
    zone: Option<String>,
    /// The node's last reported `raft.commit_zones` setting.
    commit_zones: usize,
    is_drained: bool,
    down_since: Option<Instant>,
    /// The time since which the node has been down, drained or unfit.
    unusable_since: Option<Instant>,
    shortages: Shortages,
}

/// Counts how often a node lacked the resources for a replica. Without this, the node would look fit after each
/// cancelled move, and be chosen again.
#[derive(Debug, Default)]
struct Shortages {
    count: u8,
    last: Instant,
    is_ongoing: bool,
}

impl Shortages {
    fn note(&mut self, now: Instant, is_short: bool) {
        if is_short {
            self.count = self.count.saturating_add(u8::from(!self.is_ongoing));
            self.last = now;
        }
        self.is_ongoing = is_short;
    }
}

impl Observations {
    pub(super) fn note(
        &mut self,
        now: Instant,
        directory: &DirectoryState,
        reports: &BTreeMap<NodeId, NodeReport>,
    ) {
        self.at = now;
        let before = std::mem::take(&mut self.stuck);
        for (node, report) in reports {
            for group in &report.stuck {
                let since = before.get(group).and_then(|nodes| nodes.get(node));
                let replicas = self.stuck.entry(*group).or_default();
                replicas.insert(*node, since.copied().unwrap_or(now));
            }
        }
        let members = &directory.members.nodes;
        self.nodes.retain(|node, _| members.contains_key(node));
        for node in members.keys() {
            let (seen, report) = (self.nodes.entry(*node).or_default(), reports.get(node));
            let is_unusable = report.is_none_or(|report| report.is_drained || report.is_unfit);
            seen.down_since = report.is_none().then(|| seen.down_since.unwrap_or(now));
            seen.unusable_since = is_unusable.then(|| seen.unusable_since.unwrap_or(now));
            seen.is_drained = report.is_some_and(|report| report.is_drained);
            if let Some(report) = report {
                seen.zone.clone_from(&report.zone);
                seen.commit_zones = report.commit_zones;
                let waited = now.since(seen.unusable_since.unwrap_or(now));
                let lacks_space = report.is_unfit && !report.stuck.is_empty();
                seen.shortages
                    .note(now, lacks_space && waited >= NEW_REPLICA_TIMEOUT);
            } else {
                // Forget the shortages of a node that is down, because it may restart with more memory.
                seen.shortages = Shortages::default();
            }
        }
    }

    /// Returns the highest `raft.commit_zones` setting of any node.
    pub(super) fn commit_zones(&self) -> usize {
        let all = self.nodes.values().map(|observed| observed.commit_zones);
        all.max().unwrap_or(0)
    }

    /// Returns true if a node has recently and repeatedly lacked the resources for its replicas.
    pub(super) fn lacks_resources(&self, node: NodeId) -> bool {
        let shortages = self.nodes.get(&node).map(|observed| &observed.shortages);
        shortages.is_some_and(|shortages| {
            shortages.count >= MAX_SHORTAGES && self.at.since(shortages.last) < SHORTAGE_PAUSE
        })
    }

    /// Returns true if any replica of `group` is stuck.
    pub(super) fn has_stuck_replica(&self, group: GroupId) -> bool {
        self.stuck.contains_key(&group)
    }

    pub(super) fn stuck_replicas(&self, group: GroupId) -> impl Iterator<Item = NodeId> {
        self.stuck
            .get(&group)
            .into_iter()
            .flat_map(BTreeMap::keys)
            .copied()
    }

    pub(super) fn is_stuck(&self, group: GroupId, node: NodeId) -> bool {
        self.stuck_since(group, node).is_some()
    }

    /// Returns true if a replica has been stuck for so long that moves no longer wait for it.
    pub(super) fn is_stuck_too_long(&self, group: GroupId, node: NodeId) -> bool {
        self.stuck_since(group, node)
            .is_some_and(|start| self.at.since(start) >= NEW_REPLICA_TIMEOUT)
    }

    fn stuck_since(&self, group: GroupId, node: NodeId) -> Option<Instant> {
        self.stuck.get(&group)?.get(&node).copied()
    }

    pub(super) fn hosts(
        &self,
        directory: &DirectoryState,
        load: impl Fn(NodeId) -> u64,
    ) -> HostNodes {
        let replace_after = directory
            .placement
            .replace_after_seconds
            .map(Duration::from_secs);
        let has_lasted =
            |since: Option<Instant>, time| since.is_some_and(|start| self.at.since(start) >= time);
        let host = |node: NodeId| {
            let seen = self.nodes.get(&node);
            let evacuation = match seen {
                _ if !directory.members.runs_fsms(node) => Some(MoveReason::Leaving),
                Some(observation)
                    if replace_after
                        .is_some_and(|time| has_lasted(observation.down_since, time)) =>
                {
                    Some(MoveReason::Down)
                }
                Some(observation) if observation.is_drained => Some(MoveReason::Drained),
                _ => None,
            };
            HostNode {
                zone: seen.and_then(|observed| observed.zone.clone()),
                load: load(node),
                is_up: seen.is_some_and(|observed| observed.down_since.is_none()),
                accepts: evacuation.is_none()
                    && seen.is_some_and(|observed| observed.unusable_since.is_none()),
                is_unusable_too_long: seen.is_some_and(|observed| {
                    has_lasted(observed.unusable_since, NEW_REPLICA_TIMEOUT)
                }),
                evacuation,
            }
        };
        HostNodes(
            directory
                .members
                .nodes
                .keys()
                .map(|node| (*node, host(*node)))
                .collect(),
        )
    }
}

/// The status of one node as a host for replicas.
#[derive(Debug)]
pub(super) struct HostNode {
    zone: Option<String>,
    pub(super) load: u64,
    pub(super) is_up: bool,
    /// Whether the node currently accepts new replicas.
    pub(super) accepts: bool,
    /// Whether the node has been unusable for so long that moves no longer wait for it.
    pub(super) is_unusable_too_long: bool,
    /// The reason for moving the node's replicas away, if any.
    pub(super) evacuation: Option<MoveReason>,
}

/// The status of a dropped node. After a recovery, the directory may still list such a node as a group's member.
static GONE: HostNode = HostNode {
    zone: None,
    load: 0,
    is_up: false,
    accepts: false,
    is_unusable_too_long: true,
    evacuation: Some(MoveReason::Leaving),
};

/// The status of every node as a host for replicas.
#[derive(Debug)]
pub(super) struct HostNodes(BTreeMap<NodeId, HostNode>);

impl HostNodes {
    pub(super) fn get(&self, node: NodeId) -> &HostNode {
        self.0.get(&node).unwrap_or(&GONE)
    }

    /// Returns the nodes that currently accept new replicas.
    pub(super) fn accepting(&self) -> impl Iterator<Item = NodeId> + Clone {
        self.0
            .iter()
            .filter(|(_, host)| host.accepts)
            .map(|(node, _)| *node)
    }

    /// Returns the nodes outside `nodes` that could host a replica, now or after they recover.
    pub(super) fn others(&self, nodes: &[NodeId]) -> impl Iterator<Item = NodeId> {
        let staying = self
            .0
            .iter()
            .filter(|(_, host)| host.evacuation != Some(MoveReason::Leaving));
        staying
            .map(|(node, _)| *node)
            .filter(|node| !nodes.contains(node))
    }

    /// Returns true if every remaining node has a zone. False while an operator assigns zones one by one.
    pub(super) fn all_have_zones(&self) -> bool {
        self.others(&[]).all(|node| self.get(node).zone.is_some())
    }

    /// Returns a penalty for placing a replica on `node`: the number of `others` in the same zone. A node without a
    /// zone gets one extra point, because it never counts toward `raft.commit_zones`.
    pub(super) fn zone_peers(&self, node: NodeId, others: &[NodeId]) -> usize {
        let zone = &self.get(node).zone;
        let shares_zone = |other: &&NodeId| **other != node && self.get(**other).zone == *zone;
        others.iter().filter(shares_zone).count() + usize::from(zone.is_none())
    }

    /// Whether a node has a zone, and none of `others` shares it.
    pub(super) fn adds_zone(&self, node: NodeId, others: &[NodeId]) -> bool {
        self.zone_peers(node, others) == 0
    }

    /// Returns the number of distinct zones among `nodes`.
    pub(super) fn zones(&self, nodes: &[NodeId]) -> usize {
        BTreeSet::from_iter(
            nodes
                .iter()
                .filter_map(|node| self.get(*node).zone.as_ref()),
        )
        .len()
    }

    /// Returns the best additional node for a new fsm that already has `nodes`.
    pub(super) fn best_initial_node(
        &self,
        nodes: &[NodeId],
        capacities: &Capacities,
    ) -> Option<NodeId> {
        self.others(nodes).min_by_key(|node| {
            let host = self.get(*node);
            (
                !host.is_up,
                !host.accepts,
                self.zone_peers(*node, nodes),
                [Margin::Narrow, Margin::Wide]
                    .map(|margin| !capacities.fits(*node, Space::SMALL_REPLICA, margin)),
                host.load,
            )
        })
    }

    /// Returns the most dispensable of an fsm's `nodes`.
    ///
    /// Zones outrank replica health: if commits require several zones, a leader never makes a change that would leave
    /// the group with too few zones.
    pub(super) fn most_dispensable(
        &self,
        nodes: &[NodeId],
        is_stuck: impl Fn(NodeId) -> bool,
    ) -> Option<NodeId> {
        nodes.iter().copied().max_by_key(|node| {
            let host = self.get(*node);
            (
                !host.is_up,
                host.evacuation.is_some(),
                self.zone_peers(*node, nodes),
                is_stuck(*node),
                !host.accepts,
                host.load,
            )
        })
    }

    /// Moves a replica's load from one node to another.
    pub(super) fn move_load(&mut self, from: Option<NodeId>, to: Option<NodeId>, weight: u64) {
        if let Some(host) = from.and_then(|node| self.0.get_mut(&node)) {
            host.load = host.load.saturating_sub(weight);
        }
        if let Some(host) = to.and_then(|node| self.0.get_mut(&node)) {
            host.load += weight;
        }
    }
}
