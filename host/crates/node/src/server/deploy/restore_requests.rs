//! Turns a client's request to restore fsms into a replicated operation.
//!
//! An *operation* is a restore or removal that must take effect atomically in several fsms, its *members*. The
//! cluster's replicated metadata records it, and it either commits or aborts, as in a two-phase commit.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::sync::Arc;

use coracle_client::{
    Code, FsmToRestore, OperationInfo, Restore, RestoreFsms, Restored, exact_code, time_for_bytes,
};
use coracle_contract::Digest;
use coracle_driver::directory::{Role, Scope, tenant_of};
use coracle_driver::features::Feature;
use coracle_driver::operations::{
    NewOperation, OperationId, OperationKind, OperationStep, RestoreLink, RestoreState,
    RestoreTarget,
};
use coracle_proto::{GroupId, Index};
use futures_util::future::BoxFuture;
use tokio::time::{Duration, Instant};

use crate::access;
use crate::api::admission::Permission;
use crate::api::{ApiError, Caller};
use crate::server::artifacts::ArtifactStore;
use crate::server::cluster::ClusterView;
use crate::server::components::Components;
use crate::server::deploy::lifecycle::Lifecycle;
use crate::server::deploy::restore_space::RequiredSpace;
use crate::server::deploy::restores::Restores;
use crate::server::deploy::revisions::Revisions;
use crate::server::features::Features;
use crate::server::operations::outcome::{describe, failure_of};
use crate::server::operations::{Operations, Support, random_key, whole_seconds};
use crate::server::peers::Peers;
use crate::server::replicas::Replicas;
use crate::server::router::Router;
use crate::server::rpc::{Failure, FailureKind};
use crate::server::security::tenants::name_is_taken;

/// How long a restore may go without progress, in addition to the time for the size of its uploads.
const PREPARE_TIMEOUT: Duration = Duration::from_secs(120);

/// What restores need from the health monitor, which belongs to a higher layer.
pub(crate) trait HaltedFsms: Debug + Send + Sync {
    /// Returns each `wanted` fsm that has a quorum, but no voter that can apply another entry.
    fn halted_fsms(
        &self,
        wanted: BTreeSet<GroupId>,
        deadline: Instant,
    ) -> BoxFuture<'_, BTreeMap<GroupId, HaltedFsm>>;
}

/// What the replacement of a halted fsm takes over from it.
#[derive(Debug, Clone, Copy)]
pub(crate) struct HaltedFsm {
    pub(crate) committed: Index,
    pub(crate) is_paused: bool,
}

/// Begins restores on whichever node a client has reached.
#[derive(Debug)]
pub(crate) struct RestoreRequests {
    cluster: Arc<ClusterView>,
    peers: Arc<Peers>,
    replicas: Arc<Replicas>,
    router: Arc<Router>,
    artifacts: Arc<ArtifactStore>,
    features: Arc<Features>,
    operations: Arc<Operations>,
    lifecycle: Arc<Lifecycle>,
    revisions: Arc<Revisions>,
    restores: Arc<Restores>,
    health: Arc<dyn HaltedFsms>,
}

impl RestoreRequests {
    pub(crate) fn new(
        parts: &Components,
        features: &Arc<Features>,
        operations: &Arc<Operations>,
        lifecycle: &Arc<Lifecycle>,
        revisions: &Arc<Revisions>,
        restores: &Arc<Restores>,
        health: Arc<dyn HaltedFsms>,
    ) -> Arc<Self> {
        Arc::new(Self {
            cluster: Arc::clone(&parts.cluster),
            peers: Arc::clone(&parts.peers),
            replicas: Arc::clone(&parts.replicas),
            router: Arc::clone(&parts.router),
            artifacts: Arc::clone(&parts.artifacts),
            features: Arc::clone(features),
            operations: Arc::clone(operations),
            lifecycle: Arc::clone(lifecycle),
            revisions: Arc::clone(revisions),
            restores: Arc::clone(restores),
            health,
        })
    }

