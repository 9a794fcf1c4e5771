//! The request and types for the slow command log.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::Client;
use crate::{ClientError, check_fsm_name};

impl Client {
    /// Returns recent slow commands from all nodes, for one fsm or for all that the caller may read. Works without a
    /// leader.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn slow_commands(
        &self,
        fsm: Option<&str>,
        limit: usize,
    ) -> Result<SlowCommands, ClientError> {
        let mut path = format!("/v1/slow?limit={limit}");
        if let Some(name) = fsm {
            check_fsm_name(name).map_err(|e| ClientError::Request(e.to_string()))?;
            path = format!("{path}&fsm={name}");
        }
        self.get(path).await
    }
}

/// Response to `GET /v1/slow`.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct SlowCommands {
    /// The responding node's `metrics.slow_command_ms` setting. 0 disables recording.
    pub threshold_ms: u64,
    /// The nodes whose records are missing because they did not respond or run an older release.
    pub missing: Vec<u64>,
    /// The slow commands, newest first.
    pub commands: Vec<SlowCommand>,
}

/// A command whose latency exceeded the slow command threshold.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct SlowCommand {
    /// The completion time, in milliseconds since the Unix epoch.
    pub time_ms: u64,
    /// The node that received the request.
    pub node: u64,
    /// The name of the fsm.
    pub fsm: String,
    /// The name of the method, if the fsm has methods.
    pub method: Option<String>,
    /// The principal that sent the command.
    pub principal: String,
    /// The number of commands in this record. Adjacent commands in a batch with the same method and outcome are merged.
    pub count: u64,
    /// The command's log index, if the response included one.
    pub index: Option<u64>,
    /// `ok` or an error code.
    pub outcome: String,
    /// The time from the admission of the request to the response.
    pub total_ms: f64,
    /// A breakdown of `total_ms`. Absent if there is no index, the result was replayed, or the leader has no timings.
    pub entry: Option<SlowEntry>,
}

/// The timings of a slow command's log entry. The four durations add up to the command's `total_ms`.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct SlowEntry {
    /// The leader that measured the timings.
    pub leader: u64,
    /// The number of commands in the entry. `fuel` and `guest_ms` are totals for these commands.
    pub commands: u64,
    /// The fuel that the entry's commands used.
    pub fuel: u64,
    /// The time spent waiting for a leader, a quota, a thread or earlier entries, plus the round trip to the leader.
    pub queue_ms: f64,
    /// The time to write the entry to the leader's disk.
    pub log_ms: f64,
    /// The additional time until a majority had stored the entry.
    pub quorum_ms: f64,
    /// The time to apply the entry, including waking or rebuilding the plugin instance.
    pub guest_ms: f64,
}
