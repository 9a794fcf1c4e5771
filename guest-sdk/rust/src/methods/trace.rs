//! Discovers the structure of a type by tracing its `Deserialize` implementation.
//!
//! A deserializer follows a path into the type, then fails with an error that describes what the type requested there.
//! This approach needs few sample values, which the type might reject.

use std::any::type_name;
use std::fmt;

use serde::de::value::StrDeserializer;
use serde::de::{self, DeserializeSeed, Deserializer, Visitor};
use serde::{Deserialize, forward_to_deserialize_any};

use super::known::{SAMPLE_STRINGS, known};
use crate::json::{KEEPS_TAGS, RAW_VALUE};

/// The maximum depth of a sample value. The first variant of an enum may contain the enum itself.
const MAX_SAMPLE_DEPTH: u8 = 12;

type Names = &'static [&'static str];

pub(super) type Field = (&'static str, &'static str);

pub(super) enum Step {
    /// Descends into the field, item or variant with this index.
    Part(usize),
    /// Descends into the key of a map.
    Key,
    /// Supplies only these fields to a record, to find a missing field. Each name is paired with a sample string.
    Fields(Vec<Field>),
}

/// The kind of value that the type at the end of a path requests.
#[derive(Debug)]
pub(super) enum Requested {
    Unknown,
    /// A type that needs no validation, although a schema cannot describe it.
    Anything,
    Missing(&'static str),
    Plain(&'static str),
    /// A well-known type's `format`, and whether the type requests a string as opposed to any value.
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
    /// The name of a scalar type, and the value that it requests.
    Leaf(&'static str, Box<Self>),
    Named {
        identity: &'static str,
        title: Option<&'static str>,
        content: Box<Self>,
    },
}

impl Requested {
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

impl fmt::Display for Requested {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("type tracing stopped at this value")
    }
}

impl std::error::Error for Requested {}

impl de::Error for Requested {
    fn custom<T: fmt::Display>(_: T) -> Self {
        Self::Unknown
    }

    fn missing_field(field: &'static str) -> Self {
        Self::Missing(field)
    }
}

macro_rules! leaf_methods {
    ($($($method:ident)+ => $requested:expr;)+) => {
        $($(fn $method<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Requested> {
            $requested.leaf()
        })+)+
    };
}

/// A deserializer that follows the remaining steps of a path.
#[derive(Clone, Copy)]
pub(super) struct Tracer<'p>(pub(super) &'p [Step]);

impl Tracer<'_> {
    /// Returns the next step's index and the remaining path. At the end of the path, fails with the given description.
    fn part(self, requested: Requested) -> Result<(usize, Self), Requested> {
        match self.0 {
            [Step::Part(index), rest @ ..] => Ok((*index, Self(rest))),
            _ => Err(requested),
        }
    }

    fn items<'de, V: Visitor<'de>>(
        self,
        requested: Requested,
        visitor: V,
    ) -> Result<V::Value, Requested> {
        let (before, inner) = self.part(requested)?;
        visitor.visit_seq(Items { before, inner })
    }

    fn record<'de, V: Visitor<'de>>(
        self,
        requested: Requested,
        fields: Names,
        visitor: V,
    ) -> Result<V::Value, Requested> {
        if let [Step::Fields(fields)] = self.0 {
            // Always fail here. Otherwise, the enclosing record would report its own missing fields.
            let read = visitor.visit_map(Fields::with_samples(fields));
            return read.and(Err(Requested::Unknown));
        }
        let (index, inner) = self.part(requested)?;
        let field = [(
            *fields.get(index).ok_or(Requested::Unknown)?,
            SAMPLE_STRINGS[0],
        )];
        visitor.visit_map(Fields {
            inner: Some(inner),
            ..Fields::with_samples(&field)
        })
    }
}

impl<'de> Deserializer<'de> for Tracer<'_> {
    type Error = Requested;

