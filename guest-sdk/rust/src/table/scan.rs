//! Range scans over tables and indexes, which fetch rows in pages of increasing size.

use std::collections::BTreeSet;
use std::fmt;
use std::marker::PhantomData;

use serde::{Serialize, de::DeserializeOwned};

use super::fields::Typed;
use super::index::Index;
use super::key::{self, PartType};
use super::open::Open;
use super::years::{self, Years};
use super::{Ref, Table, or_panic, spellings, time_text};
use crate::Value;
use crate::store::{IndexTarget, MAX_SCAN_BYTES, Row, Store};

const FIRST_PAGE_ROWS: usize = 8;
/// The first page of an index is smaller, because the host looks up each of its rows.
const FIRST_INDEX_PAGE_ROWS: usize = 4;
/// A scan with a limit of up to this many rows will probably reach the limit, so it fetches them in one page.
const MAX_EXPECTED_ROWS: usize = 128;
const MAX_PAGE_ROWS: usize = 1024;
const ONE_LOOKUP: &str =
    "a scan can use one index and one `by`: declare an index on all the fields, or use `filter`";

/// A lazy range scan over a [`Table`]. The scan returned by [`Table::iter`] is an iterator of keys and rows.
///
/// A bound is a key or the leading parts of a key. In an index scan, a bound consists of the indexed fields that
/// [`by`](Self::by) has not fixed, followed by the row's key.
///
/// # Panics
/// A scan panics if its index does not exist, a bound has the wrong type, or the range is changed after iteration
/// starts.
#[must_use = "scans are lazy and read nothing unless consumed"]
pub struct Scan<T> {
    table: T,
    cursor: Cursor,
    /// The keys that a mutable index scan has returned. An update can move a row ahead of the cursor.
    seen: BTreeSet<Vec<u8>>,
}

#[derive(Default)]
struct Cursor {
    range: Range,
    pages: Option<Pages>,
    yielded: usize,
}

/// The range and options of a scan, before encoding.
#[derive(Default)]
struct Range {
    index: Option<String>,
    values: Option<Value>,
    bounds: Vec<(Bound, Value)>,
    is_reversed: bool,
    limit: Option<usize>,
    /// Those of `values` that the index lists under null, with their positions. Set when the scan begins.
    defaults: Vec<(usize, Value)>,
}

enum Bound {
    Start,
    End,
    After,
    Prefix,
}

impl<T> Scan<T> {
    pub(super) fn new(table: T) -> Self {
        Self {
            table,
            cursor: Cursor::default(),
            seen: BTreeSet::new(),
        }
    }

    fn with(mut self, change: impl FnOnce(&mut Range)) -> Self {
        assert!(
            self.cursor.pages.is_none(),
            "the scan has begun: set its range before reading any row"
        );
        change(&mut self.cursor.range);
        self
    }

    fn bound(self, bound: Bound, parts: Option<impl Serialize>) -> Self {
        self.with(|range| {
            range
                .bounds
                .extend(parts.map(|parts| (bound, key::value(&parts))))
        })
    }

    /// Orders the rows by an index, such as `"customer,day"`.
    pub fn index(self, index: &str) -> Self {
        let range = &self.cursor.range;
        assert!(
            range.values.is_none() || range.index.as_deref() == Some(index),
            "{ONE_LOOKUP}"
        );
        self.with(|range| range.index = Some(index.to_owned()))
    }

    /// Selects the rows that have this value, or tuple of values, in the leading fields of an index.
    pub fn by(self, index: &str, values: impl Serialize) -> Self {
        assert!(self.cursor.range.values.is_none(), "{ONE_LOOKUP}");
        self.index(index)
            .with(|range| range.values = Some(key::value(&values)))
    }

    /// Selects the string or byte keys that start with a prefix. Tuple keys, enums and indexes match only whole parts.
    pub fn prefix(self, parts: impl Serialize) -> Self {
        self.bound(Bound::Prefix, Some(parts))
    }

    /// Sets the inclusive lower bound.
    pub fn start(self, bound: impl Serialize) -> Self {
        self.bound(Bound::Start, Some(bound))
    }

    /// Sets the exclusive upper bound.
    pub fn end(self, bound: impl Serialize) -> Self {
        self.bound(Bound::End, Some(bound))
    }

    /// Resumes after `cursor` in the direction of the scan, for pagination. Pass `None` for the first page.
    pub fn after(self, cursor: Option<impl Serialize>) -> Self {
        self.bound(Bound::After, cursor)
    }

