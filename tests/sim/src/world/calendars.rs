//! Simulates wall clocks that are wrong by days or years. Nodes compare their clocks, and an operator resolves the
//! cases that no majority can decide.

use std::collections::BTreeSet;

use coracle_driver::payload::Body;
use coracle_driver::timekeeper::{ClockPeers, ClockStatus, Timekeeper};
use coracle_driver::{Event, Unfit};
use coracle_proto::{GroupId, NodeId, Role};

use super::{Action, World};
use crate::invariants::{Check, violated};
use crate::plan::MS;
use crate::process::{EPOCH, MAX_OFFSET};

/// The interval between comparisons. Like the election timeout, it is shorter than in production.
const INTERVAL: u64 = 100 * MS;

/// The share of rounds in which an operator intervenes during the fault phase.
const OPERATOR_PER_MILLE: u64 = 50;

/// The clock faults so far, which determine whether replicated time is allowed to be ahead.
#[derive(Debug, Default)]
pub(super) struct ClockFaults {
    /// The nodes whose wall clock was ever wrong.
    wrong: BTreeSet<NodeId>,
    /// Whether a node's clock was wrong before its first comparison.
    began_wrong: bool,
    /// Whether that node also reached no peer, or was behind and so cannot distinguish a forward jump from a
    /// correction.
    began_blind: bool,
}

impl ClockFaults {
    /// Returns whether replicated time is allowed to be ahead. Clock jumps never justify that, and neither does a
    /// single clock that starts wrong but can be compared.
    fn may_be_ahead(&self) -> bool {
        self.began_blind || self.began_wrong && self.wrong.len() > 1
    }
}

impl World {
    /// Runs one round of clock comparisons on every node.
    pub(super) fn compare_calendars(&mut self) -> Check {
        self.after(INTERVAL, Action::CompareCalendars);
        for node in self.node_ids() {
            self.ask_for_calendars(node);
        }
        let may_be_ahead = self.calendars.may_be_ahead();
        if let Some((node, group)) = self.ahead().filter(|_| !may_be_ahead) {
            let text = format!("the time of {group} has run ahead at {node}");
            return violated("time", text);
        }
        if self.healed || may_be_ahead && self.random.chance(OPERATOR_PER_MILLE) {
            for node in self.node_ids() {
                self.mend_time(node);
            }
        }
        Ok(())
    }

    pub(super) fn set_calendar(&mut self, node: NodeId, skew: i64) {
        if let Some(process) = self.processes.get_mut(&node) {
            process.skew = skew;
            self.calendars.wrong.extend((skew != 0).then_some(node));
        }
    }

    /// Describes a remaining clock problem, if there is one.
    pub(super) fn wrong_time(&self) -> Option<String> {
        let mut processes = self.processes.values();
        let doubted = processes.find_map(|process| {
            let standing = process.running.as_ref()?.keeper.as_ref()?.standing();
            (standing != ClockStatus::Trusted).then(|| format!("{} is {standing:?}", process.id))
        });
        let ahead = self.ahead().filter(|_| self.plan.faults.calendars);
        doubted.or(ahead.map(|(node, group)| format!("{group} is ahead at {node}")))
    }

    /// Returns a replica whose time is far ahead of the true time.
    fn ahead(&self) -> Option<(NodeId, GroupId)> {
        self.processes.values().find_map(|process| {
            let mut workers = process.running.as_ref()?.workers.iter();
            let latest = EPOCH + self.now + MAX_OFFSET;
            let (group, _) = workers.find(|(_, worker)| worker.status().totals.time > latest)?;
            Some((process.id, *group))
        })
    }

    fn keeper(&mut self, node: NodeId) -> Option<&mut Timekeeper> {
        self.running(node)?.keeper.as_mut()
    }

    fn company(&self, node: NodeId) -> Option<ClockPeers> {
        let running = self.processes[&node].running.as_ref()?;
        let system = running.node.status(GroupId::SYSTEM)?.raft;
        let directory = running.workers.get(&GroupId::SYSTEM);
        let nodes = self.processes.keys().copied();
        Some(ClockPeers {
            voters: system
                .configuration
                .voters
                .iter()
                .map(|voter| voter.node)
                .collect(),
            connected: nodes.filter(|peer| self.reaches(node, *peer)).collect(),
            older: BTreeSet::new(),
            has_leader: system.leader.is_some(),
            logged: directory.map_or(0, |worker| worker.status().totals.time),
        })
    }

    fn ask_for_calendars(&mut self, node: NodeId) -> Option<()> {
        let company = self.company(node)?;
        let (now, skew) = (
            self.processes[&node].clocks(self.now),
            self.processes[&node].skew,
        );
        let keeper = self.keeper(node)?;
        let begins_wrong = keeper.standing() == ClockStatus::Comparing && skew != 0;
        let asked = keeper.poll(now, company);
        let is_alone = asked.is_empty() && keeper.standing() != ClockStatus::Comparing;
        self.calendars.began_wrong |= begins_wrong;
        self.calendars.began_blind |= begins_wrong && (is_alone || skew < 0);
        for peer in asked {
            let there = self.processes[&peer].clocks(self.now);
            let told = self.keeper(peer)?.tell(there);
            self.keeper(node)?.heard(now, peer, now.monotonic, told);
        }
        let standing = self.keeper(node)?.standing();
        let before = std::mem::replace(&mut self.running(node)?.standing, standing);
        if before != standing {
            self.count(match standing {
                ClockStatus::Wrong => "calendars outvoted",
                ClockStatus::Held => "calendars held",
                _ => "calendars trusted",
            });
            self.tell(node, Event::Comparing(false));
            self.tell(
                node,
                Event::Unfit(Unfit::Clock, standing == ClockStatus::Wrong),
            );
        }
        Some(())
    }

    /// Accepts a node's wall clock, and rewinds the time of the groups that the node leads.
    fn mend_time(&mut self, node: NodeId) -> Option<()> {
        let now = self.processes[&node].clocks(self.now);
        if self.keeper(node)?.accept(now) {
            self.count("calendars accepted");
        }
        let latest = self.keeper(node)?.time(now) + MAX_OFFSET;
        for status in self.running(node)?.node.statuses() {
            let (group, entry, waiter) = (status.group, Body::Rewind, None);
            let worker = self.running(node)?.workers.get(&group);
            let is_ahead = worker.is_some_and(|worker| worker.status().totals.time > latest);
            if is_ahead && status.raft.role == Role::Leader {
                self.count("times brought back");
                let event = Event::ProposeHost {
                    group,
                    entry,
                    waiter,
                };
                self.tell(node, event);
            }
        }
        Some(())
    }
}
