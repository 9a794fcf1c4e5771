//! Runs a script, compares the outcomes with its expectations, and records the history that the other checks replay.

mod messages;

use std::collections::BTreeMap;
use std::fmt::Display;

use coracle_contract::{Ending, Environment, FailureClass, Fault};

use super::{Finding, MAX_FLAWS};
use crate::answer::{Answer, Change};
use crate::flaw::{Flaw, Rule, Values};
use crate::history::{Call, Event, History, Kind, excerpt, format_pair};
use crate::invocation::CallError;
use crate::kept::Kept;
use crate::request::{Fill, Request, Verb};
use crate::script::{Action, Expected, Join, Script, Step, TESTED};
use crate::states::State;
use crate::subject::{Lab, Subject};
use crate::typed;

/// The offset between the log indexes of different machines, which gives each machine its own random numbers.
const INDEX_GAP: u64 = 1_000_000;

/// The machine under test, or a machine that the script has joined.
struct Machine<'a> {
    lab: &'a Lab,
    subject: Subject,
    history: History,
    join: Option<Join>,
}

impl<'a> Machine<'a> {
    fn begin(lab: &'a Lab, join: Option<Join>) -> Result<Self, Fault> {
        Ok(Self {
            lab,
            subject: lab.begin()?,
            history: History::default(),
            join,
        })
    }

    fn now(&self) -> Environment {
        self.history.after(self.history.events.len())
    }

    /// Rolls back a failed call by replaying the history, which does not include that call.
    fn recover(&mut self) -> Result<(), Fault> {
        self.subject = self
            .history
            .replay(self.lab, self.history.events.len(), 0)?;
        Ok(())
    }
}

struct ScriptRunner<'a> {
    machines: Vec<Machine<'a>>,
    /// The index of the machine that receives the current call.
    on: usize,
    files: &'a BTreeMap<String, Lab>,
    seconds: u64,
    kept: Kept,
    flaws: Vec<Flaw>,
    compared: usize,
}

/// Runs the script. Returns the history of calls that did not trap, and the result of checking the expectations.
pub(super) fn play(
    lab: &Lab,
    files: &BTreeMap<String, Lab>,
    script: &Script,
) -> Result<(History, Finding), Fault> {
    let mut runner = ScriptRunner {
        machines: vec![Machine::begin(lab, None)?],
        on: TESTED,
        files,
        seconds: 0,
        kept: Kept::default(),
        flaws: Vec::new(),
        compared: 0,
    };
    if lab.has_lifecycle_methods() {
        runner.run(runner.event(Call::generated(Kind::Start, "the start")))?;
    }
    for step in &script.steps {
        let has_succeeded = runner.step(step)?;
        // Later lines depend on this step's variable or machine.
        let is_needed = step.variable.is_some() || matches!(step.action, Action::Join(_));
        if runner.flaws.len() >= MAX_FLAWS || is_needed && !has_succeeded {
            break;
        }
    }
    if runner.flaws.is_empty() {
        let call = Some(Call::generated(
            Kind::Wait,
            "a time after the end of the script",
        ));
        let flaw = runner.machines[TESTED].subject.check_pending()?;
        runner.flaws.extend(flaw.map(|flaw| Flaw { call, ..flaw }));
    }
    let (history, compared) = (runner.machines.swap_remove(TESTED).history, runner.compared);
    let finding = Finding::of(runner.flaws, || summary(&history, compared));
    Ok((history, finding))
}

fn summary(history: &History, compared: usize) -> String {
    let is_call = |event: &&Event| matches!(event.call.kind, Kind::Command | Kind::Query);
    let calls = history.events.iter().filter(is_call).count();
    let mut text =
        format!("{calls} commands and queries, {compared} of them compared with the script");
    let changes = history.answers.iter().flat_map(Answer::changes);
    let fired = |wanted| {
        let counts =
            |change: &&Change| matches!(change, Change::Fired { is_ok, .. } if *is_ok == wanted);
        changes.clone().filter(counts).count()
    };
    let is_bad = |answer: &&Answer| matches!(answer.ending, Ending::BadCall(_));
    for (what, count) in [
        (
            "invalid calls",
            history.answers.iter().filter(is_bad).count(),
        ),
        ("timers that succeeded", fired(true)),
        ("timers that refused", fired(false)),
        (
            "messages",
            history.answers.iter().flat_map(Answer::messages).count(),
        ),
    ] {
        if count > 0 {
            text += &format!("; {what}: {count}");
        }
    }
    text
}

