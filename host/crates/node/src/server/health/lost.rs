//! What `coracle health` advises for fsms without a majority, while the directory still has one.
//!
//! The options are ordered by the data that they keep. Removing an fsm is never advised while a usable replica answers.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use coracle_client::{Condition, Finding};
use coracle_driver::directory::{DirectoryState, Fsm};
use coracle_driver::recovery::PlanError;
use coracle_proto::quorum::majority;
use coracle_proto::{GroupId, NodeId};
use tokio::time::{Instant, timeout_at};

use super::availability::{OutageCause, Voters};
use super::verdict::name_list;
use super::{ReplicaProblem, Survey};
use crate::server::membership::recoveries::Recoveries;
use crate::server::replicas::halfway;

/// The time limit for checking that the advised recoveries would be accepted. The advice for the remaining fsms relies
/// on the health reports alone.
const CHECK_TIMEOUT: Duration = Duration::from_secs(1);

/// The facts that determine the advice for an fsm. Fsms with the same situation share a finding.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Situation {
    /// The nodes whose replicas are halted or damaged. A restart may repair the most recent replica.
    to_restart: Vec<NodeId>,
    /// The reachable voters that cannot store entries, because they need a snapshot that is corrupt.
    stranded: BTreeSet<NodeId>,
    /// The unreachable voters that could still be started.
    down: Vec<NodeId>,
    /// The nodes in `down` whose removal has not begun.
    staying: Vec<NodeId>,
    /// If no replica survives, the removed nodes whose data directories may still hold a replica.
    to_salvage: Vec<NodeId>,
    /// A running node has a release that cannot recover an fsm.
    needs_upgrade: bool,
    recovery_state: RecoveryState,
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
enum RecoveryState {
    Recovering(NodeId),
    Survivors(Vec<NodeId>),
    /// The replicas that answer are halted, still starting or without a state, so a recovery would be refused.
    Unusable(Vec<NodeId>),
    /// The group's own configuration, which differs from the directory's record, has a reachable majority.
    Electing,
    /// No usable replica answers. Contains the newest complete scheduled backup of the fsm.
    Lost(Option<String>),
    Retiring,
}

pub(super) async fn findings(
    directory: &DirectoryState,
    nodes: &[NodeId],
    survey: &Survey,
    recoveries: &Recoveries,
    deadline: Instant,
) -> Vec<Finding> {
    let deadline = halfway(deadline).min(Instant::now() + CHECK_TIMEOUT);
    let stranded = stranded_voters(survey, recoveries, deadline).await;
    let (mut lost, none) = (Vec::new(), BTreeSet::new());
    let (voters, behind) = (
        Voters::of_directory(directory, nodes),
        stranded.get(&GroupId::SYSTEM),
    );
    if let Some(finding) = directory_finding(&voters, survey, behind.unwrap_or(&none)) {
        return vec![finding];
    }
    for (name, fsm) in directory.fsms.iter() {
        let stranded = stranded.get(&fsm.group).unwrap_or(&none);
        if let Some(situation) = Situation::of(directory, fsm, survey, stranded, None) {
            lost.push((name.as_str(), fsm, situation));
        }
    }
    let mut situations = BTreeMap::<Situation, Vec<&str>>::new();
    for (name, fsm, mut situation) in lost {
        if matches!(situation.recovery_state, RecoveryState::Survivors(_)) {
            if recoveries.needs_upgrade() {
                situation.needs_upgrade = true;
            } else if Instant::now() < deadline
                && let Ok(Some(obstacle)) =
                    timeout_at(deadline, recoveries.obstacle(fsm.group, deadline)).await
                && let Some(revised) =
                    Situation::of(directory, fsm, survey, &situation.stranded, Some(&obstacle))
            {
                situation = revised;
            }
        }
        situations.entry(situation).or_default().push(name);
    }
    situations
        .iter()
        .map(|(situation, names)| situation.finding(directory, names))
        .collect()
}

/// Returns the voters that wait for a snapshot that no voter can send, for the groups with recent damage.
async fn stranded_voters(
    survey: &Survey,
    recoveries: &Recoveries,
    deadline: Instant,
) -> BTreeMap<GroupId, BTreeSet<NodeId>> {
    let mut stranded = BTreeMap::new();
    for group in BTreeSet::from_iter(survey.values().flat_map(|report| &report.damaged)) {
        match timeout_at(deadline, recoveries.stranded(*group, deadline)).await {
            Ok(voters) => stranded.insert(*group, voters),
            Err(_) => break,
        };
    }
    stranded
}

