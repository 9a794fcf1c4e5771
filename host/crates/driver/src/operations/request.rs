//! The directory's commands for operations. New variants go to the end of each enum.
//!
//! An *operation* is a two-phase commit, such as a restore, that the cluster directory coordinates across fsms, its
//! *members*. The *directory* is the cluster's replicated metadata, kept by Raft group 0.

use std::collections::{BTreeMap, BTreeSet};

use coracle_contract::Digest;
use coracle_proto::{GroupId, Index};
use serde::{Deserialize, Serialize};

use super::{Obstacle, OperationId};
use crate::directory::{Author, NewFsm, Origin, Placement};

/// A change to the directory's operations. Each step may arrive late or twice.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum OperationStep {
    /// Locks all members or none. The reply is the id (u64, little-endian).
    Begin(NewOperation),
    /// Creates a missing member. A group is named after its entry, so each member needs its own step.
    Create { id: OperationId, fsm: String },
    /// Records the progress of a member. The last `Prepared` commits the operation.
    Report {
        id: OperationId,
        group: GroupId,
        report: MemberReport,
    },
    /// Aborts an undecided operation.
    Cancel { id: OperationId },
    /// Aborts an undecided operation whose [progress](super::Operation::progress) still has this value.
    Expire { id: OperationId, progress: u32 },
    /// Stops waiting for a lost member. An undecided operation aborts, and a committed one finishes without the member.
    Abandon { group: GroupId },
    /// Abandons an fsm and removes it with all its routes, whatever their backlogs.
    Retire { group: GroupId },
    /// Reserves all ids up to this one, because recovered fsms may remember more than the directory.
    SkipIds { through: OperationId },
    /// Like `Begin`, for a restore that may bring back removed fsms. Their tokens are valid again once it commits.
    /// Requires version 0.5.
    BeginRestore {
        new: NewOperation,
        /// The origins of the saved states, by the name of the target.
        origins: BTreeMap<String, Origin>,
    },
    /// Like `Retire`, but the tokens for the fsm stay valid, because nobody has asked for its removal. Requires version
    /// 0.5.
    Withdraw {
        group: GroupId,
        /// Whether a new group takes the place of this one, which is lost. Otherwise the fsm has failed to start.
        is_replaced: bool,
    },
}

/// A request for an operation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewOperation {
    /// A random idempotency key.
    pub key: u128,
    pub by: Author,
    /// How long the operation may remain undecided without progress.
    pub timeout_seconds: u32,
    pub kind: OperationKind,
}

/// What an operation does.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum OperationKind {
    /// Replaces the states of fsms of one tenant, and resumes the links between them.
    Restore {
        states: Vec<RestoreState>,
        links: Vec<RestoreLink>,
    },
    /// Removes a link.
    Unlink {
        sender: GroupId,
        link: String,
        /// The generation of the route, or 0 if there is none.
        generation: u64,
        /// A backlog is answered `unknown` instead of aborting the operation.
        give_up: bool,
    },
    /// Removes an fsm if none of its links has a backlog.
    Remove {
        group: GroupId,
        /// The fsm cannot answer, so its own queues and its lock are disregarded.
        is_lost: bool,
    },
    /// Removes an fsm if it still waits for its first state.
    CancelRestore { group: GroupId },
    /// Like [`Restore`](Self::Restore), and pauses some of the fsms in the entries that install their states. Requires
    /// the cluster version 0.5.
    RestoreAndPause {
        states: Vec<RestoreState>,
        links: Vec<RestoreLink>,
        /// The positions of those fsms in `states`.
        paused: BTreeSet<usize>,
    },
}

impl OperationKind {
    /// Returns a restore that pauses the fsms at these positions of `states`, if any.
    pub fn restore(
        states: Vec<RestoreState>,
        links: Vec<RestoreLink>,
        paused: BTreeSet<usize>,
    ) -> Self {
        match paused.is_empty() {
            true => Self::Restore { states, links },
            false => Self::RestoreAndPause {
                states,
                links,
                paused,
            },
        }
    }

    /// The name that users see.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Restore { .. } | Self::RestoreAndPause { .. } => "restore",
            Self::Unlink { .. } => "unlink",
            Self::Remove { .. } => "remove",
            Self::CancelRestore { .. } => "cancel-restore",
        }
    }
}

/// An upload and the fsm that receives it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoreState {
    pub image: Digest,
    pub target: RestoreTarget,
    /// The queue sizes of the hooks that were ordered, by link.
    pub ordered_hooks: BTreeMap<String, u64>,
}

/// The fsm that receives a restored state.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum RestoreTarget {
    Existing {
        group: GroupId,
        /// The restore aborts if the fsm has been used.
        fresh: bool,
    },
    /// The operation creates the fsm, and removes it again if it aborts.
    New {
        fsm: Box<NewFsm>,
        replicas: Option<u8>,
        /// The log begins above this index.
        base: Index,
        placement: Option<Placement>,
    },
    /// No replica of the fsm can apply entries. The operation restores into a new group, which takes over the name and
    /// the routes at the commit.
    Halted {
        group: GroupId,
        /// The new log begins above this index.
        base: Index,
    },
}

/// A link between two members of a restore, by their full names.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoreLink {
    pub from: String,
    pub link: String,
    /// Empty for an unordered hook, which gets its size back and stays held.
    pub to: String,
    pub queue_bytes: u64,
}

/// What the leader of a member tells the directory.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum MemberReport {
    Prepared,
    Refused(Obstacle),
    /// The member committed at this index of its log.
    Done(Index),
    /// The member cannot commit, because a recovery or a forced skip has undone its preparation.
    Failed,
}
