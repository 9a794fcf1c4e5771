//! The rows that differ between two plugins, by table and key.
//!
//! A *layout* is a table's version together with its row type. A *code rollback* returns to the old plugin and keeps
//! the current state.

use std::collections::{BTreeSet, VecDeque};

use coracle_contract::catalog::{CATALOG, Catalog, key};
use coracle_contract::rows::{ROW_OVERHEAD, Range, Row, Rows, StoreError};

use super::super::json::Json;
use super::super::mismatches::{self, UNCOMPARED, shown};
use crate::fsm::difference_summary::DifferenceSummary;

/// The maximum size of the rows that one comparison reads from both sides.
pub(super) const MAX_COMPARED_BYTES: u64 = 256 << 20;

/// Bytes of rows that are read at once.
const PAGE_BYTES: u64 = 256 << 10;

type Found = DifferenceSummary<String, String>;

/// Counts each row that differs, until `budget` bytes are read. The unread rest of a table counts as one difference.
///
/// Tables with the same sums are not read. Nor are indexes, which follow from their tables.
pub(super) fn compare(
    mut both: [Rows; 2],
    mut budget: u64,
    found: &mut Found,
) -> Result<(), StoreError> {
    let sums = both
        .each_ref()
        .map(|rows| rows.summary().unwrap_or_default());
    let catalogs = [Catalog::read(&mut both[0])?, Catalog::read(&mut both[1])?];
    let names = sums
        .iter()
        .flat_map(|summary| summary.visible())
        .map(|table| &*table.name);
    for name in BTreeSet::from_iter(names) {
        let owner = name.split_once('.').map_or(name, |parts| parts.0);
        let [first, second] = both
            .each_mut()
            .map(|rows| rows.get(CATALOG, owner.as_bytes()));
        match (first?, second?) {
            (Some(_), _) | (_, Some(_)) if owner != name => continue,
            (Some(first), Some(second)) => compare_layouts(name, [&first, &second], found),
            _ => {}
        }
        let [first, second] = sums
            .each_ref()
            .map(|summary| summary.visible().find(|table| table.name == name));
        // A code rollback returns to the same version under a new layout number.
        let versions = catalogs
            .each_ref()
            .map(|catalog| catalog.converted_version(name));
        let counts_layouts = versions[0].is_none() || versions[0] != versions[1];
        if first != second && !compare_table(name, &both, counts_layouts, &mut budget, found)? {
            let counts = both
                .each_ref()
                .map(|rows| Some(format!("{} rows", rows.count(name))));
            // Always show this, because the count of differences is now too low.
            found.add_shown((format!("{}{UNCOMPARED}", shown(name.as_bytes())), counts));
        }
    }
    Ok(())
}

/// Compares a table's layout versions. Each side numbers its own layouts, so equal bytes may differ in meaning.
fn compare_layouts(name: &str, [first, second]: [&Row; 2], found: &mut Found) {
    if let Some((first, second)) = Json::read(first.value()).zip(Json::read(second.value())) {
        mismatches::walk(&first, &second, &mut |gap| {
            if let ["", "layouts", _, "version"] = Vec::from_iter(gap.path.split('/'))[..] {
                found.add(|| {
                    (
                        format!("the version of {}", shown(name.as_bytes())),
                        gap.describe().1,
                    )
                });
            }
        });
    }
}

/// Compares one table's rows. Returns false if the budget ran out.
fn compare_table(
    name: &str,
    both: &[Rows; 2],
    counts_layouts: bool,
    budget: &mut u64,
    found: &mut Found,
) -> Result<bool, StoreError> {
    let mut sides = both.clone().map(|rows| Cursor {
        rows,
        page: VecDeque::new(),
        next: Some(Vec::new()),
    });
    loop {
        sides.iter_mut().try_for_each(|cursor| cursor.fill(name))?;
        let keys = sides
            .iter()
            .filter_map(|cursor| Some(&cursor.page.front()?.0));
        let Some(key) = keys.min().cloned() else {
            return Ok(true);
        };
        if *budget == 0 {
            return Ok(false);
        }
        let rows = sides.each_mut().map(|cursor| cursor.take(&key));
        *budget = budget.saturating_sub(rows.iter().flatten().map(|row| size(&key, row)).sum());
        if let Some((path, values)) = difference(&rows, counts_layouts) {
            found.add(|| {
                (
                    format!("{}[{}]{path}", shown(name.as_bytes()), key_text(&key)),
                    values,
                )
            });
        }
    }
}

