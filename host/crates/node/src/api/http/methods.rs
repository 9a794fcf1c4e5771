//! The routes for fsms with methods, including their schema, timers and OpenAPI document.

use std::sync::Arc;

use axum::extract::rejection::PathRejection;
use axum::extract::{Path, State};
use axum::http::HeaderMap;
use axum::{Extension, Json};
use coracle_client::{FsmTimers, Woken, header};
use coracle_contract::Schema;
use serde_json::{Map, Value};

use super::operation::{Operation, READ, get, post};
use super::{Api, call, fsm_openapi, request, waiting, watch};
use crate::api::{ApiError, Caller};

type Name = Result<Path<String>, PathRejection>;

const TIMEOUT: &[&str] = &[header::TIMEOUT];
const CALL_HEADERS: &[&str] = &[
    header::TIMEOUT,
    header::IDEMPOTENCY_KEY,
    header::WAIT,
    header::CONSISTENCY,
    header::MIN_INDEX,
    header::MAX_STALENESS,
];

pub(super) fn operations() -> Vec<Operation> {
    let calls =
        "Calls a method with the arguments in the body. A command requires the role `write`.";
    let waits = "Waits until a call that returned `not-yet` should be retried.";
    vec![
        Operation {
            policy: call::CALL,
            admits_itself: true,
            ..post(READ, call::PATH, call::call, call::CALL.name, calls)
        }
        .headers(CALL_HEADERS)
        .optional_json_body::<Map<String, Value>>()
        .json_response::<Value>(),
        Operation {
            policy: waiting::WAIT,
            admits_itself: true,
            ..get(
                READ,
                "/v1/fsms/{fsm}/wait",
                waiting::wait,
                waiting::WAIT.name,
                waits,
            )
        }
        .headers(&[header::TIMEOUT, header::WAIT])
        .query_params::<waiting::WaitParams>()
        .json_response::<Woken>(),
        get(
            READ,
            "/v1/fsms/{fsm}/watch",
            watch::watch,
            "watch",
            "Streams the events of an fsm.",
        )
        .headers(TIMEOUT)
        .query_params::<watch::WatchParams>()
        .text_response("text/event-stream"),
        get(
            READ,
            "/v1/fsms/{fsm}/schema",
            schema,
            "getSchema",
            "Returns the schema of an fsm's methods and topics.",
        )
        .headers(TIMEOUT)
        .json_response::<Map<String, Value>>(),
        get(
            READ,
            "/v1/fsms/{fsm}/openapi.json",
            openapi,
            "getFsmOpenApi",
            "Describes the methods of an fsm in OpenAPI 3.1.",
        )
        .headers(TIMEOUT)
        .json_response::<Map<String, Value>>(),
        get(
            READ,
            "/v1/fsms/{fsm}/timers",
            timers,
            "getTimers",
            "Returns an fsm's timer counts and recent timer failures.",
        )
        .headers(TIMEOUT)
        .json_response::<FsmTimers>(),
    ]
}

async fn current(api: &Api, fsm: &str, headers: &HeaderMap) -> Result<Arc<Schema>, ApiError> {
    let time = api.time(headers)?;
    time.read(
        api.service()
            .methods()
            .schema(fsm.to_owned(), true, time.deadline()),
    )
    .await
}

async fn schema(
    State(api): State<Api>,
    name: Name,
    headers: HeaderMap,
) -> Result<Json<Schema>, ApiError> {
    let schema = current(&api, &request::fsm_name(name)?, &headers).await?;
    Ok(Json(Arc::unwrap_or_clone(schema)))
}

async fn timers(
    State(api): State<Api>,
    Extension(caller): Extension<Caller>,
    name: Name,
    headers: HeaderMap,
) -> Result<Json<FsmTimers>, ApiError> {
    let (fsm, time) = (request::fsm_name(name)?, api.time(&headers)?);
    // A trap's explanation has what the guest wrote to its log, and its stack.
    let timers = match caller.may_deploy(&fsm) {
        true => api
            .service()
            .methods()
            .explained_timers(fsm, time.deadline()),
        false => api.service().methods().timers(fsm, time.deadline()),
    };
    time.read(timers).await.map(Json)
}

async fn openapi(
    State(api): State<Api>,
    name: Name,
    headers: HeaderMap,
) -> Result<Json<Value>, ApiError> {
    let fsm = request::fsm_name(name)?;
    let schema = current(&api, &fsm, &headers).await?;
    Ok(Json(fsm_openapi::describe(&fsm, &schema)))
}
