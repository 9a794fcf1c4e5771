//! Begins and ends an online schema change, and reports its progress.
//!
//! A schema change converts rows into hidden *shadow* tables, which replace the visible tables in an atomic *switch*.

use super::error::shortened;
use crate::Digest;
use crate::rows::{Operation, Role, Rows};

/// Why an operation ends when something other than its own switch starts a plugin.
pub(super) const INTERRUPTED: &str = "another change restarted the plugin: run the upgrade again";

/// The state of an fsm's schema changes. It is the same on every replica.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MigrationStatus {
    pub pending: Option<Operation>,
    /// The conversions that the pending operation has made. A row that is written again counts again.
    pub conversions: u64,
    /// The tables that the pending operation converts. The list is empty before its first step.
    pub tables: Vec<TableProgress>,
    /// The last operation, if it was aborted, and the reason. The reason can contain a tenant's data.
    pub aborted: Option<(Operation, String)>,
    /// The plugin for which replaced tables are retained.
    pub retained_for: Option<Digest>,
    /// The bytes of all tables, including shadow and retained tables.
    pub stored_bytes: u64,
}

/// The progress of one table's conversion.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TableProgress {
    pub table: String,
    pub rows: u64,
    /// An estimate of the conversions that are left. It is 0 only if the shadows are up to date.
    pub remaining: u64,
}

impl MigrationStatus {
    /// Returns the status of `rows`, or `None` if there is nothing to report.
    pub fn of(rows: &Rows) -> Option<Self> {
        let state = rows.has_migration_state().then(|| rows.migration())?;
        let tables = state.backfills.iter().map(|(table, backfill)| {
            let [converted, dirty] =
                [Role::Converted, Role::Dirty].map(|role| rows.count(&role.of(table)));
            let total = rows.count(table);
            let unscanned = backfill
                .cursor
                .as_ref()
                .map_or(0, |_| total.saturating_sub(converted).max(1));
            TableProgress {
                table: table.clone(),
                rows: total,
                remaining: unscanned + dirty,
            }
        });
        Some(Self {
            pending: state.pending.clone(),
            conversions: state.conversions,
            tables: tables.collect(),
            stored_bytes: rows.stored_bytes(),
            aborted: state.aborted.clone(),
            retained_for: state
                .retained
                .values()
                .next()
                .map(|retained| retained.old_plugin),
        })
    }

    /// The estimated conversions that are left in all tables.
    pub fn remaining(&self) -> u64 {
        self.tables.iter().map(|table| table.remaining).sum()
    }
}

/// Records an operation. Returns false if another one is pending, or if there is no table, not even a catalog.
pub fn begin(rows: &mut Rows, operation: Operation) -> bool {
    let may_begin = !rows.is_empty() && rows.migration().pending.is_none();
    if may_begin {
        let state = rows.migration_mut();
        (state.pending, state.aborted) = (Some(operation), None);
    }
    may_begin
}

/// Discards the shadow tables, and records why the pending operation has ended.
pub fn abort(rows: &mut Rows, reason: &str) {
    if let Some(operation) = end(rows) {
        rows.migration_mut().aborted = Some((operation, shortened(reason)));
    }
}

/// Aborts the pending operation unless its target is `plugin`, which is about to start with new code or settings.
pub fn interrupt(rows: &mut Rows, plugin: Digest) {
    rows.migration_mut().aborted = None;
    if !is_pending_for(rows, plugin) {
        abort(rows, INTERRUPTED);
    }
}

pub(super) fn is_pending_for(rows: &Rows, plugin: Digest) -> bool {
    let pending = rows.migration().pending.as_ref();
    pending.is_some_and(|pending| pending.plugin == plugin)
}

/// Discards the shadow tables, and returns the operation that was pending.
pub(super) fn end(rows: &mut Rows) -> Option<Operation> {
    for table in Vec::from_iter(rows.migration().backfills.keys().cloned()) {
        rows.discard_backfill(&table);
    }
    super::inputs::stop_tracking(rows);
    let state = rows.migration_mut();
    state.conversions = 0;
    state.pending.take()
}

/// Deletes the tables that were retained for a rollback.
pub fn release(rows: &mut Rows) {
    for table in Vec::from_iter(rows.migration().retained.keys().cloned()) {
        rows.release_retained(&table);
    }
}
