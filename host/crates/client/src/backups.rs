//! Backups, and the schedule by which a cluster takes them. Times are seconds since the Unix epoch.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Body of `POST /v1/backups/inventory`. An empty object selects everything that the caller's token covers.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct BackupOf {
    /// Restricts the backup to this tenant.
    pub tenant: Option<String>,
    /// Restricts the backup to this fsm.
    pub fsm: Option<String>,
}

/// Body of `PUT /v1/backups/schedule`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct BackupSchedule {
    /// The destination: `s3://BUCKET/PREFIX`, or the absolute path of a directory that all nodes share.
    pub to: String,
    /// The interval between the starts of consecutive backups.
    #[schemars(range(min = 1))]
    pub every_seconds: u64,
    /// The number of scheduled backups to retain.
    #[schemars(range(min = 1))]
    pub keep: u32,
    /// The absolute path of the encryption key file, which must exist on every node. If absent in a request, the
    /// schedule keeps its present key. If absent in a response, backups are not encrypted.
    pub key_file: Option<String>,
    /// Refuses encryption. A request needs this to drop the schedule's key, or to begin a location on S3 without a key.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub no_encryption: bool,
    /// The interval between test restores of the newest backup. The default is one day. Requires the feature
    /// `verified-backups`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1))]
    pub verify_every_seconds: Option<u64>,
}

impl BackupSchedule {
    /// Creates a schedule that keeps the key of the present schedule, if there is one.
    pub fn new(to: &str, every_seconds: u64, keep: u32) -> Self {
        Self {
            to: to.to_owned(),
            every_seconds,
            keep,
            key_file: None,
            no_encryption: false,
            verify_every_seconds: None,
        }
    }
}

/// Response to `GET /v1/backups`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct BackupStatus {
    /// The backup schedule, if one is set.
    pub schedule: Option<BackupSchedule>,
    /// The last schedule, while scheduled backups are turned off.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ended_schedule: Option<BackupSchedule>,
    /// The node that is currently taking a backup, if any.
    pub running_on: Option<u64>,
    /// The due time of the next backup, in seconds since the Unix epoch.
    pub next: Option<u64>,
    /// The age of the last successful backup.
    pub age_seconds: Option<u64>,
    /// The number of consecutive failed runs.
    pub failures: u32,
    /// The most recent runs, newest first. Their backups may have been pruned since.
    pub runs: Vec<BackupRun>,
    /// The age of the newest backup that passed a test restore. Requires the feature `verified-backups`.
    #[serde(default)]
    pub verified_age_seconds: Option<u64>,
    /// The number of damaged backups: scheduled backups that are known not to restore, and unreadable manifests.
    /// Requires the feature `verified-backups`.
    #[serde(default)]
    pub hurt: u32,
    /// Whether old backups cannot be pruned because the credentials lack permission to delete. Requires the feature
    /// `verified-backups`.
    #[serde(default)]
    pub may_not_delete: bool,
    /// Whether pruning is suspended after a recovery. Setting the schedule again resumes pruning.
    #[serde(default)]
    pub pruning_suspended: bool,
}

/// One run of the backup schedule.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct BackupRun {
    /// The start time, in seconds since the Unix epoch.
    pub began: u64,
    /// The end time, in seconds since the Unix epoch.
    pub ended: u64,
    /// The node that performed the run.
    pub node: u64,
    /// The id of the backup, if one was written.
    pub backup: Option<String>,
    /// The number of fsms in the backup.
    pub fsms: u64,
    /// The total size of the fsms' states.
    pub bytes: u64,
    /// The number of bytes that the run wrote to the backup location.
    pub written_bytes: u64,
    /// A human-readable description of the failure, if any.
    pub error: Option<String>,
}
