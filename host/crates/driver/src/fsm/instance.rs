//! An instance of the guest and its place in the log. No other module calls a [`Machine`].
//!
//! An *image* is a memory snapshot of a plugin instance between two calls. A *portable snapshot* is the state as
//! serialized by the plugin itself. *Fuel* is a deterministic measure of the instructions that a plugin executes.

use std::sync::Arc;

use coracle_contract::rows::Rows;
use coracle_contract::{
    Draws, Environment, Fault, Image, Limits, Machine, MachineSpec, Machines, Reply, Returned,
    Schema, Sink, Source, read_commands,
};
use coracle_proto::{Entry, EntryKind, GroupId, Index};

use super::effects::Output;
use super::entries::{decode, environment, read};
use super::options::WorkerContext;
use super::outputs::checked_reply;
use super::required_limits::RequiredLimits;
use super::state_file::StateSink;
use super::stop::{GuestFailure, StepError, StopReason};
use super::verdict::{Call, CallRecord, CallRecords};
use crate::SnapshotWriter;
use crate::payload::{Batch, Body};
use crate::task::Step;

/// The first random stream that regular calls never use. A replay that needs extra random bytes draws from these
/// streams, so that no two commands get the same bytes.
const SPARE_STREAMS: u32 = 1 << 31;

/// A running instance and its log position.
#[derive(Debug)]
pub(super) struct Instance {
    machine: Box<dyn Machine>,
    at: Index,
    /// Time of the group as of `at`.
    time: u64,
    /// The fuel counter at the last `take_fuel`.
    fuel_taken: u64,
    schema: Option<Arc<Schema>>,
}

/// An image, and where in the log it was taken.
#[derive(Debug, Clone)]
pub(super) struct FrozenImage {
    pub(super) image: Arc<dyn Image>,
    pub(super) at: Index,
    pub(super) time: u64,
}

impl FrozenImage {
    /// Marks `image` as the state after the entry of `environment`.
    pub(super) fn after_entry(environment: &Environment, image: Arc<dyn Image>) -> Self {
        let (at, time) = (environment.index, environment.time);
        Self { image, at, time }
    }

    /// Creates an instance from the image. See [`Machines::start`] for `slack`.
    pub(super) fn fork(
        &self,
        machines: &dyn Machines,
        spec: &MachineSpec,
        slack: bool,
    ) -> Result<Instance, StepError> {
        Instance::fork(machines, spec, self, slack)
            .map_err(|fault| StepError::of(Step::Restore, fault))
    }
}

impl Instance {
    /// Starts an instance with `init`, or with `restore` if there is a source.
    pub(super) fn start(
        machines: &dyn Machines,
        spec: &MachineSpec,
        environment: &Environment,
        source: Option<&mut dyn Source>,
        slack: bool,
    ) -> Result<Self, StepError> {
        let step = source.as_ref().map_or(Step::Init, |_| Step::Restore);
        let machine = machines.start(spec, environment, source, slack);
        let machine = machine.map_err(|fault| StepError::of(step, fault))?;
        Ok(Self::new(machine, environment.index, environment.time))
    }

    /// Like [`start`](Self::start), but repeats an earlier start, so what the guest writes is not shown.
    pub(super) fn start_again(
        machines: &dyn Machines,
        spec: &MachineSpec,
        environment: &Environment,
        source: Option<&mut dyn Source>,
        slack: bool,
    ) -> Result<Self, StepError> {
        let step = source.as_ref().map_or(Step::Init, |_| Step::Restore);
        let machine = machines.start_again(spec, environment, source, slack);
        let machine = machine.map_err(|fault| StepError::of(step, fault))?;
        Ok(Self::new(machine, environment.index, environment.time))
    }

    /// Like [`FrozenImage::fork`], but returns the fault without attributing it to a step.
    pub(super) fn fork(
        machines: &dyn Machines,
        spec: &MachineSpec,
        frozen: &FrozenImage,
        slack: bool,
    ) -> Result<Self, Fault> {
        let machine = machines.fork(spec, &*frozen.image, slack)?;
        Ok(Self::new(machine, frozen.at, frozen.time))
    }

