//! Derives the cluster's health from the nodes' reports: availability, fault tolerance and remedies.
//!
//! A *survey* is the set of health reports from all nodes that respond. A *finding* is a problem with its remedy. A
//! timer is *dormant* if its method failed and it waits for a fix.

use std::collections::BTreeMap;

use coracle_client::Condition::{Degraded, Unavailable};
use coracle_client::{Finding, Health};
use coracle_driver::directory::DirectoryState;
use coracle_driver::rollback::probations::AutomaticRollback;
use coracle_proto::{GroupId, NodeId};

use super::availability::{OutageCause, Voters};
use super::{ClockProblem, ReplicaProblem, Survey, disks};

/// The maximum number of fsms named in a finding. The rest are only counted.
const MAX_NAMED: usize = 5;

/// A condition that is reported once for all affected groups.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum FindingKind {
    Lacks(OutageCause),
    Replica(NodeId, ReplicaProblem),
    Unexportable,
    Dormant,
    Probation(AutomaticRollback),
}

impl FindingKind {
    fn finding(self, names: &[&str]) -> Finding {
        let is_lasting = matches!(
            self,
            Self::Unexportable | Self::Dormant | Self::Probation(_)
        );
        let (condition, what, remedy) = match self {
            Self::Lacks(lack) => (Unavailable, lack.problem().into(), lack.remedy()),
            Self::Replica(node, trouble) => {
                let (state, remedy) = trouble.describe();
                (Degraded, format!("{state} on {node}"), remedy)
            }
            Self::Unexportable => (
                Degraded,
                "an upgrade or an export would be refused".into(),
                "`coracle status` shows the reason",
            ),
            Self::Dormant => (
                Degraded,
                "timers have failed, and are dormant".into(),
                "`coracle fsm show` shows the reason; the timers are retried after an upgrade, a rollback or a \
                 change of limits, or by `coracle failed retry`",
            ),
            Self::Probation(AutomaticRollback::Done) => (
                Degraded,
                "an upgrade has failed its probation, and was rolled back".into(),
                "see `coracle fsm history`; the next upgrade clears this warning, even an upgrade to the current \
                 plugin",
            ),
            Self::Probation(AutomaticRollback::Failed) => (
                Degraded,
                "an upgrade has failed its probation, and could not be rolled back".into(),
                "`coracle fsm history` shows the reason and any available rollback option; otherwise upgrade to a \
                 fixed plugin",
            ),
        };
        Finding::new(condition, format!("{}: {what}", name_list(names)), remedy)
            .with_lasting(is_lasting)
    }
}

/// Formats the first few names, followed by the number of omitted ones.
pub(super) fn name_list(names: &[&str]) -> String {
    let named = names[..names.len().min(MAX_NAMED)].join(", ");
    match names.len().saturating_sub(MAX_NAMED) {
        0 => named,
        more => format!("{named} and {more} more"),
    }
}

impl ReplicaProblem {
    fn describe(self) -> (&'static str, &'static str) {
        const WAIT: &str = "wait, and do not stop another node in the meantime";
        match self {
            Self::Starting => ("starting, or compiling the plugin,", WAIT),
            Self::Behind => ("catching up", WAIT),
            Self::Quarantined => (
                "quarantined",
                "the replica is repaired automatically; to find the cause, run `coracle replay` on its diagnostic \
                 bundle",
            ),
            Self::Diverged => (
                "diverged",
                "start the nodes that are down, or see `coracle fsm trust --help`",
            ),
            Self::Suspended => (
                "suspended",
                "resume the fsm with `coracle snapshot take`, then upgrade the plugin",
            ),
            Self::NoPlugin => (
                "missing its plugin file",
                "the plugin is fetched from another node automatically; if no node has it, upload it again with \
                 `coracle plugin add`",
            ),
            Self::NoSnapshot => (
                "missing an intact snapshot",
                "a snapshot is fetched from another replica automatically; if no replica has one, restart the \
                 node to rebuild the state from its log. If the node's log names an upload, supply the upload \
                 again by restoring the same file or backup into a new fsm. Only if that fails, run `coracle restore \
                 LOCATION --fsm FSM --replace`, which loses all changes since the backup",
            ),
            Self::Stuck => (
                "halted or waiting",
                "the node's log shows the cause: fix it and restart the node. Damaged files are repaired from \
                 another replica. If an entry halts the fsm on all nodes, skipping loses only that entry: see \
                 `coracle fsm skip --help`. The last resort is `coracle restore LOCATION --fsm FSM --replace`",
            ),
        }
    }
}

