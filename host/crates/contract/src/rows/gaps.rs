//! Caches the key ranges in which a scan found only tombstones.
//!
//! Tombstones stay in the files until a merge, and cost no fuel. Without these gaps, each scan of a queue would step
//! over all completed jobs.

use std::ops::Bound::{Included, Unbounded};

use bytes::Bytes;
use rpds::RedBlackTreeMapSync as Map;

/// The maximum number of gaps. At this limit, the half with the fewest tombstones is evicted.
const MAX_GAPS: usize = 1024;

/// The estimated memory of one gap with typical keys.
const GAP_BYTES: u64 = 256;

/// The known gaps, by their starts. No two touch.
#[derive(Debug, Clone, Default)]
pub(super) struct Gaps(Map<Bytes, Gap>);

/// A range `start..end` that contains no rows.
#[derive(Debug, Clone)]
pub(super) struct Gap {
    pub(super) start: Bytes,
    pub(super) end: Bytes,
    /// The approximate number of tombstones in the range.
    pub(super) deleted: u64,
}

impl Gap {
    /// Returns the gap of one deleted row.
    pub(super) fn at(storage_key: Bytes) -> Self {
        Self {
            end: after(&storage_key),
            start: storage_key,
            deleted: 1,
        }
    }

    /// Returns the gap that covers both gaps and all storage keys between them.
    pub(super) fn join(self, other: Self) -> Self {
        Self {
            start: self.start.min(other.start),
            end: self.end.max(other.end),
            deleted: self.deleted.saturating_add(other.deleted),
        }
    }
}

impl Gaps {
    pub(super) fn memory_bytes(&self) -> u64 {
        self.0.size() as u64 * GAP_BYTES
    }

    pub(super) fn containing(&self, storage_key: &[u8]) -> Option<&Gap> {
        self.last_at_or_before(storage_key)
            .filter(|gap| storage_key < &gap.end[..])
    }

    pub(super) fn add(&mut self, mut gap: Gap) {
        while let Some(overlapping) = self
            .last_at_or_before(&gap.end)
            .filter(|other| other.end >= gap.start)
            .cloned()
        {
            self.0.remove_mut(&overlapping.start);
            gap = Gap {
                deleted: gap.deleted.max(overlapping.deleted),
                ..gap.join(overlapping)
            };
        }
        self.evict();
        self.0.insert_mut(gap.start.clone(), gap);
    }

    /// Splits the gap that contains `storage_key`, where a row has been inserted.
    pub(super) fn fill(&mut self, storage_key: &Bytes) {
        let Some(gap) = self.containing(storage_key).cloned() else {
            return;
        };
        self.0.remove_mut(&gap.start);
        self.evict();
        // Both parts stay, because either may have nearly all the deleted rows.
        let deleted = gap.deleted.div_ceil(2);
        for (start, end) in [
            (gap.start, storage_key.clone()),
            (after(storage_key), gap.end),
        ] {
            if start < end {
                self.0.insert_mut(
                    start.clone(),
                    Gap {
                        start,
                        end,
                        deleted,
                    },
                );
            }
        }
    }

    fn evict(&mut self) {
        if self.0.size() >= MAX_GAPS {
            let mut all = Vec::from_iter(self.0.values().cloned());
            all.sort_by_key(|gap| gap.deleted);
            for gap in &all[..MAX_GAPS / 2] {
                self.0.remove_mut(&gap.start);
            }
        }
    }

    /// Returns the last gap that starts at this storage key or before it.
    fn last_at_or_before(&self, storage_key: &[u8]) -> Option<&Gap> {
        let mut before = self.0.range::<[u8], _>((Unbounded, Included(storage_key)));
        before.next_back().map(|(_, gap)| gap)
    }
}

/// Returns the immediate successor of `storage_key` in byte order.
pub(super) fn after(storage_key: &[u8]) -> Bytes {
    [storage_key, &[0]].concat().into()
}
