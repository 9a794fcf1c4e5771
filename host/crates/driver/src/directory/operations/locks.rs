//! The ordinary commands that conflict with an operation in progress.
//!
//! An *operation* is a two-phase commit, such as a restore, that the cluster directory coordinates across fsms, its
//! *members*.

use coracle_proto::GroupId;

use super::Operations;
use crate::directory::fsms::Fsms;
use crate::directory::{DirectoryCommand, HistoryStep, LinkStep, LinkTarget};
use crate::operations::{
    Operation, OperationKind, OperationPhase, OperationRefusal, RestoreTarget,
};

impl Operations {
    /// Refuses a command that would invalidate what an operation has checked.
    pub(in crate::directory) fn check_locks(
        &self,
        fsms: &Fsms,
        command: &DirectoryCommand,
    ) -> Result<(), OperationRefusal> {
        match command {
            DirectoryCommand::Links(LinkStep::Link(new)) => {
                if let LinkTarget::Fsm(receiver) = new.target {
                    self.check_unlocked(fsms, receiver)?;
                }
                self.check_unlocked(fsms, new.sender)
            }
            DirectoryCommand::RetireFsm { name } => fsms
                .get(name)
                .map_or(Ok(()), |fsm| self.check_unlocked(fsms, fsm.group)),
            DirectoryCommand::Revise {
                group,
                step: HistoryStep::Begin(_),
            } if self.is_being_restored(*group) => self.check_unlocked(fsms, *group),
            DirectoryCommand::CreateFsm(fsm)
            | DirectoryCommand::CreateFsmAbove { fsm, .. }
            | DirectoryCommand::CreateFsmForRestore { fsm, .. }
            | DirectoryCommand::CreatePlacedFsm { fsm, .. } => {
                self.check_unreserved(fsms, &fsm.name)
            }
            DirectoryCommand::RemoveTenant { name } => {
                let active = self
                    .all_active()
                    .find(|operation| operation.tenant == *name);
                refuse_if(active.and_then(|operation| {
                    Some((operation, operation.members.first()?.fsm.as_str()))
                }))
            }
            _ => Ok(()),
        }
    }

    fn is_being_restored(&self, group: GroupId) -> bool {
        self.lock_of(group)
            .is_some_and(|operation| operation.restores().next().is_some())
    }

    pub(super) fn check_unlocked(
        &self,
        fsms: &Fsms,
        group: GroupId,
    ) -> Result<(), OperationRefusal> {
        refuse_if(
            self.lock_of(group)
                .zip(fsms.of(group).map(|(name, _)| name)),
        )
    }

    /// Refuses a name that a restore is about to create, or might remove again.
    pub(super) fn check_unreserved(&self, fsms: &Fsms, name: &str) -> Result<(), OperationRefusal> {
        match fsms.get(name) {
            Some(fsm) if self.is_being_restored(fsm.group) => self.check_unlocked(fsms, fsm.group),
            Some(_) => Ok(()),
            None => {
                let reserves =
                    |operation: &&Operation| operation.waits_for().any(|member| member.fsm == name);
                refuse_if(self.all_active().find(reserves).zip(Some(name)))
            }
        }
    }

    /// The groups whose locks a request overrides, because they cannot finish their operations.
    pub(super) fn overridden_by(&self, kind: &OperationKind) -> Vec<GroupId> {
        // An undecided operation expires by itself.
        let is_committed = |group| {
            self.lock_of(group)
                .is_some_and(|operation| operation.phase == OperationPhase::Committed)
        };
        match kind {
            OperationKind::Remove {
                group,
                is_lost: true,
            } => vec![*group],
            OperationKind::Restore { states, .. }
            | OperationKind::RestoreAndPause { states, .. } => states
                .iter()
                .filter_map(|state| match state.target {
                    RestoreTarget::Halted { group, .. } if is_committed(group) => Some(group),
                    _ => None,
                })
                .collect(),
            _ => Vec::new(),
        }
    }
}

fn refuse_if(lock: Option<(&Operation, &str)>) -> Result<(), OperationRefusal> {
    lock.map_or(Ok(()), |(operation, fsm)| {
        Err(OperationRefusal::Locked {
            fsm: fsm.to_owned(),
            id: operation.id,
        })
    })
}
