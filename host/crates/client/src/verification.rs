//! Whether a state comes back as it was saved.

use std::ops::Deref;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{Status, ZoneStatus};

/// What a node has found when it restored a state in a fresh instance, had that write it again, and compared the two.
/// A state that is refused for it gives an error instead.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct Verification {
    /// Whether the state came back.
    pub verified: bool,
    /// Why it is not verified, for people.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}

/// The reply to an export or an upgrade, with what was found before it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "{T}")]
#[non_exhaustive]
pub struct Checked<T> {
    /// What was done.
    #[serde(flatten)]
    pub done: T,
    /// Missing for a snapshot that is no export, and from a node of a release that checks nothing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub verification: Option<Verification>,
}

/// Reply of `GET /v1/status`: how one node sees the cluster. Needs no leader.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "Status")]
#[non_exhaustive]
pub struct StatusReport {
    /// Leaders and progress.
    #[serde(flatten)]
    pub status: Status,
    /// The fsms of which this node has found that an export would be refused, sorted by name.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unexportable: Vec<Unexportable>,
    /// Why this node must not lead; empty if it may.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unfit: Vec<crate::UnfitReason>,
    /// What is amiss with its clock or the time of its groups, if anything is.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub clock: Option<crate::ClockInfo>,
    /// Missing if the node knows of no zone and waits for none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub zones: Option<ZoneStatus>,
    /// The fsms on this node that have timers, or whose timers have failed, sorted by name.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub timers: Vec<crate::FsmTimers>,
    /// The replicas that move, sorted by fsm.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub moves: Vec<crate::ReplicaMove>,
    /// The fsms on this node that have links, sorted by name.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub links: Vec<crate::FsmLinks>,
    /// The restores and removals in progress.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub operations: Vec<crate::OperationInfo>,
}

/// An fsm whose state cannot be written, or does not come back.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct Unexportable {
    /// Its name.
    pub fsm: String,
    /// The log index at which that was last found.
    pub index: u64,
    /// What is wrong, for people.
    pub reason: String,
}

impl Verification {
    /// The state came back.
    pub fn verified() -> Self {
        Self {
            verified: true,
            reason: None,
        }
    }

    /// Nobody knows whether it does.
    pub fn not_verified(reason: impl Into<String>) -> Self {
        Self {
            verified: false,
            reason: Some(reason.into()),
        }
    }
}

impl<T> Checked<T> {
    /// What was done, and what was found.
    pub fn new(done: T, verification: Option<Verification>) -> Self {
        Self { done, verification }
    }
}

impl StatusReport {
    /// A status, and what the node's checks have found.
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
    /// What was found of this fsm at this index.
    pub fn new(fsm: String, index: u64, reason: String) -> Self {
        Self { fsm, index, reason }
    }
}
