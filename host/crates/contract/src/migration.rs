//! Schema changes: converts rows into shadow tables, and switches to them atomically (docs/internals/design-tables.md).
//!
//! [`Target::step`] converts a batch while the old plugin serves, and [`Target::finish`] converts the rest and
//! switches. [`start()`] completes any outstanding conversion, so no plugin ever starts on rows of another schema. All
//! functions are deterministic. After an error the caller must discard the rows, which are cheap to copy beforehand.
//!
//! A value that is *part of the semantics* affects replicated results, so it must be the same on all nodes and in all
//! releases. A schema change converts rows into hidden *shadow* tables, which replace the visible tables in an atomic
//! *switch*. *Fuel* is a deterministic measure of the instructions that a plugin executes.

mod backfill;
mod converter;
mod error;
mod inputs;
mod legacy;
mod operation;
mod start;
mod switch;
#[cfg(test)]
mod tests;

pub use self::backfill::projected_bytes;
use self::backfill::{Batch, Space};
use self::converter::Converter;
pub use self::converter::{CONVERT, Restore};
pub use self::error::{Failure, MigrationError};
pub use self::inputs::track_inputs;
pub use self::legacy::require_indexes;
pub use self::operation::{MigrationStatus, TableProgress, abort, begin, interrupt, release};
pub use self::start::{Conversion, start};
pub use self::switch::reinstate;
use crate::catalog::{Catalog, Plan};
pub use crate::rows::Operation;
use crate::rows::{Rows, TableSummary};
use crate::{Digest, Environment, MachineSpec, Schema};

/// One step ends after this much fuel, however many rows the leader has asked for. Part of the semantics.
const MAX_STEP_FUEL: u64 = 4_000_000_000;

/// The plugin that is to take over the tables.
#[derive(Debug, Clone, Copy)]
pub struct Target<'a> {
    pub spec: &'a MachineSpec,
    pub schema: Option<&'a Schema>,
    /// The time and randomness that migrations and defaults see.
    pub environment: &'a Environment,
    /// Whether fields that the plugin does not know are dropped instead of refused.
    pub is_rollback: bool,
}

/// What a plugin needs in order to take over these rows. The plan is empty unless the plugin declares its tables.
///
/// # Errors
/// If the tables are incompatible with the plugin, or cannot be read.
pub fn plan(
    rows: &Rows,
    plugin: Digest,
    schema: Option<&Schema>,
    is_rollback: bool,
) -> Result<Plan, MigrationError> {
    let Some(declaration) = schema.and_then(|schema| schema.tables.as_ref()) else {
        return Ok(Plan::default());
    };
    let mut rows = rows.clone();
    reinstate(&mut rows, plugin)?;
    let stored = rows.summary().unwrap_or_default();
    Plan::new(
        Catalog::read(&mut rows)?,
        &stored,
        declaration,
        plugin,
        is_rollback,
    )
    .map_err(MigrationError::refusal)
}

