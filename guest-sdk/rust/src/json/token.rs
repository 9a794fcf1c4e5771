//! Reads the next JSON value as a token and removes its type tag. This part of the deserializer is not generic.

use std::ops::Range;

use data_encoding::BASE64;
use serde::de::{Error as _, Expected, Unexpected};

use super::scan::{Quoted, invalid_utf8};
use super::{Dialect, ESCAPE, Error, NAN_BITS, Reader, Result, Scanner, TAG};
use super::{foreign, number, probe};
use crate::Tag;

const SAVED_AS_TEXT: &str = "was saved as text, but would now be read as bytes: restore its type and convert it into a \
     field with another name, or read the text in a function for `#[serde(deserialize_with)]`";

/// The kind of value that a `Deserialize` implementation requests.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ValueKind {
    Any,
    /// Any value, with its type tags preserved.
    Tags,
    Unit,
    Bool,
    Whole,
    F32,
    F64,
    Text,
    Bytes,
    List,
    Map,
    Struct,
}

pub(super) enum Token {
    Null,
    Bool(bool),
    U64(u64),
    I64(i64),
    U128(u128),
    I128(i128),
    F32(f32),
    F64(f64),
    /// An unparsed number, for `serde_json` with the `arbitrary_precision` feature.
    Digits(String),
    Plain(Range<usize>),
    Text(String),
    /// The start of a list. As with `Object`, `Pairs` and `Tag`, the opening bracket has not been consumed yet.
    List,
    Object,
    Pairs,
    Tag,
    /// The start of a type tag was consumed. The value follows, and then these closing brackets.
    Within(&'static [u8]),
    /// The start of a `~#some` tag was consumed. The option's content follows, and then the closing brace.
    Some,
    /// JSON to deserialize in place of the consumed value.
    Substitute(String),
    /// The deliberately invalid value that a probe inserts.
    Poison,
}

/// Describes the type that a value is being deserialized into.
pub(super) struct TypeRequest<'a> {
    pub(super) want: ValueKind,
    /// The name of the type.
    pub(super) target: &'static str,
    pub(super) expected: &'a dyn Expected,
}

/// If the next value is a type tag, returns the tag's name and a scanner positioned at its content.
pub(super) fn tag_at<'t>(mut scanner: Scanner<'t>) -> Option<(&'t str, Scanner<'t>)> {
    if !scanner.take(b'{') || !scanner.is_next_text(TAG) {
        return None;
    }
    let name = &scanner.text[scanner.plain()?];
    (!name.starts_with(ESCAPE) && scanner.take(b':')).then_some((name, scanner))
}

/// Returns whether a `serde_json::Value` or serde's buffer can represent the tagged value.
pub(super) fn is_untyped(name: &str, mut bare: Scanner<'_>) -> bool {
    let is_finite = |text: &str| text.parse().is_ok_and(f64::is_finite);
    matches!(name, "~#int" | "~#undefined" | "~#as")
        || name == "~#float" && bare.string().is_ok_and(|text| is_finite(&text))
}

