//! Operator actions on the cluster: adding, replacing, draining and removing nodes, changing roles, and creating,
//! placing and removing fsms. Also simulates lost plugin files.

use std::collections::{BTreeMap, BTreeSet};

use coracle_contract::MachineSpec;
use coracle_driver::Event;
use coracle_driver::directory::{
    DirectoryCommand, JoinToken, NewFsm, NewNode, NodeRole, Placement, PlacementStep, ReplicaRule,
};
use coracle_driver::steward::{LedGroup, Stop, spread};
use coracle_proto::{DEFAULT_PRIORITY, GroupId, NodeId, Role};

use super::operator::Requester;
use super::waiters::Purpose;
use super::{Action, World};
use crate::access;
use crate::attack::Attack;
use crate::invariants::Check;
use crate::invariants::access::FSMS;
use crate::plan::MS;
use crate::process::{EPOCH, Process};
use crate::watch::addresses;

/// The lifetime of a ticket that must not expire during the run, in nanoseconds.
pub(super) const LONG: u64 = 3600 * 1000 * MS;

/// One in this many joining machines reuses another machine's ticket.
const BORROWED_EVERY: u64 = 3;

/// A node that is drained stands for election after all the others.
const DRAINED_PRIORITY: u8 = 0;

/// One in this many access control actions creates an fsm for a tenant.
const CREATION_EVERY: u64 = 5;

/// What operators have done to the cluster.
#[derive(Debug, Default)]
pub(super) struct Cluster {
    /// Machines that have joined, or are about to.
    machines: u64,
    /// The drained nodes, with their incarnation numbers.
    drained: BTreeMap<NodeId, u64>,
    /// The file of a plugin has gone missing somewhere.
    lost_plugins: bool,
}

impl World {
    /// Creates the plan's fsms. In runs with membership changes, also joins the spare nodes.
    pub(super) fn found_cluster(&mut self) {
        (1..=self.plan.groups).for_each(|number| self.create(number));
        if self.plan.faults.members {
            for _ in 0..self.plan.spares {
                self.join(NodeRole::Learner, LONG, None);
            }
        }
    }

    /// Performs an operator action.
    pub(super) fn operate(&mut self, attack: Attack) {
        let expected = None;
        let command = match attack {
            Attack::Join { role, time } => return self.join(role.into(), time, None),
            Attack::Drain { node, time } => return self.drain(NodeId(node), time),
            Attack::Spread => return self.spread(),
            Attack::Create { fsm } => return self.create(fsm),
            Attack::LosePlugin { node } => return self.lose_plugin(NodeId(node)),
            Attack::Access { number } => return self.change_access(number),
            Attack::Role { node, role } => DirectoryCommand::SetNodeRole {
                node: NodeId(node),
                role: role.into(),
                expected,
            },
            Attack::Replace { node, by } => DirectoryCommand::ReplaceNode {
                old: NodeId(node),
                new: NodeId(by),
                expected,
            },
            Attack::Remove { node } => DirectoryCommand::RemoveNode {
                node: NodeId(node),
                expected,
            },
            Attack::Place { fsm, on } => {
                let Some(name) = self.name(fsm) else {
                    return;
                };
                let nodes: Vec<_> = on.into_iter().map(NodeId).collect();
                let placement = match nodes.is_empty() {
                    true => Placement::All,
                    false => Placement::Nodes(nodes),
                };
                DirectoryCommand::PlaceFsm { name, placement }
            }
            Attack::Retire { fsm } => {
                // Keep at least one fsm for the clients.
                let left = self.invariants.fsms().len() > 1 + self.orders.retirements();
                let Some(name) = self.name(fsm).filter(|_| left) else {
                    return;
                };
                DirectoryCommand::RetireFsm { name }
            }
            Attack::Replicas { fsm, count } => {
                let Some(group) = self.fsm(fsm) else {
                    return;
                };
                // A host refuses fewer replicas than the zones that commits wait for.
                let count = count.max(1 + u8::from(self.plan.settings.zones));
                DirectoryCommand::Placement(PlacementStep::SetCount {
                    group,
                    count,
                    by_admin: true,
                })
            }
            Attack::ReplaceAfter { seconds } => {
                DirectoryCommand::Placement(PlacementStep::SetClusterRule {
                    rule: ReplicaRule::default(),
                    replace_after_seconds: seconds,
                })
            }
            _ => return,
        };
        self.order([command].into(), Requester::Operator);
    }

