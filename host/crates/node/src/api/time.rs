//! The service interface for the cluster's time.

use std::sync::Arc;

use coracle_client::{ClocksAccepted, Rewound};
use tokio::time::Instant;

use super::Future;
use super::service::not_served;

/// Recovers from clock jumps.
#[expect(unused_variables, reason = "default methods ignore arguments")]
pub trait TimeService: Send + Sync {
    /// Tells every node with an unconfirmed clock jump to accept it.
    fn accept_clocks(self: Arc<Self>, deadline: Instant) -> Future<ClocksAccepted> {
        not_served()
    }

    /// Rewinds the time of every group that is ahead of the clocks.
    fn rewind(self: Arc<Self>, deadline: Instant) -> Future<Rewound> {
        not_served()
    }
}
