//! Records and replays the calls made to a machine and their outcomes.

use coracle_contract::{Environment, FSM_CALLER_PREFIX, Fault};

use crate::answer::Answer;
use crate::escape::escape;
use crate::guest::CALLER;
use crate::kept::Kept;
use crate::outbox::Receipt;
use crate::request::{Fill, Request};
use crate::states::State;
use crate::subject::{Lab, Subject, environment};

/// A step of a script that calls the machine.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Call {
    /// The line number in the script, or `None` for a generated call.
    pub line: Option<usize>,
    /// The kind of call.
    pub kind: Kind,
    /// Whether `kind` is [`Kind::Query`].
    pub query: bool,
    /// The command or query, or a description of any other step.
    pub text: Vec<u8>,
}

/// The kind of a call.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// Applies a command.
    Command,
    /// Runs a query.
    Query,
    /// Advances the clock and fires due timers.
    Wait,
    /// Calls `on_start` and `on_members`, and backfills indexes.
    Start,
    /// Answers a message that the machine has sent.
    Answer,
}

impl Call {
    /// Creates a call that has no line in the script.
    pub(crate) fn generated(kind: Kind, text: impl Into<Vec<u8>>) -> Self {
        Self {
            line: None,
            kind,
            query: kind == Kind::Query,
            text: text.into(),
        }
    }
}

/// A call with its log index and simulated time.
#[derive(Debug, Clone)]
pub(crate) struct Event {
    pub(crate) call: Call,
    /// The commands of a `fill` step. Only the last command's reply is recorded.
    pub(crate) fill: Option<Fill>,
    pub(crate) index: u64,
    pub(crate) seconds: u64,
    /// The request as written in the script, before variables are substituted.
    pub(crate) request: Option<Request>,
    /// The variable in which the result is saved.
    pub(crate) variable: Option<String>,
    /// The name of the sending machine, if the command is a message.
    pub(crate) sender: Option<String>,
    /// The answer that a [`Kind::Answer`] call delivers.
    pub(crate) receipt: Option<Receipt>,
}

impl Event {
    /// Creates an event that neither uses nor sets variables.
    pub(crate) fn new(call: Call, index: u64, seconds: u64) -> Self {
        Self {
            call,
            fill: None,
            index,
            seconds,
            request: None,
            variable: None,
            sender: None,
            receipt: None,
        }
    }

    /// Returns the call's text with the given variables substituted, or the recorded text if substitution fails.
    pub(crate) fn text_with(&self, lab: &Lab, kept: &Kept) -> Vec<u8> {
        let request = self.request.as_ref();
        let resolved = request.and_then(|request| request.resolve(kept, lab.schema()).ok());
        resolved.map_or_else(|| self.call.text.clone(), |(_, text)| text)
    }

    pub(crate) fn at(&self, variant: u8) -> Environment {
        environment(self.index, self.seconds, variant)
    }

    /// Whether the call is a single command.
    pub(crate) fn is_command(&self) -> bool {
        self.call.kind == Kind::Command && self.fill.is_none()
    }

    pub(crate) fn caller(&self) -> String {
        let sender = self.sender.as_ref();
        sender.map_or_else(
            || CALLER.to_owned(),
            |sender| format!("{FSM_CALLER_PREFIX}{sender}"),
        )
    }

    pub(crate) fn run(&self, subject: &mut Subject, variant: u8) -> Result<Answer, Fault> {
        let at = self.at(variant);
        if let Some(fill) = &self.fill {
            let mut all = Answer::empty();
            for number in 1..=fill.count {
                all.then(subject.apply(&at, CALLER, &fill.command(number))?);
            }
            return Ok(all);
        }
        match self.call.kind {
            Kind::Command => subject.apply(&at, &self.caller(), &self.call.text),
            Kind::Query => subject.query(&at, &self.call.text),
            Kind::Wait => subject.wait(&at),
            Kind::Start => subject.start(&at),
            Kind::Answer => {
                let receipt = self.receipt.as_ref();
                subject.settle(&at, receipt.expect("invariant: an answer has a receipt"))
            }
        }
    }
}

/// The calls that did not trap, and their outcomes when applied individually from the initial state.
#[derive(Debug, Default)]
pub(crate) struct History {
    pub(crate) events: Vec<Event>,
    pub(crate) answers: Vec<Answer>,
}

/// The position and actual outcome of the first call that differs from the history.
#[derive(Debug, Clone)]
pub(crate) struct Difference {
    pub(crate) place: usize,
    pub(crate) found: Answer,
}

