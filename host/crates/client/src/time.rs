//! Types for diagnosing and correcting clock errors.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A problem with a node's clock or with the time of its groups.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct ClockInfo {
    /// The clock's status: `trusted`, `comparing` (no other voter has responded yet), `wrong` (disagrees with a
    /// majority), or `held` (a jump is ignored because no majority can confirm it).
    pub standing: String,
    /// A human-readable explanation of the status, with a remedy.
    pub detail: String,
    /// The system clock's time, in milliseconds since the Unix epoch.
    pub clock_ms: u64,
    /// The time that the node uses, in milliseconds since the Unix epoch.
    pub time_ms: u64,
    /// The groups on this node whose time is far ahead of `time_ms`, and therefore does not advance.
    pub ahead: Vec<TimeAhead>,
}

/// A group whose time is or was ahead of the nodes' clocks.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct TimeAhead {
    /// The group's fsm. Absent for the cluster directory.
    pub fsm: Option<String>,
    /// How far the group's time is ahead.
    pub ahead_ms: u64,
}

/// Response to `POST /v1/time/accept`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct ClocksAccepted {
    /// The nodes that were ignoring a clock jump and now use their system clocks.
    pub accepted: Vec<u64>,
    /// The nodes that did not respond.
    pub silent: Vec<u64>,
}

/// Response to `POST /v1/time/rewind`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct Rewound {
    /// The groups whose time was set back.
    pub groups: Vec<TimeAhead>,
    /// The nodes whose system clocks had been set back, and which now use those clocks.
    pub accepted: Vec<u64>,
}

impl TimeAhead {
    /// Creates a report for the group of `fsm`.
    pub fn new(fsm: Option<String>, ahead_ms: u64) -> Self {
        Self { fsm, ahead_ms }
    }
}
