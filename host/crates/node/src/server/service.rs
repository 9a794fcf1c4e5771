//! Implements [`Service`] by delegating each method to the responsible component.

// The service traits have failing defaults for compatibility. A method omitted here would fail only at run time.
#![deny(clippy::missing_trait_methods)]

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use coracle_backup::Inventory;
use coracle_client::wire::{Answers, Run};
use coracle_client::{
    AccessCreated, AccessRevoked, AuditTrail, AuthorityInfo, Barrier, ChangeMember, Check, Checked,
    ClocksAccepted, ClusterVersionInfo, Code, ConfigChange, ConfigChanged, ConfigView, CreateFsm,
    CreateTicket, DigestHex, Drained, EnableTokens, EventFilter, FinishAuthority, FsmInfo, Grant,
    Health, Leaders, Leadership, LimitsSet, MemberChanged, MemberList, PlaceFsm, Placed,
    PluginInfo, QueryOptions, Releases, Removed, Restore, RestoreTenant, Restored, Rewound,
    SessionId, SetSigners, SetTenant, SignPlugin, Skip, Skipped, SnapshotList, Snapshotted, Spread,
    Staging, StatusReport, TakeSnapshot, TenantInfo, TenantList, TenantRemoved, TicketCreated,
    TicketRevoked, TokenList, TokensEnabled, Trust, Trusted, Upgraded, UploadReceived,
    Verification, Version,
};
use coracle_client::{AvailabilityList, BackupOf, BackupSchedule, BackupStatus};
use coracle_client::{ClusterPlacement, CreateOptions, FsmReplicas, FsmsCreated, ReplicaRule};
use coracle_client::{Expected, FailedWorkChanged, FsmLinks, HookHosts, SetLink};
use coracle_client::{
    FsmHistory, Rollback, RollbackPlan, RolledBack, UpgradePlan, UpgradeStatus, Way,
};
use coracle_client::{FsmRecovery, FsmTimers, SlowCommands};
use coracle_client::{OperationInfo, OperationList, PauseSet, RestoreFsms};
use coracle_contract::Digest;
use coracle_contract::Schema;
use coracle_driver::directory::{AuditedOperation, Scope};
use coracle_driver::events::Page;
use coracle_driver::failed_work::FailedWorkEntry;
use coracle_driver::shares::weight;
use coracle_runtime::CONTRACTS;
use futures_util::stream::BoxStream;
use tokio::time::Instant;

use crate::api::UpgradeMode;
use crate::api::access::AccessList;
use crate::api::backups::BackupService;
use crate::api::inspection::Inspection;
use crate::api::observe::{
    FsmOutput, LogPage, NodeList, ObserveService, PluginUses, Selection, Stats,
};
use crate::api::operations::OperationService;
use crate::api::placement::PlacementService;
use crate::api::service::not_served;
use crate::api::{
    AccessService, ApiError, Applied, AuthorityService, Caller, Connected, Future, LeaderAction,
    LinkService, MemberService, Message, MethodService, OpenSnapshot, Queried, Service,
    SnapshotService, TenantService, TimeService, Wanted,
};
use crate::events::Subscriber;
use crate::server::epochs::epochs;
use crate::server::links::name::LinkName;
use crate::server::observe::uses::plugin_uses;
use crate::server::rpc::{Failure, FailureKind};
use crate::server::services::Services;

/// Generates trait methods that delegate to a component.
macro_rules! serve {
    ($(fn $name:ident($($argument:ident: $kind:ty),*) -> $reply:ty = $owner:ident.$method:ident($($given:expr),*);)*) => {$(
        fn $name(self: Arc<Self>, $($argument: $kind),*) -> Future<$reply> {
            Box::pin(async move { self.$owner.$method($($given),*).await.map_err(ApiError::from) })
        }
    )*};
}

