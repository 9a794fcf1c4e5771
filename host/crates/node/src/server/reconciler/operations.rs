//! Proposes the entries of operations in the groups that this node leads.
//!
//! An *operation* is a restore or removal that must take effect atomically in several fsms, its *members*. The
//! cluster's replicated metadata records it, and it either commits or aborts, as in a two-phase commit.

use std::sync::Arc;
use std::time::Duration;

use coracle_client::{Code, Outcome};
use coracle_driver::directory::DirectoryCommand;
use coracle_driver::operations::{
    MemberReport, Obstacle, OperationAction, OperationEntry, OperationId, OperationStep,
    Preparation,
};
use coracle_driver::payload::Body;
use coracle_proto::GroupId;
use tokio::time::Instant;

use crate::server::cluster::ClusterView;
use crate::server::components::Components;
use crate::server::deploy::restores::Restores;
use crate::server::replicas::Replicas;
use crate::server::router::Router;
use crate::server::rpc::Failure;

/// The time for one attempt at a step. Loading or saving a large state takes minutes.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(600);

/// The time for the directory to record a refusal.
const REPORT_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(super) struct OperationProposer {
    cluster: Arc<ClusterView>,
    replicas: Arc<Replicas>,
    router: Arc<Router>,
    restores: Arc<Restores>,
}

impl OperationProposer {
    pub(super) fn new(parts: &Components, restores: &Arc<Restores>) -> Self {
        Self {
            cluster: Arc::clone(&parts.cluster),
            replicas: Arc::clone(&parts.replicas),
            router: Arc::clone(&parts.router),
            restores: Arc::clone(restores),
        }
    }

    /// Makes one attempt to propose `entry`. The reconciler later reads the result from the fsm's status.
    pub(super) async fn propose(
        &self,
        group: GroupId,
        entry: OperationEntry,
    ) -> Result<(), Failure> {
        let (id, deadline) = (entry.id, Instant::now() + ATTEMPT_TIMEOUT);
        let OperationAction::Prepare(Preparation::Restore {
            image,
            fresh,
            routes,
            pauses,
            ..
        }) = entry.action
        else {
            return self
                .replicas
                .host_entry(group, Body::Operation(entry), deadline)
                .await
                .map(drop);
        };
        // Refuse a restore early if tables are being converted. Applying the entry would refuse it too, but only after
        // the upload had been transferred and the fsm had stopped serving.
        if self.cluster.workers.pending_migration(group).is_some() {
            return self.refuse(id, group, Obstacle::SchemaChange).await;
        }
        let has_ended = || {
            self.cluster
                .directory()
                .lock_of(group)
                .is_none_or(|operation| operation.id != id)
                .then_some(())
        };
        let prepared = tokio::select! {
            prepared = Box::pin(self.restores.prepare_here(id, group, (image, fresh, pauses), routes, deadline)) => prepared,
            Some(()) = self.cluster.changes.wait_for(deadline, has_ended) => Ok(()),
        };
        match prepared {
            Err(failure) if is_permanent(&failure) => {
                self.refuse(id, group, Obstacle::from(&failure)).await
            }
            prepared => prepared,
        }
    }

    async fn refuse(
        &self,
        id: OperationId,
        group: GroupId,
        obstacle: Obstacle,
    ) -> Result<(), Failure> {
        let report = MemberReport::Refused(obstacle);
        let command = DirectoryCommand::Operation(OperationStep::Report { id, group, report });
        self.router
            .submit(&command, Instant::now() + REPORT_TIMEOUT)
            .await
            .map(drop)
    }
}

/// Whether a failure should abort the operation. Other failures are retried until the operation expires.
fn is_permanent(failure: &Failure) -> bool {
    failure.outcome() == Outcome::NotApplied
        && !matches!(
            failure.code(),
            Code::NotLeader
                | Code::Transferring
                | Code::Unavailable
                | Code::Busy
                | Code::Uncommitted
        )
}
