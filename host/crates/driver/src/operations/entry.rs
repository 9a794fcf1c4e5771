//! The entries of an operation in a member's log, and the mark that they leave. New variants go to the end.
//!
//! An *operation* is a two-phase commit, such as a restore, that the cluster directory coordinates across fsms, its
//! *members*. An fsm's *mark* records its progress in its last two-phase operation.

use std::collections::{BTreeMap, BTreeSet};

use coracle_contract::{Digest, MachineSpec};
use coracle_proto::Index;
use serde::{Deserialize, Serialize};

use super::{Obstacle, OperationId};
use crate::links::Route;

/// The reason with which a frozen fsm is unavailable.
pub const FROZEN: &str =
    "the fsm is frozen until a restore has finished: try again; see `coracle status`";

/// One step of a member. A repeated entry, or one of an earlier operation, has no effect.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OperationEntry {
    pub id: OperationId,
    pub action: OperationAction,
}

/// The step that a member takes in an operation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum OperationAction {
    /// Checks that the member can commit, and keeps that true until the decision.
    Prepare(Preparation),
    Commit,
    Abort,
}

/// What a member prepares.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Preparation {
    /// Freezes the fsm and loads an upload. The commit installs the loaded state.
    Restore {
        image: Digest,
        /// Refuses an fsm that has been used.
        fresh: bool,
        /// A plugin of release 0.3.0 builds its indexes while it loads the state.
        fills_indexes: bool,
        /// What the fsm will run, if it has no state yet.
        spec: Option<Box<MachineSpec>>,
        /// The restored queues that do not fit within the tenant's quota.
        unreserved_queues: BTreeSet<String>,
        /// The fsm's routes. If it has no state yet, they get held queues, so that none opens as a new link.
        routes: BTreeMap<String, Route>,
        /// The commit also pauses the fsm. The [payload](crate::payload) stores this after the entry. Requires the
        /// cluster version 0.5.
        #[serde(skip)]
        pauses: bool,
    },
    /// Makes sends on these links wait. The commit closes their queues.
    Seal {
        /// The expected generation of each link.
        links: BTreeMap<String, u64>,
        /// Accepts a backlog.
        give_up: bool,
    },
    /// Freezes an fsm that has no state, so that it can be removed without loss.
    StayEmpty,
    /// Only freezes. Replays substitute this for an aborted restore, whose upload may be gone.
    Freeze,
}

/// The last operation in a member's log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mark {
    pub id: OperationId,
    pub state: MarkState,
}

/// A member's progress in its last operation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum MarkState {
    /// The fsm is prepared, and serves nothing.
    Frozen,
    /// The fsm is prepared, and sends nothing on these links.
    Sealed {
        links: BTreeMap<String, u64>,
        give_up: bool,
    },
    Refused(Obstacle),
    /// The fsm committed at this index.
    Committed(Index),
    Aborted,
    /// A refused restore also freezes until its abort, so that a replay needs no upload to tell which commands ran.
    FrozenAfterRefusal(Obstacle),
}

impl Mark {
    /// Whether the member has promised to commit.
    pub fn is_prepared(&self) -> bool {
        matches!(self.state, MarkState::Frozen | MarkState::Sealed { .. })
    }

    pub fn is_frozen(&self) -> bool {
        matches!(
            self.state,
            MarkState::Frozen | MarkState::FrozenAfterRefusal(_)
        )
    }

    /// Whether the member is restricted until a commit or an abort.
    pub fn needs_decision(&self) -> bool {
        self.is_prepared() || self.is_frozen()
    }

    pub(crate) fn sealed_links(&self) -> BTreeSet<String> {
        match &self.state {
            MarkState::Sealed { links, .. } => links.keys().cloned().collect(),
            _ => BTreeSet::new(),
        }
    }
}
