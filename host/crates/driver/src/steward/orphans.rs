//! Drops retiring fsms whose majority is permanently lost, or waits for a corrupt snapshot.
//!
//! Their logs can never record the retirement, so they would keep their names and block the removal of their lost
//! nodes.
//!
//! To *retire* an fsm is to record its removal in its own log, before its replicas are deleted.

use std::time::Duration;

use coracle_proto::{GroupId, Instant};

use super::condition_timer::ConditionTimer;
use super::{Peer, ReconcileAction, View, command};
use crate::SnapshotCondition;
use crate::directory::DirectoryCommand;

/// How long a leaving node must be unreachable before it counts as lost.
const LOST_AFTER: Duration = Duration::from_secs(30);

/// How long a corrupt snapshot may block a retirement. By then, every node either knows of the removal or has stopped
/// serving clients, so the group cannot acknowledge another command even if it is repaired.
const BLOCKED_AFTER: Duration = Duration::from_secs(40);

#[derive(Debug, Default)]
pub(super) struct Orphans {
    /// The leaving nodes that do not answer.
    silent: ConditionTimer,
    /// The retiring groups whose snapshot is corrupt on this node.
    damaged: ConditionTimer<GroupId>,
}

impl Orphans {
    /// Returns the commands with which the leader of group 0 drops the fsms that have lost their majority.
    pub(super) fn turn(&mut self, now: Instant, view: &View) -> Vec<ReconcileAction> {
        let leaving = view
            .directory
            .1
            .members
            .nodes
            .iter()
            .filter(|(_, member)| member.leaving);
        let silent = leaving
            .map(|(node, _)| *node)
            .filter(|node| view.peers.get(node) == Some(&Peer::Away));
        let lost = self.silent.update(now, silent, LOST_AFTER);
        let retiring = view.fsms().into_iter().filter(|fsm| fsm.retiring);
        let orphans = retiring.filter(|fsm| {
            view.directory
                .1
                .has_lost_majority(fsm, |node| lost.contains(&node))
        });
        orphans
            .map(|fsm| command(DirectoryCommand::DropFsm { group: fsm.group }))
            .collect()
    }

    /// Returns the commands that drop the fsms whose leader is on this node and cannot commit the retirement.
    pub(super) fn drop_blocked(&mut self, now: Instant, view: &View) -> Vec<ReconcileAction> {
        let condition = |group: &GroupId| Some(view.groups.get(group)?.snapshot_condition);
        let retiring = view.fsms().into_iter().filter(|fsm| fsm.retiring);
        let damaged = retiring.map(|fsm| fsm.group).filter(|group| {
            condition(group).is_some_and(|condition| condition != SnapshotCondition::Intact)
        });
        let unseen = Vec::from_iter(self.damaged.ids().filter(|group| !view.shows(*group)));
        let overdue = self
            .damaged
            .update(now, damaged.chain(unseen), BLOCKED_AFTER);
        overdue
            .into_iter()
            .filter(|group| condition(group) == Some(SnapshotCondition::BlocksCommits))
            .map(|group| command(DirectoryCommand::DropFsm { group }))
            .collect()
    }
}
