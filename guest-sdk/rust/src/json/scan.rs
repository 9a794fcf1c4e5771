//! A non-recursive scanner for JSON syntax.

use std::borrow::Cow;
use std::ops::Range;

use super::{Error, Result};

#[derive(Clone, Copy)]
pub(crate) struct Scanner<'t> {
    pub(crate) text: &'t str,
    pub(crate) at: usize,
}

/// A scanned JSON string.
pub(super) enum Quoted {
    /// The byte range of a string without escapes.
    Plain(Range<usize>),
    /// The unescaped bytes. An unpaired surrogate becomes three bytes that are not valid UTF-8.
    Escaped(Vec<u8>),
}

impl<'t> Scanner<'t> {
    pub(crate) fn new(text: &'t str, at: usize) -> Self {
        Self { text, at }
    }

    #[inline]
    fn byte(&self) -> u8 {
        self.text.as_bytes().get(self.at).copied().unwrap_or(0)
    }

    /// Skips whitespace and returns the next byte, or zero at the end of the input.
    #[inline]
    pub(crate) fn peek(&mut self) -> u8 {
        loop {
            let byte = self.byte();
            if byte > b' ' || !matches!(byte, b' ' | b'\n' | b'\r' | b'\t') {
                return byte;
            }
            self.at += 1;
        }
    }

    #[inline]
    pub(crate) fn take(&mut self, byte: u8) -> bool {
        let is_next = self.peek() == byte;
        self.at += usize::from(is_next);
        is_next
    }

    #[inline]
    pub(super) fn expect(&mut self, byte: u8) -> Result<()> {
        match self.take(byte) {
            true => Ok(()),
            false => Err(self.missing(byte)),
        }
    }

    #[cold]
    fn missing(&self, byte: u8) -> Error {
        match (self.byte(), byte) {
            (b',', b']' | b'}') => Error::new("it has more parts than its type"),
            _ => Error::new(format!("expected `{}` at byte {}", byte as char, self.at)),
        }
    }

    #[inline]
    pub(super) fn is_next_text(&mut self, word: &str) -> bool {
        self.peek();
        self.text.as_bytes()[self.at..].starts_with(word.as_bytes())
    }

    #[inline]
    pub(super) fn word(&mut self, word: &str) -> bool {
        let is_next = self.is_next_text(word);
        self.at += if is_next { word.len() } else { 0 };
        is_next
    }

    pub(crate) fn is_at_end(&mut self) -> bool {
        self.peek();
        self.at == self.text.len()
    }

    /// Consumes the next value if it is an unsigned integer of up to 19 digits.
    #[inline]
    pub(super) fn natural(&mut self) -> Option<u64> {
        let first = self.peek();
        let (mut rest, mut number) = (*self, 0_u64);
        while let digit @ 0..=9 = rest.byte().wrapping_sub(b'0') {
            number = number.wrapping_mul(10).wrapping_add(digit.into());
            rest.at += 1;
        }
        let max = if first == b'0' { 1 } else { 19 };
        let fits = (1..=max).contains(&(rest.at - self.at));
        (fits && !matches!(rest.byte(), b'.' | b'e' | b'E')).then(|| {
            self.at = rest.at;
            number
        })
    }

    /// Consumes a number. Returns its text and whether it is an integer.
    pub(super) fn number(&mut self) -> Result<(&'t str, bool)> {
        self.peek();
        let start = self.at;
        self.at += usize::from(self.byte() == b'-');
        match self.byte() {
            b'0' => self.at += 1,
            _ => self.digits()?,
        }
        let whole = self.at;
        if self.byte() == b'.' {
            self.at += 1;
            self.digits()?;
        }
        if matches!(self.byte(), b'e' | b'E') {
            self.at += 1;
            self.at += usize::from(matches!(self.byte(), b'+' | b'-'));
            self.digits()?;
        }
        let literal = &self.text[start..self.at];
        Ok((literal, self.at == whole && literal != "-0"))
    }

    #[inline]
    fn digits(&mut self) -> Result<()> {
        let rest = self.text.as_bytes()[self.at..].iter();
        match rest.take_while(|byte| byte.is_ascii_digit()).count() {
            0 => return Err(Error::new("expected a value of JSON")),
            count => self.at += count,
        }
        Ok(())
    }

    /// Advances to the next quote, backslash or control character, testing eight bytes at a time.
    #[inline]
    fn skip_unescaped(&mut self) {
        const ONES: u64 = u64::MAX / 255;
        let below = |word: u64, limit: u64| word.wrapping_sub(ONES * limit) & !word;
        let (bytes, mut at) = (self.text.as_bytes(), self.at);
        while let Some(chunk) = bytes[at..].first_chunk() {
            let word = u64::from_le_bytes(*chunk);
            let is = |byte: u8| below(word ^ (ONES * u64::from(byte)), 1);
            let found = (below(word, 0x20) | is(b'"') | is(b'\\')) & (ONES << 7);
            if found != 0 {
                self.at = at + found.trailing_zeros() as usize / 8;
                return;
            }
            at += 8;
        }
        self.at = at;
        while !matches!(self.byte(), 0..0x20 | b'"' | b'\\') {
            self.at += 1;
        }
    }

    /// Consumes the next value if it is a string without escapes, and returns the range between the quotes.
    pub(super) fn plain(&mut self) -> Option<Range<usize>> {
        let mut rest = *self;
        if !rest.take(b'"') {
            return None;
        }
        let start = rest.at;
        rest.skip_unescaped();
        (rest.byte() == b'"').then(|| {
            self.at = rest.at + 1;
            start..rest.at
        })
    }

