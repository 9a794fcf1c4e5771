//! Reading requests: headers, names, bodies. Every error names what is wrong, and its value.

use std::time::Duration;

use axum::body::Body;
use axum::extract::rejection::{PathRejection, QueryRejection};
use axum::extract::{Path, Query, Request};
use axum::http::header::{
    AUTHORIZATION, CONTENT_ENCODING, CONTENT_LENGTH, EXPECT, TRANSFER_ENCODING,
};
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use bytes::{Bytes, BytesMut};
use coracle_client::{
    Code, Consistency, Expected, QueryOptions, check_fsm_name, header, parse_duration,
};
use http_body_util::BodyExt as _;
use serde::de::DeserializeOwned;
use tokio::time::{Instant, timeout, timeout_at};

use super::HttpLimits;
use crate::api::admission::unauthorized;
use crate::api::{ApiError, exchange};
use crate::text::{self, TextError};

pub(super) use crate::api::error::bad_request;

/// The idle timeout while receiving a body.
pub(super) const BODY_IDLE_TIMEOUT: Duration = Duration::from_secs(20);
/// The maximum bytes drained from a rejected body. Without draining, a client that is still sending gets a connection
/// reset instead of the response.
const DRAIN_BYTES: usize = 64 << 20;
/// The maximum time spent draining a rejected body.
const DRAIN_TIME: Duration = Duration::from_secs(2);
/// The maximum number of characters of an invalid value quoted in an error.
const MAX_QUOTED_CHARS: usize = 80;

/// Converts a text decoding error to an API error.
pub(super) fn unreadable(error: TextError) -> ApiError {
    match error {
        TextError::TooLong(..) => ApiError::new(Code::TooLarge, error.to_string()),
        _ => bad_request(format!("invalid request body: {error}")),
    }
}

/// Extracts and validates the fsm name in the path.
pub(super) fn fsm_name(path: Result<Path<String>, PathRejection>) -> Result<String, ApiError> {
    let Path(name) = path.map_err(|e| bad_request(format!("invalid fsm name: {e}")))?;
    check_fsm_name(&name).map_err(|e| bad_request(e.to_string()))?;
    Ok(name)
}

/// Extracts the parsed query string.
pub(super) fn query_string<T>(given: Result<Query<T>, QueryRejection>) -> Result<T, ApiError> {
    let Query(query) =
        given.map_err(|error| bad_request(format!("invalid query string: {error}")))?;
    Ok(query)
}

/// Returns a header's value. Fails if the header is repeated.
pub(super) fn once<'a>(
    headers: &'a HeaderMap,
    name: &str,
) -> Result<Option<&'a HeaderValue>, ApiError> {
    let mut values = headers.get_all(name).iter();
    match (values.next(), values.next()) {
        (value, None) => Ok(value),
        _ => Err(bad_request(format!(
            "header {name} is given more than once"
        ))),
    }
}

/// Returns a header's value as text. Fails if the header is repeated.
pub(super) fn single<'a>(headers: &'a HeaderMap, name: &str) -> Result<Option<&'a str>, ApiError> {
    let Some(value) = once(headers, name)? else {
        return Ok(None);
    };
    let text = value
        .to_str()
        .map_err(|_| bad_header(name, &format!("{value:?}"), "ASCII"))?;
    Ok(Some(text))
}

fn bad_header(name: &str, value: &str, expected: &str) -> ApiError {
    let value: String = value.chars().take(MAX_QUOTED_CHARS).collect();
    bad_request(format!(
        "invalid header {name}: {value:?}: expected {expected}"
    ))
}

/// Parses `Idempotency-Key`.
pub(super) fn key(headers: &HeaderMap) -> Result<Option<String>, ApiError> {
    let Some(key) = single(headers, header::IDEMPOTENCY_KEY)? else {
        return Ok(None);
    };
    // The IETF draft specifies a quoted string.
    let quoted = key
        .strip_prefix('"')
        .and_then(|rest| rest.strip_suffix('"'));
    let key = quoted.filter(|key| !key.is_empty()).unwrap_or(key);
    let visible = key.bytes().all(|b| b.is_ascii_graphic());
    if key.is_empty() || key.len() > header::MAX_KEY_BYTES || !visible {
        let expected = format!("1 to {} visible ASCII characters", header::MAX_KEY_BYTES);
        return Err(bad_header(header::IDEMPOTENCY_KEY, key, &expected));
    }
    Ok(Some(key.to_owned()))
}

