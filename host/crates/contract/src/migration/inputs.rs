//! Keeps rows that are converted in advance equal to a conversion at the switch, even if a migration reads other data.
//!
//! The *inputs* of a table's backfill are the tables and state fields that its conversions have read. If an input
//! changes, the backfill restarts. If that happens too often, the table is *deferred*: the *switch*, which is the log
//! entry that activates the new plugin, converts all of its rows. These rules affect replicated results.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use serde_json::value::RawValue;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use super::MigrationError;
use super::converter::Converter;
use crate::Fault;
use crate::catalog::{Job, Plan};
use crate::rows::{ALL_DATA, MAX_READ_NAMES, Range, Role, Row, Rows, RowsError, StoreError};

/// An SDK reports a read of the state as a read of this table, or of `.state.FIELD` for a single field.
const STATE: &str = ".state";

/// A table is deferred when its backfill has been discarded this many times.
const MAX_RESTARTS: u32 = 3;

/// The name of the table that holds the number of restarts of each backfill, as the version of an empty row.
fn restarts_table() -> String {
    Role::Restarts.of("")
}

/// Makes the pending operation track inputs. Earlier conversions are discarded, because their inputs are unknown.
///
/// # Errors
/// If this node's files cannot be read or written.
pub fn track_inputs(rows: &mut Rows) -> Result<(), MigrationError> {
    if !is_tracking(rows) {
        for table in Vec::from_iter(rows.migration().backfills.keys().cloned()) {
            rows.discard_backfill(&table);
        }
        // No table has the empty name, so this row only marks the operation.
        rows.put_internal(&restarts_table(), b"", Row::new(0, &[]))?;
    }
    Ok(())
}

pub(super) fn is_tracking(rows: &Rows) -> bool {
    rows.count(&restarts_table()) > 0
}

pub(super) fn stop_tracking(rows: &mut Rows) {
    rows.clear(&restarts_table());
}

/// Whether any backfill has an input.
pub(super) fn exist(rows: &Rows) -> bool {
    let mut tables = rows.migration().backfills.keys();
    tables.any(|table| rows.count(&Role::Inputs.of(table)) > 0)
}

/// Returns the jobs that a step or the switch works on.
pub(super) fn due_jobs(
    rows: &mut Rows,
    plan: &Plan,
    is_switch: bool,
) -> Result<Vec<Job>, StoreError> {
    let mut jobs = Vec::new();
    for job in &plan.jobs {
        if is_switch || restarts(rows, &job.table.name)? < MAX_RESTARTS {
            jobs.push(job.clone());
        }
    }
    Ok(jobs)
}

/// Discards the backfills whose inputs have changed.
pub(super) fn discard_outdated(
    rows: &mut Rows,
    converter: &mut Converter<'_>,
) -> Result<(), MigrationError> {
    for table in Vec::from_iter(rows.migration().backfills.keys().cloned()) {
        let mut inputs = Vec::new();
        rows.scan(
            &Role::Inputs.of(&table),
            Range::default(),
            &mut |name, row| {
                inputs.push((String::from_utf8_lossy(name).into_owned(), row.clone()));
                true
            },
        )?;
        for (name, recorded) in inputs {
            if checksum(&name, converter)? != recorded {
                restart(rows, &table, 1)?;
                break;
            }
        }
    }
    Ok(())
}

/// Records what the converter has read for a table.
pub(super) fn record(
    rows: &mut Rows,
    plan: &Plan,
    table: &str,
    names: &BTreeSet<String>,
    converter: &mut Converter<'_>,
) -> Result<(), MigrationError> {
    let inputs = Role::Inputs.of(table);
    for name in names {
        let has_room = rows.count(&inputs) < MAX_READ_NAMES as u64;
        let name = if has_room { name } else { ALL_DATA };
        rows.put_internal(&inputs, name.as_bytes(), checksum(name, converter)?)?;
    }
    // An SDK converts an old row again for each read. That result has the same timestamps as the stored conversion only
    // if one log entry converts both tables.
    for job in &plan.jobs {
        if job.rewrites && (names.contains(&job.table.name) || names.contains(ALL_DATA)) {
            restart(rows, table, MAX_RESTARTS)?;
            restart(rows, &job.table.name, MAX_RESTARTS)?;
        }
    }
    Ok(())
}

fn restarts(rows: &mut Rows, table: &str) -> Result<u32, StoreError> {
    let row = rows.get(&restarts_table(), table.as_bytes())?;
    Ok(row.map_or(0, |row| row.version()))
}

/// Discards a backfill, and adds to its restarts. A deferred table keeps its conversions, because the switch made them.
fn restart(rows: &mut Rows, table: &str, added: u32) -> Result<(), RowsError> {
    let before = restarts(rows, table)?;
    if before < MAX_RESTARTS {
        rows.discard_backfill(table);
        rows.put_internal(
            &restarts_table(),
            table.as_bytes(),
            Row::new(before + added, &[]),
        )?;
    }
    Ok(())
}

/// Returns the checksum of an input as the new plugin sees it, which includes the effects of the plugin's `restore`.
fn checksum(name: &str, converter: &mut Converter<'_>) -> Result<Row, Fault> {
    let sum = if name == ALL_DATA {
        converter.rows().map_or(0, Rows::sum) ^ converter.state_checksums()?.whole
    } else if let Some(suffix) = name.strip_prefix(STATE) {
        let state = converter.state_checksums()?;
        let field = suffix
            .strip_prefix('.')
            .and_then(|field| state.fields.get(field));
        *field.unwrap_or(&state.whole)
    } else {
        converter.rows().map_or(0, |rows| rows.table_sum(name))
    };
    Ok(Row::new(0, &sum.to_le_bytes()))
}

/// The checksums of a portable snapshot.
#[derive(Debug)]
pub(super) struct StateChecksums {
    whole: u64,
    /// Empty unless the snapshot has the SDKs' JSON format.
    fields: BTreeMap<String, u64>,
}

impl StateChecksums {
    pub(super) fn of(state: &[u8]) -> Self {
        Self {
            whole: xxh3_64(state),
            fields: field_checksums(state).unwrap_or_default(),
        }
    }
}

fn field_checksums(state: &[u8]) -> Option<BTreeMap<String, u64>> {
    // A state is one object, and an optional mark that holds the shared objects. A third value means another format.
    let values = serde_json::Deserializer::from_slice(state)
        .into_iter()
        .take(3);
    let objects: Vec<BTreeMap<String, &RawValue>> = values.collect::<Result<_, _>>().ok()?;
    let (fields, shared) = match &objects[..] {
        [fields] => (fields, None),
        [mark, fields] | [fields, mark] if mark.contains_key("~#state") => {
            (fields, mark.get("shared"))
        }
        _ => return None,
    };
    let shared = shared.map_or(0, |shared| xxh3_64(shared.get().as_bytes()));
    let checksums = fields.iter().map(|(name, value)| {
        let seed = if value.get().contains("\"~#") {
            shared
        } else {
            0
        };
        (
            name.clone(),
            xxh3_64_with_seed(value.get().as_bytes(), seed),
        )
    });
    Some(checksums.collect())
}