    leaf_methods! {
        deserialize_identifier => Requested::Unknown;
        deserialize_ignored_any deserialize_bytes deserialize_byte_buf => Requested::Anything;
        deserialize_unit => Requested::Plain("null");
        deserialize_bool => Requested::Plain("boolean");
        deserialize_f32 deserialize_f64 => Requested::Plain("number");
        deserialize_char => Requested::Plain("string");
        deserialize_u8 => Requested::Integer(Some(0), Some(u8::MAX.into()));
        deserialize_u16 => Requested::Integer(Some(0), Some(u16::MAX.into()));
        deserialize_u32 => Requested::Integer(Some(0), Some(u32::MAX.into()));
        deserialize_u64 deserialize_u128 => Requested::Integer(Some(0), None);
        deserialize_i8 => Requested::Integer(Some(i8::MIN.into()), Some(i8::MAX.into()));
        deserialize_i16 => Requested::Integer(Some(i16::MIN.into()), Some(i16::MAX.into()));
        deserialize_i32 => Requested::Integer(Some(i32::MIN.into()), Some(i32::MAX.into()));
        deserialize_i64 deserialize_i128 => Requested::Integer(None, None);
    }

    fn deserialize_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Requested> {
        // The `time` crate uses `deserialize_any` only for formats other than RFC 3339.
        let format = format_of::<V::Value>().filter(|name| *name != "date-time");
        format
            .map_or(Requested::Unknown, |format| Requested::Known(format, false))
            .leaf()
    }

    fn deserialize_str<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Requested> {
        format_of::<V::Value>()
            .map_or(Requested::Plain("string"), |format| {
                Requested::Known(format, true)
            })
            .leaf()
    }

    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Requested> {
        self.deserialize_str(visitor)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Requested> {
        visitor.visit_some(self.part(Requested::Option)?.1)
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(
        self,
        _: &str,
        v: V,
    ) -> Result<V::Value, Requested> {
        self.deserialize_unit(v)
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        name: &str,
        v: V,
    ) -> Result<V::Value, Requested> {
        if name == KEEPS_TAGS || name == RAW_VALUE {
            return Err(Requested::Anything);
        }
        v.visit_newtype_struct(self.part(Requested::Newtype.of::<V::Value>(None))?.1)
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Requested> {
        match is_set::<V::Value>() {
            true => self.items(Requested::Set, visitor),
            false => self.items(Requested::List, visitor),
        }
    }

    fn deserialize_tuple<V: Visitor<'de>>(
        self,
        length: usize,
        v: V,
    ) -> Result<V::Value, Requested> {
        self.items(Requested::Tuple(length), v)
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        _: &str,
        length: usize,
        visitor: V,
    ) -> Result<V::Value, Requested> {
        self.items(Requested::Tuple(length).of::<V::Value>(None), visitor)
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Requested> {
        match self.0 {
            [Step::Key, rest @ ..] => visitor.visit_map(Key(Tracer(rest))),
            _ => visitor.visit_map(self.part(Requested::Map)?.1),
        }
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        fields: Names,
        visitor: V,
    ) -> Result<V::Value, Requested> {
        let requested = Requested::Record(fields).of::<V::Value>(Some(name));
        self.record(requested, fields, visitor)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        name: &'static str,
        variants: Names,
        visitor: V,
    ) -> Result<V::Value, Requested> {
        let (index, inner) = self.part(Requested::Enum(variants).of::<V::Value>(Some(name)))?;
        visitor.visit_enum(Variant(
            variants.get(index).ok_or(Requested::Unknown)?,
            inner,
        ))
    }
}

/// Traces a map's values. A struct with a flattened field also requests a map, but reads keys separately, and so is
/// reported as unknown.
impl<'de> de::MapAccess<'de> for Tracer<'_> {
    type Error = Requested;

    fn next_key_seed<S: DeserializeSeed<'de>>(
        &mut self,
        _: S,
    ) -> Result<Option<S::Value>, Requested> {
        Err(Requested::Unknown)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, Requested> {
        seed.deserialize(*self)
    }

    fn next_entry_seed<K: DeserializeSeed<'de>, S: DeserializeSeed<'de>>(
        &mut self,
        _: K,
        seed: S,
    ) -> Result<Option<(K::Value, S::Value)>, Requested> {
        seed.deserialize(*self).and(Err(Requested::Unknown))
    }
}

/// Traces the key type of a map.
struct Key<'p>(Tracer<'p>);

impl<'de> de::MapAccess<'de> for Key<'_> {
    type Error = Requested;

