//! The events of a trace, one per line.
//!
//! A node records an event before it sends anything that depends on the event. Its trace therefore contains everything
//! that other nodes can know about it.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::{Index, LogId, ReplicaId, Term};

/// One line of a trace.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Event {
    /// The node on which the event occurred.
    pub node: u64,
    /// The event's sequence number on its node, which continues across restarts.
    pub seq: u64,
    /// The group concerned, or 0 for an event about the whole node.
    #[serde(default)]
    pub group: u64,
    /// The kind of event and its data.
    #[serde(flatten)]
    pub what: What,
}

/// The kind of a trace event, with its data.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "event", rename_all = "snake_case")]
pub enum What {
    /// The process starts; a `start` follows for every group it found.
    Boot {
        /// Whether the node's replicas use pre-vote.
        #[serde(default)]
        pre_vote: bool,
    },
    /// The state of a group that the node recovered at startup.
    Start {
        /// Index of the entry that added this replica.
        born: Index,
        /// The durable term.
        term: Term,
        /// The vote in that term.
        vote: Option<ReplicaId>,
        /// The entry that the log begins after.
        floor: LogId,
        /// The last entry.
        last: LogId,
    },
    /// A write that creates a replica.
    Host {
        /// The id of the write, which `durable` repeats.
        id: String,
        /// The index of the entry that added the replica, or 0 for an initial member.
        born: Index,
        /// The initial configuration. Empty for a replica that was added later.
        configuration: Configuration,
        /// The group's log begins right above this index.
        #[serde(default)]
        base: Index,
    },
    /// A write: term, vote and entries.
    Write {
        /// The id of the write, which `durable` repeats.
        id: String,
        /// The new term and vote, if they changed.
        #[serde(default)]
        hard_state: Option<HardState>,
        /// Consecutive entries, which replace the log from the first entry's index on.
        entries: Vec<Entry>,
    },
    /// A write that replaces the log with a snapshot.
    Install {
        /// The id of the write, which `durable` repeats.
        id: String,
        /// The new term and vote, if they changed.
        #[serde(default)]
        hard_state: Option<HardState>,
        /// The last entry that the snapshot covers.
        last: LogId,
    },
    /// A write that discards the entries covered by a snapshot.
    Compact {
        /// The id of the write, which `durable` repeats.
        id: String,
        /// The last discarded entry.
        last: LogId,
    },
    /// A write that deletes the replica.
    Remove {
        /// The id of the write, which `durable` repeats.
        id: String,
    },
    /// The replica was told that this write and all before it are durable.
    Durable {
        /// The write.
        id: String,
    },
    /// The replica is the leader.
    Leads {
        /// The leader's term.
        term: Term,
    },
    /// The replica sends a granted vote.
    Grants {
        /// The term.
        term: Term,
        /// The candidate.
        to: ReplicaId,
    },
    /// The replica sends an acknowledgement.
    Acknowledges {
        /// The leader's term.
        term: Term,
        /// The index up to which the log is durable and matches the leader's.
        index: Index,
    },
    /// The replica considers its log committed and locally durable up to an index.
    Commit {
        /// The index.
        index: Index,
    },
    /// The leader steps down.
    StepsDown,
    /// The replica sends a pre-vote request.
    AsksPreVote {
        /// The candidate's proposed term.
        term: Term,
        /// The last entry that the candidate has.
        last: LogId,
    },
    /// The replica receives a pre-vote request.
    HearsPreVote {
        /// The candidate's proposed term.
        term: Term,
        /// The candidate.
        by: ReplicaId,
    },
    /// The replica sends a granted pre-vote.
    GrantsPreVote {
        /// The candidate's proposed term.
        term: Term,
        /// The candidate.
        to: ReplicaId,
    },
    /// The leader tells another replica to campaign at once.
    HandsOver {
        /// The leader's term.
        term: Term,
        /// The target of the leadership transfer.
        to: ReplicaId,
    },
    /// A client requests a linearizable read index.
    Reads {
        /// The id of the read, which `read_point` repeats.
        waiter: u64,
        /// Whether a lease read is acceptable.
        #[serde(default)]
        lease: bool,
    },
    /// The client receives its read index.
    ReadPoint {
        /// The id of the read.
        waiter: u64,
        /// The minimum index that must be applied before the read is served.
        index: Index,
    },
    /// The leader sends the first heartbeat of a round.
    Round {
        /// The leader's term.
        term: Term,
        /// The number of the heartbeat round.
        round: u64,
    },
    /// The replica acknowledges a heartbeat round.
    Echoes {
        /// The leader's term.
        term: Term,
        /// The leader.
        to: ReplicaId,
        /// The number of the heartbeat round.
        round: u64,
        /// Whether the replica also promises not to vote for another candidate for a while.
        #[serde(default)]
        promised: bool,
    },
    /// The replica requests a read index from its presumed leader.
    Asks {
        /// The presumed leader.
        to: ReplicaId,
        /// The sender's request number.
        round: u64,
    },
    /// The replica receives a request for a read index.
    HearsQuestion {
        /// The requesting replica.
        by: ReplicaId,
        /// The sender's request number.
        round: u64,
        /// Whether a lease read is acceptable.
        #[serde(default)]
        lease: bool,
    },
    /// The leader responds with a read index.
    Tells {
        /// The leader's term.
        term: Term,
        /// The requesting replica.
        to: ReplicaId,
        /// The sender's request number.
        round: u64,
        /// The read index.
        index: Index,
    },
}

