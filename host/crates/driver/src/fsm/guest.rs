//! Owns the instance that applies commands, and the data needed to rebuild it.
//!
//! An instance's *history* is a base plus the calls that have succeeded since. A rebuild replays that history, from the
//! newest image if the fsm is imaged. Images are exact, so each replica chooses when to take one (a *freeze*). A freeze
//! copies every modified page, whereas a failed call replays the entries since the last freeze.
//!
//! An *image* is a memory snapshot of a plugin instance between two calls. A plugin or fsm is *imaged* if the host can
//! take memory images of it, and *logical* otherwise. A *portable snapshot* is the state as serialized by the plugin
//! itself. *Fuel* is a deterministic measure of the instructions that a plugin executes.

use std::sync::Arc;

use coracle_contract::rows::Rows;
use coracle_contract::{
    Digest, Environment, Image, MachineSpec, Returned, Schema, Source, read_commands,
};
use coracle_proto::{GroupId, Index};

use super::base::{Base, StartKind};
use super::baseline::ImageBaseline;
use super::effects::{Failure, Output};
use super::instance::{FrozenImage, Instance};
use super::options::{
    Backlog, MAX_FREEZE_DOUBLINGS, PREPARED_CALLS, SMALL_FSM_BYTES, WorkerContext, WorkerOptions,
};
use super::output_mark::OutputMark;
use super::shared::Published;
use super::state_file::StateSource;
use super::status::{Mode, WorkerState};
use super::stop::{GuestFailure, StepError, StopReason};
use super::verdict::{Call, CallRecord, CallRecords};
use crate::payload::Batch;
use crate::task::Step;
use crate::{SnapshotRef, SnapshotWriter};

/// The live instance and its history, without the host's replicated state or snapshots.
#[derive(Debug)]
pub(super) struct Guest {
    context: WorkerContext,
    group: GroupId,
    /// The history's base, or `None` before `Create` and after `Retire`. Readers detect a new history by this pointer.
    base: Option<Arc<Base>>,
    call_records: CallRecords,
    /// The index and resulting rows of the last migration entry after the base. A rebuild reuses these rows instead of
    /// migrating again.
    replaced_rows: Option<(Index, Rows)>,
    /// The live instance, or `None` until it is rebuilt.
    live: Option<Instance>,
    /// The newest image of the history.
    frozen: Option<FrozenImage>,
    /// The work applied since the newest image.
    unfrozen: Backlog,
    /// The number of periodic freezes since a call last failed or was undone. Each lengthens the interval.
    freezes_since_failure: u32,
    /// For how many more calls an undo in place is prepared.
    calls_to_prepare: u32,
    baseline: ImageBaseline,
    mode: Mode,
    /// Whether the plugin reads the caller, or `None` before the first instance.
    asks_caller: Option<bool>,
    schema: Option<Arc<Schema>>,
    histories_begun: u64,
    /// The fuel with which temporary instances have converted rows within the current entry.
    conversion_fuel: u64,
    output_mark: OutputMark,
    published: Published,
}

impl Guest {
    pub(super) fn new(group: GroupId, context: WorkerContext) -> Self {
        Self {
            context,
            group,
            base: None,
            call_records: CallRecords::new(),
            replaced_rows: None,
            live: None,
            frozen: None,
            unfrozen: Backlog::default(),
            freezes_since_failure: 0,
            calls_to_prepare: 0,
            baseline: ImageBaseline::default(),
            mode: Mode::Logical,
            asks_caller: None,
            schema: None,
            histories_begun: 0,
            conversion_fuel: 0,
            output_mark: OutputMark::default(),
            published: Published::default(),
        }
    }

    /// Takes over the readers and the counts of the guest that this one replaces.
    pub(super) fn take_over_from(&mut self, other: Self) {
        (self.published, self.histories_begun) = (other.published, other.histories_begun);
        self.output_mark = self.output_mark.max(other.output_mark);
    }

    /// Marks the entries up to `index` as replayed, which suppresses the guest's log output for them.
    pub(super) fn repeat_through(&mut self, index: Index) {
        self.output_mark = self.output_mark.max(OutputMark::through(index));
    }

