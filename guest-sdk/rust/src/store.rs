//! Low-level ordered key-value tables, which the host stores on disk (docs/reference/contract-tables.md).
//!
//! Most machines should use [`Table`](crate::Table) instead. Do not mix the two: an upgrade to a machine with `Table`
//! fields is rejected while undeclared tables have rows.
//!
//! Only a machine with methods may use tables, and a query may only read them. A write that exceeds a limit traps.

#[cfg(target_family = "wasm")]
mod imported; // the tables of a node
#[cfg(not(target_family = "wasm"))]
mod memory; // the tables of a unit test

use std::cell::Cell;
use std::collections::BTreeMap;

#[cfg(target_family = "wasm")]
pub(crate) use imported::Store;
#[cfg(not(target_family = "wasm"))]
pub(crate) use memory::Store;

/// The maximum length of a key.
pub const MAX_KEY_BYTES: usize = 1 << 10;
/// The maximum length of a value.
pub const MAX_VALUE_BYTES: usize = 1 << 20;
/// A scan stops once its result reaches this size.
pub(crate) const MAX_SCAN_BYTES: usize = 1 << 20;

thread_local! {
    /// Whether a table was written to, which the migration of a row must not do.
    pub(crate) static HAS_WRITTEN: Cell<bool> = const { Cell::new(false) };
}

/// A row as stored by the host.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Row {
    /// The key. Rows are sorted by these bytes.
    pub key: Vec<u8>,
    /// A number that identifies the format of the value.
    pub version: u32,
    /// The value, which may be any bytes.
    pub value: Vec<u8>,
}

impl Row {
    /// Returns the row's encoded size in the result of a scan.
    pub(crate) fn bytes(&self) -> usize {
        self.key.len() + self.value.len() + 3 * size_of::<u32>()
    }
}

/// The rows that an index refers to.
#[derive(Debug, Clone, Copy)]
pub(crate) struct IndexTarget {
    pub(crate) table: &'static str,
    /// The number of parts that precede a row's key in an entry.
    pub(crate) fields: usize,
}

/// Returns the row with the given key.
pub fn get(table: &str, key: &[u8]) -> Option<Row> {
    Store::current().get(table, key)
}

/// Adds or replaces a row.
pub fn put(table: &str, key: &[u8], version: u32, value: &[u8]) {
    HAS_WRITTEN.set(true);
    Store::current().put(table, key, version, value);
}

/// Deletes a row, and returns whether it existed.
pub fn remove(table: &str, key: &[u8]) -> bool {
    HAS_WRITTEN.set(true);
    Store::current().remove(table, key)
}

/// Returns the rows with keys from `start` (inclusive) to `end` (exclusive). An empty `end` means no upper bound. The
/// scan stops after `max_rows` rows, or once the result reaches 1 MiB.
pub fn scan(table: &str, start: &[u8], end: &[u8], reverse: bool, max_rows: u32) -> Vec<Row> {
    Store::current().scan(table, start, end, reverse, max_rows)
}

/// Returns the number of rows in the table.
pub fn count(table: &str) -> u64 {
    Store::current().count(table)
}

/// Deletes all rows of the table, in constant time.
pub fn clear(table: &str) {
    HAS_WRITTEN.set(true);
    Store::current().clear(table);
}

/// Returns the names of the non-empty tables, each with its row count per version.
pub fn tables() -> BTreeMap<String, BTreeMap<u32, u64>> {
    Store::current().tables()
}
