//! Reads rows in order, from the recent writes and the tree together.

use std::cmp::Ordering;
use std::iter;

use bytes::Bytes;

use super::error::StoreError;
use super::gaps::{Gap, after};
use super::table::{Row, key_of};
use super::{MAX_KEY_BYTES, Rows};

/// So many deleted rows in a row are worth a gap: to begin anew behind it costs about as much.
const LEAST_DELETED: u64 = 32;

/// The keys from `start` to below `end`. The default is all of them, ascending.
#[derive(Debug, Clone, Copy, Default)]
pub struct Range<'a> {
    pub start: &'a [u8],
    pub end: Option<&'a [u8]>,
    pub is_reverse: bool,
}

type Entry = Result<(Bytes, Option<Row>), StoreError>;

impl Rows {
    /// Gives the rows of a range to `take`, with their keys, for as long as that answers true.
    pub fn scan(
        &mut self,
        table: &str,
        range: Range<'_>,
        take: &mut dyn FnMut(&[u8], &Row) -> bool,
    ) -> Result<(), StoreError> {
        let Some(table) = self.tables.get(table) else {
            return Ok(());
        };
        // No key tells a longer bound from its beginning.
        let place = |key: &[u8]| table.place(&key[..key.len().min(MAX_KEY_BYTES + 1)]);
        let (start, end) = (
            place(range.start),
            range.end.map_or_else(|| table.end(), place),
        );
        self.accesses += u64::from(self.tree.is_some());
        let is_reverse = range.is_reverse;
        let between = |last: Option<&Bytes>, next: Option<&Bytes>, deleted| {
            let (below, above) = if is_reverse {
                (next, last)
            } else {
                (last, next)
            };
            Gap {
                start: below.map_or_else(|| start.clone(), |it| after(it)),
                end: above.unwrap_or(&end).clone(),
                deleted,
            }
        };
        let (mut gaps, mut last, mut deleted) = (self.gaps.clone(), None, 0_u64);
        let mut entries = self.entries(&start, &end, is_reverse);
        loop {
            let next = match entries.next().transpose()? {
                Some((place, Some(row))) => Some((place, row)),
                None => None,
                Some((place, None)) => {
                    let gap = gaps.around(&place);
                    deleted = deleted.saturating_add(gap.map_or(1, |it| it.deleted));
                    match gap {
                        Some(gap) if is_reverse => entries = self.entries(&start, &gap.start, true),
                        Some(gap) => entries = self.entries(&gap.end, &end, false),
                        None => {}
                    }
                    continue;
                }
            };
            if deleted >= LEAST_DELETED {
                gaps.add(between(
                    last.as_ref(),
                    next.as_ref().map(|it| &it.0),
                    deleted,
                ));
            }
            match next {
                Some((place, row)) if take(key_of(&place), &row) => {
                    (last, deleted) = (Some(place), 0)
                }
                _ => break,
            }
        }
        drop(entries);
        self.gaps = gaps;
        Ok(())
    }

    /// The newest word on each place of a range.
    fn entries(
        &self,
        start: &Bytes,
        end: &Bytes,
        is_reverse: bool,
    ) -> Box<dyn Iterator<Item = Entry> + '_> {
        if start >= end {
            return Box::new(iter::empty());
        }
        let mut recent = self.recent.range(start.clone()..end.clone());
        let mut recent = iter::from_fn(move || match is_reverse {
            true => recent.next_back(),
            false => recent.next(),
        })
        .peekable();
        let stored = self
            .tree
            .as_ref()
            .map(|it| it.range(start, end, is_reverse));
        let mut stored = stored.into_iter().flatten().peekable();
        Box::new(iter::from_fn(move || {
            let order = match (recent.peek(), stored.peek()) {
                (Some((new, _)), Some(Ok((old, _)))) if is_reverse => old.cmp(new),
                (Some((new, _)), Some(Ok((old, _)))) => (*new).cmp(old),
                (Some(_), None) => Ordering::Less,
                (None, _) | (_, Some(Err(_))) => Ordering::Greater,
            };
            let old = order.is_ge().then(|| stored.next()).flatten();
            if order.is_le() {
                return recent
                    .next()
                    .map(|(place, it)| Ok((place.clone(), it.row.clone())));
            }
            Some(old?.and_then(|(place, bytes)| Ok((place, bytes.map(Row::stored).transpose()?))))
        }))
    }
}
