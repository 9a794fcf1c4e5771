//! The ordinary commands that conflict with an operation in progress.

use coracle_proto::GroupId;

use crate::directory::{DirectoryCommand, DirectoryState, HistoryStep, LinkStep, LinkTarget};
use crate::operations::{Operation, OperationRefusal};

impl DirectoryState {
    /// Refuses a command that would invalidate what an operation has checked.
    pub(in crate::directory) fn check_locks(
        &self,
        command: &DirectoryCommand,
    ) -> Result<(), OperationRefusal> {
        match command {
            DirectoryCommand::Links(LinkStep::Link(new)) => {
                if let LinkTarget::Fsm(receiver) = new.target {
                    self.check_unlocked(receiver)?;
                }
                self.check_unlocked(new.sender)
            }
            DirectoryCommand::RetireFsm { name } => self
                .fsm(name)
                .map_or(Ok(()), |fsm| self.check_unlocked(fsm.group)),
            DirectoryCommand::Revise {
                group,
                step: HistoryStep::Begin(_),
            } if self.is_being_restored(*group) => self.check_unlocked(*group),
            DirectoryCommand::CreateFsm(fsm)
            | DirectoryCommand::CreateFsmAbove { fsm, .. }
            | DirectoryCommand::CreateFsmForRestore { fsm, .. }
            | DirectoryCommand::CreatePlacedFsm { fsm, .. } => self.check_unreserved(&fsm.name),
            DirectoryCommand::RemoveTenant { name } => {
                let active = self
                    .active_operations()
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

    pub(super) fn check_unlocked(&self, group: GroupId) -> Result<(), OperationRefusal> {
        refuse_if(
            self.lock_of(group)
                .zip(self.fsm_of(group).map(|(name, _)| name)),
        )
    }

    /// Refuses a name that a restore is about to create, or might remove again.
    pub(super) fn check_unreserved(&self, name: &str) -> Result<(), OperationRefusal> {
        match self.fsm(name) {
            Some(fsm) if self.is_being_restored(fsm.group) => self.check_unlocked(fsm.group),
            Some(_) => Ok(()),
            None => {
                let reserves =
                    |operation: &&Operation| operation.waits_for().any(|member| member.fsm == name);
                refuse_if(self.active_operations().find(reserves).zip(Some(name)))
            }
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
