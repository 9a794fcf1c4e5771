//! Takes an operation through its phases. `now` is always the index and the time of the entry being applied.
//!
//! An *operation* is a two-phase commit, such as a restore, that the cluster directory coordinates across fsms, its
//! *members*.

use coracle_proto::{GroupId, Index};

use super::begin::{MemberSelector, has_same_subject};
use super::restore::Restorer;
use crate::directory::lifecycle::FsmLifecycle;
use crate::directory::state::CommandResult;
use crate::directory::tenant::{check_tenant, tenant_of};
use crate::directory::{DirectoryState, Refusal};
use crate::operations::{
    AbortReason, MAX_ACTIVE_OPERATIONS, MAX_TIMEOUT_SECONDS, MemberReport, MemberState,
    NewOperation, Operation, OperationId, OperationKind, OperationPhase, OperationRefusal,
    OperationStep, RestoreTarget,
};

/// The two-phase commit coordinator of operations.
pub(in crate::directory) struct Coordinator<'a> {
    state: &'a mut DirectoryState,
}

impl<'a> Coordinator<'a> {
    pub(in crate::directory) fn new(state: &'a mut DirectoryState) -> Self {
        Self { state }
    }

    pub(in crate::directory) fn apply(
        &mut self,
        now: (Index, u64),
        step: OperationStep,
    ) -> CommandResult {
        match step {
            OperationStep::Begin(new) => {
                let id = self.atomically(|coordinator| coordinator.begin(now, new))?;
                return Ok(id.to_le_bytes().to_vec());
            }
            OperationStep::BeginRestore { new, origins } => {
                let id = self.atomically(|coordinator| coordinator.begin(now, new))?;
                self.state.fsm_tokens.begin_restore(id, origins);
                return Ok(id.to_le_bytes().to_vec());
            }
            OperationStep::Create { id, fsm } => self.create_member(now.0, id, &fsm)?,
            OperationStep::Report { id, group, report } => self.on_report(now, id, group, report),
            OperationStep::Cancel { id } => self.cancel(id)?,
            OperationStep::Expire { id, progress } => {
                if let Some(operation) = self
                    .state
                    .operations
                    .undecided(id)
                    .filter(|operation| operation.progress() == progress)
                {
                    let fsm = operation
                        .waits_for()
                        .next()
                        .map(|member| member.fsm.clone())
                        .unwrap_or_default();
                    self.abort(operation, AbortReason::Expired { fsm });
                }
            }
            OperationStep::Abandon { group } => self.abandon_member(now, group),
            OperationStep::Retire { group } => {
                self.abandon_member(now, group);
                FsmLifecycle::new(self.state).remove_group(group);
            }
            OperationStep::Withdraw { group, is_replaced } => {
                self.abandon_member(now, group);
                if is_replaced {
                    self.state.keep_tokens_of(group);
                }
                FsmLifecycle::new(self.state).retire_group(group);
            }
            OperationStep::SkipIds { through } => {
                self.state.operations.last_id = self.state.operations.last_id.max(through)
            }
        }
        Ok(Vec::new())
    }

    /// Undoes all of a change if a part of it is refused.
    fn atomically<T>(
        &mut self,
        change: impl FnOnce(&mut Self) -> Result<T, Refusal>,
    ) -> Result<T, Refusal> {
        let before = self.state.clone();
        change(self).inspect_err(|_| *self.state = before)
    }