impl Service for Services {
    serve! {
        fn apply(fsm: String, command: Message, key: Option<String>, deadline: Instant) -> Applied
            = commands.apply(&fsm, command, (key, false), deadline);
        fn open_session(caller: Caller, fsm: String, deadline: Instant) -> Option<SessionId>
            = commands.open_session(&caller, &fsm, deadline);
        fn apply_run(caller: Caller, fsm: String, run: Run, deadline: Instant) -> Answers
            = commands.apply_run(&caller, &fsm, run, deadline);
        fn query_all(
            caller: Caller, fsm: String, queries: Arc<[Bytes]>, options: QueryOptions, deadline: Instant
        ) -> Answers = queries.query_all(&caller, &fsm, queries, options, deadline);
        fn query(fsm: String, query: Message, options: QueryOptions, deadline: Instant) -> Queried
            = queries.query(&fsm, query, options, deadline);
        fn inspect(fsm: String, inspection: Inspection, deadline: Instant) -> String
            = inspector.inspect(&fsm, inspection, deadline);
        fn list_failed_work(fsm: String, page: Inspection, deadline: Instant) -> String
            = failed_work.list(&fsm, page, deadline);
        fn change_failed_work(fsm: String, entry: FailedWorkEntry, deadline: Instant) -> FailedWorkChanged
            = failed_work.change(&fsm, entry, deadline);
        fn barrier(fsm: String, deadline: Instant) -> Barrier = queries.barrier(fsm, deadline);
        fn put_plugin(
            caller: Caller, digest: DigestHex, bytes: Bytes, deadline: Instant
        ) -> PluginInfo = catalog.put(caller, digest, bytes, deadline);
        fn sign_plugin(
            caller: Caller, digest: DigestHex, signature: SignPlugin, deadline: Instant
        ) -> PluginInfo = catalog.sign(caller, digest, signature, deadline);
        fn list_plugins(caller: Caller, deadline: Instant) -> Vec<PluginInfo>
            = catalog.list(caller, deadline);
        fn plugin_file(caller: Caller, digest: DigestHex, deadline: Instant) -> Bytes
            = catalog.file(caller, digest, deadline);
        fn staging(caller: Caller, digest: DigestHex) -> Staging = catalog.staging(caller, digest);
        fn create_fsm(name: String, spec: CreateFsm, base: u64, deadline: Instant) -> FsmInfo
            = lifecycle.create(name, spec, above(base, false), deadline);
        fn create_fsm_for_restore(name: String, spec: CreateFsm, base: u64, deadline: Instant) -> FsmInfo
            = lifecycle.create(name, spec, above(base, true), deadline);
        fn awaits_restore(name: String, deadline: Instant) -> bool = lifecycle.awaits_restore(&name, deadline);
        fn remove_fsm(name: String, deadline: Instant) -> Removed
            = lifecycle.remove(name, deadline);
        fn list_fsms(caller: Caller, deadline: Instant) -> Vec<FsmInfo>
            = lifecycle.list(caller, deadline);
        fn get_fsm(name: String, deadline: Instant) -> FsmInfo = lifecycle.get(name, deadline);
        fn upgrade_by(
            caller: Caller, name: String, plugin: DigestHex, care: UpgradeMode, deadline: Instant
        ) -> Checked<Upgraded> = upgrades.upgrade(caller.author(), name, plugin, care, deadline);
        fn upgrade_status(caller: Caller, name: String, deadline: Instant) -> UpgradeStatus
            = upgrade_tracker.show(&caller, name, deadline);
        fn cancel_upgrade(name: String, deadline: Instant) -> UpgradeStatus
            = upgrade_tracker.cancel(&name, deadline);
        fn outline_upgrade(name: String, plugin: DigestHex, deadline: Instant) -> UpgradePlan
            = plans.outline(&name, Digest(plugin.0), deadline);
        fn plan_upgrade(name: String, plugin: DigestHex, deadline: Instant) -> UpgradePlan
            = plans.plan_upgrade(&name, Digest(plugin.0), deadline);
        fn history(caller: Caller, name: String, deadline: Instant) -> FsmHistory
            = trials.history(&caller, name, deadline);
        fn stale_history(caller: Caller, name: String, deadline: Instant) -> FsmHistory
            = histories.show_stale(&caller, name, deadline);
        fn plan_rollback(name: String, way: Way, deadline: Instant) -> RollbackPlan
            = rollbacks.plan(&name, way, deadline);
        fn roll_back(caller: Caller, name: String, rollback: Rollback, deadline: Instant) -> RolledBack
            = rollbacks.roll_back(caller.author(), &name, &rollback, deadline);
        fn set_limits(name: String, limits: BTreeMap<String, u64>, deadline: Instant) -> LimitsSet
            = upgrades.set_limits(name, limits, deadline);
        fn snapshot(
            name: String, wanted: TakeSnapshot, force: bool, deadline: Instant
        ) -> Checked<Snapshotted> = checkpoints.take(name, wanted, force, deadline);
        fn set_paused(name: String, is_paused: bool, deadline: Instant) -> PauseSet
            = pauses.set(&name, is_paused, deadline);
        fn skip(name: String, skip: Skip, deadline: Instant) -> Skipped
            = skips.skip(name, skip, deadline);
        fn plan_fsm_recovery(name: String, deadline: Instant) -> FsmRecovery
            = recoveries.preview(name, deadline);
        fn recover_fsm(name: String, deadline: Instant) -> FsmRecovery
            = recoveries.recover(name, deadline);
        fn trust(name: String, trust: Trust, deadline: Instant) -> Trusted
            = divergence.trust(name, trust, deadline);
        fn set_config(change: ConfigChange, deadline: Instant) -> ConfigChanged
            = configurator.configure(change, deadline);
        fn scrape() -> String = scraper.metrics_text();
        fn leaders(fsm: Option<String>, deadline: Instant) -> Leaders
            = leaderships.leaders(fsm, deadline);
        fn lead(fsm: Option<String>, action: LeaderAction, deadline: Instant) -> Leadership
            = leaderships.lead(fsm, action, deadline);
    }

