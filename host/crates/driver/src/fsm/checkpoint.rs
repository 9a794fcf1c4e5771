//! Checkpoints and upgrades: the state goes into a file, and a fresh instance comes out of it.

use coracle_contract::{Digest, Environment, FailureClass, MachineSpec};
use coracle_proto::Entry;

use super::apply::outcome_of;
use super::history::{GuestFailure, Made, Origin, Stop, Trouble};
use super::sessions::Sessions;
use super::state_file::{StateSink, write_sessions};
use super::verdict::Verdict;
use super::worker::{Due, Worker};
use super::{Label, SessionSummary, SnapshotHeader};
use crate::task::{Outcome, Progress, Step};
use crate::{SnapshotError, SnapshotRef};

/// The verdict of a host entry that did what it says.
pub(super) const DONE: Verdict = Verdict::Applied(Outcome::Done);

/// The verdict of what was skipped.
pub(super) const SKIPPED: Verdict = Verdict::Applied(Outcome::Skipped);

/// What has become of a host entry.
pub(super) type Concluded = (Verdict, Mark);

/// What was saved at an entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Mark {
    None,
    /// The logical form, whose digest goes into the chain.
    State(Digest),
    /// An image. Its digest may be known only later.
    Image(Option<Digest>),
    /// Nothing, and a failure goes into the chain as engine epoch 1 has it.
    NoneInFirstEpoch,
}

impl Worker {
    /// Takes a checkpoint of the logical form and goes on from it, as `spec`. If anything fails the old history goes
    /// on: the instance is rebuilt, because a call to `snapshot` may have changed it.
    pub(super) fn checkpoint(
        &mut self,
        entry: &Entry,
        environment: &Environment,
        spec: &MachineSpec,
    ) -> Result<Concluded, Stop> {
        if self.ahead.skips(environment.index) {
            self.due = Due::default();
            return Ok((SKIPPED, Mark::None));
        }
        let tried = self.try_checkpoint(entry, environment, spec);
        self.conclude(tried)
    }

    /// Replaces the state machine.
    pub(super) fn activate(
        &mut self,
        entry: &Entry,
        environment: &Environment,
        spec: &MachineSpec,
    ) -> Result<Concluded, Stop> {
        if self.ahead.skips(environment.index) {
            self.due.urgent = true;
            return Ok((SKIPPED, Mark::None));
        }
        if !self.context.machines.has(&spec.plugin) {
            return Err(Stop::PluginMissing(spec.plugin));
        }
        if self.changes_only_limits(spec) {
            let from = (self.freeze()?, self.past.clone());
            let gone_on = self.go_on_from((entry, environment), spec, from, self.sessions.clone());
            return self.conclude(gone_on);
        }
        // Whether files are written yet is this replica's own affair, and must decide nothing below.
        self.save_until(0)?;
        let failure = match self.try_checkpoint(entry, environment, spec) {
            Ok(mark) => return Ok((DONE, mark)),
            Err(Trouble::Stop(stop)) => return Err(stop),
            Err(Trouble::Guest(failure)) => failure,
        };
        // Without a checkpoint the new plugin would begin from nothing, and state that was
        // acknowledged would be gone wherever it reads an old command in another way. New limits are
        // good for nothing if not for a checkpoint, and an image is good for no other plugin.
        let may_repeat = self.origin.as_ref().is_some_and(|old| {
            old.snapshot.is_some() && !old.is_image && old.spec.limits == spec.limits
        });
        if failure.step != Step::Snapshot || !may_repeat {
            return Ok(self.keep_old(&failure));
        }
        match self.activate_by_tail(environment, spec) {
            Ok(()) => {
                // The new one may have read old commands in another way, which whoever asked must know.
                self.became.explained.insert(0, failure.detail);
                Ok((DONE, Mark::None))
            }
            Err(Trouble::Guest(failure)) => Ok(self.keep_old(&failure)),
            Err(Trouble::Stop(stop)) => Err(stop),
        }
    }

    /// Whether the image can go on as `spec`, so that the guest need not be asked.
    fn changes_only_limits(&self, spec: &MachineSpec) -> bool {
        let (Some(origin), Some(live)) = (&self.origin, &self.live) else {
            return false;
        };
        let (old, limits) = (origin.spec.clone(), spec.limits);
        live.machine.is_imaged()
            && live.machine.memory_bytes() <= limits.memory_bytes
            && old.limits != limits
            && *spec == MachineSpec { limits, ..old }
    }

    /// If the guest has failed, the old history goes on.
    pub(super) fn conclude(&mut self, tried: Result<Mark, Trouble>) -> Result<Concluded, Stop> {
        match tried {
            Ok(mark) => Ok((DONE, mark)),
            Err(Trouble::Guest(failure)) => Ok(self.keep_old(&failure)),
            Err(Trouble::Stop(stop)) => Err(stop),
        }
    }

