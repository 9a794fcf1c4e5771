//! The effects that the core asks its driver to perform.
//!
//! The *core* is this crate's Raft state machine, and the *driver* is the caller that performs its I/O.

use bytes::Bytes;

use crate::{
    ChangeRefusal, Configuration, Entry, Envelope, Index, LogId, ProposalId, ReadId, ReplicaId,
    Term, TransferId,
};

/// The current term and vote, which must be written atomically (thesis §3.8).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub struct HardState {
    pub term: Term,
    /// The candidate that this replica voted for in `term`.
    pub vote: Option<ReplicaId>,
}

/// Identifies a write. Ids increase strictly and differ across terms, so the completion of an overwritten append cannot
/// be mistaken for that of its replacement.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct PersistId {
    /// The term in which the write was requested.
    pub term: Term,
    /// Sequence number, increasing over the life of this core.
    pub sequence: u64,
}

/// The metadata of a snapshot.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct SnapshotMeta {
    /// The last entry included in the snapshot.
    pub last: LogId,
    /// The configuration as of `last`.
    pub configuration: Configuration,
}

/// The reason for refusing a proposal or read. A refused request never takes effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum RefuseReason {
    /// Another replica leads, or none is known.
    NotLeader {
        /// The leader, if known.
        leader: Option<ReplicaId>,
    },
    /// Too many writes or reads are pending.
    Busy,
    /// The leader's log has too many uncommitted bytes or entries
    /// ([`Config::max_uncommitted_bytes`](crate::Config::max_uncommitted_bytes)).
    Uncommitted,
    /// A leadership transfer is in progress.
    Transferring,
    /// The configuration change is invalid, or is not possible yet.
    Change(ChangeRefusal),
}

/// How a transfer of leadership ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum TransferOutcome {
    /// Another replica, not necessarily the target, leads a later term. Also reported if the target is the current
    /// leader, which cancels any transfer in progress.
    Done { leader: ReplicaId },
    /// This replica does not lead.
    NotLeader {
        /// The leader, if known.
        leader: Option<ReplicaId>,
    },
    /// There is no eligible target: the target must be, and remain, a voter that is not a witness.
    NoTarget,
    /// Another transfer is in progress, or replaced this one.
    Busy,
    /// The target did not catch up or win in time. This replica remains the leader.
    TimedOut,
    /// Leadership was lost and no successor was seen in time.
    Unknown,
}

/// A list of effects, in execution order.
pub type Effects = Vec<Effect>;

/// An action for the driver, which is safe to perform immediately.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Effect {
    /// Write durably, then report [`Input::Persisted`](crate::Input::Persisted). A group's writes must become durable
    /// in id order. An entry at an existing index replaces that entry and all later ones.
    Persist {
        id: PersistId,
        /// The new term and vote, when they changed.
        hard_state: Option<HardState>,
        /// Consecutive entries.
        entries: Vec<Entry>,
    },
    /// Send a message to another replica of this group.
    Send(Envelope),
    /// Entries for a peer are no longer in the core's cache: read them and answer with
    /// [`Input::LogRead`](crate::Input::LogRead).
    ReadLog {
        to: ReplicaId,
        from: Index,
        through: Index,
        /// The maximum payload bytes to read. At least one entry must be read.
        max_bytes: usize,
    },
    /// A peer needs compacted entries: send the newest snapshot over the bulk connection, then report
    /// [`Input::SnapshotSent`](crate::Input::SnapshotSent).
    SendSnapshot { to: ReplicaId },
    /// Replace the log by this snapshot, whose file is durable already: floor row first, then the
    /// state machine. Completed by [`Input::Persisted`](crate::Input::Persisted).
    InstallSnapshot {
        id: PersistId,
        /// The new term and vote, when they changed.
        hard_state: Option<HardState>,
        meta: SnapshotMeta,
    },
    /// The entries up to `index` are committed and locally durable, and may be applied.
    Commit { index: Index },
    /// The proposal was appended at `position`. Its outcome is known once that index is applied.
    Accepted { id: ProposalId, position: LogId },
    /// The proposal was not appended and never will be.
    Refused {
        id: ProposalId,
        reason: RefuseReason,
        /// The payload, given back for forwarding.
        payload: Bytes,
    },
    /// A state that has applied `index` is fresh enough to answer this read.
    ReadReady { id: ReadId, index: Index },
    /// The read was not granted.
    ReadRefused { id: ReadId, reason: RefuseReason },
    /// A transfer of leadership ended.
    TransferEnded {
        id: TransferId,
        outcome: TransferOutcome,
    },
    /// This configuration is committed: refusals, deletion of data and stepping down may follow.
    ConfigurationCommitted { configuration: Configuration },
    /// Role, term or known leader changed.
    LeaderChanged {
        term: Term,
        /// The leader of that term, if known.
        leader: Option<ReplicaId>,
    },
    /// The core's state or a peer's message violates an invariant. The driver must stop this group.
    Fatal {
        /// A description of the violation, with the values involved.
        reason: String,
    },
}
