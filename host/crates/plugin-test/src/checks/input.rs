//! Checks that unusual input is either accepted or refused, and never causes a trap.

use coracle_contract::{Fault, MAX_TOPIC_BYTES, MethodKind, Schema, method_of};
use serde_json::{Map, Value};

use super::play::{of_timer, plugin_error, rule_of};
use super::steps::write_flaw;
use super::{Finding, MAX_FLAWS};
use crate::flaw::{Flaw, Rule};
use crate::history::{Call, Event, History, Kind};
use crate::subject::Lab;
use crate::typed;

/// The maximum number of inputs derived from the script, and also from the schema.
const MAX_GENERATED: usize = 400;

/// Inputs that programs often mishandle.
const UNUSUAL_INPUTS: &[&[u8]] = &[
    b"",
    b" ",
    b"\0",
    b"\xff\xfe",
    b"null",
    b"true",
    b"0",
    b"-1",
    b"1.5",
    b"1e400",
    b"18446744073709551615",
    b"170141183460469231731687303715884105728",
    b"\"",
    b"\"\"",
    b"\"\\ud800\"",
    b"[]",
    b"{}",
    b"[null]",
    b"{\"\":null}",
    b"{\"__proto__\":1}",
    b"nonsense",
    b"a b c d e f",
    b"{\"a\":",
];

/// Replacements for a number in an input.
const NUMBERS: [&str; 4] = ["0", "-1", "9223372036854775807", "x"];

/// Replacements for each argument of a method.
const ARGUMENTS: [&str; 7] = ["null", "\"\"", "-1", "0.5", "1e300", "[]", "{}"];

