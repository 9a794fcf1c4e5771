//! Compares the tables of two states, and reports differences by paths such as `/orders/7/customer`.

use std::collections::BTreeSet;

use coracle_contract::catalog::CATALOG;
use coracle_contract::catalog::key::{self, Part};
use coracle_contract::rows::{Range, Row, Rows, StoreError, TableSummary};
use serde::de::IgnoredAny;

use crate::history::excerpt;
use crate::states::{Difference, MAX_DIFFERENCES, json_differences, keep};

/// Returns a summary of each table, except for internal metadata tables, which a restore may rewrite.
pub(crate) fn tables(rows: &Rows) -> Vec<TableSummary> {
    let summary = rows.summary().unwrap_or_default();
    summary.visible().cloned().collect()
}

/// Returns whether the catalog lists the table, which may be empty.
pub(crate) fn is_declared(rows: &Rows, table: &str) -> Result<bool, StoreError> {
    Ok(rows.clone().get(CATALOG, table.as_bytes())?.is_some())
}

/// Compares all tables except indexes, which are derived data. Rows of `second` that are unchanged from `older` are not
/// compared by value.
pub(crate) fn differences(
    first: &Rows,
    second: &Rows,
    older: &Rows,
) -> Result<Vec<Difference>, StoreError> {
    let (both, mut found) = ([first, second].map(tables), Vec::new());
    let is_known =
        |name: &str| Ok::<_, StoreError>(is_declared(first, name)? || is_declared(second, name)?);
    for name in BTreeSet::from_iter(both.iter().flatten().map(|table| table.name.as_str())) {
        let [one, other] = both
            .each_ref()
            .map(|all| all.iter().find(|table| table.name == name));
        let is_index = name
            .split_once('.')
            .map_or(Ok(false), |(table, _)| is_known(table))?;
        if one == other || is_index {
            continue;
        }
        if one.is_some() && other.is_some() {
            compare_table(name, is_known(name)?, [first, second, older], &mut found)?;
        } else {
            let [was, would_be] = [one, other]
                .map(|entry| entry.map(|table| format!("a table (rows: {})", table.rows())));
            let at = format!("/{name}");
            keep(&mut found, Difference { at, was, would_be });
        }
    }
    Ok(found)
}

fn compare_table(
    name: &str,
    has_parts: bool,
    all: [&Rows; 3],
    found: &mut Vec<Difference>,
) -> Result<(), StoreError> {
    let [mut first, mut second, mut older] = all.map(Rows::clone);
    let mut add = |key: &[u8], both: [Option<&Row>; 2]| {
        let parts = parts_of(key).filter(|_| has_parts);
        let at = format!("/{name}/{}", parts.unwrap_or_else(|| excerpt(key)));
        for entry in of_row(at, both.map(|row| row.map(Row::value))) {
            keep(found, entry);
        }
        found.len() <= MAX_DIFFERENCES
    };
    each(&mut first, name, |key, row| {
        match second.get(name, key)? {
            Some(other) if other.value() == row.value() => Ok(true),
            other if other.is_some() && other == older.get(name, key)? => Ok(true),
            other => Ok(add(key, [Some(row), other.as_ref()])),
        }
    })?;
    each(&mut second, name, |key, row| {
        Ok(first.get(name, key)?.is_some() || add(key, [None, Some(row)]))
    })
}

/// Calls `take` for each row of a table until it returns `false`.
fn each(
    rows: &mut Rows,
    table: &str,
    mut take: impl FnMut(&[u8], &Row) -> Result<bool, StoreError>,
) -> Result<(), StoreError> {
    let mut last = Ok(true);
    rows.scan(table, Range::default(), &mut |key, row| {
        last = take(key, row);
        matches!(last, Ok(true))
    })?;
    last.map(drop)
}

/// Compares two versions of a row, field by field if they are JSON.
fn of_row(at: String, values: [Option<&[u8]>; 2]) -> Vec<Difference> {
    if let [Some(one), Some(other)] = values {
        let is_json = |value: &[u8]| serde_json::from_slice::<IgnoredAny>(value).is_ok();
        let mut fields = json_differences(one, other);
        for field in &mut fields {
            field.at = format!("{at}{}", field.at.trim_end_matches('/'));
        }
        if !fields.is_empty() || is_json(one) && is_json(other) {
            return fields;
        }
    }
    let [was, would_be] = values.map(|value| value.map(excerpt));
    vec![Difference { at, was, would_be }]
}

/// Formats a key as comma-separated parts, or returns `None` if it is not in the SDKs' key encoding.
fn parts_of(key: &[u8]) -> Option<String> {
    let parts = key::decode(key).into_iter().map(|part| match part {
        Part::String(text) => Some(excerpt(text.as_bytes())),
        Part::Bytes(bytes) => Some(excerpt(&bytes)),
        Part::Raw(_) => None,
        other => Some(other.to_string()),
    });
    Some(parts.collect::<Option<Vec<_>>>()?.join(","))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::states::{self, State};

    const ORDERS: [&str; 3] = [CATALOG, "orders", "{}"];
    const KEY: &str = "\x07ann\0\x01\x05\0\0\0\0\0\0\0\x07";

    fn rows(all: &[[&str; 3]]) -> Rows {
        let mut rows = Rows::default();
        for [table, key, value] in all {
            let row = Row::new(1, value.as_bytes());
            rows.put(table, key.as_bytes(), row, u64::MAX).unwrap();
        }
        rows
    }

    fn state(json: &str, all: &[[&str; 3]]) -> State {
        State {
            bytes: json.into(),
            rows: Some(rows(all)),
        }
    }

    fn paths(first: &Rows, second: &Rows, older: &Rows) -> Vec<String> {
        let found = differences(first, second, older).unwrap();
        found.into_iter().map(|difference| difference.at).collect()
    }

    #[test]
    fn a_field_is_named_by_its_table_and_key_and_an_index_is_not() {
        let first = rows(&[ORDERS, ["orders", KEY, r#"{"a":1,"b":2}"#]]);
        let second = rows(&[
            ORDERS,
            ["orders", KEY, r#"{"b":3,"a":1}"#],
            ["orders.b", "k", ""],
        ]);
        assert_eq!(
            paths(&first, &second, &Rows::default()),
            ["/orders/ann,7/b"]
        );
    }

    #[test]
    fn a_row_of_the_older_build_only_has_to_be_there() {
        let first = rows(&[["t", "a", "new"], ["t", "b", "new"], ["u", "a", ""]]);
        let second = rows(&[["t", "a", "old"], ["t", "c", "old"]]);
        assert_eq!(
            paths(&first, &second, &Rows::default()),
            ["/t/a", "/t/b", "/t/c", "/u"]
        );
        assert_eq!(paths(&first, &second, &second), ["/t/b", "/t/c", "/u"]);
    }

    #[test]
    fn states_differ_by_their_rows_but_not_by_the_catalog() {
        let one = state("{}", &[["t", "a", "1"]]);
        assert_ne!(one, state("{}", &[["t", "a", "2"]]));
        assert_eq!(one, state("{}", &[["t", "a", "1"], ORDERS]));
    }

    #[test]
    fn a_map_that_has_become_a_table_is_not_gone() {
        let old = state(r#"{"orders":{"7":1},"last":7}"#, &[]);
        let new = state("{}", &[ORDERS, ["orders", KEY, "1"]]);
        let found = states::differences(&old, &new).unwrap();
        assert_eq!((states::gone(&found), found.len()), (Some("/last"), 1));
    }
}
