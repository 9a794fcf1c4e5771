//! Request and response types for fsms, plugins and node status.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use data_encoding::HEXLOWER;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// SHA-256 of a plugin's bytes, or the digest in a snapshot file's trailer, as 64 lower-case hex digits on the wire.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(into = "String", try_from = "String")]
#[schemars(with = "String", extend("pattern" = "^[0-9a-f]{64}$"))]
pub struct DigestHex(pub [u8; 32]);

/// The error from parsing an invalid SHA-256 digest.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{text:?} is not a sha-256 digest: expected 64 lower-case hex digits")]
pub struct InvalidDigest {
    text: String,
}

impl fmt::Display for DigestHex {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&HEXLOWER.encode(&self.0))
    }
}

impl fmt::Debug for DigestHex {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl FromStr for DigestHex {
    type Err = InvalidDigest;

    fn from_str(text: &str) -> Result<Self, InvalidDigest> {
        HEXLOWER
            .decode(text.as_bytes())
            .ok()
            .and_then(|bytes| <[u8; 32]>::try_from(bytes).ok())
            .map(Self)
            .ok_or_else(|| InvalidDigest {
                text: text.chars().take(80).collect(),
            })
    }
}

impl TryFrom<String> for DigestHex {
    type Error = InvalidDigest;

    fn try_from(text: String) -> Result<Self, InvalidDigest> {
        text.parse()
    }
}

impl From<DigestHex> for String {
    fn from(digest: DigestHex) -> Self {
        digest.to_string()
    }
}

/// The maximum length of an fsm name, excluding the tenant prefix.
const MAX_NAME: usize = 63;

/// The regular expression for tenant and principal names in the OpenAPI document.
pub const NAME_PATTERN: &str = "^[a-z][a-z0-9_-]{0,62}$";

/// The regular expression for the names that [`check_fsm_name`] accepts.
pub const FSM_NAME_PATTERN: &str = "^([a-z][a-z0-9_-]{0,62}/)?[a-z][a-z0-9_-]{0,62}$";

/// The error for an invalid fsm name.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "{name:?} is not a valid fsm name: expected 1 to {MAX_NAME} characters from a-z, 0-9, '-', '_', beginning \
     with a letter, with an optional tenant prefix as in shop/orders"
)]
pub struct InvalidName {
    name: String,
}

/// Validates an fsm name. The character set is restricted because names appear in URLs, files and metrics.
pub fn check_fsm_name(name: &str) -> Result<(), InvalidName> {
    let ok = match name.split_once('/') {
        Some((tenant, fsm)) => is_plain(tenant) && is_plain(fsm),
        None => is_plain(name),
    };
    if ok {
        Ok(())
    } else {
        Err(InvalidName {
            name: name.chars().take(80).collect(),
        })
    }
}

fn is_plain(name: &str) -> bool {
    let plain = |b: u8| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'-' || b == b'_';
    name.len() <= MAX_NAME
        && name.bytes().next().is_some_and(|b| b.is_ascii_lowercase())
        && name.bytes().all(plain)
}

/// An uploaded plugin.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PluginInfo {
    /// The SHA-256 of the plugin file.
    pub digest: DigestHex,
    /// The name that the plugin declares.
    pub name: String,
    /// The version that the plugin declares.
    pub version: String,
    /// The size of the plugin file.
    pub bytes: u64,
    /// The public ed25519 keys that have signed the plugin, in hex.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub signers: Vec<String>,
}

/// Body of `POST /v1/plugins/{sha256}/signatures`, which adds a signature to a plugin.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SignPlugin {
    /// A line of the file that `coracle plugin sign` writes: the public ed25519 key and the signature, in hex.
    #[schemars(regex(pattern = "^[0-9a-f]{64} [0-9a-f]{128}$"))]
    pub signature: String,
}

/// Response to `GET /v1/plugins`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PluginList {
    /// The plugins, sorted by digest.
    pub plugins: Vec<PluginInfo>,
}

/// Response to `GET /v1/plugins/{sha256}/staging`: each node's progress in storing and compiling a plugin.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Staging {
    /// The nodes, sorted by id.
    pub nodes: Vec<NodeStaging>,
}

/// One node's progress in storing and compiling a plugin.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NodeStaging {
    /// The node.
    pub node: u64,
    /// The current stage.
    #[serde(deserialize_with = "crate::nearest::word")]
    pub stage: Stage,
    /// The time spent in the stage, if the node is waiting or compiling.
    pub seconds: u64,
}

