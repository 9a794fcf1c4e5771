//! Ordered tables of bytes, which the host keeps on disk (docs/reference/contract-tables.md). Most machines want a
//! [`Table`](crate::Table) instead; one that has any refuses upgrades while other tables have rows.
//!
//! Only a machine with methods may use them, and a query may only read. A write beyond the limits traps.

#[cfg(target_family = "wasm")]
mod imported; // the tables of a node
#[cfg(not(target_family = "wasm"))]
mod memory; // those of a unit test

use std::cell::Cell;
use std::collections::BTreeMap;

#[cfg(target_family = "wasm")]
pub(crate) use imported::Store;
#[cfg(not(target_family = "wasm"))]
pub(crate) use memory::Store;

/// The most bytes that a key may have.
pub const MAX_KEY_BYTES: usize = 1 << 10;
/// The most bytes that a value may have.
pub const MAX_VALUE_BYTES: usize = 1 << 20;
/// A scan ends once its answer has so many bytes.
pub(crate) const MAX_SCAN_BYTES: usize = 1 << 20;

thread_local! {
    /// Whether the present command has written, so that its refusal needs the undo.
    pub(crate) static HAS_WRITTEN: Cell<bool> = const { Cell::new(false) };
}

/// A row as the host has it.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Row {
    /// Rows are ordered by these bytes.
    pub key: Vec<u8>,
    /// Names the form of the value.
    pub version: u32,
    /// Any bytes.
    pub value: Vec<u8>,
}

impl Row {
    /// The row's size in the answer to a scan.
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

/// The row with this key.
pub fn get(table: &str, key: &[u8]) -> Option<Row> {
    Store::current().get(table, key)
}

/// Adds or replaces a row.
pub fn put(table: &str, key: &[u8], version: u32, value: &[u8]) {
    HAS_WRITTEN.set(true);
    Store::current().put(table, key, version, value);
}

/// Deletes a row, and answers whether there was one.
pub fn remove(table: &str, key: &[u8]) -> bool {
    HAS_WRITTEN.set(true);
    Store::current().remove(table, key)
}

/// The rows from `start` to below `end`; an empty `end` is no bound. The answer ends after `most` rows, or once it has 1 MiB.
pub fn scan(table: &str, start: &[u8], end: &[u8], reverse: bool, most: u32) -> Vec<Row> {
    Store::current().scan(table, start, end, reverse, most)
}

/// How many rows the table has.
pub fn count(table: &str) -> u64 {
    Store::current().count(table)
}

/// Deletes all rows of the table, in constant time.
pub fn clear(table: &str) {
    HAS_WRITTEN.set(true);
    Store::current().clear(table);
}

/// The tables that have rows, each with the number of rows of each version.
pub fn tables() -> BTreeMap<String, BTreeMap<u32, u64>> {
    Store::current().tables()
}
