//! The next value of a text, with its tag taken off. This is the part of the reader that no type is compiled into.

use std::ops::Range;

use data_encoding::BASE64;
use serde::de::{Error as _, Expected, Unexpected};

use super::scan::{Quoted, no_utf8};
use super::{Dialect, ESCAPE, Error, NAN_BITS, Reader, Result, Scanner, TAG};
use super::{foreign, number, probe};
use crate::Tag;

/// What a type asks for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Want {
    Any,
    /// Anything, with its tags.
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
    /// For `serde_json` with the feature `arbitrary_precision`.
    Digits(String),
    Plain(Range<usize>),
    Text(String),
    /// These four are yet to be taken.
    List,
    Object,
    Pairs,
    Tag,
    /// The value follows, and then these brackets of its tag.
    Within(&'static [u8]),
    /// What an option holds follows, and then the end of its tag.
    Some,
    /// This JSON stands for the value.
    Instead(String),
    /// What no type takes, in a probe.
    Poison,
}

/// Who asks for a value.
pub(super) struct Asker<'a> {
    pub(super) want: Want,
    /// The name of the type.
    pub(super) target: &'static str,
    pub(super) expected: &'a dyn Expected,
}

/// The name of the tag that is next, and the place of its bare form.
pub(super) fn tag_at<'t>(mut scanner: Scanner<'t>) -> Option<(&'t str, Scanner<'t>)> {
    if !scanner.take(b'{') || !scanner.sees(TAG) {
        return None;
    }
    let name = &scanner.text[scanner.plain()?];
    (!name.starts_with(ESCAPE) && scanner.take(b':')).then_some((name, scanner))
}

/// Whether a `serde_json::Value` or a buffer of serde has a value that stands for this tag.
pub(super) fn is_untyped(name: &str, mut bare: Scanner<'_>) -> bool {
    let is_finite = |text: &str| text.parse().is_ok_and(f64::is_finite);
    matches!(name, "~#int" | "~#undefined" | "~#as")
        || name == "~#float" && bare.string().is_ok_and(|it| is_finite(&it))
}

