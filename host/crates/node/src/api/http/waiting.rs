//! Handles calls that return "not yet". The node either tells the client when to retry, or retries on its behalf.
//!
//! A method returns "not yet" with a topic when it cannot proceed, for example on an empty queue. The call is worth
//! retrying once the fsm emits an event on that topic.

use std::future::ready;
use std::time::Duration;

use axum::Json;
use axum::extract::rejection::{PathRejection, QueryRejection};
use axum::extract::{Path, Query, Request, State};
use axum::http::HeaderMap;
use bytes::Bytes;
use coracle_client::{Code, Woken, exact_code};
use coracle_contract::{MAX_TOPIC_BYTES, is_topic};
use coracle_driver::directory::Scope;
use schemars::JsonSchema;
use serde::Deserialize;
use tokio::time::Instant;

use super::gate::{self, Refusal};
use super::operation::READ;
use super::{Api, request};
use crate::api::admission::{AdmissionPolicy, ConnectionInfo, Permit, RequestTimeout};
use crate::api::exchange::APPLY;
use crate::api::{ApiError, Applied, Caller, Queried};

pub(super) const WAIT: AdmissionPolicy = AdmissionPolicy::of("wait", READ);

/// The time between two checks of a waiter's token.
const TOKEN_CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// The query parameters of a wait.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct WaitParams {
    /// The topic to wait for: the `reply` field of the `not-yet` problem.
    topic: String,
    /// The `index` field of the `not-yet` problem.
    index: u64,
}

/// `GET /v1/fsms/{fsm}/wait`.
pub(super) async fn wait(
    State(api): State<Api>,
    name: Result<Path<String>, PathRejection>,
    awaited: Result<Query<WaitParams>, QueryRejection>,
    request: Request,
) -> Result<Json<Woken>, Refusal> {
    let (parts, body) = request.into_parts();
    let (fsm, permit, _) = gate::admit_for_fsm(&api, &parts, name, WAIT, body).await?;
    let WaitParams { topic, index } = request::query_string(awaited)?;
    if !is_topic(topic.as_bytes()) {
        let detail =
            format!("invalid topic: expected printable text of 1 to {MAX_TOPIC_BYTES} bytes");
        return Err(request::bad_request(detail).into());
    }
    let until = Instant::now() + request::wait(&parts.headers, &api.limits())?;
    let (caller, time) = permit.leave();
    let mut woken = Woken::default();
    let requester = (gate::conn(&parts.extensions), &caller, time);
    woken.woken = wait_for_topic(&api, requester, &fsm, (topic, index), (until, 0)).await?;
    Ok(Json(woken))
}

/// Applies an admitted command, retrying until `Coracle-Wait` expires.
///
/// Only the last attempt records "not yet" under the idempotency key. No later attempt with this key succeeds, even
/// one that is still waiting on another node.
pub(super) async fn apply(
    api: &Api,
    (conn, headers): (&ConnectionInfo, &HeaderMap),
    fsm: String,
    mut admitted: (Permit, Bytes),
) -> Result<Applied, ApiError> {
    let until = Instant::now() + request::wait(headers, &api.limits())?;
    let key = request::key(headers)?.map(|key| admitted.0.caller.own_key(key));
    let (scope, mut copy) = (Scope::Fsm(fsm.clone()), None);
    loop {
        let (permit, command) = admitted;
        let is_last_attempt = Instant::now() >= until;
        let (message, deadline) = (
            permit.caller.message(command.clone()),
            permit.time.deadline(),
        );
        let attempt = match is_last_attempt {
            true => api
                .service()
                .apply(fsm.clone(), message, key.clone(), deadline),
            false => api
                .service()
                .methods()
                .try_apply(fsm.clone(), message, key.clone(), deadline),
        };
        let attempt = tokio::select! {
            biased;
            // The router would otherwise keep retrying, even across an election.
            () = conn.client.hung_up(), if copy.is_some() => {
                let detail = "the connection was closed while the command was being retried";
                return Err(ApiError::new(Code::OutcomeUnknown, detail));
            }
            attempt = permit.time.act(attempt) => attempt,
        };
        let error = match attempt {
            Ok(applied) => return Ok(applied),
            Err(error) => permit.caller.may_see_in(&scope, error),
        };
        let Some(awaited) = awaited_topic(&error).filter(|_| !is_last_attempt && !error.replayed())
        else {
            return Err(error);
        };
        // Copy the command, because the original holds the request slot.
        let copy = copy
            .get_or_insert_with(|| Bytes::copy_from_slice(&command))
            .clone();
        drop(command);
        let (caller, time) = permit.leave();
        // If this node cannot wait, the error sends the client to another node.
        let waited = wait_for_topic(
            api,
            (conn, &caller, time),
            &fsm,
            awaited,
            (until, copy.len()),
        );
        let woken = tokio::select! {
            biased;
            // The client may have disconnected, so the result of another attempt would be lost.
            () = conn.client.hung_up() => return Err(error),
            woken = waited => woken?,
        };
        // After the wait expires, a command with an idempotency key needs one last attempt to record its result.
        if !woken && key.is_none() {
            return Err(error);
        }
        let admission_request = gate::admission_request(api, conn, headers, APPLY, &scope);
        admitted = api
            .admission
            .admit(admission_request, ready(Ok(copy)))
            .await?;
    }
}

