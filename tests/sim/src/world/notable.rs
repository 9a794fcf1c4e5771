//! Counts the situations that a sweep must reach; see [`crate::marks`].

use coracle_proto::{GroupId, NodeId, Role};

use super::World;
use crate::plan::MS;

impl World {
    /// Records the coverage marks for a node that is stopping.
    pub(super) fn mark_crash(&mut self, node: NodeId) {
        let Some(running) = self
            .processes
            .get(&node)
            .and_then(|process| process.running.as_ref())
        else {
            return;
        };
        let statuses = running.node.statuses();
        let leads = statuses
            .iter()
            .any(|status| status.raft.role == Role::Leader);
        let writes = !running.writing.is_empty();
        let joint = statuses
            .iter()
            .any(|status| !status.raft.configuration.outgoing.is_empty());
        let alone = self
            .processes
            .values()
            .filter(|process| process.running.is_some())
            .count()
            == 1;
        if leads && writes {
            self.count("crash of a leader with a write in flight");
        }
        if joint {
            self.count("crash of a member of a joint configuration");
        }
        if alone && self.processes.len() > 1 {
            self.count("crash of all nodes at once");
        }
    }

    /// Records the coverage marks for a newly elected leader.
    pub(super) fn mark_election(&mut self, node: NodeId, group: GroupId) {
        let now = self.now;
        let (mut rivals, mut hung) = (false, false);
        for (id, process) in &self.processes {
            let status = process
                .running
                .as_ref()
                .and_then(|running| running.node.status(group));
            let leads = status.is_some_and(|status| status.raft.role == Role::Leader);
            rivals |= *id != node && leads;
            hung |= *id != node && process.hung_until > now;
        }
        if rivals {
            self.count("leader elected while another believes it leads");
        }
        if hung {
            self.count("leader with a hung disk followed by another");
        }
    }

    /// Records the coverage marks for a process that is about to pause for `time`.
    pub(super) fn mark_pause(&mut self, node: NodeId, time: u64) {
        let running = self
            .processes
            .get(&node)
            .and_then(|process| process.running.as_ref());
        let statuses = running.map(|running| running.node.statuses());
        let mut statuses = statuses.iter().flatten();
        let leads = statuses.any(|status| status.raft.role == Role::Leader);
        if leads && time > self.plan.settings.election_timeout * MS {
            self.count("pause of a leader beyond its lease");
        }
    }
}
