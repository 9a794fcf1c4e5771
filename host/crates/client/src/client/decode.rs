//! Decodes JSON from plugins, whose languages allow strings and numbers that Rust's types cannot represent.

use std::borrow::Cow;
use std::collections::BTreeMap;

use data_encoding::BASE64;
use serde::de::DeserializeOwned;
use serde_json::value::RawValue;

use crate::{ClientError, FsmEvent};

/// The maximum length of a number, including any decimal point, that a `Value` always represents exactly.
const MAX_EXACT_DIGITS: usize = 16;

/// Deserializes JSON. Unpaired surrogates become U+FFFD, unless `T` accepts them.
pub(super) fn value<T: DeserializeOwned>(json: &[u8]) -> serde_json::Result<T> {
    serde_json::from_slice(json).or_else(|_| serde_json::from_slice(&replace_lone_surrogates(json)))
}

/// Deserializes an event. Data that a `Value` cannot represent is returned as base64, because an error would block
/// every watch at this event.
pub(super) fn event(json: &[u8]) -> serde_json::Result<FsmEvent> {
    let read = match value(json) {
        Ok(event) if !has_long_number(json) => return Ok(event),
        other => other,
    };
    let mut members: BTreeMap<String, &RawValue> = serde_json::from_slice(json)?;
    let Some(data) = members.remove("data").map(RawValue::get) else {
        return read;
    };
    let is_exact = read.is_ok() && !has_long_number(data.as_bytes());
    let mut event = match read {
        Ok(event) => event,
        Err(_) => FsmEvent {
            data_base64: Some(BASE64.encode(data.as_bytes())),
            ..serde_json::from_slice(&serde_json::to_vec(&members)?)?
        },
    };
    event.exact = (!is_exact).then(|| data.to_owned());
    Ok(event)
}

/// Returns whether `json` may contain a number that a `Value` would round. Digits in strings cause false positives.
fn has_long_number(json: &[u8]) -> bool {
    let mut runs = json.split(|byte| !byte.is_ascii_digit() && *byte != b'.');
    runs.any(|run| run.len() > MAX_EXACT_DIGITS)
}

impl FsmEvent {
    /// Deserializes the event's data. Unlike [`data`](Self::data), preserves the full precision of numbers.
    ///
    /// # Errors
    ///
    /// Fails if the data does not match `T`.
    pub fn data_as<T: DeserializeOwned>(&self) -> Result<T, ClientError> {
        let read = match &self.exact {
            Some(json) => value(json.as_bytes()),
            None => value(self.data.to_string().as_bytes()),
        };
        let topic = &self.topic;
        read.map_err(|error| {
            ClientError::Request(format!(
                "an event on topic {topic:?} does not match the requested type: {error}"
            ))
        })
    }
}

/// Replaces unpaired surrogate escapes with U+FFFD. Duplicates code in `coracle-contract`, on which this crate must not
/// depend.
fn replace_lone_surrogates(json: &[u8]) -> Cow<'_, [u8]> {
    let unit = |at: usize| {
        let digits = json.get(at..at + 6)?.strip_prefix(b"\\u")?;
        u16::from_str_radix(str::from_utf8(digits).ok()?, 16).ok()
    };
    let (mut whole, mut at) = (Cow::Borrowed(json), 0);
    while let Some(found) = json.iter().skip(at).position(|byte| *byte == b'\\') {
        at += found;
        at += match (unit(at), unit(at + 6)) {
            (Some(0xd800..0xdc00), Some(0xdc00..0xe000)) => 12,
            (Some(0xd800..0xe000), _) => {
                whole.to_mut()[at + 2..at + 6].copy_from_slice(b"fffd");
                6
            }
            _ => 2,
        };
    }
    whole
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with_data(data: &str) -> FsmEvent {
        let json = format!(r#"{{"topic":"t","data":{data},"index":4,"time_ms":5,"cursor":"c"}}"#);
        event(json.as_bytes()).expect(data)
    }

    #[test]
    fn an_event_keeps_the_digits_that_a_value_would_round() {
        let large = with_data("18446744073709551617").data_as::<u128>();
        assert_eq!(large, Ok(u128::from(u64::MAX) + 2));
        for text in ["0.10000000000000000001", "1e999", "7"] {
            let exact = with_data(text).data_as::<Box<RawValue>>();
            assert_eq!(exact.expect(text).get(), text);
        }
        assert!(with_data("7").data_as::<String>().is_err());
    }

    #[test]
    fn no_data_stops_a_watch() {
        let cut = with_data(r#""\ud83d\ude80\\ud83d\ud83d""#);
        assert_eq!(cut.data, "\u{1f680}\\ud83d\u{fffd}");
        for data in ["1e999".to_owned(), "[".repeat(200) + &"]".repeat(200)] {
            let event = with_data(&data);
            assert_eq!(event.data_base64, Some(BASE64.encode(data.as_bytes())));
            assert_eq!(event.index, 4);
        }
    }
}
