//! The progress and the result of an upgrade or code rollback that converts tables.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{Code, DigestHex, Outcome, PluginName, Problem};

/// Response to `GET` and `DELETE /v1/fsms/{fsm}/upgrade`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct UpgradeStatus {
    /// The operation in progress. The previous plugin serves until the operation ends.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pending: Option<PendingUpgrade>,
    /// The last operation, if it was cancelled or has failed. The next upgrade or change of limits clears it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub aborted: Option<AbortedUpgrade>,
    /// The latest changes of the plugin, newest first.
    #[serde(default)]
    pub switches: Vec<PluginSwitch>,
}

/// An upgrade or code rollback that is converting rows or building indexes.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct PendingUpgrade {
    /// The log index at which the operation began.
    pub id: u64,
    /// The target plugin.
    pub to: PluginName,
    /// Whether the operation is a code rollback.
    pub rollback: bool,
    /// The rows that have been processed. A row counts again if a command changes it afterwards.
    pub rows_done: u64,
    /// The sum of `rows_done` and the remaining rows. Concurrent commands change this number.
    pub rows_total: u64,
    /// The estimated time until the fsm switches plugins. Absent until the leader has measured the conversion rate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub remaining_ms: Option<u64>,
}

/// An upgrade or code rollback that ended without changing the fsm.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct AbortedUpgrade {
    /// The log index at which the operation began.
    pub id: u64,
    /// The target plugin.
    pub to: PluginName,
    /// Whether an operator cancelled the operation.
    pub cancelled: bool,
    /// Why the operation failed. The text can contain keys and values, so it requires the role `deploy`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}

/// A completed change of the plugin.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct PluginSwitch {
    /// The log index of the switch. If no history records the switch, this is the index of the newest snapshot.
    pub index: u64,
    /// The plugin that took over.
    pub to: PluginName,
    /// Whether the change was a code rollback.
    pub rollback: bool,
}

/// The change that a caller has requested.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum PluginChange {
    /// An upgrade to this plugin.
    Upgrade(DigestHex),
    /// A code rollback.
    Rollback,
}

/// The work that an upgrade does on one table.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct TableWork {
    /// The name of the table.
    pub table: String,
    /// The current number of rows.
    pub rows: u64,
    /// A description of each action, such as converting the rows or building an index.
    pub actions: Vec<String>,
}

impl PluginChange {
    pub(crate) fn matches(self, to: &PluginName, is_rollback: bool) -> bool {
        match self {
            Self::Upgrade(plugin) => !is_rollback && to.digest == plugin.to_string(),
            Self::Rollback => is_rollback,
        }
    }
}

impl UpgradeStatus {
    /// Returns the index at which the operation `id` switched the plugin, or `None` while the operation is pending.
    ///
    /// # Errors
    ///
    /// If the operation ended without a switch.
    pub fn outcome(&self, id: u64, change: PluginChange) -> Result<Option<u64>, Box<Problem>> {
        if self
            .pending
            .as_ref()
            .is_some_and(|pending| pending.id == id)
        {
            return Ok(None);
        }
        let (operation, failed) = match change {
            PluginChange::Upgrade(_) => ("upgrade", Code::RestoreFailed),
            PluginChange::Rollback => ("rollback", Code::Conflict),
        };
        let switch = self
            .switches
            .iter()
            .rfind(|switch| switch.index > id && change.matches(&switch.to, switch.rollback));
        let (code, result) = match (
            self.aborted.as_ref().filter(|aborted| aborted.id == id),
            switch,
        ) {
            (Some(aborted), _) if aborted.cancelled => (
                Code::Conflict,
                "was cancelled without making any changes".to_owned(),
            ),
            (Some(aborted), _) => {
                let reason = aborted
                    .reason
                    .as_deref()
                    .unwrap_or("viewing the reason requires the role `deploy`");
                (
                    failed,
                    format!("was aborted without making any changes: {reason}"),
                )
            }
            (None, Some(switch)) => return Ok(Some(switch.index)),
            (None, None) => (
                Code::Conflict,
                "was superseded by another change: see `coracle fsm history`".to_owned(),
            ),
        };
        let mut problem = Problem::new(code, format!("the {operation} {result}"));
        problem.outcome = Outcome::NotApplied;
        Err(Box::new(problem))
    }
}
