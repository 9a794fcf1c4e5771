//! The stored rows and pending timers of an fsm, as the HTTP interface shows them.

use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;
use serde_json::value::RawValue;

use crate::FsmTable;

/// Response to `GET /v1/fsms/{fsm}/tables`.
#[derive(Debug, Clone, Default, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct TableList {
    /// The tables and indexes, sorted by name.
    pub tables: Vec<FsmTable>,
}

/// A row as it is stored. Exactly one of `value`, `text` and `base64` is present.
#[derive(Debug, Clone, Default, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct StoredRow {
    /// The parts of the key, as a JSON array.
    #[schemars(with = "Vec<Value>")]
    pub key: Box<RawValue>,
    /// The value, if an SDK has written it.
    #[serde(
        default,
        deserialize_with = "present",
        skip_serializing_if = "Option::is_none"
    )]
    #[schemars(with = "Option<Value>")]
    pub value: Option<Box<RawValue>>,
    /// The metadata of a value with type tags. Contains the shared objects that `~#ref` tags refer to.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<Value>")]
    pub mark: Option<Box<RawValue>>,
    /// The value as text, if it was not written by an SDK and is valid UTF-8.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub text: Option<String>,
    /// The value in base64, if it was not written by an SDK and is not valid UTF-8.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub base64: Option<String>,
    /// The number that the plugin has stored with the row. SDKs use a new number for each row type.
    pub layout: u32,
}

/// Deserializes JSON `null` as `Some`, because `null` is a valid row value.
fn present<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Box<RawValue>>, D::Error> {
    Deserialize::deserialize(from).map(Some)
}

/// Selects a page of rows.
#[derive(Debug, Clone, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ScanOptions {
    /// Start after this key, such as `next` of the previous page.
    pub after: Option<String>,
    /// The maximum number of rows, from 1 to 10000. The default is 50.
    pub limit: Option<u16>,
    /// Open a view, from which later pages can be read at the same log index.
    #[serde(default)]
    pub consistent: bool,
    /// Read from the `view` of an earlier page.
    pub view: Option<String>,
}

/// Response to `GET /v1/fsms/{fsm}/tables/{table}/rows`.
#[derive(Debug, Clone, Default, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct RowPage {
    /// The log index at which the rows were read.
    pub index: u64,
    /// The number of rows in the whole table.
    pub total: u64,
    /// The rows in key order. A page of large rows has fewer than `limit`.
    pub rows: Vec<StoredRow>,
    /// The value of `after` for the next page; absent on the last page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
    /// The value of `view` for the next page of a consistent scan.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub view: Option<String>,
}

/// A pending timer.
#[derive(Debug, Clone, Default, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct PendingTimer {
    /// The due time, in milliseconds since the Unix epoch.
    pub due_ms: u64,
    /// The method that the timer calls.
    pub method: String,
    /// The text of the arguments, which SDKs write as JSON.
    pub arguments: String,
    /// Whether the timer has not succeeded, and waits for an upgrade, new limits, space in a link's queue or a retry.
    pub dormant: bool,
    /// Whether the timer's method has refused or waited. Such a dormant timer fires again only on request.
    #[serde(default)]
    pub refused: bool,
}

/// Response to `GET /v1/fsms/{fsm}/timers/pending`.
#[derive(Debug, Clone, Default, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct TimerPage {
    /// The timers in firing order.
    pub timers: Vec<PendingTimer>,
    /// The value of `after` for the next page; absent on the last page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
}
