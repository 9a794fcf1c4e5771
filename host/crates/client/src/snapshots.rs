//! Request and response types for snapshots and restores.

use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::DigestHex;

/// The maximum number of snapshot bytes transferred in one request.
pub const SNAPSHOT_PART_BYTES: usize = 4 << 20;

/// The maximum index above which a new log may start. This leaves 2^52 further indexes that JSON numbers represent
/// exactly.
pub const MAX_INDEX_ABOVE: u64 = 1 << 52;

/// The [exact](crate::Exact::word) state of an fsm that was [created for a
/// restore](crate::Client::create_fsm_for_restore) and has not been restored yet.
pub const AWAITING_RESTORE: &str = "awaiting_restore";

/// Returns the extra timeout for a request that processes a file of size `bytes`: one second per full MiB.
pub fn time_for_bytes(bytes: u64) -> Duration {
    Duration::from_secs(bytes >> 20)
}

/// A snapshot of an fsm on one node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SnapshotInfo {
    /// Last log index in the snapshot.
    pub index: u64,
    /// The term of the snapshot's last entry.
    pub term: u64,
    /// The time of the snapshot's last entry, in nanoseconds since the Unix epoch.
    pub time: u64,
    /// The group of the fsm.
    pub group: u64,
    /// The plugin that wrote the snapshot.
    pub plugin: DigestHex,
    /// The size of the snapshot file.
    pub bytes: u64,
    /// The digest in the file's trailer.
    pub digest: DigestHex,
    /// Whether the snapshot contains only a memory image. Restoring such a snapshot requires the plugin that wrote it.
    #[serde(default)]
    pub image_only: bool,
}

/// Body of `POST /v1/fsms/{fsm}/snapshot`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct TakeSnapshot {
    /// Includes the portable state, which other plugins can restore, even if the fsm normally uses memory images.
    pub export: bool,
}

/// The snapshots of an fsm on one node, oldest first.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SnapshotList {
    /// The node.
    pub node: u64,
    /// The snapshots, oldest first.
    pub snapshots: Vec<SnapshotInfo>,
}

/// Response to a part of an upload.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct UploadReceived {
    /// The number of bytes received so far, which is the offset of the next part.
    pub received: u64,
}

/// Body of `POST /v1/fsms/{fsm}/restore`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Restore {
    /// The digest of the uploaded snapshot. The field uses its old name, which every release accepts.
    pub image: DigestHex,
    /// Rejects the restore if the fsm has applied any command.
    #[serde(default)]
    pub fresh: bool,
}

/// The response to a completed restore.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Restored {
    /// The log index at which the state was replaced.
    pub index: u64,
}
