//! Converts results and errors to HTTP responses.

use axum::Json;
use axum::http::header::{ACCEPT_ENCODING, CONTENT_TYPE, RETRY_AFTER, WWW_AUTHENTICATE};
use axum::http::{HeaderName, HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use coracle_client::{Code, Outcome, header};

use super::super::{ApiError, Applied, Queried};
use super::Api;
use super::audit::Failed;

const INDEX: HeaderName = HeaderName::from_static(header::INDEX);
const LEADER: HeaderName = HeaderName::from_static(header::LEADER);
const NODE: HeaderName = HeaderName::from_static(header::NODE);
const TERM: HeaderName = HeaderName::from_static(header::TERM);
const OCTETS: HeaderValue = HeaderValue::from_static("application/octet-stream");
const PROBLEM: HeaderValue = HeaderValue::from_static(header::PROBLEM_MEDIA_TYPE);
const BEARER: HeaderValue = HeaderValue::from_static("Bearer");
const IDENTITY: HeaderValue = HeaderValue::from_static("identity");
const TRUE: HeaderValue = HeaderValue::from_static("true");
/// The default `Retry-After` value.
const RETRY_SECONDS: HeaderValue = HeaderValue::from_static("1");

/// The header that tells a client where to send its next request for an fsm.
pub(super) fn leader(api: &Api, fsm: &str) -> Option<[(HeaderName, HeaderValue); 1]> {
    let node = api.service().methods().leader_of(fsm)?;
    Some([(LEADER, HeaderValue::from(node))])
}

impl IntoResponse for Applied {
    fn into_response(self) -> Response {
        let mut response = self.reply.into_response();
        let headers = response.headers_mut();
        headers.insert(CONTENT_TYPE, OCTETS);
        headers.insert(INDEX, HeaderValue::from(self.index));
        headers.insert(NODE, HeaderValue::from(self.node));
        headers.insert(TERM, HeaderValue::from(self.term));
        if self.replayed {
            headers.insert(header::IDEMPOTENCY_REPLAYED, TRUE);
        }
        response
    }
}

impl IntoResponse for Queried {
    fn into_response(self) -> Response {
        let mut response = self.reply.into_response();
        let headers = response.headers_mut();
        headers.insert(CONTENT_TYPE, OCTETS);
        headers.insert(INDEX, HeaderValue::from(self.index));
        let given = HeaderValue::from_static(self.consistency.word());
        headers.insert(header::CONSISTENCY, given);
        headers.insert(NODE, HeaderValue::from(self.node));
        if let Some(term) = self.term {
            headers.insert(TERM, HeaderValue::from(term));
        }
        if let Some(staleness) = self.staleness {
            let millis = u64::try_from(staleness.as_millis()).unwrap_or(u64::MAX);
            headers.insert(header::STALENESS_MS, HeaderValue::from(millis));
        }
        response
    }
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        let problem = self.problem();
        let status =
            StatusCode::from_u16(problem.status).expect("invariant: every code has a valid status");
        let mut response = (status, Json(problem)).into_response();
        response.extensions_mut().insert(Failed(problem.code));
        let headers = response.headers_mut();
        headers.insert(CONTENT_TYPE, PROBLEM);
        if let Some(index) = problem.index {
            headers.insert(INDEX, HeaderValue::from(index));
        }
        if problem.retryable && problem.outcome == Outcome::NotApplied {
            let known = problem.retry_after.map(HeaderValue::from);
            headers.insert(RETRY_AFTER, known.unwrap_or(RETRY_SECONDS));
        }
        if self.replayed() {
            headers.insert(header::IDEMPOTENCY_REPLAYED, TRUE);
        }
        if problem.code == Code::Unauthorized {
            headers.insert(WWW_AUTHENTICATE, BEARER);
        }
        if status == StatusCode::UNSUPPORTED_MEDIA_TYPE {
            headers.insert(ACCEPT_ENCODING, IDENTITY);
        }
        response
    }
}
