//! Creates, retires and deletes fsms.
//!
//! To *retire* an fsm is to record its removal in its own log, before its replicas are deleted.

use coracle_proto::{GroupId, Index};

use super::fsm::{Fsm, NewFsm, Placement};
use super::plugins::PluginRegistry;
use super::refusal::Refusal;
use super::replicas::{MoveReason, Placer, ReplicaSet};
use super::state::{CommandResult, DirectoryState, check_fsm_name};
use super::tenant::{TenantRegistry, tenant_of};
use crate::features::Feature;

/// Adds and removes an fsm together with all records that refer to its group.
pub(super) struct FsmLifecycle<'a> {
    state: &'a mut DirectoryState,
}

impl<'a> FsmLifecycle<'a> {
    pub(super) fn new(state: &'a mut DirectoryState) -> Self {
        Self { state }
    }

    pub(super) fn create(&mut self, index: Index, new: NewFsm, base: Index) -> CommandResult {
        check_fsm_name(&new.name)?;
        check_sorted(&new)?;
        let reply = |group: GroupId| group.0.to_le_bytes().to_vec();
        if let Some(old) = self.state.fsms.get(&new.name) {
            let (name, group) = (new.name.clone(), old.group.0);
            let is_same = is_same_request(old, &new) && base <= self.state.base_of(old.group);
            return match (old.retiring, is_same) {
                (true, _) => Err(Refusal::Retiring { name, group }),
                (false, true) => Ok(reply(old.group)),
                (false, false) => Err(Refusal::NameTaken { name, group }),
            };
        }
        if !self.state.may_use(tenant_of(&new.name), &new.plugin) {
            return Err(Refusal::UnknownPlugin { plugin: new.plugin });
        }
        self.state.check_signed(&new.name, new.plugin)?;
        self.state.check_room(&new)?;
        // The requester may have missed a node's removal, and nothing would correct the group later.
        if !self.state.members.nodes.is_empty() {
            self.state.members.check_nodes(&new.nodes)?;
        }
        let group = GroupId(index);
        if self.state.fsm_of(group).is_some() {
            return Err(Refusal::SameEntry { index });
        }
        let fsm = Fsm {
            group,
            plugin: new.plugin,
            created: new.plugin,
            planned: None,
            config: new.config,
            limits: new.limits,
            nodes: new.nodes,
            retiring: false,
            placement: Placement::All,
            members: None,
        };
        self.state.fsms.insert(new.name.clone(), fsm);
        TenantRegistry::new(self.state).release_over_quota(tenant_of(&new.name));
        self.state.bases.extend((base > 0).then_some((group, base)));
        // Recomputing the unused plugins may scan all fsms, and only a plugin's first fsm changes the result. Older
        // releases always recompute, and may find more after a migration.
        if self.state.unused.contains(&new.plugin) || !self.state.uses(Feature::CreateMany) {
            PluginRegistry::new(self.state).evict_unused();
        }
        Ok(reply(group))
    }

    /// Creates an fsm that awaits a restore. A retry leaves the existing fsm unchanged.
    pub(super) fn create_for_restore(
        &mut self,
        index: Index,
        new: NewFsm,
        base: Index,
    ) -> CommandResult {
        let is_new = !self.state.fsms.contains_key(&new.name);
        let reply = self.create(index, new, base)?;
        self.state
            .for_restore
            .extend(is_new.then_some(GroupId(index)));
        Ok(reply)
    }

    pub(super) fn retire(&mut self, name: String) -> CommandResult {
        let group = self
            .state
            .fsm(&name)
            .ok_or(Refusal::UnknownFsm { name })?
            .group;
        self.remove_group(group);
        Ok(Vec::new())
    }

    /// Retires a group and ends the tokens of its fsm.
    pub(super) fn remove_group(&mut self, group: GroupId) {
        self.state.end_tokens_of(group);
        self.retire_group(group);
    }

    /// Retires a group that has never had a state, or whose fsm continues in another group.
    pub(super) fn retire_group(&mut self, group: GroupId) {
        if let Some(fsm) = self.state.fsms.of_mut(group) {
            fsm.retiring = true;
            self.state.links.remove_fsm(group);
        }
    }

    pub(super) fn drop_fsm(&mut self, group: GroupId) -> CommandResult {
        let found = self.state.fsm_of(group);
        match found.map(|(name, fsm)| (name.to_owned(), fsm.retiring)) {
            Some((name, true)) => {
                self.state.fsms.remove(&name);
                self.state.limits.remove(&group);
                self.state.bases.remove(&group);
                self.state.recoveries.remove(group);
                self.state.for_restore.remove(&group);
                self.state.histories.remove(group);
                self.state.operations.forget_group(group);
                self.state.ownership.storage.remove(&group);
                PluginRegistry::new(self.state).evict_unused();
                Ok(Vec::new())
            }
            Some((_, false)) => Err(Refusal::NotRetiring { group: group.0 }),
            None => Ok(Vec::new()),
        }
    }

    /// Creates an fsm whose first voters are the nodes of its replicas.
    pub(super) fn create_placed(
        &mut self,
        index: Index,
        mut new: NewFsm,
        count: u8,
        (base, for_restore): (Index, bool),
    ) -> CommandResult {
        let name = new.name.clone();
        if let Some(old) = self.state.fsms.get(&name) {
            if !old.retiring && old.replica_set().is_none_or(|set| set.count != count) {
                let group = old.group.0;
                return Err(Refusal::NameTaken { name, group });
            }
            // A retry may have chosen other nodes, because the loads have changed.
            new.nodes.clone_from(&old.nodes);
            return self.create(index, new, base);
        }
        self.state
            .placement
            .of(tenant_of(&name))
            .check_count(count)?;
        self.state.members.check_hosts(&new.nodes, &[])?;
        let (nodes, reason) = (new.nodes.clone(), MoveReason::Count);
        let reply = match for_restore {
            true => self.create_for_restore(index, new, base)?,
            false => self.create(index, new, base)?,
        };
        Placer::new(self.state).set_replicas(
            GroupId(index),
            ReplicaSet {
                count,
                nodes,
                reason,
            },
        );
        Ok(reply)
    }
}

/// Returns true if `new` repeats the request that created `old`, so that a retry gets the same group.
fn is_same_request(old: &Fsm, new: &NewFsm) -> bool {
    old.created == new.plugin
        && old.config == new.config
        && old.limits == new.limits
        && old.nodes == new.nodes
}

fn check_sorted(fsm: &NewFsm) -> Result<(), Refusal> {
    if fsm.nodes.is_empty() || !fsm.nodes.is_sorted_by(|a, b| a < b) {
        return Err(Refusal::BadNodes);
    }
    if !fsm.config.is_sorted_by(|(a, _), (b, _)| a < b) {
        return Err(Refusal::BadConfig);
    }
    Ok(())
}
