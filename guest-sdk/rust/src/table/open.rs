//! The untyped layer of an open table, which stores rows as JSON and maintains the indexes.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::fmt::Display;

use serde::{Serialize, de::DeserializeOwned};

use super::declared::Declared;
use super::fields::Typed;
use super::index::IndexedRow;
use super::{key, spellings};
use crate::environment::warn;
use crate::store::{self, MAX_VALUE_BYTES, Row, Store};

pub struct Open {
    /// The table's position among the machine's tables, for detecting that it was moved to another field.
    pub(super) position: usize,
    pub(super) store: Store,
    pub(super) declared: Declared,
    /// The catalog's number for the layout that all rows use.
    pub(super) layout: u32,
    /// Whether the warning about a range of values that sort as text has been logged.
    pub(super) has_warned: Cell<bool>,
    pub(super) pending: RefCell<Pending>,
}

/// The JSON of a row before a change.
pub(super) struct PreviousRow {
    pub(super) stored: Vec<u8>,
    /// The row as this plugin would serialize it, or `None` if the row cannot be read.
    pub(super) rewritten: Option<Vec<u8>>,
}

impl PreviousRow {
    /// Returns the row's distinct encodings, either of which may have been indexed. They differ if an upgrade changed a
    /// serde function without changing a type.
    fn encodings(&self) -> impl Iterator<Item = &[u8]> {
        let other = self
            .rewritten
            .as_deref()
            .filter(|json| *json != self.stored);
        std::iter::once(&self.stored[..]).chain(other)
    }
}

/// The refusal and constraint checks that are deferred until the end of the current call.
#[derive(Default)]
pub(super) struct Pending {
    refusal: Option<String>,
    /// The position of a unique index, with values written to it. Checking at the end lets rows swap values.
    claims: BTreeSet<(usize, Vec<u8>)>,
}

pub(crate) fn unreadable(key: &[u8], why: impl Display) -> String {
    let key = key::display(key);
    format!(
        "the row {key} cannot be read, so correct its type or its migration, or `delete` it: {why}"
    )
}

pub(crate) fn check_size(key: &[u8], json: &[u8]) -> Result<(), String> {
    match json.len() {
        ..=MAX_VALUE_BYTES => Ok(()),
        length => Err(format!(
            "the row {} has {length} bytes: split it into rows of at most {MAX_VALUE_BYTES}",
            key::display(key)
        )),
    }
}

impl Open {
    pub(super) fn named(&self, why: impl Display) -> String {
        format!("table `{}`: {why}", self.declared.name)
    }

    /// Returns the `Ok` value, or records the error so that the call is refused when the method returns.
    pub(super) fn or_refuse<T>(&self, result: Result<T, String>) -> Option<T> {
        if let Err(why) = &result {
            self.pending
                .borrow_mut()
                .refusal
                .get_or_insert_with(|| self.named(why));
        }
        result.ok()
    }

    /// Warns once per table. This is not an error, because pagination and values of a fixed width work in text order.
    pub(super) fn warn_of_order(&self, table: &str, problem: &str) {
        if !self.has_warned.replace(true) {
            warn(&format!(
                "a range of `{table}` compares {problem}: store an integer instead"
            ));
        }
    }

    pub(super) fn key<K: DeserializeOwned>(&self, key: &[u8]) -> Result<K, String> {
        self.declared
            .keys
            .decode(key)
            .map_err(|why| self.named(unreadable(key, why)))
    }

    pub(super) fn get(&self, key: &[u8]) -> Option<Row> {
        self.store.get(self.declared.name, key)
    }

    pub(super) fn find(&self, key: &impl Serialize) -> Option<Row> {
        self.find_encoded(self.declared.keys.encode(key).ok()?)
    }

    /// Like `get`, but also finds a key that spells its decimals differently.
    pub(super) fn find_encoded(&self, key: Vec<u8>) -> Option<Row> {
        match self.get(&key) {
            None if !self.declared.keys.decimals.is_empty() => {
                self.get(&spellings::as_stored(self, key))
            }
            row => row,
        }
    }

    pub(super) fn count(&self) -> u64 {
        self.store.count(self.declared.name)
    }

    /// Adds, replaces or deletes a row.
    pub(super) fn write(
        &self,
        table: &dyn Typed,
        key: &[u8],
        before: Option<&PreviousRow>,
        after: Option<&[u8]>,
    ) {
        match after {
            Some(json) if self.or_refuse(check_size(key, json)).is_none() => return,
            Some(json) => store::put(self.declared.name, key, self.layout, json),
            None => drop(store::remove(self.declared.name, key)),
        }
        if !self.declared.indexes.is_empty() {
            self.or_refuse(self.reindex(table, key, before, after));
        }
    }

    fn reindex(
        &self,
        table: &dyn Typed,
        key: &[u8],
        before: Option<&PreviousRow>,
        after: Option<&[u8]>,
    ) -> Result<(), String> {
        let is_unreadable = before.is_some_and(|row| row.rewritten.is_none());
        let parsed = |json| IndexedRow::new(table, json, &self.declared.indexes);
        let before = before
            .into_iter()
            .flat_map(PreviousRow::encodings)
            .map(parsed);
        let before: Vec<_> = before.collect::<Result<_, _>>()?;
        let after = after.map(parsed).transpose()?;
        for (number, index) in self.declared.indexes.iter().enumerate() {
            if let Some(row) = &after {
                index.warn_of_absent_fields(self.declared.name, row);
            }
            let mut old = Vec::from_iter(before.iter().flat_map(|row| index.entry(key, row)));
            old.dedup();
            if is_unreadable && before.iter().any(|row| index.needs_probe(row)) {
                old = Vec::from_iter(index.find_entry(self, key, old.pop()));
            }
            let new = after
                .as_ref()
                .map(|row| index.entry(key, row))
                .transpose()?;
            if old == new.as_slice() {
                continue;
            }
            let table = index.table(self.declared.name);
            if !old.is_empty() && !old.iter().any(|entry| store::remove(&table, &entry.key)) {
                return Err(format!(
                    "the index `{}` has the row {} under another value: raise the table's version to rebuild the index",
                    index.name,
                    key::display(key)
                ));
            }
            if let Some(new) = new {
                store::put(&table, &new.key, 0, &[]);
                let claim = new.claim.map(|values| (number, values));
                self.pending.borrow_mut().claims.extend(claim);
            }
        }
        Ok(())
    }

    pub(super) fn clear(&self) {
        store::clear(self.declared.name);
        for index in &self.declared.indexes {
            store::clear(&index.table(self.declared.name));
        }
    }

    pub(super) fn finish(&self, has_succeeded: bool) -> Result<(), String> {
        let Pending { refusal, claims } = self.pending.take();
        refusal.map_or(Ok(()), Err)?;
        for (number, values) in claims.iter().filter(|_| has_succeeded) {
            let checked = self.declared.indexes[*number].check_unique(self.declared.name, values);
            checked.map_err(|why| self.named(why))?;
        }
        Ok(())
    }
}
