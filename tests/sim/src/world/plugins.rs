//! Distributes plugins to the nodes.
//!
//! As in production, a plugin is registered in the directory before any node stores it. An fsm is created or upgraded
//! once a majority, including the node that proposes the upgrade, has stored the plugin.

use coracle_contract::{Digest, Machines};
use coracle_driver::Event;
use coracle_driver::directory::{DirectoryCommand, MAX_UNUSED_PLUGIN_BYTES, Plugin};
use coracle_driver::payload::Body;
use coracle_proto::{GroupId, Instant, NodeId};

use super::World;
use super::operator::Requester;
use super::waiters::Purpose;
use crate::attack::Failure;

/// The action to take once a majority has stored a plugin.
#[derive(Debug, Clone, Copy)]
pub(super) enum Plan {
    /// Create the fsm with this number.
    Create { number: u64 },
    /// Ask this node to upgrade a group.
    Upgrade {
        node: NodeId,
        group: GroupId,
        version: u64,
        fails: Option<Failure>,
    },
}

impl Plan {
    fn plugin(self) -> Digest {
        match self {
            Self::Create { .. } => crate::spec().plugin,
            Self::Upgrade { version, fails, .. } => crate::spec_of(version, fails).plugin,
        }
    }

    /// Returns the node that will propose the upgrade entry.
    fn proposer(self) -> Option<NodeId> {
        match self {
            Self::Create { .. } => None,
            Self::Upgrade { node, .. } => Some(node),
        }
    }

    /// Returns the directory commands that must commit first.
    fn steps(self) -> Vec<DirectoryCommand> {
        let (digest, plugin) = (self.plugin(), described());
        let mut steps = vec![DirectoryCommand::RegisterPlugin { digest, plugin }];
        if let Self::Upgrade { group, .. } = self {
            let plugin = digest;
            steps.push(DirectoryCommand::PlanUpgrade { group, plugin });
        }
        steps
    }
}

impl World {
    /// Requests an upgrade of all fsms.
    pub(super) fn upgrade(&mut self, node: NodeId, version: u64, fails: Option<Failure>) {
        for group in self.invariants.fsms() {
            self.prepare(Plan::Upgrade {
                node,
                group,
                version,
                fails,
            });
        }
    }

    pub(super) fn create(&mut self, number: u64) {
        self.prepare(Plan::Create { number });
    }

    fn prepare(&mut self, plan: Plan) {
        self.order(plan.steps().into(), Requester::Stager(plan));
    }

    /// Continues a deployment after its plugin was registered in the directory.
    pub(super) fn prepared(&mut self, plan: Plan) {
        if !self.stage(plan.plugin(), plan.proposer()) {
            self.prepare(plan);
            return;
        }
        match plan {
            Plan::Create { number } => {
                let create = match self.creation(number, &self.plan.spec(0, crate::spec())) {
                    // Every second log starts at a high index, like that of an fsm created from a snapshot.
                    DirectoryCommand::CreateFsm(fsm) if number % 2 == 1 => {
                        DirectoryCommand::CreateFsmAbove {
                            fsm,
                            base: (1 << 52) - 7,
                        }
                    }
                    create => create,
                };
                match self.with_replicas(create) {
                    Some(create) => self.order([create].into(), Requester::Operator),
                    None => self.prepare(plan),
                }
            }
            Plan::Upgrade {
                node,
                group,
                version,
                fails,
            } => {
                let waiter = self.waiter(Purpose::Group(group));
                if let Some(process) = self.processes.get(&node) {
                    self.waiters
                        .holds
                        .insert(waiter, (node, process.life, plan.plugin()));
                }
                let event = Event::ProposeHost {
                    group,
                    entry: Body::Activate(self.plan.spec(version, crate::spec_of(version, fails))),
                    waiter: Some(waiter),
                };
                self.tell(node, event);
            }
        }
    }

    /// Stores a plugin on at least a majority, and returns whether that was possible. Nodes that have not seen the
    /// registration do not count, because they would delete the plugin.
    ///
    /// As in production, a running proposer always stores the plugin. Its entry may stay unreplicated until later
    /// upgrades have removed the plugin from the directory, and still commit.
    fn stage(&mut self, plugin: Digest, proposer: Option<NodeId>) -> bool {
        let proposer = proposer.filter(|node| self.running(*node).is_some());
        let members: Vec<NodeId> = self.members().map(|(node, _)| node).collect();
        let mut willing = members.clone();
        willing.retain(|node| {
            let running = self.processes[node].running.as_ref();
            running.is_some_and(|running| running.directory.state().wants_plugin(&plugin))
        });
        if proposer.is_some_and(|node| members.contains(&node) && !willing.contains(&node)) {
            return false;
        }
        let Some(mut spare) = willing.len().checked_sub(members.len() / 2 + 1) else {
            return false;
        };
        for node in willing {
            if spare > 0 && self.random.chance(300) {
                spare -= 1;
            } else {
                self.store(node, plugin);
            }
        }
        if let Some(node) = proposer {
            self.store(node, plugin);
        }
        true
    }

    /// A node stores a plugin, or is asked for it.
    pub(super) fn store(&mut self, node: NodeId, plugin: Digest) {
        let now = Instant(self.now);
        if let Some(process) = self.processes.get_mut(&node) {
            process.plugins.set_present(plugin, true);
            process.stored.insert(plugin, now);
        }
    }

    /// Handles a reconciler's request to delete an unused plugin.
    pub(super) fn discard(&mut self, node: NodeId, plugin: Digest, since: Instant) {
        if let Some(process) = self.processes.get_mut(&node)
            && process.stored.get(&plugin) == Some(&since)
        {
            let hold = (node, process.life, plugin);
            if self.waiters.holds.values().any(|held| *held == hold) {
                return;
            }
            // A host stages and holds the plugin for each try of a creation, where this operator only repeats the
            // command.
            if self.orders.is_creating_with(plugin) {
                self.store(node, plugin);
                return;
            }
            process.stored.remove(&plugin);
            process.plugins.set_present(plugin, false);
            self.count("plugins discarded");
        }
    }

    /// Returns whether a member other than `node` has the plugin.
    pub(super) fn has_another(&self, node: NodeId, plugin: &Digest) -> bool {
        let mut others = self.members().filter(|(id, _)| *id != node);
        others.any(|(_, process)| process.plugins.has(plugin))
    }
}

/// Describes a plugin so large that the directory evicts it as soon as another plugin is unused.
fn described() -> Plugin {
    Plugin {
        name: "kv".into(),
        version: "0.1.0".into(),
        bytes: MAX_UNUSED_PLUGIN_BYTES,
    }
}
