//! Errors of the client.

use std::fmt;

use crate::{Code, Endpoint, Outcome, Problem};

/// The failure of one attempt to send a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AttemptError {
    /// The endpoint that was tried.
    pub endpoint: Endpoint,
    /// A description of the failure.
    pub reason: String,
}

impl fmt::Display for AttemptError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.endpoint, self.reason)
    }
}

/// The error from a failed request.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ClientError {
    /// The request or the client's configuration is invalid. Nothing was sent.
    #[error("{0}")]
    Request(String),
    /// No endpoint accepted a connection. Nothing was sent.
    #[error("no endpoint can be reached: {}", list(.0))]
    Unreachable(Vec<AttemptError>),
    /// A node returned an error.
    #[error("{}", describe(.0))]
    Problem(Box<Problem>),
    /// A read-only request was sent, but no response arrived. Nothing has changed.
    #[error("no response: {}", list(.0))]
    NoAnswer(Vec<AttemptError>),
    /// The request was sent, and may or may not have been applied.
    #[error("outcome unknown: {}", list(.0))]
    Unknown(Vec<AttemptError>),
    /// The response is malformed, or a result does not match the requested type.
    #[error("cannot read the response: {0}")]
    Protocol(AttemptError),
    /// The command was already processed in this session and is not run again, but its result is no longer stored.
    #[error("the command was already processed, but its result is no longer stored")]
    Forgotten,
}

impl ClientError {
    /// Returns whether the request was applied.
    pub fn outcome(&self) -> Outcome {
        match self {
            Self::Request(_) | Self::Unreachable(_) | Self::NoAnswer(_) => Outcome::NotApplied,
            Self::Problem(problem) => problem.outcome,
            Self::Unknown(_) | Self::Protocol(_) | Self::Forgotten => Outcome::Unknown,
        }
    }

    /// Returns the error code, if a node returned the error.
    pub fn code(&self) -> Option<Code> {
        match self {
            Self::Problem(problem) => Some(problem.code),
            _ => None,
        }
    }

    /// Returns the most specific code that the node sent, if any: the name of a [`Code`], or a constant in
    /// [`exact_code`](crate::exact_code).
    pub fn exact_code(&self) -> Option<&str> {
        self.problem().map(Problem::exact_code)
    }

    /// Returns the problem details, if a node returned the error.
    pub fn problem(&self) -> Option<&Problem> {
        match self {
            Self::Problem(problem) => Some(problem),
            _ => None,
        }
    }
}

fn list(attempts: &[AttemptError]) -> String {
    let lines: Vec<_> = attempts.iter().map(ToString::to_string).collect();
    lines.join("; ")
}

fn describe(problem: &Problem) -> String {
    let mut text = problem.title.clone();
    // An aborted upgrade shares its code with a failed restore, whose title would mislead.
    let is_aborted_upgrade = problem.code == Code::RestoreFailed
        && problem.detail.starts_with("the upgrade was aborted");
    if is_aborted_upgrade || problem.exact_code() == crate::exact_code::NOT_YET {
        text.clone_from(&problem.detail);
    } else if let Some(reply) = &problem.reply {
        if problem.code == Code::RestoreFailed && reply.contains("] cannot be converted: ") {
            "the plugin cannot convert the existing rows".clone_into(&mut text);
        }
        text = format!("{text}: {reply}");
    } else if problem.detail.starts_with(&format!("{text}: ")) {
        text.clone_from(&problem.detail);
    } else if !problem.detail.is_empty() {
        text = format!("{text}: {}", problem.detail);
    }
    for line in &problem.details {
        text = format!("{text}\n  {line}");
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_detail_that_begins_with_the_title_is_not_shown_twice() {
        let shown = |detail| ClientError::Problem(Box::new(Problem::new(Code::Conflict, detail)));
        let once = "conflict: there is an fsm kv already";
        assert_eq!(shown(once).to_string(), once);
        assert_eq!(shown("there is an fsm kv already").to_string(), once);
    }
}
