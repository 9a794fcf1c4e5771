//! Applies the entries of an online schema change, and converts the rows for the snapshot of a switch.
//!
//! A schema change converts rows into hidden *shadow* tables, which replace the visible tables in an atomic *switch*.

use coracle_contract::migration::{self, MigrationError, MigrationStatus, Operation, Target};
use coracle_contract::rows::Rows;
use coracle_contract::{Digest, Environment, Fault, MachineSpec, Machines, Source};

use super::calls::AppliedEntry;
use super::chain::ChainLink;
use super::guest::Guest;
use super::options::CHUNK_BYTES;
use super::replicated::ReplicatedState;
use super::round_trip::FieldFilter;
use super::runs::EntryResult;
use super::snapshots::Snapshots;
use super::status::Mode;
use super::stop::{GuestFailure, StepError, StopReason};
use super::verdict::Verdict;
use crate::migration::MigrationEntry;
use crate::rollback::Field;
use crate::task::Step;
use crate::{Section, SnapshotError, SnapshotWriter};

/// The parts of the worker that a migration entry has borrowed.
#[derive(Debug)]
pub(super) struct MigrationApplier<'a> {
    pub(super) machines: &'a dyn Machines,
    pub(super) environment: &'a Environment,
    pub(super) is_skipped: bool,
    pub(super) replicated: &'a ReplicatedState,
    pub(super) guest: &'a mut Guest,
    pub(super) snapshots: &'a mut Snapshots,
}

impl MigrationApplier<'_> {
    pub(super) fn apply(mut self, entry: &MigrationEntry) -> Result<AppliedEntry, StopReason> {
        let Some(spec) = self.replicated.spec() else {
            return Ok(applied_with(self.replicated.refusal()));
        };
        let mut rows = self.guest.rows().cloned().unwrap_or_default();
        let status = MigrationStatus::of(&rows).unwrap_or_default();
        match (entry.clone(), status.pending) {
            (
                MigrationEntry::Begin {
                    plugin,
                    is_rollback,
                    dropped,
                    request,
                },
                _,
            ) => {
                let dropped_fields = dropped.into_iter().map(|field| field.0).collect();
                let (id, began) = (self.environment.index, self.environment.time);
                if !migration::begin(
                    &mut rows,
                    Operation {
                        id,
                        began,
                        plugin,
                        is_rollback,
                        dropped_fields,
                        request,
                    },
                ) {
                    return Ok(not_applicable());
                }
            }
            (
                MigrationEntry::Step {
                    id,
                    plugin,
                    rows: max_rows,
                },
                Some(pending),
            ) if (pending.id, pending.plugin) == (id, plugin) => {
                drop(rows);
                return self.step(
                    &MachineSpec {
                        plugin,
                        ..spec.clone()
                    },
                    &pending,
                    max_rows,
                );
            }
            (MigrationEntry::Abort { id, reason }, Some(pending)) if pending.id == id => {
                self.abort(&mut rows, &reason)
            }
            (MigrationEntry::TrackInputs { id }, Some(pending)) if pending.id == id => {
                migration::track_inputs(&mut rows).map_err(|error| {
                    StepError::from(error).unexpected(self.replicated.applied())
                })?;
            }
            (MigrationEntry::Release { plugin }, _) if status.retained_for == Some(plugin) => {
                migration::release(&mut rows);
                self.snapshots.make_urgent();
            }
            _ => return Ok(not_applicable()),
        }
        self.guest.replace_rows(self.environment.index, rows)?;
        Ok(applied_with(Verdict::DONE))
    }

    fn abort(&mut self, rows: &mut Rows, reason: &str) {
        migration::abort(rows, reason);
        // Request a checkpoint soon, after which no replica needs the target plugin or repeats the steps.
        self.snapshots.make_urgent();
    }

    fn step(
        mut self,
        spec: &MachineSpec,
        operation: &Operation,
        max_rows: u32,
    ) -> Result<AppliedEntry, StopReason> {
        let converted = match self.is_skipped {
            true => Err(StepError::of(
                Step::Restore,
                Fault::Refused(b"an operator skipped a step".into()),
            )),
            false => self.convert(spec, operation, max_rows),
        };
        let converted = match converted {
            Ok(converted) => Ok(converted),
            Err(StepError::Guest(failure)) => Err(failure),
            Err(StepError::Stop(stop)) => return Err(stop),
        };
        let last = self.replicated.applied();
        self.guest
            .rebuild(last, drop)
            .map_err(|error| error.unexpected(last))?;
        let (rows, mut applied) = match converted {
            Ok((rows, fuel)) => (
                rows,
                AppliedEntry {
                    fuel: Some(fuel),
                    ..applied_with(Verdict::DONE)
                },
            ),
            Err(failure) => {
                let mut rows = self.guest.rows().cloned().unwrap_or_default();
                self.abort(&mut rows, &reason_of(&failure));
                (rows, failed(&failure))
            }
        };
        applied.link = Some(ChainLink::Plain.with_rows(rows.internal_sum()));
        self.guest.replace_rows(self.environment.index, rows)?;
        Ok(applied)
    }

    /// Converts one batch, and returns the rows and the fuel used. Drops the live instance, so that only one exists.
    fn convert(
        &mut self,
        spec: &MachineSpec,
        operation: &Operation,
        max_rows: u32,
    ) -> Result<(Rows, u64), StepError> {
        let (machines, environment) = (self.machines, self.environment);
        if !machines.has(&spec.plugin) {
            return Err(StopReason::PluginMissing(spec.plugin).into());
        }
        let schema = machines.schema(spec).map_err(MigrationError::from)?;
        let target = Target {
            spec,
            schema: schema.as_deref(),
            environment,
            is_rollback: operation.is_rollback,
        };
        if self.guest.mode() == Mode::Imaged {
            self.guest.freeze()?;
        }
        let (mut rows, mut state) = (
            self.guest.rows().cloned().unwrap_or_default(),
            StateBuffer::default(),
        );
        let dropped = Vec::from_iter(operation.dropped_fields.iter().cloned().map(Field));
        let mut writer = FieldFilter::new(&dropped, &mut state);
        self.guest.write_state(environment, spec, &mut writer)?;
        writer.end()?;
        let restore = |spec: &MachineSpec, source: &mut dyn Source| {
            machines.start_again(spec, environment, Some(source), false)
        };
        let fuel = target.step(&mut rows, &state.0, &restore, max_rows)?;
        Ok((rows, fuel))
    }
}

