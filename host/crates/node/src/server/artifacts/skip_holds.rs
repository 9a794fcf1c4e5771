//! Records the entries that are about to be skipped, so that a restarted replica does not apply them.
//!
//! An operator can skip an entry that no replica can apply (`coracle fsm skip`). A *hold* keeps a replica stopped
//! before that entry until the leader has decided, so that no replica applies an entry that the others skip.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use anyhow::Context as _;
use coracle_driver::Disk;
use coracle_driver::task::WaiterId;
use coracle_proto::{GroupId, Index};
use tokio::time::Instant;

use crate::server::state_file;

/// The file in the data directory, with a list of `[GROUP, INDEX]` pairs.
const FILE: &str = "skips.json";

/// The waiter id of a hold that is restored when a worker starts. No client gets this id.
pub(crate) const RESUMED_HOLD: WaiterId = WaiterId(u64::MAX);

/// For each group, the entry and the time at which this process learned of the hold.
type Holds = BTreeMap<GroupId, (Index, Instant)>;

#[derive(Debug)]
pub(crate) struct SkipHolds {
    disk: Arc<dyn Disk>,
    holds: Mutex<Holds>,
    /// Held while the file is written, so that readers do not wait for the disk.
    writing: Mutex<()>,
}

impl SkipHolds {
    pub(super) fn open(disk: Arc<dyn Disk>) -> anyhow::Result<Self> {
        let found = state_file::read(&*disk, FILE)?
            .map(|bytes| decode(&bytes, Instant::now()))
            .transpose();
        let found = found.with_context(|| {
            format!("{FILE} in the data directory is damaged: remove the file when no `coracle fsm skip` is in \
                 progress")
        })?;
        Ok(Self {
            disk,
            holds: Mutex::new(found.unwrap_or_default()),
            writing: Mutex::default(),
        })
    }

    pub(crate) fn list(&self) -> Holds {
        self.holds().clone()
    }

    /// Durably records a hold.
    pub(crate) fn insert(&self, group: GroupId, index: Index) -> io::Result<()> {
        self.update(|holds| {
            holds.insert(group, (index, Instant::now()));
        })
    }

    /// Removes a hold, unless it was renewed after `since`.
    pub(crate) fn remove(&self, group: GroupId, since: Instant) -> io::Result<()> {
        self.update(|holds| holds.retain(|held, (_, renewed)| *held != group || *renewed > since))
    }

    fn update(&self, change: impl FnOnce(&mut Holds)) -> io::Result<()> {
        let _writing = self.writing.lock();
        change(&mut self.holds());
        state_file::replace(&*self.disk, FILE, &encode(&self.list()))
    }

    fn holds(&self) -> MutexGuard<'_, Holds> {
        self.holds.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn encode(holds: &Holds) -> Vec<u8> {
    let pairs = Vec::from_iter(holds.iter().map(|(group, (index, _))| (group.0, *index)));
    serde_json::to_vec(&pairs).expect("invariant: the value is serializable")
}

pub(crate) fn decode(bytes: &[u8], now: Instant) -> serde_json::Result<Holds> {
    let pairs: Vec<(u64, Index)> = serde_json::from_slice(bytes)?;
    Ok(pairs
        .into_iter()
        .map(|(group, index)| (GroupId(group), (index, now)))
        .collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn holds_have_their_golden_bytes() {
        let now = Instant::now();
        coracle_golden::check(
            "../../golden/skips.v1.hex",
            &[("one", Holds::from([(GroupId(9), (7, now))]))],
            encode,
            |bytes| decode(bytes, now).unwrap(),
        );
    }
}
