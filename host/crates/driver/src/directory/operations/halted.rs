//! Restores an fsm that is halted on all its replicas, and therefore cannot prepare.
//!
//! A new group prepares under a temporary name. The halted group is untouched until the commit swaps the two names.
//!
//! An *operation* is a two-phase commit, such as a restore, that the cluster directory coordinates across fsms, its
//! *members*.

use coracle_proto::{GroupId, Index};

use crate::directory::lifecycle::FsmLifecycle;
use crate::directory::{DirectoryState, Fsm, Refusal};
use crate::operations::{Operation, RestoreTarget};

/// Creates the replacement of a halted fsm, and swaps the two when the restore commits.
pub(super) struct HaltedReplacer<'a> {
    state: &'a mut DirectoryState,
}

impl<'a> HaltedReplacer<'a> {
    pub(super) fn new(state: &'a mut DirectoryState) -> Self {
        Self { state }
    }

    /// Creates an empty fsm with the settings of `halted`. No quota applies, because only one of the two will remain.
    pub(super) fn create_replacement(
        &mut self,
        index: Index,
        halted: GroupId,
        base: Index,
    ) -> Result<(), Refusal> {
        let group = GroupId(index);
        if self.state.fsm_of(group).is_some() {
            return Err(Refusal::SameEntry { index });
        }
        let (name, old) = self.state.fsms.copy_of(halted)?;
        let name = match name.split_once('/') {
            Some((tenant, _)) => format!("{tenant}/restoring-{index}"),
            None => format!("restoring-{index}"),
        };
        self.state
            .operations
            .check_unreserved(&self.state.fsms, &name)?;
        if let Some(other) = self.state.fsm(&name) {
            return Err(Refusal::NameTaken {
                name,
                group: other.group.0,
            });
        }
        let nodes = Vec::from_iter(self.state.wanted(&old).voters);
        if nodes.is_empty() {
            return Err(Refusal::BadNodes);
        }
        // The history records a change of plugin before the reconciler reports it, and a halted fsm may never report.
        let plugin = self
            .state
            .histories
            .get(halted)
            .and_then(|history| {
                history
                    .revisions
                    .iter()
                    .rfind(|revision| revision.from != revision.to)
            })
            .map(|revision| revision.to)
            .filter(|plugin| self.state.wants_plugin(plugin))
            .unwrap_or(old.plugin);
        let new = Fsm {
            group,
            plugin,
            created: plugin,
            planned: None,
            limits: self.state.limits_of(&old),
            nodes,
            members: None,
            ..old
        };
        let base = base
            .max(self.state.base_of(halted))
            .max(self.state.highest_index_of(halted));
        self.state.fsms.insert(name, new);
        self.state.bases.extend((base > 0).then_some((group, base)));
        self.state.for_restore.insert(group);
        Ok(())
    }

    /// Gives each replacement the name and the routes of its halted fsm, and retires that fsm.
    pub(super) fn replace_halted(&mut self, operation: &Operation) -> Result<(), Refusal> {
        for (member, state) in operation.restores() {
            let (Some(group), &RestoreTarget::Halted { group: halted, .. }) =
                (member.group, &state.target)
            else {
                continue;
            };
            let (name, old) = self.state.fsms.copy_of(halted)?;
            let (temporary, mut new) = self.state.fsms.copy_of(group)?;
            // Copy the placement again, because it can change while the fsm is locked.
            new.placement.clone_from(&old.placement);
            self.state.keep_tokens_of(halted);
            self.state.fsms.remove(&temporary);
            self.state.fsms.insert(name, new);
            self.state.fsms.insert(temporary, old);
            self.state.links.move_fsm(halted, group);
            self.state.operations.locks.remove(&halted);
            FsmLifecycle::new(self.state).retire_group(halted);
        }
        Ok(())
    }
}

impl DirectoryState {
    /// Whether another group has taken the name of `group`, or a restore is preparing a group that will.
    pub fn is_superseded(&self, name: &str, group: GroupId) -> bool {
        self.fsm(name).is_some_and(|fsm| fsm.group != group)
            || self.lock_of(group).is_some_and(|operation| {
                operation.restores().any(|(_, state)| {
                    matches!(state.target, RestoreTarget::Halted { group: halted, .. } if halted == group)
                })
            })
    }
}
