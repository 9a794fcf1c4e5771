//! Checks a node's response against the actual state, using only rules from the manual.

mod planted;

use crate::manual::documented;
use crate::verdict::{Outcome, Problem, Verdict};

/// The name of the token used for requests to the target node.
pub(crate) const CALLER: &str = "ann";

/// The recorded caller for each time that a request took effect.
pub(crate) type Traces = Vec<Option<String>>;

/// The result of one request through one node.
#[derive(Debug, Clone)]
pub(crate) struct Cell {
    pub(crate) verdict: Verdict,
    /// The exact error code that a healthy leader returns, if the request should fail.
    pub(crate) refusal: Option<&'static str>,
    /// Whether the node must respond as the leader would, so that no other error is acceptable.
    pub(crate) must_serve: bool,
    /// Exact codes that are not retryable, but are correct in this node's condition.
    pub(crate) true_here: Vec<&'static str>,
    /// How the content of a success differs from the state.
    pub(crate) difference: Option<String>,
    /// Whether the request changes state when the leader handles it.
    pub(crate) has_effect: bool,
    /// The effects visible on the leader right after the response, and after the condition ended.
    pub(crate) traces: Vec<Traces>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Fault {
    NoVerdict,
    /// The code, its status or `retryable` is not as in the table of errors.
    Undocumented,
    RetryAfterThoughItMayHaveRun,
    /// A non-retryable error that the leader would not return.
    UntrueError,
    NotServed,
    SuccessInsteadOf(&'static str),
    Differs(String),
    SaidAppliedButWasNot,
    SaidNotAppliedButWas,
    /// A refusal, a dry run or a duplicate request changed the state.
    LeftATrace,
    AppliedTimes(usize),
    AppliedAndThenLost,
    WrongCaller(Option<String>),
}

impl Cell {
    pub(crate) fn new(verdict: Verdict) -> Self {
        Self {
            verdict,
            refusal: None,
            must_serve: false,
            true_here: Vec::new(),
            difference: None,
            has_effect: false,
            traces: Vec::new(),
        }
    }

    pub(crate) fn faults(&self) -> Vec<Fault> {
        let mut faults = match &self.verdict {
            Verdict::Missing(_) => vec![Fault::NoVerdict],
            Verdict::Problem(problem) => self.faults_of(problem),
            Verdict::Success => {
                let instead = self.refusal.map(Fault::SuccessInsteadOf);
                let differs = self.difference.clone().map(Fault::Differs);
                instead.into_iter().chain(differs).collect()
            }
        };
        faults.extend(self.traces.iter().find_map(|trace| self.fault_in(trace)));
        if !self.traces.is_sorted_by_key(Vec::len) {
            faults.push(Fault::AppliedAndThenLost);
        }
        faults
    }

    fn faults_of(&self, problem: &Problem) -> Vec<Fault> {
        let mut faults = Vec::new();
        // An applied request must not be retried, whatever its error code.
        let has_run = problem.outcome == Outcome::Applied;
        let is_documented = documented(&problem.code).is_some_and(|entry| {
            u64::from(entry.status) == problem.status
                && problem.is_retryable == (entry.is_retryable && !has_run)
        });
        if !is_documented {
            faults.push(Fault::Undocumented);
        }
        if problem.has_retry_after && problem.outcome != Outcome::NotApplied {
            faults.push(Fault::RetryAfterThoughItMayHaveRun);
        }
        let code = problem.exact_code.as_str();
        if self.refusal == Some(code) {
            return faults;
        }
        let is_passing = documented(&problem.code).is_some_and(|entry| entry.is_retryable);
        if !is_passing && !self.true_here.contains(&code) {
            faults.push(Fault::UntrueError);
        } else if self.must_serve && problem.code != "outcome-unknown" {
            // An election can lose a response in any cluster, so that error is tolerated.
            faults.push(Fault::NotServed);
        }
        faults
    }

    fn fault_in(&self, traces: &Traces) -> Option<Fault> {
        let outcome = match &self.verdict {
            Verdict::Success => Outcome::Applied,
            Verdict::Problem(problem) => problem.outcome,
            Verdict::Missing(_) => Outcome::Unknown,
        };
        match (&traces[..], outcome) {
            ([], Outcome::Applied) if self.has_effect => Some(Fault::SaidAppliedButWasNot),
            ([], _) => None,
            _ if !self.has_effect => Some(Fault::LeftATrace),
            (_, Outcome::NotApplied) => Some(Fault::SaidNotAppliedButWas),
            ([caller], _) if caller.as_deref() == Some(CALLER) => None,
            ([caller], _) => Some(Fault::WrongCaller(caller.clone())),
            _ => Some(Fault::AppliedTimes(traces.len())),
        }
    }
}

/// How fresh the answer to a query has to be.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Freshness {
    /// The result reflects every acknowledged command.
    Latest,
    Stale,
}

/// Checks a query that has counted `entries` at the log index `at`, against the log indexes of all entries.
pub(crate) fn query(entries: u64, at: u64, all: &[u64], asked: Freshness) -> Result<(), String> {
    let then = all.iter().filter(|index| **index <= at).count();
    if entries != then as u64 {
        return Err(format!(
            "{entries} entries at index {at}, where there were {then}"
        ));
    }
    match asked {
        Freshness::Latest if then < all.len() => Err(format!("index {at} is old: {all:?}")),
        _ => Ok(()),
    }
}

/// Checks the event numbers received by a watch that started after event `after`.
pub(crate) fn watch(numbers: &[u64], after: u64) -> Result<(), String> {
    let is_whole = numbers.iter().zip(after + 1..).all(|(is, due)| *is == due);
    let whole = is_whole.then_some(());
    whole.ok_or_else(|| format!("the events behind {after} were {numbers:?}"))
}