    /// Fails, because the fsm's history must record a caller. The routes use `upgrade_by`.
    fn upgrade(
        self: Arc<Self>,
        _: String,
        _: DigestHex,
        _: bool,
        _: Instant,
    ) -> Future<Checked<Upgraded>> {
        not_served()
    }

    fn methods(self: Arc<Self>) -> Arc<dyn MethodService> {
        self
    }

    fn links(self: Arc<Self>) -> Arc<dyn LinkService> {
        self
    }

    fn operations(self: Arc<Self>) -> Arc<dyn OperationService> {
        self
    }

    fn placement(self: Arc<Self>) -> Arc<dyn PlacementService> {
        self
    }

    fn status(self: Arc<Self>) -> Future<StatusReport> {
        Box::pin(async move {
            let mut report = self.reporter.status().await?;
            self.leaderships.name_leaders(&mut report.status.fsms).await;
            Ok(report)
        })
    }

    fn observer(self: Arc<Self>) -> Arc<dyn ObserveService> {
        self
    }

    fn spread(self: Arc<Self>, deadline: Instant) -> Future<Spread> {
        Box::pin(async move { Ok(self.balancer.spread_leaders(deadline).await) })
    }

    fn backups(self: Arc<Self>) -> Arc<dyn BackupService> {
        self
    }

    fn drain(self: Arc<Self>, on: bool, deadline: Instant) -> Future<Drained> {
        self.load.set_drained(on);
        Box::pin(async move { Ok(self.leaderships.set_draining(on, deadline).await) })
    }

    fn config(self: Arc<Self>) -> Future<ConfigView> {
        Box::pin(async move { Ok(self.configurator.config_view()) })
    }

    fn follow(&self, filter: EventFilter, from: Option<u64>) -> Result<Subscriber, ApiError> {
        let directory = self.parts.cluster.directory();
        let named = filter
            .fsm
            .as_ref()
            .and_then(|name| directory.fsms.get(name));
        let followed = self.parts.cluster.events.stream.subscribe(filter, from);
        let mut followed =
            followed.map_err(|error| ApiError::new(Code::Busy, error.to_string()))?;
        if let Some(fsm) = named {
            followed.begin_with(fsm.group.0);
        }
        Ok(followed)
    }

