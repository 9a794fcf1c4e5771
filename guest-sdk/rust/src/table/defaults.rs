//! Finds the defaults of a row type, and the fields that `skip_serializing_if` omits.
//!
//! The host needs both to refuse a new default that would change stored rows. Serde reveals neither, so this module
//! reads example rows and writes them again. A record that accepts no example gets no annotations.

use serde_json::{Map, json};

use super::fields::Typed;
use super::unwritten;
use crate::methods::Shape;
use crate::methods::known::{SAMPLE_STRINGS, known_by_name};
use crate::methods::shape::{OPAQUE, RUST_TYPE, choices, list};

pub(crate) const OPTIONAL: &str = "x-optional";
pub(crate) const DEFAULT: &str = "x-default";

/// The schema has a size limit, so a longer default counts as unknown.
const MAX_DEFAULT_BYTES: usize = 256;
/// The number of values that are tried to find the default of an omitted field.
pub(super) const MAX_CANDIDATES: usize = 64;

/// The result of deserializing an example as a row and serializing it again.
pub struct RoundTrip {
    pub(super) written: Shape,
    /// The `Debug` output of the whole row, if its type has any.
    pub(super) debug: String,
    /// The fields that `skip_serializing_if` has omitted anywhere in the row.
    pub(super) skipped: Vec<&'static str>,
}

impl RoundTrip {
    pub(super) fn may_write(&self, field: &str) -> bool {
        self.written.get(field).is_some() || self.skipped.contains(&field)
    }
}

/// Puts a value at one position of an example row, and returns what is written at that position.
pub(super) type Probe<'a> = &'a dyn Fn(Shape) -> Option<RoundTrip>;

pub(super) fn annotate(row: &mut Shape, table: &dyn Typed) {
    if has_defaults_or_variants(row) {
        walk(row, &|example| table.echo(&example));
    }
}

fn has_defaults_or_variants(shape: &Shape) -> bool {
    let fields = shape["properties"].as_object().map_or(0, Map::len);
    match shape {
        Shape::Array(parts) => parts.iter().any(has_defaults_or_variants),
        Shape::Object(members) => {
            fields > list(&shape["required"]).len()
                || shape["enum"].is_array()
                || shape["anyOf"].is_array()
                || members.values().any(has_defaults_or_variants)
        }
        _ => false,
    }
}

fn walk(shape: &mut Shape, probe: Probe<'_>) {
    if shape["enum"].is_array() {
        unwritten::mark_variants(shape, probe);
    } else if let Some(Shape::Array(alternatives)) = shape.get_mut("anyOf") {
        alternatives.iter_mut().for_each(|part| walk(part, probe));
    } else if let Some(items) = shape.get_mut("items") {
        walk(items, &|item| part(probe, &json!([null]), 0, item));
    } else if shape["additionalProperties"].is_object() {
        let key = example(&shape["x-keys"], SAMPLE_STRINGS[0]);
        let key = key.as_str().unwrap_or(SAMPLE_STRINGS[0]);
        walk(&mut shape["additionalProperties"], &|value| {
            part(probe, &json!({}), key, value)
        });
    } else if shape["properties"].is_object() || shape["prefixItems"].is_array() {
        walk_members(shape, probe);
    }
}

/// Finds an example that the type accepts. Returns the result of the probe, and the example.
pub(super) fn accepted_example(shape: &Shape, probe: Probe<'_>) -> Option<(RoundTrip, Shape)> {
    let mut examples = SAMPLE_STRINGS.iter().map(|text| example(shape, text));
    examples.find_map(|base| Some((probe(base.clone())?, base)))
}

