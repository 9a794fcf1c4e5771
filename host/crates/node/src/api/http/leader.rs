//! `/v1/leader` and `/v1/node/drain`: shows and transfers leadership.

use axum::Json;
use axum::extract::rejection::{PathRejection, QueryRejection};
use axum::extract::{Path, Query, State};
use axum::http::HeaderMap;
use bytes::Bytes;
use coracle_client::{
    Code, Drained, FSM_NAME_PATTERN, LeaderOrder, Leaders, Leadership, Spread, check_fsm_name,
};
use schemars::JsonSchema;
use serde::Deserialize;

use super::operation::{ADMIN, MONITOR, Operation, get, post};
use super::{Api, request};
use crate::api::{ApiError, LeaderAction};

pub(super) fn operations() -> Vec<Operation> {
    vec![
        get(
            MONITOR,
            "/v1/leader",
            show,
            "listLeaders",
            "Lists the leaders, as seen by the responding node.",
        )
        .open()
        .query_params::<LeaderParams>()
        .json_response::<Leaders>(),
        post(
            ADMIN,
            "/v1/leader/spread",
            spread,
            "spreadLeaders",
            "Balances the leaders across the nodes.",
        )
        .open()
        .json_response::<Spread>(),
        post(
            ADMIN,
            "/v1/leader/{action}",
            act,
            "lead",
            "Changes or verifies the leadership of a Raft group.",
        )
        .open()
        .optional_json_body::<LeaderOrder>()
        .json_response::<Leadership>(),
        post(
            ADMIN,
            "/v1/node/drain",
            drain,
            "drain",
            "Transfers all leaderships away from the contacted node.",
        )
        .open()
        .json_response::<Drained>(),
        post(
            ADMIN,
            "/v1/node/undrain",
            undrain,
            "undrain",
            "Lets a drained node lead again.",
        )
        .open()
        .json_response::<Drained>(),
    ]
}

/// The query parameters for listing leaders.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct LeaderParams {
    #[schemars(regex(pattern = FSM_NAME_PATTERN))]
    fsm: Option<String>,
}

async fn show(
    State(api): State<Api>,
    which: Result<Query<LeaderParams>, QueryRejection>,
    headers: HeaderMap,
) -> Result<Json<Leaders>, ApiError> {
    let which = request::query_string(which)?;
    check(which.fsm.as_deref())?;
    let time = api.time(&headers)?;
    let leaders = api.service().leaders(which.fsm, time.deadline());
    time.read(leaders).await.map(Json)
}

async fn act(
    State(api): State<Api>,
    action: Result<Path<String>, PathRejection>,
    headers: HeaderMap,
    body: Bytes,
) -> Result<Json<Leadership>, ApiError> {
    let Path(action) = action.map_err(|e| ApiError::new(Code::BadRequest, e.to_string()))?;
    let time = api.time(&headers)?;
    let order: LeaderOrder = request::json_or_default(&body)?;
    check(order.fsm.as_deref())?;
    let action = match action.as_str() {
        "transfer" => LeaderAction::Transfer { to: order.to },
        "step-down" => LeaderAction::StepDown,
        "campaign" => LeaderAction::Campaign,
        "forget" => LeaderAction::Forget,
        "verify" => LeaderAction::Verify,
        other => {
            let detail = format!("there is no path /v1/leader/{other}");
            let hint = "transfer, step-down, campaign, forget, verify, spread";
            return Err(ApiError::new(Code::NotFound, detail).with_hint(hint));
        }
    };
    let leadership = api.service().lead(order.fsm, action, time.deadline());
    time.act(leadership).await.map(Json)
}

async fn spread(State(api): State<Api>, headers: HeaderMap) -> Result<Json<Spread>, ApiError> {
    let time = api.time_or(&headers, api.limits().max_timeout)?;
    let spread = api.service().spread(time.deadline());
    time.act(spread).await.map(Json)
}

async fn drain(State(api): State<Api>, headers: HeaderMap) -> Result<Json<Drained>, ApiError> {
    draining(&api, &headers, true).await
}

async fn undrain(State(api): State<Api>, headers: HeaderMap) -> Result<Json<Drained>, ApiError> {
    draining(&api, &headers, false).await
}

async fn draining(api: &Api, headers: &HeaderMap, on: bool) -> Result<Json<Drained>, ApiError> {
    let time = api.time_or(headers, api.limits().max_timeout)?;
    let drained = api.service().drain(on, time.deadline());
    time.act(drained).await.map(Json)
}

fn check(fsm: Option<&str>) -> Result<(), ApiError> {
    let bad = |reason: String| ApiError::new(Code::BadRequest, reason);
    fsm.map_or(Ok(()), |fsm| {
        check_fsm_name(fsm).map_err(|e| bad(e.to_string()))
    })
}
