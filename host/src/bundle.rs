//! The files of a saved history, and the report that makes one the bundle of a replica that has diverged.

use std::collections::BTreeMap;

use coracle_client::DigestHex;
use coracle_proto::Index;
use serde::{Deserialize, Serialize};

pub(crate) const ENTRIES: &str = "entries";
pub(crate) const PLUGIN: &str = "plugin.wasm";
pub(crate) const SNAPSHOT: &str = "begin.snapshot";
pub(crate) const REPORT: &str = "divergence.json";

/// What a node knew when its replica was quarantined.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Report {
    pub(crate) node: u64,
    /// Its release of Coracle.
    pub(crate) release: String,
    /// Where the chains were compared.
    pub(crate) index: Index,
    /// The head of the majority there, if there was one.
    pub(crate) majority: Option<DigestHex>,
    /// The heads of this node's chain.
    pub(crate) heads: BTreeMap<Index, DigestHex>,
}
