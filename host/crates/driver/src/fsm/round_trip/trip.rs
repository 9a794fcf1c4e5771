//! Runs the guest calls of a round trip and evaluates their results.
//!
//! A plugin or fsm is *imaged* if the host can take memory images of it, and *logical* otherwise. A *round trip* saves
//! a state, restores it in a new instance, saves it again and compares the results.

use std::collections::BTreeSet;
use std::ops::Range;

use coracle_contract::migration::Conversion;
use coracle_contract::rows::Rows;
use coracle_contract::{Digest, Environment, Limits, MachineSpec, Machines, Sink as _};
use coracle_proto::GroupId;

use super::super::base::Base;
use super::super::header::SnapshotHeader;
use super::super::instance::Instance;
use super::super::options::{CHUNK_BYTES, WorkerContext};
use super::super::required_limits::RequiredLimits;
use super::super::rows_file::read_rows;
use super::super::shared::{Published, Target};
use super::super::status::WorkerState;
use super::super::stop::{StepError, StopReason};
use super::buffer::{Buffer, MemoryApproval, SliceSource};
use super::difference;
use super::finding::{RoundTripError, Unverified};
use super::json::Json;
use crate::{Section, SnapshotReader};

/// A field name that no plugin uses.
const UNKNOWN_FIELD: &[u8] = b"coracle_unknown_field";

/// The maximum number of fields tested for being ignored by another plugin. Each test needs a restore.
const MAX_PROBES: usize = 8;

/// The fuel with which a dry run converts a sample of the rows. The upgrade itself checks them all.
const SAMPLE_FUEL: u64 = 200_000_000;

/// The result of a round trip, which is `Ok` if the state is verified.
pub type Finding = Result<(), RoundTripError>;

/// A save-and-restore check. It holds at most one instance and three states at a time.
pub struct RoundTrip<'a> {
    machines: &'a dyn Machines,
    allowance: MemoryApproval<'a>,
    /// The plugin that is to restore the state, unless it is the one that wrote it.
    successor: Option<Digest>,
    /// The size of the states held in memory.
    pub(super) held: u64,
    /// Overrides the fsm's limits.
    limits: Option<Limits>,
    /// The resources needed by the successful calls.
    needs: RequiredLimits,
    /// The rows of the state that is restored next.
    pub(super) rows: Option<Rows>,
    pub(super) conversion: Conversion,
}

/// The spec and environment with which a state is restored.
#[derive(Debug)]
pub(super) struct RestoreContext {
    pub(super) spec: MachineSpec,
    pub(super) environment: Environment,
    /// The plugin that restores the state has also written it.
    is_writer: bool,
}

impl<'a> RoundTrip<'a> {
    /// Creates a round trip. With a `successor`, it is a dry run of an upgrade to that plugin.
    pub fn new(
        machines: &'a dyn Machines,
        successor: Option<Digest>,
        allowance: MemoryApproval<'a>,
    ) -> Self {
        Self {
            machines,
            allowance,
            successor,
            held: 0,
            limits: None,
            needs: RequiredLimits::default(),
            rows: None,
            conversion: Conversion::Sample {
                fuel: SAMPLE_FUEL,
                is_rollback: false,
            },
        }
    }

    /// Overrides the fsm's limits, to measure the needs of a state that exceeds them.
    #[must_use]
    pub fn under(self, limits: Limits) -> Self {
        let limits = Some(limits);
        Self { limits, ..self }
    }

    /// Sets the fuel with which rows of another schema are converted.
    #[must_use]
    pub fn with_conversion_fuel(self, fuel: u64) -> Self {
        let conversion = Conversion::Sample {
            fuel,
            is_rollback: false,
        };
        Self { conversion, ..self }
    }

    /// Verifies the state in a snapshot file.
    ///
    /// # Errors
    /// Returns the reason if the state is not verified.
    pub fn of_file(mut self, reader: &mut dyn SnapshotReader) -> Finding {
        let header = SnapshotHeader::decode(reader.header());
        let header = header.map_err(|error| Unverified::Host(error.to_string()))?;
        if !header.has_state() {
            return Err(Unverified::OnlyImage.into());
        }
        let state = self.read(reader)?;
        let setting = self.setting(&header.spec, header.environment);
        let restored = self.restore(vec![&state], &setting)?;
        // An imaged fsm's file lacks an image only after an upgrade, restore or rollback. Another plugin may have
        // written it, so verify the state as the current plugin saves it.
        if self.successor.is_none() && header.image.is_none() && restored.is_imaged() {
            drop(state);
            (self.held, self.rows) = (0, restored.rows().cloned());
            let own = self.write_again(restored, &setting)?;
            return self.verify(&own, &setting);
        }
        self.check_restored(&state, restored, &setting)
    }

    /// Reads a file's portable snapshot, and loads its rows into `self.rows`.
    pub(super) fn read(
        &mut self,
        reader: &mut dyn SnapshotReader,
    ) -> Result<Vec<u8>, RoundTripError> {
        self.rows = read_rows(self.machines.store(), reader).map_err(StopReason::from)?;
        self.keep(|buffer| {
            loop {
                let chunk = reader.read(Section::State, CHUNK_BYTES);
                match chunk.map_err(StopReason::from)? {
                    chunk if chunk.is_empty() => return Ok(()),
                    chunk => buffer.write(&chunk).map_err(Unverified::Host)?,
                }
            }
        })
    }

