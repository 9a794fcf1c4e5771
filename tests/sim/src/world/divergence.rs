//! Compares the replicas' outcome chains in every run, and checks that no replica is quarantined without cause.
//!
//! Some tests cause divergence: flawed nodes return a different result for one command. Their states remain equal, so
//! the client history can still be checked.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use coracle_driver::divergence::{
    ChainReports, ChainVerdict, Finding, NotTrusted, compared_nodes, judge, trust,
};
use coracle_driver::fsm::{WorkerState, WorkerStatus};
use coracle_driver::payload::Body;
use coracle_driver::task::{Command, Task};
use coracle_driver::{Event, Proposal};
use coracle_proto::{Configuration, GroupId, Index, NodeId, Role};

use super::waiters::Purpose;
use super::{Action, World};
use crate::invariants::{Check, violated};
use crate::plan::MS;

const NAME: &str = "divergence";
/// The interval between comparisons, in nanoseconds. It is shorter than in production because runs are short.
pub(super) const INTERVAL: u64 = 150 * MS;
/// The share of verdicts that are lost during the fault phase, and the maximum delay of the others.
const LOST_PER_MILLE: u64 = 200;
const MAX_DELAY: u64 = 600 * MS;
/// The number of rounds between operator checks after the fault phase.
const OPERATOR_ROUNDS: u64 = 40;
/// How long the operator stops a node whose replica has lost its state, in nanoseconds.
const STOP_TIME: u64 = 1000 * MS;

/// The divergence of a run.
#[derive(Debug, Default)]
pub(super) struct Divergence {
    /// The flawed nodes. Each has a different flaw.
    flawed: BTreeSet<NodeId>,
    /// The groups that received the command that causes divergence.
    groups: BTreeSet<GroupId>,
    /// Groups in which a wrong chain may have become the majority's, by a snapshot or by an operator.
    spread: BTreeSet<GroupId>,
    rounds: u64,
    /// The flaws change no outcome, so that only images differ.
    is_silent: bool,
}

impl Divergence {
    pub(super) fn may_be_in(&self, group: GroupId) -> bool {
        self.groups.contains(&group)
    }
}

impl World {
    /// One round of comparisons at every node.
    pub(super) fn compare(&mut self) -> Check {
        self.after(INTERVAL, Action::Compare);
        self.divergence.rounds += 1;
        let now = self.now;
        for node in self.node_ids() {
            let process = &self.processes[&node];
            let (clock, is_awake) = (process.clock.at(now), process.paused_until <= now);
            let Some(running) = self.running(node).filter(|_| is_awake) else {
                continue;
            };
            let led = running
                .node
                .statuses()
                .into_iter()
                .filter(|status| status.raft.role == Role::Leader);
            let led: BTreeMap<_, _> = led
                .filter_map(|status| {
                    Some((
                        status.group,
                        (
                            running.workers.get(&status.group)?.status(),
                            status.raft.configuration,
                        ),
                    ))
                })
                .collect();
            // Connections come and go all the time here.
            running.comparisons.peers_changed();
            for (group, index) in running
                .comparisons
                .due(clock, led.values().map(|statuses| &statuses.0))
            {
                let (own, configuration) = &led[&group];
                let said = self.hear(node, group, index, configuration);
                if self
                    .running(node)
                    .is_some_and(|running| running.comparisons.heard(clock, own, index, &said))
                {
                    self.tell(
                        node,
                        Event::ProposeHost {
                            group,
                            entry: Body::Checkpoint,
                            waiter: None,
                        },
                    );
                }
                for (node, ruling) in judge(index, configuration, &said) {
                    self.send_ruling(node, group, ruling, configuration)?;
                }
                self.lead_astray(node, group);
            }
            for (group, (_, configuration)) in &led {
                self.choose_at_times(node, *group, configuration);
            }
        }
        Ok(())
    }

    fn hear(
        &self,
        at: NodeId,
        group: GroupId,
        index: Index,
        configuration: &Configuration,
    ) -> ChainReports {
        let say = |node| {
            let running = self.processes.get(&node)?.running.as_ref();
            let running = running.filter(|_| node == at || self.reaches(at, node))?;
            Some((
                node,
                running.workers.get(&group)?.published().testimony(index)?,
            ))
        };
        compared_nodes(configuration)
            .into_iter()
            .filter_map(say)
            .collect()
    }

    fn send_ruling(
        &mut self,
        node: NodeId,
        group: GroupId,
        ruling: ChainVerdict,
        configuration: &Configuration,
    ) -> Check {
        let Divergence { flawed, spread, .. } = &mut self.divergence;
        let mut voters = configuration.voters.difference(&configuration.witnesses);
        if voters.all(|voter| flawed.contains(&voter.node)) {
            spread.insert(group);
        }
        let is_sound = !flawed.contains(&node) && !spread.contains(&group);
        let is_wrong = matches!(ruling.finding, Finding::Outvoted(right) if ruling.own.is_some() && ruling.own != right);
        if !self.divergence.may_be_in(group) || is_sound && is_wrong {
            return violated(
                NAME,
                format!("{node} {group} gets {ruling:?} without cause"),
            );
        }
        let delay = self.random.below(if self.healed { MS } else { MAX_DELAY });
        if self.healed || !self.random.chance(LOST_PER_MILLE) {
            self.after(
                delay,
                Action::Rule {
                    node,
                    group,
                    ruling,
                },
            );
        }
        Ok(())
    }

