//! Formats commands, outcomes and counts for output.

use coracle_contract::printable;
use coracle_driver::payload::Batch;
use coracle_driver::task::{Answer, NotApplied, Outcome};
use serde_json::{Map, Value};

use super::console;

/// Returns the label of a command's outcome, and the fsm's reply.
fn label_and_reply(answer: &Answer) -> (String, &[u8]) {
    let outcome = match answer {
        Answer::Applied { replayed: true, .. } | Answer::Forgotten { .. } => {
            return ("repeated".into(), &[]);
        }
        Answer::Applied { outcome, .. } => outcome,
        Answer::NotApplied(why) => return (refusal(why), &[]),
        _ => return ("unknown".into(), &[]),
    };
    match outcome {
        Outcome::Ok(reply) => ("ok".into(), reply),
        Outcome::Refused(reply) => ("refused".into(), reply),
        Outcome::Failed(class) => (class.to_string(), &[]),
        Outcome::NotYet(topic) => ("not-yet".into(), topic),
        Outcome::BadCall(words) => ("bad-call".into(), words),
        Outcome::Done => ("done".into(), &[]),
        Outcome::Skipped => ("skipped".into(), &[]),
        Outcome::HostEntryFailed {
            step,
            class,
            message,
        } => match class {
            Some(class) => (format!("{step} failed: {class}"), message),
            None => (format!("{step} refused"), message),
        },
    }
}

fn refusal(why: &NotApplied) -> String {
    match why {
        NotApplied::OutOfOrder => "not-its-turn".into(),
        NotApplied::SessionEnded => "session-ended".into(),
        NotApplied::KeyReused => "key-reused".into(),
        NotApplied::Suspended { .. } => "suspended".into(),
        NotApplied::Paused => "paused".into(),
        NotApplied::TooLarge { bytes, limit } => {
            format!("too-large: {bytes} bytes, the limit is {limit}")
        }
        NotApplied::Unavailable { reason } => format!("unavailable: {reason}"),
        other => format!("{other:?}"),
    }
}

/// Formats a command's outcome as one line.
pub(super) fn outcome(answer: &Answer) -> String {
    match label_and_reply(answer) {
        (word, []) => word,
        (word, reply) => format!("{word}: {}", text(reply)),
    }
}

/// Adds the JSON fields of a command's outcome: `outcome`, and `reply` or `reply_base64`.
pub(super) fn add_outcome_fields(object: &mut Map<String, Value>, answer: &Answer) {
    let (word, reply) = label_and_reply(answer);
    object.insert("outcome".into(), word.into());
    console::add_reply_fields(object, reply);
}

/// Describes a group by its number.
pub(super) fn group(group: u64) -> String {
    match group {
        0 => "the directory".to_owned(),
        group => format!("group {group}"),
    }
}

/// Formats a number with its noun, which gets an "s" unless the number is 1.
pub(super) fn count(number: u64, noun: &str) -> String {
    let ending = if number == 1 { "" } else { "s" };
    format!("{number} {noun}{ending}")
}

/// Converts untrusted bytes to text that is safe to print on a terminal.
pub(super) fn text(bytes: &[u8]) -> String {
    printable(&String::from_utf8_lossy(bytes)).into_owned()
}

/// Adds bytes to a JSON object as `NAME`, or as `NAME_base64` if they are not UTF-8.
pub(super) fn add_bytes_field(object: &mut Map<String, Value>, name: &str, bytes: &[u8]) {
    let mut reply = Map::new();
    console::add_reply_fields(&mut reply, bytes);
    for (key, value) in reply {
        object.insert(key.replace("reply", name), value);
    }
}

/// Adds the JSON fields of a command: `command` or `command_base64`, and `caller`.
pub(super) fn add_command_fields(object: &mut Map<String, Value>, batch: &Batch, ordinal: usize) {
    add_bytes_field(object, "command", batch.body(ordinal));
    if let Some(caller) = batch.caller(ordinal) {
        object.insert("caller".into(), String::from_utf8_lossy(caller).into());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_one_of_a_thing_is_singular() {
        let rows = [0, 1, 2].map(|number| count(number, "row"));
        assert_eq!(rows, ["0 rows", "1 row", "2 rows"]);
    }
}
