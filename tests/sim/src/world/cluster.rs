//! What operators want of the cluster: nodes that join, get another role, are replaced, drained and
//! removed; fsms that are created, placed and removed; and plugins that go missing.

use std::collections::{BTreeMap, BTreeSet};

use coracle_contract::MachineSpec;
use coracle_driver::Event;
use coracle_driver::directory::{
    DirectoryCommand, JoinToken, NewFsm, NewNode, NodeRole, Placement, PlacementStep, ReplicaRule,
};
use coracle_driver::steward::{LedGroup, Stop, spread};
use coracle_proto::{DEFAULT_PRIORITY, GroupId, NodeId, Role};

use super::operator::Asker;
use super::waiters::Purpose;
use super::{Action, World};
use crate::access;
use crate::attack::Attack;
use crate::invariants::Check;
use crate::invariants::access::FSMS;
use crate::plan::MS;
use crate::process::{EPOCH, Process};
use crate::watch::addresses;

/// How long a ticket is good for that is to be used for sure, nanoseconds.
pub(super) const LONG: u64 = 3600 * 1000 * MS;

/// One machine in so many has no ticket of its own.
const BORROWED_EVERY: u64 = 3;

/// A node that is drained stands for election after all the others.
const DRAINED_PRIORITY: u8 = 0;

/// One change of access in so many is an fsm of a tenant.
const CREATION_EVERY: u64 = 5;

/// What operators have done to the cluster.
#[derive(Debug, Default)]
pub(super) struct Cluster {
    /// Machines that have joined, or are about to.
    machines: u64,
    /// Nodes that are to lead nothing, with their life.
    drained: BTreeMap<NodeId, u64>,
    /// The file of a plugin has gone missing somewhere.
    lost_plugins: bool,
}

impl World {
    /// The fsms of the plan are created. Where members are to change at any time, the spare nodes join.
    pub(super) fn found_cluster(&mut self) {
        (1..=self.plan.groups).for_each(|number| self.create(number));
        if self.plan.faults.members {
            for _ in 0..self.plan.spares {
                self.join(NodeRole::Learner, LONG, None);
            }
        }
    }

    /// Does what an operator wants.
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
                // One is left for the clients.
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
        self.order([command].into(), Asker::Operator);
    }

    /// A command about tokens and tenants, or an fsm for a tenant that may have no room for it. One at a time: the slowest
    /// clusters take a few commands a second.
    fn change_access(&mut self, number: u64) {
        if self.invariants.directory().access.is_empty() {
            return self.order([access::founded()].into(), Asker::Operator);
        }
        let mut command = access::command(number, EPOCH + self.now);
        if number.is_multiple_of(CREATION_EVERY) {
            command = self.creation(0, &self.plan.spec(0, crate::spec()));
        }
        if let DirectoryCommand::CreateFsm(new) = &mut command {
            new.name = FSMS[(number / CREATION_EVERY) as usize % FSMS.len()].to_owned();
            // A host stages the plugin first: the nodes that had it may all have left since.
            for node in self.invariants.nodes() {
                let directory = self.running(node).map(|it| it.directory.state());
                if directory.is_some_and(|it| it.wants_plugin(&new.plugin)) {
                    self.store(node, new.plugin);
                }
            }
        }
        self.order([command].into(), Asker::Operator);
    }

    /// The name of the fsm with this number, taken modulo how many there are.
    fn name(&self, number: u64) -> Option<String> {
        let group = self.fsm(number)?;
        let (name, _) = self.invariants.directory().fsm_of(group)?;
        Some(name.to_owned())
    }

    /// A new machine joins with a ticket that is good for so long.
    pub(super) fn join(&mut self, role: NodeRole, time: u64, replaces: Option<NodeId>) {
        if self.cluster.machines == self.plan.spares {
            return;
        }
        self.cluster.machines += 1;
        let machine = self.plan.nodes + self.cluster.machines;
        // One in so many comes with the ticket of the machine before it, which was for one.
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
        self.order(steps.into(), Asker::Newcomer { replaces });
    }

    /// A machine has become this node, and starts.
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

    /// A node stops for good, because it was removed.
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

    /// A node gives up all its leaderships, and takes no others for so long.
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

    /// The node that leads a group, as the youngest of those who believe it.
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

    /// The file of a plugin is gone when a process starts again. Another node has it.
    fn lose_plugin(&mut self, node: NodeId) {
        let running = self.processes.get(&node).and_then(|it| it.running.as_ref());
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

    /// Those who count: a node that was removed may not know it yet, but nobody asks it any more.
    pub(super) fn members(&self) -> impl Iterator<Item = (NodeId, &Process)> {
        let nodes = self.invariants.nodes().into_iter();
        let known = nodes.filter_map(|node| Some((node, self.processes.get(&node)?)));
        known.filter(|(_, process)| process.lives_on())
    }

    /// What no node has any more is brought by an operator: plugins, and the authority's key.
    pub(super) fn bring_what_is_lost(&mut self) {
        if !self.members().any(|(_, process)| process.authority) {
            let processes = self.processes.values_mut();
            processes.for_each(|process| process.authority = true);
        }
        // Where no disk was at fault there is nothing to bring: nobody may have removed what is needed.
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