/// Returns a finding if the majority of the cluster directory depends on stranded voters. Only an offline recovery
/// helps then, because every online remedy changes the directory.
fn directory_finding(
    voters: &Voters,
    survey: &Survey,
    stranded: &BTreeSet<NodeId>,
) -> Option<Finding> {
    let stores = |node: &&NodeId| survey.contains_key(node) && !stranded.contains(node);
    let has_majority = voters.all.iter().filter(stores).count() >= majority(voters.all.len());
    (!has_majority && !stranded.is_empty()).then(|| {
        let problem = format!("the directory: {}", why_no_majority(stranded));
        Finding::new(
            Condition::Unavailable,
            problem,
            OutageCause::Majority.remedy(),
        )
    })
}

fn why_no_majority(stranded: &BTreeSet<NodeId>) -> String {
    match stranded.is_empty() {
        true => OutageCause::Majority.problem().to_owned(),
        false => format!(
            "no majority can store entries, because the snapshot needed by {} is corrupt",
            node_list(&Vec::from_iter(stranded.iter().copied()))
        ),
    }
}

impl Situation {
    /// `obstacle` is the reason why a recovery would be refused, if known.
    fn of(
        directory: &DirectoryState,
        fsm: &Fsm,
        survey: &Survey,
        stranded: &BTreeSet<NodeId>,
        obstacle: Option<&PlanError>,
    ) -> Option<Self> {
        let (present, members) = (fsm.present(), &directory.members);
        let source = directory
            .recovery_of(fsm.group)
            .map(|recovery| recovery.source);
        let voters = source.map_or_else(
            || &present.voters | &present.witnesses,
            |node| BTreeSet::from([node]),
        );
        let (up, mut down): (Vec<NodeId>, Vec<NodeId>) =
            voters.iter().partition(|node| survey.contains_key(*node));
        let storing = up.iter().filter(|node| !stranded.contains(node));
        if source.is_none() && storing.count() >= majority(voters.len()) {
            return None;
        }
        if let Some(PlanError::NotLeaving(nodes)) = obstacle {
            down = Vec::from_iter(nodes | &BTreeSet::from_iter(down));
        }
        down.retain(|node| !members.is_removed(*node));
        let is_usable = |node: &NodeId| {
            survey.get(node).is_some_and(|report| {
                let trouble = report.troubles.get(&fsm.group.0);
                !matches!(
                    trouble,
                    Some(
                        ReplicaProblem::NoSnapshot
                            | ReplicaProblem::Quarantined
                            | ReplicaProblem::Diverged
                    )
                )
            })
        };
        let survivors = Vec::from_iter(
            present
                .voters
                .union(&present.learners)
                .copied()
                .filter(is_usable),
        );
        let recovery_state = match source.filter(|node| survey.contains_key(node)) {
            _ if fsm.retiring => RecoveryState::Retiring,
            Some(source) => RecoveryState::Recovering(source),
            None if survivors.is_empty() => RecoveryState::Lost(newest_backup(directory, fsm)),
            None => match obstacle {
                Some(PlanError::HasMajority) => RecoveryState::Electing,
                Some(PlanError::NoSurvivor) => RecoveryState::Unusable(survivors),
                _ => RecoveryState::Survivors(survivors),
            },
        };
        let holders = present.voters.union(&present.learners).copied();
        let to_salvage = Vec::from_iter(holders.filter(|node| {
            matches!(
                recovery_state,
                RecoveryState::Lost(_) | RecoveryState::Unusable(_)
            ) && members.is_removed(*node)
        }));
        let halted = survey.iter().filter(|(_, report)| {
            let trouble = report.troubles.get(&fsm.group.0);
            source.is_none()
                && !fsm.retiring
                && matches!(
                    trouble,
                    Some(ReplicaProblem::Stuck | ReplicaProblem::NoSnapshot)
                )
        });
        // Do not advise removing nodes before it is known whether the replica becomes usable.
        let may_remove = !matches!(recovery_state, RecoveryState::Unusable(_));
        Some(Self {
            to_restart: halted.map(|(node, _)| *node).collect(),
            staying: down
                .iter()
                .copied()
                .filter(|node| may_remove && members.check_staying(*node).is_ok())
                .collect(),
            stranded: stranded.clone(),
            to_salvage,
            needs_upgrade: false,
            down,
            recovery_state,
        })
    }

