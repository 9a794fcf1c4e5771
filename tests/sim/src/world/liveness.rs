//! Checks that the cluster recovers within a bounded time after the faults end.

use coracle_driver::Event;
use coracle_driver::fsm::WorkerState;
use coracle_proto::{GroupId, NodeId};

use super::World;
use crate::invariants::{Check, Harm, violated};
use crate::plan::MS;
use crate::process::Process;

/// Operations that every client has to complete after the faults.
const OPERATIONS: u64 = 2;

/// How long a cluster without a quorum is watched, nanoseconds.
const HOPELESS: u64 = 3000 * MS;

/// The interval between checks for recovery, in nanoseconds.
const INTERVAL: u64 = 20 * MS;

impl World {
    /// Ends the fault phase: starts all nodes and makes the network reliable. One disk may stay nearly full.
    pub(super) fn heal(&mut self) -> Check {
        self.healed = true;
        self.trace.remark(self.now, || "nemesis: healed".into());
        self.network.heal();
        self.bring_what_is_lost();
        self.leave_one_short();
        for node in self.node_ids() {
            self.undrain(node);
            if let Some(process) = self.processes.get_mut(&node) {
                process.heal();
                // A fault may still be in progress.
                let power = process.harms.contains(&Harm::Power);
                if process.harms.iter().any(|harm| harm.is_passing()) {
                    self.stop(node, power, 0);
                }
            }
            if let Some(process) = self.processes.get_mut(&node) {
                process.harms.retain(|harm| !harm.is_passing());
            }
            self.tell_zones(node);
            self.start(node)?;
            self.look_for_room(node);
            for peer in self.node_ids() {
                self.tell(node, Event::PeerUp(peer));
            }
        }
        self.tell_who_is_unfit();
        Ok(())
    }

    /// Runs until every group has committed a new write and served a linearizable read, all clients have made progress,
    /// and all replicas agree.
    pub(super) fn converge(&mut self) -> Check {
        let goals: Vec<_> = self
            .clients
            .iter()
            .map(|client| client.done + OPERATIONS)
            .collect();
        let mut end = self.now + self.plan.liveness;
        let mut is_extended = false;
        // Without a quorum no progress is expected. The invariants check that no node claims any.
        if self.quorum_is_lost() {
            if self.plan.atlas.keeps_a_quorum(self.plan.nodes) {
                return violated("atlas", "most of the disks are good, and no quorum is left");
            }
            self.count("quorum lost and refused");
            return self.run_until(self.now + HOPELESS);
        }
        let mut proves = false;
        loop {
            self.free_who_must_lead();
            if !proves && self.orders.are_done() {
                proves = true;
                let groups = self.invariants.fsms();
                if let Some(client) = self.clients.first_mut() {
                    client.must_prove(groups);
                }
            }
            let waits = self.clients.iter().zip(&goals);
            let waits = waits.filter(|(client, goal)| client.done < **goal || client.owes());
            let waits = waits.count();
            // The replicas can only stay equal once the clients stop sending requests.
            self.resting |= proves && waits == 0;
            if self.resting && self.agree() && self.unsettled().is_none() {
                return Ok(());
            }
            if self.now > end && self.is_refused() {
                self.count("no quorum of good copies and refused");
                return Ok(());
            }
            if self.now > end && self.resting && !std::mem::replace(&mut is_extended, true) {
                end += self.replication_time().min(self.plan.liveness);
            }
            if self.now > end {
                return self.stuck(waits);
            }
            self.run_until(self.now + INTERVAL)?;
        }
    }

    /// Returns the nanoseconds that the plan's replication window needs to carry the largest backlog of a replica. With
    /// a window of one entry, a correct leader can need more than the whole recovery time.
    fn replication_time(&self) -> u64 {
        let backlogs = self.wanted_groups().flat_map(|group| {
            let committed = self.invariants.committed_entries(group);
            let members = self.state_machines(group).into_iter();
            members.filter_map(move |node| committed.checked_sub(self.applied(node, group)?))
        });
        let settings = &self.plan.settings;
        let window = (settings.max_append_entries * settings.max_inflight_appends) as u64;
        let round_trips = backlogs.max().unwrap_or(0) / window;
        round_trips.saturating_mul(2 * self.plan.network_latency + self.plan.disk_latency)
    }

