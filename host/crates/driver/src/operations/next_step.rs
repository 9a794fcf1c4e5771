//! The next step of an operation. The inputs may be stale, because both logs ignore a step that no longer applies.
//!
//! An *operation* is a two-phase commit, such as a restore, that the cluster directory coordinates across fsms, its
//! *members*. An fsm's *mark* records its progress in its last two-phase operation. While it awaits a commit or abort,
//! an fsm is *frozen* (it serves nothing) or *sealed* (it cannot send on certain links). The *directory* is the
//! cluster's replicated metadata, kept by Raft group 0.

use coracle_proto::GroupId;

use super::{
    Mark, MarkState, MemberReport, MemberState, Obstacle, Operation, OperationAction,
    OperationEntry, OperationPhase, OperationStep,
};
use crate::directory::{DirectoryCommand, DirectoryState};
use crate::steward::ReconcileTask;

/// What the leader of the directory does next for an operation, apart from expiring it.
pub fn coordinator_step(operation: &Operation) -> Option<OperationStep> {
    let missing = operation
        .waits_for()
        .find(|member| member.group.is_none())?;
    Some(OperationStep::Create {
        id: operation.id,
        fsm: missing.fsm.clone(),
    })
}

/// What the leader of a group with this mark does next.
pub fn member_step(
    directory: &DirectoryState,
    group: GroupId,
    mark: Option<&Mark>,
) -> Option<ReconcileTask> {
    // An fsm that is being removed stays frozen or sealed until its log is retired.
    if directory.fsm_of(group)?.1.retiring {
        return None;
    }
    let propose = |id, action| {
        Some(ReconcileTask::Operation {
            group,
            entry: OperationEntry { id, action },
        })
    };
    let lock = directory.lock_of(group);
    if let Some(mark) = mark {
        // This copy of the directory has not seen the operation begin, so a missing lock proves nothing.
        if mark.id > directory.last_operation_id() {
            return None;
        }
        if mark.needs_decision() && lock.is_none_or(|operation| operation.id != mark.id) {
            // An abandoned member that becomes able to continue must still follow the decision.
            if mark.is_prepared() && directory.last_restore_of(group) == Some(mark.id) {
                return propose(mark.id, OperationAction::Commit);
            }
            return propose(mark.id, OperationAction::Abort);
        }
    }
    let operation = lock?;
    let id = operation.id;
    let state = mark
        .filter(|mark| mark.id >= id)
        .map(|mark| match mark.id == id {
            true => &mark.state,
            false => &MarkState::Aborted,
        });
    let report = match (&operation.phase, operation.member(group)?.state) {
        (OperationPhase::Preparing, MemberState::Waiting) => match state {
            // A creation can still fail, and should do so before any member stops serving.
            None if coordinator_step(operation).is_some() => return None,
            None => {
                return propose(
                    id,
                    OperationAction::Prepare(directory.preparation(id, group)?),
                );
            }
            Some(MarkState::Frozen | MarkState::Sealed { .. } | MarkState::Committed(_)) => {
                MemberReport::Prepared
            }
            Some(MarkState::Refused(obstacle) | MarkState::FrozenAfterRefusal(obstacle)) => {
                MemberReport::Refused(obstacle.clone())
            }
            Some(MarkState::Aborted) => MemberReport::Refused(Obstacle::Skipped),
        },
        (OperationPhase::Committed, MemberState::Prepared) => match state {
            None | Some(MarkState::Frozen | MarkState::Sealed { .. }) => {
                return propose(id, OperationAction::Commit);
            }
            Some(MarkState::Committed(index)) => MemberReport::Done(*index),
            Some(MarkState::Refused(_) | MarkState::FrozenAfterRefusal(_) | MarkState::Aborted) => {
                MemberReport::Failed
            }
        },
        _ => return None,
    };
    Some(ReconcileTask::Command(DirectoryCommand::Operation(
        OperationStep::Report { id, group, report },
    )))
}
