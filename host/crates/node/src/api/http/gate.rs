//! Passes an HTTP request's credentials, scope and body to admission control.

use axum::body::Body;
use axum::extract::rejection::PathRejection;
use axum::extract::{FromRequestParts as _, Path, RawPathParams, Request, State};
use axum::http::header::{AUTHORIZATION, CONNECTION};
use axum::http::request::Parts;
use axum::http::{Extensions, HeaderMap};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use coracle_client::Code;
use coracle_driver::directory::Scope;

use super::{Api, audit, conditional, request};
use crate::api::ApiError;
use crate::api::admission::{
    AdmissionPolicy, AdmissionRequest, ConnectionInfo, Permission, Permit,
};

/// Middleware that admits a request and records it in the audit trail.
pub(super) async fn admit(
    State((api, policy)): State<(Api, AdmissionPolicy)>,
    request: Request,
    next: Next,
) -> Result<Response, Refusal> {
    let (mut parts, mut body) = request.into_parts();
    if policy.needs == Permission::Nothing {
        // A probe has no token and takes no slot.
        let body = receive(&api, &parts.headers, policy, &mut body).await?;
        return Ok(next.run(Request::from_parts(parts, body.into())).await);
    }
    let (conn, scope) = (conn(&parts.extensions).clone(), scope_of(&mut parts).await);
    let admission_request = admission_request(&api, &conn, &parts.headers, policy, &scope);
    let admitted = api
        .admission
        .admit(
            admission_request,
            receive(&api, &parts.headers, policy, &mut body),
        )
        .await;
    let (permit, body) = match admitted {
        Ok(admitted) => admitted,
        Err(error) => return Err(refuse(&parts.headers, body, error).await),
    };
    let record = audit::begin(&api, (&parts, &body), (&permit.caller, &scope), policy).await?;
    parts.extensions.insert(permit.caller);
    // The token is no longer needed, and handlers clone the headers.
    parts.headers.remove(AUTHORIZATION);
    let response = next.run(Request::from_parts(parts, body.into())).await;
    if let Some(id) = record {
        audit::end(&api, id, audit::outcome(&response)).await;
    }
    Ok(response)
}

/// Admits a request for a handler that manages its own slot. Returns the fsm's name, the permit and the body.
pub(super) async fn admit_for_fsm(
    api: &Api,
    parts: &Parts,
    name: Result<Path<String>, PathRejection>,
    policy: AdmissionPolicy,
    body: Body,
) -> Result<(String, Permit, Bytes), Refusal> {
    admit_from(
        api,
        (conn(&parts.extensions), &parts.headers),
        name,
        policy,
        body,
    )
    .await
}

/// Admits a request about one fsm from a given connection. Returns the fsm's name, the permit and the body.
pub(super) async fn admit_from(
    api: &Api,
    (conn, headers): (&ConnectionInfo, &HeaderMap),
    name: Result<Path<String>, PathRejection>,
    policy: AdmissionPolicy,
    mut body: Body,
) -> Result<(String, Permit, Bytes), Refusal> {
    // An invalid name is rejected after authentication.
    let scope = Scope::Fsm(name.as_ref().map(|path| path.0.clone()).unwrap_or_default());
    let admission_request = admission_request(api, conn, headers, policy, &scope);
    let received = receive(api, headers, policy, &mut body);
    match api.admission.admit(admission_request, received).await {
        Ok((permit, body)) => Ok((request::fsm_name(name)?, permit, body)),
        Err(error) => Err(refuse(headers, body, error).await),
    }
}

/// Returns the connection information of a routed request.
pub(super) fn conn(extensions: &Extensions) -> &ConnectionInfo {
    extensions
        .get()
        .expect("invariant: every request has connection information")
}

/// Reads the credentials in the headers.
pub(super) fn admission_request<'a>(
    api: &Api,
    conn: &'a ConnectionInfo,
    headers: &HeaderMap,
    policy: AdmissionPolicy,
    scope: &'a Scope,
) -> AdmissionRequest<'a> {
    let token = request::token(headers).and_then(|token| conn.credential(token));
    let credentials = token.and_then(|token| Ok((token, api.time(headers)?)));
    AdmissionRequest {
        conn,
        policy,
        scope,
        credentials,
    }
}

/// Refuses headers that ask for what the operation cannot do.
pub(super) fn check_headers(
    headers: &HeaderMap,
    policy: AdmissionPolicy,
    body: &Body,
) -> Result<(), ApiError> {
    request::check_encoding(headers, body)?;
    conditional::check_untagged(headers, policy.is_tagged)
}

/// Reads the whole body, and leaves an empty one.
pub(super) async fn receive(
    api: &Api,
    headers: &HeaderMap,
    policy: AdmissionPolicy,
    body: &mut Body,
) -> Result<Bytes, ApiError> {
    let body = std::mem::take(body);
    if let Err(error) = check_headers(headers, policy, &body) {
        request::discard(headers, body).await;
        return Err(error);
    }
    request::bytes(headers, body, (policy.body_bytes)(&api.limits())).await
}

/// The answer to a request that fails.
pub(super) struct Refusal {
    error: ApiError,
    ends_connection: bool,
}

/// Drains the body of a rejected request and builds the response.
pub(super) async fn refuse(headers: &HeaderMap, body: Body, error: ApiError) -> Refusal {
    request::discard(headers, body).await;
    // The tenant is over its connection quota, and this connection could displace a permitted one.
    let ends_connection = error.problem().code == Code::Quota;
    Refusal {
        error,
        ends_connection,
    }
}

impl From<ApiError> for Refusal {
    fn from(error: ApiError) -> Self {
        Self {
            error,
            ends_connection: false,
        }
    }
}

impl IntoResponse for Refusal {
    fn into_response(self) -> Response {
        let close = self.ends_connection.then_some([(CONNECTION, "close")]);
        (close, self.error).into_response()
    }
}

/// Returns a request's scope. Names are percent-decoded, or else `k%76` and `kv` would get separate slots.
async fn scope_of(parts: &mut Parts) -> Scope {
    let Ok(names) = RawPathParams::from_request_parts(parts, &()).await else {
        return Scope::Cluster;
    };
    let mut scopes = names.iter().filter_map(|(what, name)| match what {
        "fsm" => Some(Scope::Fsm(name.to_owned())),
        "tenant" => Some(Scope::Tenant(name.to_owned())),
        _ => None,
    });
    scopes.next().unwrap_or(Scope::Cluster)
}
