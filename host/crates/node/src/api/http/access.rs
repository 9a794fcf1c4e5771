//! `/v1/access`: tokens for clients, and `/v1/audit`: what was done with them.

use axum::extract::rejection::PathRejection;
use axum::extract::{Path, State};
use axum::http::HeaderMap;
use axum::{Extension, Json};
use bytes::Bytes;
use coracle_client::{AccessCreated, AccessRevoked, Code, EnableTokens, Grant, TokensEnabled};

use super::operation::{
    ADMIN_IN_ANY_SCOPE, CLUSTER_ADMIN, Operation, READ_IN_ANY_SCOPE, delete, get, post,
};
use super::{Api, request};
use crate::api::access::AccessList;
use crate::api::record::Records;
use crate::api::{ApiError, Caller};

pub(super) fn operations() -> Vec<Operation> {
    vec![
        get(
            READ_IN_ANY_SCOPE,
            "/v1/access",
            list,
            "listAccess",
            "Lists the access tokens that the caller may revoke.",
        )
        .json_response::<AccessList>(),
        post(
            READ_IN_ANY_SCOPE,
            "/v1/access",
            create,
            "createAccess",
            "Creates an access token with at most the caller's permissions.",
        )
        .json_body::<Grant>()
        .json_response::<AccessCreated>(),
        post(
            CLUSTER_ADMIN,
            "/v1/access/enable",
            enable,
            "enableTokens",
            "Sets the first access token of a migrated cluster. All later requests require a token.",
        )
        .json_body::<EnableTokens>()
        .json_response::<TokensEnabled>(),
        get(
            ADMIN_IN_ANY_SCOPE,
            "/v1/audit",
            trail,
            "auditTrail",
            "Lists recent audit records for the scope that the caller administers.",
        )
        .json_response::<Records>(),
        delete(
            READ_IN_ANY_SCOPE,
            "/v1/access/{id}",
            revoke,
            "revokeAccess",
            "Revokes an access token and all tokens that were created with it.",
        )
        .json_response::<AccessRevoked>(),
    ]
}

async fn list(
    State(api): State<Api>,
    Extension(caller): Extension<Caller>,
    headers: HeaderMap,
) -> Result<Json<AccessList>, ApiError> {
    let time = api.time(&headers)?;
    let tokens = api.service().list_access(caller, time.deadline());
    time.read(tokens).await.map(Json)
}

async fn trail(
    State(api): State<Api>,
    Extension(caller): Extension<Caller>,
    headers: HeaderMap,
) -> Result<Json<Records>, ApiError> {
    let time = api.time(&headers)?;
    let trail = api.service().audit_trail(caller, time.deadline());
    time.read(trail).await.map(Records::from).map(Json)
}

async fn create(
    State(api): State<Api>,
    Extension(caller): Extension<Caller>,
    headers: HeaderMap,
    body: Bytes,
) -> Result<Json<AccessCreated>, ApiError> {
    let time = api.time(&headers)?;
    let access: Grant = request::json(&body)?;
    let made = api.service().create_access(caller, access, time.deadline());
    time.act(made).await.map(Json)
}

async fn enable(
    State(api): State<Api>,
    headers: HeaderMap,
    body: Bytes,
) -> Result<Json<TokensEnabled>, ApiError> {
    let time = api.time(&headers)?;
    let enabled = api
        .service()
        .enable_tokens(request::json(&body)?, time.deadline());
    time.act(enabled).await.map(Json)
}

async fn revoke(
    State(api): State<Api>,
    Extension(caller): Extension<Caller>,
    id: Result<Path<String>, PathRejection>,
    headers: HeaderMap,
) -> Result<Json<AccessRevoked>, ApiError> {
    let Path(id) = id.map_err(|e| ApiError::new(Code::BadRequest, e.to_string()))?;
    let time = api.time(&headers)?;
    let revoked = api.service().revoke_access(caller, id, time.deadline());
    time.act(revoked).await.map(Json)
}
