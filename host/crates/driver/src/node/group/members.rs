//! A group's committed membership, and the kind of the local replica.

use coracle_proto::{Configuration, Envelope, ReplicaId};

use super::{Group, Turn};
use crate::RecoveredGroup;

/// The kind of a replica, which never changes. To change kind, a node is removed and added as a new replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReplicaKind {
    /// The replica joined an existing group, and has not yet received the entry that added it.
    Unknown,
    /// Runs the state machine.
    Full,
    /// Votes and keeps the log without payloads; has no worker and no snapshots.
    Witness,
}

impl ReplicaKind {
    /// Returns the kind that `configuration` assigns to `replica`, if it is a member.
    pub(super) fn of(replica: ReplicaId, configuration: &Configuration) -> Option<Self> {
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
    /// Asks `voters` whether this replica is still a member. Only the leader among them acts on the request.
    pub(in crate::node) fn inquire(&mut self, turn: &mut Turn<'_>, voters: Vec<ReplicaId>) {
        for voter in voters {
            let inquiry = Envelope::membership_inquiry(self.replica.group, self.replica.id, voter);
            self.notices.send(turn, inquiry, false);
        }
    }

    /// Handles a committed configuration.
    pub(super) fn on_configuration_committed(
        &mut self,
        turn: &mut Turn<'_>,
        configuration: Configuration,
    ) {
        self.replica.indexes.raise_commit(configuration.index);
        if configuration.index >= self.replica.committed.index {
            self.replica.committed = configuration.clone();
            if self.replica.is_evicted() {
                turn.out.evicted.push((self.replica.group, self.replica.id));
            }
        }
        turn.out
            .configurations
            .push((self.replica.group, configuration));
        self.changes.settle(&self.replica, turn);
    }
}
