//! The rows of a machine's tables, as a value that is cheap to copy (docs/internals/design-tables.md).
//!
//! Recent writes are in a persistent (structurally shared) map, on top of an immutable [`Tree`] on disk. Taking an
//! image, undoing a command and running a query therefore need only a clone. Results never depend on which rows have
//! been flushed to the tree.
//!
//! A value that is *part of the semantics* affects replicated results, so it must be the same on all nodes and in all
//! releases. An *image* is a memory snapshot of a plugin instance between two calls.

mod error;
mod format;
mod gaps;
mod reads;
mod recent;
mod scan;
mod shadow;
mod table;
mod tree;

use std::fmt;
use std::sync::Arc;

use rpds::RedBlackTreeMapSync as Map;

use gaps::Gaps;
use recent::{Change, RecentWrites, TableKey};
use shadow::MigrationState;
use table::Table;

pub use error::{RowsError, StoreError};
pub use format::{Chunks, PlainRows};
pub use reads::ALL_DATA;
pub(crate) use reads::{MAX_READ_NAMES, ReadLog};
pub use scan::Range;
pub(crate) use shadow::{Backfill, Retained, Role};
pub use shadow::{Operation, is_internal};
pub(crate) use table::check_name;
pub use table::{Row, RowsSummary, TableSummary};
pub use tree::{Changes, Compaction, Entries, Live, Store, Tree, TreeFile, TreeFiles};

/// The maximum number of non-empty tables per fsm. The public constants here are part of the semantics.
pub const MAX_TABLES: usize = 256;
pub const MAX_NAME_BYTES: usize = 128;
pub const MAX_KEY_BYTES: usize = 1 << 10;
pub const MAX_VALUE_BYTES: usize = 1 << 20;
/// The maximum number of row versions in one table at a time.
pub const MAX_VERSIONS: usize = 64;
/// The bytes charged per row, in addition to its key and value.
pub const ROW_OVERHEAD: u64 = 32;

/// The multiple of the flush threshold at which a write forces a flush.
const SPILL_FACTOR: u64 = 4;

/// All rows of one machine at one moment. The default has none, and no store: all its rows stay in memory.
#[derive(Clone, Default)]
pub struct Rows {
    tables: Map<String, Table>,
    /// The host's tables for schema changes.
    internal: Map<String, Table>,
    migration: Arc<MigrationState>,
    /// The tables and indexes that a schema change has not built yet. Set only for the temporary instance that converts
    /// rows, and never saved.
    unavailable: Arc<[String]>,
    /// Set only for the temporary instance that converts rows, and never saved.
    read_log: Option<ReadLog>,
    /// The id of the next table. None is used twice, so the rows of a cleared table need not be deleted.
    next_id: u64,
    bytes: u64,
    recent: RecentWrites,
    /// The size of the rows deleted since the last flush, which the tree does not reflect yet.
    freed_bytes: u64,
    tree: Option<Arc<dyn Tree>>,
    store: Option<Arc<dyn Store>>,
    gaps: Gaps,
    accesses: u64,
}

impl Rows {
    /// Creates an empty set of rows that spills to `store` when it grows large.
    pub fn new(store: Option<Arc<dyn Store>>) -> Self {
        Self {
            store,
            ..Self::default()
        }
    }

    pub fn is_empty(&self) -> bool {
        self.tables.is_empty()
    }

    /// Returns the size that counts toward the limit `store_bytes`.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// The sum of the hashes of all rows, which is the same on every replica.
    pub fn sum(&self) -> u64 {
        let sums = self.tables.values().map(|table| table.sum);
        sums.fold(0, u64::wrapping_add)
    }

    /// Returns the totals of each table, or `None` if there are no rows.
    pub fn summary(&self) -> Option<RowsSummary> {
        let tables = self.tables.iter().map(|(name, table)| table.summary(name));
        (!self.is_empty()).then(|| RowsSummary {
            tables: tables.collect(),
        })
    }

    pub fn count(&self, table: &str) -> u64 {
        self.table(table).map_or(0, Table::rows)
    }

    /// Returns the memory of the recent writes and gaps, which differs between replicas.
    pub fn memory_bytes(&self) -> u64 {
        self.recent.bytes() + self.gaps.memory_bytes()
    }

    /// Returns the number of potential disk reads since the rows were created or loaded. A restart would repeat them.
    /// The count differs between replicas.
    pub fn accesses(&self) -> u64 {
        self.accesses
    }

    pub fn get(&mut self, table: &str, key: &[u8]) -> Result<Option<Row>, StoreError> {
        match self.table(table).filter(|_| key.len() <= MAX_KEY_BYTES) {
            Some(table) => Ok(self.find(&table.storage_key(key).into())?.row),
            None => Ok(None),
        }
    }

