//! Plans the fsms that a restore creates. The operation creates them, so that an abort can remove them again.

use coracle_client::{Code, CreateFsm, CreateOptions, FsmToCreate};
use coracle_driver::operations::RestoreTarget;
use tokio::time::Instant;

use super::Lifecycle;
use crate::api::ApiError;
use crate::server::deploy::creation::{CreationPlan, new_fsm};
use crate::server::rpc::reply::JsonReply;
use crate::server::rpc::{Failure, FailureKind, request};

impl Lifecycle {
    /// Checks a new fsm as its creation would, and chooses its nodes.
    pub(crate) async fn restore_target(
        &self,
        name: &str,
        wanted: &FsmToCreate,
        deadline: Instant,
    ) -> Result<RestoreTarget, ApiError> {
        if let Some(count) = wanted.replicas.filter(|_| wanted.exact_replicas) {
            self.placements.check_count(name, count)?;
        }
        let spec = CreateFsm {
            plugin: wanted.plugin,
            config: wanted.config.clone(),
            limits: wanted.limits.clone(),
        };
        let mut options = CreateOptions::default();
        (options.replicas, options.index_above) = (wanted.replicas, Some(wanted.index_above));
        options.for_restore = true;
        let mut request = self
            .request(&[name.to_owned()], &spec, options, deadline)
            .await?;
        let mut planned = self.plan(&request, deadline).await;
        // Do not fail the restore just because the cluster cannot provide the requested replica count.
        let is_refused = planned
            .as_ref()
            .is_err_and(|failure| failure.code() == Code::Conflict);
        if is_refused && !wanted.exact_replicas && request.replicas.take().is_some() {
            planned = self.plan(&request, deadline).await;
        }
        let (mut plan, mut placement) = (planned?, None);
        if let Some(named) = &wanted.placement
            && let Some((usable, voters)) = self.creator.usable_placement(named).await
        {
            (placement, plan.nodes, plan.replicas) = (Some(usable), voters, None);
        }
        Ok(RestoreTarget::New {
            fsm: Box::new(new_fsm(&request.fsm, name, plan.nodes)),
            replicas: plan.replicas,
            base: plan.base,
            placement,
        })
    }

    async fn plan(
        &self,
        request: &request::CreateFsms,
        deadline: Instant,
    ) -> Result<CreationPlan, Failure> {
        self.use_features(request, deadline).await?;
        let here = |asked| self.creator.plan(asked, deadline);
        let JsonReply(json) = self
            .router
            .at_leader(request::PlanCreation(request.clone()), deadline, here)
            .await?;
        serde_json::from_str(&json).map_err(|_| FailureKind::Nonsense.into())
    }
}
