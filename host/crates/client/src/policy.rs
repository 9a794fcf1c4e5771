//! The retry policy for failed requests.

use crate::{Code, Outcome, Problem, nearest};

/// The reason why an attempt failed.
#[derive(Debug)]
pub(crate) enum Failure<'a> {
    /// No connection was made: nothing was sent.
    NotSent,
    /// The request was sent, but the connection failed or timed out.
    Lost,
    /// The node returned an error.
    Problem(&'a Problem),
}

/// The action after a failed attempt.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Next {
    /// Try the next endpoint at once.
    Elsewhere,
    /// Try the next endpoint after a delay.
    Backoff,
    /// Return the error to the caller.
    GiveUp,
}

/// Chooses the action after a failed attempt. `repeatable` requests are idempotent: reads, uploads by digest, and
/// commands with an idempotency key.
pub(crate) fn next(failure: &Failure<'_>, repeatable: bool) -> Next {
    match failure {
        Failure::NotSent => Next::Elsewhere,
        Failure::Lost if repeatable => Next::Elsewhere,
        Failure::Lost => Next::GiveUp,
        Failure::Problem(problem) => after_problem(problem, repeatable),
    }
}

fn after_problem(problem: &Problem, repeatable: bool) -> Next {
    let safe = match problem.outcome {
        Outcome::NotApplied => true,
        Outcome::Unknown => repeatable,
        Outcome::Applied => false,
    };
    if problem.retryable && safe {
        Next::Backoff
    } else {
        Next::GiveUp
    }
}

/// Returns whether `problem` also determines the outcome of an earlier attempt whose response was lost.
///
/// A result from the plugin does, because a retry returns the recorded result. An error such as "busy" does not. An
/// unknown code does only if the problem includes a log index.
pub(crate) fn settles(problem: &Problem) -> bool {
    let is_known = nearest::known::<Code>(problem.exact_code()).is_some();
    (is_known || problem.index.is_some())
        && !problem.retryable
        && !matches!(
            problem.code,
            Code::Suspended
                | Code::DiskFull
                | Code::Internal
                | Code::Unauthorized
                | Code::Forbidden
                | Code::Quota
                | Code::OutOfOrder
                | Code::SessionEnded
        )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after(code: Code, repeatable: bool) -> Next {
        next(&Failure::Problem(&Problem::new(code, "")), repeatable)
    }

    #[test]
    fn an_attempt_that_was_never_sent_may_always_go_elsewhere() {
        assert_eq!(next(&Failure::NotSent, false), Next::Elsewhere);
    }

    #[test]
    fn a_lost_attempt_is_repeated_only_if_that_changes_nothing() {
        assert_eq!(next(&Failure::Lost, true), Next::Elsewhere);
        assert_eq!(next(&Failure::Lost, false), Next::GiveUp);
    }

    #[test]
    fn an_explicit_not_applied_is_repeated_without_a_key() {
        assert_eq!(after(Code::Unavailable, false), Next::Backoff);
        assert_eq!(after(Code::Busy, false), Next::Backoff);
    }

    #[test]
    fn an_unknown_outcome_is_repeated_only_with_a_key() {
        assert_eq!(after(Code::Timeout, false), Next::GiveUp);
        assert_eq!(after(Code::Timeout, true), Next::Backoff);
    }

    #[test]
    fn what_the_fsm_said_is_final() {
        for code in [Code::Refused, Code::Trap, Code::KeyReused, Code::NotFound] {
            assert_eq!(after(code, true), Next::GiveUp);
        }
        assert!(settles(&Problem::new(Code::Refused, "")));
        assert!(!settles(&Problem::new(Code::Busy, "")));
        let revoked = Problem::new(Code::Unauthorized, "");
        assert!(
            !settles(&revoked),
            "the token was good when the lost one came"
        );
    }
}
