//! Types for node releases, cluster features, and enabling authentication.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Response to `GET /v1/releases`: the releases and features known to the responding node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct Releases {
    /// The nodes of the cluster, by id.
    pub nodes: Vec<NodeRelease>,
    /// The features that are enabled or that any node supports, sorted by name.
    pub features: Vec<FeatureInfo>,
    /// Whether the node serves local clients without an access token.
    pub tokenless: bool,
}

/// The release that one node runs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct NodeRelease {
    /// The node's id.
    pub node: u64,
    /// The version and, since 0.2.0, the commit, as in `0.2.0 (0a6c8e1)`. Absent if the node is not connected.
    pub version: Option<String>,
}

/// An extension of the protocol or log format, which can be enabled only when all nodes support it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct FeatureInfo {
    /// The feature's name.
    pub name: String,
    /// Whether the feature is enabled. If so, nodes cannot be downgraded to a release without the feature.
    pub in_use: bool,
    /// The nodes that block the feature, because they do not support it or are not connected.
    pub lacking: Vec<u64>,
}

/// Response to `GET /v1/cluster-version`: the replicated rules that the cluster follows.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct ClusterVersionInfo {
    /// The version that the cluster has adopted, such as `0.4`.
    pub version: String,
    /// The newest version that the responding node supports.
    pub newest: String,
    /// The time until the cluster adopts the newest version by itself. Absent if it has done so, or if one of the
    /// following lists has a node.
    pub adoption_in_ms: Option<u64>,
    /// The nodes that run an earlier release.
    pub older: Vec<u64>,
    /// The nodes that did not answer.
    pub unreachable: Vec<u64>,
    /// The nodes that have recorded an operator's delay.
    pub delayed: Vec<u64>,
}

/// Body of `POST /v1/access/enable`.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct EnableTokens {
    /// The first admin token: `cra1` followed by 32 random hex digits. The client generates the token, so that a lost
    /// response cannot lock it out.
    pub token: String,
}

/// Response to `POST /v1/access/enable`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct TokensEnabled {
    /// The id of the admin's token.
    pub id: String,
}

impl NodeRelease {
    /// Creates a description of a node's release.
    pub fn new(node: u64, version: Option<String>) -> Self {
        Self { node, version }
    }
}

impl FeatureInfo {
    /// Creates a description of a feature's status.
    pub fn new(name: String, in_use: bool, lacking: Vec<u64>) -> Self {
        Self {
            name,
            in_use,
            lacking,
        }
    }
}

impl TokensEnabled {
    /// Creates the response for the admin token with the given id.
    pub fn new(id: String) -> Self {
        Self { id }
    }
}

impl std::fmt::Debug for EnableTokens {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("EnableTokens").finish_non_exhaustive()
    }
}
