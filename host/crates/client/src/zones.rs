//! Where the voters of a cluster stand, and what follows from it for commits.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// What one node knows of zones.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct ZoneStatus {
    /// The zone of this node.
    pub zone: Option<String>,
    /// Its setting `raft.commit_zones`: where it leads, a commit waits for so many zones. Below 2, for none.
    pub commit_zones: u64,
    /// The nodes that may lead and that count for their zones: all voters but witnesses, by id.
    pub voters: Vec<VoterZone>,
    /// Whether the voters of the directory that this node reaches stand in fewer zones than that.
    pub directory_stalled: bool,
    /// The fsms on this node of which the same is true, sorted by name.
    pub stalled_fsms: Vec<String>,
}

/// Where a voter stands.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct VoterZone {
    /// Its id.
    pub node: u64,
    /// None if it names none, or has not been connected since the asked node started.
    pub zone: Option<String>,
}

impl VoterZone {
    /// This node in this zone.
    pub fn new(node: u64, zone: Option<String>) -> Self {
        Self { node, zone }
    }
}
