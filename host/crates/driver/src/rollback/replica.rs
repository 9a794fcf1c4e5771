//! What the decisions about rollbacks go by: the time, and this node's replica of an fsm.

use std::time::Duration;

use coracle_contract::Digest;
use coracle_proto::Index;

use crate::fsm::WorkerStatus;

/// A moment, on both clocks of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Now {
    /// Nanoseconds since the Unix epoch, as histories have them.
    pub time: u64,
    /// The time for pauses, which no jump of the calendar may stretch.
    pub uptime: Duration,
}

/// This node's replica of an fsm.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Replica {
    pub leads: bool,
    pub applied: Index,
    pub plugin: Digest,
    /// The calls of that plugin, and those of them that have failed.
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
}

impl Replica {
    /// `plugin`: the one that it runs, or is to run once it has a state.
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
            next_timer: status.tables.as_ref().and_then(|it| it.timers.next),
            upgraded: None,
        }
    }
}

/// So many milliseconds after a time.
pub(super) fn later(time: u64, ms: u64) -> u64 {
    time.saturating_add(ms.saturating_mul(1_000_000))
}
