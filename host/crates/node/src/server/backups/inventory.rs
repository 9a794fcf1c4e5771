//! The directory metadata that goes into a backup, restricted to what the caller may read.
//!
//! The *cluster directory* is the cluster's metadata (nodes, fsms, tenants and tokens), replicated by Raft group 0.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use coracle_backup::{
    FsmRecord, Hash, Inventory, LinkRecord, PlacementRecord, PluginRecord, RuleRecord,
    TenantRecord, TokenRecord,
};
use coracle_client::{BackupOf, Code};
use coracle_driver::directory::{
    AccessToken, DEFAULT_TENANT, DirectoryState, Fsm, NodeRole, Placement, ReplicaRule, Role, Scope,
};
use coracle_driver::features::Feature;
use coracle_driver::links::{Receiver, Routes};
use coracle_driver::operations::OperationPhase;
use coracle_proto::GroupId;
use tokio::time::Instant;

use crate::api::ApiError;
use crate::backup::catalog::record_of;
use crate::backup::{is_carried, scope_of};
use crate::server::cluster::ClusterView;
use crate::server::components::Components;
use crate::server::operations::outcome::created_groups;
use crate::server::router::Router;
use crate::server::settings::Settings;

/// Builds backup inventories.
#[derive(Debug)]
pub(crate) struct InventoryBuilder {
    cluster: Arc<ClusterView>,
    router: Arc<Router>,
    settings: Arc<Settings>,
}

impl InventoryBuilder {
    pub(crate) fn new(parts: &Components) -> Arc<Self> {
        Arc::new(Self {
            cluster: Arc::clone(&parts.cluster),
            router: Arc::clone(&parts.router),
            settings: Arc::clone(&parts.settings),
        })
    }

    pub(crate) async fn of(
        &self,
        access: &AccessToken,
        of: BackupOf,
        deadline: Instant,
    ) -> Result<Inventory, ApiError> {
        let scope = authorize_scope(access, of)?;
        self.router.catch_up(deadline).await?;
        let (index, directory) = self.cluster.latest_directory();
        // An fsm that an undecided restore has created has never had a state, so a backup is complete without it.
        let undecided = directory
            .active_operations()
            .filter(|operation| operation.phase == OperationPhase::Preparing);
        let tentative = BTreeSet::from_iter(undecided.flat_map(created_groups));
        let is_saved = |fsm: &Fsm| !fsm.retiring && !tentative.contains(&fsm.group);
        let exists = match &scope {
            Scope::Cluster => true,
            Scope::Tenant(name) => name == DEFAULT_TENANT || directory.tenants.contains_key(name),
            Scope::Fsm(name) => directory.fsm(name).is_some_and(is_saved),
        };
        if !exists {
            let detail = format!("{} does not exist", scope_of(&scope));
            return Err(ApiError::new(Code::NotFound, detail).with_hint("see `coracle fsm list`"));
        }
        let fsms = directory.fsms.iter();
        let fsms =
            fsms.filter(|(name, fsm)| is_saved(fsm) && scope.covers(&Scope::Fsm((*name).clone())));
        let fsms = Vec::from_iter(fsms);
        let nodes = directory.members.nodes.iter();
        let nodes = nodes.filter(|(_, node)| node.role != NodeRole::Witness && !node.leaving);
        let mut inventory = Inventory {
            cluster: self.settings.file.cluster.clone(),
            scope: scope_of(&scope),
            index,
            time: self.cluster.time.now() / 1000,
            nodes: nodes.map(|(node, _)| node.0).collect(),
            last_node: directory.members.last_node,
            plugins: plugins(&directory, &fsms, &scope, access),
            tenants: tenants(&directory, &scope, access),
            fsms: fsms
                .iter()
                .map(|(name, fsm)| ((*name).clone(), record(fsm)))
                .collect(),
            lineage: directory.lineage.as_ref().map(record_of),
            placement: rules(&directory, &scope, access),
            links: links(
                &directory,
                &fsms.iter().map(|entry| entry.1.group).collect(),
            ),
            ..Inventory::default()
        };
        // Hide the names of linked fsms that the caller may not read.
        for end in inventory
            .links
            .iter_mut()
            .flat_map(|link| [&mut link.from, &mut link.to])
        {
            end.take_if(|fsm| !access.allows(Role::Read, &Scope::Fsm(fsm.clone())));
        }
        if !matches!(scope, Scope::Fsm(_)) {
            inventory.last_joined = fsms
                .iter()
                .filter_map(|(name, fsm)| {
                    Some(((*name).clone(), directory.last_joined(fsm.group)?))
                })
                .collect();
        }
        if !inventory.links.is_empty() {
            inventory
                .features
                .insert(Feature::Messages.name().to_owned());
        }
        if scope == Scope::Cluster {
            inventory.tokens = tokens(&directory);
            inventory.settings = self.explicit_settings();
            inventory.features = directory.features.clone();
            // Older programs refuse a backup that names an unknown feature, so omit these features. Older programs
            // can safely ignore the data that they add.
            inventory.features.remove(Feature::Operations.name());
            inventory.features.remove(Feature::Progress.name());
            inventory.features.remove(Feature::Corrections.name());
            inventory.features.remove(Feature::Safeguards.name());
            inventory.features.remove(Feature::Contention.name());
        } else {
            // A plugin may use tables even if its fsm has no rows yet. The saved states do not reveal that, so list the
            // table features that the cluster uses.
            let used = [Feature::Store, Feature::SchemaChanges, Feature::Rows]
                .into_iter()
                .filter(|feature| directory.uses(*feature));
            inventory
                .features
                .extend(used.map(|feature| feature.name().to_owned()));
        }
        let mut routes = fsms.iter().map(|(_, fsm)| directory.routes(fsm.group));
        if routes.any(|routes| needs_progress(&routes)) {
            inventory
                .features
                .insert(Feature::Progress.name().to_owned());
        }
        Ok(inventory)
    }