    fn new(machine: Box<dyn Machine>, at: Index, time: u64) -> Self {
        Self {
            schema: machine.schema(),
            machine,
            at,
            time,
            fuel_taken: 0,
        }
    }

    /// Returns the index of the last applied entry.
    pub(super) fn at(&self) -> Index {
        self.at
    }

    /// Returns the environment for an unlogged call at the node's time `wall`. The instance's time does not advance,
    /// because later entries must look the same to all instances.
    pub(super) fn environment(&self, wall: u64) -> Environment {
        Environment {
            index: self.at,
            time: wall.max(self.time),
            seed: [0; 32],
        }
    }

    /// Records that the entry at `at` has been applied.
    pub(super) fn advance_to(&mut self, at: Index, time: u64) {
        (self.at, self.time) = (at, time);
    }

    pub(super) fn is_imaged(&self) -> bool {
        self.machine.is_imaged()
    }

    /// Returns the schema, if the machine has methods.
    pub(super) fn schema(&self) -> Option<&Arc<Schema>> {
        self.schema.as_ref()
    }

    pub(super) fn rows(&self) -> Option<&Rows> {
        self.machine.rows()
    }

    pub(super) fn replace_rows(&mut self, rows: Rows) -> Result<(), StopReason> {
        let replaced = self.machine.replace_rows(rows);
        replaced.map_err(|fault| StepError::of(Step::Apply, fault).unexpected(self.at))
    }

    pub(super) fn asks_caller(&self) -> bool {
        self.machine.asks_caller() || self.schema.is_some()
    }

    /// See [`Machine::undoes_refusals`].
    pub(super) fn undoes_refusals(&self) -> bool {
        self.machine.undoes_refusals()
    }

    /// Returns true if each command needs a call of its own.
    pub(super) fn takes_one(&self) -> bool {
        self.schema.is_none() && self.machine.asks_caller()
    }

    /// Returns the range of random bytes that the last call drew.
    pub(super) fn drawn(&self) -> Draws {
        self.machine.drawn()
    }

    pub(super) fn memory_bytes(&self) -> u64 {
        self.machine.memory_bytes()
    }

    pub(super) fn touched_pages(&self) -> u64 {
        self.machine.touched_pages()
    }

    pub(super) fn fuel_used(&self) -> u64 {
        self.machine.fuel_used()
    }

    /// Returns the fuel used since the previous call of this method.
    pub(super) fn take_fuel(&mut self) -> u64 {
        let used = self.fuel_used();
        used.saturating_sub(std::mem::replace(&mut self.fuel_taken, used))
    }

    pub(super) fn set_limits(&mut self, limits: &Limits) {
        self.machine.set_limits(limits);
    }

    pub(super) fn set_silent(&mut self, is_silent: bool) {
        self.machine.set_silent(is_silent);
    }

    /// Runs the selected commands of a batch in one call. `ordinals` must be ascending.
    pub(super) fn apply(
        &mut self,
        environment: &Environment,
        batch: &Batch,
        ordinals: &[usize],
    ) -> Result<Output, StepError> {
        if let &[only] = ordinals {
            self.machine.set_caller(batch.caller(only));
        }
        match ordinals.len() == batch.len() {
            true => self.call(environment, batch.frame()),
            false => self.call(environment, &batch.frame_of(ordinals)),
        }
    }

    fn call(&mut self, environment: &Environment, frame: &[u8]) -> Result<Output, StepError> {
        let replies = self.machine.apply(environment, frame);
        let replies = replies.map_err(|fault| StepError::of(Step::Apply, fault))?;
        let drawn = self.drawn();
        Ok(Output { replies, drawn })
    }

