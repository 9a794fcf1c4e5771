//! What the HTTP layer asks of a node.

use std::collections::BTreeMap;
use std::fmt;
use std::pin::Pin;
use std::sync::Arc;

use bytes::Bytes;
use coracle_client::wire::{Answers, Run};
use coracle_client::{
    Barrier, Check, Checked, Code, ConfigChange, ConfigChanged, ConfigView, Consistency, CreateFsm,
    DigestHex, Drained, EventFilter, FsmHistory, FsmInfo, FsmRecovery, Health, Leaders, Leadership,
    LimitsSet, PluginInfo, Probation, QueryOptions, Releases, Removed, Rollback, RollbackPlan,
    RolledBack, SessionId, SignPlugin, Skip, Skipped, Snapshotted, Spread, Staging, StatusReport,
    TakeSnapshot, Trust, Trusted, UpgradePlan, UpgradeStatus, Upgraded, Version, Way,
};
use tokio::time::Instant;

use super::inspection::Inspection;
use super::methods::NoMethods;
use super::observe::{ObserveService, Unobserved};
use super::placement::{NoPlacement, PlacementService};
use super::{
    AccessService, ApiError, AuthorityService, Caller, MemberService, MethodService,
    SnapshotService, TenantService, TimeService,
};
use crate::events::Subscriber;

/// An answer on its way. Dropping it abandons the wait, not the deed.
pub type Future<T> = Pin<Box<dyn std::future::Future<Output = Result<T, ApiError>> + Send>>;

/// The answer of a service that does not do what it is asked for.
pub(super) fn not_served<T: Send + 'static>() -> Future<T> {
    Box::pin(std::future::ready(Err(ApiError::new(
        Code::Unavailable,
        "this is not served here",
    ))))
}

/// What may be done with a group's leadership.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LeaderAction {
    /// Hand it over.
    Transfer {
        /// To this node; none: to the one that is best placed.
        to: Option<u64>,
    },
    /// Give it up, to whoever is best placed.
    StepDown,
    /// Have this node stand for election.
    Campaign,
    /// Have this node follow nobody until a leader speaks again.
    Forget,
    /// Have a majority confirm the leader.
    Verify,
}

/// The care that is taken of an upgrade.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Care {
    /// None.
    Forced,
    /// It is rehearsed.
    Rehearsed,
    /// So is the way back, which is taken if too many calls fail.
    Probation(Probation),
}

/// A command or a query for an fsm.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Message {
    /// What the guest gets.
    pub body: Bytes,
    /// Who sends it: the name of the access token. Only some guests want to know that.
    pub caller: Option<String>,
}

/// A command was applied, and the guest said ok.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Applied {
    /// Where in the log.
    pub index: u64,
    /// The term of that entry.
    pub term: u64,
    /// The guest's answer.
    pub reply: Vec<u8>,
    /// True if it was applied before under the same key, and this is that answer.
    pub replayed: bool,
    /// The node that was asked.
    pub node: u64,
}

/// A query was answered.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Queried {
    /// The applied index it saw.
    pub index: u64,
    /// The guest's answer.
    pub reply: Vec<u8>,
    /// What was given.
    pub consistency: Consistency,
    /// The term of the group, as far as the node knows.
    pub term: Option<u64>,
    /// The node whose state has answered.
    pub node: u64,
    /// How old the state may be, where that is known.
    pub staleness: Option<std::time::Duration>,
}