    fn explicit_settings(&self) -> BTreeMap<String, serde_json::Value> {
        let (current, changed) = (self.settings.get(), self.settings.changed());
        let mut all = current.settings();
        all.retain(|key, _| {
            is_carried(key) && (current.named.contains(key) || changed.contains_key(key))
        });
        let values = all
            .into_iter()
            .map(|(key, value)| Some((key, serde_json::to_value(value).ok()?)));
        values.flatten().collect()
    }
}

/// Authorizes and returns the requested scope, which defaults to the token's scope.
fn authorize_scope(access: &AccessToken, of: BackupOf) -> Result<Scope, ApiError> {
    let scope = match (of.tenant, of.fsm) {
        (None, None) => access.scope.clone(),
        (Some(tenant), None) => Scope::Tenant(tenant),
        (None, Some(fsm)) => Scope::Fsm(fsm),
        _ => {
            return Err(ApiError::new(
                Code::BadRequest,
                "specify a tenant or an fsm, not both",
            ));
        }
    };
    let role = if scope == Scope::Cluster {
        Role::Admin
    } else {
        Role::Deploy
    };
    if access.allows(role, &scope) {
        return Ok(scope);
    }
    let (of, role) = (scope_of(&scope), role.word());
    let detail =
        format!("a backup of {of} requires the role {role}, but the token has only {access}");
    Err(ApiError::new(Code::Forbidden, detail)
        .with_hint("specify a tenant or an fsm that the token can access"))
}

/// Whether the state of an fsm may have delivery settings, which older programs cannot read.
fn needs_progress(routes: &Routes) -> bool {
    // `routes.hooks` omits a restored hook, which has no address but keeps its settings.
    let has_hook = routes
        .outgoing
        .values()
        .any(|route| route.receiver.is_hook());
    routes.has_progress && (has_hook || !routes.deferring.is_empty())
}

fn record(fsm: &Fsm) -> FsmRecord {
    let placement = match &fsm.placement {
        Placement::All | Placement::Replicas(_) => None,
        Placement::Nodes(nodes) => Some(nodes.iter().map(|node| node.0).collect()),
    };
    let replicas = fsm.replica_set().map(|set| set.count);
    FsmRecord {
        placement,
        replicas,
    }
}

/// Returns the links with an end in `groups`. None is marked open, because that depends on the saved states.
pub(super) fn links(directory: &DirectoryState, groups: &BTreeSet<GroupId>) -> Vec<LinkRecord> {
    let mut all = BTreeSet::new();
    for &group in groups {
        all.extend(
            directory
                .links_of(group)
                .map(|link| (group, link.0.as_str())),
        );
        all.extend(directory.links_to(group));
    }
    let name_of = |group| directory.fsm_of(group).map(|entry| entry.0.to_owned());
    let records = all.into_iter().filter_map(|(sender, name)| {
        let link = directory.link(sender, name)?;
        Some(LinkRecord {
            from: name_of(sender),
            name: name.to_owned(),
            to: match link.route.receiver {
                Receiver::Fsm(group) => name_of(group),
                Receiver::Hook { .. } => None,
            },
            origin: link.hook.as_ref().map(|hook| hook.url.to_string()),
            queue_bytes: link.route.queue_bytes,
            is_open: false,
            is_ordered: match link.route.receiver {
                Receiver::Hook { is_ordered } => Some(is_ordered),
                Receiver::Fsm(_) => None,
            },
        })
    });
    records.collect()
}

