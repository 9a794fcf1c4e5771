//! The zones (failure domains) of a cluster's voters, and their effect on commits.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The cluster's zones, as seen by one node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct ZoneStatus {
    /// The zone of this node.
    pub zone: Option<String>,
    /// The node's `raft.commit_zones` setting: the number of zones that must store an entry before the node commits it
    /// as leader. Values below 2 disable the requirement.
    pub commit_zones: u64,
    /// The voters that may lead and count towards their zones, sorted by id. Witnesses are excluded.
    pub voters: Vec<VoterZone>,
    /// Whether the reachable voters of the cluster directory span fewer than `commit_zones` zones.
    pub directory_stalled: bool,
    /// The fsms on this node whose reachable voters span fewer than `commit_zones` zones, sorted by name.
    pub stalled_fsms: Vec<String>,
}

/// The zone of one voter.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct VoterZone {
    /// The node's id.
    pub node: u64,
    /// The zone. Absent if the voter has no zone, or has not connected since the responding node started.
    pub zone: Option<String>,
}

impl VoterZone {
    /// Creates an entry for `node`.
    pub fn new(node: u64, zone: Option<String>) -> Self {
        Self { node, zone }
    }
}
