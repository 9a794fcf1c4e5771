//! A table that is connected with its rows. It knows them only as JSON, and keeps the indexes in step.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::fmt::Display;

use serde::{Serialize, de::DeserializeOwned};

use super::catalog::{Entry, Progress, State};
use super::fields::Declared;
use super::index::{Index, parsed};
use super::key::{self, Keys};
use crate::Error;
use crate::store::{self, MAX_VALUE_BYTES, Row, Store};

pub struct Open {
    pub(super) name: &'static str,
    /// The table's place among those of the machine, to notice that it was moved.
    pub(super) position: usize,
    pub(super) store: Store,
    pub(super) declared: Declared,
    pub(super) keys: Keys,
    /// The layout of the rows that this plugin writes.
    pub(super) layout: u32,
    /// A copy of the table's entry in the catalog. The host undoes both together.
    pub(super) entry: RefCell<Entry>,
    pub(super) pending: RefCell<Pending>,
}

/// What waits for the end of the present call.
#[derive(Default)]
pub(super) struct Pending {
    refusal: Option<String>,
    /// Unique indexes by number, with values that rows have got. They are checked last, so that rows can swap them.
    claims: BTreeSet<(usize, Vec<u8>)>,
}

impl Open {
    pub(super) fn named(&self, why: impl Display) -> String {
        format!("table `{}`: {why}", self.name)
    }

    pub(super) fn unreadable(&self, key: &[u8], why: &Error) -> String {
        let key = key::shown(key);
        self.named(format!(
            "the row {key} cannot be read, so mend its type or its migration: {why}"
        ))
    }

    /// Has an error refuse the call at its end.
    pub(super) fn or_refuse<T>(&self, result: Result<T, String>) -> Option<T> {
        if let Err(why) = &result {
            self.pending
                .borrow_mut()
                .refusal
                .get_or_insert_with(|| self.named(why));
        }
        result.ok()
    }

    pub(super) fn key<K: DeserializeOwned>(&self, key: &[u8]) -> Result<K, String> {
        self.keys
            .decode(key)
            .map_err(|why| self.unreadable(key, &why))
    }

    /// The author's version of a row.
    pub(super) fn version_of(&self, row: &Row) -> Option<u32> {
        Some(self.entry.borrow().layouts.get(&row.version)?.version)
    }

    pub(super) fn get(&self, key: &[u8]) -> Option<Row> {
        self.store.get(self.name, key)
    }

    pub(super) fn find(&self, key: &impl Serialize) -> Option<Row> {
        self.get(&self.keys.encode(key).ok()?)
    }

    pub(super) fn count(&self) -> u64 {
        self.store.count(self.name)
    }

    pub(super) fn progress(&self, index: &Index) -> Progress {
        self.entry.borrow().indexes[&index.name].clone()
    }

    pub(super) fn set_progress(&self, index: &Index, progress: Progress) {
        if progress != self.progress(index) {
            let mut entry = self.entry.borrow_mut();
            entry.indexes.insert(index.name.clone(), progress);
            entry.save(self.name);
        }
    }

    /// The indexes that have not failed, with their numbers.
    pub(super) fn maintained(&self) -> impl Iterator<Item = (usize, &Index)> {
        let all = self.declared.indexes.iter().enumerate();
        all.filter(|(_, it)| self.progress(it).state != State::Failed)
    }

    pub(super) fn first_index_in(&self, state: State) -> Option<&Index> {
        let mut all = self.declared.indexes.iter();
        all.find(|it| self.progress(it).state == state)
    }

    /// Refuses the call unless the indexes have a row with these values.
    pub(super) fn check_entries(&self, key: &[u8], json: &[u8]) {
        if let Some((_, index)) = self.maintained().find(|it| it.1.misses(self, key, json)) {
            self.or_refuse::<()>(Err(index.wrong_entry(self, key)));
        }
    }

    /// Adds, replaces or deletes a row.
    pub(super) fn write(&self, key: &[u8], before: Option<&[u8]>, after: Option<&[u8]>) {
        match after {
            Some(json) if json.len() > MAX_VALUE_BYTES => {
                let (key, length) = (key::shown(key), json.len());
                let why = format!(
                    "the row {key} has {length} bytes: split it into rows of at most {MAX_VALUE_BYTES}"
                );
                self.or_refuse::<()>(Err(why));
                return;
            }
            Some(json) => store::put(self.name, key, self.layout, json),
            None => drop(store::remove(self.name, key)),
        }
        if self.maintained().next().is_some() {
            self.or_refuse(self.reindex(key, before, after));
        }
    }

    fn reindex(
        &self,
        key: &[u8],
        before: Option<&[u8]>,
        after: Option<&[u8]>,
    ) -> Result<(), String> {
        let before = before.map(parsed).transpose()?;
        let after = after.map(parsed).transpose()?;
        for (number, index) in self.maintained() {
            // An old row that does not fit the index has no entry in it.
            let old = before
                .as_ref()
                .and_then(|it| index.entry(self, key, it).ok());
            let new = after
                .as_ref()
                .map(|it| index.entry(self, key, it))
                .transpose()?;
            if old == new {
                continue;
            }
            let table = index.table(self.name);
            if let Some(old) = old
                && !store::remove(&table, &old.key)
                && index.is_filled_to(self, key)
            {
                return Err(index.wrong_entry(self, key));
            }
            if let Some(new) = new {
                store::put(&table, &new.key, 0, &[]);
                self.pending
                    .borrow_mut()
                    .claims
                    .extend(new.claim.map(|it| (number, it)));
            }
        }
        Ok(())
    }

    pub(super) fn clear(&self) {
        store::clear(self.name);
        for index in &self.declared.indexes {
            self.clear_index(index, State::Ready);
        }
    }

    pub(super) fn clear_index(&self, index: &Index, state: State) {
        store::clear(&index.table(self.name));
        self.set_progress(index, self.progress(index).entering(state));
    }

    pub(super) fn finish(&self, has_succeeded: bool) -> Result<(), String> {
        let Pending { refusal, claims } = self.pending.take();
        refusal.map_or(Ok(()), Err)?;
        for (number, values) in claims.iter().filter(|_| has_succeeded) {
            let checked = self.declared.indexes[*number].check_unique(self.name, values);
            checked.map_err(|why| self.named(why))?;
        }
        Ok(())
    }
}
