//! Garbage collection of old log rows.
//!
//! Rows are deleted only from the start of the table, up to the oldest commit with live records. A rarely written group
//! can therefore pin old rows. When it pins too much garbage, its live records are rewritten at the end of the table.
//!
//! Deletion blocks all groups, and one snapshot can turn gigabytes into garbage. Rows are therefore deleted in slices,
//! with other commits in between.
//!
//! A *commit* here is one atomic write to the node's log file, not a Raft commit. It is stored as *rows* of a redb
//! table.

use std::collections::{BTreeSet, VecDeque};

use coracle_proto::GroupId;

use crate::index::LogIndex;
use crate::row::row_count;

/// The storage overhead of each row.
const ROW_OVERHEAD_BYTES: u64 = 64;

/// The maximum live bytes rewritten per commit. The first group is rewritten even if it is larger.
const MAX_REBASE_BYTES: u64 = 1024 * 1024;

/// The multiple of `garbage_bytes` above which groups that pin old rows are rewritten.
const REBASE_FACTOR: u64 = 4;

/// The multiple of `garbage_bytes` by which a slice exceeds the bytes stored since the previous slice. This lets
/// deletion catch up, however large the commits are.
const SLICE_FACTOR: u64 = 2;

/// The number of commits from one slice to the next.
const SLICE_COMMITS: usize = 16;

/// Tracks the sizes of the stored commits and plans their deletion.
#[derive(Debug)]
pub(crate) struct Collector {
    /// First key and bytes of every commit in the table.
    commits: VecDeque<(u64, u64)>,
    stored_bytes: u64,
    /// The peak of `stored_bytes` since the file was last compacted, which approximates its disk usage.
    peak_bytes: u64,
    garbage_bytes: u64,
    /// The value of `stored_bytes` at which the groups are next checked for garbage.
    next_check: u64,
    /// The number of commits remaining before the next slice.
    commits_until_slice: usize,
}

/// The garbage collection work for the next commit.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Plan {
    /// The key below which all rows are garbage and are deleted.
    pub(crate) delete_below: Option<u64>,
    /// The groups whose live records are rewritten.
    pub(crate) rebase: Vec<GroupId>,
}

impl Collector {
    pub(crate) fn new(garbage_bytes: u64) -> Self {
        let garbage_bytes = garbage_bytes.max(1);
        Self {
            commits: VecDeque::new(),
            stored_bytes: 0,
            peak_bytes: 0,
            garbage_bytes,
            next_check: garbage_bytes,
            commits_until_slice: 0,
        }
    }

    /// Sets the peak size from the length of the existing file.
    pub(crate) fn in_file(self, peak_bytes: u64) -> Self {
        Self { peak_bytes, ..self }
    }

    pub(crate) fn stored_bytes(&self) -> u64 {
        self.stored_bytes
    }

    /// Records that the file was compacted.
    pub(crate) fn compacted(&mut self) {
        self.peak_bytes = self.stored_bytes;
    }

    /// Selects the groups whose rewrite, within `max_rewrite_bytes`, shrinks the file most. Returns `None` if the gain
    /// is less than `min_bytes` or less than a slice.
    pub(crate) fn select_groups_to_rewrite(
        &self,
        index: &LogIndex,
        max_rewrite_bytes: u64,
        min_bytes: u64,
    ) -> Option<Vec<GroupId>> {
        let mut oldest: Vec<_> = index.oldest_commits().collect();
        oldest.sort_unstable();
        let mut seen = BTreeSet::new();
        oldest.retain(|(_, group)| seen.insert(*group));
        let mut commits = self.commits.iter().peekable();
        // Try rewriting the `count` oldest groups, for each count. That frees all commits before the next group's
        // oldest commit, at the cost of a new copy of the live records. `best` is the gain and count of the best
        // choice.
        let (mut below, mut cost, mut best) = (0_u64, 0, (0, 0));
        for count in 0..=oldest.len() {
            let pin = oldest.get(count);
            let is_below = |(commit, _): &&(u64, u64)| pin.is_none_or(|pin| *commit < pin.0);
            while let Some((_, bytes)) = commits.next_if(is_below) {
                below += bytes;
            }
            // Include more groups only if the gain is at least half of the bytes rewritten.
            let gain = below.saturating_sub(cost);
            if gain > best.0 && gain >= cost / 2 {
                best = (gain, count);
            }
            cost += pin.map_or(0, |(_, group)| index.live_bytes(*group));
            if cost > max_rewrite_bytes {
                break;
            }
        }
        let gain = best.0 + self.peak_bytes.saturating_sub(self.stored_bytes);
        let groups = oldest[..best.1].iter().map(|(_, group)| *group);
        (gain >= min_bytes.max(SLICE_FACTOR * self.garbage_bytes)).then(|| groups.collect())
    }

