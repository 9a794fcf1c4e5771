//! Classifies a node's response to a request.

use std::{fmt, io};

use serde_json::Value;

use crate::http::Response;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Verdict {
    Success,
    Problem(Problem),
    /// A timeout, a broken connection, or an error that is not a problem document.
    Missing(String),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Outcome {
    Applied,
    NotApplied,
    Unknown,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Problem {
    pub(crate) status: u64,
    pub(crate) code: String,
    /// The last segment of the problem's `type`.
    pub(crate) exact_code: String,
    pub(crate) outcome: Outcome,
    pub(crate) is_retryable: bool,
    /// Whether `Retry-After` is present, which guarantees that nothing was applied.
    pub(crate) has_retry_after: bool,
    pub(crate) detail: String,
}

impl Verdict {
    pub(crate) fn of(answer: &io::Result<Response>) -> Self {
        let response = match answer {
            Ok(response) if response.status == 200 => return Self::Success,
            Ok(response) => response,
            Err(error) => return Self::of_failure(error),
        };
        match Self::of_document(&response.json()) {
            Self::Problem(problem) => Self::Problem(Problem {
                status: response.status.into(),
                has_retry_after: response.headers.contains_key("retry-after"),
                ..problem
            }),
            _ => Self::Missing(format!("{} {}", response.status, response.text())),
        }
    }

    pub(crate) fn of_failure(error: &io::Error) -> Self {
        Self::Missing(match error.kind() {
            io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut => "silence".to_owned(),
            _ => error.to_string(),
        })
    }

    /// Parses a problem document without an HTTP response, as found in a batch or a watch.
    pub(crate) fn of_document(document: &Value) -> Self {
        let text = |field: &str| document[field].as_str();
        let read = || {
            Some(Problem {
                status: document["status"].as_u64()?,
                code: text("code")?.to_owned(),
                exact_code: text("type")?.rsplit(':').next()?.to_owned(),
                outcome: match text("outcome")? {
                    "applied" => Outcome::Applied,
                    "not_applied" => Outcome::NotApplied,
                    "unknown" => Outcome::Unknown,
                    _ => return None,
                },
                is_retryable: document["retryable"].as_bool()?,
                has_retry_after: false,
                detail: text("detail")?.to_owned(),
            })
        };
        read().map_or_else(|| Self::Missing(document.to_string()), Self::Problem)
    }

    /// Whether the manual lets a client send the same request again, without a key.
    pub(crate) fn invites_another_try(&self) -> bool {
        matches!(self, Self::Problem(it) if it.is_retryable && it.outcome == Outcome::NotApplied)
    }
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Success => write!(f, "success"),
            Self::Missing(what) => write!(f, "no verdict: {what}"),
            Self::Problem(it) => write!(f, "{}, {:?}: {}", it.exact_code, it.outcome, it.detail),
        }
    }
}