/// Returns the path and values of the first difference between two rows.
fn difference(
    rows: &[Option<Row>; 2],
    counts_layouts: bool,
) -> Option<(String, [Option<String>; 2])> {
    let whole = |text: fn(&Row) -> String| {
        Some((
            String::new(),
            rows.each_ref().map(|row| row.as_ref().map(text)),
        ))
    };
    let [Some(first), Some(second)] = rows else {
        return whole(|row| shown(row.value()));
    };
    let mut place = None;
    if first.value() != second.value() {
        let Some((first, second)) = Json::read(first.value()).zip(Json::read(second.value()))
        else {
            return whole(|row| shown(row.value()));
        };
        mismatches::walk(&first, &second, &mut |gap| {
            place.get_or_insert_with(|| (gap.path.to_owned(), gap.describe().1));
        });
    }
    match place {
        // Only the plugin knows whether its migration changes the row.
        None if counts_layouts && first.version() != second.version() => {
            whole(|row| format!("of layout {}", row.version()))
        }
        place => place,
    }
}

/// A paging cursor over one table.
struct Cursor {
    rows: Rows,
    page: VecDeque<(Vec<u8>, Row)>,
    /// Where the next page begins, if there is one.
    next: Option<Vec<u8>>,
}

impl Cursor {
    fn fill(&mut self, table: &str) -> Result<(), StoreError> {
        let Some(start) = self.next.take_if(|_| self.page.is_empty()) else {
            return Ok(());
        };
        let mut bytes = 0;
        let range = Range {
            start: &start,
            ..Range::default()
        };
        self.rows.scan(table, range, &mut |key, row| {
            match bytes < PAGE_BYTES {
                true => self.page.push_back((key.to_vec(), row.clone())),
                false => self.next = Some(key.to_vec()),
            }
            bytes += size(key, row);
            self.next.is_none()
        })
    }

    /// The next row, if it has this key.
    fn take(&mut self, key: &[u8]) -> Option<Row> {
        self.page.front().filter(|entry| entry.0 == key)?;
        self.page.pop_front().map(|entry| entry.1)
    }
}

fn size(key: &[u8], row: &Row) -> u64 {
    ROW_OVERHEAD + (key.len() + row.value().len()) as u64
}

/// The parts of a key that an SDK has written, or else its bytes.
fn key_text(key: &[u8]) -> String {
    let text = match key::is_valid(key) {
        true => key::display(key),
        false => key.escape_ascii().to_string(),
    };
    shown(text.as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Table, key, version and value.
    type Given<'a> = &'a [(&'a str, &'a str, u32, &'a str)];

    fn places(both: [Given<'_>; 2], budget: u64) -> Vec<String> {
        let both = both.map(|given| {
            let mut rows = Rows::default();
            for (table, key, version, value) in given {
                let row = Row::new(*version, value.as_bytes());
                rows.put(table, key.as_bytes(), row, u64::MAX).unwrap();
            }
            rows
        });
        let mut found = Found::default();
        compare(both, budget, &mut found).unwrap();
        found
            .examples
            .into_iter()
            .map(|example| example.at)
            .collect()
    }

    #[test]
    fn rows_differ_by_table_key_and_field() {
        let (ann, long) = ("\x07ann\0\x01\x03", "x".repeat(PAGE_BYTES as usize));
        let first = [
            ("t", ann, 1, r#"{"n":1}"#),
            ("t", "a", 1, &long),
            ("t", "b", 1, "1"),
            ("t", "c", 1, "1"),
        ];
        let second = [
            ("t", ann, 1, r#"{"n":2}"#),
            ("t", "a", 1, &long),
            ("t", "c", 2, "1"),
            ("u", "d", 1, "1"),
        ];
        assert_eq!(
            places([&first, &second], u64::MAX),
            [r#"t["ann", true]/n"#, "t[b]", "t[c]", "u[d]"]
        );
    }

    #[test]
    fn what_is_not_read_is_equal_only_by_its_sums() {
        let rows = |last| [("t", "a", 1, "1"), ("t", "b", 1, last), ("u", "a", 1, "1")];
        assert_eq!(
            places([&rows("1"), &rows("2")], 1),
            ["t, too large to compare in full"]
        );
    }

    #[test]
    fn converted_rows_differ_by_their_version_and_not_by_their_layout_number() {
        let entry = |layout, version| {
            format!(
                r#"{{"key":[],"current":{layout},"layouts":{{"{layout}":{{"version":{version}}}}}}}"#
            )
        };
        for (version, differences) in [(1, 0), (2, 1)] {
            let (first, second) = (entry(2, 1), entry(4, version));
            let first = [(CATALOG, "t", 0, &*first), ("t", "a", 2, "1")];
            let second = [(CATALOG, "t", 0, &*second), ("t", "a", 4, "1")];
            assert_eq!(places([&first, &second], u64::MAX).len(), differences);
        }
    }

    #[test]
    fn the_catalog_tells_indexes_and_versions() {
        let rows = |entry, indexed| {
            [
                (CATALOG, "t", 0, entry),
                ("t", "a", 1, "1"),
                ("t.n", indexed, 0, ""),
            ]
        };
        let first = rows(r#"{"layouts":{"1":{"version":1}}}"#, "x");
        let second = rows(r#"{"layouts":{"1":{"version":2}}}"#, "y");
        assert_eq!(places([&first, &second], u64::MAX), ["the version of t"]);
    }
}
