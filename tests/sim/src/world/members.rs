//! Membership and leadership requests that bypass the cluster directory. The reconcilers revert any change that
//! conflicts with the directory.

use coracle_driver::Event;
use coracle_proto::{Change, ConfigurationChange, GroupId, NodeId, Transition};

use super::World;
use super::waiters::Purpose;
use crate::attack::Step;
use crate::invariants::Check;

impl World {
    /// Requests a membership change in every fsm. Nodes outside the cluster are omitted, because they could never
    /// respond.
    pub(super) fn change_members(&mut self, node: NodeId, steps: &[Step], transition: Transition) {
        let nodes = self.invariants.nodes();
        let known = |step: &&Step| nodes.contains(&NodeId(step.node()));
        let changes: Vec<Change> = steps
            .iter()
            .filter(known)
            .map(|step| (*step).into())
            .collect();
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

    /// Handles the permanent removal of a replica.
    pub(super) fn end(&mut self, node: NodeId, group: GroupId) -> Check {
        self.count("replicas removed");
        let life = self.life(node);
        let has_state = |node: NodeId| {
            let status = self.status_of(node, group);
            status.is_some_and(|status| status.spec.is_some())
        };
        let holders = Vec::from_iter(self.node_ids().into_iter().filter(|node| has_state(*node)));
        // The reconciler keeps a replica with the state, but a request that bypasses the reconciler may not. The other
        // replicas must then replay the log, with plugins that the upgraded replica had rightly discarded.
        if self.plan.faults.members && holders == [node] {
            self.note_lost_plugins();
        }
        if let Some(running) = self.running(node) {
            running.workers.remove(&group);
            running.readers.remove(&group);
            running.freshness.forget(group);
        }
        self.retain(node, life, group, &[])
    }
}
