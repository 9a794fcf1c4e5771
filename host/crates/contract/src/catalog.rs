//! The catalog of an fsm's tables, and how it compares with what a plugin declares (docs/reference/contract-tables.md).
//!
//! A *layout* is a table's version together with its row type. The *catalog* is a stored table that describes the keys,
//! row types and indexes of the other tables.

mod declaration;
pub mod key;
mod outlook;
mod plan;
mod row_type;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Value;

pub use self::declaration::{Declaration, IndexDeclaration, TableDeclaration};
pub use self::outlook::{
    RollbackOutlook, dropped_table_loss, dropped_table_losses, reset_fields, rollback_outlook,
    unrecoverable_data,
};
pub use self::plan::{Incompatible, Job, Plan};
use crate::rows::{MAX_TABLES, Range, Row, Rows, StoreError};
use crate::well_formed;

/// The table that holds the catalog.
pub const CATALOG: &str = ".catalog";

/// The maximum number of bytes read from the catalog, into which a guest can write anything.
const MAX_CATALOG_BYTES: usize = 16 << 20;

/// The stored description of each table.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Catalog {
    pub(crate) entries: BTreeMap<String, Entry>,
}

/// One row of the catalog. Plugins of release 0.3.0 read and write this format too.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Entry {
    pub(crate) key: Vec<String>,
    /// The layout in which the plugin writes rows. Only the host sets it.
    #[serde(default)]
    pub(crate) current: u32,
    pub(crate) layouts: BTreeMap<u32, Layout>,
    #[serde(default, deserialize_with = "declaration::null_as_default")]
    pub(crate) indexes: BTreeMap<String, IndexEntry>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Layout {
    pub(crate) version: u32,
    #[serde(rename = "type", default)]
    pub(crate) row_type: Value,
    /// Absent if a plugin of release 0.3.0 created the layout.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) sdk: Option<String>,
    /// For a type that cannot be compared, the plugin that has validated all rows.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) plugin: Option<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct IndexEntry {
    pub(crate) unique: bool,
    pub(crate) version: u32,
    #[serde(rename = "sdk", default)]
    pub(crate) encoding: String,
    pub(crate) state: IndexState,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) reason: Option<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum IndexState {
    Filling,
    Ready,
    Failed,
}

impl Catalog {
    /// Reads the catalog. Malformed entries are left out, so a [`Plan`] refuses to take over their tables.
    ///
    /// # Errors
    /// If this node's files cannot be read.
    pub fn read(rows: &mut Rows) -> Result<Self, StoreError> {
        let (mut entries, mut count, mut bytes) = (BTreeMap::new(), 0, 0);
        rows.scan(CATALOG, Range::default(), &mut |name, row| {
            let entry = serde_json::from_slice(&well_formed(row.value())).ok();
            entries.extend(String::from_utf8(name.to_vec()).ok().zip(entry));
            (count, bytes) = (count + 1, bytes + row.value().len());
            count < MAX_TABLES && bytes < MAX_CATALOG_BYTES
        })?;
        Ok(Self { entries })
    }

    /// The kinds of the parts of a table's keys, such as `string` or `instant`.
    pub fn key_parts(&self, table: &str) -> Option<&[String]> {
        Some(&self.entries.get(table)?.key)
    }

    /// Returns the author's version of a table that the host has converted, whose rows need no migration on read.
    pub fn converted_version(&self, table: &str) -> Option<u32> {
        let entry = self
            .entries
            .get(table)
            .filter(|entry| entry.layouts.len() == 1)?;
        Some(entry.layouts.get(&entry.current)?.version)
    }

    /// Whether an index is still being built.
    pub fn has_filling_index(&self) -> bool {
        self.indexes()
            .any(|(_, index)| index.state == IndexState::Filling)
    }

    /// All indexes, with the names of the tables that store them.
    pub(crate) fn indexes(&self) -> impl Iterator<Item = (String, &IndexEntry)> {
        self.entries.iter().flat_map(|(table, entry)| {
            entry
                .indexes
                .iter()
                .map(|(name, index)| (index_table(table, name), index))
        })
    }
}

impl Entry {
    pub(crate) fn to_row(&self) -> Row {
        Row::new(
            0,
            &serde_json::to_vec(self).expect("invariant: serializing to memory cannot fail"),
        )
    }
}

/// The name of the table that stores an index.
pub(crate) fn index_table(table: &str, index: &str) -> String {
    format!("{table}.{index}")
}
