//! The directory's record of an operation. New variants go to the end of each enum.
//!
//! An *operation* is a two-phase commit, such as a restore, that the cluster directory coordinates across fsms, its
//! *members*. The *directory* is the cluster's replicated metadata, kept by Raft group 0.

use coracle_proto::{GroupId, Index};
use serde::{Deserialize, Serialize};

use super::{AbortReason, OperationId, OperationKind, RestoreState, RestoreTarget};
use crate::directory::Author;

/// An operation that is in progress or has ended recently.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Operation {
    pub id: OperationId,
    pub key: u128,
    pub by: Author,
    pub tenant: String,
    /// Nanoseconds since the Unix epoch.
    pub began: u64,
    pub timeout_seconds: u32,
    pub kind: OperationKind,
    /// For a restore, in the order of its states. Otherwise the fsm that the request names comes first.
    pub members: Vec<Member>,
    pub phase: OperationPhase,
}

/// An fsm that takes part in an operation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    pub fsm: String,
    /// `None` until the operation has created the fsm.
    pub group: Option<GroupId>,
    pub state: MemberState,
}

/// The progress of a member, as last reported.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum MemberState {
    Waiting,
    Prepared,
    /// The index of the commit in the member's log, or 0 if the operation removes the member.
    Done(Index),
    /// The member was lost after the decision.
    Abandoned,
}

/// The progress of an operation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum OperationPhase {
    /// The outcome is undecided, and nothing irreversible has happened.
    Preparing,
    /// The operation can no longer abort.
    Committed,
    /// Every member is done or abandoned.
    Done,
    Aborted(AbortReason),
}

impl Operation {
    pub fn is_active(&self) -> bool {
        matches!(
            self.phase,
            OperationPhase::Preparing | OperationPhase::Committed
        )
    }

    pub fn member(&self, group: GroupId) -> Option<&Member> {
        self.members
            .iter()
            .find(|member| member.group == Some(group))
    }

    /// The groups of the members that exist.
    pub fn groups(&self) -> impl Iterator<Item = GroupId> {
        self.members.iter().filter_map(|member| member.group)
    }

    /// The groups that a restore replaces with new groups. They are locked, but are not members.
    pub fn halted_groups(&self) -> impl Iterator<Item = GroupId> {
        self.restores().filter_map(|(_, state)| match state.target {
            RestoreTarget::Halted { group, .. } => Some(group),
            RestoreTarget::Existing { .. } | RestoreTarget::New { .. } => None,
        })
    }

    /// The members that must report before the next phase begins.
    pub fn waits_for(&self) -> impl Iterator<Item = &Member> {
        self.members.iter().filter(|member| {
            matches!(
                (&self.phase, member.state),
                (OperationPhase::Preparing, MemberState::Waiting)
                    | (OperationPhase::Committed, MemberState::Prepared)
            )
        })
    }

    /// A number that grows whenever a member is created or prepared.
    pub fn progress(&self) -> u32 {
        let steps = |member: &Member| {
            u32::from(member.group.is_some()) + u32::from(member.state != MemberState::Waiting)
        };
        self.members.iter().map(steps).sum()
    }

    /// The members of a restore with their states. Other kinds have none.
    pub fn restores(&self) -> impl Iterator<Item = (&Member, &RestoreState)> {
        let states = match &self.kind {
            OperationKind::Restore { states, .. }
            | OperationKind::RestoreAndPause { states, .. } => states.as_slice(),
            _ => &[],
        };
        self.members.iter().zip(states)
    }

    /// The state that this operation restores into a group.
    pub fn restore_of(&self, group: GroupId) -> Option<&RestoreState> {
        self.restores()
            .find_map(|(member, state)| (member.group == Some(group)).then_some(state))
    }

    /// Whether this operation pauses a group when it restores the group's state.
    pub fn pauses(&self, group: GroupId) -> bool {
        let OperationKind::RestoreAndPause { paused, .. } = &self.kind else {
            return false;
        };
        let mut members = paused
            .iter()
            .filter_map(|position| self.members.get(*position));
        members.any(|member| member.group == Some(group))
    }

    pub(crate) fn set_state(&mut self, group: GroupId, state: MemberState) {
        if let Some(member) = self
            .members
            .iter_mut()
            .find(|member| member.group == Some(group))
        {
            member.state = state;
        }
    }
}
