//! Takes an operation through its phases. `now` is always the index and the time of the entry being applied.

use coracle_proto::{GroupId, Index};

use crate::directory::state::CommandResult;
use crate::directory::{DirectoryState, Refusal};
use crate::operations::{
    AbortReason, MemberReport, MemberState, Operation, OperationId, OperationKind, OperationPhase,
    OperationRefusal, OperationStep, RestoreTarget,
};

impl DirectoryState {
    pub(in crate::directory) fn step_operation(
        &mut self,
        now: (Index, u64),
        step: OperationStep,
    ) -> CommandResult {
        match step {
            OperationStep::Begin(new) => {
                let id = self.atomically(|state| state.begin_operation(now, new))?;
                return Ok(id.to_le_bytes().to_vec());
            }
            OperationStep::Create { id, fsm } => self.create_member(now.0, id, &fsm)?,
            OperationStep::Report { id, group, report } => self.on_report(now, id, group, report),
            OperationStep::Cancel { id } => self.cancel_operation(id)?,
            OperationStep::Expire { id, progress } => {
                if let Some(operation) = self
                    .undecided(id)
                    .filter(|operation| operation.progress() == progress)
                {
                    let fsm = operation
                        .waits_for()
                        .next()
                        .map(|member| member.fsm.clone())
                        .unwrap_or_default();
                    self.abort_operation(operation, AbortReason::Expired { fsm });
                }
            }
            OperationStep::Abandon { group } => self.abandon_member(now, group),
            OperationStep::Retire { group } => {
                self.abandon_member(now, group);
                self.retire_group(group);
            }
            OperationStep::SkipIds { through } => {
                self.operations.last_id = self.operations.last_id.max(through)
            }
        }
        Ok(Vec::new())
    }

    /// Undoes all of a change if a part of it is refused.
    pub(super) fn atomically<T>(
        &mut self,
        change: impl FnOnce(&mut Self) -> Result<T, Refusal>,
    ) -> Result<T, Refusal> {
        let before = self.clone();
        change(self).inspect_err(|_| *self = before)
    }

    pub(super) fn undecided(&self, id: OperationId) -> Option<Operation> {
        self.active_operation(id)
            .filter(|operation| operation.phase == OperationPhase::Preparing)
            .cloned()
    }

    fn cancel_operation(&mut self, id: OperationId) -> Result<(), OperationRefusal> {
        let operation = self
            .operation(id)
            .ok_or(OperationRefusal::Unknown { id })?
            .clone();
        match operation.phase {
            OperationPhase::Preparing => self.abort_operation(operation, AbortReason::Cancelled),
            OperationPhase::Aborted(_) => {}
            OperationPhase::Committed | OperationPhase::Done => {
                return Err(OperationRefusal::Committed { id });
            }
        }
        Ok(())
    }

    fn on_report(
        &mut self,
        now: (Index, u64),
        id: OperationId,
        group: GroupId,
        report: MemberReport,
    ) {
        let Some(mut operation) = self.active_operation(id).cloned() else {
            return;
        };
        let Some(member) = operation
            .waits_for()
            .find(|member| member.group == Some(group))
            .cloned()
        else {
            return;
        };
        let state = match (member.state, report) {
            (MemberState::Waiting, MemberReport::Prepared) => MemberState::Prepared,
            (MemberState::Waiting, MemberReport::Refused(obstacle)) => {
                return self.abort_operation(
                    operation,
                    AbortReason::Refused {
                        fsm: member.fsm,
                        obstacle,
                    },
                );
            }
            (MemberState::Prepared, MemberReport::Done(index)) => {
                self.record_revision(now.1, &operation, group, index);
                MemberState::Done(index)
            }
            (MemberState::Prepared, MemberReport::Failed) => {
                return self.abandon_member(now, group);
            }
            _ => return,
        };
        operation.set_state(group, state);
        self.advance(now, operation);
    }

    /// Moves an operation past each phase that waits for no member, and stores it.
    pub(super) fn advance(&mut self, now: (Index, u64), mut operation: Operation) {
        if operation.phase == OperationPhase::Preparing && operation.waits_for().next().is_none() {
            if let Err(refusal) = self.atomically(|state| state.decide(now, &mut operation)) {
                return self.abort_operation(operation, AbortReason::Directory(refusal));
            }
            operation.phase = OperationPhase::Committed;
        }
        if operation.waits_for().next().is_none() {
            self.finish_restore(now, &operation);
            operation.phase = OperationPhase::Done;
        }
        self.operations.store(operation);
    }

    /// Makes the directory's own changes, in the entry that commits the operation.
    fn decide(&mut self, now: (Index, u64), operation: &mut Operation) -> Result<(), Refusal> {
        match operation.kind {
            OperationKind::Restore { .. } => self.decide_restore(now, operation)?,
            OperationKind::Unlink {
                sender, ref link, ..
            } => self.links.remove(sender, link),
            OperationKind::Remove { group, .. } | OperationKind::CancelRestore { group } => {
                self.operations.locks.remove(&group);
                self.retire_group(group);
                operation.set_state(group, MemberState::Done(0));
            }
        }
        Ok(())
    }

    pub(super) fn abort_operation(&mut self, mut operation: Operation, reason: AbortReason) {
        debug_assert_eq!(operation.phase, OperationPhase::Preparing);
        for (member, state) in operation.restores() {
            if let (Some(group), RestoreTarget::New { .. } | RestoreTarget::Halted { .. }) =
                (member.group, &state.target)
            {
                self.retire_group(group);
            }
        }
        operation.phase = OperationPhase::Aborted(reason);
        self.operations.store(operation);
    }

    /// Aborts the operation that has locked a group, unless that operation is committed.
    pub(in crate::directory) fn override_lock(&mut self, group: GroupId) {
        if let Some(operation) = self
            .lock_of(group)
            .and_then(|operation| self.undecided(operation.id))
        {
            let fsm = self
                .fsm_of(group)
                .map(|(name, _)| name.to_owned())
                .unwrap_or_default();
            self.abort_operation(operation, AbortReason::Overridden { fsm });
        }
    }

    pub(in crate::directory) fn abandon_member(&mut self, now: (Index, u64), group: GroupId) {
        self.override_lock(group);
        if let Some(mut operation) = self.lock_of(group).cloned() {
            self.operations.locks.remove(&group);
            operation.set_state(group, MemberState::Abandoned);
            self.advance(now, operation);
        }
    }
}
