//! The interface to the durable log.
//!
//! A log's *floor* is the point up to which its entries have been compacted away. A replica is *born* at the index of
//! the configuration entry that added it, which distinguishes it from other replicas of the group on that node.

use std::collections::BTreeMap;
use std::fmt;

use coracle_contract::Digest;
use coracle_proto::{
    Configuration, Entry, GroupId, HardState, Index, Initial, LogId, PersistId, Term,
};

/// Identifies a snapshot file by its contents.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SnapshotRef {
    /// The last entry that the snapshot includes.
    pub last: LogId,
    /// Configuration as of that entry.
    pub configuration: Configuration,
    /// Digest in the trailer of its file.
    pub digest: Digest,
    /// The plugin that restores the snapshot.
    pub plugin: Digest,
}

/// The compaction point of a group's log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Floor {
    /// The last discarded entry. At or below `snapshot.last`.
    pub last: LogId,
    /// Configuration in force at `last`.
    pub configuration: Configuration,
    /// The snapshot to restart from. `None` only in the floor that hosts a new replica, and in
    /// those of a witness, which has no state.
    pub snapshot: Option<SnapshotRef>,
}

impl Floor {
    /// Returns the floor of a new replica whose log starts at `base + 1`.
    pub fn first(base: Index, configuration: Configuration) -> Self {
        Self {
            last: LogId {
                term: 0,
                index: base,
            },
            configuration,
            snapshot: None,
        }
    }

    /// Returns the index before the log's original first entry, or `None` after compaction. No entry has term 0.
    pub fn base(&self) -> Option<Index> {
        (self.last.term == 0).then_some(self.last.index)
    }
}

/// The operation that a write performs on a group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum WriteKind {
    /// Creates a replica, before it sends any message. If the node hosts another replica of the group, the new one
    /// replaces it and inherits only its hard state. The floor holds the initial configuration (see [`Floor::first`]).
    Host {
        /// The first floor.
        floor: Floor,
        /// This node's replica: index of the configuration entry that added it.
        born: Index,
    },
    /// Entries and hard state, as [`Effect::Persist`](coracle_proto::Effect::Persist).
    Append {
        /// The new term and vote, when they changed.
        hard_state: Option<HardState>,
        /// Consecutive entries; one at an existing index replaces it and all after it.
        entries: Vec<Entry>,
    },
    /// Raises the floor, so that entries up to it may be discarded. Shares another write's transaction and fsync.
    Compact {
        /// The new floor.
        floor: Floor,
    },
    /// The log is replaced by a snapshot, as
    /// [`Effect::InstallSnapshot`](coracle_proto::Effect::InstallSnapshot).
    Install {
        /// The new term and vote, when they changed.
        hard_state: Option<HardState>,
        /// The new floor; `floor.last == floor.snapshot.last`.
        floor: Floor,
    },
    /// Stores a hint of the applied index. Needs no fsync of its own.
    Applied {
        /// Last applied index.
        index: Index,
    },
    /// Removes the replica permanently. Its files are deleted afterwards.
    Remove,
    /// See [`Raft::known_in_to_store`](coracle_proto::Raft::known_in_to_store). The next write of a hard state or a
    /// floor invalidates the value. Requires the feature `progress`.
    KnownIn {
        /// The term of the latest log that names the replica.
        term: Term,
    },
}

impl WriteKind {
    /// Returns true if this write invalidates an earlier [`KnownIn`](Self::KnownIn).
    pub fn resets_known_in(&self) -> bool {
        match self {
            Self::Append { hard_state, .. } => hard_state.is_some(),
            Self::Host { .. } | Self::Compact { .. } | Self::Install { .. } | Self::Remove => true,
            Self::Applied { .. } | Self::KnownIn { .. } => false,
        }
    }
}

/// One write to one group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Write {
    /// The group.
    pub group: GroupId,
    /// The id to report once the write is durable, or `None` if no acknowledgement is needed.
    pub id: Option<PersistId>,
    /// The operation to perform.
    pub kind: WriteKind,
}

impl Write {
    /// Returns the payload size in bytes.
    pub fn bytes(&self) -> usize {
        match &self.kind {
            WriteKind::Append { entries, .. } => {
                entries.iter().map(|entry| entry.payload.len()).sum()
            }
            _ => 0,
        }
    }
}

/// The write half of the log, owned by a single thread.
pub trait Log: Send + fmt::Debug {
    /// Makes all writes durable in one transaction with one fsync, in order. An error is final:
    /// whether the writes survived is unknown, and the node stops.
    fn commit(&mut self, writes: &[Write]) -> Result<(), LogError>;

    /// Called once when the node stops cleanly.
    fn close(&mut self) -> Result<(), LogError>;
}

/// The read half of the log, shared between threads. Sees what `commit` has made durable.
pub trait LogReader: Send + Sync + fmt::Debug {
    /// Entries `from..=through`, at most `max_bytes` of payload but at least one. Checksums are
    /// verified on every read.
    fn entries(
        &self,
        group: GroupId,
        from: Index,
        through: Index,
        max_bytes: usize,
    ) -> Result<Vec<Entry>, LogError>;
}

/// The state of one group, as read from the log at startup.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecoveredGroup {
    /// The initial state of the Raft core.
    pub initial: Initial,
    /// The index of the configuration entry that added this node's replica.
    pub born: Index,
    /// The compaction point, with the snapshot to restart from.
    pub floor: Floor,
    /// The last durable `Applied` hint.
    pub applied: Index,
    /// The last [`WriteKind::KnownIn`], if it is still valid.
    pub known_in: Option<Term>,
}

/// The contents of the log at startup.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Recovered {
    /// Groups hosted here, by id.
    pub groups: BTreeMap<GroupId, RecoveredGroup>,
    /// The highest `born` of each group's removed replicas, while their record remains. Only a replica that was born
    /// later may host the group again.
    pub removed: BTreeMap<GroupId, Index>,
}

/// An error from the log. All variants except `Compacted` stop the node.
#[derive(Debug, thiserror::Error)]
pub enum LogError {
    /// The disk failed.
    #[error("log: {context}: {source}")]
    Io {
        /// The operation that failed.
        context: String,
        /// The underlying error.
        source: std::io::Error,
    },
    /// A record, row or file is corrupt.
    #[error("log: group {group} index {index}: {reason}; the data on this node's disk is damaged")]
    Damaged {
        /// The group, or zero.
        group: u64,
        /// The index, or zero.
        index: Index,
        /// A description of the corruption.
        reason: String,
    },
    /// The disk holds an older state than was acknowledged (see the anchor file).
    #[error("log: acknowledged data is missing: {reason}")]
    Lost {
        /// What is missing.
        reason: String,
    },
    /// The entries asked for are below the floor or above the last.
    #[error("log: {group} has no entry {index}")]
    Compacted {
        /// The group.
        group: GroupId,
        /// The index asked for.
        index: Index,
    },
    /// The storage engine returned an error.
    #[error("log: {context}: {reason}")]
    Engine {
        /// The operation that failed.
        context: String,
        /// The engine's error message.
        reason: String,
    },
}
