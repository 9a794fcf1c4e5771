//! What was asked of a machine, and what came of it.

use bytes::Bytes;
use coracle_contract::{Environment, Fault, Reply};

use crate::escape::escape;
use crate::script::Fill;
use crate::subject::{Lab, Subject, environment};

/// A command or a query of a script.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Call {
    /// Its line in the script; none if the test made it up.
    pub line: Option<usize>,
    /// Whether it is a query.
    pub query: bool,
    /// Its text.
    pub text: Vec<u8>,
}

/// A call with the moment at which it was made.
#[derive(Debug, Clone)]
pub(crate) struct Event {
    pub(crate) call: Call,
    /// Stands for many commands, of which only the last answer counts.
    pub(crate) fill: Option<Fill>,
    pub(crate) index: u64,
    pub(crate) seconds: u64,
}

impl Event {
    pub(crate) fn at(&self, variant: u8) -> Environment {
        environment(self.index, self.seconds, variant)
    }

    pub(crate) fn run(&self, subject: &mut Subject, variant: u8) -> Result<Reply, Fault> {
        if let Some(fill) = &self.fill {
            let mut last = Reply::Ok(Bytes::new());
            for number in 1..=fill.count {
                last = subject.apply(&self.at(variant), &fill.command(number))?;
            }
            return Ok(last);
        }
        match self.call.query {
            true => subject.query(&self.at(variant), &self.call.text),
            false => subject.apply(&self.at(variant), &self.call.text),
        }
    }
}

/// Calls that did not fail, and their answers when they are made one by one from an empty state.
#[derive(Debug, Default)]
pub(crate) struct History {
    pub(crate) events: Vec<Event>,
    pub(crate) answers: Vec<Reply>,
}

/// The first call whose answers differ, by its place.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Difference {
    pub(crate) place: usize,
    pub(crate) found: Reply,
}

impl History {
    /// An instance that has answered the first `count` calls.
    pub(crate) fn replay(&self, lab: &Lab, count: usize, variant: u8) -> Result<Subject, Fault> {
        let mut subject = lab.begin()?;
        for event in &self.events[..count] {
            event.run(&mut subject, variant)?;
        }
        Ok(subject)
    }

    /// The state after all calls; none if it cannot be saved.
    pub(crate) fn last_state(&self, lab: &Lab) -> Result<Option<Vec<u8>>, Fault> {
        let count = self.events.len();
        Ok(self
            .replay(lab, count, 0)?
            .snapshot(&self.after(count))
            .ok())
    }

    /// The same calls, each of them made twice in a row. None if one fails then.
    pub(crate) fn twice(&self, lab: &Lab) -> Result<Option<Self>, Fault> {
        let mut subject = lab.begin()?;
        let mut twice = Self::default();
        for event in self.events.iter().flat_map(|event| [event, event]) {
            // No restore comes in the middle of an entry, so each needs one of its own.
            let index = twice.events.len() as u64 + 1;
            let event = Event {
                index,
                ..event.clone()
            };
            let Ok(answer) = event.run(&mut subject, 0) else {
                return Ok(None);
            };
            twice.events.push(event);
            twice.answers.push(answer);
        }
        Ok(Some(twice))
    }

    /// Makes the calls in this range, and compares.
    pub(crate) fn compare(
        &self,
        subject: &mut Subject,
        range: std::ops::Range<usize>,
    ) -> Result<Option<Difference>, Fault> {
        for place in range {
            let found = self.events[place].run(subject, 0)?;
            if found != self.answers[place] {
                return Ok(Some(Difference { place, found }));
            }
        }
        Ok(None)
    }

    /// The environment of something that happens after so many calls.
    pub(crate) fn after(&self, count: usize) -> Environment {
        match count.checked_sub(1) {
            Some(last) => self.events[last].at(0),
            None => environment(0, 0, 0),
        }
    }
}

impl std::fmt::Display for Call {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let kind = if self.query { "query" } else { "command" };
        write!(f, "{kind} `{}`", brief(&self.text))?;
        match self.line {
            Some(line) => write!(f, " (line {line})"),
            None => Ok(()),
        }
    }
}

/// Most characters of a text that are shown.
const SHOWN: usize = 160;

/// The beginning of a text.
pub(crate) fn brief(bytes: &[u8]) -> String {
    let text = escape(&bytes[..bytes.len().min(4 * SHOWN)]);
    match text.char_indices().nth(SHOWN) {
        Some((end, _)) => format!("{}... ({} bytes)", &text[..end], bytes.len()),
        None => text,
    }
}

/// Two answers, from a little before the place where they begin to differ.
pub(crate) fn both(one: &Reply, other: &Reply) -> (String, String) {
    let (first, second) = (bytes(one), bytes(other));
    let same = first.iter().zip(second).take_while(|(a, b)| a == b).count();
    let from = if same > SHOWN / 2 {
        same - SHOWN / 4
    } else {
        0
    };
    (shown(one, from), shown(other, from))
}

pub(crate) fn bytes(reply: &Reply) -> &[u8] {
    match reply {
        Reply::Ok(bytes) | Reply::Refused(bytes) => bytes,
    }
}

fn shown(reply: &Reply, from: usize) -> String {
    let mark = if matches!(reply, Reply::Ok(_)) {
        '='
    } else {
        '!'
    };
    let before = if from > 0 { "..." } else { "" };
    format!("{mark} {before}{}", brief(&bytes(reply)[from..]))
}
