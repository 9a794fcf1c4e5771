//! Types for fsm histories, upgrade plans and rollbacks.

use std::collections::BTreeMap;
use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{TableWork, Verification};

/// A rollback option: how an upgrade is undone.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Way {
    /// Run the old plugin on the current state.
    #[default]
    Code,
    /// Restore the state from before the upgrade, and replay the later commands with the old plugin.
    Replay,
}

/// Response to `GET /v1/fsms/{fsm}/history`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct FsmHistory {
    /// The name of the fsm.
    pub fsm: String,
    /// The latest upgrades, restores and rollbacks, oldest first.
    pub changes: Vec<FsmChange>,
    /// The data that is retained for rolling back the last upgrade.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kept: Option<KeptState>,
    /// The availability of each rollback option, determined by a dry run on a copy of the state.
    pub ways: Vec<WayBack>,
}

/// An upgrade, a restore or a rollback.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct FsmChange {
    /// The log index of the change.
    pub index: u64,
    /// The time of the change, in milliseconds since the Unix epoch.
    pub time_ms: u64,
    /// The principal that requested the change, or `(probation)` for an automatic rollback. Empty if unknown.
    pub by: String,
    /// `upgrade`, `restore`, `rollback_code` or `rollback_replay`.
    pub kind: String,
    /// The plugin before the change.
    pub from: PluginName,
    /// The plugin after the change.
    pub to: PluginName,
    /// Human-readable descriptions of the fields and timers that a rollback dropped.
    pub dropped: Vec<String>,
    /// The upgrade's probation (automatic rollback period), if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub probation: Option<ProbationInfo>,
}

/// The identity of a plugin. The name and version are empty if the cluster no longer has the plugin.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct PluginName {
    /// The plugin's SHA-256, in hex.
    pub digest: String,
    /// The name that the plugin declares.
    pub name: String,
    /// The version that the plugin declares.
    pub version: String,
}

/// The data that is retained for rolling back an upgrade.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct KeptState {
    /// The log index of the upgrade.
    pub upgrade: u64,
    /// The old plugin.
    pub plugin: PluginName,
    /// The expiry time of the retained data, in milliseconds since the Unix epoch.
    pub until_ms: u64,
    /// The size of the old state and the later commands, per node.
    pub bytes: u64,
    /// The limit on `bytes`. Above the limit, only the old plugin is retained.
    pub max_bytes: u64,
    /// The reachable nodes that have the old state and the later commands.
    pub nodes: Vec<u64>,
}

/// The availability of a rollback option.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct WayBack {
    /// The rollback option.
    pub way: Way,
    /// Whether the option is available.
    pub open: bool,
    /// Whether `open` is false only because the option was not tested. A rollback may still succeed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub untried: bool,
    /// A human-readable explanation if `open` is false.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// Future events that prevent this rollback, such as the first write to a table.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub closes_when: Vec<String>,
    /// The data that this rollback drops after the new plugin has written rows.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub losses: Vec<String>,
}

/// The conditions for automatic rollback. The old plugin is restored, with the current state, if too many calls trap or
/// exceed a limit, or if a timer fails and becomes dormant.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Probation {
    /// The percentage of commands and timers that may fail.
    #[schemars(range(max = 99))]
    pub percent: u8,
    /// How long after the upgrade calls are counted.
    #[serde(default = "ten_minutes")]
    pub duration_ms: u64,
    /// The minimum number of calls before the failure rate is evaluated.
    #[serde(default = "twenty")]
    pub min_calls: u64,
}

