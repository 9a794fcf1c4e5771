//! Builds the cluster directory for a restored cluster. It applies ordinary commands, so that all invariants hold.
//!
//! The *cluster directory* is the cluster's metadata (nodes, fsms, tenants and tokens), replicated by Raft group 0.

use std::collections::{BTreeMap, BTreeSet};
use std::slice;

use coracle_backup::{Hash, TokenRecord};
use coracle_client::check_fsm_name;
use coracle_contract::Digest;
use coracle_driver::directory::{
    AccessToken, DirectoryCommand as C, DirectoryState, Founder, Lineage, LinkStep, LinkTarget,
    MAX_ACCESS_TOKENS, NewFsm, NewLink, Origin, OwnershipStep, Placement, PlacementStep, Plugin,
    Quota, Quotas, Role, Signer,
};
use coracle_driver::features::Feature;
use coracle_driver::placement::Placer;
use coracle_driver::recovery::RecoveryStep;
use coracle_proto::{Index, Instant, NodeId};

use super::saved::{Saved, now_in_micros, rule_of};
use super::{BackupError, to_directory_scope};

/// A new directory and the index of its last command. The index is far above the original's, so every fsm gets a new
/// group id, which invalidates old sessions and cursors.
#[derive(Debug)]
pub struct Founding<'a> {
    pub(crate) state: DirectoryState,
    pub(crate) index: Index,
    saved: &'a Saved,
    /// The length of each plugin's file.
    sizes: &'a BTreeMap<Hash, u64>,
}

impl<'a> Founding<'a> {
    pub fn of(
        saved: &'a Saved,
        sizes: &'a BTreeMap<Hash, u64>,
        cluster: String,
        founders: Vec<Founder>,
    ) -> Result<Self, BackupError> {
        let inventory = &saved.inventory;
        let mut new = Self {
            state: DirectoryState::default(),
            index: saved.index_above(inventory.index)?,
            saved,
            sizes,
        };
        let nodes = Vec::from_iter(founders.iter().map(|founder| founder.node.0));
        new.apply(C::FoundCluster { cluster, founders })?;
        // A partial backup does not record which features were enabled.
        let required_features = [
            Feature::IndexAbove,
            Feature::HostNames,
            Feature::Methods,
            Feature::TimerOrder,
            Feature::TimerValues,
            Feature::Restores,
            Feature::VerifiedBackups,
            Feature::Operations,
            Feature::Progress,
            Feature::Corrections,
            Feature::Safeguards,
            Feature::Contention,
            Feature::Version5,
        ];
        new.state.features = inventory.features.clone();
        new.state
            .features
            .extend(required_features.map(|feature| feature.name().to_owned()));
        new.state.features.remove(Feature::Tokenless.name());
        new.state.lineage = Some(Lineage {
            index: new.index,
            time: now_in_micros(),
            ancestors: saved.ancestors.clone(),
        });
        for (name, tenant) in &inventory.tenants {
            new.apply(C::Ownership(OwnershipStep::RestoreTenant {
                name: name.clone(),
                id: tenant.id.map(|id| Digest(id.0)),
                created: tenant.created,
            }))?;
        }
        for digest in sizes.keys() {
            new.register_plugin(*digest)?;
        }
        new.create_fsms(&nodes)?;
        new.link_fsms()?;
        // Apply restrictions last, because an fsm that predates a quota, signer or rule must keep running.
        new.restore_quotas_and_signers()?;
        new.restore_placement_rules()?;
        // The backup schedule is not copied, because a cluster restored as a test would then write to the original
        // cluster's repository.
        if saved.is_scheduled {
            new.apply(C::Recovery(RecoveryStep::RequireBackupReview))?;
        }
        if inventory.tokens.len() > MAX_ACCESS_TOKENS {
            return Err(saved.unusable(format!("it has more than {MAX_ACCESS_TOKENS} tokens")));
        }
        for (digest, record) in &inventory.tokens {
            let token = to_access_token(record)
                .ok_or_else(|| saved.unusable(format!("token {digest} is malformed")))?;
            new.state.access.insert(Digest(digest.0), token);
        }
        new.bind_tokens();
        Ok(new)
    }