    fn lead_astray(&mut self, leader: NodeId, group: GroupId) {
        if self.divergence.flawed.is_empty()
            || self.healed
            || self.divergence.may_be_in(group)
            || !self.random.chance(200)
        {
            return;
        }
        self.divergence.groups.insert(group);
        let waiter = self.waiter(Purpose::Poison);
        let word = if self.divergence.is_silent {
            "aside"
        } else {
            "astray"
        };
        let proposal = Proposal::Command(Command {
            body: format!("{word} {}", waiter.0).into(),
            key: None,
            caller: None,
        });
        self.tell(
            leader,
            Event::Propose {
                group,
                proposal,
                waiter,
            },
        );
    }

    /// An operator chooses a replica of an fsm that is undecided.
    fn choose_at_times(&mut self, at: NodeId, group: GroupId, configuration: &Configuration) {
        if !self.healed || !self.divergence.rounds.is_multiple_of(OPERATOR_ROUNDS) {
            return;
        }
        let mut said = self.hear(at, group, 0, configuration);
        let lost = said
            .keys()
            .find_map(|node| match trust(*node, configuration, &said) {
                Err(NotTrusted::Overtaken(other)) if self.awaits_snapshot(other, group) => {
                    Some(other)
                }
                _ => None,
            });
        // The refusal tells the operator to stop such a node and try again.
        if let Some(node) = lost {
            self.stop(node, false, STOP_TIME);
            said.remove(&node);
        }
        // Choose a different replica each time, because the previous one may have lost its snapshot.
        let nodes = said
            .keys()
            .cycle()
            .skip((self.divergence.rounds / OPERATOR_ROUNDS) as usize);
        let rulings = nodes
            .take(said.len())
            .find_map(|node| trust(*node, configuration, &said).ok());
        for (node, ruling) in rulings.into_iter().flatten() {
            self.count("rulings of an operator");
            self.divergence.spread.insert(group);
            self.push(node, group, Task::Rule(ruling));
        }
    }

    fn awaits_snapshot(&self, node: NodeId, group: GroupId) -> bool {
        self.status_of(node, group)
            .is_some_and(|status| matches!(status.state, WorkerState::WaitingForSnapshot { .. }))
    }

    /// Keeps a worker's quarantine across restarts, as a host does.
    pub(super) fn keep_quarantine(&mut self, node: NodeId, status: &WorkerStatus) {
        let Some(process) = self.processes.get_mut(&node) else {
            return;
        };
        let (group, kept) = (status.group, &mut process.quarantines);
        let what = match (kept.get(&group).copied(), status.quarantine()) {
            (was, is) if was == is => return,
            (_, Some(is)) => {
                kept.insert(group, is);
                if is.is_outvoted() {
                    "replicas outvoted"
                } else {
                    "replicas undecided"
                }
            }
            (Some(was), None) if status.snapshot_index > was.through => return,
            _ => {
                kept.remove(&group);
                "quarantines lifted"
            }
        };
        self.trace
            .remark(self.now, || format!("{node} {group} is {:?}", status.state));
        self.count(what);
    }

    pub(super) fn is_quarantined(&self, node: NodeId, group: GroupId) -> bool {
        self.divergence.may_be_in(group)
            && self
                .status_of(node, group)
                .is_some_and(|status| status.quarantine().is_some())
    }

    /// Checks that a replica that serves a request is not quarantined.
    pub(super) fn serves(&self, node: NodeId, group: GroupId) -> Check {
        match self.is_quarantined(node, group) {
            true => violated(NAME, format!("{node} {group} answers in quarantine")),
            false => Ok(()),
        }
    }

    /// Records that a replica may send a snapshot. If a quarantined replica sends one, a correct replica will be
    /// outvoted.
    pub(super) fn may_give(&mut self, node: NodeId, group: GroupId) {
        // A verdict that the worker has received but not yet reported is, for the node, still in transit.
        let is_reported = self.is_quarantined(node, group)
            && self.processes[&node].quarantines.contains_key(&group);
        if self.divergence.flawed.contains(&node)
            && self.divergence.may_be_in(group)
            && !is_reported
        {
            self.divergence.spread.insert(group);
        }
    }

    /// Returns whether all replicas of a group have the same outcome chain and none is quarantined.
    pub(super) fn is_one(&self, group: GroupId) -> bool {
        if !self.divergence.may_be_in(group) {
            return true;
        }
        let nodes = self.state_machines(group).into_iter();
        let all: Vec<_> = nodes
            .filter_map(|node| self.status_of(node, group))
            .collect();
        all.iter()
            .all(|status| status.quarantine().is_none() && status.chain == all[0].chain)
    }

    pub(super) fn status_of(&self, node: NodeId, group: GroupId) -> Option<WorkerStatus> {
        let running = self.processes.get(&node)?.running.as_ref()?;
        Some(running.workers.get(&group)?.status())
    }
}
