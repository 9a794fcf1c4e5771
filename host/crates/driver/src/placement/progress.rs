//! Tracks which moves advance, and which destinations have failed.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use coracle_proto::{GroupId, Instant, NodeId};

use super::NodeReport;
use crate::directory::Fsm;

/// How long an fsm avoids a node on which its replica has failed, unless the node restarts.
const RETRY_PAUSE: Duration = Duration::from_secs(300);

/// The bytes that even a slow node writes or verifies per second.
const SLOW_DISK_RATE: u64 = 16 << 20;

/// The time that a node may take to write or verify a state of this size, during which it reports no progress.
pub fn disk_time(bytes: u64) -> Duration {
    Duration::from_secs(bytes / SLOW_DISK_RATE)
}

#[derive(Debug, Default)]
pub(super) struct Progress {
    observed_at: Instant,
    pending: BTreeMap<GroupId, MoveProgress>,
    failures: BTreeMap<(GroupId, NodeId), Instant>,
}

/// A move that is under way, or that is needed and cannot begin.
#[derive(Debug, Default)]
struct MoveProgress {
    voters: BTreeSet<NodeId>,
    /// The last value of [`NodeReport::progress`] from each node.
    counters: BTreeMap<NodeId, u64>,
    advanced_at: Instant,
    /// When the move got its current destination.
    attempt_started_at: Instant,
}

impl Progress {
    /// Records the nodes' reports, and stops tracking the moves of all fsms except `fsms`.
    pub(super) fn observe<'a>(
        &mut self,
        now: Instant,
        fsms: impl Iterator<Item = &'a Fsm>,
        reports: &BTreeMap<NodeId, NodeReport>,
    ) {
        self.observed_at = now;
        self.failures
            .retain(|(_, node), at| now.since(*at) < RETRY_PAUSE && reports.contains_key(node));
        let mut previous = std::mem::take(&mut self.pending);
        for fsm in fsms {
            let (mut pending, voters) = (
                previous.remove(&fsm.group).unwrap_or_default(),
                fsm.present().voters,
            );
            if pending.voters != voters {
                (pending.voters, pending.advanced_at) = (voters, now);
            }
            self.pending.insert(fsm.group, pending);
        }
        for (node, report) in reports {
            for (group, counter) in &report.progress {
                if let Some(pending) = self.pending.get_mut(group)
                    && pending
                        .counters
                        .insert(*node, *counter)
                        .is_some_and(|last| last < *counter)
                {
                    pending.advanced_at = now;
                }
            }
        }
    }

    /// Restarts the timeout of a move's destination. This does not count as progress.
    pub(super) fn restart_attempt(&mut self, now: Instant, group: GroupId) {
        if let Some(pending) = self.pending.get_mut(&group) {
            pending.attempt_started_at = now;
        }
    }

    pub(super) fn record_failure(&mut self, now: Instant, group: GroupId, node: NodeId) {
        self.failures.insert((group, node), now);
    }

    pub(super) fn has_failed(&self, group: GroupId, node: NodeId) -> bool {
        self.failures.contains_key(&(group, node))
    }

    pub(super) fn has_failures(&self, group: GroupId) -> bool {
        self.failures
            .range((group, NodeId(0))..=(group, NodeId(u64::MAX)))
            .next()
            .is_some()
    }

    /// Returns the time since a move last made progress. Changing its destination does not reset this time.
    pub(super) fn idle_time(&self, group: GroupId) -> Duration {
        self.pending.get(&group).map_or(Duration::ZERO, |pending| {
            self.observed_at.since(pending.advanced_at)
        })
    }

    /// Returns the time since a move last made progress or got its current destination, whichever is later.
    pub(super) fn attempt_idle_time(&self, group: GroupId) -> Duration {
        let idle = |pending: &MoveProgress| {
            self.observed_at
                .since(pending.advanced_at.max(pending.attempt_started_at))
        };
        self.pending.get(&group).map_or(Duration::ZERO, idle)
    }
}
