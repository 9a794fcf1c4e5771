//! Begins replicated operations for clients, and watches them. The reconcilers carry them out.
//!
//! An *operation* is a restore or removal that must take effect atomically in several fsms, its *members*. The
//! cluster's replicated metadata records it, and it either commits or aborts, as in a two-phase commit.

pub(super) mod outcome;

use std::sync::Arc;

use coracle_client::{Code, OperationInfo, OperationList, Outcome};
use coracle_driver::directory::{Author, DirectoryCommand, Role, Scope};
use coracle_driver::features::Feature;
use coracle_driver::operations::{
    MemberState, NewOperation, Operation, OperationId, OperationKind, OperationPhase, OperationStep,
};
use coracle_proto::GroupId;
use tokio::time::{Duration, Instant, sleep};

use self::outcome::{created_groups, describe, failure_of};
use crate::api::admission::Permission;
use crate::api::{ApiError, Caller};
use crate::server::cluster::ClusterView;
use crate::server::components::Components;
use crate::server::features::Features;
use crate::server::replicas::{Replicas, halfway};
use crate::server::router::Router;
use crate::server::rpc::{Failure, FailureKind};
use crate::server::storage::fill_random;

/// How long a request waits for a conflicting change to end before it is refused as busy.
const MAX_LOCK_WAIT: Duration = Duration::from_secs(10);
const LOCK_RETRY_DELAY: Duration = Duration::from_millis(200);

/// How long a removal may keep queues sealed while it waits for a member.
const MAX_REMOVAL_TIMEOUT: Duration = Duration::from_secs(30);

/// How long an answer waits for this node to show the effects of an operation that has ended.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(3);

/// Whether the cluster can run operations.
#[derive(Debug)]
pub(crate) enum Support {
    Enabled,
    /// The failure names the nodes that are down or run an earlier release.
    Lacking(Failure),
}

/// The clients' side of replicated operations.
#[derive(Debug)]
pub(crate) struct Operations {
    cluster: Arc<ClusterView>,
    replicas: Arc<Replicas>,
    router: Arc<Router>,
    features: Arc<Features>,
}

impl Operations {
    pub(crate) fn new(parts: &Components, features: &Arc<Features>) -> Arc<Self> {
        Arc::new(Self {
            cluster: Arc::clone(&parts.cluster),
            replicas: Arc::clone(&parts.replicas),
            router: Arc::clone(&parts.router),
            features: Arc::clone(features),
        })
    }

    /// Enables the feature `operations` if all nodes support it.
    pub(crate) async fn enable(&self, deadline: Instant) -> Result<Support, Failure> {
        // Use only part of the time, so that the caller can still fall back if a node does not respond.
        match self
            .features
            .use_feature(Feature::Operations, halfway(deadline))
            .await
        {
            Ok(()) => Ok(Support::Enabled),
            Err(failure) if failure.code() == Code::Conflict => Ok(Support::Lacking(failure)),
            Err(failure) => Err(failure),
        }
    }

    /// Records an operation. This node's directory has the record afterwards.
    pub(crate) async fn begin(
        &self,
        new: NewOperation,
        deadline: Instant,
    ) -> Result<OperationId, Failure> {
        self.begin_with(OperationStep::Begin(new), deadline).await
    }

    /// Like [`begin`](Self::begin), for any step that begins an operation.
    pub(crate) async fn begin_with(
        &self,
        step: OperationStep,
        deadline: Instant,
    ) -> Result<OperationId, Failure> {
        let command = DirectoryCommand::Operation(step);
        let last_try = halfway(deadline).min(Instant::now() + MAX_LOCK_WAIT);
        let is_busy = |failure: &Failure| {
            (failure.code(), failure.outcome()) == (Code::Busy, Outcome::NotApplied)
        };
        let done = loop {
            match self.router.submit(&command, deadline).await {
                Err(failure)
                    if is_busy(&failure) && Instant::now() + LOCK_RETRY_DELAY < last_try =>
                {
                    sleep(LOCK_RETRY_DELAY).await
                }
                submitted => break submitted?,
            }
        };
        done.then(|applied| async move {
            self.replicas
                .wait_applied(GroupId::SYSTEM, applied.index, deadline)
                .await?;
            let id = applied
                .reply
                .try_into()
                .map_err(|_| FailureKind::Nonsense)?;
            Ok(u64::from_le_bytes(id))
        })
        .await
    }

    /// Waits until an operation that has begun is done or aborted.
    pub(crate) async fn wait(
        &self,
        id: OperationId,
        deadline: Instant,
    ) -> Result<Operation, Failure> {
        let has_ended = || {
            let is_active = self
                .cluster
                .directory()
                .operation(id)
                .is_some_and(Operation::is_active);
            (!is_active).then_some(())
        };
        self.cluster.changes.wait_for(deadline, has_ended).await;
        let operation = self.recorded(id)?;
        if operation.is_active() {
            return Err(Failure::unknown(format!(
                "{}; the operation continues in the background: see `coracle status`",
                describe(&operation)
            )));
        }
        self.settle(&operation, deadline).await;
        Ok(operation)
    }

    /// The record of an operation that has begun.
    pub(crate) fn recorded(&self, id: OperationId) -> Result<Operation, Failure> {
        let operation = self.cluster.directory().operation(id).cloned();
        operation.ok_or_else(|| {
            Failure::unknown(format!(
                "operation {id} has ended, and its outcome is no longer retained"
            ))
        })
    }

