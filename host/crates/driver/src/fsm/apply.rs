//! One entry at a time. Nothing of the worker changes before an entry is done with, except that the
//! live instance may be gone: an entry that stops half way is simply applied again.

use coracle_contract::{Environment, MachineSpec, is_first_epoch};
use coracle_proto::{Configuration, Entry, EntryKind, LogId};

use super::batch::BatchResult;
use super::chain::Chain;
use super::checkpoint::{Concluded, DONE, Mark};
use super::history::{GuestFailure, Origin, Stop, Trouble, decode, environment};
use super::keys::Keyed;
use super::status::Mode;
use super::verdict::{Detour, Verdict};
use super::worker::{Phase, Worker};
use crate::payload::{Batch, Body};
use crate::task::{Doubt, Outcome, Progress};

impl Worker {
    pub(super) fn apply(&mut self, entry: &Entry) -> Result<(), Stop> {
        match entry.kind {
            EntryKind::Noop => self.settle(entry, Vec::new(), Mark::None),
            EntryKind::Configuration => {
                self.configuration = configuration(entry)?;
                self.settle(entry, Vec::new(), Mark::None);
            }
            EntryKind::Normal => self.apply_normal(entry)?,
        }
        Ok(())
    }

    fn apply_normal(&mut self, entry: &Entry) -> Result<(), Stop> {
        let payload = decode(entry)?;
        let environment = environment(entry.index, &payload, self.time);
        let is_of_first_epoch = self.is_of_first_epoch()
            && matches!(
                payload.body,
                Body::Checkpoint | Body::Activate(_) | Body::Restore { .. }
            );
        let (verdict, mark) = match payload.body {
            Body::Commands(batch) => return self.apply_commands(entry, &environment, &batch),
            Body::Create(spec) => (self.create(&environment, spec)?, Mark::None),
            Body::Checkpoint | Body::Export | Body::Epoch(_) => {
                self.apply_checkpoint(entry, &environment, &payload.body)?
            }
            Body::Activate(spec) => {
                let concluded = match self.origin {
                    Some(_) => self.activate(entry, &environment, &spec)?,
                    None => (self.refusal(), Mark::None),
                };
                self.used = true;
                concluded
            }
            Body::Restore { image, fresh } => self.restore(entry, &environment, &image, fresh)?,
            Body::Retire => {
                self.retire();
                (DONE, Mark::None)
            }
            // Its work was done when it was committed.
            Body::Skip { .. } => (DONE, Mark::None),
            // It is in the environment.
            Body::Rewind => (DONE, Mark::None),
        };
        let mark = match mark {
            Mark::None if is_of_first_epoch => Mark::NoneInFirstEpoch,
            mark => mark,
        };
        self.time = environment.time;
        self.settle(entry, vec![verdict], mark);
        Ok(())
    }

    pub(super) fn is_of_first_epoch(&self) -> bool {
        self.origin
            .as_ref()
            .is_some_and(|it| is_first_epoch(it.spec.epoch))
    }

    fn apply_commands(
        &mut self,
        entry: &Entry,
        environment: &Environment,
        batch: &Batch,
    ) -> Result<(), Stop> {
        let result = self.apply_batch(entry.id(), environment, batch)?;
        self.remember(entry.id(), batch, &result);
        // Whoever comes later should not have to know.
        self.due.urgent |= self.ahead.skips(entry.index);
        if self.mode == Mode::Logical {
            self.due.urgent |= result.failed > 0;
            self.failures += result.failed;
        } else if let Some(origin) = &self.origin {
            self.unfrozen.urgent |= result.detour.one_by_one && result.failed > 0;
            // A restart goes through these calls again, and nobody knows what they have used.
            let fuel = origin.spec.limits.command_fuel;
            let fuel = fuel.saturating_mul(result.failed.into());
            self.due.fuel = self.due.fuel.saturating_add(fuel);
        }
        if result.detour != Detour::default() && self.origin.is_some() {
            self.detours.insert(entry.index, result.detour);
        }
        (self.used, self.time) = (true, environment.time);
        self.settle(entry, result.verdicts, Mark::None);
        Ok(())
    }

    fn apply_checkpoint(
        &mut self,
        entry: &Entry,
        environment: &Environment,
        body: &Body,
    ) -> Result<Concluded, Stop> {
        let Some(spec) = self.origin.as_ref().map(|origin| origin.spec.clone()) else {
            return Ok((self.refusal(), Mark::None));
        };
        let concluded = match (body, self.mode) {
            (Body::Epoch(epoch), _) => self.checkpoint(entry, environment, &spec.in_epoch(*epoch)),
            (_, Mode::Logical) => self.checkpoint(entry, environment, &spec),
            _ => self.history_point(entry, environment, &spec, *body == Body::Export),
        }?;
        if let (Some(origin), Mark::None) = (&self.origin, concluded.1) {
            let tail = entry.index.saturating_sub(origin.from);
            self.progress(Progress::CheckpointFailed { tail });
        }
        Ok(concluded)
    }

