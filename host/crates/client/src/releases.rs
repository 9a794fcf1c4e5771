//! What the nodes of a cluster run, and what follows from it.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Reply of `GET /v1/releases`: what the asked node knows.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct Releases {
    /// The nodes of the cluster, by id.
    pub nodes: Vec<NodeRelease>,
    /// The features that are in use or that any node knows, by name.
    pub features: Vec<FeatureInfo>,
    /// Whether it serves programs on its own machine without an access token.
    pub tokenless: bool,
}

/// What one node runs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct NodeRelease {
    /// Its id.
    pub node: u64,
    /// Its version, and from 0.2.0 on its commit: `0.2.0 (0a6c8e1)`. None if it is not connected.
    pub version: Option<String>,
}

/// Something new between nodes or in their logs, which waits until all nodes know it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct FeatureInfo {
    /// Its name.
    pub name: String,
    /// Whether it was used. If so, no node can go back to a release without it.
    pub in_use: bool,
    /// The nodes that it waits for: they run a release without it, or are not connected.
    pub lacking: Vec<u64>,
}

/// Body of `POST /v1/access/enable`.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct EnableTokens {
    /// The token of the first admin: `cra1` and 32 random hex digits. The client draws it, so that no lost answer locks it out.
    pub token: String,
}

/// Reply of `POST /v1/access/enable`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct TokensEnabled {
    /// The id of the admin's token.
    pub id: String,
}

impl NodeRelease {
    /// What this node runs.
    pub fn new(node: u64, version: Option<String>) -> Self {
        Self { node, version }
    }
}

impl FeatureInfo {
    /// How this feature stands.
    pub fn new(name: String, in_use: bool, lacking: Vec<u64>) -> Self {
        Self {
            name,
            in_use,
            lacking,
        }
    }
}

impl TokensEnabled {
    /// The reply for the token with this id.
    pub fn new(id: String) -> Self {
        Self { id }
    }
}

impl std::fmt::Debug for EnableTokens {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("EnableTokens").finish_non_exhaustive()
    }
}
