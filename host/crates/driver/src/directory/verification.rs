//! The cluster's lineage and backup verification status. Requires the feature `verified-backups`.
//!
//! A cluster's *lineage* identifies it in backups, and lists the clusters that it was restored from. The *directory* is
//! the cluster's replicated metadata, kept by Raft group 0.

use coracle_proto::Index;
use serde::{Deserialize, Serialize};

use super::backups::Backups;
use super::state::DirectoryState;

/// The maximum number of ancestors that a restored cluster records.
pub const MAX_ANCESTORS: usize = 32;

/// The time between two verifications, unless the schedule says otherwise.
pub const DEFAULT_VERIFY_SECONDS: u64 = 24 * 60 * 60;

/// Distinguishes this cluster's backups from those of any other cluster, even one with the same name.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lineage {
    /// The directory's index when the cluster got its lineage.
    pub index: Index,
    /// The time of that entry, in microseconds since 1970.
    pub time: u64,
    /// The clusters from which this one was restored, nearest first.
    pub ancestors: Vec<Parting>,
}

/// An ancestor, and its backup from which the successor was restored.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Parting {
    pub cluster: String,
    /// See [`Identity`](crate::backups::Identity).
    pub born: u64,
    pub index: Index,
    pub time: u64,
    pub sequence: u64,
}

/// The verification interval and the latest results.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Verification {
    pub every_seconds: u64,
    pub found: Verified,
}

/// What the last run has found in the repository.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Verified {
    /// When the newest backup that is known to restore began, in seconds since 1970.
    pub time: Option<u64>,
    /// The number of backups that are known to be unrestorable.
    pub hurt: u32,
    /// Whether the credentials lack permission to delete, so that old backups are not pruned.
    pub may_not_delete: bool,
}

impl Verification {
    /// Returns the directory's record, or one with the default interval if it has none yet.
    pub fn of(directory: &DirectoryState) -> Self {
        Self::or_default(directory.verification)
    }

    pub(super) fn or_default(recorded: Option<Self>) -> Self {
        recorded.unwrap_or(Self {
            every_seconds: DEFAULT_VERIFY_SECONDS,
            found: Verified::default(),
        })
    }

    /// The seconds since the newest backup that is known to restore, or else since one could have been recorded.
    pub fn age(&self, directory: &DirectoryState, now: u64) -> u64 {
        let scheduled = directory.backups.as_ref().map(|backups| backups.since);
        let recorded = directory
            .lineage
            .as_ref()
            .map(|lineage| lineage.time / 1_000_000);
        now.saturating_sub(self.found.time.or(scheduled.max(recorded)).unwrap_or(now))
    }

    /// Seconds between two verifications. Each follows a backup.
    pub fn interval(&self, backups: &Backups) -> u64 {
        self.every_seconds.max(backups.schedule.every_seconds)
    }
}