    /// Scans in descending order.
    pub fn reverse(self) -> Self {
        self.with(|range| range.is_reversed = true)
    }

    /// Sets the maximum number of rows to return.
    pub fn limit(self, rows: usize) -> Self {
        self.with(|range| range.limit = Some(rows))
    }
}

impl<T> fmt::Debug for Scan<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Scan").finish_non_exhaustive()
    }
}

impl<'a, K: Serialize + DeserializeOwned, V: Serialize + DeserializeOwned> Iterator
    for Scan<&'a Table<K, V>>
{
    type Item = (K, Ref<'a, V>);

    fn next(&mut self) -> Option<Self::Item> {
        let open = self.table.flushed();
        let stored = self.cursor.next(self.table, open, &mut |_| true)?;
        let row = Ref(or_panic(self.table.decode(&stored)), PhantomData);
        Some((or_panic(open.key(&stored.key)), row))
    }
}

impl<K: Serialize + DeserializeOwned, V: Serialize + DeserializeOwned> Scan<&Table<K, V>> {
    /// Collects copies of the rows. Changing a copy does not affect the table.
    pub fn to_vec(self) -> Vec<V> {
        let (open, mut cursor) = (self.table.flushed(), self.cursor);
        let rows = std::iter::from_fn(|| cursor.next(self.table, open, &mut |_| true));
        rows.map(|stored| or_panic(self.table.decode(&stored)))
            .collect()
    }
}

impl<K: Serialize + DeserializeOwned, V: Serialize + DeserializeOwned> Scan<&mut Table<K, V>> {
    /// Returns the next key and a mutable reference to its row. Each row is returned at most once.
    pub fn next_mut(&mut self) -> Option<(K, &mut V)> {
        let open = self.table.flushed();
        let stored = self.cursor.next(&*self.table, open, &mut |key| {
            self.seen.insert(key.to_vec())
        })?;
        Some((
            or_panic(open.key(&stored.key)),
            self.table.borrow_row(stored),
        ))
    }

    /// Deletes the scanned rows for which `keep` returns `false`. `keep` may modify the rows that it retains.
    pub fn retain(mut self, mut keep: impl FnMut(&K, &mut V) -> bool) {
        while let Some((key, row)) = self.next_mut() {
            if !keep(&key, row) {
                self.table.remove_borrowed();
            }
        }
    }
}

impl Cursor {
    /// Returns the next row. A buffered page cannot become stale: the scan borrows the table, so only rows that were
    /// already returned can change.
    fn next(
        &mut self,
        typed: &dyn Typed,
        open: &Open,
        is_new: &mut dyn FnMut(&[u8]) -> bool,
    ) -> Option<Row> {
        if self.pages.is_none() {
            let index = self.range.choose_index(open);
            self.pages = open.or_refuse(self.range.pages(typed, open, index));
        }
        let wanted = self
            .range
            .limit
            .map_or(usize::MAX, |limit| limit - self.yielded);
        let pages = self.pages.as_mut()?;
        let row = loop {
            let mut row = pages.next(&open.store, wanted)?;
            let Some(target) = pages.target else {
                break row;
            };
            let key_bytes = key::skip_parts(&row.key, target.fields).len();
            row.key.drain(..row.key.len() - key_bytes);
            let has_default = |(at, value): &(usize, Value)| {
                let index = find_index(open, self.range.index.as_deref().unwrap_or_default());
                open.declared.indexes[index].has_default(typed, &row.value, *at, value)
            };
            // An entry without a row has an empty value.
            if is_new(&row.key)
                && !row.value.is_empty()
                && self.range.defaults.iter().all(has_default)
            {
                break row;
            }
        };
        self.yielded += 1;
        Some(row)
    }
}

fn find_index(open: &Open, name: &str) -> usize {
    let position = open
        .declared
        .indexes
        .iter()
        .position(|index| index.name == name);
    let unknown = || {
        open.named(format!(
            "there is no index {name:?}: add `#[index({name})]`"
        ))
    };
    or_panic(position.ok_or_else(unknown))
}

/// Panics if a bound would not sort chronologically among the dates or times at this position of the keys.
fn check_bound(open: &Open, table: &str, position: usize, wanted: PartType, part: &Value) {
    if !wanted.is_malformed(part) {
        return;
    }
    // A field may have a custom serde format, which only a stored value reveals.
    let stored = last_part(open, table, position);
    assert!(
        stored.is_none_or(|stored| stored == Value::Null || wanted.is_malformed(&stored)),
        "`{table}` does not accept the bound {:.80}: pass a date or time up to the year 9999, such as 2026-01-31",
        key::json(part)
    );
}

/// Warns if a bound of `start` or `end` may select the wrong rows, because the values sort as text.
fn check_text_order(open: &Open, table: &str, wanted: PartType, bound: &str) {
    if wanted.is_unordered {
        open.warn_of_order(
            table,
            "decimals, durations or IP addresses as text, so 10 sorts before 9",
        );
    } else if time_text::sorts_wrongly(bound) {
        open.warn_of_order(table, "times as text, which is not chronological");
    }
}

/// Checks a value or a bound against times that serde has written as plain strings.
fn check_time_format(open: &Open, table: &str, position: usize, bound: &str) {
    if time_text::is_iso(bound)
        && let Some(Value::Text(stored)) = last_part(open, table, position)
    {
        assert!(
            !time_text::is_custom(&stored),
            "`{table}` has times such as {stored:.80?}, which cannot be compared with the bound {bound:.80?}: \
             store the times in their default serde format, or as integers"
        );
    }
}

fn last_part(open: &Open, table: &str, position: usize) -> Option<Value> {
    let last = Pages::all(table, true).next(&open.store, 1)?;
    key::decode(&last.key).into_iter().nth(position)
}

impl Range {
    /// Returns the index to read. A lookup of null stays in a unique index, which lists omitted defaults under null.
    fn choose_index<'o>(&mut self, open: &'o Open) -> Option<&'o Index> {
        let indexes = &open.declared.indexes;
        let position = find_index(open, self.index.as_ref()?);
        let has_null = match &self.values {
            Some(Value::List(values)) => values.contains(&Value::Null),
            value => *value == Some(Value::Null),
        };
        if has_null || !indexes[position].needs_companion() {
            return Some(&indexes[position]);
        }
        let companion = &indexes[position + 1];
        self.index = Some(companion.name.clone());
        Some(companion)
    }

    fn pages(
        &mut self,
        typed: &dyn Typed,
        open: &Open,
        index: Option<&Index>,
    ) -> Result<Pages, String> {
        let fields = index.iter().flat_map(|index| &index.fields);
        let fields = fields.map(|field| field.wanted);
        let of_key = open.declared.keys.wanted.iter().copied();
        let kinds = Vec::from_iter(fields.chain(of_key));
        let parts = |bound, from: usize| {
            or_panic(key::parts(bound, &kinds[from..]).map_err(|error| open.named(error)))
        };
        let mut values = self
            .values
            .as_ref()
            .map_or(Vec::new(), |values| parts(values, 0));
        if let Some(index) = index {
            self.defaults = index.take_defaults(typed, open, &mut values)?;
        }
        let first_key_part = index.map_or(0, |index| index.fields.len());
        let encode = |rest: &[Value], is_cursor: bool| -> Result<_, String> {
            let mut all = [&values, rest].concat();
            let Some(index) = index else {
                return open.declared.keys.encode_parts(&mut all);
            };
            let mut key = all.split_off(first_key_part.min(all.len()));
            index.match_decimals(open, &mut all, values.len(), is_cursor)?;
            let key = open.declared.keys.encode_parts(&mut key)?;
            Ok([index.encode(&mut all)?, spellings::as_stored(open, key)].concat())
        };
        let table = index.map_or_else(
            || open.declared.name.to_owned(),
            |index| index.table(open.declared.name),
        );
        for (position, value) in values.iter().enumerate() {
            if let (true, Value::Text(text)) = (kinds[position].has_custom_format, value) {
                check_time_format(open, &table, position, text);
            }
        }
        let dates = Vec::from_iter((first_key_part..kinds.len()).filter(|&at| kinds[at].is_naive));
        let base = encode(&[], false)?;
        let (mut start, mut end) = (Vec::new(), key::above(&[]));
        // Prefixes select stored text, whereas the other bounds follow the order of dates.
        let (mut lowest, mut limit) = (base.clone(), key::above(&base));
        for (bound, value) in &self.bounds {
            let mut rest = parts(value, values.len());
            for (part, position) in rest.iter().zip(values.len()..) {
                if let (Bound::Start | Bound::End, Value::Text(text)) = (bound, part) {
                    check_text_order(open, &table, kinds[position], text);
                    check_time_format(open, &table, position, text);
                }
                // A cursor comes from a stored row, whose year may be above 9999.
                let is_cursor = matches!((bound, part), (Bound::After, Value::Text(text)) if text.starts_with('+'));
                if !is_cursor && !matches!(bound, Bound::Prefix) {
                    check_bound(open, &table, position, kinds[position], part);
                }
            }
            // A cursor that ends with a row's key continues from that row's entry.
            if let (Bound::After, Some(index)) = (bound, index)
                && values.len() + rest.len() > index.fields.len()
            {
                let mut all = [&values[..], &rest].concat();
                index.take_defaults(typed, open, &mut all)?;
                rest = all.split_off(values.len());
            }
            let mut at = encode(&rest, matches!(bound, Bound::After))?;
            if let (Bound::Prefix, None) = (bound, index) {
                at.truncate(open.declared.keys.prefix(value, &at).len());
            }
            if index.is_none() {
                at = spellings::as_stored(open, at);
            }
            if !matches!(bound, Bound::Prefix) {
                at = years::sortable(at, &dates);
            }
            match bound {
                Bound::Start => start = start.max(at),
                Bound::After if !self.is_reversed => start = start.max(key::above(&at)),
                Bound::After | Bound::End => end = end.min(at),
                Bound::Prefix => {
                    (limit, lowest) = (limit.min(key::prefix_end(&at)), lowest.max(at));
                }
            }
        }
        let (start, end, years) = match dates.is_empty() {
            true => (start.max(lowest), end.min(limit), None),
            false => {
                let years = Years::new(dates, [start, end], [lowest, limit]);
                (Vec::new(), Vec::new(), Some(Box::new(years)))
            }
        };
        Ok(Pages {
            start,
            end,
            years,
            table,
            target: index.map(|index| IndexTarget {
                table: open.declared.name,
                fields: index.fields.len(),
            }),
            is_reversed: self.is_reversed,
            page: Vec::new().into_iter(),
            page_rows: match (self.limit, index) {
                (Some(limit @ ..=MAX_EXPECTED_ROWS), _) => limit,
                (_, Some(_)) => FIRST_INDEX_PAGE_ROWS,
                (_, None) => FIRST_PAGE_ROWS,
            },
        })
    }
}

