//! The decisions that depend on free disk and memory: where a replica fits, and which replica leaves a full node.

use std::cmp::Reverse;

use coracle_proto::{GroupId, NodeId};

use super::{Move, Round, STALL_TIMEOUT};
use crate::directory::MoveReason;
use crate::features::Feature;
use crate::placement::capacity::{Margin, Space};
use crate::placement::disk_time;
use crate::placement::hosts::NEW_REPLICA_TIMEOUT;

impl Round<'_> {
    /// Whether a node has space for a replica of `group`, or for a small replica if no group is given.
    pub(super) fn fits(&self, group: Option<GroupId>, node: NodeId, reason: MoveReason) -> bool {
        let mut need = group.map_or(Space::SMALL_REPLICA, |group| self.capacities.need(group));
        let kept = group.and_then(|group| self.directory.histories.get(group)?.kept);
        let can_wait = !reason.is_urgent() && reason != MoveReason::Full;
        if let Some(kept) = kept.filter(|kept| can_wait && kept.released.is_none()) {
            // Rollback data moves too. Its old state shares no files with the current state, so allow for both.
            need.disk = need.disk.saturating_mul(2).saturating_add(kept.bytes);
        }
        let margin = match reason {
            MoveReason::Balance => Margin::Wide,
            _ => Margin::Narrow,
        };
        self.capacities.fits(node, need, margin)
    }

    /// Whether a replica may move to a node. Only an urgent move retries a node that has just failed.
    pub(super) fn admits(&self, group: Option<GroupId>, node: NodeId, reason: MoveReason) -> bool {
        self.fits(group, node, reason) && (reason.is_urgent() || !self.has_failed(group, node))
    }

    pub(super) fn has_failed(&self, group: Option<GroupId>, node: NodeId) -> bool {
        group.is_some_and(|group| self.progress.has_failed(group, node))
    }

    /// Whether a new replica has received nothing for so long that another node should be tried.
    pub(super) fn has_timed_out(&self, group: GroupId, node: NodeId) -> bool {
        let timeout = match self.capacities.fits(node, Space::default(), Margin::Narrow) {
            true => STALL_TIMEOUT,
            false => NEW_REPLICA_TIMEOUT,
        };
        self.capacities.is_known(node)
            && self.progress.attempt_idle_time(group)
                >= timeout + disk_time(self.capacities.need(group).disk)
    }

    /// Moves the largest replica that fits elsewhere off each node that is out of space.
    pub(super) fn relieve_full_nodes(&mut self) {
        // Record the reason as `Balance` until all nodes support `Full`.
        let reason = match self.directory.uses(Feature::Progress) {
            true => MoveReason::Full,
            false => MoveReason::Balance,
        };
        for &from in self.directory.members.nodes.keys() {
            if !self.capacities.has_shortage(from) || self.busy.contains(&from) {
                continue;
            }
            let mut groups = self.movable_from(from);
            groups.retain(|group| {
                self.capacities.needs_eviction(from, *group)
                    && self.may_move(*group, MoveReason::Full)
            });
            groups.sort_by_key(|group| Reverse(self.capacities.need(*group).disk));
            let found = groups.into_iter().find_map(|group| {
                let nodes = &self.fsm(group).1.nodes;
                Some((
                    group,
                    self.relieve(Some(group), nodes, from, Some(MoveReason::Full))?,
                ))
            });
            if let Some((group, step)) = found {
                self.failures.push((group, from));
                self.begin(group, Move { reason, ..step });
            }
        }
    }

    /// Returns the groups whose replica on `node` is a candidate for a move.
    fn movable_from(&self, node: NodeId) -> Vec<GroupId> {
        let classes = self.load_tracker.settled().iter();
        let classes =
            classes.filter(|(class, _)| class.nodes.contains(&node) && self.is_healthy(class));
        // Include fsms whose move was cancelled. They count as moving until their leader removes the new learner, which
        // it cannot do while it waits for space.
        let cancelled = self.load_tracker.moving().keys().copied().filter(|group| {
            let (fsm, set) = self.fsm(*group);
            set.nodes.contains(&node) && fsm.voters() == set.nodes && self.are_up(&set.nodes)
        });
        classes
            .flat_map(|(_, groups)| groups)
            .map(|(_, group)| *group)
            .chain(cancelled)
            .collect()
    }
}
