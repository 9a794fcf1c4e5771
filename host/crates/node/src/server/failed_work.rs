//! Lists, retries and drops the failed work of an fsm (docs/operators/failed-work.md).

use std::sync::Arc;

use coracle_client::FailedWorkChanged;
use coracle_driver::failed_work::{FailedWorkEntry, WorkCounts};
use coracle_driver::payload::Body;
use tokio::time::Instant;

use crate::api::inspection::Inspection;
use crate::server::components::Components;
use crate::server::data::inspection::Inspector;
use crate::server::features::Features;
use crate::server::replicas::Replicas;
use crate::server::router::Router;
use crate::server::rpc::reply::Applied;
use crate::server::rpc::{Failure, FailureKind, request};

#[derive(Debug)]
pub(crate) struct FailedWork {
    replicas: Arc<Replicas>,
    router: Arc<Router>,
    features: Arc<Features>,
    inspector: Arc<Inspector>,
}

impl FailedWork {
    pub(crate) fn new(
        parts: &Components,
        features: &Arc<Features>,
        inspector: &Arc<Inspector>,
    ) -> Arc<Self> {
        Arc::new(Self {
            replicas: Arc::clone(&parts.replicas),
            router: Arc::clone(&parts.router),
            features: Arc::clone(features),
            inspector: Arc::clone(inspector),
        })
    }

    /// Returns a page as JSON. A leader of an earlier release could not read the request.
    pub(crate) async fn list(
        &self,
        fsm: &str,
        page: Inspection,
        deadline: Instant,
    ) -> Result<String, Failure> {
        self.features
            .require_version("listing failed work", deadline)
            .await?;
        self.inspector.inspect(fsm, page, deadline).await
    }

    pub(crate) async fn change(
        &self,
        fsm: &str,
        entry: FailedWorkEntry,
        deadline: Instant,
    ) -> Result<FailedWorkChanged, Failure> {
        let group = self.router.group_of(fsm, deadline).await?;
        self.features
            .require_version("retrying or dropping failed work", deadline)
            .await?;
        let request = request::ChangeFailedWork { group, entry };
        let here = |request| self.change_here(request, deadline);
        let applied = self.router.change(request, deadline, here).await?.reply();
        let counts = WorkCounts::from_result(&applied.reply).ok_or(FailureKind::Nonsense)?;
        let mut changed = FailedWorkChanged::default();
        changed.index = applied.index;
        (changed.timers, changed.messages) = (counts.timers, counts.messages);
        (changed.unknown, changed.blocked) = (counts.unknown, counts.blocked);
        Ok(changed)
    }

    /// Proposes the entry. This node must lead the fsm.
    pub(crate) async fn change_here(
        &self,
        request::ChangeFailedWork { group, entry }: request::ChangeFailedWork,
        deadline: Instant,
    ) -> Result<Applied, Failure> {
        self.replicas.check_leads(group)?;
        self.replicas.check_serving(group)?;
        self.replicas
            .host_entry_with_result(group, Body::FailedWork(entry), deadline)
            .await
    }
}
