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

/// Like [`next_member_change`], for an fsm with a number of replicas.
pub(super) fn next(view: &View, status: &GroupStatus, wanted: &Wanted) -> Option<ReconcileAction> {
    let action = hand_over(status, wanted).or_else(|| next_member_change(status, wanted))?;
    let ReconcileAction::Begin(ReconcileTask::ChangeMembers { change, .. }) = &action else {
        return Some(action);
    };
    let is_safe = is_reported(view, status.group, &status.raft)
        && keeps_copies(view, &status.raft, wanted, &change.changes);
    // An empty change only leaves a joint configuration, which is never reported.
    (is_safe || change.changes.is_empty()).then_some(action)
}

/// Whether this node's directory has the group's present members. An older one may want fewer, from before the group
/// grew.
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

/// Returns true if `changes` promote only up-to-date replicas, and remove no vote before its successor has one.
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
    let current = |voters: &BTreeSet<NodeId>| {
        voters
            .iter()
            .filter(|voter| is_current(view, raft, **voter))
            .count()
    };
    let has_successors = after.is_superset(&wanted.voters);
    let has_enough = current(&after) >= current(&before).min(wanted.voters.len());
    after
        .difference(&before)
        .all(|voter| is_current(view, raft, *voter))
        && (after.is_superset(&before) || has_successors && has_enough)
}

fn is_current(view: &View, raft: &Status, node: NodeId) -> bool {
    // In a short log, a replica that still waits for its snapshot is not many entries behind.
    let mut peers = raft.peers.iter();
    let has_state =
        peers.any(|peer| peer.id.node == node && peer.matched >= raft.configuration.index);
    // A quiescent group does not detect unreachable peers itself.
    let is_there = view.peers.get(&node) == Some(&Peer::Connected);
    node == raft.id.node || has_state && is_there && has_caught_up(raft, node)
}
