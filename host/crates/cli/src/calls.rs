//! The commands and timers of a replayed log entry, with their outcomes and effects.

use bytes::Bytes;
use coracle_contract::{Effect, timer_call};
use coracle_driver::fsm::{Applied, Change, is_same_answer};
use coracle_driver::task::Answer;
use coracle_proto::Entry;
use serde_json::{Map, Value};

use super::display;
use super::times::format_timestamp;

/// A replayed log entry and its results.
#[derive(Debug, Clone)]
pub(super) struct ReplayedEntry {
    pub(super) entry: Entry,
    /// One result per command or timer, or a single result for an entry that the host created.
    pub(super) calls: Vec<Call>,
}

/// The outcome and effects of one command or timer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Call {
    /// The timer that fired, or `None` for a command, whose bytes are in the entry.
    pub(super) timer: Option<Timer>,
    pub(super) answer: Answer,
    pub(super) effects: Vec<Effect>,
}

/// A timer that has fired.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Timer {
    pub(super) command: Bytes,
    /// The due time, in nanoseconds since the Unix epoch.
    due: u64,
}

impl ReplayedEntry {
    pub(super) fn new(Applied { entry, answers }: Applied, changes: Vec<Change>) -> Self {
        let call = |timer, answer| Call {
            timer,
            answer,
            effects: Vec::new(),
        };
        let mut calls: Vec<_> = answers
            .into_iter()
            .map(|answer| call(None, answer))
            .collect();
        let own = calls.len();
        for change in changes {
            match change {
                Change::Fired {
                    command,
                    due,
                    outcome,
                } => {
                    let answer = Answer::Applied {
                        position: entry.id(),
                        outcome,
                        replayed: false,
                        detail: None,
                    };
                    let command = command.slice_ref(timer_call(&command));
                    calls.push(call(Some(Timer { command, due }), answer));
                }
                Change::Effect(ordinal, effect) => {
                    // The ordinals of timers start at 0 even if the entry has an outcome of its own, as an entry with
                    // link receipts does.
                    let first = if calls.len() > own { own } else { 0 };
                    if let Some(call) = calls.get_mut(first + ordinal) {
                        call.effects.push(effect);
                    }
                }
                _ => {}
            }
        }
        Self { entry, calls }
    }
}

impl Call {
    /// Returns whether two results are equal, ignoring the order of JSON fields in replies and events.
    pub(super) fn is_like(&self, other: &Self) -> bool {
        let is_same = match (&self.answer, &other.answer) {
            (
                Answer::Applied { outcome, .. },
                Answer::Applied {
                    outcome: other_outcome,
                    ..
                },
            ) if outcome != other_outcome => outcome.is_like(other_outcome),
            (one, other) => one == other,
        };
        let mut effects = self.effects.iter().zip(&other.effects);
        is_same
            && (&self.timer, self.effects.len()) == (&other.timer, other.effects.len())
            && effects.all(|pair| match pair {
                (
                    Effect::Emit { topic, data },
                    Effect::Emit {
                        topic: other_topic,
                        data: other_data,
                    },
                ) => topic == other_topic && is_same_answer(data, other_data),
                (one, other) => one == other,
            })
    }

    /// Adds the JSON fields of this call: the outcome, `timer` and `due` for a timer, and any `effects`.
    pub(super) fn members(&self, object: &mut Map<String, Value>) {
        if let Some(Timer { command, due }) = &self.timer {
            display::add_bytes_field(object, "timer", timer_call(command));
            object.insert("due".into(), (*due).into());
        }
        display::add_outcome_fields(object, &self.answer);
        if !self.effects.is_empty() {
            let effects = self.effects.iter().map(effect_object);
            object.insert("effects".into(), effects.collect());
        }
    }
}

/// Formats an effect as one line.
pub(super) fn effect_text(effect: &Effect) -> String {
    match effect {
        Effect::Emit { topic, data } => {
            format!("event {} {}", display::text(topic), display::text(data))
        }
        Effect::Set { due, command } | Effect::Add { due, command } => {
            let (command, due) = (
                display::text(timer_call(command)),
                format_timestamp(due / 1_000_000_000),
            );
            format!("timer {command} is set to {due}")
        }
        Effect::Cancel { command } => {
            format!("timer {} is cancelled", display::text(timer_call(command)))
        }
        Effect::Send(message) => {
            let (link, command) = (
                display::text(&message.link),
                display::text(&message.command),
            );
            let callback = message
                .callback
                .as_ref()
                .map_or_else(String::new, |callback| {
                    let when = if callback.takes_success {
                        "then"
                    } else {
                        "bounced"
                    };
                    format!(", {when} {}", display::text(&callback.command))
                });
            format!("message {link} {command}{callback}")
        }
    }
}

fn effect_object(effect: &Effect) -> Value {
    let mut object = Map::new();
    let kind = match effect {
        Effect::Emit { topic, data } => {
            display::add_bytes_field(&mut object, "topic", topic);
            display::add_bytes_field(&mut object, "data", data);
            "event"
        }
        Effect::Set { due, command } | Effect::Add { due, command } => {
            display::add_bytes_field(&mut object, "timer", timer_call(command));
            object.insert("due".into(), (*due).into());
            "set"
        }
        Effect::Cancel { command } => {
            display::add_bytes_field(&mut object, "timer", command);
            "cancel"
        }
        Effect::Send(message) => {
            display::add_bytes_field(&mut object, "link", &message.link);
            display::add_bytes_field(&mut object, "command", &message.command);
            if let Some(callback) = &message.callback {
                let when = if callback.takes_success {
                    "then"
                } else {
                    "bounced"
                };
                display::add_bytes_field(&mut object, when, &callback.command);
            }
            "send"
        }
    };
    object.insert("kind".into(), kind.into());
    object.into()
}

#[cfg(test)]
mod tests {
    use coracle_driver::task::Outcome;
    use coracle_proto::LogId;

    use super::*;

    fn call(reply: &str, event: &'static str) -> Call {
        Call {
            timer: None,
            answer: Answer::Applied {
                position: LogId { term: 1, index: 2 },
                outcome: Outcome::Ok(reply.into()),
                replayed: false,
                detail: None,
            },
            effects: vec![Effect::Emit {
                topic: "joined".into(),
                data: event.into(),
            }],
        }
    }

    #[test]
    fn calls_are_alike_in_any_order_of_fields() {
        let [one, reordered, wrong] = [r#"{"a":1,"b":2}"#, r#"{"b":2,"a":1}"#, r#"{"b":1,"a":2}"#];
        assert!(call(one, one).is_like(&call(reordered, reordered)));
        assert!(!call(one, one).is_like(&call(wrong, one)));
        assert!(!call(one, one).is_like(&call(one, wrong)));
    }
}
