//! The results of checking a history.

use std::fmt;

use serde::Serialize;

/// A guarantee that a history can violate.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Rule {
    /// The history is malformed, which is a bug in the harness.
    Malformed,
    /// An operation took effect twice, or its answers differ.
    ExactlyOnce,
    /// An operation was answered, but is not in the log, or at another index.
    Lost,
    /// An operation was reported as not applied, but is in the log.
    NotApplied,
    /// The log contains a command that no client issued.
    Unasked,
    /// A command precedes, in the log, an operation that completed before the command began.
    RealTime,
    /// A read saw an operation that began after the read completed.
    Future,
    /// A linearizable or lease read missed an operation that completed before the read began.
    StaleRead,
    /// A stale read was older than its bound.
    TooStale,
    /// A read was served below the minimum index that its client requested.
    WentBack,
    /// The order of the log does not explain an answer.
    Value,
    /// No order of the operations of a key explains the answers.
    NoOrder,
    /// The search exceeded its limit on steps or on concurrent operations.
    Undecided,
}

/// The reason why a history is not linearizable, or could not be decided.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Violation {
    /// The violated guarantee.
    pub rule: Rule,
    /// A description that includes the offending values.
    pub detail: String,
    /// The ids of the operations involved.
    pub operations: Vec<u64>,
}

impl Violation {
    pub(crate) fn new(rule: Rule, operations: &[u64], detail: impl Into<String>) -> Self {
        Self {
            rule,
            detail: detail.into(),
            operations: operations.to_vec(),
        }
    }
}

impl Rule {
    /// Returns the rule's name, as used in JSON.
    pub fn name(self) -> &'static str {
        match self {
            Self::Malformed => "malformed",
            Self::ExactlyOnce => "exactly_once",
            Self::Lost => "lost",
            Self::NotApplied => "not_applied",
            Self::Unasked => "unasked",
            Self::RealTime => "real_time",
            Self::Future => "future",
            Self::StaleRead => "stale_read",
            Self::TooStale => "too_stale",
            Self::WentBack => "went_back",
            Self::Value => "value",
            Self::NoOrder => "no_order",
            Self::Undecided => "undecided",
        }
    }
}

impl fmt::Display for Rule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.rule, self.detail)
    }
}

impl std::error::Error for Violation {}

/// Statistics on a history that passed the checks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize)]
pub struct Report {
    /// The total number of operations.
    pub operations: u64,
    /// The number of operations that got a response.
    pub answered: u64,
    /// The number of commands whose outcome is unknown to their client.
    pub unknown: u64,
    /// The number of commands with unknown outcomes that are in the log.
    pub resolved: u64,
    /// Queries that were answered.
    pub reads: u64,
    /// The number of repeated responses.
    pub retries: u64,
    /// Pairs of group and key.
    pub keys: u64,
    /// Steps of the search, over all keys.
    pub steps: u64,
    /// The highest number of concurrent operations on one key.
    pub open: u64,
}
