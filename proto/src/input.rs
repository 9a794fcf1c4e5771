//! The inputs of the core.
//!
//! A log's *floor* is the point up to which its entries have been compacted away. The *core* is this crate's Raft state
//! machine, and the *driver* is the caller that performs its I/O.

use bytes::Bytes;

use crate::{
    Config, ConfigurationChange, Entry, Envelope, LogId, NodeId, PersistId, ProposalId, ReadId,
    ReplicaId, SnapshotMeta, TransferId, Zones,
};

/// Identifies the timer that expired.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum TimeoutKind {
    /// The election timeout elapsed. On a leader, this triggers check-quorum (thesis §6.2).
    Election,
    /// The leader's next heartbeat is due.
    Heartbeat,
    /// A leadership transfer timed out.
    Transfer,
    /// A follower's read index request timed out.
    Read,
}

/// How a leader confirms its leadership before granting a read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub enum ReadMode {
    /// Uses a heartbeat round that starts after the read arrives (ReadIndex, thesis §6.4).
    #[default]
    Index,
    /// Uses the leader's lease if it is valid, and otherwise falls back to `Index`. Requires check-quorum, and clock
    /// drift within [`Config::clock_drift`](crate::Config::clock_drift).
    Lease,
}

/// An event for [`Raft::step`](crate::Raft::step).
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Input {
    /// A message from a peer.
    Received(Envelope),
    /// The write with this id is durable.
    Persisted {
        /// As given in [`Effect::Persist`](crate::Effect::Persist) or
        /// [`Effect::InstallSnapshot`](crate::Effect::InstallSnapshot).
        id: PersistId,
    },
    /// A timer ran out, see [`Raft::deadline`](crate::Raft::deadline).
    Timeout {
        kind: TimeoutKind,
        /// A fresh random number, from which the next election timeout is drawn.
        jitter: u64,
    },
    /// Append one entry if this replica leads.
    Propose {
        id: ProposalId,
        /// The payload of an [`EntryKind::Normal`](crate::EntryKind::Normal) entry.
        payload: Bytes,
    },
    /// Change the configuration if this replica leads. Ends in `Accepted` or `Refused`, as a
    /// proposal does.
    ChangeConfiguration {
        id: ProposalId,
        change: ConfigurationChange,
    },
    /// Ask for a linearizable read point (thesis §6.4). A follower or learner asks its leader.
    /// The time of the step must not be earlier than the arrival of the read.
    Read {
        id: ReadId,
        /// How the leader confirms its leadership.
        mode: ReadMode,
    },
    /// Transfer leadership (thesis §3.10). Produces one [`Effect::TransferEnded`](crate::Effect::TransferEnded) within
    /// an election timeout, or within another timeout after leadership is lost. Writes are refused meanwhile.
    Transfer {
        id: TransferId,
        /// The target, or `None` to choose the most suitable voter.
        to: Option<NodeId>,
    },
    /// Forget the leader without changing the term, because an external failure detector reports it dead. The replica
    /// may then vote immediately, unless it is bound by a promise (see `lease`). A leader ignores this input.
    ForgetLeader,
    /// The election priority of this replica, see [`Config::priority`](crate::Config::priority).
    SetPriority(u8),
    /// Answer to [`Effect::ReadLog`](crate::Effect::ReadLog).
    LogRead {
        /// The peer that the entries were read for.
        to: ReplicaId,
        /// The entries from the requested index, or none if they were compacted. Every `ReadLog` must be answered,
        /// because it blocks further reads for that peer.
        entries: Vec<Entry>,
    },
    /// A snapshot transfer asked for by [`Effect::SendSnapshot`](crate::Effect::SendSnapshot) ended.
    SnapshotSent {
        to: ReplicaId,
        /// Whether the whole file arrived. Used only for tracing: the peer's next reply determines its progress.
        delivered: bool,
    },
    /// The driver durably compacted the log up to `floor`. A snapshot covers the removed entries.
    Compacted {
        floor: LogId,
        /// What the newest snapshot covers (at or above the floor).
        snapshot: SnapshotMeta,
    },
    /// The transport lost its connection to this node: probe before pipelining again. A core that
    /// is started while a node is down has to be told as well.
    PeerDown(NodeId),
    /// The transport reconnected to this node. Replication resumes, and a quiescent group wakes.
    PeerUp(NodeId),
    /// Replace the settings, except for the group and the replica id.
    Configure(Config),
    /// Start an election now, as if the timer had run out. While the leader may be reading by a
    /// lease that this replica supported, its own vote does not count.
    Campaign {
        /// A fresh random number.
        jitter: u64,
    },
    /// The zones that commits wait for from now on.
    SetZones(Zones),
}
