//! Implements serde's access traits for list items, object members and enum variants.
//!
//! The methods without a seed are overridden because they know the element's type, which [`Reader::typed`] needs.

use serde::de::{
    self, Deserialize, DeserializeSeed, Deserializer, Error as _, Unexpected, Visitor,
};

use super::{Dialect, ESCAPE, Error, Reader, Result, Scanner};

/// The name and the field names of the target struct, or `None` if the target is not a struct.
pub(super) type Declared = Option<(&'static str, &'static [&'static str])>;

impl<'de> Reader<'de, '_> {
    /// Advances to the next element. Returns `false` at the closing `bracket`.
    #[inline]
    fn has_part(&mut self, is_first: &mut bool, bracket: u8) -> Result<bool> {
        if self.scanner.peek() == bracket {
            return Ok(false);
        }
        if !std::mem::take(is_first) {
            self.scanner.expect(b',')?;
        }
        Ok(true)
    }

    #[inline]
    fn seeded<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value> {
        let start = self.scanner.at;
        seed.deserialize(self).map_err(|error| error.at(start))
    }

    #[inline]
    fn key<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value> {
        if self.scanner.peek() != b'"' && !self.is_probe {
            return Err(Error::new("key must be a string"));
        }
        self.key_at = self.scanner.at;
        if self.dialect == Dialect::Marked && self.scanner.is_next_text("\"~#:") {
            return self.escaped_key(seed);
        }
        seed.deserialize(self)
    }

    #[cold]
    #[inline(never)]
    fn escaped_key<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value> {
        let key = self.scanner.string()?;
        let mut other = self.nested_reader(&key[ESCAPE.len()..]);
        let read = seed.deserialize(&mut *other);
        self.join(other, read)
    }

    /// Records a member that a struct has ignored as an unknown field, unless the member is declared or is a tag.
    #[cold]
    #[inline(never)]
    fn unread(&mut self, key: usize, value: usize, name: &str, fields: &[&str]) {
        let text = |at| Scanner::new(self.scanner.text, at).string().ok();
        let key = text(key).unwrap_or_default();
        // A struct with `#[serde(tag)]` writes its name but never reads it, so that tag is not an unknown field.
        if !fields.contains(&&*key) && text(value).is_none_or(|tag| tag != name) {
            self.findings.unknown(name, &key, value);
        }
    }
}

pub(super) struct Items<'r, 'de, 't> {
    reader: &'r mut Reader<'de, 't>,
    is_first: bool,
}

impl<'r, 'de, 't> Items<'r, 'de, 't> {
    pub(super) fn new(reader: &'r mut Reader<'de, 't>) -> Self {
        let is_first = true;
        Self { reader, is_first }
    }
}

impl<'de> de::SeqAccess<'de> for Items<'_, 'de, '_> {
    type Error = Error;

    #[inline]
    fn next_element_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>> {
        match self.reader.has_part(&mut self.is_first, b']')? {
            true => self.reader.seeded(seed).map(Some),
            false => Ok(None),
        }
    }

    #[inline]
    fn next_element<T: Deserialize<'de>>(&mut self) -> Result<Option<T>> {
        match self.reader.has_part(&mut self.is_first, b']')? {
            true => self.reader.typed().map(Some),
            false => Ok(None),
        }
    }
}

pub(super) struct Members<'r, 'de, 't> {
    reader: &'r mut Reader<'de, 't>,
    declared: Declared,
    /// Whether the members are encoded as a list of `[key, value]` pairs.
    are_pairs: bool,
    is_first: bool,
    key_at: usize,
}

impl<'r, 'de, 't> Members<'r, 'de, 't> {
    #[inline]
    pub(super) fn new(
        reader: &'r mut Reader<'de, 't>,
        declared: Declared,
        are_pairs: bool,
    ) -> Self {
        Self {
            reader,
            declared,
            are_pairs,
            is_first: true,
            key_at: 0,
        }
    }

