//! Plays the script from top to bottom, and writes down what happens.

use coracle_contract::{Ending, FailureClass, Fault};

use super::{Finding, MAX_FLAWS};
use crate::answer::{Answer, Change};
use crate::flaw::{Flaw, Rule, Values};
use crate::history::{Call, Event, History, Kind, apart, brief};
use crate::invocation::CallError;
use crate::kept::Kept;
use crate::request::{Fill, Request, Verb};
use crate::script::{Action, Expected, Script, Step};
use crate::states::State;
use crate::subject::{Lab, Subject};
use crate::typed;

struct Player<'a> {
    lab: &'a Lab,
    subject: Subject,
    history: History,
    seconds: u64,
    kept: Kept,
    flaws: Vec<Flaw>,
    compared: usize,
}

/// The calls that did not trap, with their answers, and whether these are the expected ones.
pub(super) fn play(lab: &Lab, script: &Script) -> Result<(History, Finding), Fault> {
    let mut player = Player {
        lab,
        subject: lab.begin()?,
        history: History::default(),
        seconds: 0,
        kept: Kept::default(),
        flaws: Vec::new(),
        compared: 0,
    };
    if lab.has_hooks() {
        player.run(player.event(Call::made(Kind::Start, "the start")))?;
    }
    for step in &script.steps {
        let has_succeeded = player.step(step)?;
        // Later lines would lack its answer.
        if player.flaws.len() >= MAX_FLAWS || step.keeps.is_some() && !has_succeeded {
            break;
        }
    }
    if player.flaws.is_empty() {
        let call = Some(Call::made(Kind::Wait, "a time after the end of the script"));
        let flaw = player.subject.outlook()?;
        player.flaws.extend(flaw.map(|flaw| Flaw { call, ..flaw }));
    }
    let Player {
        history, compared, ..
    } = player;
    let finding = Finding::of(player.flaws, || summary(&history, compared));
    Ok((history, finding))
}

fn summary(history: &History, compared: usize) -> String {
    let is_call = |event: &&Event| matches!(event.call.kind, Kind::Command | Kind::Query);
    let calls = history.events.iter().filter(is_call).count();
    let mut text =
        format!("{calls} commands and queries, {compared} of them compared with the script");
    let changes = history.answers.iter().flat_map(Answer::changes);
    let fired = |wanted| {
        let counts = |it: &&Change| matches!(it, Change::Fired { is_ok, .. } if *is_ok == wanted);
        changes.clone().filter(counts).count()
    };
    let is_bad = |answer: &&Answer| matches!(answer.ending, Ending::BadCall(_));
    for (what, count) in [
        (
            "calls that fit no method",
            history.answers.iter().filter(is_bad).count(),
        ),
        ("timers that succeeded", fired(true)),
        ("timers that refused", fired(false)),
    ] {
        if count > 0 {
            text += &format!("; {what}: {count}");
        }
    }
    text
}

