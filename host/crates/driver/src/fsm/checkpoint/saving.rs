//! Writes the snapshot of a host entry, and continues from it.
//!
//! An *image* is a memory snapshot of a plugin instance between two calls. A *portable snapshot* is the state as
//! serialized by the plugin itself. A *host entry* is a log entry that carries no client commands, such as a checkpoint
//! or an upgrade.

use coracle_contract::MachineSpec;
use coracle_contract::migration::{MigrationError, Target, interrupt, reinstate};
use coracle_contract::rows::Rows;

use super::refusals::refusal;
use super::types::Checkpoint;
use crate::fsm::base::{Base, StartKind};
use crate::fsm::baseline::ImageBaseline;
use crate::fsm::chain::ChainLink;
use crate::fsm::guest::Guest;
use crate::fsm::header::SnapshotHeader;
use crate::fsm::instance::FrozenImage;
use crate::fsm::migrating::StateBuffer;
use crate::fsm::options::MAX_SAVES;
use crate::fsm::replicated::ReplicatedState;
use crate::fsm::saver::SaveJob;
use crate::fsm::status::Mode;
use crate::fsm::stop::{StepError, StopReason};
use crate::{SnapshotRef, SnapshotWriter};

/// Why a plugin starts from a portable snapshot.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RestartCause {
    Upgrade,
    CodeRollback { accepts_losses: bool },
    Restore,
}

