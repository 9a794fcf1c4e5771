//! Fills the shadow tables. A scan converts all rows, and rows that changed after being scanned are converted again.
//!
//! Invariant: the shadows hold exactly the conversion of every scanned row that is not dirty. They may also hold an
//! outdated conversion of a dirty row. A unique shadow index never has a duplicate.
//!
//! A schema change converts rows into hidden *shadow* tables, which replace the visible tables in an atomic *switch*. A
//! row is *dirty* if it was written after the conversion's scan had passed it. The *catalog* is a stored table that
//! describes the keys, row types and indexes of the other tables.

use std::collections::BTreeSet;

use super::MigrationError;
use super::converter::{Converter, HOST_ROW_FUEL, append};
use crate::Limits;
use crate::catalog::{CATALOG, Job, Plan, key};
use crate::frame::Reader;
use crate::rows::{Backfill, ROW_OVERHEAD, Range, Role, Row, Rows, StoreError};

/// A page of rows ends at either limit.
const PAGE_ROWS: usize = 64;
const PAGE_BYTES: usize = 1 << 20;

/// Starts a backfill for each new job, and discards the backfills that no longer match the plan.
pub(super) fn follow_plan(rows: &mut Rows, jobs: &[Job]) {
    for (table, backfill) in rows.migration().backfills.clone() {
        let matches = |job: &Job| {
            job.table.name == table
                && job.layout == backfill.layout
                && job.shadows() == backfill.shadows
        };
        if !jobs.iter().any(matches) {
            rows.discard_backfill(&table);
        }
    }
    for job in jobs {
        let backfill = Backfill {
            shadows: job.shadows(),
            layout: job.layout,
            cursor: Some(Vec::new()),
        };
        rows.migration_mut()
            .backfills
            .entry(job.table.name.clone())
            .or_insert(backfill);
    }
}

/// Whether the shadows are up to date.
pub(super) fn is_complete(rows: &Rows) -> bool {
    rows.migration()
        .backfills
        .values()
        .all(|backfill| backfill.cursor.is_none())
        && !has_dirty_keys(rows)
}

fn has_dirty_keys(rows: &Rows) -> bool {
    rows.migration()
        .backfills
        .keys()
        .any(|table| rows.count(&Role::Dirty.of(table)) > 0)
}

/// Estimates the size of the tables after the switch from the rows that are converted so far.
pub fn projected_bytes(rows: &Rows) -> u64 {
    let mut total = rows.bytes();
    for (table, backfill) in &rows.migration().backfills {
        let (count, converted) = (rows.count(table), rows.count(&Role::Converted.of(table)));
        for name in &backfill.shadows {
            let (old, sample) = (
                rows.table_bytes(name),
                rows.table_bytes(&Role::Shadow.of(name)),
            );
            let new = match (&backfill.cursor, converted) {
                (None, _) => sample,
                (_, 0) if old > 0 => old,
                // Without a sample, a new index counts as much as its table, which it rarely exceeds.
                (_, 0) => rows.table_bytes(table),
                _ => sample.div_ceil(converted).saturating_mul(count),
            };
            total = total.saturating_sub(old).saturating_add(new);
        }
    }
    total
}

/// Compares the size that the tables will have after the switch with `store_bytes`.
pub(super) struct Space<'a> {
    limits: &'a Limits,
    /// The bytes of the new catalog, and of the visible tables that the switch keeps.
    fixed_bytes: u64,
    shadows: Vec<String>,
}

impl<'a> Space<'a> {
    pub(super) fn new(rows: &Rows, plan: &Plan, limits: &'a Limits) -> Self {
        let replaced = Vec::from_iter(plan.jobs.iter().flat_map(Job::shadows));
        let freed = BTreeSet::from_iter(
            replaced
                .iter()
                .chain(&plan.deleted)
                .map(String::as_str)
                .chain([CATALOG]),
        );
        let freed_bytes = freed.into_iter().map(|name| rows.table_bytes(name));
        let catalog =
            plan.new.entries.iter().map(|(name, entry)| {
                (name.len() + entry.to_row().value().len()) as u64 + ROW_OVERHEAD
            });
        Self {
            limits,
            fixed_bytes: freed_bytes.fold(rows.bytes(), u64::saturating_sub) + catalog.sum::<u64>(),
            shadows: replaced.iter().map(|name| Role::Shadow.of(name)).collect(),
        }
    }

