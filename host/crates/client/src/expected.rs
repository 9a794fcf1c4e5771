//! The condition of a request that replaces a setting.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use sha2::{Digest as _, Sha256};

use crate::{BackupStatus, DigestHex, HookHosts, ReplicaRule};

/// The value that a setting must still have for a request to replace it, sent as the header `Coracle-Expected`.
///
/// If the value differs, the request fails with the exact code `setting-changed`. Older nodes ignore the condition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Expected(Option<DigestHex>);

impl Expected {
    /// Expects that the tenant or the backup schedule does not exist.
    pub const ABSENT: Self = Self(None);

    /// Expects a tenant with these quotas.
    pub fn quotas(quotas: &BTreeMap<String, u64>) -> Self {
        Self::entries(quotas.iter().map(|(name, value)| format!("{name}={value}")))
    }

    /// Expects these webhook hosts.
    pub fn hook_hosts(list: &HookHosts) -> Self {
        Self::entries(list.hosts.iter().cloned())
    }

    /// Expects this placement rule. A tenant's rule has no `replace_after_seconds`.
    pub fn placement(rule: ReplicaRule, replace_after_seconds: Option<u64>) -> Self {
        let fields = [
            ("replicas", rule.replicas.map(u64::from)),
            ("min", rule.min.map(u64::from)),
            ("max", rule.max.map(u64::from)),
            ("replace_after_seconds", replace_after_seconds),
        ];
        Self::entries(
            fields
                .into_iter()
                .filter_map(|(name, value)| Some(format!("{name}={}", value?))),
        )
    }

    /// Expects the backup schedule of this status, and that pruning is or is not suspended as in the status.
    pub fn backup_schedule(status: &BackupStatus) -> Self {
        let Some(schedule) = &status.schedule else {
            return Self::ABSENT;
        };
        let entries = [
            Some(format!("to={}", schedule.to)),
            Some(format!("every_seconds={}", schedule.every_seconds)),
            Some(format!("keep={}", schedule.keep)),
            schedule
                .key_file
                .as_ref()
                .map(|file| format!("key_file={file}")),
            schedule
                .verify_every_seconds
                .map(|seconds| format!("verify_every_seconds={seconds}")),
            status
                .pruning_suspended
                .then(|| "pruning_suspended=true".into()),
        ];
        Self::entries(entries.into_iter().flatten())
    }

    /// Hashes the entries, because a full list of hosts would not fit into a header.
    fn entries(entries: impl Iterator<Item = String>) -> Self {
        let mut entries = Vec::from_iter(entries);
        entries.sort_unstable();
        Self(Some(DigestHex(Sha256::digest(entries.join(",")).into())))
    }
}

impl fmt::Display for Expected {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            Some(digest) => write!(f, "{digest}"),
            None => f.write_str("none"),
        }
    }
}

impl FromStr for Expected {
    type Err = <DigestHex as FromStr>::Err;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        (text != "none").then(|| text.parse()).transpose().map(Self)
    }
}