impl Checkpoint<'_> {
    /// Saves the guest's state with `next` as the replicated state, and returns once the file is durable.
    pub(in crate::fsm) fn save_durably(
        &mut self,
        next: ReplicatedState,
    ) -> Result<ChainLink, StepError> {
        let spec = next.spec().expect("invariant: the fsm is running").clone();
        if self.guest.mode() == Mode::Logical {
            return self.save_logical_with(&spec, next);
        }
        let frozen = FrozenImage::after_entry(self.environment, self.guest.freeze()?);
        let save = self.new_save_job(&spec, frozen, next, ImageBaseline::default());
        self.begin_from_image(save)
    }

    /// Saves a portable snapshot and restarts from it with `spec`.
    pub(in crate::fsm) fn save_logical(
        &mut self,
        spec: &MachineSpec,
    ) -> Result<ChainLink, StepError> {
        self.save_logical_with(spec, self.replicated.clone())
    }

    /// Saves a portable snapshot with `next` as the replicated state, and restarts from it with `spec`.
    pub(super) fn save_logical_with(
        &mut self,
        spec: &MachineSpec,
        next: ReplicatedState,
    ) -> Result<ChainLink, StepError> {
        // Pending saves differ between replicas, so finish them before they can affect the outcome.
        self.save_until(0)?;
        let header = self.header(&next, spec);
        let rows = self.guest.rows().cloned();
        let snapshot = self.write_logical(
            &header,
            (&next, rows),
            RestartCause::Upgrade,
            |guest, file| guest.write_state(&header.environment, spec, file),
        )?;
        self.begin_from_logical(&header, snapshot, next)
    }

    /// Writes the snapshot from which the plugin in the header starts. The rows are converted first, so that a restart
    /// or a backup finds the generated values instead of generating them again.
    pub(super) fn write_logical(
        &mut self,
        header: &SnapshotHeader,
        (next, mut rows): (&ReplicatedState, Option<Rows>),
        cause: RestartCause,
        mut state: impl FnMut(&mut Guest, &mut dyn SnapshotWriter) -> Result<(), StepError>,
    ) -> Result<SnapshotRef, StepError> {
        let buffer = self.convert_rows(&header.spec, rows.as_mut(), cause, &mut state)?;
        self.snapshots
            .write(header, (next, rows), |file| match buffer {
                Some(buffer) => buffer.copy_to(file),
                None => state(self.guest, file),
            })
    }

    /// Converts `rows` to the schema of `spec`. A conversion needs the serialized state, so it calls `state` and
    /// returns the bytes for reuse. Returns `None` if there was nothing to convert.
    pub(super) fn convert_rows(
        &mut self,
        spec: &MachineSpec,
        rows: Option<&mut Rows>,
        cause: RestartCause,
        state: impl FnOnce(&mut Guest, &mut dyn SnapshotWriter) -> Result<(), StepError>,
    ) -> Result<Option<StateBuffer>, StepError> {
        let Some(rows) = rows else {
            return Ok(None);
        };
        let machines = &*self.context.machines;
        let schema = machines.schema(spec).map_err(MigrationError::from)?;
        let target = Target {
            spec,
            schema: schema.as_deref(),
            environment: self.environment,
            is_rollback: matches!(cause, RestartCause::CodeRollback { .. }),
        };
        let bytes_before = rows.bytes();
        let is_same = |old: &MachineSpec| old.plugin == spec.plugin && old.config == spec.config;
        if !self.replicated.spec().is_some_and(is_same) {
            interrupt(rows, spec.plugin);
        }
        reinstate(rows, spec.plugin)?;
        let plan = target.plan(rows)?;
        // Check for data loss again, because a table may have received its first rows since the operator saw the plan.
        if cause
            == (RestartCause::CodeRollback {
                accepts_losses: false,
            })
            && let Some(job) = plan.jobs.iter().find(|job| !job.dropped_fields.is_empty())
        {
            let table = &job.table.name;
            return Err(refusal(format!("the rows of `{table}` would lose fields: run the rollback again, and accept its losses")).into());
        }
        if plan.jobs.is_empty() {
            // The tables reinstated for an earlier plugin can be larger than those they replace. Enforce the size
            // limit, because a backup that exceeds it could not be restored.
            if rows.bytes() > spec.limits.store_bytes.max(bytes_before) {
                return Err(MigrationError::out_of_space(&spec.limits).into());
            }
            return Ok(None);
        }
        let mut buffer = StateBuffer::default();
        state(self.guest, &mut buffer)?;
        // Drop the live instance first, because two instances would need twice the memory.
        self.guest.discard();
        let running = self.replicated.spec().map(|spec| spec.plugin);
        let fuel = buffer.finish_migration(
            machines,
            &target,
            rows,
            running.filter(|_| cause == RestartCause::Upgrade),
        )?;
        self.guest.add_conversion_fuel(fuel);
        Ok(Some(buffer))
    }

    pub(super) fn begin_from_logical(
        &mut self,
        header: &SnapshotHeader,
        snapshot: SnapshotRef,
        next: ReplicatedState,
    ) -> Result<ChainLink, StepError> {
        let begun = self.guest.begin(Base::of(header, &snapshot));
        let StartKind::Restored(digest) =
            begun.inspect_err(|_| self.snapshots.discard(&snapshot))?
        else {
            unreachable!("invariant: the instance was restored from a portable snapshot");
        };
        *self.replicated = next;
        self.replicated.run(&header.spec);
        self.snapshots.accept(header, snapshot, self.outbox);
        Ok(ChainLink::State(digest))
    }

    /// Takes an image and queues it for the saver.
    pub(super) fn save_image(
        &mut self,
        spec: &MachineSpec,
        is_export: bool,
    ) -> Result<ChainLink, StopReason> {
        self.save_until(MAX_SAVES - 1)?;
        let frozen = self.guest.freeze_for_checkpoint(self.environment)?;
        let save = self.new_save_job(spec, frozen, self.replicated.clone(), self.guest.baseline());
        self.snapshots
            .enqueue_save(SaveJob { is_export, ..save }, self.outbox);
        Ok(ChainLink::Image)
    }

    /// Continues from an image that replaying the log would not produce, such as an upload or one with new limits. The
    /// image is therefore saved first.
    pub(super) fn begin_from_image(&mut self, save: SaveJob) -> Result<ChainLink, StepError> {
        self.save_until(0)?;
        // Drop the live instance first, because two instances would need twice the memory.
        self.guest.discard();
        let spec = &save.header.spec;
        let instance = save.frozen.fork(&*self.context.machines, spec, false)?;
        let saved = save.write(&mut || {})?;
        let base = Base::of(&saved.header, &saved.snapshot);
        self.guest.begin_with(instance, base, save.baseline);
        *self.replicated = save.replicated;
        self.replicated.run(spec);
        self.snapshots
            .accept(&saved.header, saved.snapshot, self.outbox);
        Ok(ChainLink::Image)
    }

    pub(super) fn save_until(&mut self, left: usize) -> Result<(), StopReason> {
        self.snapshots.save_until(left, self.guest, self.outbox)
    }

    pub(super) fn header(
        &self,
        replicated: &ReplicatedState,
        spec: &MachineSpec,
    ) -> SnapshotHeader {
        let skipped = self.lookahead.last_skipped(self.position.index);
        replicated.header((self.group, self.position), self.environment, spec, skipped)
    }

    pub(super) fn new_save_job(
        &self,
        spec: &MachineSpec,
        frozen: FrozenImage,
        replicated: ReplicatedState,
        baseline: ImageBaseline,
    ) -> SaveJob {
        SaveJob {
            context: self.context.clone(),
            header: self.header(&replicated, spec),
            replicated,
            frozen,
            is_export: false,
            baseline,
        }
    }
}