    /// Runs the removal of a link or an fsm to its end. The caller must check the outcome.
    pub(crate) async fn run(
        &self,
        kind: OperationKind,
        deadline: Instant,
    ) -> Result<Operation, Failure> {
        // If a member does not answer, the client should hear of the abort rather than time out.
        let timeout = halfway(deadline).saturating_duration_since(Instant::now());
        let new = NewOperation {
            key: random_key()?,
            by: Author::Unknown,
            timeout_seconds: whole_seconds(timeout.min(MAX_REMOVAL_TIMEOUT)),
            kind,
        };
        let id = self.begin(new, deadline).await?;
        self.wait(id, deadline).await
    }

    pub(crate) async fn list(
        &self,
        caller: &Caller,
        deadline: Instant,
    ) -> Result<OperationList, ApiError> {
        self.router.catch_up(deadline).await?;
        let (directory, mut list) = (self.cluster.directory(), OperationList::default());
        let readable = directory
            .operations()
            .filter(|operation| check_role(caller, Role::Read, operation).is_ok());
        list.operations
            .extend(readable.map(|operation| self.shown_to(caller, operation)));
        list.operations.sort_by_key(|operation| operation.id);
        Ok(list)
    }

    pub(crate) async fn get(
        &self,
        caller: &Caller,
        id: OperationId,
        deadline: Instant,
    ) -> Result<OperationInfo, ApiError> {
        let operation = self.find(caller, id, deadline).await?;
        self.settle(&operation, deadline).await;
        Ok(self.shown_to(caller, &operation))
    }

    pub(crate) async fn cancel(
        &self,
        caller: &Caller,
        id: OperationId,
        deadline: Instant,
    ) -> Result<OperationInfo, ApiError> {
        check_role(
            caller,
            Role::Deploy,
            &self.find(caller, id, deadline).await?,
        )?;
        let command = DirectoryCommand::Operation(OperationStep::Cancel { id });
        self.router.record(command, deadline).await?;
        let operation = self.recorded(id)?;
        self.settle(&operation, deadline).await;
        Ok(self.shown_to(caller, &operation))
    }

    /// Looks up an operation. Returns `NotFound` if the caller may not read it.
    async fn find(
        &self,
        caller: &Caller,
        id: OperationId,
        deadline: Instant,
    ) -> Result<Operation, ApiError> {
        self.router.catch_up(deadline).await?;
        let found = self
            .recorded(id)
            .ok()
            .filter(|operation| check_role(caller, Role::Read, operation).is_ok());
        found.ok_or_else(|| {
            ApiError::new(Code::NotFound, format!("operation {id} does not exist"))
                .with_hint("`GET /v1/operations` lists current and recent operations")
        })
    }

    /// Waits briefly until this node has applied the outcome, so that the client's next request finds it.
    async fn settle(&self, operation: &Operation, deadline: Instant) {
        let deadline = halfway(deadline).min(Instant::now() + SETTLE_TIMEOUT);
        match operation.phase {
            OperationPhase::Preparing | OperationPhase::Committed => {}
            OperationPhase::Done => {
                for member in &operation.members {
                    if let (Some(group), MemberState::Done(index)) = (member.group, &member.state) {
                        self.replicas.follow(group, *index, deadline).await;
                    }
                }
            }
            OperationPhase::Aborted(_) => {
                let is_gone = |group| self.cluster.directory().fsm_of(group).is_none();
                let is_released = |group| {
                    let mark = self
                        .cluster
                        .workers
                        .get(group)
                        .and_then(|status| status.operation.clone());
                    mark.is_none_or(|mark| mark.id != operation.id || !mark.needs_decision())
                };
                let is_undone = || {
                    (created_groups(operation).all(is_gone) && operation.groups().all(is_released))
                        .then_some(())
                };
                self.cluster.changes.wait_for(deadline, is_undone).await;
            }
        }
    }

    /// Describes an operation. The failure reason may quote fsm state, so it requires the role `deploy`.
    pub(crate) fn shown_to(&self, caller: &Caller, operation: &Operation) -> OperationInfo {
        let mut info = describe(operation);
        if let Some(failure) = failure_of(operation)
            && check_role(caller, Role::Deploy, operation).is_ok()
        {
            let error = match &info.failed_fsm {
                Some(fsm) => failure.of(fsm, &self.cluster.hints),
                None => failure.into(),
            };
            info.error = Some(*error.into_problem());
        }
        info
    }
}

fn check_role(caller: &Caller, role: Role, operation: &Operation) -> Result<(), ApiError> {
    let mut members = operation.members.iter();
    members.try_for_each(|member| {
        Permission::Role(role).check(caller, &Scope::Fsm(member.fsm.clone()))
    })
}

pub(super) fn random_key() -> Result<u128, Failure> {
    let mut bytes = [0; 16];
    fill_random(&mut bytes)
        .map_err(|error| Failure::not_applied(Code::Internal, format!("{error:#}")))?;
    Ok(u128::from_le_bytes(bytes))
}

pub(super) fn whole_seconds(time: Duration) -> u32 {
    u32::try_from(time.as_secs()).unwrap_or(u32::MAX)
}
