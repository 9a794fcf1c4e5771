//! Scans keys with naive dates in chronological order, although a year outside 0 to 9999 is stored with a sign.
//!
//! A *group* is the keys that share all parts before a date. The signed years of a group are stored first, in text
//! order. Sorting a page corrects the groups that lie within it. If a bound or the end of a page cuts a group with
//! signed years, the scan reads each of those years as a separate range.

use super::instant::sortable_year;
use super::key::{self, STRING};
use super::scan::Pages;
use crate::store::{Row, Store};

/// The first byte that sorts after both signs.
const ABOVE_SIGNS: u8 = b'.';

pub(super) struct Years {
    /// The positions of the naive dates in a key.
    positions: Vec<usize>,
    /// The stored keys that the prefixes of the scan allow.
    limits: [Vec<u8>; 2],
    /// The ranges that remain, of which the last is read next.
    spans: Vec<Span>,
    /// For each date, the last group that was found to have no signed year.
    plain_groups: Vec<Option<Vec<u8>>>,
}

/// A range of keys. Its bounds have the first `settled` dates in stored form, and the other dates in sortable form.
#[derive(Clone)]
struct Span {
    start: Vec<u8>,
    end: Vec<u8>,
    settled: usize,
    /// Whether the bounds are known to cut no group with signed years.
    is_checked: bool,
}

/// A group with signed years.
struct Group {
    prefix: Vec<u8>,
    /// The index of the group's date in `Years::positions`.
    date: usize,
    /// The sortable and the stored prefix of the keys of each signed year.
    years: Vec<[Vec<u8>; 2]>,
}

/// Returns the sortable and the stored start of a key, up to the end of the signed year in the part at `position`.
fn signed_year(key: &[u8], position: usize) -> Option<[Vec<u8>; 2]> {
    let [STRING, text @ ..] = key::skip_parts(key, position) else {
        return None;
    };
    let [b'+' | b'-', unsigned @ ..] = text else {
        return None;
    };
    let length = 1 + unsigned.iter().position(|byte| *byte == b'-')?;
    let year: i32 = str::from_utf8(&text[..length]).ok()?.parse().ok()?;
    let head = &key[..key.len() - text.len()];
    let sortable = sortable_year(year.into());
    Some([sortable.as_bytes(), &text[..length]].map(|year| [head, year, b"-"].concat()))
}

/// Rewrites the signed years at these positions, so that the key sorts chronologically.
pub(super) fn sortable(mut key: Vec<u8>, positions: &[usize]) -> Vec<u8> {
    for &position in positions {
        if let Some([sortable, stored]) = signed_year(&key, position) {
            key = [&sortable, &key[stored.len()..]].concat();
        }
    }
    key
}

impl Years {
    /// Takes the bounds of a scan in sortable form, and its limits in stored form.
    pub(super) fn new(
        positions: Vec<usize>,
        [start, end]: [Vec<u8>; 2],
        limits: [Vec<u8>; 2],
    ) -> Self {
        Self {
            plain_groups: vec![None; positions.len()],
            positions,
            limits,
            spans: vec![Span {
                start,
                end,
                settled: 0,
                is_checked: false,
            }],
        }
    }

