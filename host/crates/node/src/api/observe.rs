//! The service interface for fsm diagnostics.

use std::collections::BTreeMap;
use std::sync::Arc;

use coracle_client::{
    Availability, AvailabilityList, FsmAvailability, FsmCounts, FsmState, FsmTable, SlowCommands,
    UnfitReason,
};
use coracle_driver::directory::Scope;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::Future;
use super::service::not_served;
use crate::metrics::{ByMethod, Calls};

/// The maximum number of fsms or log entries in one response.
pub(crate) const MAX_ROWS: usize = 200;

/// Counters, slow commands, output and logs.
#[expect(unused_variables, reason = "what is not served needs no arguments")]
pub trait ObserveService: Send + Sync {
    /// A page of fsms with their counters; must not need a leader.
    fn stats(self: Arc<Self>, wanted: Selection, deadline: Instant) -> Future<Stats> {
        not_served()
    }

    /// The availability of the fsms in a scope; must not need a leader.
    fn availability(self: Arc<Self>, scope: Scope, deadline: Instant) -> Future<AvailabilityList> {
        not_served()
    }

    /// The latest slow commands in a scope; must not need a leader.
    fn slow(
        self: Arc<Self>,
        scope: Scope,
        limit: usize,
        deadline: Instant,
    ) -> Future<SlowCommands> {
        not_served()
    }

    /// Returns the local replica's output after line number `after`.
    fn output(self: Arc<Self>, fsm: String, after: u64, deadline: Instant) -> Future<FsmOutput> {
        not_served()
    }

    /// The last committed entries of an fsm before an index.
    fn log(
        self: Arc<Self>,
        fsm: String,
        before: u64,
        limit: usize,
        deadline: Instant,
    ) -> Future<LogPage> {
        not_served()
    }

    /// Returns each node's resource usage. Must work without a leader.
    fn nodes(self: Arc<Self>, deadline: Instant) -> Future<NodeList> {
        not_served()
    }

    /// Lists the plugins visible in `scope` and their users.
    fn plugin_uses(self: Arc<Self>, scope: Scope, deadline: Instant) -> Future<PluginUses> {
        not_served()
    }
}

/// Stands in for a service without diagnostics.
pub(super) struct Unobserved;

impl ObserveService for Unobserved {}

/// Selects a filtered page of fsms, ordered by name.
#[derive(Debug, Clone)]
pub struct Selection {
    pub(crate) scope: Scope,
    pub(crate) contains: String,
    pub(crate) state: Option<FsmState>,
    pub(crate) availability: Option<Availability>,
    pub(crate) offset: usize,
    pub(crate) limit: usize,
}

/// Reply to `GET /v1/stats`. Counters begin with each node's start.
#[derive(Debug, Serialize, JsonSchema)]
pub struct Stats {
    /// The asked node.
    pub(crate) node: u64,
    pub(crate) time_ms: u64,
    /// The nodes over which calls are summed.
    pub(crate) nodes: Vec<u64>,
    /// How many fsms match, on all pages.
    pub(crate) matching: usize,
    /// How many of those are in each state on the asked node.
    pub(crate) states: BTreeMap<String, u64>,
    /// The same fsms, counted by their availability in the cluster.
    pub(crate) availability: FsmCounts,
    pub(crate) bounds_ms: Vec<f64>,
    /// Of all that match. One replica of each fsm counts, preferably that of the asked node.
    pub(crate) total: Counters,
    pub(crate) fsms: Vec<FsmStats>,
}

#[derive(Debug, Default, Serialize, JsonSchema)]
pub(crate) struct Counters {
    #[serde(flatten)]
    pub(crate) work: Work,
    #[serde(flatten)]
    pub(crate) traffic: Traffic,
}

/// What replicas count.
#[derive(Debug, Clone, Default, Serialize, Deserialize, JsonSchema)]
pub(crate) struct Work {
    /// Commands, and timers that have fired.
    pub(crate) applied: u64,
    /// Those that trapped or exceeded a limit.
    pub(crate) failed: u64,
    pub(crate) fuel: u64,
    pub(crate) memory_bytes: u64,
}

/// What the nodes count that clients ask.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
pub(crate) struct Traffic {
    pub(crate) commands: Calls,
    pub(crate) queries: Calls,
}

/// An fsm on the asked node, or else on one that runs it.
#[derive(Debug, Clone, Default, Serialize, Deserialize, JsonSchema)]
pub(crate) struct Replica {
    pub(crate) state: String,
    pub(crate) leader: Option<u64>,
    pub(crate) plugin: String,
    pub(crate) plugin_name: String,
    pub(crate) plugin_version: String,
    pub(crate) applied_index: u64,
    /// How many are pending, if it has methods.
    pub(crate) timers: Option<u64>,
    #[serde(flatten)]
    pub(crate) work: Work,
}

#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct FsmStats {
    pub(crate) name: String,
    /// None while the fsm is being removed.
    pub(crate) availability: Option<FsmAvailability>,
    #[serde(flatten)]
    pub(crate) replica: Replica,
    #[serde(flatten)]
    pub(crate) traffic: Traffic,
    /// Empty unless only this fsm was asked for.
    pub(crate) methods: ByMethod,
    /// By node. Empty unless only this fsm was asked for.
    pub(crate) replicas: Vec<ReplicaRow>,
    /// Those with rows, on the replica that has applied most. Empty unless only this fsm was asked for.
    pub(crate) tables: Vec<FsmTable>,
}

