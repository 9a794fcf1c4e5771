//! Sends HTTP requests, with retries, and parses their responses.

use std::time::Duration;

use bytes::Bytes;
use http::header::{AUTHORIZATION, HeaderName, HeaderValue, SERVER, VIA};
use http::uri::PathAndQuery;
use http::{HeaderMap, Method, Request, Response, StatusCode};
use hyper::body::Incoming;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::time::{Instant, timeout};

use super::body::{Body, OnProgress};
use super::collect::collect;
use super::retry::{Failed, GRACE, RetryState};
use super::waiter::LONG_POLL_TIMEOUT;
use super::{Client, Inner, header_number};
use crate::{AttemptError, ClientError, Endpoint, Outcome, Probe, Problem, header};

/// The maximum size of a response.
pub(super) const MAX_REPLY_BYTES: usize = 64 << 20;

/// The maximum timeout or wait time that a node accepts for a request.
const MAX_NODE_TIMEOUT: Duration = Duration::from_secs(600);

/// An attempt that is cancelled after this long counts as a failure of its endpoint. Otherwise, a caller whose own
/// timeout is shorter than an attempt would never fail over from a hung node.
const FAILOVER_THRESHOLD: Duration = Duration::from_millis(50);

/// A guard that fails over to the next endpoint if the caller cancels a slow attempt.
struct AttemptGuard<'a> {
    client: &'a Inner,
    at: usize,
    /// The attempt's start time, or `None` if a cancellation should not cause a failover.
    since: Option<Instant>,
}

impl AttemptGuard<'_> {
    fn end(&mut self) {
        self.since = None;
    }
}

impl Drop for AttemptGuard<'_> {
    fn drop(&mut self) {
        if self
            .since
            .is_some_and(|since| since.elapsed() >= FAILOVER_THRESHOLD)
        {
            self.client.fail_over(self.at);
        }
    }
}

/// A request, independent of the endpoint.
#[derive(Debug)]
pub(super) struct Call {
    method: Method,
    path: String,
    headers: HeaderMap,
    limit: Duration,
    pub(super) body: Bytes,
    /// The fsm whose leader should get the request.
    pub(super) fsm: Option<String>,
    /// Whether the request is idempotent.
    pub(super) repeatable: bool,
    /// Whether the request is long-running. One attempt may then use the whole timeout, because another node would have
    /// to restart the work.
    pub(super) long: bool,
    /// Whether the timeout scales with a file's size, and may exceed the maximum that a node accepts in a header.
    pub(super) has_scaled_timeout: bool,
    /// Whether the request only reads.
    pub(super) read_only: bool,
    /// The time until which the node may delay its response, as in a long poll.
    pub(super) long_poll_until: Option<Instant>,
    /// The time until which retries continue, even after the timeout.
    pub(super) waits_until: Option<Instant>,
    pub(super) on_progress: Option<OnProgress>,
}

/// The response to a successful request.
#[derive(Debug)]
pub(crate) struct Reply {
    endpoint: Endpoint,
    pub(super) headers: HeaderMap,
    pub(crate) body: Bytes,
}

impl Call {
    pub(super) fn new(method: Method, path: String, limit: Duration) -> Self {
        Self {
            method,
            path,
            headers: HeaderMap::new(),
            limit,
            body: Bytes::new(),
            fsm: None,
            repeatable: false,
            long: false,
            has_scaled_timeout: false,
            read_only: false,
            long_poll_until: None,
            waits_until: None,
            on_progress: None,
        }
    }

    pub(super) fn set_header(
        &mut self,
        name: &'static str,
        value: &str,
    ) -> Result<(), ClientError> {
        let value = HeaderValue::from_str(value).map_err(|_| {
            ClientError::Request(format!("{value:?} is not a valid value for header {name}"))
        })?;
        self.headers.insert(HeaderName::from_static(name), value);
        Ok(())
    }

    pub(super) fn set_json(&mut self, body: &impl Serialize) -> Result<(), ClientError> {
        let json = serde_json::to_vec(body).map_err(|e| ClientError::Request(e.to_string()))?;
        self.body = json.into();
        self.set_header("content-type", "application/json")
    }

    /// Sets the idempotency key, which makes the request safe to retry.
    pub(super) fn set_key(&mut self, key: &str) -> Result<(), ClientError> {
        let visible = key.bytes().all(|b| b.is_ascii_graphic());
        if key.is_empty() || key.len() > header::MAX_KEY_BYTES || !visible {
            let limit = header::MAX_KEY_BYTES;
            let reason = format!(
                "invalid idempotency key {key:?}: expected 1 to {limit} visible ASCII characters"
            );
            return Err(ClientError::Request(reason));
        }
        self.repeatable = true;
        self.set_header(header::IDEMPOTENCY_KEY, key)
    }

