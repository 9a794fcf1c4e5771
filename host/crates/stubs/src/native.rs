//! The values for which languages have types of their own, and how a schema shows them (docs/reference/contract.md).

use std::collections::BTreeSet;

use coracle_contract::{Primitive, Type};
use serde_json::Value;

use crate::model::Shape;

/// Digits behind the seconds of a time whose machine names no limit.
pub(crate) const ALL_DIGITS: u8 = 9;

/// What a value stands for, and how it is written in JSON.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Format {
    /// RFC 3339, with at most so many digits behind the seconds.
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

/// Words or integers that have a type of their own.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Enum {
    /// An identifier, which others may have too.
    pub(crate) name: String,
    /// The name is the author's. Otherwise only a language without literal types uses it.
    pub(crate) has_title: bool,
    /// [`Shape::Words`] or [`Shape::Integers`].
    pub(crate) plain: Shape,
    /// Any text that names each, and its value.
    pub(crate) members: Vec<(String, Value)>,
}

impl Format {
    pub(crate) fn of(described: &Type) -> Option<Self> {
        let is_record = |title, fields: [&str; 2]| {
            described.title.as_deref() == Some(title) && described.properties.keys().eq(fields)
        };
        let digits = described.fraction_digits.unwrap_or(ALL_DIGITS);
        Some(match described.format.as_deref() {
            _ if !described.values.is_empty() => return None,
            _ if is_record("Duration", ["nanos", "secs"]) && has_nanos(described) => {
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

    /// Whether Python and Go both take it as the key of a map.
    pub(crate) fn is_key(self) -> bool {
        matches!(
            self,
            Self::Time(_) | Self::Date | Self::Decimal | Self::Uuid
        )
    }

    /// Its shape among the alternatives of a union: as JSON has it, if it could be taken for another one.
    pub(crate) fn among(self, all: &[Shape]) -> Shape {
        let own = Shape::Native(self);
        let mut others = all.iter().filter(|it| ![&own, &Shape::Null].contains(it));
        let is_number = |it: &Shape| {
            matches!(
                it,
                Shape::Integer { .. } | Shape::Integers(_) | Shape::Number
            )
        };
        let is_spelled =
            |it: &Shape| matches!(it, Shape::Words(_) | Shape::Enum(_) | Shape::Native(_));
        let integer = Shape::Integer {
            unsigned: false,
            fits_float: false,
        };
        let (clashes, plain) = match self {
            Self::Time(_) | Self::Date | Self::Decimal | Self::Uuid => (
                others.any(|it| {
                    [
                        &Shape::Text,
                        &Shape::Native(Self::Base64),
                        &Shape::Native(Self::Seconds),
                    ]
                    .contains(&it)
                }),
                Shape::Text,
            ),
            Self::Base64 => (
                others.any(|it| *it == Shape::Text || is_spelled(it)),
                Shape::Text,
            ),
            Self::Seconds => (
                others.any(|it| *it == Shape::Text || is_spelled(it) || is_number(it)),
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

/// An author's own `Duration` is unlikely to have just the bounds of a `u32` too.
fn has_nanos(described: &Type) -> bool {
    described.properties.get("nanos").is_some_and(|it| {
        it.primitive == Some(Primitive::Integer) && it.maximum == Some(u32::MAX.into())
    })
}

impl Enum {
    /// None for a lone literal, such as the tag of a record, and for values of several kinds.
    pub(crate) fn of(described: &Type, name: String, plain: &Shape) -> Option<Self> {
        let has_title = described.title.is_some();
        let is_uniform = matches!(plain, Shape::Words(_) | Shape::Integers(_));
        if !is_uniform || !has_title && described.values.len() < 2 {
            return None;
        }
        let member = |(at, value): (usize, &Value)| {
            let given = described.value_names.as_ref().and_then(|it| it.get(at));
            let own = || {
                value
                    .as_str()
                    .map_or_else(|| value.to_string(), str::to_owned)
            };
            (given.cloned().unwrap_or_else(own), value.clone())
        };
        let mut members: Vec<_> = described.values.iter().enumerate().map(member).collect();
        let mut seen = BTreeSet::new();
        members.retain(|(_, value)| seen.insert(value.to_string()));
        Some(Self {
            name,
            has_title,
            plain: plain.clone(),
            members,
        })
    }

    pub(crate) fn has_words(&self) -> bool {
        matches!(self.plain, Shape::Words(_))
    }
}
