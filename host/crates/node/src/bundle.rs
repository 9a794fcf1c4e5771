//! The files of a saved history, and the report added to them in the bundle (diagnostic dump) of a diverged replica.
//!
//! Each replica keeps an *outcome chain*, a running hash of its commands' results. Replicas have *diverged* if their
//! hashes (*heads*) differ at the same log index.

use std::collections::BTreeMap;

use coracle_client::DigestHex;
use coracle_proto::Index;
use serde::{Deserialize, Serialize};

pub const ENTRIES: &str = "entries";
pub const PLUGIN: &str = "plugin.wasm";
pub const SNAPSHOT: &str = "begin.snapshot";
pub const REPORT: &str = "divergence.json";

/// What a node knew when its replica was quarantined.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    pub node: u64,
    /// The node's release of Coracle.
    pub(crate) release: String,
    /// The index at which the outcome chains were compared.
    pub index: Index,
    /// The majority's chain head at `index`, if there was a majority.
    pub majority: Option<DigestHex>,
    /// The heads of this node's chain.
    pub heads: BTreeMap<Index, DigestHex>,
}