/// Fetches pages of raw rows from `start` (inclusive) to `end` (exclusive).
pub(crate) struct Pages {
    pub(super) table: String,
    /// Set if `table` is an index whose entries come with the values of their rows.
    target: Option<IndexTarget>,
    pub(super) start: Vec<u8>,
    pub(super) end: Vec<u8>,
    pub(super) is_reversed: bool,
    /// Chooses `start` and `end` for each page if the keys have naive dates.
    years: Option<Box<Years>>,
    page: std::vec::IntoIter<Row>,
    page_rows: usize,
}

impl Pages {
    pub(crate) fn all(table: &str, is_reversed: bool) -> Self {
        Self {
            table: table.to_owned(),
            target: None,
            start: Vec::new(),
            end: key::above(&[]),
            is_reversed,
            years: None,
            page: Vec::new().into_iter(),
            page_rows: FIRST_PAGE_ROWS,
        }
    }

    /// Returns the next row. If a new page is needed, fetches at most `wanted` rows.
    pub(crate) fn next(&mut self, store: &Store, wanted: usize) -> Option<Row> {
        if self.page.len() == 0 && wanted > 0 {
            let mut years = self.years.take();
            let rows = match &mut years {
                Some(years) => years.fetch(self, store, wanted),
                None => self.fetch(store, wanted),
            };
            (self.page, self.years) = (rows.into_iter(), years);
        }
        self.page.next()
    }

    /// Fetches at most `wanted` rows in stored order, and removes them from the range.
    pub(super) fn fetch(&mut self, store: &Store, wanted: usize) -> Vec<Row> {
        if self.start >= self.end {
            return Vec::new();
        }
        let max_rows = self.page_rows.min(wanted);
        let (table, start, end, count) =
            (&self.table, &self.start[..], &self.end[..], max_rows as u32);
        let rows = match self.target {
            Some(target) => store.scan_index(table, target, (start, end), self.is_reversed, count),
            None => store.scan(table, start, end, self.is_reversed, count),
        };
        let is_full =
            rows.len() == max_rows || rows.iter().map(Row::bytes).sum::<usize>() >= MAX_SCAN_BYTES;
        match rows.last().filter(|_| is_full) {
            Some(last) if self.is_reversed => self.end.clone_from(&last.key),
            Some(last) => self.start = [&last.key[..], &[0]].concat(),
            None => self.end.clear(),
        }
        self.page_rows = MAX_PAGE_ROWS.min(self.page_rows * 4);
        rows
    }
}
