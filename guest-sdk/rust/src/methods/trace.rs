//! Asks a type what it reads. A deserializer follows a path into the type and fails there, with what was asked for as its
//! error. So hardly any value has to be made up, which the type might not take.

use std::any::type_name;
use std::fmt;

use serde::de::value::StrDeserializer;
use serde::de::{self, DeserializeSeed, Deserializer, Visitor};
use serde::{Deserialize, forward_to_deserialize_any};

use super::known::{GUESSES, known};
use crate::json::{KEEPS_TAGS, RAW_VALUE};

/// Levels of a made-up value. The first variant of an enum may hold the enum.
const MAX_SAMPLE_DEPTH: u8 = 12;

type Names = &'static [&'static str];

pub(super) type Field = (&'static str, &'static str);

pub(super) enum Step {
    /// Into the field, item or variant of this number.
    Part(usize),
    /// Into the key of a map.
    Key,
    /// Gives a record only these fields, to learn which one it misses. Each comes with the text to make it up from.
    Fields(Vec<Field>),
}

/// What the type at the end of a path reads.
#[derive(Debug)]
pub(super) enum Asked {
    Unknown,
    /// A type that needs no validation, although a schema cannot describe it.
    Anything,
    Missing(&'static str),
    Plain(&'static str),
    /// A type of a well-known crate with this `format`, which asks for a string, or else for anything.
    Known(&'static str, bool),
    Integer(Option<i64>, Option<i64>),
    Option,
    Newtype,
    List,
    Set,
    Map,
    Tuple(usize),
    Record(Names),
    Enum(Names),
    /// A value without parts, and the name of the type that is made of it.
    Leaf(&'static str, Box<Self>),
    Named {
        identity: &'static str,
        title: Option<&'static str>,
        content: Box<Self>,
    },
}

impl Asked {
    fn leaf<T>(self) -> Result<T, Self> {
        Err(Self::Leaf(type_name::<T>(), Box::new(self)))
    }

    fn of<T>(self, title: Option<&'static str>) -> Self {
        let identity = type_name::<T>();
        Self::Named {
            identity,
            // The instances of a generic type would share their title.
            title: title.filter(|_| !identity.contains('<')),
            content: Box::new(self),
        }
    }
}

fn format_of<T>() -> Option<&'static str> {
    known::<T>()?.format
}

/// Serde reads a set as it reads a list, so only the name of the type tells them apart.
fn is_set<T>() -> bool {
    let path = type_name::<T>().split('<').next().unwrap_or_default();
    let names = ["::HashSet", "::BTreeSet", "::IndexSet"];
    names.iter().any(|name| path.ends_with(name))
}

impl fmt::Display for Asked {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the end of a path into a type")
    }
}

impl std::error::Error for Asked {}

impl de::Error for Asked {
    fn custom<T: fmt::Display>(_: T) -> Self {
        Self::Unknown
    }

    fn missing_field(field: &'static str) -> Self {
        Self::Missing(field)
    }
}

macro_rules! ending {
    ($($($method:ident)+ => $asked:expr;)+) => {
        $($(fn $method<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Asked> {
            $asked.leaf()
        })+)+
    };
}

/// The rest of a path.
#[derive(Clone, Copy)]
pub(super) struct Tracer<'p>(pub(super) &'p [Step]);

impl Tracer<'_> {
    /// The next step, or the end.
    fn part(self, asked: Asked) -> Result<(usize, Self), Asked> {
        match self.0 {
            [Step::Part(index), rest @ ..] => Ok((*index, Self(rest))),
            _ => Err(asked),
        }
    }

    fn items<'de, V: Visitor<'de>>(self, asked: Asked, visitor: V) -> Result<V::Value, Asked> {
        let (before, inner) = self.part(asked)?;
        visitor.visit_seq(Items { before, inner })
    }

