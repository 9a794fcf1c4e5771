//! A group's committed membership, and the kind of the local replica.

use coracle_proto::{Configuration, Envelope, ReplicaId};

use crate::task::{NotApplied, Task};
use crate::{RecoveredGroup, WriteKind};

use super::{Group, Turn};

/// The kind of a replica, which never changes. To change kind, a node is removed and added as a new replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReplicaKind {
    /// Not known yet: it was added later, and its log has not reached the entry that added it.
    Unknown,
    /// Runs the state machine.
    Full,
    /// Votes and keeps the log without payloads; has no worker and no snapshots.
    Witness,
}

impl ReplicaKind {
    /// Returns the kind that `configuration` assigns to `replica`, if it is a member.
    fn of(replica: ReplicaId, configuration: &Configuration) -> Option<Self> {
        if configuration.witnesses.contains(&replica) {
            return Some(Self::Witness);
        }
        configuration.is_member(replica).then_some(Self::Full)
    }

    /// Returns the kind of a new replica.
    pub(super) fn begun(replica: ReplicaId, configuration: &Configuration) -> Self {
        match (Self::of(replica, configuration), replica.born) {
            (Some(kind), _) => kind,
            (None, 0) => Self::Full,
            (None, _) => Self::Unknown,
        }
    }

    /// Returns the kind of a replica restored from the log.
    pub(super) fn recovered(replica: ReplicaId, found: &RecoveredGroup) -> Self {
        let configurations = found.initial.configurations.iter();
        let known = configurations
            .filter_map(|configuration| Self::of(replica, configuration))
            .next_back();
        match (known, &found.floor.snapshot) {
            (_, Some(_)) => Self::Full,
            (Some(kind), None) => kind,
            // Only a witness forgets entries without a snapshot.
            (None, None) if found.floor.base().is_none() => Self::Witness,
            (None, None) if replica.born == 0 => Self::Full,
            (None, None) => Self::Unknown,
        }
    }
}

impl RecoveredGroup {
    /// Returns the kind of this replica on `node`. Only a full replica has a worker.
    pub fn kind(&self, node: coracle_proto::NodeId) -> ReplicaKind {
        let replica = ReplicaId {
            node,
            born: self.born,
        };
        ReplicaKind::recovered(replica, self)
    }
}

impl Group {
    /// Returns true if a snapshot may arrive without a file. Leaders send such snapshots only to witnesses, and this
    /// replica may not know its kind yet.
    pub(in super::super) fn takes_bare_snapshots(&self) -> bool {
        self.kind != ReplicaKind::Full
    }

    /// Stores what a replica needs to recognize its successor, as long as its log lacks its own addition.
    pub(in super::super) fn store_known_in(&mut self, turn: &mut Turn<'_>) {
        if turn.shared.stores_known_in
            && let Some(term) = self.raft.known_in_to_store()
        {
            self.write(turn, None, WriteKind::KnownIn { term });
        }
    }

    /// Asks whichever of these voters leads to settle whether this replica is a member.
    pub(in super::super) fn inquire(&mut self, turn: &mut Turn<'_>, voters: Vec<ReplicaId>) {
        for voter in voters {
            let inquiry = Envelope::membership_inquiry(self.id, self.replica, voter);
            self.notices.send(turn, inquiry, false);
        }
    }

    /// Handles a committed configuration.
    pub(super) fn configuration_committed(
        &mut self,
        turn: &mut Turn<'_>,
        configuration: Configuration,
    ) {
        self.indexes.raise_commit(configuration.index);
        if configuration.index >= self.committed.index {
            self.committed = configuration.clone();
            if self.is_evicted() {
                turn.out.evicted.push((self.id, self.replica));
            }
        }
        turn.out.configurations.push((self.id, configuration));
        self.settle_changes(turn);
    }

    /// Returns true if a committed configuration has removed this replica's node. Configurations from before the
    /// replica's birth do not count. If another replica of the node is a member, it replaces this one when the leader
    /// contacts it.
    pub(in super::super) fn is_evicted(&self) -> bool {
        let committed = &self.committed;
        let node = self.replica.node;
        committed.index > self.replica.born
            && committed.members().iter().all(|member| member.node != node)
    }

    /// Learns what kind of replica this is, once the log says it.
    pub(super) fn learn_kind(&mut self, turn: &mut Turn<'_>) {
        if self.kind == ReplicaKind::Unknown
            && let Some(configuration) = self.raft.configuration_at(self.indexes.last())
            && let Some(kind) = ReplicaKind::of(self.replica, configuration)
        {
            self.set_kind(turn, kind);
        }
    }

    /// Sets the replica's kind if it is unknown, and starts the worker of a full replica.
    pub(super) fn set_kind(&mut self, turn: &mut Turn<'_>, kind: ReplicaKind) {
        if self.kind != ReplicaKind::Unknown {
            return;
        }
        self.kind = kind;
        if kind == ReplicaKind::Full {
            turn.out.started.push(self.id);
            let through = self.indexes.announced();
            if through > 0 {
                self.task(turn, Task::Apply { through });
            }
        }
    }

    /// Passes `task` to the worker. Without a worker, refuses reads and drops other tasks.
    pub(super) fn task(&mut self, turn: &mut Turn<'_>, task: Task) {
        if self.kind == ReplicaKind::Full {
            turn.task(self.id, task);
            return;
        }
        if let Task::Read { waiter, .. } = task {
            let leader = self.leader;
            turn.refuse(waiter, NotApplied::NotLeader { leader });
        }
    }
}