/// The state of a plugin on one node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Stage {
    /// The node does not have the plugin.
    Missing,
    /// The node is compiling another plugin first.
    Waiting,
    /// The node is compiling the plugin.
    Compiling,
    /// The plugin is stored and compiled.
    Ready,
    /// The node did not respond in time, or cannot report its progress.
    Unknown,
}

/// Body of `PUT /v1/fsms/{fsm}`: a new fsm.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct CreateFsm {
    /// The plugin to run; it must have been uploaded.
    pub plugin: DigestHex,
    /// The plugin's settings.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub config: BTreeMap<String, String>,
    /// Limits that differ from the defaults, by name; `docs/reference/limits.md` lists them.
    #[serde(default)]
    pub limits: BTreeMap<String, u64>,
}

/// An fsm (replicated state machine).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct FsmInfo {
    /// The name of the fsm.
    pub name: String,
    /// The id of the fsm's Raft group.
    pub group: u64,
    /// The fsm's current plugin.
    pub plugin: DigestHex,
    /// The plugin's settings.
    #[serde(default)]
    pub config: BTreeMap<String, String>,
    /// The fsm's resource limits, by name.
    #[serde(default)]
    pub limits: BTreeMap<String, u64>,
    /// The fsm's state on the responding node.
    #[serde(deserialize_with = "crate::nearest::word")]
    pub state: FsmState,
}

/// Response to `GET /v1/fsms`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct FsmList {
    /// The fsms, sorted by name.
    pub fsms: Vec<FsmInfo>,
}

/// Response to `DELETE /v1/fsms/{fsm}`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Removed {
    /// The name of the fsm that was removed.
    pub name: String,
}

/// Body of `POST /v1/fsms/{fsm}/upgrade`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Upgrade {
    /// The new plugin; it must have been uploaded.
    pub plugin: DigestHex,
}

/// The response to a completed upgrade.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Upgraded {
    /// The log index at which the new plugin took over.
    pub index: u64,
    /// The error, if the old plugin could not save its state. In that case, the new plugin restored the last snapshot
    /// and replayed the later commands, which may have produced a different state.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unsaved: Option<String>,
}

/// Body of `PATCH /v1/fsms/{fsm}/limits`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SetLimits {
    /// The new values by name. Other limits are unchanged.
    pub limits: BTreeMap<String, u64>,
}

/// The response to a completed change of limits.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LimitsSet {
    /// The log index at which the limits took effect.
    pub index: u64,
}

/// Body of `POST /v1/fsms/{fsm}/trust`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Trust {
    /// The node whose state is accepted as correct.
    pub node: u64,
}

/// Response to `POST /v1/fsms/{fsm}/trust`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Trusted {
    /// The nodes that discard their state in favour of the trusted node's.
    pub outvoted: Vec<u64>,
}

/// Body of `POST /v1/fsms/{fsm}/skip`, which skips a log entry at which the fsm is stuck.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Skip {
    /// The index of the entry to skip.
    pub index: u64,
    /// Skips the entry even if a node is unreachable and may have applied it.
    #[serde(default)]
    pub force: bool,
}

/// The response to a completed skip.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Skipped {
    /// The log index of the entry that was skipped.
    pub index: u64,
}

/// Response to a snapshot that was taken.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Snapshotted {
    /// The last log index in the snapshot.
    pub index: u64,
}

/// The state of an fsm on one node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum FsmState {
    /// The group exists, and the state machine has not started yet.
    Starting,
    /// The fsm is serving requests.
    Running,
    /// The node has to fetch the plugin first.
    AwaitingPlugin,
    /// All nodes reject commands, but still serve queries.
    Suspended,
    /// The fsm is paused on this node and resumes automatically. The node needs memory, disk space, a snapshot from
    /// another node, or a newer release of Coracle.
    Waiting,
    /// The fsm has stopped on this node because of a local fault.
    Halted,
    /// This node's replica has diverged from the majority, and recovers automatically from another node's snapshot.
    Quarantined,
    /// The fsm has stopped because its replicas have diverged and no majority agrees.
    Diverged,
    /// The fsm is being removed.
    Retired,
    /// The fsm runs on other nodes.
    Elsewhere,
}

impl fmt::Display for FsmState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Starting => "starting",
            Self::Running => "running",
            Self::AwaitingPlugin => "awaiting_plugin",
            Self::Suspended => "suspended",
            Self::Waiting => "waiting",
            Self::Halted => "halted",
            Self::Quarantined => "quarantined",
            Self::Diverged => "diverged",
            Self::Retired => "retired",
            Self::Elsewhere => "elsewhere",
        })
    }
}

