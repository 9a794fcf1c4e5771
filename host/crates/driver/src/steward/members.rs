//! Reconciles the members of the groups that this node leads, and reports them to the directory.
//!
//! An engine *epoch* is a numbered, immutable set of rules for running plugins, under which old logs replay
//! identically. The *directory* is the cluster's replicated metadata, kept by Raft group 0.

use coracle_proto::{Change, Configuration, ConfigurationChange, GroupId, NodeId, Role};

use crate::GroupStatus;
use crate::directory::{DirectoryCommand, Fsm, GroupMembers, Wanted};
use crate::fsm::WorkerState;

use super::plan::{Step, next_step};
use super::{Peer, ReconcileAction, ReconcileTask, View, command, moves};

/// The number of full voters that can repair each other, so that a removal needs no prior verification.
const SAFE_REPLICA_COUNT: usize = 3;

/// Returns the actions for the fsms that this node leads. Of competing actions for a group, only the first runs.
pub(super) fn reconcile_led_fsms(view: &View) -> Vec<ReconcileAction> {
    let mut actions = Vec::new();
    let epoch = common_epoch(view);
    for fsm in view.fsms() {
        let status = view.groups.get(&fsm.group);
        let Some(status) = status.filter(|status| status.raft.role == Role::Leader) else {
            continue;
        };
        // Leave the members alone during a recovery, which discards all entries that follow its own.
        if !fsm.retiring && view.directory.1.recovery_of(fsm.group).is_some() {
            continue;
        }
        if fsm.retiring {
            actions.push(retire(view, fsm.group));
        } else if view
            .workers
            .get(&fsm.group)
            .is_none_or(|worker| worker.quarantine().is_none())
        {
            // A quarantined leader cannot send a new member a snapshot, and might remove the only correct replica.
            let report = report_members(status, fsm);
            // The directory drops a leaving node unless it lists the node as a member of some group. A learner is
            // therefore promoted only after it is reported: a voter that has left the cluster could cost the group its
            // majority permanently.
            let wanted = view.directory.1.wanted(fsm);
            let next = |wanted: &Wanted| match fsm.replica_set() {
                Some(_) => moves::next(view, status, wanted),
                None => next_member_change(status, wanted),
            };
            let change = if has_intact_state(view, status) {
                next(&wanted)
            } else {
                // This leader's state may be damaged, so a new replica may be the only working one. Promote new
                // replicas before removing any, so that one of them can take over and finish the change.
                let addition =
                    with_departing_replicas(status, &wanted).and_then(|members| next(&members));
                addition.or_else(|| {
                    next(&wanted).filter(|action| !may_delete_last_copy(view, status, action))
                })
            };
            actions.extend(change.filter(|change| report.is_none() || !promotes(change)));
            actions.extend(report);
            actions.extend(report_plugin(view, fsm));
            actions.extend(advance_epoch(view, fsm.group, epoch));
        }
    }
    actions
}

/// Returns the next step towards the `wanted` members, if this node leads the group.
pub(super) fn next_member_change(status: &GroupStatus, wanted: &Wanted) -> Option<ReconcileAction> {
    let group = status.group;
    if status.raft.role != Role::Leader || status.raft.commit == 0 {
        return None;
    }
    match next_step(&status.raft, wanted) {
        // Delay removals until this replica has applied the configuration. If it is new, only the other replicas may
        // have the state and the plugin.
        Step::Change(change) if removes(&change) && !has_applied_configuration(status) => None,
        Step::Change(change) => Some(ReconcileAction::Begin(ReconcileTask::ChangeMembers {
            group,
            change,
        })),
        Step::HandOver(to) => Some(ReconcileAction::Begin(ReconcileTask::HandOver {
            group,
            to,
        })),
        Step::Done | Step::Wait => None,
    }
}

fn promotes(action: &ReconcileAction) -> bool {
    let ReconcileAction::Begin(ReconcileTask::ChangeMembers { change, .. }) = action else {
        return false;
    };
    let mut changes = change.changes.iter();
    changes.any(|change| matches!(change, Change::Voter(_)))
}

fn removes(change: &ConfigurationChange) -> bool {
    let mut changes = change.changes.iter();
    changes.any(|change| matches!(change, Change::Remove(_)))
}

/// Returns true if this node's replica is known to have the state. A leader never removes itself, so an intact copy
/// then survives any removal that it proposes.
fn has_intact_state(view: &View, status: &GroupStatus) -> bool {
    let worker = view.workers.get(&status.group);
    worker.is_some_and(|worker| match worker.state {
        WorkerState::Running | WorkerState::Failed { .. } | WorkerState::Retired => true,
        // An fsm that awaits a restore has no state to lose. Any other starting fsm has not yet verified its files.
        WorkerState::Starting => worker.spec.is_none() && worker.applied >= status.raft.commit,
        _ => false,
    })
}

/// Returns the wanted members plus the departing full replicas, or `None` if all wanted voters already vote.
fn with_departing_replicas(status: &GroupStatus, wanted: &Wanted) -> Option<Wanted> {
    let present = GroupMembers::of(&status.raft.configuration).nodes();
    let voters = &wanted.voters | &present.voters;
    (voters != present.voters).then(|| Wanted {
        learners: &(&wanted.learners | &present.learners) - &voters,
        witnesses: wanted.witnesses.clone(),
        voters,
    })
}

