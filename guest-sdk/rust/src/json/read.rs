//! The JSON deserializer. Unlike `serde_json`, it reads type tags and rejects unknown fields and rounded integers.

use std::any::type_name;
use std::ops::Range;

use serde::Deserialize;
use serde::de::value::{BorrowedStrDeserializer, MapAccessDeserializer, MapDeserializer};
use serde::de::{self, IntoDeserializer, Visitor};

use super::members::{Declared, Items, Members, Variant};
use super::probe::{self, Findings};
use super::token::{Token, TypeRequest, ValueKind};
use super::{Error, KEEPS_TAGS, RAW_NUMBER, RAW_VALUE, Result, Scanner, Spans, foreign};

/// The maximum nesting depth of a command. A state has no limit, because it may store a command at any depth.
const MAX_COMMAND_DEPTH: usize = 127;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Dialect {
    Command,
    Plain,
    /// A state with tags and escaped keys.
    Marked,
}

/// Deserializes text with lifetime `'t`. Borrowed strings come from the original source, with lifetime `'de`. The text
/// differs from the source only in a reader of substituted input.
pub(crate) struct Reader<'de, 't> {
    pub(super) scanner: Scanner<'t>,
    pub(super) dialect: Dialect,
    source: &'de str,
    /// For each piece of the text, its offset in the text and its offset in the source.
    pub(super) origins: &'t [(usize, usize)],
    /// The remaining nesting depth.
    pub(super) remaining_depth: usize,
    /// The offsets of the most recent key, ignored value and variant name, or `usize::MAX` if there was none.
    pub(super) key_at: usize,
    pub(super) ignored_at: usize,
    pub(super) variant_at: usize,
    /// Whether the next list of pairs is wrapped in a `~#map` tag, whose closing brace must be consumed too.
    pub(super) ends_tag: bool,
    /// Whether serde has buffered part of the current value, which hides data loss from this reader.
    buffered: bool,
    /// Whether keys that look like numbers or booleans are passed to serde as those types.
    pub(super) parses_keys: bool,
    pub(super) is_probe: bool,
    pub(crate) drops_unknown_fields: bool,
    pub(super) findings: Findings,
    pub(super) spans: Option<Box<Spans>>,
    /// Returns whether another fsm wrote the text. Evaluated lazily, because it may require a host call.
    pub(super) is_from_machine: &'de dyn Fn() -> bool,
    /// Returns whether a string may be decoded as base64. Called for each such string.
    pub(crate) accepts_base64: &'de dyn Fn() -> bool,
    /// Whether the text holds the arguments of a timer, which an earlier plugin may have written.
    pub(super) is_timer: bool,
    skips_unknown_fields: bool,
}

impl<'de> Reader<'de, 'de> {
    pub(crate) fn new(text: &'de str, dialect: Dialect) -> Self {
        let remaining_depth = match dialect {
            Dialect::Command => MAX_COMMAND_DEPTH,
            _ => usize::MAX,
        };
        Self::of(text, text, &[(0, 0)], dialect, remaining_depth)
    }

    /// Reads the result of another machine, which may have gained fields.
    pub(crate) fn of_result(text: &'de str) -> Self {
        Self {
            is_from_machine: &|| true,
            skips_unknown_fields: true,
            ..Self::new(text, Dialect::Command)
        }
    }

    /// Omits the costly search for fields that a buffered type ignores.
    pub(crate) fn without_probes(mut self) -> Self {
        self.findings.probed_bytes = usize::MAX;
        self
    }

    /// Applies the depth limit of commands to a state.
    pub(crate) fn shallow(mut self) -> Self {
        self.remaining_depth = MAX_COMMAND_DEPTH;
        self
    }
}

impl<'de, 't> Reader<'de, 't> {
    #[inline]
    fn of(
        text: &'t str,
        source: &'de str,
        origins: &'t [(usize, usize)],
        dialect: Dialect,
        remaining_depth: usize,
    ) -> Self {
        Self {
            scanner: Scanner::new(text, 0),
            dialect,
            source,
            origins,
            remaining_depth,
            key_at: usize::MAX,
            ignored_at: usize::MAX,
            variant_at: usize::MAX,
            ends_tag: false,
            buffered: false,
            parses_keys: false,
            is_probe: false,
            drops_unknown_fields: false,
            findings: Findings::default(),
            spans: None,
            is_from_machine: &|| false,
            accepts_base64: &|| true,
            is_timer: false,
            skips_unknown_fields: false,
        }
    }

