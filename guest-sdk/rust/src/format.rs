//! Encodings of commands, queries and their results.

use std::{fmt, str::FromStr};

use serde::de::value::BorrowedStrDeserializer;
use serde::{Deserialize, Serialize};

use crate::json::{Dialect, Reader, Scanner, Writer};

/// Reads a `T` from the bytes of a command or query.
pub trait Decode<'a, T> {
    /// Decodes a value, which must occupy all of `bytes`.
    ///
    /// # Errors
    /// Fails if the bytes are not a valid `T`. The command or query is then refused.
    fn decode(bytes: &'a [u8]) -> Result<T, Malformed>;
}

/// Encodes a `T` as the result of a command or query.
pub trait Encode<T> {
    /// Appends the value to `out`.
    fn encode(value: &T, out: &mut Vec<u8>);
}

/// Error for a command or query that cannot be decoded.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Malformed(String);

impl Malformed {
    /// Creates an error with the given reason.
    pub fn new(why: impl fmt::Display) -> Self {
        Self(format!("malformed: {why}"))
    }
}

impl fmt::Display for Malformed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for Malformed {}

impl From<Malformed> for String {
    fn from(why: Malformed) -> Self {
        why.0
    }
}

impl From<Malformed> for Vec<u8> {
    fn from(why: Malformed) -> Self {
        why.0.into_bytes()
    }
}

/// The compact binary postcard format, for types that implement serde's traits.
#[derive(Debug, Clone, Copy)]
pub struct Postcard;

impl Postcard {
    /// Encodes a value as a client would send it.
    ///
    /// # Panics
    /// Panics if the value's `Serialize` implementation fails, or writes a sequence of unknown length.
    pub fn bytes<T: Serialize>(value: &T) -> Vec<u8> {
        let mut out = Vec::new();
        Self::encode(value, &mut out);
        out
    }
}

impl<'a, T: Deserialize<'a>> Decode<'a, T> for Postcard {
    fn decode(bytes: &'a [u8]) -> Result<T, Malformed> {
        match postcard::take_from_bytes(bytes) {
            Ok((value, [])) => Ok(value),
            Ok((_, rest)) => Err(Malformed::new(format_args!(
                "{} bytes after the end of the value",
                rest.len()
            ))),
            Err(error) => Err(Malformed::new(error)),
        }
    }
}

impl<T: Serialize> Encode<T> for Postcard {
    fn encode(value: &T, out: &mut Vec<u8>) {
        *out =
            postcard::to_extend(value, std::mem::take(out)).expect("cannot serialize the answer");
    }
}

/// JSON, with optional quotes around a top-level string. `5` and `{"put":["a",1]}` are parsed as JSON. `open` is not
/// valid JSON, so it is read as the string "open". A string result is written without quotes.
///
/// Input is malformed if it has an unknown field, or an integer that the target type cannot represent exactly. In a
/// result, a non-finite float is written as `"NaN"`, `"Infinity"` or `"-Infinity"`.
#[derive(Debug, Clone, Copy)]
pub struct Json;

impl<'a, T: Deserialize<'a>> Decode<'a, T> for Json {
    fn decode(bytes: &'a [u8]) -> Result<T, Malformed> {
        let text = std::str::from_utf8(bytes).map_err(Malformed::new)?;
        let wrong = match Reader::new(text, Dialect::Command).all() {
            Ok(value) => return Ok(value),
            Err(wrong) => wrong,
        };
        // Valid JSON that was rejected only because data would be lost must not be retried as a plain string.
        let mut json = Scanner::new(text, 0);
        let is_meant = wrong.is_loss() && json.value().is_ok() && json.is_at_end();
        let as_text = || T::deserialize(BorrowedStrDeserializer::<serde_json::Error>::new(text));
        let value = (!is_meant).then(as_text).and_then(Result::ok);
        value.ok_or_else(|| Malformed::new(wrong.within(text)))
    }
}

impl<T: Serialize> Encode<T> for Json {
    fn encode(value: &T, out: &mut Vec<u8>) {
        let start = out.len();
        Writer::answer(value, out).expect("cannot serialize the answer");
        if out.get(start) == Some(&b'"')
            && let Ok(text) = serde_json::from_slice::<String>(&out[start..])
        {
            out.truncate(start);
            out.extend_from_slice(text.as_bytes());
        }
    }
}

