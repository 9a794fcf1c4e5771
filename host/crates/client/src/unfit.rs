//! The reasons why a node is unfit to be a leader.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A condition that makes a node transfer its leaderships, and lead only groups that no other node can lead.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct UnfitReason {
    /// A short identifier such as `disk`, which is also the name of the failing `/readyz` check.
    pub reason: String,
    /// A human-readable description of the problem and its remedy.
    pub detail: String,
}

impl UnfitReason {
    /// Creates a reason from its identifier and description.
    pub fn new(reason: impl Into<String>, detail: impl Into<String>) -> Self {
        Self {
            reason: reason.into(),
            detail: detail.into(),
        }
    }
}
