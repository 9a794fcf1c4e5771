//! Drops retiring fsms whose majority is permanently lost.
//!
//! Their logs can never record the retirement, so they would keep their names and block the removal of their lost
//! nodes.
//!
//! To *retire* an fsm is to record its removal in its own log, before its replicas are deleted.

use std::time::Duration;

use coracle_proto::Instant;

use super::condition_timer::ConditionTimer;
use super::{Peer, ReconcileAction, View, command};
use crate::directory::DirectoryCommand;

/// How long a leaving node must be unreachable before it counts as lost.
const LOST_AFTER: Duration = Duration::from_secs(30);

#[derive(Debug, Default)]
pub(super) struct Orphans {
    /// The leaving nodes that do not answer.
    silent: ConditionTimer,
}

impl Orphans {
    /// Returns the commands with which the leader of group 0 drops such fsms.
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
}
