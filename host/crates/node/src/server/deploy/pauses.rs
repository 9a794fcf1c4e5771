//! Pauses and resumes fsms at an operator's request.

use std::sync::Arc;

use coracle_client::PauseSet;
use coracle_driver::payload::Body;
use tokio::time::Instant;
use tracing::info;

use crate::server::components::Components;
use crate::server::features::Features;
use crate::server::replicas::Replicas;
use crate::server::router::Router;
use crate::server::rpc::reply::AppliedEntry;
use crate::server::rpc::{Failure, request};

/// Proposes the entries that begin and end a pause, at an fsm's leader.
#[derive(Debug)]
pub(crate) struct Pauses {
    replicas: Arc<Replicas>,
    router: Arc<Router>,
    features: Arc<Features>,
}

impl Pauses {
    pub(crate) fn new(parts: &Components, features: &Arc<Features>) -> Arc<Self> {
        Arc::new(Self {
            replicas: Arc::clone(&parts.replicas),
            router: Arc::clone(&parts.router),
            features: Arc::clone(features),
        })
    }

    pub(crate) async fn set(
        &self,
        name: &str,
        is_paused: bool,
        deadline: Instant,
    ) -> Result<PauseSet, Failure> {
        let group = self.router.group_of(name, deadline).await?;
        self.features
            .require_version("pausing or resuming an fsm", deadline)
            .await?;
        let here = |request| self.set_here(request, deadline);
        let request = request::SetPaused { group, is_paused };
        let index = self
            .router
            .change(request, deadline, here)
            .await?
            .reply()
            .index;
        Ok(PauseSet::new(is_paused, index))
    }

    /// Proposes the entry. This node must lead the group.
    pub(crate) async fn set_here(
        &self,
        request::SetPaused { group, is_paused }: request::SetPaused,
        deadline: Instant,
    ) -> Result<AppliedEntry, Failure> {
        self.replicas.check_leads(group)?;
        self.replicas.check_serving(group)?;
        let entry = Body::SetPaused(is_paused);
        let applied = self.replicas.host_entry(group, entry, deadline).await?;
        // The leader's status is what `fsm list` and `health` show next.
        self.replicas.follow(group, applied.index, deadline).await;
        info!(%group, is_paused, index = applied.index, "an fsm was paused or resumed");
        Ok(applied)
    }
}