/// Computes the cluster's health from a survey of `nodes`. `lost` is the advice for fsms without a majority, which
/// requires a working directory.
pub(super) fn evaluate(
    directory: &DirectoryState,
    nodes: &[NodeId],
    survey: &Survey,
    lost: Vec<Finding>,
) -> Health {
    let system = Voters::of_directory(directory, nodes);
    let fsms = directory.fsms.iter().filter(|(_, fsm)| !fsm.retiring);
    let fsms = fsms.map(|(name, fsm)| (name.as_str(), Voters::of(fsm)));
    evaluate_groups(
        [("the directory", system)].into_iter().chain(fsms),
        |group| AutomaticRollback::of(directory.histories.get(group)?),
        nodes,
        survey,
        lost,
    )
}

fn evaluate_groups<'a>(
    groups: impl Iterator<Item = (&'a str, Voters)>,
    rollback: impl Fn(GroupId) -> Option<AutomaticRollback>,
    nodes: &[NodeId],
    survey: &Survey,
    lost: Vec<Finding>,
) -> Health {
    let (mut topics, mut survives) = (BTreeMap::<FindingKind, Vec<&str>>::new(), nodes.len());
    // The directory comes first.
    let mut has_directory = false;
    for (name, voters) in groups {
        let (group, spare) = (&voters.group.0, voters.spare(survey));
        has_directory |= voters.group == GroupId::SYSTEM && spare != Err(OutageCause::Majority);
        let lack = spare
            .err()
            .filter(|lack| *lack != OutageCause::Majority || !has_directory);
        let lacks = lack.map(FindingKind::Lacks);
        survives = survives.min(spare.unwrap_or(0));
        let replicas = survey.iter().filter_map(|(node, report)| {
            let trouble = *report.troubles.get(group)?;
            // Nothing depends on a replica that is being added, and waiting does not bring back a lost fsm.
            let is_expected = matches!(trouble, ReplicaProblem::Starting | ReplicaProblem::Behind)
                && (voters.coming.contains(node)
                    || matches!(spare, Err(OutageCause::Majority | OutageCause::Restore)));
            (!is_expected).then_some(FindingKind::Replica(*node, trouble))
        });
        let is_unexportable = survey
            .values()
            .any(|report| report.unexportable.contains(group));
        let has_dormant = survey.values().any(|report| report.dormant.contains(group));
        let others = [
            lacks,
            is_unexportable.then_some(FindingKind::Unexportable),
            has_dormant.then_some(FindingKind::Dormant),
            rollback(voters.group).map(FindingKind::Probation),
        ];
        for topic in replicas.chain(others.into_iter().flatten()) {
            topics.entry(topic).or_default().push(name);
        }
    }
    let of_nodes = nodes
        .iter()
        .flat_map(|node| node_findings(*node, survey, has_directory));
    let of_groups = topics.iter().map(|(topic, names)| topic.finding(names));
    let mut health = Health::default();
    let lost = lost.into_iter().filter(|_| has_directory);
    health.findings = of_nodes.chain(lost).chain(of_groups).collect();
    health
        .findings
        .sort_by_key(|finding| std::cmp::Reverse(finding.condition));
    health.condition = health
        .findings
        .first()
        .map(|finding| finding.condition)
        .unwrap_or_default();
    (health.nodes, health.answering) = (nodes.len() as u64, survey.len() as u64);
    health.survives = survives as u64;
    health
}

