//! Runs a state machine without a cluster, simulating the clock, log index, timers and message queues.

use std::iter::repeat_n;
use std::sync::Arc;

use coracle_contract::{
    Effect, Ending, Environment, Explanation, FILL_INDEXES, FailureClass, Fault, HitLimit, Limits,
    MachineSpec, MessageAnswer, ON_MEMBERS, ON_START, Origin, Returned, Schema, write_commands,
};
use coracle_runtime::Plugin;

use crate::answer::{Answer, Change};
use crate::flaw::{Flaw, Rule, Values};
use crate::guest::Guest;
use crate::history::excerpt;
use crate::outbox::{Outbox, Receipt, Sent};
use crate::states::State;
use crate::timers::{Timer, Timers};

/// The simulated start time, in seconds since the Unix epoch.
pub(crate) const START_SECONDS: u64 = 1_700_000_000;

/// One second in nanoseconds, the unit of log entry times.
pub(crate) const SECOND: u64 = 1_000_000_000;

/// The maximum number of timers that fire in one step.
const MAX_FIRED: usize = 100_000;

/// The maximum number of timers to fire after the script ends, and the time span to simulate for them.
const LOOKAHEAD: (usize, u64) = (2_000, 366 * 86_400 * SECOND);

/// The maximum number of refused timers per instance that are checked for state changes.
const MAX_AUDITS: u32 = 16;

/// The simulated membership passed to `on_members`.
const MEMBERS: &str = r#"{"index":0,"learners":[],"voters":[1,2,3],"witnesses":[]}"#;

/// A plugin with its limits and settings, ready to be started.
#[derive(Debug, Clone)]
pub struct Lab {
    pub(crate) plugin: Plugin,
    pub(crate) spec: MachineSpec,
}

/// The timers and messages that a node stores outside the plugin. They survive restores and upgrades.
#[derive(Debug, Clone, Default)]
pub(crate) struct Pending {
    pub(crate) timers: Timers,
    pub(crate) outbox: Outbox,
}

/// An instance under test, with its pending timers and messages.
#[derive(Debug)]
pub(crate) struct Subject {
    guest: Guest,
    schema: Option<Arc<Schema>>,
    limits: Limits,
    pending: Pending,
    /// The time of the last call of a method.
    now: u64,
    /// The last log index and the number of calls in that entry. A call's position determines its random numbers.
    last: (u64, u32),
    audits: u32,
}

/// Returns the environment of a simulated log entry. Each `variant` produces a different random seed.
pub(crate) fn environment(index: u64, seconds: u64, variant: u8) -> Environment {
    let mut seed = [variant; 32];
    seed[..8].copy_from_slice(&index.to_le_bytes());
    Environment {
        index,
        time: START_SECONDS.saturating_add(seconds).saturating_mul(SECOND),
        seed,
    }
}

impl Lab {
    /// Creates a test configuration for a staged plugin.
    pub fn new(plugin: Plugin, spec: MachineSpec) -> Self {
        Self { plugin, spec }
    }

    pub(crate) fn schema(&self) -> Option<&Schema> {
        self.plugin.schema().map(|schema| &**schema)
    }

    /// Returns whether the plugin has lifecycle methods, such as `on_start`.
    pub(crate) fn has_lifecycle_methods(&self) -> bool {
        self.schema()
            .is_some_and(|schema| !lifecycle_calls(schema).is_empty())
    }

    /// Starts an instance as for a new fsm. The lifecycle calls are scheduled but have not run yet.
    pub(crate) fn begin(&self) -> Result<Subject, Fault> {
        let first = environment(0, 0, 0);
        let mut subject = self.subject(&first, None, Pending::default())?;
        subject.schedule_lifecycle_calls(&first);
        Ok(subject)
    }

    /// Starts an instance from a saved state and its pending timers and messages.
    pub(crate) fn restore(
        &self,
        state: &State,
        pending: &Pending,
        at: &Environment,
    ) -> Result<Subject, Fault> {
        self.subject(at, Some(state), pending.clone())
    }

    fn subject(
        &self,
        at: &Environment,
        state: Option<&State>,
        pending: Pending,
    ) -> Result<Subject, Fault> {
        Ok(Subject {
            guest: Guest::start(&self.plugin, &self.spec, at, state)?,
            schema: self.plugin.schema().cloned(),
            limits: self.spec.limits,
            pending,
            now: at.time,
            last: (at.index, 0),
            audits: 0,
        })
    }
}

