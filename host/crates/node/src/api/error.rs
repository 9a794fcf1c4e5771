//! The error type that the service returns to clients.

use std::fmt;

use coracle_client::{Code, Outcome, Problem};

/// Why a request has failed. Rendered as problem details (RFC 9457).
///
/// The bytes with which a guest refuses are in the problem's `reply` if they are UTF-8, else in
/// `reply_base64`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ApiError {
    problem: Box<Problem>,
    replayed: bool,
}

pub(super) fn bad_request(detail: String) -> ApiError {
    ApiError::new(Code::BadRequest, detail)
}

impl ApiError {
    /// An error with the status, outcome and retryability of its code.
    pub fn new(code: Code, detail: impl Into<String>) -> Self {
        Self {
            problem: Box::new(Problem::new(code, detail)),
            replayed: false,
        }
    }

    /// Creates the error for a command that the guest ran and refused.
    pub fn refused(reply: Vec<u8>) -> Self {
        Self {
            problem: Box::new(Problem::refused(reply)),
            replayed: false,
        }
    }

    /// Overrides the code's default outcome.
    #[must_use]
    pub fn with_outcome(mut self, outcome: Outcome) -> Self {
        self.problem.outcome = outcome;
        self
    }

    /// Overrides the code's default HTTP status.
    #[must_use]
    pub(crate) fn with_status(mut self, status: u16) -> Self {
        self.problem.status = status;
        self
    }

    /// Adds a more specific code than [`Code`] can express.
    #[must_use]
    pub fn with_exact_code(mut self, word: &str) -> Self {
        *self.problem = self.problem.with_exact_code(word);
        self
    }

    /// Adds a suggested remedy.
    #[must_use]
    pub fn with_hint(mut self, hint: impl Into<String>) -> Self {
        self.problem.hint = Some(hint.into());
        self
    }

    /// Sets the retry delay, in seconds.
    #[must_use]
    pub fn with_retry_after(mut self, seconds: u64) -> Self {
        self.problem.retry_after = Some(seconds);
        self
    }

    /// Sets the current leader.
    #[must_use]
    pub fn with_leader(mut self, leader: Option<u64>) -> Self {
        self.problem.leader = leader;
        self
    }

    /// Sets the log index of the outcome.
    #[must_use]
    pub fn with_index(mut self, index: u64) -> Self {
        self.problem.index = Some(index);
        self
    }

    /// Sets the detail lines, such as a list of forbidden imports.
    #[must_use]
    pub fn with_details(mut self, details: Vec<String>) -> Self {
        self.problem.details = details;
        self
    }

    /// Removes the guest's log output and limits, which require the role `deploy`.
    #[must_use]
    pub fn for_clients(mut self) -> Self {
        if matches!(
            self.problem.code,
            Code::Trap | Code::Fuel | Code::Memory | Code::Stack | Code::BadResult
        ) {
            self.problem.details.clear();
            self.problem.hint = None;
        }
        self
    }

    /// Attaches the guest's reply.
    #[must_use]
    pub fn with_reply(mut self, reply: Vec<u8>) -> Self {
        *self.problem = self.problem.with_reply(reply);
        self
    }

    /// Sets whether this is the outcome of an earlier command with the same key.
    #[must_use]
    pub fn with_replayed(mut self, replayed: bool) -> Self {
        self.replayed = replayed;
        self
    }

    /// The problem, to be sent in a frame.
    pub fn into_problem(self) -> Box<Problem> {
        self.problem
    }

    /// The problem as it is sent.
    pub fn problem(&self) -> &Problem {
        &self.problem
    }

    /// Whether this is the outcome of an earlier command with the same key.
    pub fn replayed(&self) -> bool {
        self.replayed
    }
}

impl fmt::Display for ApiError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.problem.title, self.problem.detail)
    }
}

impl std::error::Error for ApiError {}