    /// Records a newly stored commit.
    pub(crate) fn stored(&mut self, commit: u64, stream_bytes: usize) {
        let bytes = stream_bytes as u64 + row_count(stream_bytes) as u64 * ROW_OVERHEAD_BYTES;
        self.commits.push_back((commit, bytes));
        self.stored_bytes += bytes;
        self.peak_bytes = self.peak_bytes.max(self.stored_bytes);
        self.commits_until_slice = self.commits_until_slice.saturating_sub(1);
    }

    /// Records that the rows below `cutoff` were deleted.
    pub(crate) fn deleted_below(&mut self, cutoff: u64) {
        while self
            .commits
            .front()
            .is_some_and(|(commit, _)| *commit < cutoff)
            && let Some((_, bytes)) = self.commits.pop_front()
        {
            self.stored_bytes -= bytes;
        }
        self.next_check = 0;
    }

    /// Lowest key in the table.
    pub(crate) fn first(&self) -> Option<u64> {
        self.commits.front().map(|(commit, _)| *commit)
    }

    /// Plans the next commit. Rows are deleted at least one commit after their live records were rewritten, so that a
    /// concurrent reader still finds the rows that the index refers to. The anchored commit is kept for the check at
    /// startup.
    ///
    /// If `is_disk_low` returns true, deletion is not sliced: proposals are refused then, so no further commits
    /// would arrive.
    pub(crate) fn plan(
        &mut self,
        index: &LogIndex,
        anchored: u64,
        is_disk_low: impl Fn() -> bool,
    ) -> Plan {
        if self.stored_bytes < self.next_check || (self.commits_until_slice > 0 && !is_disk_low()) {
            return Plan::default();
        }
        let mut oldest: Vec<_> = index.oldest_commits().collect();
        oldest.sort_unstable();
        let pinned = oldest.first().map_or(anchored, |(commit, _)| *commit);
        let cutoff = pinned.min(anchored);
        let live: u64 = oldest
            .iter()
            .map(|(_, group)| index.live_bytes(*group))
            .sum();
        let garbage = self.stored_bytes.saturating_sub(live);
        let mut plan = Plan::default();
        self.commits_until_slice = 0;
        if self.bytes_below(cutoff) >= self.garbage_bytes {
            let slice = self.slice().filter(|end| *end < cutoff && !is_disk_low());
            self.commits_until_slice = slice.map_or(0, |_| SLICE_COMMITS);
            plan.delete_below = Some(slice.unwrap_or(cutoff));
        }
        // Garbage that the next slices will delete does not justify a rewrite. With low disk space, a second copy of a
        // group may not fit, so leave that case to `reclaim_space`.
        if self.commits_until_slice == 0
            && garbage > live.max(REBASE_FACTOR * self.garbage_bytes)
            && !is_disk_low()
        {
            plan.rebase = self.groups_pinning_old_rows(index, &oldest, anchored);
        }
        self.next_check = match plan == Plan::default() {
            true => self.stored_bytes + self.garbage_bytes.div_ceil(8),
            false => 0,
        };
        plan
    }

