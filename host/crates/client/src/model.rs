//! Request and reply bodies about fsms, plugins and the state of a node.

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

/// Error for a text that is no SHA-256 in hex.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{text:?} is not a sha-256: want 64 lower-case hex digits")]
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

/// Longest name of an fsm, without that of its tenant.
const MAX_NAME: usize = 63;

/// Names of tenants and principals, as a pattern for the description of the interface.
pub const NAME_PATTERN: &str = "^[a-z][a-z0-9_-]{0,62}$";

/// What [`check_fsm_name`] accepts, likewise.
pub const FSM_NAME_PATTERN: &str = "^([a-z][a-z0-9_-]{0,62}/)?[a-z][a-z0-9_-]{0,62}$";

/// Error for a text that cannot be the name of an fsm.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "{name:?} is not a name for an fsm: want 1 to {MAX_NAME} of a-z, 0-9, '-', '_', \
     beginning with a letter, behind the name of its tenant if it has one: shop/orders"
)]
pub struct InvalidName {
    name: String,
}

/// Checks the name of an fsm. Names are kept plain, because they appear in paths, files and
/// metrics.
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

/// A plugin that the cluster has.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PluginInfo {
    /// SHA-256 of its bytes.
    pub digest: DigestHex,
    /// The name that the plugin gives itself.
    pub name: String,
    /// The version that the plugin gives itself.
    pub version: String,
    /// Its size.
    pub bytes: u64,
    /// Who has signed it: public ed25519 keys in hex.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub signers: Vec<String>,
}

/// Body of `POST /v1/plugins/{sha256}/signatures`: somebody vouches for a plugin.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SignPlugin {
    /// A line of the file that `coracle plugin sign` writes: the public ed25519 key and the signature, in hex.
    #[schemars(regex(pattern = "^[0-9a-f]{64} [0-9a-f]{128}$"))]
    pub signature: String,
}

/// Reply of `GET /v1/plugins`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PluginList {
    /// Sorted by digest.
    pub plugins: Vec<PluginInfo>,
}

/// Reply of `GET /v1/plugins/{sha256}/staging`: how far the nodes are with a plugin.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Staging {
    /// Sorted by id.
    pub nodes: Vec<NodeStaging>,
}

/// How far one node is with a plugin.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NodeStaging {
    /// The node.
    pub node: u64,
    /// What it does.
    #[serde(deserialize_with = "crate::nearest::word")]
    pub stage: Stage,
    /// For how long it has done so, if it waits or compiles.
    pub seconds: u64,
}

/// What a node does with a plugin.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Stage {
    /// It has no such plugin, or not yet.
    Missing,
    /// It compiles another one first.
    Waiting,
    /// It compiles the plugin.
    Compiling,
    /// The plugin is stored, and was compiled.
    Ready,
    /// It did not say in time, or cannot.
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

/// An fsm.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct FsmInfo {
    /// Its name.
    pub name: String,
    /// Its Raft group.
    pub group: u64,
    /// The plugin that runs it.
    pub plugin: DigestHex,
    /// The plugin's settings.
    #[serde(default)]
    pub config: BTreeMap<String, String>,
    /// What it may use, by name.
    #[serde(default)]
    pub limits: BTreeMap<String, u64>,
    /// Its state on the node that was asked.
    #[serde(deserialize_with = "crate::nearest::word")]
    pub state: FsmState,
}

/// Reply of `GET /v1/fsms`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct FsmList {
    /// Sorted by name.
    pub fsms: Vec<FsmInfo>,
}

/// Reply of `DELETE /v1/fsms/{fsm}`.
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

/// Reply to an upgrade that is in force.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Upgraded {
    /// The log index from which on the new plugin runs.
    pub index: u64,
    /// Why the old plugin could not save its state, if so. The new one has then begun with the last snapshot and repeated the
    /// commands since, and may have come to another state.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unsaved: Option<String>,
}

