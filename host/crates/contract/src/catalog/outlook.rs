//! Predicts whether a code rollback will work after the new plugin has written rows.
//!
//! A *layout* is a table's version together with its row type. A *code rollback* returns to the old plugin and keeps
//! the current state.

use super::{Catalog, Entry, Layout, row_type};
use crate::rows::RowsSummary;

/// What the tables mean for a later code rollback. Each item is a sentence for the operator.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RollbackOutlook {
    /// Any write to one of these tables prevents the rollback.
    pub closed_by_writes: Vec<String>,
    /// Certain values prevent the rollback, for as long as a row has them.
    pub closed_by_values: Vec<String>,
    /// What a successful rollback loses.
    pub losses: Vec<String>,
}

/// Compares the catalogs before and after an upgrade. `old_converts` tells whether the old plugin declares its tables.
pub fn rollback_outlook(old: &Catalog, new: &Catalog, old_converts: bool) -> RollbackOutlook {
    let mut outlook = RollbackOutlook::default();
    for (table, after) in &new.entries {
        match old.entries.get(table) {
            Some(before) => outlook.compare(table, before, after, old_converts),
            None => outlook
                .closed_by_writes
                .push(format!("the old plugin has no table `{table}`")),
        }
        let reset = reset_fields(old, new, table).into_iter();
        outlook
            .losses
            .extend(reset.map(|field| format!("the values of `{field}` are not restored")));
    }
    outlook.losses.extend(dropped_table_losses(old, new));
    outlook
}

/// Describes each table that an upgrade has dropped, and that is therefore empty after a code rollback.
pub fn dropped_table_losses(old: &Catalog, new: &Catalog) -> Vec<String> {
    old.entries
        .keys()
        .filter(|table| !new.entries.contains_key(*table))
        .map(|table| dropped_table_loss(table))
        .collect()
}

/// Describes the loss of one dropped table.
pub fn dropped_table_loss(table: &str) -> String {
    format!("the rows of the dropped table `{table}` are not restored")
}

/// Lists the old plugin's data that a code rollback would not bring back: the dropped tables that have `stored` rows,
/// such as `carts[*]`, and the [`reset_fields`] of the other tables.
pub fn unrecoverable_data(old: &Catalog, new: &Catalog, stored: &RowsSummary) -> Vec<String> {
    let dropped = stored
        .visible()
        .map(|table| &table.name)
        .filter(|name| old.entries.contains_key(*name) && !new.entries.contains_key(*name))
        .map(|name| format!("{name}[*]"));
    let reset = old
        .entries
        .keys()
        .flat_map(|table| reset_fields(old, new, table));
    dropped.chain(reset).collect()
}

/// Lists the old plugin's fields, such as `users[*].mail`, that lose their values when a code rollback converts a
/// table. The new plugin discards these fields, or stores them under a name that the old plugin does not read.
pub fn reset_fields(old: &Catalog, new: &Catalog, table: &str) -> Vec<String> {
    let layouts = [old, new].map(|catalog| written_layout(catalog.entries.get(table)?));
    let [Some(old), Some(new)] = layouts else {
        return Vec::new();
    };
    // Rows are never converted to an earlier version, or for a plugin of release 0.3.0, whose layout names no SDK.
    let Some(sdk) = old.sdk.as_deref().filter(|_| old.version == new.version) else {
        return Vec::new();
    };
    let (old, new) = (&old.row_type, &new.row_type);
    let discarded = row_type::check_dropping(old, new, sdk).0;
    let unknown = row_type::check_dropping(new, old, sdk).0;
    // Compare only the last part of each path, because an enclosing field may have been renamed too.
    let is_unknown = |path: &str| {
        unknown
            .iter()
            .any(|other| other.rsplit('.').next() == path.rsplit('.').next())
    };
    row_type::renamed(old, new, sdk)
        .into_iter()
        .filter_map(|(old_path, new_path)| is_unknown(&new_path).then_some(old_path))
        .chain(discarded)
        .map(|path| format!("{table}[*]{}", path.strip_prefix("row").unwrap_or(&path)))
        .collect()
}

impl RollbackOutlook {
    fn compare(&mut self, table: &str, before: &Entry, after: &Entry, old_converts: bool) {
        let Some((old, new)) = written_layout(before).zip(written_layout(after)) else {
            return;
        };
        if before.key != after.key {
            return self.closed_by_writes.push(format!(
                "the old plugin cannot read the new keys of `{table}`"
            ));
        }
        if old.version != new.version {
            let reason = format!(
                "the old plugin cannot read version {} of `{table}`",
                new.version
            );
            return self.closed_by_writes.push(reason);
        }
        let sdk = old
            .sdk
            .as_deref()
            .or(new.sdk.as_deref())
            .unwrap_or_default();
        let [written, read] = [new, old].map(|layout| row_type::without_defaults(&layout.row_type));
        let (dropped, compatibility) = row_type::check_dropping(&written, &read, sdk);
        if old_converts {
            if new.sdk.is_some()
                && let Err(reason) = row_type::check_defaults(&new.row_type, &old.row_type, sdk)
            {
                self.closed_by_writes
                    .push(format!("in the old plugin's `{table}`, {reason}"));
            }
            self.losses.extend(
                dropped
                    .iter()
                    .map(|field| format!("`{field}` is dropped from `{table}`")),
            );
            self.closed_by_values.extend(
                compatibility
                    .err()
                    .map(|reason| format!("in the old plugin's `{table}`, {reason}")),
            );
            if row_type::is_opaque(&read) {
                self.closed_by_values
                    .push(format!("the row types of `{table}` cannot be compared"));
            }
        } else if !dropped.is_empty() || compatibility.is_err() {
            self.closed_by_writes.push(format!(
                "the old plugin was built with an SDK that cannot convert the new rows of `{table}`; to avoid this, \
                 first deploy the old source with the new SDK"
            ));
        }
        for (name, _) in before.indexes.iter().filter(|(_, index)| index.unique) {
            if !after.indexes.get(name).is_some_and(|index| index.unique) {
                self.closed_by_values.push(format!(
                    "the old plugin allows no duplicates in `{table}.{name}`"
                ));
            }
        }
    }
}

/// The layout that the plugin writes. Plugins of release 0.3.0 do not record it, but give a new layout the highest
/// number.
fn written_layout(entry: &Entry) -> Option<&Layout> {
    let newest = entry.layouts.values().next_back()?;
    match newest.sdk {
        Some(_) => entry.layouts.get(&entry.current).or(Some(newest)),
        None => Some(newest),
    }
}
