//! Applies the entries that a [recovery](crate::recovery) has forced into the log.
//!
//! A *recovery* rebuilds a group that has lost its majority from one surviving replica. It raises the log index, so
//! that the indexes of lost entries, which clients may hold as fencing tokens, are not reused.

use coracle_contract::Environment;
use coracle_proto::{Configuration, Index, LogId};

use super::checkpoint::Checkpoint;
use super::replicated::ReplicatedState;
use super::stop::{StepError, StopReason};
use crate::SnapshotRef;
use crate::operations::{MarkState, OperationId};
use crate::recovery::{RecoveryEntry, TERMS_AHEAD};
use crate::task::Progress;

/// Applies an entry. If it raises the index, returns the snapshot that the worker has to install.
pub(super) fn apply_recovery(
    parts: Checkpoint<'_>,
    entry: RecoveryEntry,
) -> Result<Option<SnapshotRef>, StopReason> {
    let entry_position = parts.position;
    if parts.lookahead.skips(entry_position.index) || parts.replicated.spec().is_none() {
        return Ok(None);
    }
    match entry {
        RecoveryEntry::RequireRestore(id) => {
            require_restore(parts.replicated, id, entry_position.index).map(|()| None)
        }
        RecoveryEntry::RaiseIndex(index) if index > entry_position.index => {
            let term = entry_position.term.saturating_add(TERMS_AHEAD);
            let environment = Environment {
                index,
                ..*parts.environment
            };
            let mut raised = Checkpoint {
                position: LogId { term, index },
                environment: &environment,
                ..parts
            };
            let snapshot = save_at_raised_index(&mut raised, entry_position.index)?;
            raised
                .outbox
                .progress(Progress::IndexRaised(snapshot.clone()));
            Ok(Some(snapshot))
        }
        RecoveryEntry::RaiseIndex(_) => Ok(None),
    }
}

/// Fails, which halts the replica at entry `index`, unless the fsm has committed the restore `id` or seen a later
/// operation.
fn require_restore(
    replicated: &ReplicatedState,
    id: OperationId,
    index: Index,
) -> Result<(), StopReason> {
    let is_restored = replicated.mark().is_some_and(|mark| {
        mark.id > id || mark.id == id && matches!(mark.state, MarkState::Committed(_))
    });
    if is_restored {
        return Ok(());
    }
    Err(StopReason::Host(format!(
        "the recovered replica has missed restore {id}, which linked fsms may have applied. To keep the older state, \
         run `coracle fsm skip FSM --index {index} --force`. Otherwise repeat the restore with `--replace`"
    )))
}

/// Saves the state at the raised position in `checkpoint`. `index` is the recovery entry's own index, for error
/// messages.
fn save_at_raised_index(
    checkpoint: &mut Checkpoint<'_>,
    index: Index,
) -> Result<SnapshotRef, StopReason> {
    let (position, mut next) = (checkpoint.position, checkpoint.replicated.clone());
    next.skip_to(position.index);
    // The directory ignores a report of members unless its index is above that of the last report.
    next.configure(Configuration {
        index: position.index,
        ..next.configuration().clone()
    });
    // Pause the links at the raised index. A link's route may record an index from the lost log, which would resume a
    // link paused at any lower index.
    if let Some(host_state) = next.host_state_mut() {
        host_state.hold_links(position);
    }
    match checkpoint.save_durably(next) {
        Ok(_) => Ok(checkpoint
            .snapshots
            .newest()
            .expect("invariant: a snapshot was just saved")
            .clone()),
        Err(StepError::Stop(stop)) => Err(stop),
        Err(StepError::Guest(failure)) => Err(StopReason::Host(format!(
            "the recovery cannot raise the log index, because the plugin's {} fails. To keep the state although \
             fencing tokens may repeat, run `coracle fsm skip FSM --index {index} --force`",
            failure.step
        ))),
    }
}
