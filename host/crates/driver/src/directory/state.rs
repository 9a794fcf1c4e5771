//! The state of the directory: the desired fsms, plugins and nodes.

use std::collections::{BTreeMap, BTreeSet};

use coracle_contract::{Digest, Limits};
use coracle_proto::{GroupId, Index, NodeId};
use serde::{Deserialize, Serialize};

use super::access::AccessTokens;
use super::audit::Trail;
use super::authority::Authorities;
use super::backups::Backups;
use super::command::DirectoryCommand;
use super::fsm::{Fsm, GroupMembers, NewFsm, Placement, Wanted};
use super::fsms::Fsms;
use super::history::Histories;
use super::link_table::LinkTable;
use super::members::ClusterMembers;
use super::node::NodeRole;
use super::operations::Operations;
use super::ownership::Ownership;
use super::plugins::Plugin;
use super::recoveries::Recoveries;
use super::refusal::Refusal;
use super::replicas::PlacementRules;
use super::signatures::Signer;
use super::tenant::{DEFAULT_TENANT, Quotas, tenant_of};
use super::verification::{Lineage, Verification};
use super::versions::{self, InUse};
use crate::features::Feature;

/// The maximum length of an fsm's name, excluding the tenant prefix.
pub const MAX_NAME: usize = 63;

/// The answer to a command.
pub(super) type CommandResult = Result<Vec<u8>, Refusal>;

/// The state of the directory.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct DirectoryState {
    /// The plugins that may be used.
    pub plugins: BTreeMap<Digest, Plugin>,
    pub fsms: Fsms,
    /// The nodes and join tokens.
    pub members: ClusterMembers,
    /// The plugins that no fsm uses, longest unused first.
    pub(super) unused: Vec<Digest>,
    /// The access tokens.
    pub access: AccessTokens,
    /// The tenants and their quotas. Includes [`DEFAULT_TENANT`] only if it has quotas.
    pub tenants: BTreeMap<String, Quotas>,
    /// The tenants that have uploaded each plugin, and alone may use it. All tenants may use a plugin without an entry.
    pub(super) owners: BTreeMap<Digest, BTreeSet<String>>,
    /// The signers that each tenant trusts. A tenant without an entry requires no signature.
    pub signers: BTreeMap<String, BTreeSet<Signer>>,
    /// The signers of each plugin.
    pub(super) signatures: BTreeMap<Digest, BTreeSet<Signer>>,
    /// The audit trail.
    pub trail: Trail,
    /// The certificate authorities that the nodes trust.
    pub authorities: Authorities,
    /// The limits that were changed after an fsm's creation, each with the fsm's commit index at the change.
    pub limits: BTreeMap<GroupId, (Limits, Index)>,
    /// The names of the features that are in use.
    pub features: BTreeSet<String>,
    /// The index before the first entry, for logs that do not begin at 1.
    pub(super) bases: BTreeMap<GroupId, Index>,
    /// The upgrades, restores and rollbacks of fsms.
    pub histories: Histories,
    /// The schedule of backups, if there is one.
    pub backups: Option<Backups>,
    /// The groups that get their state machine from a restore. Only a group's own log records whether that has
    /// happened.
    pub(super) for_restore: BTreeSet<GroupId>,
    /// See [`Verification::of`].
    pub(super) verification: Option<Verification>,
    /// The cluster's identity in backups, set when the feature `verified-backups` is first used.
    pub lineage: Option<Lineage>,
    /// How many replicas fsms get, and when those of a node that is down are replaced.
    pub placement: PlacementRules,
    /// The links of all fsms. They include hook secrets, so the encoded state must not leave the nodes.
    pub(super) links: LinkTable,
    /// The operations in progress, their locks, and the last outcomes.
    pub(super) operations: Operations,
    /// The ids of tenants, and the storage that fsms use beyond their routes and limits.
    pub(super) ownership: Ownership,
    pub(super) recoveries: Recoveries,
}

impl DirectoryState {
    pub fn fsm(&self, name: &str) -> Option<&Fsm> {
        self.fsms.get(name)
    }

    /// The name of the fsm of this group, and the fsm.
    pub fn fsm_of(&self, group: GroupId) -> Option<(&str, &Fsm)> {
        self.fsms.of(group)
    }

    /// Returns an fsm's current limits.
    pub fn limits_of(&self, fsm: &Fsm) -> Limits {
        self.limits
            .get(&fsm.group)
            .map_or(fsm.limits, |change| change.0)
    }