    fn record<'de, V: Visitor<'de>>(
        self,
        asked: Asked,
        fields: Names,
        visitor: V,
    ) -> Result<V::Value, Asked> {
        if let [Step::Fields(fields)] = self.0 {
            // It ends here in any case, or the record around it would say what it misses itself.
            let read = visitor.visit_map(Fields::made_up(fields));
            return read.and(Err(Asked::Unknown));
        }
        let (index, inner) = self.part(asked)?;
        let field = [(*fields.get(index).ok_or(Asked::Unknown)?, GUESSES[0])];
        visitor.visit_map(Fields {
            inner: Some(inner),
            ..Fields::made_up(&field)
        })
    }
}

impl<'de> Deserializer<'de> for Tracer<'_> {
    type Error = Asked;

    ending! {
        deserialize_identifier => Asked::Unknown;
        deserialize_ignored_any deserialize_bytes deserialize_byte_buf => Asked::Anything;
        deserialize_unit => Asked::Plain("null");
        deserialize_bool => Asked::Plain("boolean");
        deserialize_f32 deserialize_f64 => Asked::Plain("number");
        deserialize_char => Asked::Plain("string");
        deserialize_u8 => Asked::Integer(Some(0), Some(u8::MAX.into()));
        deserialize_u16 => Asked::Integer(Some(0), Some(u16::MAX.into()));
        deserialize_u32 => Asked::Integer(Some(0), Some(u32::MAX.into()));
        deserialize_u64 deserialize_u128 => Asked::Integer(Some(0), None);
        deserialize_i8 => Asked::Integer(Some(i8::MIN.into()), Some(i8::MAX.into()));
        deserialize_i16 => Asked::Integer(Some(i16::MIN.into()), Some(i16::MAX.into()));
        deserialize_i32 => Asked::Integer(Some(i32::MIN.into()), Some(i32::MAX.into()));
        deserialize_i64 deserialize_i128 => Asked::Integer(None, None);
    }

    fn deserialize_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Asked> {
        // What the crate `time` reads in this way is not RFC 3339.
        let format = format_of::<V::Value>().filter(|it| *it != "date-time");
        format
            .map_or(Asked::Unknown, |format| Asked::Known(format, false))
            .leaf()
    }

    fn deserialize_str<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Asked> {
        format_of::<V::Value>()
            .map_or(Asked::Plain("string"), |format| Asked::Known(format, true))
            .leaf()
    }

    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Asked> {
        self.deserialize_str(visitor)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Asked> {
        visitor.visit_some(self.part(Asked::Option)?.1)
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(self, _: &str, v: V) -> Result<V::Value, Asked> {
        self.deserialize_unit(v)
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        name: &str,
        v: V,
    ) -> Result<V::Value, Asked> {
        if name == KEEPS_TAGS || name == RAW_VALUE {
            return Err(Asked::Anything);
        }
        v.visit_newtype_struct(self.part(Asked::Newtype.of::<V::Value>(None))?.1)
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Asked> {
        match is_set::<V::Value>() {
            true => self.items(Asked::Set, visitor),
            false => self.items(Asked::List, visitor),
        }
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, length: usize, v: V) -> Result<V::Value, Asked> {
        self.items(Asked::Tuple(length), v)
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        _: &str,
        length: usize,
        visitor: V,
    ) -> Result<V::Value, Asked> {
        self.items(Asked::Tuple(length).of::<V::Value>(None), visitor)
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Asked> {
        match self.0 {
            [Step::Key, rest @ ..] => visitor.visit_map(Key(Tracer(rest))),
            _ => visitor.visit_map(self.part(Asked::Map)?.1),
        }
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        fields: Names,
        visitor: V,
    ) -> Result<V::Value, Asked> {
        let asked = Asked::Record(fields).of::<V::Value>(Some(name));
        self.record(asked, fields, visitor)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        name: &'static str,
        variants: Names,
        visitor: V,
    ) -> Result<V::Value, Asked> {
        let (index, inner) = self.part(Asked::Enum(variants).of::<V::Value>(Some(name)))?;
        visitor.visit_enum(Variant(variants.get(index).ok_or(Asked::Unknown)?, inner))
    }
}

/// A map. A struct with a flattened field reads one too, but asks for keys alone.
impl<'de> de::MapAccess<'de> for Tracer<'_> {
    type Error = Asked;

    fn next_key_seed<S: DeserializeSeed<'de>>(&mut self, _: S) -> Result<Option<S::Value>, Asked> {
        Err(Asked::Unknown)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, Asked> {
        seed.deserialize(*self)
    }

    fn next_entry_seed<K: DeserializeSeed<'de>, S: DeserializeSeed<'de>>(
        &mut self,
        _: K,
        seed: S,
    ) -> Result<Option<(K::Value, S::Value)>, Asked> {
        seed.deserialize(*self).and(Err(Asked::Unknown))
    }
}

/// A map whose key the path leads into.
struct Key<'p>(Tracer<'p>);

impl<'de> de::MapAccess<'de> for Key<'_> {
    type Error = Asked;

    fn next_key_seed<S: DeserializeSeed<'de>>(&mut self, s: S) -> Result<Option<S::Value>, Asked> {
        s.deserialize(self.0).and(Err(Asked::Unknown))
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, _: S) -> Result<S::Value, Asked> {
        Err(Asked::Unknown)
    }
}

