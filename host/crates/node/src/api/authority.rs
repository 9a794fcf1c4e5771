//! What the HTTP layer asks of a node about the cluster's authority.

use std::sync::Arc;

use coracle_client::{AuthorityInfo, FinishAuthority};
use tokio::time::Instant;

use super::Future;
use super::service::not_served;

/// The authority that signs certificates.
#[expect(unused_variables, reason = "what is not served needs no arguments")]
pub trait AuthorityService: Send + Sync {
    /// Whose certificates clients have to trust.
    fn authority(self: Arc<Self>) -> Future<AuthorityInfo> {
        not_served()
    }

    /// Has a new one sign the certificates of all nodes, beside the old one.
    fn replace_authority(self: Arc<Self>, deadline: Instant) -> Future<AuthorityInfo> {
        not_served()
    }

    /// Trusts the old one no more.
    fn finish_authority(
        self: Arc<Self>,
        finish: FinishAuthority,
        deadline: Instant,
    ) -> Future<AuthorityInfo> {
        not_served()
    }
}