    fn next_key_seed<S: DeserializeSeed<'de>>(
        &mut self,
        s: S,
    ) -> Result<Option<S::Value>, Requested> {
        s.deserialize(self.0).and(Err(Requested::Unknown))
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, _: S) -> Result<S::Value, Requested> {
        Err(Requested::Unknown)
    }
}

impl<'de> de::VariantAccess<'de> for Tracer<'_> {
    type Error = Requested;

    fn unit_variant(self) -> Result<(), Requested> {
        Err(Requested::Plain("null"))
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value, Requested> {
        seed.deserialize(self.part(Requested::Newtype)?.1)
    }

    fn tuple_variant<V: Visitor<'de>>(self, length: usize, v: V) -> Result<V::Value, Requested> {
        self.items(Requested::Tuple(length), v)
    }

    fn struct_variant<V: Visitor<'de>>(self, fields: Names, v: V) -> Result<V::Value, Requested> {
        self.record(Requested::Record(fields), fields, v)
    }
}

/// A sequence that yields `before` sample items, and then traces the next item.
struct Items<'p> {
    before: usize,
    inner: Tracer<'p>,
}

impl<'de> de::SeqAccess<'de> for Items<'_> {
    type Error = Requested;

    fn next_element_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, Requested> {
        let Some(before) = self.before.checked_sub(1) else {
            return seed.deserialize(self.inner).and(Err(Requested::Unknown));
        };
        self.before = before;
        sample(seed, SAMPLE_STRINGS[0]).map(Some)
    }
}

/// A record that traces one field if `inner` is set, and yields sample fields otherwise.
struct Fields<'p> {
    left: &'p [Field],
    /// The sample string for the field whose name was read last.
    text: &'static str,
    inner: Option<Tracer<'p>>,
}

impl<'p> Fields<'p> {
    fn with_samples(left: &'p [Field]) -> Self {
        Self {
            left,
            text: SAMPLE_STRINGS[0],
            inner: None,
        }
    }
}

impl<'de> de::MapAccess<'de> for Fields<'_> {
    type Error = Requested;

    fn next_key_seed<S: DeserializeSeed<'de>>(
        &mut self,
        s: S,
    ) -> Result<Option<S::Value>, Requested> {
        let Some(&(name, text)) = self.left.split_off_first() else {
            return Ok(None);
        };
        self.text = text;
        s.deserialize(StrDeserializer::new(name)).map(Some)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, Requested> {
        match self.inner {
            Some(inner) => seed.deserialize(inner),
            None => sample(seed, self.text),
        }
    }
}

/// The name of a variant, and its content.
struct Variant<C>(&'static str, C);

impl<'de, C: de::VariantAccess<'de, Error = Requested>> de::EnumAccess<'de> for Variant<C> {
    type Error = Requested;
    type Variant = C;

    fn variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<(S::Value, C), Requested> {
        Ok((seed.deserialize(StrDeserializer::new(self.0))?, self.1))
    }
}

fn sample<'de, S: DeserializeSeed<'de>>(
    seed: S,
    text: &'static str,
) -> Result<S::Value, Requested> {
    let sample = seed.deserialize(Sample(MAX_SAMPLE_DEPTH, text));
    sample.map_err(|_| Requested::Unknown)
}

