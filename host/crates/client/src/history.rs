//! The history of an fsm, the plan of an upgrade, and the ways back from one.

use std::collections::BTreeMap;
use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{TableWork, Verification};

/// A way back from an upgrade.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Way {
    /// The old code with today's state.
    #[default]
    Code,
    /// The old state, with the commands since then applied by the old code.
    Replay,
}

/// Reply of `GET /v1/fsms/{fsm}/history`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct FsmHistory {
    /// Its name.
    pub fsm: String,
    /// The latest upgrades, restores and rollbacks, the oldest first.
    pub changes: Vec<FsmChange>,
    /// What is kept from before the last upgrade.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kept: Option<KeptState>,
    /// Whether each way back works, as a trial on a copy has shown.
    pub ways: Vec<WayBack>,
}

/// An upgrade, a restore or a rollback.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct FsmChange {
    /// Its entry in the log.
    pub index: u64,
    /// Milliseconds since 1970.
    pub time_ms: u64,
    /// The principal who asked for it, or `(probation)`. Empty if that is not known.
    pub by: String,
    /// `upgrade`, `restore`, `rollback_code` or `rollback_replay`.
    pub kind: String,
    /// The plugin before it.
    pub from: PluginName,
    /// The plugin after it.
    pub to: PluginName,
    /// The fields and timers that a rollback has dropped, for people.
    pub dropped: Vec<String>,
    /// The probation of an upgrade.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub probation: Option<ProbationInfo>,
}

/// A plugin. Name and version are empty once the cluster has forgotten it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct PluginName {
    /// Its SHA-256, in hex.
    pub digest: String,
    /// What it calls itself.
    pub name: String,
    /// Its version.
    pub version: String,
}

/// What is kept from before an upgrade.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct KeptState {
    /// The log index of the upgrade.
    pub upgrade: u64,
    /// The old plugin.
    pub plugin: PluginName,
    /// When all of it goes, in milliseconds since 1970.
    pub until_ms: u64,
    /// Of the old state and the commands since, on each node.
    pub bytes: u64,
    /// Beyond this, only the plugin stays.
    pub max_bytes: u64,
    /// The nodes that answer, and have state and commands.
    pub nodes: Vec<u64>,
}

/// Whether a way back is open.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct WayBack {
    /// Which way back it is.
    pub way: Way,
    /// Whether the way is open.
    pub open: bool,
    /// The way was not tried, and only therefore is not called open. A rollback may well succeed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub untried: bool,
    /// Why not, for people.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// Future events that prevent this rollback, such as the first write to a table.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub closes_when: Vec<String>,
    /// The data that this rollback drops after the new plugin has written rows.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub losses: Vec<String>,
}

/// An upgrade is undone with the old code if too many calls trap or exceed a limit, or if a timer becomes dormant.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Probation {
    /// The share of commands and timers that may fail.
    #[schemars(range(max = 99))]
    pub percent: u8,
    /// How long calls are counted.
    #[serde(default = "ten_minutes")]
    pub duration_ms: u64,
    /// Nothing is decided on fewer calls.
    #[serde(default = "twenty")]
    pub min_calls: u64,
}

/// The terms of a probation, and what has become of it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct ProbationInfo {
    /// The share of calls that may fail.
    pub percent: u8,
    /// How long calls are counted.
    pub duration_ms: u64,
    /// Nothing is decided on fewer calls.
    pub min_calls: u64,
    /// `running`, `passed`, `rolled_back`, `failed` (the way back did), or `ended` (by another change).
    pub state: String,
    /// Why the way back failed. Only for those who may deploy the fsm.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}

/// Reply of `POST /v1/fsms/{fsm}/upgrade/plan`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct UpgradePlan {
    /// The plugin that runs.
    pub from: PluginName,
    /// The new one.
    pub to: PluginName,
    /// Those that come, go or change.
    pub methods: Vec<MethodChange>,
    /// The topics that come or go, or whose events change their type.
    #[serde(default)]
    pub events: Vec<MethodChange>,
    /// The types that come, go or change, of those that topics and methods name: each field of a record, and any other
    /// type as a whole.
    #[serde(default)]
    pub types: Vec<MethodChange>,
    /// The paths of the fields that come, if the state is JSON.
    pub added_fields: Vec<String>,
    /// Those that go.
    pub removed_fields: Vec<String>,
    /// The values that the new plugin changes when it takes the state over.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub changed_values: Option<Differences>,
    /// How much of its limits the fsm needs. The limits themselves stay.
    pub limits: Vec<LimitUse>,
    /// Why the upgrade would be refused.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub refusal: Option<String>,
    /// What the rehearsal has shown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rehearsal: Option<Verification>,
    /// What the new plugin makes of the latest commands.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replay: Option<Replayed>,
    /// Why there is no replay.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub no_replay: Option<String>,
    /// Whether the old code could take the state back at once, as a probation requires.
    pub way_back: WayBack,
    /// Whether a rollback by replay is possible after the upgrade.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub way_back_by_replay: Option<WayBack>,
    /// The tables that the upgrade converts, indexes or drops.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub tables: Vec<TableWork>,
    /// Whether the rehearsal checked only some of the rows. Any other row can still abort the upgrade.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub sampled: bool,
}

