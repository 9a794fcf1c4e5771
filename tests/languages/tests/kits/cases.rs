//! Reads the shared cases, and compares outcomes with them. `kits/README.md` describes the format.

use std::fs;

use serde_json::Value;

use super::source;

const FILES: [&str; 4] = ["methods", "tables", "messages", "upgrades"];

pub(super) fn cases_of(machine: &str) -> Vec<Value> {
    let cases = FILES.into_iter().flat_map(|name| {
        let text = fs::read_to_string(source(&format!("cases/{name}.json"))).expect("the cases");
        serde_json::from_str::<Vec<Value>>(&expand_repetitions(&text)).expect("JSON")
    });
    cases.filter(|case| case["machine"] == machine).collect()
}

/// Replaces `<x*3>` with `xxx`.
fn expand_repetitions(text: &str) -> String {
    let parts = text.split(['<', '>']).enumerate();
    let parts = parts.map(|(number, part)| match part.split_once('*') {
        Some((unit, count)) if number % 2 == 1 => unit.repeat(count.parse().expect("a count")),
        _ => part.to_owned(),
    });
    parts.collect()
}

pub(super) fn steps(case: &Value) -> &[Value] {
    case["steps"].as_array().expect("a list")
}

#[track_caller]
pub(super) fn check(who: &str, case: &Value, step: &Value, seen: &Value) {
    assert!(
        fits(seen, &step["then"]),
        "{who}, {}:\n{:.2000}\nhad the outcome {:.2000}",
        case["name"],
        step.to_string(),
        seen.to_string()
    );
}

fn fits(seen: &Value, wanted: &Value) -> bool {
    match (seen, wanted) {
        (_, Value::String(pattern)) if pattern.ends_with("...") => {
            let (text, part) = (seen.as_str().unwrap_or_default(), pattern.trim_matches('.'));
            text.starts_with(part) || (pattern.starts_with("...") && text.contains(part))
        }
        (Value::Object(seen), Value::Object(wanted)) => {
            let has = |key: &String| seen.get(key).is_some_and(|value| fits(value, &wanted[key]));
            seen.len() == wanted.len() && wanted.keys().all(has)
        }
        (Value::Array(seen), Value::Array(wanted)) => {
            let mut pairs = seen.iter().zip(wanted);
            seen.len() == wanted.len() && pairs.all(|(seen, wanted)| fits(seen, wanted))
        }
        _ => seen == wanted,
    }
}
