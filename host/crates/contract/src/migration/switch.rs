//! Replaces tables and catalog entries. Nothing here depends on the number of rows.
//!
//! A schema change converts rows into hidden *shadow* tables, which replace the visible tables in an atomic *switch*. A
//! *layout* is a table's version together with its row type. The *catalog* is a stored table that describes the keys,
//! row types and indexes of the other tables.

use std::collections::BTreeSet;

use super::{MigrationError, operation};
use crate::catalog::{CATALOG, IndexState, Plan, index_table};
use crate::rows::{Retained, Role, Row, Rows};
use crate::{Digest, Limits};

/// Replaces the tables of all jobs with their complete shadows.
///
/// The other tables stay as they are until [`adopt`]. The snapshot of an upgrade is taken in between, so both the old
/// and the new plugin can start from it.
pub(super) fn swap(
    rows: &mut Rows,
    plan: &Plan,
    old_plugin: Option<Digest>,
    new_plugin: Digest,
) -> Result<(), MigrationError> {
    operation::release(rows);
    for job in &plan.jobs {
        let table = &job.table.name;
        let (before, after) = (&plan.old.entries[table], &plan.new.entries[table]);
        let dropped = before
            .indexes
            .keys()
            .filter(|index| !after.indexes.contains_key(*index));
        let replaced = BTreeSet::from_iter(
            dropped
                .map(|index| index_table(table, index))
                .chain(job.shadows()),
        );
        let retained = old_plugin.zip(rows.get(CATALOG, table.as_bytes())?);
        for name in &replaced {
            if retained.is_some() {
                rows.rename(name, &Role::Retained.of(name));
            }
            rows.rename(&Role::Shadow.of(name), name);
        }
        rows.put(CATALOG, table.as_bytes(), after.to_row(), u64::MAX)?;
        if let Some((old_plugin, entry)) = retained {
            let (replaced, catalog_entry) = (Vec::from_iter(replaced), entry.value().to_vec());
            let retained = Retained {
                old_plugin,
                new_plugin,
                replaced,
                catalog_entry,
            };
            rows.migration_mut()
                .retained
                .insert(table.clone(), retained);
        }
    }
    operation::end(rows);
    Ok(())
}

/// Gives a plugin back the tables that were retained for it, and releases those of an earlier upgrade.
///
/// # Errors
/// If this node's files cannot be read.
pub fn reinstate(rows: &mut Rows, plugin: Digest) -> Result<(), MigrationError> {
    for (table, retained) in rows.migration().retained.clone() {
        if retained.new_plugin == plugin {
            continue;
        }
        if retained.old_plugin == plugin {
            rows.discard_backfill(&table);
            for name in &retained.replaced {
                rows.rename(&Role::Retained.of(name), name);
            }
            rows.put(
                CATALOG,
                table.as_bytes(),
                Row::new(0, &retained.catalog_entry),
                u64::MAX,
            )?;
        }
        rows.release_retained(&table);
    }
    Ok(())
}

/// Carries out a plan without jobs: deletes what is dropped, and writes the catalog.
pub(super) fn adopt(rows: &mut Rows, plan: &Plan, limits: &Limits) -> Result<(), MigrationError> {
    debug_assert!(plan.jobs.is_empty());
    // A restart of the same plugin changes nothing, and must succeed whatever the limit is.
    let is_unchanged = plan.old.entries == plan.new.entries;
    plan.deleted.iter().for_each(|name| rows.clear(name));
    write_catalog(rows, plan)?;
    match is_unchanged || rows.bytes() <= limits.store_bytes {
        true => Ok(()),
        false => Err(MigrationError::out_of_space(limits)),
    }
}

fn write_catalog(rows: &mut Rows, plan: &Plan) -> Result<(), MigrationError> {
    for (table, entry) in &plan.new.entries {
        if plan.old.entries.get(table) != Some(entry) {
            rows.put(CATALOG, table.as_bytes(), entry.to_row(), u64::MAX)?;
        }
    }
    for table in plan
        .old
        .entries
        .keys()
        .filter(|table| !plan.new.entries.contains_key(*table))
    {
        rows.remove(CATALOG, table.as_bytes())?;
    }
    Ok(())
}

/// A copy of the rows for a temporary instance of the new plugin. The catalog has both the old and the new layouts.
pub(super) fn converter_view(
    rows: &Rows,
    plan: &Plan,
    plugin: Digest,
) -> Result<Rows, MigrationError> {
    let (mut view, mut plan, mut unavailable) = (rows.clone(), plan.clone(), Vec::new());
    reinstate(&mut view, plugin)?;
    for job in &plan.jobs {
        let (table, before) = (&job.table.name, &plan.old.entries[&job.table.name]);
        let after = plan
            .new
            .entries
            .get_mut(table)
            .expect("invariant: the plugin declares every table that is converted");
        after.layouts.extend(before.layouts.clone());
        for (name, index) in job.built_indexes() {
            after
                .indexes
                .entry(index.name.clone())
                .and_modify(|index| index.state = IndexState::Filling);
            unavailable.push(name);
        }
        unavailable.extend(job.changes_keys.then(|| table.clone()));
    }
    plan.deleted.iter().for_each(|name| view.clear(name));
    write_catalog(&mut view, &plan)?;
    view.set_unavailable(unavailable);
    Ok(view)
}