    fn needed(&self, rows: &Rows) -> u64 {
        self.fixed_bytes
            + self
                .shadows
                .iter()
                .map(|name| rows.table_bytes(name))
                .sum::<u64>()
    }

    /// Checks the size limit. While there are dirty keys, the shadows may hold deleted rows, so twice the limit is
    /// allowed.
    pub(super) fn check(&self, rows: &Rows) -> Result<(), MigrationError> {
        let (needed, limit) = (self.needed(rows), self.limits.store_bytes);
        match needed > limit && (needed / 2 > limit || !has_dirty_keys(rows)) {
            true => Err(MigrationError::out_of_space(self.limits)),
            false => Ok(()),
        }
    }
}

/// The conversions that one instance of the new plugin makes.
pub(super) struct Batch<'a, 'b> {
    pub(super) rows: &'a mut Rows,
    pub(super) jobs: &'a [Job],
    pub(super) converter: &'a mut Converter<'b>,
    pub(super) space: &'a Space<'a>,
}

impl<'a> Batch<'a, '_> {
    /// Converts rows until the shadows are complete, a limit is reached, or the next table needs a new converter. At
    /// least one row is converted.
    pub(super) fn run(mut self, max_rows: u64, max_fuel: u64) -> Result<(), MigrationError> {
        // Also limit the number of rows: deleted rows use no fuel in the converter, but still take time.
        let max_rows = max_rows.min(max_fuel / HOST_ROW_FUEL);
        let (max_fuel, mut done) = (max_fuel.saturating_add(self.converter.fuel_used()), 0);
        while let Some((job, cursor)) = self.next_work()
            && self.converter.can_convert(job)
        {
            let (table, dirty) = (&job.table.name, Role::Dirty.of(&job.table.name));
            let page = match &cursor {
                Some(cursor) => self.page(table, cursor)?,
                None => self.page(&dirty, &[])?,
            };
            match (page.is_empty(), &cursor) {
                (false, _) => {}
                (true, Some(_)) => self.move_cursor(table, None),
                (true, None) => {
                    return Err(StoreError::Damaged("dirty keys are missing".into()).into());
                }
            }
            for (key, row) in page {
                if done > 0 && (done >= max_rows || self.converter.fuel_used() >= max_fuel) {
                    return Ok(());
                }
                let row = if cursor.is_some() {
                    // Appending a zero byte gives the smallest key after this one.
                    self.move_cursor(table, Some([&key[..], &[0]].concat()));
                    Some(row)
                } else {
                    self.rows.remove(&dirty, &key)?;
                    self.remove_conversion(job, &key)?;
                    self.rows.get(table, &key)?
                };
                let added = row.map_or(Ok(()), |row| self.convert_row(job, &key, &row));
                added
                    .and_then(|()| self.space.check(self.rows))
                    .map_err(|error| error.at_row(table, &key))?;
                self.rows.migration_mut().conversions += 1;
                done += 1;
            }
        }
        Ok(())
    }

    /// Returns the next job and its scan cursor. A cursor of `None` means that the job's dirty keys are to be
    /// converted.
    ///
    /// Scans come first, so that a row that is written often is converted again only near the end. If space is short,
    /// dirty keys come first, because they may be deletions.
    fn next_work(&self) -> Option<(&'a Job, Option<Vec<u8>>)> {
        let scan = self.jobs.iter().find_map(|job| {
            let cursor = self
                .rows
                .migration()
                .backfills
                .get(&job.table.name)?
                .cursor
                .clone()?;
            Some((job, Some(cursor)))
        });
        let dirty = self
            .jobs
            .iter()
            .find(|job| self.rows.count(&Role::Dirty.of(&job.table.name)) > 0);
        let dirty = dirty.map(|job| (job, None));
        match self.space.needed(self.rows) > self.space.limits.store_bytes {
            true => dirty.or(scan),
            false => scan.or(dirty),
        }
    }

    fn page(&mut self, table: &str, start: &[u8]) -> Result<Vec<(Vec<u8>, Row)>, StoreError> {
        let (mut page, mut bytes) = (Vec::new(), 0);
        self.rows.scan(
            table,
            Range {
                start,
                ..Range::default()
            },
            &mut |key, row| {
                page.push((key.to_vec(), row.clone()));
                bytes += row.value().len();
                page.len() < PAGE_ROWS && bytes < PAGE_BYTES
            },
        )?;
        Ok(page)
    }

    fn move_cursor(&mut self, table: &str, cursor: Option<Vec<u8>>) {
        if let Some(backfill) = self.rows.migration_mut().backfills.get_mut(table) {
            backfill.cursor = cursor;
        }
    }

    /// Converts a row that has nothing in the shadows.
    fn convert_row(&mut self, job: &Job, key: &[u8], row: &Row) -> Result<(), MigrationError> {
        let (table, converted) = (&job.table.name, self.converter.convert(job, key, row)?);
        // The row's key in each of `job.shadows()`.
        let mut shadow_keys = Vec::new();
        if job.changes_keys {
            self.resolve_conflict(job, &converted.key, || {
                "the same key in the new encoding".to_owned()
            })?;
            self.rows
                .put_internal(&Role::OldKeys.of(table), &converted.key, Row::new(0, key))?;
        }
        if job.rewrites {
            self.rows.put_internal(
                &Role::Shadow.of(table),
                &converted.key,
                Row::new(job.layout, &converted.value),
            )?;
            append(&mut shadow_keys, &converted.key);
        }
        for ((name, index), position) in job.built_indexes().zip(&job.indexes) {
            let (shadow, entry) = (Role::Shadow.of(&name), &converted.entries[*position]);
            // An index entry is the indexed value followed by the row's key.
            let value = &entry[..entry.len() - converted.key.len()];
            if index.unique
                && !key::has_null(value)
                && let Some(holder) = self.find_row_with_value(&shadow, value)?
            {
                self.resolve_conflict(job, &holder, || {
                    format!(
                        "the same value {} in the unique index `{name}`",
                        key::display(value)
                    )
                })?;
            }
            self.rows.put_internal(&shadow, entry, Row::new(0, &[]))?;
            append(&mut shadow_keys, entry);
        }
        Ok(self
            .rows
            .put_internal(&Role::Converted.of(table), key, Row::new(0, &shadow_keys))?)
    }

    /// The new key of the row that has this value in a shadow index.
    fn find_row_with_value(
        &mut self,
        shadow: &str,
        value: &[u8],
    ) -> Result<Option<Vec<u8>>, StoreError> {
        let (end, mut holder) = ([value, &[u8::MAX]].concat(), None);
        self.rows.scan(
            shadow,
            Range {
                start: value,
                end: Some(&end),
                is_reverse: false,
            },
            &mut |entry, _| {
                holder = entry.strip_prefix(value).map(<[u8]>::to_vec);
                false
            },
        )?;
        Ok(holder)
    }

    /// Resolves a uniqueness conflict with the already converted row whose new key is `holder`. If that row is dirty,
    /// it may no longer have the value, so its conversion is removed and is checked again later. Otherwise the conflict
    /// is a real duplicate.
    fn resolve_conflict(
        &mut self,
        job: &Job,
        holder: &[u8],
        conflict: impl FnOnce() -> String,
    ) -> Result<(), MigrationError> {
        let table = &job.table.name;
        let old_key = match job.changes_keys {
            true => self
                .rows
                .get(&Role::OldKeys.of(table), holder)?
                .map(|row| row.value().to_vec()),
            false => Some(holder.to_vec()),
        };
        match old_key {
            None => Ok(()),
            Some(key) if self.rows.get(&Role::Dirty.of(table), &key)?.is_some() => {
                Ok(self.remove_conversion(job, &key)?)
            }
            Some(key) => Err(MigrationError::refusal(format!(
                "it is a duplicate, because {table}[{}] has {}: change or delete one of the two rows",
                key::display(&key),
                conflict()
            ))),
        }
    }

    /// Removes the outdated conversion of a row from the shadows.
    fn remove_conversion(&mut self, job: &Job, key: &[u8]) -> Result<(), StoreError> {
        let converted = Role::Converted.of(&job.table.name);
        let Some(shadow_keys) = self.rows.get(&converted, key)? else {
            return Ok(());
        };
        let mut reader = Reader::new(shadow_keys.value());
        for name in job.shadows() {
            let key = reader
                .bytes()
                .map_err(|error| StoreError::Damaged(error.to_string()))?;
            self.rows.remove(&Role::Shadow.of(&name), key)?;
            self.rows.remove(&Role::OldKeys.of(&name), key)?;
        }
        self.rows.remove(&converted, key).map(drop)
    }
}