impl Player<'_> {
    /// Answers whether the machine has accepted it.
    fn step(&mut self, step: &Step) -> Result<bool, Fault> {
        let call = |kind, text: &[u8]| Call {
            line: Some(step.line),
            ..Call::made(kind, text)
        };
        let event = match &step.action {
            Action::Ask(request) => match request.resolve(&self.kept, self.lab.schema()) {
                Ok((kind, text)) => Event {
                    request: Some(request.clone()),
                    keeps: step.keeps.clone(),
                    ..self.event(call(kind, &text))
                },
                Err(error) => return Ok(self.unsent(step, as_written(step, request), error)),
            },
            Action::Fill(count, template) => {
                let schema = self.lab.plugin.schema().cloned();
                let fill = Fill::new(*count, template, self.kept.clone(), schema);
                match fill.sample() {
                    Ok(text) => Event {
                        fill: Some(fill),
                        ..self.event(call(Kind::Command, &text))
                    },
                    Err(error) => {
                        let call = call(Kind::Command, template.as_bytes());
                        return Ok(self.unsent(step, call, error));
                    }
                }
            }
            Action::Snapshot => return Ok(self.snapshot(step)?.is_some()),
            Action::Wait(seconds) => {
                self.seconds += seconds;
                self.event(call(Kind::Wait, format!("wait {seconds}").as_bytes()))
            }
            Action::Restore => {
                self.restore(step)?;
                self.event(call(Kind::Start, b"restore"))
            }
        };
        let call = event.call.clone();
        // A step that calls nothing takes no entry of the log.
        let answer = match call.kind {
            Kind::Wait if self.lab.schema().is_none() => Some(Answer::empty()),
            Kind::Start if !self.lab.has_hooks() => Some(Answer::empty()),
            _ => self.run(event)?,
        };
        Ok(answer.is_some_and(|answer| self.judge(step, call, &answer)))
    }

    /// A call that does not fit the schema is refused before it is sent, as by a client. Anything else is a mistake of the line.
    fn unsent(&mut self, step: &Step, call: Call, error: CallError) -> bool {
        match error {
            CallError::Unfit(why) => {
                self.judge(step, call, &Ending::BadCall(why.to_string().into()).into())
            }
            error => {
                self.flaws.push(mistaken(&error, call));
                false
            }
        }
    }

    /// Keeps an answer, compares it with the script and the schema, and says whether it is a success.
    fn judge(&mut self, step: &Step, call: Call, answer: &Answer) -> bool {
        if let Some(name) = step.keeps.as_ref().filter(|_| answer.is_ok()) {
            self.kept.keep(name, answer.reply().1);
        }
        self.expect(step, answer, call.clone());
        let schema = self.lab.schema();
        let mistyped = schema.and_then(|it| typed::mistyped(it, &call, answer));
        let other = step.events.as_ref().and_then(|events| {
            let events = events
                .iter()
                .map(|it| it.with(&self.kept, schema.is_some()));
            match events.collect::<Result<Vec<_>, _>>() {
                Ok(events) => other_events(&events, answer, call),
                Err(error) => Some(mistaken(&error, call)),
            }
        });
        self.flaws.extend(other.or(mistyped));
        answer.is_ok()
    }

    /// A call in the next entry of the log.
    fn event(&self, call: Call) -> Event {
        Event::new(call, self.history.events.len() as u64 + 1, self.seconds)
    }

    /// The answer, unless the call has failed.
    fn run(&mut self, event: Event) -> Result<Option<Answer>, Fault> {
        let call = event.call.clone();
        match event.run(&mut self.subject, 0) {
            Ok(answer) => {
                let flaw = of_timer(&answer, call);
                let is_endless = flaw.as_ref().is_some_and(|it| it.rule == Rule::Endless);
                self.flaws.extend(flaw);
                if !is_endless {
                    self.history.events.push(event);
                    self.history.answers.push(answer.clone());
                    return Ok(Some(answer));
                }
            }
            Err(fault) => self.flaws.push(trapped(call, fault)?),
        }
        if event.call.kind == Kind::Wait {
            self.seconds = self.history.events.last().map_or(0, |last| last.seconds);
        }
        // As a cluster does: the state without the command that failed.
        let count = self.history.events.len();
        self.subject = self.history.replay(self.lab, count, 0)?;
        Ok(None)
    }

    fn expect(&mut self, step: &Step, answer: &Answer, call: Call) {
        let Some(expected) = &step.expected else {
            return self.flaws.extend(unexpected(step, answer, call));
        };
        let expected = match expected.with(&self.kept, self.lab.schema().is_some()) {
            Ok(expected) => expected,
            Err(error) => return self.flaws.push(mistaken(&error, call)),
        };
        self.compared += 1;
        let (mark, text) = answer.reply();
        let fits = match self.lab.schema() {
            Some(_) => Expected::fits_as_json,
            None => Expected::fits,
        };
        if fits(&expected, mark, text) {
            return;
        }
        let (first, second) = apart((expected.mark, &expected.text), (mark, text));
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
        let at = self.history.after(self.history.events.len());
        match self.subject.snapshot(&at) {
            Ok(state) => {
                let answer = Ending::Ok(state.bytes.clone().into()).into();
                self.expect(step, &answer, saving(step.line));
                Ok(Some(state))
            }
            Err(fault) => {
                self.flaws.push(unsaved(fault, Some(saving(step.line)))?);
                let count = self.history.events.len();
                self.subject = self.history.replay(self.lab, count, 0)?;
                Ok(None)
            }
        }
    }

    fn restore(&mut self, step: &Step) -> Result<(), Fault> {
        let Some(state) = self.snapshot(step)? else {
            return Ok(());
        };
        let at = self.history.after(self.history.events.len());
        match self.lab.restore(&state, self.subject.timers(), &at) {
            Ok(subject) => {
                self.subject = subject;
                Ok(())
            }
            Err(fault) => {
                self.flaws.push(unread(fault, Some(saving(step.line)))?);
                Ok(())
            }
        }
    }
}

