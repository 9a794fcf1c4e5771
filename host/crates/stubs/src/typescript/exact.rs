//! Generates the TypeScript code for `Set`, `Map` and `bigint` integers. See `exact.txt`.

use super::Writer;
use crate::model::Shape;
use crate::native::Format;

impl Writer<'_> {
    /// Whether the shape is declared as `number | bigint`.
    pub(super) fn is_wide(&self, shape: &Shape) -> bool {
        matches!(
            shape,
            Shape::Integer {
                fits_float: false,
                ..
            }
        )
    }

    /// Whether a map with these keys is a `Map`. A `Map` would compare dates, bytes and tuples by identity.
    pub(super) fn is_map_key(&self, key: &Shape) -> bool {
        match key {
            Shape::Tuple(_) => false,
            Shape::Native(Format::Seconds) => true,
            _ => !self.model.is_string(key),
        }
    }

    /// Whether the shape contains a `Set` or a `Map`.
    pub(super) fn has_collection(&self, shape: &Shape) -> bool {
        self.model.contains(shape, &|part| match part {
            Shape::Keyed(key, _) => self.is_map_key(key),
            _ => matches!(part, Shape::Set(_)),
        })
    }

    pub(super) fn map_form(&self, key: &Shape, value: &Shape) -> String {
        let (parse, key) = match key {
            Shape::Number => ("Number", "_exact.floatKey".into()),
            _ if self.model.is_string(key) => ("String", self.form_or_identity(key)),
            _ => ("_exact.parseKey", self.form_or_identity(key)),
        };
        format!(
            "_exact.map({parse}, {key}, {})",
            self.form_or_identity(value)
        )
    }
}
