//! The release information that nodes exchange, and release incompatibilities.
//!
//! The first two releases are named after their commits: 461fb13, followed by 944e5cb.

use std::collections::BTreeSet;

use coracle_proto::NodeId;
use serde::{Deserialize, Serialize};

/// The advice for nodes running 461fb13, whose wire format differs despite having the same version number.
pub const STOP_ALL: &str = "that version cannot run in a cluster with later versions: stop all, then start all \
     nodes with the new release";

/// The release information at the end of a hello. Version 0.1.0 does not send it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Introduction {
    /// The version and commit, for display.
    pub release: String,
    /// The features that the node supports. A newer node may list unknown ones.
    pub features: BTreeSet<String>,
    /// Whether the node's data directory was migrated from 461fb13.
    pub migrated: bool,
    /// The node's zone, if any. It is encoded separately, after the other fields.
    #[serde(skip)]
    pub zone: Option<String>,
}

/// The reason for refusing a node's release. Both ends log the message, so it avoids saying "this node".
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ReleaseMismatch {
    #[error("{0} runs version 0.1.0 (461fb13); {STOP_ALL}")]
    Outdated(NodeId),
    #[error(
        "the version that {node} runs lacks the feature {feature}, which the cluster uses: start \
         {node} with the release that the other nodes run"
    )]
    Lacks { node: NodeId, feature: String },
}

impl ReleaseMismatch {
    pub(crate) fn node(&self) -> NodeId {
        let (Self::Outdated(node) | Self::Lacks { node, .. }) = self;
        *node
    }
}
