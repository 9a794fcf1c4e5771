//! The encoding of a row, and the running totals (size, row count and checksum) of each table.
//!
//! All tables of a state machine share one ordered map, the *tree*. A row's *storage key* in that map is the table's id
//! followed by the row's key. A row's *version* identifies the layout of its value, and does not count writes.

use std::collections::BTreeMap;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use super::error::{RowsError, StoreError};
use super::{MAX_KEY_BYTES, MAX_NAME_BYTES, MAX_VALUE_BYTES, MAX_VERSIONS, ROW_OVERHEAD};

pub(super) const ID_BYTES: usize = size_of::<u64>();
const VERSION_BYTES: usize = size_of::<u32>();

/// A stored row: a little-endian version, followed by the value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Row(Bytes);

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Table {
    /// The key prefix of the table's rows in the tree. It differs between replicas.
    pub(super) id: u64,
    pub(super) bytes: u64,
    /// The checksum: the wrapping sum of the hashes of the rows.
    pub(super) sum: u64,
    /// The number of rows of each version.
    versions: BTreeMap<u32, u64>,
}

/// The totals of an fsm's rows. They are the same on every replica, and are stored in snapshot headers.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RowsSummary {
    /// The tables, sorted by name.
    pub tables: Vec<TableSummary>,
}

/// The totals of one table's rows.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TableSummary {
    pub name: String,
    pub bytes: u64,
    /// The wrapping sum of the hashes of its rows.
    pub sum: u64,
    /// How many rows each version has.
    pub versions: BTreeMap<u32, u64>,
}

impl Row {
    pub fn new(version: u32, value: &[u8]) -> Self {
        Self([&version.to_le_bytes(), value].concat().into())
    }

    pub(super) fn stored(bytes: Bytes) -> Result<Self, StoreError> {
        match bytes.len() >= VERSION_BYTES {
            true => Ok(Self(bytes)),
            false => Err(StoreError::Damaged("a row has no version".into())),
        }
    }

    pub fn version(&self) -> u32 {
        u32::from_le_bytes(
            *self
                .0
                .first_chunk()
                .expect("invariant: a stored row starts with its version"),
        )
    }

    pub fn value(&self) -> &[u8] {
        &self.0[VERSION_BYTES..]
    }

    /// Returns the row as it is stored: the version, and then the value.
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    fn size(&self, key: &[u8]) -> u64 {
        (key.len() + self.value().len()) as u64 + ROW_OVERHEAD
    }

    fn hash(&self, table: &str, key: &[u8]) -> u64 {
        // A schema change builds a replacement for a table under the same name, prefixed with a control character.
        // Strip that prefix, so that the replacement keeps its checksum when it is renamed and no row is rehashed.
        let table = table.trim_start_matches(char::is_control);
        xxh3_64_with_seed(&self.0, xxh3_64_with_seed(key, xxh3_64(table.as_bytes())))
    }
}

impl Table {
    pub(super) fn new(id: u64) -> Self {
        Self {
            id,
            bytes: 0,
            sum: 0,
            versions: BTreeMap::new(),
        }
    }

    pub(super) fn rows(&self) -> u64 {
        self.versions.values().sum()
    }

    pub(super) fn storage_key(&self, key: &[u8]) -> Bytes {
        [&self.id.to_be_bytes(), key].concat().into()
    }

    /// Returns the exclusive upper bound of this table's storage keys.
    pub(super) fn end(&self) -> Bytes {
        Self::new(self.id.saturating_add(1)).storage_key(&[])
    }

    pub(super) fn add(&mut self, name: &str, key: &[u8], row: &Row) -> Result<(), RowsError> {
        if self.versions.len() >= MAX_VERSIONS && !self.versions.contains_key(&row.version()) {
            return Err(RowsError::Versions);
        }
        *self.versions.entry(row.version()).or_default() += 1;
        self.bytes += row.size(key);
        self.sum = self.sum.wrapping_add(row.hash(name, key));
        Ok(())
    }

    pub(super) fn subtract(&mut self, name: &str, key: &[u8], row: &Row) -> Result<(), StoreError> {
        let count = self.versions.remove(&row.version());
        let left = count.zip(self.bytes.checked_sub(row.size(key)));
        let (count, bytes) = left.ok_or_else(|| totals_mismatch(name))?;
        self.versions
            .extend((count > 1).then(|| (row.version(), count - 1)));
        (self.bytes, self.sum) = (bytes, self.sum.wrapping_sub(row.hash(name, key)));
        Ok(())
    }

    pub(super) fn summary(&self, name: &str) -> TableSummary {
        TableSummary {
            name: name.to_owned(),
            bytes: self.bytes,
            sum: self.sum,
            versions: self.versions.clone(),
        }
    }
}

impl RowsSummary {
    /// Returns the size that counts toward the limit `store_bytes`.
    pub fn bytes(&self) -> u64 {
        self.tables
            .iter()
            .map(|table| table.bytes)
            .fold(0, u64::saturating_add)
    }

    /// Iterates over the tables, excluding the SDKs' metadata tables.
    pub fn visible(&self) -> impl Iterator<Item = &TableSummary> {
        self.tables
            .iter()
            .filter(|table| !table.name.starts_with('.'))
    }
}

impl TableSummary {
    pub fn rows(&self) -> u64 {
        self.versions.values().copied().fold(0, u64::saturating_add)
    }
}

pub(super) fn key_of(storage_key: &[u8]) -> &[u8] {
    storage_key.get(ID_BYTES..).unwrap_or_default()
}

pub(super) fn totals_mismatch(name: &str) -> StoreError {
    StoreError::Damaged(format!(
        "the rows of `{name}` do not match the table's recorded totals"
    ))
}

pub(crate) fn check_name(name: &str) -> Result<(), RowsError> {
    match (1..=MAX_NAME_BYTES).contains(&name.len()) && !name.contains(char::is_control) {
        true => Ok(()),
        false => Err(RowsError::Name),
    }
}

pub(super) fn check_sizes(key: usize, value: usize) -> Result<(), RowsError> {
    match (key > MAX_KEY_BYTES, value > MAX_VALUE_BYTES) {
        (true, _) => Err(RowsError::Key(key)),
        (_, true) => Err(RowsError::Value(value)),
        _ => Ok(()),
    }
}
