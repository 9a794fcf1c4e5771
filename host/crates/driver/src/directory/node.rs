//! The directory's record of a node: its role and addresses.
//!
//! The *directory* is the cluster's replicated metadata, kept by Raft group 0.

use coracle_proto::{DEFAULT_PRIORITY, NodeId};
use serde::{Deserialize, Serialize};

/// The role of a node in the groups.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub enum NodeRole {
    /// Votes and runs the state machines.
    Voter,
    /// Replicates all data, but does not vote.
    Learner,
    /// Votes, but runs only the state machine of group 0, where it is a full voter.
    Witness,
}

impl NodeRole {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Voter => "voter",
            Self::Learner => "learner",
            Self::Witness => "witness",
        }
    }

    /// Returns true if the role has a vote in group 0.
    pub fn votes(self) -> bool {
        self != Self::Learner
    }
}

/// A node of the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Node {
    /// The node's unique name, if it has one.
    pub name: Option<String>,
    pub quic: String,
    pub http: String,
    /// The node's current role.
    pub role: NodeRole,
    /// The role that a learner gets once it has caught up.
    pub staged: Option<NodeRole>,
    /// The node that leaves when this one's staging is complete.
    pub replaces: Option<NodeId>,
    /// The election priority. Among otherwise equal nodes, the highest priority leads.
    pub priority: u8,
    /// Whether the node is being removed, first from the fsms' groups and then from the cluster.
    pub leaving: bool,
    /// The SHA-256 of the public key with which the node joined, so that a retried join gets the same id.
    pub key: Option<[u8; 32]>,
}

impl Node {
    pub(super) fn new(name: Option<String>, quic: String, http: String, role: NodeRole) -> Self {
        Self {
            name,
            quic,
            http,
            role,
            staged: None,
            replaces: None,
            priority: DEFAULT_PRIORITY,
            leaving: false,
            key: None,
        }
    }
}

/// A node of a new cluster, which is a voter from the beginning.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Founder {
    pub node: NodeId,
    pub quic: String,
    pub http: String,
}

/// A node's request to join with a ticket.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewNode {
    pub token: u64,
    pub key: [u8; 32],
    pub name: Option<String>,
    pub quic: String,
    pub http: String,
}