/// Returns the lifecycle calls that the host makes when a plugin starts.
fn lifecycle_calls(schema: &Schema) -> Vec<String> {
    let all = [
        (ON_START, ON_START.to_owned()),
        (ON_MEMBERS, format!("{ON_MEMBERS} {MEMBERS}")),
        (FILL_INDEXES, FILL_INDEXES.to_owned()),
    ];
    let known = |(name, call): (&str, String)| schema.method(name.as_bytes()).map(|_| call);
    all.into_iter().filter_map(known).collect()
}

impl Subject {
    /// Applies a command, then fires the timers that are immediately due.
    pub(crate) fn apply(
        &mut self,
        at: &Environment,
        caller: &str,
        command: &[u8],
    ) -> Result<Answer, Fault> {
        let mut answer = only(self.apply_group(at, caller, &[command])?)?;
        if answer.is_ok() {
            self.fire_all(at, &mut answer)?;
        }
        Ok(answer)
    }

    /// Applies a batch of commands, as a busy cluster does, without firing timers.
    pub(crate) fn apply_group(
        &mut self,
        at: &Environment,
        caller: &str,
        commands: &[&[u8]],
    ) -> Result<Vec<Answer>, Fault> {
        if self.schema.is_none() && !self.guest.undoes_refusals() {
            let replies = self.guest.apply(at, &frame(commands))?;
            return Ok(replies.into_iter().map(Answer::from).collect());
        }
        let first = self.enter(at, commands.len());
        let mut answers = Vec::with_capacity(commands.len());
        // A stack of rolled-back commands. A rollback also undoes the earlier commands of the same call, so they must
        // run again before the stacked outcome is recorded.
        let mut undone: Vec<(usize, Ending)> = Vec::new();
        while answers.len() < commands.len() {
            let done = answers.len();
            if let Some((_, ending)) = undone.pop_if(|(place, _)| *place == done) {
                let mut answer = Answer::from(ending);
                answer.undone = true;
                answers.push(answer);
                continue;
            }
            let end = undone.last().map_or(commands.len(), |(place, _)| *place);
            let clients = repeat_n(Some(caller.as_bytes()), end - done);
            let origin = Origin::of_clients(first.wrapping_add(done as u32), clients);
            let mut returned = self.call(at, &commands[done..end], origin)?;
            if let Some(place) = returned.iter().position(|one| one.needs_undo) {
                self.guest.undo()?;
                undone.push((done + place, returned.swap_remove(place).ending));
                continue;
            }
            for returned in returned {
                answers.push(self.keep(returned, None)?);
            }
        }
        Ok(answers)
    }

    /// Calls methods. As on a node, a message that cannot be sent fails the call.
    fn call(
        &mut self,
        at: &Environment,
        commands: &[&[u8]],
        origin: Origin,
    ) -> Result<Vec<Returned>, Fault> {
        let returned = self.guest.call(at, frame(commands), origin)?;
        for effect in returned.iter().flat_map(|call| &call.effects) {
            if let Effect::Send(message) = effect
                && let Err(error) = message.check(self.schema.as_deref())
            {
                return Err(Fault::Failed {
                    class: FailureClass::BadResult,
                    detail: error.to_string().as_str().into(),
                });
            }
        }
        Ok(returned)
    }

    /// Answers the oldest message on a link. Does nothing if the queue is empty, as it can be when a check varies the
    /// script.
    pub(crate) fn settle(&mut self, at: &Environment, receipt: &Receipt) -> Result<Answer, Fault> {
        match self.pending.outbox.oldest(&receipt.link) {
            Some(sent) => self.answer(at, sent, &receipt.answer),
            None => Ok(Answer::empty()),
        }
    }

    /// Answers a message: runs its callback, then fires the timers that are immediately due.
    pub(crate) fn answer(
        &mut self,
        at: &Environment,
        sent: Sent,
        with: &MessageAnswer,
    ) -> Result<Answer, Fault> {
        self.pending.outbox.remove(&sent);
        let mut answer = Answer::empty();
        let Some(command) = sent.timer(with) else {
            return Ok(answer);
        };
        let (fired, flaw) = self.call_timer(at, &Timer::at_once(command.into(), at.time))?;
        answer.timer_flaw = flaw.map(Box::new);
        match fired {
            // A callback's return value is discarded.
            Some(fired) if fired.is_ok() => {
                answer.add(fired.changes().iter().cloned());
                self.fire_all(at, &mut answer)?;
            }
            fired => {
                answer.ending = fired.map_or(answer.ending, |fired| fired.ending);
                self.pending.outbox.keep_dormant(sent);
            }
        }
        Ok(answer)
    }

