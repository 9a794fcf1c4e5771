//! Variables in the steps of cases, and the patterns that answers have to fit.
//!
//! In both, `"$name"` is the value of a variable, and `{"$text": N}` is a text of N letters. An object in a pattern
//! names only the members that matter; an `error` always does. Further patterns:
//!
//! | pattern | what fits it |
//! |---|---|
//! | `"?name"` | anything but null, which the variable then has |
//! | `{"$has": TEXT}`, `{"$lacks": TEXT}` | a text with this in it, or without |
//! | `{"$any_of": [..]}` | one of these |
//! | `{"$at_least": [..]}`, `{"$at_most": [..]}` | a number, against the sum of these |
//! | `{"$one": PATTERN}`, `{"$none": PATTERN}` | a list with an item that fits, or without |
//! | `{"$range": [A, B]}` | the list of all numbers from A to B |

use std::collections::BTreeMap;

use serde_json::{Value, json};

#[derive(Default)]
pub(crate) struct Variables(BTreeMap<String, Value>);

impl Variables {
    pub(crate) fn set(&mut self, name: &str, value: impl Into<Value>) {
        self.0.insert(name.to_owned(), value.into());
    }

    pub(crate) fn filled(&self, value: &Value) -> Value {
        if let Some(name) = value.as_str().and_then(|text| text.strip_prefix('$')) {
            let known = self.0.get(name).cloned();
            return known.unwrap_or_else(|| panic!("there is no variable {name}"));
        }
        if let Some(length) = value["$text"].as_u64() {
            return "x".repeat(length as usize).into();
        }
        match value {
            Value::Array(items) => items.iter().map(|item| self.filled(item)).collect(),
            Value::Object(all) => all
                .iter()
                .map(|field| (field.0, self.filled(field.1)))
                .collect(),
            other => other.clone(),
        }
    }

    /// `pattern` has been [filled](Self::filled).
    pub(crate) fn fits(&mut self, pattern: &Value, value: &Value) -> bool {
        if let Some(name) = pattern.as_str().and_then(|text| text.strip_prefix('?')) {
            self.set(name, value.clone());
            return !value.is_null();
        }
        match (pattern, value) {
            (Value::Array(wanted), Value::Array(items)) => {
                let mut pairs = wanted.iter().zip(items);
                wanted.len() == items.len() && pairs.all(|(wanted, item)| self.fits(wanted, item))
            }
            (Value::Object(wanted), _) => {
                let is_as_expected = wanted.contains_key("error") || value["error"].is_null();
                let mut members = wanted.iter();
                is_as_expected && members.all(|(name, wanted)| self.holds(name, wanted, value))
            }
            _ => pattern == value,
        }
    }

    fn holds(&mut self, name: &str, wanted: &Value, value: &Value) -> bool {
        let items = || wanted.as_array().expect("a list").iter();
        let number = |value: &Value| value.as_u64().expect("a number");
        let sum = || items().map(number).sum::<u64>();
        match name {
            "$has" | "$lacks" => {
                let part = wanted.as_str().expect("a text");
                value
                    .as_str()
                    .is_some_and(|text| text.contains(part) == (name == "$has"))
            }
            "$one" | "$none" => value.as_array().is_some_and(|all| {
                all.iter().any(|item| self.fits(wanted, item)) == (name == "$one")
            }),
            "$any_of" => items().any(|item| item == value),
            "$at_least" => value.as_u64().is_some_and(|actual| actual >= sum()),
            "$at_most" => value.as_u64().is_some_and(|actual| actual <= sum()),
            "$range" => *value == Value::from_iter(number(&wanted[0])..=number(&wanted[1])),
            _ => value
                .get(name)
                .is_some_and(|field| self.fits(wanted, field)),
        }
    }
}

#[test]
fn what_differs_does_not_fit() {
    let answer = json!({"n": 3, "text": "boat", "list": [1, 2, 3], "none": null});
    let fits = |pattern: &Value| Variables::default().fits(pattern, &answer);
    for (name, right, wrong) in [
        ("n", json!(3), json!(4)),
        ("n", json!({"$any_of": [2, 3]}), json!({"$any_of": [2]})),
        ("n", json!({"$at_most": [2, 1]}), json!({"$at_most": [2]})),
        ("n", json!({"$at_least": [3]}), json!({"$at_least": [3, 1]})),
        ("text", json!({"$has": "oa"}), json!({"$has": "ao"})),
        ("text", json!({"$lacks": "ao"}), json!({"$lacks": "oa"})),
        ("list", json!({"$range": [1, 3]}), json!({"$range": [1, 4]})),
        ("list", json!([1, "?n", 3]), json!([1, 2])),
        ("list", json!({"$one": 2}), json!({"$one": 4})),
        ("list", json!({"$none": 4}), json!({"$none": 2})),
        ("none", json!(null), json!("?n")),
    ] {
        assert!(fits(&json!({name: right})), "{name}: {right}");
        assert!(!fits(&json!({name: wrong})), "{name}: {wrong}");
    }
    assert!(!fits(&json!({"absent": null})));
    assert!(!Variables::default().fits(&json!({}), &json!({"error": "Unknown"})));
}
