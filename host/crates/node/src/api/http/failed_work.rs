//! The routes that list, retry and drop the failed work of an fsm (docs/operators/failed-work.md).

use axum::Json;
use axum::extract::rejection::{PathRejection, QueryRejection};
use axum::extract::{Path, Query, State};
use axum::http::HeaderMap;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse as _, Response};
use bytes::Bytes;
use coracle_client::{
    FailedWorkChanged, FailedWorkOptions, FailedWorkPage, FailedWorkSelection, header,
};
use coracle_driver::failed_work::{FailedWorkEntry, WorkAction, WorkSelection};
use schemars::JsonSchema;
use serde::Deserialize;

use super::inspection::{cursor, limit};
use super::operation::{DEPLOY, Operation, get, post};
use super::request::{bad_request, fsm_name, query_string};
use super::{Api, request};
use crate::api::ApiError;
use crate::api::inspection::Inspection;

/// The maximum number of ids in one request. With [`MAX_NAME_BYTES`], this bounds the size of the log entry.
const MAX_IDS: usize = 1000;

/// The maximum length of an id, a link or a method in a selection.
const MAX_NAME_BYTES: usize = 256;

type FsmPath = Result<Path<String>, PathRejection>;
type Parameters<T> = Result<Query<T>, QueryRejection>;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct RetryOptions {
    /// Also send the messages with the outcome `unknown`, which may then be applied twice.
    #[serde(default)]
    resend: bool,
}

pub(super) fn operations() -> Vec<Operation> {
    let operations = [
        get(
            DEPLOY,
            "/v1/fsms/{fsm}/failed",
            list,
            "listFailedWork",
            "Returns a page of the timers and messages that have not succeeded, with their arguments.",
        )
        .query_params::<FailedWorkOptions>()
        .json_response::<FailedWorkPage>(),
        post(
            DEPLOY,
            "/v1/fsms/{fsm}/failed/retry",
            retry,
            "retryFailedWork",
            "Retries timers and messages that have not succeeded.",
        )
        .query_params::<RetryOptions>()
        .json_body::<FailedWorkSelection>()
        .json_response::<FailedWorkChanged>(),
        post(
            DEPLOY,
            "/v1/fsms/{fsm}/failed/drop",
            discard,
            "dropFailedWork",
            "Discards timers and messages that have not succeeded.",
        )
        .json_body::<FailedWorkSelection>()
        .json_response::<FailedWorkChanged>(),
    ];
    operations
        .map(|operation| operation.headers(&[header::TIMEOUT]))
        .into()
}

async fn list(
    State(api): State<Api>,
    path: FsmPath,
    options: Parameters<FailedWorkOptions>,
    headers: HeaderMap,
) -> Result<Response, ApiError> {
    let (fsm, options) = (fsm_name(path)?, query_string(options)?);
    let inspection = Inspection::FailedWork {
        selection: checked(Vec::new(), options.link, options.method)?,
        after: cursor("after", options.after)?,
        limit: limit(options.limit)?,
    };
    let time = api.time(&headers)?;
    let _slot = api.admission.inspection_slot(&fsm)?;
    let json = api
        .service()
        .list_failed_work(fsm, inspection, time.deadline());
    Ok(([(CONTENT_TYPE, "application/json")], time.read(json).await?).into_response())
}

async fn retry(
    State(api): State<Api>,
    path: FsmPath,
    options: Parameters<RetryOptions>,
    headers: HeaderMap,
    body: Bytes,
) -> Result<Json<FailedWorkChanged>, ApiError> {
    let resends_unknown = query_string(options)?.resend;
    let action = WorkAction::Retry { resends_unknown };
    change(&api, &headers, fsm_name(path)?, action, &body).await
}

async fn discard(
    State(api): State<Api>,
    path: FsmPath,
    headers: HeaderMap,
    body: Bytes,
) -> Result<Json<FailedWorkChanged>, ApiError> {
    change(&api, &headers, fsm_name(path)?, WorkAction::Drop, &body).await
}

async fn change(
    api: &Api,
    headers: &HeaderMap,
    fsm: String,
    action: WorkAction,
    body: &Bytes,
) -> Result<Json<FailedWorkChanged>, ApiError> {
    let wanted: FailedWorkSelection = request::json(body)?;
    let selection = checked(wanted.ids, wanted.link, wanted.method)?;
    // An empty list of ids must never select everything by accident.
    if wanted.all != (selection == WorkSelection::default()) {
        return Err(bad_request(
            "select the work either with `ids`, `link` and `method`, or with `all`".into(),
        ));
    }
    let (entry, time) = (FailedWorkEntry { action, selection }, api.time(headers)?);
    let changed = api
        .service()
        .change_failed_work(fsm, entry, time.deadline());
    time.act(changed).await.map(Json)
}

fn checked(
    ids: Vec<String>,
    link: Option<String>,
    method: Option<String>,
) -> Result<WorkSelection, ApiError> {
    if ids.len() > MAX_IDS {
        return Err(bad_request(format!(
            "the request has {} ids, and may have {MAX_IDS}: send them in parts, or select by link or method",
            ids.len()
        )));
    }
    let mut names = ids.iter().chain(&link).chain(&method);
    if let Some(name) = names.find(|name| !(1..=MAX_NAME_BYTES).contains(&name.len())) {
        return Err(bad_request(format!(
            "an id, link or method has {} bytes: expected 1 to {MAX_NAME_BYTES}",
            name.len()
        )));
    }
    Ok(WorkSelection {
        ids: ids.into_iter().collect(),
        link,
        method,
    })
}
