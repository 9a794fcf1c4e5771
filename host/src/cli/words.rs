//! Entries of a log, and what became of them, in words.

use coracle_contract::{Digest, Limits, printable};
use coracle_driver::payload::{Batch, Body, Payload, decode};
use coracle_driver::task::{Answer, NotApplied, Outcome};
use coracle_proto::{Configuration, Entry, EntryKind};
use serde_json::{Map, Value};

use super::console;

/// What an entry holds.
#[derive(Debug)]
pub(crate) enum Content {
    /// Commands of clients.
    Commands(Batch),
    /// Something else, in words.
    Other(String),
}

/// Decodes an entry. Answers with the time of it as well, in nanoseconds since 1970, if it has one.
pub(crate) fn content(entry: &Entry) -> (Option<u64>, Content) {
    let payload = match entry.kind {
        EntryKind::Noop => return (None, Content::Other("(a leader began its term)".into())),
        EntryKind::Configuration => {
            let members = Configuration::decode(&entry.payload).map(|it| it.to_string());
            let text = members.unwrap_or_else(|error| error.to_string());
            return (None, Content::Other(format!("(members: {text})")));
        }
        EntryKind::Normal => decode(&entry.payload),
    };
    match payload {
        Ok(Payload { time, body, .. }) => (Some(time), of_body(body)),
        Err(error) => (None, Content::Other(format!("({error})"))),
    }
}

fn of_body(body: Body) -> Content {
    let short = |digest: &Digest| digest.to_string()[..12].to_owned();
    Content::Other(match body {
        Body::Commands(batch) => return Content::Commands(batch),
        Body::Create(spec) => format!("(created with plugin {})", short(&spec.plugin)),
        Body::Activate(spec) => format!(
            "(asked to go on with plugin {}{})",
            short(&spec.plugin),
            unusual(&spec.limits)
        ),
        Body::Checkpoint => "(snapshot)".into(),
        Body::Export => "(snapshot, for an export)".into(),
        Body::Epoch(epoch) => format!("(snapshot, and on in engine epoch {epoch})"),
        Body::Timers { .. } => "(timers)".into(),
        Body::Retire => "(removed)".into(),
        Body::Rewind => "(time is brought back)".into(),
        Body::Restore { image, .. } => format!("(asked to restore snapshot {})", short(&image)),
        Body::Rollback(it) => format!("(asked to roll back to plugin {})", short(&it.plugin)),
        Body::Skip { index } => format!("(entry {index} is skipped)"),
    })
}

/// The limits that differ from their defaults, each after a space.
fn unusual(limits: &Limits) -> String {
    let both = limits.by_name().zip(Limits::default().by_name());
    let unusual = both.filter(|(limit, default)| limit != default);
    unusual
        .map(|((name, value), _)| format!(" {}={value}", Limits::public_name(name)))
        .collect()
}

/// What became of a command: a word, and what the fsm said.
fn said(answer: &Answer) -> (String, &[u8]) {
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
        NotApplied::TooLarge { bytes, limit } => {
            format!("too-large: {bytes} bytes, {limit} are allowed")
        }
        NotApplied::Unavailable { reason } => format!("unavailable: {reason}"),
        other => format!("{other:?}"),
    }
}

/// What became of a command, on a line.
pub(super) fn outcome(answer: &Answer) -> String {
    match said(answer) {
        (word, []) => word,
        (word, reply) => format!("{word}: {}", text(reply)),
    }
}

/// The same for programs: `outcome`, with `reply` or `reply_base64`.
pub(super) fn outcome_members(object: &mut Map<String, Value>, answer: &Answer) {
    let (word, reply) = said(answer);
    object.insert("outcome".into(), word.into());
    console::reply_members(object, reply);
}

/// Anybody's bytes, as text that does nothing to a terminal.
pub(super) fn text(bytes: &[u8]) -> String {
    printable(&String::from_utf8_lossy(bytes)).into_owned()
}

/// Bytes for programs: the member `NAME`, or `NAME_base64` if they are not UTF-8.
pub(super) fn bytes_member(object: &mut Map<String, Value>, name: &str, bytes: &[u8]) {
    let mut reply = Map::new();
    console::reply_members(&mut reply, bytes);
    for (key, value) in reply {
        object.insert(key.replace("reply", name), value);
    }
}

/// A command for programs: `command` or `command_base64`, and who gave it.
pub(super) fn command_members(object: &mut Map<String, Value>, batch: &Batch, ordinal: usize) {
    bytes_member(object, "command", batch.body(ordinal));
    if let Some(caller) = batch.caller(ordinal) {
        object.insert("caller".into(), String::from_utf8_lossy(caller).into());
    }
}
