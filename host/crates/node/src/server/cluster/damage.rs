//! Remembers which groups could not send a corrupt snapshot, so that `coracle health` knows which groups to examine.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use coracle_proto::GroupId;
use tokio::time::Instant;

/// How long a failure is remembered. A leader keeps retrying, but each attempt reads the whole snapshot.
const RETENTION: Duration = Duration::from_secs(600);

/// The time at which each group's snapshot was last found to be corrupt.
#[derive(Debug, Default)]
pub(crate) struct DamagedSnapshots(Mutex<BTreeMap<GroupId, Instant>>);

impl DamagedSnapshots {
    pub(crate) fn record(&self, group: GroupId) {
        self.recent().insert(group, Instant::now());
    }

    /// Returns the groups with recent damage, which may have been repaired since.
    pub(crate) fn groups(&self) -> BTreeSet<GroupId> {
        self.recent().keys().copied().collect()
    }

    fn recent(&self) -> MutexGuard<'_, BTreeMap<GroupId, Instant>> {
        let mut found = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        found.retain(|_, at| at.elapsed() < RETENTION);
        found
    }
}
