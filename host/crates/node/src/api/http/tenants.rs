//! `/v1/tenants`: tenants and their quotas.

use axum::extract::rejection::PathRejection;
use axum::extract::{Path, State};
use axum::http::HeaderMap;
use axum::{Extension, Json};
use bytes::Bytes;
use coracle_client::{
    Code, RestoreTenant, SetSigners, SetTenant, TenantInfo, TenantList, TenantRemoved, header,
};

use super::operation::{CLUSTER_ADMIN, Operation, READ, READ_IN_ANY_SCOPE, delete, get, post, put};
use super::{Api, request};
use crate::api::{ApiError, Caller};

type Name = Result<Path<String>, PathRejection>;

pub(super) fn operations() -> Vec<Operation> {
    vec![
        get(
            READ_IN_ANY_SCOPE,
            "/v1/tenants",
            list,
            "listTenants",
            "Lists the tenants that the caller may read.",
        )
        .json_response::<TenantList>(),
        get(
            READ,
            "/v1/tenants/{tenant}",
            show,
            "getTenant",
            "Returns a tenant's quotas and usage.",
        )
        .json_response::<TenantInfo>(),
        put(
            CLUSTER_ADMIN,
            "/v1/tenants/{tenant}",
            set,
            "setTenant",
            "Replaces a tenant's quotas, creating the tenant if necessary.",
        )
        .headers(&[header::EXPECTED])
        .json_body::<SetTenant>()
        .json_response::<TenantInfo>(),
        put(
            CLUSTER_ADMIN,
            "/v1/tenants/{tenant}/signers",
            trust,
            "setSigners",
            "Sets the public keys that a tenant trusts to sign its plugins.",
        )
        .json_body::<SetSigners>()
        .json_response::<TenantInfo>(),
        post(
            CLUSTER_ADMIN,
            "/v1/tenants/{tenant}/restore",
            restore,
            "restoreTenant",
            "Creates a tenant with the identity recorded in a backup.",
        )
        .json_body::<RestoreTenant>()
        .json_response::<TenantInfo>(),
        delete(
            CLUSTER_ADMIN,
            "/v1/tenants/{tenant}",
            remove,
            "removeTenant",
            "Removes a tenant and its access tokens. The tenant must have no fsms.",
        )
        .json_response::<TenantRemoved>(),
    ]
}

pub(super) fn tenant_name(name: Name) -> Result<String, ApiError> {
    let name = name.map_err(|e| ApiError::new(Code::BadRequest, e.to_string()));
    name.map(|Path(name)| name)
}

async fn list(
    State(api): State<Api>,
    Extension(caller): Extension<Caller>,
    headers: HeaderMap,
) -> Result<Json<TenantList>, ApiError> {
    let time = api.time(&headers)?;
    let tenants = api.service().list_tenants(caller, time.deadline());
    time.read(tenants).await.map(Json)
}

async fn show(
    State(api): State<Api>,
    name: Name,
    headers: HeaderMap,
) -> Result<Json<TenantInfo>, ApiError> {
    let time = api.time(&headers)?;
    let found = api
        .service()
        .get_tenant(tenant_name(name)?, time.deadline());
    time.read(found).await.map(Json)
}

async fn set(
    State(api): State<Api>,
    name: Name,
    headers: HeaderMap,
    body: Bytes,
) -> Result<Json<TenantInfo>, ApiError> {
    let time = api.time(&headers)?;
    let tenant: SetTenant = request::json(&body)?;
    let (name, service) = (tenant_name(name)?, api.service());
    let set = match request::expected(&headers)? {
        Some(expected) => service.set_tenant_if(name, tenant, expected, time.deadline()),
        None => service.set_tenant(name, tenant, time.deadline()),
    };
    time.act(set).await.map(Json)
}

async fn restore(
    State(api): State<Api>,
    name: Name,
    headers: HeaderMap,
    body: Bytes,
) -> Result<Json<TenantInfo>, ApiError> {
    let time = api.time(&headers)?;
    let saved: RestoreTenant = request::json(&body)?;
    let restored = api
        .service()
        .restore_tenant(tenant_name(name)?, saved, time.deadline());
    time.act(restored).await.map(Json)
}

async fn trust(
    State(api): State<Api>,
    name: Name,
    headers: HeaderMap,
    body: Bytes,
) -> Result<Json<TenantInfo>, ApiError> {
    let time = api.time(&headers)?;
    let signers: SetSigners = request::json(&body)?;
    let set = api
        .service()
        .set_signers(tenant_name(name)?, signers, time.deadline());
    time.act(set).await.map(Json)
}

async fn remove(
    State(api): State<Api>,
    name: Name,
    headers: HeaderMap,
) -> Result<Json<TenantRemoved>, ApiError> {
    let time = api.time(&headers)?;
    let removed = api
        .service()
        .remove_tenant(tenant_name(name)?, time.deadline());
    time.act(removed).await.map(Json)
}
