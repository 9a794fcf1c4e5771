//! Writes the tagged form, or only finds out whether it is needed.

use std::io::Write;

use serde::Serialize;
use serde::ser::{self, Error as _};

use super::{
    BYTES, END, Error, F32, F64, FALSE, LIST, MAP, NONE, SIGNED, SOME, TEXT, TRUE, UNIT, UNSIGNED,
};

/// What a walk through a state has found.
#[derive(Debug, Default, PartialEq, Eq)]
pub(in crate::state) struct Survey {
    /// JSON would refuse it, or give another value back.
    pub(in crate::state) beyond_json: bool,
    /// A measure of its size.
    tags: u64,
}

pub(in crate::state) fn survey(state: &impl Serialize) -> Result<Survey, Error> {
    let mut writer = Writer::default();
    state.serialize(&mut writer)?;
    Ok(writer.survey)
}

pub(in crate::state) fn write(state: &impl Serialize, sink: &mut dyn Write) -> Result<(), Error> {
    state.serialize(&mut Writer {
        sink: Some(sink),
        ..Writer::default()
    })
}

#[derive(Default)]
struct Writer<'a> {
    sink: Option<&'a mut dyn Write>,
    survey: Survey,
    /// Where the next value stands.
    in_key: bool,
    in_some: bool,
}

impl Writer<'_> {
    fn put(&mut self, bytes: &[u8]) -> Result<(), Error> {
        match &mut self.sink {
            Some(sink) => sink.write_all(bytes).map_err(Error::custom),
            None => Ok(()),
        }
    }

    fn tag(&mut self, tag: u8) -> Result<(), Error> {
        let is_null = matches!(tag, UNIT | NONE);
        let is_no_key = is_null || matches!(tag, BYTES | LIST | MAP);
        self.survey.beyond_json |= self.in_key && is_no_key || self.in_some && is_null;
        self.survey.tags += 1;
        self.in_some = tag == SOME;
        self.in_key &= tag == SOME;
        self.put(&[tag])
    }

    fn number(&mut self, tag: u8, mut number: u128) -> Result<(), Error> {
        self.tag(tag)?;
        if self.sink.is_none() {
            return Ok(());
        }
        while number >= 0x80 {
            self.put(&[number as u8 | 0x80])?;
            number >>= 7;
        }
        self.put(&[number as u8])
    }

    fn bytes(&mut self, tag: u8, bytes: &[u8]) -> Result<(), Error> {
        self.number(tag, bytes.len() as u128)?;
        self.put(bytes)
    }

    fn open(&mut self, tag: u8) -> Result<&mut Self, Error> {
        self.tag(tag)?;
        Ok(self)
    }

    fn open_variant(&mut self, name: &str) -> Result<&mut Self, Error> {
        self.open(MAP)?.bytes(TEXT, name.as_bytes())?;
        Ok(self)
    }
}

macro_rules! widened {
    ($wide:ident: $($method:ident $Number:ty),+) => {
        $(fn $method(self, number: $Number) -> Result<(), Error> {
            self.$wide(number.into())
        })+
    };
}