    pub(super) fn retry<'a>(&self, client: &'a Inner) -> RetryState<'a> {
        let mut retry = RetryState::new(client, Instant::now() + self.limit);
        (retry.repeatable, retry.long, retry.read_only) =
            (self.repeatable, self.long, self.read_only);
        retry.waits_until = self.waits_until;
        retry
    }

    /// Returns the duration for the `Coracle-Wait` header.
    fn long_poll_time(&self) -> Option<Duration> {
        self.long_poll_until
            .map(|until| MAX_NODE_TIMEOUT.min(until - Instant::now()))
    }
}

impl Client {
    pub(super) async fn send(&self, call: &Call) -> Result<Reply, ClientError> {
        self.repeat(call, &mut call.retry(&self.inner)).await
    }

    pub(super) async fn repeat(
        &self,
        call: &Call,
        retry: &mut RetryState<'_>,
    ) -> Result<Reply, ClientError> {
        loop {
            let at = self.inner.route(call.fsm.as_deref());
            let is_prompt = !call.long && call.long_poll_time().unwrap_or_default().is_zero();
            let mut guard = AttemptGuard {
                client: &self.inner,
                at,
                since: (self.inner.retries && is_prompt).then(Instant::now),
            };
            let result = self
                .attempt(call, &self.inner.connections.endpoint(at), retry.limit())
                .await;
            guard.end();
            match result {
                Ok(reply) => {
                    if let Some(fsm) = &call.fsm {
                        let leader = header_number(&reply.headers, header::LEADER);
                        self.inner.leaders.note(fsm, leader);
                    }
                    return Ok(reply);
                }
                Err(failed) => retry.wait_to_retry(at, failed).await?,
            }
        }
    }

    /// Sends a read-only request without retries, and returns the body as a stream.
    pub(super) async fn open(&self, call: &Call) -> Result<Incoming, ClientError> {
        let endpoint = self.inner.connections.endpoint(self.inner.current());
        let no_response = |reason: String| {
            let endpoint = endpoint.clone();
            ClientError::NoAnswer(vec![AttemptError { endpoint, reason }])
        };
        let mut request = request(call, &endpoint, call.limit).map_err(ClientError::Request)?;
        self.authorize(&mut request);
        let exchange = async {
            let response = self.inner.http.request_unpooled(request).await;
            let response = response.map_err(|e| no_response(chain(&e)))?;
            match response.status() {
                StatusCode::OK => Ok(response.into_body()),
                status => Err(match receive(&endpoint, response).await {
                    Err(Failed::Problem(problem)) => ClientError::Problem(problem),
                    _ => no_response(format!("status {status}")),
                }),
            }
        };
        let answer = timeout(call.limit + GRACE, exchange).await;
        answer.map_err(|_| no_response(format!("no response within {:.1?}", call.limit)))?
    }

    /// Adds the `Authorization` header, if the client has a token.
    pub(super) fn authorize(&self, request: &mut Request<Body>) {
        if let Some(authorization) = &self.inner.authorization {
            let headers = request.headers_mut();
            headers.insert(AUTHORIZATION, authorization.clone());
        }
    }

    pub(super) async fn attempt(
        &self,
        call: &Call,
        endpoint: &Endpoint,
        limit: Duration,
    ) -> Result<Reply, Failed> {
        let failure = |reason: String| AttemptError {
            endpoint: endpoint.clone(),
            reason,
        };
        let mut request =
            request(call, endpoint, limit).map_err(|e| Failed::Protocol(failure(e)))?;
        self.authorize(&mut request);
        let (inner, mut long_poll_time) = (&self.inner, call.long_poll_time().unwrap_or_default());
        if inner.retries {
            // When its wait expires, the node records "not yet" under the idempotency key. The header therefore has the
            // full wait time, but the client retries sooner in case the node has failed.
            long_poll_time = long_poll_time.min(LONG_POLL_TIMEOUT);
        }
        let exchange = async {
            let response = match inner.retries && (call.long || !call.repeatable) {
                true => inner.http.request_unpooled(request),
                false => inner.http.request(request),
            };
            let response = response.await.map_err(|e| {
                let reason = chain(&e);
                if e.is_connect() {
                    Failed::NotSent(failure(reason))
                } else {
                    Failed::Lost(failure(reason))
                }
            })?;
            let is_relayed = [SERVER, VIA]
                .iter()
                .any(|name| response.headers().contains_key(name));
            let mut received = receive(endpoint, response).await;
            // Only proxies set `Server` or `Via`. A proxy may already have sent the command to another node.
            if let Err(Failed::Problem(problem)) = &mut received
                && problem.retryable
                && is_relayed
                && call.headers.contains_key(header::IDEMPOTENCY_KEY)
            {
                problem.outcome = Outcome::Unknown;
            }
            received
        };
        let timed_out = |_| {
            Err(Failed::Lost(failure(format!(
                "no response within {limit:.1?}"
            ))))
        };
        let result = timeout(long_poll_time + limit + GRACE, exchange)
            .await
            .unwrap_or_else(timed_out);
        match result {
            Err(Failed::Lost(_)) => inner.http.drop_idle(),
            Err(Failed::NotSent(_)) => {}
            _ => inner.connections.record_response(),
        }
        result
    }
}