impl<'t> Reader<'_, 't> {
    #[inline]
    pub(super) fn tag(&self) -> Option<(&'t str, Scanner<'t>)> {
        match self.dialect {
            Dialect::Marked => tag_at(self.scanner),
            _ => None,
        }
    }

    pub(super) fn token(&mut self, request: &TypeRequest<'_>) -> Result<Token> {
        use ValueKind::{Any, Bool, Bytes, F32, F64, List, Map, Struct, Tags, Text, Unit, Whole};
        let start = self.scanner.at;
        let token = self.any_token(request)?;
        if let Some(spans) = &mut self.spans
            && foreign::is_decimal(request.target)
            // A value that fails at first may be read a second time.
            && spans.decimals.last().is_none_or(|last| last.end <= start)
        {
            spans.decimals.push(start..self.scanner.at);
        }
        let (found, fitting): (_, &[ValueKind]) = match &token {
            _ if matches!(request.want, Any | Tags) => return Ok(token),
            Token::Within(_) | Token::Substitute(_) | Token::Digits(_) => return Ok(token),
            Token::Null => (Unexpected::Unit, &[Unit]),
            Token::Bool(boolean) => (Unexpected::Bool(*boolean), &[Bool]),
            Token::U64(number) => (Unexpected::Unsigned(*number), &[Whole]),
            Token::I64(number) => (Unexpected::Signed(*number), &[Whole]),
            Token::U128(_) | Token::I128(_) => (Unexpected::Other("a large integer"), &[Whole]),
            Token::F32(number) => (Unexpected::Float((*number).into()), &[F32, F64]),
            Token::F64(number) => (Unexpected::Float(*number), &[F32, F64, Whole]),
            Token::Plain(range) => {
                let text = &self.scanner.text[range.clone()];
                (Unexpected::Str(text), &[Text, Bytes])
            }
            Token::Text(text) => (Unexpected::Str(text), &[Text, Bytes]),
            Token::List => (Unexpected::Seq, &[List, Bytes, Struct]),
            Token::Object | Token::Pairs | Token::Tag => (Unexpected::Map, &[Map, Struct]),
            Token::Some => (Unexpected::Option, &[]),
            Token::Poison => (Unexpected::NewtypeStruct, &[]),
        };
        match fitting.contains(&request.want) {
            true => Ok(token),
            false => Err(Error::invalid_type(found, request.expected)),
        }
    }

    fn any_token(&mut self, request: &TypeRequest<'_>) -> Result<Token> {
        let first = self.scanner.peek();
        let is_key = self.scanner.at == self.key_at;
        Ok(match first {
            b'"' => return self.string(request, is_key),
            b'[' if request.want == ValueKind::Map => Token::Pairs,
            b'[' => Token::List,
            b'{' => match self.tag() {
                Some((name, bare)) => return self.tagged(name, bare, request),
                None => Token::Object,
            },
            b'n' if self.scanner.word("null") => Token::Null,
            b't' if self.scanner.word("true") => Token::Bool(true),
            b'f' if self.scanner.word("false") => Token::Bool(false),
            probe::POISON if self.is_probe => {
                self.scanner.at += 1;
                if is_key {
                    Token::U64(u64::MAX)
                } else {
                    Token::Poison
                }
            }
            _ => {
                let (literal, whole) = self.scanner.number()?;
                return self.number(literal, whole, request);
            }
        })
    }

    fn number(&self, literal: &str, whole: bool, request: &TypeRequest<'_>) -> Result<Token> {
        let keeps_digits = std::mem::needs_drop::<serde_json::Number>();
        match request.want {
            ValueKind::Whole | ValueKind::F32 | ValueKind::F64 => {}
            // The type would round the number to a float.
            ValueKind::Any
                if foreign::is_decimal(request.target) && number::exceeds_double(literal) =>
            {
                return Ok(Token::Substitute(format!("\"{literal}\"")));
            }
            ValueKind::Any if keeps_digits && !(whole && literal.parse::<i64>().is_ok()) => {
                if literal.parse::<u64>().is_err() {
                    return Ok(Token::Digits(literal.into()));
                }
            }
            ValueKind::Any => {}
            ValueKind::Tags if whole && literal.parse::<i128>().is_err() => {
                return Ok(Token::Substitute(format!("{{\"~#int\":\"{literal}\"}}")));
            }
            ValueKind::Tags => {}
            ValueKind::Struct if whole && self.is_go_duration(request) => {
                return foreign::from_nanoseconds(literal).map(Token::Substitute);
            }
            _ => {
                let limbs = whole.then(|| foreign::from_whole(literal, request.target));
                let found = || Unexpected::Other("a number");
                let wrong = || Error::invalid_type(found(), request.expected);
                return limbs.flatten().map(Token::Substitute).ok_or_else(wrong);
            }
        }
        let token = number::token(literal, whole, request.want, self.dialect)?;
        let is_wide = matches!(token, Token::I128(_) | Token::U128(_));
        if is_wide && request.want == ValueKind::Any && request.target.starts_with("serde") {
            return Err(number::inexact(literal, "its type"));
        }
        Ok(token)
    }

    /// Go marks the nanoseconds of a duration with a tab (docs/reference/contract-messages.md).
    fn is_go_duration(&self, request: &TypeRequest<'_>) -> bool {
        let next = self.scanner.text.as_bytes().get(self.scanner.at);
        request.target == "core::time::Duration" && next == Some(&b'\t')
    }

    fn string(&mut self, request: &TypeRequest<'_>, is_key: bool) -> Result<Token> {
        let token = match self.scanner.quoted()? {
            Quoted::Plain(range) => Token::Plain(range),
            Quoted::Escaped(bytes) => match String::from_utf8(bytes) {
                Ok(text) => Token::Text(text),
                Err(other) => return bytes_of_text(other.as_bytes(), request.want),
            },
        };
        let text = match &token {
            Token::Text(text) => text,
            Token::Plain(range) => &self.scanner.text[range.clone()],
            _ => "",
        };
        if is_key && let Some(token) = self.parse_key(text, request)? {
            return Ok(token);
        }
        if self.dialect == Dialect::Command
            && foreign::is_instant(request.target)
            && let Some((time, _zone)) =
                text.strip_suffix(']').and_then(|text| text.split_once('['))
        {
            return Ok(Token::Substitute(serde_json::Value::from(time).to_string()));
        }
        if text.ends_with(']')
            && let Some(instant) = foreign::zoned_instant(text, request.target)
            && (self.dialect != Dialect::Command || self.is_timer || (self.is_from_machine)())
        {
            return Ok(Token::Text(instant));
        }
        let is_foreign = match request.want {
            ValueKind::List | ValueKind::Struct => true,
            // Other SDKs write bytes in base64. From a client, `serde_bytes` takes the text itself, as in `serde_json`.
            ValueKind::Bytes => self.dialect != Dialect::Command || (self.is_from_machine)(),
            ValueKind::Any | ValueKind::Text => foreign::misreads_text(request.target),
            // A `BigInt` without a type tag is a string of digits.
            ValueKind::Whole if self.dialect != Dialect::Command => {
                return Ok(self.parse_number(text, request)?.unwrap_or(token));
            }
            ValueKind::F32 | ValueKind::F64 => {
                return Ok(infinite(text, request.want).unwrap_or(token));
            }
            _ => false,
        };
        let substitute = is_foreign.then(|| foreign::from_text(text, request.target));
        let substitute = substitute.transpose()?.flatten();
        let is_base64 = substitute.is_some() && foreign::is_bytes(request.target);
        if is_base64 && !text.is_empty() && !(self.accepts_base64)() {
            return Err(Error::new(SAVED_AS_TEXT));
        }
        Ok(substitute.map_or(token, Token::Substitute))
    }

    /// Parses an object key as the boolean, number or compound value that it encodes, unless a string is requested.
    fn parse_key(&self, text: &str, request: &TypeRequest<'_>) -> Result<Option<Token>> {
        Ok(match request.want {
            ValueKind::Any if !self.parses_keys => None,
            ValueKind::Tags | ValueKind::Text => None,
            _ if text == "true" || text == "false" => Some(Token::Bool(text == "true")),
            ValueKind::List | ValueKind::Map | ValueKind::Struct
                if text.starts_with(['[', '{']) =>
            {
                Some(Token::Substitute(text.into()))
            }
            ValueKind::Struct if self.is_go_duration(request) => {
                self.parse_number(text, request)?
            }
            ValueKind::Any | ValueKind::Whole | ValueKind::F32 | ValueKind::F64 => {
                self.parse_number(text, request)?
            }
            _ => None,
        })
    }

    fn parse_number(&self, text: &str, request: &TypeRequest<'_>) -> Result<Option<Token>> {
        match Scanner::new(text, 0).number() {
            Ok((literal, whole)) if literal.len() == text.len() => {
                self.number(literal, whole, request).map(Some)
            }
            _ => Ok(None),
        }
    }

    fn tagged(
        &mut self,
        name: &str,
        mut bare: Scanner<'t>,
        request: &TypeRequest<'_>,
    ) -> Result<Token> {
        let tag = Tag::named(name);
        if let Some(nan) = self.unusual_nan(name, bare, request) {
            return Ok(nan);
        }
        if request.want == ValueKind::Tags && tag.is_some() {
            return Ok(Token::Tag);
        }
        if request.target.starts_with("serde_json::") && !is_untyped(name, bare) {
            return Err(Error::loss(format!(
                "a `serde_json::Value` cannot hold `{name}`: take a `coracle_guest::Value`"
            )));
        }
        self.scanner = bare;
        let unfit = || Error::new(format!("`{name}` has no valid content"));
        let token = match (tag, name) {
            (Some(Tag::Map), _) if request.want != ValueKind::List && bare.peek() == b'[' => {
                self.ends_tag = true;
                return Ok(Token::Pairs);
            }
            (Some(Tag::Some), _) => return Ok(Token::Some),
            (Some(Tag::Class | Tag::As), _) => {
                self.class_name()?;
                return Ok(Token::Within(b"]}"));
            }
            (Some(Tag::Bytes), _) => {
                Token::Substitute(foreign::list(&foreign::base64(&self.scanner.string()?)?))
            }
            (Some(Tag::Text), _) => {
                bytes_of_text(&foreign::base64(&self.scanner.string()?)?, request.want)?
            }
            (Some(Tag::Int), _) if request.want != ValueKind::Text => {
                let digits = self.scanner.string()?;
                self.parse_number(&digits, request)?.ok_or_else(unfit)?
            }
            (Some(_), _) => return Ok(Token::Within(b"}")),
            (None, "~#float") => {
                let text = self.scanner.string()?;
                match infinite(&text, request.want) {
                    Some(token) => token,
                    None => number::token(&text, false, request.want, self.dialect)?,
                }
            }
            (None, "~#ref") => return Err(Error::new(crate::state::SHARING)),
            (None, _) => return Err(Error::new(format!("the tag `{name}` is unknown"))),
        };
        self.scanner.expect(b'}')?;
        Ok(token)
    }

    /// Consumes the `["Name",` that starts the content of `~#class` or `~#as`, and returns the name.
    pub(super) fn class_name(&mut self) -> Result<String> {
        self.scanner.expect(b'[')?;
        let name = self.scanner.string()?;
        self.scanner.expect(b',')?;
        Ok(name.into())
    }

    fn unusual_nan(
        &mut self,
        name: &str,
        mut bare: Scanner<'_>,
        request: &TypeRequest<'_>,
    ) -> Option<Token> {
        if name != "~#as" || !bare.take(b'[') || request.target.starts_with("serde_json::") {
            return None;
        }
        let bits = bare.text[bare.plain()?].strip_prefix(NAN_BITS)?;
        let token = match bits.len() {
            8 => Token::F32(f32::from_bits(u32::from_str_radix(bits, 16).ok()?)),
            _ => Token::F64(f64::from_bits(u64::from_str_radix(bits, 16).ok()?)),
        };
        self.scanner.value().ok().map(|_| token)
    }
}

fn infinite(text: &str, want: ValueKind) -> Option<Token> {
    let (single, double) = match text {
        // Zig writes "nan".
        "NaN" | "nan" => (f32::NAN, f64::NAN),
        "Infinity" => (f32::INFINITY, f64::INFINITY),
        "-Infinity" => (f32::NEG_INFINITY, f64::NEG_INFINITY),
        _ => return None,
    };
    Some(if want == ValueKind::F32 {
        Token::F32(single)
    } else {
        Token::F64(double)
    })
}

/// Converts a string that is not valid UTF-8, if the requested type can hold arbitrary bytes.
fn bytes_of_text(bytes: &[u8], want: ValueKind) -> Result<Token> {
    Ok(Token::Substitute(match want {
        ValueKind::Tags => format!("{{\"~#text\":\"{}\"}}", BASE64.encode(bytes)),
        ValueKind::List | ValueKind::Bytes => foreign::list(bytes),
        _ => return Err(invalid_utf8()),
    }))
}
