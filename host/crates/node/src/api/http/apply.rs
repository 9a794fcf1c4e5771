//! `POST /v1/fsms/{fsm}/apply`: one command, or a [batch] of them.
//!
//! Most requests are this one, and the router with its layers costs more than the command. So a connection brings it here
//! by itself if the path is written in the usual way.

use std::time::Instant;

use axum::extract::rejection::PathRejection;
use axum::extract::{Path, Request, State};
use axum::http::Method;
use axum::http::header::ORIGIN;
use axum::response::{IntoResponse as _, Response};
use coracle_client::{check_fsm_name, header};
use coracle_driver::directory::Scope;

use super::gate::{self, Refusal};
use super::operation::{Content, Operation, post};
use super::{Api, batch, page, reply, request, ui, waiting};
use crate::api::admission::{Came, Inflight};
use crate::api::exchange::APPLY;

const PATH: &str = "/v1/fsms/{fsm}/apply";

pub(super) fn operation() -> Operation {
    let summary = "Applies a command, or a batch of commands in their order.";
    Operation {
        entrance: APPLY,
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

/// The fsm of a request that needs no router.
pub(super) fn addressee(request: &Request) -> Option<String> {
    let path = request.uri().path().strip_prefix("/v1/fsms/")?;
    let name = path
        .strip_suffix("/apply")
        .filter(|name| !name.contains('/'))?;
    let name = name.replace("%2F", "/");
    // The router knows which web pages are allowed, and the sessions of the console.
    let is_of_page = request
        .headers()
        .keys()
        .any(|it| it == ORIGIN || it == ui::SECRET);
    let is_plain = request.method() == Method::POST && !is_of_page;
    (is_plain && check_fsm_name(&name).is_ok()).then_some(name)
}

/// Does what the router's layers would, and serves the request.
pub(super) async fn at_once(api: Api, came: Came, fsm: String, request: Request) -> Response {
    let metrics = api.admission.metrics();
    let (began, _inflight) = (Instant::now(), Inflight::begin(metrics));
    let response = match page::check_at_node(&api, came.way, &request) {
        Ok(()) => serve(&api, &came, fsm, request).await.into_response(),
        Err(error) => request::refuse(request, error).await.into_response(),
    };
    metrics
        .api
        .answered(PATH, response.status().as_u16(), began);
    response
}

async fn routed(
    State(api): State<Api>,
    name: Result<Path<String>, PathRejection>,
    request: Request,
) -> Result<Response, Refusal> {
    let came = gate::came(request.extensions()).clone();
    // A name that is none is refused once it is known who asks.
    let fsm = name.map(|name| name.0).unwrap_or_default();
    serve(&api, &came, fsm, request).await
}

async fn serve(api: &Api, came: &Came, fsm: String, request: Request) -> Result<Response, Refusal> {
    let (parts, mut body) = request.into_parts();
    let (headers, scope) = (&parts.headers, Scope::Fsm(fsm.clone()));
    let applicant = gate::applicant(api, came, headers, APPLY, &scope);
    let token = applicant.credentials.as_ref().ok().map(|(token, _)| *token);
    let named = batch::Format::of(headers).zip(token);
    if let Some((format, token)) = named
        && !batch::is_one_command(format, headers, token)
    {
        if headers.contains_key(header::WAIT) {
            let error = request::bad_request(format!(
                "header {}: only a single command can wait",
                header::WAIT
            ));
            return Err(gate::refuse(headers, body, error).await);
        }
        return Box::pin(batch::serve(api, (applicant, fsm), format, &parts, body)).await;
    }
    let command = async {
        let body = gate::receive(api, headers, APPLY, &mut body).await?;
        check_fsm_name(&fsm).map_err(|error| request::bad_request(error.to_string()))?;
        match named {
            Some((_, token)) => batch::one_command(body, token),
            None => Ok(body),
        }
    };
    let (permit, command) = match api.admission.admit(applicant, command).await {
        Ok(admitted) => admitted,
        Err(error) => return Err(gate::refuse(headers, body, error).await),
    };
    // The libraries send single commands only with a key, so the others are spared the look-up.
    let has_key = headers.contains_key(header::IDEMPOTENCY_KEY);
    let leader = has_key.then(|| reply::leader(api, &fsm)).flatten();
    if headers.contains_key(header::WAIT) {
        let applied = waiting::apply(api, (came, headers), fsm, (permit, command));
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