    pub(super) fn add_conversion_fuel(&mut self, fuel: u64) {
        self.conversion_fuel += fuel;
    }

    pub(super) fn take_conversion_fuel(&mut self) -> u64 {
        std::mem::take(&mut self.conversion_fuel)
    }

    pub(super) fn set_options(&mut self, options: WorkerOptions) {
        self.context.options = options;
    }

    pub(super) fn base(&self) -> Option<&Base> {
        self.base.as_deref()
    }

    /// The entry after which the next rebuild begins.
    pub(super) fn rebuilds_after(&self) -> Index {
        let base = self.base().map_or(0, |base| base.from);
        self.frozen.as_ref().map_or(base, |frozen| frozen.at)
    }

    /// Drops the call records up to the newest image. Valid only for a replica that never rebuilds from its base.
    pub(super) fn forget_call_records(&mut self) {
        let needed = self.rebuilds_after() + 1;
        self.call_records = self.call_records.split_off(&needed);
        self.published.forget_call_records_before(needed);
    }

    pub(super) fn live(&self) -> Option<&Instance> {
        self.live.as_ref()
    }

    /// The rows of the live instance, if that can have any.
    pub(super) fn rows(&self) -> Option<&Rows> {
        self.live().and_then(Instance::rows)
    }

    /// Gives the live instance the rows that the migration entry at `index` has produced.
    pub(super) fn replace_rows(&mut self, index: Index, rows: Rows) -> Result<(), StopReason> {
        self.require_live("migrate")?.replace_rows(rows.clone())?;
        self.replaced_rows = Some((index, rows));
        // Take an image soon, because dry runs start from the newest image and need the new rows.
        self.unfrozen.is_urgent = true;
        Ok(())
    }

    pub(super) fn mode(&self) -> Mode {
        self.mode
    }

    pub(super) fn asks_caller(&self) -> Option<bool> {
        self.asks_caller
    }

    /// Returns the schema of the last instance, if it had methods.
    pub(super) fn schema(&self) -> Option<Arc<Schema>> {
        self.schema.clone()
    }

    pub(super) fn histories_begun(&self) -> u64 {
        self.histories_begun
    }

    pub(super) fn baseline(&self) -> ImageBaseline {
        self.baseline.clone()
    }

    pub(super) fn published(&self) -> &Published {
        &self.published
    }

    /// Publishes what readers need to follow the history up to `applied`.
    pub(super) fn publish(&self, applied: Index, state: WorkerState) {
        let from = (self.base.as_ref(), self.frozen.as_ref());
        self.published
            .publish(applied, from, &self.call_records, state);
    }

    /// Drops the instance. The next one is made from the newest image, or else from the base.
    pub(super) fn discard(&mut self) {
        self.live = None;
    }

    /// Drops the instance and the image. The next one is made from the base.
    pub(super) fn unload(&mut self) {
        (self.live, self.frozen) = (None, None);
        self.reset_baseline();
    }

    /// Makes the next saved image a full one, independent of earlier files.
    pub(super) fn reset_baseline(&mut self) {
        self.baseline = ImageBaseline::default();
    }

    /// Discards the history and sets a new base, if any. Does not start an instance.
    pub(super) fn reset(&mut self, base: Option<Base>) {
        self.unload();
        self.base = base.map(Arc::new);
        self.replaced_rows = None;
        self.call_records.clear();
    }

    /// Resets the guest to its state before the first instance.
    pub(super) fn forget(&mut self) {
        self.reset(None);
        (self.mode, self.asks_caller, self.schema) = (Mode::Logical, None, None);
    }

    /// Moves the base to a later point of the same history, whose snapshot is durable now.
    pub(super) fn rebase(&mut self, base: Base) {
        self.call_records = self.call_records.split_off(&base.from);
        self.replaced_rows.take_if(|(index, _)| *index <= base.from);
        self.base = Some(Arc::new(base));
    }

