//! Reads the record of an operation for clients.
//!
//! An *operation* is a restore or removal that must take effect atomically in several fsms, its *members*. The
//! cluster's replicated metadata records it, and it either commits or aborts, as in a two-phase commit.

use coracle_client::OperationInfo;
use coracle_driver::operations::{
    AbortReason, MemberState, Operation, OperationKind, OperationPhase, RestoreTarget,
};
use coracle_proto::GroupId;

use crate::server::rpc::Failure;
use crate::server::time::NANOS_PER_MILLI;

/// Describes an operation without the reason for its failure, which not every caller may see.
pub(crate) fn describe(operation: &Operation) -> OperationInfo {
    let phase = match operation.phase {
        OperationPhase::Preparing => "preparing",
        OperationPhase::Committed => "committed",
        OperationPhase::Done => "done",
        OperationPhase::Aborted(_) => "aborted",
    };
    let mut info = OperationInfo::default();
    info.id = operation.id;
    info.kind = operation.kind.name().into();
    info.phase = phase.into();
    info.active = operation.is_active();
    info.began_ms = operation.began / NANOS_PER_MILLI;
    info.failed_fsm = failed_fsm(operation).cloned();
    info.waits_for
        .extend(operation.waits_for().map(|member| member.fsm.clone()));
    for member in &operation.members {
        info.fsms.push(member.fsm.clone());
        if let MemberState::Done(index) = member.state {
            info.indexes.insert(member.fsm.clone(), index);
        }
    }
    info
}

/// Returns the failure of an operation that was aborted or only partly completed.
pub(crate) fn failure_of(operation: &Operation) -> Option<Failure> {
    if let OperationPhase::Aborted(reason) = &operation.phase {
        return Some(reason.into());
    }
    let (id, fsm) = (operation.id, failed_fsm(operation)?);
    Some(Failure::unknown(format!(
        "operation {id} was committed, but {fsm} was removed or recovered before it loaded the restored state: \
         restore again"
    )))
}

fn failed_fsm(operation: &Operation) -> Option<&String> {
    match &operation.phase {
        OperationPhase::Aborted(
            AbortReason::Expired { fsm }
            | AbortReason::Overridden { fsm }
            | AbortReason::Refused { fsm, .. },
        ) => Some(fsm),
        // A removal takes effect in the directory, so it needs no member once it is committed.
        OperationPhase::Done if is_restore(operation) => {
            let mut members = operation.members.iter();
            Some(
                &members
                    .find(|member| member.state == MemberState::Abandoned)?
                    .fsm,
            )
        }
        _ => None,
    }
}

pub(crate) fn is_restore(operation: &Operation) -> bool {
    matches!(
        operation.kind,
        OperationKind::Restore { .. } | OperationKind::RestoreAndPause { .. }
    )
}

/// The groups that a restore has created for missing or halted fsms.
pub(crate) fn created_groups(operation: &Operation) -> impl Iterator<Item = GroupId> {
    operation
        .restores()
        .filter(|(_, state)| {
            matches!(
                state.target,
                RestoreTarget::New { .. } | RestoreTarget::Halted { .. }
            )
        })
        .filter_map(|(member, _)| member.group)
}
