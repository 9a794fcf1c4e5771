//! Status reports of a node's groups.

use coracle_proto::{GroupId, Index, LogId, Status};

use crate::SnapshotRef;

/// The status of one group on this node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupStatus {
    /// The group.
    pub group: GroupId,
    /// The status of the Raft core.
    pub raft: Status,
    /// Last index the worker reported as applied.
    pub applied: Index,
    /// The newest snapshot.
    pub snapshot: Option<SnapshotRef>,
    /// Whether the newest snapshot is known to be corrupt.
    pub snapshot_condition: SnapshotCondition,
    /// The log's floor: entries up to here are gone.
    pub floor: LogId,
    /// The number of queued commands.
    pub queued: usize,
    /// Why the group was stopped, if it was.
    pub stopped: Option<String>,
}

/// What a replica knows about the file of its newest snapshot.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SnapshotCondition {
    /// No damage has been found.
    Intact,
    /// The file is corrupt or missing.
    Damaged,
    /// The file is corrupt or missing, and this leader has no majority without the followers that need the file.
    BlocksCommits,
}