/// Returns true if an action removes a replica that may be the only intact one.
///
/// A witness has no state, and an operator who removes an unreachable node has given up that node's state.
fn may_delete_last_copy(view: &View, status: &GroupStatus, action: &ReconcileAction) -> bool {
    let ReconcileAction::Begin(ReconcileTask::ChangeMembers { change, .. }) = action else {
        return false;
    };
    let witnesses = &status.raft.configuration.witnesses;
    let has_state = |node: NodeId| {
        let is_connected = view.peers.get(&node) == Some(&Peer::Connected);
        witnesses.iter().all(|witness| witness.node != node)
            && (is_connected || view.directory.1.members.runs_fsms(node))
    };
    let mut changes = change.changes.iter();
    changes.any(|change| matches!(change, Change::Remove(node) if has_state(*node)))
}

/// Returns true if `changes` delete a copy of the state and leave so few voters that the leader must first verify its
/// own copy.
///
/// `is_given_up` identifies nodes that are being removed while down. Their copies are unusable anyway, and do not
/// count.
pub fn leaves_few_copies(
    configuration: &Configuration,
    changes: &[Change],
    is_given_up: impl Fn(NodeId) -> bool,
) -> bool {
    let mut members = GroupMembers::of(configuration).nodes();
    let mut deletes_copy = false;
    for change in changes {
        match *change {
            Change::Voter(node) => members.voters.insert(node),
            Change::Learner(node) | Change::Witness(node) => members.voters.remove(&node),
            Change::Remove(node) => {
                deletes_copy |= !members.witnesses.contains(&node) && !is_given_up(node);
                members.voters.remove(&node)
            }
        };
    }
    deletes_copy && members.voters.len() < SAFE_REPLICA_COUNT
}

fn has_applied_configuration(status: &GroupStatus) -> bool {
    status.applied >= status.raft.configuration.index
}

/// Returns the next step of a removal: first retire the fsm in its own log, then drop it from the directory.
fn retire(view: &View, group: GroupId) -> ReconcileAction {
    let worker = view.workers.get(&group);
    match worker.is_some_and(|worker| worker.state == WorkerState::Retired) {
        true => command(DirectoryCommand::DropFsm { group }),
        false => ReconcileAction::Begin(ReconcileTask::Retire(group)),
    }
}

/// Returns the command that updates the directory's copy of the members, which listings and node removals use. The
/// directory already knows the initial members.
fn report_members(status: &GroupStatus, fsm: &Fsm) -> Option<ReconcileAction> {
    let raft = &status.raft;
    let configuration = &raft.configuration;
    let known = fsm.members.as_ref().map_or(0, |members| members.index);
    let settled = raft.configuration_committed && configuration.outgoing.is_empty();
    if !settled || raft.commit == 0 || known >= configuration.index {
        return None;
    }
    Some(command(DirectoryCommand::ReportMembers {
        group: fsm.group,
        members: GroupMembers::of(configuration),
    }))
}

/// Returns the command that updates the directory if the group's log has changed the plugin.
fn report_plugin(view: &View, fsm: &Fsm) -> Option<ReconcileAction> {
    let spec = view.workers.get(&fsm.group)?.spec.as_ref()?;
    let report = DirectoryCommand::SetFsmPlugin {
        group: fsm.group,
        plugin: spec.plugin,
    };
    (spec.plugin != fsm.plugin).then_some(command(report))
}

/// Returns the newest engine epoch that all nodes support, or 0 until all have reported. A node without an epoch could
/// not apply the entries after the switch.
pub(super) fn common_epoch(view: &View) -> u32 {
    common_epoch_with(view, 0)
}

/// Returns the epoch for a new fsm. A node that is down must not force the first epoch, which lacks callers.
pub(super) fn first_epoch(view: &View, assumed: u32) -> u32 {
    match common_epoch_with(view, assumed) {
        0 => assumed,
        common => common,
    }
}

/// Returns the newest common epoch, assuming that nodes without a report support those up to `assumed`.
fn common_epoch_with(view: &View, assumed: u32) -> u32 {
    let nodes = view.directory.1.members.nodes.keys();
    let reported_epochs = |node| view.epochs.get(node).filter(|epochs| !epochs.is_empty());
    let runs = nodes.map(|node| {
        reported_epochs(node)
            .cloned()
            .unwrap_or_else(|| (1..=assumed).collect())
    });
    let common = runs.reduce(|common, others| &common & &others);
    common
        .and_then(|epochs| epochs.last().copied())
        .unwrap_or(0)
}

/// Returns the action that moves a running fsm to `epoch`, if it uses an older one.
fn advance_epoch(view: &View, group: GroupId, epoch: u32) -> Option<ReconcileAction> {
    let worker = view.workers.get(&group)?;
    let older = worker.spec.as_ref()?.epoch < epoch;
    let runs = worker.state == WorkerState::Running;
    (older && runs).then_some(ReconcileAction::Begin(ReconcileTask::Epoch {
        group,
        epoch,
    }))
}
