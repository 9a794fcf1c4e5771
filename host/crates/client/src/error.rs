//! Errors of the client.

use std::fmt;

use crate::{Code, Endpoint, Outcome, Problem};

/// Why one attempt at one endpoint gave no answer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AttemptError {
    /// The endpoint that was asked.
    pub endpoint: Endpoint,
    /// What happened.
    pub reason: String,
}

impl fmt::Display for AttemptError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.endpoint, self.reason)
    }
}

/// Why a request has failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ClientError {
    /// The request itself is impossible; nothing was sent.
    #[error("{0}")]
    Request(String),
    /// No endpoint took a connection; nothing was sent.
    #[error("no endpoint can be reached: {}", list(.0))]
    Unreachable(Vec<AttemptError>),
    /// A node has answered with an error.
    #[error("{}", describe(.0))]
    Problem(Box<Problem>),
    /// The request was sent and not answered. It was only reading, so nothing has changed.
    #[error("no answer: {}", list(.0))]
    NoAnswer(Vec<AttemptError>),
    /// The request was sent, and no answer says whether it was carried out.
    #[error("outcome unknown: {}", list(.0))]
    Unknown(Vec<AttemptError>),
    /// The answer does not follow the interface, or a result is not of the type that was asked for.
    #[error("the answer cannot be read: {0}")]
    Protocol(AttemptError),
    /// The command had its turn earlier in its session and is not run again; its answer is no longer kept.
    #[error("the command had its turn before, and its answer is no longer kept")]
    Forgotten,
}

impl ClientError {
    /// Whether what was asked for has happened.
    pub fn outcome(&self) -> Outcome {
        match self {
            Self::Request(_) | Self::Unreachable(_) | Self::NoAnswer(_) => Outcome::NotApplied,
            Self::Problem(problem) => problem.outcome,
            Self::Unknown(_) | Self::Protocol(_) | Self::Forgotten => Outcome::Unknown,
        }
    }

    /// The node's code, if a node has answered.
    pub fn code(&self) -> Option<Code> {
        match self {
            Self::Problem(problem) => Some(problem.code),
            _ => None,
        }
    }

    /// The node's own word for what is wrong, if it has answered: a [`Code`], or one of [`exact_code`](crate::exact_code).
    pub fn exact_code(&self) -> Option<&str> {
        self.problem().map(Problem::exact_code)
    }

    /// The node's problem, if a node has answered.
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
            "the plugin cannot take over the rows".clone_into(&mut text);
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
