//! Why an operation is refused or aborted. These values are replicated, so new variants go to the end.
//!
//! An *operation* is a two-phase commit, such as a restore, that the cluster directory coordinates across fsms, its
//! *members*.

use serde::{Deserialize, Serialize};

use super::{MAX_ACTIVE_OPERATIONS, MAX_MEMBERS, OperationId};
use crate::directory::Refusal;

/// Why the directory refuses a step, or a command that conflicts with an operation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum OperationRefusal {
    #[error(
        "fsm {fsm} is locked by operation {id}: try again when it has ended; see `coracle status`"
    )]
    Locked { fsm: String, id: OperationId },
    #[error(
        "an upgrade, rollback or restore of fsm {fsm} is in progress: try again when it has ended, or restore \
         under another name with `--as` if the fsm is halted"
    )]
    PendingRevision { fsm: String },
    #[error(
        "the tenant has {MAX_ACTIVE_OPERATIONS} operations in progress: try again when one has ended"
    )]
    TooMany,
    #[error(
        "a restore must name 1 to {MAX_MEMBERS} distinct fsms of one tenant, and only links between them"
    )]
    BadMembers,
    #[error("operation {id} does not exist, or ended too long ago; see `coracle status`")]
    Unknown { id: OperationId },
    #[error("operation {id} is committed and can no longer be cancelled")]
    Committed { id: OperationId },
    #[error("fsm {fsm} was not removed, because it is not waiting for a restore")]
    NotAwaiting { fsm: String },
    #[error("fsm {fsm} was not removed, because it has links: see `coracle fsm links {fsm}`")]
    Linked { fsm: String },
}

/// Why an operation ended without changing anything.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum AbortReason {
    #[error("the operation was cancelled")]
    Cancelled,
    #[error("fsm {fsm} was not ready in time: see `coracle health`, and try again")]
    Expired { fsm: String },
    #[error(
        "another request removed, recovered or unlinked fsm {fsm}: check the fsm, and try again"
    )]
    Overridden { fsm: String },
    #[error("fsm {fsm}: {obstacle}")]
    Refused { fsm: String, obstacle: Obstacle },
    #[error("{0}")]
    Directory(Refusal),
}

/// Why a member cannot prepare.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Obstacle {
    #[error("link {link} has a backlog of {messages}: wait until the messages are delivered")]
    Backlog { link: String, messages: u64 },
    #[error("link {link} was changed concurrently: see `coracle fsm links`, and try again")]
    LinkChanged { link: String },
    #[error("the fsm already has a state, and is not waiting for a restore")]
    HasState,
    #[error("the state machine is not running: see `coracle health`")]
    NotRunning,
    #[error("a schema change is in progress: wait for the upgrade or cancel it, and try again")]
    SchemaChange,
    #[error("a skip or a recovery undid the preparation: try again")]
    Skipped,
    #[error("the plugin cannot load the state: try again to see the reason")]
    BadState,
    /// An error that the member's leader has seen. Only nodes interpret `detail`.
    #[error("{message}")]
    Rejected { message: String, detail: Vec<u8> },
    #[error(
        "the fsm may already contain data: overwrite it with `--replace`, or restore under another name"
    )]
    NotFresh,
}
