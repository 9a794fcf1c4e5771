//! The main service interface between the HTTP layer and a node.

use std::collections::BTreeMap;
use std::fmt;
use std::pin::Pin;
use std::sync::Arc;

use bytes::Bytes;
use coracle_client::wire::{Answers, Run};
use coracle_client::{
    Barrier, Check, Checked, ClusterVersionInfo, Code, ConfigChange, ConfigChanged, ConfigView,
    Consistency, CreateFsm, DigestHex, Drained, EventFilter, FsmHistory, FsmInfo, FsmRecovery,
    Health, Leaders, Leadership, LimitsSet, PauseSet, PluginInfo, Probation, QueryOptions,
    Releases, Removed, Rollback, RollbackPlan, RolledBack, SessionId, SignPlugin, Skip, Skipped,
    Snapshotted, Spread, Staging, StatusReport, TakeSnapshot, Trust, Trusted, UpgradePlan,
    UpgradeStatus, Upgraded, Version, Way,
};
use tokio::time::Instant;

use super::inspection::Inspection;
use super::methods::NoMethods;
use super::observe::{NoDiagnostics, ObserveService};
use super::placement::{NoPlacement, PlacementService};
use super::{
    AccessService, ApiError, AuthorityService, Caller, MemberService, MethodService,
    SnapshotService, TenantService, TimeService,
};
use crate::events::Subscriber;

/// A pending response. Dropping it stops the wait, but does not cancel the operation.
pub type Future<T> = Pin<Box<dyn std::future::Future<Output = Result<T, ApiError>> + Send>>;

/// Returns the error for a method that a service does not implement.
pub(crate) fn not_served<T: Send + 'static>() -> Future<T> {
    Box::pin(std::future::ready(Err(ApiError::new(
        Code::Unavailable,
        "this service does not implement the operation",
    ))))
}

/// An action on a group's leadership.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LeaderAction {
    /// Transfer leadership.
    Transfer {
        /// The target node, or `None` for the best candidate.
        to: Option<u64>,
    },
    /// Step down in favour of the best candidate.
    StepDown,
    /// Have this node stand for election.
    Campaign,
    /// Forget the current leader until a leader makes contact again.
    Forget,
    /// Have a majority confirm the leader.
    Verify,
}

/// The safety checks for an upgrade.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum UpgradeMode {
    /// No checks.
    Forced,
    /// The upgrade is tested in a dry run.
    Rehearsed,
    /// The upgrade and its rollback are both tested, and the upgrade is rolled back if too many calls fail.
    Probation(Probation),
    /// Like `Rehearsed` or `Forced`, and the timers whose method the new plugin lacks are dropped.
    DroppingTimers { is_forced: bool },
}

/// The former name of `UpgradeMode`.
#[deprecated(note = "renamed to `UpgradeMode`")]
pub use UpgradeMode as Care;

/// A command or a query for an fsm.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Message {
    /// The payload for the guest.
    pub body: Bytes,
    /// The principal of the sender's access token. Only some guests use it.
    pub caller: Option<String>,
}

/// The result of a successful command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Applied {
    /// The index of the command's log entry.
    pub index: u64,
    /// The term of the command's log entry.
    pub term: u64,
    /// The guest's answer.
    pub reply: Vec<u8>,
    /// Whether this is the recorded result of an earlier command with the same key.
    pub replayed: bool,
    /// The node that received the request.
    pub node: u64,
}

/// The result of a successful query.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Queried {
    /// The applied index of the state that was read.
    pub index: u64,
    /// The guest's answer.
    pub reply: Vec<u8>,
    /// The consistency level that was provided.
    pub consistency: Consistency,
    /// The term of the group, as far as the node knows.
    pub term: Option<u64>,
    /// The node whose state has answered.
    pub node: u64,
    /// An upper bound on the state's age, if known.
    pub staleness: Option<std::time::Duration>,
}