/// Body of `PATCH /v1/fsms/{fsm}/limits`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SetLimits {
    /// The new values by name; others stay.
    pub limits: BTreeMap<String, u64>,
}

/// Reply to limits that are in force.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LimitsSet {
    /// The log index from which on the fsm has them.
    pub index: u64,
}

/// Body of `POST /v1/fsms/{fsm}/trust`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Trust {
    /// The node whose state is to count.
    pub node: u64,
}

/// Reply of `POST /v1/fsms/{fsm}/trust`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Trusted {
    /// The nodes that give their state up for it.
    pub outvoted: Vec<u64>,
}

/// Body of `POST /v1/fsms/{fsm}/skip`: an entry of its log at which the fsm stands still.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Skip {
    /// Its log index.
    pub index: u64,
    /// Also if a node does not answer, which may have applied it.
    #[serde(default)]
    pub force: bool,
}

/// Reply once the fsm goes on without the entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Skipped {
    /// The log index of the entry that was skipped.
    pub index: u64,
}

/// Reply to a snapshot that was taken.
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
    /// The fsm serves.
    Running,
    /// The node has to fetch the plugin first.
    AwaitingPlugin,
    /// Commands are refused on every node, and queries served.
    Suspended,
    /// The fsm stands still on this node and goes on by itself when it can: it needs memory, room on the disk,
    /// a snapshot of another node, or a newer release of Coracle.
    Waiting,
    /// A fault of this node has stopped the fsm here.
    Halted,
    /// This node's replica has diverged from the majority. It goes on by itself, from a snapshot of another node.
    Quarantined,
    /// The replicas have diverged and no majority of them agrees, so the fsm stands still.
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

/// Reply of `GET /v1/status`: how one node sees the cluster. Needs no leader.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Status {
    /// The node that answers.
    pub node: u64,
    /// Leader of group 0, if known.
    pub leader: Option<u64>,
    /// Term of group 0.
    pub term: u64,
    /// Its fsms, sorted by name.
    pub fsms: Vec<FsmStatus>,
    /// Fsyncs of the log since the node started.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fsyncs: Option<u64>,
    /// What `coracle recover` did to the node's data folder, if it was used.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recovered: Option<RecoveredInfo>,
}

/// The result of `coracle recover`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RecoveredInfo {
    /// The time, in seconds since the Unix epoch.
    pub at: u64,
    /// The only voters from then on.
    pub survivors: Vec<u64>,
    /// The nodes that were removed for ever.
    pub removed: Vec<u64>,
}

/// One fsm as one node sees it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct FsmStatus {
    /// Its name.
    pub name: String,
    /// Its Raft group.
    pub group: u64,
    /// Its state on this node.
    #[serde(deserialize_with = "crate::nearest::word")]
    pub state: FsmState,
    /// Leader of its group, if known.
    pub leader: Option<u64>,
    /// Term of its group.
    pub term: u64,
    /// Digest of the plugin that runs it, in hex.
    pub plugin: String,
    /// Last index applied here.
    pub applied_index: u64,
    /// The log index at which it stands still here, if that entry can be skipped.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stuck_index: Option<u64>,
    /// First index in the log here.
    pub first_index: u64,
    /// Last index in the newest snapshot here; zero if there is none.
    pub snapshot_index: u64,
    /// Head of the outcome chain at `applied_index`, in hex.
    pub chain: String,
    /// Heads at the last 64 multiples of 256, oldest first, to compare under load.
    pub chains: Vec<ChainHead>,
}

/// Head of the outcome chain at one index.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ChainHead {
    /// The index.
    pub index: u64,
    /// The head, in hex.
    pub head: String,
}

/// One check of a probe.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Check {
    /// The name of the check.
    pub name: String,
    /// Whether it passed.
    pub ok: bool,
    /// The reason if it failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub detail: Option<String>,
}

/// Reply of `GET /livez` and `GET /readyz`.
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
