//! Runs a batch in one call, and retries each command alone on failure (docs/internals/design.md, "Batches and traps").

use coracle_contract::Environment;

use super::effects::Effects;
use super::guest::Guest;
use super::instance::FrozenImage;
use super::options::MAX_FAILURES;
use super::runs::Cutoff;
use super::stop::StopReason;
use super::verdict::Verdict;
use crate::payload::Batch;

/// The progress of a batch that is being applied.
#[derive(Debug)]
struct BatchExecution<'a> {
    guest: &'a mut Guest,
    environment: &'a Environment,
    batch: &'a Batch,
    effects: Effects,
    /// An image taken after some successful commands, so that an imaged fsm replays each at most once, however many
    /// others fail.
    savepoint: Option<FrozenImage>,
    /// The commands that have succeeded since the savepoint.
    succeeded: Vec<usize>,
}

/// Runs the selected commands of a batch. `failures` counts the failed commands since the last checkpoint.
pub(super) fn call(
    guest: &mut Guest,
    environment: &Environment,
    batch: &Batch,
    ordinals: &[usize],
    failures: u32,
) -> Result<Effects, StopReason> {
    let mut execution = BatchExecution {
        guest,
        environment,
        batch,
        effects: Effects::new(batch.len()),
        savepoint: None,
        succeeded: Vec::new(),
    };
    match *ordinals {
        [] => {}
        [only] => {
            execution.call_one(only)?;
        }
        // The caller is set once per call, so a plugin that reads it needs one call per command.
        _ if execution.guest.asks_caller() == Some(true) => {
            execution.call_each(ordinals, failures)?
        }
        _ if !has_strict_run(batch) && execution.call_together(ordinals)? => {}
        _ => {
            execution.effects.one_by_one = true;
            execution.call_each(ordinals, failures)?;
        }
    }
    Ok(execution.effects)
}

/// Returns true if the batch has several commands from a strict session, which must stop at its first unsuccessful
/// command. They need separate calls, because a guest continues after a refusal within one call.
fn has_strict_run(batch: &Batch) -> bool {
    let mut runs = batch.runs().iter();
    runs.any(|run| run.sequence.strict && run.ordinals.len() > 1)
}

impl BatchExecution<'_> {
    /// Runs the commands in one call and returns true on success. A failure cannot be attributed to a command.
    fn call_together(&mut self, ordinals: &[usize]) -> Result<bool, StopReason> {
        let called = self.guest.call(self.environment, self.batch, ordinals)?;
        Ok(called
            .map(|output| self.effects.add(ordinals, output))
            .is_ok())
    }

    /// Runs one command and returns true if the call succeeded.
    fn call_one(&mut self, ordinal: usize) -> Result<bool, StopReason> {
        let called = self.guest.call(self.environment, self.batch, &[ordinal])?;
        let has_succeeded = called.is_ok();
        match called {
            Ok(output) => self.effects.add(&[ordinal], output),
            Err(failure) => self.effects.add_failure(ordinal, failure),
        }
        Ok(has_succeeded)
    }

    /// Runs each command in its own call, and rebuilds the instance after each failure.
    fn call_each(&mut self, ordinals: &[usize], mut failures: u32) -> Result<(), StopReason> {
        let mut cutoff = Cutoff::default();
        for &ordinal in ordinals {
            if cutoff.excludes(ordinal) {
                self.effects.verdicts[ordinal] = Some(Verdict::OutOfOrder);
                continue;
            }
            if failures >= MAX_FAILURES {
                self.effects.verdicts[ordinal] = Some(Verdict::Suspended);
                continue;
            }
            self.recover()?;
            match self.call_one(ordinal)? {
                true => self.succeeded.push(ordinal),
                false => failures += 1,
            }
            let verdict = self.effects.verdicts[ordinal].as_ref();
            if let Some((run, verdict)) = self.batch.run_of(ordinal).zip(verdict) {
                cutoff.note(run, verdict);
            }
        }
        self.recover()
    }

    /// Rebuilds a dropped instance from the state before the entry and the entry's successful commands.
    fn recover(&mut self) -> Result<(), StopReason> {
        if self.guest.live().is_some() {
            return Ok(());
        }
        let index = self.environment.index;
        let rebuilt = match &self.savepoint {
            Some(savepoint) => self.guest.roll_back(savepoint),
            None => self.guest.rebuild(index - 1, drop),
        };
        rebuilt.map_err(|error| error.unexpected(index - 1))?;
        if self.succeeded.is_empty() {
            return Ok(());
        }
        for &ordinal in &self.succeeded {
            // Discard the output, which was recorded when the command first ran.
            if let Err(failure) = self.guest.call(self.environment, self.batch, &[ordinal])? {
                let class = failure.class;
                return Err(StopReason::Host(format!(
                    "rebuild at index {index} differs: command {ordinal} failed: {class:?}"
                )));
            }
        }
        // Drop the old savepoint first, or every modified page would be copied for it.
        self.savepoint = None;
        self.savepoint = self.guest.savepoint()?;
        if self.savepoint.is_some() {
            self.succeeded.clear();
        }
        Ok(())
    }
}