    /// Reserves positions for `calls` more calls in a log entry, and returns the first position.
    fn enter(&mut self, at: &Environment, calls: usize) -> u32 {
        let (index, before) = self.last;
        let before = if index == at.index { before } else { 0 };
        self.last = (at.index, before.wrapping_add(calls as u32));
        self.now = self.now.max(at.time);
        before
    }

    /// Applies the effects of a call that was not rolled back.
    fn keep(&mut self, mut returned: Returned, by: Option<&Timer>) -> Result<Answer, Fault> {
        if let Some(timer) = by {
            let schema = self.schema.as_ref().filter(|schema| schema.timers_by_value);
            let timers = &mut self.pending.timers;
            timers.keep_existing(timer, &mut returned.effects, schema);
        }
        for effect in &returned.effects {
            if let Some(schema) = self.schema.as_ref().filter(|schema| schema.timers_by_value) {
                self.pending.timers.cancel_equal(effect, schema);
            }
            match effect {
                Effect::Send(message) => self.pending.outbox.push(message),
                _ => self.pending.timers.take(effect, self.now, by),
            }
        }
        if self.pending.timers.bytes() > self.limits.timer_bytes {
            let limit = HitLimit::new(
                &self.limits,
                "timer_bytes",
                Some(self.pending.timers.bytes()),
            );
            return Err(Fault::Failed {
                class: FailureClass::Memory,
                detail: Explanation {
                    limit: Some(limit),
                    .."the fsm's timers would exceed their size limit".into()
                },
            });
        }
        let mut answer = Answer::from(returned.ending);
        answer.unchanged_rule = match answer.ending {
            Ending::Ok(_) => None,
            Ending::Refused(_) | Ending::NotYet(_) => Some(Rule::ChecksFirst),
            Ending::BadCall(_) => Some(Rule::RefusedWrites),
        };
        answer.add(returned.effects.into_iter().map(Change::Effect));
        Ok(answer)
    }

    fn schedule_lifecycle_calls(&mut self, at: &Environment) {
        for call in self
            .schema
            .as_deref()
            .map(lifecycle_calls)
            .unwrap_or_default()
        {
            self.pending.timers.set(call.as_bytes(), at.time);
        }
    }

    /// Runs the lifecycle calls that follow a creation, an upgrade or a user-initiated restore.
    pub(crate) fn start(&mut self, at: &Environment) -> Result<Answer, Fault> {
        self.schedule_lifecycle_calls(at);
        self.wait(at)
    }

    /// Advances the clock to the entry's time, firing each timer at its due time.
    pub(crate) fn wait(&mut self, at: &Environment) -> Result<Answer, Fault> {
        let mut answer = Answer::empty();
        self.fire_all(at, &mut answer)?;
        Ok(answer)
    }

    /// Checks the pending timers and callbacks by simulating the future. The instance must not be used afterwards.
    pub(crate) fn check_pending(&mut self) -> Result<Option<Flaw>, Fault> {
        let schema = self.schema.as_ref();
        if let Some((command, why)) =
            schema.and_then(|schema| self.pending.timers.first_mismatch(schema))
        {
            return Ok(Some(timer_flaw(Rule::TimerGone, command, &why)));
        }
        if let Some(flaw) = self.pending.outbox.check_handlers(self.schema.as_deref()) {
            return Ok(Some(flaw));
        }
        let (max_timers, span) = LOOKAHEAD;
        let at = Environment {
            time: self.now.saturating_add(span),
            ..environment(self.last.0 + 1, 0, 0)
        };
        let mut answer = Answer::empty();
        match self.fire(&at, max_timers, &mut answer) {
            Ok(()) => Ok(answer.timer_flaw.map(|flaw| *flaw)),
            Err(fault @ Fault::Failed { .. }) => Ok(Some(Flaw::of(Rule::Limit, fault.to_string()))),
            Err(fault) => Err(fault),
        }
    }

    fn fire_all(&mut self, at: &Environment, answer: &mut Answer) -> Result<(), Fault> {
        self.fire(at, MAX_FIRED, answer)?;
        if self
            .pending
            .timers
            .next()
            .is_some_and(|next| next <= at.time)
        {
            let detail = format!("{MAX_FIRED} timers have fired, and more are due.");
            answer.timer_flaw = Some(Box::new(Flaw::of(Rule::Endless, detail)));
        }
        Ok(())
    }