    /// The header of a snapshot at this entry, without an image.
    pub(super) fn header(
        &self,
        entry: &Entry,
        environment: &Environment,
        spec: &MachineSpec,
        sessions: &Sessions,
    ) -> SnapshotHeader {
        SnapshotHeader {
            group: self.group,
            last: entry.id(),
            configuration: self.configuration.clone(),
            environment: *environment,
            spec: spec.clone(),
            sessions: SessionSummary {
                commands: sessions.keys.len() as u64,
            },
            chain: self.chain.clone(),
            skipped: self.ahead.last_skipped(environment.index),
            image: None,
        }
    }

    pub(super) fn try_checkpoint(
        &mut self,
        entry: &Entry,
        environment: &Environment,
        spec: &MachineSpec,
    ) -> Result<Mark, Trouble> {
        self.save_until(0)?;
        let snapshot = self.save(entry, environment, spec)?;
        self.begin_from(entry, environment, spec, snapshot)
    }

    /// Goes on from a snapshot of this entry.
    pub(super) fn begin_from(
        &mut self,
        entry: &Entry,
        environment: &Environment,
        spec: &MachineSpec,
        snapshot: SnapshotRef,
    ) -> Result<Mark, Trouble> {
        // Two instances at once would need twice the memory.
        self.live = None;
        let origin = Origin {
            spec: spec.clone(),
            environment: *environment,
            snapshot: Some(snapshot.clone()),
            is_image: false,
            from: entry.index,
            time: environment.time,
            returns: self.returns,
        };
        let started = origin.start(&self.context, self.group, false);
        if started.is_err() {
            // It has no effect: another replica must not go on from it, for the entry may yet be skipped. What cannot
            // be removed now goes with the next checkpoint.
            let _ = self.context.snapshots.discard(self.group, &snapshot);
        }
        let (instance, Made::Restored(digest)) = started? else {
            unreachable!("invariant: it was restored from the logical form");
        };
        self.due = Due::default();
        self.begin_anew(instance);
        self.origin = Some(origin);
        self.detours.clear();
        self.ahead.forget_below(snapshot.last.index);
        self.failures = 0;
        self.snapshot = Some(snapshot.clone());
        self.progress(Progress::Checkpointed(snapshot));
        Ok(Mark::State(digest))
    }

    /// Writes the file.
    fn save(
        &mut self,
        entry: &Entry,
        environment: &Environment,
        spec: &MachineSpec,
    ) -> Result<SnapshotRef, Trouble> {
        let header = self.header(entry, environment, spec, &self.sessions);
        let (Some(instance), Some(origin)) = (&mut self.live, &self.origin) else {
            return Err(Stop::Host("no instance to save".into()).into());
        };
        let mut writer = self
            .context
            .snapshots
            .create(self.group, entry.id(), &header.encode())
            .map_err(stop)?;
        let label = Label::of(&self.context.directory, &header);
        write_sessions(writer.as_mut(), &self.sessions, label)?;
        if origin.spec.epoch == spec.epoch {
            // Those that are to come may be what it takes to save it.
            instance.machine.set_limits(&spec.limits);
        }
        let mut sink = StateSink::new(writer.as_mut(), spec.limits.snapshot_bytes);
        let saved = instance.machine.snapshot(environment, &mut sink);
        let taken = sink.taken(saved);
        let finished = taken.and_then(|()| writer.finish().map_err(stop));
        if finished.is_err() {
            // A call that other replicas do not know of, if it has not poisoned the instance.
            self.live = None;
        }
        Ok(header.reference(finished?))
    }

    /// The old one cannot be saved: the new one begins where the old one did, and repeats the
    /// tail. Commands that failed stay without effect; if one fails now, the old one goes on.
    fn activate_by_tail(
        &mut self,
        environment: &Environment,
        spec: &MachineSpec,
    ) -> Result<(), Trouble> {
        let Some(old) = &self.origin else {
            return Err(Stop::Host("nothing to replace".into()).into());
        };
        let origin = Origin {
            spec: spec.clone(),
            environment: *environment,
            ..old.clone()
        };
        self.live = None;
        let (mut instance, _) = origin.start(&self.context, self.group, false)?;
        instance.replay(&self.context, self.group, self.applied, &self.detours)?;
        self.due = Due {
            urgent: true,
            ..Due::default()
        };
        self.begin_anew(instance);
        self.origin = Some(origin);
        Ok(())
    }

    /// The old history goes on. Its next checkpoint is due after as much again, or a failing one
    /// would be tried at every entry.
    pub(super) fn keep_old(&mut self, failure: &GuestFailure) -> Concluded {
        self.live = None;
        self.due = Due::default();
        self.explain(failure);
        (Verdict::Applied(outcome_of(failure)), Mark::None)
    }

    /// Whoever waits for the host entry that is being applied gets to know more than its outcome. What the guest
    /// refuses, that says itself.
    pub(super) fn explain(&mut self, failure: &GuestFailure) {
        if failure.class.is_some() {
            self.became.explained.insert(0, failure.detail.clone());
        }
    }
}

fn stop(error: SnapshotError) -> Trouble {
    Stop::from(error).into()
}

pub(super) fn overflow(step: Step) -> GuestFailure {
    GuestFailure {
        step,
        class: Some(FailureClass::BadResult),
        message: Vec::new(),
        detail: "the snapshot is larger than its limit".into(),
    }
}
