//! Simulates poison commands, which halt the state machine on some or all nodes, and the operator who recovers from
//! them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use coracle_driver::Event;
use coracle_driver::fsm::{Worker, WorkerState, WorkerStatus};
use coracle_driver::payload::Body;
use coracle_driver::task::Command;
use coracle_proto::{GroupId, Index, NodeId, Role};

use super::waiters::Purpose;
use super::{Action, World};
use crate::invariants::Harm;
use crate::plan::MS;

/// The maximum interval between the operator's checks, in nanoseconds.
const INTERVAL: u64 = 400 * MS;

/// The share of restarts that switch to a release without the bug.
const BETTER_PER_MILLE: u64 = 300;

/// The operator's state for recovering from poison commands.
#[derive(Debug, Default)]
pub(super) struct Poisoned {
    inspects: bool,
    /// How far any node has ever applied each log.
    furthest: BTreeMap<GroupId, Index>,
    /// How far any snapshot of each log has ever reached.
    saved: BTreeMap<GroupId, Index>,
}

impl Poisoned {
    pub(super) fn applied(&mut self, status: &WorkerStatus) {
        let furthest = self.furthest.entry(status.group).or_default();
        *furthest = status.applied.max(*furthest);
        let saved = self.saved.entry(status.group).or_default();
        *saved = status.snapshot_index.max(*saved);
    }
}

impl World {
    /// A client sends a command that these nodes cannot apply.
    pub(super) fn poison(&mut self, node: NodeId, group: GroupId, weak: &BTreeSet<u64>) {
        for node in weak {
            if let Some(process) = self.processes.get_mut(&NodeId(*node)) {
                process.set_weak(true);
            }
        }
        let waiter = self.waiter(Purpose::Poison);
        let command = Command {
            body: Bytes::from(format!("host-fault {}", waiter.0)),
            key: None,
            caller: None,
        };
        let event = Event::Propose {
            group,
            proposal: coracle_driver::Proposal::Command(command),
            waiter,
        };
        self.tell(node, event);
        if !std::mem::replace(&mut self.poisoned.inspects, true) {
            self.after(INTERVAL, Action::Inspect);
        }
    }

    /// Returns whether a poison command, as opposed to a disk fault, can explain a halted worker.
    pub(super) fn may_stand_still(&self, node: NodeId) -> bool {
        let process = self.processes.get(&node);
        self.plan.faults.poison
            && process.is_some_and(|process| !process.harms.contains(&Harm::Power))
    }

    /// Sometimes switches a starting node to a fixed release. This never happens while an entry may be about to be
    /// skipped, because the node would apply the entry and report results that are later undone.
    pub(super) fn cure_at_times(&mut self, node: NodeId) {
        let weak = self
            .processes
            .get(&node)
            .is_some_and(|process| process.weak);
        if weak && !self.stands_still() && self.random.chance(BETTER_PER_MILLE) {
            self.cure(node);
        }
    }

    fn cure(&mut self, node: NodeId) {
        if let Some(process) = self.processes.get_mut(&node) {
            process.set_weak(false);
        }
    }

    fn stands_still(&self) -> bool {
        let running = self
            .processes
            .values()
            .filter_map(|process| process.running.as_ref());
        let mut workers = running.flat_map(|running| running.workers.values());
        workers.any(|worker| worker.status().stuck.is_some())
    }

    /// Checks every fsm for halted replicas. This includes fsms being removed, which must still apply their removal.
    pub(super) fn inspect(&mut self) {
        self.release_skip_holds();
        let directory = Arc::clone(self.invariants.directory());
        for fsm in directory.fsms.values() {
            self.help(fsm.group);
        }
        let pause = self.random.between(INTERVAL / 20, INTERVAL);
        self.after(pause, Action::Inspect);
    }

