//! Reads rows in order, from the recent writes and the tree together.
//!
//! A *tree* is an immutable, ordered map on disk that holds the rows of all of a state machine's tables.

use std::cmp::Ordering;
use std::iter;

use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_64;

use super::error::StoreError;
use super::gaps::{Gap, after};
use super::table::{Row, key_of};
use super::{MAX_KEY_BYTES, Rows};
use crate::catalog::key::skip_parts;

/// The minimum number of adjacent tombstones for a gap. A seek costs about as much as stepping over this many.
const MIN_GAP_TOMBSTONES: u64 = 32;

/// The key range `start..end`. The default is all keys, ascending.
#[derive(Debug, Clone, Copy, Default)]
pub struct Range<'a> {
    pub start: &'a [u8],
    pub end: Option<&'a [u8]>,
    pub is_reverse: bool,
}

type Entry = Result<(Bytes, Option<Row>), StoreError>;

impl Rows {
    /// Calls `take` with each key and row in `range`, until it returns false.
    pub fn scan(
        &mut self,
        table: &str,
        range: Range<'_>,
        take: &mut dyn FnMut(&[u8], &Row) -> bool,
    ) -> Result<(), StoreError> {
        let Some(table) = self.table(table) else {
            return Ok(());
        };
        // Truncating a longer bound does not change how it compares with any key.
        let storage_key = |key: &[u8]| table.storage_key(&key[..key.len().min(MAX_KEY_BYTES + 1)]);
        let (start, end) = (
            storage_key(range.start),
            range.end.map_or_else(|| table.end(), storage_key),
        );
        self.accesses += u64::from(self.tree.is_some());
        let is_reverse = range.is_reverse;
        let (mut gaps, mut tombstone_run) = (self.gaps.clone(), None);
        let mut entries = self.entries(&start, &end, is_reverse);
        loop {
            let next = match entries.next().transpose()? {
                Some((storage_key, Some(row))) => Some((storage_key, row)),
                None => None,
                Some((storage_key, None)) => {
                    // This entry is a tombstone. Add it to the current run of tombstones, and seek past it if it lies
                    // in a known gap (a range without rows).
                    let gap = gaps.containing(&storage_key);
                    let skipped = gap.cloned().unwrap_or_else(|| Gap::at(storage_key));
                    tombstone_run = Some(tombstone_run.into_iter().fold(skipped, Gap::join));
                    match gap {
                        Some(gap) if is_reverse => entries = self.entries(&start, &gap.start, true),
                        Some(gap) => entries = self.entries(&gap.end, &end, false),
                        None => {}
                    }
                    continue;
                }
            };
            if let Some(gap) = tombstone_run
                .take()
                .filter(|gap| gap.deleted >= MIN_GAP_TOMBSTONES)
            {
                gaps.add(gap);
            }
            if !next.is_some_and(|(storage_key, row)| take(key_of(&storage_key), &row)) {
                break;
            }
        }
        drop(entries);
        self.gaps = gaps;
        Ok(())
    }

    /// Scans an index, whose entries have `fields` parts before a key of `table`. `take` gets the entry, that key and
    /// its row, which is empty and has version 0 if it does not exist.
    pub fn scan_index(
        &mut self,
        table: &str,
        (index, fields): (&str, u32),
        range: Range<'_>,
        mut take: impl FnMut(&[u8], &[u8], &Row) -> bool,
    ) -> Result<(), StoreError> {
        // The scan borrows `self`, so the lookups use a copy.
        let (mut lookups, mut failure) = (self.clone(), None);
        lookups.accesses = 0;
        self.scan(index, range, &mut |entry, _| {
            let key = skip_parts(entry, fields);
            match key.map_or(Ok(None), |key| lookups.get(table, key)) {
                Ok(row) => take(
                    entry,
                    key.unwrap_or_default(),
                    &row.unwrap_or_else(|| Row::new(0, &[])),
                ),
                Err(error) => {
                    failure = Some(error);
                    false
                }
            }
        })?;
        self.accesses += lookups.accesses;
        failure.map_or(Ok(()), Err)
    }

    /// For a sample of deleted keys, scans in both directions to record the surrounding tombstones as gaps. Queries
    /// cannot do this themselves, because they scan a copy of the rows and their gaps are discarded with it.
    pub(super) fn look_for_gaps(&mut self, table: &str, key: &[u8]) -> Result<(), StoreError> {
        if !xxh3_64(key).is_multiple_of(MIN_GAP_TOMBSTONES) {
            return Ok(());
        }
        let below = Range {
            start: &[],
            end: Some(key),
            is_reverse: true,
        };
        let above = Range {
            start: &after(key),
            ..Range::default()
        };
        self.scan(table, below, &mut |_, _| false)?;
        self.scan(table, above, &mut |_, _| false)
    }

    /// Returns the newest row or deletion at each storage key of a range.
    fn entries(
        &self,
        start: &Bytes,
        end: &Bytes,
        is_reverse: bool,
    ) -> Box<dyn Iterator<Item = Entry> + '_> {
        if start >= end {
            return Box::new(iter::empty());
        }
        let mut recent = self.recent.range(start, end);
        let mut recent = iter::from_fn(move || match is_reverse {
            true => recent.next_back(),
            false => recent.next(),
        })
        .peekable();
        let stored = self
            .tree
            .as_ref()
            .map(|tree| tree.range(start, end, is_reverse));
        let mut stored = stored.into_iter().flatten().peekable();
        Box::new(iter::from_fn(move || {
            let order = match (recent.peek(), stored.peek()) {
                (Some((new, _)), Some(Ok((old, _)))) if is_reverse => old.cmp(new),
                (Some((new, _)), Some(Ok((old, _)))) => (*new).cmp(old),
                (Some(_), None) => Ordering::Less,
                (None, _) | (_, Some(Err(_))) => Ordering::Greater,
            };
            // If the keys are equal, both iterators advance and the recent write wins.
            let old = order.is_ge().then(|| stored.next()).flatten();
            if order.is_le() {
                return recent
                    .next()
                    .map(|(storage_key, change)| Ok((storage_key.clone(), change.row.clone())));
            }
            Some(old?.and_then(|(storage_key, bytes)| {
                Ok((storage_key, bytes.map(Row::stored).transpose()?))
            }))
        }))
    }
}