    fn version(self: Arc<Self>) -> Future<Version> {
        Box::pin(async move {
            Ok(Version {
                node: self.parts.node.0,
                version: env!("CARGO_PKG_VERSION").to_owned(),
                contracts: CONTRACTS.iter().copied().map(String::from).collect(),
                epochs: epochs().iter().map(|epoch| epoch.number).collect(),
            })
        })
    }

    fn releases(self: Arc<Self>) -> Future<Releases> {
        Box::pin(async move { Ok(self.features.releases(self.tokenless.is_tokenless())) })
    }

    fn use_feature(self: Arc<Self>, name: String, deadline: Instant) -> Future<Releases> {
        Box::pin(async move {
            self.features.use_on_demand(&name, deadline).await?;
            self.releases().await
        })
    }

    fn cluster_version(self: Arc<Self>, deadline: Instant) -> Future<ClusterVersionInfo> {
        Box::pin(async move { Ok(self.adoption.report(deadline).await) })
    }

    fn adopt_version(self: Arc<Self>, deadline: Instant) -> Future<ClusterVersionInfo> {
        Box::pin(async move { Ok(self.adoption.adopt(deadline).await?) })
    }

    fn delay_version(self: Arc<Self>, deadline: Instant) -> Future<ClusterVersionInfo> {
        Box::pin(async move { Ok(self.adoption.delay(deadline).await?) })
    }

    fn health(self: Arc<Self>, deadline: Instant) -> Future<Health> {
        Box::pin(async move { Ok(self.monitor.cluster_health(deadline).await) })
    }

    fn live(&self) -> Vec<Check> {
        self.monitor.live()
    }

    fn ready(&self) -> Vec<Check> {
        self.monitor.readiness()
    }
}

fn above(base: u64, for_restore: bool) -> CreateOptions {
    let mut options = CreateOptions::default();
    (options.index_above, options.for_restore) = (Some(base), for_restore);
    options
}

impl PlacementService for Services {
    serve! {
        fn create_placed(name: String, spec: CreateFsm, options: CreateOptions, deadline: Instant) -> FsmInfo
            = lifecycle.create(name, spec, options, deadline);
        fn create_many(names: Vec<String>, spec: CreateFsm, replicas: Option<u8>, deadline: Instant) -> FsmsCreated
            = lifecycle.create_many(names, spec, replicas, deadline);
        fn replicas(name: String, deadline: Instant) -> FsmReplicas = placements.replicas(name, deadline);
        fn set_replicas(caller: Caller, name: String, count: u8, deadline: Instant) -> FsmReplicas
            = placements.set_replicas(caller, name, count, deadline);
        fn overview(deadline: Instant) -> ClusterPlacement = placements.overview(deadline);
        fn set_cluster_rule(rule: ReplicaRule, replace_after: Option<u64>, deadline: Instant) -> ClusterPlacement
            = placements.set_cluster_rule(rule, replace_after, None, deadline);
        fn set_cluster_rule_if(rule: ReplicaRule, replace_after: Option<u64>, expected: Expected, deadline: Instant)
            -> ClusterPlacement
            = placements.set_cluster_rule(rule, replace_after, Some(expected), deadline);
        fn set_tenant_rule(tenant: String, rule: ReplicaRule, deadline: Instant) -> ClusterPlacement
            = placements.set_tenant_rule(tenant, rule, None, deadline);
        fn set_tenant_rule_if(tenant: String, rule: ReplicaRule, expected: Expected, deadline: Instant)
            -> ClusterPlacement
            = placements.set_tenant_rule(tenant, rule, Some(expected), deadline);
    }
}

