//! Read-only views of the core's state.
//!
//! A *promise* is a follower's commitment not to vote for a while, on which the leader's read lease depends. The *core*
//! is this crate's Raft state machine, and the *driver* is the caller that performs its I/O.

use std::time::Duration;

use crate::{Configuration, HardState, Index, LogId, ReplicaId};

/// The role of a replica in its current term.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Role {
    /// Follows a leader, or waits for one.
    Follower,
    /// Asks for pre-votes.
    PreCandidate,
    /// Asks for votes.
    Candidate,
    /// Accepts proposals and replicates the log.
    Leader,
}

/// The replication mode of a peer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum ProgressState {
    /// One message at a time until a match is found.
    Probe,
    /// Appends are pipelined.
    Replicate,
    /// A snapshot is being sent.
    Snapshot,
}

/// A leader's view of one peer, for status.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct PeerStatus {
    pub id: ReplicaId,
    /// Highest index known to match.
    pub matched: Index,
    /// Next index to send.
    pub next: Index,
    /// The replication mode.
    pub state: ProgressState,
    /// Whether the peer responded in the current or previous quorum check period.
    pub active: bool,
    /// The number of appends in flight.
    pub inflight_appends: usize,
    /// The payload bytes in flight.
    pub inflight_bytes: usize,
}

/// The state of the core, for diagnostics and tests.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Status {
    pub id: ReplicaId,
    pub role: Role,
    pub hard_state: HardState,
    /// The known leader of the term.
    pub leader: Option<ReplicaId>,
    pub commit: Index,
    pub last: LogId,
    /// The last entry removed by log compaction.
    pub floor: LogId,
    /// The configuration in force (the last in the log, committed or not).
    pub configuration: Configuration,
    /// Whether `configuration` is committed.
    pub configuration_committed: bool,
    /// On a leader: the target of the leadership transfer in progress.
    pub transferee: Option<ReplicaId>,
    /// On a leader: bytes of its log that are not committed.
    pub uncommitted_bytes: usize,
    /// Whether this replica is quiescent.
    pub quiet: bool,
    /// On a leader: the peers, ascending by id.
    pub peers: Vec<PeerStatus>,
}

/// The time-dependent state of a core, relative to a given instant. Equality of cores ignores deadlines, so a model
/// checker that advances time uses this view to distinguish them.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct TimeView {
    /// The time since the last contact with the leader, capped at the election timeout.
    pub since_heard: Duration,
    /// The remaining time of this replica's promise not to vote.
    pub promise_left: Duration,
    /// How long the election timer still runs; zero once it is due.
    pub election_left: Duration,
    /// The lease state, on a leader.
    pub lease: LeaseView,
}

/// The lease state of a leader, relative to a given instant.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct LeaseView {
    /// The number and age of each round whose replies can still extend the lease.
    pub rounds: Vec<(u64, Duration)>,
    /// How long each peer's promise still lasts.
    pub promises: Vec<(ReplicaId, Duration)>,
}