    fn cancel(&mut self, id: OperationId) -> Result<(), OperationRefusal> {
        let operation = self
            .state
            .operation(id)
            .ok_or(OperationRefusal::Unknown { id })?
            .clone();
        match operation.phase {
            OperationPhase::Preparing => self.abort(operation, AbortReason::Cancelled),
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
        let Some(mut operation) = self.state.operations.get_active(id).cloned() else {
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
                return self.abort(
                    operation,
                    AbortReason::Refused {
                        fsm: member.fsm,
                        obstacle,
                    },
                );
            }
            (MemberState::Prepared, MemberReport::Done(index)) => {
                Restorer::new(self.state).record_revision(now.1, &operation, group, index);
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
    fn advance(&mut self, now: (Index, u64), mut operation: Operation) {
        if operation.phase == OperationPhase::Preparing && operation.waits_for().next().is_none() {
            if let Err(refusal) =
                self.atomically(|coordinator| coordinator.decide(now, &mut operation))
            {
                return self.abort(operation, AbortReason::Directory(refusal));
            }
            operation.phase = OperationPhase::Committed;
        }
        if operation.waits_for().next().is_none() {
            Restorer::new(self.state).finish(now, &operation);
            operation.phase = OperationPhase::Done;
        }
        self.state.operations.store(operation);
    }

    /// Makes the directory's own changes, in the entry that commits the operation.
    fn decide(&mut self, now: (Index, u64), operation: &mut Operation) -> Result<(), Refusal> {
        match operation.kind {
            OperationKind::Restore { .. } | OperationKind::RestoreAndPause { .. } => {
                Restorer::new(self.state).commit(now, operation)?
            }
            OperationKind::Unlink {
                sender, ref link, ..
            } => self.state.links.remove(sender, link),
            OperationKind::Remove { group, .. } | OperationKind::CancelRestore { group } => {
                self.state.operations.locks.remove(&group);
                match operation.kind {
                    OperationKind::Remove { .. } => self.state.end_tokens_of(group),
                    _ => self.state.end_inherited_tokens_of(group),
                }
                FsmLifecycle::new(self.state).retire_group(group);
                operation.set_state(group, MemberState::Done(0));
            }
        }
        Ok(())
    }

    fn abort(&mut self, mut operation: Operation, reason: AbortReason) {
        debug_assert_eq!(
            operation.phase,
            OperationPhase::Preparing,
            "only an undecided operation can abort"
        );
        for (member, state) in operation.restores() {
            if let (Some(group), RestoreTarget::New { .. } | RestoreTarget::Halted { .. }) =
                (member.group, &state.target)
            {
                FsmLifecycle::new(self.state).retire_group(group);
            }
        }
        operation.phase = OperationPhase::Aborted(reason);
        self.state.operations.store(operation);
    }

    /// Aborts the operation that has locked a group, unless that operation is committed.
    pub(in crate::directory) fn override_lock(&mut self, group: GroupId) {
        if let Some(operation) = self
            .state
            .lock_of(group)
            .and_then(|operation| self.state.operations.undecided(operation.id))
        {
            let fsm = self
                .state
                .fsm_of(group)
                .map(|(name, _)| name.to_owned())
                .unwrap_or_default();
            self.abort(operation, AbortReason::Overridden { fsm });
        }
    }

    pub(in crate::directory) fn abandon_member(&mut self, now: (Index, u64), group: GroupId) {
        self.override_lock(group);
        if let Some(mut operation) = self.state.lock_of(group).cloned() {
            self.state.operations.locks.remove(&group);
            operation.set_state(group, MemberState::Abandoned);
            self.advance(now, operation);
        }
    }

    /// Creates a missing member, or aborts the restore if that is refused.
    fn create_member(&mut self, index: Index, id: OperationId, name: &str) -> Result<(), Refusal> {
        let Some(mut operation) = self.state.operations.undecided(id) else {
            return Ok(());
        };
        let missing = operation
            .restores()
            .enumerate()
            .find_map(|(position, (member, state))| {
                (member.fsm == name && member.group.is_none())
                    .then(|| (position, state.target.clone()))
            });
        let Some((position, target)) = missing else {
            return Ok(());
        };
        let created = self.atomically(|coordinator| {
            Restorer::new(coordinator.state).create_target(index, target)
        });
        match created {
            Ok(()) => {
                operation.members[position].group = Some(GroupId(index));
                self.state.operations.locks.insert(GroupId(index), id);
                self.state.operations.store(operation);
            }
            // The reconciler repeats the step in another entry.
            Err(refusal @ Refusal::SameEntry { .. }) => return Err(refusal),
            Err(refusal) => self.abort(operation, AbortReason::Directory(refusal)),
        }
        Ok(())
    }

    fn begin(&mut self, now: (Index, u64), new: NewOperation) -> Result<OperationId, Refusal> {
        if let Some(earlier) = self
            .state
            .operations()
            .find(|earlier| earlier.key == new.key && has_same_subject(earlier, &new.kind))
        {
            return Ok(earlier.id);
        }
        for group in self.state.operations.overridden_by(&new.kind) {
            self.abandon_member(now, group);
        }
        let members = MemberSelector::new(self.state).members_for(&new.kind)?;
        let tenant =
            tenant_of(&members.first().ok_or(OperationRefusal::BadMembers)?.fsm).to_owned();
        if members
            .iter()
            .any(|member| tenant_of(&member.fsm) != tenant)
        {
            return Err(OperationRefusal::BadMembers.into());
        }
        check_tenant(&self.state.tenants, &tenant)?;
        let active = self
            .state
            .active_operations()
            .filter(|operation| operation.tenant == tenant)
            .count();
        let (index, began) = now;
        let id = self.state.operations.last_id.saturating_add(1).max(index);
        let operation = Operation {
            id,
            key: new.key,
            by: new.by,
            tenant,
            began,
            timeout_seconds: new.timeout_seconds.clamp(1, MAX_TIMEOUT_SECONDS),
            kind: new.kind,
            members,
            phase: OperationPhase::Preparing,
        };
        if active >= MAX_ACTIVE_OPERATIONS && operation.waits_for().next().is_some() {
            return Err(OperationRefusal::TooMany.into());
        }
        self.state.operations.last_id = id;
        for group in operation.groups().chain(operation.halted_groups()) {
            self.state.operations.locks.insert(group, id);
        }
        self.advance(now, operation);
        Ok(id)
    }
}