fn node_findings(node: NodeId, survey: &Survey, has_directory: bool) -> Vec<Finding> {
    let Some(report) = survey.get(&node) else {
        let restart = "start the node, or check its network, clock and log";
        // A removal needs a majority of the directory. Without a majority, the directory's finding has the remedy.
        let remedy = match has_directory {
            true => format!(
                "{restart}; if it is permanently lost, run `coracle members remove {node}` and add a new node"
            ),
            false => restart.to_owned(),
        };
        return vec![Finding::new(
            Degraded,
            format!("{node} does not answer"),
            remedy,
        )];
    };
    let findings = report.failing.iter().map(|check| {
        let remedy = match check.name.as_str() {
            "draining" => "restart the node, or run `coracle node undrain` with its --endpoint",
            "leader" | "directory" => {
                "wait; if the problem persists, check that the node can reach the other nodes over UDP"
            }
            _ => "fix the problem on that node's host; the node's log has details",
        };
        let detail = check.detail.as_deref().unwrap_or(&check.name);
        Finding::new(Degraded, format!("{node} is not ready: {detail}"), remedy)
    });
    let time = report.time.map(|trouble| match trouble {
        ClockProblem::Held => Finding::new(
            Degraded,
            format!("{node} is ignoring a jump of its system clock"),
            "correct the system clock, or run `coracle time accept` if the new time is correct",
        ),
        ClockProblem::Ahead => Finding::new(
            Degraded,
            format!(
                "{node} reports that the time of a group is ahead of the system clocks and has stopped advancing"
            ),
            "see `coracle time rewind`",
        ),
    });
    findings
        .chain(time)
        .chain(disks::findings(node, report))
        .collect()
}

#[cfg(test)]
mod tests {
    use coracle_client::Condition::{self, Healthy};

    use super::*;
    use crate::server::health::Report;

    /// Evaluates one fsm on a cluster in which the given nodes are witnesses, are down, or have a problem.
    fn judged(
        count: u64,
        witnesses: &[u64],
        down: &[u64],
        troubles: &[(u64, ReplicaProblem)],
    ) -> (Condition, u64) {
        let nodes: Vec<_> = (1..=count).map(NodeId).collect();
        let up = nodes.iter().filter(|node| !down.contains(&node.0));
        let mut survey: Survey = up.map(|node| (*node, Report::default())).collect();
        for (node, trouble) in troubles {
            survey
                .entry(NodeId(*node))
                .or_default()
                .troubles
                .insert(9, *trouble);
        }
        verdict(&nodes, witnesses, &survey)
    }

    /// Evaluates one fsm from the given reports. A node without a report is down.
    fn judged_by<const N: usize>(reports: [Option<Report>; N]) -> (Condition, u64) {
        let nodes: Vec<_> = (1..=N as u64).map(NodeId).collect();
        let up = nodes.iter().zip(reports);
        let survey = up
            .filter_map(|(node, report)| Some((*node, report?)))
            .collect();
        verdict(&nodes, &[], &survey)
    }

    fn verdict(nodes: &[NodeId], witnesses: &[u64], survey: &Survey) -> (Condition, u64) {
        let voters = Voters {
            group: GroupId(9),
            all: nodes.to_vec(),
            witnesses: witnesses.iter().copied().map(NodeId).collect(),
            coming: Vec::new(),
        };
        let health = evaluate_groups(
            [("kv", voters)].into_iter(),
            |_| None,
            nodes,
            survey,
            Vec::new(),
        );
        (health.condition, health.survives)
    }

    #[test]
    fn what_may_still_fail_is_counted_among_the_nodes_that_answer() {
        assert_eq!(judged(1, &[], &[], &[]), (Healthy, 0));
        assert_eq!(judged(5, &[], &[], &[]), (Healthy, 2));
        assert_eq!(judged(5, &[], &[1], &[]), (Degraded, 1));
        assert_eq!(judged(3, &[], &[1], &[]), (Degraded, 0));
        assert_eq!(judged(3, &[], &[1, 2], &[]), (Unavailable, 0));
    }