/// The conditions and state of an upgrade's probation (automatic rollback period).
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct ProbationInfo {
    /// The percentage of calls that may fail.
    pub percent: u8,
    /// How long after the upgrade calls are counted.
    pub duration_ms: u64,
    /// The minimum number of calls before the failure rate is evaluated.
    pub min_calls: u64,
    /// `running`, `passed`, `rolled_back`, `failed` (the rollback failed), or `ended` (superseded by another change).
    pub state: String,
    /// Why the rollback failed. Shown only to callers with the role `deploy` on the fsm.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}

/// Response to `POST /v1/fsms/{fsm}/upgrade/plan`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct UpgradePlan {
    /// The current plugin.
    pub from: PluginName,
    /// The new plugin.
    pub to: PluginName,
    /// The added, removed and changed methods.
    pub methods: Vec<MethodChange>,
    /// The added and removed topics, and those whose event type changes.
    #[serde(default)]
    pub events: Vec<MethodChange>,
    /// The added, removed and changed types that methods and topics use. Records are compared field by field, and other
    /// types as a whole.
    #[serde(default)]
    pub types: Vec<MethodChange>,
    /// The paths of the added state fields, if the state is JSON.
    pub added_fields: Vec<String>,
    /// The paths of the removed state fields, if the state is JSON.
    pub removed_fields: Vec<String>,
    /// The values that the new plugin changes when it restores the state.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub changed_values: Option<Differences>,
    /// The fsm's resource usage relative to its limits. The upgrade does not change the limits.
    pub limits: Vec<LimitUse>,
    /// Why the upgrade would be refused.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub refusal: Option<String>,
    /// The result of the dry run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rehearsal: Option<Verification>,
    /// The result of replaying recent commands with the new plugin.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replay: Option<Replayed>,
    /// Why no commands were replayed, if `replay` is absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub no_replay: Option<String>,
    /// Whether a code rollback would succeed immediately after the upgrade, which probation requires.
    pub way_back: WayBack,
    /// Whether a rollback by replay is possible after the upgrade.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub way_back_by_replay: Option<WayBack>,
    /// The tables that the upgrade converts, indexes or drops.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub tables: Vec<TableWork>,
    /// Whether the dry run checked only some of the rows. Any other row can still abort the upgrade.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub sampled: bool,
}

/// A method, a topic or a type that differs between two plugins.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct MethodChange {
    /// The name of the method, topic or type.
    pub name: String,
    /// The kind and signature in the current plugin. Absent if the item is added.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub before: Option<String>,
    /// The kind and signature in the new plugin. Absent if the item is removed. Equal to `before` if only a type that
    /// the signature refers to has changed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub after: Option<String>,
}

/// An fsm's usage of one limit, before and after an upgrade.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct LimitUse {
    /// The name of the limit.
    pub name: String,
    /// The value of the limit.
    pub limit: u64,
    /// The usage with the current plugin.
    pub before: u64,
    /// The usage with the new plugin.
    pub after: u64,
}

/// The result of replaying acknowledged commands with a different plugin.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct Replayed {
    /// The first replayed log index.
    pub from: u64,
    /// The last replayed log index.
    pub through: u64,
    /// The last index of the log, if the replay timed out before reaching it. Entries after `through` were not
    /// compared.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub log_end: Option<u64>,
    /// The number of replayed commands.
    pub commands: u64,
    /// The number of commands that were skipped because they originally failed or returned "not yet".
    pub left_out: u64,
    /// The number of commands whose result differs.
    pub differences: u64,
    /// The first commands whose result differs.
    pub examples: Vec<OtherAnswer>,
    /// The timers that fire with a different outcome, or with only one of the plugins.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fired_timers: Option<Differences>,
    /// The differences in pending timers at the end of the replay.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pending_timers: Option<Differences>,
    /// The events that differ.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub events: Option<Differences>,
    /// The differences in sent messages, if any. A difference prevents a rollback by replay.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sends: Option<Differences>,
    /// The number of differing results that were returned to other fsms, if any. These prevent a rollback by replay.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deliveries: Option<u64>,
    /// The values of the state that differ at the end.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub state: Option<Differences>,
    /// Why the states are not compared.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub no_state: Option<String>,
}

/// The differences of one kind between two plugins.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct Differences {
    /// The total number of differences.
    pub count: u64,
    /// The first differences.
    pub examples: Vec<OtherValue>,
}

