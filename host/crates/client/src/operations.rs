//! Operations: restores and removals that the cluster completes or aborts without their client.

use std::collections::BTreeMap;
use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{CreateFsm, DigestHex, PlaceFsm, Problem};

/// The maximum number of fsms named in an operation's description. Further fsms are only counted.
const MAX_NAMED_FSMS: usize = 5;

/// Body of `POST /v1/operations`: restores all of these fsms, or none of them.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct RestoreFsms {
    /// The fsms, which must belong to one tenant.
    pub fsms: Vec<FsmToRestore>,
    /// The links between these fsms that resume after the restore. All other links are held (paused).
    #[serde(default)]
    pub links: Vec<LinkToRestore>,
    /// The id that the tenant must have, as the inventory of a backup shows it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tenant_id: Option<DigestHex>,
}

/// One fsm of a restore.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct FsmToRestore {
    /// The name of the fsm.
    pub fsm: String,
    /// The digest of the completed upload that holds the state.
    pub upload: DigestHex,
    /// Refuse if the fsm has another group, which means that it was removed and created again.
    pub group: Option<u64>,
    /// Refuse if the fsm has applied a command.
    #[serde(default)]
    pub fresh: bool,
    /// Create the fsm, which must not exist. An aborted restore removes it again.
    pub create: Option<FsmToCreate>,
    /// The options of the fsm's webhooks, by link name. They apply once a webhook is linked again.
    #[serde(default)]
    pub hooks: BTreeMap<String, HookOptions>,
    /// Pause the fsm in the same step, so that none of the restored timers fires before the fsm is resumed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub paused: bool,
}

impl FsmToRestore {
    /// Replaces the state of an existing fsm unconditionally.
    pub fn new(fsm: impl Into<String>, upload: DigestHex) -> Self {
        Self {
            fsm: fsm.into(),
            upload,
            group: None,
            fresh: false,
            create: None,
            hooks: BTreeMap::new(),
            paused: false,
        }
    }
}

/// The webhook options that a restore does not read from the saved state.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct HookOptions {
    /// Whether the hook gets one request at a time.
    pub ordered: bool,
    /// The size of the queue.
    pub queue_bytes: u64,
}

/// How a restore creates a missing fsm.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct FsmToCreate {
    /// The plugin to run. It must have been uploaded.
    pub plugin: DigestHex,
    /// The plugin's settings.
    #[serde(default)]
    pub config: BTreeMap<String, String>,
    /// The limits that differ from the defaults.
    #[serde(default)]
    pub limits: BTreeMap<String, u64>,
    /// The log begins above this index.
    #[serde(default)]
    pub index_above: u64,
    /// The preferred number of replicas.
    pub replicas: Option<u8>,
    /// Fail if the cluster does not allow the count in `replicas`, instead of choosing another count.
    #[serde(default)]
    pub exact_replicas: bool,
    /// The preferred nodes, which override `replicas` if they can run the fsm. Requires the cluster's admin.
    pub placement: Option<PlaceFsm>,
}

impl FsmToCreate {
    /// Creates the fsm wherever the cluster's rules place it.
    pub fn new(spec: CreateFsm, index_above: u64) -> Self {
        let CreateFsm {
            plugin,
            config,
            limits,
        } = spec;
        Self {
            plugin,
            config,
            limits,
            index_above,
            replicas: None,
            exact_replicas: false,
            placement: None,
        }
    }
}

/// A link between two fsms of a restore.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct LinkToRestore {
    /// The sender, with its tenant.
    pub from: String,
    /// The name of the link.
    pub name: String,
    /// The receiver, with its tenant.
    pub to: String,
    /// The size of the queue.
    pub queue_bytes: u64,
}

/// Response to `GET /v1/operations`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct OperationList {
    /// The operations in progress, and the last ones that have ended.
    pub operations: Vec<OperationInfo>,
}

/// An operation and its progress.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct OperationInfo {
    /// The id, which is higher for later operations.
    pub id: u64,
    /// `restore`, `unlink`, `remove` or `cancel-restore`. Later releases may add kinds.
    pub kind: String,
    /// `preparing`, `committed`, `done` or `aborted`. Later releases may add phases.
    pub phase: String,
    /// Whether the operation is in progress, and so locks its fsms.
    pub active: bool,
    /// When the operation began, in milliseconds since the Unix epoch.
    pub began_ms: u64,
    /// The fsms that take part.
    pub fsms: Vec<String>,
    /// The fsms that have not completed the current phase.
    pub waits_for: Vec<String>,
    /// The log index at which each fsm has applied the operation.
    pub indexes: BTreeMap<String, u64>,
    /// Why the operation has failed. Shown only to callers who may deploy its fsms.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<Problem>,
    /// The fsm that has caused the failure, if a single one has.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failed_fsm: Option<String>,
}

impl fmt::Display for OperationInfo {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "operation {} ({} {}) is {}",
            self.id,
            self.kind,
            listed(&self.fsms),
            self.phase
        )?;
        if !self.waits_for.is_empty() {
            write!(f, ", and waits for {}", listed(&self.waits_for))?;
        }
        Ok(())
    }
}

fn listed(fsms: &[String]) -> String {
    let (named, others) = fsms.split_at(fsms.len().min(MAX_NAMED_FSMS));
    match others.len() {
        0 => named.join(", "),
        more => format!("{} and {more} more", named.join(", ")),
    }
}
