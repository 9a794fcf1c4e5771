//! Decides which map keys and integer ranges a client can represent exactly.

use coracle_contract::Type;
use serde_json::Number;

use crate::model::{Model, Shape};
use crate::native::Format;

/// JavaScript's `Number.MAX_SAFE_INTEGER`.
const MAX_SAFE_INTEGER: u64 = (1 << 53) - 1;

/// Returns whether an `f64` can represent every value of an integer type.
pub(crate) fn fits_float(integer: &Type) -> bool {
    [&integer.minimum, &integer.maximum].iter().all(|bound| {
        let bound = bound.as_ref().and_then(Number::as_i64);
        bound.is_some_and(|bound| bound.unsigned_abs() <= MAX_SAFE_INTEGER)
    })
}

impl Shape {
    /// Whether a map's key of this shape can be read back from its text without ambiguity.
    pub(crate) fn is_key(&self) -> bool {
        match self {
            Self::Tuple(items) => items.iter().all(Self::is_key),
            Self::Native(Format::SinceEpoch | Format::SecondsAndNanos | Format::Octets) => false,
            Self::Boolean
            | Self::Integer { .. }
            | Self::Integers(_)
            | Self::Number
            | Self::Text
            | Self::Strings(_)
            | Self::Enum(_)
            | Self::Native(_) => true,
            _ => false,
        }
    }
}

impl Model {
    /// Whether the values of a key's shape are strings in JSON. Other keys are JSON text within a string.
    pub(crate) fn is_string(&self, key: &Shape) -> bool {
        match key {
            Shape::Enum(at) => self.enums[*at].has_strings(),
            Shape::Native(format) => !matches!(format, Format::Nanoseconds | Format::BigInt),
            _ => matches!(key, Shape::Text | Shape::Strings(_)),
        }
    }
}
