//! The calls of a round trip, and what follows from them.

use std::collections::BTreeSet;
use std::ops::Range;

use coracle_contract::migration::Conversion;
use coracle_contract::rows::Rows;
use coracle_contract::{Digest, Environment, Limits, MachineSpec, Machines, Sink as _};
use coracle_proto::GroupId;

use super::super::base::Base;
use super::super::header::SnapshotHeader;
use super::super::instance::Instance;
use super::super::needs::Needs;
use super::super::options::{CHUNK_BYTES, WorkerContext};
use super::super::rows_file::read_rows;
use super::super::shared::{Published, Target};
use super::super::status::WorkerState;
use super::super::stop::{StepError, Stop};
use super::buffer::{Allowance, Buffer, Pieces};
use super::difference;
use super::finding::{Objection, Unverified};
use super::json::Json;
use crate::{Section, SnapshotReader};

/// A name that no plugin has a field of.
const UNKNOWN_FIELD: &[u8] = b"coracle_unknown_field";

/// Fields of which it is tried whether another plugin ignores them. Each takes a restore.
const MAX_PROBES: usize = 8;

/// The fuel with which a rehearsal converts a sample of the rows. The upgrade itself checks them all.
const SAMPLE_FUEL: u64 = 200_000_000;

/// What a round trip has shown; `Ok` if the state is verified.
pub type Finding = Result<(), Objection>;

/// One round trip. It has one instance at a time, and three states at most.
pub struct RoundTrip<'a> {
    machines: &'a dyn Machines,
    allowance: Allowance<'a>,
    /// The plugin that is to restore the state, unless it is the one that wrote it.
    successor: Option<Digest>,
    /// Bytes of the states that it has.
    pub(super) held: u64,
    /// In the place of the fsm's own.
    limits: Option<Limits>,
    /// Of the calls that have succeeded.
    needs: Needs,
    /// The rows of the state that is restored next.
    pub(super) rows: Option<Rows>,
    pub(super) conversion: Conversion,
}

/// What restores a state, and what that sees.
#[derive(Debug)]
pub(super) struct Setting {
    pub(super) spec: MachineSpec,
    pub(super) environment: Environment,
    /// The plugin that restores the state has also written it.
    is_writer: bool,
}

impl<'a> RoundTrip<'a> {
    /// With a `successor` it is the rehearsal of an upgrade to that plugin.
    pub fn new(
        machines: &'a dyn Machines,
        successor: Option<Digest>,
        allowance: Allowance<'a>,
    ) -> Self {
        Self {
            machines,
            allowance,
            successor,
            held: 0,
            limits: None,
            needs: Needs::default(),
            rows: None,
            conversion: Conversion::Sample {
                fuel: SAMPLE_FUEL,
                is_rollback: false,
            },
        }
    }

    /// Sets other limits than the fsm's, to find out what a state needs that does not fit its own.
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
    /// Why it is not verified.
    pub fn of_file(mut self, reader: &mut dyn SnapshotReader) -> Finding {
        let header = SnapshotHeader::decode(reader.header());
        let header = header.map_err(|error| Unverified::Host(error.to_string()))?;
        if !header.has_state() {
            return Err(Unverified::OnlyImage.into());
        }
        let state = self.read(reader)?;
        let setting = self.setting(&header.spec, header.environment);
        let restored = self.restore(vec![&state], &setting)?;
        // An imaged fsm has a file without an image only from an upgrade, a restore or a rollback. Another plugin may have
        // written it, and the fsm's state is what this one has made of it.
        if self.successor.is_none() && header.image.is_none() && restored.is_imaged() {
            drop(state);
            (self.held, self.rows) = (0, restored.rows().cloned());
            let own = self.write_again(restored, &setting)?;
            return self.verify(&own, &setting);
        }
        self.judge(&state, restored, &setting)
    }

    /// The logical form in a file, whose rows it takes.
    pub(super) fn read(&mut self, reader: &mut dyn SnapshotReader) -> Result<Vec<u8>, Objection> {
        self.rows = read_rows(self.machines.store(), reader).map_err(Stop::from)?;
        self.keep(|buffer| {
            loop {
                let chunk = reader.read(Section::State, CHUNK_BYTES);
                match chunk.map_err(Stop::from)? {
                    chunk if chunk.is_empty() => return Ok(()),
                    chunk => buffer.write(&chunk).map_err(Unverified::Host)?,
                }
            }
        })
    }

    /// Verifies the state that an imaged fsm has now. One that sleeps is loaded for this alone, and sleeps on.
    ///
    /// `now`: nanoseconds since the Unix epoch, as an entry would have them.
    ///
    /// # Errors
    /// Why it is not verified.
    pub fn of_running(
        self,
        context: &WorkerContext,
        fsm: (GroupId, &Published),
        now: u64,
    ) -> Finding {
        self.measure_running(context, fsm, now).0
    }

