//! The results of checking that a state can be saved and restored unchanged, and the extended status report.

use std::ops::Deref;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{Status, ZoneStatus};

/// The result of restoring a state into a new plugin instance, saving it again, and comparing the two copies. If the
/// check rejects the state, the request returns an error instead.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct Verification {
    /// Whether the state was restored unchanged.
    pub verified: bool,
    /// A human-readable explanation if `verified` is false.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}

/// The response to an export or upgrade, with the result of the preceding verification.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "{T}")]
#[non_exhaustive]
pub struct Checked<T> {
    /// The result of the operation.
    #[serde(flatten)]
    pub done: T,
    /// The verification result. Absent for a snapshot that is not an export, or if the node's release does not verify
    /// states.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub verification: Option<Verification>,
}

/// Response to `GET /v1/status`: how one node sees the cluster. Works without a leader.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "Status")]
#[non_exhaustive]
pub struct StatusReport {
    /// The basic status, with leaders and log positions.
    #[serde(flatten)]
    pub status: Status,
    /// The fsms that this node has found to fail export, sorted by name.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unexportable: Vec<Unexportable>,
    /// The reasons why this node is unfit to lead. Empty if the node may lead.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unfit: Vec<crate::UnfitReason>,
    /// The problem with the node's clock or its groups' time, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub clock: Option<crate::ClockInfo>,
    /// The zone status. Absent if the node knows of no zones and requires none for commits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub zones: Option<ZoneStatus>,
    /// The fsms on this node that have timers, or whose timers have failed, sorted by name.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub timers: Vec<crate::FsmTimers>,
    /// The replica moves in progress, sorted by fsm.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub moves: Vec<crate::ReplicaMove>,
    /// The fsms on this node that have links, sorted by name.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub links: Vec<crate::FsmLinks>,
    /// The restores and removals in progress.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub operations: Vec<crate::OperationInfo>,
}

/// An fsm whose state cannot be saved, or cannot be restored unchanged.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct Unexportable {
    /// The name of the fsm.
    pub fsm: String,
    /// The log index at which the problem was last detected.
    pub index: u64,
    /// A human-readable description of the problem.
    pub reason: String,
}

impl Verification {
    /// Returns the result for a state that was restored unchanged.
    pub fn verified() -> Self {
        Self {
            verified: true,
            reason: None,
        }
    }

    /// Returns the result for a state that was not verified. `reason` explains why.
    pub fn not_verified(reason: impl Into<String>) -> Self {
        Self {
            verified: false,
            reason: Some(reason.into()),
        }
    }
}

impl<T> Checked<T> {
    /// Combines an operation's result with its verification.
    pub fn new(done: T, verification: Option<Verification>) -> Self {
        Self { done, verification }
    }
}

impl StatusReport {
    /// Creates a report whose other diagnostics are empty.
    pub fn new(status: Status, unexportable: Vec<Unexportable>) -> Self {
        Self {
            status,
            unexportable,
            unfit: Vec::new(),
            clock: None,
            zones: None,
            timers: Vec::new(),
            moves: Vec::new(),
            links: Vec::new(),
            operations: Vec::new(),
        }
    }
}

impl Deref for StatusReport {
    type Target = Status;

    fn deref(&self) -> &Status {
        &self.status
    }
}

impl Unexportable {
    /// Creates a report of a problem detected at the log index `index`.
    pub fn new(fsm: String, index: u64, reason: String) -> Self {
        Self { fsm, index, reason }
    }
}