impl LinkService for Services {
    serve! {
        fn list(fsm: String, deadline: Instant) -> FsmLinks = link_reader.list(&fsm, deadline);
        fn link(caller: Caller, fsm: String, link: String, wanted: SetLink, deadline: Instant) -> FsmLinks
            = links.link(&caller, LinkName::new(&fsm, &link), &wanted, deadline);
        fn unlink(fsm: String, link: String, give_up: bool, deadline: Instant) -> FsmLinks
            = links.unlink(LinkName::new(&fsm, &link), give_up, deadline);
        fn unlink_sender(fsm: String, sender: String, link: String, give_up: bool, deadline: Instant) -> FsmLinks
            = links.unlink_sender(&fsm, LinkName::new(&sender, &link), give_up, deadline);
        fn retry(fsm: String, link: String, deadline: Instant) -> FsmLinks
            = links.retry(LinkName::new(&fsm, &link), deadline);
        fn drop_answers(fsm: String, link: String, deadline: Instant) -> FsmLinks
            = links.drop_answers(LinkName::new(&fsm, &link), deadline);
        fn hook_hosts(tenant: String, deadline: Instant) -> HookHosts = tenants.hook_hosts(&tenant, deadline);
        fn set_hook_hosts(tenant: String, hosts: HookHosts, deadline: Instant) -> HookHosts
            = tenants.set_hook_hosts(&tenant, &hosts, None, deadline);
        fn set_hook_hosts_if(tenant: String, hosts: HookHosts, expected: Expected, deadline: Instant) -> HookHosts
            = tenants.set_hook_hosts(&tenant, &hosts, Some(expected), deadline);
    }
}

impl MethodService for Services {
    serve! {
        fn schema(fsm: String, current: bool, deadline: Instant) -> Arc<Schema>
            = methods.schema(&fsm, current, deadline);
        fn timers(fsm: String, deadline: Instant) -> FsmTimers = methods.timers(&fsm, deadline);
        fn explained_timers(fsm: String, deadline: Instant) -> FsmTimers
            = methods.explained_timers(&fsm, deadline);
        fn try_apply(fsm: String, command: Message, key: Option<String>, deadline: Instant) -> Applied
            = commands.apply(&fsm, command, (key, true), deadline);
        fn remembers(fsm: String, key: String, deadline: Instant) -> bool
            = commands.remembers(&fsm, &key, deadline);
        fn events(fsm: String, wanted: Wanted, deadline: Instant) -> Page
            = feeds.events(&fsm, wanted, deadline);
        fn wait(fsm: String, awaited: (String, u64), until: Instant, deadline: Instant) -> bool
            = waits.wait(&fsm, awaited, until, deadline);
    }

    fn max_watchers(&self) -> usize {
        usize::try_from(self.parts.settings.file.limits.watchers).unwrap_or(usize::MAX)
    }

    fn is_stopping(&self) -> bool {
        self.feeds.is_closed()
    }

    fn leader_of(&self, fsm: &str) -> Option<u64> {
        let group = self.parts.cluster.directory().fsm(fsm)?.group;
        self.parts.router.last_leader(group).map(|node| node.0)
    }

    fn allows_origin(&self, origin: &str) -> bool {
        let mut allowed = self.parts.settings.file.allowed_origins.iter();
        allowed.any(|allowed| allowed.trim_end_matches('/').eq_ignore_ascii_case(origin))
    }

    fn allows_name(&self, name: &str) -> bool {
        let allowed = self.parts.settings.file.allowed_origins.iter();
        let mut names =
            allowed.filter_map(|origin| origin.split_once("://")?.1.split([':', '/']).next());
        names.any(|allowed| allowed.eq_ignore_ascii_case(name))
    }
}

impl ObserveService for Services {
    serve! {
        fn stats(wanted: Selection, deadline: Instant) -> Stats = statistics.stats(wanted, deadline);
        fn availability(scope: Scope, deadline: Instant) -> AvailabilityList
            = statistics.availability(&scope, deadline);
        fn slow(scope: Scope, limit: usize, deadline: Instant) -> SlowCommands
            = slow.list(scope, limit, deadline);
        fn output(fsm: String, after: u64, deadline: Instant) -> FsmOutput
            = tails.output(&fsm, after, deadline);
        fn log(fsm: String, before: u64, limit: usize, deadline: Instant) -> LogPage
            = tails.log(&fsm, before, limit, deadline);
        fn nodes(deadline: Instant) -> NodeList = resource_monitor.nodes(deadline);
    }

    fn plugin_uses(self: Arc<Self>, scope: Scope, deadline: Instant) -> Future<PluginUses> {
        Box::pin(async move {
            self.parts.router.catch_up(deadline).await?;
            Ok(plugin_uses(&self.parts.cluster.directory(), &scope))
        })
    }
}

