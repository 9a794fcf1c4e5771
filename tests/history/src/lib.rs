//! A linearizability checker for the client histories of a key-value state machine.
//!
//! A harness (the simulator, or a test with real processes) gives each client a [`Recorder`], merges the records into a
//! [`History`], adds the committed log if available, and calls [`check`]. `coracle-check FILE` checks a
//! [saved](History::write) history.
//!
//! Two checks must both pass. They share the [model](Action::apply) but use different algorithms:
//!
//! - The [witness check](check_witness) verifies that the log order explains every result and respects real-time order.
//!   It covers all keys of a group at once, at the cost of a sort.
//! - The [search](check_search) looks for any order that explains the results of each key, without using indexes.
//!   Exceeding its limits counts as a violation.
//!
//! For the checks to be effective, every `put`, `append` and `cas` must write a unique value.

mod action;
mod history;
mod once;
mod operation;
mod place;
mod reached;
mod real_time;
mod recorder;
mod search;
mod values;
mod violation;
mod witness;

pub use action::{Action, ReadKind, Results};
pub use history::{FormatError, History, Logged};
pub use operation::{Fate, Operation, Outcome, Reply, Session};
pub use recorder::Recorder;
pub use violation::{Report, Rule, Violation};

use place::Places;

/// Runs both the witness check and the search.
pub fn check(history: &History) -> Result<Report, Violation> {
    let places = Places::of(history)?;
    let mut report = report(history, &places);
    real_time::check(history, &places)?;
    witness::check(history, &places)?;
    search::check(history, &places, &mut report)?;
    Ok(report)
}

/// Checks that the log order explains every response and respects real-time order.
pub fn check_witness(history: &History) -> Result<(), Violation> {
    let places = Places::of(history)?;
    real_time::check(history, &places)?;
    witness::check(history, &places)
}

/// Checks that each key has an order that explains every response. Stale reads are excluded.
pub fn check_search(history: &History) -> Result<Report, Violation> {
    let places = Places::of(history)?;
    let mut report = report(history, &places);
    search::check(history, &places, &mut report)?;
    Ok(report)
}

fn report(history: &History, places: &Places<'_>) -> Report {
    let mut report = Report::default();
    for (operation, place) in history.operations.iter().zip(places.all()) {
        report.operations += 1;
        report.retries += (operation.replies.len() as u64).saturating_sub(1);
        match operation.fate() {
            Fate::Answered(_) => report.answered += 1,
            Fate::Unknown if !operation.action.is_query() => {
                report.unknown += 1;
                report.resolved += u64::from(place.is_some());
            }
            Fate::Unknown | Fate::NotApplied => {}
        }
        let answered = operation.returned().is_some();
        report.reads += u64::from(answered && operation.action.is_query());
    }
    report
}
