//! Creates, shows and removes fsms.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use coracle_client::{Code, CreateFsm, DigestHex, FsmInfo, FsmState, Outcome, Removed};
use coracle_contract::{Digest, Limits};
use coracle_driver::directory::{
    DEFAULT_TENANT, DirectoryCommand, Fsm, NewFsm, NodeRole, Quota, Role, Scope, tenant_of,
};
use coracle_driver::features::Feature;
use coracle_driver::fsm::WorkerState;
use coracle_driver::payload::Attachment;
use coracle_proto::{GroupId, Index, NodeId, ReadMode};
use futures_util::future::join_all;
use tokio::time::Instant;

use crate::api::{ApiError, Caller};
use crate::config::new_fsm_limits;
use crate::server::features::Features;
use crate::server::known::Known;
use crate::server::library::Library;
use crate::server::parts::Parts;
use crate::server::peers::Peers;
use crate::server::replicas::{Replicas, halfway, state_of};
use crate::server::router::Router;
use crate::server::rpc::{Failure, Why, request};
use crate::server::settings::Settings;

/// For the other nodes to say what they remember of a name.
const LAST_INDEX_TIMEOUT: Duration = Duration::from_secs(1);

/// For a replica to show that it is current. Otherwise the directory says what its fsm runs.
const REPLICA_TIMEOUT: Duration = Duration::from_secs(1);

/// Where the first state of an fsm comes from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Origin {
    /// The plugin makes it.
    Init,
    /// A restore brings it, and until then the fsm has no state machine.
    Restore,
}

/// The limits of a new fsm, with the room for timers that every release gives.
fn with_few_timers() -> Limits {
    Limits {
        timer_bytes: Limits::default().timer_bytes,
        ..new_fsm_limits()
    }
}

/// Whether these are the limits of a snapshot or a backup. They leave `timer_bytes` out if it is that of [`Limits::default`].
fn are_saved(given: &BTreeMap<String, u64>) -> bool {
    let always_stored = Vec::<u64>::from(Limits::default()).len();
    let mut limits = Limits::default().by_name().take(always_stored);
    limits.all(|(name, _)| given.contains_key(name))
}

/// The fsms from their creation to their removal.
#[derive(Debug)]
pub(crate) struct Lifecycle {
    known: Arc<Known>,
    peers: Arc<Peers>,
    replicas: Arc<Replicas>,
    router: Arc<Router>,
    library: Arc<Library>,
    settings: Arc<Settings>,
    features: Arc<Features>,
}

impl Lifecycle {
    pub(crate) fn new(parts: &Parts, features: &Arc<Features>) -> Arc<Self> {
        Arc::new(Self {
            known: Arc::clone(&parts.known),
            peers: Arc::clone(&parts.peers),
            replicas: Arc::clone(&parts.replicas),
            router: Arc::clone(&parts.router),
            library: Arc::clone(&parts.library),
            settings: Arc::clone(&parts.settings),
            features: Arc::clone(features),
        })
    }

    pub(crate) async fn create(
        &self,
        name: String,
        spec: CreateFsm,
        (base, origin): (u64, Origin),
        deadline: Instant,
    ) -> Result<FsmInfo, ApiError> {
        let on = |built_in| {
            let limits = self.settings.default_limits(built_in).with(&spec.limits);
            limits.map_err(|error| ApiError::new(Code::BadRequest, format!("limits: {error}")))
        };
        let usual = on(self.built_in_limits(&name, &spec, deadline).await?)?;
        let former = on(Limits::default())?;
        // A request may be repeated, if it comes to the same limits. The first may have met other defaults.
        let possible = [former, on(new_fsm_limits())?, on(with_few_timers())?];
        let first = self.known.directory().fsm(&name).map(|it| it.limits);
        let limits = first.filter(|it| possible.contains(it)).unwrap_or(usual);
        match self
            .create_with(
                name.clone(),
                (spec.clone(), limits),
                (base, origin),
                deadline,
            )
            .await
        {
            // The leader's ceilings count, and those of release 0.2.0 are below these defaults.
            Err(error)
                if limits != former
                    && error.problem().code == Code::BadRequest
                    && error.problem().outcome == Outcome::NotApplied =>
            {
                self.create_with(name, (spec, former), (base, origin), deadline)
                    .await
            }
            created => created,
        }
    }