/// A portable snapshot in memory. The fsm's `snapshot_bytes` limits its size.
#[derive(Debug, Default)]
pub(super) struct StateBuffer(Vec<u8>);

impl StateBuffer {
    /// Converts the remaining rows with this state, and switches the tables. Returns the fuel used.
    pub(super) fn finish_migration(
        &self,
        machines: &dyn Machines,
        target: &Target<'_>,
        rows: &mut Rows,
        old_plugin: Option<Digest>,
    ) -> Result<u64, StepError> {
        let restore = |spec: &MachineSpec, source: &mut dyn Source| {
            machines.start_again(spec, target.environment, Some(source), false)
        };
        Ok(target.finish(rows, &self.0, &restore, old_plugin)?)
    }

    pub(super) fn copy_to(self, file: &mut dyn SnapshotWriter) -> Result<(), StepError> {
        Ok(self
            .0
            .chunks(CHUNK_BYTES)
            .try_for_each(|chunk| file.write(Section::State, chunk))?)
    }
}

impl SnapshotWriter for StateBuffer {
    fn write(&mut self, _: Section, bytes: &[u8]) -> Result<(), SnapshotError> {
        self.0.extend_from_slice(bytes);
        Ok(())
    }

    fn finish(self: Box<Self>) -> Result<Digest, SnapshotError> {
        unreachable!("invariant: a borrowed state buffer is never finished")
    }
}

/// The replicated part of a failure, as text.
fn reason_of(failure: &GuestFailure) -> String {
    let message = String::from_utf8_lossy(&failure.message);
    match (failure.step, failure.class) {
        (Step::Snapshot, Some(class)) => {
            format!("the running plugin cannot save its state ({class})")
        }
        (Step::Snapshot, None) => format!("the running plugin cannot save its state: {message}"),
        _ => message.into_owned(),
    }
}

fn applied_with(verdict: Verdict) -> AppliedEntry {
    AppliedEntry {
        result: EntryResult::single(verdict, None),
        ..AppliedEntry::default()
    }
}

fn failed(failure: &GuestFailure) -> AppliedEntry {
    let result = EntryResult::single(
        Verdict::Applied(failure.outcome()),
        failure.explanation().cloned(),
    );
    AppliedEntry {
        result,
        ..AppliedEntry::default()
    }
}

fn not_applicable() -> AppliedEntry {
    failed(&GuestFailure {
        step: Step::Begin,
        class: None,
        message: Vec::new(),
        detail: "the entry does not apply to the current state of the schema change".into(),
    })
}
