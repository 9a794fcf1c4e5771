//! Restores what fsms depend on: plugins and, for a cluster admin, tenants, placement rules and settings.
//!
//! Only ordinary requests are used, so the nodes enforce the token's permissions.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use coracle_backup::{Hash, PlacementRecord, RuleRecord, Scope, TenantRecord};
use coracle_client::{
    Client, ClientError, Code, DigestHex, MemberRole, PlaceFsm, ReplicaRule, RestoreTenant,
    SetSigners, SetTenant, TenantInfo,
};
use coracle_contract::printable;
use coracle_driver::directory::tenant_of;

use crate::{Failure, console, progress};
use coracle_node::backup::saved::Saved;
use coracle_node::backup::{is_carried, to_directory_scope};

/// The maximum total size of the plugins kept in memory until their fsms are restored.
const MAX_CACHED_PLUGIN_BYTES: usize = 128 << 20;

pub(super) struct Dependencies<'a> {
    client: &'a Client,
    saved: &'a Saved,
    /// Whether to restore the backup's quotas, signatures, placement and settings.
    restores_admin_metadata: bool,
    /// Whether `--data-only` was given, which marks the backup as untrusted. Every plugin is then uploaded as private
    /// to its tenant, even if the backup marks the plugin as shared.
    is_data_only: bool,
    /// The uploaded plugins, each with the tenant for which it was uploaded.
    uploaded: BTreeSet<(Hash, Option<String>)>,
    cached_plugins: BTreeMap<Hash, Bytes>,
}

impl<'a> Dependencies<'a> {
    pub(super) async fn new(
        client: &'a Client,
        saved: &'a Saved,
        is_data_only: bool,
    ) -> Result<Self, Failure> {
        // Only a cluster admin may read the backup status, so this request reveals the token's role.
        let is_admin = match client.backup_status().await {
            Ok(_) => true,
            Err(error) if error.code() == Some(Code::Forbidden) => false,
            Err(error) if error.code() == Some(Code::NotFound) => {
                return Err(
                    Failure::other("the node's release does not support backups")
                        .hint("upgrade the nodes first"),
                );
            }
            Err(error) => return Err(error.into()),
        };
        Ok(Self {
            client,
            saved,
            restores_admin_metadata: is_admin && !is_data_only,
            is_data_only,
            uploaded: BTreeSet::new(),
            cached_plugins: BTreeMap::new(),
        })
    }

    /// Returns the plugins in the selected scope that no fsm runs, each paired with an owning tenant.
    pub(super) fn unused_plugins(&self) -> Vec<(Hash, &'a str)> {
        let saved = self.saved;
        let used = BTreeSet::from_iter(saved.fsms.values().map(|fsm| fsm.plugin()));
        let unused = saved
            .inventory
            .plugins
            .iter()
            .filter(|entry| !used.contains(entry.0));
        let with_owners = unused.flat_map(|(digest, plugin)| {
            let owners = plugin.owners.iter().map(String::as_str);
            owners
                .chain(plugin.owners.is_empty().then_some(""))
                .map(|owner| (*digest, owner))
        });
        let is_in_scope = |(_, owner): &(Hash, &str)| match &saved.scope {
            Scope::Cluster => true,
            Scope::Tenant(name) => name == owner,
            Scope::Fsm(_) => false,
        };
        with_owners.filter(is_in_scope).collect()
    }

    /// Restores tenants. A tenant that has fsms keeps its current quotas and signers. A tenant without fsms receives
    /// the quotas or signers that it lacks, which also completes an interrupted restore.
    pub(super) async fn tenants(&self) -> Result<(), Failure> {
        if !self.restores_admin_metadata {
            return Ok(());
        }
        let (existing_tenants, scope) = (
            self.client.list_tenants().await?.tenants,
            to_directory_scope(&self.saved.scope),
        );
        let tenants = self.saved.inventory.tenants.iter();
        for (name, tenant) in
            tenants.filter(|entry| scope.tenant().is_none_or(|name| name == entry.0))
        {
            let existing = existing_tenants.iter().find(|tenant| tenant.name == *name);
            if existing.is_some_and(has_fsms) {
                continue;
            }
            if existing.is_none() {
                self.restore_identity(name, tenant).await?;
            }
            if existing.is_none_or(|current| current.quotas.is_empty() && !tenant.quotas.is_empty())
            {
                let quotas = tenant.quotas.clone();
                self.client.set_tenant(name, &SetTenant { quotas }).await?;
                console::message(&format!("restored tenant {name} with its quotas"));
            }
            if existing.is_none_or(|current| current.signers.is_empty())
                && !tenant.signers.is_empty()
            {
                let signers = Vec::from_iter(tenant.signers.iter().map(Hash::to_string));
                console::message(&format!("tenant {name} trusts {}", signers.join(", ")));
                self.client
                    .set_signers(name, &SetSigners { signers })
                    .await?;
            }
        }
        Ok(())
    }

