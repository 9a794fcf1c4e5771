//! Read-only access to the rows and timers of an fsm.

use axum::extract::rejection::{PathRejection, QueryRejection};
use axum::extract::{Path, Query, State};
use axum::http::HeaderMap;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse as _, Response};
use coracle_client::{RowPage, ScanOptions, StoredRow, TableList, TimerPage, header};
use coracle_proto::NodeId;
use schemars::JsonSchema;
use serde::Deserialize;

use super::Api;
use super::operation::{DEPLOY, Operation, get};
use super::request::{bad_request, fsm_name, query_string};
use crate::api::ApiError;
use crate::api::inspection::{Inspection, Scan, Source, parse_cursor};

const DEFAULT_PAGE_ITEMS: u16 = 50;
const MAX_PAGE_ITEMS: u16 = 10_000;

type FsmPath = Result<Path<String>, PathRejection>;
type TablePath = Result<Path<(String, String)>, PathRejection>;
type Parameters<T> = Result<Query<T>, QueryRejection>;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct RowOptions {
    /// The parts of the key as JSON, such as `["ann", 7]`.
    key: String,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct TimerOptions {
    /// The value of `next` from the previous page.
    after: Option<String>,
    /// The maximum number of timers, from 1 to 10000. The default is 50.
    limit: Option<u16>,
}

pub(super) fn operations() -> Vec<Operation> {
    let operations = [
        get(
            DEPLOY,
            "/v1/fsms/{fsm}/tables",
            tables,
            "listTables",
            "Lists the tables and indexes of an fsm.",
        )
        .json_response::<TableList>(),
        get(
            DEPLOY,
            "/v1/fsms/{fsm}/tables/{table}/row",
            row,
            "getRow",
            "Returns one row of a table.",
        )
        .query_params::<RowOptions>()
        .json_response::<StoredRow>(),
        get(
            DEPLOY,
            "/v1/fsms/{fsm}/tables/{table}/rows",
            rows,
            "listRows",
            "Returns a page of a table's rows, in key order.",
        )
        .query_params::<ScanOptions>()
        .json_response::<RowPage>(),
        get(
            DEPLOY,
            "/v1/fsms/{fsm}/timers/pending",
            timers,
            "listPendingTimers",
            "Returns a page of pending timers with their arguments, in firing order.",
        )
        .query_params::<TimerOptions>()
        .json_response::<TimerPage>(),
    ];
    operations
        .map(|operation| operation.headers(&[header::TIMEOUT]))
        .into()
}

async fn tables(
    State(api): State<Api>,
    path: FsmPath,
    headers: HeaderMap,
) -> Result<Response, ApiError> {
    inspect(&api, &headers, fsm_name(path)?, Inspection::Tables).await
}

async fn row(
    State(api): State<Api>,
    path: TablePath,
    options: Parameters<RowOptions>,
    headers: HeaderMap,
) -> Result<Response, ApiError> {
    let (fsm, table) = names(path)?;
    let key = query_string(options)?.key;
    inspect(&api, &headers, fsm, Inspection::Row { table, key }).await
}

async fn rows(
    State(api): State<Api>,
    path: TablePath,
    options: Parameters<ScanOptions>,
    headers: HeaderMap,
) -> Result<Response, ApiError> {
    let (fsm, table) = names(path)?;
    let options = query_string(options)?;
    let source = match cursor("view", options.view)? {
        Some([node, id]) => Source::View {
            node: NodeId(node),
            id,
        },
        None if options.consistent => Source::NewView,
        None => Source::Latest,
    };
    let scan = Scan {
        table,
        after: options.after,
        limit: limit(options.limit)?,
        source,
    };
    inspect(&api, &headers, fsm, Inspection::Rows(scan)).await
}

async fn timers(
    State(api): State<Api>,
    path: FsmPath,
    options: Parameters<TimerOptions>,
    headers: HeaderMap,
) -> Result<Response, ApiError> {
    let options = query_string(options)?;
    let inspection = Inspection::Timers {
        after: cursor("after", options.after)?,
        limit: limit(options.limit)?,
    };
    inspect(&api, &headers, fsm_name(path)?, inspection).await
}

async fn inspect(
    api: &Api,
    headers: &HeaderMap,
    fsm: String,
    inspection: Inspection,
) -> Result<Response, ApiError> {
    let time = api.time(headers)?;
    let _slot = api.admission.inspection_slot(&fsm)?;
    let json = api.service().inspect(fsm, inspection, time.deadline());
    Ok(([(CONTENT_TYPE, "application/json")], time.read(json).await?).into_response())
}

fn names(path: TablePath) -> Result<(String, String), ApiError> {
    let Path((fsm, table)) = path.map_err(|error| bad_request(format!("invalid path: {error}")))?;
    Ok((fsm_name(Ok(Path(fsm)))?, table))
}

pub(super) fn limit(given: Option<u16>) -> Result<u16, ApiError> {
    match given.unwrap_or(DEFAULT_PAGE_ITEMS) {
        limit @ 1..=MAX_PAGE_ITEMS => Ok(limit),
        limit => Err(bad_request(format!(
            "invalid limit {limit}: expected 1 to {MAX_PAGE_ITEMS}"
        ))),
    }
}

pub(super) fn cursor<const N: usize>(
    name: &str,
    given: Option<String>,
) -> Result<Option<[u64; N]>, ApiError> {
    let Some(text) = given else {
        return Ok(None);
    };
    let invalid = || {
        bad_request(format!(
            "invalid {name} parameter {text:?}: expected the value from the previous page"
        ))
    };
    parse_cursor(&text).map(Some).ok_or_else(invalid)
}