    /// Returns the index before the first entry of a group's log.
    pub fn base_of(&self, group: GroupId) -> Index {
        self.bases.get(&group).copied().unwrap_or(0)
    }

    /// Returns the highest index of a group's log in the directory's records of its members, limits and revisions.
    pub fn highest_index_of(&self, group: GroupId) -> Index {
        let members = self.fsm_of(group).and_then(|(_, fsm)| fsm.members.as_ref());
        let revision = self
            .histories
            .get(group)
            .and_then(|history| history.revisions.last());
        let known = [
            members.map(|members| members.index),
            self.limits.get(&group).map(|change| change.1),
            revision.map(|revision| revision.index),
        ];
        known.into_iter().flatten().max().unwrap_or(0)
    }

    /// Returns true if the group was created for a restore, whether or not that has happened yet.
    pub fn is_for_restore(&self, group: GroupId) -> bool {
        self.for_restore.contains(&group)
    }

    /// Returns true if `feature` is in use, so that all current and future nodes support it.
    pub fn uses(&self, feature: Feature) -> bool {
        self.features.contains(feature.name())
    }

    /// The version of the contract for an fsm that is created or upgraded now. Without a feature it is `fallback`.
    pub fn contract_or(&self, fallback: &str) -> String {
        match self.uses(Feature::TimerValues) {
            true => coracle_contract::timer_values::CONTRACT.to_owned(),
            false => fallback.to_owned(),
        }
    }

    /// Encodes the state in the oldest format version that loses no data.
    pub fn encode(&self) -> Vec<u8> {
        let present =
            postcard::to_stdvec(self).expect("invariant: serializing to memory cannot fail");
        let in_use = InUse {
            limits: !self.limits.is_empty(),
            features: !self.features.is_empty(),
            bases: !self.bases.is_empty(),
            histories: self.histories.iter().next().is_some(),
            backups: self.backups.is_some(),
            for_restore: !self.for_restore.is_empty(),
            lineage: self.lineage.is_some() || self.verification.is_some(),
            placement: self.uses(Feature::Placement) || self.placement != PlacementRules::default(),
            links: self.links.is_used(),
            operations: self.operations.is_used(),
            ownership: self.ownership.is_used(),
            recoveries: self.recoveries.is_used(),
        };
        versions::pack(&present, in_use)
    }

    /// Reads what `encode` wrote, also in older versions.
    pub fn decode(bytes: &[u8]) -> Result<Self, String> {
        postcard::from_bytes(&versions::unpack(bytes)?)
            .map_err(|error| format!("malformed directory state: {error}"))
    }

    /// Returns the desired members of group 0. Every node has a full replica, and a leaving node stays until it is
    /// dropped.
    pub fn wanted_system(&self) -> Wanted {
        let nodes = self.members.nodes.iter();
        let (voters, learners): (Vec<_>, Vec<_>) = nodes.partition(|(_, node)| node.role.votes());
        let ids = |nodes: Vec<(&NodeId, _)>| nodes.into_iter().map(|(id, _)| *id).collect();
        Wanted {
            voters: ids(voters),
            learners: ids(learners),
            witnesses: BTreeSet::new(),
        }
    }

    /// Returns the desired members of an fsm's group.
    pub fn wanted(&self, fsm: &Fsm) -> Wanted {
        // Node roles do not apply to a replica set. A leaving node stays until a replacement is chosen.
        if let Some(set) = fsm.replica_set() {
            let voters = set.nodes.iter().copied().collect();
            return Wanted {
                voters,
                ..Wanted::default()
            };
        }
        let here = |role| {
            let mut nodes = self.members.with_role(role);
            if let Placement::Nodes(placed) = &fsm.placement {
                nodes.retain(|node| placed.contains(node));
            }
            nodes
        };
        let voters = here(NodeRole::Voter);
        // Use fewer witnesses than voters. More would add no fault tolerance, and a single voter with a witness would
        // need both nodes to be up.
        let useful = voters.len().saturating_sub(1);
        let witnesses = here(NodeRole::Witness).into_iter().take(useful);
        Wanted {
            learners: here(NodeRole::Learner),
            witnesses: witnesses.collect(),
            voters,
        }
    }

    /// Applies one command of the entry at `index` with the entry's time, nanoseconds since the
    /// Unix epoch; returns the reply. A refusal changes nothing.
    pub fn apply(&mut self, index: Index, time: u64, command: DirectoryCommand) -> CommandResult {
        self.check_locks(&command)?;
        self.check_measured_usage(&command)?;
        let reply = self.dispatch(index, time, command)?;
        self.links.forget_secrets(time);
        Ok(reply)
    }

