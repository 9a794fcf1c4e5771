//! Validates a request for an operation, and determines its members.
//!
//! A *revision* is an upgrade, restore or rollback in an fsm's history. An *operation* is a two-phase commit, such as a
//! restore, that the cluster directory coordinates across fsms, its *members*.

use std::collections::BTreeSet;

use coracle_proto::GroupId;

use crate::directory::state::check_fsm_name;
use crate::directory::{DirectoryState, LinkRefusal, Refusal};
use crate::operations::{
    MAX_MEMBERS, Member, MemberState, Operation, OperationKind, OperationRefusal, RestoreLink,
    RestoreState, RestoreTarget,
};

/// Determines the fsms that take part in a new operation, and checks that each is eligible.
pub(super) struct MemberSelector<'a> {
    state: &'a DirectoryState,
}

impl<'a> MemberSelector<'a> {
    pub(super) fn new(state: &'a DirectoryState) -> Self {
        Self { state }
    }

    pub(super) fn members_for(&self, kind: &OperationKind) -> Result<Vec<Member>, Refusal> {
        match kind {
            OperationKind::Restore { states, links }
            | OperationKind::RestoreAndPause { states, links, .. } => {
                self.members_of_restore(states, links)
            }
            OperationKind::Unlink {
                sender,
                link,
                generation,
                ..
            } => {
                self.state.fsms.active_name(*sender)?;
                let member = self.unlocked_member(*sender)?;
                if self
                    .state
                    .link(*sender, link)
                    .map_or(0, |link| link.route.generation)
                    != *generation
                {
                    return Err(LinkRefusal::OtherGeneration { link: link.clone() }.into());
                }
                Ok(vec![member])
            }
            OperationKind::Remove { group, is_lost } => {
                let mut removed = self.unlocked_member(*group)?;
                if *is_lost || self.state.links_of(*group).next().is_none() {
                    removed.state = MemberState::Prepared;
                }
                let mut senders =
                    BTreeSet::from_iter(self.state.links_to(*group).map(|(sender, _)| sender));
                senders.remove(group);
                let senders = senders
                    .into_iter()
                    .map(|sender| self.unlocked_member(sender));
                std::iter::once(Ok(removed)).chain(senders).collect()
            }
            OperationKind::CancelRestore { group } => {
                let mut member = self.unlocked_member(*group)?;
                if !self.state.is_for_restore(*group) {
                    return Err(OperationRefusal::NotAwaiting { fsm: member.fsm }.into());
                }
                if self.state.is_linked(*group) {
                    return Err(OperationRefusal::Linked { fsm: member.fsm }.into());
                }
                if self
                    .state
                    .fsm_of(*group)
                    .is_some_and(|(_, fsm)| fsm.retiring)
                {
                    member.state = MemberState::Prepared;
                }
                Ok(vec![member])
            }
        }
    }

    fn members_of_restore(
        &self,
        states: &[RestoreState],
        links: &[RestoreLink],
    ) -> Result<Vec<Member>, Refusal> {
        if states.len() > MAX_MEMBERS {
            return Err(OperationRefusal::BadMembers.into());
        }
        let members = states
            .iter()
            .map(|state| self.member_of_restore(&state.target))
            .collect::<Result<Vec<_>, _>>()?;
        let names = BTreeSet::from_iter(members.iter().map(|member| &member.fsm));
        let is_internal = |link: &RestoreLink| {
            names.contains(&link.from) && (link.to.is_empty() || names.contains(&link.to))
        };
        if names.len() != members.len() || !links.iter().all(is_internal) {
            return Err(OperationRefusal::BadMembers.into());
        }
        Ok(members)
    }

    fn member_of_restore(&self, target: &RestoreTarget) -> Result<Member, Refusal> {
        match target {
            RestoreTarget::Existing { group, .. } => self.replaceable_member(*group),
            RestoreTarget::Halted { group, .. } => Ok(Member {
                group: None,
                ..self.replaceable_member(*group)?
            }),
            RestoreTarget::New { fsm, .. } => {
                check_fsm_name(&fsm.name)?;
                self.state
                    .operations
                    .check_unreserved(&self.state.fsms, &fsm.name)?;
                if let Some(existing) = self.state.fsm(&fsm.name) {
                    let name = self.state.fsms.active_name(existing.group)?.to_owned();
                    return Err(Refusal::NameTaken {
                        name,
                        group: existing.group.0,
                    });
                }
                Ok(Member {
                    fsm: fsm.name.clone(),
                    group: None,
                    state: MemberState::Waiting,
                })
            }
        }
    }

    /// Returns the member for an fsm that a restore may replace. A pending revision excludes even a halted fsm, which
    /// may resume and acknowledge that revision.
    fn replaceable_member(&self, group: GroupId) -> Result<Member, Refusal> {
        self.state.fsms.active_name(group)?;
        let member = self.unlocked_member(group)?;
        if self
            .state
            .histories
            .get(group)
            .is_some_and(|history| history.pending.is_some())
        {
            return Err(OperationRefusal::PendingRevision { fsm: member.fsm }.into());
        }
        Ok(member)
    }

    fn unlocked_member(&self, group: GroupId) -> Result<Member, Refusal> {
        let (name, _) = self
            .state
            .fsm_of(group)
            .ok_or(Refusal::UnknownGroup { group: group.0 })?;
        self.state
            .operations
            .check_unlocked(&self.state.fsms, group)?;
        Ok(Member {
            fsm: name.to_owned(),
            group: Some(group),
            state: MemberState::Waiting,
        })
    }
}

/// Whether a request asks for the same change as an earlier operation, so that a key never reveals another one.
///
/// A repeated restore may find an fsm that its first attempt has created, or choose other nodes for it.
pub(super) fn has_same_subject(earlier: &Operation, kind: &OperationKind) -> bool {
    let (OperationKind::Restore { states, .. } | OperationKind::RestoreAndPause { states, .. }) =
        kind
    else {
        return earlier.kind == *kind;
    };
    !states.is_empty()
        && earlier.restores().count() == states.len()
        && earlier
            .restores()
            .zip(states)
            .all(|((member, first), again)| {
                first.image == again.image
                    && match &again.target {
                        RestoreTarget::Existing { group, .. } => member.group == Some(*group),
                        RestoreTarget::New { fsm, .. } => member.fsm == fsm.name,
                        RestoreTarget::Halted { group, .. } => {
                            earlier.halted_groups().any(|halted| halted == *group)
                        }
                    }
            })
}