    /// Creates a tenant with its saved id, so that its other backups and a repeated restore recognize the tenant.
    async fn restore_identity(&self, name: &str, tenant: &TenantRecord) -> Result<(), Failure> {
        let mut saved = RestoreTenant::default();
        (saved.id, saved.created) = (tenant.id.map(|id| DigestHex(id.0)), tenant.created);
        match self.client.restore_tenant(name, &saved).await {
            // Continue if a node is down or runs an earlier release. Fail if another tenant with the same name was
            // created concurrently.
            Err(error) if matches!(error.code(), Some(Code::Conflict | Code::NotFound)) => {
                let tenants = self.client.list_tenants().await?.tenants;
                if tenants.iter().any(|present| present.name == name) {
                    return Err(error.into());
                }
                console::message(&format!(
                    "warning: cannot restore the id of tenant {name}, so later restores may need \
                     `--tenant {name}`: {error}"
                ));
                Ok(())
            }
            restored => Ok(restored.map(drop)?),
        }
    }

    /// Restores the placement rules that the cluster lacks. Tenants that have fsms are not changed.
    pub(super) async fn rules(&self) -> Result<(), Failure> {
        let rules = self.saved.inventory.placement.as_ref();
        let Some(rules) = rules.filter(|_| self.restores_admin_metadata) else {
            return Ok(());
        };
        match self.restore_missing_rules(rules).await {
            // If a node is down or runs an earlier release, the states are still worth restoring.
            Err(error) if matches!(error.code(), Some(Code::Conflict | Code::NotFound)) => {
                console::message(&format!(
                    "warning: cannot restore the placement rules: {error}; see `coracle placement set`"
                ));
                Ok(())
            }
            done => Ok(done?),
        }
    }

    async fn restore_missing_rules(&self, saved: &PlacementRecord) -> Result<(), ClientError> {
        let (client, scope) = (self.client, to_directory_scope(&self.saved.scope));
        let existing = client.placement().await?;
        let rule = match existing.rule == ReplicaRule::default() {
            true => to_replica_rule(saved.cluster),
            false => existing.rule,
        };
        let seconds = existing
            .replace_after_seconds
            .or(saved.replace_after_seconds);
        let differs = (rule, seconds) != (existing.rule, existing.replace_after_seconds);
        if differs && self.saved.scope == Scope::Cluster {
            client.set_placement(rule, seconds).await?;
            console::message("restored the cluster's placement rules");
        }
        let existing_tenants = client.list_tenants().await?.tenants;
        for (name, rule) in &saved.tenants {
            let is_used = existing_tenants
                .iter()
                .any(|tenant| tenant.name == *name && has_fsms(tenant));
            let is_in_scope = scope.tenant().is_none_or(|wanted| wanted == name);
            if is_in_scope && !is_used && !existing.tenants.contains_key(name) {
                client
                    .set_tenant_placement(name, to_replica_rule(*rule))
                    .await?;
                console::message(&format!("restored the placement rule of tenant {name}"));
            }
        }
        Ok(())
    }

    /// Copies an fsm's plugin out of the backup, into memory or else to the cluster. Memory is preferred, because a
    /// cluster keeps only a limited number of unused plugins.
    pub(super) async fn stage_plugin_of(&mut self, fsm: &str, digest: Hash) -> Result<(), Failure> {
        let Some(file) = self.plugin_file(digest).await? else {
            return Ok(());
        };
        self.cached_plugins.insert(digest, file);
        if self.cached_plugins.values().map(Bytes::len).sum::<usize>() <= MAX_CACHED_PLUGIN_BYTES {
            return Ok(());
        }
        let uploaded = self.upload_plugin_of(fsm, digest).await;
        self.cached_plugins.remove(&digest);
        uploaded
    }

    async fn plugin_file(&self, digest: Hash) -> Result<Option<Bytes>, Failure> {
        match self.cached_plugins.get(&digest) {
            Some(file) => Ok(Some(file.clone())),
            None => Ok(self.saved.plugin(digest).await?),
        }
    }

    /// Uploads an fsm's plugin, unless this restore has already done so.
    pub(super) async fn upload_plugin_of(
        &mut self,
        fsm: &str,
        digest: Hash,
    ) -> Result<(), Failure> {
        self.plugin(digest, tenant_of(fsm)).await
    }