/// A timer, event or value that differs between two plugins. The strings are truncated for display.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct OtherValue {
    /// The log index at which the timer fires or the event is emitted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub index: Option<u64>,
    /// The timer's command, the event's topic, or the value's path.
    pub name: String,
    /// The fsm's actual value, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub was: Option<String>,
    /// The value with the other plugin, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub would_be: Option<String>,
}

/// A command whose result differs between two plugins. The strings are truncated for display.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct OtherAnswer {
    /// The command's log index.
    pub index: u64,
    /// The command.
    pub command: String,
    /// The result that the client received.
    pub was: String,
    /// The result with the other plugin.
    pub would_be: String,
}

/// Response to `POST /v1/fsms/{fsm}/rollback/plan`: what a rollback would change or lose.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct RollbackPlan {
    /// The rollback option.
    pub way: Way,
    /// The log index of the upgrade to undo.
    pub upgrade: u64,
    /// The current plugin.
    pub from: PluginName,
    /// The old plugin, to which the rollback returns.
    pub to: PluginName,
    /// The paths of the fields that the old plugin does not have.
    pub dropped_fields: Vec<String>,
    /// The paths of the fields that only the old plugin has. These fields get their default values.
    pub reset_fields: Vec<String>,
    /// The values that the old plugin changes when it restores the current state.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub changed_values: Option<Differences>,
    /// The number of dropped timers for each method that the old plugin lacks.
    pub dropped_timers: BTreeMap<String, u64>,
    /// The result of replaying the commands since the upgrade. Present only for a rollback by replay.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replay: Option<Replayed>,
    /// Human-readable descriptions of the losses that the caller must accept.
    pub losses: Vec<String>,
    /// Future events that prevent this rollback, such as the first write to a table.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub closes_when: Vec<String>,
    /// Whether the dry run checked only some of the rows. Any other row can still abort the rollback.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub sampled: bool,
}

/// Body of `POST /v1/fsms/{fsm}/rollback`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Rollback {
    /// The rollback option to use.
    pub way: Way,
    /// Allows a rollback that loses data, which is otherwise rejected.
    #[serde(default)]
    pub accept_losses: bool,
    /// Rejects the rollback unless the last upgrade has this log index.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub upgrade: Option<u64>,
    /// Rejects a rollback by replay if there are commands after this log index.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub through: Option<u64>,
}

/// The response to a completed rollback.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct RolledBack {
    /// The log index from which the old plugin serves.
    pub index: u64,
    /// The executed plan, which lists the losses.
    #[serde(flatten)]
    pub plan: RollbackPlan,
}

impl Probation {
    /// Creates a ten-minute probation that allows `percent` of calls to fail, evaluated from 20 calls on.
    pub fn new(percent: u8) -> Self {
        Self {
            percent,
            duration_ms: ten_minutes(),
            min_calls: twenty(),
        }
    }
}

fn ten_minutes() -> u64 {
    600_000
}

fn twenty() -> u64 {
    20
}

impl WayBack {
    /// Describes a rollback option that is available if `reason` is `None`.
    pub fn new(way: Way, reason: Option<String>) -> Self {
        Self {
            way,
            open: reason.is_none(),
            reason,
            ..Self::default()
        }
    }

    /// Describes a rollback option that was not tested. `reason` explains why.
    pub fn untried(way: Way, reason: String) -> Self {
        Self {
            untried: true,
            ..Self::new(way, Some(reason))
        }
    }
}

impl Rollback {
    /// Creates a rollback request without conditions on log indexes.
    pub fn new(way: Way, accept_losses: bool) -> Self {
        Self {
            way,
            accept_losses,
            ..Self::default()
        }
    }
}

impl RollbackPlan {
    /// Returns a request that executes this plan and accepts its losses.
    pub fn accept(&self) -> Rollback {
        Rollback {
            upgrade: Some(self.upgrade),
            through: self.replay.as_ref().map(|replay| replay.through),
            ..Rollback::new(self.way, !self.losses.is_empty())
        }
    }
}

impl fmt::Display for Way {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Code => "code",
            Self::Replay => "replay",
        })
    }
}