impl SnapshotService for Services {
    serve! {
        fn add_to_image(caller: Caller, image: DigestHex, offset: u64, part: Bytes) -> UploadReceived
            = restores.add_to_upload(caller, image, offset, part);
        fn finish_image_by(caller: Caller, image: DigestHex) -> UploadReceived
            = restores.finish_upload(caller, image);
        fn restore_by(caller: Caller, fsm: String, restore: Restore, deadline: Instant) -> Restored
            = restore_requests.restore(&caller, fsm, None, restore, deadline);
        fn restore_group(caller: Caller, fsm: String, group: u64, restore: Restore, deadline: Instant) -> Restored
            = restore_requests.restore(&caller, fsm, Some(group), restore, deadline);
        fn cancel_restore(fsm: String, deadline: Instant) -> Removed = cancellations.cancel(fsm, deadline);
        fn snapshots(fsm: String, deadline: Instant) -> SnapshotList
            = snapshots.list(fsm, deadline);
        fn open_snapshot(
            fsm: String, index: Option<u64>, deadline: Instant
        ) -> Box<dyn OpenSnapshot> = snapshots.open(fsm, index, deadline);
        fn verify_snapshot(fsm: String, index: Option<u64>, deadline: Instant) -> Verification
            = verifier.verify_file(&fsm, index, deadline);
        fn entries(fsm: String, from: u64, deadline: Instant) -> Bytes
            = snapshots.recorded(&fsm, from, deadline);
    }

    /// Fails, because an upload belongs to its caller's tenant. The routes use `finish_image_by`.
    fn finish_image(self: Arc<Self>, _: DigestHex) -> Future<UploadReceived> {
        not_served()
    }

    /// Fails, because the fsm's history must record a caller. The routes use `restore_by`.
    fn restore(self: Arc<Self>, _: String, _: Restore, _: Instant) -> Future<Restored> {
        not_served()
    }
}

impl OperationService for Services {
    serve! {
        fn begin_restore(caller: Caller, restore: RestoreFsms, key: Option<String>, deadline: Instant) -> OperationInfo
            = restore_requests.begin(&caller, restore, key, deadline);
        fn list_operations(caller: Caller, deadline: Instant) -> OperationList = operations.list(&caller, deadline);
        fn get_operation(caller: Caller, id: u64, deadline: Instant) -> OperationInfo
            = operations.get(&caller, id, deadline);
        fn cancel_operation(caller: Caller, id: u64, deadline: Instant) -> OperationInfo
            = operations.cancel(&caller, id, deadline);
    }
}

impl BackupService for Services {
    serve! {
        fn inventory(caller: Caller, of: BackupOf, deadline: Instant) -> Inventory
            = inventories.of(&caller.access, of, deadline);
        fn pieces(fsm: String, deadline: Instant) -> BoxStream<'static, Bytes>
            = states.pieces(&fsm, deadline);
        fn cut(fsms: Vec<String>, deadline: Instant) -> BoxStream<'static, Bytes>
            = states.cut(fsms, deadline);
        fn restore_signer(
            caller: Caller, plugin: DigestHex, signer: [u8; 32], deadline: Instant
        ) -> PluginInfo = catalog.record_signer(caller, plugin, signer, deadline);
        fn set_schedule(schedule: BackupSchedule, deadline: Instant) -> BackupStatus
            = schedules.set(schedule, deadline);
        fn end_schedule(deadline: Instant) -> BackupStatus = schedules.end(deadline);
        fn replace_schedule_if(schedule: Option<BackupSchedule>, expected: Expected, deadline: Instant) -> BackupStatus
            = schedules.replace_if(schedule, expected, deadline);
        fn run_schedule(deadline: Instant) -> BackupStatus = schedules.request_run(deadline);
    }

    fn backup_status(self: Arc<Self>) -> Future<BackupStatus> {
        Box::pin(async move { Ok(self.schedules.status()) })
    }
}