    /// Returns the groups that have live records in the older half of the rows, oldest first.
    fn groups_pinning_old_rows(
        &self,
        index: &LogIndex,
        oldest: &[(u64, GroupId)],
        anchored: u64,
    ) -> Vec<GroupId> {
        let end = self.middle_commit().min(anchored);
        let mut bytes = 0;
        let mut groups = Vec::new();
        for (_, group) in oldest.iter().take_while(|(commit, _)| *commit < end) {
            bytes += index.live_bytes(*group);
            if !groups.is_empty() && bytes > MAX_REBASE_BYTES {
                break;
            }
            groups.push(*group);
        }
        groups
    }

    /// Returns the first commit after the oldest slice.
    fn slice(&self) -> Option<u64> {
        let newest = self.commits.iter().rev().take(SLICE_COMMITS);
        let max_bytes = SLICE_FACTOR * self.garbage_bytes
            + newest.map(|(_, commit_bytes)| commit_bytes).sum::<u64>();
        let mut bytes = 0;
        let end = self.commits.iter().find(|(_, commit_bytes)| {
            let is_full = bytes >= max_bytes;
            bytes += commit_bytes;
            is_full
        });
        end.map(|(commit, _)| *commit)
    }

    fn bytes_below(&self, cutoff: u64) -> u64 {
        let below = self
            .commits
            .iter()
            .take_while(|(commit, _)| *commit < cutoff);
        below.map(|(_, bytes)| bytes).sum()
    }

    /// Returns the commit at the midpoint of the stored bytes.
    fn middle_commit(&self) -> u64 {
        let mut bytes = 0;
        let middle_commit = self.commits.iter().find(|(_, commit_bytes)| {
            bytes += commit_bytes;
            bytes * 2 >= self.stored_bytes
        });
        middle_commit.map_or(0, |(commit, _)| *commit)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::Record;
    use crate::row::Location;

    /// Commits of one row, which take 1000 bytes.
    const STREAM_BYTES: usize = 1000 - ROW_OVERHEAD_BYTES as usize;

    /// How many bytes each of 400 commits deletes, behind 100 000 that are dead at once.
    fn deletions(is_short: bool) -> Vec<u64> {
        let mut collector = Collector::new(4000);
        (1..=100).for_each(|commit| collector.stored(commit, STREAM_BYTES));
        let deletion = |commit: u64| {
            let before = collector.stored_bytes;
            let plan = collector.plan(&LogIndex::new(0), commit - 1, || is_short);
            collector.deleted_below(plan.delete_below.unwrap_or(0));
            let deleted = before - collector.stored_bytes;
            collector.stored(commit, STREAM_BYTES);
            deleted
        };
        (101..=500).map(deletion).collect()
    }

    #[test]
    fn many_dead_rows_go_in_slices_that_catch_up() {
        let deleted = deletions(false);

        assert_eq!(deleted.iter().max(), Some(&24_000));
        assert_eq!((deleted[0], deleted[16]), (24_000, 24_000));
        assert_eq!(deleted[1..16], [0; 15]);
        assert!(deleted.iter().sum::<u64>() > 490_000);
    }

    #[test]
    fn no_group_is_written_anew_while_slices_are_due() {
        let (group, mut index) = (GroupId(1), LogIndex::new(0));
        let at = Location {
            commit: 40,
            offset: 0,
            len: 20,
        };
        let pin = Record::Removed { group, born: 0 };
        assert!(index.apply(pin, at, false).is_ok());
        let rebased = |first: u64| {
            let mut collector = Collector::new(4000);
            (first..=100).for_each(|commit| collector.stored(commit, STREAM_BYTES));
            collector.plan(&index, 100, || false).rebase
        };

        assert_eq!(rebased(1), []);
        assert_eq!(rebased(25), [group]);
    }

    #[test]
    fn where_room_is_short_all_dead_rows_go_at_once() {
        assert_eq!(deletions(true)[0], 99_000);
    }
}