    /// Returns the row with this key in the last table, by name, that has one.
    pub fn search(&self, key: &[u8]) -> Result<Option<Row>, StoreError> {
        for table in self.tables.values().rev() {
            let storage_key = table.storage_key(key).into();
            let row = match (self.recent.get(&storage_key), &self.tree) {
                (Some(change), _) => change.row.clone(),
                (None, Some(tree)) => tree.get(&storage_key)?.map(Row::stored).transpose()?,
                (None, None) => None,
            };
            if row.is_some() {
                return Ok(row);
            }
        }
        Ok(None)
    }

    /// Adds a row whose key the table does not have. This never accesses the disk, so the caller must flush.
    pub fn insert_new(&mut self, name: &str, key: &[u8], row: Row) -> Result<(), RowsError> {
        let mut table = self.table_for(name)?;
        table.add(name, key, &row)?;
        let storage_key = TableKey::from(table.storage_key(key));
        self.gaps.fill(&storage_key);
        let (row, is_new) = (Some(row), true);
        self.recent.set(storage_key, Change { row, is_new });
        self.set_table(name, Some(table));
        Ok(())
    }

    /// Sets the store to which later flushes write.
    pub fn set_store(&mut self, store: Option<Arc<dyn Store>>) {
        self.store = store;
    }

    /// Adds or replaces a row. All rows together may grow to `limit` bytes. After an error the rows are as before.
    pub fn put(&mut self, name: &str, key: &[u8], row: Row, limit: u64) -> Result<(), RowsError> {
        self.write((name, self.table_for(name)?), key, row, limit)?;
        Ok(self.track_write(name, key, true)?)
    }

    pub(crate) fn put_internal(
        &mut self,
        name: &str,
        key: &[u8],
        row: Row,
    ) -> Result<(), RowsError> {
        debug_assert!(is_internal(name));
        let table = self
            .table(name)
            .cloned()
            .unwrap_or_else(|| Table::new(self.next_id));
        self.write((name, table), key, row, u64::MAX)
    }

    fn write(
        &mut self,
        (name, table): (&str, Table),
        key: &[u8],
        row: Row,
        limit: u64,
    ) -> Result<(), RowsError> {
        let storage_key = table.storage_key(key).into();
        table::check_sizes(key.len(), row.value().len())?;
        let old = self.find(&storage_key)?;
        self.replace((name, table), storage_key, old, row, limit)
    }

    /// Deletes a row, and returns true if it existed.
    pub fn remove(&mut self, name: &str, key: &[u8]) -> Result<bool, StoreError> {
        let table = self.table(name).filter(|_| key.len() <= MAX_KEY_BYTES);
        let Some(mut table) = table.cloned() else {
            return Ok(false);
        };
        let storage_key = table.storage_key(key).into();
        let mut change = self.find(&storage_key)?;
        let Some(old) = change.row.take() else {
            return Ok(false);
        };
        table.subtract(name, key, &old)?;
        if !change.is_new {
            self.look_for_gaps(name, key)?;
        }
        // A flush moves the row into the tree, so its deletion then needs a tombstone.
        change.is_new &= !self.spill_if_due()?;
        self.recent.set(storage_key, change);
        self.set_table(name, Some(table).filter(|table| table.rows() > 0));
        self.track_write(name, key, false)?;
        Ok(true)
    }

    /// Deletes all rows of a table, in constant time.
    pub fn clear(&mut self, name: &str) {
        self.set_table(name, None);
        self.discard_backfill(name);
        self.release_retained(name);
    }

    /// Whether a flush would free enough memory or disk.
    pub fn is_flush_due(&self) -> bool {
        self.store.as_ref().is_some_and(|store| {
            let frees_disk = self.freed_bytes > self.stored_bytes().max(store.flush_bytes());
            self.recent.bytes() >= store.flush_bytes() || (frees_disk && self.tree.is_some())
        })
    }

    /// Moves the recent writes into a new tree, if there is a store. Copies keep the tree that they have.
    pub fn flush(&mut self) -> Result<(), StoreError> {
        let tree = match (&self.tree, &self.store) {
            (Some(tree), _) => Arc::clone(tree),
            (None, Some(store)) => store.create()?,
            (None, None) => return Ok(()),
        };
        let live = self.live();
        let changes = self
            .recent
            .iter()
            .filter(|(storage_key, _)| live.has(storage_key));
        let changes = changes.map(|(storage_key, change)| {
            (&storage_key[..], change.row.as_ref().map(Row::as_bytes))
        });
        self.tree = Some(tree.with(&mut { changes }, &live)?);
        (self.recent, self.freed_bytes) = (RecentWrites::default(), 0);
        Ok(())
    }

