//! Plays the steps that join machines, and carry messages and answers.
//!
//! Each machine's history notes what has reached it. So the other checks repeat that without the joined machines.

use coracle_contract::{Ending, Fault, MessageAnswer};
use coracle_driver::links::LinkResponse;
use coracle_driver::task;

use super::{Machine, Player, TESTED, mistaken, trapped};
use crate::answer::Answer;
use crate::flaw::{Flaw, Rule};
use crate::history::{Call, Event, Kind, brief};
use crate::outbox::{MAX_BYTES, Outbox, Receipt, Sent};
use crate::script::{Join, Step, receipt};

/// Most messages that one step delivers.
const MAX_DELIVERED: usize = 10_000;

impl Player<'_> {
    /// Answers whether the machine runs.
    pub(super) fn join(&mut self, step: &Step, join: &Join) -> Result<bool, Fault> {
        let call = step.call(Kind::Start, format!("join {}", join.name));
        let own = self.machines[TESTED].lab;
        let lab = join
            .file
            .as_ref()
            .map_or(Some(own), |it| self.files.get(it));
        let Some(lab) = lab.filter(|it| it.schema().is_some() && own.schema().is_some()) else {
            return Ok(self.reject(call, "A link needs machines with methods at both ends."));
        };
        match Machine::begin(lab, Some(join.clone())) {
            Ok(machine) => self.machines.push(machine),
            Err(fault) => {
                self.flaws.push(trapped(call, fault)?);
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
            return Ok(self.overrun(call));
        }
        if outbox.oldest(&receipt.link).is_none() {
            let others = match Vec::from_iter(outbox.links()).join(", ") {
                links if links.is_empty() => links,
                links => format!(", but some do on {}", brief(links.as_bytes())),
            };
            let why = format!("No message waits on the link {}{others}.", receipt.link);
            return Ok(self.reject(call, &why));
        }
        let answer = self.settle(call.clone(), receipt)?;
        Ok(answer.is_some_and(|it| self.judge(step, call, &it)))
    }

    /// Carries messages until none is left, or the method of an answer refuses.
    pub(super) fn deliver(&mut self, step: &Step) -> Result<bool, Fault> {
        let call = step.call(Kind::Answer, "deliver");
        let (mut all, mut count, flaws) = (Answer::empty(), 0, self.flaws.len());
        while all.is_ok()
            && let Some((from, to, sent)) = self.next_message()
        {
            if self.machines[from].outbox().is_overrun() {
                return Ok(self.overrun(call));
            }
            if count == MAX_DELIVERED {
                let detail = format!("{MAX_DELIVERED} were delivered, and more wait.");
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
        Ok(self.judge(step, call, &all))
    }

    fn settle(&mut self, call: Call, receipt: Receipt) -> Result<Option<Answer>, Fault> {
        self.run(Event {
            receipt: Some(receipt),
            ..self.event(call)
        })
    }

    /// The name by which one machine knows another.
    fn name_for(&self, one: usize, other: usize) -> Option<&str> {
        match &self.machines[other].join {
            Some(join) => Some(&join.name),
            None => Some(&self.machines[one].join.as_ref()?.back),
        }
    }

    /// The oldest message of the first machine that has one for a joined link, behind its sender and its receiver.
    fn next_message(&self) -> Option<(usize, usize, Sent)> {
        let all = || 0..self.machines.len();
        all().find_map(|from| {
            let outbox = self.machines[from].outbox();
            let oldest = |to| Some((from, to, outbox.oldest(self.name_for(from, to)?)?));
            all().filter_map(oldest).min_by_key(|it| it.2.number)
        })
    }

    fn overrun(&mut self, call: Call) -> bool {
        let most = MAX_BYTES >> 20;
        let why = format!(
            "More than {most} MiB of messages have waited, and a test keeps no more: answer them sooner."
        );
        self.reject(call, &why)
    }

    fn reject(&mut self, call: Call, why: &str) -> bool {
        self.flaws.push(mistaken(&why, call));
        false
    }
}

impl Machine<'_> {
    fn outbox(&self) -> &Outbox {
        &self.subject.pending().outbox
    }
}

/// What a node tells the sender of a message that has ended like this.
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
