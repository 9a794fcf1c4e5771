//! The commands that were slow.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::Client;
use crate::{ClientError, check_fsm_name};

impl Client {
    /// The latest slow commands of one fsm, or of all that the caller may read, from all nodes. Needs no leader.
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

/// Reply to `GET /v1/slow`.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct SlowCommands {
    /// `metrics.slow_command_ms` of the asked node; with 0 it records nothing.
    pub threshold_ms: u64,
    /// The nodes whose records are missing: they have not answered, or run an older release.
    pub missing: Vec<u64>,
    /// The newest first.
    pub commands: Vec<SlowCommand>,
}

/// A command whose client has waited for longer than the threshold.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct SlowCommand {
    /// When it ended, in milliseconds since 1970.
    pub time_ms: u64,
    /// The node that its client has asked.
    pub node: u64,
    /// Its fsm.
    pub fsm: String,
    /// Its method, if the fsm has methods.
    pub method: Option<String>,
    /// Who has sent it.
    pub principal: String,
    /// More than 1 for neighbours in a batch that have the same method and outcome.
    pub count: u64,
    /// Its log index, if the client was told one.
    pub index: Option<u64>,
    /// `ok`, or the code of its problem.
    pub outcome: String,
    /// From its admission to its answer.
    pub total_ms: f64,
    /// Where that time went; none without an index, for a repeated outcome, or if the leader cannot say.
    pub entry: Option<SlowEntry>,
}

/// The log entry of a slow command. The four times add up to the command's.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct SlowEntry {
    /// The node that has measured it.
    pub leader: u64,
    /// The commands in it, which share its fuel and its time in the guest.
    pub commands: u64,
    /// The fuel that they have used.
    pub fuel: u64,
    /// Waiting for a leader, a quota, a thread or earlier entries, and the way to the leader and back.
    pub queue_ms: f64,
    /// Until it was on the leader's disk.
    pub log_ms: f64,
    /// From then until a majority had it.
    pub quorum_ms: f64,
    /// Applying it, which includes waking or rebuilding the guest.
    pub guest_ms: f64,
}
