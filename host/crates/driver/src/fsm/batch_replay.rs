//! Replays a batch with a candidate plugin, giving each command the random bytes (*draws*) that it got under the
//! original plugin.
//!
//! The commands of a call share one random stream, and the host cannot see where each command's draws end. The
//! candidate therefore first gets the identical call. If it behaves differently, a temporary copy of the original
//! instance measures each command's draws, and the candidate runs the commands one at a time.

use std::collections::BTreeMap;

use coracle_contract::{Draws, Ending, Environment, Limits, Returned};

use super::effects::Effects;
use super::executor::{EntryExecutor, too_many_timers};
use super::guest::Guest;
use super::host_state::HostState;
use super::instance::Instance;
use super::lockstep::{RecordedBatch, RecordedCall};
use super::options::MAX_FAILURES;
use super::replicated::ReplicatedState;
use super::round_trip::trip::fork;
use super::stop::{StepError, StopReason};
use super::timers::TimerDraft;
use super::verdict::{Call, Verdict};
use crate::payload::Batch;
use crate::task::Outcome;

/// The progress of a batch that the candidate plugin is replaying.
#[derive(Debug)]
struct BatchReplay<'a> {
    executor: EntryExecutor<'a>,
    batch: &'a Batch,
    limits: &'a Limits,
    draft: TimerDraft<'a>,
    effects: Effects,
    /// The number of failed commands.
    failures: u32,
}

/// Replays the commands of `batch` at `ordinals`. `recorded` describes the calls that the original plugin received.
pub(super) fn call(
    guest: &mut Guest,
    environment: &Environment,
    (batch, ordinals): (&Batch, &[usize]),
    replicated: &ReplicatedState,
    recorded: &mut RecordedBatch,
) -> Result<Effects, StopReason> {
    let (effects, empty) = (Effects::new(batch.len()), HostState::default());
    let Some(spec) = replicated.spec() else {
        return Ok(effects);
    };
    let takes_one = guest.live().is_some_and(Instance::takes_one);
    let host_state = replicated.host_state().unwrap_or(&empty);
    let mut replay = BatchReplay {
        executor: EntryExecutor::new(guest, environment, host_state, replicated.version())
            .with_priority(recorded.has_priority),
        batch,
        limits: &spec.limits,
        draft: host_state.draft(&spec.limits),
        effects,
        failures: replicated.failures(),
    };
    let is_wanted = |ordinal: &usize| ordinals.binary_search(ordinal).is_ok();
    for step in &recorded.steps {
        let is_alone = step.ordinals.len() == 1;
        let may_be_included = |ordinal: &usize| {
            is_wanted(ordinal) || recorded.verdicts[*ordinal].acknowledged().is_none()
        };
        let can_repeat_call = (is_alone || !takes_one) && step.ordinals.iter().all(may_be_included);
        let runs_alone_anyway = is_alone && is_wanted(&step.ordinals[0]);
        if can_repeat_call
            && !runs_alone_anyway
            && replay.replay_together(step, &recorded.verdicts)?
        {
            continue;
        }
        let shares_random_stream = !is_alone && !step.draws.is_empty();
        if shares_random_stream && recorded.shares.is_none() {
            let measured = measure_draws(recorded, environment, batch);
            recorded.shares =
                Some(measured.map_err(|error| error.unexpected(environment.index - 1))?);
        }
        for ordinal in step.ordinals.iter().copied().filter(is_wanted) {
            let draws = match recorded.shares.as_ref().filter(|_| shares_random_stream) {
                Some(shares) => shares.get(&ordinal).copied().unwrap_or_default(),
                None => step.draws,
            };
            replay.replay_alone(ordinal, draws)?;
        }
    }
    replay.effects.spent = Some(replay.executor.finish()?);
    Ok(replay.effects)
}

