//! Types for fsms with methods: error codes, events, waits, timers and tables.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The [exact codes](crate::Problem::exact_code) of problems with methods and events.
pub mod exact_code {
    /// The method cannot proceed yet. Wait for an event on the topic in the problem's `reply`, starting from its
    /// `index`.
    pub const NOT_YET: &str = "not-yet";
    /// The arguments do not match the method's signature.
    pub const BAD_CALL: &str = "bad-call";
    /// The fsm has no such method.
    pub const UNKNOWN_METHOD: &str = "unknown-method";
    /// The fsm has no methods, and so no events.
    pub const NO_METHODS: &str = "no-methods";
    /// The watch's position is not in the fsm's current history. The client must query the state again.
    pub const RESET: &str = "reset";
    /// The watch's next events are no longer retained. The client must query the state again.
    pub const COMPACTED: &str = "compacted";
    /// The request timed out, but its upgrade or rollback continues. The problem's `index` is the operation's id.
    pub const UPGRADE_PENDING: &str = "upgrade-pending";
    /// The command with this idempotency key has already run, but its large answer is no longer stored.
    pub const FORGOTTEN: &str = "forgotten";
    /// The cluster cannot enable the feature `operations`, because a node is down or runs an earlier release.
    pub const NO_OPERATIONS: &str = "no-operations";
    /// The fsm is paused, and takes no new commands until an operator resumes it.
    pub const PAUSED: &str = "paused";
    /// A setting does not have the [`Expected`](crate::Expected) value.
    pub const SETTING_CHANGED: &str = "setting-changed";
}

/// An event of an fsm.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct FsmEvent {
    /// The event's topic.
    pub topic: String,
    /// The event's payload. Unpaired surrogates are replaced with U+FFFD.
    #[serde(default)]
    pub data: Value,
    /// The payload in base64, used instead of `data` if the payload is not JSON, is nested too deeply, or contains a
    /// number that is too large.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub data_base64: Option<String>,
    /// The log index of the command or timer that emitted the event.
    pub index: u64,
    /// The time of the emitting command or timer, in milliseconds since the Unix epoch.
    pub time_ms: u64,
    /// The position from which a watch resumes after this event.
    #[serde(default)]
    pub cursor: String,
    /// The payload's original JSON text, if a `Value` may not represent it exactly.
    #[serde(skip)]
    pub(crate) exact: Option<String>,
}

/// Response to `GET /v1/fsms/{fsm}/wait`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct Woken {
    /// Whether to retry the call. False means that the wait timed out.
    pub woken: bool,
}

/// Response to `GET /v1/fsms/{fsm}/timers`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct FsmTimers {
    /// The name of the fsm.
    pub fsm: String,
    /// The number of pending timers.
    pub pending: u64,
    /// The due time of the next timer, in milliseconds since the Unix epoch.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next_ms: Option<u64>,
    /// The number of timers whose method trapped or no longer exists. They are retried after an upgrade or a change of
    /// limits.
    pub dormant: u64,
    /// The number of timers that have failed since the last upgrade or change of limits.
    pub failed: u64,
    /// The most recent timer failures, oldest first.
    pub failures: Vec<FailedTimer>,
}

/// A table or an index of an fsm.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct FsmTable {
    /// The name of the table or index.
    pub name: String,
    /// The number of rows.
    pub rows: u64,
    /// The size of the rows, as counted against the limit `store_bytes`.
    pub bytes: u64,
}

/// A timer whose method failed.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct FailedTimer {
    /// The name of the timer's method.
    pub method: String,
    /// The due time, in milliseconds since the Unix epoch.
    pub due_ms: u64,
    /// The error code, such as `trap`, `refused` or `bad-call`.
    pub code: String,
    /// The plugin's error message. Omitted from `GET /v1/status`. The message of a trap requires the role `deploy`, and
    /// is available only if the node has not restarted since the trap.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}