impl<'de> de::VariantAccess<'de> for Tracer<'_> {
    type Error = Asked;

    fn unit_variant(self) -> Result<(), Asked> {
        Err(Asked::Plain("null"))
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value, Asked> {
        seed.deserialize(self.part(Asked::Newtype)?.1)
    }

    fn tuple_variant<V: Visitor<'de>>(self, length: usize, v: V) -> Result<V::Value, Asked> {
        self.items(Asked::Tuple(length), v)
    }

    fn struct_variant<V: Visitor<'de>>(self, fields: Names, v: V) -> Result<V::Value, Asked> {
        self.record(Asked::Record(fields), fields, v)
    }
}

/// Made-up items, and then the one that the path leads into.
struct Items<'p> {
    before: usize,
    inner: Tracer<'p>,
}

impl<'de> de::SeqAccess<'de> for Items<'_> {
    type Error = Asked;

    fn next_element_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, Asked> {
        let Some(before) = self.before.checked_sub(1) else {
            return seed.deserialize(self.inner).and(Err(Asked::Unknown));
        };
        self.before = before;
        sample(seed, GUESSES[0]).map(Some)
    }
}

/// The field that the path leads into, or made-up ones.
struct Fields<'p> {
    left: &'p [Field],
    /// The text to make up a value from, for the field whose name was read last.
    text: &'static str,
    inner: Option<Tracer<'p>>,
}

impl<'p> Fields<'p> {
    fn made_up(left: &'p [Field]) -> Self {
        Self {
            left,
            text: GUESSES[0],
            inner: None,
        }
    }
}

impl<'de> de::MapAccess<'de> for Fields<'_> {
    type Error = Asked;

    fn next_key_seed<S: DeserializeSeed<'de>>(&mut self, s: S) -> Result<Option<S::Value>, Asked> {
        let Some(&(name, text)) = self.left.split_off_first() else {
            return Ok(None);
        };
        self.text = text;
        s.deserialize(StrDeserializer::new(name)).map(Some)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, Asked> {
        match self.inner {
            Some(inner) => seed.deserialize(inner),
            None => sample(seed, self.text),
        }
    }
}

/// The name of a variant, and its content.
struct Variant<C>(&'static str, C);

impl<'de, C: de::VariantAccess<'de, Error = Asked>> de::EnumAccess<'de> for Variant<C> {
    type Error = Asked;
    type Variant = C;

    fn variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<(S::Value, C), Asked> {
        Ok((seed.deserialize(StrDeserializer::new(self.0))?, self.1))
    }
}

fn sample<'de, S: DeserializeSeed<'de>>(seed: S, text: &'static str) -> Result<S::Value, Asked> {
    let sample = seed.deserialize(Sample(MAX_SAMPLE_DEPTH, text));
    sample.map_err(|_| Asked::Unknown)
}

