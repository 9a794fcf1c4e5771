//! Cancels a restore by removing the empty fsm that was created as its target, provided that the fsm is still empty.
//!
//! The check and the removal normally run as one atomic, replicated operation. In a cluster without the feature
//! `operations`, the fsm's leader instead retires the fsm in its own log, serialized with restores, and then has the
//! directory remove the name.
//!
//! To *retire* an fsm is to stop it permanently, as the first step of its removal.

use std::sync::Arc;

use coracle_client::{Code, Removed};
use coracle_driver::features::Feature;
use coracle_driver::fsm::WorkerState;
use coracle_driver::operations::OperationKind;
use coracle_driver::payload::Body;
use coracle_proto::GroupId;
use tokio::time::{Duration, Instant, sleep, timeout_at};

use crate::api::ApiError;
use crate::server::cluster::ClusterView;
use crate::server::components::Components;
use crate::server::deploy::group_locks::GroupLocks;
use crate::server::deploy::lifecycle::Lifecycle;
use crate::server::features::Features;
use crate::server::operations::outcome::failure_of;
use crate::server::operations::{Operations, Support};
use crate::server::replicas::Replicas;
use crate::server::router::Router;
use crate::server::rpc::{Done, Failure, FailureKind, request};

/// The timeout of a started cancellation, independent of the client's deadline.
const CANCELLATION_TIMEOUT: Duration = Duration::from_secs(600);

const RETRY_PAUSE: Duration = Duration::from_secs(1);

const HAS_STATE: &str = "the fsm is not waiting for a restore, so there is no restore to cancel";

/// Cancels the restores for which new fsms wait.
#[derive(Debug)]
pub(crate) struct Cancellations {
    cluster: Arc<ClusterView>,
    replicas: Arc<Replicas>,
    router: Arc<Router>,
    features: Arc<Features>,
    locks: Arc<GroupLocks>,
    lifecycle: Arc<Lifecycle>,
    operations: Arc<Operations>,
}

impl Cancellations {
    pub(crate) fn new(
        parts: &Components,
        features: &Arc<Features>,
        locks: &Arc<GroupLocks>,
        lifecycle: &Arc<Lifecycle>,
        operations: &Arc<Operations>,
    ) -> Arc<Self> {
        Arc::new(Self {
            cluster: Arc::clone(&parts.cluster),
            replicas: Arc::clone(&parts.replicas),
            router: Arc::clone(&parts.router),
            features: Arc::clone(features),
            locks: Arc::clone(locks),
            lifecycle: Arc::clone(lifecycle),
            operations: Arc::clone(operations),
        })
    }

    pub(crate) async fn cancel(
        self: &Arc<Self>,
        fsm: String,
        deadline: Instant,
    ) -> Result<Removed, ApiError> {
        self.router.catch_up(deadline).await?;
        let group = self.router.group_of(&fsm, deadline).await?;
        self.check_removable(group)?;
        if let Support::Enabled = self.operations.enable(deadline).await? {
            self.cancel_atomically(group, deadline).await?;
            return Ok(Removed { name: fsm });
        }
        let here = |request| self.cancel_here(request, deadline);
        let request = request::CancelRestore { group };
        let cancelled = async {
            let done = self.router.change(request, deadline, here).await?;
            done.then(|()| self.lifecycle.wait_gone(group, deadline))
                .await
        };
        // If another request has removed the group meanwhile, no leader will answer.
        tokio::select! {
            Ok(()) = self.lifecycle.wait_gone(group, deadline) => {}
            cancelled = cancelled => cancelled.map_err(|failure| failure.of(&fsm, &self.cluster.hints))?,
        }
        Ok(Removed { name: fsm })
    }

