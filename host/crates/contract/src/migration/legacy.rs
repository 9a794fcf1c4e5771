//! Builds the indexes of a plugin of release 0.3.0 before that plugin serves any call.

use super::converter::{HOST_ROW_FUEL, call_as_timer};
use super::{MigrationError, Operation, Target, begin};
use crate::catalog::{Catalog, IndexState};
use crate::rows::Rows;
use crate::{Digest, Environment, FILL_INDEXES, Machine};

/// Marks restored rows, so that this plugin builds its indexes when it starts on them.
pub fn require_indexes(rows: &mut Rows, plugin: Digest, environment: &Environment) {
    let operation = Operation {
        id: environment.index,
        began: environment.time,
        plugin,
        is_rollback: false,
        dropped_fields: Vec::new(),
        request: Vec::new(),
    };
    begin(rows, operation);
}

/// Calls the plugin's own backfill until all indexes are ready.
pub(super) fn fill_indexes(
    machine: &mut dyn Machine,
    target: &Target<'_>,
) -> Result<(), MigrationError> {
    if target
        .schema
        .is_none_or(|schema| schema.method(FILL_INDEXES.as_bytes()).is_none())
    {
        return Ok(());
    }
    let max_fuel = machine.rows().map_or(0, |rows| target.blocking_fuel(rows));
    let mut last_sum = None;
    for call in 0..u32::MAX {
        let mut rows = machine.rows().cloned().unwrap_or_default();
        let catalog = Catalog::read(&mut rows)?;
        if let Some((name, index)) = catalog
            .indexes()
            .find(|(_, index)| index.state == IndexState::Failed)
        {
            let reason = index.reason.as_deref().unwrap_or_default();
            return Err(MigrationError::refusal(format!(
                "the index `{name}` cannot be built: {reason}"
            )));
        }
        if !catalog.has_filling_index() {
            return Ok(());
        }
        // An unchanged checksum of the rows means that the last call wrote nothing.
        if last_sum.replace(rows.sum()) == Some(rows.sum()) {
            return Err(MigrationError::refusal(format!(
                "`{FILL_INDEXES}` makes no progress: update the plugin's SDK"
            )));
        }
        if machine
            .fuel_used()
            .saturating_add(u64::from(call) * HOST_ROW_FUEL)
            > max_fuel
        {
            break;
        }
        drop(rows);
        call_as_timer(machine, target.environment, call, FILL_INDEXES.as_bytes())?;
    }
    Err(MigrationError::out_of_fuel(&target.spec.limits))
}
