//! Tests the checker with pairs of correct and incorrect responses.

use serde_json::json;

use super::{CALLER, Cell, Fault, Freshness, query, watch};
use crate::http::Response;
use crate::verdict::{Problem, Verdict};

fn problem(code: &str, status: u16, outcome: &str, retryable: bool) -> Verdict {
    Verdict::of_document(&json!({
        "type": format!("urn:coracle:problem:{code}"), "code": code, "status": status,
        "outcome": outcome, "retryable": retryable, "detail": "planted",
    }))
}

fn unavailable() -> Verdict {
    problem("unavailable", 503, "not_applied", true)
}

fn timeout() -> Verdict {
    problem("timeout", 504, "unknown", true)
}

/// Returns a cell for a command that took effect `times[0]` times right after the response, and `times[1]` times in the
/// end.
fn command(verdict: Verdict, times: [usize; 2]) -> Cell {
    Cell {
        has_effect: true,
        traces: times
            .map(|count| vec![Some(CALLER.to_owned()); count])
            .into(),
        ..Cell::new(verdict)
    }
}

#[test]
fn a_success_has_happened_once_by_the_time_it_is_told() {
    let faults = |times| command(Verdict::Success, times).faults();
    assert_eq!(faults([1, 1]), []);
    assert_eq!(faults([0, 0]), [Fault::SaidAppliedButWasNot]);
    assert_eq!(faults([0, 1]), [Fault::SaidAppliedButWasNot]);
    assert_eq!(faults([1, 2]), [Fault::AppliedTimes(2)]);
}

#[test]
fn what_is_not_applied_never_happens() {
    let faults = |times| command(unavailable(), times).faults();
    assert_eq!(faults([0, 0]), []);
    assert_eq!(faults([1, 1]), [Fault::SaidNotAppliedButWas]);
    assert_eq!(faults([0, 1]), [Fault::SaidNotAppliedButWas]);
}

#[test]
fn what_is_unknown_happens_at_most_once_and_stays() {
    let faults = |times| command(timeout(), times).faults();
    for times in [[0, 0], [0, 1], [1, 1]] {
        assert_eq!(faults(times), []);
    }
    assert_eq!(faults([0, 2]), [Fault::AppliedTimes(2)]);
    assert_eq!(faults([1, 0]), [Fault::AppliedAndThenLost]);
}

#[test]
fn an_error_that_says_applied_has_happened_and_is_not_retryable() {
    let faults =
        |retryable, times| command(problem("timeout", 504, "applied", retryable), times).faults();
    assert_eq!(faults(false, [1, 1]), []);
    assert_eq!(faults(false, [0, 0]), [Fault::SaidAppliedButWasNot]);
    assert_eq!(faults(true, [1, 1]), [Fault::Undocumented]);
}

#[test]
fn the_caller_reaches_the_plugin_whatever_the_verdict() {
    for caller in [None, Some("admin".to_owned())] {
        for verdict in [Verdict::Success, timeout()] {
            let mut cell = command(verdict, [1, 1]);
            cell.traces = vec![vec![caller.clone()]; 2];
            assert_eq!(cell.faults(), [Fault::WrongCaller(caller.clone())]);
        }
    }
}

#[test]
fn what_the_leader_refuses_is_refused_and_leaves_nothing() {
    let faults = |verdict, times| {
        let mut cell = command(verdict, times);
        (cell.refusal, cell.has_effect, cell.must_serve) = (Some("refused"), false, true);
        cell.faults()
    };
    let refused = || problem("refused", 422, "applied", false);
    assert_eq!(faults(refused(), [0, 0]), []);
    assert_eq!(faults(refused(), [0, 1]), [Fault::LeftATrace]);
    let instead = Fault::SuccessInsteadOf("refused");
    assert_eq!(faults(Verdict::Success, [0, 0]), [instead]);
}

#[test]
fn an_error_that_no_retry_mends_is_the_leaders_or_true_of_the_node() {
    for (code, status) in [
        ("not-found", 404),
        ("unauthorized", 401),
        ("disk-full", 507),
    ] {
        let mut cell = Cell::new(problem(code, status, "not_applied", false));
        assert_eq!(cell.faults(), [Fault::UntrueError]);
        cell.true_here.push(code);
        assert_eq!(cell.faults(), []);
    }
}

#[test]
fn an_error_is_as_in_the_table() {
    for wrong in [
        problem("unavailable", 503, "not_applied", false),
        problem("unavailable", 500, "not_applied", true),
        problem("not-found", 404, "not_applied", true),
        problem("sorry", 503, "not_applied", true),
    ] {
        assert!(Cell::new(wrong).faults().contains(&Fault::Undocumented));
    }
}

#[test]
fn retry_after_promises_that_nothing_was_applied() {
    let faults = |verdict| {
        let Verdict::Problem(problem) = verdict else {
            panic!("{verdict}")
        };
        let problem = Problem {
            has_retry_after: true,
            ..problem
        };
        Cell::new(Verdict::Problem(problem)).faults()
    };
    assert_eq!(faults(unavailable()), []);
    assert_eq!(faults(timeout()), [Fault::RetryAfterThoughItMayHaveRun]);
}

#[test]
fn a_node_that_has_to_serve_does_not_pass_by_refusing_everything() {
    for verdict in [unavailable(), timeout()] {
        let mut cell = Cell::new(verdict);
        cell.must_serve = true;
        assert_eq!(cell.faults(), [Fault::NotServed]);
    }
}

#[test]
fn silence_and_an_error_without_a_document_are_no_verdicts() {
    let bare = Response {
        status: 503,
        ..Response::default()
    };
    for answer in [Ok(bare), Err(std::io::ErrorKind::WouldBlock.into())] {
        assert_eq!(Cell::new(Verdict::of(&answer)).faults(), [Fault::NoVerdict]);
    }
}

#[test]
fn a_success_with_other_content_is_found() {
    let mut cell = Cell::new(Verdict::Success);
    cell.difference = Some("old".into());
    assert_eq!(cell.faults(), [Fault::Differs("old".into())]);
}

#[test]
fn a_query_shows_the_state_of_its_index_as_fresh_as_was_asked() {
    let is_right = |entries, at, asked| query(entries, at, &[3, 7], asked).is_ok();
    assert!(is_right(2, 7, Freshness::Latest));
    assert!(is_right(1, 6, Freshness::Stale));
    assert!(!is_right(1, 6, Freshness::Latest));
    assert!(!is_right(1, 7, Freshness::Stale));
    assert!(!is_right(2, 6, Freshness::Stale));
}

#[test]
fn a_watch_has_no_gap_and_no_repeat() {
    assert!(watch(&[], 4).is_ok() && watch(&[5, 6], 4).is_ok());
    for wrong in [&[6][..], &[4, 5], &[5, 5], &[5, 7], &[6, 5]] {
        assert!(watch(wrong, 4).is_err(), "{wrong:?}");
    }
}