/// A node's client API. The implementation forwards requests from followers to the leader.
///
/// Callers must validate fsm names. Every future completes soon after its deadline.
///
/// Most methods of the service traits fail by default, because released implementations may omit them. The node's own
/// implementations deny `clippy::missing_trait_methods`, so they cannot fall back to a default by accident.
#[expect(unused_variables, reason = "default methods ignore arguments")]
pub trait Service:
    AccessService
    + AuthorityService
    + MemberService
    + SnapshotService
    + TenantService
    + TimeService
    + fmt::Debug
    + Send
    + Sync
    + 'static
{
    /// Applies a command; `key` makes it exactly-once.
    fn apply(
        self: Arc<Self>,
        fsm: String,
        command: Message,
        key: Option<String>,
        deadline: Instant,
    ) -> Future<Applied> {
        not_served()
    }

    /// Opens a session with an fsm. Returns `None` if sessions are currently unavailable.
    fn open_session(
        self: Arc<Self>,
        caller: Caller,
        fsm: String,
        deadline: Instant,
    ) -> Future<Option<SessionId>> {
        Box::pin(std::future::ready(Ok(None)))
    }

    /// Applies a prefix of a run, usually all of it. On the leader, runs enter the log in the order of their first
    /// poll, unless one has to wait for its tenant's share.
    fn apply_run(
        self: Arc<Self>,
        caller: Caller,
        fsm: String,
        run: Run,
        deadline: Instant,
    ) -> Future<Answers> {
        not_served()
    }

    /// Answers a prefix of `queries`, usually all of them, from one read point.
    fn query_all(
        self: Arc<Self>,
        caller: Caller,
        fsm: String,
        queries: Arc<[Bytes]>,
        options: QueryOptions,
        deadline: Instant,
    ) -> Future<Answers> {
        not_served()
    }

    /// Answers a query.
    fn query(
        self: Arc<Self>,
        fsm: String,
        query: Message,
        options: QueryOptions,
        deadline: Instant,
    ) -> Future<Queried> {
        not_served()
    }

    /// Returns the service for fsms with methods.
    fn methods(self: Arc<Self>) -> Arc<dyn MethodService> {
        Arc::new(NoMethods)
    }

    /// Returns the diagnostics service.
    fn observer(self: Arc<Self>) -> Arc<dyn ObserveService> {
        Arc::new(NoDiagnostics)
    }

    /// Waits until this node has applied all previously acknowledged commands.
    fn barrier(self: Arc<Self>, fsm: String, deadline: Instant) -> Future<Barrier> {
        not_served()
    }

    /// Returns the service for replica placement and bulk creation.
    fn placement(self: Arc<Self>) -> Arc<dyn PlacementService> {
        Arc::new(NoPlacement)
    }

    /// Reads rows or timers of an fsm, and returns the reply as JSON.
    fn inspect(
        self: Arc<Self>,
        fsm: String,
        inspection: Inspection,
        deadline: Instant,
    ) -> Future<String> {
        not_served()
    }

    /// Reads a page of the timers and messages that have not succeeded, and returns the reply as JSON.
    fn list_failed_work(
        self: Arc<Self>,
        fsm: String,
        page: Inspection,
        deadline: Instant,
    ) -> Future<String> {
        not_served()
    }

    /// Retries or drops timers and messages that have not succeeded.
    fn change_failed_work(
        self: Arc<Self>,
        fsm: String,
        entry: coracle_driver::failed_work::FailedWorkEntry,
        deadline: Instant,
    ) -> Future<coracle_client::FailedWorkChanged> {
        not_served()
    }

    /// Returns the service for links and hooks.
    fn links(self: Arc<Self>) -> Arc<dyn super::LinkService> {
        Arc::new(super::links::NoLinks)
    }

    /// Returns the service for replicated operations.
    fn operations(self: Arc<Self>) -> Arc<dyn super::operations::OperationService> {
        Arc::new(super::operations::NoOperations)
    }

    /// Returns the backup service.
    fn backups(self: Arc<Self>) -> Arc<dyn super::BackupService> {
        Arc::new(super::backups::NoBackups)
    }

    /// Returns this node's view of the leader of one fsm, or of all groups.
    fn leaders(self: Arc<Self>, fsm: Option<String>, deadline: Instant) -> Future<Leaders> {
        not_served()
    }

    /// Performs a leadership action on an fsm's group, or on group 0.
    fn lead(
        self: Arc<Self>,
        fsm: Option<String>,
        action: LeaderAction,
        deadline: Instant,
    ) -> Future<Leadership> {
        not_served()
    }

    /// Spreads the leaders of all fsms over the nodes.
    fn spread(self: Arc<Self>, deadline: Instant) -> Future<Spread> {
        not_served()
    }

    /// Starts or ends a drain. A drained node transfers all its leaderships and accepts no new ones.
    fn drain(self: Arc<Self>, on: bool, deadline: Instant) -> Future<Drained> {
        not_served()
    }

    /// Returns the effective settings.
    fn config(self: Arc<Self>) -> Future<ConfigView> {
        not_served()
    }

    /// Changes settings, here or on every node.
    fn set_config(
        self: Arc<Self>,
        change: ConfigChange,
        deadline: Instant,
    ) -> Future<ConfigChanged> {
        not_served()
    }

    /// The metrics, as text.
    fn scrape(self: Arc<Self>) -> Future<String> {
        not_served()
    }

    /// Subscribes to this node's events, starting now or after `from`.
    ///
    /// # Errors
    /// Fails if there are too many subscribers.
    fn follow(&self, filter: EventFilter, from: Option<u64>) -> Result<Subscriber, ApiError> {
        Err(ApiError::new(
            Code::Unavailable,
            "this service does not publish events",
        ))
    }

    /// Stores a plugin for the caller's tenant, or for everybody if the caller belongs to none. The digest was
    /// verified. Answers once a majority has it.
    fn put_plugin(
        self: Arc<Self>,
        caller: Caller,
        digest: DigestHex,
        bytes: Bytes,
        deadline: Instant,
    ) -> Future<PluginInfo> {
        not_served()
    }

    /// Records a signature for a plugin that the caller may use.
    fn sign_plugin(
        self: Arc<Self>,
        caller: Caller,
        digest: DigestHex,
        signature: SignPlugin,
        deadline: Instant,
    ) -> Future<PluginInfo> {
        not_served()
    }

    /// Returns each node's staging progress for a plugin, whose upload may still be running.
    fn staging(self: Arc<Self>, caller: Caller, digest: DigestHex) -> Future<Staging> {
        not_served()
    }

    /// The plugins that the caller may use, sorted by digest.
    fn list_plugins(self: Arc<Self>, caller: Caller, deadline: Instant) -> Future<Vec<PluginInfo>> {
        not_served()
    }

    /// The bytes of a plugin. A tenant gets only those that it has uploaded itself.
    fn plugin_file(
        self: Arc<Self>,
        caller: Caller,
        digest: DigestHex,
        deadline: Instant,
    ) -> Future<Bytes> {
        not_served()
    }

    /// Creates an fsm and waits until it serves requests. An identical request succeeds again.
    fn create_fsm(
        self: Arc<Self>,
        name: String,
        spec: CreateFsm,
        index_above: u64,
        deadline: Instant,
    ) -> Future<FsmInfo> {
        not_served()
    }

    /// Creates an fsm that serves nothing until a restore has given it its state.
    fn create_fsm_for_restore(
        self: Arc<Self>,
        name: String,
        spec: CreateFsm,
        index_above: u64,
        deadline: Instant,
    ) -> Future<FsmInfo> {
        not_served()
    }

    /// Whether an fsm created for a restore is known to have no state yet.
    fn awaits_restore(self: Arc<Self>, name: String, deadline: Instant) -> Future<bool> {
        not_served()
    }

    /// The fsms that the caller may read, sorted by name.
    fn list_fsms(self: Arc<Self>, caller: Caller, deadline: Instant) -> Future<Vec<FsmInfo>> {
        not_served()
    }

    /// Returns an fsm by name.
    fn get_fsm(self: Arc<Self>, name: String, deadline: Instant) -> Future<FsmInfo> {
        not_served()
    }

    /// Retires an fsm and removes its group.
    fn remove_fsm(self: Arc<Self>, name: String, deadline: Instant) -> Future<Removed> {
        not_served()
    }

    /// Replaces an fsm's plugin at a log index, and waits until the new one serves. `force` skips the dry run.
    fn upgrade(
        self: Arc<Self>,
        name: String,
        plugin: DigestHex,
        force: bool,
        deadline: Instant,
    ) -> Future<Checked<Upgraded>> {
        not_served()
    }

    /// Upgrades an fsm, recording `caller` in its history.
    fn upgrade_by(
        self: Arc<Self>,
        caller: Caller,
        name: String,
        plugin: DigestHex,
        mode: UpgradeMode,
        deadline: Instant,
    ) -> Future<Checked<Upgraded>> {
        match mode {
            UpgradeMode::Probation(_) | UpgradeMode::DroppingTimers { .. } => not_served(),
            mode => self.upgrade(name, plugin, mode == UpgradeMode::Forced, deadline),
        }
    }

    /// The progress of an upgrade or code rollback that converts tables.
    fn upgrade_status(
        self: Arc<Self>,
        caller: Caller,
        name: String,
        deadline: Instant,
    ) -> Future<UpgradeStatus> {
        not_served()
    }

    /// Cancels the pending upgrade or code rollback.
    fn cancel_upgrade(self: Arc<Self>, name: String, deadline: Instant) -> Future<UpgradeStatus> {
        not_served()
    }

    /// The parts of an upgrade's plan that need no dry run.
    fn outline_upgrade(
        self: Arc<Self>,
        name: String,
        plugin: DigestHex,
        deadline: Instant,
    ) -> Future<UpgradePlan> {
        not_served()
    }

    /// Returns the changes that an upgrade would make.
    fn plan_upgrade(
        self: Arc<Self>,
        name: String,
        plugin: DigestHex,
        deadline: Instant,
    ) -> Future<UpgradePlan> {
        not_served()
    }

    /// The upgrades, restores and rollbacks of an fsm.
    fn history(
        self: Arc<Self>,
        caller: Caller,
        name: String,
        deadline: Instant,
    ) -> Future<FsmHistory> {
        not_served()
    }

    /// Returns this node's possibly stale copy of an fsm's history. Works without a leader.
    fn stale_history(
        self: Arc<Self>,
        caller: Caller,
        name: String,
        deadline: Instant,
    ) -> Future<FsmHistory> {
        not_served()
    }

    /// Returns what a rollback of the last upgrade would lose.
    fn plan_rollback(
        self: Arc<Self>,
        name: String,
        way: Way,
        deadline: Instant,
    ) -> Future<RollbackPlan> {
        not_served()
    }

    /// Rolls back the last upgrade, and waits until the old plugin serves.
    fn roll_back(
        self: Arc<Self>,
        caller: Caller,
        name: String,
        rollback: Rollback,
        deadline: Instant,
    ) -> Future<RolledBack> {
        not_served()
    }

    /// Changes the named limits of an fsm, and waits until they take effect.
    fn set_limits(
        self: Arc<Self>,
        name: String,
        limits: BTreeMap<String, u64>,
        deadline: Instant,
    ) -> Future<LimitsSet> {
        not_served()
    }

    /// Pauses or resumes an fsm, and waits until that has taken effect.
    fn set_paused(
        self: Arc<Self>,
        name: String,
        is_paused: bool,
        deadline: Instant,
    ) -> Future<PauseSet> {
        not_served()
    }

    /// Skips an entry at which an fsm is stalled, and waits until the fsm resumes.
    fn skip(self: Arc<Self>, name: String, skip: Skip, deadline: Instant) -> Future<Skipped> {
        not_served()
    }

    /// Makes one node's state authoritative after an fsm's replicas have diverged.
    fn trust(self: Arc<Self>, name: String, trust: Trust, deadline: Instant) -> Future<Trusted> {
        not_served()
    }

    /// Shows what [`recover_fsm`](Self::recover_fsm) would do.
    fn plan_fsm_recovery(self: Arc<Self>, name: String, deadline: Instant) -> Future<FsmRecovery> {
        not_served()
    }

    /// Continues an fsm that has lost its majority from a surviving replica.
    fn recover_fsm(self: Arc<Self>, name: String, deadline: Instant) -> Future<FsmRecovery> {
        not_served()
    }

    /// Takes a snapshot now. `force` skips the verification of an export.
    fn snapshot(
        self: Arc<Self>,
        name: String,
        wanted: TakeSnapshot,
        force: bool,
        deadline: Instant,
    ) -> Future<Checked<Snapshotted>> {
        not_served()
    }

    /// Returns this node's version.
    fn version(self: Arc<Self>) -> Future<Version> {
        not_served()
    }

    /// Returns the releases of all nodes. Must work without a leader.
    fn releases(self: Arc<Self>) -> Future<Releases> {
        not_served()
    }

    /// Enables a feature explicitly, without a request that needs it.
    fn use_feature(self: Arc<Self>, name: String, deadline: Instant) -> Future<Releases> {
        not_served()
    }

    /// Returns the cluster version, and what its adoption waits for. Must work without a leader.
    fn cluster_version(self: Arc<Self>, deadline: Instant) -> Future<ClusterVersionInfo> {
        not_served()
    }

    /// Adopts the newest cluster version now.
    fn adopt_version(self: Arc<Self>, deadline: Instant) -> Future<ClusterVersionInfo> {
        not_served()
    }

    /// Keeps the cluster from adopting the newest version by itself.
    fn delay_version(self: Arc<Self>, deadline: Instant) -> Future<ClusterVersionInfo> {
        not_served()
    }

    /// Returns this node's view of the cluster. Must work without a leader.
    fn status(self: Arc<Self>) -> Future<StatusReport> {
        not_served()
    }

    /// Returns the cluster's health. Must work without a leader.
    fn health(self: Arc<Self>, deadline: Instant) -> Future<Health> {
        not_served()
    }

    /// Runs the liveness checks. They are local, so that a cluster outage does not get every node restarted.
    fn live(&self) -> Vec<Check> {
        Vec::new()
    }

    /// Runs the readiness checks, which decide whether this node should receive requests.
    fn ready(&self) -> Vec<Check> {
        Vec::new()
    }
}
