//! Checks that the cluster has converged to the state in the cluster directory.

use std::collections::BTreeSet;

use coracle_driver::directory::Wanted;
use coracle_proto::{Configuration, GroupId, NodeId, ReplicaId};

use super::World;

impl World {
    /// Describes a difference between the cluster and the directory, if there is one.
    pub(super) fn unsettled(&self) -> Option<String> {
        if !self.orders.are_done() {
            return Some("an operator waits".into());
        }
        let directory = self.invariants.directory();
        let mut nodes = directory.members.nodes.iter();
        if let Some((node, _)) = nodes.find(|(_, member)| member.leaving || member.staged.is_some())
        {
            return Some(format!("{node} has not got its role"));
        }
        let system = (GroupId::SYSTEM, directory.wanted_system());
        let fsms = directory.fsms.values();
        let fsms = fsms.map(|fsm| (fsm.group, directory.wanted(fsm)));
        let mut groups = std::iter::once(system).chain(fsms);
        let other = groups.find_map(|(group, wanted)| {
            let is = self.invariants.configuration(group);
            let text = || format!("{group} has {is}, wanted is {wanted:?}");
            (!is_wanted(&is, &wanted)).then(text)
        });
        if let Some((name, _)) = directory.fsms.iter().find(|(_, fsm)| fsm.retiring) {
            return Some(format!("{name} is not gone"));
        }
        other
            .or_else(|| self.unfinished_operation())
            .or_else(|| self.left_over())
            .or_else(|| self.wrong_time())
            .or_else(|| self.misplaced())
            .or_else(|| self.unplaced())
            .or_else(|| self.timer_to_come())
    }

    /// Describes a removed node that still runs, or a removed replica that still exists.
    fn left_over(&self) -> Option<String> {
        let directory = self.invariants.directory();
        let mut processes = self.processes.iter();
        processes.find_map(|(node, process)| {
            let running = process.running.as_ref()?;
            if directory.members.is_removed(*node) {
                // A node cannot learn of its removal if all the peers that it knows are gone too.
                let knows = process.peers.iter().any(|peer| self.reaches(*node, *peer));
                return knows.then(|| format!("{node} was removed and runs"));
            }
            let statuses = running.node.statuses();
            let stray = statuses.iter().find(|status| {
                let committed = self.invariants.configuration(status.group);
                let members = committed.members();
                let wanted =
                    status.group == GroupId::SYSTEM || directory.fsm_of(status.group).is_some();
                !wanted || !members.contains(&status.raft.id)
            });
            stray.map(|status| format!("{node} still has {}", status.group))
        })
    }
}

fn is_wanted(is: &Configuration, wanted: &Wanted) -> bool {
    let voters = is.voters.difference(&is.witnesses);
    wanted.voters.is_empty()
        || is.outgoing.is_empty()
            && nodes(voters) == wanted.voters
            && nodes(&is.learners) == wanted.learners
            && nodes(&is.witnesses) == wanted.witnesses
}

fn nodes<'a>(ids: impl IntoIterator<Item = &'a ReplicaId>) -> BTreeSet<NodeId> {
    ids.into_iter().map(|id| id.node).collect()
}
