//! The tables that a plugin declares in its schema.
//!
//! The *catalog* is a stored table that describes the keys, row types and indexes of the other tables.

use std::collections::BTreeSet;

use serde::{Deserialize, Deserializer};
use serde_json::Value;

use super::index_table;
use crate::rows::{MAX_TABLES, check_name};

/// The `tables` member of a schema.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub struct Declaration {
    pub sdk: String,
    /// The tables whose rows an upgrade deletes.
    #[serde(default, deserialize_with = "null_as_default")]
    pub dropped: Vec<String>,
    #[serde(default, deserialize_with = "null_as_default")]
    pub declared: Vec<TableDeclaration>,
}

/// One declared table.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub struct TableDeclaration {
    pub name: String,
    pub key: Vec<String>,
    /// An earlier encoding of the key, which the plugin can convert.
    #[serde(default)]
    pub former_key: Option<Vec<String>>,
    pub version: u32,
    /// Whether the plugin can convert rows of earlier versions.
    #[serde(default)]
    pub migrates: bool,
    #[serde(rename = "type", default)]
    pub row_type: Value,
    #[serde(default, deserialize_with = "null_as_default")]
    pub indexes: Vec<IndexDeclaration>,
}

/// One declared index.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub struct IndexDeclaration {
    /// The indexed fields, separated by commas.
    pub name: String,
    #[serde(default)]
    pub unique: bool,
    /// Identifies how the plugin computes the entries.
    pub encoding: String,
}

impl Declaration {
    pub fn table(&self, name: &str) -> Option<&TableDeclaration> {
        self.declared.iter().find(|table| table.name == name)
    }

    /// Checks that the host can store all declared tables and indexes.
    pub(crate) fn check(&self) -> Result<(), String> {
        let mut seen = BTreeSet::new();
        for name in self
            .declared
            .iter()
            .flat_map(TableDeclaration::stored_tables)
        {
            check_name(&name).map_err(|error| format!("table {name:?}: {error}"))?;
            if name.starts_with('.') {
                return Err(format!(
                    "table {name:?}: names that start with a dot are reserved"
                ));
            }
            if self.dropped.contains(&name) || !seen.insert(name.clone()) {
                return Err(format!(
                    "table {name:?} is declared twice, or both declared and dropped"
                ));
            }
            // The catalog is stored as a table, so it counts toward the limit.
            if seen.len() >= MAX_TABLES {
                return Err(format!(
                    "a machine may have at most {} tables and indexes",
                    MAX_TABLES - 1
                ));
            }
        }
        Ok(())
    }
}

impl TableDeclaration {
    /// The names of the table and of its indexes in the store.
    pub(crate) fn stored_tables(&self) -> impl Iterator<Item = String> {
        let indexes = self
            .indexes
            .iter()
            .map(|index| index_table(&self.name, &index.name));
        std::iter::once(self.name.clone()).chain(indexes)
    }
}

/// Deserializes null as the default value, because Go writes an empty list or map as null.
pub(super) fn null_as_default<'de, D, T>(from: D) -> Result<T, D::Error>
where
    D: Deserializer<'de>,
    T: Deserialize<'de> + Default,
{
    Ok(Option::deserialize(from)?.unwrap_or_default())
}