/// Parses `Coracle-Consistency`.
pub(super) fn consistency(headers: &HeaderMap) -> Result<Consistency, ApiError> {
    let Some(word) = single(headers, header::CONSISTENCY)? else {
        return Ok(Consistency::default());
    };
    let found = Consistency::ALL
        .into_iter()
        .find(|level| level.word() == word);
    let expected = "linearizable, leader, lease or stale";
    found.ok_or_else(|| bad_header(header::CONSISTENCY, word, expected))
}

/// Parses `Coracle-Max-Staleness`.
pub(super) fn max_staleness(headers: &HeaderMap) -> Result<Option<Duration>, ApiError> {
    let Some(text) = single(headers, header::MAX_STALENESS)? else {
        return Ok(None);
    };
    let bound = parse_duration(text);
    bound
        .map(Some)
        .map_err(|e| bad_request(format!("header {}: {e}", header::MAX_STALENESS)))
}

/// Parses an optional header. `expected` describes the expected value in errors.
pub(super) fn parsed<T: std::str::FromStr>(
    headers: &HeaderMap,
    name: &str,
    expected: &str,
) -> Result<Option<T>, ApiError> {
    let parse = |text: &str| text.parse().map_err(|_| bad_header(name, text, expected));
    single(headers, name)?.map(parse).transpose()
}

/// Parses `Coracle-Expected`.
pub(super) fn expected(headers: &HeaderMap) -> Result<Option<Expected>, ApiError> {
    parsed(headers, header::EXPECTED, "`none` or 64 hex digits")
}

/// Parses `Coracle-Min-Index`.
pub(super) fn min_index(headers: &HeaderMap) -> Result<Option<u64>, ApiError> {
    let Some(text) = single(headers, header::MIN_INDEX)? else {
        return Ok(None);
    };
    let digits = text.bytes().all(|b| b.is_ascii_digit());
    match text.parse() {
        Ok(index) if digits => Ok(Some(index)),
        _ => Err(bad_header(header::MIN_INDEX, text, "a log index")),
    }
}

/// Parses `Last-Event-ID`.
pub(super) fn last_event_id(headers: &HeaderMap) -> Result<Option<u64>, ApiError> {
    parsed(headers, header::LAST_EVENT_ID, "the id of an event")
}

/// Parses `Coracle-Timeout`, or returns `default`.
pub(super) fn time_limit(
    headers: &HeaderMap,
    limits: &HttpLimits,
    default: Duration,
) -> Result<Duration, ApiError> {
    let Some(text) = single(headers, header::TIMEOUT)? else {
        return Ok(default);
    };
    let limit = parse_duration(text)
        .map_err(|e| bad_request(format!("header {}: {e}", header::TIMEOUT)))?;
    if limit.is_zero() || limit > limits.max_timeout {
        let expected = format!("more than 0 and at most {:?}", limits.max_timeout);
        return Err(bad_header(header::TIMEOUT, text, &expected));
    }
    Ok(limit)
}

/// Parses `Coracle-Wait`, which defaults to zero.
pub(super) fn wait(headers: &HeaderMap, limits: &HttpLimits) -> Result<Duration, ApiError> {
    let Some(text) = single(headers, header::WAIT)? else {
        return Ok(Duration::ZERO);
    };
    let wait = parse_duration(text)
        .ok()
        .filter(|wait| *wait <= limits.max_timeout);
    let expected = || format!("a duration such as 30s, at most {:?}", limits.max_timeout);
    wait.ok_or_else(|| bad_header(header::WAIT, text, &expected()))
}

/// Parses a query's consistency headers.
pub(super) fn query_options(headers: &HeaderMap) -> Result<QueryOptions, ApiError> {
    let options = QueryOptions {
        consistency: consistency(headers)?,
        min_index: min_index(headers)?,
        max_staleness: max_staleness(headers)?,
    };
    exchange::check_options(options).map(|()| options)
}

/// Rejects a compressed body, which would otherwise reach the fsm still compressed.
pub(super) fn check_encoding(headers: &HeaderMap, body: &Body) -> Result<(), ApiError> {
    if hyper::body::Body::is_end_stream(body) {
        return Ok(());
    }
    // hyper decodes only the `chunked` transfer coding.
    for (name, known) in [
        (CONTENT_ENCODING, "identity"),
        (TRANSFER_ENCODING, "chunked"),
    ] {
        let values = headers.get_all(&name).into_iter();
        let codings = values.flat_map(|value| value.to_str().unwrap_or("?").split(','));
        let is_plain = |coding: &str| {
            ["", "identity", known]
                .iter()
                .any(|plain| coding.eq_ignore_ascii_case(plain))
        };
        if let Some(coding) = codings.map(str::trim).find(|coding| !is_plain(coding)) {
            return Err(bad_header(name.as_str(), coding, known)
                .with_status(StatusCode::UNSUPPORTED_MEDIA_TYPE.as_u16())
                .with_hint("send the body uncompressed"));
        }
    }
    Ok(())
}

