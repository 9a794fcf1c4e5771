//! The error type of a chaos run.

/// The reason why a run did not pass.
#[derive(Debug, Clone, thiserror::Error)]
pub enum Failure {
    /// This machine lacks a prerequisite, so the scenario did not run.
    #[error("skipped: {0}")]
    Skipped(String),
    /// An operation of the harness failed.
    #[error("cannot {what}: {why}")]
    Harness {
        /// The operation.
        what: String,
        /// The cause of the failure.
        why: String,
    },
    /// The run timed out waiting for the cluster.
    #[error("waited {seconds} s for {what}: {last}")]
    TooLong {
        /// The awaited condition.
        what: String,
        /// The timeout.
        seconds: u64,
        /// The reason why the last poll failed.
        last: String,
    },
    /// The cluster violated a guarantee.
    #[error("{0}")]
    Violation(String),
    /// The run's files are incomplete, so they cannot be checked.
    #[error("the folder of the run is not whole: {0}")]
    Incomplete(String),
    /// Somebody pressed ctrl-c.
    #[error("interrupted")]
    Interrupted,
}

impl Failure {
    /// A failure of the harness.
    pub fn harness(what: impl Into<String>, why: impl std::fmt::Display) -> Self {
        Self::Harness {
            what: what.into(),
            why: why.to_string(),
        }
    }
}
