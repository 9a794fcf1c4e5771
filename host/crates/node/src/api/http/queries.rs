//! `POST /v1/fsms/{fsm}/queries`: a batch of queries, one per line. They share one request and one read index, which
//! cost far more than a short query.

use std::sync::Arc;

use axum::extract::rejection::PathRejection;
use axum::extract::{Path, Request, State};
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse as _, Response};
use bytes::Bytes;
use coracle_client::wire::{Answer, MAX_BATCH, MAX_BATCH_BYTES};
use coracle_client::{Code, header};

use super::batch::replies;
use super::gate::{self, Refusal};
use super::operation::{Content, Operation, READ, post};
use super::{Api, call, reply, request};
use crate::api::ApiError;
use crate::api::admission::{AdmissionPolicy, Permit};
use crate::text::Lines;

const QUERIES: AdmissionPolicy = AdmissionPolicy {
    body_bytes: |_| MAX_BATCH_BYTES,
    ..AdmissionPolicy::of("queries", READ)
};

pub(super) fn operation() -> Operation {
    let summary = "Runs one query per line of the body. Returns results for a prefix of the queries, usually all.";
    Operation {
        policy: QUERIES,
        admits_itself: true,
        headers: &[
            header::TIMEOUT,
            header::CONSISTENCY,
            header::MIN_INDEX,
            header::MAX_STALENESS,
        ],
        body: Content::Raw(header::LINES_MEDIA_TYPE),
        answer: Content::Raw(header::LINES_MEDIA_TYPE),
        ..post(READ, "/v1/fsms/{fsm}/queries", serve, QUERIES.name, summary)
    }
}

async fn serve(
    State(api): State<Api>,
    name: Result<Path<String>, PathRejection>,
    request: Request,
) -> Result<Response, Refusal> {
    let (parts, body) = request.into_parts();
    let (fsm, permit, body) = gate::admit_for_fsm(&api, &parts, name, QUERIES, body).await?;
    if parts.headers.contains_key(header::WAIT) {
        let detail = format!(
            "header {}: only a single query can wait, not a batch",
            header::WAIT
        );
        return Err(request::bad_request(detail).into());
    }
    let options = request::query_options(&parts.headers)?;
    let (numbers, calls) = calls_in(&body)?;
    let (queries, bad_call) = check(&api, &permit, &fsm, &calls).await?;
    let (leader, checked) = (reply::leader(&api, &fsm), queries.len());
    let mut answers = Vec::new();
    if checked > 0 {
        let (caller, time) = (permit.caller.clone(), permit.time);
        let pending =
            api.service()
                .query_all(caller, fsm.clone(), queries, options, time.deadline());
        let found = time.read(pending).await;
        answers = found
            .map_err(|error| permit.caller.may_see(&fsm, error))?
            .each;
    }
    if answers.len() == checked {
        answers.extend(bad_call.map(|error| Answer::Failed(error.into_problem())));
    }
    let content_type = [(CONTENT_TYPE, header::LINES_MEDIA_TYPE)];
    let lines = replies::of_queries(&numbers, &answers);
    Ok((leader, content_type, lines).into_response())
}

/// Returns the numbers and the bytes of the lines of a body that are not blank.
fn calls_in(body: &[u8]) -> Result<(Vec<u64>, Vec<Bytes>), ApiError> {
    let (mut lines, mut numbers, mut calls) = (Lines::of(body), Vec::new(), Vec::new());
    while let Some(line) = lines.take().map_err(request::unreadable)? {
        if line.is_blank() {
            continue;
        }
        if calls.len() == MAX_BATCH {
            let detail = format!("the body has more than {MAX_BATCH} queries: send fewer at once");
            return Err(ApiError::new(Code::TooLarge, detail));
        }
        numbers.push(line.number);
        calls.push(line.bytes);
    }
    Ok((numbers, calls))
}

/// Encodes the calls up to the first invalid one, and returns them with that call's error.
///
/// Later calls are skipped, because each invalid call costs a request to the leader.
async fn check(
    api: &Api,
    permit: &Permit,
    fsm: &str,
    calls: &[Bytes],
) -> Result<(Arc<[Bytes]>, Option<ApiError>), ApiError> {
    let mut queries = Vec::with_capacity(calls.len());
    for line in calls {
        let mut words = line.trim_ascii().splitn(2, u8::is_ascii_whitespace);
        let method = String::from_utf8_lossy(words.next().unwrap_or_default());
        let arguments = line.slice_ref(words.next().unwrap_or_default());
        match call::checked_query(api, permit, (fsm, &method), arguments).await {
            Ok(query) => queries.push(query),
            Err(error) if call::is_refused_by_schema(&error) => {
                return Ok((queries.into(), Some(error)));
            }
            Err(error) => return Err(error),
        }
    }
    Ok((queries.into(), None))
}