fn rules(
    directory: &DirectoryState,
    scope: &Scope,
    access: &AccessToken,
) -> Option<PlacementRecord> {
    let record =
        |ReplicaRule { replicas, min, max }: ReplicaRule| RuleRecord { replicas, min, max };
    let all = &directory.placement;
    let tenants = all
        .tenants
        .iter()
        .filter(|entry| includes_tenant(scope, access, entry.0));
    let mut rules = PlacementRecord {
        tenants: tenants
            .map(|(name, rule)| (name.clone(), record(*rule)))
            .collect(),
        ..PlacementRecord::default()
    };
    if *scope == Scope::Cluster {
        rules.cluster = record(all.cluster);
        rules.replace_after_seconds = all.replace_after_seconds;
    }
    (rules != PlacementRecord::default()).then_some(rules)
}

/// Returns true if the backup includes the tenant's settings.
fn includes_tenant(scope: &Scope, access: &AccessToken, name: &str) -> bool {
    scope.tenant().is_none_or(|tenant| tenant == name)
        && access.allows(Role::Read, &Scope::Tenant(name.to_owned()))
}

fn plugins(
    directory: &DirectoryState,
    fsms: &[(&String, &Fsm)],
    scope: &Scope,
    access: &AccessToken,
) -> BTreeMap<Hash, PluginRecord> {
    // The directory records an upgrade only after the fsm has applied it, so include the planned plugin too.
    let used = fsms
        .iter()
        .flat_map(|(_, fsm)| fsm.planned.into_iter().chain([fsm.plugin]));
    let used = BTreeSet::from_iter(used);
    let visible = directory.plugins.iter().filter(|(digest, _)| match scope {
        Scope::Cluster => true,
        Scope::Tenant(name) => used.contains(digest) || directory.owns(name, digest),
        Scope::Fsm(_) => used.contains(digest),
    });
    let records = visible.map(|(digest, plugin)| {
        let owners = directory.owners_of(digest);
        let owners = owners.filter(|owner| scope.tenant().is_none_or(|tenant| tenant == *owner));
        let record = PluginRecord {
            name: plugin.name.clone(),
            version: plugin.version.clone(),
            owners: owners.cloned().collect(),
            signers: directory
                .signers_of(digest)
                .map(|signer| Hash(signer.0))
                .collect(),
            is_readable: access
                .scope
                .tenant()
                .is_none_or(|tenant| directory.owns(tenant, digest)),
        };
        (Hash(digest.0), record)
    });
    records.collect()
}

fn tenants(
    directory: &DirectoryState,
    scope: &Scope,
    access: &AccessToken,
) -> BTreeMap<String, TenantRecord> {
    let names = directory.tenants.keys().chain(directory.signers.keys());
    let names = names.filter(|name| includes_tenant(scope, access, name));
    let records = names.map(|name| {
        let quotas = directory.tenants.get(name).into_iter().flatten();
        let signers = directory.signers.get(name).into_iter().flatten();
        let record = TenantRecord {
            quotas: quotas
                .map(|(quota, quota_limit)| (quota.word().to_owned(), *quota_limit))
                .collect(),
            signers: signers.map(|signer| Hash(signer.0)).collect(),
            id: directory.tenant_id(name).map(|id| Hash(id.0)),
            created: directory.tenant_created(name),
        };
        (name.clone(), record)
    });
    records.collect()
}

fn tokens(directory: &DirectoryState) -> BTreeMap<Hash, TokenRecord> {
    let valid = directory.access.iter();
    let valid = valid.filter(|(digest, _)| !directory.has_token_ended(digest));
    let records = valid.map(|(digest, token)| {
        let record = TokenRecord {
            principal: token.principal.clone(),
            role: token.role.word().to_owned(),
            scope: scope_of(&token.scope),
            expires: token.expires,
            parent: token.parent.map(|parent| Hash(parent.0)),
        };
        (Hash(digest.0), record)
    });
    records.collect()
}

#[cfg(test)]
mod tests {
    use coracle_driver::links::{Resumption, Route};

    use super::*;

    #[test]
    fn a_restored_hook_without_an_address_needs_the_feature_progress() {
        let needs = |receiver, has_progress| {
            let route = Route {
                generation: 1,
                receiver,
                queue_bytes: 1024,
                resumption: Resumption::Exact,
                seen: 0,
            };
            needs_progress(&Routes {
                outgoing: BTreeMap::from([("mail".to_owned(), route)]),
                has_progress,
                ..Routes::default()
            })
        };
        let hook = Receiver::Hook { is_ordered: false };
        assert!(needs(hook, true));
        assert!(!needs(hook, false));
        assert!(!needs(Receiver::Fsm(GroupId(7)), true));
    }
}