    fn dispatch(&mut self, index: Index, time: u64, command: DirectoryCommand) -> CommandResult {
        use DirectoryCommand as C;
        let members = &mut self.members;
        match command {
            C::RegisterPlugin { digest, plugin } => self.register_plugin(digest, plugin),
            C::CreateFsm(new) => self.create(index, new, 0),
            C::CreateFsmAbove { fsm, base } => self.create(index, fsm, base),
            C::CreateFsmForRestore { fsm, base } => self.create_for_restore(index, fsm, base),
            C::CreatePlacedFsm {
                fsm,
                replicas,
                base,
                for_restore,
            } => self.create_placed(index, fsm, replicas, (base, for_restore)),
            C::Placement(step) => self.step_placement(step),
            C::Links(step) => self.step_links(index, time, step),
            C::Recovery(step) => self.step_recovery(index, time, step),
            C::Operation(step) => self.step_operation((index, time), step),
            C::Ownership(step) => self.step_ownership(index, time, step),
            C::SetFsmPlugin { group, plugin } => self.set_plugin(group, plugin),
            C::RetireFsm { name } => self.retire(name),
            C::DropFsm { group } => self.drop_fsm(group),
            C::FoundCluster { cluster, founders } => members.found(index, cluster, founders),
            C::AddNode(new) => members.add(index, time, new),
            C::SetNodeRole {
                node,
                role,
                expected,
            } => self.change_node(node, |state| {
                state.members.set_role(index, node, role, expected)
            }),
            C::ReplaceNode { old, new, expected } => {
                self.change_node(old, |state| state.replace_node(index, old, new, expected))
            }
            C::CompleteStaging { node, expected } => self.complete_staging(index, node, expected),
            C::SetNodeAddress {
                node,
                quic,
                http,
                expected,
            } => members.set_address(index, node, (quic, http), expected),
            C::SetPriority {
                node,
                priority,
                expected,
            } => members.set_priority(index, node, priority, expected),
            C::RemoveNode { node, expected } => {
                self.change_node(node, |state| state.members.remove(index, node, expected))
            }
            C::DropNode { node, expected } => self.drop_node(index, node, expected),
            C::CreateToken { id, token } => members.create_token(time, id, token),
            C::RevokeToken { id } => members.revoke_token(id),
            C::ReportMembers { group, members } => self.report_members(group, members),
            C::PlaceFsm { name, placement } => self.place(name, placement),
            C::PlanUpgrade { group, plugin } => self.plan_upgrade(group, plugin),
            C::SetLimits {
                group,
                limits,
                seen,
            } => self.set_limits(group, limits, seen),
            C::FoundAccess { token } => self.found_access(token),
            C::CreateAccess { digest, by, token } => self.create_access(time, (digest, by), token),
            C::RevokeAccess { digest } => self.revoke_access(digest),
            C::SetTenant { name, quotas } => {
                self.create_or_update_tenant((index, time), &name, quotas)
            }
            C::RemoveTenant { name } => self.remove_tenant(&name),
            C::UploadPlugin {
                digest,
                plugin,
                tenant,
            } => self.upload_plugin(digest, plugin, tenant),
            C::BeginDeed { id, deed } => self.trail.record_start(time, id, deed),
            C::EndDeed { id, outcome } => self.trail.record_outcome(id, outcome),
            C::SetSigners { tenant, signers } => self.set_signers(tenant, signers),
            C::SignPlugin { plugin, signer } => self.sign_plugin(plugin, signer),
            C::ReplaceAuthority(step) => self.authorities.replace(step),
            C::Revise { group, step } => self.revise(group, step),
            C::UseFeature { name, members } => self.use_feature((index, time), name, members),
            C::RewindTokens { from, to } => self.rewind_tokens(from.max(time), to),
            C::Backups(step) => self.step_backups(index, time, step),
        }
    }

    fn use_feature(
        &mut self,
        (index, time): (Index, u64),
        name: String,
        members: Index,
    ) -> CommandResult {
        check_name(&name)?;
        if !self.features.contains(&name) {
            self.members.check_index(Some(members))?;
            if name == Feature::VerifiedBackups.name() {
                let (time, ancestors) = (time / 1000, Vec::new());
                self.lineage = Some(Lineage {
                    index,
                    time,
                    ancestors,
                });
            }
            if name == Feature::Operations.name() {
                self.identify_existing_tenants((index, time));
            }
            self.features.insert(name);
        }
        Ok(Vec::new())
    }