    /// Changes tokens or tenants, or creates an fsm that may exceed its tenant's quota. Only one such request runs at a
    /// time, because the slowest clusters commit only a few commands per second.
    fn change_access(&mut self, number: u64) {
        if self.invariants.directory().access.is_empty() {
            return self.order([access::founded()].into(), Requester::Operator);
        }
        let mut command = access::command(number, EPOCH + self.now);
        if number.is_multiple_of(CREATION_EVERY) {
            command = self.creation(0, &self.plan.spec(0, crate::spec()));
        }
        if let DirectoryCommand::CreateFsm(new) = &mut command {
            new.name = FSMS[(number / CREATION_EVERY) as usize % FSMS.len()].to_owned();
            // A host stages the plugin first: the nodes that had it may all have left since.
            for node in self.invariants.nodes() {
                let directory = self.running(node).map(|running| running.directory.state());
                if directory.is_some_and(|directory| directory.wants_plugin(&new.plugin)) {
                    self.store(node, new.plugin);
                }
            }
        }
        self.order([command].into(), Requester::Operator);
    }

    /// Returns the name of the fsm at index `number`, modulo the number of fsms.
    fn name(&self, number: u64) -> Option<String> {
        let group = self.fsm(number)?;
        let (name, _) = self.invariants.directory().fsm_of(group)?;
        Some(name.to_owned())
    }

    /// Joins a new machine with a ticket that is valid for `time`.
    pub(super) fn join(&mut self, role: NodeRole, time: u64, replaces: Option<NodeId>) {
        if self.cluster.machines == self.plan.spares {
            return;
        }
        self.cluster.machines += 1;
        let machine = self.plan.nodes + self.cluster.machines;
        // Some machines reuse the previous machine's single-use ticket.
        let borrowed = time != LONG && machine.is_multiple_of(BORROWED_EVERY);
        let id = machine - u64::from(borrowed);
        let token = JoinToken {
            verifier: [0; 32],
            role,
            expires: EPOCH + self.now + time,
            uses_left: 1,
        };
        let (quic, http) = addresses(machine);
        let new = NewNode {
            token: id,
            key: [machine as u8; 32],
            name: None,
            quic,
            http,
        };
        let steps = [
            DirectoryCommand::CreateToken { id, token },
            DirectoryCommand::AddNode(new),
        ];
        self.order(steps.into(), Requester::Newcomer { replaces });
    }

    /// Starts a node that was just admitted to the cluster.
    pub(super) fn admit(&mut self, node: NodeId) {
        let nodes = self.invariants.nodes();
        let time = self.random.below(500 * MS);
        if let Some(process) = self.processes.get_mut(&node)
            && !process.joined
        {
            process.joined = true;
            process.peers = nodes.into_iter().collect();
            self.place(node);
            self.after(time, Action::Start { node });
        }
    }

    /// Permanently stops a node that was removed.
    pub(super) fn leave(&mut self, node: NodeId, stop: Stop) -> Check {
        let text = || format!("{node} was removed and stops: {stop:?}");
        self.trace.remark(self.now, text);
        self.invariants.left(node)?;
        self.count(match stop {
            Stop::Removed => "removed node stopped",
            Stop::RefusedBy(_) => "removed node refused by the others",
        });
        self.stop(node, false, 0);
        if let Some(process) = self.processes.get_mut(&node) {
            process.removed = true;
        }
        Ok(())
    }

    /// Moves all leaderships off a node, and keeps them off for `time`.
    fn drain(&mut self, node: NodeId, time: u64) {
        let life = self.life(node);
        self.cluster.drained.insert(node, life);
        self.tell(node, Event::SetPriority(DRAINED_PRIORITY));
        self.hand_over(node, None);
        self.after(time, Action::Undrain { node });
    }

    pub(super) fn is_drained(&self, node: NodeId) -> bool {
        self.cluster.drained.get(&node) == Some(&self.life(node))
    }