/// A line that could not be sent.
fn as_written(step: &Step, request: &Request) -> Call {
    let kind = match request.verb {
        Verb::Query => Kind::Query,
        Verb::Apply | Verb::Call => Kind::Command,
    };
    Call {
        line: Some(step.line),
        ..Call::made(kind, request.text.as_str())
    }
}

fn mistaken(error: &CallError, call: Call) -> Flaw {
    Flaw {
        call: Some(call),
        ..Flaw::of(Rule::Answer, error.to_string())
    }
}

/// The flaw of a step of which nothing is expected: it fits no method, and so has tested nothing, or has no answer to keep.
fn unexpected(step: &Step, answer: &Answer, call: Call) -> Option<Flaw> {
    let (mark, text) = answer.reply();
    let detail = match (&answer.ending, &step.keeps) {
        (Ending::Ok(_), _) | (Ending::Refused(_) | Ending::NotYet(_), None) => return None,
        (_, Some(name)) => format!(
            "There is no answer to keep as `{name}`, so the script ends here: {mark} {}",
            brief(text)
        ),
        (Ending::BadCall(_), None) => format!(
            "No method has run: {}\nIf that is meant, expect it with `!`.",
            brief(text)
        ),
    };
    Some(Flaw {
        call: Some(call),
        ..Flaw::of(Rule::Answer, detail)
    })
}

/// The flaw of a step whose events are not these.
fn other_events(expected: &[Expected], answer: &Answer, call: Call) -> Option<Flaw> {
    let found: Vec<_> = answer.events().collect();
    let pairs = expected.iter().zip(&found);
    let same = pairs
        .take_while(|(one, other)| one.fits_as_json('~', other))
        .count();
    let shown = |text: &[u8]| format!("~ {}", brief(text));
    let (first, second) = match (expected.get(same), found.get(same)) {
        (None, None) => return None,
        (Some(one), Some(other)) => apart(('~', &one.text), ('~', other)),
        (Some(one), None) => (shown(&one.text), "no event".to_owned()),
        (None, Some(other)) => ("no event".to_owned(), shown(other)),
    };
    Some(Flaw {
        rule: Rule::Events,
        call: Some(call),
        values: Some(Values {
            first: ("script", first),
            second: ("plugin", second),
        }),
        detail: (same > 0).then(|| format!("That is event {} of the step.", same + 1)),
    })
}

/// The flaw of a timer that has fired in this step.
pub(super) fn of_timer(answer: &Answer, call: Call) -> Option<Flaw> {
    let (flaw, call) = (answer.mishap.clone()?, Some(call));
    Some(Flaw { call, ..*flaw })
}

fn saving(line: usize) -> Call {
    Call {
        line: Some(line),
        ..Call::made(Kind::Query, "snapshot")
    }
}

/// The flaw of a call that failed; a fault of this machine is none.
pub(super) fn trapped(call: Call, fault: Fault) -> Result<Flaw, Fault> {
    let failed = rule_of(&fault, Rule::Trap);
    let detail = of_guest(fault)?;
    Ok(Flaw {
        rule: failed,
        call: Some(call),
        values: None,
        detail: Some(detail),
    })
}

/// The flaw of a snapshot that cannot be read.
pub(super) fn unread(fault: Fault, call: Option<Call>) -> Result<Flaw, Fault> {
    let rule = Rule::Restore;
    Ok(Flaw {
        rule,
        ..unsaved(fault, call)?
    })
}

/// The flaw of a snapshot that cannot be written.
pub(super) fn unsaved(fault: Fault, call: Option<Call>) -> Result<Flaw, Fault> {
    let detail = of_guest(fault)?;
    Ok(Flaw {
        rule: Rule::Unsaved,
        call,
        values: None,
        detail: Some(detail),
    })
}

/// The rule that a failure breaks: some are of a kind of their own wherever they happen.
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

/// What is known of a failure that is the plugin's own.
pub(super) fn of_guest(fault: Fault) -> Result<String, Fault> {
    match fault {
        Fault::Refused(_) | Fault::Failed { .. } => Ok(fault.to_string()),
        fault => Err(fault),
    }
}
