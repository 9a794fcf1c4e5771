//! Types of arguments, results and events: a small part of JSON Schema.

use std::collections::BTreeMap;
use std::fmt;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::{Map, Number, Value};

use super::field_order::{self, Position};
use crate::printable;

/// The maximum number of characters of an invalid value that an error quotes.
pub(super) const MAX_QUOTED_CHARS: usize = 80;

/// The work limit of one check. Unions multiply the work, and a tenant controls both the type and the value. The
/// machine must validate whatever remains unchecked.
const MAX_STEPS: u32 = 100_000;

/// A set of JSON values. The default allows any value.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[non_exhaustive]
pub struct Type {
    #[serde(rename = "type", skip_serializing_if = "Option::is_none")]
    pub primitive: Option<Primitive>,
    /// The author's name for the type.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub title: Option<String>,
    /// The values' format, such as `uuid`. This and the next two fields are unchecked hints for generated clients.
    #[serde(skip_serializing_if = "Option::is_none", deserialize_with = "note")]
    pub format: Option<String>,
    /// The maximum number of fractional-second digits of a `date-time`.
    #[serde(rename = "x-fraction-digits", deserialize_with = "note")]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fraction_digits: Option<u8>,
    /// The author's name for each of the `values`.
    #[serde(rename = "x-enum-varnames", deserialize_with = "note")]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub value_names: Option<Vec<String>>,
    /// The allowed values of an enum.
    #[serde(rename = "enum", skip_serializing_if = "Vec::is_empty")]
    pub values: Vec<Value>,
    /// The alternatives of a union.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub any_of: Vec<Self>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub minimum: Option<Number>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub maximum: Option<Number>,
    /// The item type of a list.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub items: Option<Box<Self>>,
    /// The item types of a tuple, which allows no further items.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub prefix_items: Vec<Self>,
    /// The fields of a record.
    #[serde(skip_serializing_if = "BTreeMap::is_empty", with = "field_order")]
    pub properties: BTreeMap<String, Self>,
    /// The names of a record's required fields.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub required: Vec<String>,
    /// The value type of a map.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub additional_properties: Option<Box<Self>>,
    /// The key type of a map. Keys are not checked.
    #[serde(skip_serializing_if = "Option::is_none", deserialize_with = "note")]
    pub property_names: Option<Box<Self>>,
    /// The type of a map's keys, where `property_names` does not give it.
    #[serde(rename = "x-keys", deserialize_with = "note")]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub keys: Option<Box<Self>>,
    /// Whether a list represents a set.
    #[serde(rename = "x-set", deserialize_with = "note")]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub is_set: Option<bool>,
    /// The field's position, if this is the type of a record's field.
    #[serde(skip)]
    pub(super) position: Position,
}

/// Deserializes a member leniently. Earlier releases ignore it, so a plugin with another form must still load.
pub(super) fn note<'de, D: Deserializer<'de>, T: DeserializeOwned>(
    from: D,
) -> Result<Option<T>, D::Error> {
    Ok(serde_json::from_value(Value::deserialize(from)?).ok())
}

/// The kinds of JSON values.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Primitive {
    Null,
    Boolean,
    Integer,
    Number,
    String,
    Array,
    Object,
}

/// A value that does not match its type.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("`{}` is {found}: expected {wanted}", printable(.path))]
#[non_exhaustive]
pub struct Mismatch {
    /// The path to the value, such as `lines[0].count`.
    pub path: String,
    pub found: String,
    pub wanted: String,
}

impl Mismatch {
    /// Prepends a field name or index to the path.
    pub(super) fn within(mut self, step: &str) -> Self {
        let is_field = !self.path.is_empty() && !self.path.starts_with('[');
        let step: String = step.chars().take(MAX_QUOTED_CHARS).collect();
        self.path = format!("{step}{}{}", if is_field { "." } else { "" }, self.path);
        self
    }
}

/// An unformatted mismatch. Formatting is deferred, because most come from a union's alternatives and are dropped.
struct RawMismatch<'a> {
    wanted: &'a Type,
    found: Option<&'a Value>,
    /// The path, innermost step first.
    steps: Vec<String>,
}

impl RawMismatch<'_> {
    fn within(mut self, step: String) -> Self {
        self.steps.push(step);
        self
    }
}

impl Type {
    /// Checks a value against this type.
    ///
    /// # Errors
    /// Reports the first part of the value that does not match.
    pub fn check(&self, value: &Value) -> Result<(), Mismatch> {
        let mut remaining_steps = MAX_STEPS;
        self.walk(value, &mut remaining_steps).map_err(|miss| {
            let shown = |value: &Value| value.to_string().chars().take(MAX_QUOTED_CHARS).collect();
            let found = miss.found.map_or_else(|| "missing".into(), shown);
            let mismatch = miss.wanted.mismatch(found);
            miss.steps
                .iter()
                .fold(mismatch, |mismatch, step| mismatch.within(step))
        })
    }

    /// Returns the mismatch for a value that was found in place of this type.
    pub(super) fn mismatch(&self, found: String) -> Mismatch {
        Mismatch {
            path: String::new(),
            found,
            wanted: format!("{self}{}", self.bounds()),
        }
    }

