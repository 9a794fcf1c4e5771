//! The service interface for the cluster's certificate authority (CA).

use std::sync::Arc;

use coracle_client::{AuthorityInfo, FinishAuthority};
use tokio::time::Instant;

use super::Future;
use super::service::not_served;

/// Shows and rotates the cluster's CA.
#[expect(unused_variables, reason = "default methods ignore arguments")]
pub trait AuthorityService: Send + Sync {
    /// Returns the CA certificates that clients must trust.
    fn authority(self: Arc<Self>) -> Future<AuthorityInfo> {
        not_served()
    }

    /// Reissues all node certificates under a new CA. The old CA stays trusted.
    fn replace_authority(self: Arc<Self>, deadline: Instant) -> Future<AuthorityInfo> {
        not_served()
    }

    /// Stops trusting the old CA.
    fn finish_authority(
        self: Arc<Self>,
        finish: FinishAuthority,
        deadline: Instant,
    ) -> Future<AuthorityInfo> {
        not_served()
    }
}
