//! Drives [operations](crate::operations) for the groups that this node leads.
//!
//! An *operation* is a two-phase commit, such as a restore, that the cluster directory coordinates across fsms, its
//! *members*. An fsm's *mark* records its progress in its last two-phase operation.

use std::collections::BTreeMap;
use std::time::Duration;

use coracle_proto::{GroupId, Instant, Role};

use super::{ReconcileAction, View, command};
use crate::directory::DirectoryCommand;
use crate::features::Feature;
use crate::fsm::WorkerState;
use crate::operations::{
    OperationId, OperationKind, OperationPhase, OperationStep, coordinator_step, member_step,
};

/// Creates missing members and expires operations, while this node leads the directory.
#[derive(Debug, Default)]
pub(super) struct Coordinator {
    /// When each undecided operation last made progress, keyed by its id and progress count. Followers track this too,
    /// so that an election does not restart the timeouts.
    since: BTreeMap<(OperationId, u32), Instant>,
}

impl Coordinator {
    pub(super) fn turn(&mut self, now: Instant, view: &View) -> Vec<ReconcileAction> {
        let (before, mut actions) = (std::mem::take(&mut self.since), Vec::new());
        let active = view.directory.1.active_operations();
        for operation in active.filter(|operation| operation.phase == OperationPhase::Preparing) {
            let (id, progress) = (operation.id, operation.progress());
            let since = before.get(&(id, progress)).copied().unwrap_or(now);
            self.since.insert((id, progress), since);
            let step =
                match now.since(since) >= Duration::from_secs(operation.timeout_seconds.into()) {
                    true => Some(OperationStep::Expire { id, progress }),
                    false => coordinator_step(operation),
                };
            actions.extend(step.filter(|_| leads(view, GroupId::SYSTEM)).map(submit));
        }
        actions
    }

    pub(super) fn is_idle(&self) -> bool {
        self.since.is_empty()
    }
}

/// The next step of each fsm that this node leads.
pub(super) fn member_steps(view: &View) -> impl Iterator<Item = ReconcileAction> {
    let directory = &view.directory.1;
    let workers = view
        .workers
        .iter()
        .filter(|(group, _)| leads(view, **group));
    workers.filter_map(move |(&group, worker)| match worker.state {
        WorkerState::Starting | WorkerState::Running | WorkerState::Failed { .. } => {
            member_step(directory, group, worker.operation.as_ref()).map(ReconcileAction::Begin)
        }
        // Continue removals even without disk space, because they may be the only way to free some.
        WorkerState::WaitingForRoom { .. }
            if matches!(
                directory.lock_of(group)?.kind,
                OperationKind::Remove { .. } | OperationKind::Unlink { .. }
            ) =>
        {
            member_step(directory, group, worker.operation.as_ref()).map(ReconcileAction::Begin)
        }
        // Earlier releases cancelled by retiring the fsm's log before updating the directory. Finish such a
        // cancellation if it was interrupted.
        WorkerState::Retired
            if directory.uses(Feature::Operations) && !directory.fsm_of(group)?.1.retiring =>
        {
            Some(submit(OperationStep::Retire { group }))
        }
        // A stalled replica could apply no entry, and the mark of a diverged one may be wrong.
        _ => None,
    })
}

fn leads(view: &View, group: GroupId) -> bool {
    view.groups
        .get(&group)
        .is_some_and(|status| status.raft.role == Role::Leader)
}

fn submit(step: OperationStep) -> ReconcileAction {
    command(DirectoryCommand::Operation(step))
}
