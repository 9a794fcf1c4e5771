//! The rules for `coracle health`. All periods are in seconds, and come from the manual instead of the node's code.

use std::collections::BTreeMap;

use coracle_client::Condition;

use super::record::{INTERVAL, Report, Sample, Work};

/// Added to every stated period, because a sample sees the beginning and the end of a period up to an interval late.
pub const MARGIN: u64 = 2 * INTERVAL;

/// How long a finding may outlast its cause.
pub const CLEARING: u64 = 10;

impl Work {
    /// How long the work may make no progress before every node must report that.
    pub fn grace(self) -> u64 {
        match self {
            Self::Commands => 30,
            Self::Timers | Self::Messages | Self::Webhooks => 60,
            Self::Moves => 120,
        }
    }
}

/// What follows from the samples so far.
#[derive(Debug, Default)]
pub(crate) struct Tracker {
    now: u64,
    stuck_since: BTreeMap<(String, Work), u64>,
    calm_since: Option<u64>,
}

impl Tracker {
    pub(crate) fn add(&mut self, sample: &Sample) {
        self.now = sample.second;
        let stuck = sample
            .work
            .iter()
            .filter(|seen| !seen.has_advanced)
            .map(|seen| {
                let key = (seen.fsm.clone(), seen.work);
                let since = self.stuck_since.get(&key).copied().unwrap_or(self.now);
                (key, since)
            });
        self.stuck_since = stuck.collect();
        let is_calm = !sample.has_fault && self.stuck_since.is_empty();
        self.calm_since = is_calm.then(|| self.calm_since.unwrap_or(self.now));
    }

    /// Returns the work that has been stuck for its grace period and `extra` seconds more.
    pub(crate) fn overdue(&self, extra: u64) -> impl Iterator<Item = (&str, Work)> {
        let stuck = self.stuck_since.iter();
        let overdue = stuck
            .filter(move |((_, work), since)| self.now >= **since + work.grace() + MARGIN + extra);
        overdue.map(|((fsm, work), _)| (fsm.as_str(), *work))
    }

    /// Returns true if the latest sample has no fault and no stuck work.
    pub(crate) fn is_calm(&self) -> bool {
        self.calm_since.is_some()
    }

    /// Returns true if there has been no fault and no stuck work for the clearing period and `extra` seconds more.
    pub(crate) fn has_cleared(&self, extra: u64) -> bool {
        self.calm_since
            .is_some_and(|since| self.now >= since + CLEARING + MARGIN + extra)
    }
}

/// Returns the first occurrence of each violation.
pub fn health(samples: &[Sample]) -> Vec<String> {
    let (mut tracker, mut first) = (Tracker::default(), BTreeMap::new());
    for sample in samples {
        tracker.add(sample);
        for (node, answer) in &sample.health {
            for rule in broken_rules(&tracker, answer.as_ref().ok()) {
                let occurrence = || format!("at {} s, n{node} says {answer:?}", sample.second);
                first.entry(rule).or_insert_with(occurrence);
            }
        }
    }
    first
        .iter()
        .map(|(rule, occurrence)| format!("{rule}: {occurrence}"))
        .collect()
}

fn broken_rules(tracker: &Tracker, report: Option<&Report>) -> Vec<String> {
    let unreported = tracker
        .overdue(0)
        .filter(|(fsm, work)| !report.is_some_and(|report| reports(report, fsm, *work)));
    let mut rules = Vec::from_iter(
        unreported.map(|(fsm, work)| format!("health hides the stuck {work:?} of {fsm}")),
    );
    if tracker.has_cleared(0) && report.is_none_or(|report| report.condition != Condition::Healthy)
    {
        rules.push("a finding outlasts its fault".to_owned());
    }
    rules
}

/// A finding must name the fsm, or any node that is down would satisfy the rule.
fn reports(report: &Report, fsm: &str, work: Work) -> bool {
    let least = match work {
        Work::Commands => Condition::Unavailable,
        _ => Condition::Degraded,
    };
    let is_separator = |letter: char| !letter.is_alphanumeric() && letter != '-';
    let serious = report
        .findings
        .iter()
        .filter(|finding| finding.condition >= least);
    let mut words = serious.flat_map(|finding| finding.problem.split(is_separator));
    report.condition >= least && words.any(|word| word == fsm)
}