impl Target<'_> {
    /// See [`plan`].
    ///
    /// # Errors
    /// If the tables are incompatible with the plugin, or cannot be read.
    pub fn plan(&self, rows: &Rows) -> Result<Plan, MigrationError> {
        plan(rows, self.spec.plugin, self.schema, self.is_rollback)
    }

    /// Converts at most `max_rows` rows into the shadow tables, and returns the fuel used. Nothing visible changes.
    /// `state` is the running plugin's portable snapshot.
    ///
    /// # Errors
    /// A [`Failure`] means that the operation must be aborted.
    pub fn step(
        &self,
        rows: &mut Rows,
        state: &[u8],
        restore: Restore<'_>,
        max_rows: u32,
    ) -> Result<u64, MigrationError> {
        // The plan is made for each step, because a table that was empty before may have rows now.
        let plan = self.plan(rows)?;
        self.convert(rows, &plan, state, restore, (Some(max_rows), MAX_STEP_FUEL))
    }

    /// Converts all remaining rows, and replaces the tables with their shadows. If `old_plugin` is given, the replaced
    /// tables are retained for it. Returns the fuel used.
    ///
    /// # Errors
    /// A [`Failure`] means that the plugin cannot take over.
    pub fn finish(
        &self,
        rows: &mut Rows,
        state: &[u8],
        restore: Restore<'_>,
        old_plugin: Option<Digest>,
    ) -> Result<u64, MigrationError> {
        let max_fuel = self.blocking_fuel(rows);
        self.finish_within(rows, state, restore, old_plugin, max_fuel)?
            .ok_or_else(|| MigrationError::out_of_fuel(&self.spec.limits))
    }

    /// Like `finish`, but returns `None` without switching if `max_fuel` is not enough.
    fn finish_within(
        &self,
        rows: &mut Rows,
        state: &[u8],
        restore: Restore<'_>,
        old_plugin: Option<Digest>,
        max_fuel: u64,
    ) -> Result<Option<u64>, MigrationError> {
        let pending = rows.migration().pending.as_ref();
        if pending.map(|pending| (pending.plugin, pending.is_rollback))
            != Some((self.spec.plugin, self.is_rollback))
        {
            abort(rows, operation::INTERRUPTED);
        }
        reinstate(rows, self.spec.plugin)?;
        let plan = self.plan(rows)?;
        let fuel = self.convert(rows, &plan, state, restore, (None, max_fuel))?;
        let is_complete = backfill::is_complete(rows);
        if is_complete {
            switch::swap(rows, &plan, old_plugin, self.spec.plugin)?;
        }
        Ok(is_complete.then_some(fuel))
    }

    /// Converts the rows of a step, or without `step_rows`, those of the switch. Returns the fuel used.
    fn convert(
        &self,
        rows: &mut Rows,
        plan: &Plan,
        state: &[u8],
        restore: Restore<'_>,
        (step_rows, max_fuel): (Option<u32>, u64),
    ) -> Result<u64, MigrationError> {
        let follow_plan = |rows: &mut Rows| {
            inputs::due_jobs(rows, plan, step_rows.is_none())
                .inspect(|jobs| backfill::follow_plan(rows, jobs))
        };
        follow_plan(rows)?;
        let space = &Space::new(rows, plan, &self.spec.limits);
        if backfill::is_complete(rows) && !inputs::exist(rows) {
            return space.check(rows).map(|()| 0);
        }
        let max_rows = step_rows.map_or(u64::MAX, u64::from);
        let conversions_before = rows.migration().conversions;
        let (mut done, mut fuel, mut calls) = (0, 0, 0);
        // Each table whose conversions read other data ends its converter.
        loop {
            let view = switch::converter_view(rows, plan, self.spec.plugin)?;
            let mut converter = Converter::start(self, state, view, calls, restore)?;
            inputs::discard_outdated(rows, &mut converter)?;
            let batch = Batch {
                jobs: &follow_plan(rows)?,
                rows,
                converter: &mut converter,
                space,
            };
            batch.run(max_rows - done, max_fuel - fuel)?;
            let read = converter.inputs.take();
            if let Some((table, names)) = &read {
                inputs::record(rows, plan, table, names, &mut converter)?;
                follow_plan(rows)?;
            }
            space.check(rows)?;
            (done, calls) = (
                rows.migration().conversions - conversions_before,
                converter.calls,
            );
            fuel = converter.end()?.saturating_add(fuel);
            if read.is_none() || backfill::is_complete(rows) || done >= max_rows || fuel >= max_fuel
            {
                return Ok(fuel);
            }
        }
    }

    /// A blocking conversion may use one command's fuel for each row, and the fuel of a restore for each MiB. Part of
    /// the semantics.
    fn blocking_fuel(&self, rows: &Rows) -> u64 {
        let (limits, tables) = (&self.spec.limits, rows.summary().unwrap_or_default().tables);
        let for_rows = limits
            .command_fuel
            .saturating_mul(tables.iter().map(TableSummary::rows).sum());
        let for_bytes = limits
            .state_fuel_per_mib
            .saturating_mul((rows.bytes() >> 20) + 1);
        for_rows.saturating_add(for_bytes)
    }
}