    /// Deserializes a value that must occupy the whole text.
    #[inline]
    pub(crate) fn all<T: Deserialize<'de>>(&mut self) -> Result<T> {
        let value = self.typed()?;
        self.finish().map(|()| value)
    }

    pub(crate) fn has_buffered(&self) -> bool {
        self.findings.has_buffered
    }

    #[inline]
    pub(super) fn finish(&mut self) -> Result<()> {
        if !self.scanner.is_at_end() {
            return Err(Error::new("more follows the value"));
        }
        // This also applies to a rollback: the host cannot list a hidden field among the losses.
        self.findings
            .check_unknown_fields(self.scanner.text, self.dialect)
    }

    /// Creates a nested reader for text that substitutes for part of this reader's input.
    pub(super) fn nested_reader<'s>(&self, text: &'s str) -> Box<Reader<'de, 's>> {
        let mut reader = Reader::of(text, self.source, &[], self.dialect, self.remaining_depth);
        (reader.is_probe, reader.parses_keys) = (self.is_probe, self.parses_keys);
        reader.is_from_machine = self.is_from_machine;
        reader.accepts_base64 = self.accepts_base64;
        reader.is_timer = self.is_timer;
        reader.drops_unknown_fields = self.drops_unknown_fields;
        Box::new(reader)
    }

    /// Finishes a nested reader created by [`Self::nested_reader`], and merges its state into this reader.
    #[allow(clippy::boxed_local, reason = "the box keeps a reader off the stack")]
    pub(super) fn join<T>(
        &mut self,
        mut other: Box<Reader<'de, '_>>,
        read: Result<T>,
    ) -> Result<T> {
        self.buffered |= other.buffered;
        self.findings.has_buffered |= other.has_buffered();
        let read = read.and_then(|value| other.finish().map(|()| value));
        read.map_err(Error::without_location)
    }

    #[inline]
    fn borrow_source(&self, range: &Range<usize>) -> Option<&'de str> {
        let (here, there) = match self.origins {
            [only] => *only,
            many => *many[..many.partition_point(|origin| origin.0 <= range.start)].last()?,
        };
        let start = range.start - here + there;
        self.source.get(start..start + range.len())
    }

    /// Deserializes a `T`. If serde buffers the value, the value is read again to check for data loss.
    #[inline]
    pub(super) fn typed<T: Deserialize<'de>>(&mut self) -> Result<T> {
        let (start, remaining_depth) = (self.scanner.at, self.remaining_depth);
        let outer = std::mem::replace(&mut self.buffered, false);
        let mut read = T::deserialize(&mut *self);
        if self.buffered || read.is_err() {
            self.review(start, remaining_depth, &mut read);
        }
        self.buffered = outer;
        read
    }

    #[cold]
    #[inline(never)]
    fn review<T: Deserialize<'de>>(
        &mut self,
        start: usize,
        remaining_depth: usize,
        read: &mut Result<T>,
    ) {
        let parsed_keys = self.parses_keys;
        if read.as_ref().is_err_and(|error| !error.is_loss()) && !self.is_probe {
            let mut again = Scanner::new(self.scanner.text, start);
            if self.buffered && !parsed_keys {
                // serde's buffer does not convert string keys to numbers, so retry with the keys parsed.
                (self.scanner, self.remaining_depth, self.parses_keys) =
                    (again, remaining_depth, true);
                if let Ok(value) = T::deserialize(&mut *self) {
                    *read = Ok(value);
                }
            } else if self.dialect == Dialect::Marked
                && type_name::<T>().contains("__DeserializeWith")
                && again.word("{\"~#some\":null}")
                && let Ok(value) = T::deserialize(&mut *self.nested_reader("null"))
            {
                // The usual function for a double option adds the outer `Some` itself.
                (self.scanner, self.remaining_depth, *read) = (again, remaining_depth, Ok(value));
            }
        }
        if read.is_ok() && !self.is_probe {
            let run = |reader: &mut Reader<'de, '_>| T::deserialize(reader).is_ok();
            if let Err(loss) = probe::inspect(self, start, type_name::<T>(), run) {
                *read = Err(loss);
            }
        }
        if let Err(error) = read {
            error.place(start);
        }
        self.parses_keys = parsed_keys;
    }

    /// Consumes the opening bracket of a list or an object, and checks the depth limit.
    #[inline]
    pub(super) fn open(&mut self) -> Result<()> {
        self.scanner.at += 1;
        let remaining_depth = self.remaining_depth.checked_sub(1);
        self.remaining_depth =
            remaining_depth.ok_or_else(|| Error::new("recursion limit exceeded"))?;
        Ok(())
    }

    /// Consumes the closing bracket, unless `read` is an error.
    #[inline]
    pub(super) fn close<T>(&mut self, bracket: u8, read: Result<T>) -> Result<T> {
        let value = read?;
        self.remaining_depth += 1;
        self.scanner.expect(bracket).map(|()| value)
    }

    fn end_tag<T>(&mut self, brackets: &[u8], read: Result<T>) -> Result<T> {
        let value = read?;
        let ended = brackets
            .iter()
            .try_for_each(|bracket| self.scanner.expect(*bracket));
        ended.map(|()| value)
    }

    #[inline]
    fn list<V: Visitor<'de>>(&mut self, visitor: V) -> Result<V::Value> {
        self.open()?;
        let read = visitor.visit_seq(Items::new(self));
        self.close(b']', read)
    }

    #[cold]
    fn recorded_set<V: Visitor<'de>>(&mut self, visitor: V) -> Result<V::Value> {
        let start = self.scanner.at;
        let set = self.list(visitor)?;
        if let Some(spans) = &mut self.spans {
            spans.sets.push(start..self.scanner.at);
        }
        Ok(set)
    }

    #[inline]
    fn object<V: Visitor<'de>>(&mut self, fields: Declared, visitor: V) -> Result<V::Value> {
        self.open()?;
        let read = visitor.visit_map(Members::new(self, fields, false));
        self.close(b'}', read)
    }

    #[inline]
    fn is_next_object(&mut self) -> bool {
        self.scanner.peek() == b'{' && self.tag().is_none()
    }

    #[inline]
    fn plain<V: Visitor<'de>>(&self, range: Range<usize>, visitor: V) -> Result<V::Value> {
        match self.borrow_source(&range) {
            Some(text) => visitor.visit_borrowed_str(text),
            None => visitor.visit_str(&self.scanner.text[range]),
        }
    }

    /// Deserializes any value. This is the slow path behind the fast paths of the `Deserializer` methods.
    #[inline(never)]
    fn any<V: Visitor<'de>>(
        &mut self,
        want: ValueKind,
        fields: Declared,
        visitor: V,
    ) -> Result<V::Value> {
        let request = TypeRequest {
            want,
            target: match fields {
                // The visitor of `SystemTime` produces a `Duration`, so its type name would be misleading.
                Some((name @ "SystemTime", _)) => name,
                _ => type_name::<V::Value>(),
            },
            expected: &visitor,
        };
        match self.token(&request)? {
            Token::Null => visitor.visit_unit(),
            Token::Bool(boolean) => visitor.visit_bool(boolean),
            Token::U64(number) => visitor.visit_u64(number),
            Token::I64(number) => visitor.visit_i64(number),
            Token::U128(number) => visitor.visit_u128(number),
            Token::I128(number) => visitor.visit_i128(number),
            Token::F32(number) => visitor.visit_f32(number),
            Token::F64(number) => visitor.visit_f64(number),
            Token::Plain(range) if want == ValueKind::Bytes => match self.borrow_source(&range) {
                Some(text) => visitor.visit_borrowed_bytes(text.as_bytes()),
                None => visitor.visit_bytes(self.scanner.text[range].as_bytes()),
            },
            Token::Text(text) if want == ValueKind::Bytes => visitor.visit_bytes(text.as_bytes()),
            Token::Plain(range) => self.plain(range, visitor),
            Token::Text(text) => visitor.visit_str(&text),
            Token::List => self.list(visitor),
            Token::Object => self.object(fields, visitor),
            Token::Pairs => {
                let brackets: &[u8] = if std::mem::take(&mut self.ends_tag) {
                    b"}"
                } else {
                    b""
                };
                self.scanner.peek();
                self.open()?;
                let read = visitor.visit_map(Members::new(self, fields, true));
                let read = self.close(b']', read);
                self.end_tag(brackets, read)
            }
            Token::Tag => {
                self.open()?;
                let members = Members::new(self, None, false);
                let read = visitor.visit_enum(MapAccessDeserializer::new(members));
                self.close(b'}', read)
            }
            Token::Within(brackets) => {
                let read = self.any(want, fields, visitor);
                self.end_tag(brackets, read)
            }
            Token::Some => {
                let read = visitor.visit_some(&mut *self);
                self.end_tag(b"}", read)
            }
            Token::Digits(digits) => {
                let json = format!("{{\"{RAW_NUMBER}\":\"{digits}\"}}");
                self.substitute(&json, want, fields, visitor)
            }
            Token::Substitute(json) => self.substitute(&json, want, fields, visitor),
            Token::Poison => visitor.visit_newtype_struct(self),
        }
    }

    #[cold]
    fn substitute<V: Visitor<'de>>(
        &mut self,
        json: &str,
        want: ValueKind,
        fields: Declared,
        visitor: V,
    ) -> Result<V::Value> {
        let mut other = self.nested_reader(json);
        if want == ValueKind::Tags {
            other.dialect = Dialect::Marked;
        }
        let read = other.any(want, fields, visitor);
        self.join(other, read)
    }

    /// Passes the unparsed JSON of the next value to `serde_json`'s `RawValue`.
    #[cold]
    fn raw<V: Visitor<'de>>(&mut self, visitor: V) -> Result<V::Value> {
        struct BorrowedJson<'de>(&'de str);
        impl<'de> IntoDeserializer<'de, Error> for BorrowedJson<'de> {
            type Deserializer = BorrowedStrDeserializer<'de, Error>;
            fn into_deserializer(self) -> Self::Deserializer {
                BorrowedStrDeserializer::new(self.0)
            }
        }
        let literal = self.scanner.value()?;
        match self.borrow_source(&(self.scanner.at - literal.len()..self.scanner.at)) {
            Some(borrowed) => visitor.visit_map(MapDeserializer::new(
                [(RAW_VALUE, BorrowedJson(borrowed))].into_iter(),
            )),
            None => visitor.visit_map(MapDeserializer::new([(RAW_VALUE, literal)].into_iter())),
        }
    }

    /// Reads an enum from another language's class instance, which either is named after a variant or wraps a variant.
    #[cold]
    fn tagged_variant<V: Visitor<'de>>(
        &mut self,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value> {
        let Some(("~#class" | "~#as", bare)) = self.tag() else {
            return self.any(ValueKind::Unit, None, visitor);
        };
        self.scanner = bare;
        let mut name = bare;
        name.take(b'[');
        let read = match variants.contains(&self.class_name()?.as_str()) {
            true => {
                self.scanner = name;
                visitor.visit_enum(Variant::new(self, Some(b',')))
            }
            false => de::Deserializer::deserialize_enum(&mut *self, "", variants, visitor),
        };
        self.end_tag(b"]}", read)
    }
}