/// A node as the outside sees it. Requests to a follower are forwarded below this trait.
///
/// The caller has checked the names of fsms. Every future ends soon after its deadline. What a
/// service does not define, it does not serve: a test writes only what it is about.
#[expect(unused_variables, reason = "what is not served needs no arguments")]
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

    /// Names a new session with an fsm; none if that cannot have sessions now.
    fn open_session(
        self: Arc<Self>,
        caller: Caller,
        fsm: String,
        deadline: Instant,
    ) -> Future<Option<SessionId>> {
        Box::pin(std::future::ready(Ok(None)))
    }

    /// Applies the first commands of a run, as a rule all. At the leader, runs that are first polled in their order enter
    /// the log in that order, unless one has to wait for its tenant's share.
    fn apply_run(
        self: Arc<Self>,
        caller: Caller,
        fsm: String,
        run: Run,
        deadline: Instant,
    ) -> Future<Answers> {
        not_served()
    }

    /// Answers the first of these queries, as a rule all, from one read point.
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

    /// What serves fsms with methods.
    fn methods(self: Arc<Self>) -> Arc<dyn MethodService> {
        Arc::new(NoMethods)
    }

    /// What says what goes on in fsms.
    fn observer(self: Arc<Self>) -> Arc<dyn ObserveService> {
        Arc::new(Unobserved)
    }

    /// Answers once everything that was acknowledged before is applied here.
    fn barrier(self: Arc<Self>, fsm: String, deadline: Instant) -> Future<Barrier> {
        not_served()
    }

    /// What serves numbers of replicas, and fsms in batches.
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

    /// What serves links and hooks.
    fn links(self: Arc<Self>) -> Arc<dyn super::LinkService> {
        Arc::new(super::links::NoLinks)
    }

    /// What serves replicated operations.
    fn operations(self: Arc<Self>) -> Arc<dyn super::operations::OperationService> {
        Arc::new(super::operations::NoOperations)
    }

    /// What serves backups.
    fn backups(self: Arc<Self>) -> Arc<dyn super::BackupService> {
        Arc::new(super::backups::NoBackups)
    }

    /// Who leads, as this node knows: one fsm's group, or all.
    fn leaders(self: Arc<Self>, fsm: Option<String>, deadline: Instant) -> Future<Leaders> {
        not_served()
    }

    /// Does something with the leadership of an fsm's group, or of group 0.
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

    /// Hands all leaderships over and takes no new ones, or does so no more.
    fn drain(self: Arc<Self>, on: bool, deadline: Instant) -> Future<Drained> {
        not_served()
    }

    /// The settings in force.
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

    /// Follows this node's events, from now on or after `from`.
    ///
    /// # Errors
    /// If too many do already.
    fn follow(&self, filter: EventFilter, from: Option<u64>) -> Result<Subscriber, ApiError> {
        Err(ApiError::new(Code::Unavailable, "there are no events here"))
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

    /// Notes who vouches for a plugin that the caller may use.
    fn sign_plugin(
        self: Arc<Self>,
        caller: Caller,
        digest: DigestHex,
        signature: SignPlugin,
        deadline: Instant,
    ) -> Future<PluginInfo> {
        not_served()
    }

    /// How far the nodes are with a plugin, which may not be uploaded yet.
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

    /// Creates an fsm; answers when it serves. Asking again for the same is a success.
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

    /// Whether such an fsm certainly has no state yet.
    fn awaits_restore(self: Arc<Self>, name: String, deadline: Instant) -> Future<bool> {
        not_served()
    }

    /// The fsms that the caller may read, sorted by name.
    fn list_fsms(self: Arc<Self>, caller: Caller, deadline: Instant) -> Future<Vec<FsmInfo>> {
        not_served()
    }

    /// One fsm.
    fn get_fsm(self: Arc<Self>, name: String, deadline: Instant) -> Future<FsmInfo> {
        not_served()
    }

    /// Retires an fsm and removes its group.
    fn remove_fsm(self: Arc<Self>, name: String, deadline: Instant) -> Future<Removed> {
        not_served()
    }

    /// Replaces the plugin of an fsm at a log index; answers when the new one serves. `force`: without a rehearsal.
    fn upgrade(
        self: Arc<Self>,
        name: String,
        plugin: DigestHex,
        force: bool,
        deadline: Instant,
    ) -> Future<Checked<Upgraded>> {
        not_served()
    }

    /// Upgrades an fsm for a caller whom the history names.
    fn upgrade_by(
        self: Arc<Self>,
        caller: Caller,
        name: String,
        plugin: DigestHex,
        care: Care,
        deadline: Instant,
    ) -> Future<Checked<Upgraded>> {
        match care {
            Care::Probation(_) => not_served(),
            care => self.upgrade(name, plugin, care == Care::Forced, deadline),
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

    /// The parts of an upgrade's plan that need no rehearsal.
    fn outline_upgrade(
        self: Arc<Self>,
        name: String,
        plugin: DigestHex,
        deadline: Instant,
    ) -> Future<UpgradePlan> {
        not_served()
    }

    /// What an upgrade would change.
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

    /// The history of an fsm as far as this node has heard of it, which needs no leader.
    fn stale_history(
        self: Arc<Self>,
        caller: Caller,
        name: String,
        deadline: Instant,
    ) -> Future<FsmHistory> {
        not_served()
    }

    /// What a way back from the last upgrade would lose.
    fn plan_rollback(
        self: Arc<Self>,
        name: String,
        way: Way,
        deadline: Instant,
    ) -> Future<RollbackPlan> {
        not_served()
    }

    /// Undoes the last upgrade; answers when the old plugin serves.
    fn roll_back(
        self: Arc<Self>,
        caller: Caller,
        name: String,
        rollback: Rollback,
        deadline: Instant,
    ) -> Future<RolledBack> {
        not_served()
    }

    /// Changes limits of an fsm, by name; answers when they are in force.
    fn set_limits(
        self: Arc<Self>,
        name: String,
        limits: BTreeMap<String, u64>,
        deadline: Instant,
    ) -> Future<LimitsSet> {
        not_served()
    }

    /// Skips an entry at which an fsm stands still; answers when it goes on.
    fn skip(self: Arc<Self>, name: String, skip: Skip, deadline: Instant) -> Future<Skipped> {
        not_served()
    }

    /// Has the state of one node count, where the replicas of an fsm have diverged.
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

    /// Takes a snapshot now. `force`: an export is not verified.
    fn snapshot(
        self: Arc<Self>,
        name: String,
        wanted: TakeSnapshot,
        force: bool,
        deadline: Instant,
    ) -> Future<Checked<Snapshotted>> {
        not_served()
    }

    /// What this node runs.
    fn version(self: Arc<Self>) -> Future<Version> {
        not_served()
    }

    /// What all nodes run; must not need a leader.
    fn releases(self: Arc<Self>) -> Future<Releases> {
        not_served()
    }

    /// Brings a feature into use that no request needs.
    fn use_feature(self: Arc<Self>, name: String, deadline: Instant) -> Future<Releases> {
        not_served()
    }

    /// How this node sees the cluster; must not need a leader.
    fn status(self: Arc<Self>) -> Future<StatusReport> {
        not_served()
    }

    /// How the whole cluster is; must not need a leader.
    fn health(self: Arc<Self>, deadline: Instant) -> Future<Health> {
        not_served()
    }

    /// Whether the process works at all. Looks at this node only: an outage of the cluster must
    /// not get every node restarted.
    fn live(&self) -> Vec<Check> {
        Vec::new()
    }

    /// Whether this node should get requests.
    fn ready(&self) -> Vec<Check> {
        Vec::new()
    }
}
