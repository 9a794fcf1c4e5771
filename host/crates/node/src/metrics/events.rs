//! Metrics for the event stream.

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;

use super::catalogue::Catalogue;
use super::labels::Kind;

/// Counts events and subscribers.
#[derive(Debug)]
pub(crate) struct Events {
    emitted: Family<Kind, Counter>,
    /// The current number of subscribers.
    pub(crate) subscribers: Gauge,
    /// The events that slow subscribers missed.
    pub(crate) lagged: Counter,
}

impl Events {
    pub(super) fn new(c: &mut Catalogue) -> Self {
        Self {
            emitted: c.counters("events", "Operational events published by this node"),
            subscribers: c.gauge(
                "event_subscribers",
                "Current subscribers to this node's events",
            ),
            lagged: c.counter(
                "events_lagged",
                "Events dropped because a subscriber was too slow",
            ),
        }
    }

    /// Counts a published event.
    pub(crate) fn emitted(&self, kind: &'static str) {
        self.emitted.get_or_create(&Kind { kind }).inc();
    }
}
