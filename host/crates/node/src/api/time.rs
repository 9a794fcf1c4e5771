//! What the HTTP layer asks of a node about the time of the cluster.

use std::sync::Arc;

use coracle_client::{ClocksAccepted, Rewound};
use tokio::time::Instant;

use super::Future;
use super::service::not_served;

/// The time of the cluster.
#[expect(unused_variables, reason = "what is not served needs no arguments")]
pub trait TimeService: Send + Sync {
    /// Has every node that holds a jump of its clock back go by that clock.
    fn accept_clocks(self: Arc<Self>, deadline: Instant) -> Future<ClocksAccepted> {
        not_served()
    }

    /// Brings back the time of every group that is ahead of the clocks.
    fn rewind(self: Arc<Self>, deadline: Instant) -> Future<Rewound> {
        not_served()
    }
}
