//! The internal tables of a schema change, and the tracking of writes that keeps them correct.
//!
//! Internal tables share the tree with the visible ones, so undo, images and linked snapshots cover them. They are not
//! part of the sums, of `store_bytes` or of plain rows. Their names start with a control character, which no guest can
//! use.
//!
//! A schema change converts rows into hidden *shadow* tables, which replace the visible tables in an atomic *switch*. A
//! row is *dirty* if it was written after the conversion's scan had passed it. A *tree* is an immutable, ordered map on
//! disk that holds the rows of all of a state machine's tables. A *code rollback* returns to the old plugin and keeps
//! the current state.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{Row, Rows, RowsError, StoreError};
use crate::Digest;

/// The purpose of an internal table. The number is the first character of the table's name.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Role {
    /// The future contents of a table or index.
    Shadow = 1,
    /// The keys that were written after the scan passed them.
    Dirty = 2,
    /// For each converted row, the keys that it has in the shadows.
    Converted = 3,
    /// If the key encoding changes, the old key for each new key.
    OldKeys = 4,
    /// The contents of a table or index before the last switch.
    Retained = 5,
    /// A checksum of each table and state field that the conversions have read. Needs the feature `safeguards`.
    Inputs = 6,
    /// One table for the whole operation, with the number of restarts of each backfill. Needs the same feature.
    Restarts = 7,
}

impl Role {
    /// The name of the internal table with this role for a visible table.
    pub(crate) fn of(self, table: &str) -> String {
        format!("{}{table}", char::from(self as u8))
    }
}

/// Whether the name is reserved for the host. Such names must never come from a guest.
pub fn is_internal(name: &str) -> bool {
    name.starts_with(char::is_control)
}

/// The replicated state of schema changes. Linked snapshots store it in postcard.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct MigrationState {
    pub(crate) pending: Option<Operation>,
    /// The number of conversions that the pending operation has made, including repeated ones.
    pub(crate) conversions: u64,
    pub(crate) backfills: BTreeMap<String, Backfill>,
    pub(crate) retained: BTreeMap<String, Retained>,
    /// The last operation, if it was aborted, and the reason.
    pub(crate) aborted: Option<(Operation, String)>,
}

/// An upgrade or a code rollback that prepares its tables while the old plugin serves.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Operation {
    /// The index of the log entry that began the operation.
    pub id: u64,
    /// The time of that entry, in nanoseconds since the Unix epoch.
    pub began: u64,
    pub plugin: Digest,
    pub is_rollback: bool,
    /// The fields of the state that a rollback hides from the old plugin. Each is a path, in which none means every
    /// key.
    pub dropped_fields: Vec<Vec<Option<Vec<u8>>>>,
    /// What a leader needs in order to finish the operation. The engine does not read it.
    pub request: Vec<u8>,
}

/// The progress of one table.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Backfill {
    /// The table and the indexes that get a shadow.
    pub(crate) shadows: Vec<String>,
    /// The layout number of the converted rows.
    pub(crate) layout: u32,
    /// The first key that the scan has not reached, or none after the scan.
    pub(crate) cursor: Option<Vec<u8>>,
}

/// A table as it was before a switch. It is valid until the new table is first written.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Retained {
    pub(crate) old_plugin: Digest,
    pub(crate) new_plugin: Digest,
    /// The table and the indexes that the switch replaced, added or dropped.
    pub(crate) replaced: Vec<String>,
    pub(crate) catalog_entry: Vec<u8>,
}

impl Rows {
    pub(crate) fn migration(&self) -> &MigrationState {
        &self.migration
    }

    pub(crate) fn migration_mut(&mut self) -> &mut MigrationState {
        Arc::make_mut(&mut self.migration)
    }

    pub(crate) fn has_migration_state(&self) -> bool {
        *self.migration != MigrationState::default()
    }

    /// The bytes of all tables, including the internal ones.
    pub fn stored_bytes(&self) -> u64 {
        let internal = self.internal.values().map(|table| table.bytes);
        internal.fold(self.bytes, u64::saturating_add)
    }

    /// The sum of the hashes of all internal rows, which is the same on every replica.
    pub fn internal_sum(&self) -> u64 {
        let sums = self.internal.values().map(|table| table.sum);
        sums.fold(0, u64::wrapping_add)
    }

