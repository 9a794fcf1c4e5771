//! The reasons for which the specification rejects an event.

use std::fmt;

/// The reason why an event was rejected.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Refusal {
    /// No later event of another replica can make the event valid.
    Contradiction(String),
    /// The event depends on another event that has not been seen yet.
    Missing(String),
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Contradiction(why) => write!(f, "{why}"),
            Self::Missing(what) => write!(f, "nobody did what it follows from: {what}"),
        }
    }
}

/// The result of validating an event.
pub type Verdict = Result<(), Refusal>;

pub(crate) fn contradiction<T>(why: impl Into<String>) -> Result<T, Refusal> {
    Err(Refusal::Contradiction(why.into()))
}

pub(crate) fn missing<T>(what: impl Into<String>) -> Result<T, Refusal> {
    Err(Refusal::Missing(what.into()))
}
