//! A replica: the production Raft core with a modelled disk.

use std::collections::{BTreeSet, VecDeque};
use std::hash::{Hash, Hasher};
use std::time::Duration;

use coracle_proto::{
    Config, Configuration, GroupId, Instant, NodeId, Raft, ReplicaId, Role, Zones,
};

use crate::disk::{Disk, Write};
use crate::network::fingerprint;
use crate::slice::Slice;

/// The election timeout. Time advances in steps of half this value.
pub(crate) const ELECTION_TIMEOUT: Duration = Duration::from_nanos(2);

/// The only group in the model.
pub(crate) const GROUP: GroupId = GroupId(1);

/// The value of every size limit, which is far above what any slice reaches.
const PLENTY: usize = 1 << 20;

/// A Raft core with its disk and its pending work.
#[derive(Debug, Clone)]
pub(crate) struct Replica {
    pub(crate) raft: Raft,
    pub(crate) disk: Disk,
    /// The pending writes, oldest first.
    pub(crate) writes: VecDeque<Write>,
    /// The peers to which the core has asked to send a snapshot.
    pub(crate) offers: BTreeSet<ReplicaId>,
    name: u64,
}

impl Replica {
    pub(crate) fn new(id: ReplicaId, disk: Disk, slice: &Slice, now: Instant) -> Self {
        let raft =
            Raft::new(config(id, slice), disk.initial(), now, 0).in_zones(zones(slice.zones));
        let mut replica = Self {
            raft,
            disk,
            writes: VecDeque::new(),
            offers: BTreeSet::new(),
            name: 0,
        };
        replica.rename();
        replica
    }

    /// Restarts the replica from its durable state.
    pub(crate) fn restart(&mut self, id: ReplicaId, slice: &Slice, now: Instant) {
        *self = Self::new(id, std::mem::take(&mut self.disk), slice, now);
    }

    pub(crate) fn leads(&self) -> bool {
        self.raft.role() == Role::Leader
    }

    /// Recomputes the fingerprint. Call this after every change, because states are compared by fingerprint.
    pub(crate) fn rename(&mut self) {
        self.name = fingerprint(&(&self.raft, &self.disk, &self.writes, &self.offers));
    }
}

impl Hash for Replica {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.name.hash(state);
    }
}

/// Returns the id of an initial member. Its `born` index is 0, whereas an added replica has the index of the entry that
/// added it.
pub(crate) fn member(node: u64) -> ReplicaId {
    ReplicaId {
        node: NodeId(node),
        born: 0,
    }
}

pub(crate) fn initial_configuration(voters: u64) -> Configuration {
    Configuration::initial((1..=voters).map(NodeId))
}

/// Returns the zone rule for nodes 1, 2 and so on in the given zones.
pub(crate) fn zones(names: &[&str]) -> Zones {
    let named = (1..)
        .zip(names)
        .map(|(node, zone)| (NodeId(node), (*zone).to_owned()));
    Zones::new(names.len().min(2), named)
}

fn config(id: ReplicaId, slice: &Slice) -> Config {
    Config {
        election_timeout: ELECTION_TIMEOUT,
        heartbeat_interval: Duration::from_nanos(1),
        pre_vote: slice.pre_vote,
        check_quorum: slice.check_quorum,
        max_append_bytes: PLENTY,
        max_append_entries: PLENTY,
        max_inflight_appends: PLENTY,
        max_inflight_bytes: PLENTY,
        max_uncommitted_bytes: PLENTY,
        cache_bytes: PLENTY,
        max_pending_reads: PLENTY,
        clock_drift: Duration::ZERO,
        ..Config::new(GROUP, id)
    }
}
