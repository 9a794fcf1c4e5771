//! Operations that change several logs and either finish or change nothing (docs/internals/design-operations.md).
//!
//! This is two-phase commit with presumed abort. The directory keeps an [`Operation`] and decides its outcome. The log
//! of each member receives [`OperationEntry`]s, which lead to a [`Mark`]. Reconcilers compare the two with
//! [`member_step`].
//!
//! The *directory* is the cluster's replicated metadata, kept by Raft group 0.

mod entry;
mod error;
#[cfg(test)]
mod golden;
mod next_step;
mod record;
mod request;

pub use self::entry::{FROZEN, Mark, MarkState, OperationAction, OperationEntry, Preparation};
pub use self::error::{AbortReason, Obstacle, OperationRefusal};
pub use self::next_step::{coordinator_step, member_step};
pub use self::record::{Member, MemberState, Operation, OperationPhase};
pub use self::request::{
    MemberReport, NewOperation, OperationKind, OperationStep, RestoreLink, RestoreState,
    RestoreTarget,
};

/// Identifies an operation. A later operation has a higher id, even after a recovery.
pub type OperationId = u64;

/// The maximum number of fsms that one restore may replace.
pub const MAX_MEMBERS: usize = 4096;

/// The maximum number of operations in progress per tenant.
pub const MAX_ACTIVE_OPERATIONS: usize = 64;

/// The longest time for which an undecided operation may make no progress.
pub const MAX_TIMEOUT_SECONDS: u32 = 24 * 60 * 60;
