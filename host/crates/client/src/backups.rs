//! Backups, and the schedule by which a cluster takes them. Times are seconds since the Unix epoch.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Body of `POST /v1/backups/inventory`. With neither field, it is all that the token is good for.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct BackupOf {
    /// Only this tenant.
    pub tenant: Option<String>,
    /// Only this fsm.
    pub fsm: Option<String>,
}

/// Body of `PUT /v1/backups/schedule`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct BackupSchedule {
    /// `s3://BUCKET/PREFIX`, or the whole path of a folder that all nodes share.
    pub to: String,
    /// From the beginning of one backup to that of the next.
    #[schemars(range(min = 1))]
    pub every_seconds: u64,
    /// How many of its backups stay.
    #[schemars(range(min = 1))]
    pub keep: u32,
    /// The whole path of the file with the key, on every node. Without it nothing is encrypted.
    pub key_file: Option<String>,
    /// The time between two trial restores of the newest backup; a day without it. It takes the feature `verified-backups`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1))]
    pub verify_every_seconds: Option<u64>,
}

impl BackupSchedule {
    /// One without a key.
    pub fn new(to: &str, every_seconds: u64, keep: u32) -> Self {
        Self {
            to: to.to_owned(),
            every_seconds,
            keep,
            key_file: None,
            verify_every_seconds: None,
        }
    }
}

/// Reply of `GET /v1/backups`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct BackupStatus {
    /// None if the cluster takes no backups by itself.
    pub schedule: Option<BackupSchedule>,
    /// The node that takes one now.
    pub running_on: Option<u64>,
    /// When the next one is due.
    pub next: Option<u64>,
    /// Of the last good one.
    pub age_seconds: Option<u64>,
    /// Runs that have failed in a row.
    pub failures: u32,
    /// The last runs, the newest first. Their backups may have been pruned since.
    pub runs: Vec<BackupRun>,
    /// Of the newest backup that was restored on trial. This and the next two take the feature `verified-backups`.
    #[serde(default)]
    pub verified_age_seconds: Option<u64>,
    /// Backups of the schedule that are known not to restore, and manifests that cannot be read.
    #[serde(default)]
    pub hurt: u32,
    /// Old backups stay, since the credentials may not delete.
    #[serde(default)]
    pub may_not_delete: bool,
    /// Old backups stay after a recovery, until the schedule is set again.
    #[serde(default)]
    pub pruning_suspended: bool,
}

/// One run of the schedule.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct BackupRun {
    /// When it began.
    pub began: u64,
    /// When it ended.
    pub ended: u64,
    /// Where it ran.
    pub node: u64,
    /// The id of the backup, if one was written.
    pub backup: Option<String>,
    /// How many fsms that holds.
    pub fsms: u64,
    /// Of their states.
    pub bytes: u64,
    /// What had to be written for it.
    pub written_bytes: u64,
    /// What went wrong, for people.
    pub error: Option<String>,
}