    /// Verifies an imaged fsm's current state. A sleeping fsm is loaded separately and stays asleep.
    ///
    /// `now` is in nanoseconds since the Unix epoch.
    ///
    /// # Errors
    /// Returns the reason if the state is not verified.
    pub fn of_running(
        self,
        context: &WorkerContext,
        fsm: (GroupId, &Published),
        now: u64,
    ) -> Finding {
        self.measure_running(context, fsm, now).0
    }

    /// Like [`of_running`](Self::of_running), but also returns the resources that the successful calls needed.
    pub fn measure_running(
        mut self,
        context: &WorkerContext,
        fsm: (GroupId, &Published),
        now: u64,
    ) -> (Finding, RequiredLimits) {
        (self.check_running(context, fsm, now), self.needs)
    }

    fn check_running(
        &mut self,
        context: &WorkerContext,
        (group, published): (GroupId, &Published),
        now: u64,
    ) -> Finding {
        let mut target = published.target_for_fork();
        let base = target.base.clone();
        let base = base.filter(|_| target.state == WorkerState::Running);
        let base = base.ok_or(Unverified::NotRunning)?;
        let forked = fork(context, group, &base, &mut target);
        let mut fork = forked.map_err(|error| error.unexpected(target.applied))?;
        if let Some(limits) = &self.limits {
            fork.set_limits(limits);
        }
        self.rows = fork.rows().cloned();
        let mut environment = fork.environment(now);
        environment.index += 1;
        let setting = self.setting(&base.spec, environment);
        let successor = self
            .successor
            .and(base.for_successor(&setting.spec, &environment));
        match (self.write(fork, &environment), successor) {
            (Ok(state), _) => self.verify(&state, &setting),
            // Fall back to replaying the log, as the upgrade would.
            (Err(RoundTripError::Failed(_)), Some(base)) => {
                let (mut new, _) = base.start(context, group, false)?;
                new.replay(context, group, target.applied, &target.call_records)?;
                Err(Unverified::Repeated.into())
            }
            (Err(objection), _) => Err(objection),
        }
    }

    pub(super) fn setting(&self, writer: &MachineSpec, environment: Environment) -> RestoreContext {
        let plugin = self.successor.unwrap_or(writer.plugin);
        RestoreContext {
            spec: MachineSpec {
                plugin,
                limits: self.limits.unwrap_or(writer.limits),
                ..writer.clone()
            },
            environment,
            is_writer: plugin == writer.plugin,
        }
    }

    fn verify(&mut self, state: &[u8], setting: &RestoreContext) -> Finding {
        let restored = self.restore(vec![state], setting)?;
        self.check_restored(state, restored, setting)
    }

    fn write_again(
        &mut self,
        restored: Instance,
        setting: &RestoreContext,
    ) -> Result<Vec<u8>, RoundTripError> {
        let again = self.write(restored, &setting.environment);
        again.map_err(|objection| match objection {
            RoundTripError::Failed(call) => Unverified::NotWrittenAgain(call).into(),
            other => other,
        })
    }

    /// Compares `state` with the snapshot of an instance that has restored it.
    fn check_restored(
        &mut self,
        state: &[u8],
        restored: Instance,
        setting: &RestoreContext,
    ) -> Finding {
        let again = self.write_again(restored, setting)?;
        if state == again {
            return Ok(());
        }
        if setting.is_writer {
            return compare(state, &again);
        }
        // Another plugin may write what it likes, as long as it has read everything.
        let Some((first, second)) = Json::read(state).zip(Json::read(&again)) else {
            return Ok(());
        };
        let ignored = self.find_ignored_field(&first, &second, setting)?;
        ignored.map_or(Ok(()), |path| Err(Unverified::Ignored { path }.into()))
    }

    /// Returns the first field that the plugin silently ignores. Converted or deliberately dropped fields also vanish,
    /// so each candidate is given an unknown name. If the result is unchanged, the plugin did not know the real name
    /// either.
    fn find_ignored_field(
        &mut self,
        first: &Json<'_>,
        second: &Json<'_>,
        setting: &RestoreContext,
    ) -> Result<Option<String>, RoundTripError> {
        let is_unchanged = |probed: &[u8]| {
            Json::read(probed).is_some_and(|json| difference::find(second, &json, Some).is_none())
        };
        for (path, key) in missing_members(first, second, usize::MAX) {
            if self.probe(first.bytes, key, setting, is_unchanged)? {
                return Ok(Some(path));
            }
        }
        // Some plugins keep unknown fields. A renamed field then appears empty next to the old field, which a newly
        // initialised state lacks.
        if missing_members(second, first, 1).is_empty() {
            return Ok(None);
        }
        let (spec, environment) = (&setting.spec, &setting.environment);
        let new = Instance::start(self.machines, spec, environment, None, false);
        let new = new.map_err(RoundTripError::from);
        let new = unless_failed(new.and_then(|new| self.write(new, environment)))?;
        let strange = new.as_deref().and_then(Json::read);
        let strange = strange.map(|new| missing_members(first, &new, 1));
        drop(new);
        let is_kept = |probed: &[u8]| {
            let mut windows = probed.windows(UNKNOWN_FIELD.len());
            windows.any(|window| window == UNKNOWN_FIELD)
        };
        for (path, key) in strange.unwrap_or_default() {
            if self.probe(first.bytes, key, setting, is_kept)? {
                return Ok(Some(path));
            }
        }
        Ok(None)
    }

