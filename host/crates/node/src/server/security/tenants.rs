//! The client API for tenants.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use coracle_client::{
    Code, Expected, HookHosts, RestoreTenant, SetSigners, SetTenant, TenantInfo, TenantList,
    TenantRemoved,
};
use coracle_contract::Digest;
use coracle_driver::directory::{
    DEFAULT_TENANT, DirectoryCommand, DirectoryState, HookHost, LinkStep, OwnershipStep, Quota,
    Quotas, Role, Scope, Signer,
};
use coracle_driver::features::Feature;
use data_encoding::HEXLOWER;
use tokio::time::Instant;

use crate::api::{ApiError, Caller};
use crate::server::cluster::ClusterView;
use crate::server::components::Components;
use crate::server::features::Features;
use crate::server::router::Router;
use crate::server::security::tokenless::Tokenless;

/// The tenants, their quotas, their signers and the hosts of their hooks.
#[derive(Debug)]
pub(crate) struct Tenants {
    cluster: Arc<ClusterView>,
    router: Arc<Router>,
    features: Arc<Features>,
    tokenless: Arc<Tokenless>,
}

impl Tenants {
    pub(crate) fn new(
        parts: &Components,
        features: &Arc<Features>,
        tokenless: &Arc<Tokenless>,
    ) -> Arc<Self> {
        Arc::new(Self {
            cluster: Arc::clone(&parts.cluster),
            router: Arc::clone(&parts.router),
            features: Arc::clone(features),
            tokenless: Arc::clone(tokenless),
        })
    }

    pub(crate) async fn set(
        &self,
        name: String,
        tenant: SetTenant,
        expected: Option<Expected>,
        deadline: Instant,
    ) -> Result<TenantInfo, ApiError> {
        let quotas = read(&tenant.quotas)?;
        if quotas.contains_key(&Quota::StoreBytes) {
            self.features
                .use_feature_soon(Feature::Store, deadline)
                .await?;
        }
        if quotas.contains_key(&Quota::MessageBytes) {
            self.features
                .use_feature_soon(Feature::Messages, deadline)
                .await?;
        }
        let command = DirectoryCommand::SetTenant {
            name: name.clone(),
            quotas,
        };
        self.tokenless.founded(deadline).await?;
        let command = self.router.conditional(command, expected, deadline).await?;
        self.router.record(command, deadline).await?;
        Ok(self.tenant_info(&self.cluster.directory(), &name))
    }

    pub(crate) async fn restore(
        &self,
        name: String,
        saved: RestoreTenant,
        deadline: Instant,
    ) -> Result<TenantInfo, ApiError> {
        self.tokenless.founded(deadline).await?;
        self.features
            .use_feature_soon(Feature::Operations, deadline)
            .await?;
        let id = saved.id.map(|id| Digest(id.0));
        let step = OwnershipStep::RestoreTenant {
            name: name.clone(),
            id,
            created: saved.created,
        };
        self.router
            .record(DirectoryCommand::Ownership(step), deadline)
            .await?;
        let directory = self.cluster.directory();
        if directory.tenant_created(&name) != saved.created
            || id.is_some_and(|id| directory.tenant_id(&name) != Some(id))
        {
            return Err(name_is_taken(&name));
        }
        Ok(self.tenant_info(&directory, &name))
    }

    pub(crate) async fn set_signers(
        &self,
        name: String,
        signers: SetSigners,
        deadline: Instant,
    ) -> Result<TenantInfo, ApiError> {
        let signers = signers.signers.iter().map(|key| {
            let decoded = HEXLOWER.decode(key.as_bytes()).ok();
            let signer = decoded.and_then(|key| key.try_into().ok()).map(Signer);
            signer.ok_or_else(|| {
                let detail = format!("invalid ed25519 public key {key:?}: expected 64 hex digits");
                ApiError::new(Code::BadRequest, detail)
            })
        });
        let command = DirectoryCommand::SetSigners {
            tenant: name.clone(),
            signers: signers.collect::<Result<_, _>>()?,
        };
        self.tokenless.founded(deadline).await?;
        self.router.record(command, deadline).await?;
        Ok(self.tenant_info(&self.cluster.directory(), &name))
    }

    pub(crate) async fn hook_hosts(
        &self,
        name: &str,
        deadline: Instant,
    ) -> Result<HookHosts, ApiError> {
        self.router.catch_up(deadline).await?;
        let directory = self.cluster.directory();
        match is_known(&directory, name) {
            true => Ok(hosts_to_api(directory.hook_hosts(name))),
            false => Err(unknown(name)),
        }
    }