/// Response to `GET /v1/status`: how one node sees the cluster. Works without a leader.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Status {
    /// The responding node.
    pub node: u64,
    /// The leader of the cluster directory (group 0), if known.
    pub leader: Option<u64>,
    /// The term of the cluster directory (group 0).
    pub term: u64,
    /// The fsms, sorted by name.
    pub fsms: Vec<FsmStatus>,
    /// The number of log fsyncs since the node started.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fsyncs: Option<u64>,
    /// The result of `coracle recover`, if that was run on the node's data directory.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recovered: Option<RecoveredInfo>,
}

/// The result of `coracle recover`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RecoveredInfo {
    /// The time of the recovery, in seconds since the Unix epoch.
    pub at: u64,
    /// The surviving nodes, which became the only voters.
    pub survivors: Vec<u64>,
    /// The nodes that were permanently removed.
    pub removed: Vec<u64>,
}

/// One fsm as one node sees it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct FsmStatus {
    /// The name of the fsm.
    pub name: String,
    /// The id of the fsm's Raft group.
    pub group: u64,
    /// The fsm's state on this node.
    #[serde(deserialize_with = "crate::nearest::word")]
    pub state: FsmState,
    /// The fsm's leader, if known.
    pub leader: Option<u64>,
    /// The current Raft term.
    pub term: u64,
    /// The digest of the fsm's plugin, in hex.
    pub plugin: String,
    /// The last log index applied on this node.
    pub applied_index: u64,
    /// The index of the entry at which the fsm is stuck on this node, if the entry can be skipped.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stuck_index: Option<u64>,
    /// The first index in this node's log.
    pub first_index: u64,
    /// The last index in this node's newest snapshot, or 0 if there is no snapshot.
    pub snapshot_index: u64,
    /// The outcome chain (a running hash of command results) at `applied_index`, in hex.
    pub chain: String,
    /// The outcome chain at the last 64 indexes that are multiples of 256, oldest first. These allow comparing replicas
    /// whose applied indexes differ.
    pub chains: Vec<ChainHead>,
}

/// The value of the outcome chain (a running hash of command results) at one log index.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ChainHead {
    /// The index.
    pub index: u64,
    /// The hash, in hex.
    pub head: String,
}

/// One check of a liveness or readiness probe.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Check {
    /// The name of the check.
    pub name: String,
    /// Whether the check passed.
    pub ok: bool,
    /// The reason for the failure, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub detail: Option<String>,
}

/// Response to `GET /livez` and `GET /readyz`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Probe {
    /// Whether all checks passed.
    pub ok: bool,
    /// The checks.
    pub checks: Vec<Check>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_digest_is_64_lower_case_hex_digits_and_nothing_else() {
        let text = "00ff".repeat(16);
        assert_eq!(
            text.parse::<DigestHex>().map(|d| d.to_string()),
            Ok(text.clone())
        );
        for bad in [
            "",
            "00ff",
            &text[1..],
            &text.to_uppercase(),
            &format!("{text}00"),
        ] {
            assert!(bad.parse::<DigestHex>().is_err(), "{bad:?}");
        }
    }

    #[test]
    fn names_of_fsms_are_plain() {
        for good in ["kv", "a", "kv-2_x", "shop/orders"] {
            assert_eq!(check_fsm_name(good), Ok(()), "{good:?}");
        }
        for bad in [
            "",
            "KV",
            "2kv",
            "-kv",
            "a/",
            "/b",
            "a/b/c",
            "a.b",
            "a b",
            &"a".repeat(64),
        ] {
            assert!(check_fsm_name(bad).is_err(), "{bad:?}");
        }
    }

    #[test]
    fn an_unknown_leader_is_null_and_unknown_members_are_refused() {
        let status = Status {
            node: 1,
            leader: None,
            term: 0,
            fsms: Vec::new(),
            fsyncs: None,
            recovered: None,
        };
        let json = serde_json::to_string(&status).expect("status is json");
        assert_eq!(json, r#"{"node":1,"leader":null,"term":0,"fsms":[]}"#);
        let digest = "00".repeat(32);
        let unknown = format!(r#"{{"plugin":"{digest}","limit":{{"memory_bytes":1}}}}"#);
        let error = serde_json::from_str::<CreateFsm>(&unknown).expect_err("unknown member");
        assert!(error.to_string().contains("`limit`"), "{error}");
    }
}
