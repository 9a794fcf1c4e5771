//! Metrics for HTTP requests, and for calls forwarded to leaders.

use std::borrow::Cow;
use std::time::Instant;

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;

use super::catalogue::{Catalogue, Histograms};
use super::labels::{Route, RouteCode};

/// HTTP and forwarding.
#[derive(Debug)]
pub(crate) struct Api {
    requests: Family<RouteCode, Counter>,
    seconds: Histograms<Route>,
    /// Requests in progress.
    pub(crate) inflight: Gauge,
    /// Streams of events, and commands that wait.
    pub(crate) watchers: Gauge,
    /// Calls forwarded to a leader.
    pub(crate) forwarded: Counter,
    /// Requests turned away because too many are in progress.
    pub(crate) turned_away: Counter,
    /// Outcomes replayed for a repeated idempotency key.
    pub(crate) replays: Counter,
}

impl Api {
    pub(super) fn new(c: &mut Catalogue) -> Self {
        Self {
            requests: c.counters("http_requests", "Completed HTTP requests"),
            seconds: c.timed("http_request_seconds", "HTTP request latency"),
            inflight: c.gauge("http_inflight", "Requests in progress"),
            watchers: c.gauge("watchers", "Open watches and waiting calls"),
            forwarded: c.counter("forwarded", "Calls forwarded to the leader of their group"),
            turned_away: c.counter(
                "ratelimited",
                "Requests rejected because limits.http_requests was reached",
            ),
            replays: c.counter(
                "idempotent_replays",
                "Recorded results returned for a repeated idempotency key",
            ),
        }
    }

    /// Records a completed request.
    pub(crate) fn answered(&self, route: impl Into<Cow<'static, str>>, code: u16, began: Instant) {
        let route = route.into();
        self.seconds
            .get_or_create(&Route {
                route: route.clone(),
            })
            .observe(began.elapsed().as_secs_f64());
        self.requests
            .get_or_create(&RouteCode { route, code })
            .inc();
    }
}
