//! Chooses nodes for the fsms that are configured with a replica count rather than a node list, and decides when to
//! move a replica (docs/operators/placement.md).
//!
//! The *directory* is the cluster's replicated metadata, kept by Raft group 0, whose leader polls a [`Placer`]. The
//! placer only changes an fsm's desired nodes in the directory. The fsm's own leader then changes the membership safely
//! (see [`crate::steward`]), so a late or wrong decision costs only an unnecessary state transfer.

mod capacity;
mod hosts;
mod load_tracker;
mod progress;
mod round;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use coracle_proto::{GroupId, Instant, NodeId};
use serde::{Deserialize, Serialize};

use self::capacity::Capacities;
pub use self::capacity::{Capacity, Space};
use self::hosts::{HostNodes, Observations};
use self::load_tracker::LoadTracker;
use self::progress::Progress;
pub use self::progress::disk_time;
pub use self::round::obstacles::{Obstacle, PendingMove};
use self::round::{Decisions, Round};
use crate::directory::{DirectoryCommand, DirectoryState};

/// The amount of memory that counts as the load of one additional replica.
pub const LOAD_BYTES: u64 = 8 << 20;

/// How long a new fsm counts towards its nodes' load before it appears in the directory.
const RESERVATION_TIME: Duration = Duration::from_secs(10);

/// A node's report of its load and health.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeReport {
    pub zone: Option<String>,
    /// The number of zones that must store an entry before this node, as leader, commits it. Earlier releases omit this
    /// field.
    pub commit_zones: usize,
    /// Whether an operator has drained the node.
    pub is_drained: bool,
    /// Whether the node is shutting down, or lacks the resources for another replica.
    pub is_unfit: bool,
    /// Each replica's size in bytes: its memory plus an eighth of its on-disk rows, since disk is more plentiful.
    /// Sizes below [`LOAD_BYTES`] may be omitted.
    pub sizes: Vec<(GroupId, u64)>,
    /// The node's stalled replicas.
    pub stuck: BTreeSet<GroupId>,
    /// The node's capacity. Earlier releases omit this and the following fields, and cannot copy rollback data.
    pub capacity: Option<Capacity>,
    /// The disk and memory that each replica needs. Replicas within [`Space::SMALL_REPLICA`] may be omitted.
    pub needs: Vec<(GroupId, Space)>,
    /// The replicas that wait for disk or memory.
    pub starved: BTreeSet<GroupId>,
    /// For each fsm that moves, a counter that rises while this node receives or applies its state.
    pub progress: Vec<(GroupId, u64)>,
}

/// Makes placement decisions during one term of group 0's leader. See the [module](self).
#[derive(Debug, Default)]
pub struct Placer {
    load_tracker: LoadTracker,
    observations: Observations,
    capacities: Capacities,
    progress: Progress,
    /// The pending moves at the last observation.
    pending: Vec<PendingMove>,
    /// The nodes that were chosen for fsms which the directory does not have yet, and when.
    reserved: BTreeMap<String, (Instant, Vec<NodeId>)>,
}

impl Placer {
    /// Records the nodes' reports. A node without a report counts as unreachable.
    pub fn observe(
        &mut self,
        now: Instant,
        directory: &DirectoryState,
        reports: &BTreeMap<NodeId, NodeReport>,
    ) {
        self.observations.note(now, directory, reports);
        self.load_tracker.set_sizes(
            reports
                .values()
                .flat_map(|report| report.sizes.iter().copied()),
        );
        self.capacities.observe(now, reports);
        let hosts = self.hosts(now, directory);
        self.pending = Round::new(now, directory, self, hosts).pending();
        let tracked = self.pending.iter().filter(|pending| {
            // A failed move is briefly queued before its retry. Keep tracking it, so that its idle time is not reset.
            let is_retry =
                pending.obstacle == Obstacle::Queued && self.progress.has_failures(pending.group);
            is_retry || self.can_stall(pending)
        });
        let groups = BTreeSet::from_iter(tracked.map(|pending| pending.group));
        let fsms = groups
            .into_iter()
            .filter_map(|group| Some(directory.fsm_of(group)?.1));
        self.progress.observe(now, fsms, reports);
        for pending in self
            .pending
            .iter()
            .filter(|pending| pending.obstacle == Obstacle::NoMajority)
        {
            // Restart the move's timeout: it is delayed by the fsm's lack of a majority, not by its destination node.
            self.progress.restart_attempt(now, pending.group);
        }
    }

