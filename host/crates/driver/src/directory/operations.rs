//! The directory as the coordinator of [operations](crate::operations): its records, and their lookup.
//!
//! An *operation* is a two-phase commit, such as a restore, that the cluster directory coordinates across fsms, its
//! *members*. The *directory* is the cluster's replicated metadata, kept by Raft group 0.

mod begin;
mod halted;
mod locks;
mod restore;
mod steps;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use coracle_contract::Digest;
use coracle_proto::GroupId;
use serde::{Deserialize, Serialize};

use super::pages::Pages;
use super::state::DirectoryState;
use crate::links::Receiver;
use crate::operations::{
    MAX_MEMBERS, Operation, OperationId, OperationKind, OperationPhase, Preparation, RestoreTarget,
};

pub(super) use steps::Coordinator;

/// The maximum number of ended operations kept per tenant, so that clients can read their outcomes.
const MAX_ENDED_PER_TENANT: usize = 128;

/// The maximum total of members and links in a tenant's ended operations. The newest record is always kept.
const MAX_ENDED_ITEMS: usize = 2 * MAX_MEMBERS;

/// The operations in progress, their locks, and the most recent outcomes.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Operations {
    last_id: OperationId,
    active: Pages<OperationId, Operation>,
    /// Keyed by the order of ending, so that a slow operation is not forgotten as soon as it ends.
    ended: Pages<u64, Operation>,
    locks: Pages<GroupId, OperationId>,
    /// The last committed restore of each group.
    restored: Pages<GroupId, OperationId>,
}

impl Operations {
    /// Returns true if an older format, without operations, would lose data.
    pub(super) fn is_used(&self) -> bool {
        *self != Self::default()
    }

    pub(super) fn forget_group(&mut self, group: GroupId) {
        self.restored.remove(&group);
    }

    pub(super) fn forget_tenant(&mut self, tenant: &str) {
        self.retain_ended(|operation| operation.tenant != tenant);
    }

    /// Stores a changed record. An operation that has ended releases its locks.
    fn store(&mut self, operation: Operation) {
        self.active.remove(&operation.id);
        if operation.is_active() {
            return self.active.insert(operation.id, operation);
        }
        for group in operation.groups().chain(operation.halted_groups()) {
            // Release only this operation's locks: an abandoned member may belong to another operation by now.
            if self
                .locks
                .get(&group)
                .is_some_and(|(_, id)| *id == operation.id)
            {
                self.locks.remove(&group);
            }
        }
        self.remember(operation);
    }

    fn remember(&mut self, mut operation: Operation) {
        debug_assert!(
            !operation.is_active(),
            "only an ended operation is archived"
        );
        if let OperationKind::Restore { states, .. }
        | OperationKind::RestoreAndPause { states, .. } = &mut operation.kind
        {
            for state in states {
                // Clear these fields, which can be large and are not needed to report the outcome.
                state.ordered_hooks.clear();
                if let RestoreTarget::New { fsm, .. } = &mut state.target {
                    fsm.config.clear();
                }
            }
        }
        let (mut of_tenant, mut items) = (1, item_count(&operation));
        self.retain_ended(|older| {
            if older.tenant != operation.tenant {
                return true;
            }
            of_tenant += 1;
            items += item_count(older);
            items <= MAX_ENDED_ITEMS && of_tenant <= MAX_ENDED_PER_TENANT
        });
        let position = self
            .ended
            .iter()
            .next_back()
            .map_or(0, |(last, _)| last + 1);
        self.ended.insert(position, operation);
    }

    /// Calls `keep` for each ended operation, newest first.
    fn retain_ended(&mut self, mut keep: impl FnMut(&Operation) -> bool) {
        for (position, operation) in self.ended.clone().iter().rev() {
            if !keep(operation) {
                self.ended.remove(position);
            }
        }
    }

    /// The operations in progress, oldest first.
    fn all_active(&self) -> impl Iterator<Item = &Operation> {
        self.active.iter().map(|(_, operation)| operation)
    }

