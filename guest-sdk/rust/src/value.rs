//! A dynamically typed value for states and commands.

use std::fmt;

use serde::de::{self, Deserializer, Error as _, VariantAccess, Visitor};
use serde::{Deserialize, Serialize, Serializer};

use crate::json::KEEPS_TAGS;

pub(crate) const EXPECTED: &str = "any value of a state";

/// A dynamically typed value that can hold the saved state of any language's SDK, preserving its type tags.
///
/// ```
/// use coracle_guest::{Tag, Value, state};
///
/// let saved = b"{\"~#state\":1}\n{\"day\":{\"~#date\":\"2026-12-27\"}}";
/// let value: Value = state::load(&mut &saved[..])?;
/// let day = Value::Tagged(Tag::Date, Box::new(Value::Text("2026-12-27".into())));
/// assert_eq!(value.get("day"), Some(&day));
/// # Ok::<(), coracle_guest::Error>(())
/// ```
#[derive(Debug, Clone, Default, PartialEq)]
#[non_exhaustive]
pub enum Value {
    /// `null`.
    #[default]
    Null,
    /// `true` or `false`.
    Bool(bool),
    /// An integer. An integer outside the range of `i128` is a string tagged with [`Tag::Int`].
    Int(i128),
    /// A floating-point number.
    Float(f64),
    /// A string.
    Text(String),
    /// A list.
    List(Vec<Self>),
    /// An object's members, in order. A map with non-string keys is a list of pairs tagged with [`Tag::Map`].
    Object(Vec<(String, Self)>),
    /// A type tag and the plain JSON value that it wraps.
    Tagged(Tag, Box<Self>),
}

impl Value {
    /// Returns the member called `name`, or `None` if it is missing or the value is not an object.
    pub fn get(&self, name: &str) -> Option<&Self> {
        let Self::Object(members) = self else {
            return None;
        };
        members
            .iter()
            .find(|member| member.0 == name)
            .map(|member| &member.1)
    }
}

macro_rules! tags {
    ($($(#[$about:meta])+ $Tag:ident $name:literal)+) => {
        /// The type of a tagged [`Value`], which determines how the wrapped JSON is interpreted.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        #[non_exhaustive]
        pub enum Tag {
            $($(#[$about])+ $Tag,)+
        }

        impl Tag {
            fn name(self) -> &'static str {
                match self {
                    $(Self::$Tag => $name,)+
                }
            }

            pub(crate) fn named(name: &str) -> Option<Self> {
                match name {
                    $($name => Some(Self::$Tag),)+
                    _ => None,
                }
            }
        }
    };
}

tags! {
    /// An arbitrary-precision integer, as a string.
    Int "~#int"
    /// A decimal, as a string.
    Decimal "~#decimal"
    /// Bytes, in base64.
    Bytes "~#bytes"
    /// A string that is not valid UTF-8, in base64.
    Text "~#text"
    /// A point in time, in RFC 3339 format.
    Time "~#time"
    /// A date, such as `2026-12-27`.
    Date "~#date"
    /// A duration in seconds, as a string.
    Duration "~#duration"
    /// A UUID.
    Uuid "~#uuid"
    /// A set, as a list.
    Set "~#set"
    /// A tuple, as a list.
    Tuple "~#tuple"
    /// A map, as a list of pairs.
    Map "~#map"
    /// A `Some` whose content would otherwise be read as `None`, such as `Some(None)`.
    Some "~#some"
    /// JavaScript's `undefined`, as `null`.
    Undefined "~#undefined"
    /// A class instance, as a pair of class name and value.
    Class "~#class"
    /// A value of a language-specific type, as a pair of type name and value.
    As "~#as"
}

impl Serialize for Value {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Null => to.serialize_unit(),
            Self::Bool(truth) => to.serialize_bool(*truth),
            Self::Int(number) => to.serialize_i128(*number),
            Self::Float(number) => to.serialize_f64(*number),
            Self::Text(text) => to.serialize_str(text),
            Self::List(items) => to.collect_seq(items),
            Self::Object(members) => {
                to.collect_map(members.iter().map(|member| (&member.0, &member.1)))
            }
            Self::Tagged(tag, bare) => {
                to.serialize_newtype_variant(KEEPS_TAGS, *tag as u32, tag.name(), bare)
            }
        }
    }
}

impl<'de> Deserialize<'de> for Value {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_newtype_struct(KEEPS_TAGS, Any { is_wrapped: true })
    }
}

struct Any {
    /// Whether to accept a newtype wrapper, which third-party deserializers produce in response to `KEEPS_TAGS`.
    is_wrapped: bool,
}

macro_rules! scalars {
    ($($method:ident $Scalar:ty => $Variant:ident),+) => {
        $(fn $method<E>(self, scalar: $Scalar) -> Result<Value, E> {
            Ok(Value::$Variant(scalar.into()))
        })+
    };
}

impl<'de> Visitor<'de> for Any {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(EXPECTED)
    }

    scalars!(visit_u64 u64 => Int, visit_i64 i64 => Int, visit_i128 i128 => Int);
    scalars!(visit_bool bool => Bool, visit_f64 f64 => Float, visit_str &str => Text);

    fn visit_unit<E>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_none<E>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_some<D: Deserializer<'de>>(self, from: D) -> Result<Value, D::Error> {
        Ok(Value::Tagged(Tag::Some, Deserialize::deserialize(from)?))
    }

    fn visit_newtype_struct<D: Deserializer<'de>>(self, from: D) -> Result<Value, D::Error> {
        match self.is_wrapped {
            true => from.deserialize_any(Self { is_wrapped: false }),
            false => Err(D::Error::invalid_type(de::Unexpected::NewtypeStruct, &self)),
        }
    }

    fn visit_seq<A: de::SeqAccess<'de>>(self, mut list: A) -> Result<Value, A::Error> {
        let items = std::iter::from_fn(|| list.next_element().transpose());
        items.collect::<Result<_, _>>().map(Value::List)
    }

    fn visit_map<A: de::MapAccess<'de>>(self, mut map: A) -> Result<Value, A::Error> {
        let pairs = std::iter::from_fn(|| map.next_entry().transpose());
        let pairs: Vec<(Value, Value)> = pairs.collect::<Result<_, _>>()?;
        if pairs.iter().any(|pair| !matches!(pair.0, Value::Text(_))) {
            let pairs = pairs
                .into_iter()
                .map(|pair| Value::List(vec![pair.0, pair.1]));
            return Ok(Value::Tagged(Tag::Map, Value::List(pairs.collect()).into()));
        }
        let members = pairs.into_iter().filter_map(|pair| match pair {
            (Value::Text(name), value) => Some((name, value)),
            _ => None,
        });
        Ok(Value::Object(members.collect()))
    }

    fn visit_enum<A: de::EnumAccess<'de>>(self, tagged: A) -> Result<Value, A::Error> {
        let (name, bare): (String, _) = tagged.variant()?;
        let tag = Tag::named(&name).ok_or_else(|| A::Error::unknown_variant(&name, &[]))?;
        Ok(Value::Tagged(tag, bare.newtype_variant()?))
    }
}
