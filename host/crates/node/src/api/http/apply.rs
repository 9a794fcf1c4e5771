//! `POST /v1/fsms/{fsm}/apply`: one command, or a [batch] of them.

use axum::extract::rejection::PathRejection;
use axum::extract::{Path, Request, State};
use axum::response::{IntoResponse as _, Response};
use coracle_client::{check_fsm_name, header};
use coracle_driver::directory::Scope;

use super::gate::{self, Refusal};
use super::operation::{Content, Operation, post};
use super::{Api, batch, reply, request, waiting};
use crate::api::admission::ConnectionInfo;
use crate::api::exchange::APPLY;

pub(super) const PATH: &str = "/v1/fsms/{fsm}/apply";

pub(super) fn operation() -> Operation {
    let summary = "Applies a command, or a batch of commands in order.";
    Operation {
        policy: APPLY,
        admits_itself: true,
        headers: &[
            header::TIMEOUT,
            header::IDEMPOTENCY_KEY,
            header::WAIT,
            header::SESSION,
            header::OMITTED,
            header::FIRST_ATTEMPT,
        ],
        body: Content::Commands,
        answer: Content::Commands,
        ..post(APPLY.needs, PATH, routed, APPLY.name, summary)
    }
}

async fn routed(
    State(api): State<Api>,
    name: Result<Path<String>, PathRejection>,
    request: Request,
) -> Result<Response, Refusal> {
    let conn = gate::conn(request.extensions()).clone();
    // An invalid name is rejected after authentication.
    let fsm = name.map(|name| name.0).unwrap_or_default();
    serve(&api, &conn, fsm, request).await
}

pub(super) async fn serve(
    api: &Api,
    conn: &ConnectionInfo,
    fsm: String,
    request: Request,
) -> Result<Response, Refusal> {
    let (parts, mut body) = request.into_parts();
    let (headers, scope) = (&parts.headers, Scope::Fsm(fsm.clone()));
    let admission_request = gate::admission_request(api, conn, headers, APPLY, &scope);
    let token = admission_request
        .credentials
        .as_ref()
        .ok()
        .map(|(token, _)| *token);
    let named = batch::Format::of(headers).zip(token);
    if let Some((format, token)) = named
        && !batch::is_one_command(format, headers, token)
    {
        if headers.contains_key(header::WAIT) {
            let error = request::bad_request(format!(
                "header {}: only a single command can wait, not a batch",
                header::WAIT
            ));
            return Err(gate::refuse(headers, body, error).await);
        }
        return Box::pin(batch::serve(
            api,
            (admission_request, fsm),
            format,
            &parts,
            body,
        ))
        .await;
    }
    let command = async {
        let body = gate::receive(api, headers, APPLY, &mut body).await?;
        check_fsm_name(&fsm).map_err(|error| request::bad_request(error.to_string()))?;
        match named {
            Some((_, token)) => batch::one_command(body, token),
            None => Ok(body),
        }
    };
    let (permit, command) = match api.admission.admit(admission_request, command).await {
        Ok(admitted) => admitted,
        Err(error) => return Err(gate::refuse(headers, body, error).await),
    };
    // The client libraries send single commands only with a key, so other requests skip the leader lookup.
    let has_key = headers.contains_key(header::IDEMPOTENCY_KEY);
    let leader = has_key.then(|| reply::leader(api, &fsm)).flatten();
    if headers.contains_key(header::WAIT) {
        let applied = waiting::apply(api, (conn, headers), fsm, (permit, command));
        return Ok((leader, Box::pin(applied).await?).into_response());
    }
    let (caller, time) = (&permit.caller, permit.time);
    let key = request::key(headers)?.map(|key| caller.own_key(key));
    // The next request can use this memory while it is still in the cache.
    drop(parts);
    let applied = api
        .service()
        .apply(fsm, caller.message(command), key, time.deadline());
    let applied = time.act(applied).await;
    let applied = applied.map_err(|error| caller.may_see_in(&scope, error))?;
    Ok((leader, applied).into_response())
}
