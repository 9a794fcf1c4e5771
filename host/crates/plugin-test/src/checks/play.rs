//! Plays the script from top to bottom, and writes down what happens.

use coracle_contract::{FailureClass, Fault, Reply};

use super::{Finding, MAX_FLAWS};
use crate::flaw::{Flaw, Rule, Values};
use crate::history::{Call, Event, History, both};
use crate::script::{Action, Expected, Fill, Script, Step};
use crate::subject::{Lab, Subject};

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
    for step in &script.steps {
        player.step(step)?;
        if player.flaws.len() >= MAX_FLAWS {
            break;
        }
    }
    let Player {
        history, compared, ..
    } = player;
    let calls = history.events.len();
    let finding = Finding::of(player.flaws, || {
        format!("{calls} commands and queries, {compared} of them compared with the script")
    });
    Ok((history, finding))
}

impl Player<'_> {
    fn step(&mut self, step: &Step) -> Result<(), Fault> {
        match &step.action {
            Action::Apply(text) => self.call(step, false, text, None),
            Action::Query(text) => self.call(step, true, text, None),
            Action::Wait(seconds) => {
                self.seconds += seconds;
                Ok(())
            }
            Action::Snapshot => self.snapshot(step).map(drop),
            Action::Restore => self.restore(step),
            Action::Fill(fill) => self.call(step, false, &fill.text(), Some(fill.clone())),
        }
    }

    fn call(
        &mut self,
        step: &Step,
        query: bool,
        text: &[u8],
        fill: Option<Fill>,
    ) -> Result<(), Fault> {
        let call = Call {
            line: Some(step.line),
            query,
            text: text.to_vec(),
        };
        let event = Event {
            call: call.clone(),
            fill,
            index: self.history.events.len() as u64 + 1,
            seconds: self.seconds,
        };
        match event.run(&mut self.subject, 0) {
            Ok(answer) => {
                self.expect(step.expected.as_ref(), &answer, Some(call));
                self.history.events.push(event);
                self.history.answers.push(answer);
                Ok(())
            }
            Err(fault) => {
                self.flaws.push(trapped(call, fault)?);
                // As a cluster does: the state without the command that failed.
                let count = self.history.events.len();
                self.subject = self.history.replay(self.lab, count, 0)?;
                Ok(())
            }
        }
    }

    fn expect(&mut self, expected: Option<&Expected>, answer: &Reply, call: Option<Call>) {
        let Some(expected) = expected else { return };
        self.compared += 1;
        let refused = matches!(answer, Reply::Refused(_));
        if expected.fits(refused, crate::history::bytes(answer)) {
            return;
        }
        let text = expected.text.clone().into();
        let wanted = match expected.refused {
            true => Reply::Refused(text),
            false => Reply::Ok(text),
        };
        let (first, second) = both(&wanted, answer);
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
                let answer = Reply::Ok(state.clone().into());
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
        match self.lab.restore(&state, &at) {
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

fn saving(line: usize) -> Call {
    Call {
        line: Some(line),
        query: true,
        text: b"snapshot".to_vec(),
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
