//! `POST /v1/fsms/{fsm}/query`. The handler calls admission control itself, so that a waiting query can release its
//! request slot.

use axum::extract::rejection::PathRejection;
use axum::extract::{Path, Request, State};
use axum::response::{IntoResponse as _, Response};
use coracle_client::header;

use super::gate::{self, Refusal};
use super::operation::{Content, OCTETS, Operation, READ, post};
use super::{Api, reply, waiting};
use crate::api::admission::AdmissionPolicy;
use crate::api::exchange::APPLY;

const QUERY: AdmissionPolicy = AdmissionPolicy {
    body_bytes: APPLY.body_bytes,
    ..AdmissionPolicy::of("query", READ)
};

/// The headers that a query may have.
pub(super) const HEADERS: &[&str] = &[
    header::TIMEOUT,
    header::CONSISTENCY,
    header::MIN_INDEX,
    header::MAX_STALENESS,
    header::WAIT,
];

pub(super) fn operation() -> Operation {
    let summary = "Reads from an fsm without changing it.";
    Operation {
        policy: QUERY,
        admits_itself: true,
        headers: HEADERS,
        body: Content::Raw(OCTETS),
        answer: Content::Raw(OCTETS),
        ..post(READ, "/v1/fsms/{fsm}/query", query, QUERY.name, summary)
    }
}

async fn query(
    State(api): State<Api>,
    name: Result<Path<String>, PathRejection>,
    request: Request,
) -> Result<Response, Refusal> {
    let (parts, body) = request.into_parts();
    let (fsm, permit, body) = gate::admit_for_fsm(&api, &parts, name, QUERY, body).await?;
    let source = (gate::conn(&parts.extensions), &parts.headers);
    let leader = reply::leader(&api, &fsm);
    let queried = waiting::query(&api, source, QUERY, fsm, (permit, body)).await?;
    Ok((leader, queried).into_response())
}
