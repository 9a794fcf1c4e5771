//! Creates, shows and removes fsms.
//!
//! The *cluster directory* is the cluster's metadata (nodes, fsms, tenants and tokens), replicated by Raft group 0. An
//! fsm's *placement* specifies the nodes on which it runs.

mod losses;
mod restore_targets;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use coracle_client::{
    Code, CreateFsm, CreateOptions, DigestHex, FsmInfo, FsmState, FsmsCreated, Outcome, Removed,
};
use coracle_contract::{Digest, Limits};
use coracle_driver::directory::{
    DEFAULT_TENANT, DirectoryCommand, Fsm, Quota, Role, Scope, tenant_of,
};
use coracle_driver::features::Feature;
use coracle_driver::fsm::WorkerState;
use coracle_driver::operations::{OperationKind, OperationPhase, OperationStep};
use coracle_proto::GroupId;
use futures_util::future::join_all;
use tokio::time::Instant;

use crate::api::{ApiError, Caller};
use crate::config::new_fsm_limits;
use crate::server::cluster::ClusterView;
use crate::server::components::Components;
use crate::server::deploy::creation::Creator;
use crate::server::features::Features;
use crate::server::links::reader::{LinkReader, after_closing, check_removed};
use crate::server::operations::{Operations, Support};
use crate::server::peers::Peers;
use crate::server::placement::Placements;
use crate::server::replicas::{Replicas, halfway, state_of};
use crate::server::router::Router;
use crate::server::rpc::reply::Created;
use crate::server::rpc::{Failure, FailureKind, request};
use crate::server::settings::Settings;

/// The timeout for confirming that the local replica is current. After it, the directory's information is used.
const REPLICA_TIMEOUT: Duration = Duration::from_secs(1);

/// Returns the default limits of a new fsm, with the smaller `timer_bytes` that every release supports.
fn limits_with_legacy_timer_bytes() -> Limits {
    Limits {
        timer_bytes: Limits::default().timer_bytes,
        ..new_fsm_limits()
    }
}

/// Returns true if `given` looks like the limits of a snapshot or backup. Those omit `timer_bytes` if it equals that of
/// [`Limits::default`].
fn are_saved_limits(given: &BTreeMap<String, u64>) -> bool {
    let always_stored = Vec::<u64>::from(Limits::default()).len();
    let mut limits = Limits::default().by_name().take(always_stored);
    limits.all(|(name, _)| given.contains_key(name))
}

/// Manages fsms from creation to removal.
#[derive(Debug)]
pub(crate) struct Lifecycle {
    cluster: Arc<ClusterView>,
    peers: Arc<Peers>,
    placements: Arc<Placements>,
    replicas: Arc<Replicas>,
    router: Arc<Router>,
    creator: Arc<Creator>,
    settings: Arc<Settings>,
    features: Arc<Features>,
    links: Arc<LinkReader>,
    operations: Arc<Operations>,
}

impl Lifecycle {
    pub(crate) fn new(
        parts: &Components,
        features: &Arc<Features>,
        placements: &Arc<Placements>,
        creator: &Arc<Creator>,
        links: &Arc<LinkReader>,
        operations: &Arc<Operations>,
    ) -> Arc<Self> {
        Arc::new(Self {
            cluster: Arc::clone(&parts.cluster),
            peers: Arc::clone(&parts.peers),
            placements: Arc::clone(placements),
            replicas: Arc::clone(&parts.replicas),
            router: Arc::clone(&parts.router),
            creator: Arc::clone(creator),
            settings: Arc::clone(&parts.settings),
            features: Arc::clone(features),
            links: Arc::clone(links),
            operations: Arc::clone(operations),
        })
    }

