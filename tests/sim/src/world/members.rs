//! Requests about one group that its nodes are given directly, past the directory: other members, another
//! leader. The stewards undo what the directory does not want.

use coracle_driver::Event;
use coracle_proto::{Change, ConfigurationChange, GroupId, NodeId, Transition};

use super::World;
use super::waiters::Purpose;
use crate::attack::Step;
use crate::invariants::Check;

impl World {
    /// Asks for other members of all fsms. Only nodes of the cluster could ever answer.
    pub(super) fn change_members(&mut self, node: NodeId, steps: &[Step], transition: Transition) {
        let nodes = self.invariants.nodes();
        let known = |step: &&Step| nodes.contains(&NodeId(step.node()));
        let changes: Vec<Change> = steps.iter().filter(known).map(|it| (*it).into()).collect();
        if changes.is_empty() && !steps.is_empty() {
            return;
        }
        for group in self.invariants.fsms() {
            self.invariants.changed_by_hand(group);
            let change = ConfigurationChange {
                expect: None,
                changes: changes.clone(),
                transition,
            };
            let event = Event::ChangeMembers {
                group,
                change,
                waiter: self.waiter(Purpose::Group(group)),
            };
            self.tell(node, event);
        }
    }

    pub(super) fn hand_over(&mut self, node: NodeId, to: Option<NodeId>) {
        for group in self.invariants.groups() {
            let waiter = self.waiter(Purpose::Group(group));
            self.tell(node, Event::Transfer { group, to, waiter });
        }
    }

    /// A replica has ended for good.
    pub(super) fn end(&mut self, node: NodeId, group: GroupId) -> Check {
        self.count("replicas removed");
        let life = self.life(node);
        if let Some(running) = self.running(node) {
            running.workers.remove(&group);
            running.readers.remove(&group);
            running.freshness.forget(group);
        }
        self.retain(node, life, group, &[])
    }
}
