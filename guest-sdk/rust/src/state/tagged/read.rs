//! Deserializes the legacy binary snapshot format.

use serde::de::value::StrDeserializer;
use serde::de::{self, DeserializeOwned, DeserializeSeed, Error as _, Visitor};

use super::{
    BYTES, END, Error, F32, F64, FALSE, LIST, MAP, NONE, SIGNED, SOME, TEXT, TRUE, UNIT, UNSIGNED,
};

/// Deserializes one value, and returns it with the remaining bytes.
pub(in crate::state) fn read<T: DeserializeOwned>(bytes: &[u8]) -> Result<(T, &[u8]), Error> {
    let mut reader = Reader(bytes);
    Ok((T::deserialize(&mut reader)?, reader.0))
}

struct Reader<'de>(&'de [u8]);

impl<'de> Reader<'de> {
    fn take(&mut self, count: usize) -> Result<&'de [u8], Error> {
        let taken = self.0.split_off(..count);
        taken.ok_or_else(|| Error::custom("unexpected end of data"))
    }

    fn is_at(&self, tag: u8) -> bool {
        self.0.first() == Some(&tag)
    }

    fn number<N: TryFrom<u128>>(&mut self) -> Result<N, Error> {
        let too_large = || Error::custom("a number is too large");
        let mut number = 0;
        for shift in (0..u128::BITS).step_by(7) {
            let byte = self.take(1)?[0];
            let part = u128::from(byte & 0x7f);
            if part.leading_zeros() < shift {
                break;
            }
            number |= part << shift;
            if byte < 0x80 {
                return N::try_from(number).map_err(|_| too_large());
            }
        }
        Err(too_large())
    }

    fn bytes(&mut self) -> Result<&'de [u8], Error> {
        let length = self.number()?;
        self.take(length)
    }

    fn text(&mut self) -> Result<&'de str, Error> {
        str::from_utf8(self.bytes()?).map_err(Error::custom)
    }

    /// Consumes the `END` tag of a list or map, and returns `value`.
    fn close<T>(&mut self, value: T) -> Result<T, Error> {
        match self.take(1)? {
            [END] => Ok(value),
            _ => Err(Error::custom(
                "a list or map has more items than its type accepts",
            )),
        }
    }

    fn next<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>, Error> {
        match self.is_at(END) {
            true => Ok(None),
            false => seed.deserialize(self).map(Some),
        }
    }
}

impl<'de> de::Deserializer<'de> for &mut Reader<'de> {
    type Error = Error;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.take(1)?[0] {
            UNIT => visitor.visit_unit(),
            NONE => visitor.visit_none(),
            SOME => visitor.visit_some(self),
            FALSE => visitor.visit_bool(false),
            TRUE => visitor.visit_bool(true),
            // Most visitors do not support 128-bit integers.
            UNSIGNED => match self.number::<u128>()? {
                number if number > u64::MAX.into() => visitor.visit_u128(number),
                number => visitor.visit_u64(number as u64),
            },
            SIGNED => {
                let zigzag: u128 = self.number()?;
                let number = (zigzag >> 1) as i128 ^ -((zigzag & 1) as i128);
                match i64::try_from(number) {
                    Ok(number) => visitor.visit_i64(number),
                    Err(_) => visitor.visit_i128(number),
                }
            }
            F32 => visitor.visit_f32(f32::from_bits(self.number()?)),
            F64 => visitor.visit_f64(f64::from_bits(self.number()?)),
            TEXT => visitor.visit_borrowed_str(self.text()?),
            BYTES => visitor.visit_borrowed_bytes(self.bytes()?),
            LIST => visitor
                .visit_seq(&mut *self)
                .and_then(|value| self.close(value)),
            MAP => visitor
                .visit_map(&mut *self)
                .and_then(|value| self.close(value)),
            tag => Err(Error::custom(format!("unknown type tag {tag}"))),
        }
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.is_at(NONE) || self.is_at(SOME) {
            true => self.deserialize_any(visitor),
            // As in JSON, a field may have become optional.
            false => visitor.visit_some(self),
        }
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _: &str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &str,
        _: &[&str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        match self.take(1)? {
            [TEXT] => visitor.visit_enum(StrDeserializer::new(self.text()?)),
            [MAP] => {
                let value = visitor.visit_enum(&mut *self)?;
                self.close(value)
            }
            _ => Err(Error::custom("expected an enum variant")),
        }
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        name: &str,
        fields: &[&str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        if !self.is_at(MAP) {
            return self.deserialize_any(visitor);
        }
        self.take(1)?;
        let value = visitor.visit_map(Fields(self, name, fields))?;
        self.close(value)
    }

    serde::forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf unit unit_struct seq tuple
        tuple_struct map identifier ignored_any
    }
}

impl<'de> de::SeqAccess<'de> for Reader<'de> {
    type Error = Error;

    fn next_element_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, Error> {
        self.next(seed)
    }
}

impl<'de> de::MapAccess<'de> for Reader<'de> {
    type Error = Error;

    fn next_key_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, Error> {
        self.next(seed)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, Error> {
        seed.deserialize(self)
    }
}

impl<'de> de::EnumAccess<'de> for &mut Reader<'de> {
    type Error = Error;
    type Variant = Self;

    fn variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<(S::Value, Self), Error> {
        Ok((seed.deserialize(&mut *self)?, self))
    }
}

impl<'de> de::VariantAccess<'de> for &mut Reader<'de> {
    type Error = Error;

    fn unit_variant(self) -> Result<(), Error> {
        de::Deserialize::deserialize(self)
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value, Error> {
        seed.deserialize(self)
    }

    fn tuple_variant<V: Visitor<'de>>(self, _: usize, visitor: V) -> Result<V::Value, Error> {
        de::Deserializer::deserialize_any(self, visitor)
    }

    fn struct_variant<V: Visitor<'de>>(
        self,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        de::Deserializer::deserialize_struct(self, "a variant", fields, visitor)
    }
}

/// Reads a struct's members and rejects unknown fields. Holds the reader, the struct's name and its field names.
struct Fields<'a, 'de>(&'a mut Reader<'de>, &'a str, &'a [&'a str]);

impl<'de> de::MapAccess<'de> for Fields<'_, 'de> {
    type Error = Error;

    fn next_key_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, Error> {
        let Self(reader, owner, fields) = self;
        let mut ahead = Reader(reader.0);
        let mut text = || <&str as de::Deserialize>::deserialize(&mut ahead).ok();
        // A struct with `#[serde(tag)]` writes its name, and does not read it.
        if reader.is_at(TEXT)
            && let Some(name) = text().filter(|name| !fields.contains(name))
            && text() != Some(owner)
        {
            let remedy = crate::state::REMEDY;
            return Err(Error::custom(format!(
                "this build has no field `{name}` in {owner}. {remedy}"
            )));
        }
        reader.next(seed)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, Error> {
        seed.deserialize(&mut *self.0)
    }
}