/// Runs an admitted query, retrying until `Coracle-Wait` expires.
pub(super) async fn query(
    api: &Api,
    (conn, headers): (&ConnectionInfo, &HeaderMap),
    policy: AdmissionPolicy,
    fsm: String,
    mut admitted: (Permit, Bytes),
) -> Result<Queried, ApiError> {
    let options = request::query_options(headers)?;
    let until = Instant::now() + request::wait(headers, &api.limits())?;
    loop {
        let (permit, query) = admitted;
        let (message, time) = (permit.caller.message(query.clone()), permit.time);
        let pending = api
            .service()
            .query(fsm.clone(), message, options, time.deadline());
        let error = match time.read(pending).await {
            Ok(queried) => return Ok(queried),
            Err(error) => permit.caller.may_see(&fsm, error),
        };
        let Some(awaited) = awaited_topic(&error).filter(|_| Instant::now() < until) else {
            return Err(error);
        };
        // Copy the query, because the original holds the request slot.
        let copy = Bytes::copy_from_slice(&query);
        drop(query);
        let (caller, time) = permit.leave();
        let waited = wait_for_topic(
            api,
            (conn, &caller, time),
            &fsm,
            awaited,
            (until, copy.len()),
        );
        let woken = tokio::select! {
            biased;
            // A disconnected client must not keep its watcher slot.
            () = conn.client.hung_up() => false,
            woken = Box::pin(waited) => woken?,
        };
        if !woken {
            return Err(error);
        }
        let scope = Scope::Fsm(fsm.clone());
        let admission_request = gate::admission_request(api, conn, headers, policy, &scope);
        admitted = api
            .admission
            .admit(admission_request, ready(Ok(copy)))
            .await?;
    }
}

/// The topic and the index to wait for, if the error says "not yet".
fn awaited_topic(error: &ApiError) -> Option<(String, u64)> {
    let problem =
        Some(error.problem()).filter(|problem| problem.exact_code() == exact_code::NOT_YET)?;
    problem.reply.clone().zip(problem.index)
}

/// Waits for a topic while holding a watcher slot for `bytes`. Returns whether it was woken before `until`.
async fn wait_for_topic(
    api: &Api,
    (conn, caller, time): (&ConnectionInfo, &Caller, RequestTimeout),
    fsm: &str,
    awaited: (String, u64),
    (until, bytes): (Instant, usize),
) -> Result<bool, ApiError> {
    let _watcher_slot = api.admission.watcher_slot((conn, caller), fsm, bytes)?;
    let revoked = async {
        loop {
            tokio::time::sleep(TOKEN_CHECK_INTERVAL).await;
            if let Err(error) = api.admission.revalidate(caller.token).await {
                return error;
            }
        }
    };
    tokio::select! {
        woken = api.service().methods().wait(fsm.to_owned(), awaited, until, time.deadline()) => woken,
        error = revoked => Err(error),
    }
}
