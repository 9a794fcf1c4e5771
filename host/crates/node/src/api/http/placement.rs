//! `/v1/placement`, the replicas of an fsm, and fsms in batches.

use std::collections::{BTreeMap, BTreeSet};

use axum::extract::State;
use axum::http::HeaderMap;
use axum::{Extension, Json};
use bytes::Bytes;
use coracle_client::{
    ClusterPlacement, DigestHex, FsmReplicas, FsmsCreated, MAX_CREATED_FSMS, ReplicaRule,
    check_fsm_name, header,
};
use coracle_driver::directory::DEFAULT_TENANT;
use schemars::JsonSchema;
use serde::Deserialize;

use super::fsm::{ADMIN_TIMEOUT, Name, spec_of};
use super::operation::{CLUSTER_ADMIN, DEPLOY, MONITOR, Operation, READ, get, post, put};
use super::request::bad_request;
use super::tenants::tenant_name;
use super::{Api, request};
use crate::api::{ApiError, Caller};

pub(super) fn operations() -> Vec<Operation> {
    vec![
        get(
            MONITOR,
            "/v1/placement",
            overview,
            "getPlacement",
            "Returns the placement rules, the number of replicas on each node, and the moves in progress.",
        )
        .json_response::<ClusterPlacement>(),
        put(
            CLUSTER_ADMIN,
            "/v1/placement",
            set_cluster_rule,
            "setPlacement",
            "Replaces the cluster's rule for replica counts.",
        )
        .headers(&[header::EXPECTED])
        .json_body::<SetPlacement>()
        .json_response::<ClusterPlacement>(),
        put(
            CLUSTER_ADMIN,
            "/v1/tenants/{tenant}/placement",
            set_tenant_rule,
            "setTenantPlacement",
            "Replaces a tenant's rule for replica counts.",
        )
        .headers(&[header::EXPECTED])
        .json_body::<SetPlacement>()
        .json_response::<ClusterPlacement>(),
        get(
            READ,
            "/v1/fsms/{fsm}/replicas",
            replicas,
            "getReplicas",
            "Returns the locations of an fsm's replicas.",
        )
        .json_response::<FsmReplicas>(),
        put(
            DEPLOY,
            "/v1/fsms/{fsm}/replicas",
            set_replicas,
            "setReplicas",
            "Sets an fsm's replica count. The cluster chooses the nodes.",
        )
        .json_body::<SetReplicas>()
        .json_response::<FsmReplicas>(),
        post(
            DEPLOY,
            "/v1/tenants/{tenant}/fsms",
            create_many,
            "createFsms",
            "Creates several fsms with the same specification. Each succeeds or fails independently.",
        )
        .headers(&[header::TIMEOUT])
        .json_body::<CreateFsms>()
        .with_settings_limit()
        .json_response::<FsmsCreated>(),
    ]
}

/// A rule for replica counts. Omitted fields are cleared.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct SetPlacement {
    /// The default replica count for new fsms.
    replicas: Option<u8>,
    /// The minimum replica count.
    min: Option<u8>,
    /// The maximum replica count.
    max: Option<u8>,
    /// How long a node may be down before its replicas are replaced. Not allowed in a tenant's rule.
    replace_after_seconds: Option<u64>,
}

impl SetPlacement {
    fn rule(&self) -> ReplicaRule {
        let mut rule = ReplicaRule::default();
        (rule.replicas, rule.min, rule.max) = (self.replicas, self.min, self.max);
        rule
    }
}

/// Body of `PUT /v1/fsms/{fsm}/replicas`.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct SetReplicas {
    /// The target replica count.
    replicas: u8,
}

/// Body of `POST /v1/tenants/{tenant}/fsms`.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct CreateFsms {
    /// The names of the fsms, without the tenant.
    #[schemars(length(min = 1, max = MAX_CREATED_FSMS))]
    names: Vec<String>,
    /// The plugin to run; it must have been uploaded.
    plugin: DigestHex,
    /// The plugin's settings.
    #[serde(default)]
    config: BTreeMap<String, String>,
    /// Limits that differ from the defaults, by name.
    #[serde(default)]
    limits: BTreeMap<String, Option<u64>>,
    /// The number of replicas per fsm. The default comes from the placement rules.
    replicas: Option<u8>,
}

async fn overview(
    State(api): State<Api>,
    headers: HeaderMap,
) -> Result<Json<ClusterPlacement>, ApiError> {
    let time = api.time(&headers)?;
    let shown = api.service().placement().overview(time.deadline());
    time.read(shown).await.map(Json)
}