    /// Calls a machine with methods. Replays also use this for machines without methods.
    pub(super) fn call_methods(
        &mut self,
        environment: &Environment,
        call: &Call,
    ) -> Result<Vec<Returned>, StepError> {
        if let Some(draws) = call.draws {
            let spare = SPARE_STREAMS | call.origin.stream;
            self.machine.set_draws(draws, spare);
        }
        if self.schema.is_none() {
            return self.call_without_methods(environment, call);
        }
        let returned = self
            .machine
            .call(environment, &call.frame, call.origin.clone());
        returned.map_err(|fault| StepError::of(Step::Apply, fault))
    }

    fn call_without_methods(
        &mut self,
        environment: &Environment,
        call: &Call,
    ) -> Result<Vec<Returned>, StepError> {
        self.machine.set_caller(call.origin.client(0));
        if call.draws.is_none() {
            self.select_stream(call.origin.stream);
        }
        let replies = self.call(environment, &call.frame)?.replies;
        if !read_commands(&call.frame).is_ok_and(|commands| commands.len() == replies.len()) {
            let detail = "the plugin did not return exactly one reply per command";
            return Err(GuestFailure::bad_result(Step::Apply, detail).into());
        }
        let undoes_refusals = self.undoes_refusals();
        let returned = replies
            .into_iter()
            .map(|reply| Returned::of_reply(reply, undoes_refusals));
        Ok(returned.collect())
    }

    /// Gives the next call of `apply` the random stream of its first command, as a call of methods gets. Counting the
    /// calls instead would give a command the random bytes of an undone command.
    fn select_stream(&mut self, stream: u32) {
        self.machine
            .set_draws(Draws::whole(stream), SPARE_STREAMS | stream);
    }

    /// Drops the instance in order to undo its last call.
    pub(super) fn abandon(mut self) {
        self.machine.abandon();
    }

    /// Repeats the calls for the entries up to `through` that succeeded the first time, and drops their output.
    pub(super) fn replay(
        &mut self,
        context: &WorkerContext,
        group: GroupId,
        through: Index,
        call_records: &CallRecords,
    ) -> Result<(), StepError> {
        while self.at < through {
            self.set_silent(true);
            for entry in &read(context, group, self.at + 1, through)? {
                self.repeat(entry, call_records.get(&entry.index))?;
            }
            self.set_silent(false);
        }
        Ok(())
    }

    fn repeat(&mut self, entry: &Entry, call_record: Option<&CallRecord>) -> Result<(), StepError> {
        if entry.kind == EntryKind::Normal {
            let payload = decode(entry)?;
            let environment = environment(entry.index, &payload, self.time);
            self.time = environment.time;
            let fired = call_record.and_then(|record| record.fired.as_deref());
            if let (Body::Commands(batch), None) = (&payload.body, fired) {
                self.repeat_batch(&environment, batch, call_record)?;
            }
            for call in fired.unwrap_or_default() {
                self.repeat_call(&environment, call)?;
            }
        }
        self.at = entry.index;
        Ok(())
    }

    fn repeat_batch(
        &mut self,
        environment: &Environment,
        batch: &Batch,
        call_record: Option<&CallRecord>,
    ) -> Result<(), StepError> {
        let asks_caller = self.asks_caller();
        let default_record = CallRecord::default();
        let call_record = match call_record {
            None if !asks_caller => {
                let output = self.call(environment, batch.frame())?;
                return self.check_repeated(&output);
            }
            call_record => call_record.unwrap_or(&default_record),
        };
        for ordinals in call_record.calls(batch.len(), self.takes_one()) {
            if call_record.has_streams_by_ordinal {
                self.select_stream(ordinals[0] as u32);
            }
            if self.schema.is_some() {
                self.repeat_call(environment, &Call::of_clients(batch, &ordinals))?;
            } else {
                let output = self.apply(environment, batch, &ordinals)?;
                self.check_repeated(&output)?;
            }
        }
        Ok(())
    }