    pub(crate) async fn create(
        &self,
        name: String,
        spec: CreateFsm,
        options: CreateOptions,
        deadline: Instant,
    ) -> Result<FsmInfo, ApiError> {
        let mut request = self
            .request(std::slice::from_ref(&name), &spec, options, deadline)
            .await?;
        let legacy_limits = self.limits_on(Limits::default(), &spec)?;
        let created = match self.send(request.clone(), deadline).await {
            // The leader's maximums apply, and those of release 0.2.0 are below the current defaults. If the leader
            // rejects the request, retry with that release's defaults.
            Err(failure)
                if request.fsm.limits != legacy_limits
                    && failure.code() == Code::BadRequest
                    && failure.outcome() == Outcome::NotApplied =>
            {
                request.fsm.limits = legacy_limits;
                self.send(request.clone(), deadline).await
            }
            created => created,
        };
        let group = created
            .and_then(Created::only)
            .map_err(|failure| failure.of(&name, &self.cluster.hints))?;
        // The creation has succeeded, even if this node has not caught up.
        self.wait_hosted(group, halfway(deadline)).await;
        Ok(match self.cluster.directory().fsm_of(group) {
            Some((_, fsm)) => self.fsm_info(&name, fsm, true),
            None => FsmInfo {
                name,
                group: group.0,
                plugin: spec.plugin,
                config: spec.config,
                limits: by_name(&request.fsm.limits),
                state: FsmState::Starting,
            },
        })
    }

    pub(crate) async fn create_many(
        &self,
        names: Vec<String>,
        spec: CreateFsm,
        replicas: Option<u8>,
        deadline: Instant,
    ) -> Result<FsmsCreated, ApiError> {
        let mut options = CreateOptions::default();
        options.replicas = replicas;
        let request = self.request(&names, &spec, options, deadline).await?;
        let mut results = match self.send(request, deadline).await {
            Ok(Created(results)) => results.into_iter(),
            Err(failure) if names.len() == 1 => vec![Err(failure)].into_iter(),
            Err(failure) => return Err(failure.into()),
        };
        let mut all = FsmsCreated::default();
        for name in names {
            match results
                .next()
                .unwrap_or_else(|| Err(FailureKind::Nonsense.into()))
            {
                Ok(group) => all.created.extend([(name, group.0)]),
                Err(failure) => {
                    let error = failure.of(&name, &self.cluster.hints);
                    all.failed.insert(name, error.problem().clone());
                }
            }
        }
        Ok(all)
    }

    /// Builds the creation request for the leader of group 0. All `names` must belong to one tenant.
    async fn request(
        &self,
        names: &[String],
        spec: &CreateFsm,
        options: CreateOptions,
        deadline: Instant,
    ) -> Result<request::CreateFsms, ApiError> {
        let no_names_error = || ApiError::new(Code::BadRequest, "specify at least one fsm");
        let (name, more) = names.split_first().ok_or_else(no_names_error)?;
        let with_defaults = |built_in| self.limits_on(built_in, spec);
        let preferred_limits = with_defaults(self.built_in_limits(name, spec, deadline).await?)?;
        if let Some(count) = options.replicas.filter(|_| !options.for_restore) {
            self.router.catch_up(deadline).await?;
            if names
                .iter()
                .any(|name| self.cluster.directory().fsm(name).is_none())
            {
                self.placements.check_count(name, count)?;
            }
        }
        // A retry succeeds only with the same limits, and the first attempt may have used different defaults.
        let candidate_limits = [
            with_defaults(Limits::default())?,
            with_defaults(new_fsm_limits())?,
            with_defaults(limits_with_legacy_timer_bytes())?,
        ];
        let existing_limits = names
            .iter()
            .find_map(|name| Some(self.cluster.directory().fsm(name)?.limits));
        Ok(request::CreateFsms {
            fsm: request::CreateFsm {
                name: name.clone(),
                plugin: Digest(spec.plugin.0),
                config: spec.config.clone(),
                limits: existing_limits
                    .filter(|limits| candidate_limits.contains(limits))
                    .unwrap_or(preferred_limits),
            },
            more: more.to_vec(),
            replicas: options.replicas,
            base: options.index_above.unwrap_or(0),
            for_restore: options.for_restore,
        })
    }

    fn limits_on(&self, built_in: Limits, spec: &CreateFsm) -> Result<Limits, ApiError> {
        let limits = self.settings.default_limits(built_in).with(&spec.limits);
        limits.map_err(|error| ApiError::new(Code::BadRequest, format!("limits: {error}")))
    }