    pub(crate) fn table_bytes(&self, name: &str) -> u64 {
        self.table(name).map_or(0, |table| table.bytes)
    }

    /// Whether a guest must not read this table, because an upgrade has not built it yet.
    pub fn is_unavailable(&self, name: &str) -> bool {
        self.unavailable.iter().any(|table| table == name)
    }

    pub(crate) fn set_unavailable(&mut self, names: Vec<String>) {
        self.unavailable = names.into();
    }

    /// Replaces the contents of `to` with those of `from`, in constant time. The names may differ only in their role.
    pub(crate) fn rename(&mut self, from: &str, to: &str) {
        let (table, freed_bytes) = (self.table(from).cloned(), self.freed_bytes);
        let replaced_bytes = self.table_bytes(to);
        self.set_table(to, table);
        self.set_table(from, None);
        self.freed_bytes = freed_bytes.saturating_add(replaced_bytes);
    }

    /// Records that a row of a visible table was written or deleted.
    pub(super) fn track_write(
        &mut self,
        table: &str,
        key: &[u8],
        exists: bool,
    ) -> Result<(), StoreError> {
        self.release_retained(table);
        let backfill = self.migration.backfills.get(table);
        let is_scanned =
            |backfill: &Backfill| backfill.cursor.as_deref().is_none_or(|cursor| key < cursor);
        if !backfill.is_some_and(is_scanned) {
            return Ok(());
        }
        let dirty = Role::Dirty.of(table);
        // A deleted row that was never converted needs no dirty mark. This bounds the number of dirty keys even if the
        // conversion is stalled.
        if !exists && self.get(&Role::Converted.of(table), key)?.is_none() {
            return self.remove(&dirty, key).map(drop);
        }
        match self.put_internal(&dirty, key, Row::new(0, &[])) {
            Ok(()) => Ok(()),
            Err(RowsError::Store(error)) => Err(error),
            Err(error) => Err(StoreError::Damaged(format!(
                "a write cannot be tracked: {error}"
            ))),
        }
    }

    /// Deletes the shadows of a table, and stops tracking its writes.
    pub(crate) fn discard_backfill(&mut self, table: &str) {
        if self.migration.backfills.contains_key(table)
            && let Some(backfill) = self.migration_mut().backfills.remove(table)
        {
            let shadows = backfill.shadows.iter().map(|name| Role::Shadow.of(name));
            let others = [Role::Dirty, Role::Converted, Role::OldKeys, Role::Inputs]
                .map(|role| role.of(table));
            shadows
                .chain(others)
                .for_each(|name| self.set_table(&name, None));
        }
    }

    /// Deletes the previous contents of a table.
    pub(crate) fn release_retained(&mut self, table: &str) {
        if self.migration.retained.contains_key(table)
            && let Some(retained) = self.migration_mut().retained.remove(table)
        {
            for name in &retained.replaced {
                self.set_table(&Role::Retained.of(name), None);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_migration_state_has_its_golden_bytes() {
        let (old_plugin, new_plugin) = (Digest([1; 32]), Digest([2; 32]));
        let operation = Operation {
            id: 300,
            began: 7,
            plugin: new_plugin,
            is_rollback: true,
            dropped_fields: vec![vec![None, Some(b"age".into())]],
            request: vec![1, 2],
        };
        let backfill = Backfill {
            shadows: vec!["users.mail".into()],
            layout: 2,
            cursor: Some(vec![5]),
        };
        let retained = Retained {
            old_plugin,
            new_plugin,
            replaced: vec!["orders".into()],
            catalog_entry: b"{}".into(),
        };
        let state = MigrationState {
            pending: Some(operation.clone()),
            conversions: 9,
            backfills: [("users".into(), backfill)].into(),
            retained: [("orders".into(), retained)].into(),
            aborted: Some((operation, "cancelled".into())),
        };
        coracle_golden::check(
            "golden/migration-state.v1.hex",
            &[("state", state)],
            |state| postcard::to_stdvec(state).unwrap(),
            |bytes| postcard::from_bytes(bytes).unwrap(),
        );
    }
}