impl History {
    /// Starts an instance and replays the first `count` calls.
    pub(crate) fn replay(&self, lab: &Lab, count: usize, variant: u8) -> Result<Subject, Fault> {
        let mut subject = lab.begin()?;
        for event in &self.events[..count] {
            event.run(&mut subject, variant)?;
        }
        Ok(subject)
    }

    /// Returns the state after all calls, or `None` if it cannot be saved.
    pub(crate) fn last_state(&self, lab: &Lab) -> Result<Option<State>, Fault> {
        let count = self.events.len();
        Ok(self
            .replay(lab, count, 0)?
            .snapshot(&self.after(count))
            .ok())
    }

    /// Returns a history that makes each call twice in a row, or `None` if a call then traps.
    pub(crate) fn twice(&self, lab: &Lab) -> Result<Option<Self>, Fault> {
        let events = self.events.iter().flat_map(|event| [event, event]);
        // Give each call its own log entry, because a restore cannot occur within an entry.
        let events = events.zip(1..).map(|(event, index)| Event {
            index,
            ..event.clone()
        });
        Self::of(lab, events)
    }

    /// Returns a history with an upgrade's lifecycle calls inserted after `count` calls, or `None` if a call then
    /// traps.
    pub(crate) fn started_at(&self, lab: &Lab, count: usize) -> Result<Option<Self>, Fault> {
        let (before, after) = self.events.split_at(count);
        // Use a new log index, so that the other calls keep their random numbers.
        let index = self.events.len() as u64 + 1;
        let seconds = before.last().map_or(0, |last| last.seconds);
        let start = Event::new(Call::generated(Kind::Start, "the upgrade"), index, seconds);
        Self::of(lab, before.iter().chain([&start]).chain(after).cloned())
    }

    fn of(lab: &Lab, events: impl Iterator<Item = Event>) -> Result<Option<Self>, Fault> {
        let mut subject = lab.begin()?;
        let mut history = Self::default();
        for event in events {
            let Ok(answer) = event.run(&mut subject, 0) else {
                return Ok(None);
            };
            history.events.push(event);
            history.answers.push(answer);
        }
        Ok(Some(history))
    }

    /// Runs the calls in `range`, and returns the first outcome that differs from the history.
    pub(crate) fn compare(
        &self,
        subject: &mut Subject,
        range: std::ops::Range<usize>,
        is_same: fn(&Answer, &Answer) -> bool,
    ) -> Result<Option<Difference>, Fault> {
        for place in range {
            let found = self.events[place].run(subject, 0)?;
            if !is_same(&found, &self.answers[place]) {
                return Ok(Some(Difference { place, found }));
            }
        }
        Ok(None)
    }

    /// Returns the environment after `count` calls.
    pub(crate) fn after(&self, count: usize) -> Environment {
        match count.checked_sub(1) {
            Some(last) => self.events[last].at(0),
            None => environment(0, 0, 0),
        }
    }
}

impl std::fmt::Display for Call {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let text = excerpt(&self.text);
        match (self.kind, self.line) {
            (Kind::Command, _) => write!(f, "command `{text}`"),
            (Kind::Query, _) => write!(f, "query `{text}`"),
            (Kind::Wait | Kind::Start | Kind::Answer, Some(_)) => write!(f, "`{text}`"),
            (Kind::Wait | Kind::Start | Kind::Answer, None) => write!(f, "{text}"),
        }?;
        match self.line {
            Some(line) => write!(f, " (line {line})"),
            None => Ok(()),
        }
    }
}

/// The maximum number of characters of a value to display.
const MAX_DISPLAY_CHARS: usize = 160;

/// Escapes and truncates bytes for display.
pub(crate) fn excerpt(bytes: &[u8]) -> String {
    let text = escape(&bytes[..bytes.len().min(4 * MAX_DISPLAY_CHARS)]);
    match text.char_indices().nth(MAX_DISPLAY_CHARS) {
        Some((end, _)) => format!("{}... ({} bytes)", &text[..end], bytes.len()),
        None => text,
    }
}

/// Formats two values with their markers, starting shortly before their first difference.
pub(crate) fn format_pair(one: (char, &[u8]), other: (char, &[u8])) -> (String, String) {
    let same = one.1.iter().zip(other.1).take_while(|(a, b)| a == b);
    let same = same.count();
    let from = if same > MAX_DISPLAY_CHARS / 2 {
        same - MAX_DISPLAY_CHARS / 4
    } else {
        0
    };
    let before = if from > 0 { "..." } else { "" };
    let shown = |(mark, text): (char, &[u8])| format!("{mark} {before}{}", excerpt(&text[from..]));
    (shown(one), shown(other))
}