    /// Returns the next rows, at most `wanted`. The result is empty only at the end of the scan.
    pub(super) fn fetch(&mut self, pages: &mut Pages, store: &Store, wanted: usize) -> Vec<Row> {
        while let Some(mut span) = self.spans.pop() {
            pages.start = (&span.start).max(&self.limits[0]).clone();
            pages.end = (&span.end).min(&self.limits[1]).clone();
            if span.start >= span.end {
                continue;
            }
            let mut cut = |key| self.group_of(key, span.settled, pages, store);
            if !span.is_checked
                && let Some(group) = cut(&span.start).or_else(|| cut(&span.end))
            {
                self.split(&span, group, pages.is_reversed);
                continue;
            }
            let mut rows = pages.fetch(store, wanted);
            let is_signed = |row: &Row| {
                self.positions
                    .iter()
                    .any(|&at| signed_year(&row.key, at).is_some())
            };
            let has_signed = rows.iter().any(is_signed);
            if let Some(last) = rows.last().filter(|_| pages.start < pages.end) {
                // A forward scan has met any signed years of a group before its other keys.
                let group = (has_signed || pages.is_reversed)
                    .then(|| self.group_of(&last.key, span.settled, pages, store))
                    .flatten();
                match (&group, pages.is_reversed) {
                    (Some(group), true) => span.end = span.end.min(key::above(&group.prefix)),
                    (Some(group), false) => span.start = span.start.max(group.prefix.clone()),
                    (None, true) => span.end.clone_from(&pages.end),
                    (None, false) => span.start.clone_from(&pages.start),
                }
                span.is_checked = true;
                match group {
                    Some(group) => {
                        rows.retain(|row| !row.key.starts_with(&group.prefix));
                        self.split(&span, group, pages.is_reversed);
                    }
                    None => self.spans.push(span),
                }
            }
            if has_signed {
                rows.sort_by_cached_key(|row| sortable(row.key.clone(), &self.positions));
                if pages.is_reversed {
                    rows.reverse();
                }
            }
            if !rows.is_empty() {
                return rows;
            }
        }
        Vec::new()
    }

    /// Returns the widest group with signed years that a key or a bound cuts, ignoring the first `settled` dates.
    fn group_of(
        &mut self,
        key: &[u8],
        settled: usize,
        pages: &Pages,
        store: &Store,
    ) -> Option<Group> {
        for (date, &position) in self.positions.iter().enumerate().skip(settled) {
            let rest @ [STRING, ..] = key::skip_parts(key, position) else {
                return None;
            };
            let prefix = &key[..key.len() - rest.len()];
            if self.plain_groups[date].as_deref() == Some(prefix) {
                continue;
            }
            let years = stored_years(store, &pages.table, prefix, position);
            let prefix = prefix.to_vec();
            match years.filter(|years| !years.is_empty()) {
                Some(years) => {
                    return Some(Group {
                        prefix,
                        date,
                        years,
                    });
                }
                None => self.plain_groups[date] = Some(prefix),
            }
        }
        None
    }

    /// Divides a span into the keys before a group, the years of the group, and the keys after the group.
    fn split(
        &mut self,
        span: &Span,
        Group {
            prefix,
            date,
            mut years,
        }: Group,
        is_reversed: bool,
    ) {
        let within = |start: Vec<u8>, end: Vec<u8>, settled| Span {
            start: start.max(span.start.clone()),
            end: end.min(span.end.clone()),
            settled,
            is_checked: false,
        };
        let unsigned = |byte| [&prefix[..], &[STRING, byte]].concat();
        years.sort();
        let position = years.partition_point(|[sortable, _]| *sortable < unsigned(ABOVE_SIGNS));
        let mut spans = Vec::from_iter(years.iter().map(|[sortable, stored]| {
            let mut year = within(sortable.clone(), key::above(sortable), date + 1);
            if year.start < year.end {
                for bound in [&mut year.start, &mut year.end] {
                    *bound = [stored, &bound[sortable.len()..]].concat();
                }
            }
            year
        }));
        spans.insert(
            position,
            within(unsigned(ABOVE_SIGNS), key::above(&prefix), date + 1),
        );
        spans.insert(0, within(Vec::new(), prefix.clone(), span.settled));
        spans.push(within(key::above(&prefix), span.end.clone(), span.settled));
        if !is_reversed {
            spans.reverse();
        }
        self.spans.extend(spans);
    }
}

/// Lists the signed years of a group. Returns `None` if a key has a sign that does not belong to a year.
fn stored_years(
    store: &Store,
    table: &str,
    group: &[u8],
    position: usize,
) -> Option<Vec<[Vec<u8>; 2]>> {
    let [mut start, end] = [b'+', ABOVE_SIGNS].map(|byte| [group, &[STRING, byte]].concat());
    let mut years = Vec::new();
    while let Some(row) = store.scan(table, &start, &end, false, 1).pop() {
        let year = signed_year(&row.key, position)?;
        start = key::above(&year[1]);
        years.push(year);
    }
    Some(years)
}
