//! The state of each role, which is discarded when the role changes.

use std::collections::BTreeMap;

use crate::leader::Leader;
use crate::remote_read::RemoteReads;
use crate::{ReplicaId, Role};

/// The role of this replica in its term.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) enum State {
    Follower(Follower),
    PreCandidate(PreCandidate),
    Candidate(Candidate),
    Leader(Box<Leader>),
}

/// Follows a leader, or waits for one.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default)]
pub(crate) struct Follower {
    pub(crate) leader: Option<ReplicaId>,
    /// Whether the group is quiescent, with the election timer stopped.
    pub(crate) quiet: bool,
    /// The reads that wait for a read index from the leader.
    pub(crate) reads: RemoteReads,
}

/// The state of a replica that is collecting pre-votes (thesis §9.6).
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default)]
pub(crate) struct PreCandidate {
    pub(crate) votes: Votes,
}

/// The state of a replica that is collecting votes. Its own vote is added once it is durable.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default)]
pub(crate) struct Candidate {
    pub(crate) votes: Votes,
    /// Whether the candidate's own vote is excluded because of a lease promise.
    pub(crate) abstains: bool,
}

/// Votes received; the first of each voter counts.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default)]
pub(crate) struct Votes(BTreeMap<ReplicaId, bool>);

impl Votes {
    pub(crate) fn record(&mut self, from: ReplicaId, granted: bool) {
        self.0.entry(from).or_insert(granted);
    }

    pub(crate) fn of(&self, id: &ReplicaId) -> Option<bool> {
        self.0.get(id).copied()
    }
}

impl State {
    pub(crate) fn follower(leader: Option<ReplicaId>) -> Self {
        Self::Follower(Follower {
            leader,
            quiet: false,
            reads: RemoteReads::default(),
        })
    }

    pub(crate) fn role(&self) -> Role {
        match self {
            Self::Follower(_) => Role::Follower,
            Self::PreCandidate(_) => Role::PreCandidate,
            Self::Candidate(_) => Role::Candidate,
            Self::Leader(_) => Role::Leader,
        }
    }
}
