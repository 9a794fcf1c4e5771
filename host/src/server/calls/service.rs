//! The node as its clients see it: commands and queries, fsms and plugins, leadership and settings.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use coracle_client::wire::{Answers, Run};
use coracle_client::{
    Barrier, Check, Checked, Code, ConfigChange, ConfigChanged, ConfigView, CreateFsm, DigestHex,
    Drained, EventFilter, FsmInfo, FsmState, Health, Leaders, Leadership, LimitsSet, PluginInfo,
    QueryOptions, Releases, Removed, SessionId, SignPlugin, Skip, Skipped, Snapshotted, Spread,
    Stage, Staging, StatusReport, TakeSnapshot, Trust, Trusted, Upgraded, Version,
};
use coracle_contract::{Digest, UnknownLimit};
use coracle_driver::directory::{
    DirectoryCommand, DirectoryState, Fsm, Plugin, Role, Scope, Signer,
};
use coracle_driver::features::Feature;
use coracle_driver::fsm::{MAX_FAILURES, WorkerState, WorkerStatus};
use coracle_driver::payload::Attachment;
use coracle_proto::GroupId;
use coracle_runtime::CONTRACTS;
use sha2::{Digest as _, Sha256};
use tokio::time::Instant;

use crate::api::{ApiError, Applied, Caller, Future, LeaderAction, Message, Queried, Service};
use crate::events::Subscriber;
use crate::server::Calls;
use crate::server::calls::call::{Call, CallReply};
use crate::server::calls::failure::{Failure, Why};
use crate::server::calls::verify::forced;
use crate::server::fsms::machines::{IMAGE_EPOCH, epochs};
use crate::server::health::check;
use crate::signature::{Signature, SignatureError};

impl Service for Calls {
    fn apply(
        self: Arc<Self>,
        fsm: String,
        command: Message,
        key: Option<String>,
        deadline: Instant,
    ) -> Future<Applied> {
        Box::pin(async move {
            let group = self.group_of(&fsm, deadline).await?;
            let call = Call::Apply {
                group: group.0,
                key: key.map(|key| hash_key(&key)),
                caller: self.name_for(group, command.caller),
                body: command.body,
            };
            let applied = self.propose(group, call, deadline).await;
            match applied.map_err(|failure| failure.of(&fsm))? {
                CallReply::Applied {
                    index,
                    reply,
                    replayed,
                    term,
                } => Ok(Applied {
                    index,
                    term,
                    reply,
                    replayed,
                    node: self.node.0,
                }),
                _ => Err(Failure::from(Why::Nonsense).into()),
            }
        })
    }

    fn open_session(
        self: Arc<Self>,
        caller: Caller,
        fsm: String,
        deadline: Instant,
    ) -> Future<Option<SessionId>> {
        Box::pin(async move { Ok(self.name_session(&caller, &fsm, deadline).await?) })
    }

    fn apply_run(
        self: Arc<Self>,
        caller: Caller,
        fsm: String,
        run: Run,
        deadline: Instant,
    ) -> Future<Answers> {
        Box::pin(async move { Ok(self.run(&caller, &fsm, run, deadline).await?) })
    }

    fn query_all(
        self: Arc<Self>,
        caller: Caller,
        fsm: String,
        queries: Arc<[Bytes]>,
        options: QueryOptions,
        deadline: Instant,
    ) -> Future<Answers> {
        Box::pin(async move {
            Ok(self
                .answer_all(&caller, &fsm, queries, options, deadline)
                .await?)
        })
    }

    fn query(
        self: Arc<Self>,
        fsm: String,
        query: Message,
        options: QueryOptions,
        deadline: Instant,
    ) -> Future<Queried> {
        Box::pin(async move {
            let group = self.group_of(&fsm, deadline).await?;
            let query = Message {
                caller: self.name_for(group, query.caller),
                ..query
            };
            let answer = self.answer(group, query, options, deadline).await;
            answer.map_err(|failure| failure.of(&fsm))
        })
    }

