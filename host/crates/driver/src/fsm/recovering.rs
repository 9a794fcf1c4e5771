//! Applies the entries that a [recovery](crate::recovery) has forced into the log.

use coracle_proto::{Configuration, Index};

use super::checkpoint::Checkpoint;
use super::replicated::Replicated;
use super::stop::{StepError, Stop};
use crate::SnapshotRef;
use crate::links::LinkEntry;
use crate::operations::{MarkState, OperationId};

/// Halts at entry `index` unless the state includes a restore.
pub(super) fn require_restore(
    replicated: &Replicated,
    id: OperationId,
    index: Index,
) -> Result<(), Stop> {
    let is_restored = replicated.mark().is_some_and(|mark| {
        mark.id > id || mark.id == id && matches!(mark.state, MarkState::Committed(_))
    });
    if is_restored {
        return Ok(());
    }
    Err(Stop::Host(format!(
        "the recovered replica has missed restore {id}, which linked fsms may have applied. To keep the older state, \
         run `coracle fsm skip FSM --index {index} --force`. Otherwise repeat the restore with `--replace`"
    )))
}

/// Saves the state at the checkpoint's position, which is far above the entry `index` that asks for it.
pub(super) fn save_at_raised_index(
    mut checkpoint: Checkpoint<'_>,
    index: Index,
) -> Result<SnapshotRef, Stop> {
    let (position, mut next) = (checkpoint.position, checkpoint.replicated.clone());
    next.pass_over(position.index);
    // The directory ignores a report of members unless its index is above that of the last report.
    next.configure(Configuration {
        index: position.index,
        ..next.configuration().clone()
    });
    // A route may have seen a lost index, and would then end a hold from a lower index.
    if let Some(host_state) = next.host_state_mut() {
        host_state.apply_link(position, checkpoint.environment.time, &LinkEntry::HoldAll);
    }
    match checkpoint.save_durably(next) {
        Ok(_) => Ok(checkpoint
            .snapshots
            .newest()
            .expect("invariant: a snapshot was just saved")
            .clone()),
        Err(StepError::Stop(stop)) => Err(stop),
        Err(StepError::Guest(failure)) => Err(Stop::Host(format!(
            "the recovery cannot raise the log index, because the plugin's {} fails. To keep the state although \
             fencing tokens may repeat, run `coracle fsm skip FSM --index {index} --force`",
            failure.step
        ))),
    }
}
