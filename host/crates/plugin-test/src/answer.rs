//! The outcome of a script step: its reply and its effects on timers, events and links.

use bytes::Bytes;
use coracle_contract::{Effect, Ending, Message, Reply};
use coracle_driver::fsm::is_same_answer;

use crate::flaw::{Flaw, Rule};
use crate::history::{excerpt, format_pair};
use crate::outbox;
use crate::subject::{SECOND, START_SECONDS};

/// The maximum number of effects that are recorded and compared per step.
const MAX_CHANGES: usize = 100_000;

/// The outcome of a step. Two outcomes are equal if their replies and effects are equal.
#[derive(Debug, Clone)]
pub(crate) struct Answer {
    pub(crate) ending: Ending,
    changes: Vec<Change>,
    /// The total size of the step's messages. Messages beyond the outbox's limit are not recorded in `changes`.
    message_bytes: u64,
    /// Whether the host rolled back the command.
    pub(crate) undone: bool,
    /// If the step must not change the state, the rule that a change would violate.
    pub(crate) unchanged_rule: Option<Rule>,
    /// The first flaw in a timer that fired during the step.
    pub(crate) timer_flaw: Option<Box<Flaw>>,
}

/// An effect of a step other than a state change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Change {
    Effect(Effect),
    /// A timer fired. `is_ok` is whether its method succeeded.
    Fired {
        command: Bytes,
        is_ok: bool,
    },
}

impl PartialEq for Answer {
    fn eq(&self, other: &Self) -> bool {
        self.ending == other.ending && self.changes == other.changes
    }
}

impl From<Ending> for Answer {
    fn from(ending: Ending) -> Self {
        Self {
            ending,
            changes: Vec::new(),
            message_bytes: 0,
            undone: false,
            unchanged_rule: None,
            timer_flaw: None,
        }
    }
}

impl From<Reply> for Answer {
    fn from(reply: Reply) -> Self {
        match reply {
            Reply::Ok(bytes) => Ending::Ok(bytes).into(),
            Reply::Refused(bytes) => Self {
                unchanged_rule: Some(Rule::RefusedWrites),
                ..Ending::Refused(bytes).into()
            },
        }
    }
}

impl Answer {
    /// Returns the successful outcome of a step that has no reply.
    pub(crate) fn empty() -> Self {
        Ending::Ok(Bytes::new()).into()
    }

    pub(crate) fn is_ok(&self) -> bool {
        matches!(self.ending, Ending::Ok(_))
    }

    /// Compares two outcomes, ignoring the order of JSON object fields, which a migration need not preserve.
    pub(crate) fn is_equivalent(&self, other: &Self) -> bool {
        let is_same_ending = match (&self.ending, &other.ending) {
            (Ending::Ok(one), Ending::Ok(other))
            | (Ending::Refused(one), Ending::Refused(other)) => is_same_answer(one, other),
            (one, other) => one == other,
        };
        let mut pairs = self.changes.iter().zip(&other.changes);
        is_same_ending
            && self.changes.len() == other.changes.len()
            && pairs.all(|(one, other)| one.is_equivalent(other))
    }

    /// Returns the reply's marker in a script (`=`, `!` or `?`) and its bytes.
    pub(crate) fn reply(&self) -> (char, &[u8]) {
        match &self.ending {
            Ending::Ok(bytes) => ('=', bytes),
            Ending::Refused(bytes) | Ending::BadCall(bytes) => ('!', bytes),
            Ending::NotYet(topic) => ('?', topic),
        }
    }

    pub(crate) fn changes(&self) -> &[Change] {
        &self.changes
    }

    pub(crate) fn add(&mut self, changes: impl IntoIterator<Item = Change>) {
        let remaining = MAX_CHANGES - self.changes.len();
        for change in changes.into_iter().take(remaining) {
            self.message_bytes += change.message().map_or(0, outbox::size);
            if change.message().is_none() || self.message_bytes <= outbox::MAX_BYTES {
                self.changes.push(change);
            }
        }
    }

    /// Merges in the outcome of the next command in the same step.
    pub(crate) fn then(&mut self, next: Self) {
        // An earlier command in the step may have changed the state legitimately.
        self.unchanged_rule = next
            .unchanged_rule
            .filter(|rule| *rule == Rule::RefusedWrites);
        self.ending = next.ending;
        self.timer_flaw = self.timer_flaw.take().or(next.timer_flaw);
        self.add(next.changes);
    }

    /// Returns the step's events, each as `TOPIC DATA`.
    pub(crate) fn events(&self) -> impl Iterator<Item = Vec<u8>> {
        let lines = self.changes.iter().map(Change::line);
        lines.filter_map(|(mark, text)| (mark == '~').then_some(text))
    }

    pub(crate) fn messages(&self) -> impl Iterator<Item = &Message> {
        self.changes.iter().filter_map(Change::message)
    }

    /// Returns the step's messages, each as `LINK COMMAND`.
    pub(crate) fn sends(&self) -> impl Iterator<Item = Vec<u8>> {
        self.messages().map(format_message)
    }

    /// Returns the reply and all effects as one byte string.
    pub(crate) fn bytes(&self) -> Vec<u8> {
        let changes = self.changes.iter().flat_map(|change| change.line().1);
        self.reply().1.iter().copied().chain(changes).collect()
    }

