//! Carries out the [recoveries](crate::recovery) whose source is this node.
//!
//! A *recovery* rebuilds a group that has lost its majority from one surviving replica, the *source*.

use coracle_proto::{GroupId, Role};

use super::{ReconcileAction, View, command};
use crate::directory::{DirectoryCommand, GroupMembers};
use crate::recovery::{ForcedEntries, OperationEvidence, Recovery, RecoveryStep, link_holds};
use crate::{Event, GroupStatus};

pub(super) fn next_steps(view: &View) -> Vec<ReconcileAction> {
    view.groups
        .values()
        .filter_map(|status| next_step(view, status))
        .collect()
}

fn next_step(view: &View, status: &GroupStatus) -> Option<ReconcileAction> {
    let (group, raft) = (status.group, &status.raft);
    let recovery = view.directory.1.recovery_of(group)?;
    if recovery.source != raft.id.node {
        return None;
    }
    let configuration = &raft.configuration;
    if !configuration.outgoing.is_empty() || !configuration.voters.iter().eq([&raft.id]) {
        let is_due = raft.last.index < recovery.index && removed_nodes_have_left(view);
        return is_due.then(|| force_entries(view, status, recovery));
    }
    // The worker raises its index before its snapshot replaces the log, and is ahead of the commit index in between.
    // The recovery is complete only after both steps.
    let applied = view.workers.get(&group)?.applied;
    let is_done =
        raft.role == Role::Leader && configuration.index < applied && applied <= raft.commit;
    is_done.then(|| {
        command(DirectoryCommand::Recovery(RecoveryStep::Finish {
            group,
            index: recovery.index,
            members: GroupMembers::of(configuration),
        }))
    })
}

/// Returns true if all removed nodes have left group 0. Until then, their messages are still accepted and could
/// interfere with the recovery.
fn removed_nodes_have_left(view: &View) -> bool {
    let (index, directory) = &view.directory;
    view.workers.get(&GroupId::SYSTEM).is_some_and(|system| {
        let members = system.configuration.members();
        system.applied >= *index
            && members
                .iter()
                .all(|member| !directory.members.is_removed(member.node))
    })
}

fn force_entries(view: &View, status: &GroupStatus, recovery: &Recovery) -> ReconcileAction {
    let (group, directory) = (status.group, &*view.directory.1);
    let configuration = &status.raft.configuration;
    let mut settlement = OperationEvidence::default().settlement(directory, group);
    if directory.is_linked(group) {
        settlement.extend(link_holds(Some(directory), group, None));
    }
    let mut learners = &configuration.members() - &configuration.witnesses;
    learners.retain(|replica| recovery.learners.contains(&replica.node));
    ReconcileAction::Tell(Event::Recover {
        group,
        configuration: configuration.index,
        entries: Box::new(ForcedEntries {
            settlement,
            source: status.raft.id,
            learners,
            index: recovery.index,
        }),
    })
}
