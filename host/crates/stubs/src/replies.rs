//! The types against which a client checks results and events, because the fsm may run another version of its plugin.
//!
//! A client holds them as one JSON list, in a subset of JSON Schema. `kinds` lists the allowed kinds of JSON values.
//! The members of an enum are not checked, because a newer plugin may have more.

use std::collections::{BTreeMap, BTreeSet};

use coracle_contract::{Primitive, Type};
use serde_json::{Map, Value, json};

use crate::model::MAX_DEPTH;

/// The distinct types of a machine's results and events.
#[derive(Debug, Default)]
pub(crate) struct Replies {
    types: Vec<String>,
    indexes: BTreeMap<String, usize>,
}

impl Replies {
    /// Adds a type and returns its index, or `None` if there is nothing to check.
    pub(crate) fn add(&mut self, schema_type: &Type) -> Option<usize> {
        let described = describe(schema_type, 0);
        if described.is_empty() || schema_type.primitive == Some(Primitive::Null) {
            return None;
        }
        let entry = self.indexes.entry(Value::from(described).to_string());
        Some(*entry.or_insert_with_key(|json| {
            self.types.push(json.clone());
            self.types.len() - 1
        }))
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.types.is_empty()
    }

    pub(crate) fn json(&self) -> String {
        format!("[{}]", self.types.join(","))
    }
}

fn describe(schema_type: &Type, depth: usize) -> Map<String, Value> {
    if depth > MAX_DEPTH {
        return Map::new();
    }
    let inner = |part: &Type| Value::from(describe(part, depth + 1));
    let is_record = |part: &&Type| !part.properties.is_empty();
    let needs_tags = schema_type.any_of.iter().filter(is_record).count() > 1;
    let alternative = |part: &Type| {
        let mut described = describe(part, depth + 1);
        if needs_tags && !described.is_empty() {
            described.insert("tags".into(), tags(part));
        }
        Value::from(described)
    };
    let fields = schema_type.properties.iter();
    let fields = fields.map(|(name, field)| (name.clone(), inner(field)));
    let part = |part: &Option<Box<Type>>| part.as_deref().map_or(Value::Null, inner);
    let members = [
        ("kinds", json!(kinds(schema_type))),
        (
            "anyOf",
            schema_type.any_of.iter().map(alternative).collect(),
        ),
        ("items", part(&schema_type.items)),
        (
            "prefixItems",
            schema_type.prefix_items.iter().map(inner).collect(),
        ),
        ("properties", Value::Object(fields.collect())),
        ("required", json!(schema_type.required)),
        (
            "additionalProperties",
            part(&schema_type.additional_properties),
        ),
    ];
    let is_given =
        |(_, value): &(&str, Value)| ![Value::Null, json!([]), json!({})].contains(value);
    let given = members.into_iter().filter(is_given);
    given
        .map(|(name, value)| (name.to_owned(), value))
        .collect()
}

/// Returns the required fields that have one possible string, which distinguishes a record from the others in a union.
fn tags(record: &Type) -> Value {
    let tag = |name: &String| match &record.properties.get(name)?.values[..] {
        [value @ Value::String(_)] => Some((name.clone(), value.clone())),
        _ => None,
    };
    Value::Object(record.required.iter().filter_map(tag).collect())
}

/// Returns the allowed kinds of values, or none if any is allowed. They agree with [`Type::check_output`].
fn kinds(schema_type: &Type) -> BTreeSet<&'static str> {
    let kind = |value: &Value| match value {
        Value::Null => "null",
        Value::Bool(_) => "boolean",
        Value::Number(number) if number.is_f64() => "number",
        Value::Number(_) => "integer",
        Value::String(_) => "string",
        Value::Array(_) => "array",
        Value::Object(_) => "object",
    };
    match schema_type.primitive {
        None => schema_type.values.iter().map(kind).collect(),
        Some(Primitive::Null) => ["null"].into(),
        Some(Primitive::Boolean) => ["boolean"].into(),
        Some(Primitive::Integer) => ["integer"].into(),
        Some(Primitive::Number) => ["number"].into(),
        Some(Primitive::String) if schema_type.format.as_deref() == Some("decimal") => {
            ["integer", "string"].into()
        }
        Some(Primitive::String) => ["string"].into(),
        Some(Primitive::Array) => ["array"].into(),
        Some(Primitive::Object) => ["object"].into(),
    }
}