/// Returns whether `T` is serde's private buffer type.
#[inline]
fn is_buffer<T>() -> bool {
    type_name::<T>().starts_with("serde_core::private::content::Content")
}

/// Returns whether `T` is a `HashSet`, whose items must be sorted to identify a timer. A `BTreeSet` is excluded,
/// because existing timers are identified by its own order.
#[inline]
fn is_hash_set<T>() -> bool {
    type_name::<T>().starts_with("std::collections::hash::set::HashSet<")
}

macro_rules! deserialize_kinds {
    ($($method:ident $want:ident),+) => {
        $(fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
            self.any(ValueKind::$want, None, visitor)
        })+
    };
}

macro_rules! forward_methods {
    ($other:ident: $($method:ident($($Unused:ty),*))+) => {
        $(#[inline]
        fn $method<V: Visitor<'de>>(self, $(_: $Unused,)* visitor: V) -> Result<V::Value> {
            self.$other(visitor)
        })+
    };
}

impl<'de> de::Deserializer<'de> for &mut Reader<'de, '_> {
    type Error = Error;

    deserialize_kinds!(deserialize_unit Unit, deserialize_f32 F32, deserialize_f64 F64);
    forward_methods!(deserialize_u64: deserialize_u8() deserialize_u16() deserialize_u32() deserialize_u128());
    forward_methods!(deserialize_u64: deserialize_i8() deserialize_i16() deserialize_i32());
    forward_methods!(deserialize_u64: deserialize_i64() deserialize_i128());
    forward_methods!(deserialize_str: deserialize_char() deserialize_string());
    forward_methods!(deserialize_bytes: deserialize_byte_buf());
    forward_methods!(deserialize_unit: deserialize_unit_struct(&'static str));
    forward_methods!(deserialize_seq: deserialize_tuple(usize) deserialize_tuple_struct(&'static str, usize));

    #[inline]
    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        if is_buffer::<V::Value>() {
            (self.buffered, self.findings.has_buffered) = (true, true);
        }
        match self.scanner.peek() {
            b'[' => return self.list(visitor),
            b'{' if self.tag().is_none() => return self.object(None, visitor),
            b'"' if !self.parses_keys && !foreign::misreads_text(type_name::<V::Value>()) => {
                if let Some(range) = self.scanner.plain() {
                    return self.plain(range, visitor);
                }
            }
            _ => {
                if let Some(number) = self.scanner.natural() {
                    return visitor.visit_u64(number);
                }
            }
        }
        self.any(ValueKind::Any, None, visitor)
    }

    fn deserialize_bytes<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        let mut ahead = self.scanner;
        if self.dialect == Dialect::Command && ahead.peek() == b'"' && !(self.is_from_machine)() {
            foreign::check_raw_text(&ahead.string()?, type_name::<V::Value>())?;
        }
        self.any(ValueKind::Bytes, None, visitor)
    }

    #[inline]
    fn deserialize_bool<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        match self.scanner.peek() {
            b't' if self.scanner.word("true") => visitor.visit_bool(true),
            b'f' if self.scanner.word("false") => visitor.visit_bool(false),
            _ => self.any(ValueKind::Bool, None, visitor),
        }
    }

    #[inline]
    fn deserialize_u64<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        match self.scanner.natural() {
            Some(number) => visitor.visit_u64(number),
            None => self.any(ValueKind::Whole, None, visitor),
        }
    }