    /// Uploads a plugin once. A private plugin is uploaded only for `tenant`.
    pub(super) async fn plugin(&mut self, digest: Hash, tenant: &str) -> Result<(), Failure> {
        let Some(record) = self.saved.inventory.plugins.get(&digest) else {
            return Ok(());
        };
        let owner = (self.is_data_only || !record.owners.is_empty()).then(|| tenant.to_owned());
        if self.uploaded.contains(&(digest, owner.clone())) {
            return Ok(());
        }
        let Some(file) = self.plugin_file(digest).await? else {
            return Ok(());
        };
        let label = format!("uploading plugin {}", printable(&record.name));
        let info = match &owner {
            Some(tenant) => {
                progress::during(&label, self.client.put_plugin_for(tenant, file)).await?
            }
            None => progress::during(&label, self.client.put_plugin(file, drop)).await?,
        };
        let is_new = |signer: &&Hash| {
            self.restores_admin_metadata && !info.signers.contains(&signer.to_string())
        };
        for signer in record.signers.iter().filter(is_new) {
            self.client
                .restore_signer(DigestHex(digest.0), signer.0)
                .await?;
            console::message(&format!(
                "plugin {digest} is accepted as signed by {signer}, because the backup records that signer"
            ));
        }
        self.uploaded.insert((digest, owner));
        Ok(())
    }

    /// Gives `fsm` the placement of the backup's fsm `saved_as`. Returns false if that is not possible, in which case
    /// the fsm still works on other nodes.
    pub(super) async fn place(&self, saved_as: &str, fsm: &str) -> Result<bool, Failure> {
        match self.try_to_place(saved_as, fsm).await {
            Err(failure) if !failure.is_outage() => {
                console::message(&format!(
                    "warning: {fsm} is not placed as in the backup: {}; see `coracle fsm place`",
                    failure.message()
                ));
                Ok(false)
            }
            placed => placed,
        }
    }

    async fn try_to_place(&self, saved_as: &str, fsm: &str) -> Result<bool, Failure> {
        if let Some(placement) = self.placement(saved_as).await? {
            self.client.place_fsm(fsm, &placement).await?;
            return Ok(true);
        }
        if self.saved.placed(saved_as).is_some() {
            console::message(&format!(
                "note: {fsm} was placed on specific nodes, and now runs on all nodes or with the default number \
                 of replicas: see `coracle fsm place`"
            ));
        }
        Ok(false)
    }

    /// Returns the nodes for the backup's fsm `saved_as`, or `None` if the cluster chooses them.
    pub(super) async fn placement(&self, saved_as: &str) -> Result<Option<PlaceFsm>, Failure> {
        if !self.restores_admin_metadata {
            return Ok(None);
        }
        if self.saved.placed(saved_as).is_none() {
            // An fsm that ran on all nodes must not pick up a default replica count restored from the same backup.
            let had_rules = self.saved.inventory.placement.is_some();
            let ran_on_all_nodes = had_rules && self.saved.replicas(saved_as).is_none();
            return Ok(ran_on_all_nodes.then_some(PlaceFsm { nodes: None }));
        }
        let members = self.client.members().await?.members.into_iter();
        let hosts = members.filter(|member| member.role != MemberRole::Witness && !member.leaving);
        let nodes = self
            .saved
            .placement(saved_as, &Vec::from_iter(hosts.map(|member| member.node)));
        Ok(nodes.is_some().then_some(PlaceFsm { nodes }))
    }

    /// Restores the runtime-changeable settings that still have their default values in this cluster.
    pub(super) async fn settings(&self) -> Result<(), Failure> {
        if !self.restores_admin_metadata || self.saved.scope != Scope::Cluster {
            return Ok(());
        }
        // `is_carried` excludes the settings that depend on the original cluster's hosts or zones.
        let (existing, mut changes) = (self.client.config().await?.settings, BTreeMap::new());
        for (key, value) in self
            .saved
            .inventory
            .settings
            .iter()
            .filter(|entry| is_carried(entry.0))
        {
            let message = match existing.iter().find(|setting| setting.key == *key) {
                Some(setting) if setting.value == *value => continue,
                Some(setting) if setting.hot && setting.origin == "default" => {
                    changes.insert(key.clone(), value.clone());
                    format!("setting {key} to {value}")
                }
                _ => format!(
                    "note: {key} was {value} in the backup; the nodes keep their current value"
                ),
            };
            console::message(&printable(&message));
        }
        if !changes.is_empty() {
            let nodes = self.client.set_config(changes, true).await?.nodes;
            for (node, error) in nodes
                .into_iter()
                .filter_map(|result| Some((result.node, result.error?)))
            {
                console::message(&format!(
                    "warning: cannot change the settings of n{node}: {error}"
                ));
            }
        }
        Ok(())
    }
}

fn has_fsms(tenant: &TenantInfo) -> bool {
    tenant.used.get("fsms").is_some_and(|fsms| *fsms > 0)
}

fn to_replica_rule(record: RuleRecord) -> ReplicaRule {
    let mut rule = ReplicaRule::default();
    (rule.replicas, rule.min, rule.max) = (record.replicas, record.min, record.max);
    rule
}