    /// Replaces the base's snapshot file with another replica's file for the same entry.
    pub(super) fn replace_file(&mut self, snapshot: &SnapshotRef) {
        let differs = |own: &SnapshotRef| own.last == snapshot.last && own != snapshot;
        if let Some(base) = &mut self.base
            && base.snapshot.as_ref().is_some_and(differs)
        {
            Arc::make_mut(base).snapshot = Some(snapshot.clone());
        }
    }

    /// Starts a new history from `base`. On failure, the old history remains.
    pub(super) fn begin(&mut self, base: Base) -> Result<StartKind, StepError> {
        // Drop the live instance first, because two instances would need twice the memory.
        self.discard();
        let (instance, start_kind) = self.first_instance(&base)?;
        self.call_records.clear();
        self.begin_with(instance, base, ImageBaseline::default());
        Ok(start_kind)
    }

    /// Begins a new history with this base, and repeats the calls of the old one up to `applied`.
    pub(super) fn begin_and_replay(&mut self, base: Base, applied: Index) -> Result<(), StepError> {
        self.discard();
        let (mut instance, _) = self.first_instance(&base)?;
        instance.replay(&self.context, self.group, applied, &self.call_records)?;
        self.begin_with(instance, base, ImageBaseline::default());
        Ok(())
    }

    /// Starts an instance that may begin the next history. Drops the live instance first, so that only one uses memory.
    pub(super) fn start_successor(
        &mut self,
        spec: &MachineSpec,
        environment: &Environment,
        source: &mut dyn Source,
    ) -> Result<Instance, StepError> {
        self.discard();
        let machines = &*self.context.machines;
        if !machines.has(&spec.plugin) {
            return Err(StopReason::PluginMissing(spec.plugin).into());
        }
        match self.output_mark.repeats(environment.index, 0) {
            true => Instance::start_again(machines, spec, environment, Some(source), false),
            false => Instance::start(machines, spec, environment, Some(source), false),
        }
    }

    fn first_instance(&self, base: &Base) -> Result<(Instance, StartKind), StepError> {
        let repeats = self.output_mark.repeats(base.environment.index, 0);
        base.begin(&self.context, self.group, false, repeats)
    }

    /// Begins a new history with an instance that was made elsewhere.
    pub(super) fn begin_with(&mut self, instance: Instance, base: Base, baseline: ImageBaseline) {
        (self.frozen, self.baseline) = (None, baseline);
        self.histories_begun += 1;
        self.rebase(base);
        self.set_live(instance);
    }

    fn set_live(&mut self, mut instance: Instance) {
        // Discard the fuel of the replayed calls, which was counted when they first ran.
        instance.take_fuel();
        self.mode = match instance.is_imaged() {
            true => Mode::Imaged,
            false => Mode::Logical,
        };
        self.asks_caller = Some(instance.asks_caller());
        self.schema = instance.schema().cloned();
        self.live = Some(instance);
    }

    /// Rebuilds a missing instance up to `applied`. If it starts from a portable snapshot, `restored` receives that
    /// snapshot's digest.
    pub(super) fn rebuild(
        &mut self,
        applied: Index,
        restored: impl FnOnce(Digest),
    ) -> Result<(), StepError> {
        let is_missing = self.live.is_none() && self.mode != Mode::Asleep;
        let Some(base) = self.base.as_ref().filter(|_| is_missing) else {
            return Ok(());
        };
        let (context, group) = (&self.context, self.group);
        let (mut instance, start_kind) = match &self.frozen {
            Some(frozen) => (frozen.fork(&*context.machines, &base.spec, false)?, None),
            None => base
                .start(context, group, false)
                .map(|(instance, start_kind)| (instance, Some(start_kind)))?,
        };
        if let Some((index, rows)) = self
            .replaced_rows
            .as_ref()
            .filter(|(index, _)| *index > instance.at())
        {
            instance.replay(context, group, *index, &self.call_records)?;
            instance.replace_rows(rows.clone())?;
        }
        instance.replay(context, group, applied, &self.call_records)?;
        match start_kind {
            None => {}
            Some(StartKind::Loaded(frozen, baseline)) => {
                (self.frozen, self.baseline) = (Some(frozen), baseline);
            }
            Some(StartKind::ByInit) => self.reset_baseline(),
            Some(StartKind::Restored(digest)) => {
                self.reset_baseline();
                restored(digest);
            }
        }
        self.set_live(instance);
        if self.mode == Mode::Imaged {
            // Take an image now, so that the next failure does not repeat this replay.
            self.freeze()?;
        }
        Ok(())
    }