    /// Skips the next member if the struct lacks it, because `deny_unknown_fields` would refuse its name.
    #[cold]
    fn skip_unknown(&mut self) -> Result<bool> {
        let mut scanner = self.reader.scanner;
        let (Some((_, fields @ [_, ..])), false, Ok(name)) =
            (self.declared, self.are_pairs, scanner.string())
        else {
            return Ok(false);
        };
        if fields.contains(&&*name) || name.starts_with(ESCAPE) {
            return Ok(false);
        }
        scanner.expect(b':')?;
        scanner.value()?;
        self.reader.scanner = scanner;
        Ok(true)
    }

    #[inline]
    fn value<T>(&mut self, read: impl FnOnce(&mut Reader<'de, 't>) -> Result<T>) -> Result<T> {
        let between = if self.are_pairs { b',' } else { b':' };
        self.reader.scanner.expect(between)?;
        let start = self.reader.scanner.at;
        let value = read(self.reader)?;
        if self.reader.ignored_at == start
            && let Some((name, fields)) = self.declared
        {
            self.reader.unread(self.key_at, start, name, fields);
        }
        if self.are_pairs {
            self.reader.scanner.expect(b']')?;
        }
        Ok(value)
    }
}

impl<'de> de::MapAccess<'de> for Members<'_, 'de, '_> {
    type Error = Error;

    #[inline]
    fn next_key_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>> {
        let bracket = if self.are_pairs { b']' } else { b'}' };
        loop {
            if !self.reader.has_part(&mut self.is_first, bracket)? {
                return Ok(None);
            }
            if !self.reader.drops_unknown_fields || !self.skip_unknown()? {
                break;
            }
        }
        if self.are_pairs {
            self.reader.scanner.expect(b'[')?;
            self.reader.key_at = self.reader.scanner.at;
        }
        self.key_at = self.reader.scanner.at;
        match self.are_pairs {
            true => self.reader.seeded(seed).map(Some),
            false => self.reader.key(seed).map(Some),
        }
    }

    #[inline]
    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value> {
        self.value(|reader| reader.seeded(seed))
    }

    #[inline]
    fn next_value<T: Deserialize<'de>>(&mut self) -> Result<T> {
        self.value(Reader::typed)
    }

    #[inline]
    fn next_entry<K: Deserialize<'de>, T: Deserialize<'de>>(&mut self) -> Result<Option<(K, T)>> {
        match self.next_key()? {
            Some(key) => Ok(Some((key, self.next_value()?))),
            None => Ok(None),
        }
    }
}

pub(super) struct Variant<'r, 'de, 't> {
    reader: &'r mut Reader<'de, 't>,
    /// The separator between the variant's name and content, or `None` for a variant without content.
    between: Option<u8>,
}

impl<'r, 'de, 't> Variant<'r, 'de, 't> {
    pub(super) fn new(reader: &'r mut Reader<'de, 't>, between: Option<u8>) -> Self {
        Self { reader, between }
    }

    fn content(self, kind: &str) -> Result<&'r mut Reader<'de, 't>> {
        match self.between {
            Some(byte) => self.reader.scanner.expect(byte).map(|()| self.reader),
            None => Err(Error::invalid_type(Unexpected::UnitVariant, &kind)),
        }
    }
}

impl<'de> de::EnumAccess<'de> for Variant<'_, 'de, '_> {
    type Error = Error;
    type Variant = Self;

    fn variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<(S::Value, Self)> {
        let name = match self.between {
            Some(b':') => self.reader.key(seed)?,
            _ => seed.deserialize(&mut *self.reader)?,
        };
        Ok((name, self))
    }
}

impl<'de> de::VariantAccess<'de> for Variant<'_, 'de, '_> {
    type Error = Error;

    fn unit_variant(self) -> Result<()> {
        match self.between {
            Some(_) => self.content("unit variant")?.typed(),
            None => Ok(()),
        }
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value> {
        self.content("newtype variant")?.seeded(seed)
    }

    fn newtype_variant<T: Deserialize<'de>>(self) -> Result<T> {
        self.content("newtype variant")?.typed()
    }

    fn tuple_variant<V: Visitor<'de>>(self, _: usize, visitor: V) -> Result<V::Value> {
        self.content("tuple variant")?.deserialize_seq(visitor)
    }

    fn struct_variant<V: Visitor<'de>>(
        self,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value> {
        let reader = self.content("struct variant")?;
        reader.deserialize_struct("a variant", fields, visitor)
    }
}