impl<'a> ScriptRunner<'a> {
    fn machine(&self) -> &Machine<'a> {
        &self.machines[self.on]
    }

    /// Runs one step and returns whether it succeeded.
    fn step(&mut self, step: &Step) -> Result<bool, Fault> {
        self.on = step.on;
        let call = |kind, text: &[u8]| step.call(kind, text);
        let event = match &step.action {
            Action::Ask(request) => {
                match request.resolve(&self.kept, self.machine().lab.schema()) {
                    Ok((kind, text)) => Event {
                        request: Some(request.clone()),
                        variable: step.variable.clone(),
                        ..self.event(call(kind, &text))
                    },
                    Err(error) => {
                        return Ok(self.handle_call_error(step, as_written(step, request), error));
                    }
                }
            }
            Action::Fill(count, template) => {
                let schema = self.machine().lab.plugin.schema().cloned();
                let fill = Fill::new(*count, template, self.kept.clone(), schema);
                match fill.sample() {
                    Ok(text) => Event {
                        fill: Some(fill),
                        ..self.event(call(Kind::Command, &text))
                    },
                    Err(error) => {
                        let call = call(Kind::Command, template.as_bytes());
                        return Ok(self.handle_call_error(step, call, error));
                    }
                }
            }
            Action::Snapshot => return Ok(self.snapshot(step)?.is_some()),
            Action::Wait(seconds) => {
                self.seconds += seconds;
                self.event(call(Kind::Wait, format!("wait {seconds}").as_bytes()))
            }
            Action::Answer(text) => return self.answer(step, text),
            Action::Join(join) => return self.join(step, join),
            Action::Deliver => return self.deliver(step),
            Action::Restore => {
                self.restore(step)?;
                self.event(call(Kind::Start, b"restore"))
            }
        };
        let call = event.call.clone();
        // A step that calls no method does not consume a log index.
        let answer = match call.kind {
            Kind::Wait if self.machine().lab.schema().is_none() => Some(Answer::empty()),
            Kind::Start if !self.machine().lab.has_lifecycle_methods() => Some(Answer::empty()),
            _ => self.run(event)?,
        };
        if call.kind == Kind::Wait {
            self.wait_on_other_machines(&call, answer.is_some())?;
        }
        Ok(answer.is_some_and(|answer| self.check_outcome(step, call, &answer)))
    }

    /// Applies a `wait` to the other machines, which share the clock. If the `wait` failed, resets the clock instead.
    fn wait_on_other_machines(&mut self, call: &Call, has_passed: bool) -> Result<(), Fault> {
        if !has_passed {
            let last = self.machine().history.events.last();
            self.seconds = last.map_or(0, |last| last.seconds);
            return Ok(());
        }
        let own = self.on;
        for other in (0..self.machines.len()).filter(|index| *index != own) {
            self.on = other;
            self.run(self.event(call.clone()))?;
        }
        self.on = own;
        Ok(())
    }

    /// Handles a call that cannot be sent. A schema mismatch counts as a refusal, and any other error is a script
    /// error.
    fn handle_call_error(&mut self, step: &Step, call: Call, error: CallError) -> bool {
        match error {
            CallError::Unfit(why) => {
                self.check_outcome(step, call, &Ending::BadCall(why.to_string().into()).into())
            }
            error => {
                self.flaws.push(script_flaw(&error, call));
                false
            }
        }
    }

    /// Saves the step's variable, checks the outcome against the script and the schema, and returns whether it is a
    /// success.
    fn check_outcome(&mut self, step: &Step, call: Call, answer: &Answer) -> bool {
        if let Some(name) = step.variable.as_ref().filter(|_| answer.is_ok()) {
            self.kept.keep(name, answer.reply().1);
        }
        self.expect(step, answer, call.clone());
        let schema = self.machine().lab.schema();
        let type_flaw = schema.and_then(|schema| typed::type_flaw(schema, &call, answer));
        let other = |mark, lines: &Option<Vec<Expected>>| {
            let lines = lines.as_ref()?.iter();
            let lines = lines.map(|line| line.with(&self.kept, schema.is_some()));
            match lines.collect::<Result<Vec<_>, _>>() {
                Ok(lines) => compare_effects(mark, &lines, answer, call.clone()),
                Err(error) => Some(script_flaw(&error, call.clone())),
            }
        };
        let other = other('~', &step.events).or_else(|| other('>', &step.sends));
        self.flaws.extend(other.or(type_flaw));
        answer.is_ok()
    }

    /// Assigns a call to the next log entry.
    fn event(&self, call: Call) -> Event {
        let before = self.on as u64 * INDEX_GAP + self.machine().history.events.len() as u64;
        Event::new(call, before + 1, self.seconds)
    }

    /// Runs and records a call. If the call fails, records a flaw, rolls back, and returns `None`.
    fn run(&mut self, event: Event) -> Result<Option<Answer>, Fault> {
        let call = event.call.clone();
        let machine = &mut self.machines[self.on];
        match event.run(&mut machine.subject, 0) {
            Ok(answer) => {
                let flaw = of_timer(&answer, call);
                let is_endless = flaw.as_ref().is_some_and(|flaw| flaw.rule == Rule::Endless);
                self.flaws.extend(flaw);
                if !is_endless {
                    machine.history.events.push(event);
                    machine.history.answers.push(answer.clone());
                    return Ok(Some(answer));
                }
            }
            Err(fault) => self.flaws.push(trap_flaw(call, fault)?),
        }
        machine.recover()?;
        Ok(None)
    }

    fn expect(&mut self, step: &Step, answer: &Answer, call: Call) {
        let Some(expected) = &step.expected else {
            return self
                .flaws
                .extend(check_without_expectation(step, answer, call));
        };
        let expected = match expected.with(&self.kept, self.machine().lab.schema().is_some()) {
            Ok(expected) => expected,
            Err(error) => return self.flaws.push(script_flaw(&error, call)),
        };
        self.compared += 1;
        let (mark, text) = answer.reply();
        let fits = match self.machine().lab.schema() {
            Some(_) => Expected::fits_as_json,
            None => Expected::fits,
        };
        if fits(&expected, mark, text) {
            return;
        }
        let (first, second) = format_pair((expected.mark, &expected.text), (mark, text));
        self.flaws.push(Flaw {
            rule: Rule::Answer,
            call: Some(call),
            values: Some(Values {
                first: ("script", first),
                second: ("plugin", second),
            }),
            detail: None,
        });
    }

    fn snapshot(&mut self, step: &Step) -> Result<Option<State>, Fault> {
        let at = self.machine().now();
        match self.machines[self.on].subject.snapshot(&at) {
            Ok(state) => {
                let compared = compared_state(&state.bytes, step.expected.as_ref());
                let answer = Ending::Ok(compared.to_vec().into()).into();
                self.expect(step, &answer, snapshot_call(step.line));
                Ok(Some(state))
            }
            Err(fault) => {
                self.flaws
                    .push(snapshot_flaw(fault, Some(snapshot_call(step.line)))?);
                self.machines[self.on].recover()?;
                Ok(None)
            }
        }
    }

    fn restore(&mut self, step: &Step) -> Result<(), Fault> {
        let Some(state) = self.snapshot(step)? else {
            return Ok(());
        };
        let machine = &mut self.machines[self.on];
        match machine
            .lab
            .restore(&state, machine.subject.pending(), &machine.now())
        {
            Ok(subject) => {
                machine.subject = subject;
                Ok(())
            }
            Err(fault) => {
                self.flaws
                    .push(restore_flaw(fault, Some(snapshot_call(step.line)))?);
                Ok(())
            }
        }
    }
}