    /// Ties the tokens to the saved fsms, as the adoption of version 0.5 and later restores would have done.
    fn bind_tokens(&mut self) {
        let (saved, inventory) = (self.saved, &self.saved.inventory);
        if !inventory.features.contains(Feature::Version5.name()) {
            self.state
                .end_tokens_without_fsm(|name| inventory.fsms.contains_key(name));
        }
        for (name, fsm) in &saved.fsms {
            let origin = Origin::new(&inventory.cluster, fsm.header.group);
            self.state.add_token_origin(name, origin);
        }
    }

    fn apply(&mut self, command: C) -> Result<(), BackupError> {
        self.index += 1;
        let applied = self.state.apply(self.index, 0, command);
        applied
            .map(drop)
            .map_err(|error| self.saved.unusable(error))
    }

    fn register_plugin(&mut self, id: Hash) -> Result<(), BackupError> {
        let (saved, digest) = (self.saved, Digest(id.0));
        let Some((record, bytes)) = saved.inventory.plugins.get(&id).zip(self.sizes.get(&id))
        else {
            return Err(saved.unusable(format!(
                "it does not contain plugin {id}, which its tenant could not read; restore the backup into a \
                 running cluster that has the plugin"
            )));
        };
        let plugin = Plugin {
            name: record.name.clone(),
            version: record.version.clone(),
            bytes: *bytes,
        };
        for tenant in record.owners.iter().cloned() {
            let plugin = plugin.clone();
            self.apply(C::UploadPlugin {
                digest,
                plugin,
                tenant,
            })?;
        }
        if record.owners.is_empty() {
            self.apply(C::RegisterPlugin { digest, plugin })?;
        }
        // Untrusted signers may overflow the list. They have no effect, so ignore the error.
        for signer in record.signers.iter().map(|key| Signer(key.0)) {
            let _full = self.apply(C::SignPlugin {
                plugin: digest,
                signer,
            });
        }
        Ok(())
    }

    fn create_fsms(&mut self, all: &[u64]) -> Result<(), BackupError> {
        let (saved, mut placer) = (self.saved, Placer::default());
        for (name, fsm) in &saved.fsms {
            let spec = &fsm.header.spec;
            // The plugin was unused until now, and may have been evicted.
            if !self.state.plugins.contains_key(&spec.plugin) {
                self.register_plugin(fsm.plugin())?;
            }
            let base = saved.index_above(fsm.header.last.index)?;
            let new_fsm_on = |nodes| NewFsm {
                name: name.clone(),
                plugin: spec.plugin,
                config: spec.config.clone(),
                limits: spec.limits,
                nodes,
            };
            if let Some(replicas) = saved.replicas(name) {
                // With too few nodes, the fsm keeps its replica count and gains replicas as nodes join.
                let chosen =
                    placer.choose(Instant(0), &self.state, slice::from_ref(name), replicas);
                let (fsm, for_restore) = (new_fsm_on(chosen.concat()), false);
                self.apply_with_placement_feature(C::CreatePlacedFsm {
                    fsm,
                    replicas,
                    base,
                    for_restore,
                })?;
                continue;
            }
            let placed = saved.placement(name, all);
            let nodes =
                Vec::from_iter(placed.as_deref().unwrap_or(all).iter().copied().map(NodeId));
            let fsm = new_fsm_on(nodes.clone());
            self.apply(C::CreateFsmAbove { base, fsm })?;
            if placed.is_some() {
                let (name, placement) = (name.clone(), Placement::Nodes(nodes));
                self.apply(C::PlaceFsm { name, placement })?;
            }
        }
        Ok(())
    }

