//! In-memory table storage for unit tests. It panics in the cases where a node would trap.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Included, Unbounded};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use super::{IndexTarget, MAX_KEY_BYTES, MAX_SCAN_BYTES, MAX_VALUE_BYTES, Row};
use crate::table::key::skip_parts;

const MAX_NAME_BYTES: usize = 128;
const MAX_TABLES: usize = 256;
/// The maximum number of distinct row versions in one table.
const MAX_VERSIONS: usize = 64;

thread_local! {
    /// The store of the machine that this thread has called last.
    static CURRENT: RefCell<Store> = RefCell::default();
}

/// A handle to a set of tables. Clones share the same rows.
#[derive(Debug, Clone, Default)]
pub(crate) struct Store(Arc<Mutex<Memory>>);

#[derive(Debug, Default)]
struct Memory {
    tables: BTreeMap<String, Table>,
    /// The undo log of the current call, or `None` if the call is read-only.
    journal: Option<Vec<Replaced>>,
}

/// An undo record: the table, the key and the previous row.
type Replaced = (String, Vec<u8>, Option<Row>);

#[derive(Debug, Clone, Default)]
struct Table {
    rows: BTreeMap<Vec<u8>, Row>,
    versions: BTreeMap<u32, u64>,
}

impl Memory {
    fn replace(&mut self, name: &str, key: &[u8], row: Option<Row>) -> Option<Row> {
        let table = self.tables.entry(name.to_owned()).or_default();
        let old = table.rows.remove(key);
        if let Some(old) = &old {
            table
                .versions
                .entry(old.version)
                .and_modify(|count| *count -= 1);
        }
        if let Some(row) = row {
            *table.versions.entry(row.version).or_default() += 1;
            table.rows.insert(key.to_vec(), row);
        }
        table.versions.retain(|_, rows| *rows > 0);
        if table.rows.is_empty() {
            self.tables.remove(name);
        }
        old
    }

    /// Writes or deletes a row and records the change in the undo log. Returns whether the row existed.
    fn write(&mut self, name: &str, key: &[u8], row: Option<Row>) -> bool {
        let old = self.replace(name, key, row);
        let was_there = old.is_some();
        let journal = self.journal.get_or_insert_default();
        journal.push((name.to_owned(), key.to_vec(), old));
        was_there
    }
}

fn check(what: &str, count: usize, limit: usize) {
    assert!(count <= limit, "{count} {what} exceed the limit of {limit}");
}

impl Store {
    pub(crate) fn current() -> Self {
        CURRENT.with_borrow(Self::clone)
    }

    /// Makes this store the thread's current store, with read-only access.
    pub(crate) fn enter(&self) {
        self.keep();
        CURRENT.set(self.clone());
    }

    /// Makes this store current and starts a transaction, which [`keep`](Self::keep) or [`undo`](Self::undo) ends.
    pub(crate) fn begin(&self) {
        self.enter();
        self.memory().journal = Some(Vec::new());
    }

    pub(crate) fn keep(&self) {
        self.memory().journal = None;
    }

    pub(crate) fn undo(&self) {
        let mut memory = self.memory();
        for (name, key, row) in memory.journal.take().into_iter().flatten().rev() {
            memory.replace(&name, &key, row);
        }
    }

    /// Returns an independent copy of the store.
    pub(crate) fn fork(&self) -> Self {
        let fork = Self::default();
        fork.memory().tables = self.memory().tables.clone();
        fork
    }

    fn memory(&self) -> MutexGuard<'_, Memory> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn writable(&self, table: &str) -> MutexGuard<'_, Memory> {
        let memory = self.memory();
        assert!(
            memory.journal.is_some(),
            "a query cannot write to the table {table:?}: make the method a command"
        );
        memory
    }

    pub(crate) fn get(&self, table: &str, key: &[u8]) -> Option<Row> {
        self.memory().tables.get(table)?.rows.get(key).cloned()
    }

    pub(super) fn put(&self, table: &str, key: &[u8], version: u32, value: &[u8]) {
        assert!(
            (1..=MAX_NAME_BYTES).contains(&table.len()) && !table.contains(char::is_control),
            "{table:?} is not a valid table name: expected printable text of 1 to {MAX_NAME_BYTES} bytes"
        );
        check("bytes in a key", key.len(), MAX_KEY_BYTES);
        check("bytes in a value", value.len(), MAX_VALUE_BYTES);
        let row = Row {
            key: key.to_vec(),
            version,
            value: value.to_vec(),
        };
        let mut memory = self.writable(table);
        memory.write(table, key, Some(row));
        check("tables", memory.tables.len(), MAX_TABLES);
        let versions = memory.tables[table].versions.len();
        check("versions in a table", versions, MAX_VERSIONS);
    }

    pub(super) fn remove(&self, table: &str, key: &[u8]) -> bool {
        self.writable(table).write(table, key, None)
    }

    pub(crate) fn scan(
        &self,
        table: &str,
        start: &[u8],
        end: &[u8],
        reverse: bool,
        limit: u32,
    ) -> Vec<Row> {
        let memory = self.memory();
        let (table, end) = match memory.tables.get(table) {
            Some(table) if end.is_empty() => (table, Unbounded),
            Some(table) if start < end => (table, Excluded(end)),
            _ => return Vec::new(),
        };
        let mut range = table.rows.range::<[u8], _>((Included(start), end));
        let (mut rows, mut bytes) = (Vec::new(), 0);
        while rows.len() < limit as usize && bytes < MAX_SCAN_BYTES {
            let next = if reverse {
                range.next_back()
            } else {
                range.next()
            };
            let Some((_, row)) = next else { break };
            bytes += row.bytes();
            rows.push(row.clone());
        }
        rows
    }

    pub(crate) fn scan_index(
        &self,
        index: &str,
        target: IndexTarget,
        (start, end): (&[u8], &[u8]),
        reverse: bool,
        limit: u32,
    ) -> Vec<Row> {
        let (mut rows, mut bytes) = (Vec::new(), 0);
        for mut entry in self.scan(index, start, end, reverse, limit) {
            if let Some(row) = self.get(target.table, skip_parts(&entry.key, target.fields)) {
                (entry.version, entry.value) = (row.version, row.value);
            }
            bytes += entry.bytes();
            rows.push(entry);
            if bytes >= MAX_SCAN_BYTES {
                break;
            }
        }
        rows
    }

    pub(crate) fn count(&self, table: &str) -> u64 {
        let memory = self.memory();
        memory
            .tables
            .get(table)
            .map_or(0, |table| table.rows.len() as u64)
    }

    pub(super) fn clear(&self, table: &str) {
        let mut memory = self.writable(table);
        let rows = memory.tables.remove(table).unwrap_or_default().rows;
        let replaced = rows
            .into_iter()
            .map(|(key, row)| (table.to_owned(), key, Some(row)));
        memory.journal.get_or_insert_default().extend(replaced);
    }

    pub(crate) fn tables(&self) -> BTreeMap<String, BTreeMap<u32, u64>> {
        let versions = |(name, table): (&String, &Table)| (name.clone(), table.versions.clone());
        self.memory().tables.iter().map(versions).collect()
    }
}