    fn barrier(self: Arc<Self>, fsm: String, deadline: Instant) -> Future<Barrier> {
        Box::pin(async move {
            let group = self.group_of(&fsm, deadline).await?;
            let index = self.confirm(group, false, deadline).await?;
            self.wait_applied(group, index, deadline).await?;
            let node = self.node.0;
            Ok(Barrier { node, index })
        })
    }

    fn leaders(self: Arc<Self>, fsm: Option<String>, deadline: Instant) -> Future<Leaders> {
        Box::pin(async move {
            let Some(name) = fsm else {
                return Ok(self.leaderships());
            };
            let group = self.group_of(&name, deadline).await?;
            let groups = vec![self.leadership(Some(name), group)];
            Ok(Leaders { groups })
        })
    }

    fn lead(
        self: Arc<Self>,
        fsm: Option<String>,
        action: LeaderAction,
        deadline: Instant,
    ) -> Future<Leadership> {
        Box::pin(async move {
            let group = match &fsm {
                Some(name) => self.group_of(name, deadline).await?,
                None => GroupId::SYSTEM,
            };
            Ok(self.change_leader(fsm, group, action, deadline).await?)
        })
    }

    fn spread(self: Arc<Self>, deadline: Instant) -> Future<Spread> {
        Box::pin(async move { Ok(self.spread_leaders(deadline).await) })
    }

    fn drain(self: Arc<Self>, on: bool, deadline: Instant) -> Future<Drained> {
        Box::pin(async move { Ok(self.set_draining(on, deadline).await) })
    }

    fn config(self: Arc<Self>) -> Future<ConfigView> {
        Box::pin(async move { Ok(self.config_view()) })
    }

    fn set_config(
        self: Arc<Self>,
        change: ConfigChange,
        deadline: Instant,
    ) -> Future<ConfigChanged> {
        Box::pin(async move { Ok(self.configure(change, deadline).await?) })
    }

    fn scrape(self: Arc<Self>) -> Future<String> {
        Box::pin(async move { self.metrics_text().await.ok_or_else(stopped) })
    }

    fn follow(&self, filter: EventFilter, from: Option<u64>) -> Result<Subscriber, ApiError> {
        let followed = self.known.events.subscribe(filter, from);
        followed.map_err(|error| ApiError::new(Code::Busy, error.to_string()))
    }

    fn put_plugin(
        self: Arc<Self>,
        caller: Caller,
        digest: DigestHex,
        bytes: Bytes,
        deadline: Instant,
    ) -> Future<PluginInfo> {
        Box::pin(async move {
            let (size, id) = (bytes.len() as u64, Digest(digest.0));
            if let Some(tenant) = caller.access.scope.tenant() {
                // Before it is compiled for nothing.
                let room = self.known.directory().room_for_plugin(tenant, &id);
                room.map_err(|full| Failure::from(Why::Directory(full)))?;
            }
            self.library.check_room(&id, size)?;
            let _held = self.library.uses.hold(Attachment::Plugin(id)).await;
            let tenant = caller.access.scope.tenant();
            let added = self.library.add_plugin(id, bytes, tenant).await?;
            let plugin = Plugin {
                name: added.name().to_owned(),
                version: added.version().to_owned(),
                bytes: size,
            };
            let command = match tenant {
                None => DirectoryCommand::RegisterPlugin { digest: id, plugin },
                Some(tenant) => DirectoryCommand::UploadPlugin {
                    digest: id,
                    plugin,
                    tenant: tenant.to_owned(),
                },
            };
            // The other nodes would remove what the directory does not know.
            self.record(command, deadline).await?;
            // If others upload much meanwhile, it may be forgotten again before all nodes have compiled it.
            let info = self.known_plugin(&caller, &id)?;
            self.library.stage_everywhere(id, deadline).await?;
            Ok(info)
        })
    }

