//! The files of a saved history, and the report that makes one the bundle of a replica that has diverged.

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
    /// Its release of Coracle.
    pub(crate) release: String,
    /// Where the chains were compared.
    pub index: Index,
    /// The head of the majority there, if there was one.
    pub majority: Option<DigestHex>,
    /// The heads of this node's chain.
    pub heads: BTreeMap<Index, DigestHex>,
}