/// A node that has a replica of an fsm, or is to have one.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct ReplicaRow {
    pub(crate) node: u64,
    /// What it is to be: `voter`, `learner`, `witness`, or `leaving`.
    pub(crate) role: &'static str,
    /// Whether the node has answered.
    pub(crate) answers: bool,
    /// None if it does not run the fsm, or has not answered.
    pub(crate) replica: Option<Replica>,
    /// The head of its outcome chain at `applied_index`. A release before 0.3.0 does not tell.
    pub(crate) chain: Option<String>,
}

/// Reply to `GET /v1/fsms/{fsm}/output`.
#[derive(Debug, Serialize, JsonSchema)]
pub struct FsmOutput {
    pub(crate) node: u64,
    /// The oldest first.
    pub(crate) lines: Vec<OutputLine>,
}

#[derive(Debug, Clone, Serialize, JsonSchema)]
pub(crate) struct OutputLine {
    /// Each node counts for itself.
    pub(crate) number: u64,
    pub(crate) time_ms: u64,
    pub(crate) level: &'static str,
    pub(crate) text: String,
}

/// Reply to `GET /v1/fsms/{fsm}/log`.
#[derive(Debug, Serialize, JsonSchema)]
pub struct LogPage {
    /// The first index that the node still has.
    pub(crate) first: u64,
    /// The last that it knows to be committed.
    pub(crate) last: u64,
    /// The oldest first.
    pub(crate) entries: Vec<LoggedEntry>,
}

#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct LoggedEntry {
    pub(crate) index: u64,
    pub(crate) term: u64,
    pub(crate) time_ms: Option<u64>,
    /// What it is, if it has no commands.
    pub(crate) text: Option<String>,
    /// How many commands it has.
    pub(crate) count: usize,
    /// The first of them.
    pub(crate) commands: Vec<LoggedCommand>,
}

#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct LoggedCommand {
    /// Its beginning, as text.
    pub(crate) command: String,
    /// Its whole length.
    pub(crate) bytes: usize,
    /// Who gave it, if the plugin wants to know that.
    pub(crate) caller: Option<String>,
}

/// Reply to `GET /v1/nodes`.
#[derive(Debug, Serialize, JsonSchema)]
pub struct NodeList {
    /// By id.
    pub(crate) nodes: Vec<NodeRow>,
}

#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct NodeRow {
    pub(crate) node: u64,
    pub(crate) zone: Option<String>,
    /// None if it has not answered, or runs a release before 0.3.0.
    pub(crate) resources: Option<Resources>,
}

/// What a node has and uses.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub(crate) struct Resources {
    /// Up to ten seconds old. None if the disk has not answered in time.
    pub(crate) disk: Option<DiskUse>,
    /// Of the process, with the images of fsms.
    pub(crate) memory_bytes: u64,
    /// That of the machine, or of the process's cgroup if that is less.
    pub(crate) memory_limit_bytes: Option<u64>,
    /// Of the fsms that are loaded, as their limits count it.
    pub(crate) fsm_memory_bytes: u64,
    pub(crate) processors: usize,
    /// Processor time since the start.
    pub(crate) cpu_seconds: f64,
    pub(crate) uptime_seconds: f64,
    /// How many fsms it leads.
    pub(crate) leads: usize,
    /// The last entry of the directory that it has applied.
    pub(crate) directory_index: u64,
    pub(crate) draining: bool,
    /// Why it must not lead.
    pub(crate) unfit: Vec<UnfitReason>,
}

/// The disk with a node's data folder.
#[derive(Debug, Clone, Copy, Serialize, Deserialize, JsonSchema)]
pub(crate) struct DiskUse {
    pub(crate) total_bytes: u64,
    pub(crate) free_bytes: u64,
    pub(crate) log_bytes: u64,
    pub(crate) snapshot_bytes: u64,
    /// The files that tables use now, also if snapshots share them.
    #[serde(default)]
    pub(crate) row_bytes: u64,
    pub(crate) plugin_bytes: u64,
}

/// Reply to `GET /v1/plugin-uses`.
#[derive(Debug, Serialize, JsonSchema)]
pub struct PluginUses {
    /// By digest.
    pub(crate) plugins: Vec<PluginUse>,
}

#[derive(Debug, Default, Serialize, JsonSchema)]
pub(crate) struct PluginUse {
    pub(crate) digest: String,
    /// The tenants that have uploaded it for themselves; a tenant sees only itself. Empty if it is there for all.
    pub(crate) tenants: Vec<String>,
    /// The caller's fsms that run it.
    pub(crate) run_by: Names,
    /// Those that keep it for a rollback.
    pub(crate) kept_by: Names,
}

/// Some fsms.
#[derive(Debug, Default, Serialize, JsonSchema)]
pub(crate) struct Names {
    pub(crate) count: usize,
    /// The first 200 by name.
    pub(crate) first: Vec<String>,
}
