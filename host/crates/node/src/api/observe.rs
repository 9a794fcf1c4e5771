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
#[expect(unused_variables, reason = "default methods ignore arguments")]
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
pub(super) struct NoDiagnostics;

impl ObserveService for NoDiagnostics {}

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

/// Response to `GET /v1/stats`. A node's counters are reset when it restarts.
#[derive(Debug, Serialize, JsonSchema)]
pub struct Stats {
    /// The responding node.
    pub(crate) node: u64,
    pub(crate) time_ms: u64,
    /// The nodes whose call counts are included.
    pub(crate) nodes: Vec<u64>,
    /// The number of matching fsms across all pages.
    pub(crate) matching: usize,
    /// The matching fsms, counted by their state on the responding node.
    pub(crate) states: BTreeMap<String, u64>,
    /// The matching fsms, counted by their availability in the cluster.
    pub(crate) availability: FsmCounts,
    pub(crate) bounds_ms: Vec<f64>,
    /// The totals of all matching fsms. Counts one replica per fsm, preferably the responding node's.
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

/// The work and resource usage of replicas.
#[derive(Debug, Clone, Default, Serialize, Deserialize, JsonSchema)]
pub(crate) struct Work {
    /// The number of applied commands and fired timers.
    pub(crate) applied: u64,
    /// The number of commands and timers that trapped or exceeded a limit.
    pub(crate) failed: u64,
    pub(crate) fuel: u64,
    pub(crate) memory_bytes: u64,
}

/// Client calls, counted by the nodes that received them.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
pub(crate) struct Traffic {
    pub(crate) commands: Calls,
    pub(crate) queries: Calls,
}

/// The status of an fsm's replica: the responding node's if it has one, otherwise another node's.
#[derive(Debug, Clone, Default, Serialize, Deserialize, JsonSchema)]
pub(crate) struct Replica {
    pub(crate) state: String,
    pub(crate) leader: Option<u64>,
    pub(crate) plugin: String,
    pub(crate) plugin_name: String,
    pub(crate) plugin_version: String,
    pub(crate) applied_index: u64,
    /// The number of pending timers, if the fsm has methods.
    pub(crate) timers: Option<u64>,
    #[serde(flatten)]
    pub(crate) work: Work,
}

#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct FsmStats {
    pub(crate) name: String,
    /// The fsm's availability. Absent while the fsm is being removed.
    pub(crate) availability: Option<FsmAvailability>,
    #[serde(flatten)]
    pub(crate) replica: Replica,
    #[serde(flatten)]
    pub(crate) traffic: Traffic,
    /// The counters per method. Empty unless the request selects a single fsm.
    pub(crate) methods: ByMethod,
    /// The replicas, sorted by node. Empty unless the request selects a single fsm.
    pub(crate) replicas: Vec<ReplicaRow>,
    /// The non-empty tables on the most up-to-date replica. Empty unless the request selects a single fsm.
    pub(crate) tables: Vec<FsmTable>,
}

/// A node with an existing or planned replica of an fsm.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct ReplicaRow {
    pub(crate) node: u64,
    /// The replica's target role: `voter`, `learner`, `witness` or `leaving`.
    pub(crate) role: &'static str,
    /// Whether the node responded.
    pub(crate) answers: bool,
    /// The replica's status. Absent if the node does not run the fsm or did not respond.
    pub(crate) replica: Option<Replica>,
    /// The outcome chain (a running hash of command results) at `applied_index`. Not reported before 0.3.0.
    pub(crate) chain: Option<String>,
}

/// Response to `GET /v1/fsms/{fsm}/output`.
#[derive(Debug, Serialize, JsonSchema)]
pub struct FsmOutput {
    pub(crate) node: u64,
    /// The output lines, oldest first.
    pub(crate) lines: Vec<OutputLine>,
}

#[derive(Debug, Clone, Serialize, JsonSchema)]
pub(crate) struct OutputLine {
    /// The line's sequence number, which is local to the node.
    pub(crate) number: u64,
    pub(crate) time_ms: u64,
    pub(crate) level: &'static str,
    pub(crate) text: String,
}

