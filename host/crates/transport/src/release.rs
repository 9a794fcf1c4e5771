//! Releases: what a node says of its own, and which ones it does not speak with.

use std::collections::BTreeSet;

use coracle_proto::NodeId;
use serde::{Deserialize, Serialize};

/// What to do about nodes of 461fb13. Its wire format has the same number as this one, and other bytes.
pub const STOP_ALL: &str = "that version cannot run beside later ones: stop all, then start all \
                            nodes with the new release";

/// What a node says of its release, at the end of its hello. Those of version 0.1.0 say nothing.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Introduction {
    /// Version and commit, for people.
    pub release: String,
    /// The features that it knows. A newer node names some that this one has never heard of.
    pub features: BTreeSet<String>,
    /// Whether its data folder came by migration from 461fb13.
    pub migrated: bool,
    /// The zone that it stands in. In a hello it follows the rest, if there is one.
    #[serde(skip)]
    pub zone: Option<String>,
}

/// Why a node's release is refused. Both ends log the sentence, so it says "this node" of neither.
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
