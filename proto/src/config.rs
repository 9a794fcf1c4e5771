//! The settings and initial state of a replica.
//!
//! A log's *floor* is the point up to which its entries have been compacted away. A *witness* is a replica that votes,
//! but stores no commands and runs no state machine.

use std::time::Duration;

use crate::{Configuration, GroupId, HardState, Index, LogId, ReplicaId, SnapshotMeta};

/// Settings of one replica. Sizes in bytes count entry payloads.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Config {
    /// The group that the replica belongs to.
    pub group: GroupId,
    /// The id of this replica.
    pub id: ReplicaId,
    /// Base election timeout T; each wait is drawn from [T, 2T).
    pub election_timeout: Duration,
    /// How often a leader sends heartbeats; a tenth of T or so.
    pub heartbeat_interval: Duration,
    /// Ask for pre-votes before campaigning (thesis §9.6).
    pub pre_vote: bool,
    /// A leader that hears no quorum for T steps down (thesis §6.2).
    pub check_quorum: bool,
    /// The maximum payload bytes per `Append`. At least one entry is always sent.
    pub max_append_bytes: usize,
    /// The maximum number of entries per `Append`.
    pub max_append_entries: usize,
    /// The maximum number of `Append` messages in flight per peer.
    pub max_inflight_appends: usize,
    /// The maximum payload bytes in flight per peer.
    pub max_inflight_bytes: usize,
    /// The maximum uncommitted bytes in a leader's log. Further proposals are refused.
    pub max_uncommitted_bytes: usize,
    /// The size of the entry cache. Older entries are requested with `ReadLog`.
    pub cache_bytes: usize,
    /// The maximum number of pending reads. Further reads are refused as busy.
    pub max_pending_reads: usize,
    /// The election priority, see [`DEFAULT_PRIORITY`]. For each level below the default, a replica waits one more
    /// election timeout before it campaigns. A leadership transfer without a target prefers higher priorities. Priority
    /// affects neither safety nor who may vote.
    pub priority: u8,
    /// The maximum clock drift within one election timeout. Leases are shortened by this amount.
    pub clock_drift: Duration,
    /// The number of idle heartbeats after which the leader quiesces the group, or 0 for never. Requires pre-vote and
    /// check-quorum.
    pub quiesce_after: u32,
    /// Add witnesses at other indexes than all other replicas, behind no-ops where needed. A group that may ever have a
    /// witness needs it: otherwise an addition that is overwritten can leave a replica of the wrong kind.
    pub witnesses_born_apart: bool,
}

impl Config {
    /// The default settings of a replica.
    pub fn new(group: GroupId, id: ReplicaId) -> Self {
        Self {
            group,
            id,
            election_timeout: Duration::from_millis(1000),
            heartbeat_interval: Duration::from_millis(100),
            pre_vote: true,
            check_quorum: true,
            max_append_bytes: 1 << 20,
            max_append_entries: 256,
            max_inflight_appends: 64,
            max_inflight_bytes: 8 << 20,
            max_uncommitted_bytes: 32 << 20,
            cache_bytes: 16 << 20,
            max_pending_reads: 4096,
            priority: DEFAULT_PRIORITY,
            clock_drift: Duration::from_millis(100),
            quiesce_after: 0,
            witnesses_born_apart: false,
        }
    }
}

/// The default election priority.
pub const DEFAULT_PRIORITY: u8 = 4;

/// The durable state that a replica starts from.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default)]
pub struct Initial {
    /// Last durable term and vote.
    pub hard_state: HardState,
    /// The last entry removed by log compaction.
    pub floor: LogId,
    /// Newest snapshot, at or above the floor; none in a group that never had one.
    pub snapshot: Option<SnapshotMeta>,
    /// Id of the first entry of each run of equal terms above the floor, ascending.
    pub terms: Vec<LogId>,
    /// Last index in the log (the floor's if the log is empty).
    pub last: Index,
    /// The configuration at the floor, then every one set above it, ascending by index.
    pub configurations: Vec<Configuration>,
}
