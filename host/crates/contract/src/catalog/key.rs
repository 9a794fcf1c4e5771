//! Converts table keys between their stored bytes (docs/reference/contract-tables.md) and the text that people read and
//! type.
//!
//! The conversion is lossless for any bytes, so every key in a message can be used to look up its row.

use std::fmt::{self, Write as _};

use serde_json::Value;

use crate::printable::printable;

const NULL: u8 = 1;
const FALSE: u8 = 2;
const TRUE: u8 = 3;
const NEGATIVE: u8 = 4;
const UNSIGNED: u8 = 5;
const BYTES: u8 = 6;
const STRING: u8 = 7;
/// Ends a string or bytes part.
const TERMINATOR: [u8; 2] = [0, 1];
/// Follows each zero byte within a string or bytes part.
const ESCAPE: u8 = 0xff;
/// The largest integer that every JSON parser reads exactly.
const MAX_SAFE_INTEGER: u64 = (1 << 53) - 1;

/// One part of a key. `Display` writes the part as JSON.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Part {
    Null,
    Boolean(bool),
    /// An integer below zero.
    Negative(i64),
    Unsigned(u64),
    /// Written as `{"hex":"00ff"}`.
    Bytes(Vec<u8>),
    String(String),
    /// Stored bytes that are not a valid part. Written as `{"raw":"00ff"}`.
    Raw(Vec<u8>),
}

/// Returns the parts as JSON, separated by commas: `"ann", 7`.
pub fn display(key: &[u8]) -> String {
    Vec::from_iter(decode(key).iter().map(Part::to_string)).join(", ")
}

/// Whether any of the encoded parts is null.
pub fn has_null(parts: &[u8]) -> bool {
    decode(parts).contains(&Part::Null)
}

/// Whether the bytes consist of valid parts only.
pub fn is_valid(key: &[u8]) -> bool {
    !decode(key).iter().any(|part| matches!(part, Part::Raw(_)))
}

/// Splits a stored key into its parts. This is the inverse of [`encode`].
pub fn decode(mut key: &[u8]) -> Vec<Part> {
    let mut parts = Vec::new();
    while !key.is_empty() {
        let (part, length) =
            first_part(key).unwrap_or_else(|| (Part::Raw(key.to_vec()), key.len()));
        parts.push(part);
        key = &key[length..];
    }
    parts
}

/// Returns the stored form of a key.
pub fn encode(parts: &[Part]) -> Vec<u8> {
    parts.iter().flat_map(Part::encode).collect()
}

/// Reads what [`display`] writes, with or without enclosing brackets. Returns `None` for any other text.
pub fn parse(text: &str) -> Option<Vec<Part>> {
    let values: Vec<Value> = serde_json::from_str(text)
        .or_else(|_| serde_json::from_str(&format!("[{text}]")))
        .ok()?;
    values.into_iter().map(Part::from_json).collect()
}

/// Returns what follows the first `count` parts, or `None` if the key has fewer parts.
pub(crate) fn skip_parts(key: &[u8], count: u32) -> Option<&[u8]> {
    (0..count).try_fold(key, |rest, _| {
        let length = match *rest.first()? {
            NULL | FALSE | TRUE => 1,
            NEGATIVE | UNSIGNED => 1 + size_of::<u64>(),
            BYTES | STRING => {
                let mut pairs = rest.windows(TERMINATOR.len());
                pairs.position(|pair| pair == TERMINATOR)? + TERMINATOR.len()
            }
            _ => return None,
        };
        rest.get(length..)
    })
}

/// Appends a key as a JSON scalar or an array of scalars, or `null` if a part has no exact JSON value.
///
/// Plugins read this text, so its spelling must never change.
pub fn write_plain_json(key: &[u8], out: &mut String) {
    let start = out.len();
    match write_plain_parts(key, out) {
        Some(1) => {}
        Some(_) => {
            out.insert(start, '[');
            out.push(']');
        }
        None => out.replace_range(start.., "null"),
    }
}