impl<'t> Reader<'_, 't> {
    #[inline]
    pub(super) fn tag(&self) -> Option<(&'t str, Scanner<'t>)> {
        match self.dialect {
            Dialect::Marked => tag_at(self.scanner),
            _ => None,
        }
    }

    pub(super) fn token(&mut self, asker: &Asker<'_>) -> Result<Token> {
        use Want::{Any, Bool, Bytes, F32, F64, List, Map, Struct, Tags, Text, Unit, Whole};
        let start = self.scanner.at;
        let token = self.any_token(asker)?;
        if let Some(spans) = &mut self.spans
            && foreign::is_decimal(asker.target)
            // A value that fails at first may be read a second time.
            && spans.decimals.last().is_none_or(|last| last.end <= start)
        {
            spans.decimals.push(start..self.scanner.at);
        }
        let (found, fitting): (_, &[Want]) = match &token {
            _ if matches!(asker.want, Any | Tags) => return Ok(token),
            Token::Within(_) | Token::Instead(_) | Token::Digits(_) => return Ok(token),
            Token::Null => (Unexpected::Unit, &[Unit]),
            Token::Bool(truth) => (Unexpected::Bool(*truth), &[Bool]),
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
        match fitting.contains(&asker.want) {
            true => Ok(token),
            false => Err(Error::invalid_type(found, asker.expected)),
        }
    }

    fn any_token(&mut self, asker: &Asker<'_>) -> Result<Token> {
        let first = self.scanner.peek();
        let is_key = self.scanner.at == self.key_at;
        Ok(match first {
            b'"' => return self.string(asker, is_key),
            b'[' if asker.want == Want::Map => Token::Pairs,
            b'[' => Token::List,
            b'{' => match self.tag() {
                Some((name, bare)) => return self.tagged(name, bare, asker),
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
                let (spelling, whole) = self.scanner.number()?;
                return self.number(spelling, whole, asker);
            }
        })
    }

    fn number(&self, spelling: &str, whole: bool, asker: &Asker<'_>) -> Result<Token> {
        let keeps_digits = std::mem::needs_drop::<serde_json::Number>();
        match asker.want {
            Want::Whole | Want::F32 | Want::F64 => {}
            // The type would round the number to a float.
            Want::Any if foreign::is_decimal(asker.target) && number::exceeds_double(spelling) => {
                return Ok(Token::Instead(format!("\"{spelling}\"")));
            }
            Want::Any if keeps_digits && !(whole && spelling.parse::<i64>().is_ok()) => {
                if spelling.parse::<u64>().is_err() {
                    return Ok(Token::Digits(spelling.into()));
                }
            }
            Want::Any => {}
            Want::Tags if whole && spelling.parse::<i128>().is_err() => {
                return Ok(Token::Instead(format!("{{\"~#int\":\"{spelling}\"}}")));
            }
            Want::Tags => {}
            Want::Struct if whole && self.is_go_duration(asker) => {
                return foreign::from_nanoseconds(spelling).map(Token::Instead);
            }
            _ => {
                let limbs = whole.then(|| foreign::from_whole(spelling, asker.target));
                let found = || Unexpected::Other("a number");
                let wrong = || Error::invalid_type(found(), asker.expected);
                return limbs.flatten().map(Token::Instead).ok_or_else(wrong);
            }
        }
        let token = number::token(spelling, whole, asker.want, self.dialect)?;
        let is_wide = matches!(token, Token::I128(_) | Token::U128(_));
        if is_wide && asker.want == Want::Any && asker.target.starts_with("serde") {
            return Err(number::inexact(spelling, "its type"));
        }
        Ok(token)
    }

    /// Go marks the nanoseconds of a duration with a tab (docs/reference/contract-messages.md).
    fn is_go_duration(&self, asker: &Asker<'_>) -> bool {
        let next = self.scanner.text.as_bytes().get(self.scanner.at);
        asker.target == "core::time::Duration" && next == Some(&b'\t')
    }

    fn string(&mut self, asker: &Asker<'_>, is_key: bool) -> Result<Token> {
        let token = match self.scanner.quoted()? {
            Quoted::Plain(range) => Token::Plain(range),
            Quoted::Escaped(bytes) => match String::from_utf8(bytes) {
                Ok(text) => Token::Text(text),
                Err(other) => return bytes_of_text(other.as_bytes(), asker.want),
            },
        };
        let text = match &token {
            Token::Text(text) => text,
            Token::Plain(range) => &self.scanner.text[range.clone()],
            _ => "",
        };
        if is_key && let Some(token) = self.spelled_key(text, asker)? {
            return Ok(token);
        }
        if self.dialect == Dialect::Command
            && foreign::is_instant(asker.target)
            && let Some((time, _zone)) =
                text.strip_suffix(']').and_then(|text| text.split_once('['))
        {
            return Ok(Token::Instead(serde_json::Value::from(time).to_string()));
        }
        let is_foreign = match asker.want {
            Want::List | Want::Struct => true,
            // Other SDKs write bytes in base64. From a client, `serde_bytes` takes the text itself, as in `serde_json`.
            Want::Bytes => self.dialect != Dialect::Command || (self.is_from_machine)(),
            Want::Any | Want::Text => foreign::misreads_text(asker.target),
            // A `BigInt`, in its bare form.
            Want::Whole if self.dialect != Dialect::Command => {
                return Ok(self.spelled_number(text, asker)?.unwrap_or(token));
            }
            Want::F32 | Want::F64 => return Ok(infinite(text, asker.want).unwrap_or(token)),
            _ => false,
        };
        let instead = is_foreign.then(|| foreign::from_text(text, asker.target));
        Ok(instead.transpose()?.flatten().map_or(token, Token::Instead))
    }

    /// What the key spells, unless a text is wanted.
    fn spelled_key(&self, text: &str, asker: &Asker<'_>) -> Result<Option<Token>> {
        Ok(match asker.want {
            Want::Any if !self.spells_keys => None,
            Want::Tags | Want::Text => None,
            _ if text == "true" || text == "false" => Some(Token::Bool(text == "true")),
            Want::List | Want::Map | Want::Struct if text.starts_with(['[', '{']) => {
                Some(Token::Instead(text.into()))
            }
            Want::Struct if self.is_go_duration(asker) => self.spelled_number(text, asker)?,
            Want::Any | Want::Whole | Want::F32 | Want::F64 => self.spelled_number(text, asker)?,
            _ => None,
        })
    }

    fn spelled_number(&self, text: &str, asker: &Asker<'_>) -> Result<Option<Token>> {
        match Scanner::new(text, 0).number() {
            Ok((spelling, whole)) if spelling.len() == text.len() => {
                self.number(spelling, whole, asker).map(Some)
            }
            _ => Ok(None),
        }
    }

    fn tagged(&mut self, name: &str, mut bare: Scanner<'t>, asker: &Asker<'_>) -> Result<Token> {
        let tag = Tag::named(name);
        if let Some(nan) = self.unusual_nan(name, bare, asker) {
            return Ok(nan);
        }
        if asker.want == Want::Tags && tag.is_some() {
            return Ok(Token::Tag);
        }
        if asker.target.starts_with("serde_json::") && !is_untyped(name, bare) {
            return Err(Error::loss(format!(
                "a `serde_json::Value` cannot hold `{name}`: take a `coracle_guest::Value`"
            )));
        }
        self.scanner = bare;
        let unfit = || Error::new(format!("`{name}` has no valid content"));
        let token = match (tag, name) {
            (Some(Tag::Map), _) if asker.want != Want::List && bare.peek() == b'[' => {
                self.ends_tag = true;
                return Ok(Token::Pairs);
            }
            (Some(Tag::Some), _) => return Ok(Token::Some),
            (Some(Tag::Class | Tag::As), _) => {
                self.class_name()?;
                return Ok(Token::Within(b"]}"));
            }
            (Some(Tag::Bytes), _) => {
                Token::Instead(foreign::list(&foreign::base64(&self.scanner.string()?)?))
            }
            (Some(Tag::Text), _) => {
                bytes_of_text(&foreign::base64(&self.scanner.string()?)?, asker.want)?
            }
            (Some(Tag::Int), _) if asker.want != Want::Text => {
                let digits = self.scanner.string()?;
                self.spelled_number(&digits, asker)?.ok_or_else(unfit)?
            }
            (Some(_), _) => return Ok(Token::Within(b"}")),
            (None, "~#float") => {
                let text = self.scanner.string()?;
                match infinite(&text, asker.want) {
                    Some(token) => token,
                    None => number::token(&text, false, asker.want, self.dialect)?,
                }
            }
            (None, "~#ref") => return Err(Error::new(crate::state::SHARING)),
            (None, _) => return Err(Error::new(format!("the tag `{name}` is unknown"))),
        };
        self.scanner.expect(b'}')?;
        Ok(token)
    }

    /// Takes what stands before the value of `~#class` or `~#as`.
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
        asker: &Asker<'_>,
    ) -> Option<Token> {
        if name != "~#as" || !bare.take(b'[') || asker.target.starts_with("serde_json::") {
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

fn infinite(text: &str, want: Want) -> Option<Token> {
    let (single, double) = match text {
        // The second is Zig's.
        "NaN" | "nan" => (f32::NAN, f64::NAN),
        "Infinity" => (f32::INFINITY, f64::INFINITY),
        "-Infinity" => (f32::NEG_INFINITY, f64::NEG_INFINITY),
        _ => return None,
    };
    Some(if want == Want::F32 {
        Token::F32(single)
    } else {
        Token::F64(double)
    })
}

/// A text that is not UTF-8.
fn bytes_of_text(bytes: &[u8], want: Want) -> Result<Token> {
    Ok(Token::Instead(match want {
        Want::Tags => format!("{{\"~#text\":\"{}\"}}", BASE64.encode(bytes)),
        Want::List | Want::Bytes => foreign::list(bytes),
        _ => return Err(no_utf8()),
    }))
}