    async fn cancel_atomically(&self, group: GroupId, deadline: Instant) -> Result<(), Failure> {
        let ended = self
            .operations
            .run(OperationKind::CancelRestore { group }, deadline)
            .await;
        if let Some(failure) = ended.map_or_else(Some, |operation| failure_of(&operation)) {
            // Another request may have removed the same fsm meanwhile.
            let is_current = self.router.catch_up(deadline).await.is_ok();
            if !is_current || !self.lifecycle.is_removed(group) {
                return Err(failure);
            }
        }
        self.lifecycle.wait_gone(group, deadline).await
    }

    /// Checks the preconditions that do not require the fsm's leader.
    fn check_removable(&self, group: GroupId) -> Result<(), Failure> {
        let directory = self.cluster.directory();
        if !directory.is_for_restore(group) {
            return Err(refusal(HAS_STATE));
        }
        if directory.links_to(group).count() + directory.links_of(group).count() > 0 {
            return Err(refusal("it has links"));
        }
        if self.features.is_known_to_lack(Feature::CancelRestore) {
            return Err(refusal("a node runs an earlier release"));
        }
        Ok(())
    }

    /// Retires and removes a group that has no state. This node must lead the group.
    pub(crate) async fn cancel_here(
        self: &Arc<Self>,
        request::CancelRestore { group }: request::CancelRestore,
        deadline: Instant,
    ) -> Result<(), Failure> {
        let group_guard = self.locks.acquire(group, deadline).await?;
        let term = self.cluster.leaders.term(group);
        self.replicas.confirm_lead(group, deadline).await?;
        let status = self
            .cluster
            .workers
            .get(group)
            .ok_or(FailureKind::NotHosted)?;
        let is_retired = status.state == WorkerState::Retired;
        if !is_retired && !self.cluster.awaits_restore(&status) {
            return Err(refusal(HAS_STATE));
        }
        // The group's lock is local to this node, so it does not exclude a restore by an intervening leader.
        if self.cluster.leaders.term(group) != term {
            return Err(FailureKind::NotLeader.into());
        }
        // Continue even if the client gives up, or the retired fsm would keep its name.
        let this = Arc::clone(self);
        let task = tokio::spawn(async move {
            let (_group_guard, deadline) = (group_guard, Instant::now() + CANCELLATION_TIMEOUT);
            if !is_retired {
                this.replicas
                    .host_entry(group, Body::Retire, deadline)
                    .await?;
            }
            this.remove(group, deadline)
                .await
                .map_err(Failure::in_doubt)
        });
        match timeout_at(deadline, task).await {
            Ok(Ok(cancelled)) => cancelled,
            _ => Err(Failure::unknown(
                "the cancellation is still in progress".to_owned(),
            )),
        }
    }

    /// Removes a retired fsm from the directory. Retries until the deadline, because the router gives up if there is no
    /// leader.
    async fn remove(&self, group: GroupId, deadline: Instant) -> Result<(), Failure> {
        loop {
            let here = |request| self.remove_here(request, deadline);
            let request = request::RemoveRetired { group };
            match self.router.change(request, deadline, here).await {
                Err(_) if Instant::now() + RETRY_PAUSE < deadline => sleep(RETRY_PAUSE).await,
                removed => return removed.map(Done::reply),
            }
        }
    }

    /// Retires the group's fsm in the directory. This node must lead group 0.
    pub(crate) async fn remove_here(
        &self,
        request::RemoveRetired { group }: request::RemoveRetired,
        deadline: Instant,
    ) -> Result<(), Failure> {
        self.replicas
            .confirm_lead(GroupId::SYSTEM, deadline)
            .await?;
        let directory = self.cluster.directory();
        // The entry identifies the fsm by name, and a retiring fsm's name may be reused before the entry is applied.
        let Some((name, _)) = directory.fsm_of(group).filter(|entry| !entry.1.retiring) else {
            return Ok(());
        };
        let remove = request::RemoveFsm { name: name.into() };
        self.lifecycle.remove_here(remove, deadline).await
    }
}

fn refusal(reason: &str) -> Failure {
    let message = format!("the fsm was not removed, because {reason}: see `coracle fsm remove`");
    Failure::not_applied(Code::Conflict, message)
}