/// Replacements for a method's whole argument object.
const NO_ARGUMENTS: [&str; 5] = ["", " {}", " null", " {", r#" {"__proto__":1}"#];

/// The nesting depth of the deeply nested inputs.
const DEPTH: usize = 10_000;

pub(super) fn check(lab: &Lab, history: &History) -> Result<Finding, Fault> {
    let count = history.events.len();
    let at = history.after(count);
    let mut subject = history.replay(lab, count, 0)?;
    let Ok(mut state) = subject.snapshot(&at) else {
        return Ok(Finding::Skipped("there is no snapshot to compare"));
    };
    let (mut flaws, mut tried): (Vec<Flaw>, usize) = (Vec::new(), 0);
    for call in inputs(history).chain(method_inputs(lab.schema(), history)) {
        let seconds = history.events.last().map_or(0, |last| last.seconds);
        let event = Event::new(call, at.index + 1, seconds);
        tried += 1;
        let call = event.call.clone();
        let answered = event.run(&mut subject, 0);
        let saved = answered.and_then(|answer| Ok((answer, subject.snapshot(&at)?)));
        let flaw = match saved {
            Ok((answer, now)) => {
                let before = std::mem::replace(&mut state, now);
                let violated_rule = answer.unchanged_rule.filter(|_| before != state);
                of_timer(&answer, call.clone())
                    .or_else(|| violated_rule.map(|rule| write_flaw(rule, call, &before, &state)))
            }
            Err(fault) => {
                subject = history.replay(lab, count, 0)?;
                state = subject.snapshot(&at)?;
                Some(Flaw {
                    rule: rule_of(&fault, Rule::Input),
                    call: Some(call),
                    values: None,
                    detail: Some(plugin_error(fault)?),
                })
            }
        };
        // Report each rule only once, because later violations usually have the same cause.
        flaws.extend(flaw.filter(|flaw| flaws.iter().all(|first| first.rule != flaw.rule)));
        if flaws.len() == MAX_FLAWS {
            break;
        }
    }
    // Check the pending timers, unless the script's own timers already fail, which was reported earlier.
    if flaws.is_empty()
        && let Some(flaw) = subject.check_pending()?
        && history.replay(lab, count, 0)?.check_pending()?.is_none()
    {
        let call = Some(Call::generated(Kind::Wait, "a time after the odd input"));
        flaws.push(Flaw { call, ..flaw });
    }
    Ok(Finding::of(flaws, || {
        format!("{tried} unusual commands and queries are handled without a trap")
    }))
}

fn inputs(history: &History) -> impl Iterator<Item = Call> {
    let deep = ["[".repeat(DEPTH), "{\"a\":".repeat(DEPTH)];
    let long = "a".repeat(64 << 10);
    let odd = UNUSUAL_INPUTS.iter().map(|text| text.to_vec());
    let large = deep.into_iter().chain([long]).map(String::into_bytes);
    let fixed = odd.chain(large).flat_map(|text| {
        [Kind::Command, Kind::Query].map(|kind| Call::generated(kind, text.clone()))
    });
    let mut seen = std::collections::BTreeSet::new();
    let generated: Vec<Call> = calls(history)
        .flat_map(|call| {
            let texts = mutations(&call.text).into_iter();
            texts.map(|text| Call::generated(call.kind, text))
        })
        .filter(|call| seen.insert((call.kind, call.text.clone())))
        .take(MAX_GENERATED)
        .collect();
    fixed.chain(generated)
}

/// Returns the script's commands and queries.
fn calls(history: &History) -> impl Iterator<Item = &Call> {
    let calls = history.events.iter().map(|event| &event.call);
    calls.filter(|call| matches!(call.kind, Kind::Command | Kind::Query))
}

/// Generates unusual calls to each method, based on its first call in the script or on sample arguments.
fn method_inputs(schema: Option<&Schema>, history: &History) -> Vec<Call> {
    let methods = schema.into_iter().flat_map(Schema::public);
    let generated = methods.flat_map(|method| {
        let kind = match method.kind {
            MethodKind::Query => Kind::Query,
            _ => Kind::Command,
        };
        let name = &method.name;
        let own = calls(history).filter(|call| method_of(&call.text) == name.as_bytes());
        let mut given = own.map(|call| serde_json::from_slice(&call.text[name.len()..]));
        let sample = typed::arguments(method);
        let given = given.find_map(Result::ok).unwrap_or_else(|| sample.clone());
        let bare = NO_ARGUMENTS.map(str::to_owned).into_iter();
        let bare = bare.chain([format!(" {}", Value::Object(sample))]);
        let texts = bare.chain(with_odd_arguments(&given));
        texts.map(move |rest| Call::generated(kind, format!("{name}{rest}")))
    });
    generated.take(MAX_GENERATED).collect()
}

/// Returns variants of the arguments that each have one unusual value. Each variant starts with a space.
fn with_odd_arguments(given: &Map<String, Value>) -> Vec<String> {
    let values = ARGUMENTS.iter().filter_map(|text| text.parse().ok());
    // Machines often build topics from arguments, and these strings are invalid in a topic.
    let invalid_topics = ["a\nb".to_owned(), "\u{e9}".repeat(MAX_TOPIC_BYTES / 2 + 1)];
    let mut all = Vec::new();
    for value in values.chain(invalid_topics.map(Value::String)) {
        for name in given.keys() {
            let mut arguments = given.clone();
            arguments.insert(name.clone(), value.clone());
            all.push(format!(" {}", Value::Object(arguments)));
        }
    }
    all
}

/// Returns variants of an input that are truncated or have their first number replaced.
fn mutations(text: &[u8]) -> Vec<Vec<u8>> {
    let mut all = vec![text[..text.len() / 2].to_vec()];
    if let Some((_, cut)) = text.split_last() {
        all.push(cut.to_vec());
    }
    if let Some(space) = text.iter().rposition(|byte| *byte == b' ') {
        all.push(text[..space].to_vec());
    }
    let is_digit = |byte: &u8| byte.is_ascii_digit();
    if let Some(from) = text.iter().position(is_digit) {
        let digits = text[from..]
            .iter()
            .take_while(|byte| is_digit(byte))
            .count();
        let other =
            |number: &str| [&text[..from], number.as_bytes(), &text[from + digits..]].concat();
        all.extend(NUMBERS.map(other));
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn inputs_are_altered_where_programs_trip() {
        let all = mutations(b"put 12 34");
        let texts: Vec<&str> = all
            .iter()
            .filter_map(|bytes| std::str::from_utf8(bytes).ok())
            .collect();
        assert_eq!(texts[..3], ["put ", "put 12 3", "put 12"]);
        assert!(texts.contains(&"put -1 34"), "{texts:?}");
        assert_eq!(mutations(b""), [b""]);
    }

    #[test]
    fn each_argument_gets_each_odd_value() {
        let given = serde_json::from_str(r#"{"a":1,"b":"x"}"#).expect("an object");
        let all = with_odd_arguments(&given);
        assert_eq!(all[..2], [r#" {"a":null,"b":"x"}"#, r#" {"a":1,"b":null}"#]);
        assert_eq!(all.len(), 2 * (ARGUMENTS.len() + 2));
        assert!(
            all.contains(&r#" {"a":1,"b":"a\nb"}"#.to_owned()),
            "{all:?}"
        );
    }
}