async fn set_cluster_rule(
    State(api): State<Api>,
    headers: HeaderMap,
    body: Bytes,
) -> Result<Json<ClusterPlacement>, ApiError> {
    let (time, service) = (api.time(&headers)?, api.service().placement());
    let wanted: SetPlacement = request::json(&body)?;
    if wanted.replace_after_seconds == Some(0) {
        let words =
            "replace_after_seconds must be at least 1; omit it to disable automatic replacement";
        return Err(bad_request(words.into()));
    }
    let (rule, seconds) = (wanted.rule(), wanted.replace_after_seconds);
    let set = match request::expected(&headers)? {
        Some(expected) => service.set_cluster_rule_if(rule, seconds, expected, time.deadline()),
        None => service.set_cluster_rule(rule, seconds, time.deadline()),
    };
    time.act(set).await.map(Json)
}

async fn set_tenant_rule(
    State(api): State<Api>,
    tenant: Name,
    headers: HeaderMap,
    body: Bytes,
) -> Result<Json<ClusterPlacement>, ApiError> {
    let (time, service) = (api.time(&headers)?, api.service().placement());
    let wanted: SetPlacement = request::json(&body)?;
    if wanted.replace_after_seconds.is_some() {
        let words = "replace_after_seconds applies to all tenants: set it at /v1/placement";
        return Err(bad_request(words.into()));
    }
    let (tenant, rule) = (tenant_name(tenant)?, wanted.rule());
    let set = match request::expected(&headers)? {
        Some(expected) => service.set_tenant_rule_if(tenant, rule, expected, time.deadline()),
        None => service.set_tenant_rule(tenant, rule, time.deadline()),
    };
    time.act(set).await.map(Json)
}

async fn replicas(
    State(api): State<Api>,
    name: Name,
    headers: HeaderMap,
) -> Result<Json<FsmReplicas>, ApiError> {
    let (time, service) = (api.time(&headers)?, api.service().placement());
    let shown = service.replicas(request::fsm_name(name)?, time.deadline());
    time.read(shown).await.map(Json)
}

async fn set_replicas(
    State(api): State<Api>,
    Extension(caller): Extension<Caller>,
    name: Name,
    headers: HeaderMap,
    body: Bytes,
) -> Result<Json<FsmReplicas>, ApiError> {
    let (time, service) = (api.time(&headers)?, api.service().placement());
    let SetReplicas { replicas } = request::json(&body)?;
    let set = service.set_replicas(caller, request::fsm_name(name)?, replicas, time.deadline());
    time.act(set).await.map(Json)
}

async fn create_many(
    State(api): State<Api>,
    tenant: Name,
    headers: HeaderMap,
    body: Bytes,
) -> Result<Json<FsmsCreated>, ApiError> {
    let (time, service) = (
        api.time_or(&headers, ADMIN_TIMEOUT)?,
        api.service().placement(),
    );
    let new: CreateFsms = request::json(&body)?;
    let names = full_names(&tenant_name(tenant)?, new.names)?;
    let spec = spec_of(new.plugin, new.config, new.limits)?;
    let created = service.create_many(names, spec, new.replicas, time.deadline());
    time.act(created).await.map(Json)
}

/// Deduplicates names and qualifies them with `tenant`. Only that tenant was authorized, so names may not specify one.
fn full_names(tenant: &str, names: Vec<String>) -> Result<Vec<String>, ApiError> {
    if !(1..=MAX_CREATED_FSMS).contains(&names.len()) {
        let words = format!(
            "one request can create 1 to {MAX_CREATED_FSMS} fsms, not {}",
            names.len()
        );
        return Err(bad_request(words));
    }
    let full = |name: String| {
        let name = match tenant {
            _ if name.contains('/') => {
                return Err(bad_request(format!(
                    "invalid name {name:.80?}: specify the name without a tenant"
                )));
            }
            DEFAULT_TENANT => name,
            _ => format!("{tenant}/{name}"),
        };
        check_fsm_name(&name).map_err(|error| bad_request(error.to_string()))?;
        Ok(name)
    };
    BTreeSet::from_iter(names).into_iter().map(full).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_stays_within_its_tenant_and_its_limit() {
        let full = |tenant, names: &[&str]| {
            full_names(tenant, names.iter().map(|name| (*name).into()).collect()).ok()
        };
        assert_eq!(
            full("shop", &["b", "a", "b"]).unwrap(),
            ["shop/a", "shop/b"]
        );
        assert_eq!(full("default", &["a"]).unwrap(), ["a"]);
        for names in [
            &["bank/a"][..],
            &["a", "B"],
            &[],
            &["a"; MAX_CREATED_FSMS + 1],
        ] {
            assert_eq!(full("default", names), None);
        }
    }
}