    /// Chooses the built-in default limits. The larger `timer_bytes` requires the feature `methods`. It is not used
    /// under a memory quota, which would then admit fewer fsms than intended.
    async fn built_in_limits(
        &self,
        name: &str,
        spec: &CreateFsm,
        deadline: Instant,
    ) -> Result<Limits, Failure> {
        let has_timers = self.router.uses(Feature::Methods, deadline).await?;
        if tenant_of(name) != DEFAULT_TENANT {
            self.router.catch_up(deadline).await?;
        }
        let directory = self.cluster.directory();
        let quotas = directory.tenants.get(tenant_of(name));
        let has_quota = quotas.is_some_and(|quotas| quotas.contains_key(&Quota::MemoryBytes));
        Ok(
            match !has_timers || has_quota || are_saved_limits(&spec.limits) {
                true => limits_with_legacy_timer_bytes(),
                false => new_fsm_limits(),
            },
        )
    }

    /// Enables the features that a creation needs.
    async fn use_features(
        &self,
        request: &request::CreateFsms,
        deadline: Instant,
    ) -> Result<(), Failure> {
        if request.fsm.limits.need_version() {
            self.features
                .require_version("setting `key_ms` or `key_bytes`", deadline)
                .await?;
        }
        let features = [
            request.fsm.limits.need_store().then_some(Feature::Store),
            (!request.fsm.limits.suit_older_nodes()).then_some(Feature::Methods),
            (request.base > 0).then_some(Feature::IndexAbove),
            request.for_restore.then_some(Feature::Restores),
            request.replicas.map(|_| Feature::Placement),
            (!request.more.is_empty()).then_some(Feature::CreateMany),
        ];
        for feature in features.into_iter().flatten() {
            self.features.use_feature_soon(feature, deadline).await?;
        }
        Ok(())
    }

    /// Sends a creation request in the oldest format that can express it.
    async fn send(
        &self,
        request: request::CreateFsms,
        deadline: Instant,
    ) -> Result<Created, Failure> {
        let (base, for_restore) = (request.base, request.for_restore);
        self.use_features(&request, deadline).await?;
        let router = &self.router;
        if request.replicas.is_some() || !request.more.is_empty() {
            let here = |request| self.creator.create(request, deadline);
            return Ok(router.change(request, deadline, here).await?.reply());
        }
        let (fsm, here) = (request.fsm, |fsm| {
            self.creator.create_one(fsm, (base, for_restore), deadline)
        });
        let done = match (for_restore, base) {
            (false, 0) => router.change(fsm, deadline, here).await,
            (false, _) => {
                let request = request::CreateFsmAbove { fsm, base };
                router
                    .change(request, deadline, |request| here(request.fsm))
                    .await
            }
            (true, _) => {
                let request = request::CreateFsmForRestore { fsm, base };
                router
                    .change(request, deadline, |request| here(request.fsm))
                    .await
            }
        };
        Ok(Created(vec![Ok(done?.reply())]))
    }

    /// Waits until this node serves a group that was just created, unless it runs elsewhere.
    async fn wait_hosted(&self, group: GroupId, deadline: Instant) {
        let is_elsewhere = || {
            let directory = self.cluster.directory();
            let fsm = directory.fsm_of(group);
            fsm.is_some_and(|(_, fsm)| self.cluster.is_elsewhere(&directory, fsm))
        };
        let serves = || match self.cluster.workers.get(group) {
            Some(_) if self.cluster.directory().is_for_restore(group) => {
                self.cluster.leaders.get(group).map(drop)
            }
            Some(status) => (status.state != WorkerState::Starting).then_some(()),
            None => is_elsewhere().then_some(()),
        };
        if self.router.catch_up(deadline).await.is_ok() {
            self.cluster.changes.wait_for(deadline, serves).await;
        }
    }