    fn check_repeated(&self, output: &Output) -> Result<(), StepError> {
        let is_refusal = |reply: &Reply| matches!(reply, Reply::Refused(_));
        check_kept(self.undoes_refusals() && output.replies.iter().any(is_refusal))
    }

    fn repeat_call(&mut self, environment: &Environment, call: &Call) -> Result<(), StepError> {
        let returned = self.call_methods(environment, call)?;
        check_kept(returned.iter().any(|result| result.needs_undo))
    }

    /// Runs a query. Queries may modify memory, so never call this on the instance that applies commands, and
    /// [undo](Self::undo) the query or drop the instance afterwards.
    pub(super) fn query(
        &mut self,
        environment: &Environment,
        request: &[u8],
        caller: Option<&[u8]>,
    ) -> Result<Reply, Fault> {
        self.machine.prepare_undo()?;
        self.machine.set_caller(caller);
        let reply = self.machine.query(environment, request)?;
        checked_reply(self.schema.as_deref(), request, reply)
    }

    /// Prepares to undo the next call of commands in place.
    pub(super) fn prepare_undo(&mut self) -> Result<(), StopReason> {
        let prepared = self.machine.prepare_undo();
        prepared.map_err(|fault| StepError::of(Step::Apply, fault).unexpected(self.at))
    }

    /// Undoes the last call in place. Returns false if that is impossible, after which the instance must be dropped.
    pub(super) fn undo(&mut self) -> bool {
        self.machine.undo()
    }

    /// Takes an image without changing the instance's state.
    pub(super) fn freeze(&mut self) -> Result<FrozenImage, StopReason> {
        let (at, time) = (self.at, self.time);
        let image = self.machine.freeze();
        let image = image.map_err(|fault| StepError::of(Step::Snapshot, fault).unexpected(at))?;
        Ok(FrozenImage { image, at, time })
    }

    /// Writes a portable snapshot. Consumes the instance, because the call changes it on this replica only.
    pub(super) fn snapshot(
        mut self,
        environment: &Environment,
        sink: &mut dyn Sink,
    ) -> Result<(), StepError> {
        self.measure_snapshot(environment, sink).map(drop)
    }

    /// Writes a portable snapshot, and returns the fuel and memory that the call needed.
    pub(super) fn measure_snapshot(
        &mut self,
        environment: &Environment,
        sink: &mut dyn Sink,
    ) -> Result<RequiredLimits, StepError> {
        let before = self.memory_bytes();
        let written = self.machine.snapshot(environment, sink);
        written.map_err(|fault| StepError::of(Step::Snapshot, fault))?;
        let mut needs = self.needs();
        // If the call did not grow the memory, its need is unknown: memory never shrinks, and may be mostly unused.
        if needs.memory_bytes == before {
            needs.memory_bytes = 0;
        }
        Ok(needs)
    }

    /// Returns the memory size, and the fuel of the last `restore` or `snapshot`.
    pub(super) fn needs(&self) -> RequiredLimits {
        RequiredLimits {
            memory_bytes: self.memory_bytes(),
            state_fuel_per_mib: self.machine.state_fuel_needed(),
            snapshot_bytes: 0,
        }
    }

    /// Writes a portable snapshot to a file, within `limits`.
    pub(super) fn write_state(
        self,
        environment: &Environment,
        limits: &Limits,
        writer: &mut dyn SnapshotWriter,
    ) -> Result<(), StepError> {
        let mut sink = StateSink::new(writer, limits.snapshot_bytes);
        let written = self.snapshot(environment, &mut sink);
        sink.finish().and(written)
    }
}

/// Fails a replay whose call would have to be undone. That happens only when a plugin replays its predecessor's commands.
fn check_kept(needs_undo: bool) -> Result<(), StepError> {
    let detail = "the plugin refused a command that was previously applied";
    match needs_undo {
        true => Err(GuestFailure::bad_result(Step::Apply, detail).into()),
        false => Ok(()),
    }
}
