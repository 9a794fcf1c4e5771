//! A value of any type, for the places of a state or a command that have none.

use std::fmt;

use serde::de::{self, Deserializer, Error as _, VariantAccess, Visitor};
use serde::{Deserialize, Serialize, Serializer};

use crate::json::KEEPS_TAGS;

pub(crate) const EXPECTED: &str = "any value of a state";

/// Whatever an SDK of any language saves. It is written back with the tags that it was read with.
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
    /// A whole number. A larger one is a text with [`Tag::Int`].
    Int(i128),
    /// Any other number.
    Float(f64),
    /// A text.
    Text(String),
    /// A list.
    List(Vec<Self>),
    /// Members in their order. With other keys than texts they are a list of pairs with [`Tag::Map`].
    Object(Vec<(String, Self)>),
    /// A tag and its bare form.
    Tagged(Tag, Box<Self>),
}

impl Value {
    /// The member of an object that has this name.
    pub fn get(&self, name: &str) -> Option<&Self> {
        let Self::Object(members) = self else {
            return None;
        };
        members.iter().find(|it| it.0 == name).map(|it| &it.1)
    }
}

macro_rules! tags {
    ($($(#[$about:meta])+ $Tag:ident $name:literal)+) => {
        /// What the bare form of a [`Value`] stands for.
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
    /// A whole number without bounds, as a text.
    Int "~#int"
    /// A decimal, as a text.
    Decimal "~#decimal"
    /// Bytes, in base64.
    Bytes "~#bytes"
    /// A text that is not UTF-8, in base64.
    Text "~#text"
    /// A point in time, by RFC 3339.
    Time "~#time"
    /// A day, such as `2026-12-27`.
    Date "~#date"
    /// Seconds, as a text.
    Duration "~#duration"
    /// A UUID.
    Uuid "~#uuid"
    /// A set, as a list.
    Set "~#set"
    /// A tuple, as a list.
    Tuple "~#tuple"
    /// A map, as a list of pairs.
    Map "~#map"
    /// An option that holds nothing, or another such option.
    Some "~#some"
    /// JavaScript's `undefined`, as `null`.
    Undefined "~#undefined"
    /// The name of a class, and a value of it.
    Class "~#class"
    /// The name of a narrower type of one language, and a value of it.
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
            Self::Object(members) => to.collect_map(members.iter().map(|it| (&it.0, &it.1))),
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
    /// Other deserializers than the SDK's answer the question for tags with a newtype.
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
        if pairs.iter().any(|it| !matches!(it.0, Value::Text(_))) {
            let pairs = pairs.into_iter().map(|it| Value::List(vec![it.0, it.1]));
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
