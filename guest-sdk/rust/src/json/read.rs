//! The deserializer. It takes what `serde_json` takes, and the tags; but it drops no field and rounds no whole number.

use std::any::type_name;
use std::ops::Range;

use serde::Deserialize;
use serde::de::value::{BorrowedStrDeserializer, MapAccessDeserializer, MapDeserializer};
use serde::de::{self, IntoDeserializer, Visitor};

use super::members::{Declared, Items, Members, Variant};
use super::probe::{self, Findings};
use super::token::{Asker, Token, Want};
use super::{Error, KEEPS_TAGS, RAW_NUMBER, RAW_VALUE, Result, Scanner, Spans, foreign};

/// Lists and objects in each other that a command may have. A state has no limit, for it holds commands deeper down.
const MAX_COMMAND_DEPTH: usize = 127;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Dialect {
    Command,
    Plain,
    /// A state with tags and escaped keys.
    Marked,
}

/// Reads a text that lives for `'t`, and lends parts of a source that lives for `'de`. At first they are the same.
pub(crate) struct Reader<'de, 't> {
    pub(super) scanner: Scanner<'t>,
    pub(super) dialect: Dialect,
    source: &'de str,
    /// Where pieces of the text begin, and where they stand in the source.
    pub(super) origins: &'t [(usize, usize)],
    /// How many more lists and objects may be opened.
    pub(super) room: usize,
    /// Where the last of each of these began.
    pub(super) key_at: usize,
    pub(super) ignored_at: usize,
    pub(super) variant_at: usize,
    /// The list of pairs that is next stands in `~#map`.
    pub(super) ends_tag: bool,
    /// serde has put a part of the present value into a buffer, from which its type reads it unseen.
    buffered: bool,
    /// Keys that spell a number or a truth are given as that.
    pub(super) spells_keys: bool,
    pub(super) is_probe: bool,
    pub(crate) drops_unknown_fields: bool,
    pub(super) findings: Findings,
    pub(super) spans: Option<Box<Spans>>,
    /// Whether another machine has written the text. It is seldom needed, and may have to ask the host.
    pub(super) is_from_machine: &'de dyn Fn() -> bool,
    skips_unknown_fields: bool,
}