/// Describes a request that could not be resolved, using its text in the script.
fn as_written(step: &Step, request: &Request) -> Call {
    let kind = match request.verb {
        Verb::Query => Kind::Query,
        Verb::Apply | Verb::Call => Kind::Command,
    };
    step.call(kind, request.text.as_str())
}

fn script_flaw(error: &impl Display, call: Call) -> Flaw {
    Flaw {
        call: Some(call),
        ..Flaw::of(Rule::Answer, error.to_string())
    }
}

/// Checks a step that has no expectation. Reports an invalid call, which tests nothing, a failed callback, and a
/// variable assignment that has no result.
fn check_without_expectation(step: &Step, answer: &Answer, call: Call) -> Option<Flaw> {
    let (mark, text) = answer.reply();
    // A client can handle a refused command, but nothing handles a refused callback.
    if call.kind == Kind::Answer {
        let flaw = Flaw::of(Rule::Callback, format!("{mark} {}", excerpt(text)));
        let call = Some(call);
        return (!answer.is_ok() && answer.timer_flaw.is_none()).then_some(Flaw { call, ..flaw });
    }
    let detail = match (&answer.ending, &step.variable) {
        (Ending::Ok(_), _) | (Ending::Refused(_) | Ending::NotYet(_), None) => return None,
        (_, Some(name)) => format!(
            "The call has no result to assign to `{name}`, so the script ends here: {mark} {}",
            excerpt(text)
        ),
        (Ending::BadCall(_), None) => format!(
            "Invalid call: {}\nIf this is intended, expect the error with `!`.",
            excerpt(text)
        ),
    };
    Some(Flaw {
        call: Some(call),
        ..Flaw::of(Rule::Answer, detail)
    })
}

