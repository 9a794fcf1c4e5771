//! The state of the directory: the desired fsms, plugins and nodes.
//!
//! A *revision* is an upgrade, restore or rollback in an fsm's history.

use std::collections::{BTreeMap, BTreeSet};

use coracle_contract::{Digest, Limits};
use coracle_proto::{GroupId, Index};
use serde::{Deserialize, Serialize};

use super::access::{AccessTokens, TokenRegistry};
use super::audit::Trail;
use super::authority::Authorities;
use super::backups::{BackupRecorder, BackupSchedule, Backups};
use super::command::DirectoryCommand;
use super::fsm::{Fsm, Wanted};
use super::fsm_tokens::FsmTokens;
use super::fsms::Fsms;
use super::history::Histories;
use super::lifecycle::FsmLifecycle;
use super::link_table::LinkTable;
use super::links::Linker;
use super::members::ClusterMembers;
use super::membership::Membership;
use super::operations::{Coordinator, Operations};
use super::ownership::Ownership;
use super::plugins::{Plugin, PluginRegistry};
use super::recoveries::{Recoveries, RecoveryRecorder};
use super::refusal::Refusal;
use super::replicas::{PlacementRules, Placer};
use super::signatures::Signer;
use super::storage_usage::StorageChecker;
use super::tenant::{DEFAULT_TENANT, Quotas, TenantRegistry};
use super::updates::FsmUpdater;
use super::verification::{Lineage, Verification};
use super::versions::{self, InUse};
use crate::features::Feature;

/// The maximum length of an fsm's name, excluding the tenant prefix.
pub const MAX_NAME: usize = 63;

/// The answer to a command.
pub(super) type CommandResult = Result<Vec<u8>, Refusal>;

/// The state of the directory.
///
/// This type stores the data and answers lookups. `apply` passes each command to the field that it changes, or to a
/// handler, such as `Membership` or `Linker`, that borrows the fields involved. The field order is the storage format.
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
    /// Which tokens have ended with their fsm.
    pub(super) fsm_tokens: FsmTokens,
    /// The backup schedule that was turned off, whose key and retention the next one inherits. Requires the cluster
    /// version 0.5.
    pub ended_schedule: Option<BackupSchedule>,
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
            version5: self.fsm_tokens.is_used() || self.ended_schedule.is_some(),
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
        self.members.wanted_system()
    }

    /// Returns the desired members of an fsm's group.
    pub fn wanted(&self, fsm: &Fsm) -> Wanted {
        self.members.wanted(fsm)
    }

    /// Applies one command of the entry at `index` with the entry's time, nanoseconds since the
    /// Unix epoch; returns the reply. A refusal changes nothing.
    pub fn apply(&mut self, index: Index, time: u64, command: DirectoryCommand) -> CommandResult {
        self.operations.check_locks(&self.fsms, &command)?;
        StorageChecker::new(self).check_command(&command)?;
        let reply = self.dispatch(index, time, command)?;
        self.prune_token_records();
        self.links.forget_secrets(time);
        Ok(reply)
    }

    fn dispatch(&mut self, index: Index, time: u64, command: DirectoryCommand) -> CommandResult {
        use DirectoryCommand as C;
        let members = &mut self.members;
        match command {
            C::RegisterPlugin { digest, plugin } => {
                PluginRegistry::new(self).register(digest, plugin)
            }
            C::CreateFsm(new) => FsmLifecycle::new(self).create(index, new, 0),
            C::CreateFsmAbove { fsm, base } => FsmLifecycle::new(self).create(index, fsm, base),
            C::CreateFsmForRestore { fsm, base } => {
                FsmLifecycle::new(self).create_for_restore(index, fsm, base)
            }
            C::CreatePlacedFsm {
                fsm,
                replicas,
                base,
                for_restore,
            } => FsmLifecycle::new(self).create_placed(index, fsm, replicas, (base, for_restore)),
            C::Placement(step) => Placer::new(self).apply(step),
            C::Links(step) => Linker::new(self).apply(index, time, step),
            C::Recovery(step) => RecoveryRecorder::new(self).apply(index, time, step),
            C::Operation(step) => Coordinator::new(self).apply((index, time), step),
            C::Ownership(step) => self.step_ownership(index, time, step),
            C::CompareAndSet { expected, command } => {
                self.compare_and_set((index, time), expected.as_deref(), &command)
            }
            C::SetFsmPlugin { group, plugin } => FsmUpdater::new(self).set_plugin(group, plugin),
            C::RetireFsm { name } => FsmLifecycle::new(self).retire(name),
            C::DropFsm { group } => FsmLifecycle::new(self).drop_fsm(group),
            C::FoundCluster { cluster, founders } => members.found(index, cluster, founders),
            C::AddNode(new) => members.add(index, time, new),
            C::SetNodeRole {
                node,
                role,
                expected,
            } => Membership::new(self).set_role(index, node, role, expected),
            C::ReplaceNode { old, new, expected } => {
                Membership::new(self).replace_node(index, old, new, expected)
            }
            C::CompleteStaging { node, expected } => {
                Membership::new(self).complete_staging(index, node, expected)
            }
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
                Membership::new(self).remove_node(index, node, expected)
            }
            C::DropNode { node, expected } => {
                Membership::new(self).drop_node(index, node, expected)
            }
            C::CreateToken { id, token } => members.create_token(time, id, token),
            C::RevokeToken { id } => members.revoke_token(id),
            C::ReportMembers { group, members } => self.fsms.report_members(group, members),
            C::PlaceFsm { name, placement } => Placer::new(self).place(name, placement),
            C::PlanUpgrade { group, plugin } => FsmUpdater::new(self).plan_upgrade(group, plugin),
            C::SetLimits {
                group,
                limits,
                seen,
            } => FsmUpdater::new(self).set_limits(group, limits, seen),
            C::FoundAccess { token } => TokenRegistry::new(self).create_first(token),
            C::CreateAccess { digest, by, token } => {
                TokenRegistry::new(self).create(time, (digest, by), token)
            }
            C::RevokeAccess { digest } => TokenRegistry::new(self).revoke(digest),
            C::SetTenant { name, quotas } => {
                TenantRegistry::new(self).create_or_update((index, time), &name, quotas)
            }
            C::RemoveTenant { name } => TenantRegistry::new(self).remove(&name),
            C::UploadPlugin {
                digest,
                plugin,
                tenant,
            } => TenantRegistry::new(self).upload_plugin(digest, plugin, tenant),
            C::BeginDeed { id, deed } => self.trail.record_start(time, id, deed),
            C::EndDeed { id, outcome } => self.trail.record_outcome(id, outcome),
            C::SetSigners { tenant, signers } => {
                TenantRegistry::new(self).set_signers(tenant, signers)
            }
            C::SignPlugin { plugin, signer } => {
                PluginRegistry::new(self).add_signature(plugin, signer)
            }
            C::ReplaceAuthority(step) => self.authorities.replace(step),
            C::Revise { group, step } => FsmUpdater::new(self).revise(group, step),
            C::UseFeature { name, members } => self.use_feature((index, time), name, members),
            C::RewindTokens { from, to } => self.rewind_tokens(from.max(time), to),
            C::Backups(step) => BackupRecorder::new(self).apply(index, time, step),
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
                TenantRegistry::new(self).assign_ids((index, time));
            }
            if name == Feature::Version5.name() {
                self.adopt_tokens();
            }
            self.features.insert(name);
        }
        Ok(Vec::new())
    }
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