    pub(super) fn undrain(&mut self, node: NodeId) {
        let life = self.life(node);
        if self.cluster.drained.remove(&node) != Some(life) {
            return;
        }
        let directory = self.invariants.directory();
        let known = directory.members.nodes.get(&node);
        let priority = known.map_or(DEFAULT_PRIORITY, |node| node.priority);
        self.tell(node, Event::SetPriority(priority));
    }

    /// The leaderships are spread over the nodes.
    fn spread(&mut self) {
        let directory = self.invariants.directory().clone();
        let fsms = directory.fsms.iter().filter(|(_, fsm)| !fsm.retiring);
        let led = fsms.filter_map(|(name, fsm)| {
            Some(LedGroup {
                fsm: name.clone(),
                group: fsm.group,
                leader: self.leader_of(fsm.group)?,
                configuration: self.invariants.configuration(fsm.group),
            })
        });
        let led: Vec<_> = led.collect();
        let drained: BTreeSet<_> = self.cluster.drained.keys().copied().collect();
        for step in spread(&directory, &drained, &led) {
            let waiter = self.waiter(Purpose::Group(step.group));
            let event = Event::Transfer {
                group: step.group,
                to: Some(step.to),
                waiter,
            };
            self.count("leaderships spread");
            self.tell(step.from, event);
        }
    }

    /// Returns the most recent leader among the nodes that believe they lead the group.
    fn leader_of(&self, group: GroupId) -> Option<NodeId> {
        let statuses = self.processes.iter().filter_map(|(id, process)| {
            let status = process.running.as_ref()?.node.status(group)?;
            let leads = status.raft.role == Role::Leader;
            leads.then_some((status.raft.hard_state.term, *id))
        });
        statuses.max().map(|(_, id)| id)
    }

    pub(super) fn creation(&self, number: u64, spec: &MachineSpec) -> DirectoryCommand {
        let voters = self
            .invariants
            .directory()
            .members
            .with_role(NodeRole::Voter);
        let mut nodes: Vec<_> = voters.into_iter().collect();
        if nodes.is_empty() {
            nodes = (1..=self.plan.nodes).map(NodeId).collect();
        }
        DirectoryCommand::CreateFsm(NewFsm {
            name: format!("f{number}"),
            plugin: spec.plugin,
            config: spec.config.clone(),
            limits: spec.limits,
            nodes,
        })
    }

    /// Restarts a node without a plugin file that another node still has.
    fn lose_plugin(&mut self, node: NodeId) {
        let running = self
            .processes
            .get(&node)
            .and_then(|process| process.running.as_ref());
        let workers = running.iter().flat_map(|running| running.workers.values());
        let mut plugins = workers.filter_map(|worker| Some(worker.status().spec?.plugin));
        let Some(plugin) = plugins.find(|plugin| *plugin != MachineSpec::NATIVE) else {
            return;
        };
        drop(plugins);
        if self.has_another(node, &plugin) {
            self.processes[&node].plugins.set_present(plugin, false);
            self.cluster.lost_plugins = true;
            self.stop(node, false, 50 * MS);
        }
    }

    /// Returns the current members. This excludes removed nodes, even if they have not learned of their removal.
    pub(super) fn members(&self) -> impl Iterator<Item = (NodeId, &Process)> {
        let nodes = self.invariants.nodes().into_iter();
        let known = nodes.filter_map(|node| Some((node, self.processes.get(&node)?)));
        known.filter(|(_, process)| process.lives_on())
    }

    /// Lets the operator supply missing plugins, immediately if the fault phase is over.
    pub(super) fn note_lost_plugins(&mut self) {
        self.cluster.lost_plugins = true;
        if self.healed {
            self.bring_what_is_lost();
        }
    }

    /// Has an operator supply the plugins and the certificate authority's key if no node has them any more.
    pub(super) fn bring_what_is_lost(&mut self) {
        if !self.members().any(|(_, process)| process.authority) {
            let processes = self.processes.values_mut();
            processes.for_each(|process| process.authority = true);
        }
        // Supply nothing unless a fault caused the loss, so that a wrongly deleted plugin is detected.
        if !self.cluster.lost_plugins && !self.processes.values().any(|process| process.lost) {
            return;
        }
        for plugin in crate::plugins() {
            if !self.has_another(NodeId(0), &plugin) {
                for node in self.node_ids() {
                    self.store(node, plugin);
                }
            }
        }
    }
}