    fn sign_plugin(
        self: Arc<Self>,
        caller: Caller,
        digest: DigestHex,
        signature: SignPlugin,
        deadline: Instant,
    ) -> Future<PluginInfo> {
        Box::pin(async move {
            let plugin = Digest(digest.0);
            let bad = |e: SignatureError| ApiError::new(Code::BadRequest, e.to_string());
            let signature: Signature = signature.signature.parse().map_err(bad)?;
            signature.verify(&plugin).map_err(bad)?;
            self.catch_up(deadline).await?;
            self.known_plugin(&caller, &plugin)?;
            let signer = Signer(signature.signer);
            let command = DirectoryCommand::SignPlugin { plugin, signer };
            self.founded(deadline).await?;
            self.record(command, deadline).await?;
            self.known_plugin(&caller, &plugin)
        })
    }

    fn staging(self: Arc<Self>, caller: Caller, digest: DigestHex) -> Future<Staging> {
        Box::pin(async move {
            let plugin = Digest(digest.0);
            let mut staging = self.staging_everywhere(plugin).await;
            let directory = self.known.directory();
            // That of another tenant looks like one that nobody has.
            if directory.plugins.contains_key(&plugin) && !may_use(&caller, &directory, &plugin) {
                for node in staging
                    .nodes
                    .iter_mut()
                    .filter(|it| it.stage != Stage::Unknown)
                {
                    (node.stage, node.seconds) = (Stage::Missing, 0);
                }
            }
            Ok(staging)
        })
    }

    fn list_plugins(self: Arc<Self>, caller: Caller, deadline: Instant) -> Future<Vec<PluginInfo>> {
        Box::pin(async move {
            self.catch_up(deadline).await?;
            let directory = self.known.directory();
            let plugins = directory.plugins.iter();
            let plugins = plugins.filter(|(id, _)| may_use(&caller, &directory, id));
            Ok(plugins
                .map(|(id, plugin)| plugin_info(&directory, id, plugin))
                .collect())
        })
    }

    fn plugin_file(
        self: Arc<Self>,
        caller: Caller,
        digest: DigestHex,
        deadline: Instant,
    ) -> Future<Bytes> {
        Box::pin(async move {
            let id = Digest(digest.0);
            self.catch_up(deadline).await?;
            self.known_plugin(&caller, &id)?;
            let tenant = caller.access.scope.tenant();
            if tenant.is_some_and(|tenant| !self.known.directory().owns(tenant, &id)) {
                let text = format!(
                    "plugin {id} was uploaded for all tenants, who may run it but not read it"
                );
                let hint = "use a token of the role `deploy` on the whole cluster";
                return Err(ApiError::new(Code::Forbidden, text).with_hint(hint));
            }
            let _held = self.library.uses.hold(Attachment::Plugin(id)).await;
            Ok(self.library.plugin_file(id).await?)
        })
    }

    fn create_fsm(
        self: Arc<Self>,
        name: String,
        spec: CreateFsm,
        base: u64,
        deadline: Instant,
    ) -> Future<FsmInfo> {
        Box::pin(async move {
            let limits = self.settings.default_limits().with(&spec.limits);
            let bad =
                |error: UnknownLimit| ApiError::new(Code::BadRequest, format!("limits: {error}"));
            let (plugin, limits) = (Digest(spec.plugin.0), limits.map_err(bad)?);
            let config = spec.config;
            let call = if base == 0 {
                Call::CreateFsm {
                    name: name.clone(),
                    plugin,
                    config,
                    limits,
                }
            } else {
                self.use_feature_soon(Feature::IndexAbove, deadline).await?;
                Call::CreateFsmAbove {
                    name: name.clone(),
                    plugin,
                    config,
                    limits,
                    base,
                }
            };
            let group = match self.at_leader(call, deadline).await? {
                CallReply::Group { group } => GroupId(group),
                _ => return Err(Failure::from(Why::Nonsense).into()),
            };
            self.catch_up(deadline).await?;
            self.wait_hosted(group, deadline).await?;
            let fsm = self.resolve(&name, deadline).await?;
            Ok(self.fsm_info(&name, &fsm))
        })
    }

