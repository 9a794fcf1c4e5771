//! `/v1/fsms/{fsm}/recovery`: continues an fsm from a surviving replica.

use axum::Json;
use axum::extract::State;
use axum::http::HeaderMap;
use coracle_client::{FsmRecovery, header};

use super::fsm::{ADMIN_TIMEOUT, Name};
use super::operation::{CLUSTER_ADMIN, Operation, get, post};
use super::{Api, ApiError, request};

const TIMEOUT: &[&str] = &[header::TIMEOUT];

pub(super) fn operations() -> Vec<Operation> {
    vec![
        get(
            CLUSTER_ADMIN,
            "/v1/fsms/{fsm}/recovery",
            plan,
            "planFsmRecovery",
            "Shows what a recovery of an fsm would keep and may lose.",
        )
        .headers(TIMEOUT)
        .json_response::<FsmRecovery>(),
        post(
            CLUSTER_ADMIN,
            "/v1/fsms/{fsm}/recovery",
            recover,
            "recoverFsm",
            "Recovers an fsm without a majority from a surviving replica. Permanently removes the lost nodes.",
        )
        .headers(TIMEOUT)
        .json_response::<FsmRecovery>(),
    ]
}

async fn plan(
    State(api): State<Api>,
    name: Name,
    headers: HeaderMap,
) -> Result<Json<FsmRecovery>, ApiError> {
    let name = request::fsm_name(name)?;
    let time = api.time_or(&headers, ADMIN_TIMEOUT)?;
    let planned = api.service().plan_fsm_recovery(name, time.deadline());
    time.read(planned).await.map(Json)
}

async fn recover(
    State(api): State<Api>,
    name: Name,
    headers: HeaderMap,
) -> Result<Json<FsmRecovery>, ApiError> {
    let name = request::fsm_name(name)?;
    let time = api.time_or(&headers, ADMIN_TIMEOUT)?;
    let recovered = api.service().recover_fsm(name, time.deadline());
    time.act(recovered).await.map(Json)
}