fn request(call: &Call, endpoint: &Endpoint, limit: Duration) -> Result<Request<Body>, String> {
    let path: PathAndQuery = call
        .path
        .parse()
        .map_err(|e| format!("{:?}: {e}", call.path))?;
    let body = Body::new(call.body.clone(), call.on_progress.clone());
    let mut request = Request::new(body);
    *request.method_mut() = call.method.clone();
    *request.uri_mut() = endpoint.uri(&path);
    *request.headers_mut() = call.headers.clone();
    if !call.has_scaled_timeout || limit <= MAX_NODE_TIMEOUT {
        set_time(&mut request, header::TIMEOUT, limit);
    }
    if let Some(long_poll_time) = call.long_poll_time() {
        set_time(&mut request, header::WAIT, long_poll_time);
    }
    Ok(request)
}

pub(super) fn set_time(request: &mut Request<Body>, name: &'static str, time: Duration) {
    // Digits and letters always form a valid header value.
    if let Ok(value) = HeaderValue::from_str(&format!("{}ms", time.as_millis().max(1))) {
        request
            .headers_mut()
            .insert(HeaderName::from_static(name), value);
    }
}

async fn receive(endpoint: &Endpoint, response: Response<Incoming>) -> Result<Reply, Failed> {
    let (parts, body) = response.into_parts();
    let body = collect(body, MAX_REPLY_BYTES).await;
    let lost = |reason| {
        Failed::Lost(AttemptError {
            endpoint: endpoint.clone(),
            reason,
        })
    };
    let body = body.map_err(|e| lost(e.to_string()))?;
    read(endpoint, parts, body)
}

fn read(endpoint: &Endpoint, parts: http::response::Parts, body: Bytes) -> Result<Reply, Failed> {
    let headers = parts.headers;
    let media_type = headers
        .get(http::header::CONTENT_TYPE)
        .and_then(|v| v.to_str().ok());
    if media_type.is_some_and(|m| m.starts_with(header::PROBLEM_MEDIA_TYPE)) {
        return Err(match serde_json::from_slice::<Problem>(&body) {
            Ok(mut problem) => {
                problem.index = problem
                    .index
                    .or_else(|| header_number(&headers, header::INDEX));
                Failed::Problem(Box::new(problem))
            }
            // Some gateways send problem documents of their own.
            Err(e) => super::proxy::failed(
                parts.status,
                AttemptError {
                    endpoint: endpoint.clone(),
                    reason: format!("status {} with malformed error details: {e}", parts.status),
                },
            ),
        });
    }
    // A failed readiness probe returns 503 with a JSON body. So do many gateways, whose body is not a probe.
    let probe = parts.status == StatusCode::SERVICE_UNAVAILABLE
        && serde_json::from_slice::<Probe>(&body).is_ok();
    if !parts.status.is_success() && !probe {
        let attempt = AttemptError {
            endpoint: endpoint.clone(),
            reason: format!(
                "status {} without error details: the response is not from a Coracle node",
                parts.status
            ),
        };
        return Err(super::proxy::failed(parts.status, attempt));
    }
    Ok(Reply {
        endpoint: endpoint.clone(),
        headers,
        body,
    })
}

impl Reply {
    pub(crate) fn json<T: DeserializeOwned>(&self) -> Result<T, ClientError> {
        serde_json::from_slice(&self.body)
            .map_err(|e| self.protocol_error(format!("unexpected response body: {e}")))
    }

    pub(super) fn protocol_error(&self, reason: String) -> ClientError {
        ClientError::Protocol(AttemptError {
            endpoint: self.endpoint.clone(),
            reason,
        })
    }
}

#[cfg(feature = "fuzzing")]
#[path = "../../../../../tests/fuzz/entries/reply.rs"]
pub(crate) mod fuzzing;

/// Formats an error with its sources, which hyper's messages omit.
pub(super) fn chain(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut source = error.source();
    while let Some(cause) = source {
        text = format!("{text}: {cause}");
        source = cause.source();
    }
    text
}
