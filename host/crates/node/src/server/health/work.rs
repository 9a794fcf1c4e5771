//! The grace periods for stuck work, and the findings about work that is stuck or has failed.
//!
//! A *move* relocates a replica to another node. *Failed* work is a refused timer or a failed message, which waits
//! for an operator.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use coracle_client::{Condition, Finding, Health};
use coracle_driver::directory::DirectoryState;
use coracle_proto::GroupId;
use serde::{Deserialize, Serialize};

use super::verdict::name_list;
use super::{ReplicaProblem, Survey};

/// How long commands may wait while their leader applies nothing.
pub(super) const COMMAND_GRACE: Duration = Duration::from_secs(30);

/// How long a timer may be overdue.
pub(super) const TIMER_GRACE: Duration = Duration::from_secs(60);

/// How long a move may make no progress.
pub(super) const MOVE_GRACE: Duration = Duration::from_secs(120);

/// How long an fsm is reported after it has discarded failed work.
pub(super) const DISCARD_REPORT_PERIOD: Duration = Duration::from_secs(3600);

/// The maximum number of findings about moves. Each distinct reason has a finding.
const MAX_MOVE_FINDINGS: usize = 16;

/// The groups whose work has exceeded a grace period, or has failed.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct WorkReport {
    pub(super) commands: BTreeSet<u64>,
    pub(super) timers: BTreeSet<u64>,
    pub(super) messages: BTreeSet<u64>,
    /// Stalled moves with their reasons, from the leader of the directory.
    pub(super) moves: BTreeMap<u64, String>,
    /// Unfinished moves to named nodes, which may still be copying data.
    pub(super) misplaced: BTreeSet<u64>,
    pub(super) failed: BTreeSet<u64>,
    /// The groups that have recently discarded failed work. Nodes of 0.4 use the same name in their reports.
    #[serde(rename = "dropped")]
    pub(super) discarded: BTreeSet<u64>,
}

/// The names of the affected fsms in the whole cluster. Stuck commands count toward availability instead.
#[derive(Debug, Default)]
pub(super) struct WorkProblems<'a> {
    timers: BTreeSet<&'a str>,
    messages: BTreeSet<&'a str>,
    moves: BTreeMap<&'a str, &'a str>,
    failed: BTreeSet<&'a str>,
    discarded: BTreeSet<&'a str>,
}

impl<'a> WorkProblems<'a> {
    pub(super) fn of(directory: &'a DirectoryState, survey: &'a Survey) -> Self {
        let name = |group: &u64| directory.fsm_of(GroupId(*group)).map(|(name, _)| name);
        let is_copying = |group: &u64| {
            let mut troubles = survey
                .values()
                .filter_map(|report| report.troubles.get(group));
            troubles.any(|trouble| *trouble == ReplicaProblem::Behind)
        };
        let mut problems = Self::default();
        for work in survey.values().map(|report| &report.work) {
            problems.timers.extend(work.timers.iter().filter_map(name));
            problems
                .messages
                .extend(work.messages.iter().filter_map(name));
            problems.failed.extend(work.failed.iter().filter_map(name));
            problems
                .discarded
                .extend(work.discarded.iter().filter_map(name));
            for fsm in work
                .misplaced
                .iter()
                .filter(|group| !is_copying(group))
                .filter_map(name)
            {
                problems
                    .moves
                    .insert(fsm, "the replicas are not on the requested nodes");
            }
            for (group, reason) in &work.moves {
                problems
                    .moves
                    .extend(name(group).map(|fsm| (fsm, reason.as_str())));
            }
        }
        problems
    }

    /// Returns the number of affected fsms for each value of the metric label `kind`.
    pub(super) fn counts(&self) -> Vec<(&'static str, usize)> {
        vec![
            ("timers", self.timers.len()),
            ("messages", self.messages.len()),
            ("moves", self.moves.len()),
            ("dropped", self.failed.union(&self.discarded).count()),
        ]
    }

    /// Adds the findings, except those about messages, which name individual links.
    pub(super) fn add_to(&self, health: &mut Health) {
        let mut add = |fsms: &BTreeSet<&str>, problem: &str, remedy: &str| {
            if !fsms.is_empty() {
                let problem = format!(
                    "{}: {problem}",
                    name_list(&Vec::from_iter(fsms.iter().copied()))
                );
                health.condition = health.condition.max(Condition::Degraded);
                health
                    .findings
                    .push(Finding::new(Condition::Degraded, problem, remedy).with_lasting(true));
            }
        };
        add(
            &self.timers,
            &format!(
                "timers are overdue by more than {} s",
                TIMER_GRACE.as_secs()
            ),
            "`coracle timers FSM` lists them. Timers catch up after an outage; otherwise set fewer or cheaper timers",
        );
        add(
            &self.failed,
            "messages or timers have not succeeded, and wait for an operator",
            "`coracle failed list FSM` shows them with their reasons. Fix the cause and run `coracle failed retry`, \
             or discard them with `coracle failed drop`",
        );
        add(
            &self.discarded,
            "failed messages or timers were discarded in the last hour, because the cluster version was 0.4",
            "`coracle fsm show FSM` shows the reason. Repeat the work if it is still needed. An fsm keeps such work \
             after `coracle cluster-version adopt`",
        );
        let mut by_reason = BTreeMap::<&str, BTreeSet<&str>>::new();
        for (&fsm, &reason) in &self.moves {
            let has_room = by_reason.len() < MAX_MOVE_FINDINGS || by_reason.contains_key(reason);
            by_reason
                .entry(if has_room { reason } else { "other reasons" })
                .or_default()
                .insert(fsm);
        }
        for (reason, fsms) in by_reason {
            add(
                &fsms,
                &format!(
                    "a move has made no progress for {} s: {reason}",
                    MOVE_GRACE.as_secs()
                ),
                "see `coracle placement show` and the leader's log. Start, repair or add nodes, or free space",
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn problems_with_work_degrade_the_cluster_but_do_not_block_a_wait() {
        let problems = WorkProblems {
            timers: ["a"].into(),
            failed: ["b"].into(),
            moves: [("c", "no room"), ("d", "no room")].into(),
            ..WorkProblems::default()
        };
        let mut health = Health::default();
        WorkProblems::default().add_to(&mut health);
        assert_eq!(health, Health::default());
        problems.add_to(&mut health);
        assert_eq!(
            (health.condition, health.findings.len()),
            (Condition::Degraded, 3)
        );
        for (finding, start) in
            health
                .findings
                .iter()
                .zip(["a: timers", "b: messages", "c, d: a move"])
        {
            assert!(
                finding.lasting && finding.problem.starts_with(start),
                "{finding:?}"
            );
        }
    }
}