    /// Fires a limited number of the timers that are due by the entry's time.
    pub(crate) fn fire(
        &mut self,
        until: &Environment,
        max_timers: usize,
        answer: &mut Answer,
    ) -> Result<(), Fault> {
        for _ in 0..max_timers {
            let Some((ready, timer)) = self.pending.timers.pop(until.time) else {
                break;
            };
            let time = ready.max(self.now);
            let (fired, flaw) = self.call_timer(&Environment { time, ..*until }, &timer)?;
            let is_ok = fired.as_ref().is_some_and(Answer::is_ok);
            // Do not record index backfills: an upgrade needs more steps than a creation, even for identical builds.
            if is_ok && timer.fills_indexes() {
                continue;
            }
            let command = timer.command;
            answer.add([Change::Fired { command, is_ok }]);
            answer.add(fired.iter().flat_map(Answer::changes).cloned());
            answer.timer_flaw = answer.timer_flaw.take().or(flaw.map(Box::new));
        }
        Ok(())
    }

    /// Fires a timer, and returns its outcome (`None` after a trap) and any flaw. As on a node, a trap affects only
    /// this timer.
    fn call_timer(
        &mut self,
        at: &Environment,
        timer: &Timer,
    ) -> Result<(Option<Answer>, Option<Flaw>), Fault> {
        // The random numbers of other timers must not depend on the number of backfill steps.
        let calls = usize::from(!timer.fills_indexes());
        let origin = Origin::of_timer(self.enter(at, calls), timer.due);
        let command = &timer.command;
        let returned = match self.call(at, &[command], origin) {
            Ok(returned) => only(returned)?,
            Err(fault @ Fault::Failed { .. }) => {
                self.guest.undo()?;
                return Ok((
                    None,
                    Some(timer_flaw(Rule::Timer, command, &fault.to_string())),
                ));
            }
            Err(fault) => return Err(fault),
        };
        let mut flaw = match &returned.ending {
            Ending::BadCall(why) => Some(timer_flaw(Rule::TimerGone, command, &excerpt(why))),
            _ => None,
        };
        match returned.ending {
            _ if returned.needs_undo => self.guest.undo()?,
            Ending::Refused(_) | Ending::NotYet(_) => flaw = self.audit(at, command)?,
            _ => return Ok((Some(self.keep(returned, Some(timer))?), flaw)),
        }
        Ok((Some(returned.ending.into()), flaw))
    }

    /// Checks that a `checks_first` timer that has just refused left the state unchanged.
    fn audit(&mut self, at: &Environment, command: &[u8]) -> Result<Option<Flaw>, Fault> {
        if self.audits == MAX_AUDITS {
            return Ok(None);
        }
        self.audits += 1;
        let after = self.guest.snapshot(at)?;
        self.guest.undo()?;
        let before = self.guest.snapshot(at)?;
        Ok((before != after).then(|| Flaw {
            values: Some(Values::of_change(&before, &after)),
            ..timer_flaw(Rule::ChecksFirst, command, "the method refused or waited")
        }))
    }

    /// Returns whether the plugin cannot receive batches, because it uses the `caller` interface without methods.
    pub(crate) fn is_called_singly(&self) -> bool {
        self.schema.is_none() && self.guest.asks_caller()
    }

    pub(crate) fn query(&mut self, at: &Environment, query: &[u8]) -> Result<Answer, Fault> {
        let mut answer = Answer::from(self.guest.query(at, query)?);
        if let (Ending::Refused(error), true) = (&answer.ending, self.schema.is_some()) {
            answer.ending = Ending::of_query(error.clone());
        }
        answer.unchanged_rule = Some(Rule::QueryWrites);
        Ok(answer)
    }

    pub(crate) fn snapshot(&mut self, at: &Environment) -> Result<State, Fault> {
        self.guest.snapshot(at)
    }

    pub(crate) fn pending(&self) -> &Pending {
        &self.pending
    }

    pub(crate) fn fuel_used(&self) -> u64 {
        self.guest.fuel_used()
    }

    pub(crate) fn memory_bytes(&self) -> u64 {
        self.guest.memory_bytes()
    }
}

/// Creates a flaw that names a timer.
pub(crate) fn timer_flaw(rule: Rule, command: &[u8], why: &str) -> Flaw {
    Flaw::of(rule, format!("The timer `{}`: {why}", excerpt(command)))
}

fn frame(commands: &[&[u8]]) -> Vec<u8> {
    let mut frame = Vec::new();
    write_commands(&mut frame, commands.iter().copied());
    frame
}

fn only<T>(mut answers: Vec<T>) -> Result<T, Fault> {
    let answer = answers.pop();
    answer.ok_or_else(|| Fault::Host("a command has no reply".into()))
}