    /// More room for timers needs the feature `methods`, without which there are none. It also counts as a tenant's memory, so
    /// a quota would be enough for fewer fsms than it was meant for.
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
        let directory = self.known.directory();
        let quotas = directory.tenants.get(tenant_of(name));
        let has_quota = quotas.is_some_and(|it| it.contains_key(&Quota::MemoryBytes));
        Ok(match !has_timers || has_quota || are_saved(&spec.limits) {
            true => with_few_timers(),
            false => new_fsm_limits(),
        })
    }

    async fn create_with(
        &self,
        name: String,
        (spec, limits): (CreateFsm, Limits),
        (base, origin): (u64, Origin),
        deadline: Instant,
    ) -> Result<FsmInfo, ApiError> {
        let plugin = Digest(spec.plugin.0);
        if !limits.suit_older_nodes() {
            self.features
                .use_feature_soon(Feature::Methods, deadline)
                .await?;
        }
        let fsm = request::CreateFsm {
            name: name.clone(),
            plugin,
            config: spec.config,
            limits,
        };
        let asked = fsm.clone();
        if base > 0 {
            self.features
                .use_feature_soon(Feature::IndexAbove, deadline)
                .await?;
        }
        let (router, here) = (&self.router, |fsm| {
            self.create_here(fsm, (base, origin), deadline)
        });
        let done = match (origin, base) {
            (Origin::Init, 0) => router.change(fsm, deadline, here).await,
            (Origin::Init, _) => {
                let request = request::CreateFsmAbove { fsm, base };
                router.change(request, deadline, |it| here(it.fsm)).await
            }
            (Origin::Restore, _) => {
                self.features
                    .use_feature_soon(Feature::Restores, deadline)
                    .await?;
                let request = request::CreateFsmForRestore { fsm, base };
                router.change(request, deadline, |it| here(it.fsm)).await
            }
        };
        let group = done.map_err(|it| it.of(&name, &self.known.hints))?.reply();
        // It exists, however far this node is.
        self.wait_hosted(group, halfway(deadline)).await;
        Ok(match self.known.directory().fsm_of(group) {
            Some((_, fsm)) => self.fsm_info(&name, fsm, true),
            None => FsmInfo {
                name,
                group: group.0,
                plugin: spec.plugin,
                config: asked.config,
                limits: by_name(&limits),
                state: FsmState::Starting,
            },
        })
    }

    /// Creates the fsm and waits for its first entry's outcome. One whose state machine does not
    /// start is removed again, so that its name is free for the next attempt. Its log begins right above `base`.
    pub(crate) async fn create_here(
        &self,
        fsm: request::CreateFsm,
        (mut base, origin): (Index, Origin),
        deadline: Instant,
    ) -> Result<GroupId, Failure> {
        let request::CreateFsm {
            name,
            plugin,
            config,
            limits,
        } = fsm;
        let allowed = self.settings.file.check_limits(&limits, None);
        allowed
            .map_err(|wrong| Failure::not_applied(Code::BadRequest, format!("limits: {wrong}")))?;
        let system = GroupId::SYSTEM;
        self.replicas.check_leads(system)?;
        let point = self
            .replicas
            .read_point(system, ReadMode::Index, deadline)
            .await?;
        // A plugin that was uploaded a moment ago may not have arrived in this node's copy of the directory.
        self.replicas.wait_applied(system, point, deadline).await?;
        let known = self.known.directory();
        let tenant = tenant_of(&name);
        if !known.may_use(tenant, &plugin) {
            return Err(Why::NoPlugin { plugin }.into());
        }
        self.known.usage.check(tenant)?;
        let new = NewFsm {
            name: name.clone(),
            plugin,
            config: config.into_iter().collect(),
            limits,
            nodes: self.first_voters(),
        };
        if known.fsm(&name).is_none() {
            // Before all nodes compile the plugin for nothing.
            known.check_room(&new).map_err(Why::Directory)?;
            // Every release with methods can begin a log above 1.
            if known.uses(Feature::Methods) {
                base = base.max(self.last_index_of(&name, deadline).await);
            }
        }
        // Other uploads may make the directory forget it meanwhile, and a late one register it again without its bytes.
        let _held = self.library.uses.hold(Attachment::Plugin(plugin)).await;
        self.library.stage_everywhere(plugin, deadline).await?;
        let command = match (origin, base) {
            (Origin::Init, 0) => DirectoryCommand::CreateFsm(new),
            (Origin::Init, _) => DirectoryCommand::CreateFsmAbove { fsm: new, base },
            (Origin::Restore, _) => DirectoryCommand::CreateFsmForRestore { fsm: new, base },
        };
        let created = self.replicas.directory_here(&command, deadline).await?;
        let group = created_group(created.index, &created.reply);
        if origin == Origin::Restore {
            return Ok(group);
        }
        if self.router.awaits_restore(group, deadline).await {
            let words = format!(
                "there is an fsm {name} that waits for its restore: run that again, or remove the fsm first"
            );
            return Err(Failure::not_applied(Code::Conflict, words));
        }
        match self.wait_started(group, deadline).await? {
            WorkerState::Failed { reason } => {
                let retire = DirectoryCommand::RetireFsm { name };
                let retired = self.replicas.directory_here(&retire, deadline).await;
                retired.map_err(Failure::in_doubt)?;
                self.wait_dropped(group, deadline).await;
                Err(Why::NotStarted { cause: reason }.into())
            }
            WorkerState::Halted { reason } => Err(Why::HaltedAtOnce { cause: reason }.into()),
            _ => Ok(group),
        }
    }

    /// How far a removed fsm of this name had come, as far as the nodes that answer remember.
    async fn last_index_of(&self, name: &str, deadline: Instant) -> Index {
        let deadline = halfway(deadline).min(Instant::now() + LAST_INDEX_TIMEOUT);
        let mut others = self.known.all_nodes();
        others.retain(|node| *node != self.known.node && self.peers.reaches(*node));
        let ask = |node| {
            self.peers
                .ask(node, request::LastIndex { name: name.into() }, deadline)
        };
        let answers = join_all(others.into_iter().map(ask)).await;
        let own = self.library.departed.last_index(name);
        answers
            .into_iter()
            .flatten()
            .flatten()
            .fold(own, Index::max)
    }

    /// The voters of the cluster: learners and witnesses follow once the group has a leader.
    fn first_voters(&self) -> Vec<NodeId> {
        let voters = self.known.directory().members.with_role(NodeRole::Voter);
        if voters.is_empty() {
            return self.known.founders().to_vec();
        }
        voters.into_iter().collect()
    }

    async fn wait_started(
        &self,
        group: GroupId,
        deadline: Instant,
    ) -> Result<WorkerState, Failure> {
        let started = || match self.known.worker(group)?.state.clone() {
            WorkerState::Starting | WorkerState::WaitingForPlugin { .. } => None,
            state => Some(state),
        };
        let started = self.known.until(deadline, started).await;
        Ok(started.ok_or(Why::Unfinished)?)
    }

    /// Past the deadline the removal goes on by itself; the name is free a little later.
    async fn wait_dropped(&self, group: GroupId, deadline: Instant) {
        let dropped = || self.known.directory().fsm_of(group).is_none().then_some(());
        self.known.until(deadline, dropped).await;
    }

    /// Waits until this node serves a group that was just created, unless it runs elsewhere.
    async fn wait_hosted(&self, group: GroupId, deadline: Instant) {
        let is_elsewhere = || {
            let directory = self.known.directory();
            let fsm = directory.fsm_of(group);
            fsm.is_some_and(|(_, fsm)| self.known.is_elsewhere(&directory, fsm))
        };
        let serves = || match self.known.worker(group) {
            Some(_) if self.known.directory().is_for_restore(group) => {
                self.known.leader(group).map(drop)
            }
            Some(status) => (status.state != WorkerState::Starting).then_some(()),
            None => is_elsewhere().then_some(()),
        };
        if self.router.catch_up(deadline).await.is_ok() {
            self.known.until(deadline, serves).await;
        }
    }

    pub(crate) async fn remove(
        &self,
        name: String,
        deadline: Instant,
    ) -> Result<Removed, ApiError> {
        // The request names no group, so this node must not take an earlier fsm of the name for the one that goes.
        self.router.catch_up(deadline).await?;
        let group = self.router.group_of(&name, deadline).await?;
        let remove = request::RemoveFsm { name: name.clone() };
        let here = |it| self.remove_here(it, deadline);
        let done = self.router.change(remove, deadline, here).await?;
        let is_gone = || {
            let listed = self.known.directory().fsm_of(group).is_some();
            (!listed && self.known.worker(group).is_none()).then_some(())
        };
        let gone = async {
            Ok(self
                .known
                .until(deadline, is_gone)
                .await
                .ok_or(Why::Unfinished)?)
        };
        done.then(|()| gone).await?;
        Ok(Removed { name })
    }

    /// Has the directory retire an fsm; the stewards do the rest. This node must lead group 0.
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
        let directory = self.known.directory();
        let may_read = |name: &str| {
            let place = Scope::Fsm(name.to_owned());
            caller.access.allows(Role::Read, &place)
        };
        let fsms = directory.fsms.iter().filter(|(name, _)| may_read(name));
        let infos = fsms.map(|(name, fsm)| async {
            // Only where the replica and the directory differ is it worth asking a leader which of them is behind.
            let spec = self.known.worker(fsm.group).and_then(|it| it.spec.clone());
            let listed = (fsm.plugin, directory.limits_of(fsm));
            let agrees = spec.is_none_or(|it| (it.plugin, it.limits) == listed);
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

    /// False if the leader of an fsm has more than the replica here applies in a moment.
    async fn may_be_current(&self, group: GroupId, deadline: Instant) -> bool {
        let leader = self.known.leader(group);
        if leader.is_none_or(|it| it == self.known.node) || !self.replicas.keeps_up(group) {
            return true;
        }
        let soon = || halfway(deadline).min(Instant::now() + REPLICA_TIMEOUT);
        match self.router.confirm(group, false, soon()).await {
            Ok(point) => self
                .replicas
                .wait_applied(group, point, soon())
                .await
                .is_ok(),
            Err(_) => false,
        }
    }

    fn fsm_info(&self, name: &str, fsm: &Fsm, may_be_current: bool) -> FsmInfo {
        let worker = self.known.worker(fsm.group);
        let state = match &worker {
            Some(status) => state_of(&self.known, status),
            None if self.known.is_elsewhere(&self.known.directory(), fsm) => FsmState::Elsewhere,
            None => FsmState::Starting,
        };
        // The directory hears of an upgrade a moment later than the replicas, and long before one that is behind.
        let current = worker.filter(|_| may_be_current && self.replicas.keeps_up(fsm.group));
        let spec = current.and_then(|status| status.spec.clone());
        let limits = match &spec {
            Some(spec) => spec.limits,
            None => self.known.directory().limits_of(fsm),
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

/// A group is named after its creating entry; asked for the same again, the directory answers the
/// group that exists.
fn created_group(index: u64, reply: &[u8]) -> GroupId {
    match reply.try_into() {
        Ok(bytes) => GroupId(u64::from_le_bytes(bytes)),
        Err(_) => GroupId(index),
    }
}
