//! Messages between replicas of one group.
//!
//! A *promise* is a follower's commitment not to vote for a while, on which the leader's read lease depends.

use std::time::Duration;

use crate::{Entry, GroupId, Index, LogId, ReadMode, ReplicaId, SnapshotMeta, Term};

/// A message with its sender and recipient. A replica ignores messages addressed to other replicas of its node.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Envelope {
    pub group: GroupId,
    pub from: ReplicaId,
    pub to: ReplicaId,
    /// The sender's term. In a pre-vote request and its grant: the term that would be campaigned in.
    pub term: Term,
    pub message: Message,
}

/// The kind of a vote request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[repr(u8)]
pub enum VoteKind {
    /// A pre-vote (thesis §9.6), which does not change the voter's state.
    Pre = 0,
    /// The real vote.
    Real = 1,
    /// A real vote during a leadership transfer, which bypasses leader stickiness.
    Transfer = 2,
}

/// A Raft protocol message.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Message {
    /// RequestVote (thesis §3.4).
    Vote {
        kind: VoteKind,
        /// The candidate's last entry.
        last: LogId,
    },
    /// Answer to `Vote`.
    VoteReply { kind: VoteKind, granted: bool },
    /// AppendEntries (thesis §3.5).
    Append {
        /// The entry just before `entries`.
        prev: LogId,
        /// Consecutive entries from `prev.index + 1`; empty as a probe.
        entries: Vec<Entry>,
        /// The leader's commit index.
        commit: Index,
    },
    /// The reply to `Append` or `Snapshot`, sent once the acknowledged data is durable.
    AppendReply(AppendOutcome),
    /// Keeps leadership and carries a ReadIndex round (thesis §6.4).
    Heartbeat {
        /// The leader's commit index, capped at the recipient's match index.
        commit: Index,
        /// The leader's round number, which the recipient echoes.
        round: u64,
        /// Whether the leader requests a lease promise, which the recipient gives in `hold`.
        lease: bool,
    },
    /// Answer to `Heartbeat`.
    HeartbeatReply {
        /// The round that is answered.
        round: u64,
        /// How long after receiving the heartbeat the sender withholds its vote, except in a leadership transfer. Zero
        /// means no promise. The resolution is one microsecond.
        hold: Duration,
        /// The sender's election priority.
        priority: u8,
    },
    /// InstallSnapshot (thesis §5.3). The data goes over the bulk connection first; the driver
    /// hands this to the core once the file is complete and durable.
    Snapshot {
        /// The metadata of the snapshot.
        meta: SnapshotMeta,
    },
    /// Tells the recipient to stop its timers, because the group is idle. Sent only when every member is up to date or
    /// reported down.
    Quiesce {
        /// The leader's last entry, which must also be the recipient's last entry.
        last: LogId,
        /// The leader's commit index.
        commit: Index,
    },
    /// Tells the target of a leadership transfer to campaign immediately, bypassing pre-vote and stickiness (thesis
    /// §3.10).
    TimeoutNow,
    /// A follower or learner asks its leader for a read point (thesis §6.4).
    ReadIndex {
        /// The request id, echoed in the reply.
        round: u64,
        /// How the leader may confirm its leadership.
        mode: ReadMode,
    },
    /// Answer to `ReadIndex`, once a round of heartbeats that began after it was confirmed.
    ReadIndexReply {
        /// The id of the request.
        round: u64,
        /// The read index, or `None` if the request was refused and may be retried.
        index: Option<Index>,
    },
    /// Requests a heartbeat from the leader. Sent by a follower that leaves quiescence.
    Wake,
}

/// The result of an `Append` or a `Snapshot`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum AppendOutcome {
    /// The sender's log is durable and matches the leader's up to `index`.
    Matched {
        /// Last index that is known to match.
        index: Index,
    },
    /// The log has no such `prev`.
    Rejected {
        /// Index of the `prev` that was rejected.
        rejected: Index,
        /// Where the leader should look next: the sender's highest entry at or below `rejected`
        /// whose term is not above the rejected one. `Terms::at_most` tells why nothing is missed.
        hint: LogId,
    },
}