/// Human-readable text. Commands are parsed with [`FromStr`], and results are formatted with [`Display`](fmt::Display).
#[derive(Debug, Clone, Copy)]
pub struct Text;

impl<T: FromStr<Err: fmt::Display>> Decode<'_, T> for Text {
    fn decode(bytes: &[u8]) -> Result<T, Malformed> {
        std::str::from_utf8(bytes)
            .map_err(Malformed::new)?
            .parse()
            .map_err(Malformed::new)
    }
}

impl<T: fmt::Display> Encode<T> for Text {
    fn encode(value: &T, out: &mut Vec<u8>) {
        use std::io::Write;
        write!(out, "{value}").expect("cannot format the answer");
    }
}

/// Raw bytes, passed without copying. The machine decodes them itself.
#[derive(Debug, Clone, Copy)]
pub struct Raw;

impl<'a> Decode<'a, &'a [u8]> for Raw {
    fn decode(bytes: &'a [u8]) -> Result<&'a [u8], Malformed> {
        Ok(bytes)
    }
}

impl<T: AsRef<[u8]>> Encode<T> for Raw {
    fn encode(value: &T, out: &mut Vec<u8>) {
        out.extend_from_slice(value.as_ref());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn postcard_refuses_bytes_after_the_value() {
        let mut bytes = Postcard::bytes(&7u32);
        bytes.push(0);
        let refused: Result<u32, _> = Postcard::decode(&bytes);
        assert_eq!(
            refused.unwrap_err().to_string(),
            "malformed: 1 bytes after the end of the value"
        );
    }

    #[test]
    fn postcard_borrows_text_from_the_command() {
        let bytes = Postcard::bytes(&("key", 3u8));
        let (key, count): (&str, u8) = Postcard::decode(&bytes).unwrap();
        assert_eq!((key, count), ("key", 3));
        assert!(bytes.as_ptr_range().contains(&key.as_ptr()));
    }

    #[test]
    fn text_names_what_it_cannot_read() {
        let refused: Result<u64, _> = Text::decode(b"many");
        assert_eq!(
            refused.unwrap_err().to_string(),
            "malformed: invalid digit found in string"
        );
        let refused: Result<String, _> = Text::decode(b"\xff");
        assert!(refused.unwrap_err().to_string().contains("utf-8"));
    }

    #[test]
    fn json_reads_text_without_quotes_where_a_text_is_wanted() {
        #[derive(Debug, PartialEq, Deserialize, Serialize)]
        #[serde(rename_all = "lowercase")]
        enum Command {
            Open,
            Put(String, u64),
        }
        let read = |bytes: &'static str| Json::decode(bytes.as_bytes());
        assert_eq!(read("open"), Ok(Command::Open));
        assert_eq!(read(r#""open""#), Ok(Command::Open));
        assert_eq!(read(r#"{"put":["a",1]}"#), Ok(Command::Put("a".into(), 1)));
        assert!(read("shut").is_err());
        assert_eq!(Json::decode(b"it's 5"), Ok("it's 5".to_owned()));
        assert_eq!(Json::decode(b""), Ok(String::new()));
        let refused: Result<u8, _> = Json::decode(b"-1");
        let refused = refused.unwrap_err().to_string();
        assert!(refused.contains("`-1`, expected u8"), "{refused}");

        let written = |value: &Command| {
            let mut out = Vec::new();
            Json::encode(value, &mut out);
            String::from_utf8(out).unwrap()
        };
        assert_eq!(written(&Command::Open), "open");
        assert_eq!(written(&Command::Put("a".into(), 1)), r#"{"put":["a",1]}"#);
    }

    #[test]
    fn every_format_appends_to_what_is_there() {
        let mut out = b"1".to_vec();
        Text::encode(&2, &mut out);
        Raw::encode(&"3", &mut out);
        Postcard::encode(&b'4', &mut out);
        assert_eq!(out, b"1234");
    }
}
