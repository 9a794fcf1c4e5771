//! Runs the `join`, `answer` and `deliver` steps of a script.
//!
//! Each machine's history records the messages and answers that it received, so other checks need no joined machines.

use coracle_contract::{Ending, Fault, MessageAnswer};
use coracle_driver::links::LinkResponse;
use coracle_driver::task;

use super::{Machine, ScriptRunner, TESTED, script_flaw, trap_flaw};
use crate::answer::Answer;
use crate::flaw::{Flaw, Rule};
use crate::history::{Call, Event, Kind, excerpt};
use crate::outbox::{MAX_BYTES, Outbox, Receipt, Sent};
use crate::script::{Join, Step, receipt};

/// The maximum number of messages that one step delivers.
const MAX_DELIVERED: usize = 10_000;

impl ScriptRunner<'_> {
    /// Starts a joined machine and returns whether that succeeded.
    pub(super) fn join(&mut self, step: &Step, join: &Join) -> Result<bool, Fault> {
        let call = step.call(Kind::Start, format!("join {}", join.name));
        let tested_lab = self.machines[TESTED].lab;
        let lab = join
            .file
            .as_ref()
            .map_or(Some(tested_lab), |file| self.files.get(file));
        let Some(lab) = lab.filter(|lab| lab.schema().is_some() && tested_lab.schema().is_some())
        else {
            return Ok(self.reject(call, "A link needs machines with methods at both ends."));
        };
        match Machine::begin(lab, Some(join.clone())) {
            Ok(machine) => self.machines.push(machine),
            Err(fault) => {
                self.flaws.push(trap_flaw(call, fault)?);
                return Ok(false);
            }
        }
        self.on = self.machines.len() - 1;
        Ok(self.run(self.event(call))?.is_some())
    }

    pub(super) fn answer(&mut self, step: &Step, text: &str) -> Result<bool, Fault> {
        let call = step.call(Kind::Answer, format!("answer {text}"));
        let receipt = match receipt(text, &self.kept) {
            Ok(receipt) => receipt,
            Err(mistake) => return Ok(self.reject(call, &mistake.to_string())),
        };
        let outbox = self.machine().outbox();
        if outbox.is_overrun() {
            return Ok(self.reject_overrun(call));
        }
        if outbox.oldest(&receipt.link).is_none() {
            let others = match Vec::from_iter(outbox.links()).join(", ") {
                links if links.is_empty() => links,
                links => format!(
                    " (links with queued messages: {})",
                    excerpt(links.as_bytes())
                ),
            };
            let why = format!("No message is queued on the link {}{others}.", receipt.link);
            return Ok(self.reject(call, &why));
        }
        let answer = self.settle(call.clone(), receipt)?;
        Ok(answer.is_some_and(|answer| self.check_outcome(step, call, &answer)))
    }

    /// Delivers messages until none remain or a callback refuses its answer.
    pub(super) fn deliver(&mut self, step: &Step) -> Result<bool, Fault> {
        let call = step.call(Kind::Answer, "deliver");
        let (mut all, mut count, flaws) = (Answer::empty(), 0, self.flaws.len());
        while all.is_ok()
            && let Some((from, to, sent)) = self.next_message()
        {
            if self.machines[from].outbox().is_overrun() {
                return Ok(self.reject_overrun(call));
            }
            if count == MAX_DELIVERED {
                let detail =
                    format!("{MAX_DELIVERED} messages were delivered, and more are queued.");
                let (flaw, call) = (Flaw::of(Rule::EndlessMessages, detail), Some(call));
                self.flaws.push(Flaw { call, ..flaw });
                return Ok(false);
            }
            count += 1;
            self.on = to;
            let delivery = Event {
                sender: self.name_for(to, from).map(str::to_owned),
                ..self.event(step.call(Kind::Command, sent.message.command))
            };
            let Some(received) = self.run(delivery)? else {
                return Ok(false);
            };
            self.on = from;
            let (link, answer) = (sent.link, answer_of(&received.ending)?);
            let settled = self.settle(call.clone(), Receipt { link, answer })?;
            let Some(settled) = settled.filter(|_| self.flaws.len() == flaws) else {
                return Ok(false);
            };
            for (machine, answer) in [(to, &received), (from, &settled)] {
                if machine == step.on {
                    all.add(answer.changes().iter().cloned());
                }
            }
            all.ending = settled.ending;
        }
        self.on = step.on;
        Ok(self.check_outcome(step, call, &all))
    }

    fn settle(&mut self, call: Call, receipt: Receipt) -> Result<Option<Answer>, Fault> {
        self.run(Event {
            receipt: Some(receipt),
            ..self.event(call)
        })
    }

    /// Returns the link name that machine `one` uses for machine `other`.
    fn name_for(&self, one: usize, other: usize) -> Option<&str> {
        match &self.machines[other].join {
            Some(join) => Some(&join.name),
            None => Some(&self.machines[one].join.as_ref()?.back),
        }
    }

    /// Returns the sender, receiver and oldest deliverable message of the first machine that has such a message.
    fn next_message(&self) -> Option<(usize, usize, Sent)> {
        let all = || 0..self.machines.len();
        all().find_map(|from| {
            let outbox = self.machines[from].outbox();
            let oldest = |to| Some((from, to, outbox.oldest(self.name_for(from, to)?)?));
            all()
                .filter_map(oldest)
                .min_by_key(|candidate| candidate.2.number)
        })
    }

    fn reject_overrun(&mut self, call: Call) -> bool {
        let limit = MAX_BYTES >> 20;
        let why = format!(
            "The queued messages exceed the test's limit of {limit} MiB: answer or deliver them sooner."
        );
        self.reject(call, &why)
    }

    fn reject(&mut self, call: Call, why: &str) -> bool {
        self.flaws.push(script_flaw(&why, call));
        false
    }
}

impl Machine<'_> {
    fn outbox(&self) -> &Outbox {
        &self.subject.pending().outbox
    }
}

/// Converts the receiver's outcome to the answer that a node would give the sender.
fn answer_of(ending: &Ending) -> Result<MessageAnswer, Fault> {
    let applied = task::Answer::Applied {
        position: Default::default(),
        outcome: ending.into(),
        replayed: false,
        detail: None,
    };
    let delivery = task::Answer::Run {
        index: 0,
        answers: vec![applied],
        withheld: false,
    };
    if let Some(LinkResponse::Answers(mut answers)) = LinkResponse::of(&delivery)
        && let Some(answer) = answers.pop()
    {
        return Ok(answer);
    }
    Err(Fault::Host("a message has no answer".into()))
}
