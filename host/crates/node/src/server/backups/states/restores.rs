//! Keeps a backup from combining states from before and after a restore.
//!
//! A *cut* is a set of states of fsms that exchange messages. It is *consistent* if restoring the states together
//! neither loses nor duplicates a message.

use coracle_client::Code;
use coracle_driver::directory::DirectoryState;
use coracle_driver::operations::{MemberState, Operation, OperationId};
use coracle_proto::GroupId;
use tokio::time::Instant;

use super::States;
use crate::api::ApiError;
use crate::server::operations::outcome::is_restore;
use crate::server::replicas::halfway;

/// The last committed restore of each group in a list.
type LastRestores = Vec<Option<OperationId>>;

impl States {
    /// Waits until none of `groups` has a pending restore. Their snapshots are consistent if [`last_restores`] is
    /// unchanged after they are taken.
    pub(super) async fn wait_for_restores(
        &self,
        groups: &[GroupId],
        deadline: Instant,
    ) -> Result<LastRestores, ApiError> {
        let are_done = || {
            pending_restore(&self.cluster.directory(), groups)
                .is_none()
                .then_some(())
        };
        self.cluster
            .changes
            .wait_for(halfway(deadline), are_done)
            .await;
        let directory = self.cluster.directory();
        match pending_restore(&directory, groups) {
            Some(operation) => {
                let detail = format!("a restore is in progress (operation {})", operation.id);
                Err(ApiError::new(Code::Conflict, detail)
                    .with_hint("take the backup again after that restore"))
            }
            None => Ok(last_restores(&directory, groups)),
        }
    }
}

pub(super) fn last_restores(directory: &DirectoryState, groups: &[GroupId]) -> LastRestores {
    groups
        .iter()
        .map(|group| directory.last_restore_of(*group))
        .collect()
}

fn pending_restore<'a>(directory: &'a DirectoryState, groups: &[GroupId]) -> Option<&'a Operation> {
    groups.iter().find_map(|&group| {
        let operation = directory.lock_of(group)?;
        // A single fsm can be saved as soon as its own part of the restore is done. Several linked fsms must wait for
        // the whole restore, because their links are restored too.
        let is_done =
            groups.len() == 1 && matches!(operation.member(group)?.state, MemberState::Done(_));
        (is_restore(operation) && !is_done).then_some(operation)
    })
}
