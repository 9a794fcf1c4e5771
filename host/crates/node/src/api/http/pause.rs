//! `/v1/fsms/{fsm}/pause` and `/v1/fsms/{fsm}/resume`.

use axum::Json;
use axum::extract::State;
use axum::http::HeaderMap;
use coracle_client::{PauseSet, header};

use super::fsm::{ADMIN_TIMEOUT, Name};
use super::operation::{DEPLOY, Operation, post};
use super::{Api, request};
use crate::api::ApiError;

pub(super) fn operations() -> Vec<Operation> {
    const TIMEOUT: &[&str] = &[header::TIMEOUT];
    vec![
        post(
            DEPLOY,
            "/v1/fsms/{fsm}/pause",
            pause,
            "pauseFsm",
            "Pauses an fsm: it answers queries, but runs no commands or timers and sends no messages.",
        )
        .headers(TIMEOUT)
        .json_response::<PauseSet>(),
        post(
            DEPLOY,
            "/v1/fsms/{fsm}/resume",
            resume,
            "resumeFsm",
            "Resumes a paused fsm.",
        )
        .headers(TIMEOUT)
        .json_response::<PauseSet>(),
    ]
}

async fn pause(
    State(api): State<Api>,
    name: Name,
    headers: HeaderMap,
) -> Result<Json<PauseSet>, ApiError> {
    set_paused(&api, name, &headers, true).await
}

async fn resume(
    State(api): State<Api>,
    name: Name,
    headers: HeaderMap,
) -> Result<Json<PauseSet>, ApiError> {
    set_paused(&api, name, &headers, false).await
}

async fn set_paused(
    api: &Api,
    name: Name,
    headers: &HeaderMap,
    is_paused: bool,
) -> Result<Json<PauseSet>, ApiError> {
    let name = request::fsm_name(name)?;
    let time = api.time_or(headers, ADMIN_TIMEOUT)?;
    let set = api.service().set_paused(name, is_paused, time.deadline());
    time.act(set).await.map(Json)
}
