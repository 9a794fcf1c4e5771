//! The timers and messages that an fsm keeps because they have not succeeded, as the HTTP interface shows them.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A timer that has refused or failed, or a message without a callback whose outcome was not `ok`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct FailedWork {
    /// The id by which the item is retried or dropped. It starts with `tmr_` for a timer, and `msg_` for a message.
    pub id: String,
    /// The link of a message. Absent for a timer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub link: Option<String>,
    /// The method that the timer or message calls.
    pub method: String,
    /// The text of the arguments, which SDKs write as JSON.
    pub arguments: String,
    /// When the timer was due or the message was sent, in milliseconds since the Unix epoch.
    pub time_ms: u64,
    /// `refused`, `failed`, or `unknown` for a message that may have been applied. A dormant timer is `failed`.
    pub outcome: String,
    /// The start of the reason. Empty for a dormant timer, whose reason is among the fsm's recent timer failures.
    pub reason: String,
}

/// Response to `GET /v1/fsms/{fsm}/failed`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct FailedWorkPage {
    /// The number of matching items on all pages.
    pub total: u64,
    /// The timers in firing order, and then the messages in the order in which they have failed.
    pub items: Vec<FailedWork>,
    /// The value of `after` for the next page; absent on the last page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
}

/// Selects a page of failed work.
#[derive(Debug, Clone, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct FailedWorkOptions {
    /// List only the messages of this link.
    pub link: Option<String>,
    /// List only the timers and messages that call this method.
    pub method: Option<String>,
    /// The value of `next` from the previous page.
    pub after: Option<String>,
    /// The maximum number of items, from 1 to 10000. The default is 50.
    pub limit: Option<u16>,
}

/// Selects the failed work to retry or drop. An item must meet every given condition.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct FailedWorkSelection {
    /// Only the items with these ids.
    pub ids: Vec<String>,
    /// Only the messages of this link.
    pub link: Option<String>,
    /// Only the timers and messages that call this method.
    pub method: Option<String>,
    /// All items. Required if there is no condition, and not allowed otherwise.
    pub all: bool,
}

/// Response to `POST /v1/fsms/{fsm}/failed/retry` and `POST /v1/fsms/{fsm}/failed/drop`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct FailedWorkChanged {
    /// The log index of the change.
    pub index: u64,
    /// The number of timers that were retried or dropped.
    pub timers: u64,
    /// The number of messages that were retried or dropped.
    pub messages: u64,
    /// The number of selected messages that were not retried because they may already have been applied.
    pub unknown: u64,
    /// The number of selected messages that were not retried because their link is missing or held, or has no space.
    pub blocked: u64,
}
