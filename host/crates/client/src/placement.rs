//! Types for replica counts, replica placement and bulk fsm creation.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::Problem;

/// The maximum number of fsms that one request can create.
pub const MAX_CREATED_FSMS: usize = 256;

/// Additional options for creating an fsm.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct CreateOptions {
    /// The number of replicas. The default comes from the cluster's placement rules.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replicas: Option<u8>,
    /// Starts the fsm's log above this index.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub index_above: Option<u64>,
    /// Makes the fsm serve no requests until it is restored. If `replicas` is not allowed, the nearest allowed count is
    /// used.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub for_restore: bool,
}

/// Response to `POST /v1/tenants/{tenant}/fsms`. Each requested name appears, with its tenant, in either `created` or
/// `failed`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct FsmsCreated {
    /// The Raft group id of each fsm that is ready.
    pub created: BTreeMap<String, u64>,
    /// The error for each fsm that failed.
    pub failed: BTreeMap<String, Problem>,
}

/// The default and the allowed range for the replica count of fsms.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct ReplicaRule {
    /// The default count for new fsms. If absent, `max` is used. If both are absent, new fsms run on every node.
    pub replicas: Option<u8>,
    /// The minimum replica count.
    pub min: Option<u8>,
    /// The maximum replica count.
    pub max: Option<u8>,
}

/// Response to `GET /v1/placement`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct ClusterPlacement {
    /// The default rule, for tenants without their own rule.
    pub rule: ReplicaRule,
    /// The rules of tenants, by name.
    pub tenants: BTreeMap<String, ReplicaRule>,
    /// How long a node may be down before its replicas are replaced. If absent, replicas are never replaced
    /// automatically.
    pub replace_after_seconds: Option<u64>,
    /// The current number of replicas on each node, by node id.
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
    /// The free disk space for the node's data directory.
    pub free_disk_bytes: Option<u64>,
    /// The unused part of the node's memory budget for plugin instances.
    pub free_memory_bytes: Option<u64>,
}

/// Replicas that remain on a node for the same reason.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct RemainingReplicas {
    /// The node's id.
    pub node: u64,
    /// Why the replicas should leave the node: `drained`, `leaving` or `full`. Later releases may add causes.
    pub cause: String,
    /// A human-readable explanation of why the replicas have not moved.
    pub reason: String,
    /// The names of the affected fsms, sorted.
    pub fsms: Vec<String>,
}

/// Response to `GET /v1/fsms/{fsm}/replicas`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct FsmReplicas {
    /// The target replica count. Absent if the fsm runs on all nodes or is pinned to specific nodes.
    pub replicas: Option<u8>,
    /// The nodes that currently have a replica with the fsm's state, in ascending order.
    pub nodes: Vec<u64>,
    /// The replica move in progress, if any.
    pub moving: Option<ReplicaMove>,
    /// The rule that applies to the fsm's tenant.
    pub rule: ReplicaRule,
}

/// A move of one fsm's replicas that is in progress.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct ReplicaMove {
    /// The name of the fsm.
    pub fsm: String,
    /// The nodes from which replicas are being removed.
    pub from: Vec<u64>,
    /// The nodes that are receiving a replica and do not vote yet.
    pub to: Vec<u64>,
    /// The cause: `leaving`, `down`, `count`, `full`, `drained`, `zone` or `balance`. Later releases may add causes.
    pub reason: String,
}
