//! The free disk and memory of the nodes, and how much of each a replica needs.

use std::collections::BTreeMap;
use std::time::Duration;

use coracle_proto::{GroupId, Instant, NodeId};
use serde::{Deserialize, Serialize};

use super::NodeReport;
use crate::directory::Fsm;

/// How long a shortage must last before replicas move. A merge or a snapshot may take space only for a moment.
const SHORTAGE_GRACE: Duration = Duration::from_secs(10);

/// How long a finished move may take to show in the reports of its source and destination nodes.
const REPORT_DELAY: Duration = Duration::from_secs(5);

/// Bytes of disk and of memory.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Space {
    pub disk: u64,
    pub memory: u64,
}

impl Space {
    /// The space that a replica is assumed to need unless a node reports more.
    pub const SMALL_REPLICA: Self = Self {
        disk: 2 << 20,
        memory: 2 << 20,
    };

    /// Returns true if `self` has at least as much disk and memory as `other`.
    pub fn covers(self, other: Self) -> bool {
        self.disk >= other.disk && self.memory >= other.memory
    }

    fn combine(self, other: Self, operation: impl Fn(u64, u64) -> u64) -> Self {
        Self {
            disk: operation(self.disk, other.disk),
            memory: operation(self.memory, other.memory),
        }
    }
}

/// The unused resources of a node.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Capacity {
    pub free: Space,
    /// What the node needs to keep free. With less disk than this, it refuses commands.
    pub reserve: Space,
}

impl Capacity {
    /// Whether the node refuses commands for lack of disk.
    pub fn is_full(self) -> bool {
        self.free.disk < self.reserve.disk
    }
}

/// The space that must remain free on a move's destination, in percent of that node's reserve. Requiring more than the
/// reserve keeps the node from filling up at once and moving the replica away again.
#[derive(Debug, Clone, Copy)]
pub(super) enum Margin {
    Narrow = 125,
    Wide = 200,
}

/// The capacities that the nodes last reported, and the recent moves that those reports may not reflect yet.
#[derive(Debug, Default)]
pub(super) struct Capacities {
    observed_at: Instant,
    nodes: BTreeMap<NodeId, Capacity>,
    needs: BTreeMap<GroupId, Space>,
    full_since: BTreeMap<NodeId, Instant>,
    starved_since: BTreeMap<(NodeId, GroupId), Instant>,
    /// When each replica was last seen on its way to a node.
    arrivals: BTreeMap<(NodeId, GroupId), Instant>,
    /// When each replica was last seen leaving a node.
    departures: BTreeMap<(NodeId, GroupId), Instant>,
}

impl Capacities {
    pub(super) fn observe(&mut self, now: Instant, reports: &BTreeMap<NodeId, NodeReport>) {
        let previous = std::mem::take(self);
        (self.observed_at, self.arrivals, self.departures) =
            (now, previous.arrivals, previous.departures);
        self.arrivals
            .retain(|_, seen| now.since(*seen) < REPORT_DELAY);
        self.departures
            .retain(|_, seen| now.since(*seen) < REPORT_DELAY);
        for (&node, report) in reports {
            if let Some(capacity) = report.capacity {
                self.nodes.insert(node, capacity);
                if capacity.is_full() {
                    self.full_since
                        .insert(node, *previous.full_since.get(&node).unwrap_or(&now));
                }
            }
            for &(group, need) in &report.needs {
                self.needs
                    .insert(group, self.need(group).combine(need, u64::max));
            }
            for &group in &report.starved {
                let since = previous.starved_since.get(&(node, group)).unwrap_or(&now);
                self.starved_since.insert((node, group), *since);
            }
        }
    }

    pub(super) fn record_move(&mut self, now: Instant, fsm: &Fsm) {
        let seen = |node| ((node, fsm.group), now);
        self.arrivals.extend(fsm.coming().into_iter().map(seen));
        self.departures.extend(fsm.going().into_iter().map(seen));
    }

    /// False for a node that is down, or whose release reports neither capacity nor progress.
    pub(super) fn is_known(&self, node: NodeId) -> bool {
        self.nodes.contains_key(&node)
    }

    /// Returns the space that the largest replica of `group` needs.
    pub(super) fn need(&self, group: GroupId) -> Space {
        self.needs
            .get(&group)
            .copied()
            .unwrap_or(Space::SMALL_REPLICA)
    }

    /// Returns true if `need` fits in addition to the incoming replicas, or if the node's capacity is unknown.
    pub(super) fn fits(&self, node: NodeId, need: Space, margin: Margin) -> bool {
        self.nodes.get(&node).is_none_or(|capacity| {
            let total = self
                .total(&self.arrivals, node)
                .combine(need, u64::saturating_add);
            let add_margin = |bytes: u64, reserve: u64| {
                bytes.saturating_add(reserve.saturating_mul(margin as u64) / 100)
            };
            capacity
                .free
                .covers(total.combine(capacity.reserve, add_margin))
        })
    }

    /// Whether a replica's node is out of disk, or the replica waits for disk or memory.
    pub(super) fn is_short(&self, node: NodeId, group: GroupId) -> bool {
        self.full_since.contains_key(&node) || self.starved_since.contains_key(&(node, group))
    }

    /// Returns true if `node` is out of disk, or any of its replicas waits for disk or memory.
    pub(super) fn has_shortage(&self, node: NodeId) -> bool {
        self.full_since.contains_key(&node) || groups_on(&self.starved_since, node).next().is_some()
    }

    /// Returns true if a replica has lacked space for `SHORTAGE_GRACE`, and the replicas that are already leaving its
    /// node are not expected to free enough.
    pub(super) fn needs_eviction(&self, node: NodeId, group: GroupId) -> bool {
        let exceeds_grace = |since: &Instant| self.observed_at.since(*since) >= SHORTAGE_GRACE;
        let freed = self.total(&self.departures, node);
        let stays_full = |capacity: &Capacity| {
            capacity.free.disk.saturating_add(freed.disk) < capacity.reserve.disk
        };
        let is_full = self.full_since.get(&node).is_some_and(exceeds_grace)
            && self.nodes.get(&node).is_some_and(stays_full);
        is_full
            || (freed == Space::default()
                && self
                    .starved_since
                    .get(&(node, group))
                    .is_some_and(exceeds_grace))
    }

    /// Returns the total space needed by those of `replicas` that are on `node`.
    fn total(&self, replicas: &BTreeMap<(NodeId, GroupId), Instant>, node: NodeId) -> Space {
        groups_on(replicas, node).fold(Space::default(), |sum, group| {
            sum.combine(self.need(group), u64::saturating_add)
        })
    }
}

fn groups_on(
    replicas: &BTreeMap<(NodeId, GroupId), Instant>,
    node: NodeId,
) -> impl Iterator<Item = GroupId> {
    replicas
        .range((node, GroupId(0))..=(node, GroupId(u64::MAX)))
        .map(|((_, group), _)| *group)
}
