//! Membership and leadership requests that bypass the cluster directory. The reconcilers revert any change that
//! conflicts with the directory.

use coracle_contract::Machines as _;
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

    /// Handles the decision to delete a replica. The node may lose power before it reports the deletion.
    pub(super) fn before_removal(&mut self, node: NodeId, group: GroupId) {
        // The reconciler keeps a replica with the current state, but a request that bypasses the reconciler may not.
        // The other replicas must then replay the log, with plugins that are rightly discarded.
        if self.plan.faults.members && self.is_last_current_replica(node, group) {
            self.note_lost_plugins();
        }
    }

    /// Returns true if no other replica has a state, or if all are behind and may need a plugin that only `node` has.
    fn is_last_current_replica(&self, node: NodeId, group: GroupId) -> bool {
        let applied = |node: NodeId| {
            let status = self.status_of(node, group)?;
            status.spec.is_some().then_some(status.applied)
        };
        let others = self.node_ids().into_iter().filter(|other| *other != node);
        let has_last_copy =
            |plugin| self.processes[&node].plugins.has(&plugin) && !self.has_another(node, &plugin);
        applied(node).is_some_and(|own| {
            let furthest = others.filter_map(applied).max();
            furthest.is_none_or(|other| other < own && crate::plugins().any(has_last_copy))
        })
    }

    /// Handles the permanent removal of a replica.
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