    /// Returns the digest of the base's portable snapshot if the plugin is missing, so that no rebuild can compute it.
    pub(super) fn digest_without_plugin(&self) -> Result<Option<Digest>, StopReason> {
        let base = self.base();
        let base = base.filter(|base| !self.context.machines.has(&base.spec.plugin));
        let snapshot = base.and_then(|base| base.snapshot.as_ref());
        let digest = |snapshot| StateSource::open(&self.context, self.group, snapshot)?.finish();
        snapshot.map(digest).transpose()
    }

    /// Runs the selected commands of a batch in one call. A failure drops the instance.
    pub(super) fn call(
        &mut self,
        environment: &Environment,
        batch: &Batch,
        ordinals: &[usize],
    ) -> Result<Result<Output, Failure>, StopReason> {
        let (index, first) = (environment.index, ordinals.first().copied().unwrap_or(0));
        let live = self.instance_for_call(index, first)?;
        let before = live.fuel_used();
        let failure = match live.apply(environment, batch, ordinals) {
            Ok(output) if output.replies.len() == ordinals.len() => {
                self.output_mark.returned(index, first + ordinals.len());
                return Ok(Ok(output));
            }
            Ok(Output { replies, .. }) => {
                let detail = format!(
                    "the plugin returned {} replies to {} commands",
                    replies.len(),
                    ordinals.len()
                );
                GuestFailure::bad_result(Step::Apply, &detail)
            }
            Err(StepError::Guest(failure)) => failure,
            Err(StepError::Stop(stop)) => {
                self.output_mark.failed(index, first, ordinals.len() == 1);
                return Err(stop);
            }
        };
        let fuel = live.fuel_used().saturating_sub(before);
        self.output_mark.failed(index, first, ordinals.len() == 1);
        self.drop_poisoned(failure, fuel).map(Err)
    }

    /// Calls a machine with methods, and returns the results and the fuel used. A failure drops the instance.
    pub(super) fn call_methods(
        &mut self,
        environment: &Environment,
        call: &Call,
    ) -> Result<Result<(Vec<Returned>, u64), Failure>, StopReason> {
        let (index, first) = (environment.index, call.origin.stream as usize);
        let live = self.instance_for_call(index, first)?;
        let before = live.fuel_used();
        let called = live.call_methods(environment, call);
        let fuel = live.fuel_used().saturating_sub(before);
        match called {
            Ok(returned) => {
                self.output_mark.returned(index, first + returned.len());
                Ok(Ok((returned, fuel)))
            }
            Err(error) => {
                let is_alone = read_commands(&call.frame).is_ok_and(|commands| commands.len() == 1);
                self.output_mark.failed(index, first, is_alone);
                match error {
                    StepError::Guest(failure) => self.drop_poisoned(failure, fuel).map(Err),
                    StepError::Stop(stop) => Err(stop),
                }
            }
        }
    }

    /// Drops the instance that a failed call has poisoned.
    fn drop_poisoned(&mut self, failure: GuestFailure, fuel: u64) -> Result<Failure, StopReason> {
        let GuestFailure { class, detail, .. } = failure;
        let Some(class) = class else {
            return Err(StopReason::Host(format!(
                "apply: unclassified error: {detail}"
            )));
        };
        drop(self.live.take());
        self.freezes_since_failure = 0;
        Ok(Failure {
            class,
            detail,
            fuel,
        })
    }

    /// Prepares to undo the next call in place, if a recent call was undone. Other fsms do not pay for that.
    pub(super) fn prepare_undo(&mut self) -> Result<(), StopReason> {
        let Some(remaining) = self.calls_to_prepare.checked_sub(1) else {
            return Ok(());
        };
        self.calls_to_prepare = remaining;
        self.require_live("call")?.prepare_undo()
    }

