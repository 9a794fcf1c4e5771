//! The exhaustive search of replicated operations. The tests whose names begin with `every_` belong to a slice.

use std::collections::BTreeSet;
use std::ops::RangeBounds;

use coracle_sim::operations::Verdict::{Applied, NotApplied};
use coracle_sim::operations::{Coverage, Explorer, Request};

fn explore(explorer: &mut Explorer, requests: &[Request], timeouts: u8) -> Coverage {
    explorer
        .explore(requests, timeouts)
        .unwrap_or_else(|violation| panic!("{violation}"))
}

#[test]
fn a_single_request_succeeds_unless_it_times_out() {
    for is_imaged in [false, true] {
        let mut explorer = Explorer::new(is_imaged).unwrap();
        for request in Request::PAIRED.into_iter().chain([Request::RestoreThree]) {
            let expected = match request {
                Request::RestoreBadCut | Request::CancelOperation => NotApplied,
                _ => Applied,
            };
            assert_eq!(
                explore(&mut explorer, &[request], 0).verdicts,
                [vec![expected]].into(),
                "{request:?}"
            );
        }
    }
}

#[test]
fn an_operation_that_expires_changes_nothing() {
    let mut explorer = Explorer::new(true).unwrap();
    for request in [
        Request::RestoreThree,
        Request::RestoreMissing,
        Request::CancelRestore,
        Request::Unlink,
        Request::Remove,
    ] {
        assert_eq!(
            explore(&mut explorer, &[request], 1).verdicts,
            [vec![Applied], vec![NotApplied]].into(),
            "{request:?}"
        );
    }
}

#[test]
fn either_of_two_conflicting_requests_can_exclude_the_other() {
    let mut explorer = Explorer::new(true).unwrap();
    let expected = BTreeSet::from([vec![Applied, NotApplied], vec![NotApplied, Applied]]);
    for pair in [
        [Request::RestoreCut, Request::RestoreCut],
        [Request::RestoreCut, Request::ChangeSchema],
        [Request::RestoreAwaiting, Request::CancelRestore],
        [Request::Remove, Request::Pay],
    ] {
        let verdicts = explore(&mut explorer, &pair, 0).verdicts;
        assert!(verdicts.is_superset(&expected), "{pair:?}: {verdicts:?}");
    }
}

#[test]
fn every_pair_with_a_cut_is_serializable() {
    explore_pairs(..Request::RestoreHalted);
}

#[test]
fn every_pair_with_a_halted_fsm_is_serializable() {
    explore_pairs(Request::RestoreHalted..Request::RestoreAwaiting);
}

#[test]
fn every_other_pair_is_serializable() {
    explore_pairs(Request::RestoreAwaiting..);
}

/// Explores the pairs whose first request is in the range, and reports all violations together.
fn explore_pairs(firsts: impl RangeBounds<Request>) {
    let mut explorer = Explorer::new(true).unwrap();
    let mut violations = Vec::new();
    for pair in Request::pairs().filter(|[first, _]| firsts.contains(first)) {
        match explorer.explore(&pair, 1) {
            Ok(coverage) => assert!(!coverage.verdicts.is_empty(), "{pair:?} never ends"),
            Err(violation) => violations.push(violation.to_string()),
        }
    }
    assert!(violations.is_empty(), "{}", violations.join("\n"));
}
