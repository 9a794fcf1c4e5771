//! How many replicas fsms have, where those are, and how fsms are created in batches.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::Problem;

/// Fsms that one request creates, at most.
pub const MAX_CREATED_FSMS: usize = 256;

/// What a new fsm may have besides its plugin, settings and limits.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct CreateOptions {
    /// How many replicas it has; without this, as the cluster's rules say.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replicas: Option<u8>,
    /// Its log begins above this index.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub index_above: Option<u64>,
    /// The fsm serves nothing until a restore has given it its state. It gets the allowed number that is nearest to `replicas`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub for_restore: bool,
}

/// Reply of `POST /v1/tenants/{tenant}/fsms`. Each name that was asked for is in one of the two, with its tenant.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct FsmsCreated {
    /// The fsms that serve, and their groups.
    pub created: BTreeMap<String, u64>,
    /// What went wrong with each of the others.
    pub failed: BTreeMap<String, Problem>,
}

/// How many replicas fsms get, and may ask for.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct ReplicaRule {
    /// The number of a new fsm that names none. Without this it gets `max`, and without both it runs on every node.
    pub replicas: Option<u8>,
    /// The least that may be asked for.
    pub min: Option<u8>,
    /// The most that may be asked for.
    pub max: Option<u8>,
}

/// Reply of `GET /v1/placement`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct ClusterPlacement {
    /// The rule of tenants that have none of their own.
    pub rule: ReplicaRule,
    /// The rules of tenants, by name.
    pub tenants: BTreeMap<String, ReplicaRule>,
    /// How long a node may be down before its replicas are replaced; for ever if this is not set.
    pub replace_after_seconds: Option<u64>,
    /// How many replicas of all fsms each node has now, by its id.
    pub replicas: BTreeMap<u64, u64>,
    /// The moves that are under way, sorted by fsm.
    pub moves: Vec<ReplicaMove>,
    /// The free disk and memory of each node, by its id. Empty in the reply of a release before 0.4.0.
    #[serde(default)]
    pub capacity: BTreeMap<u64, NodeCapacity>,
    /// The replicas that are still on drained, leaving or full nodes.
    #[serde(default)]
    pub remaining: Vec<RemainingReplicas>,
}

/// The unused resources of a node. They are unknown if the node does not answer, or runs an older release.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct NodeCapacity {
    /// The free space of its data directory.
    pub free_disk_bytes: Option<u64>,
    /// The unused part of its memory for guests.
    pub free_memory_bytes: Option<u64>,
}

/// Replicas that remain on a node for the same reason.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct RemainingReplicas {
    /// The node's id.
    pub node: u64,
    /// Why they should leave the node: `drained`, `leaving` or `full`. Later releases may have more.
    pub cause: String,
    /// Why they are still there, as a sentence for people.
    pub reason: String,
    /// The names of their fsms, sorted.
    pub fsms: Vec<String>,
}

/// Reply of `GET /v1/fsms/{fsm}/replicas`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct FsmReplicas {
    /// How many it should have; none if it runs on all nodes, or on named ones.
    pub replicas: Option<u8>,
    /// The nodes that have a replica with its state now, ascending.
    pub nodes: Vec<u64>,
    /// Its move, if one is under way.
    pub moving: Option<ReplicaMove>,
    /// The rule that holds for its tenant.
    pub rule: ReplicaRule,
}

/// Replicas of one fsm on their way.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct ReplicaMove {
    /// Its name.
    pub fsm: String,
    /// The nodes that give theirs up.
    pub from: Vec<u64>,
    /// The nodes that get one, and do not vote yet.
    pub to: Vec<u64>,
    /// `leaving`, `down`, `count`, `full`, `drained`, `zone` or `balance`. Later releases may have more.
    pub reason: String,
}
