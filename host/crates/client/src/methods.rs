//! What the interface says of machines with methods: their timers, their events, and waiting.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The [exact codes](crate::Problem::exact_code) of problems with methods and events.
pub mod exact_code {
    /// The method has refused for now. The problem's `reply` is the topic to wait for, from its `index` on.
    pub const NOT_YET: &str = "not-yet";
    /// The arguments do not fit the method.
    pub const BAD_CALL: &str = "bad-call";
    /// The fsm has no such method.
    pub const UNKNOWN_METHOD: &str = "unknown-method";
    /// The fsm has no methods, and so no events.
    pub const NO_METHODS: &str = "no-methods";
    /// What a watcher has heard is not of the fsm's present history. It must query again.
    pub const RESET: &str = "reset";
    /// The events that a watcher would get next are no longer kept. It must query again.
    pub const COMPACTED: &str = "compacted";
    /// The request timed out, but its upgrade or rollback continues. The problem's `index` is the operation's id.
    pub const UPGRADE_PENDING: &str = "upgrade-pending";
    /// The cluster cannot enable the feature `operations`, because a node is down or runs an earlier release.
    pub const NO_OPERATIONS: &str = "no-operations";
}

/// An event of an fsm.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct FsmEvent {
    /// What it is about.
    pub topic: String,
    /// What the machine says. Half a surrogate pair is U+FFFD here.
    #[serde(default)]
    pub data: Value,
    /// Its bytes instead, if they are no JSON, or nested too deep for a `Value`, or have too large a number.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub data_base64: Option<String>,
    /// The log index of the command or timer that has emitted it.
    pub index: u64,
    /// The time of that, in milliseconds since the Unix epoch.
    pub time_ms: u64,
    /// Where to go on behind it.
    #[serde(default)]
    pub cursor: String,
    /// The text of the data, where a `Value` may not hold all of it.
    #[serde(skip)]
    pub(crate) exact: Option<String>,
}

/// Reply of `GET /v1/fsms/{fsm}/wait`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct Woken {
    /// Whether the command is worth another try. If not, the time is up and nothing has happened.
    pub woken: bool,
}

/// Reply of `GET /v1/fsms/{fsm}/timers`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct FsmTimers {
    /// Its name.
    pub fsm: String,
    /// How many timers are set.
    pub pending: u64,
    /// When the first is due, in milliseconds since the Unix epoch.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next_ms: Option<u64>,
    /// Timers whose method has trapped or is gone. They are due again after an upgrade or a change of limits.
    pub dormant: u64,
    /// How many timers have fired without success since then.
    pub failed: u64,
    /// The last of those, oldest first.
    pub failures: Vec<FailedTimer>,
}

/// A table or an index of an fsm.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct FsmTable {
    /// Its name.
    pub name: String,
    /// How many rows it has.
    pub rows: u64,
    /// What they count toward the limit `store_bytes`.
    pub bytes: u64,
}

/// A timer that has fired without success.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct FailedTimer {
    /// The name of its method.
    pub method: String,
    /// When it was due, in milliseconds since the Unix epoch.
    pub due_ms: u64,
    /// The code that a client would have got, such as `trap`, `refused` or `bad-call`.
    pub code: String,
    /// The machine's words. `GET /v1/status` leaves them out. Those of a trap are only for whoever may deploy the fsm, from a
    /// node that has seen it since its start.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}
