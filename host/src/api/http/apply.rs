//! `POST /v1/fsms/{fsm}/apply`: one command, or a [batch] of them.
//!
//! Most requests are this one, and the router with its layers costs more than the command. So a connection brings it here
//! by itself if the path is written in the usual way.

use std::time::Instant;

use axum::extract::rejection::PathRejection;
use axum::extract::{Path, Request, State};
use axum::http::Method;
use axum::response::{IntoResponse as _, Response};
use coracle_client::{check_fsm_name, header};
use coracle_driver::directory::Scope;

use super::gate::{self, Entrance};
use super::metrics::Inflight;
use super::operation::{Content, Operation, WRITE, post};
use super::{Api, batch, page, request};
use crate::api::ApiError;

const PATH: &str = "/v1/fsms/{fsm}/apply";

pub(super) const ENTRANCE: Entrance = Entrance {
    body_bytes: |limits| limits.command_bytes,
    ..Entrance::of("apply", WRITE)
};

pub(super) fn operation() -> Operation {
    let summary = "Applies a command, or a batch of commands in their order.";
    Operation {
        entrance: ENTRANCE,
        admits_itself: true,
        headers: &[
            header::TIMEOUT,
            header::IDEMPOTENCY_KEY,
            header::SESSION,
            header::OMITTED,
        ],
        body: Content::Commands,
        answer: Content::Commands,
        ..post(ENTRANCE.needs, PATH, routed, ENTRANCE.name, summary)
    }
}

/// The fsm of a request that needs no router.
pub(super) fn addressee(request: &Request) -> Option<String> {
    let path = request.uri().path().strip_prefix("/v1/fsms/")?;
    let name = path
        .strip_suffix("/apply")
        .filter(|name| !name.contains('/'))?;
    let name = name.replace("%2F", "/");
    (request.method() == Method::POST && check_fsm_name(&name).is_ok()).then_some(name)
}

/// Does what the router's layers would, and serves the request.
pub(super) async fn at_once(api: Api, fsm: String, request: Request) -> Response {
    let (began, _inflight) = (Instant::now(), Inflight::begin(&api.metrics));
    let response = match page::check_request(&request) {
        Ok(()) => serve(&api, fsm, request).await.into_response(),
        Err(error) => request::refuse(request, error).await.into_response(),
    };
    api.metrics
        .api
        .answered(PATH, response.status().as_u16(), began);
    response
}

async fn routed(
    State(api): State<Api>,
    name: Result<Path<String>, PathRejection>,
    request: Request,
) -> Result<Response, ApiError> {
    // A name that is none is refused once it is known who asks.
    serve(&api, name.map(|name| name.0).unwrap_or_default(), request).await
}

async fn serve(api: &Api, fsm: String, request: Request) -> Result<Response, ApiError> {
    let (parts, body) = request.into_parts();
    let place = Scope::Fsm(fsm.clone());
    let (mut caller, body) = match gate::identify(api, &parts, body, &place, ENTRANCE).await {
        Ok(identified) => identified,
        Err(refused) => return Ok(refused),
    };
    let named = batch::Format::of(&parts.headers);
    if let (Some(format), Some(caller)) = (named, &caller)
        && !batch::is_one_command(format, &parts.headers, caller)
    {
        return Box::pin(batch::serve(api, (caller.token, fsm), format, &parts, body)).await;
    }
    let body = gate::receive(api, (&parts, body), &place, ENTRANCE, &mut caller).await?;
    let caller = caller.expect("invariant: the entrance needs a role");
    let fsm = request::fsm_name(Ok(Path(fsm)))?;
    let body = match named {
        Some(_) => batch::one_command(body, &caller)?,
        None => body,
    };
    let (body, _taken) = gate::take(api, (Some(&caller), &place), body)?;
    let key = request::key(&parts.headers)?.map(|key| caller.own_key(key));
    let time = api.time(&parts.headers)?;
    // The next request can use this memory while it is still in the cache.
    drop((parts, place));
    let applied = api
        .service()
        .apply(fsm.clone(), caller.message(body), key, time.deadline());
    let applied = time.act(applied).await;
    Ok(applied
        .map_err(|error| caller.may_see(&fsm, error))?
        .into_response())
}