/// A method, a topic or a type that differs between two plugins.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct MethodChange {
    /// Its name.
    pub name: String,
    /// Its kind and signature, unless it is new.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub before: Option<String>,
    /// Its kind and signature in the new plugin, unless it is gone. Both are equal if only a type has changed that they name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub after: Option<String>,
}

/// How much of a limit an fsm needs.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct LimitUse {
    /// The name of the limit.
    pub name: String,
    /// Its value.
    pub limit: u64,
    /// With the plugin that runs.
    pub before: u64,
    /// With the new one.
    pub after: u64,
}

/// What another plugin makes of commands that were acknowledged.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct Replayed {
    /// The first log index.
    pub from: u64,
    /// The last one.
    pub through: u64,
    /// The last index of the log, if the replay has run out of time before it. Nothing after `through` is compared.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub log_end: Option<u64>,
    /// How many it has applied.
    pub commands: u64,
    /// Those that had failed or were told to wait, and stay without effect.
    pub left_out: u64,
    /// How many answers differ.
    pub differences: u64,
    /// The first of them.
    pub examples: Vec<OtherAnswer>,
    /// The timers that fire with another outcome, or in only one of the plugins.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fired_timers: Option<Differences>,
    /// The timers that are set otherwise at the end.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pending_timers: Option<Differences>,
    /// The events that differ.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub events: Option<Differences>,
    /// The messages that are sent otherwise, if there are any. They rule a rollback by replay out.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sends: Option<Differences>,
    /// How many of the answers that differ went to other fsms, if any. They rule it out too.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deliveries: Option<u64>,
    /// The values of the state that differ at the end.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub state: Option<Differences>,
    /// Why the states are not compared.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub no_state: Option<String>,
}

/// The things of one kind that another plugin makes otherwise.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct Differences {
    /// How many they are.
    pub count: u64,
    /// The first of them.
    pub examples: Vec<OtherValue>,
}

/// A timer, an event or a value that another plugin makes otherwise. The texts are shortened, for people.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct OtherValue {
    /// The log index at which the timer fires or the event is emitted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub index: Option<u64>,
    /// The timer's command, the event's topic, or the value's path.
    pub name: String,
    /// What the fsm has, if anything.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub was: Option<String>,
    /// What the other plugin has, if anything.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub would_be: Option<String>,
}

/// A command that another plugin answers otherwise. The texts are shortened, for people.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct OtherAnswer {
    /// Its log index.
    pub index: u64,
    /// The command.
    pub command: String,
    /// The answer that was acknowledged.
    pub was: String,
    /// That of the other plugin.
    pub would_be: String,
}

/// Reply of `POST /v1/fsms/{fsm}/rollback/plan`: what a way back loses.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct RollbackPlan {
    /// Which way back it is.
    pub way: Way,
    /// The log index of the upgrade that it undoes.
    pub upgrade: u64,
    /// The plugin that runs.
    pub from: PluginName,
    /// The old one.
    pub to: PluginName,
    /// The paths of the fields that the old plugin does not have.
    pub dropped_fields: Vec<String>,
    /// Those that only the old plugin has, which get their defaults.
    pub reset_fields: Vec<String>,
    /// The values that the old plugin changes when it takes today's state over.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub changed_values: Option<Differences>,
    /// How many timers go, by the method that the old plugin does not have.
    pub dropped_timers: BTreeMap<String, u64>,
    /// What the old plugin makes of the commands since, if the way is a replay.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replay: Option<Replayed>,
    /// All that has to be accepted, for people.
    pub losses: Vec<String>,
    /// Future events that prevent this rollback, such as the first write to a table.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub closes_when: Vec<String>,
    /// Whether the trial checked only some of the rows. Any other row can still abort the rollback.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub sampled: bool,
}

/// Body of `POST /v1/fsms/{fsm}/rollback`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Rollback {
    /// Which way to take.
    pub way: Way,
    /// Without this, a rollback that loses anything is refused.
    #[serde(default)]
    pub accept_losses: bool,
    /// Refuse it unless the last upgrade has this log index.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub upgrade: Option<u64>,
    /// Refuse a replay if commands came after this log index.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub through: Option<u64>,
}

/// Reply to a rollback that is in force.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct RolledBack {
    /// The log index from which the old plugin serves.
    pub index: u64,
    /// What it has lost.
    #[serde(flatten)]
    pub plan: RollbackPlan,
}

impl Probation {
    /// Allows this share of failures among 20 calls or more, for ten minutes.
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
    /// One that is open unless there is a reason.
    pub fn new(way: Way, reason: Option<String>) -> Self {
        Self {
            way,
            open: reason.is_none(),
            reason,
            ..Self::default()
        }
    }

    /// One that was not tried, for this reason.
    pub fn untried(way: Way, reason: String) -> Self {
        Self {
            untried: true,
            ..Self::new(way, Some(reason))
        }
    }
}

impl Rollback {
    /// One that takes this way.
    pub fn new(way: Way, accept_losses: bool) -> Self {
        Self {
            way,
            accept_losses,
            ..Self::default()
        }
    }
}

impl RollbackPlan {
    /// The rollback that accepts this plan.
    pub fn accept(&self) -> Rollback {
        Rollback {
            upgrade: Some(self.upgrade),
            through: self.replay.as_ref().map(|it| it.through),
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
