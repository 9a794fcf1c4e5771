//! Why a node must not lead.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A reason for which a node hands its leaderships over, and leads only where no other can.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct UnfitReason {
    /// One word, such as `disk`. The check of `/readyz` that fails has the same name.
    pub reason: String,
    /// What is wrong and what to do, for people.
    pub detail: String,
}

impl UnfitReason {
    /// This reason, in these words.
    pub fn new(reason: impl Into<String>, detail: impl Into<String>) -> Self {
        Self {
            reason: reason.into(),
            detail: detail.into(),
        }
    }
}
