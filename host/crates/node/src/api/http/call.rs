//! `POST /v1/fsms/{fsm}/call/{method}`: a command or query by its name, checked against the schema before anything is
//! written.

use std::future::ready;

use axum::extract::rejection::PathRejection;
use axum::extract::{Path, Request, State};
use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderMap, HeaderValue};
use axum::response::{IntoResponse as _, Response};
use bytes::Bytes;
use coracle_client::{Code, exact_code, header};
use coracle_contract::{BadCall, MethodKind, Schema, well_formed};
use coracle_driver::directory::Scope;
use serde_json::{Map, Value};

use super::gate::{self, Refusal};
use super::operation::READ;
use super::{Api, reply, request, waiting};
use crate::api::ApiError;
use crate::api::admission::{AdmissionPolicy, ConnectionInfo, Permit};
use crate::api::exchange::APPLY;
use crate::text;

pub(super) const PATH: &str = "/v1/fsms/{fsm}/call/{method}";

/// The initial admission policy of a call. The required role depends on the method, so a command is admitted again.
pub(super) const CALL: AdmissionPolicy = AdmissionPolicy {
    body_bytes: APPLY.body_bytes,
    ..AdmissionPolicy::of("call", READ)
};

pub(super) async fn call(
    State(api): State<Api>,
    names: Result<Path<(String, String)>, PathRejection>,
    request: Request,
) -> Result<Response, Refusal> {
    let conn = gate::conn(request.extensions()).clone();
    serve(&api, &conn, names.map(|path| path.0), request).await
}

/// Serves a call, given the names of its fsm and method.
pub(super) async fn serve(
    api: &Api,
    conn: &ConnectionInfo,
    names: Result<(String, String), PathRejection>,
    request: Request,
) -> Result<Response, Refusal> {
    let (parts, body) = request.into_parts();
    let headers = &parts.headers;
    let (name, method) = match names {
        Ok((fsm, method)) => (Ok(Path(fsm)), method),
        Err(rejection) => (Err(rejection), String::new()),
    };
    let (fsm, permit, body) = gate::admit_from(api, (conn, headers), name, CALL, body).await?;
    let (kind, command) = validate_call(api, (&permit, headers), (&fsm, &method), body).await?;
    let leader = reply::leader(api, &fsm);
    let mut response = if kind == MethodKind::Query {
        let queried = waiting::query(api, (conn, headers), CALL, fsm, (permit, command));
        queried.await?.into_response()
    } else if headers.contains_key(header::CONSISTENCY) {
        // A client that sets a read consistency does not expect a write, and may retry the request.
        let hint = "call it as a command, without the header Coracle-Consistency";
        return Err(not_a_query(&method).with_hint(hint).into());
    } else {
        drop(permit);
        let scope = Scope::Fsm(fsm.clone());
        let admission_request = gate::admission_request(api, conn, headers, APPLY, &scope);
        let admitted = api
            .admission
            .admit(admission_request, ready(Ok(command)))
            .await?;
        waiting::apply(api, (conn, headers), fsm, admitted)
            .await?
            .into_response()
    };
    let json = HeaderValue::from_static("application/json");
    response.headers_mut().insert(CONTENT_TYPE, json);
    Ok((leader, response).into_response())
}

/// Validates and encodes a call, which must name a query.
pub(super) async fn checked_query(
    api: &Api,
    permit: &Permit,
    (fsm, method): (&str, &str),
    arguments: Bytes,
) -> Result<Bytes, ApiError> {
    match validate_call(api, (permit, &HeaderMap::new()), (fsm, method), arguments).await? {
        (MethodKind::Query, query) => Ok(query),
        _ => Err(not_a_query(method).with_hint("call it as a command")),
    }
}

fn not_a_query(method: &str) -> ApiError {
    let detail = format!("{method} is a command, but was called as a query");
    request::bad_request(detail).with_exact_code(exact_code::BAD_CALL)
}

/// Whether the error comes from schema validation, so that another plugin might have accepted the call.
pub(super) fn is_refused_by_schema(error: &ApiError) -> bool {
    matches!(
        error.problem().exact_code(),
        exact_code::NO_METHODS | exact_code::UNKNOWN_METHOD | exact_code::BAD_CALL
    )
}

/// Validates a call against the schema. Returns the method's kind and the encoded call.
async fn validate_call(
    api: &Api,
    (permit, headers): (&Permit, &HeaderMap),
    (fsm, method): (&str, &str),
    body: Bytes,
) -> Result<(MethodKind, Bytes), ApiError> {
    let text = text::decode(&body).map_err(request::unreadable)?;
    // Forward the original text, which preserves number precision and unpaired surrogates.
    let text = Some(text.trim_ascii())
        .filter(|text| !text.is_empty())
        .unwrap_or("{}");
    let arguments = serde_json::from_slice::<Map<String, Value>>(&well_formed(text.as_bytes()));
    let arguments = arguments.map_err(|error| {
        let detail = format!(
            "invalid request body: expected a JSON object with the arguments by name: {error}"
        );
        request::bad_request(detail).with_exact_code(exact_code::BAD_CALL)
    })?;
    let time = permit.time;
    let schema = |current| {
        time.read(
            api.service()
                .methods()
                .schema(fsm.to_owned(), current, time.deadline()),
        )
    };
    let check = |schema: &Schema| {
        let method = schema.find(method)?;
        method.check(&arguments).map(|()| method.kind)
    };
    let kind = async {
        match check(&*schema(false).await?) {
            Ok(kind) => Ok(kind),
            // This node may not have applied an upgrade yet.
            Err(_) => check(&*schema(true).await?).map_err(|wrong| refusal(fsm, &wrong)),
        }
    };
    let kind = match kind.await {
        Ok(kind) if kind != MethodKind::Query => kind,
        Err(error) if !is_refused_by_schema(&error) => return Err(error),
        // An earlier attempt was applied under a different schema, so replay its recorded outcome.
        _ if is_repeated(api, (permit, headers), fsm).await? => MethodKind::Command,
        kind => kind?,
    };
    Ok((kind, format!("{method} {text}").into()))
}

/// Whether the request has the key of a command whose outcome is remembered.
async fn is_repeated(
    api: &Api,
    (permit, headers): (&Permit, &HeaderMap),
    fsm: &str,
) -> Result<bool, ApiError> {
    let key = request::key(headers).ok().flatten();
    let Some(key) = key.filter(|_| !headers.contains_key(header::CONSISTENCY)) else {
        return Ok(false);
    };
    let (key, time) = (permit.caller.own_key(key), permit.time);
    let methods = api.service().methods();
    time.read(methods.remembers(fsm.to_owned(), key, time.deadline()))
        .await
}

fn refusal(fsm: &str, wrong: &BadCall) -> ApiError {
    let (code, word) = match wrong {
        BadCall::UnknownMethod { .. } => (Code::NotFound, exact_code::UNKNOWN_METHOD),
        _ => (Code::BadRequest, exact_code::BAD_CALL),
    };
    let hint = format!("`coracle fsm show {fsm}` lists the methods");
    ApiError::new(code, wrong.to_string())
        .with_exact_code(word)
        .with_hint(hint)
}
