//! The directory's record of [recoveries](crate::recovery). Requires the feature `operations`.
//!
//! A *recovery* rebuilds a group that has lost its majority from one surviving replica, the *source*. The *directory*
//! is the cluster's replicated metadata, kept by Raft group 0.

use std::collections::BTreeSet;

use coracle_proto::quorum::majority;
use coracle_proto::{GroupId, Index, NodeId};
use rpds::RedBlackTreeMapSync;
use serde::{Deserialize, Serialize};

use super::command::DirectoryCommand;
use super::fsm::{Fsm, Placement};
use super::membership::Membership;
use super::operations::Coordinator;
use super::refusal::Refusal;
use super::replicas::Placer;
use super::state::{CommandResult, DirectoryState};
use crate::operations::OperationPhase;
use crate::recovery::{Recovery, RecoveryStep};

/// The recoveries in progress. The directory is cloned for every entry, and all fsms may be recovering at once.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Stored", into = "Stored")]
pub(super) struct Recoveries {
    fsms: RedBlackTreeMapSync<GroupId, Recovery>,
    pub(super) needs_backup_review: bool,
}

type Stored = (Vec<(GroupId, Recovery)>, bool);

impl From<Stored> for Recoveries {
    fn from((fsms, needs_backup_review): Stored) -> Self {
        Self {
            fsms: fsms.into_iter().collect(),
            needs_backup_review,
        }
    }
}

impl From<Recoveries> for Stored {
    fn from(recoveries: Recoveries) -> Self {
        let fsms = recoveries
            .fsms
            .iter()
            .map(|(group, recovery)| (*group, recovery.clone()));
        (fsms.collect(), recoveries.needs_backup_review)
    }
}

impl Recoveries {
    pub(super) fn is_used(&self) -> bool {
        !self.fsms.is_empty() || self.needs_backup_review
    }

    pub(super) fn remove(&mut self, group: GroupId) {
        self.fsms.remove_mut(&group);
    }
}

/// Records the start and the end of recoveries.
pub(super) struct RecoveryRecorder<'a> {
    state: &'a mut DirectoryState,
}

impl<'a> RecoveryRecorder<'a> {
    pub(super) fn new(state: &'a mut DirectoryState) -> Self {
        Self { state }
    }

    pub(super) fn apply(&mut self, index: Index, time: u64, step: RecoveryStep) -> CommandResult {
        match step {
            RecoveryStep::Begin {
                group,
                recovery,
                lost,
            } => self.begin((index, time), group, recovery, &lost)?,
            RecoveryStep::Finish {
                group,
                index,
                members,
            } => {
                if self
                    .state
                    .recovery_of(group)
                    .is_some_and(|recovery| recovery.index == index)
                    && let Some(fsm) = self.state.fsms.of_mut(group)
                {
                    fsm.members = Some(members);
                    self.state.recoveries.remove(group);
                }
            }
            RecoveryStep::RequireBackupReview => self.state.recoveries.needs_backup_review = true,
        }
        Ok(Vec::new())
    }

    fn begin(
        &mut self,
        (index, time): (Index, u64),
        group: GroupId,
        recovery: Recovery,
        lost: &BTreeSet<NodeId>,
    ) -> Result<(), Refusal> {
        self.state
            .fsm_of(group)
            .ok_or(Refusal::UnknownGroup { group: group.0 })?;
        let remains = |node: NodeId| !self.state.members.is_removed(node) && !lost.contains(&node);
        // A second source would form a second group.
        let has_other_source = self
            .state
            .recovery_of(group)
            .is_some_and(|earlier| earlier.source != recovery.source && remains(earlier.source));
        if has_other_source || self.state.highest_index_of(group) >= recovery.index {
            return Ok(());
        }
        if !remains(recovery.source) {
            return Err(Refusal::RemovedNode {
                node: recovery.source.0,
            });
        }
        if !lost.is_empty() {
            Membership::new(self.state).drop_lost_nodes(index, lost)?;
        }
        if self
            .state
            .lock_of(group)
            .is_some_and(|operation| operation.phase == OperationPhase::Preparing)
        {
            Coordinator::new(self.state).abandon_member((index, time), group);
        }
        Placer::new(self.state).vacate_removed_nodes(group, recovery.source);
        self.state.recoveries.needs_backup_review |= self.state.backups.is_some();
        self.state.recoveries.fsms.insert_mut(group, recovery);
        Ok(())
    }
}

impl DirectoryState {
    /// The recovery of an fsm, while it is in progress.
    pub fn recovery_of(&self, group: GroupId) -> Option<&Recovery> {
        self.recoveries.fsms.get(&group)
    }

    /// Returns true from a recovery, a restore of the cluster, or the removal of an unavailable fsm, until an admin
    /// sets or ends the backup schedule.
    ///
    /// Meanwhile the schedule prunes nothing, because an older backup may have data that the cluster has lost.
    pub fn needs_backup_review(&self) -> bool {
        self.recoveries.needs_backup_review
    }

    /// Returns true if an fsm has no majority without the nodes that are removed, or are leaving and unreachable.
    pub fn has_lost_majority(&self, fsm: &Fsm, is_unreachable: impl Fn(NodeId) -> bool) -> bool {
        let is_lost = |node: NodeId| match self.members.nodes.get(&node) {
            Some(member) => member.leaving && is_unreachable(node),
            None => self.members.is_removed(node),
        };
        let voters = fsm.voters();
        voters.iter().filter(|node| !is_lost(**node)).count() < majority(voters.len())
    }

    /// Returns true if some fsm is placed on named nodes, and all its voters are among the lost nodes.
    ///
    /// The removal of those nodes then has to be forced.
    pub fn loses_named_voters(&self, is_lost: impl Fn(&NodeId) -> bool) -> bool {
        self.fsms.iter().any(|(_, fsm)| {
            matches!(fsm.placement, Placement::Nodes(_))
                && !fsm.retiring
                && self.wanted(fsm).voters.iter().all(&is_lost)
        })
    }

    /// Returns the commands that let the `removal` of a lost node succeed: an fsm that names no other voter is placed
    /// on all nodes. Its data stays, and moves if the node comes back. Fails if the removal would still be refused.
    pub fn placements_before(
        &self,
        removal: &DirectoryCommand,
    ) -> Result<Vec<DirectoryCommand>, Refusal> {
        let (mut trial, mut commands) = (self.clone(), Vec::new());
        let index = self.members.index + 1;
        loop {
            let name = match trial.apply(index, 0, removal.clone()) {
                Err(Refusal::OnlyPlace { name, .. }) => name,
                result => return result.map(|_| commands),
            };
            let command = DirectoryCommand::PlaceFsm {
                name,
                placement: Placement::All,
            };
            trial.apply(index, 0, command.clone())?;
            commands.push(command);
        }
    }
}