    /// [`of_running`](Self::of_running), with what the calls have needed that succeeded.
    pub fn measure_running(
        mut self,
        context: &WorkerContext,
        fsm: (GroupId, &Published),
        now: u64,
    ) -> (Finding, Needs) {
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
            // What the upgrade would do instead.
            (Err(Objection::Failed(_)), Some(base)) => {
                let (mut new, _) = base.start(context, group, false)?;
                new.replay(context, group, target.applied, &target.call_records)?;
                Err(Unverified::Repeated.into())
            }
            (Err(objection), _) => Err(objection),
        }
    }

    pub(super) fn setting(&self, writer: &MachineSpec, environment: Environment) -> Setting {
        let plugin = self.successor.unwrap_or(writer.plugin);
        Setting {
            spec: MachineSpec {
                plugin,
                limits: self.limits.unwrap_or(writer.limits),
                ..writer.clone()
            },
            environment,
            is_writer: plugin == writer.plugin,
        }
    }

    fn verify(&mut self, state: &[u8], setting: &Setting) -> Finding {
        let restored = self.restore(vec![state], setting)?;
        self.judge(state, restored, setting)
    }

    fn write_again(&mut self, restored: Instance, setting: &Setting) -> Result<Vec<u8>, Objection> {
        let again = self.write(restored, &setting.environment);
        again.map_err(|objection| match objection {
            Objection::Failed(call) => Unverified::NotWrittenAgain(call).into(),
            other => other,
        })
    }

    /// Compares a state with what an instance writes that has restored it.
    fn judge(&mut self, state: &[u8], restored: Instance, setting: &Setting) -> Finding {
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
        let ignored = self.ignored(&first, &second, setting)?;
        ignored.map_or(Ok(()), |path| Err(Unverified::Ignored { path }.into()))
    }

    /// The first field that a plugin has made nothing of. One that it converts, or drops on purpose, is gone too. So the
    /// plugin is given the field under an unknown name: if that changes nothing, it did not know the real one either.
    fn ignored(
        &mut self,
        first: &Json<'_>,
        second: &Json<'_>,
        setting: &Setting,
    ) -> Result<Option<String>, Objection> {
        let is_unchanged = |probed: &[u8]| {
            Json::read(probed).is_some_and(|it| difference::find(second, &it, Some).is_none())
        };
        for (path, key) in lost(first, second, usize::MAX) {
            if self.probe(first.bytes, key, setting, is_unchanged)? {
                return Ok(Some(path));
            }
        }
        // Some plugins keep whatever they are given. Then a renamed field stands empty beside the old one, which a new
        // state does not have.
        if lost(second, first, 1).is_empty() {
            return Ok(None);
        }
        let (spec, environment) = (&setting.spec, &setting.environment);
        let new = Instance::start(self.machines, spec, environment, None, false);
        let new = new.map_err(Objection::from);
        let new = unless_failed(new.and_then(|new| self.write(new, environment)))?;
        let strange = new.as_deref().and_then(Json::read);
        let strange = strange.map(|new| lost(first, &new, 1));
        drop(new);
        let is_kept = |probed: &[u8]| {
            let mut windows = probed.windows(UNKNOWN_FIELD.len());
            windows.any(|it| it == UNKNOWN_FIELD)
        };
        for (path, key) in strange.unwrap_or_default() {
            if self.probe(first.bytes, key, setting, is_kept)? {
                return Ok(Some(path));
            }
        }
        Ok(None)
    }

    /// Returns true if a state with an unknown name in the place of this key is restored, and what is written then passes
    /// the test.
    fn probe(
        &mut self,
        state: &[u8],
        key: Range<usize>,
        setting: &Setting,
        test: impl Fn(&[u8]) -> bool,
    ) -> Result<bool, Objection> {
        let held = self.held;
        let pieces = vec![&state[..key.start], UNKNOWN_FIELD, &state[key.end..]];
        let restored = self.restore(pieces, setting);
        let written = restored.and_then(|it| self.write(it, &setting.environment));
        self.held = held;
        Ok(unless_failed(written)?.is_some_and(|it| test(&it)))
    }

    pub(super) fn restore(
        &mut self,
        pieces: Vec<&[u8]>,
        setting: &Setting,
    ) -> Result<Instance, Objection> {
        (self.allowance)(self.held).map_err(Unverified::Host)?;
        let (spec, environment) = (&setting.spec, &setting.environment);
        let mut source = Pieces(pieces, self.rows.as_ref(), self.conversion);
        let restored = Instance::start(self.machines, spec, environment, Some(&mut source), false)?;
        self.needs.include(restored.needs());
        Ok(restored)
    }

    pub(super) fn write(
        &mut self,
        mut instance: Instance,
        environment: &Environment,
    ) -> Result<Vec<u8>, Objection> {
        let mut needs = Needs::default();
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
    ) -> Result<Vec<u8>, Objection> {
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

/// An instance that is what the live one is. Like a query instance it takes nothing over that the live one may need, and repeats
/// entries with slack; then it gets the limits under which the live one would write its state.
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

/// Two states that one plugin has written, before and after a restore.
pub(in super::super) fn compare(first: &[u8], second: &[u8]) -> Finding {
    let both = Json::read(first).zip(Json::read(second));
    let (first, second) = both.ok_or(Unverified::OtherBytes)?;
    if let Some(path) = difference::find(&first, &second, |it| Some(it.path)) {
        return Err(Objection::Differs { path });
    }
    let prints = |json: &Json<'_>| (json.state.print, json.mark.as_ref().map(|it| it.print));
    match prints(&first) == prints(&second) {
        true => Ok(()),
        false => Err(Unverified::Reordered.into()),
    }
}

/// Path and key of the first members that the second state lacks, one for each name, at most so many steps deep.
fn lost(first: &Json<'_>, second: &Json<'_>, steps: usize) -> Vec<(String, Range<usize>)> {
    let (mut lost, mut names) = (Vec::new(), BTreeSet::new());
    difference::find(first, second, |it| {
        let key = it.lost.filter(|_| it.steps <= steps)?;
        if names.insert(&first.bytes[key.clone()]) {
            lost.push((it.path, key));
        }
        (lost.len() == MAX_PROBES).then_some(())
    });
    lost
}

/// None if the guest has refused or failed.
fn unless_failed<T>(result: Result<T, Objection>) -> Result<Option<T>, Objection> {
    match result {
        Err(Objection::Failed(_)) => Ok(None),
        other => other.map(Some),
    }
}
