//! Below `/v1/fsms/{fsm}`: its history, plans, pending upgrade, and rollbacks.
//!
//! A *plan* is the report of a dry run. There are two rollback options (`Way`): *code* gives the current state to the
//! old plugin, and *replay* reapplies the commands since the upgrade to the earlier state.

use axum::extract::State;
use axum::http::HeaderMap;
use axum::{Extension, Json};
use bytes::Bytes;
use coracle_client::{
    Consistency, DigestHex, FsmHistory, Rollback, RollbackPlan, RolledBack, UpgradePlan,
    UpgradeStatus, Way, header,
};
use schemars::JsonSchema;
use serde::Deserialize;

use super::fsm::{ADMIN_TIMEOUT, Name};
use super::operation::{DEPLOY, Operation, READ, delete, get, post};
use super::{Api, request};
use crate::api::{ApiError, Caller};

/// Body of `POST /v1/fsms/{fsm}/upgrade/plan`.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct PlanUpgrade {
    /// The new plugin; it must have been uploaded.
    plugin: DigestHex,
    /// Only compare the declarations of the plugins, without a dry run or a replay.
    #[serde(default)]
    outline: bool,
}

/// Body of `POST /v1/fsms/{fsm}/rollback/plan`.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct PlanRollback {
    /// The rollback option to test.
    way: Way,
}

pub(super) fn operations() -> Vec<Operation> {
    const TIMEOUT: &[&str] = &[header::TIMEOUT];
    vec![
        get(
            READ,
            "/v1/fsms/{fsm}/history",
            history,
            "getHistory",
            "Returns an fsm's upgrades, restores and rollbacks, and its available rollback options.",
        )
        .open()
        .json_response::<FsmHistory>(),
        get(
            READ,
            "/v1/fsms/{fsm}/upgrade",
            upgrade_status,
            "getUpgrade",
            "Returns the progress of an upgrade or code rollback that converts tables.",
        )
        .open()
        .json_response::<UpgradeStatus>(),
        delete(
            DEPLOY,
            "/v1/fsms/{fsm}/upgrade",
            cancel_upgrade,
            "cancelUpgrade",
            "Cancels the upgrade or code rollback that is converting tables.",
        )
        .headers(TIMEOUT)
        .json_response::<UpgradeStatus>(),
        post(
            DEPLOY,
            "/v1/fsms/{fsm}/upgrade/plan",
            plan_upgrade,
            "planUpgrade",
            "Shows what an upgrade would change.",
        )
        .unaudited()
        .headers(TIMEOUT)
        .json_body::<PlanUpgrade>()
        .json_response::<UpgradePlan>(),
        post(
            DEPLOY,
            "/v1/fsms/{fsm}/rollback/plan",
            plan_rollback,
            "planRollback",
            "Shows what a rollback of the last upgrade would lose.",
        )
        .unaudited()
        .headers(TIMEOUT)
        .json_body::<PlanRollback>()
        .json_response::<RollbackPlan>(),
        post(
            DEPLOY,
            "/v1/fsms/{fsm}/rollback",
            roll_back,
            "rollBack",
            "Rolls back the last upgrade.",
        )
        .headers(TIMEOUT)
        .json_body::<Rollback>()
        .json_response::<RolledBack>(),
    ]
}

async fn history(
    State(api): State<Api>,
    Extension(caller): Extension<Caller>,
    name: Name,
    headers: HeaderMap,
) -> Result<Json<FsmHistory>, ApiError> {
    let (name, time) = (request::fsm_name(name)?, api.time(&headers)?);
    let found = match request::query_options(&headers)?.consistency {
        Consistency::Stale => api.service().stale_history(caller, name, time.deadline()),
        _ => api.service().history(caller, name, time.deadline()),
    };
    time.read(found).await.map(Json)
}

async fn upgrade_status(
    State(api): State<Api>,
    Extension(caller): Extension<Caller>,
    name: Name,
    headers: HeaderMap,
) -> Result<Json<UpgradeStatus>, ApiError> {
    let (name, time) = (request::fsm_name(name)?, api.time(&headers)?);
    let status = api.service().upgrade_status(caller, name, time.deadline());
    time.read(status).await.map(Json)
}

async fn cancel_upgrade(
    State(api): State<Api>,
    name: Name,
    headers: HeaderMap,
) -> Result<Json<UpgradeStatus>, ApiError> {
    let name = request::fsm_name(name)?;
    let time = api.time_or(&headers, ADMIN_TIMEOUT)?;
    let cancelled = api.service().cancel_upgrade(name, time.deadline());
    time.act(cancelled).await.map(Json)
}

async fn plan_upgrade(
    State(api): State<Api>,
    name: Name,
    headers: HeaderMap,
    body: Bytes,
) -> Result<Json<UpgradePlan>, ApiError> {
    let name = request::fsm_name(name)?;
    let time = api.time_or(&headers, ADMIN_TIMEOUT)?;
    let PlanUpgrade { plugin, outline } = request::json(&body)?;
    let planned = match outline {
        true => api.service().outline_upgrade(name, plugin, time.deadline()),
        false => api.service().plan_upgrade(name, plugin, time.deadline()),
    };
    time.read(planned).await.map(Json)
}

async fn plan_rollback(
    State(api): State<Api>,
    name: Name,
    headers: HeaderMap,
    body: Bytes,
) -> Result<Json<RollbackPlan>, ApiError> {
    let name = request::fsm_name(name)?;
    let time = api.time_or(&headers, ADMIN_TIMEOUT)?;
    let PlanRollback { way } = request::json(&body)?;
    let planned = api.service().plan_rollback(name, way, time.deadline());
    time.read(planned).await.map(Json)
}

async fn roll_back(
    State(api): State<Api>,
    Extension(caller): Extension<Caller>,
    name: Name,
    headers: HeaderMap,
    body: Bytes,
) -> Result<Json<RolledBack>, ApiError> {
    let name = request::fsm_name(name)?;
    let time = api.time_or(&headers, ADMIN_TIMEOUT)?;
    let done = api
        .service()
        .roll_back(caller, name, request::json(&body)?, time.deadline());
    time.act(done).await.map(Json)
}
