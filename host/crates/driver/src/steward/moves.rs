//! Plans the membership changes of automatic replica moves.
//!
//! An operator who removes a voter accepts the loss of a copy. An automatic move has no such approval, so it waits
//! while it would leave the group with fewer up-to-date copies.

use std::collections::BTreeSet;

use coracle_proto::{Change, GroupId, NodeId, Role, Status};

use super::members::next_member_change;
use super::plan::has_caught_up;
use super::{Peer, ReconcileAction, ReconcileTask, View};
use crate::GroupStatus;
use crate::directory::{GroupMembers, Wanted};

/// Like [`next_member_change`], for an fsm whose nodes the cluster chooses from a configured replica count.
pub(super) fn next(view: &View, status: &GroupStatus, wanted: &Wanted) -> Option<ReconcileAction> {
    let action = hand_over(status, wanted).or_else(|| next_member_change(status, wanted))?;
    let ReconcileAction::Begin(ReconcileTask::ChangeMembers { change, .. }) = &action else {
        return Some(action);
    };
    let is_safe = is_reported(view, status.group, &status.raft)
        && keeps_copies(view, &status.raft, wanted, &change.changes);
    // Always allow an empty change, which exits a joint configuration. Joint configurations are never reported to the
    // cluster directory, so waiting for `is_reported` would block forever.
    (is_safe || change.changes.is_empty()).then_some(action)
}

/// Returns true if this node's copy of the cluster directory lists the group's current members. A stale copy may date
/// from before the group grew, and acting on it would remove replicas that are still wanted.
fn is_reported(view: &View, group: GroupId, raft: &Status) -> bool {
    let members = view
        .directory
        .1
        .fsm_of(group)
        .and_then(|(_, fsm)| fsm.members.as_ref());
    let known = members.map_or(0, |members| members.index);
    known >= raft.configuration.index
}

/// Returns the moving groups that this node leads. They are polled, because no event reports that a learner has caught
/// up.
pub(super) fn moving_groups(view: &View) -> Vec<GroupId> {
    let led = view
        .groups
        .values()
        .filter(|status| status.raft.role == Role::Leader);
    let moves = |group: &GroupId| {
        view.directory
            .1
            .fsm_of(*group)
            .is_some_and(|entry| entry.1.is_moving())
    };
    led.map(|status| status.group).filter(moves).collect()
}

/// Transfers leadership from a departing leader to a remaining voter, so that one change can swap in the successor.
fn hand_over(status: &GroupStatus, wanted: &Wanted) -> Option<ReconcileAction> {
    if wanted.voters.contains(&status.raft.id.node) {
        return None;
    }
    let mut staying = GroupMembers::of(&status.raft.configuration).nodes();
    staying.voters.retain(|voter| wanted.voters.contains(voter));
    next_member_change(status, &staying).filter(|action| {
        matches!(
            action,
            ReconcileAction::Begin(ReconcileTask::HandOver { .. })
        )
    })
}

/// Returns true if `changes` promote only up-to-date replicas, and remove a voter only once its replacement votes.
fn keeps_copies(view: &View, raft: &Status, wanted: &Wanted, changes: &[Change]) -> bool {
    // A witness must be removed before its node can get a full replica, so it cannot wait for that successor.
    let present = GroupMembers::of(&raft.configuration).nodes();
    let before = &present.voters | &(&present.witnesses - &wanted.voters);
    let mut after = before.clone();
    for change in changes {
        match change {
            Change::Voter(node) | Change::Witness(node) => after.insert(*node),
            Change::Learner(node) | Change::Remove(node) => after.remove(node),
        };
    }
    let count_up_to_date = |voters: &BTreeSet<NodeId>| {
        voters
            .iter()
            .filter(|voter| is_up_to_date(view, raft, **voter))
            .count()
    };
    let has_successors = after.is_superset(&wanted.voters);
    let has_enough = count_up_to_date(&after) >= count_up_to_date(&before).min(wanted.voters.len());
    after
        .difference(&before)
        .all(|voter| is_up_to_date(view, raft, *voter))
        && (after.is_superset(&before) || has_successors && has_enough)
}

fn is_up_to_date(view: &View, raft: &Status, node: NodeId) -> bool {
    // Require the replica to have the latest configuration entry. Lag alone is a poor test: in a short log, even a
    // replica that still waits for its snapshot is only a few entries behind.
    let mut peers = raft.peers.iter();
    let has_state =
        peers.any(|peer| peer.id.node == node && peer.matched >= raft.configuration.index);
    // Check the connection, because an idle (quiescent) group sends no heartbeats and does not notice a lost peer.
    let is_connected = view.peers.get(&node) == Some(&Peer::Connected);
    node == raft.id.node || has_state && is_connected && has_caught_up(raft, node)
}
