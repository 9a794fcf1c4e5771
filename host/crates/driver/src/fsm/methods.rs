//! Runs a batch of commands on a machine whose refusals are undone (docs/internals/design.md, "A refusal is undone").
//!
//! All commands first run in one call. If a command must be undone, the whole call is undone. The earlier commands then
//! run again, and the later ones run in calls of 1, 2, 4, ... commands, because refusals tend to cluster. The sequence
//! of calls depends only on the outcomes, so it is identical on all replicas.
//!
//! A *verdict* is the replicated result of a command: its outcome, or the reason why it did not run.

use coracle_contract::{Ending, Environment, Limits, Returned};

use super::effects::{Effects, Failure};
use super::executor::{EntryExecutor, too_many_timers};
use super::guest::Guest;
use super::host_state::HostState;
use super::instance::Instance;
use super::options::MAX_FAILURES;
use super::runs::Cutoff;
use super::stop::StopReason;
use super::timers::TimerDraft;
use super::verdict::{Call, Verdict};
use crate::payload::Batch;
use crate::version::ClusterVersion;

/// The progress of a batch that is being applied.
#[derive(Debug)]
struct BatchExecution<'a> {
    executor: EntryExecutor<'a>,
    batch: &'a Batch,
    host_state: &'a HostState,
    limits: &'a Limits,
    draft: TimerDraft<'a>,
    effects: Effects,
    cutoff: Cutoff,
    /// The number of failed commands.
    failures: u32,
    /// The maximum number of commands in the next call.
    max_call_size: usize,
    /// Commands below this ordinal run one per call, to find the one that failed a shared call, or because the
    /// plugin reads the caller once per call.
    isolate_below: usize,
    /// An undone command, which gets its verdict once the preceding commands have run again.
    undone: Option<(usize, UndoReason)>,
}

/// Why a command was undone.
#[derive(Debug)]
enum UndoReason {
    Ended(Ending),
    Failed(Failure),
}

/// Runs the selected commands of a batch. `failures` counts the failed commands since the last checkpoint.
pub(super) fn call(
    guest: &mut Guest,
    environment: &Environment,
    (batch, ordinals): (&Batch, &[usize]),
    (host_state, limits): (&HostState, &Limits),
    version: ClusterVersion,
    failures: u32,
) -> Result<Effects, StopReason> {
    let takes_one = guest.live().is_some_and(Instance::takes_one);
    let mut execution = BatchExecution {
        executor: EntryExecutor::new(guest, environment, host_state, version)
            .with_priority(batch.has_priority()),
        batch,
        host_state,
        limits,
        draft: host_state.draft(limits),
        effects: Effects::new(batch.len()),
        cutoff: Cutoff::default(),
        failures,
        max_call_size: ordinals.len(),
        isolate_below: if takes_one { usize::MAX } else { 0 },
        undone: None,
    };
    let mut rest = ordinals;
    while !rest.is_empty() {
        rest = &rest[execution.step(rest)?..];
    }
    execution.effects.spent = Some(execution.executor.finish()?);
    Ok(execution.effects)
}

