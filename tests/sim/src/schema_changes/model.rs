//! The model: two maps that a schema change converts all at once. Indexes are computed from the rows.

use std::collections::{BTreeMap, BTreeSet};

use coracle_contract::rows::Rows;
use coracle_doubles::kv::declared::{
    BAD_NUMBER, INSERTED_TOKEN, MIGRATION_OFFSET, NUMBER_DIGITS, TABLES, Variant, all_rows,
    index_entry, key_part,
};

use super::step::Write;
use crate::invariants::{Check, violated};

/// The number and the token of each row. A random token is none until it is first seen.
type Table = BTreeMap<char, (u64, Option<String>)>;

#[derive(Debug, Clone, Default)]
pub(super) struct Model {
    pub(super) variant: Variant,
    tables: [Table; 2],
    /// The previous plugin's rows, for each table that was not written since the upgrade.
    pub(super) retained: [Option<(Variant, Table)>; 2],
    /// The write that the pending timer makes.
    pub(super) timer: Option<(usize, Write)>,
}

/// Why another plugin takes over the rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Cause {
    Upgrade,
    Rollback,
    Restore,
}

impl Model {
    /// Returns false if the write makes a duplicate in a unique index.
    pub(super) fn write(&mut self, table: usize, write: Write) -> bool {
        let rows = &mut self.tables[table];
        match write {
            Write::Insert(key, number) => {
                let token = if self.variant.has_token {
                    INSERTED_TOKEN
                } else {
                    ""
                };
                rows.insert(key, (number, Some(token.to_owned())));
            }
            Write::Delete(key) if rows.contains_key(&key) => drop(rows.remove(&key)),
            Write::Swap(first, second)
                if rows.contains_key(&first) && rows.contains_key(&second) =>
            {
                rows.extend([
                    (first, rows[&second].clone()),
                    (second, rows[&first].clone()),
                ]);
            }
            Write::Truncate => rows.clear(),
            _ => return true,
        }
        self.retained[table] = None;
        !has_duplicate(rows, self.variant)
    }

    /// Returns the model after a change of the plugin, or the reason why that change must fail.
    pub(super) fn changed(&self, to: Variant, cause: Cause) -> Result<Self, &'static str> {
        let mut next = Self {
            variant: to,
            ..self.clone()
        };
        if to == self.variant {
            return Ok(next);
        }
        for (rows, retained) in next.tables.iter_mut().zip(&mut next.retained) {
            match retained.take() {
                Some((variant, old)) if variant == to => *rows = old,
                _ => {
                    *retained = (cause == Cause::Upgrade).then(|| (self.variant, rows.clone()));
                    *rows = convert(rows, self.variant, to, cause)?;
                }
            }
        }
        Ok(next)
    }

    /// Compares the visible rows and indexes with the model, which learns the random tokens that are new.
    pub(super) fn check(&mut self, rows: &mut Rows) -> Check {
        let mut read =
            |name: &str| all_rows(rows, name).expect("invariant: this store has no faults");
        let mut drawn = BTreeSet::new();
        for (name, table) in TABLES.into_iter().zip(&mut self.tables) {
            let stored = read(name);
            for ((_, token), (_, value)) in table.values_mut().zip(&stored) {
                let seen = value[NUMBER_DIGITS..].to_owned();
                if token.is_none() && (seen.is_empty() || !drawn.insert(seen.clone())) {
                    return violated(
                        "each row gets its own random default",
                        format!("{name}: {stored:?}"),
                    );
                }
                token.get_or_insert(seen);
            }
            let expected = Vec::from_iter(table.iter().map(|(key, (number, token))| {
                let token = token.as_deref().unwrap_or_default();
                (
                    key_part(&key.to_string()),
                    format!("{number:0NUMBER_DIGITS$}{token}"),
                )
            }));
            if stored != expected {
                return violated(
                    "rows match the model",
                    format!("{name}: {stored:?}, not {expected:?}"),
                );
            }
            let indexed = stored.iter().filter(|_| self.variant.has_index);
            let entries = BTreeSet::from_iter(indexed.map(|(key, value)| index_entry(key, value)));
            let index = read(&format!("{name}.number"));
            if !index.iter().map(|(entry, _)| entry).eq(&entries) {
                return violated(
                    "indexes equal scans",
                    format!("{name}: {index:?}, not {entries:?}"),
                );
            }
        }
        Ok(())
    }
}

fn convert(rows: &Table, from: Variant, to: Variant, cause: Cause) -> Result<Table, &'static str> {
    let migrates = to.is_migrated && !from.is_migrated;
    let may_drop = migrates || (cause == Cause::Rollback && !to.is_legacy);
    let is_incompatible = (from.is_migrated && !to.is_migrated)
        || (from.folds_keys && !to.folds_keys)
        || (from.has_token && !to.has_token && !may_drop);
    let mut converted = Table::new();
    for (key, (number, token)) in rows {
        if is_incompatible {
            return Err("incompatible schemas");
        }
        if migrates && *number == BAD_NUMBER {
            return Err("rows that cannot be migrated");
        }
        let token = match to.has_token {
            true => token.clone().filter(|_| from.has_token),
            false => Some(String::new()),
        };
        let key = if to.folds_keys && !from.folds_keys {
            key.to_ascii_lowercase()
        } else {
            *key
        };
        if converted
            .insert(
                key,
                (number + u64::from(migrates) * MIGRATION_OFFSET, token),
            )
            .is_some()
        {
            return Err("colliding keys");
        }
    }
    match has_duplicate(&converted, to) {
        true => Err("duplicates"),
        false => Ok(converted),
    }
}

fn has_duplicate(rows: &Table, variant: Variant) -> bool {
    let numbers = BTreeSet::from_iter(rows.values().map(|(number, _)| number));
    variant.has_index && variant.is_unique && numbers.len() < rows.len()
}
