//! Diagnostic routes: resources, counters, slow commands, guest output and decoded log entries.

use axum::extract::rejection::{PathRejection, QueryRejection};
use axum::extract::{Path, Query, State};
use axum::http::HeaderMap;
use axum::{Extension, Json};
use coracle_client::{Availability, AvailabilityList, FsmState, SlowCommands, check_fsm_name};
use coracle_driver::directory::Scope;
use schemars::JsonSchema;
use serde::Deserialize;

use super::Api;
use super::operation::{
    ANY_TOKEN, DEPLOY, MONITOR, Operation, READ, READ_IN_ANY_SCOPE, UPLOAD, get,
};
use super::request::{bad_request, fsm_name, query_string};
use crate::api::admission::Permission;
use crate::api::observe::{FsmOutput, LogPage, MAX_ROWS, NodeList, PluginUses, Selection, Stats};
use crate::api::{ApiError, Caller};

/// The default and maximum page size.
const PAGE: (usize, usize) = (50, MAX_ROWS);
const SLOW_PAGE: (usize, usize) = (100, 1000);

type Name = Result<Path<String>, PathRejection>;
type QueryResult<T> = Result<Query<T>, QueryRejection>;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct StatsParams {
    /// Return only this fsm, and include its per-method counters.
    fsm: Option<String>,
    /// Return only fsms whose name contains this text.
    contains: Option<String>,
    /// Return only fsms in this state on the responding node. `states` and `total` still include the others.
    state: Option<FsmState>,
    /// Return only fsms with this availability. The counts and `total` still include the others.
    availability: Option<Availability>,
    /// The number of fsms to skip.
    offset: Option<usize>,
    /// The maximum number of fsms to return, up to 200.
    limit: Option<usize>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct AvailabilityParams {
    /// Return only this fsm.
    fsm: Option<String>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct SlowParams {
    /// Return only the commands of this fsm.
    fsm: Option<String>,
    /// The maximum number of commands to return, up to 1000.
    limit: Option<usize>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct OutputParams {
    /// Return only lines with a higher number.
    after: Option<u64>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct LogParams {
    /// Return only entries with a lower index.
    before: Option<u64>,
    /// The maximum number of entries to return, up to 200.
    limit: Option<usize>,
}

pub(super) fn operations() -> Vec<Operation> {
    vec![
        get(
            ANY_TOKEN,
            "/v1/stats",
            stats,
            "getStats",
            "Returns a page of the caller's fsms, with their counters.",
        )
        .open()
        .query_params::<StatsParams>()
        .json_response::<Stats>(),
        get(
            ANY_TOKEN,
            "/v1/availability",
            availability,
            "getAvailability",
            "Reports whether the caller's fsms accept commands and have all their replicas.",
        )
        .open()
        .query_params::<AvailabilityParams>()
        .json_response::<AvailabilityList>(),
        get(
            READ_IN_ANY_SCOPE,
            "/v1/slow",
            slow,
            "listSlowCommands",
            "Lists recent slow commands of the caller's fsms, from all nodes.",
        )
        .open()
        .query_params::<SlowParams>()
        .json_response::<SlowCommands>(),
        get(
            DEPLOY,
            "/v1/fsms/{fsm}/output",
            output,
            "getOutput",
            "Returns an fsm's recent output on the responding node.",
        )
        .query_params::<OutputParams>()
        .json_response::<FsmOutput>(),
        get(
            DEPLOY,
            "/v1/fsms/{fsm}/log",
            log,
            "getLog",
            "Returns recent committed log entries in human-readable form.",
        )
        .query_params::<LogParams>()
        .json_response::<LogPage>(),
        get(
            MONITOR,
            "/v1/nodes",
            nodes,
            "listNodes",
            "Lists the zone, disk, memory and processors of each node.",
        )
        .open()
        .json_response::<NodeList>(),
        get(
            UPLOAD,
            "/v1/plugin-uses",
            plugin_uses,
            "listPluginUses",
            "Lists which of the caller's fsms use each plugin.",
        )
        .json_response::<PluginUses>(),
    ]
}

async fn nodes(
    State(api): State<Api>,
    Extension(caller): Extension<Caller>,
    headers: HeaderMap,
) -> Result<Json<NodeList>, ApiError> {
    let time = api.time(&headers)?;
    let _slot = api.admission.statistics_slot(&caller)?;
    let nodes = api.service().observer().nodes(time.deadline());
    time.read(nodes).await.map(Json)
}

async fn plugin_uses(
    State(api): State<Api>,
    Extension(caller): Extension<Caller>,
    headers: HeaderMap,
) -> Result<Json<PluginUses>, ApiError> {
    let (scope, time) = (caller.access.scope.clone(), api.time(&headers)?);
    let _slot = api.admission.statistics_slot(&caller)?;
    let uses = api.service().observer().plugin_uses(scope, time.deadline());
    time.read(uses).await.map(Json)
}

async fn stats(
    State(api): State<Api>,
    Extension(caller): Extension<Caller>,
    query: QueryResult<StatsParams>,
    headers: HeaderMap,
) -> Result<Json<Stats>, ApiError> {
    let (query, time) = (query_string(query)?, api.time(&headers)?);
    let wanted = Selection {
        scope: scope(&caller, MONITOR, query.fsm)?,
        contains: query.contains.unwrap_or_default(),
        state: query.state,
        availability: query.availability,
        offset: query.offset.unwrap_or(0),
        limit: limit(query.limit, PAGE)?,
    };
    let _slot = api.admission.statistics_slot(&caller)?;
    let stats = api.service().observer().stats(wanted, time.deadline());
    time.read(stats).await.map(Json)
}

async fn availability(
    State(api): State<Api>,
    Extension(caller): Extension<Caller>,
    query: QueryResult<AvailabilityParams>,
    headers: HeaderMap,
) -> Result<Json<AvailabilityList>, ApiError> {
    let (query, time) = (query_string(query)?, api.time(&headers)?);
    let scope = scope(&caller, MONITOR, query.fsm)?;
    let _slot = api.admission.statistics_slot(&caller)?;
    let list = api
        .service()
        .observer()
        .availability(scope, time.deadline());
    time.read(list).await.map(Json)
}

async fn slow(
    State(api): State<Api>,
    Extension(caller): Extension<Caller>,
    query: QueryResult<SlowParams>,
    headers: HeaderMap,
) -> Result<Json<SlowCommands>, ApiError> {
    let (query, time) = (query_string(query)?, api.time(&headers)?);
    let scope = scope(&caller, READ, query.fsm)?;
    let limit = limit(query.limit, SLOW_PAGE)?;
    let _slot = api.admission.statistics_slot(&caller)?;
    let slow = api.service().observer().slow(scope, limit, time.deadline());
    time.read(slow).await.map(Json)
}

async fn output(
    State(api): State<Api>,
    name: Name,
    query: QueryResult<OutputParams>,
    headers: HeaderMap,
) -> Result<Json<FsmOutput>, ApiError> {
    let (fsm, time) = (fsm_name(name)?, api.time(&headers)?);
    let after = query_string(query)?.after.unwrap_or(0);
    let output = api.service().observer().output(fsm, after, time.deadline());
    time.read(output).await.map(Json)
}

async fn log(
    State(api): State<Api>,
    name: Name,
    query: QueryResult<LogParams>,
    headers: HeaderMap,
) -> Result<Json<LogPage>, ApiError> {
    let (fsm, query, time) = (fsm_name(name)?, query_string(query)?, api.time(&headers)?);
    let (before, limit) = (query.before.unwrap_or(u64::MAX), limit(query.limit, PAGE)?);
    let page = api
        .service()
        .observer()
        .log(fsm, before, limit, time.deadline());
    time.read(page).await.map(Json)
}

fn limit(given: Option<usize>, (default, max): (usize, usize)) -> Result<usize, ApiError> {
    match given.unwrap_or(default) {
        limit if limit > max => Err(bad_request(format!(
            "invalid limit {limit}: expected at most {max}"
        ))),
        limit => Ok(limit),
    }
}

/// Returns the authorized scope: the named fsm, or else the token's whole scope.
fn scope(caller: &Caller, needs: Permission, fsm: Option<String>) -> Result<Scope, ApiError> {
    fsm.as_deref()
        .map_or(Ok(()), check_fsm_name)
        .map_err(|error| bad_request(error.to_string()))?;
    let scope = fsm.map_or_else(|| caller.access.scope.clone(), Scope::Fsm);
    needs.check(caller, &scope).map(|()| scope)
}