    /// Creates routes for the open links. A link resumes only if its receiver finds no lost or duplicated message.
    fn link_fsms(&mut self) -> Result<(), BackupError> {
        let saved = self.saved;
        for link in saved.open_links() {
            let group = |name| self.state.fsm(name).map(|fsm| fsm.group);
            let Some([Some(from), Some(to)]) = link.ends().map(|ends| ends.map(group)) else {
                continue;
            };
            let mut new = NewLink::new(from, &link.name, LinkTarget::Fsm(to));
            // The sender's first snapshot has this index, and holds the link.
            new.seen = self.state.base_of(from) + 1;
            new.queue_bytes = Some(link.queue_bytes);
            self.apply(C::Links(LinkStep::Link(new)))?;
        }
        for name in saved.fsms.keys() {
            let Some(group) = self.state.fsm(name).map(|fsm| fsm.group) else {
                continue;
            };
            for (hook, options) in saved.hooks(name) {
                let kept = self.state.keep_hook_options(
                    group,
                    &hook,
                    options.queue_bytes,
                    options.ordered,
                );
                kept.map_err(|refusal| saved.unusable(refusal))?;
            }
        }
        Ok(())
    }

    /// Enables the feature `placement`, which a partial backup does not list, and applies `command`.
    fn apply_with_placement_feature(&mut self, command: C) -> Result<(), BackupError> {
        self.state
            .features
            .insert(Feature::Placement.name().to_owned());
        self.apply(command)
    }

    fn restore_placement_rules(&mut self) -> Result<(), BackupError> {
        let saved = self.saved;
        let Some(rules) = &saved.inventory.placement else {
            return Ok(());
        };
        self.apply_with_placement_feature(C::Placement(PlacementStep::SetClusterRule {
            rule: rule_of(rules.cluster),
            replace_after_seconds: rules.replace_after_seconds,
        }))?;
        for (tenant, rule) in &rules.tenants {
            let (tenant, rule) = (tenant.clone(), rule_of(*rule));
            self.apply_with_placement_feature(C::Placement(PlacementStep::SetTenantRule {
                tenant,
                rule,
            }))?;
        }
        Ok(())
    }

    fn restore_quotas_and_signers(&mut self) -> Result<(), BackupError> {
        let saved = self.saved;
        for (name, tenant) in &saved.inventory.tenants {
            let quotas = tenant.quotas.iter().map(|(word, quota_limit)| {
                let quota = Quota::from_word(word).map(|quota| (quota, *quota_limit));
                quota.ok_or_else(|| saved.unusable(format!("it uses the unknown quota {word}")))
            });
            let quotas: Quotas = quotas.collect::<Result<_, _>>()?;
            if quotas.contains_key(&Quota::MessageBytes) {
                self.state
                    .features
                    .insert(Feature::Messages.name().to_owned());
            }
            self.apply(C::SetTenant {
                name: name.clone(),
                quotas,
            })?;
            let signers = BTreeSet::from_iter(tenant.signers.iter().map(|key| Signer(key.0)));
            self.apply(C::SetSigners {
                tenant: name.clone(),
                signers,
            })?;
        }
        Ok(())
    }
}

/// Validates and converts a token record. The directory's command cannot be used, because it needs a creator token.
fn to_access_token(record: &TokenRecord) -> Option<AccessToken> {
    let scope = to_directory_scope(&record.scope);
    let scope_name = match &record.scope {
        coracle_backup::Scope::Cluster => None,
        coracle_backup::Scope::Tenant(name) | coracle_backup::Scope::Fsm(name) => Some(&**name),
    };
    let mut names = record.principal.splitn(2, '/').chain(scope_name);
    names
        .all(|name| check_fsm_name(name).is_ok())
        .then_some(AccessToken {
            principal: record.principal.clone(),
            role: Role::ALL
                .into_iter()
                .find(|role| role.word() == record.role)?,
            scope,
            expires: record.expires,
            parent: record.parent.map(|hash| Digest(hash.0)),
        })
}