    /// Restores one existing fsm, and waits for the outcome.
    pub(crate) async fn restore(
        &self,
        caller: &Caller,
        fsm: String,
        expected_group: Option<u64>,
        restore: Restore,
        deadline: Instant,
    ) -> Result<Restored, ApiError> {
        let mut target = FsmToRestore::new(&fsm, restore.image);
        (target.group, target.fresh) = (expected_group, restore.fresh);
        self.check_access(caller, &target, deadline).await?;
        if let Support::Lacking(_) = self.operations.enable(deadline).await? {
            let group = self.checked_group(&target, deadline).await?;
            return self
                .restores
                .restore_by(caller.author(), fsm, group, restore, deadline)
                .await;
        }
        let mut request = RestoreFsms::default();
        request.fsms.push(target);
        self.router.catch_up(deadline).await?;
        let id = self
            .record(caller, request, random_key()?, deadline)
            .await?;
        let operation = self.operations.wait(id, deadline).await?;
        if let Some(failure) = failure_of(&operation) {
            return Err(failure.of(&fsm, &self.cluster.hints));
        }
        let group = operation.members.first().and_then(|member| member.group);
        let index = describe(&operation).indexes.remove(&fsm);
        let (group, index) = group
            .zip(index)
            .ok_or_else(|| Failure::from(FailureKind::Nonsense))?;
        self.replicas.follow(group, index, deadline).await;
        Ok(Restored { index })
    }

    /// Begins a restore, and does not wait for it.
    pub(crate) async fn begin(
        &self,
        caller: &Caller,
        request: RestoreFsms,
        key: Option<String>,
        deadline: Instant,
    ) -> Result<OperationInfo, ApiError> {
        for target in &request.fsms {
            self.check_access(caller, target, deadline).await?;
        }
        if request.fsms.iter().any(|target| target.paused) {
            self.features
                .require_version("restoring a paused copy", deadline)
                .await?;
        }
        if let Support::Lacking(failure) = self.operations.enable(deadline).await? {
            return Err(ApiError::from(failure).with_exact_code(exact_code::NO_OPERATIONS));
        }
        let key = match key {
            Some(key) => operation_key(&caller.own_key(key), &request),
            None => random_key()?,
        };
        // A repeated request would otherwise be refused because of the fsms that the first one has created.
        self.router.catch_up(deadline).await?;
        let directory = self.cluster.directory();
        let earlier = directory
            .operations()
            .find(|operation| operation.key == key);
        let id = match earlier {
            Some(operation) => operation.id,
            None => self.record(caller, request, key, deadline).await?,
        };
        Ok(self
            .operations
            .shown_to(caller, &self.operations.recorded(id)?))
    }

    async fn check_access(
        &self,
        caller: &Caller,
        target: &FsmToRestore,
        deadline: Instant,
    ) -> Result<(), ApiError> {
        let scope = Scope::Fsm(target.fsm.clone());
        Permission::Role(Role::Deploy).check(caller, &scope)?;
        if target
            .create
            .as_ref()
            .is_some_and(|create| create.placement.is_some())
        {
            Permission::Cluster(Role::Admin).check(caller, &scope)?;
        }
        let (tenant, upload) = (caller.access.scope.tenant(), Digest(target.upload.0));
        Ok(self
            .artifacts
            .check_upload_owner(tenant, upload, deadline)
            .await?)
    }