    #[inline]
    fn deserialize_str<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        if !foreign::misreads_text(type_name::<V::Value>())
            && let Some(range) = self.scanner.plain()
        {
            return self.plain(range, visitor);
        }
        self.any(ValueKind::Text, None, visitor)
    }

    #[inline]
    fn deserialize_identifier<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        if self.scanner.at != self.key_at {
            self.variant_at = self.scanner.at;
        }
        if !self.parses_keys
            && let Some(range) = self.scanner.plain()
        {
            return self.plain(range, visitor);
        }
        // serde also reads the keys of flattened maps and of probes as identifiers.
        let is_key = self.scanner.at == self.key_at;
        self.any(
            if is_key {
                ValueKind::Any
            } else {
                ValueKind::Text
            },
            None,
            visitor,
        )
    }

    #[inline]
    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        match self.scanner.peek() {
            b'n' if self.scanner.word("null") => visitor.visit_none(),
            b'{' if matches!(self.tag(), Some(("~#some" | "~#undefined", _))) => {
                self.any(ValueKind::Any, None, visitor)
            }
            _ => visitor.visit_some(self),
        }
    }

    #[inline]
    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        visitor: V,
    ) -> Result<V::Value> {
        match name {
            KEEPS_TAGS => self.any(ValueKind::Tags, None, visitor),
            RAW_VALUE => self.raw(visitor),
            _ => visitor.visit_newtype_struct(self),
        }
    }

    #[inline]
    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        match self.scanner.peek() {
            b'[' if is_hash_set::<V::Value>() && self.spans.is_some() => self.recorded_set(visitor),
            b'[' => self.list(visitor),
            _ => self.any(ValueKind::List, None, visitor),
        }
    }

    #[inline]
    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        match self.is_next_object() {
            true => self.object(None, visitor),
            false => self.any(ValueKind::Map, None, visitor),
        }
    }

    #[inline]
    fn deserialize_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value> {
        match self.is_next_object() {
            true => self.object(Some((name, fields)), visitor),
            false => self.any(ValueKind::Struct, Some((name, fields)), visitor),
        }
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value> {
        match self.scanner.peek() {
            b'"' => visitor.visit_enum(Variant::new(self, None)),
            b'{' if self.tag().is_some() => self.tagged_variant(variants, visitor),
            b'{' => {
                self.open()?;
                let read = visitor.visit_enum(Variant::new(self, Some(b':')));
                self.close(b'}', read)
            }
            _ => self.any(ValueKind::Unit, None, visitor),
        }
    }

    fn deserialize_ignored_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        if !self.skips_unknown_fields {
            self.ignored_at = self.scanner.at;
        }
        if self.is_probe {
            self.ignored_at = usize::MAX;
            while self.scanner.take(probe::POISON) {}
        }
        self.scanner.value()?;
        visitor.visit_unit()
    }
}
