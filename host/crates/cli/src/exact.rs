//! Formats JSON from plugins without rounding numbers that have more digits than a `Value` can hold.

use std::collections::BTreeMap;

use serde_json::Value;
use serde_json::value::RawValue;

/// Formats JSON on one line, with fields sorted by name and numbers exactly as written.
///
/// If a `Value` cannot represent the JSON, as with an unpaired surrogate, only the line breaks are replaced.
pub(super) fn line(json: &RawValue) -> String {
    let text = json.get();
    // Parsing as a `Value` first also bounds the recursion depth of `normalize`.
    let tidy = serde_json::from_str::<Value>(text).and_then(|_| normalize(text));
    tidy.unwrap_or_else(|_| text.replace(['\n', '\r'], " "))
}

fn normalize(json: &str) -> serde_json::Result<String> {
    let mut parts = Vec::new();
    match json.as_bytes().first() {
        Some(b'{') => {
            for (name, value) in serde_json::from_str::<BTreeMap<String, &RawValue>>(json)? {
                parts.push(format!("{}:{}", Value::from(name), normalize(value.get())?));
            }
            Ok(format!("{{{}}}", parts.join(",")))
        }
        Some(b'[') => {
            for item in serde_json::from_str::<Vec<&RawValue>>(json)? {
                parts.push(normalize(item.get())?);
            }
            Ok(format!("[{}]", parts.join(",")))
        }
        Some(b'"') => Ok(serde_json::from_str::<Value>(json)?.to_string()),
        _ => Ok(json.to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shown(json: &str) -> String {
        line(serde_json::from_str::<&RawValue>(json).expect(json))
    }

    #[test]
    fn numbers_keep_their_digits() {
        let json = "{\"b\": [18446744073709551617, 0.10000000000000000001],\n\"a\": \"\\u00e9\"}";
        let tidy = "{\"a\":\"\u{e9}\",\"b\":[18446744073709551617,0.10000000000000000001]}";
        assert_eq!(shown(json), tidy);
    }

    #[test]
    fn what_no_value_holds_stays_as_it_was_written() {
        let deep = "[".repeat(200) + &"]".repeat(200);
        for json in [r#"["\ud83d", 1]"#, "1e999", deep.as_str()] {
            assert_eq!(shown(json), json);
        }
    }
}