    /// Records the operation. This node's directory must be current.
    async fn record(
        &self,
        caller: &Caller,
        request: RestoreFsms,
        key: u128,
        deadline: Instant,
    ) -> Result<OperationId, ApiError> {
        let tenant = request
            .fsms
            .first()
            .map(|first| tenant_of(&first.fsm).to_owned());
        let (mut states, mut links, mut bytes) = (Vec::new(), Vec::new(), 0_u64);
        let replaced: BTreeSet<GroupId> = request
            .fsms
            .iter()
            .filter(|wanted| wanted.create.is_none() && !wanted.fresh)
            .filter_map(|wanted| Some(self.cluster.directory().fsm(&wanted.fsm)?.group))
            .collect();
        let halted = match replaced.is_empty() {
            true => BTreeMap::new(),
            false => self.health.halted_fsms(replaced, deadline).await,
        };
        let (mut space, mut origins) = (RequiredSpace::default(), BTreeMap::new());
        let mut paused = BTreeSet::new();
        for wanted in request.fsms {
            let target = match &wanted.create {
                Some(create) => {
                    self.lifecycle
                        .restore_target(&wanted.fsm, create, deadline)
                        .await?
                }
                None => self.existing_target(&wanted, &halted, deadline).await?,
            };
            let replaces_paused = matches!(&target, RestoreTarget::Halted { group, .. }
                if halted.get(group).is_some_and(|fsm| fsm.is_paused));
            if wanted.paused || replaces_paused {
                paused.insert(states.len());
            }
            let image = Digest(wanted.upload.0);
            let file = self
                .artifacts
                .image_here(image, &self.cluster.nodes.serving())
                .await?;
            bytes = bytes.saturating_add(file.bytes);
            // An fsm that has data of its own stays that fsm, and may get its data back with the next restore.
            let is_first_state = wanted.create.is_some() || wanted.fresh;
            if is_first_state && self.cluster.directory().has_ended_tokens(&wanted.fsm) {
                let origin = self.artifacts.origin_of(image, file.group).await?;
                origins.insert(wanted.fsm.clone(), origin);
            }
            space.add(&self.cluster.directory(), &target, file.bytes);
            let (ordered, unordered): (Vec<_>, Vec<_>) =
                wanted.hooks.into_iter().partition(|(_, hook)| hook.ordered);
            links.extend(unordered.into_iter().map(|(link, hook)| RestoreLink {
                from: wanted.fsm.clone(),
                link,
                to: String::new(),
                queue_bytes: hook.queue_bytes,
            }));
            states.push(RestoreState {
                image,
                target,
                ordered_hooks: ordered
                    .into_iter()
                    .map(|(link, hook)| (link, hook.queue_bytes))
                    .collect(),
            });
        }
        space
            .check(&self.artifacts.room, &self.peers, deadline)
            .await?;
        links.extend(request.links.into_iter().map(|link| RestoreLink {
            from: link.from,
            link: link.name,
            to: link.to,
            queue_bytes: link.queue_bytes,
        }));
        if !links.is_empty() || states.iter().any(|state| !state.ordered_hooks.is_empty()) {
            self.features
                .use_feature_soon(Feature::Messages, deadline)
                .await?;
        }
        // The directory adds the restore to each fsm's history only if that feature is in use.
        self.revisions.is_history_enabled(true, deadline).await;
        if let Some((tenant, id)) = tenant.zip(request.tenant_id)
            && self
                .cluster
                .directory()
                .tenant_id(&tenant)
                .is_some_and(|present| present.0 != id.0)
        {
            return Err(name_is_taken(&tenant));
        }
        let new = NewOperation {
            key,
            by: caller.author(),
            timeout_seconds: whole_seconds(PREPARE_TIMEOUT + time_for_bytes(bytes)),
            kind: OperationKind::restore(states, links, paused),
        };
        let step = match origins.is_empty() {
            true => OperationStep::Begin(new),
            false => OperationStep::BeginRestore { new, origins },
        };
        Ok(self.operations.begin_with(step, deadline).await?)
    }

    /// Returns the group of an existing fsm, unless the client expects another group.
    async fn checked_group(
        &self,
        wanted: &FsmToRestore,
        deadline: Instant,
    ) -> Result<GroupId, ApiError> {
        let name = &wanted.fsm;
        let group = self.router.group_of(name, deadline).await?;
        if let Some(expected) = wanted.group.filter(|expected| *expected != group.0) {
            let detail = format!(
                "{name} has group id {}, not {expected}: the name now belongs to a different fsm",
                group.0
            );
            return Err(ApiError::new(Code::Conflict, detail)
                .with_hint(format!("see `coracle fsm show {name}`")));
        }
        Ok(group)
    }

    async fn existing_target(
        &self,
        wanted: &FsmToRestore,
        halted: &BTreeMap<GroupId, HaltedFsm>,
        deadline: Instant,
    ) -> Result<RestoreTarget, ApiError> {
        let (name, fresh) = (&wanted.fsm, wanted.fresh);
        let group = self.checked_group(wanted, deadline).await?;
        if let Some(HaltedFsm { committed, .. }) = halted.get(&group).filter(|_| !fresh) {
            // Clients use log indexes as fencing tokens, which must never repeat. The new log therefore starts at the
            // current time in microseconds, as for any fsm created from a backup.
            let base = (self.cluster.time.now() / 1000).max(*committed);
            return Ok(RestoreTarget::Halted { group, base });
        }
        // A member without a leader would keep the others frozen until the operation expires.
        if let Err(failure) = self.router.confirm(group, false, deadline).await
            && !failure.is_final()
        {
            return Err(ApiError::new(
                Code::Unavailable,
                format!("fsm {name} does not respond: {failure}"),
            ));
        }
        Ok(RestoreTarget::Existing { group, fresh })
    }
}

/// Derives an operation's idempotency key. It includes the request, so that a reused client key never matches another
/// restore.
fn operation_key(client_key: &str, request: &RestoreFsms) -> u128 {
    let digest = access::digest(&serde_json::json!([client_key, request]).to_string());
    u128::from_le_bytes(std::array::from_fn(|at| digest.0[at]))
}