    #[test]
    fn an_fsm_takes_no_commands_without_a_leader_and_a_majority_that_have_room() {
        let disk = |is_short, is_full| {
            Some(Report {
                is_short,
                is_full,
                ..Report::default()
            })
        };
        let (ample, short, full) = (
            || disk(false, false),
            || disk(true, false),
            || disk(true, true),
        );
        assert_eq!(judged_by([ample(), ample(), short()]).1, 1);
        assert_eq!(judged_by([ample(), ample(), full()]).1, 0);
        assert_eq!(judged_by([short(), short(), short()]), (Unavailable, 0));
        assert_eq!(judged_by([ample(), None, full()]), (Unavailable, 0));
    }

    #[test]
    fn zones_that_commits_wait_for_count() {
        let zoned = |commit_zones: usize| {
            move |zone: char| {
                (zone != '-').then(|| Report {
                    zone: Some(zone.into()),
                    commit_zones,
                    ..Report::default()
                })
            }
        };
        assert_eq!(judged_by(['a', 'a', 'b'].map(zoned(0))), (Healthy, 1));
        assert_eq!(judged_by(['a', 'a', 'b'].map(zoned(2))), (Healthy, 0));
        assert_eq!(judged_by(['a', 'b', 'c'].map(zoned(2))), (Healthy, 1));
        assert_eq!(
            judged_by(['a', 'a', 'a', 'b', 'b'].map(zoned(2))),
            (Healthy, 1)
        );
        assert_eq!(judged_by(['a', 'a', '-'].map(zoned(2))), (Unavailable, 0));
        assert_eq!(judged_by(['a', 'a', 'b'].map(zoned(3))), (Unavailable, 0));
    }

    #[test]
    fn a_replica_counts_for_what_it_can_do() {
        use ReplicaProblem::{Behind, Stuck};
        assert_eq!(judged(3, &[], &[], &[(1, Behind)]), (Degraded, 0));
        assert_eq!(judged(3, &[], &[], &[(1, Stuck)]), (Degraded, 1));
        assert_eq!(judged(3, &[3], &[], &[]), (Healthy, 1));
        assert_eq!(judged(3, &[3], &[], &[(1, Stuck)]), (Degraded, 0));
        assert_eq!(judged(3, &[3], &[2], &[(1, Stuck)]), (Unavailable, 0));
    }

    #[test]
    fn a_lost_fsm_is_not_described_as_starting() {
        for (voters, problem) in [(1, "kv: waiting for a restore"), (3, "kv: no majority")] {
            let report = Report {
                troubles: [(9, ReplicaProblem::Starting)].into(),
                unfilled: [9].into(),
                ..Report::default()
            };
            let voters = Voters {
                group: GroupId(9),
                all: (1..=voters).map(NodeId).collect(),
                witnesses: Vec::new(),
                coming: Vec::new(),
            };
            let survey = Survey::from([(NodeId(1), report)]);
            let health = evaluate_groups(
                [("kv", voters)].into_iter(),
                |_| None,
                &[NodeId(1)],
                &survey,
                Vec::new(),
            );
            assert!(
                matches!(&health.findings[..], [only] if only.problem.starts_with(problem)),
                "{health:?}"
            );
        }
    }

    #[test]
    fn a_recovery_of_the_cluster_is_advised_only_if_the_directory_has_no_majority() {
        let remedies = |up: &[u64]| {
            let voters = |group: GroupId, nodes: [u64; 3]| Voters {
                group,
                all: nodes.map(NodeId).to_vec(),
                witnesses: Vec::new(),
                coming: Vec::new(),
            };
            let groups = [
                ("the directory", voters(GroupId::SYSTEM, [1, 2, 3])),
                ("kv", voters(GroupId(9), [3, 4, 5])),
            ];
            let survey: Survey = up
                .iter()
                .map(|id| (NodeId(*id), Report::default()))
                .collect();
            let nodes = [1, 2, 3, 4, 5].map(NodeId);
            let lost = vec![Finding::new(Unavailable, "kv", "coracle fsm recover")];
            let found =
                evaluate_groups(groups.into_iter(), |_| None, &nodes, &survey, lost).findings;
            ["coracle fsm recover", "coracle recover"]
                .map(|words| found.iter().any(|finding| finding.remedy.contains(words)))
        };
        assert_eq!(remedies(&[1, 2, 3]), [true, false]);
        assert_eq!(remedies(&[3]), [false, true]);
    }
}