    pub(crate) async fn remove(
        &self,
        name: String,
        deadline: Instant,
    ) -> Result<Removed, ApiError> {
        // The request has only a name, so catch up to avoid resolving it to an earlier fsm.
        self.router.catch_up(deadline).await?;
        let group = self.router.group_of(&name, deadline).await?;
        let lost = self.lost_nodes().await;
        let directory = self.cluster.directory();
        let is_lost = directory
            .fsm_of(group)
            .is_some_and(|(_, fsm)| directory.has_lost_majority(fsm, |node| lost.contains(&node)));
        if self.prunes_backups_of(group) && (is_lost || !self.is_serving(group, deadline).await) {
            self.suspend_pruning(&lost, deadline).await?;
        }
        if is_lost {
            return self.remove_lost(name, group, deadline).await;
        }
        // Without links a removal is a single entry, which is already atomic. Enabling `operations` would needlessly
        // prevent a downgrade of the nodes.
        let has_operations = directory.uses(Feature::Operations)
            || directory.is_linked(group)
                && matches!(self.operations.enable(deadline).await?, Support::Enabled);
        if !has_operations {
            return self.remove_stepwise(name, group, deadline).await;
        }
        if !self.is_removed(group) {
            let removed = self.remove_atomically(&name, group, deadline).await;
            // Another request may have removed the same fsm meanwhile.
            if !self.is_removed(group) {
                removed?;
            }
        }
        self.wait_gone(group, deadline).await?;
        Ok(Removed { name })
    }

    /// Whether the directory has decided the removal of a group.
    pub(super) fn is_removed(&self, group: GroupId) -> bool {
        self.cluster
            .directory()
            .fsm_of(group)
            .is_none_or(|(_, fsm)| fsm.retiring)
    }

    /// Removes an fsm that has permanently lost its majority. Its links are abandoned, because their queues cannot
    /// drain.
    async fn remove_lost(
        &self,
        name: String,
        group: GroupId,
        deadline: Instant,
    ) -> Result<Removed, ApiError> {
        if self.cluster.directory().uses(Feature::Operations) {
            let retire = DirectoryCommand::Operation(OperationStep::Retire { group });
            self.router.record(retire, deadline).await?;
        } else {
            let remove = request::RemoveFsm { name: name.clone() };
            let here = |request| self.remove_here(request, deadline);
            self.router.change(remove, deadline, here).await?.reply();
        }
        self.wait_gone(group, deadline).await?;
        Ok(Removed { name })
    }

    async fn remove_atomically(
        &self,
        name: &str,
        group: GroupId,
        deadline: Instant,
    ) -> Result<(), ApiError> {
        // Check for undelivered messages first. The operation itself covers only links that the cluster directory
        // lists, but an fsm can also have queues that are not listed.
        self.links.check_no_backlog(name, group, deadline).await?;
        let kind = OperationKind::Remove {
            group,
            is_lost: self.blocks_committed_operation(group, deadline).await,
        };
        check_removed(&self.operations.run(kind, deadline).await?)
    }

    /// Whether a committed operation waits for an fsm that applies nothing. A committed operation never expires, so its
    /// lock would otherwise prevent the fsm's removal forever.
    async fn blocks_committed_operation(&self, group: GroupId, deadline: Instant) -> bool {
        let is_awaited = || {
            self.cluster
                .directory()
                .lock_of(group)
                .is_some_and(|operation| {
                    operation.phase == OperationPhase::Committed
                        && operation
                            .waits_for()
                            .any(|member| member.group == Some(group))
                })
        };
        is_awaited()
            && self
                .router
                .confirm(group, false, halfway(deadline))
                .await
                .is_err()
            && is_awaited()
    }

    /// Removes an fsm in a cluster without the feature `operations`.
    async fn remove_stepwise(
        &self,
        name: String,
        group: GroupId,
        deadline: Instant,
    ) -> Result<Removed, ApiError> {
        let closed = self.links.close_all(&name, group, deadline).await?;
        let remove = request::RemoveFsm { name: name.clone() };
        let here = |request| self.remove_here(request, deadline);
        let done = self.router.change(remove, deadline, here).await;
        let done = done.map_err(|failure| after_closing(failure.into(), &name, closed))?;
        done.then(|()| self.wait_gone(group, deadline)).await?;
        Ok(Removed { name })
    }

    /// Waits until the group's name is free and its local replica has stopped.
    pub(super) async fn wait_gone(&self, group: GroupId, deadline: Instant) -> Result<(), Failure> {
        let is_gone = || {
            let listed = self.cluster.directory().fsm_of(group).is_some();
            (!listed && self.cluster.workers.get(group).is_none()).then_some(())
        };
        let gone = self.cluster.changes.wait_for(deadline, is_gone).await;
        Ok(gone.ok_or(FailureKind::Unfinished)?)
    }

