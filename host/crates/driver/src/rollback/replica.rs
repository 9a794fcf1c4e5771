//! The inputs of rollback decisions: the time, and the status of the local replica.

use std::time::Duration;

use coracle_contract::Digest;
use coracle_proto::Index;

use crate::fsm::{Pause, WorkerStatus};

/// The current time on a node's wall clock and monotonic clock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Now {
    /// Nanoseconds since the Unix epoch, as used in histories.
    pub time: u64,
    /// The monotonic time, used for delays so that wall-clock jumps cannot extend them.
    pub uptime: Duration,
}

/// This node's replica of an fsm.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Replica {
    pub leads: bool,
    pub applied: Index,
    pub plugin: Digest,
    /// The number of calls to the current plugin, of which `failed` have failed.
    pub calls: u64,
    pub failed: u64,
    /// This field and the next two are as in [`Totals`](crate::fsm::Totals).
    pub made_dormant: u64,
    pub dormant_due: u64,
    pub replaced: Index,
    /// When the next timer is due.
    pub next_timer: Option<u64>,
    /// The time of the entry of the last upgrade, if the log here has that.
    pub upgraded: Option<u64>,
    pub pause: Pause,
}

impl Replica {
    /// Builds the status from a worker's. `plugin` is the plugin that it runs, or will run once it has a state.
    pub fn of(status: &WorkerStatus, plugin: Digest, leads: bool) -> Self {
        let totals = &status.totals;
        Self {
            leads,
            applied: status.applied,
            plugin,
            calls: totals.plugin_calls,
            failed: totals.plugin_failures,
            made_dormant: totals.made_dormant,
            dormant_due: totals.dormant_due,
            replaced: totals.replaced,
            next_timer: status.tables.as_ref().and_then(|tables| tables.timers.next),
            upgraded: None,
            pause: status.pause,
        }
    }
}

/// Adds `ms` milliseconds to a time in nanoseconds.
pub(super) fn add_millis(time: u64, ms: u64) -> u64 {
    time.saturating_add(ms.saturating_mul(1_000_000))
}
