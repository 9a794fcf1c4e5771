//! The service interface for replicated operations.
//!
//! An *operation* is a restore or removal that must take effect atomically in several fsms, its *members*. The
//! cluster's replicated metadata records it, and it either commits or aborts, as in a two-phase commit.

use std::sync::Arc;

use coracle_client::{OperationInfo, OperationList, RestoreFsms};
use tokio::time::Instant;

use super::service::not_served;
use super::{Caller, Future};

/// Replicated operations. Their paths name no fsm, so each method checks the caller's rights itself.
#[expect(unused_variables, reason = "default methods ignore arguments")]
pub trait OperationService: Send + Sync {
    /// Begins a restore. A repeated `key` returns the operation that the first request began.
    fn begin_restore(
        self: Arc<Self>,
        caller: Caller,
        restore: RestoreFsms,
        key: Option<String>,
        deadline: Instant,
    ) -> Future<OperationInfo> {
        not_served()
    }

    /// Lists the operations whose fsms the caller may read.
    fn list_operations(
        self: Arc<Self>,
        caller: Caller,
        deadline: Instant,
    ) -> Future<OperationList> {
        not_served()
    }

    /// Looks up an operation whose fsms the caller may read.
    fn get_operation(
        self: Arc<Self>,
        caller: Caller,
        id: u64,
        deadline: Instant,
    ) -> Future<OperationInfo> {
        not_served()
    }

    /// Aborts an operation that is not committed.
    fn cancel_operation(
        self: Arc<Self>,
        caller: Caller,
        id: u64,
        deadline: Instant,
    ) -> Future<OperationInfo> {
        not_served()
    }
}

/// Stands in for a service without operations.
pub(super) struct NoOperations;

impl OperationService for NoOperations {}