/// Response to `GET /v1/fsms/{fsm}/log`.
#[derive(Debug, Serialize, JsonSchema)]
pub struct LogPage {
    /// The first index that the node still has.
    pub(crate) first: u64,
    /// The last index that the node knows to be committed.
    pub(crate) last: u64,
    /// The entries, oldest first.
    pub(crate) entries: Vec<LoggedEntry>,
}

#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct LoggedEntry {
    pub(crate) index: u64,
    pub(crate) term: u64,
    pub(crate) time_ms: Option<u64>,
    /// A description of the entry, if it contains no commands.
    pub(crate) text: Option<String>,
    /// The number of commands in the entry.
    pub(crate) count: usize,
    /// The first commands in the entry.
    pub(crate) commands: Vec<LoggedCommand>,
}

#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct LoggedCommand {
    /// The start of the command, as text.
    pub(crate) command: String,
    /// The full size of the command.
    pub(crate) bytes: usize,
    /// The principal that sent the command. Recorded only if the plugin uses caller identities.
    pub(crate) caller: Option<String>,
}

/// Response to `GET /v1/nodes`.
#[derive(Debug, Serialize, JsonSchema)]
pub struct NodeList {
    /// The nodes, sorted by id.
    pub(crate) nodes: Vec<NodeRow>,
}

#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct NodeRow {
    pub(crate) node: u64,
    pub(crate) zone: Option<String>,
    /// The node's resources. Absent if the node did not respond or runs a release before 0.3.0.
    pub(crate) resources: Option<Resources>,
}

/// A node's resources and their usage.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub(crate) struct Resources {
    /// The disk usage, up to ten seconds old. Absent if the measurement timed out.
    pub(crate) disk: Option<DiskUse>,
    /// The memory used by the process, including the memory images of fsms.
    pub(crate) memory_bytes: u64,
    /// The machine's memory, or the process's cgroup limit if that is lower.
    pub(crate) memory_limit_bytes: Option<u64>,
    /// The memory of the loaded fsms, as counted against their limits.
    pub(crate) fsm_memory_bytes: u64,
    pub(crate) processors: usize,
    /// The CPU time used since the node started.
    pub(crate) cpu_seconds: f64,
    pub(crate) uptime_seconds: f64,
    /// The number of fsms that the node leads.
    pub(crate) leads: usize,
    /// The last index of the cluster directory's log that the node has applied.
    pub(crate) directory_index: u64,
    pub(crate) draining: bool,
    /// The reasons why the node is unfit to lead, if any.
    pub(crate) unfit: Vec<UnfitReason>,
}

/// The usage of the disk that contains a node's data directory.
#[derive(Debug, Clone, Copy, Serialize, Deserialize, JsonSchema)]
pub(crate) struct DiskUse {
    pub(crate) total_bytes: u64,
    pub(crate) free_bytes: u64,
    pub(crate) log_bytes: u64,
    pub(crate) snapshot_bytes: u64,
    /// The size of the current table files, including files shared with snapshots.
    #[serde(default)]
    pub(crate) row_bytes: u64,
    pub(crate) plugin_bytes: u64,
}

/// Response to `GET /v1/plugin-uses`.
#[derive(Debug, Serialize, JsonSchema)]
pub struct PluginUses {
    /// The plugins, sorted by digest.
    pub(crate) plugins: Vec<PluginUse>,
}

#[derive(Debug, Default, Serialize, JsonSchema)]
pub(crate) struct PluginUse {
    pub(crate) digest: String,
    /// The tenants that uploaded the plugin for their own use. A tenant sees only itself. Empty if all tenants can use
    /// the plugin.
    pub(crate) tenants: Vec<String>,
    /// The caller's fsms that run the plugin.
    pub(crate) run_by: Names,
    /// The caller's fsms that retain the plugin for a rollback.
    pub(crate) kept_by: Names,
}

/// A count of fsms, with a truncated list of their names.
#[derive(Debug, Default, Serialize, JsonSchema)]
pub(crate) struct Names {
    pub(crate) count: usize,
    /// The first 200 names, in sorted order.
    pub(crate) first: Vec<String>,
}
