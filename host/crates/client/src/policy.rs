//! The rule by which a failed request is repeated or given up.

use crate::{Code, Outcome, Problem, nearest};

/// How an attempt has ended without success.
#[derive(Debug)]
pub(crate) enum Failure<'a> {
    /// No connection was made: nothing was sent.
    NotSent,
    /// The request was sent; then the connection broke or time ran out.
    Lost,
    /// The node has answered with an error.
    Problem(&'a Problem),
}

/// The step after a failed attempt.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Next {
    /// Try the next endpoint at once.
    Elsewhere,
    /// Wait a little, then try the next endpoint.
    Backoff,
    /// Give up and tell the caller.
    GiveUp,
}

/// The step after a failed attempt. `repeatable` requests can be sent twice without harm: reads,
/// uploads by digest, commands with an idempotency key.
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

/// Whether an answer also tells what became of an earlier attempt whose answer was lost. The
/// guest's own outcome does, because it comes from the remembered outcomes; "busy" says nothing
/// about it, and an unknown code only if it names a place in the log.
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