/// A deserializer that produces a small sample value. Holds the remaining depth and the text to use for strings.
#[derive(Clone, Copy)]
struct Sample(u8, &'static str);

impl Sample {
    fn deeper(self) -> Result<Self, Requested> {
        let levels = self.0.checked_sub(1).ok_or(Requested::Unknown)?;
        Ok(Self(levels, self.1))
    }

    fn items<'de, V: Visitor<'de>>(self, count: usize, visitor: V) -> Result<V::Value, Requested> {
        visitor.visit_seq(Samples(count, self.deeper()?))
    }
}

macro_rules! visit_constants {
    ($($($method:ident)+ => $visit:ident $value:tt;)+) => {
        $($(fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Requested> {
            visitor.$visit $value
        })+)+
    };
}

impl<'de> Deserializer<'de> for Sample {
    type Error = Requested;

    forward_to_deserialize_any!(u8 u16 u32 u64 u128 i8 i16 i32 i64 i128 f32 f64 identifier ignored_any);

    visit_constants! {
        deserialize_bool => visit_bool(false);
        deserialize_char => visit_borrowed_str("1");
        deserialize_bytes deserialize_byte_buf => visit_borrowed_bytes(b"");
        deserialize_unit => visit_unit();
        deserialize_option => visit_none();
        deserialize_seq => visit_seq(Samples(0, Self(0, "")));
        deserialize_map => visit_map(Fields::with_samples(&[]));
    }

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Requested> {
        match known::<V::Value>() {
            Some(known) => visitor.visit_borrowed_str(known.sample),
            None => visitor.visit_u64(1),
        }
    }

    fn deserialize_str<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Requested> {
        visitor.visit_borrowed_str(known::<V::Value>().map_or(self.1, |known| known.sample))
    }

    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Requested> {
        self.deserialize_str(visitor)
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(
        self,
        _: &str,
        v: V,
    ) -> Result<V::Value, Requested> {
        v.visit_unit()
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _: &str,
        v: V,
    ) -> Result<V::Value, Requested> {
        v.visit_newtype_struct(self.deeper()?)
    }

    fn deserialize_tuple<V: Visitor<'de>>(
        self,
        length: usize,
        v: V,
    ) -> Result<V::Value, Requested> {
        self.items(length, v)
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        _: &str,
        length: usize,
        visitor: V,
    ) -> Result<V::Value, Requested> {
        self.items(length, visitor)
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &str,
        fields: Names,
        visitor: V,
    ) -> Result<V::Value, Requested> {
        self.items(fields.len(), visitor)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &str,
        variants: Names,
        visitor: V,
    ) -> Result<V::Value, Requested> {
        let first = variants.first().ok_or(Requested::Unknown)?;
        visitor.visit_enum(Variant(first, self.deeper()?))
    }
}

impl<'de> de::VariantAccess<'de> for Sample {
    type Error = Requested;

    fn unit_variant(self) -> Result<(), Requested> {
        Ok(())
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value, Requested> {
        seed.deserialize(self)
    }

    fn tuple_variant<V: Visitor<'de>>(self, length: usize, v: V) -> Result<V::Value, Requested> {
        self.items(length, v)
    }

    fn struct_variant<V: Visitor<'de>>(self, fields: Names, v: V) -> Result<V::Value, Requested> {
        self.items(fields.len(), v)
    }
}

/// A sequence of a given number of sample items.
struct Samples(usize, Sample);

impl<'de> de::SeqAccess<'de> for Samples {
    type Error = Requested;

    fn next_element_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, Requested> {
        let Some(left) = self.0.checked_sub(1) else {
            return Ok(None);
        };
        self.0 = left;
        seed.deserialize(self.1).map(Some)
    }
}

/// Returns the value of an omitted argument: `Some(None)` if `T` is an `Option`, and `None` otherwise.
pub(super) fn absent<'de, T: Deserialize<'de>>() -> Option<T> {
    struct Absent;

    impl<'de> Deserializer<'de> for Absent {
        type Error = Requested;

        leaf_methods!(deserialize_any => Requested::Unknown;);
        visit_constants!(deserialize_option => visit_none(););
        forward_to_deserialize_any! {
            bool u8 u16 u32 u64 u128 i8 i16 i32 i64 i128 f32 f64 char str string bytes byte_buf unit unit_struct
            newtype_struct seq tuple tuple_struct map struct enum identifier ignored_any
        }
    }

    T::deserialize(Absent).ok()
}