    /// Flushes the recent deletions, and starts to free their disk space. Rows without a tree stay in memory.
    pub fn compact(&mut self) -> Result<(), StoreError> {
        if self.tree.is_some() {
            self.flush()?;
        }
        if let Some(tree) = &self.tree {
            tree.compact();
        }
        Ok(())
    }

    /// The state of the last [`compact`](Self::compact).
    pub fn compaction(&self) -> Compaction {
        self.tree
            .as_ref()
            .map_or(Compaction::Done, |tree| tree.compaction())
    }

    /// Fails if a merge, or any copy of these rows, has found the files damaged.
    pub fn check(&self) -> Result<(), StoreError> {
        self.tree.as_ref().map_or(Ok(()), |tree| tree.check())
    }

    fn live(&self) -> Live {
        let tables = || self.tables.values().chain(self.internal.values());
        Live {
            ids: tables().map(|table| table.id).collect(),
            next_id: self.next_id,
            rows: tables().map(Table::rows).sum(),
            bytes: self.stored_bytes(),
        }
    }

    fn table(&self, name: &str) -> Option<&Table> {
        match is_internal(name) {
            true => self.internal.get(name),
            false => self.tables.get(name),
        }
    }

    fn find(&mut self, storage_key: &TableKey) -> Result<Change, StoreError> {
        if let Some(change) = self.recent.get(storage_key) {
            return Ok(change.clone());
        }
        self.accesses += u64::from(self.tree.is_some());
        let found = self
            .tree
            .as_ref()
            .map_or(Ok(None), |tree| tree.get(storage_key))?;
        Ok(Change {
            is_new: found.is_none(),
            row: found.map(Row::stored).transpose()?,
        })
    }

    /// A copy of the table that is to be written, which may be a new one.
    fn table_for(&self, name: &str) -> Result<Table, RowsError> {
        match self.tables.get(name) {
            Some(table) => Ok(table.clone()),
            None if self.tables.size() >= MAX_TABLES => Err(RowsError::Tables),
            None => check_name(name).map(|()| Table::new(self.next_id)),
        }
    }

    fn replace(
        &mut self,
        (name, mut table): (&str, Table),
        storage_key: TableKey,
        old: Change,
        row: Row,
        limit: u64,
    ) -> Result<(), RowsError> {
        let (key, before) = (table::key_of(&storage_key), table.bytes);
        if let Some(old) = &old.row {
            table.subtract(name, key, old)?;
        }
        table.add(name, key, &row)?;
        let needed = self.bytes.saturating_sub(before) + table.bytes;
        // A write that does not grow the tables is allowed even if they already exceed the limit.
        if needed > limit.max(self.bytes) {
            return Err(RowsError::Full { needed, limit });
        }
        let is_new = !self.spill_if_due()? && old.is_new;
        self.gaps.fill(&storage_key);
        let row = Some(row);
        self.recent.set(storage_key, Change { row, is_new });
        self.set_table(name, Some(table));
        Ok(())
    }

    /// Flushes if needed to bound the memory of a long call. Returns true if it flushed.
    fn spill_if_due(&mut self) -> Result<bool, StoreError> {
        let max_bytes = self
            .store
            .as_ref()
            .map(|store| SPILL_FACTOR * store.flush_bytes());
        match max_bytes.is_some_and(|max_bytes| self.recent.bytes() >= max_bytes) {
            true => self.flush().map(|()| true),
            false => Ok(false),
        }
    }

    fn set_table(&mut self, name: &str, table: Option<Table>) {
        let before = self.table_bytes(name);
        let after = table.as_ref().map_or(0, |table| table.bytes);
        let tables = if is_internal(name) {
            &mut self.internal
        } else {
            self.bytes = self.bytes - before + after;
            &mut self.tables
        };
        self.freed_bytes = self
            .freed_bytes
            .saturating_add(before.saturating_sub(after));
        if let Some(table) = table {
            self.next_id = self.next_id.max(table.id.saturating_add(1));
            match tables.get_mut(name) {
                Some(existing) => *existing = table,
                None => tables.insert_mut(name.to_owned(), table),
            }
        } else if tables.remove_mut(name) && self.is_empty() {
            // The last table is gone, so drop the tree and its files.
            *self = Self {
                accesses: self.accesses,
                ..Self::new(self.store.take())
            };
        }
    }
}

/// Omits the rows, which are tenant data and must not be logged.
impl fmt::Debug for Rows {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Rows")
            .field("bytes", &self.bytes)
            .finish_non_exhaustive()
    }
}