impl BatchReplay<'_> {
    /// Repeats the original call, including the commands that had to wait. Returns true if the call was kept.
    fn replay_together(
        &mut self,
        step: &RecordedCall,
        original_verdicts: &[Verdict],
    ) -> Result<bool, StopReason> {
        if self.failures >= MAX_FAILURES {
            return Ok(false);
        }
        let call = Call::of_clients(self.batch, &step.ordinals).with_draws(step.draws);
        let Ok(returned) = self.executor.call(&call)? else {
            return Ok(false);
        };
        let has_drawn = !step.draws.is_empty();
        let matches_original = |(ordinal, result): (&usize, &Returned)| {
            let is_alike = match (original_verdicts[*ordinal].acknowledged(), &result.ending) {
                (None, ending) => matches!(ending, Ending::NotYet(_) | Ending::BadCall(_)),
                (Some(Outcome::Ok(_)), Ending::Ok(_))
                | (Some(Outcome::Refused(_)), Ending::Refused(_)) => true,
                (Some(_), _) => !has_drawn,
            };
            is_alike && !result.needs_undo
        };
        // Keep the call only if no command can have received another command's random bytes, and the timers fit.
        let can_keep = step.ordinals.iter().zip(&returned).all(matches_original)
            && (!has_drawn || self.executor.drawn() == step.draws)
            && self.draft.first_over_limit(&returned).is_none();
        match can_keep {
            true => self.keep(&step.ordinals, call, returned),
            false => self.executor.undo(),
        }
        Ok(can_keep)
    }

    fn replay_alone(&mut self, ordinal: usize, draws: Draws) -> Result<(), StopReason> {
        if self.failures >= MAX_FAILURES {
            self.effects.verdicts[ordinal] = Some(Verdict::Suspended);
            return Ok(());
        }
        let call = Call::of_clients(self.batch, &[ordinal]).with_draws(draws);
        let failure = match self.executor.call(&call)? {
            Err(failure) => failure,
            Ok(returned) => {
                if let Some((_, bytes)) = self.draft.first_over_limit(&returned) {
                    self.executor.undo();
                    too_many_timers(self.limits, bytes)
                } else if let Some(undone) = returned.iter().find(|result| result.needs_undo) {
                    self.executor.undo();
                    self.effects.add_undone(ordinal, &undone.ending);
                    return Ok(());
                } else {
                    self.keep(&[ordinal], call, returned);
                    return Ok(());
                }
            }
        };
        self.effects.add_failure(ordinal, failure);
        self.failures += 1;
        Ok(())
    }

    fn keep(&mut self, ordinals: &[usize], call: Call, returned: Vec<Returned>) {
        self.effects.fired.push(call.clone());
        self.executor.keep(call);
        self.draft.take(&returned);
        self.effects.add_returned(ordinals, returned);
    }
}

/// Measures the random bytes drawn by each command of a shared call. Stops at a command that fails when run alone.
fn measure_draws(
    recorded: &RecordedBatch,
    environment: &Environment,
    batch: &Batch,
) -> Result<BTreeMap<usize, Draws>, StepError> {
    let (context, group, published) = &recorded.first;
    let (mut target, mut shares) = (published.target_for_fork(), BTreeMap::new());
    let Some(base) = target.base.clone() else {
        return Ok(shares);
    };
    target.applied = environment.index - 1;
    let mut instance = fork(context, *group, &base, &mut target)?;
    instance.set_silent(true);
    for step in recorded.steps.iter().filter(|step| step.is_kept) {
        let mut rest = step.draws;
        let width = if rest.is_empty() {
            step.ordinals.len()
        } else {
            1
        };
        for ordinals in step.ordinals.chunks(width) {
            let call = Call::of_clients(batch, ordinals).with_draws(rest);
            match instance.call_methods(environment, &call) {
                Ok(_) => {}
                Err(StepError::Guest(_)) => return Ok(shares),
                Err(error) => return Err(error),
            }
            let to = instance.drawn().to.clamp(rest.from, rest.to);
            shares.insert(ordinals[0], Draws { to, ..rest });
            rest.from = to;
        }
    }
    Ok(shares)
}