    /// Undoes the last call in place, or else drops the instance. Both lead to the same state, so replicas may differ.
    pub(super) fn undo(&mut self) {
        (self.freezes_since_failure, self.calls_to_prepare) = (0, PREPARED_CALLS);
        if !self.live.as_mut().is_some_and(Instance::undo) {
            self.abandon();
        }
    }

    /// Drops the instance, whose last call is to be undone.
    pub(super) fn abandon(&mut self) {
        self.freezes_since_failure = 0;
        if let Some(live) = self.live.take() {
            live.abandon();
        }
    }

    /// Returns the live instance for a call that starts at `ordinal`, and silences it if the call is a replay.
    fn instance_for_call(
        &mut self,
        index: Index,
        ordinal: usize,
    ) -> Result<&mut Instance, StopReason> {
        let repeats = self.output_mark.repeats(index, ordinal);
        let live = self.require_live("call")?;
        live.set_silent(repeats);
        Ok(live)
    }

    fn require_live(&mut self, what: &str) -> Result<&mut Instance, StopReason> {
        let missing = || StopReason::Host(format!("there is no live instance to {what}"));
        self.live.as_mut().ok_or_else(missing)
    }

    /// Takes a temporary image within an entry. Returns `None` unless the fsm is imaged.
    pub(super) fn savepoint(&mut self) -> Result<Option<FrozenImage>, StopReason> {
        let live = self.live.as_mut().filter(|_| self.mode == Mode::Imaged);
        // An undo in place needs the instance's last image, and this one ends with the entry.
        self.unfrozen.is_urgent |= live.is_some() && self.calls_to_prepare > 0;
        live.map(Instance::freeze).transpose()
    }

    /// Recreates the instance from a savepoint.
    pub(super) fn roll_back(&mut self, savepoint: &FrozenImage) -> Result<(), StepError> {
        if let Some(base) = &self.base {
            self.set_live(savepoint.fork(&*self.context.machines, &base.spec, false)?);
        }
        Ok(())
    }

    /// Records how the batch at `index` was called. `failed` is the number of failed commands.
    pub(super) fn record_calls(&mut self, index: Index, call_record: CallRecord, failed: u32) {
        self.unfrozen.is_urgent |=
            self.mode != Mode::Logical && call_record.one_by_one && failed > 0;
        if call_record != CallRecord::default() && self.base.is_some() {
            self.call_records.insert(index, call_record);
        }
    }

    /// Completes the entry at `index` and returns the fuel it used. `kept` supplies that amount if the calls ran on
    /// several instances.
    pub(super) fn finish_entry(
        &mut self,
        index: Index,
        time: u64,
        bytes: usize,
        kept: Option<u64>,
    ) -> u64 {
        let fuel = self.live.as_mut().map_or(0, |live| {
            live.advance_to(index, time);
            live.take_fuel()
        });
        let fuel = kept.unwrap_or(fuel);
        self.unfrozen.add_entry(bytes, fuel);
        fuel
    }

    /// Writes a portable snapshot for a successor that runs as `spec`. Consumes the live instance.
    pub(super) fn write_state(
        &mut self,
        environment: &Environment,
        spec: &MachineSpec,
        writer: &mut dyn SnapshotWriter,
    ) -> Result<(), StepError> {
        let (Some(mut live), Some(base)) = (self.live.take(), &self.base) else {
            return Err(StopReason::Host("there is no live instance to save".into()).into());
        };
        if base.spec.epoch == spec.epoch {
            // Apply the new limits first, because the state may be too large to save under the old limits.
            live.set_limits(&spec.limits);
        }
        live.set_silent(self.output_mark.repeats(environment.index, 0));
        live.write_state(environment, &spec.limits, writer)
    }