impl<'de> Reader<'de, 'de> {
    pub(crate) fn new(text: &'de str, dialect: Dialect) -> Self {
        let room = match dialect {
            Dialect::Command => MAX_COMMAND_DEPTH,
            _ => usize::MAX,
        };
        Self::of(text, text, &[(0, 0)], dialect, room)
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
        self.findings.spent = usize::MAX;
        self
    }

    /// Refuses a state that is deeper than a command may be.
    pub(crate) fn shallow(mut self) -> Self {
        self.room = MAX_COMMAND_DEPTH;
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
        room: usize,
    ) -> Self {
        Self {
            scanner: Scanner::new(text, 0),
            dialect,
            source,
            origins,
            room,
            key_at: usize::MAX,
            ignored_at: usize::MAX,
            variant_at: usize::MAX,
            ends_tag: false,
            buffered: false,
            spells_keys: false,
            is_probe: false,
            drops_unknown_fields: false,
            findings: Findings::default(),
            spans: None,
            is_from_machine: &|| false,
            skips_unknown_fields: false,
        }
    }

    /// Reads all of the text.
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
        self.findings.verdict(self.scanner.text, self.dialect)
    }

    /// A reader of a text that stands for a part of this one.
    pub(super) fn beside<'s>(&self, text: &'s str) -> Box<Reader<'de, 's>> {
        let mut reader = Reader::of(text, self.source, &[], self.dialect, self.room);
        (reader.is_probe, reader.spells_keys) = (self.is_probe, self.spells_keys);
        reader.is_from_machine = self.is_from_machine;
        reader.drops_unknown_fields = self.drops_unknown_fields;
        Box::new(reader)
    }

    /// Ends what [`Self::beside`] began.
    #[allow(clippy::boxed_local, reason = "the box keeps a reader off the stack")]
    pub(super) fn join<T>(
        &mut self,
        mut other: Box<Reader<'de, '_>>,
        read: Result<T>,
    ) -> Result<T> {
        self.buffered |= other.buffered;
        self.findings.has_buffered |= other.has_buffered();
        let read = read.and_then(|value| other.finish().map(|()| value));
        read.map_err(Error::unplaced)
    }

    #[inline]
    fn lend(&self, range: &Range<usize>) -> Option<&'de str> {
        let (here, there) = match self.origins {
            [only] => *only,
            many => *many[..many.partition_point(|it| it.0 <= range.start)].last()?,
        };
        let start = range.start - here + there;
        self.source.get(start..start + range.len())
    }

    /// Reads a value whose type is known, so that it can be read again to see what the type does with it.
    #[inline]
    pub(super) fn typed<T: Deserialize<'de>>(&mut self) -> Result<T> {
        let (start, room) = (self.scanner.at, self.room);
        let outer = std::mem::replace(&mut self.buffered, false);
        let mut read = T::deserialize(&mut *self);
        if self.buffered || read.is_err() {
            self.review(start, room, &mut read);
        }
        self.buffered = outer;
        read
    }

    #[cold]
    #[inline(never)]
    fn review<T: Deserialize<'de>>(&mut self, start: usize, room: usize, read: &mut Result<T>) {
        let spelled_keys = self.spells_keys;
        if read.as_ref().is_err_and(|it| !it.is_loss()) && !self.is_probe {
            let mut again = Scanner::new(self.scanner.text, start);
            if self.buffered && !spelled_keys {
                // A buffer gives a key as the text that it got, also to a type of numbers.
                (self.scanner, self.room, self.spells_keys) = (again, room, true);
                if let Ok(value) = T::deserialize(&mut *self) {
                    *read = Ok(value);
                }
            } else if self.dialect == Dialect::Marked
                && type_name::<T>().contains("__DeserializeWith")
                && again.word("{\"~#some\":null}")
                && let Ok(value) = T::deserialize(&mut *self.beside("null"))
            {
                // The usual function for a double option adds the outer `Some` itself.
                (self.scanner, self.room, *read) = (again, room, Ok(value));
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
        self.spells_keys = spelled_keys;
    }

    /// Takes the first bracket of a list or an object.
    #[inline]
    pub(super) fn open(&mut self) -> Result<()> {
        self.scanner.at += 1;
        let room = self.room.checked_sub(1);
        self.room = room.ok_or_else(|| Error::new("recursion limit exceeded"))?;
        Ok(())
    }

    /// Takes the last bracket, unless the value was not read.
    #[inline]
    pub(super) fn close<T>(&mut self, bracket: u8, read: Result<T>) -> Result<T> {
        let value = read?;
        self.room += 1;
        self.scanner.expect(bracket).map(|()| value)
    }

    fn end_tag<T>(&mut self, brackets: &[u8], read: Result<T>) -> Result<T> {
        let value = read?;
        let ended = brackets.iter().try_for_each(|it| self.scanner.expect(*it));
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
    fn sees_object(&mut self) -> bool {
        self.scanner.peek() == b'{' && self.tag().is_none()
    }

    #[inline]
    fn plain<V: Visitor<'de>>(&self, range: Range<usize>, visitor: V) -> Result<V::Value> {
        match self.lend(&range) {
            Some(text) => visitor.visit_borrowed_str(text),
            None => visitor.visit_str(&self.scanner.text[range]),
        }
    }

    /// Reads a value in any form. The methods of the trait take the most usual ones themselves.
    #[inline(never)]
    fn any<V: Visitor<'de>>(
        &mut self,
        want: Want,
        fields: Declared,
        visitor: V,
    ) -> Result<V::Value> {
        let asker = Asker {
            want,
            target: match fields {
                // Its visitor makes a `Duration`.
                Some((name @ "SystemTime", _)) => name,
                _ => type_name::<V::Value>(),
            },
            expected: &visitor,
        };
        match self.token(&asker)? {
            Token::Null => visitor.visit_unit(),
            Token::Bool(truth) => visitor.visit_bool(truth),
            Token::U64(number) => visitor.visit_u64(number),
            Token::I64(number) => visitor.visit_i64(number),
            Token::U128(number) => visitor.visit_u128(number),
            Token::I128(number) => visitor.visit_i128(number),
            Token::F32(number) => visitor.visit_f32(number),
            Token::F64(number) => visitor.visit_f64(number),
            Token::Plain(range) if want == Want::Bytes => match self.lend(&range) {
                Some(text) => visitor.visit_borrowed_bytes(text.as_bytes()),
                None => visitor.visit_bytes(self.scanner.text[range].as_bytes()),
            },
            Token::Text(text) if want == Want::Bytes => visitor.visit_bytes(text.as_bytes()),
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
                self.instead(&json, want, fields, visitor)
            }
            Token::Instead(json) => self.instead(&json, want, fields, visitor),
            Token::Poison => visitor.visit_newtype_struct(self),
        }
    }

    #[cold]
    fn instead<V: Visitor<'de>>(
        &mut self,
        json: &str,
        want: Want,
        fields: Declared,
        visitor: V,
    ) -> Result<V::Value> {
        let mut other = self.beside(json);
        if want == Want::Tags {
            other.dialect = Dialect::Marked;
        }
        let read = other.any(want, fields, visitor);
        self.join(other, read)
    }

    /// For `serde_json`'s `RawValue`.
    #[cold]
    fn raw<V: Visitor<'de>>(&mut self, visitor: V) -> Result<V::Value> {
        struct Lent<'de>(&'de str);
        impl<'de> IntoDeserializer<'de, Error> for Lent<'de> {
            type Deserializer = BorrowedStrDeserializer<'de, Error>;
            fn into_deserializer(self) -> Self::Deserializer {
                BorrowedStrDeserializer::new(self.0)
            }
        }
        let spelling = self.scanner.value()?;
        match self.lend(&(self.scanner.at - spelling.len()..self.scanner.at)) {
            Some(lent) => {
                visitor.visit_map(MapDeserializer::new([(RAW_VALUE, Lent(lent))].into_iter()))
            }
            None => visitor.visit_map(MapDeserializer::new([(RAW_VALUE, spelling)].into_iter())),
        }
    }

    /// A variant that another language has written: a class of its name, or a class that holds it.
    #[cold]
    fn tagged_variant<V: Visitor<'de>>(
        &mut self,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value> {
        let Some(("~#class" | "~#as", bare)) = self.tag() else {
            return self.any(Want::Unit, None, visitor);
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

/// Whether this is the type of serde's buffer, which it does not export.
#[inline]
fn is_buffer<T>() -> bool {
    type_name::<T>().starts_with("serde_core::private::content::Content")
}

/// A `BTreeSet` needs no sorting, and its order is part of the names of existing timers.
#[inline]
fn is_hash_set<T>() -> bool {
    type_name::<T>().starts_with("std::collections::hash::set::HashSet<")
}

macro_rules! wanting {
    ($($method:ident $want:ident),+) => {
        $(fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
            self.any(Want::$want, None, visitor)
        })+
    };
}

macro_rules! like {
    ($other:ident: $($method:ident($($Unused:ty),*))+) => {
        $(#[inline]
        fn $method<V: Visitor<'de>>(self, $(_: $Unused,)* visitor: V) -> Result<V::Value> {
            self.$other(visitor)
        })+
    };
}