    /// What everything gets while no state machine runs.
    pub(super) fn refusal(&self) -> Verdict {
        match self.phase {
            Phase::Retired => Verdict::Retired,
            _ => Verdict::NotRunning,
        }
    }

    fn create(&mut self, environment: &Environment, spec: MachineSpec) -> Result<Verdict, Stop> {
        match &self.phase {
            Phase::Empty => {}
            Phase::Failed { outcome, .. } => return Ok(Verdict::Applied(outcome.clone())),
            Phase::Retired => return Ok(Verdict::Retired),
            Phase::Running => return Ok(Verdict::Applied(Outcome::Done)),
        }
        let origin = Origin {
            spec,
            environment: *environment,
            snapshot: None,
            is_image: false,
            from: environment.index,
            time: environment.time,
            returns: self.returns,
        };
        match origin.start(&self.context, self.group, false) {
            Ok((instance, _)) => {
                self.begin_anew(instance);
                self.origin = Some(origin);
                self.phase = Phase::Running;
                Ok(Verdict::Applied(Outcome::Done))
            }
            Err(Trouble::Stop(stop)) => Err(stop),
            Err(Trouble::Guest(failure)) => {
                let outcome = outcome_of(&failure);
                self.phase = Phase::Failed {
                    outcome: outcome.clone(),
                    reason: describe(&failure),
                };
                Ok(Verdict::Applied(outcome))
            }
        }
    }

    /// From here on all replicas are equal again, also one that has passed over what it stood still at.
    pub(super) fn retire(&mut self) {
        self.phase = Phase::Retired;
        self.chain = Chain::new();
        self.origin = None;
        (self.live, self.frozen) = (None, None);
        // Who waits for a file is told the same as somebody who asks for one a moment later.
        self.release_answers(&Verdict::Retired.answer(LogId::default(), None));
        self.give_up_saves(Doubt::Removed, false);
        self.detours.clear();
    }

    fn remember(&mut self, position: LogId, batch: &Batch, result: &BatchResult) {
        for run in batch.runs() {
            let verdicts = &result.verdicts[run.ordinals.clone()];
            self.sessions.advance(run.sequence, position, verdicts);
            self.became.runs.push(run.ordinals.clone());
        }
        self.sessions.make_room();
        for (header, verdict) in batch.headers().iter().zip(&result.verdicts) {
            let Some(key) = header.key else { continue };
            if let (Verdict::Applied(outcome), Some((body, _))) = (verdict, result.keys.get(&key)) {
                let forgotten = self.sessions.keys.insert(Keyed {
                    key,
                    body: *body,
                    position,
                    outcome: outcome.clone(),
                });
                self.totals.forgotten += forgotten as u64;
            }
        }
    }

    /// The entry is done with.
    fn settle(&mut self, entry: &Entry, verdicts: Vec<Verdict>, mark: Mark) {
        self.link(entry.index, &verdicts, mark);
        self.totals.count(&verdicts);
        if matches!(mark, Mark::State(_) | Mark::Image(_)) {
            self.totals.failed_at_snapshot = self.totals.failed;
        }
        self.totals.time = self.time;
        self.applied = entry.index;
        let mut fuel = 0;
        if let Some(instance) = &mut self.live {
            let used = instance.machine.fuel_used();
            fuel = used.saturating_sub(std::mem::replace(&mut instance.fuel, used));
            instance.at = entry.index;
            instance.time = self.time;
        }
        self.totals.fuel += fuel;
        for tail in [&mut self.due, &mut self.unfrozen] {
            tail.entries += 1;
            tail.bytes += entry.payload.len() as u64;
            tail.fuel = tail.fuel.saturating_add(fuel);
        }
        self.answer(entry.id(), verdicts);
    }
}

/// The replicated form of a failed call of a host entry.
pub(super) fn outcome_of(failure: &GuestFailure) -> Outcome {
    Outcome::HostEntryFailed {
        step: failure.step,
        class: failure.class,
        message: failure.message.clone(),
    }
}

fn describe(failure: &GuestFailure) -> String {
    match failure.class {
        Some(class) => format!("{} failed: {class}\n{}", failure.step, failure.detail),
        None => format!("{} refused: {}", failure.step, failure.detail),
    }
}

pub(super) fn configuration(entry: &Entry) -> Result<Configuration, Stop> {
    let index = entry.index;
    let configuration = Configuration::decode(&entry.payload)
        .map_err(|error| Stop::Host(format!("entry {index}: {error}")))?;
    Ok(Configuration {
        index,
        ..configuration
    })
}