    fn list_fsms(self: Arc<Self>, caller: Caller, deadline: Instant) -> Future<Vec<FsmInfo>> {
        Box::pin(async move {
            self.catch_up(deadline).await?;
            let directory = self.known.directory();
            let may_read = |name: &str| {
                let place = Scope::Fsm(name.to_owned());
                caller.access.allows(Role::Read, &place)
            };
            let fsms = directory.fsms.iter().filter(|(name, _)| may_read(name));
            Ok(fsms.map(|(name, fsm)| self.fsm_info(name, fsm)).collect())
        })
    }

    fn get_fsm(self: Arc<Self>, name: String, deadline: Instant) -> Future<FsmInfo> {
        Box::pin(async move {
            let fsm = self.resolve(&name, deadline).await?;
            Ok(self.fsm_info(&name, &fsm))
        })
    }

    fn remove_fsm(self: Arc<Self>, name: String, deadline: Instant) -> Future<Removed> {
        Box::pin(async move {
            let group = self.group_of(&name, deadline).await?;
            let call = Call::RemoveFsm { name: name.clone() };
            self.at_leader(call, deadline).await?;
            let is_gone = || {
                let listed = self.known.directory().fsm_of(group).is_some();
                (!listed && self.known.worker(group).is_none()).then_some(())
            };
            let gone = self.known.until(deadline, is_gone).await;
            gone.ok_or(Failure::from(Why::Unfinished))?;
            Ok(Removed { name })
        })
    }

    fn upgrade(
        self: Arc<Self>,
        name: String,
        plugin: DigestHex,
        force: bool,
        deadline: Instant,
    ) -> Future<Checked<Upgraded>> {
        Box::pin(async move {
            let (group, plugin) = (self.group_of(&name, deadline).await?, Digest(plugin.0));
            let verification = match force {
                true => forced(),
                false => self.rehearse((&name, group), plugin, deadline).await?,
            };
            let call = Call::Upgrade {
                group: group.0,
                name: name.clone(),
                plugin,
            };
            let upgraded = self.at_leader(call, deadline).await;
            let upgraded = upgraded.map_err(|failure| failure.of(&name))?;
            let unsaved = match &upgraded {
                CallReply::Repeated { unsaved, .. } => Some(unsaved.to_string()),
                _ => None,
            };
            let index = at(upgraded)?;
            if self.known.worker(group).is_some() {
                self.wait_applied(group, index, deadline).await?;
            }
            Ok(Checked::new(
                Upgraded { index, unsaved },
                Some(verification),
            ))
        })
    }

    fn set_limits(
        self: Arc<Self>,
        name: String,
        limits: BTreeMap<String, u64>,
        deadline: Instant,
    ) -> Future<LimitsSet> {
        Box::pin(async move {
            let group = self.group_of(&name, deadline).await?;
            let call = Call::SetLimits {
                group: group.0,
                name: name.clone(),
                limits,
            };
            let set = self.at_leader(call, deadline).await;
            let index = at(set.map_err(|failure| failure.of(&name))?)?;
            if self.known.worker(group).is_some() {
                self.wait_applied(group, index, deadline).await?;
            }
            Ok(LimitsSet { index })
        })
    }

    fn skip(self: Arc<Self>, name: String, skip: Skip, deadline: Instant) -> Future<Skipped> {
        Box::pin(async move {
            let group = self.group_of(&name, deadline).await?.0;
            let Skip { index, force } = skip;
            let call = Call::Skip {
                group,
                index,
                force,
            };
            self.at_leader(call, deadline).await?;
            Ok(Skipped { index })
        })
    }

    fn trust(self: Arc<Self>, name: String, trust: Trust, deadline: Instant) -> Future<Trusted> {
        Box::pin(async move {
            let group = self.group_of(&name, deadline).await?;
            let outvoted = self
                .choose(group, coracle_proto::NodeId(trust.node), deadline)
                .await?;
            Ok(Trusted { outvoted })
        })
    }

