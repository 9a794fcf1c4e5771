//! The recovery of one fsm from a surviving replica.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// What a recovery of an fsm keeps and what it may lose.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct FsmRecovery {
    /// Whether the recovery was performed. False for a dry run.
    pub recovered: bool,
    /// The node whose replica the fsm continues from.
    pub source: u64,
    /// The last log entry that is kept. Commands that were acknowledged with a higher index are lost.
    pub last_index: u64,
    /// How many later entries are known to have existed. The lost nodes may have had more.
    pub missing_entries: u64,
    /// The nodes with a newer replica that is halted, damaged or quarantined. The recovery discards those replicas.
    pub newer_replicas: Vec<u64>,
    /// Whether the recovery discards the log that a rollback by replay would need.
    pub closes_replay: bool,
    /// Later commands get indexes above this one.
    pub index_above: u64,
    /// The nodes whose removal becomes final.
    pub lost_nodes: Vec<u64>,
    /// The fsm's incoming and outgoing links, as pairs of sender and link name. They are held (paused) until they are
    /// linked again.
    pub held_links: Vec<(String, String)>,
    /// The other fsms that have no majority without the lost nodes.
    pub other_fsms: Vec<String>,
    /// The fsms whose replicas are all on lost nodes. Their data exists only in those nodes' data directories and in
    /// backups.
    pub fsms_without_survivor: Vec<String>,
    /// Whether a backup schedule stops pruning until it is set again.
    pub suspends_pruning: bool,
}