    /// Retires an fsm in the directory; the reconcilers do the rest. This node must lead group 0.
    pub(crate) async fn remove_here(
        &self,
        request::RemoveFsm { name }: request::RemoveFsm,
        deadline: Instant,
    ) -> Result<(), Failure> {
        let command = DirectoryCommand::RetireFsm { name };
        self.replicas
            .directory_here(&command, deadline)
            .await
            .map(drop)
    }

    pub(crate) async fn list(
        &self,
        caller: Caller,
        deadline: Instant,
    ) -> Result<Vec<FsmInfo>, ApiError> {
        self.router.catch_up(deadline).await?;
        let directory = self.cluster.directory();
        let may_read = |name: &str| {
            let place = Scope::Fsm(name.to_owned());
            caller.access.allows(Role::Read, &place)
        };
        let fsms = directory.fsms.iter().filter(|(name, _)| may_read(name));
        let infos = fsms.map(|(name, fsm)| async {
            // Ask the leader only if the replica and the directory disagree.
            let spec = self
                .cluster
                .workers
                .get(fsm.group)
                .and_then(|status| status.spec.clone());
            let listed = (fsm.plugin, directory.limits_of(fsm));
            let agrees = spec.is_none_or(|spec| (spec.plugin, spec.limits) == listed);
            let may_be_current = agrees || self.may_be_current(fsm.group, deadline).await;
            self.fsm_info(name, fsm, may_be_current)
        });
        Ok(join_all(Vec::from_iter(infos)).await)
    }

    pub(crate) async fn get(&self, name: String, deadline: Instant) -> Result<FsmInfo, ApiError> {
        self.router.catch_up(deadline).await?;
        let fsm = self.router.resolve(&name, deadline).await?;
        let may_be_current = self.may_be_current(fsm.group, deadline).await;
        Ok(self.fsm_info(&name, &fsm, may_be_current))
    }

    pub(crate) async fn awaits_restore(
        &self,
        name: &str,
        deadline: Instant,
    ) -> Result<bool, Failure> {
        let group = self.router.group_of(name, deadline).await?;
        Ok(self.router.awaits_restore(group, deadline).await)
    }

    /// Returns false if the local replica fails to reach the leader's read index within a short timeout.
    async fn may_be_current(&self, group: GroupId, deadline: Instant) -> bool {
        let leader = self.cluster.leaders.get(group);
        if leader.is_none_or(|leader| leader == self.cluster.node) || !self.replicas.keeps_up(group)
        {
            return true;
        }
        let short_deadline = || halfway(deadline).min(Instant::now() + REPLICA_TIMEOUT);
        match self.router.confirm(group, false, short_deadline()).await {
            Ok(point) => self
                .replicas
                .wait_applied(group, point, short_deadline())
                .await
                .is_ok(),
            Err(_) => false,
        }
    }

    fn fsm_info(&self, name: &str, fsm: &Fsm, may_be_current: bool) -> FsmInfo {
        let worker = self.cluster.workers.get(fsm.group);
        let state = match &worker {
            Some(status) => state_of(&self.cluster, status),
            None if self.cluster.is_elsewhere(&self.cluster.directory(), fsm) => {
                FsmState::Elsewhere
            }
            None => FsmState::Starting,
        };
        // The directory learns of an upgrade just after a current replica, but long before a lagging one.
        let current = worker.filter(|_| may_be_current && self.replicas.keeps_up(fsm.group));
        let spec = current.and_then(|status| status.spec.clone());
        let limits = match &spec {
            Some(spec) => spec.limits,
            None => self.cluster.directory().limits_of(fsm),
        };
        FsmInfo {
            name: name.to_owned(),
            group: fsm.group.0,
            plugin: DigestHex(spec.map_or(fsm.plugin, |spec| spec.plugin).0),
            config: fsm.config.iter().cloned().collect(),
            limits: by_name(&limits),
            state,
        }
    }
}

fn by_name(limits: &Limits) -> BTreeMap<String, u64> {
    let all = limits.by_name();
    all.map(|(name, value)| (name.to_owned(), value)).collect()
}