    pub(super) fn create(&mut self, index: Index, new: NewFsm, base: Index) -> CommandResult {
        check_fsm_name(&new.name)?;
        check_unique(&new)?;
        let reply = |group: GroupId| group.0.to_le_bytes().to_vec();
        if let Some(old) = self.fsms.get(&new.name) {
            let (name, group) = (new.name.clone(), old.group.0);
            let is_same = is_same_request(old, &new) && base <= self.base_of(old.group);
            return match (old.retiring, is_same) {
                (true, _) => Err(Refusal::Retiring { name, group }),
                (false, true) => Ok(reply(old.group)),
                (false, false) => Err(Refusal::NameTaken { name, group }),
            };
        }
        if !self.may_use(tenant_of(&new.name), &new.plugin) {
            return Err(Refusal::UnknownPlugin { plugin: new.plugin });
        }
        self.check_signed(&new.name, new.plugin)?;
        self.check_room(&new)?;
        // The requester may have missed a node's removal, and nothing would correct the group later.
        if !self.members.nodes.is_empty() {
            self.check_nodes(&new.nodes)?;
        }
        let group = GroupId(index);
        if self.fsm_of(group).is_some() {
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
        self.fsms.insert(new.name.clone(), fsm);
        self.release_over_quota(tenant_of(&new.name));
        self.bases.extend((base > 0).then_some((group, base)));
        // Recomputing the unused plugins may scan all fsms, and only a plugin's first fsm changes the result. Older
        // releases always recompute, and may find more after a migration.
        if self.unused.contains(&new.plugin) || !self.uses(Feature::CreateMany) {
            self.evict_unused();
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
        let is_new = !self.fsms.contains_key(&new.name);
        let reply = self.create(index, new, base)?;
        self.for_restore.extend(is_new.then_some(GroupId(index)));
        Ok(reply)
    }

    /// Refuses nodes that are unknown or leaving.
    fn check_nodes(&self, nodes: &[NodeId]) -> Result<(), Refusal> {
        let stays = |node: &NodeId| self.members.nodes.get(node).is_some_and(|n| !n.leaving);
        match nodes.iter().find(|node| !stays(node)) {
            Some(node) => Err(Refusal::BadPlacement { node: node.0 }),
            None => Ok(()),
        }
    }

    fn retire(&mut self, name: String) -> CommandResult {
        let group = self.fsm(&name).ok_or(Refusal::UnknownFsm { name })?.group;
        self.retire_group(group);
        Ok(Vec::new())
    }

    pub(super) fn retire_group(&mut self, group: GroupId) {
        if let Some(fsm) = self.fsms.of_mut(group) {
            fsm.retiring = true;
            self.links.remove_fsm(group);
        }
    }

    fn report_members(&mut self, group: GroupId, members: GroupMembers) -> CommandResult {
        let unknown = Refusal::UnknownGroup { group: group.0 };
        let fsm = self.fsms.of_mut(group).ok_or(unknown)?;
        // A deposed leader may be late with its report.
        if fsm
            .members
            .as_ref()
            .is_none_or(|old| old.index <= members.index)
        {
            fsm.members = Some(members);
        }
        Ok(Vec::new())
    }

    pub(super) fn place(&mut self, name: String, placement: Placement) -> CommandResult {
        if matches!(placement, Placement::Replicas(_)) {
            return Err(Refusal::Malformed);
        }
        if let Placement::Nodes(nodes) = &placement {
            if nodes.is_empty() || !nodes.is_sorted_by(|a, b| a < b) {
                return Err(Refusal::BadNodes);
            }
            self.check_nodes(nodes)?;
            let voters = self.members.with_role(NodeRole::Voter);
            if !nodes.iter().any(|node| voters.contains(node)) {
                return Err(Refusal::NoVoterPlaced { name });
            }
        }
        match self.fsms.get_mut(&name) {
            Some(fsm) => fsm.placement = placement,
            None => return Err(Refusal::UnknownFsm { name }),
        }
        Ok(Vec::new())
    }

    /// Applies `change` to a node, and undoes it if an fsm would be left without a voter.
    fn change_node(
        &mut self,
        node: NodeId,
        change: impl FnOnce(&mut Self) -> CommandResult,
    ) -> CommandResult {
        let before = self.clone();
        let reply = change(self)?;
        let fsms = self.fsms.iter().filter(|(_, fsm)| !fsm.retiring);
        let without_voter = fsms
            .filter(|(_, fsm)| fsm.placement != Placement::All)
            .find(|(_, fsm)| self.wanted(fsm).voters.is_empty());
        let Some((name, _)) = without_voter else {
            return Ok(reply);
        };
        let (name, node) = (name.clone(), node.0);
        *self = before;
        Err(Refusal::OnlyPlace { name, node })
    }

    fn replace_node(
        &mut self,
        index: Index,
        old: NodeId,
        new: NodeId,
        expected: Option<Index>,
    ) -> CommandResult {
        let reply = self.members.replace(index, old, new, expected)?;
        self.add_to_placements(old, new);
        Ok(reply)
    }

    fn complete_staging(
        &mut self,
        index: Index,
        node: NodeId,
        expected: Option<Index>,
    ) -> CommandResult {
        let known = self.members.nodes.get(&node);
        let replaces = known.and_then(|known| known.replaces);
        let reply = self.members.complete_staging(index, node, expected)?;
        // Fsms may have been placed on the old node since the replacement began.
        if let Some(old) = replaces {
            self.add_to_placements(old, node);
        }
        Ok(reply)
    }

    /// Adds `new` to every placement that names `old`.
    fn add_to_placements(&mut self, old: NodeId, new: NodeId) {
        self.fsms.update_named_nodes(|nodes| {
            if nodes.contains(&old)
                && let Err(at) = nodes.binary_search(&new)
            {
                nodes.insert(at, new);
            }
        });
    }

    fn drop_node(&mut self, index: Index, node: NodeId, expected: Option<Index>) -> CommandResult {
        self.check_vacated(node)?;
        let reply = self.members.drop_node(index, node, expected)?;
        self.fsms
            .update_named_nodes(|nodes| nodes.retain(|placed| *placed != node));
        Ok(reply)
    }

    fn drop_fsm(&mut self, group: GroupId) -> CommandResult {
        let found = self.fsm_of(group);
        match found.map(|(name, fsm)| (name.to_owned(), fsm.retiring)) {
            Some((name, true)) => {
                self.fsms.remove(&name);
                self.limits.remove(&group);
                self.bases.remove(&group);
                self.recoveries.remove(group);
                self.for_restore.remove(&group);
                self.histories.remove(group);
                self.operations.forget_group(group);
                self.ownership.storage.remove(&group);
                self.evict_unused();
                Ok(Vec::new())
            }
            Some((_, false)) => Err(Refusal::NotRetiring { group: group.0 }),
            None => Ok(Vec::new()),
        }
    }
}

/// Returns true if `new` repeats the request that created `old`, so that a retry gets the same group.
fn is_same_request(old: &Fsm, new: &NewFsm) -> bool {
    old.created == new.plugin
        && old.config == new.config
        && old.limits == new.limits
        && old.nodes == new.nodes
}

pub(super) fn check_name(name: &str) -> Result<(), Refusal> {
    let allowed = |byte: u8| {
        byte.is_ascii_lowercase() || byte.is_ascii_digit() || matches!(byte, b'-' | b'_')
    };
    let begins = name
        .bytes()
        .next()
        .is_some_and(|byte| byte.is_ascii_lowercase());
    if !begins || name.len() > MAX_NAME || !name.bytes().all(allowed) {
        return Err(bad_name(name));
    }
    Ok(())
}

/// Validates an fsm's name, which has the prefix `TENANT/` unless it belongs to the default tenant.
pub(super) fn check_fsm_name(name: &str) -> Result<(), Refusal> {
    match name.split_once('/') {
        None => check_name(name),
        Some((tenant, fsm)) if tenant != DEFAULT_TENANT => {
            check_name(tenant)?;
            check_name(fsm)
        }
        Some(_) => Err(bad_name(name)),
    }
}

fn bad_name(name: &str) -> Refusal {
    // Truncate the name to bound the size of the refusal.
    let name = name.chars().take(2 * MAX_NAME).collect();
    Refusal::BadName { name }
}

fn check_unique(fsm: &NewFsm) -> Result<(), Refusal> {
    if fsm.nodes.is_empty() || !fsm.nodes.is_sorted_by(|a, b| a < b) {
        return Err(Refusal::BadNodes);
    }
    if !fsm.config.is_sorted_by(|(a, _), (b, _)| a < b) {
        return Err(Refusal::BadConfig);
    }
    Ok(())
}