/// Walks a record or a tuple.
fn walk_members(shape: &mut Shape, probe: Probe<'_>) {
    let Some((echo, base)) = accepted_example(shape, probe) else {
        return;
    };
    if let Some(Shape::Array(items)) = shape.get_mut("prefixItems") {
        for (position, item) in items.iter_mut().enumerate() {
            walk(item, &|value| part(probe, &base, position, value));
        }
    } else if let Some(Shape::Object(fields)) = shape.get_mut("properties") {
        for (name, field) in fields {
            walk(field, &|value| part(probe, &base, name, value));
            if base.get(name).is_some() {
                continue;
            }
            let default = echo.written.get(name).cloned().unwrap_or_else(|| {
                field[OPTIONAL] = true.into();
                omitted_default(field, &echo.debug, &|value| {
                    let echo = probe(with(&base, name, value))?;
                    Some(echo.written.get(name).is_none())
                })
                .unwrap_or_else(unknown)
            });
            if default != empty(field) {
                let is_short = default.to_string().len() <= MAX_DEFAULT_BYTES;
                field[DEFAULT] = if is_short { default } else { unknown() };
            }
        }
        unwritten::mark_fields(shape, &base, &echo, probe);
    }
}

pub(super) fn with(base: &Shape, position: impl serde_json::value::Index, value: Shape) -> Shape {
    let mut changed = base.clone();
    changed[position] = value;
    changed
}

fn part(
    probe: Probe<'_>,
    base: &Shape,
    position: impl serde_json::value::Index,
    value: Shape,
) -> Option<RoundTrip> {
    let mut echo = probe(with(base, &position, value))?;
    echo.written = echo.written.get_mut(position)?.take();
    Some(echo)
}

/// The serializer never sees an omitted default, so this searches for a value that is omitted too.
pub(super) fn omitted_default(
    field: &Shape,
    debug: &str,
    is_omitted: &dyn Fn(Shape) -> Option<bool>,
) -> Option<Shape> {
    let variants = choices(field)
        .into_iter()
        .flat_map(|choice| list(&choice["enum"]));
    let strings = debug.split('"').skip(1).step_by(2).map(Shape::from);
    let words = debug
        .split([' ', ',', '(', ')'])
        .filter_map(|word| word.parse().ok());
    let mut candidates = vec![empty(field), json!(true), json!(1)];
    for candidate in strings.chain(words).chain(variants.cloned()) {
        if candidates.len() < MAX_CANDIDATES && !candidates.contains(&candidate) {
            candidates.push(candidate);
        }
    }
    match candidates
        .into_iter()
        .find(|value| is_omitted(value.clone()) == Some(true))
    {
        Some(number) if field["type"] == "number" => Some(json!(number.as_f64())),
        found => found,
    }
}

fn unknown() -> Shape {
    json!({OPAQUE: true})
}

fn empty(shape: &Shape) -> Shape {
    match shape["type"].as_str() {
        Some("boolean") => json!(false),
        Some("integer") => json!(0),
        Some("number") => json!(0.0),
        Some("string") => json!(""),
        Some("array") => list(&shape["prefixItems"]).iter().map(empty).collect(),
        Some("object") => {
            let fields = shape["properties"].as_object().into_iter().flatten();
            fields.map(|(name, field)| (name, empty(field))).collect()
        }
        _ => Shape::Null,
    }
}

/// Builds a small example value with only the required fields, using `text` for strings of unknown types.
pub(super) fn example(shape: &Shape, text: &str) -> Shape {
    let alternatives = list(&shape["anyOf"]);
    let null = alternatives.iter().find(|part| part["type"] == "null");
    if let Some(alternative) = null.or(alternatives.first()) {
        return example(alternative, text);
    }
    let known = shape[RUST_TYPE].as_str().and_then(known_by_name);
    match (shape["type"].as_str(), known) {
        (Some("integer"), _) => json!(1),
        (_, Some(known)) => known.sample.into(),
        (Some("string"), _) => shape["enum"][0].as_str().unwrap_or(text).into(),
        (Some("array"), _) => list(&shape["prefixItems"])
            .iter()
            .map(|item| example(item, text))
            .collect(),
        (Some("object"), _) => {
            let names = list(&shape["required"]).iter().filter_map(Shape::as_str);
            let field = |name: &str| (name.to_owned(), example(&shape["properties"][name], text));
            Map::from_iter(names.map(field)).into()
        }
        _ => empty(shape),
    }
}