    fn snapshot(
        self: Arc<Self>,
        name: String,
        wanted: TakeSnapshot,
        force: bool,
        deadline: Instant,
    ) -> Future<Checked<Snapshotted>> {
        Box::pin(async move {
            let group = self.group_of(&name, deadline).await?;
            let foreseen = match wanted.export && !force {
                true => Some(self.before_export((&name, group), deadline).await?),
                false => None,
            };
            // Otherwise the leader may run an older release, whose checkpoints all have the logical form.
            let is_logical = self
                .known
                .worker(group)
                .is_some_and(|it| it.spec.as_ref().is_some_and(|it| it.epoch < IMAGE_EPOCH));
            let call = match wanted.export && !is_logical {
                true => Call::Export { group: group.0 },
                false => Call::Checkpoint { group: group.0 },
            };
            let taken = self.at_leader(call, deadline).await;
            let index = at(taken.map_err(|failure| failure.of(&name))?)?;
            self.wait_saved(group, index, deadline).await;
            let verification = match foreseen {
                Some(it) => Some(self.after_export(&name, (it, index), deadline).await?),
                None => wanted.export.then(forced),
            };
            Ok(Checked::new(Snapshotted { index }, verification))
        })
    }

    fn version(self: Arc<Self>) -> Future<Version> {
        Box::pin(async move {
            Ok(Version {
                node: self.node.0,
                version: env!("CARGO_PKG_VERSION").to_owned(),
                contracts: CONTRACTS.iter().copied().map(String::from).collect(),
                epochs: epochs().iter().map(|epoch| epoch.number).collect(),
            })
        })
    }

    fn releases(self: Arc<Self>) -> Future<Releases> {
        Box::pin(async move { Ok(self.known_releases()) })
    }

    fn status(self: Arc<Self>) -> Future<StatusReport> {
        Box::pin(async move { self.cluster_status().await.ok_or_else(stopped) })
    }

    fn health(self: Arc<Self>, deadline: Instant) -> Future<Health> {
        Box::pin(async move { Ok(self.cluster_health(deadline).await) })
    }

    fn live(&self) -> Vec<Check> {
        let failed = self.alarm.is_raised();
        vec![check(
            "log",
            failed.then(|| "the log failed: the node stops".into()),
        )]
    }

    fn ready(&self) -> Vec<Check> {
        self.readiness()
    }
}

impl Calls {
    /// An fsm by its name; asks the leader of group 0 before it says that there is none.
    pub(crate) async fn resolve(
        self: &Arc<Self>,
        name: &str,
        deadline: Instant,
    ) -> Result<Fsm, Failure> {
        if let Some(fsm) = self.known.directory().fsm(name) {
            return Ok(fsm.clone());
        }
        self.catch_up(deadline).await?;
        let fsm = self.known.directory().fsm(name).cloned();
        let name = name.to_owned();
        fsm.ok_or(Why::NoFsm { name }.into())
    }

    /// The same where only its group is wanted.
    pub(super) async fn group_of(
        self: &Arc<Self>,
        name: &str,
        deadline: Instant,
    ) -> Result<GroupId, Failure> {
        match self.known.directory().fsm(name) {
            Some(fsm) => Ok(fsm.group),
            None => Ok(Box::pin(self.resolve(name, deadline)).await?.group),
        }
    }

    fn known_plugin(&self, caller: &Caller, id: &Digest) -> Result<PluginInfo, ApiError> {
        let directory = self.known.directory();
        let known = directory.plugins.get(id);
        let known = known.filter(|_| may_use(caller, &directory, id));
        let known = known.map(|plugin| plugin_info(&directory, id, plugin));
        known.ok_or_else(|| Failure::from(Why::NoPlugin { plugin: *id }).into())
    }

    /// The sender's name, unless the fsm is known not to ask for it.
    pub(super) fn name_for(&self, group: GroupId, caller: Option<String>) -> Option<String> {
        caller.filter(|_| self.known.asks_caller(group) != Some(false))
    }

