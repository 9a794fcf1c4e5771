//! Starts a plugin on rows that have its schema.

use std::sync::Arc;

use super::{MigrationError, Target, legacy, operation, switch};
use crate::rows::{Rows, Store};
use crate::{Environment, Fault, Machine, MachineSpec, Schema, Source};

/// The maximum chunk size for reading a state.
const CHUNK_BYTES: usize = 1 << 20;

/// What a start does with rows of another schema.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Conversion {
    /// Converts all rows.
    Complete,
    /// For a dry run on a copy: converts as many rows as the fuel allows. If some remain, the instance gets the
    /// unconverted rows, whose [`MigrationStatus`](super::MigrationStatus) tells how many remain.
    Sample { fuel: u64, is_rollback: bool },
    /// Passes the rows on as they are, to the instance that converts them.
    Skip,
}

/// Brings the rows of `source` into the plugin's schema, and then calls `instantiate`, which runs `init` or `restore`
/// on the given rows. If rows must be converted, `instantiate` is first called for a temporary instance.
///
/// # Errors
/// Those of `instantiate`, and a refusal or failure if the plugin cannot take over the rows.
pub fn start<M: Machine + 'static>(
    (spec, schema): (&MachineSpec, Option<&Schema>),
    environment: &Environment,
    store: Option<Arc<dyn Store>>,
    source: Option<&mut dyn Source>,
    instantiate: impl Fn(&MachineSpec, &Rows, Option<&mut dyn Source>) -> Result<M, Fault>,
) -> Result<M, Fault> {
    let conversion = source
        .as_ref()
        .map_or(Conversion::Complete, |source| source.conversion());
    let stored = source.as_ref().and_then(|source| source.rows());
    let mut rows = stored.cloned().unwrap_or_else(|| Rows::new(store));
    if conversion == Conversion::Skip {
        return instantiate(spec, &rows, source);
    }
    let is_rollback = matches!(
        conversion,
        Conversion::Sample {
            is_rollback: true,
            ..
        }
    );
    let target = Target {
        spec,
        schema,
        environment,
        is_rollback,
    };
    let plan = target.plan(&rows)?;
    rows.set_unavailable(Vec::new());
    let source = match source {
        Some(source) if !plan.jobs.is_empty() => source,
        source => {
            // No rows need converting. End a pending schema change only if this plugin is its target or this is a dry
            // run: a checkpoint without a memory image also restarts the running plugin, and the change must survive
            // that.
            let was_prepared = operation::is_pending_for(&rows, spec.plugin);
            if was_prepared || conversion != Conversion::Complete {
                operation::end(&mut rows);
            }
            switch::reinstate(&mut rows, spec.plugin)?;
            switch::adopt(&mut rows, &plan, &spec.limits)?;
            let mut machine = instantiate(spec, &rows, source)?;
            // Upgrades in the logs of earlier releases recorded no pending operation and did not build indexes here.
            // They must replay as they were first applied.
            if was_prepared && conversion == Conversion::Complete {
                drop(rows);
                legacy::fill_indexes(&mut machine, &target)?;
            }
            return Ok(machine);
        }
    };
    let state = read_all(source)?;
    let restore = |spec: &MachineSpec, source: &mut dyn Source| {
        let view = source.rows().cloned().unwrap_or_default();
        Ok(Box::new(instantiate(spec, &view, Some(source))?) as Box<dyn Machine>)
    };
    let is_complete = match conversion {
        Conversion::Sample { fuel, .. } => target
            .finish_within(&mut rows, &state, &restore, None, fuel)?
            .is_some(),
        _ => target
            .finish(&mut rows, &state, &restore, None)
            .map(|_| true)?,
    };
    let rows = rows_for_plugin(rows, &target, is_complete)?;
    instantiate(
        spec,
        &rows,
        Some(&mut SavedState::new(&state, &rows, Conversion::Skip)),
    )
}

fn rows_for_plugin(
    mut rows: Rows,
    target: &Target<'_>,
    is_complete: bool,
) -> Result<Rows, MigrationError> {
    let plan = target.plan(&rows)?;
    match is_complete {
        true => switch::adopt(&mut rows, &plan, &target.spec.limits).map(|()| rows),
        false => switch::converter_view(&rows, &plan, target.spec.plugin),
    }
}

fn read_all(source: &mut dyn Source) -> Result<Vec<u8>, Fault> {
    let mut state = Vec::new();
    while let chunk = source.read(CHUNK_BYTES).map_err(Fault::Host)?
        && !chunk.is_empty()
    {
        state
            .try_reserve(chunk.len())
            .map_err(|error| Fault::NoRoom(error.to_string()))?;
        state.extend(chunk);
    }
    Ok(state)
}

/// A portable snapshot in memory, with its rows.
pub(super) struct SavedState<'a> {
    unread: &'a [u8],
    rows: &'a Rows,
    conversion: Conversion,
}

impl<'a> SavedState<'a> {
    pub(super) fn new(unread: &'a [u8], rows: &'a Rows, conversion: Conversion) -> Self {
        Self {
            unread,
            rows,
            conversion,
        }
    }
}

impl Source for SavedState<'_> {
    fn read(&mut self, max: usize) -> Result<Vec<u8>, String> {
        let chunk;
        (chunk, self.unread) = self
            .unread
            .split_at(self.unread.len().min(max).min(CHUNK_BYTES));
        Ok(chunk.to_vec())
    }

    fn rows(&self) -> Option<&Rows> {
        Some(self.rows)
    }

    fn conversion(&self) -> Conversion {
        self.conversion
    }
}