/// Reads a body of at most `limit` bytes.
pub(super) async fn bytes(
    headers: &HeaderMap,
    mut body: Body,
    limit: usize,
) -> Result<Bytes, ApiError> {
    let announced = single(headers, CONTENT_LENGTH.as_str())?.and_then(|v| v.parse::<u64>().ok());
    if let Some(length) = announced.filter(|&n| n > limit as u64) {
        discard(headers, body).await;
        return Err(too_large(&length.to_string(), limit));
    }
    let mut parts = Parts::default();
    while !hyper::body::Body::is_end_stream(&body) {
        let frame = timeout(BODY_IDLE_TIMEOUT, body.frame()).await.map_err(|_| {
            let detail = format!(
                "timed out reading the request body: no data for {BODY_IDLE_TIMEOUT:?}, after {} bytes",
                parts.len()
            );
            ApiError::new(Code::SlowRequest, detail)
        })?;
        let Some(frame) = frame else {
            break;
        };
        let frame = frame.map_err(|e| bad_request(format!("cannot read the request body: {e}")))?;
        let Ok(part) = frame.into_data() else {
            continue;
        };
        if parts.len() + part.len() > limit {
            drain(body).await;
            return Err(too_large(&format!("more than {limit}"), limit));
        }
        parts.add(part);
    }
    Ok(parts.join())
}

/// Accumulates a body. The common case of a single frame needs no copy.
#[derive(Default)]
struct Parts {
    first: Bytes,
    all: BytesMut,
}

impl Parts {
    fn len(&self) -> usize {
        self.first.len() + self.all.len()
    }

    fn add(&mut self, part: Bytes) {
        if self.len() == 0 {
            self.first = part;
            return;
        }
        self.all.extend_from_slice(&std::mem::take(&mut self.first));
        self.all.extend_from_slice(&part);
    }

    fn join(self) -> Bytes {
        match self.all.is_empty() {
            true => self.first,
            false => self.all.freeze(),
        }
    }
}

fn too_large(bytes: &str, limit: usize) -> ApiError {
    ApiError::new(
        Code::TooLarge,
        format!("the body has {bytes} bytes, the limit is {limit}"),
    )
}

/// Drains an unwanted body, unless the client is waiting for `100 Continue`.
pub(super) async fn discard(headers: &HeaderMap, body: Body) {
    if !headers.contains_key(EXPECT) {
        drain(body).await;
    }
}

/// Drains the body and returns `error`. A client that is still sending would otherwise get a connection reset.
pub(super) async fn refuse(request: Request, error: ApiError) -> ApiError {
    let (parts, body) = request.into_parts();
    discard(&parts.headers, body).await;
    error
}

async fn drain(mut body: Body) {
    let deadline = Instant::now() + DRAIN_TIME;
    let mut left = DRAIN_BYTES;
    while let Ok(Some(Ok(frame))) = timeout_at(deadline, body.frame()).await {
        left = left.saturating_sub(frame.data_ref().map_or(0, Bytes::len));
        if left == 0 {
            return;
        }
    }
}

/// Parses a JSON object. Rejects arrays, from which serde would otherwise fill fields by position or with defaults.
pub(super) fn json<T: DeserializeOwned>(body: &[u8]) -> Result<T, ApiError> {
    let body = text::decode(body).map_err(unreadable)?;
    if !body.trim_ascii_start().starts_with('{') {
        return Err(bad_request(
            "invalid request body: expected a JSON object".to_owned(),
        ));
    }
    serde_json::from_str(&body).map_err(|e| bad_request(format!("invalid request body: {e}")))
}

/// Parses a JSON body, or returns the default if the body is empty.
pub(super) fn json_or_default<T: DeserializeOwned + Default>(body: &[u8]) -> Result<T, ApiError> {
    match body {
        [] => Ok(T::default()),
        body => json(body),
    }
}

/// Parses `Authorization: Bearer TOKEN`. Errors never include the token.
pub(super) fn token(headers: &HeaderMap) -> Result<Option<&str>, ApiError> {
    const SCHEME: &[u8] = b"bearer ";
    let Some(value) = once(headers, AUTHORIZATION.as_str())? else {
        return Ok(None);
    };
    let bearer = value.as_bytes().split_at_checked(SCHEME.len());
    let bearer = bearer.filter(|(scheme, _)| scheme.eq_ignore_ascii_case(SCHEME));
    let (_, token) =
        bearer.ok_or_else(|| unauthorized("header Authorization has no bearer token"))?;
    let wrong = |error| bad_request(format!("header Authorization: {error}"));
    text::value(token).map(Some).map_err(wrong)
}