    pub(crate) async fn set_hook_hosts(
        &self,
        name: &str,
        wanted: &HookHosts,
        expected: Option<Expected>,
        deadline: Instant,
    ) -> Result<HookHosts, ApiError> {
        let hosts: Result<BTreeSet<HookHost>, _> = wanted
            .hosts
            .iter()
            .map(|host| host.parse::<HookHost>())
            .collect();
        let hosts = hosts.map_err(|error| ApiError::new(Code::BadRequest, error.to_string()))?;
        let wanted = hosts_to_api(&hosts);
        // An unchanged list must not enable the feature, which would prevent a downgrade.
        if self.hook_hosts(name, deadline).await? != wanted {
            self.features
                .use_feature_soon(Feature::Messages, deadline)
                .await?;
            let tenant = name.to_owned();
            let command = DirectoryCommand::Links(LinkStep::SetHookHosts { tenant, hosts });
            let command = self.router.conditional(command, expected, deadline).await?;
            self.router.enact(command, deadline).await?;
        }
        Ok(wanted)
    }

    pub(crate) async fn list(
        &self,
        caller: Caller,
        deadline: Instant,
    ) -> Result<TenantList, ApiError> {
        self.router.catch_up(deadline).await?;
        let directory = self.cluster.directory();
        let may_read = |name: &str| {
            let place = Scope::Tenant(name.to_owned());
            caller.access.allows(Role::Read, &place)
        };
        let mut names: Vec<&str> = directory.tenants.keys().map(String::as_str).collect();
        if !names.contains(&DEFAULT_TENANT) {
            names.push(DEFAULT_TENANT);
            names.sort_unstable();
        }
        let names = names.into_iter().filter(|name| may_read(name));
        Ok(TenantList {
            tenants: names
                .map(|name| self.tenant_info(&directory, name))
                .collect(),
        })
    }

    pub(crate) async fn get(
        &self,
        name: String,
        deadline: Instant,
    ) -> Result<TenantInfo, ApiError> {
        self.router.catch_up(deadline).await?;
        let directory = self.cluster.directory();
        match is_known(&directory, &name) {
            true => Ok(self.tenant_info(&directory, &name)),
            false => Err(unknown(&name)),
        }
    }

    pub(crate) async fn remove(
        &self,
        name: String,
        deadline: Instant,
    ) -> Result<TenantRemoved, ApiError> {
        self.router.catch_up(deadline).await?;
        if !is_known(&self.cluster.directory(), &name) {
            return Err(unknown(&name));
        }
        let command = DirectoryCommand::RemoveTenant { name: name.clone() };
        self.tokenless.founded(deadline).await?;
        self.router.enact(command, deadline).await?;
        Ok(TenantRemoved { name })
    }

    fn tenant_info(&self, directory: &DirectoryState, name: &str) -> TenantInfo {
        let mut used = directory.usage(name);
        used.extend(
            self.cluster
                .usage
                .with(|shares, now, _| shares.usage(now, directory, name)),
        );
        let quotas = directory.tenants.get(name);
        let signers = directory.signers.get(name).into_iter().flatten();
        TenantInfo {
            name: name.to_owned(),
            quotas: quotas.map(quotas_to_api).unwrap_or_default(),
            used: quotas_to_api(&used),
            signers: signers.map(Signer::to_string).collect(),
        }
    }
}

/// Whether there is such a tenant; the default one is always there.
pub(super) fn is_known(directory: &DirectoryState, tenant: &str) -> bool {
    tenant == DEFAULT_TENANT || directory.tenants.contains_key(tenant)
}

/// The refusal of a restore that was meant for another tenant with this name.
pub(crate) fn name_is_taken(name: &str) -> ApiError {
    ApiError::new(
        Code::Conflict,
        format!("the name {name} now belongs to another tenant"),
    )
    .with_hint(format!(
        "to give the data to that tenant, restore with `--tenant {name}`"
    ))
}

fn unknown(name: &str) -> ApiError {
    let detail = format!("tenant {name:?} does not exist");
    ApiError::new(Code::NotFound, detail).with_hint("see `coracle tenant list`")
}

fn hosts_to_api(hosts: &BTreeSet<HookHost>) -> HookHosts {
    HookHosts::new(hosts.iter().map(HookHost::to_string).collect())
}

fn quotas_to_api(quotas: &Quotas) -> BTreeMap<String, u64> {
    let words = quotas.iter();
    words
        .map(|(quota, quota_limit)| (quota.word().to_owned(), *quota_limit))
        .collect()
}

fn read(words: &BTreeMap<String, u64>) -> Result<Quotas, ApiError> {
    let quotas = words.iter().map(|(word, quota_limit)| {
        let quota = Quota::from_word(word).ok_or_else(|| {
            let names = Vec::from_iter(Quota::all().map(Quota::word)).join(", ");
            let detail = format!("unknown quota {word:?}: expected {names}");
            ApiError::new(Code::BadRequest, detail)
        })?;
        Ok((quota, *quota_limit))
    });
    quotas.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_description_of_the_interface_names_every_quota() {
        let schema = schemars::schema_for!(SetTenant);
        let words = &schema.as_value()["properties"]["quotas"]["propertyNames"]["enum"];
        let words: Vec<&str> = words
            .as_array()
            .into_iter()
            .flatten()
            .filter_map(|word| word.as_str())
            .collect();
        assert_eq!(words, Vec::from_iter(Quota::all().map(Quota::word)));
    }
}