/// Makes up a small value, of at most so many levels, with this for its texts.
#[derive(Clone, Copy)]
struct Sample(u8, &'static str);

impl Sample {
    fn deeper(self) -> Result<Self, Asked> {
        let levels = self.0.checked_sub(1).ok_or(Asked::Unknown)?;
        Ok(Self(levels, self.1))
    }

    fn items<'de, V: Visitor<'de>>(self, count: usize, visitor: V) -> Result<V::Value, Asked> {
        visitor.visit_seq(Samples(count, self.deeper()?))
    }
}

macro_rules! giving {
    ($($($method:ident)+ => $visit:ident $value:tt;)+) => {
        $($(fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Asked> {
            visitor.$visit $value
        })+)+
    };
}

impl<'de> Deserializer<'de> for Sample {
    type Error = Asked;

    forward_to_deserialize_any!(u8 u16 u32 u64 u128 i8 i16 i32 i64 i128 f32 f64 identifier ignored_any);

    giving! {
        deserialize_bool => visit_bool(false);
        deserialize_char => visit_borrowed_str("1");
        deserialize_bytes deserialize_byte_buf => visit_borrowed_bytes(b"");
        deserialize_unit => visit_unit();
        deserialize_option => visit_none();
        deserialize_seq => visit_seq(Samples(0, Self(0, "")));
        deserialize_map => visit_map(Fields::made_up(&[]));
    }

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Asked> {
        match known::<V::Value>() {
            Some(known) => visitor.visit_borrowed_str(known.sample),
            None => visitor.visit_u64(1),
        }
    }

    fn deserialize_str<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Asked> {
        visitor.visit_borrowed_str(known::<V::Value>().map_or(self.1, |it| it.sample))
    }

    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Asked> {
        self.deserialize_str(visitor)
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(self, _: &str, v: V) -> Result<V::Value, Asked> {
        v.visit_unit()
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(self, _: &str, v: V) -> Result<V::Value, Asked> {
        v.visit_newtype_struct(self.deeper()?)
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, length: usize, v: V) -> Result<V::Value, Asked> {
        self.items(length, v)
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        _: &str,
        length: usize,
        visitor: V,
    ) -> Result<V::Value, Asked> {
        self.items(length, visitor)
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &str,
        fields: Names,
        visitor: V,
    ) -> Result<V::Value, Asked> {
        self.items(fields.len(), visitor)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &str,
        variants: Names,
        visitor: V,
    ) -> Result<V::Value, Asked> {
        let first = variants.first().ok_or(Asked::Unknown)?;
        visitor.visit_enum(Variant(first, self.deeper()?))
    }
}

impl<'de> de::VariantAccess<'de> for Sample {
    type Error = Asked;

    fn unit_variant(self) -> Result<(), Asked> {
        Ok(())
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value, Asked> {
        seed.deserialize(self)
    }

    fn tuple_variant<V: Visitor<'de>>(self, length: usize, v: V) -> Result<V::Value, Asked> {
        self.items(length, v)
    }

    fn struct_variant<V: Visitor<'de>>(self, fields: Names, v: V) -> Result<V::Value, Asked> {
        self.items(fields.len(), v)
    }
}

/// So many made-up items.
struct Samples(usize, Sample);

impl<'de> de::SeqAccess<'de> for Samples {
    type Error = Asked;

    fn next_element_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, Asked> {
        let Some(left) = self.0.checked_sub(1) else {
            return Ok(None);
        };
        self.0 = left;
        seed.deserialize(self.1).map(Some)
    }
}

/// What stands for a value that is left out: `None` of an `Option`, and nothing of other types.
pub(super) fn absent<'de, T: Deserialize<'de>>() -> Option<T> {
    struct Absent;

    impl<'de> Deserializer<'de> for Absent {
        type Error = Asked;

        ending!(deserialize_any => Asked::Unknown;);
        giving!(deserialize_option => visit_none(););
        forward_to_deserialize_any! {
            bool u8 u16 u32 u64 u128 i8 i16 i32 i64 i128 f32 f64 char str string bytes byte_buf unit unit_struct
            newtype_struct seq tuple tuple_struct map struct enum identifier ignored_any
        }
    }

    T::deserialize(Absent).ok()
}