/// Returns a flaw if the step's events (`~`) or messages (`>`) differ from `expected`.
fn compare_effects(mark: char, expected: &[Expected], answer: &Answer, call: Call) -> Option<Flaw> {
    let (rule, what, found) = match mark {
        '~' => (Rule::Events, "event", Vec::from_iter(answer.events())),
        _ => (Rule::Sends, "message", Vec::from_iter(answer.sends())),
    };
    let pairs = expected.iter().zip(&found);
    let same = pairs
        .take_while(|(one, other)| one.fits_as_json(mark, other))
        .count();
    let shown = |text: &[u8]| format!("{mark} {}", excerpt(text));
    let (first, second) = match (expected.get(same), found.get(same)) {
        (None, None) => return None,
        (Some(one), Some(other)) => format_pair((mark, &one.text), (mark, other)),
        (Some(one), None) => (shown(&one.text), format!("no {what}")),
        (None, Some(other)) => (format!("no {what}"), shown(other)),
    };
    Some(Flaw {
        rule,
        call: Some(call),
        values: Some(Values {
            first: ("script", first),
            second: ("plugin", second),
        }),
        detail: (same > 0).then(|| format!("The mismatch is in {what} {} of the step.", same + 1)),
    })
}

/// Returns the first flaw in a timer that fired during the step.
pub(super) fn of_timer(answer: &Answer, call: Call) -> Option<Flaw> {
    let (flaw, call) = (answer.timer_flaw.clone()?, Some(call));
    Some(Flaw { call, ..*flaw })
}

/// Removes the whitespace in which SDKs record the types of a state (docs/reference/state-form.md), unless the
/// expectation also ends in whitespace.
fn compared_state<'a>(state: &'a [u8], expected: Option<&Expected>) -> &'a [u8] {
    let is_record = |byte: &u8| b" \t\r".contains(byte);
    if expected.is_some_and(|expected| expected.text.last().is_some_and(is_record)) {
        return state;
    }
    let length = state
        .iter()
        .rev()
        .take_while(|byte| is_record(byte))
        .count();
    &state[..state.len() - length]
}

fn snapshot_call(line: usize) -> Call {
    Call {
        line: Some(line),
        ..Call::generated(Kind::Query, "snapshot")
    }
}

/// Converts a failed call to a flaw. A failure of the host is returned as an error.
pub(super) fn trap_flaw(call: Call, fault: Fault) -> Result<Flaw, Fault> {
    let failed = rule_of(&fault, Rule::Trap);
    let detail = plugin_error(fault)?;
    Ok(Flaw {
        rule: failed,
        call: Some(call),
        values: None,
        detail: Some(detail),
    })
}

/// Converts a failed restore to a flaw.
pub(super) fn restore_flaw(fault: Fault, call: Option<Call>) -> Result<Flaw, Fault> {
    let rule = Rule::Restore;
    Ok(Flaw {
        rule,
        ..snapshot_flaw(fault, call)?
    })
}

/// Converts a failed snapshot to a flaw.
pub(super) fn snapshot_flaw(fault: Fault, call: Option<Call>) -> Result<Flaw, Fault> {
    let detail = plugin_error(fault)?;
    Ok(Flaw {
        rule: Rule::Unsaved,
        call,
        values: None,
        detail: Some(detail),
    })
}

/// Returns the rule for running out of stack, fuel or memory, or `otherwise` for any other fault.
pub(super) fn rule_of(fault: &Fault, otherwise: Rule) -> Rule {
    match fault {
        Fault::Failed { class, .. } => match class {
            FailureClass::Stack => Rule::Stack,
            FailureClass::Fuel | FailureClass::Memory => Rule::Dear,
            _ => otherwise,
        },
        _ => otherwise,
    }
}

/// Returns the message of a fault that the plugin caused. Any other fault is returned as an error.
pub(super) fn plugin_error(fault: Fault) -> Result<String, Fault> {
    match fault {
        Fault::Refused(_) | Fault::Failed { .. } => Ok(fault.to_string()),
        fault => Err(fault),
    }
}
