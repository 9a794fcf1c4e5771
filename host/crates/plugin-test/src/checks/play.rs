//! Plays the script from top to bottom, and writes down what happens.

use coracle_contract::{Ending, FailureClass, Fault};

use super::{Finding, MAX_FLAWS};
use crate::answer::{Answer, Change};
use crate::flaw::{Flaw, Rule, Values};
use crate::history::{Call, Event, History, Kind, apart, brief};
use crate::script::{Action, Expected, Fill, Script, Step};
use crate::subject::{Lab, Subject};
use crate::typed;

struct Player<'a> {
    lab: &'a Lab,
    subject: Subject,
    history: History,
    seconds: u64,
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
        flaws: Vec::new(),
        compared: 0,
    };
    if lab.has_hooks() {
        player.run(Call::made(Kind::Start, "the start"), None)?;
    }
    for step in &script.steps {
        player.step(step)?;
        if player.flaws.len() >= MAX_FLAWS {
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
    fn step(&mut self, step: &Step) -> Result<(), Fault> {
        let call = |kind, text: &[u8]| Call {
            line: Some(step.line),
            ..Call::made(kind, text)
        };
        let (call, fill) = match &step.action {
            Action::Apply(text) => (call(Kind::Command, text), None),
            Action::Query(text) => (call(Kind::Query, text), None),
            Action::Fill(fill) => (call(Kind::Command, &fill.text()), Some(fill.clone())),
            Action::Snapshot => return self.snapshot(step).map(drop),
            Action::Wait(seconds) => {
                self.seconds += seconds;
                (call(Kind::Wait, format!("wait {seconds}").as_bytes()), None)
            }
            Action::Restore => {
                self.restore(step)?;
                (call(Kind::Start, b"restore"), None)
            }
        };
        // A step that calls nothing takes no entry of the log.
        let answer = match call.kind {
            Kind::Wait if self.lab.schema().is_none() => Some(Answer::empty()),
            Kind::Start if !self.lab.has_hooks() => Some(Answer::empty()),
            _ => self.run(call.clone(), fill)?,
        };
        if let Some(answer) = answer {
            self.expect(step.expected.as_ref(), &answer, Some(call.clone()));
            let schema = self.lab.schema();
            let mistyped = schema.and_then(|it| typed::mistyped(it, &call, &answer));
            let events = step.events.as_deref();
            let other = events.and_then(|it| other_events(it, &answer, call));
            self.flaws.extend(other.or(mistyped));
        }
        Ok(())
    }

    /// The answer, unless the call has failed.
    fn run(&mut self, call: Call, fill: Option<Fill>) -> Result<Option<Answer>, Fault> {
        let event = Event {
            call: call.clone(),
            fill,
            index: self.history.events.len() as u64 + 1,
            seconds: self.seconds,
        };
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

    fn expect(&mut self, expected: Option<&Expected>, answer: &Answer, call: Option<Call>) {
        let Some(expected) = expected else {
            return self.flaws.extend(called_nothing(answer, call));
        };
        self.compared += 1;
        let (mark, text) = answer.reply();
        let fits = match self.lab.schema() {
            Some(_) => Expected::fits_as_json,
            None => Expected::fits,
        };
        if fits(expected, mark, text) {
            return;
        }
        let (first, second) = apart((expected.mark, &expected.text), (mark, text));
        self.flaws.push(Flaw {
            rule: Rule::Answer,
            call,
            values: Some(Values {
                first: ("script", first),
                second: ("plugin", second),
            }),
            detail: None,
        });
    }

    fn snapshot(&mut self, step: &Step) -> Result<Option<Vec<u8>>, Fault> {
        let at = self.history.after(self.history.events.len());
        match self.subject.snapshot(&at) {
            Ok(state) => {
                let answer = Ending::Ok(state.clone().into()).into();
                self.expect(step.expected.as_ref(), &answer, Some(saving(step.line)));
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

/// The flaw of a step that fits no method, and so has tested nothing.
fn called_nothing(answer: &Answer, call: Option<Call>) -> Option<Flaw> {
    let Ending::BadCall(why) = &answer.ending else {
        return None;
    };
    let detail = format!(
        "No method has run: {}\nIf that is meant, expect it with `!`.",
        brief(why)
    );
    Some(Flaw {
        call,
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