    fn help(&mut self, group: GroupId) {
        let Some((leader, status)) = self.leading(group) else {
            return;
        };
        if status.quarantine().is_some() && self.transfer_to_halted_voter(leader, group) {
            return;
        }
        let halted = matches!(status.state, WorkerState::Halted { .. });
        let fetches = matches!(
            status.state,
            WorkerState::WaitingForPlugin { .. } | WorkerState::WaitingForSnapshot { .. }
        );
        match status.stuck {
            Some(index) if self.may_skip(leader, group, index) => {
                self.record_skip_hold(leader, group, index);
                let waiter = self.waiter(Purpose::Poison);
                let event = Event::Skip {
                    group,
                    index,
                    waiter,
                };
                self.tell(leader, event);
            }
            // A restart would cancel the fetch, which may take longer than the interval between checks.
            Some(_) if fetches => {}
            // The nodes that could apply the entry may never return. A replica can also be halted without such an
            // entry, if it applied the entry and a later one was skipped before it restarted with the bug.
            stuck if self.healed && (stuck.is_some() || halted) => {
                self.cure(leader);
                self.stop(leader, false, 10 * MS);
            }
            Some(_) => {}
            None if self.has_halted(group) => {
                let event = Event::ProposeHost {
                    group,
                    entry: Body::Checkpoint,
                    waiter: None,
                };
                self.tell(leader, event);
            }
            None => {}
        }
    }

    /// Asks a quarantined leader to transfer its leadership to a halted voter, and returns false if no voter is halted.
    /// A quarantined replica can neither skip an entry nor save a snapshot for the others.
    fn transfer_to_halted_voter(&mut self, leader: NodeId, group: GroupId) -> bool {
        let configuration = self.invariants.configuration(group);
        let is_halted = |node: &NodeId| {
            self.status_of(*node, group)
                .is_some_and(|status| matches!(status.state, WorkerState::Halted { .. }))
        };
        let voters = configuration.voters.iter();
        let to = voters.map(|voter| voter.node).find(is_halted);
        if to.is_some() {
            self.count("transfers to a halted voter");
            let waiter = self.waiter(Purpose::Group(group));
            self.tell(leader, Event::Transfer { group, to, waiter });
        }
        to.is_some()
    }

    /// Returns whether the operator may skip an entry, which requires every responding replica to be halted there or
    /// outvoted before the entry.
    ///
    /// An unresponsive node may have applied the entry, so client commands are not skipped without that node. A
    /// replica cannot undo an entry in its snapshot, so such an entry is not skipped if arbitrary membership changes
    /// may remove all other replicas.
    fn may_skip(&self, leader: NodeId, group: GroupId, index: Index) -> bool {
        let is_saved = self
            .poisoned
            .saved
            .get(&group)
            .is_some_and(|saved| *saved >= index);
        let may_lose_state = is_saved && self.plan.faults.members;
        let harmless = self.invariants.is_alone(group, index) && !may_lose_state;
        let furthest = self.poisoned.furthest.get(&group);
        let stands_still = |node: NodeId| {
            let process = self.processes.get(&node);
            let running = process.and_then(|process| process.running.as_ref());
            let worker = running.and_then(|running| running.workers.get(&group));
            let reached = node == leader || self.reaches(leader, node);
            match worker.filter(|_| reached).map(Worker::status) {
                Some(status) if status.snapshot_has_skipped_entry => harmless,
                Some(status) if is_outvoted_before(&status, index) => true,
                Some(status) => status.stuck == Some(index),
                None => harmless || process.is_none_or(|process| !process.lives_on()),
            }
        };
        (harmless || furthest.is_none_or(|furthest| *furthest < index))
            && self.state_machines(group).into_iter().all(stands_still)
    }

    fn leading(&self, group: GroupId) -> Option<(NodeId, WorkerStatus)> {
        let mut processes = self.processes.values();
        processes.find_map(|process| {
            let running = process.running.as_ref()?;
            let raft = running.node.status(group)?.raft;
            let worker = running.workers.get(&group)?;
            (raft.role == Role::Leader).then(|| (process.id, worker.status()))
        })
    }

    fn has_halted(&self, group: GroupId) -> bool {
        let running = self
            .processes
            .values()
            .filter_map(|process| process.running.as_ref());
        let mut workers = running.filter_map(|running| running.workers.get(&group));
        workers.any(|worker| matches!(worker.status().state, WorkerState::Halted { .. }))
    }
}

/// Returns true if a replica has not applied the entry at `index` and never will, because it must discard its state.
fn is_outvoted_before(status: &WorkerStatus, index: Index) -> bool {
    let quarantine = status.quarantine();
    quarantine.is_some_and(|quarantine| quarantine.is_outvoted() && quarantine.through < index)
}