/// Appends the parts, separated by commas, and returns their number.
fn write_plain_parts(mut key: &[u8], out: &mut String) -> Option<usize> {
    let mut count = 0;
    while !key.is_empty() {
        let (part, length) = first_part(key)?;
        out.extend((count > 0).then_some(','));
        match part {
            Part::Bytes(_) | Part::Raw(_) => return None,
            Part::Unsigned(number) if number > MAX_SAFE_INTEGER => return None,
            Part::Negative(number) if number.unsigned_abs() > MAX_SAFE_INTEGER => return None,
            Part::String(text) => write!(out, "{}", Value::String(text)).ok()?,
            scalar => write!(out, "{scalar}").ok()?,
        }
        (key, count) = (&key[length..], count + 1);
    }
    Some(count)
}

/// Returns the first part and its encoded length.
fn first_part(key: &[u8]) -> Option<(Part, usize)> {
    let (&tag, rest) = key.split_first()?;
    match tag {
        NULL => Some((Part::Null, 1)),
        FALSE | TRUE => Some((Part::Boolean(tag == TRUE), 1)),
        NEGATIVE => {
            let number = i64::from_be_bytes(*rest.first_chunk()?);
            (number < 0).then_some((Part::Negative(number), 1 + size_of::<i64>()))
        }
        UNSIGNED => {
            let number = u64::from_be_bytes(*rest.first_chunk()?);
            Some((Part::Unsigned(number), 1 + size_of::<u64>()))
        }
        BYTES => unescape(rest).map(|(content, length)| (Part::Bytes(content), 1 + length)),
        STRING => {
            let (content, length) = unescape(rest)?;
            let raw = |_| Part::Raw(key[..=length].to_vec());
            Some((
                String::from_utf8(content).map_or_else(raw, Part::String),
                1 + length,
            ))
        }
        _ => None,
    }
}

/// Returns the content of a string or bytes part, and its length including the terminator.
fn unescape(escaped: &[u8]) -> Option<(Vec<u8>, usize)> {
    let (mut content, mut rest) = (Vec::new(), escaped);
    while !rest.starts_with(&TERMINATOR) {
        let ([byte @ 0, ESCAPE, tail @ ..] | [byte @ 1..=u8::MAX, tail @ ..]) = rest else {
            return None;
        };
        content.push(*byte);
        rest = tail;
    }
    Some((content, escaped.len() - rest.len() + TERMINATOR.len()))
}

fn escape(tag: u8, content: &[u8]) -> Vec<u8> {
    let mut escaped = vec![tag];
    for &byte in content {
        escaped.push(byte);
        escaped.extend((byte == 0).then_some(ESCAPE));
    }
    escaped.extend(TERMINATOR);
    escaped
}

impl Part {
    fn encode(&self) -> Vec<u8> {
        match self {
            Self::Null => vec![NULL],
            Self::Boolean(false) => vec![FALSE],
            Self::Boolean(true) => vec![TRUE],
            Self::Negative(number) => [&[NEGATIVE][..], &number.to_be_bytes()].concat(),
            Self::Unsigned(number) => [&[UNSIGNED][..], &number.to_be_bytes()].concat(),
            Self::Bytes(content) => escape(BYTES, content),
            Self::String(content) => escape(STRING, content.as_bytes()),
            Self::Raw(bytes) => bytes.clone(),
        }
    }

    fn from_json(value: Value) -> Option<Self> {
        match value {
            Value::Null => Some(Self::Null),
            Value::Bool(flag) => Some(Self::Boolean(flag)),
            Value::Number(number) => match number.as_u64() {
                Some(number) => Some(Self::Unsigned(number)),
                None => number
                    .as_i64()
                    .filter(|number| *number < 0)
                    .map(Self::Negative),
            },
            Value::String(text) => Some(Self::String(text)),
            Value::Object(members) if members.len() == 1 => {
                let bytes = |name: &str| from_hex(members.get(name)?.as_str()?);
                bytes("hex")
                    .map(Self::Bytes)
                    .or_else(|| bytes("raw").map(Self::Raw))
            }
            Value::Object(_) | Value::Array(_) => None,
        }
    }
}

