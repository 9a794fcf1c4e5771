//! Checks a request for an operation, and locks its members.

use std::collections::BTreeSet;

use coracle_proto::{GroupId, Index};

use crate::directory::state::check_fsm_name;
use crate::directory::{DirectoryState, LinkRefusal, Refusal, tenant_of};
use crate::operations::{
    MAX_ACTIVE_OPERATIONS, MAX_MEMBERS, MAX_TIMEOUT_SECONDS, Member, MemberState, NewOperation,
    Operation, OperationId, OperationKind, OperationPhase, OperationRefusal, RestoreLink,
    RestoreState, RestoreTarget,
};

impl DirectoryState {
    pub(super) fn begin_operation(
        &mut self,
        now: (Index, u64),
        new: NewOperation,
    ) -> Result<OperationId, Refusal> {
        if let Some(earlier) = self
            .operations()
            .find(|earlier| earlier.key == new.key && has_same_subject(earlier, &new.kind))
        {
            return Ok(earlier.id);
        }
        for group in self.overridden_by(&new.kind) {
            self.abandon_member(now, group);
        }
        let members = self.members_for(&new.kind)?;
        let tenant =
            tenant_of(&members.first().ok_or(OperationRefusal::BadMembers)?.fsm).to_owned();
        if members
            .iter()
            .any(|member| tenant_of(&member.fsm) != tenant)
        {
            return Err(OperationRefusal::BadMembers.into());
        }
        self.check_tenant(&tenant)?;
        let active = self
            .active_operations()
            .filter(|operation| operation.tenant == tenant)
            .count();
        let (index, began) = now;
        let id = self.operations.last_id.saturating_add(1).max(index);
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
        self.operations.last_id = id;
        for group in operation.groups().chain(operation.halted_groups()) {
            self.operations.locks.insert(group, id);
        }
        self.advance(now, operation);
        Ok(id)
    }

    /// The groups whose locks a request overrides, because they cannot finish their operations.
    fn overridden_by(&self, kind: &OperationKind) -> Vec<GroupId> {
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
            OperationKind::Restore { states, .. } => states
                .iter()
                .filter_map(|state| match state.target {
                    RestoreTarget::Halted { group, .. } if is_committed(group) => Some(group),
                    _ => None,
                })
                .collect(),
            _ => Vec::new(),
        }
    }

    fn members_for(&self, kind: &OperationKind) -> Result<Vec<Member>, Refusal> {
        match kind {
            OperationKind::Restore { states, links } => self.members_of_restore(states, links),
            OperationKind::Unlink {
                sender,
                link,
                generation,
                ..
            } => {
                self.active_name(*sender)?;
                let member = self.unlocked_member(*sender)?;
                if self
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
                if *is_lost || self.links_of(*group).next().is_none() {
                    removed.state = MemberState::Prepared;
                }
                let mut senders =
                    BTreeSet::from_iter(self.links_to(*group).map(|(sender, _)| sender));
                senders.remove(group);
                let senders = senders
                    .into_iter()
                    .map(|sender| self.unlocked_member(sender));
                std::iter::once(Ok(removed)).chain(senders).collect()
            }
            OperationKind::CancelRestore { group } => {
                let mut member = self.unlocked_member(*group)?;
                if !self.is_for_restore(*group) {
                    return Err(OperationRefusal::NotAwaiting { fsm: member.fsm }.into());
                }
                if self.is_linked(*group) {
                    return Err(OperationRefusal::Linked { fsm: member.fsm }.into());
                }
                if self.fsm_of(*group).is_some_and(|(_, fsm)| fsm.retiring) {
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
                self.check_unreserved(&fsm.name)?;
                if let Some(existing) = self.fsm(&fsm.name) {
                    let name = self.active_name(existing.group)?.to_owned();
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
        self.active_name(group)?;
        let member = self.unlocked_member(group)?;
        if self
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
            .fsm_of(group)
            .ok_or(Refusal::UnknownGroup { group: group.0 })?;
        self.check_unlocked(group)?;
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
fn has_same_subject(earlier: &Operation, kind: &OperationKind) -> bool {
    let OperationKind::Restore { states, .. } = kind else {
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
