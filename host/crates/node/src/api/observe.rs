//! What the HTTP layer asks of a node about what goes on in its fsms.

use std::collections::BTreeMap;
use std::sync::Arc;

use coracle_client::{FsmState, SlowCommands};
use coracle_driver::directory::Scope;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::Future;
use super::service::not_served;
use crate::metrics::{ByMethod, Calls};

/// Fsms, or entries of a log, in one answer.
pub(crate) const MAX_ROWS: usize = 200;

/// Counters, slow commands, output and logs.
#[expect(unused_variables, reason = "what is not served needs no arguments")]
pub trait ObserveService: Send + Sync {
    /// A page of fsms with their counters; must not need a leader.
    fn stats(self: Arc<Self>, wanted: Selection, deadline: Instant) -> Future<Stats> {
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

    /// What an fsm has written on this node after the line with a number.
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
}

/// That of a service which serves none of it.
pub(super) struct Unobserved;

impl ObserveService for Unobserved {}

/// Some of the fsms, in the order of their names.
#[derive(Debug, Clone)]
pub struct Selection {
    pub(crate) scope: Scope,
    pub(crate) contains: String,
    pub(crate) state: Option<FsmState>,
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
    pub(crate) bounds_ms: Vec<f64>,
    /// Of all that match. What replicas count is that of the asked node's.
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
    #[serde(flatten)]
    pub(crate) replica: Replica,
    #[serde(flatten)]
    pub(crate) traffic: Traffic,
    /// Empty unless only this fsm was asked for.
    pub(crate) methods: ByMethod,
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
