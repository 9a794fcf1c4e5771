//! Decides how much of the log to retain below a snapshot, so that slightly lagging followers need no snapshot.

use std::collections::VecDeque;

use coracle_proto::Index;

use crate::NodeConfig;

/// The retained log grows by its configured size for each multiple of this many bytes of rows. With the default
/// settings, it is a tenth of the rows' size.
const ROW_BYTES_PER_TAIL: u64 = 160 << 20;

/// Bytes between two samples.
const SAMPLE_BYTES: u64 = 64 << 10;

/// Sampled sizes of the entries appended since startup. Older entries count as empty, so only their number is limited.
#[derive(Debug, Default)]
pub(super) struct Tail {
    /// Pairs of an index and the total size of the entries up to that index, in ascending order.
    samples: VecDeque<(Index, u64)>,
    bytes: u64,
    last: Index,
}

impl Tail {
    /// Records an appended entry, which replaces any at or above its index.
    pub(super) fn append(&mut self, index: Index, bytes: u64) {
        if index <= self.last {
            self.truncate(index);
        }
        self.bytes += bytes;
        self.last = index;
        let sampled = self.samples.back().map_or(0, |(_, bytes)| *bytes);
        if self.bytes - sampled >= SAMPLE_BYTES {
            self.samples.push_back((index, self.bytes));
        }
    }

    fn truncate(&mut self, from: Index) {
        while self.samples.back().is_some_and(|(at, _)| *at >= from) {
            self.samples.pop_back();
            self.bytes = self.samples.back().map_or(0, |(_, bytes)| *bytes);
        }
    }

    /// Returns the highest index that may be compacted when a snapshot covers all entries up to `covered`.
    pub(super) fn floor(&self, covered: Index, keep_entries: u64, keep_bytes: u64) -> Index {
        let by_entries = covered.saturating_sub(keep_entries);
        let below = |bound: u64| {
            let mut downwards = self.samples.iter().rev().copied();
            downwards.find(|(at, bytes)| *at <= covered && *bytes <= bound)
        };
        let total = below(u64::MAX).map_or(0, |(_, bytes)| bytes);
        let by_bytes = total
            .checked_sub(keep_bytes)
            .and_then(below)
            .map_or(0, |(at, _)| at);
        by_entries.max(by_bytes)
    }

    /// Discards the samples that are no longer needed after compaction to `floor`.
    pub(super) fn compact(&mut self, floor: Index) {
        while self.samples.len() > 1 && self.samples[1].0 <= floor {
            self.samples.pop_front();
        }
    }
}

/// Returns the entries and bytes to retain below a snapshot. Both grow with the tables, so that a restarted follower
/// need not copy all rows.
pub(super) fn retained(config: &NodeConfig, row_bytes: u64) -> (u64, u64) {
    let times = row_bytes / ROW_BYTES_PER_TAIL;
    let grown = |usual: u64, max| usual.saturating_mul(times).min(max).max(usual);
    (
        grown(config.retained_entries, config.max_catch_up_entries),
        grown(config.retained_bytes, config.max_catch_up_bytes),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_tail_grows_with_the_rows_up_to_what_a_catch_up_may_hold() {
        let mut config = NodeConfig::new(coracle_proto::NodeId(1));
        (config.retained_entries, config.retained_bytes) = (10, 100);
        (config.max_catch_up_entries, config.max_catch_up_bytes) = (1000, 5000);
        assert_eq!(retained(&config, 0), (10, 100));
        assert_eq!(retained(&config, 5 << 30), (320, 3200));
        assert_eq!(retained(&config, u64::MAX), (1000, 5000));
    }

    #[test]
    fn the_tail_is_bounded_by_entries() {
        let mut tail = Tail::default();
        (1..=100).for_each(|index| tail.append(index, 10));
        assert_eq!(tail.floor(100, 30, 1 << 20), 70);
        assert_eq!(tail.floor(20, 30, 1 << 20), 0);
    }

    #[test]
    fn the_tail_is_bounded_by_bytes() {
        let mut tail = Tail::default();
        (1..=100).for_each(|index| tail.append(index, SAMPLE_BYTES));
        assert_eq!(tail.floor(100, 1000, 10 * SAMPLE_BYTES), 90);
        assert_eq!(tail.floor(50, 1000, 10 * SAMPLE_BYTES), 40);
        tail.compact(90);
        assert_eq!(tail.floor(100, 1000, 5 * SAMPLE_BYTES), 95);
    }

    #[test]
    fn replaced_entries_no_longer_count() {
        let mut tail = Tail::default();
        (1..=100).for_each(|index| tail.append(index, SAMPLE_BYTES));
        (51..=60).for_each(|index| tail.append(index, 0));
        assert_eq!(tail.floor(60, 1000, 10 * SAMPLE_BYTES), 40);
    }
}