impl ser::Serializer for &mut Writer<'_> {
    type Ok = ();
    type Error = Error;
    type SerializeSeq = Self;
    type SerializeTuple = Self;
    type SerializeTupleStruct = Self;
    type SerializeTupleVariant = Self;
    type SerializeMap = Self;
    type SerializeStruct = Self;
    type SerializeStructVariant = Self;

    widened!(serialize_u128: serialize_u8 u8, serialize_u16 u16, serialize_u32 u32, serialize_u64 u64);
    widened!(serialize_i128: serialize_i8 i8, serialize_i16 i16, serialize_i32 i32, serialize_i64 i64);

    fn serialize_u128(self, number: u128) -> Result<(), Error> {
        self.number(UNSIGNED, number)
    }

    fn serialize_i128(self, number: i128) -> Result<(), Error> {
        self.number(SIGNED, ((number << 1) ^ (number >> 127)) as u128)
    }

    fn serialize_f32(self, number: f32) -> Result<(), Error> {
        self.survey.beyond_json |= !number.is_finite();
        self.number(F32, number.to_bits().into())
    }

    fn serialize_f64(self, number: f64) -> Result<(), Error> {
        self.survey.beyond_json |= !number.is_finite();
        self.number(F64, number.to_bits().into())
    }

    fn serialize_bool(self, value: bool) -> Result<(), Error> {
        self.tag(if value { TRUE } else { FALSE })
    }

    fn serialize_char(self, letter: char) -> Result<(), Error> {
        self.serialize_str(letter.encode_utf8(&mut [0; 4]))
    }

    fn serialize_str(self, text: &str) -> Result<(), Error> {
        self.bytes(TEXT, text.as_bytes())
    }

    fn serialize_bytes(self, bytes: &[u8]) -> Result<(), Error> {
        self.bytes(BYTES, bytes)
    }

    fn serialize_none(self) -> Result<(), Error> {
        self.tag(NONE)
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<(), Error> {
        value.serialize(self.open(SOME)?)
    }

    fn serialize_unit(self) -> Result<(), Error> {
        self.tag(UNIT)
    }

    fn serialize_unit_struct(self, _: &str) -> Result<(), Error> {
        self.tag(UNIT)
    }

    fn serialize_unit_variant(self, _: &str, _: u32, name: &str) -> Result<(), Error> {
        self.serialize_str(name)
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(
        self,
        _: &str,
        value: &T,
    ) -> Result<(), Error> {
        value.serialize(self)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: &str,
        _: u32,
        name: &str,
        value: &T,
    ) -> Result<(), Error> {
        value.serialize(self.open_variant(name)?)?;
        self.tag(END)
    }

    fn serialize_seq(self, _: Option<usize>) -> Result<Self, Error> {
        self.open(LIST)
    }

    fn serialize_tuple(self, _: usize) -> Result<Self, Error> {
        self.open(LIST)
    }

    fn serialize_tuple_struct(self, _: &str, _: usize) -> Result<Self, Error> {
        self.open(LIST)
    }

    fn serialize_tuple_variant(self, _: &str, _: u32, name: &str, _: usize) -> Result<Self, Error> {
        self.open_variant(name)?.open(LIST)
    }

    fn serialize_map(self, _: Option<usize>) -> Result<Self, Error> {
        self.open(MAP)
    }

    fn serialize_struct(self, _: &str, _: usize) -> Result<Self, Error> {
        self.open(MAP)
    }

    fn serialize_struct_variant(
        self,
        _: &str,
        _: u32,
        name: &str,
        _: usize,
    ) -> Result<Self, Error> {
        self.open_variant(name)?.open(MAP)
    }
}

/// One of serde's traits for the parts of a value: its method, the part's name if it has one, and how much is open.
macro_rules! parts {
    ($Trait:ident, $method:ident($($name:ident)?), $open:literal) => {
        impl ser::$Trait for &mut Writer<'_> {
            type Ok = ();
            type Error = Error;

            fn $method<T: Serialize + ?Sized>(&mut self, $($name: &'static str,)? value: &T) -> Result<(), Error> {
                $(self.bytes(TEXT, $name.as_bytes())?;)?
                value.serialize(&mut **self)
            }

            fn end(self) -> Result<(), Error> {
                self.put(&[END; $open])
            }
        }
    };
}

parts!(SerializeSeq, serialize_element(), 1);
parts!(SerializeTuple, serialize_element(), 1);
parts!(SerializeTupleStruct, serialize_field(), 1);
parts!(SerializeTupleVariant, serialize_field(), 2);
parts!(SerializeStruct, serialize_field(name), 1);
parts!(SerializeStructVariant, serialize_field(name), 2);

impl ser::SerializeMap for &mut Writer<'_> {
    type Ok = ();
    type Error = Error;

    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Result<(), Error> {
        self.in_key = true;
        key.serialize(&mut **self)
    }

    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Error> {
        value.serialize(&mut **self)
    }

    fn end(self) -> Result<(), Error> {
        self.put(&[END])
    }
}