    pub(super) fn quoted(&mut self) -> Result<Quoted> {
        if let Some(range) = self.plain() {
            return Ok(Quoted::Plain(range));
        }
        self.expect(b'"')?;
        let mut bytes = Vec::new();
        loop {
            let start = self.at;
            self.skip_unescaped();
            bytes.extend_from_slice(&self.text.as_bytes()[start..self.at]);
            match self.byte() {
                b'"' => break,
                b'\\' => self.escape(&mut bytes)?,
                _ => return Err(Error::new("a string has no end, or a control character")),
            }
        }
        self.at += 1;
        Ok(Quoted::Escaped(bytes))
    }

    fn escape(&mut self, bytes: &mut Vec<u8>) -> Result<()> {
        let letter = self.text.as_bytes().get(self.at + 1);
        if let Some(found) = b"\"\\/bfnrt"
            .iter()
            .position(|escape| Some(escape) == letter)
        {
            bytes.push(b"\"\\/\x08\x0c\n\r\t"[found]);
            self.at += 2;
            return Ok(());
        }
        let mut code = self.unit().ok_or_else(|| Error::new("invalid escape"))?;
        let mut rest = *self;
        if let (0xd800..0xdc00, Some(low @ 0xdc00..0xe000)) = (code, rest.unit()) {
            code = 0x10000 + ((code - 0xd800) << 10) + (low - 0xdc00);
            *self = rest;
        }
        match char::from_u32(code) {
            Some(letter) => bytes.extend_from_slice(letter.encode_utf8(&mut [0; 4]).as_bytes()),
            None => bytes.extend([0xed, 0x80 | (code >> 6) as u8 & 63, 0x80 | code as u8 & 63]),
        }
        Ok(())
    }

    /// Consumes an escape such as `\u00e4`, and returns the UTF-16 code unit.
    fn unit(&mut self) -> Option<u32> {
        let digits = self.text.get(self.at..self.at + 6)?.strip_prefix("\\u")?;
        let add = |code, digit: char| Some(code * 16 + digit.to_digit(16)?);
        let code = digits.chars().try_fold(0, add)?;
        self.at += 6;
        Some(code)
    }

    pub(super) fn string(&mut self) -> Result<Cow<'t, str>> {
        match self.quoted()? {
            Quoted::Plain(range) => Ok(self.text[range].into()),
            Quoted::Escaped(bytes) => {
                Ok(String::from_utf8(bytes).map_err(|_| invalid_utf8())?.into())
            }
        }
    }

    /// Consumes the next value and returns its JSON text.
    pub(crate) fn value(&mut self) -> Result<&'t str> {
        self.peek();
        let start = self.at;
        self.walk(usize::MAX)?;
        Ok(&self.text[start..self.at])
    }

    /// Scans one value, stopping at `offset`. Returns the position within each list or object that is still open.
    fn walk(&mut self, offset: usize) -> Result<Vec<Place>> {
        let mut places = Vec::new();
        loop {
            let first = self.peek();
            if self.at >= offset {
                return Ok(places);
            }
            if self.take(b'[') && !self.take(b']') {
                places.push(Place::Item(0));
                continue;
            }
            if first == b'{' && self.take(b'{') && !self.take(b'}') {
                places.push(self.member()?);
                continue;
            }
            match first {
                b'[' | b'{' => {}
                b'"' => drop(self.quoted()?),
                _ if self.word("null") || self.word("true") || self.word("false") => {}
                _ => drop(self.number()?),
            }
            let next = loop {
                match places.pop() {
                    None => return Ok(places),
                    Some(place) if self.take(b',') => break place,
                    Some(Place::Item(_)) => self.expect(b']')?,
                    Some(Place::Member(_)) => self.expect(b'}')?,
                }
            };
            places.push(match next {
                Place::Item(index) => Place::Item(index + 1),
                Place::Member(_) => self.member()?,
            });
        }
    }

    fn member(&mut self) -> Result<Place> {
        let key = self.at;
        self.quoted()?;
        self.expect(b':')?;
        Ok(Place::Member(key))
    }
}

enum Place {
    Item(usize),
    /// An object member whose key starts at this offset.
    Member(usize),
}

pub(super) fn invalid_utf8() -> Error {
    Error::new("the text is not UTF-8: take a `Vec<u8>` or a `coracle_guest::Value`")
}

/// Returns the path of the value at `offset`, such as `.jobs[3].owner`.
pub(crate) fn path(text: &str, offset: usize) -> String {
    let places = Scanner::new(text, 0).walk(offset).unwrap_or_default();
    let name = |place| match place {
        Place::Item(index) => format!("[{index}]"),
        Place::Member(key) => step(&Scanner::new(text, key).string().unwrap_or_default()),
    };
    places.into_iter().map(name).collect()
}

/// Returns the path to `offset` as the key of each member, with `None` for each list item.
pub(super) fn keys(text: &str, offset: usize) -> Vec<Option<String>> {
    let places = Scanner::new(text, 0).walk(offset).unwrap_or_default();
    let key = |place| match place {
        Place::Item(_) => None,
        Place::Member(key) => Some(
            Scanner::new(text, key)
                .string()
                .unwrap_or_default()
                .to_string(),
        ),
    };
    places.into_iter().map(key).collect()
}

/// Formats a member name as a path segment.
pub(crate) fn step(name: &str) -> String {
    match !name.is_empty()
        && name
            .chars()
            .all(|character| character.is_alphanumeric() || character == '_')
    {
        true => format!(".{name}"),
        false => format!("[{name:?}]"),
    }
}