    /// Takes an image of the live instance between two entries.
    pub(super) fn freeze(&mut self) -> Result<Arc<dyn Image>, StopReason> {
        let at = self.require_live("freeze")?.at();
        if let Some(frozen) = self.frozen.as_ref().filter(|frozen| frozen.at == at) {
            return Ok(Arc::clone(&frozen.image));
        }
        // Release the old image first, or every modified page would be copied for it.
        self.frozen = None;
        self.published.withdraw();
        let frozen = self.require_live("freeze").and_then(Instance::freeze);
        (self.frozen, self.unfrozen) = (frozen.clone().ok(), Backlog::default());
        // A quarantined replica takes images while it replays its log, and must not appear to be running meanwhile.
        let quarantine = self.published.quarantine();
        self.publish(
            at,
            quarantine.map_or(WorkerState::Running, WorkerState::Quarantined),
        );
        frozen.map(|frozen| frozen.image)
    }

    /// The image for the checkpoint entry with this environment.
    pub(super) fn freeze_for_checkpoint(
        &mut self,
        environment: &Environment,
    ) -> Result<FrozenImage, StopReason> {
        let frozen = FrozenImage::after_entry(environment, self.freeze()?);
        // The log may be compacted through this entry once the file is saved, so rebuilds must start after it.
        Ok(self.frozen.insert(frozen).clone())
    }

    pub(super) fn freeze_if_due(&mut self) -> Result<(), StopReason> {
        let (Mode::Imaged, Some(live)) = (self.mode, &self.live) else {
            return Ok(());
        };
        let options = self.context.options.for_memory(live.memory_bytes());
        let options = options.backed_off(self.freezes_since_failure);
        // A freeze flushes the rows. If the last image still needs a flush, the disk was full, so wait for the next
        // regular freeze instead of retrying after every entry.
        let frozen_rows = self.frozen.as_ref().and_then(|frozen| frozen.image.rows());
        let is_flush_postponed = frozen_rows.is_some_and(Rows::is_flush_due);
        if self.frozen.is_none()
            || options.freezes_after(&self.unfrozen)
            || (live.rows().is_some_and(Rows::is_flush_due) && !is_flush_postponed)
            || live.touched_pages() > options.freeze_pages
        {
            self.freeze()?;
            self.freezes_since_failure = MAX_FREEZE_DOUBLINGS.min(self.freezes_since_failure + 1);
        }
        Ok(())
    }

    /// Starts to compact the table files of an imaged instance. Returns false if the deletions could not be flushed.
    pub(super) fn compact_rows(&mut self) -> Result<bool, StopReason> {
        let Some(mut rows) = self.rows().cloned() else {
            return Ok(true);
        };
        // Ignore the error: the row monitor reports damage, and a lack of space only postpones the compaction.
        if rows.compact().is_err() {
            return Ok(false);
        }
        self.require_live("compact")?.replace_rows(rows)?;
        // Drop the previous image. It would keep the old files, and an undo would return to them.
        self.frozen = None;
        self.freeze().map(|_| true)
    }

    /// Freezes an idle instance twice, so that a failed call replays nothing and the private page copies are freed.
    /// Each freeze keeps only the copies modified since the previous one.
    pub(super) fn freeze_idle(&mut self) -> Result<(), StopReason> {
        self.freeze()?;
        // The second image has the same contents, so it need not be published to readers.
        if let (Some(frozen), Some(live)) = (&mut self.frozen, &mut self.live) {
            frozen.image = live.freeze()?.image;
        }
        Ok(())
    }

    /// Unloads an imaged instance and its image if rebuilding them is cheap, and returns true if so. `unsaved` is the
    /// work applied since the base.
    pub(super) fn sleep(&mut self, unsaved: &Backlog) -> bool {
        let (Some(live), Some(base)) = (&self.live, &self.base) else {
            return false;
        };
        let is_small = base.snapshot.is_none() && live.memory_bytes() <= SMALL_FSM_BYTES;
        if (base.is_image || is_small) && !self.context.options.freezes_after(unsaved) {
            self.unload();
            self.mode = Mode::Asleep;
        }
        self.mode == Mode::Asleep
    }

    pub(super) fn wake(&mut self) {
        if self.mode == Mode::Asleep {
            self.mode = Mode::Imaged;
        }
    }
}

#[cfg(test)]
impl Guest {
    pub(super) fn live_mut(&mut self) -> Option<&mut Instance> {
        self.live.as_mut()
    }
}
