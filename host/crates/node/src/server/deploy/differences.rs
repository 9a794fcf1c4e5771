//! Formats the differences in behaviour between two plugins, for plans.
//!
//! A *plan* is the report of a dry run of an upgrade or rollback. A *replay* applies logged commands with both plugins
//! and compares the results.

use coracle_client::{Differences, OtherAnswer, OtherValue, Replayed};
use coracle_contract::{Message, printable};
use coracle_driver::fsm::{
    Comparison, Difference, DifferenceSummary, FinalDifferences, TimerState, ValueDifference,
};
use coracle_driver::task::Outcome;
use coracle_proto::Index;

use crate::server::time::NANOS_PER_MILLI;

/// The maximum length of guest text that is shown or stored.
const MAX_TEXT_BYTES: usize = 200;

/// Summarizes a replay of the entries in `after + 1..=through`.
pub(super) fn replayed(
    (after, through): (Index, Index),
    found: &Comparison,
    final_differences: FinalDifferences,
) -> Replayed {
    let mut shown = Replayed::default();
    (shown.from, shown.through) = (after + 1, through);
    (shown.commands, shown.left_out) = (found.commands, found.left_out);
    shown.differences = found.differences;
    shown.examples = found.examples.iter().map(answer).collect();
    shown.fired_timers = Some(list_differences(
        &found.timers,
        |difference| (Some(difference.at.0), preview(&difference.at.1)),
        |result| outcome(Some(result)),
    ));
    shown.pending_timers = Some(list_differences(
        &final_differences.timers,
        |difference| (None, preview(&difference.at)),
        timer,
    ));
    shown.events = Some(list_differences(
        &found.events,
        |difference| {
            let event = difference.was.as_ref().or(difference.would_be.as_ref());
            (
                Some(difference.at),
                event.map(|event| preview(&event.0)).unwrap_or_default(),
            )
        },
        |(topic, data)| format!("{} {}", preview(topic), preview(data)),
    ));
    let link = |difference: &ValueDifference<Index, Message>| {
        let sent = difference.was.as_ref().or(difference.would_be.as_ref());
        (
            Some(difference.at),
            sent.map(|message| preview(&message.link))
                .unwrap_or_default(),
        )
    };
    shown.sends =
        Some(list_differences(&found.sends, link, message)).filter(|sends| sends.count > 0);
    shown.deliveries = Some(found.deliveries).filter(|count| *count > 0);
    match final_differences.state {
        Ok(state) => shown.state = Some(values(&state)),
        Err(reason) => shown.no_state = Some(preview(reason)),
    }
    shown
}

pub(super) fn values(found: &DifferenceSummary<String, String>) -> Differences {
    list_differences(
        found,
        |difference| (None, difference.at.clone()),
        String::clone,
    )
}

/// Describes each kind of difference that a rollback by replay would cause, other than changed answers.
pub(super) fn losses(replay: &Replayed) -> Vec<String> {
    let kinds = [
        ("values of the state", &replay.state),
        ("outcomes of timers", &replay.fired_timers),
        ("pending timers", &replay.pending_timers),
        ("events", &replay.events),
    ];
    let lines = kinds
        .into_iter()
        .filter_map(|(what, differences)| loss(what, differences.as_ref()?));
    let unknown = replay.no_state.iter();
    let unknown =
        unknown.map(|reason| format!("the state may differ, and cannot be compared: {reason}"));
    lines.chain(unknown).collect()
}

/// Returns why a rollback by replay is impossible even if the user accepts its losses, or `None` if it is possible.
pub(super) fn irrevocable(replay: &Replayed) -> Option<String> {
    let sends = replay.sends.iter().filter_map(|found| {
        let first = found.examples.first()?;
        let [was, would_be] =
            [&first.was, &first.would_be].map(|value| value.as_deref().unwrap_or("none"));
        Some(format!(
            "messages sent would differ: {}, such as `{was}`, which would be `{would_be}`",
            found.count
        ))
    });
    let deliveries = replay
        .deliveries
        .map(|count| format!("outcomes of messages received would differ: {count}"));
    let all = Vec::from_iter(sends.chain(deliveries)).join("; ");
    let hint = "`coracle fsm history` shows whether a rollback with `--code` is available";
    (!all.is_empty()).then(|| {
        format!(
            "{all}; other fsms or webhooks may already have acted on the originals; \
         {hint}"
        )
    })
}

pub(super) fn loss(what: &str, found: &Differences) -> Option<String> {
    let (count, first) = (found.count, &found.examples.first()?.name);
    Some(format!("{what} would differ: {count}, such as `{first}`"))
}

/// Converts differences to the API's type. `place` returns an example's log index and name, and `value` formats its old
/// and new values.
fn list_differences<Place, Value>(
    found: &DifferenceSummary<Place, Value>,
    place: impl Fn(&ValueDifference<Place, Value>) -> (Option<Index>, String),
    value: impl Fn(&Value) -> String,
) -> Differences {
    let example = |difference: &ValueDifference<Place, Value>| {
        let mut shown = OtherValue::default();
        (shown.index, shown.name) = place(difference);
        shown.was = difference.was.as_ref().map(&value);
        shown.would_be = difference.would_be.as_ref().map(&value);
        shown
    };
    let mut shown = Differences::default();
    shown.count = found.count;
    shown.examples = found.examples.iter().map(example).collect();
    shown
}

fn message(message: &Message) -> String {
    let callback = message.callback.as_ref().map(|callback| {
        let when = if callback.takes_success {
            "then"
        } else {
            "bounced"
        };
        format!(" {when} {}", preview(&callback.command))
    });
    format!(
        "{} {}{}",
        preview(&message.link),
        preview(&message.command),
        callback.unwrap_or_default()
    )
}

fn timer(state: &TimerState) -> String {
    match state {
        TimerState::Due(time) => format!("due at {} ms", time / NANOS_PER_MILLI),
        TimerState::Stranded => "dormant, because its method does not exist".to_owned(),
        _ => "dormant".to_owned(),
    }
}

fn answer(difference: &Difference) -> OtherAnswer {
    let mut shown = OtherAnswer::default();
    (shown.index, shown.command) = (difference.index, preview(&difference.command));
    shown.was = outcome(Some(&difference.was));
    shown.would_be = outcome(difference.would_be.as_ref());
    shown
}

fn outcome(outcome: Option<&Outcome>) -> String {
    match outcome {
        Some(Outcome::Ok(reply)) => format!("ok: {}", preview(reply)),
        Some(Outcome::Refused(reply)) => format!("refused: {}", preview(reply)),
        Some(Outcome::NotYet(topic)) => format!("not-yet: {}", preview(topic)),
        Some(Outcome::BadCall(words)) => format!("bad-call: {}", preview(words)),
        Some(Outcome::Failed(class)) => class.to_string(),
        _ => "not applied".to_owned(),
    }
}

/// Truncates untrusted bytes and converts them to printable text.
pub(super) fn preview(bytes: impl AsRef<[u8]>) -> String {
    let bytes = bytes.as_ref();
    let (first, rest) = bytes.split_at(bytes.len().min(MAX_TEXT_BYTES));
    let more = if rest.is_empty() { "" } else { "..." };
    format!("{}{more}", printable(&String::from_utf8_lossy(first)))
}