    fn walk<'a>(
        &'a self,
        value: &'a Value,
        remaining_steps: &mut u32,
    ) -> Result<(), RawMismatch<'a>> {
        let cost = 1 + self.values.len() + self.required.len();
        *remaining_steps = remaining_steps.saturating_sub(u32::try_from(cost).unwrap_or(u32::MAX));
        if *remaining_steps == 0 {
            return Ok(());
        }
        let fits = self.primitive.is_none_or(|primitive| primitive.has(value))
            && (self.values.is_empty() || self.values.contains(value))
            && self.is_within_bounds(value)
            && (self.any_of.is_empty()
                || self
                    .any_of
                    .iter()
                    .any(|alternative| alternative.walk(value, remaining_steps).is_ok()));
        match value {
            _ if !fits => Err(self.miss(Some(value))),
            Value::Array(items) if ![0, items.len()].contains(&self.prefix_items.len()) => {
                Err(self.miss(Some(value)))
            }
            Value::Array(items) => self.walk_items(items, remaining_steps),
            Value::Object(fields) => self.walk_fields(fields, remaining_steps),
            _ => Ok(()),
        }
    }

    fn walk_items<'a>(
        &'a self,
        items: &'a [Value],
        remaining_steps: &mut u32,
    ) -> Result<(), RawMismatch<'a>> {
        let shapes = self
            .prefix_items
            .iter()
            .chain(self.items.as_deref().into_iter().cycle());
        for (at, (shape, item)) in shapes.zip(items).enumerate() {
            let walked = shape.walk(item, remaining_steps);
            walked.map_err(|miss| miss.within(format!("[{at}]")))?;
        }
        Ok(())
    }

    fn walk_fields<'a>(
        &'a self,
        fields: &'a Map<String, Value>,
        remaining_steps: &mut u32,
    ) -> Result<(), RawMismatch<'a>> {
        if let Some(name) = self
            .required
            .iter()
            .find(|name| !fields.contains_key(*name))
        {
            let shape = self.properties.get(name).unwrap_or(self);
            return Err(shape.miss(None).within(name.clone()));
        }
        *remaining_steps =
            remaining_steps.saturating_sub(u32::try_from(fields.len()).unwrap_or(u32::MAX));
        for (name, field) in fields {
            let shape = self.properties.get(name);
            if let Some(shape) = shape.or(self.additional_properties.as_deref()) {
                let walked = shape.walk(field, remaining_steps);
                walked.map_err(|miss| miss.within(name.clone()))?;
            }
        }
        Ok(())
    }

    fn miss<'a>(&'a self, found: Option<&'a Value>) -> RawMismatch<'a> {
        RawMismatch {
            wanted: self,
            found,
            steps: Vec::new(),
        }
    }

    fn is_within_bounds(&self, value: &Value) -> bool {
        let float = |bound: &Option<Number>| bound.as_ref().and_then(Number::as_f64);
        value.as_f64().is_none_or(|number| {
            float(&self.minimum).is_none_or(|min| number >= min)
                && float(&self.maximum).is_none_or(|max| number <= max)
        })
    }

    fn bounds(&self) -> String {
        match (&self.minimum, &self.maximum) {
            (Some(min), Some(max)) => format!(" from {min} to {max}"),
            (Some(min), None) => format!(" of at least {min}"),
            (None, Some(max)) => format!(" of at most {max}"),
            (None, None) => String::new(),
        }
    }
}

impl Primitive {
    pub(crate) fn has(self, value: &Value) -> bool {
        match self {
            Self::Null => value.is_null(),
            Self::Boolean => value.is_boolean(),
            // Accept whole floats, because an integer beyond 64 bits is parsed as a float.
            Self::Integer => value.as_f64().is_some_and(|number| number.fract() == 0.0),
            Self::Number => value.is_number(),
            Self::String => value.is_string(),
            Self::Array => value.is_array(),
            Self::Object => value.is_object(),
        }
    }
}

impl Type {
    /// Formats the type, using `type_name` to name nested types. A record's fields are also added to `fields`.
    pub(super) fn notation(
        &self,
        type_name: &mut dyn FnMut(&Self) -> String,
        fields: &mut BTreeMap<String, String>,
    ) -> String {
        fn joined<T: ToString>(all: impl IntoIterator<Item = T>, separator: &str) -> String {
            let all: Vec<_> = all.into_iter().map(|item| item.to_string()).collect();
            all.join(separator)
        }
        let text = match (self.primitive, &self.items, &self.additional_properties) {
            _ if !self.values.is_empty() => joined(&self.values, " | "),
            _ if !self.any_of.is_empty() => joined(self.any_of.iter().map(type_name), " | "),
            _ if !self.prefix_items.is_empty() => {
                format!(
                    "[{}]",
                    joined(self.prefix_items.iter().map(type_name), ", ")
                )
            }
            _ if !self.properties.is_empty() => {
                for (name, shape) in &self.properties {
                    let mark = if self.required.contains(name) {
                        ""
                    } else {
                        "?"
                    };
                    let field = format!("{}{mark}: {}", printable(name), type_name(shape));
                    fields.insert(name.clone(), field);
                }
                format!("{{{}}}", joined(fields.values(), ", "))
            }
            (_, Some(item), _) => format!("list<{}>", type_name(item)),
            (.., Some(value)) => format!("map<{}>", type_name(value)),
            (Some(primitive), ..) => format!("{primitive:?}").to_lowercase(),
            (None, ..) => "any".into(),
        };
        printable(&text).into_owned()
    }
}

/// Writes the type on one line, in a TypeScript-like notation.
impl fmt::Display for Type {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.notation(&mut Self::to_string, &mut BTreeMap::new()))
    }
}