impl<'de> de::Deserializer<'de> for &mut Reader<'de, '_> {
    type Error = Error;

    wanting!(deserialize_unit Unit, deserialize_f32 F32, deserialize_f64 F64);
    like!(deserialize_u64: deserialize_u8() deserialize_u16() deserialize_u32() deserialize_u128());
    like!(deserialize_u64: deserialize_i8() deserialize_i16() deserialize_i32() deserialize_i64() deserialize_i128());
    like!(deserialize_str: deserialize_char() deserialize_string());
    like!(deserialize_bytes: deserialize_byte_buf());
    like!(deserialize_unit: deserialize_unit_struct(&'static str));
    like!(deserialize_seq: deserialize_tuple(usize) deserialize_tuple_struct(&'static str, usize));

    #[inline]
    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        if is_buffer::<V::Value>() {
            (self.buffered, self.findings.has_buffered) = (true, true);
        }
        match self.scanner.peek() {
            b'[' => return self.list(visitor),
            b'{' if self.tag().is_none() => return self.object(None, visitor),
            b'"' if !self.spells_keys && !foreign::misreads_text(type_name::<V::Value>()) => {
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
        self.any(Want::Any, None, visitor)
    }

    fn deserialize_bytes<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        let mut ahead = self.scanner;
        if self.dialect == Dialect::Command && ahead.peek() == b'"' && !(self.is_from_machine)() {
            foreign::check_raw_text(&ahead.string()?, type_name::<V::Value>())?;
        }
        self.any(Want::Bytes, None, visitor)
    }

    #[inline]
    fn deserialize_bool<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        match self.scanner.peek() {
            b't' if self.scanner.word("true") => visitor.visit_bool(true),
            b'f' if self.scanner.word("false") => visitor.visit_bool(false),
            _ => self.any(Want::Bool, None, visitor),
        }
    }

    #[inline]
    fn deserialize_u64<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        match self.scanner.natural() {
            Some(number) => visitor.visit_u64(number),
            None => self.any(Want::Whole, None, visitor),
        }
    }

    #[inline]
    fn deserialize_str<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        if !foreign::misreads_text(type_name::<V::Value>())
            && let Some(range) = self.scanner.plain()
        {
            return self.plain(range, visitor);
        }
        self.any(Want::Text, None, visitor)
    }

    #[inline]
    fn deserialize_identifier<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        if self.scanner.at != self.key_at {
            self.variant_at = self.scanner.at;
        }
        if !self.spells_keys
            && let Some(range) = self.scanner.plain()
        {
            return self.plain(range, visitor);
        }
        // The keys of a flattened map come this way, and those of a probe.
        let is_key = self.scanner.at == self.key_at;
        self.any(if is_key { Want::Any } else { Want::Text }, None, visitor)
    }

    #[inline]
    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        match self.scanner.peek() {
            b'n' if self.scanner.word("null") => visitor.visit_none(),
            b'{' if matches!(self.tag(), Some(("~#some" | "~#undefined", _))) => {
                self.any(Want::Any, None, visitor)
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
            KEEPS_TAGS => self.any(Want::Tags, None, visitor),
            RAW_VALUE => self.raw(visitor),
            _ => visitor.visit_newtype_struct(self),
        }
    }

    #[inline]
    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        match self.scanner.peek() {
            b'[' if is_hash_set::<V::Value>() && self.spans.is_some() => self.recorded_set(visitor),
            b'[' => self.list(visitor),
            _ => self.any(Want::List, None, visitor),
        }
    }

    #[inline]
    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        match self.sees_object() {
            true => self.object(None, visitor),
            false => self.any(Want::Map, None, visitor),
        }
    }

    #[inline]
    fn deserialize_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value> {
        match self.sees_object() {
            true => self.object(Some((name, fields)), visitor),
            false => self.any(Want::Struct, Some((name, fields)), visitor),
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
            _ => self.any(Want::Unit, None, visitor),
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