impl MemberService for Services {
    serve! {
        fn members() -> MemberList = roster.members();
        fn create_token(token: CreateTicket, deadline: Instant) -> TicketCreated
            = tickets.create(&token, deadline);
        fn change_member(node: u64, change: ChangeMember, deadline: Instant) -> MemberChanged
            = members.change(node, change, deadline);
        fn place_fsm(name: String, place: PlaceFsm, deadline: Instant) -> Placed
            = members.place_fsm(name, place, deadline);
        fn tokens(deadline: Instant) -> TokenList = tickets.list(deadline);
        fn revoke_token(id: u64, deadline: Instant) -> TicketRevoked = tickets.revoke(id, deadline);
    }
}

impl AccessService for Services {
    serve! {
        fn enable_tokens(wanted: EnableTokens, deadline: Instant) -> TokensEnabled
            = tokenless.enable_access_tokens(&wanted.token, deadline);
        fn begin_deed(deed: AuditedOperation, deadline: Instant) -> Option<u64> = audit.begin(deed, deadline);
        fn end_deed(id: u64, outcome: String, deadline: Instant) -> ()
            = audit.end(id, outcome, deadline);
        fn audit_trail(caller: Caller, deadline: Instant) -> AuditTrail
            = audit.trail(caller, deadline);
        fn caller(token: Digest, alone: bool, deadline: Instant) -> Caller
            = tokens.caller(token, alone, deadline);
        fn create_access(caller: Caller, wanted: Grant, deadline: Instant) -> AccessCreated
            = tokens.create(caller, wanted, deadline);
        fn list_access(caller: Caller, deadline: Instant) -> AccessList
            = tokens.list(caller, deadline);
        fn revoke_access(caller: Caller, id: String, deadline: Instant) -> AccessRevoked
            = tokens.revoke(caller, id, deadline);
    }
}

impl TenantService for Services {
    serve! {
        fn set_tenant(name: String, tenant: SetTenant, deadline: Instant) -> TenantInfo
            = tenants.set(name, tenant, None, deadline);
        fn set_tenant_if(name: String, tenant: SetTenant, expected: Expected, deadline: Instant) -> TenantInfo
            = tenants.set(name, tenant, Some(expected), deadline);
        fn restore_tenant(name: String, saved: RestoreTenant, deadline: Instant) -> TenantInfo
            = tenants.restore(name, saved, deadline);
        fn set_signers(name: String, signers: SetSigners, deadline: Instant) -> TenantInfo
            = tenants.set_signers(name, signers, deadline);
        fn list_tenants(caller: Caller, deadline: Instant) -> TenantList
            = tenants.list(caller, deadline);
        fn get_tenant(name: String, deadline: Instant) -> TenantInfo = tenants.get(name, deadline);
        fn remove_tenant(name: String, deadline: Instant) -> TenantRemoved
            = tenants.remove(name, deadline);
    }

    fn weight(&self, tenant: &str) -> u64 {
        weight(&self.parts.cluster.directory(), tenant)
    }

    fn connect(&self, tenant: &str) -> Result<Connected, ApiError> {
        let connection = self.parts.cluster.usage.connect(tenant);
        Ok(Box::new(connection.map_err(|refusal| {
            Failure::from(FailureKind::Directory(refusal))
        })?))
    }
}

impl AuthorityService for Services {
    serve! {
        fn replace_authority(deadline: Instant) -> AuthorityInfo
            = rotation.replace_authority(deadline);
        fn finish_authority(finish: FinishAuthority, deadline: Instant) -> AuthorityInfo
            = rotation.finish_authority(finish, deadline);
    }

    fn authority(self: Arc<Self>) -> Future<AuthorityInfo> {
        Box::pin(async move { Ok(self.rotation.authority_info()?) })
    }
}

impl TimeService for Services {
    serve! {
        fn rewind(deadline: Instant) -> Rewound = rewinds.rewind_all(deadline);
    }

    fn accept_clocks(self: Arc<Self>, deadline: Instant) -> Future<ClocksAccepted> {
        Box::pin(async move { Ok(self.rewinds.accept_everywhere(false, deadline).await) })
    }
}