    /// Waits until this node's copy of the directory holds all that was acknowledged by now.
    pub(crate) async fn catch_up(self: &Arc<Self>, deadline: Instant) -> Result<(), Failure> {
        let index = self.confirm(GroupId::SYSTEM, false, deadline).await?;
        self.wait_applied(GroupId::SYSTEM, index, deadline).await
    }

    /// Waits until this node serves a group that was just created, unless it runs elsewhere.
    async fn wait_hosted(&self, group: GroupId, deadline: Instant) -> Result<(), Failure> {
        let is_elsewhere = || {
            let directory = self.known.directory();
            let fsm = directory.fsm_of(group);
            fsm.is_some_and(|(_, fsm)| self.known.is_elsewhere(&directory, fsm))
        };
        let serves = || match self.known.worker(group) {
            Some(status) => (status.state != WorkerState::Starting).then_some(()),
            None => is_elsewhere().then_some(()),
        };
        let served = self.known.until(deadline, serves).await;
        served.ok_or(Why::Unfinished.into())
    }

    fn fsm_info(&self, name: &str, fsm: &Fsm) -> FsmInfo {
        let worker = self.known.worker(fsm.group);
        let state = match &worker {
            Some(status) => state_of(status),
            None if self.known.is_elsewhere(&self.known.directory(), fsm) => FsmState::Elsewhere,
            None => FsmState::Starting,
        };
        let spec = worker.and_then(|status| status.spec.clone());
        let limits = match &spec {
            Some(spec) => spec.limits,
            None => self.known.directory().limits_of(fsm),
        };
        FsmInfo {
            name: name.to_owned(),
            group: fsm.group.0,
            plugin: DigestHex(spec.map_or(fsm.plugin, |spec| spec.plugin).0),
            config: fsm.config.iter().cloned().collect(),
            limits: limits
                .by_name()
                .map(|(name, value)| (name.to_owned(), value))
                .collect(),
            state,
        }
    }
}

fn may_use(caller: &Caller, directory: &DirectoryState, plugin: &Digest) -> bool {
    let tenant = caller.access.scope.tenant();
    tenant.is_none_or(|tenant| directory.may_use(tenant, plugin))
}

fn plugin_info(directory: &DirectoryState, id: &Digest, plugin: &Plugin) -> PluginInfo {
    PluginInfo {
        signers: directory.signers_of(id).map(Signer::to_string).collect(),
        digest: DigestHex(id.0),
        name: plugin.name.clone(),
        version: plugin.version.clone(),
        bytes: plugin.bytes,
    }
}

/// The state of a worker in the words of the interface.
pub(crate) fn state_of(status: &WorkerStatus) -> FsmState {
    match &status.state {
        WorkerState::Running if status.failures >= MAX_FAILURES => FsmState::Suspended,
        WorkerState::Starting => FsmState::Starting,
        WorkerState::Running => FsmState::Running,
        WorkerState::WaitingForPlugin { .. } => FsmState::AwaitingPlugin,
        WorkerState::WaitingForRoom { .. }
        | WorkerState::WaitingForSnapshot { .. }
        | WorkerState::WaitingForUpgrade { .. } => FsmState::Waiting,
        WorkerState::Failed { .. } | WorkerState::Halted { .. } => FsmState::Halted,
        WorkerState::Quarantined(it) if it.is_outvoted() => FsmState::Quarantined,
        WorkerState::Quarantined(_) => FsmState::Diverged,
        WorkerState::Retired => FsmState::Retired,
    }
}

/// Keys are of any length; the session table keeps a hash.
pub(super) fn hash_key(key: &str) -> [u8; 16] {
    let hash = Sha256::digest(key.as_bytes());
    let mut short = [0; 16];
    short.copy_from_slice(&hash[..16]);
    short
}

/// Where an entry of the host was applied.
pub(crate) fn at(reply: CallReply) -> Result<u64, Failure> {
    match reply {
        CallReply::At { index } | CallReply::Repeated { index, .. } => Ok(index),
        _ => Err(Why::Nonsense.into()),
    }
}

pub(crate) fn stopped() -> ApiError {
    Failure::from(Why::Stopping).into()
}
