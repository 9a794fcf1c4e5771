//! `/v1/operations`: begins, lists and cancels replicated operations.
//!
//! An *operation* is a restore or removal that must take effect atomically in several fsms, its *members*. The
//! cluster's replicated metadata records it, and it either commits or aborts, as in a two-phase commit.

use std::collections::BTreeSet;

use axum::extract::rejection::PathRejection;
use axum::extract::{Path, State};
use axum::http::HeaderMap;
use axum::{Extension, Json};
use bytes::Bytes;
use coracle_client::{OperationInfo, OperationList, RestoreFsms, check_fsm_name, header};
use coracle_contract::is_link_name;
use coracle_driver::directory::tenant_of;
use coracle_driver::links::MAX_OUTGOING_LINKS;
use coracle_driver::operations::MAX_MEMBERS;

use super::fsm::check_base;
use super::operation::{Operation, READ_IN_ANY_SCOPE, UPLOAD, delete, get, post};
use super::request::bad_request;
use super::snapshots::ADMIN_TIMEOUT;
use super::{Api, request};
use crate::api::{ApiError, Caller};

/// The maximum size of a restore request, which lists the config and limits of every fsm in a cut.
const MAX_RESTORE_BYTES: usize = 4 << 20;

type Id = Result<Path<u64>, PathRejection>;
type OperationResponse = Result<Json<OperationInfo>, ApiError>;

pub(super) fn operations() -> Vec<Operation> {
    let (all, one) = ("/v1/operations", "/v1/operations/{number}");
    vec![
        post(
            UPLOAD,
            all,
            begin,
            "beginRestore",
            "Starts an atomic restore of several fsms from uploaded snapshots.",
        )
        .headers(&[header::TIMEOUT, header::IDEMPOTENCY_KEY])
        .binary_body(|_| MAX_RESTORE_BYTES)
        .json_body::<RestoreFsms>()
        .json_response::<OperationInfo>(),
        get(
            READ_IN_ANY_SCOPE,
            all,
            list,
            "listOperations",
            "Lists running and recently completed restores and removals.",
        )
        .json_response::<OperationList>(),
        get(
            READ_IN_ANY_SCOPE,
            one,
            show,
            "getOperation",
            "Returns the progress or outcome of an operation.",
        )
        .json_response::<OperationInfo>(),
        delete(
            UPLOAD,
            one,
            cancel,
            "cancelOperation",
            "Aborts an operation that is not committed.",
        )
        .json_response::<OperationInfo>(),
    ]
}

async fn begin(
    State(api): State<Api>,
    Extension(caller): Extension<Caller>,
    headers: HeaderMap,
    body: Bytes,
) -> OperationResponse {
    let (time, key) = (
        api.time_or(&headers, ADMIN_TIMEOUT)?,
        request::key(&headers)?,
    );
    let (restore, service) = (parse(&body)?, api.service().operations());
    let begun = service.begin_restore(caller, restore, key, time.deadline());
    time.act(begun).await.map(Json)
}

async fn list(
    State(api): State<Api>,
    Extension(caller): Extension<Caller>,
    headers: HeaderMap,
) -> Result<Json<OperationList>, ApiError> {
    let (time, service) = (api.time(&headers)?, api.service().operations());
    let listed = service.list_operations(caller, time.deadline());
    time.read(listed).await.map(Json)
}

async fn show(
    State(api): State<Api>,
    Extension(caller): Extension<Caller>,
    id: Id,
    headers: HeaderMap,
) -> OperationResponse {
    let (time, service) = (api.time(&headers)?, api.service().operations());
    let shown = service.get_operation(caller, parse_id(id)?, time.deadline());
    time.read(shown).await.map(Json)
}

async fn cancel(
    State(api): State<Api>,
    Extension(caller): Extension<Caller>,
    id: Id,
    headers: HeaderMap,
) -> OperationResponse {
    let (time, service) = (api.time(&headers)?, api.service().operations());
    let cancelled = service.cancel_operation(caller, parse_id(id)?, time.deadline());
    time.act(cancelled).await.map(Json)
}

fn parse_id(path: Id) -> Result<u64, ApiError> {
    let Path(id) = path.map_err(|error| bad_request(error.to_string()))?;
    Ok(id)
}

/// The fsms that a request to restore names, for the audit trail.
pub(super) fn restored_fsms(body: &[u8]) -> Option<Vec<String>> {
    let targets = parse(body).ok()?.fsms;
    Some(targets.into_iter().map(|target| target.fsm).collect())
}

fn parse(body: &[u8]) -> Result<RestoreFsms, ApiError> {
    let restore: RestoreFsms = request::json(body)?;
    let count = restore.fsms.len();
    let names = BTreeSet::from_iter(restore.fsms.iter().map(|target| &target.fsm));
    let tenants = BTreeSet::from_iter(names.iter().map(|name| tenant_of(name)));
    if count > MAX_MEMBERS || names.len() < count || tenants.len() != 1 {
        return Err(bad_request(format!(
            "invalid `fsms` ({count} entries): expected 1 to {MAX_MEMBERS} different fsms of one tenant"
        )));
    }
    for target in &restore.fsms {
        let (name, hooks) = (&target.fsm, &target.hooks);
        check_fsm_name(name).map_err(|error| bad_request(error.to_string()))?;
        if hooks.len() > MAX_OUTGOING_LINKS || !hooks.keys().all(|hook| is_link_name(hook)) {
            return Err(bad_request(format!(
                "invalid `hooks` of {name}: expected at most {MAX_OUTGOING_LINKS} valid link names"
            )));
        }
        if let Some(create) = &target.create {
            check_base(create.index_above)?;
            if target.group.is_some() {
                return Err(bad_request(format!(
                    "{name}: specify either `create` or `group`, not both"
                )));
            }
        }
    }
    let mut seen = BTreeSet::new();
    for link in &restore.links {
        if !seen.insert((&link.from, &link.name)) {
            return Err(bad_request(format!(
                "link {:.80?} is listed twice",
                link.name
            )));
        }
        if !is_link_name(&link.name) || !names.contains(&link.from) || !names.contains(&link.to) {
            return Err(bad_request(format!(
                "link {:.80?} must have a valid name, and both its ends must be in `fsms`",
                link.name
            )));
        }
    }
    Ok(restore)
}
