//! Simulates how a node prepares tables before a machine starts.
//!
//! The stored rows are checked and converted, and the catalog is written. After an error, the caller discards the
//! store.

use std::any::TypeId;
use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::row_types;
use crate::methods::Shape;
use crate::store::{self, Row, Store};
use crate::table::catalog::CATALOG;
use crate::table::convert::Request;
use crate::table::declared::Declared;
use crate::table::fields::{NamedField, Typed};
use crate::table::key::{self, Kind};
use crate::table::open::{check_size, unreadable};
use crate::table::scan::Pages;

#[derive(Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
struct Entry {
    key: Vec<Kind>,
    current: u32,
    layouts: BTreeMap<u32, Layout>,
    indexes: BTreeMap<String, IndexEntry>,
}

#[derive(PartialEq, Serialize, Deserialize)]
struct Layout {
    version: u32,
    #[serde(rename = "type")]
    shape: Shape,
}

#[derive(PartialEq, Serialize, Deserialize)]
struct IndexEntry {
    unique: bool,
}

/// The tables before and after the last upgrade. A node keeps the old rows of a table until its first write.
#[derive(Debug, Clone)]
pub(super) struct Retained {
    pub(super) old_machine: TypeId,
    pub(super) before: Store,
    pub(super) after: Store,
}

impl Retained {
    /// Puts the old rows, indexes and catalog entry of each unchanged table back into the current store.
    pub(super) fn reinstate(&self) {
        for entry in all_rows(&self.before, CATALOG) {
            let name = String::from_utf8_lossy(&entry.key);
            let rows = all_rows(&Store::current(), &name);
            if rows.is_empty() || rows != all_rows(&self.after, &name) {
                continue;
            }
            let tables = store::tables()
                .into_keys()
                .chain(self.before.tables().into_keys());
            for table in tables.filter(|table| table.split('.').next() == Some(&name)) {
                store::clear(&table);
                for row in all_rows(&self.before, &table) {
                    store::put(&table, &row.key, row.version, &row.value);
                }
            }
            store::put(CATALOG, &entry.key, entry.version, &entry.value);
        }
    }
}

pub(crate) fn prepare(fields: &[NamedField<'_>]) -> Result<(), String> {
    let mut catalog = BTreeMap::new();
    let mut stored = store::tables();
    for row in all_rows(&Store::current(), CATALOG) {
        let name = String::from_utf8_lossy(&row.key).into_owned();
        let entry: Entry = serde_json::from_slice(&row.value)
            .map_err(|why| format!("the catalog of `{name}` cannot be read: {why}"))?;
        for index in entry.indexes.keys() {
            stored.remove(&format!("{name}.{index}"));
        }
        catalog.insert(name, entry);
    }
    stored.retain(|name, _| !name.starts_with('.') && fields.iter().all(|field| field.0 != name));
    if let Some(name) = stored.keys().next() {
        return Err(format!(
            "table `{name}` has rows but is not declared: declare the table again, or delete its rows by adding \
             the field `{name}: DroppedTable`"
        ));
    }
    store::clear(CATALOG);
    for &(name, table) in fields {
        let old = catalog.remove(name).unwrap_or_default();
        match table {
            Some(table) => upgrade_table(table, &Declared::new(name, table)?, &old)
                .map_err(|why| format!("table `{name}`: {why}"))?,
            None => clear(name, &old),
        }
    }
    Ok(())
}

fn all_rows(store: &Store, table: &str) -> Vec<Row> {
    let mut pages = Pages::all(table, false);
    std::iter::from_fn(|| pages.next(store, usize::MAX)).collect()
}

fn clear(table: &str, entry: &Entry) {
    store::clear(table);
    for index in entry.indexes.keys() {
        store::clear(&format!("{table}.{index}"));
    }
}

fn upgrade_table(table: &dyn Typed, declared: &Declared, old: &Entry) -> Result<(), String> {
    let layout = Layout {
        version: declared.version,
        shape: declared.schema(table)["type"].take(),
    };
    for number in store::tables()
        .remove(declared.name)
        .unwrap_or_default()
        .keys()
    {
        let stored = old.layouts.get(number);
        let stored =
            stored.ok_or("its rows are not in the catalog: give the typed table another name")?;
        check_layout(declared, &old.key, stored, &layout.shape)?;
    }
    // The catalog of release 0.3.0 has layouts, but no `current`.
    let last = old.layouts.keys().max().copied().unwrap_or(0);
    let current = last + u32::from(old.layouts.get(&old.current) != Some(&layout));
    let indexes = declared.indexes.iter();
    let new = Entry {
        key: declared.keys.kinds.clone(),
        current,
        layouts: [(current, layout)].into(),
        indexes: indexes
            .map(|index| {
                (
                    index.name.clone(),
                    IndexEntry {
                        unique: index.is_unique,
                    },
                )
            })
            .collect(),
    };
    if new != *old || declared.is_opaque {
        // A node also lists the earlier layouts during a conversion.
        let view = serde_json::json!({"current": current, "layouts": old.layouts}).to_string();
        store::put(CATALOG, declared.name.as_bytes(), 0, view.as_bytes());
        convert_rows(table, declared, old, current)?;
    }
    let json = serde_json::to_vec(&new).expect("cannot serialize the catalog entry");
    store::put(CATALOG, declared.name.as_bytes(), 0, &json);
    Ok(())
}

fn check_layout(
    declared: &Declared,
    key: &[Kind],
    stored: &Layout,
    row: &Shape,
) -> Result<(), String> {
    let (old, new, kinds) = (stored.version, declared.version, &declared.keys.kinds);
    if key != kinds && key != declared.keys.former_kinds {
        Err(format!(
            "the key type changed from {key:?} to {kinds:?}: revert it, and copy the rows into a new table"
        ))
    } else if old > new {
        Err(format!(
            "rows have version {old}, and this plugin has {new}: use a plugin that supports the stored version"
        ))
    } else if old == new {
        let next = new.saturating_add(1);
        row_types::check(&stored.shape, row, "row")
            .map_err(|why| format!("{why}: add a migration with `#[version({next}, migrate)]`"))
    } else if !declared.migrates {
        Err(format!(
            "rows have version {old}, and there is no migration: add one with `#[version({new}, migrate)]`"
        ))
    } else {
        Ok(())
    }
}

fn convert_rows(
    table: &dyn Typed,
    declared: &Declared,
    old: &Entry,
    layout: u32,
) -> Result<(), String> {
    let (name, mut rows) = (declared.name, Vec::new());
    for row in all_rows(&Store::current(), name) {
        let request = Request {
            drops_unknown_fields: false,
            has_former_key: old.key != declared.keys.kinds,
            version: old.layouts[&row.version].version,
            table: name.as_bytes(),
            key: &row.key,
            value: &row.value,
        };
        rows.push(
            request
                .convert(table, declared)
                .map_err(|why| unreadable(&row.key, why))?,
        );
    }
    clear(name, old);
    for row in rows {
        if store::get(name, &row.key).is_some() {
            return Err(format!(
                "two rows would have the key {}: remove one of them first",
                key::display(&row.key)
            ));
        }
        check_size(&row.key, &row.value)?;
        store::put(name, &row.key, layout, &row.value);
        for (index, entry) in declared.indexes.iter().zip(row.entries) {
            store::put(&index.table(name), &entry.key, 0, &[]);
            if let Some(values) = entry.claim {
                index.check_unique(name, &values)?;
            }
        }
    }
    Ok(())
}
