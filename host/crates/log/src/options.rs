//! Settings of a store.
//!
//! A *commit* here is one atomic write to the node's log file, not a Raft commit. The *anchor* is a separate small file
//! that records the last durable commit, to detect lost data.

use coracle_proto::NodeId;

const MIB: usize = 1024 * 1024;

/// Settings of a [`Store`](crate::Store).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Options {
    /// The node the store belongs to. Zero, the default, is refused.
    pub node: NodeId,
    /// The random id of a new store. Ignored if the store exists.
    pub store: [u8; 16],
    /// The size of redb's page cache, in bytes.
    pub cache_bytes: usize,
    /// The size of the cache for recent entry payloads, in bytes.
    pub recent_bytes: usize,
    /// Length of the journal, in bytes. With zero, each commit is a transaction of redb.
    pub journal_bytes: usize,
    /// Whether to use two fsyncs per transaction instead of one. This protects against tenants who craft payloads that
    /// collide in redb's checksums.
    pub two_phase: bool,
    /// The size of the ballast file, which is released when the disk is full so that votes can still be written. Zero
    /// disables it.
    pub ballast_bytes: u64,
    /// Free bytes below which [`Reader::low_on_space`](crate::Reader::low_on_space) is true.
    pub low_water_bytes: u64,
    /// The maximum number of commits between syncs of the anchor.
    pub anchor_commits: u64,
    /// The bytes of garbage tolerated before old rows are deleted. At several times this amount, idle groups are
    /// rewritten.
    pub garbage_bytes: u64,
    /// Whether to open a log even if it has lost acknowledged data. Only for inspection and repair by `coracle
    /// recover`.
    pub accept_loss: bool,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            node: NodeId(0),
            store: [0; 16],
            cache_bytes: 64 * MIB,
            recent_bytes: 32 * MIB,
            journal_bytes: 2 * MIB,
            two_phase: false,
            ballast_bytes: 16 * MIB as u64,
            low_water_bytes: 128 * MIB as u64,
            anchor_commits: 256,
            garbage_bytes: 4 * MIB as u64,
            accept_loss: false,
        }
    }
}