    /// The operation that has locked a group.
    fn lock_of(&self, group: GroupId) -> Option<&Operation> {
        self.get_active(self.locks.get(&group)?.1)
    }

    fn get_active(&self, id: OperationId) -> Option<&Operation> {
        self.active.get(&id).map(|(_, operation)| operation)
    }

    /// The sender, name and size of each route that the restore in progress will write.
    pub(super) fn restored_links(&self, group: GroupId) -> impl Iterator<Item = (&str, &str, u64)> {
        let links = match self.lock_of(group).map(|operation| &operation.kind) {
            Some(
                OperationKind::Restore { links, .. } | OperationKind::RestoreAndPause { links, .. },
            ) => links.as_slice(),
            _ => &[],
        };
        links
            .iter()
            .map(|link| (link.from.as_str(), link.link.as_str(), link.queue_bytes))
    }

    pub(super) fn undecided(&self, id: OperationId) -> Option<Operation> {
        self.get_active(id)
            .filter(|operation| operation.phase == OperationPhase::Preparing)
            .cloned()
    }
}

fn item_count(operation: &Operation) -> usize {
    operation.members.len() + restore::links_of(operation).len()
}

impl DirectoryState {
    /// An operation that is in progress or has ended recently.
    pub fn operation(&self, id: OperationId) -> Option<&Operation> {
        self.operations().find(|operation| operation.id == id)
    }

    /// The operations in progress, and then the ended ones, newest first.
    pub fn operations(&self) -> impl Iterator<Item = &Operation> {
        let ended = self.operations.ended.iter().rev();
        self.active_operations()
            .chain(ended.map(|(_, operation)| operation))
    }

    /// The operations in progress, oldest first.
    pub fn active_operations(&self) -> impl Iterator<Item = &Operation> {
        self.operations.all_active()
    }

    /// The operation that has locked a group.
    pub fn lock_of(&self, group: GroupId) -> Option<&Operation> {
        self.operations.lock_of(group)
    }

    /// The highest id that this copy of the directory has assigned or skipped.
    pub fn last_operation_id(&self) -> OperationId {
        self.operations.last_id
    }

    /// The last restore that was committed for a group.
    pub fn last_restore_of(&self, group: GroupId) -> Option<OperationId> {
        self.operations.restored.get(&group).map(|(_, id)| *id)
    }

    /// Whether an operation in progress needs this upload.
    pub fn wants_upload(&self, image: &Digest) -> bool {
        self.active_operations()
            .flat_map(Operation::restores)
            .any(|(_, state)| state.image == *image)
    }

    /// What a member must prepare. For a restore, the member's leader adds the fields that depend on the upload.
    pub fn preparation(&self, id: OperationId, group: GroupId) -> Option<Preparation> {
        let operation = self.operations.get_active(id)?;
        Some(match &operation.kind {
            OperationKind::Restore { .. } | OperationKind::RestoreAndPause { .. } => {
                let state = operation.restore_of(group)?;
                let sender = match state.target {
                    RestoreTarget::Halted { group: halted, .. } => halted,
                    RestoreTarget::Existing { .. } | RestoreTarget::New { .. } => group,
                };
                Preparation::Restore {
                    image: state.image,
                    fresh: !matches!(state.target, RestoreTarget::Existing { fresh: false, .. }),
                    fills_indexes: false,
                    spec: None,
                    unreserved_queues: BTreeSet::new(),
                    routes: self.routes(sender).outgoing,
                    pauses: operation.pauses(group),
                }
            }
            OperationKind::Unlink {
                link,
                generation,
                give_up,
                ..
            } => Preparation::Seal {
                links: BTreeMap::from([(link.clone(), *generation)]),
                give_up: *give_up,
            },
            OperationKind::Remove { group: removed, .. } => Preparation::Seal {
                links: self
                    .links_of(group)
                    .filter(|(_, link)| {
                        group == *removed || link.route.receiver == Receiver::Fsm(*removed)
                    })
                    .map(|(name, link)| (name.clone(), link.route.generation))
                    .collect(),
                give_up: false,
            },
            OperationKind::CancelRestore { .. } => Preparation::StayEmpty,
        })
    }
}
