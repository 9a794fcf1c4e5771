//! Metrics for the node's clock.

use coracle_driver::timekeeper::ClockStatus;
use prometheus_client::metrics::gauge::Gauge;

use super::catalogue::{Catalogue, Fraction};

/// The status and offset of the node's clock.
#[derive(Debug)]
pub(crate) struct Clock {
    wrong: Gauge,
    held: Gauge,
    offset: Fraction,
    /// The maximum number of seconds by which a Raft group's log timestamps are ahead of this node's time.
    pub(crate) log_ahead: Fraction,
}

impl Clock {
    pub(super) fn new(c: &mut Catalogue) -> Self {
        Self {
            wrong: c.gauge(
                "clock_wrong",
                "1 while this node's clock differs too much from the majority's",
            ),
            held: c.gauge(
                "clock_held",
                "1 while the node ignores a clock jump that no majority can confirm",
            ),
            offset: c.fraction(
                "clock_offset_seconds",
                "How far the system clock is ahead of the time that the node uses",
            ),
            log_ahead: c.fraction(
                "clock_log_ahead_seconds",
                "Maximum amount by which a group's time is ahead of the node's time",
            ),
        }
    }

    pub(crate) fn update(&self, status: ClockStatus, offset_seconds: f64) {
        self.wrong.set((status == ClockStatus::Wrong).into());
        self.held.set((status == ClockStatus::Held).into());
        self.offset.set(offset_seconds);
    }
}
