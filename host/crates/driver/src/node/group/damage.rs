//! Tracks a corrupt snapshot, and the followers that wait for it.
//!
//! A leader replaces a corrupt snapshot with a checkpoint, which is a log entry and has to commit first. If the
//! majority includes a follower that needs the snapshot, the leader can never commit again.

use std::collections::BTreeSet;

use coracle_proto::quorum::majority;
use coracle_proto::{LogId, NodeId, PeerStatus, ReplicaId, Status};

use crate::SnapshotCondition;

/// A snapshot that was found to be corrupt or missing.
#[derive(Debug)]
pub(super) struct Damage {
    /// The last entry of the snapshot.
    pub(super) last: LogId,
    /// The followers that have needed the snapshot since the damage was found.
    pub(super) needed_by: BTreeSet<NodeId>,
}

impl Damage {
    pub(super) fn new(last: LogId) -> Self {
        Self {
            last,
            needed_by: BTreeSet::new(),
        }
    }

    pub(super) fn condition(&self, raft: &Status) -> SnapshotCondition {
        let (stranded, storing): (Vec<&PeerStatus>, Vec<_>) = raft
            .peers
            .iter()
            .filter(|peer| peer.active)
            .partition(|peer| {
                peer.matched < raft.floor.index && self.needed_by.contains(&peer.id.node)
            });
        let is_blocked = |voters: &BTreeSet<ReplicaId>| {
            let storing = storing.iter().map(|peer| peer.id).chain([raft.id]);
            stranded.iter().any(|peer| voters.contains(&peer.id))
                && storing.filter(|id| voters.contains(id)).count() < majority(voters.len())
        };
        match is_blocked(&raft.configuration.voters) || is_blocked(&raft.configuration.outgoing) {
            true => SnapshotCondition::BlocksCommits,
            false => SnapshotCondition::Damaged,
        }
    }
}