    /// The moves that were under way or needed at the last observation.
    pub fn pending(&self) -> &[PendingMove] {
        &self.pending
    }

    /// The moves that have made no progress, or found no space, for `grace` plus the [`disk_time`] of their state.
    pub fn stalled(&self, grace: Duration) -> BTreeMap<GroupId, Obstacle> {
        let is_late = |group| {
            self.progress.idle_time(group) >= grace + disk_time(self.capacities.need(group).disk)
        };
        let stalled = self
            .pending
            .iter()
            .filter(|pending| self.can_stall(pending) && is_late(pending.group));
        stalled
            .map(|pending| (pending.group, pending.obstacle))
            .collect()
    }

    /// Returns true if a lack of progress in this move should be reported. A replica may also stay where it is by
    /// design, such as on a drained node in a cluster without spare nodes.
    fn can_stall(&self, pending: &PendingMove) -> bool {
        self.load_tracker.moving().contains_key(&pending.group)
            || matches!(pending.obstacle, Obstacle::NoSpace | Obstacle::Failed)
    }

    /// Chooses `count` nodes for each new fsm, in ascending order. Returns fewer if the cluster is too small.
    pub fn choose(
        &mut self,
        now: Instant,
        directory: &DirectoryState,
        names: &[String],
        count: u8,
    ) -> Vec<Vec<NodeId>> {
        let mut hosts = self.hosts(now, directory);
        let choose = |name: &String| {
            let mut nodes = Vec::new();
            while nodes.len() < count.into()
                && let Some(node) = hosts.best_initial_node(&nodes, &self.capacities)
            {
                hosts.move_load(None, Some(node), 1);
                nodes.push(node);
            }
            nodes.sort_unstable();
            self.reserved.insert(name.clone(), (now, nodes.clone()));
            nodes
        };
        names.iter().map(choose).collect()
    }

    /// Plans one round of moves, and returns the directory commands that start them.
    ///
    /// Call this again after the directory has applied the commands, and after each [`observe`](Self::observe).
    pub fn turn(&mut self, now: Instant, directory: &DirectoryState) -> Vec<DirectoryCommand> {
        let hosts = self.hosts(now, directory);
        let Decisions {
            commands,
            moved,
            failures,
        } = Round::new(now, directory, self, hosts).decide();
        for group in moved {
            self.progress.restart_attempt(now, group);
        }
        for (group, node) in failures {
            self.progress.record_failure(now, group, node);
        }
        commands
    }

    /// Updates the tracked loads from `directory`, and returns each node's status, including its reserved load.
    fn hosts(&mut self, now: Instant, directory: &DirectoryState) -> HostNodes {
        self.load_tracker.follow(now, directory);
        for (_, fsm) in self
            .load_tracker
            .moving()
            .keys()
            .filter_map(|group| directory.fsm_of(*group))
        {
            self.capacities.record_move(now, fsm);
        }
        self.reserved.retain(|name, (since, _)| {
            now.since(*since) < RESERVATION_TIME && !directory.fsms.contains_key(name)
        });
        let mut hosts = self
            .observations
            .hosts(directory, |node| self.load_tracker.load(node));
        for node in self.reserved.values().flat_map(|(_, nodes)| nodes) {
            hosts.move_load(None, Some(*node), 1);
        }
        hosts
    }
}