impl What {
    /// Returns this event with `base` subtracted from its log indexes. Replica ids are unchanged.
    pub(crate) fn lowered(&self, base: Index) -> Self {
        let lower = |index: &mut Index| *index = index.saturating_sub(base);
        let mut what = self.clone();
        match &mut what {
            Self::Start { floor, last, .. } => [&mut floor.index, &mut last.index]
                .into_iter()
                .for_each(lower),
            Self::Write { entries, .. } => {
                entries.iter_mut().for_each(|entry| lower(&mut entry.index))
            }
            Self::Install { last, .. }
            | Self::Compact { last, .. }
            | Self::AsksPreVote { last, .. } => lower(&mut last.index),
            Self::Acknowledges { index, .. }
            | Self::Commit { index }
            | Self::ReadPoint { index, .. }
            | Self::Tells { index, .. } => lower(index),
            _ => {}
        }
        what
    }

    /// Returns whether this event requires the replica to exist. Messages do not: one may be sent in the turn that
    /// removes its sender, or arrive for a missing replica.
    pub(crate) fn is_of_a_member(&self) -> bool {
        matches!(
            self,
            Self::Write { .. }
                | Self::Install { .. }
                | Self::Compact { .. }
                | Self::Remove { .. }
                | Self::Durable { .. }
                | Self::Leads { .. }
                | Self::Grants { .. }
                | Self::Acknowledges { .. }
                | Self::Commit { .. }
        )
    }
}

/// Term and vote.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default, Serialize, Deserialize)]
pub struct HardState {
    /// The term.
    pub term: Term,
    /// The candidate that received the vote in this term.
    pub vote: Option<ReplicaId>,
}

/// An entry of the log.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Entry {
    /// The term in which it was appended.
    pub term: Term,
    /// Its index.
    pub index: Index,
    /// The digest of the payload. `None` if there is no payload, or if a witness stores the entry without it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub digest: Option<u64>,
    /// The new configuration, if this is a configuration entry.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub configuration: Option<Configuration>,
}

/// The voters of a group.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default, Serialize, Deserialize)]
pub struct Configuration {
    /// The voters; in a joint configuration, the incoming ones.
    pub voters: BTreeSet<ReplicaId>,
    /// In a joint configuration, the outgoing ones.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub outgoing: BTreeSet<ReplicaId>,
}

impl Entry {
    /// Returns the entry's term and index.
    pub fn id(&self) -> LogId {
        LogId {
            term: self.term,
            index: self.index,
        }
    }

    /// Returns whether both are the same entry, allowing for a witness's copy without the payload.
    pub(crate) fn is(&self, other: &Self) -> bool {
        let payloads = match (self.digest, other.digest) {
            (Some(one), Some(other)) => one == other,
            _ => true,
        };
        self.id() == other.id() && payloads && self.configuration == other.configuration
    }
}
