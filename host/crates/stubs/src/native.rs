//! Recognizes the schema types that map to native types, such as times, UUIDs and enums (docs/reference/contract.md).

use std::collections::BTreeSet;

use coracle_contract::{Primitive, Type};
use serde_json::Value;

use crate::model::Shape;

/// The number of fractional-second digits in a time whose schema does not specify a precision.
pub(crate) const ALL_DIGITS: u8 = 9;

/// The meaning and JSON encoding of a value that has a native type.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Format {
    /// An RFC 3339 time with at most this many fractional-second digits.
    Time(u8),
    /// Rust's `SystemTime`.
    SinceEpoch,
    Date,
    Seconds,
    Nanoseconds,
    /// Rust's `Duration`.
    SecondsAndNanos,
    Decimal,
    Uuid,
    Base64,
    Octets,
    BigInt,
}

/// An enumeration of strings or integers.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Enum {
    /// The preferred identifier, which is not necessarily unique.
    pub(crate) name: String,
    /// Whether the schema names the enum. A generated name is used only in languages without literal types.
    pub(crate) has_title: bool,
    /// The underlying shape: [`Shape::Strings`] or [`Shape::Integers`].
    pub(crate) plain: Shape,
    /// The unsanitized name and the value of each member.
    pub(crate) members: Vec<(String, Value)>,
}

impl Format {
    pub(crate) fn of(schema_type: &Type) -> Option<Self> {
        let is_record = |title, fields: [&str; 2]| {
            schema_type.title.as_deref() == Some(title) && schema_type.properties.keys().eq(fields)
        };
        let digits = schema_type.fraction_digits.unwrap_or(ALL_DIGITS);
        Some(match schema_type.format.as_deref() {
            _ if !schema_type.values.is_empty() => return None,
            _ if is_record("Duration", ["nanos", "secs"]) && has_nanos(schema_type) => {
                Self::SecondsAndNanos
            }
            _ if is_record("SystemTime", ["nanos_since_epoch", "secs_since_epoch"]) => {
                Self::SinceEpoch
            }
            Some("date-time") => Self::Time(digits.min(ALL_DIGITS)),
            Some("date") => Self::Date,
            Some("seconds") => Self::Seconds,
            Some("nanoseconds") => Self::Nanoseconds,
            Some("decimal") => Self::Decimal,
            Some("uuid") => Self::Uuid,
            Some("byte" | "base64") => Self::Base64,
            Some("octets") => Self::Octets,
            Some("bigint") => Self::BigInt,
            _ => return None,
        })
    }

    /// Returns the shape to use in the union `all`: the plain JSON type if the format is ambiguous there, or else the
    /// native type.
    pub(crate) fn shape_in_union(self, all: &[Shape]) -> Shape {
        let own = Shape::Native(self);
        let mut others = all
            .iter()
            .filter(|shape| ![&own, &Shape::Null].contains(shape));
        let is_number = |shape: &Shape| {
            matches!(
                shape,
                Shape::Integer { .. } | Shape::Integers(_) | Shape::Number
            )
        };
        let may_be_string =
            |shape: &Shape| matches!(shape, Shape::Strings(_) | Shape::Enum(_) | Shape::Native(_));
        let integer = Shape::Integer {
            unsigned: false,
            fits_float: false,
        };
        let (clashes, plain) = match self {
            Self::Time(_) | Self::Date | Self::Decimal | Self::Uuid => (
                others.any(|other| {
                    [
                        &Shape::Text,
                        &Shape::Native(Self::Base64),
                        &Shape::Native(Self::Seconds),
                    ]
                    .contains(&other)
                }),
                Shape::Text,
            ),
            Self::Base64 => (
                others.any(|other| *other == Shape::Text || may_be_string(other)),
                Shape::Text,
            ),
            Self::Seconds => (
                others
                    .any(|other| *other == Shape::Text || may_be_string(other) || is_number(other)),
                Shape::Text,
            ),
            Self::Nanoseconds | Self::BigInt => (others.next().is_some(), integer),
            Self::Octets => (others.next().is_some(), Shape::List(integer.into())),
            Self::SinceEpoch | Self::SecondsAndNanos => {
                (others.next().is_some(), Shape::Map(integer.into()))
            }
        };
        if clashes { plain } else { own }
    }
}

/// Returns whether `nanos` is a `u32`, which distinguishes Rust's `Duration` from most user-defined types of that name.
fn has_nanos(schema_type: &Type) -> bool {
    schema_type.properties.get("nanos").is_some_and(|nanos| {
        nanos.primitive == Some(Primitive::Integer) && nanos.maximum == Some(u32::MAX.into())
    })
}

impl Enum {
    /// Builds an enum. Returns `None` for mixed value types, or for a single untitled literal such as a record's tag.
    pub(crate) fn of(schema_type: &Type, name: String, plain: &Shape) -> Option<Self> {
        let has_title = schema_type.title.is_some();
        let is_uniform = matches!(plain, Shape::Strings(_) | Shape::Integers(_));
        if !is_uniform || !has_title && schema_type.values.len() < 2 {
            return None;
        }
        let member = |(at, value): (usize, &Value)| {
            let given = schema_type
                .value_names
                .as_ref()
                .and_then(|names| names.get(at));
            let own = || {
                value
                    .as_str()
                    .map_or_else(|| value.to_string(), str::to_owned)
            };
            (given.cloned().unwrap_or_else(own), value.clone())
        };
        let mut members: Vec<_> = schema_type.values.iter().enumerate().map(member).collect();
        let mut seen = BTreeSet::new();
        members.retain(|(_, value)| seen.insert(value.to_string()));
        Some(Self {
            name,
            has_title,
            plain: plain.clone(),
            members,
        })
    }

    pub(crate) fn has_strings(&self) -> bool {
        matches!(self.plain, Shape::Strings(_))
    }
}