    fn finding(&self, directory: &DirectoryState, names: &[&str]) -> Finding {
        let no_majority = why_no_majority(&self.stranded);
        let name = match names {
            [name] => *name,
            _ => "FSM",
        };
        let (condition, problem, last_step) = match &self.recovery_state {
            RecoveryState::Recovering(source) => (
                Condition::Unavailable,
                format!("being recovered from the replica on {source}"),
                "wait; if that replica halts, the node's log shows the reason".to_owned(),
            ),
            RecoveryState::Survivors(nodes) => (
                Condition::Unavailable,
                format!("{no_majority}; a replica survives on {}", node_list(nodes)),
                format!(
                    "see what may be lost with `coracle fsm recover {name}`, and keep the rest with `coracle fsm \
                     recover {name} --yes`"
                ),
            ),
            RecoveryState::Unusable(nodes) => (
                Condition::Unavailable,
                format!("{no_majority}, and the replica on {} has no usable state", node_list(nodes)),
                "check the health again. If the replica remains unusable, restore the fsm from a backup: see \"An fsm \
                 has lost its majority\" in docs/operators/placement.md".to_owned(),
            ),
            RecoveryState::Electing => {
                return Finding::new(
                    Condition::Unavailable,
                    format!("{}: a change of the voters is incomplete", name_list(names)),
                    "wait, and start any nodes that are down. The reachable voters can elect a leader",
                );
            }
            RecoveryState::Lost(Some(backup)) => (
                Condition::Unavailable,
                format!("{no_majority}, and no usable replica is reachable"),
                format!(
                    "check its newest scheduled backup with `coracle backup verify LOCATION --id {backup} --fsm \
                     {name}`. If that succeeds, run `coracle fsm remove {name}` and `coracle restore LOCATION --id \
                     {backup} --fsm {name}`"
                ),
            ),
            RecoveryState::Lost(None) => (
                Condition::Unavailable,
                format!(
                    "{no_majority}, no usable replica is reachable, and the cluster knows of no backup"
                ),
                format!(
                    "check any backup of your own with `coracle backup verify LOCATION --fsm {name}`. Then run \
                     `coracle fsm remove {name}`, which loses all data unless that check succeeded, and \
                     `coracle restore LOCATION --fsm {name}`"
                ),
            ),
            RecoveryState::Retiring => (
                Condition::Degraded,
                format!("the removal is waiting, because {no_majority}"),
                "wait up to a minute for the removal to finish".to_owned(),
            ),
        };
        Finding::new(
            condition,
            format!("{}: {problem}", name_list(names)),
            self.first_steps(directory) + &last_step,
        )
    }

    fn first_steps(&self, directory: &DirectoryState) -> String {
        let mut steps = String::new();
        if !self.to_restart.is_empty() {
            steps += &format!(
                "restart {}, where its replica is halted or damaged; then ",
                node_list(&self.to_restart)
            );
        }
        if !self.down.is_empty() {
            steps += &format!(
                "start {}, which loses nothing. Only if that is permanently impossible, ",
                node_list(&self.down)
            );
        }
        if !self.to_salvage.is_empty() {
            steps += &format!(
                "keep the data directory of {}, which may hold the only current copy, and follow \"Salvage an \
                 fsm\" in docs/operators/placement.md. Only if that data is gone, ",
                node_list(&self.to_salvage)
            );
        }
        if self.needs_upgrade {
            steps += "upgrade all running nodes to this release, then ";
        }
        let needs_force = directory.loses_named_voters(|node| self.down.contains(node));
        for node in &self.staying {
            steps += &match needs_force {
                true => format!("run `coracle members remove {node} --no-wait --force`, then "),
                false => format!("run `coracle members remove {node} --no-wait`, then "),
            };
        }
        steps
    }
}

/// Returns the newest backup that includes the fsm. A run without an error has saved every fsm that existed when it
/// began.
fn newest_backup(directory: &DirectoryState, fsm: &Fsm) -> Option<String> {
    let mut runs = directory.backups.as_ref()?.runs.iter();
    let run = runs.find(|run| run.outcome.error.is_none() && run.start.index > fsm.group.0)?;
    run.outcome.backup.clone()
}

fn node_list(nodes: &[NodeId]) -> String {
    Vec::from_iter(nodes.iter().map(NodeId::to_string)).join(", ")
}