    /// Returns whether so many nodes will never run again that no leader can be elected.
    fn quorum_is_lost(&self) -> bool {
        self.wanted_groups().any(|group| {
            let configuration = self.invariants.configuration(group);
            let voters = configuration.voters.iter();
            // A voter that has not yet received its join response keeps retrying, and then starts.
            let gone = |node| self.processes.get(node).is_none_or(Process::is_gone);
            let lost = voters.filter(|replica| gone(&replica.node)).count();
            2 * lost >= configuration.voters.len()
        })
    }

    /// Returns whether the run allows damage to a quorum and a node or state machine has reported damage. For example,
    /// every copy of a snapshot may be corrupt.
    fn is_refused(&self) -> bool {
        let stands_still = |process: &Process| {
            let running = process.running.iter();
            let mut workers = running.flat_map(|running| running.workers.values());
            workers.any(|worker| {
                matches!(
                    worker.status().state,
                    WorkerState::WaitingForSnapshot { .. }
                        | WorkerState::Halted { .. }
                        | WorkerState::Quarantined(_)
                )
            })
        };
        let mut processes = self.processes.values();
        !self.plan.atlas.keeps_a_quorum(self.plan.nodes)
            && self.processes.values().any(Process::is_damaged)
            && processes.any(|process| process.lost || stands_still(process))
    }

    /// Returns whether every replica has applied everything that is known to be committed.
    fn agree(&self) -> bool {
        let behind = |group: GroupId| {
            let committed = self.invariants.committed_entries(group);
            let members = self.state_machines(group).into_iter();
            let lost = |node: &NodeId| {
                self.processes
                    .get(node)
                    .is_none_or(|process| !process.lives_on())
            };
            let mut applied = members
                .filter(|node| !lost(node))
                .map(|node| self.applied(node, group));
            applied.any(|applied| applied != Some(committed)) || !self.is_one(group)
        };
        !self.wanted_groups().any(behind)
    }

    /// Returns the groups that must recover.
    pub(super) fn wanted_groups(&self) -> impl Iterator<Item = GroupId> + use<> {
        let fsms = self.invariants.fsms().into_iter();
        std::iter::once(GroupId::SYSTEM).chain(fsms)
    }

    /// Returns the nodes that run a group's state machine, according to the committed configuration.
    pub(super) fn state_machines(&self, group: GroupId) -> Vec<NodeId> {
        let configuration = self.invariants.configuration(group);
        let members = configuration.members();
        let full = members.difference(&configuration.witnesses);
        full.map(|replica| replica.node).collect()
    }

    fn applied(&self, node: NodeId, group: GroupId) -> Option<u64> {
        let running = self.processes.get(&node)?.running.as_ref()?;
        Some(running.workers.get(&group)?.status().applied)
    }

    fn stuck(&self, waits: usize) -> Check {
        let mut text = format!("{waits} clients still wait");
        if let Some(unsettled) = self.unsettled() {
            text += &format!("; {unsettled}");
        }
        for group in self.invariants.groups() {
            let committed = self.invariants.committed_entries(group);
            text += &format!("; {group} has committed {committed}, applied");
            for node in self.processes.keys() {
                let applied = self.applied(*node, group);
                text += &format!(" {node}: {applied:?}");
            }
        }
        for (node, process) in &self.processes {
            let Some(running) = &process.running else {
                continue;
            };
            for status in running.node.statuses() {
                let now = self.now;
                self.trace.remark(now, || format!("{node} {status:?}"));
            }
            for worker in running.workers.values() {
                let now = self.now;
                self.trace
                    .remark(now, || format!("{node} {:?}", worker.status()));
            }
        }
        violated("liveness", text)
    }
}