impl fmt::Display for Part {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Null => f.write_str("null"),
            Self::Boolean(flag) => write!(f, "{flag}"),
            Self::Negative(number) => write!(f, "{number}"),
            Self::Unsigned(number) => write!(f, "{number}"),
            Self::Bytes(content) => write!(f, r#"{{"hex":"{}"}}"#, to_hex(content)),
            Self::String(text) => f.write_str(&printable_json(&Value::from(&**text).to_string())),
            Self::Raw(bytes) => write!(f, r#"{{"raw":"{}"}}"#, to_hex(bytes)),
        }
    }
}

/// Makes a line of JSON safe for terminals and logs. Unlike `printable`, this uses JSON's own escapes.
pub fn printable_json(json: &str) -> String {
    let mut shown = String::with_capacity(json.len());
    for character in json.chars() {
        let is_safe = character.is_ascii_graphic()
            || printable(character.encode_utf8(&mut [0; 4])).len() == character.len_utf8();
        match is_safe {
            true => shown.push(character),
            false => shown.push_str(&format!("\\u{:04x}", u32::from(character))),
        }
    }
    shown
}

/// Returns two lower-case hexadecimal digits for each byte.
pub fn to_hex(bytes: &[u8]) -> String {
    let digits = bytes.iter().flat_map(|byte| [byte >> 4, byte & 0xf]);
    digits
        .filter_map(|digit| char::from_digit(digit.into(), 16))
        .collect()
}

fn from_hex(text: &str) -> Option<Vec<u8>> {
    let digit = |byte: &u8| char::from(*byte).to_digit(16);
    let byte = |pair: &[u8]| u8::try_from(digit(pair.first()?)? * 16 + digit(pair.get(1)?)?).ok();
    text.as_bytes().chunks(2).map(byte).collect()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn the_codec_agrees_with_the_examples_for_sdks() {
        let examples = include_str!("../../../../../guest-sdk/keys.txt");
        for line in examples.lines().filter(|line| !line.starts_with('#')) {
            let mut words = line.split(' ');
            let key = from_hex(words.next().unwrap()).unwrap();
            let parts = Vec::from_iter(words.map(|word| match word.split_once(':') {
                Some(("b", hex)) => Part::Bytes(from_hex(hex).unwrap()),
                Some(("s", hex)) => {
                    Part::String(String::from_utf8(from_hex(hex).unwrap()).unwrap())
                }
                _ => parse(word.trim_start_matches("i:")).unwrap().remove(0),
            }));
            assert_eq!((decode(&key), encode(&parts)), (parts, key), "{line}");
        }
    }

    #[test]
    fn keys_are_shown_as_printable_json() {
        assert_eq!(
            display(b"\x07ann\0\x01\x05\0\0\0\0\0\0\0\x07"),
            r#""ann", 7"#
        );
        assert_eq!(
            display(b"\x06\0\xff\0\x01ab"),
            r#"{"hex":"00"}, {"raw":"6162"}"#
        );
        assert_eq!(
            display("\x07\n\x7f\u{202e}\0\x01".as_bytes()),
            r#""\n\u007f\u202e""#
        );
    }

    #[test]
    fn only_a_whole_part_is_null() {
        assert!(has_null(b"\x07\xfe\0\x01\x01"));
        assert!(!has_null(b"\x07\x01\0\x01\x05\0\0\0\0\0\0\0\x01"));
    }

    #[test]
    fn text_that_is_not_a_key_is_refused() {
        for text in [
            "ann",
            "1.5",
            "18446744073709551616",
            "[[1]]",
            r#"{"hex":"0"}"#,
            "1,",
        ] {
            assert_eq!(parse(text), None, "{text}");
        }
    }

    proptest! {
        #[test]
        fn any_bytes_survive_being_shown_and_typed(
            key in prop::collection::vec(prop_oneof![0..2_u8, 0..8_u8, Just(ESCAPE), any::<u8>()], 0..24),
        ) {
            for text in [display(&key), format!("[{}]", display(&key))] {
                prop_assert_eq!(&encode(&parse(&printable(&text)).unwrap()), &key);
            }
        }
    }
}
