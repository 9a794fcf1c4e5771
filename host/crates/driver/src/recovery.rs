//! Recovery of an fsm from one surviving replica, the *source*. Requires the feature `operations`.
//!
//! 1. The directory records a [`Recovery`] and drops the lost nodes.
//! 2. The source appends [forced entries](ForcedEntries) in a new term. They settle unfinished operations, hold the
//!    links, and make the source the only voter. The other survivors become learners.
//! 3. The last forced entry, [`RecoveryEntry::RaiseIndex`], saves the state as a snapshot with a much higher index.
//!    That snapshot replaces the log, so no command is applied at an index that a lost replica may have used.
//! 4. The source reports the end of the recovery, and its reconciler resumes changing the members.
//!
//! `coracle recover` writes the first two steps into the data directories of stopped nodes, for every fsm.
//!
//! A *held* link is paused until an operator resumes it. The *directory* is the cluster's replicated metadata, kept by
//! Raft group 0.

mod first_state;
mod forced;
mod plan;
mod settlement;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use coracle_proto::{GroupId, Index, NodeId, Term};
use serde::{Deserialize, Serialize};

use crate::directory::GroupMembers;
use crate::operations::OperationId;

pub use first_state::has_first_state;
pub use forced::{ForcedEntries, link_holds};
pub use plan::{PlanError, RecoveryPlan, Survey, Survivor, stranded_voters};
pub use settlement::OperationEvidence;

/// Distance of a forced term from the highest known term. Lost nodes may have held further elections.
pub const TERMS_AHEAD: Term = 1000;

/// How far the clock may be behind those of the lost nodes, in microseconds.
const CLOCK_SLACK: u64 = 60_000_000;

/// An index that leads the clock by more microseconds than this was chosen by a user.
const MAX_CLOCK_LEAD: u64 = 60 * CLOCK_SLACK;

/// The gap above such an index: twelve days of a million entries per second.
const GAP_WITHOUT_CLOCK: Index = 1 << 40;

/// A recovery in progress.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Recovery {
    /// The node whose log the fsm continues from.
    pub source: NodeId,
    /// The other nodes that keep their replicas. None has a newer log than the source.
    pub learners: BTreeSet<NodeId>,
    /// The index at which the log continues.
    pub index: Index,
}

/// A directory command about recoveries. Each is idempotent. New variants are appended.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum RecoveryStep {
    /// Records a recovery and drops the lost nodes, which must be leaving.
    Begin {
        group: GroupId,
        recovery: Recovery,
        lost: BTreeSet<NodeId>,
    },
    /// Ends the recovery with this [`Recovery::index`], and records the group's new members.
    Finish {
        group: GroupId,
        index: Index,
        members: GroupMembers,
    },
    /// See [`needs_backup_review`](crate::directory::DirectoryState::needs_backup_review).
    RequireBackupReview,
}

/// An entry that a recovery forces into the log of an fsm. New variants are appended.
///
/// If either entry cannot be applied, the fsm halts. An operator accepts the consequences by skipping the entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum RecoveryEntry {
    /// Checks that the fsm has applied a restore that was committed for several fsms together.
    RequireRestore(OperationId),
    /// Continues the log at this index. The entries that follow in the old log are never applied.
    RaiseIndex(Index),
}

/// Returns an index that no lost replica can have reached, given the highest known index.
///
/// Like a restore, this follows the clock, because no log grows by an entry per microsecond.
pub fn unused_index(known: Index, now_micros: u64) -> Index {
    if known > now_micros.saturating_add(MAX_CLOCK_LEAD) {
        return known.saturating_add(GAP_WITHOUT_CLOCK);
    }
    known.max(now_micros).saturating_add(CLOCK_SLACK)
}