    /// Formats the first difference between two outcomes, with one string for each.
    pub(crate) fn format_difference(&self, other: &Self) -> (String, String) {
        if self.ending != other.ending || self.changes == other.changes {
            return format_pair(self.reply(), other.reply());
        }
        let pairs = self.changes.iter().zip(&other.changes);
        let same = pairs.take_while(|(one, other)| one == other).count();
        let [one, other] = [self, other].map(|answer| answer.changes.get(same).map(Change::line));
        let format_line = |line: Option<(char, Vec<u8>)>| match line {
            Some((mark, text)) => format!("{mark} {}", excerpt(&text)),
            None => "no further event or timer".to_owned(),
        };
        match (one, other) {
            (Some(one), Some(other)) => format_pair((one.0, &one.1), (other.0, &other.1)),
            (one, other) => (format_line(one), format_line(other)),
        }
    }
}

fn format_message(message: &Message) -> Vec<u8> {
    [&message.link, &b" "[..], &message.command].concat()
}

impl Change {
    fn is_equivalent(&self, other: &Self) -> bool {
        match (self, other) {
            (
                Self::Effect(Effect::Emit { topic, data }),
                Self::Effect(Effect::Emit {
                    topic: other_topic,
                    data: other_data,
                }),
            ) => topic == other_topic && is_same_answer(data, other_data),
            (Self::Effect(Effect::Send(one)), Self::Effect(Effect::Send(other))) => {
                let [call, other_call] = [one, other].map(|message| {
                    let blank = message.command.iter().position(|byte| *byte == b' ');
                    message.command.split_at(blank.unwrap_or(0))
                });
                (&one.link, &one.callback, call.0) == (&other.link, &other.callback, other_call.0)
                    && is_same_answer(call.1, other_call.1)
            }
            _ => self == other,
        }
    }

    fn message(&self) -> Option<&Message> {
        match self {
            Self::Effect(Effect::Send(message)) => Some(message),
            _ => None,
        }
    }

    /// Formats the effect as a marker and text, in the style of a script line.
    fn line(&self) -> (char, Vec<u8>) {
        let timer = |command: &[u8], what: &str| ('@', [command, b" ", what.as_bytes()].concat());
        match self {
            Self::Effect(Effect::Emit { topic, data }) => ('~', [topic, &b" "[..], data].concat()),
            Self::Effect(Effect::Set { due, command } | Effect::Add { due, command }) => {
                let seconds = due.saturating_sub(START_SECONDS * SECOND) as f64 / SECOND as f64;
                timer(command, &format!("is scheduled for second {seconds}"))
            }
            Self::Effect(Effect::Cancel { command }) => timer(command, "is cancelled"),
            Self::Effect(Effect::Send(message)) => {
                let mut text = format_message(message);
                if let Some(callback) = &message.callback {
                    let when = if callback.takes_success {
                        ", then "
                    } else {
                        ", bounced "
                    };
                    text.extend([when.as_bytes(), &callback.command].concat());
                }
                ('>', text)
            }
            Self::Fired { command, is_ok } => {
                timer(command, if *is_ok { "fires" } else { "fires and fails" })
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with(effects: &[Effect]) -> Answer {
        let mut answer = Answer::from(Ending::Ok("1".into()));
        answer.add(effects.iter().cloned().map(Change::Effect));
        answer
    }

    fn emit(data: &'static str) -> Effect {
        let (topic, data) = ("ready".into(), data.into());
        Effect::Emit { topic, data }
    }

    #[test]
    fn the_order_of_fields_makes_answers_unequal_but_leaves_them_alike() {
        let places: [fn(&'static str) -> Answer; 3] = [
            |json| Ending::Ok(json.into()).into(),
            |json| with(&[emit(json)]),
            |json| {
                with(&[Effect::Send(Message {
                    link: "peer".into(),
                    command: format!("enrol {json}").into(),
                    callback: None,
                })])
            },
        ];
        for place in places {
            let [one, reordered, wrong] =
                [r#"{"a":1,"b":2}"#, r#"{"b":2,"a":1}"#, r#"{"b":1,"a":2}"#].map(place);
            assert_ne!(one, reordered);
            assert!(one.is_equivalent(&reordered) && !one.is_equivalent(&wrong));
        }
        assert!(!with(&[]).is_equivalent(&with(&[emit("1")])));
    }

    #[test]
    fn answers_with_the_same_reply_differ_by_their_events_and_timers() {
        let set = Effect::Set {
            due: START_SECONDS * SECOND + SECOND / 2,
            command: "ring {}".into(),
        };
        let one = with(&[emit("1"), set]);
        for (other, shown) in [
            (with(&[emit("2")]), ("~ ready 1", "~ ready 2")),
            (
                with(&[emit("1")]),
                (
                    "@ ring {} is scheduled for second 0.5",
                    "no further event or timer",
                ),
            ),
        ] {
            assert_ne!(one, other);
            assert_eq!(
                one.format_difference(&other),
                (shown.0.into(), shown.1.into())
            );
        }
        assert_eq!(one.events().collect::<Vec<_>>(), [b"ready 1"]);
    }
}
