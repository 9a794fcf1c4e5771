//! Parses and matches a step's expectations: a result, a refusal, "not yet", an event or a message.

use std::collections::BTreeMap;

use serde_json::value::RawValue;

use crate::escape::{Extent, read, unescape};
use crate::invocation::CallError;
use crate::kept::{Form, Kept};

/// The markers that start an expectation line.
pub(super) const MARKS: [char; 5] = ['=', '!', '?', '~', '>'];

/// One expectation line of a script.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Expected {
    /// The marker: `=` for a result, `!` a refusal, `?` "not yet", `~` an event, or `>` a message.
    pub(crate) mark: char,
    pub(crate) text: Vec<u8>,
    /// Whether the line ends in `...`, so that `text` only has to match a prefix.
    pub(super) open: bool,
    /// The text under the legacy escaping rules. Scripts for earlier releases double the backslashes inside JSON.
    pub(super) former: Option<Vec<u8>>,
    /// The original text after the marker.
    written: String,
}

impl Expected {
    /// Reads a line without its indentation.
    pub(super) fn parse(line: &str) -> Option<Self> {
        let mark = line.chars().next().filter(|mark| MARKS.contains(mark))?;
        match &line[1..] {
            "" => Some(Self::new(mark, "")),
            rest => Some(Self::new(mark, rest.strip_prefix(char::is_whitespace)?)),
        }
    }

    fn new(mark: char, written: &str) -> Self {
        let (text, known) = match written.strip_suffix("...") {
            Some(beginning) => (beginning, Extent::Prefix),
            None => (written, Extent::All),
        };
        let bytes = match split(mark, text) {
            // Decode the data separately, because it may be a JSON value by itself.
            Some((topic, data)) => [unescape(topic.as_bytes()), read(data, known)].join(&b' '),
            None => read(text, known),
        };
        Self {
            mark,
            text: bytes,
            open: known == Extent::Prefix,
            former: matches!(mark, '=' | '!').then(|| unescape(text.as_bytes())),
            written: written.to_owned(),
        }
    }

    /// Substitutes variables. If the machine has methods, results and event data are treated as JSON.
    pub(crate) fn with(&self, kept: &Kept, has_methods: bool) -> Result<Self, CallError> {
        let data = if has_methods { Form::Json } else { Form::Mixed };
        let written = match (self.mark, split(self.mark, &self.written)) {
            ('=', _) => kept.insert(&self.written, data)?,
            (_, Some((topic, rest))) => {
                [kept.insert(topic, Form::Text)?, kept.insert(rest, data)?].join(" ")
            }
            _ => kept.insert(&self.written, Form::Text)?,
        };
        Ok(match written == self.written {
            true => self.clone(),
            false => Self {
                former: None,
                ..Self::new(self.mark, &written)
            },
        })
    }

    pub(crate) fn fits(&self, mark: char, text: &[u8]) -> bool {
        let same = |wanted: &Vec<u8>| match self.open {
            true => text.starts_with(wanted),
            false => text == wanted,
        };
        mark == self.mark && (same(&self.text) || self.former.as_ref().is_some_and(same))
    }

    /// Returns whether a result, event or message matches, ignoring JSON whitespace and field order.
    pub(crate) fn fits_as_json(&self, mark: char, text: &[u8]) -> bool {
        let read = |text: &[u8]| {
            let topic = match mark {
                '=' => 0,
                _ => head_length(mark, text)?,
            };
            let data: serde_json::Value = serde_json::from_slice(&text[topic..]).ok()?;
            let raw: &RawValue = serde_json::from_slice(&text[topic..]).ok()?;
            Some(((text[..topic].to_vec(), data), raw.to_owned()))
        };
        let is_equal = || {
            let both = read(text).zip(read(&self.text));
            both.is_some_and(|(one, other)| one.0 == other.0 && has_same_digits(&one.1, &other.1))
        };
        self.fits(mark, text) || mark == self.mark && is_equal()
    }
}

/// Returns the length of the text before the data: an event's topic, or a message's link and method.
fn head_length(mark: char, text: &[u8]) -> Option<usize> {
    let mut blanks = (0..text.len()).filter(|at| text[*at] == b' ');
    match mark {
        '~' => blanks.next(),
        '>' => blanks.nth(1),
        _ => None,
    }
}

fn split(mark: char, text: &str) -> Option<(&str, &str)> {
    let head = head_length(mark, text.as_bytes())?;
    Some((&text[..head], &text[head + 1..]))
}

/// Compares the exact digits of the integers in two otherwise equal JSON values. `Value` rounds integers beyond 64
/// bits.
fn has_same_digits(one: &RawValue, other: &RawValue) -> bool {
    let is_whole = |text: &str| {
        text.bytes()
            .all(|byte| byte == b'-' || byte.is_ascii_digit())
    };
    if is_whole(one.get()) && is_whole(other.get()) {
        return one.get() == other.get();
    }
    let mut pairs = parts(one).into_iter().zip(parts(other));
    pairs.all(|(one, other)| has_same_digits(one, other))
}

/// Returns the items of a list, or the values of an object in key order.
fn parts(json: &RawValue) -> Vec<&RawValue> {
    if let Ok(fields) = serde_json::from_str::<BTreeMap<String, &RawValue>>(json.get()) {
        return fields.into_values().collect();
    }
    serde_json::from_str(json.get()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_digit_of_a_large_number_counts() {
        for (mark, topic) in [('=', ""), ('~', "paid "), ('>', "billing charge ")] {
            let written = format!(r#"{topic}{{"b": [100000000000000000001], "a": 1.50}}"#);
            let expected = Expected::new(mark, &written);
            let fits = |number: &str| {
                let text = format!(r#"{topic}{{"a":1.5,"b":[{number}]}}"#);
                expected.fits_as_json(mark, text.as_bytes())
            };
            assert!(fits("100000000000000000001"));
            assert!(!fits("100000000000000000002"));
        }
    }
}