    /// Renames `key` to an unknown name. Returns true if that state restores and its new snapshot passes `test`.
    fn probe(
        &mut self,
        state: &[u8],
        key: Range<usize>,
        setting: &RestoreContext,
        test: impl Fn(&[u8]) -> bool,
    ) -> Result<bool, RoundTripError> {
        let held = self.held;
        let pieces = vec![&state[..key.start], UNKNOWN_FIELD, &state[key.end..]];
        let restored = self.restore(pieces, setting);
        let written = restored.and_then(|instance| self.write(instance, &setting.environment));
        self.held = held;
        Ok(unless_failed(written)?.is_some_and(|state| test(&state)))
    }

    pub(super) fn restore(
        &mut self,
        pieces: Vec<&[u8]>,
        setting: &RestoreContext,
    ) -> Result<Instance, RoundTripError> {
        (self.allowance)(self.held).map_err(Unverified::Host)?;
        let (spec, environment) = (&setting.spec, &setting.environment);
        let mut source = SliceSource(pieces, self.rows.as_ref(), self.conversion);
        let restored = Instance::start(self.machines, spec, environment, Some(&mut source), false)?;
        self.needs.include(restored.needs());
        Ok(restored)
    }

    pub(super) fn write(
        &mut self,
        mut instance: Instance,
        environment: &Environment,
    ) -> Result<Vec<u8>, RoundTripError> {
        let mut needs = RequiredLimits::default();
        let state = self.keep(|buffer| {
            needs = instance.measure_snapshot(environment, buffer)?;
            Ok(())
        })?;
        needs.snapshot_bytes = state.len() as u64;
        self.needs.include(needs);
        Ok(state)
    }

    fn keep(
        &mut self,
        fill: impl FnOnce(&mut Buffer<'_>) -> Finding,
    ) -> Result<Vec<u8>, RoundTripError> {
        let mut buffer = Buffer {
            bytes: Vec::new(),
            beside: self.held,
            allowance: self.allowance,
        };
        fill(&mut buffer)?;
        let bytes = buffer.bytes;
        self.held += bytes.capacity() as u64;
        Ok(bytes)
    }
}

impl std::fmt::Debug for RoundTrip<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "RoundTrip({} bytes)", self.held)
    }
}

/// Creates a copy of the live instance. Like a query instance, it takes no resources from the live one and replays
/// entries under relaxed limits. It then gets the fsm's regular limits.
pub(in super::super) fn fork(
    context: &WorkerContext,
    group: GroupId,
    base: &Base,
    target: &mut Target,
) -> Result<Instance, StepError> {
    let mut fork = match target.frozen.take() {
        Some(frozen) => frozen.fork(&*context.machines, &base.spec, true)?,
        None => base.start(context, group, true)?.0,
    };
    fork.replay(context, group, target.applied, &target.call_records)?;
    fork.set_limits(&base.spec.limits);
    Ok(fork)
}

/// Compares two states that one plugin saved before and after a restore.
pub(in super::super) fn compare(first: &[u8], second: &[u8]) -> Finding {
    let both = Json::read(first).zip(Json::read(second));
    let (first, second) = both.ok_or(Unverified::OtherBytes)?;
    if let Some(path) = difference::find(&first, &second, |found| Some(found.path)) {
        return Err(RoundTripError::Differs { path });
    }
    let prints = |json: &Json<'_>| (json.state.print, json.mark.as_ref().map(|mark| mark.print));
    match prints(&first) == prints(&second) {
        true => Ok(()),
        false => Err(Unverified::Reordered.into()),
    }
}

/// Returns the path and key span of the first members that `second` lacks, one per name, at most `steps` deep.
fn missing_members(
    first: &Json<'_>,
    second: &Json<'_>,
    steps: usize,
) -> Vec<(String, Range<usize>)> {
    let (mut lost, mut names) = (Vec::new(), BTreeSet::new());
    difference::find(first, second, |change| {
        let key = change.lost.filter(|_| change.steps <= steps)?;
        if names.insert(&first.bytes[key.clone()]) {
            lost.push((change.path, key));
        }
        (lost.len() == MAX_PROBES).then_some(())
    });
    lost
}

/// Maps a guest's refusal or failure to `None`.
fn unless_failed<T>(result: Result<T, RoundTripError>) -> Result<Option<T>, RoundTripError> {
    match result {
        Err(RoundTripError::Failed(_)) => Ok(None),
        other => other.map(Some),
    }
}