impl BatchExecution<'_> {
    /// Makes one step on the remaining commands. Returns how many received a verdict, possibly zero.
    fn step(&mut self, rest: &[usize]) -> Result<usize, StopReason> {
        let first = rest[0];
        let undone = self.undone.take_if(|(ordinal, _)| *ordinal == first);
        match undone {
            _ if self.cutoff.excludes(first) => {
                self.effects.verdicts[first] = Some(Verdict::OutOfOrder);
            }
            Some((_, UndoReason::Ended(Ending::NotYet(topic))))
                if self.batch.delivery().is_some() && self.host_state.defers_message(&topic) =>
            {
                // The sender's relay delivers these messages again, in order.
                for &ordinal in rest {
                    self.effects.verdicts[ordinal] = Some(Verdict::OutOfOrder);
                }
                return Ok(rest.len());
            }
            Some((_, UndoReason::Ended(ending))) => {
                self.effects.add_undone(first, &ending);
                self.note(first);
                self.max_call_size = 1;
            }
            Some((_, UndoReason::Failed(failure))) => self.fail(first, failure),
            None if self.failures >= MAX_FAILURES => {
                self.effects.verdicts[first] = Some(Verdict::Suspended);
            }
            None => return self.call(self.next_call(rest)),
        }
        Ok(1)
    }

    /// Selects the commands for the next call: at most `max_call_size`, and only those before an undone command.
    fn next_call<'o>(&self, rest: &'o [usize]) -> &'o [usize] {
        let end = self
            .undone
            .as_ref()
            .map_or(usize::MAX, |(ordinal, _)| *ordinal);
        let max_call_size = if rest[0] < self.isolate_below {
            1
        } else {
            self.max_call_size
        };
        &rest[..rest
            .partition_point(|ordinal| *ordinal < end)
            .min(max_call_size)]
    }

    /// Runs `ordinals` in one call. Returns how many received a verdict, which is zero if they must run again.
    fn call(&mut self, ordinals: &[usize]) -> Result<usize, StopReason> {
        let call = Call::of_clients(self.batch, ordinals);
        let called = self.executor.call(&call)?;
        if called.is_err() {
            // A shorter call has less fuel, so it can fail where the longer one did not. Re-evaluate the later
            // commands.
            self.undone = None;
        }
        let returned = match (called, ordinals) {
            (Ok(returned), _) => returned,
            (Err(failure), &[only]) => {
                self.fail(only, failure);
                return Ok(1);
            }
            (Err(_), _) => {
                self.isolate_below = ordinals[ordinals.len() - 1] + 1;
                return Ok(0);
            }
        };
        let drawn = self.executor.drawn();
        if let Some((at, reason)) = self.first_to_undo(ordinals, &returned) {
            self.effects.record_draws(ordinals[at], drawn);
            self.executor.undo();
            self.undone = Some((ordinals[at], reason));
            return Ok(0);
        }
        self.effects.record_draws(ordinals[0], drawn);
        if let Some((ordinal, _)) = &self.undone
            && let Some(own_draws) = self.effects.draws.get_mut(ordinal)
        {
            // The undone command drew its random bytes after those of this call.
            own_draws.from = drawn.to;
        }
        self.executor.keep(call);
        self.draft.take(&returned);
        self.effects.add_returned(ordinals, returned);
        ordinals.iter().for_each(|ordinal| self.note(*ordinal));
        self.max_call_size = self.max_call_size.saturating_mul(2);
        Ok(ordinals.len())
    }

    /// Finds the first command that forces the call to be undone, and returns its position and the reason.
    fn first_to_undo(
        &self,
        ordinals: &[usize],
        returned: &[Returned],
    ) -> Option<(usize, UndoReason)> {
        // A strict session stops at its first unsuccessful command, but the guest has run its later commands too.
        let ends_its_run = |at: usize| {
            let run = self.batch.run_of(ordinals[at]);
            let next = ordinals.get(at + 1);
            run.is_some_and(|run| {
                run.sequence.strict && next.is_some_and(|next| run.ordinals.contains(next))
            })
        };
        let forces_undo = |(at, result): &(usize, &Returned)| {
            result.needs_undo || !matches!(result.ending, Ending::Ok(_)) && ends_its_run(*at)
        };
        let ended = returned.iter().enumerate().find(forces_undo);
        let before = &returned[..ended.map_or(returned.len(), |(at, _)| at)];
        match self.draft.first_over_limit(before) {
            Some((at, bytes)) => {
                Some((at, UndoReason::Failed(too_many_timers(self.limits, bytes))))
            }
            None => ended.map(|(at, result)| (at, UndoReason::Ended(result.ending.clone()))),
        }
    }

    fn fail(&mut self, ordinal: usize, failure: Failure) {
        self.effects.add_failure(ordinal, failure);
        self.note(ordinal);
        (self.failures, self.max_call_size) = (self.failures + 1, 1);
    }

    /// Updates the run's cutoff with a command's verdict.
    fn note(&mut self, ordinal: usize) {
        let verdict = self.effects.verdicts[ordinal].as_ref();
        if let Some((run, verdict)) = self.batch.run_of(ordinal).zip(verdict) {
            self.cutoff.note(run, verdict);
        }
    }
}
