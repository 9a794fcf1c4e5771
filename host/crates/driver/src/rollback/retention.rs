//! Enforces the age and size limits of rollback data, and removes data that the directory no longer needs.
//!
//! A *revision* is an upgrade, restore or rollback in an fsm's history. The *directory* is the cluster's replicated
//! metadata, kept by Raft group 0.

use std::collections::{BTreeMap, BTreeSet};

use coracle_proto::{GroupId, Index};

use super::replica::{Replica, add_millis};
use crate::directory::{DirectoryState, History, HistoryStep, Release};

/// A size is reported to the directory once it has grown by more than one part in this many.
const REPORTED_PARTS: u64 = 8;

/// The revision snapshots on a node, by group and index, and whether the node has the subsequent log.
pub type LocalRevisions = BTreeMap<(GroupId, Index), bool>;

/// A task to perform before the next poll, which requests it again if it failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RetentionTask {
    /// [Resolve](super::revising::settle) the pending revision, unless a change is in progress.
    Settle(GroupId),
    Note(GroupId, HistoryStep),
    /// Measure this data, and report its size to [`Retention::measured`].
    Measure(RetainedRange),
    /// Apply all that the directory has committed by now, and tell [`Retention::caught_up`].
    CatchUp,
    /// Remove the snapshot at this index, and release the retained log.
    Remove(GroupId, Index),
}

/// A part of an upgrade's rollback data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RetainedRange {
    pub group: GroupId,
    pub upgrade: Index,
    /// The index after which to measure entries, or `None` to measure the upgrade's snapshot and the entries after it.
    pub after: Option<Index>,
    pub through: Index,
}

/// Manages the rollback data of one node.
#[derive(Debug, Default)]
pub struct Retention {
    max_ms: u64,
    max_bytes: u64,
    /// The last entry that was measured for each kept state, and the bytes of that state and its log.
    sizes: BTreeMap<(GroupId, Index), (Index, u64)>,
    /// The bytes of the table files that only a kept state still links. They count toward the tenant's quota, but not
    /// toward `max_bytes`, or the first merge of large tables would always prevent a replay.
    unshared: BTreeMap<(GroupId, Index), u64>,
    /// The snapshots that the last poll found unneeded.
    unneeded: BTreeSet<(GroupId, Index)>,
    has_caught_up: bool,
}

impl Retention {
    /// Creates the policy from the settings `snapshot.rollback_ms` and `snapshot.rollback_bytes`.
    pub fn new(max_ms: u64, max_bytes: u64) -> Self {
        Self {
            max_ms,
            max_bytes,
            ..Self::default()
        }
    }

    /// Returns the tasks to perform now. `time` is in nanoseconds since the Unix epoch.
    pub fn poll(
        &mut self,
        time: u64,
        directory: &DirectoryState,
        replica: impl Fn(GroupId) -> Option<Replica>,
        local: &LocalRevisions,
    ) -> Vec<RetentionTask> {
        self.sizes
            .retain(|place, _| local.get(place) == Some(&true));
        self.unshared.retain(|place, _| local.contains_key(place));
        let mut tasks = Vec::new();
        for (group, history) in directory.histories.iter() {
            if (history.pending.is_some() || history.kept.is_some())
                && let Some(replica) = replica(*group)
            {
                let due = replica
                    .leads
                    .then(|| self.leader_tasks(time, *group, history));
                match due.flatten() {
                    Some(chore) => tasks.push(chore),
                    // Every replica measures, because the leader may have no rollback data.
                    None => {
                        tasks.extend(self.check_size((*group, history), replica.applied, local))
                    }
                }
            }
        }
        tasks.extend(self.sweep(directory, local));
        tasks
    }

    pub fn measured(&mut self, range: RetainedRange, bytes: u64) {
        let size = self.sizes.entry((range.group, range.upgrade));
        let size = size.or_default();
        *size = (range.through, size.1.saturating_add(bytes));
    }

    /// Records the bytes of the table files that the state kept for this upgrade no longer shares with its fsm.
    pub fn measured_tables(&mut self, group: GroupId, upgrade: Index, bytes: u64) {
        self.unshared.insert((group, upgrade), bytes);
    }

    pub fn caught_up(&mut self) {
        self.has_caught_up = true;
    }

    fn leader_tasks(&self, time: u64, group: GroupId, history: &History) -> Option<RetentionTask> {
        if history.pending.is_some() {
            return Some(RetentionTask::Settle(group));
        }
        let upgrade = history.upgrade()?;
        let is_over =
            time >= add_millis(upgrade.time, self.max_ms) && history.probation().is_none();
        is_over.then_some(RetentionTask::Note(
            group,
            HistoryStep::Expire(upgrade.index),
        ))
    }

    fn check_size(
        &self,
        (group, history): (GroupId, &History),
        applied: Index,
        local: &LocalRevisions,
    ) -> Vec<RetentionTask> {
        let kept = history.kept.filter(|kept| kept.released.is_none());
        let Some(kept) = kept.filter(|kept| local.get(&(group, kept.upgrade)) == Some(&true))
        else {
            return Vec::new();
        };
        let (upgrade, through) = (kept.upgrade, applied.max(kept.upgrade));
        let (after, bytes) = self.sizes.get(&(group, upgrade)).copied().unzip();
        let tables = self.unshared.get(&(group, upgrade)).copied().unwrap_or(0);
        let total = bytes.unwrap_or(0).saturating_add(tables);
        let step = match bytes.unwrap_or(0) {
            bytes if bytes > self.max_bytes => {
                Some(HistoryStep::Release(upgrade, Release::TooLarge))
            }
            _ if total > kept.bytes.saturating_add(kept.bytes / REPORTED_PARTS) => {
                Some(HistoryStep::Measure(upgrade, total))
            }
            _ => None,
        };
        let range = RetainedRange {
            group,
            upgrade,
            after,
            through,
        };
        let measure = (after < Some(through)).then_some(RetentionTask::Measure(range));
        let note = step.map(|step| RetentionTask::Note(group, step));
        note.into_iter().chain(measure).collect()
    }

    /// Removes the snapshots that are unneeded both before and after catching up with the directory. The directory
    /// records a revision before its entry is logged, but this node's copy may lag.
    fn sweep(&mut self, directory: &DirectoryState, local: &LocalRevisions) -> Vec<RetentionTask> {
        let is_wanted = |(group, index): (GroupId, Index)| {
            let history = directory.histories.get(group);
            history.is_some_and(|history| history.wants(index))
        };
        let useless = local
            .iter()
            .filter(|(place, has_log)| !(**has_log && is_wanted(**place)));
        let (sure, unneeded): (BTreeSet<_>, BTreeSet<_>) = useless
            .map(|(place, _)| *place)
            .partition(|place| self.has_caught_up && self.unneeded.contains(place));
        let catch_up = (!unneeded.is_empty()).then_some(RetentionTask::CatchUp);
        (self.unneeded, self.has_caught_up) = (unneeded, false);
        let removals = sure
            .into_iter()
            .map(|snapshot| RetentionTask::Remove(snapshot.0, snapshot.1));
        removals.chain(catch_up).collect()
    }
}

/// The former name of `LocalRevisions`.
#[deprecated(note = "renamed to `LocalRevisions`")]
pub use LocalRevisions as KeptHere;
/// The former name of `RetainedRange`.
#[deprecated(note = "renamed to `RetainedRange`")]
pub use RetainedRange as Stretch;
/// The former name of `RetentionTask`.
#[deprecated(note = "renamed to `RetentionTask`")]
pub use RetentionTask as Chore;
