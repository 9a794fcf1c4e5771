//! Decides the operations that a recovery finds unfinished.
//!
//! An operation commits if the directory or any surviving replica knows that it was committed. Otherwise it aborts.
//!
//! An *operation* is a two-phase commit, such as a restore, that the cluster directory coordinates across fsms, its
//! *members*. An fsm's *mark* records its progress in its last two-phase operation. A *recovery* rebuilds a group that
//! has lost its majority from one surviving replica, the *source*. The *directory* is the cluster's replicated
//! metadata, kept by Raft group 0.

use std::collections::{BTreeMap, BTreeSet};

use coracle_proto::GroupId;

use super::RecoveryEntry;
use crate::directory::DirectoryState;
use crate::operations::{
    Mark, MarkState, MemberReport, OperationAction, OperationEntry, OperationId, OperationPhase,
    OperationStep,
};
use crate::payload::Body;

/// What surviving replicas know about operations. A directory that has lost no entries needs no such evidence.
#[derive(Debug, Default)]
pub struct OperationEvidence {
    latest: BTreeMap<GroupId, OperationId>,
    committed: BTreeSet<OperationId>,
}

impl OperationEvidence {
    /// Adds an entry from the log of a replica.
    pub fn add_entry(&mut self, group: GroupId, entry: &OperationEntry) {
        self.add(group, entry.id, entry.action == OperationAction::Commit);
    }

    /// Adds the mark from the snapshot of a replica.
    pub fn add_mark(&mut self, group: GroupId, mark: &Mark) {
        self.add(
            group,
            mark.id,
            matches!(mark.state, MarkState::Committed(_)),
        );
    }

    fn add(&mut self, group: GroupId, id: OperationId, is_committed: bool) {
        let latest = self.latest.entry(group).or_default();
        *latest = id.max(*latest);
        self.committed.extend(is_committed.then_some(id));
    }

    /// Returns the steps after which every operation in the directory is decided, and no id can be used twice.
    pub fn decisions(&self, directory: &DirectoryState) -> Vec<OperationStep> {
        let highest = self.latest.values().copied().max();
        let mut steps = Vec::from_iter(highest.map(|through| OperationStep::SkipIds { through }));
        for operation in directory.active_operations() {
            let id = operation.id;
            if operation.phase != OperationPhase::Preparing {
                continue;
            }
            let groups: Option<Vec<_>> = operation
                .members
                .iter()
                .map(|member| member.group)
                .collect();
            match groups.filter(|_| self.committed.contains(&id)) {
                // A commit proves that every member had reported this.
                Some(groups) => {
                    steps.extend(groups.into_iter().map(|group| OperationStep::Report {
                        id,
                        group,
                        report: MemberReport::Prepared,
                    }))
                }
                None => steps.push(OperationStep::Cancel { id }),
            }
        }
        steps
    }

    /// Returns the entries after which an fsm is neither frozen nor sealed. The directory has applied the
    /// [decisions](Self::decisions). A replica ignores the entries about operations that it has finished.
    pub fn settlement(&self, directory: &DirectoryState, group: GroupId) -> Vec<Body> {
        let entry = |id, action| Body::Operation(OperationEntry { id, action });
        let latest = self.latest.get(&group).copied();
        let restore = directory.last_restore_of(group);
        let lock = directory.lock_of(group);
        let finishing = lock
            .filter(|operation| operation.phase == OperationPhase::Committed)
            .map(|operation| operation.id);
        let committed = [
            restore,
            finishing,
            latest.filter(|id| self.committed.contains(id)),
        ];
        let mut bodies = Vec::new();
        for id in BTreeSet::from_iter(committed.into_iter().flatten()) {
            bodies.push(entry(id, OperationAction::Commit));
            // Missing a restore of this fsm alone is no different from missing a command.
            let has_partners = directory
                .operation(id)
                .is_none_or(|operation| operation.members.len() > 1);
            if restore == Some(id) && has_partners {
                bodies.push(Body::Recovery(RecoveryEntry::RequireRestore(id)));
            }
        }
        // A higher id than necessary would overwrite the mark that a finishing operation still has to report.
        let last = finishing
            .unwrap_or_else(|| directory.last_operation_id())
            .max(latest.unwrap_or(0));
        bodies.extend((last > 0).then(|| entry(last, OperationAction::Abort)));
        bodies
    }
}
