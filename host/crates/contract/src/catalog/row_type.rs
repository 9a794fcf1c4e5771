//! Compares the row types of two plugins, which may have been built with different SDKs.
//!
//! The types are JSON Schemas with `x-` extensions. This comparison only rejects an upgrade early: the conversion later
//! validates every row. The types come from plugins and may be malformed, but the JSON parser has limited their depth.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Map, Value, json};

#[cfg(test)]
mod tests;

const OPTIONAL: &str = "x-optional";
const DEFAULT: &str = "x-default";
const OPAQUE: &str = "x-opaque";
/// Maps each name that is read but never written to the name that is written instead, or to null.
const UNWRITTEN: &str = "x-unwritten";

const CHANGED_DEFAULT: &str =
    "has a different default, which would change the rows that omit the field";

/// Members of a type that only people and generated clients read.
const ANNOTATIONS: [&str; 4] = ["title", "doc", "description", "x-enum-varnames"];

/// Limits the work of a comparison, which is quadratic in the number of a union's alternatives.
const MAX_STEPS: usize = 4_000_000;
const BYTES_PER_STEP: usize = 64;

/// Compares two types, ignoring titles, documentation, and the order of fields and enum values.
pub(super) fn are_equal(a: &Value, b: &Value) -> bool {
    let mut normalize = |members: &mut Map<String, Value>| {
        members.retain(|name, _| !ANNOTATIONS.contains(&name.as_str()));
        for name in ["required", "enum"] {
            if let Some(Value::Array(set)) = members.get_mut(name) {
                set.sort_by_cached_key(Value::to_string);
            }
        }
    };
    let (mut a, mut b) = (a.clone(), b.clone());
    visit(&mut a, &mut normalize);
    visit(&mut b, &mut normalize);
    a == b
}

/// Whether the type has a part that its SDK cannot describe.
pub(super) fn is_opaque(row: &Value) -> bool {
    let mut found = false;
    visit(&mut row.clone(), &mut |members| {
        found |= members.get(OPAQUE) == Some(&Value::Bool(true));
    });
    found
}

/// The type without `x-default`, for a comparison with a layout that did not record its defaults.
pub(super) fn without_defaults(row: &Value) -> Value {
    let mut row = row.clone();
    visit(&mut row, &mut |members| drop(members.remove(DEFAULT)));
    row
}

/// Visits a type and all types within it, but no data such as defaults and the values of enums.
fn visit(shape: &mut Value, action: &mut impl FnMut(&mut Map<String, Value>)) {
    let Value::Object(members) = shape else {
        return;
    };
    action(members);
    for (name, member) in members {
        match (name.as_str(), member) {
            ("properties", Value::Object(fields)) => {
                fields.values_mut().for_each(|field| visit(field, action));
            }
            ("anyOf" | "prefixItems", Value::Array(parts)) => {
                parts.iter_mut().for_each(|part| visit(part, action));
            }
            ("items" | "additionalProperties" | "propertyNames" | "x-keys" | "x-key", part) => {
                visit(part, action);
            }
            _ => {}
        }
    }
}

/// Returns an error if a plugin of `reader_sdk` with the type `new` would lose or misread part of an `old` row.
pub(super) fn check(old: &Value, new: &Value, reader_sdk: &str) -> Result<(), String> {
    let loss = compare(old, new, reader_sdk);
    match loss.dropped.first() {
        Some(path) => Err(format!("`{path}` is gone")),
        None => loss.error.map_or(Ok(()), Err),
    }
}

/// Like [`check`], but lists the paths of all fields that `new` lacks or discards instead of refusing them.
pub(super) fn check_dropping(
    old: &Value,
    new: &Value,
    reader_sdk: &str,
) -> (Vec<String>, Result<(), String>) {
    let mut loss = compare(old, new, reader_sdk);
    loss.dropped.append(&mut loss.discarded);
    (Vec::from_iter(loss.dropped), loss.error.map_or(Ok(()), Err))
}

/// Maps the path of each field that `new` stores under another name to its new path.
pub(super) fn renamed(old: &Value, new: &Value, reader_sdk: &str) -> BTreeMap<String, String> {
    compare(old, new, reader_sdk).renamed
}

/// Checks that each optional field keeps its default. Converting the rows cannot detect a changed default, because a
/// row that omits the field is valid under both types.
pub(super) fn check_defaults(old: &Value, new: &Value, reader_sdk: &str) -> Result<(), String> {
    let path = compare(old, new, reader_sdk).changed_default;
    path.map_or(Ok(()), |path| Err(format!("`{path}` {CHANGED_DEFAULT}")))
}

fn compare(old: &Value, new: &Value, reader_sdk: &str) -> Loss {
    if are_equal(old, new) {
        return Loss::default();
    }
    let mut comparison = Comparison {
        reader_sdk,
        steps: 0,
    };
    comparison
        .compare_types(old, new, "row")
        .unwrap_or_else(|TooComplex| Loss {
            error: Some("`row` has too many alternatives to compare".to_owned()),
            ..Loss::default()
        })
}

/// The fields that a type lacks, and the first of its other incompatibilities.
#[derive(Default)]
struct Loss {
    dropped: BTreeSet<String>,
    /// Fields that the type reads but never writes, which is how an author drops a field on purpose.
    discarded: BTreeSet<String>,
    renamed: BTreeMap<String, String>,
    error: Option<String>,
    changed_default: Option<String>,
}

impl Loss {
    fn narrowed_type(path: &str) -> Self {
        let mut loss = Self::default();
        loss.refuse(path, "takes fewer values than before");
        loss
    }

    fn refuse(&mut self, path: &str, reason: &str) {
        self.error
            .get_or_insert_with(|| format!("`{path}` {reason}"));
    }

    fn add(&mut self, other: Self) {
        self.dropped.extend(other.dropped);
        self.discarded.extend(other.discarded);
        self.renamed.extend(other.renamed);
        self.error = self.error.take().or(other.error);
        self.changed_default = self.changed_default.take().or(other.changed_default);
    }

    fn severity(&self) -> (bool, usize) {
        (self.error.is_some(), self.dropped.len())
    }
}

/// The comparison has exceeded [`MAX_STEPS`].
struct TooComplex;

struct Comparison<'a> {
    reader_sdk: &'a str,
    steps: usize,
}

impl Comparison<'_> {
    /// Counts a step that may copy `text`.
    fn step(&mut self, text: &str) -> Result<(), TooComplex> {
        self.steps += 1 + text.len() / BYTES_PER_STEP;
        (self.steps <= MAX_STEPS).then_some(()).ok_or(TooComplex)
    }

    /// Flattens nested unions into a list of their alternatives.
    fn alternatives<'v>(&mut self, shape: &'v Value) -> Result<Vec<&'v Value>, TooComplex> {
        let (mut pending, mut found) = (vec![shape], Vec::new());
        while let Some(shape) = pending.pop() {
            self.step("")?;
            match list(&shape["anyOf"]) {
                [] => found.push(shape),
                parts => pending.extend(parts.iter().rev()),
            }
        }
        Ok(found)
    }

    /// Compares two types. Each alternative or enum value of `old` must be accepted by some alternative of `new`,
    /// called its reader.
    fn compare_types(&mut self, old: &Value, new: &Value, path: &str) -> Result<Loss, TooComplex> {
        self.step(path)?;
        let mut loss = Loss::default();
        let mut constants = BTreeSet::new();
        let mut readers = Vec::new();
        for reader in self.alternatives(new)? {
            match list(&reader["enum"]) {
                // An alternative without a type accepts every value.
                [] if reader["type"].is_null() => return Ok(loss),
                [] => readers.push(reader),
                values => {
                    for text in values.iter().map(Value::to_string) {
                        self.step(&text)?;
                        constants.insert(text);
                    }
                }
            }
        }
        for old in self.alternatives(old)? {
            match list(&old["enum"]) {
                [] if old[OPAQUE] == true && old["type"].is_null() => {}
                [] if old["type"] == "null" && constants.contains("null") => {}
                [] if is_unwritten_variant(old) => {}
                [] => loss.add(self.best_reader(old, &readers, path)?),
                values => {
                    for value in values {
                        let text = value.to_string();
                        self.step(&text)?;
                        let is_stored = value.as_str().is_none_or(|name| is_written(old, name));
                        if is_stored && !constants.contains(&text) {
                            loss.add(self.best_reader(&type_of(value), &readers, path)?);
                        }
                    }
                }
            }
        }
        Ok(loss)
    }

    /// Returns the smallest loss among the `readers`. None of the types is a union or an enum.
    fn best_reader(
        &mut self,
        old: &Value,
        readers: &[&Value],
        path: &str,
    ) -> Result<Loss, TooComplex> {
        self.step(path)?;
        let mut losses = Vec::new();
        for new in readers {
            self.step(path)?;
            let loss = match (old["type"].as_str(), new["type"].as_str()) {
                (Some("object"), Some("object")) => self.fields(old, new, path)?,
                (Some("array"), Some("array")) => self.compare_items(old, new, path)?,
                _ if self.reads_scalar(old, new) || self.reads_foreign(old, new) => Loss::default(),
                _ => continue,
            };
            if loss.error.is_none() && loss.dropped.is_empty() {
                return Ok(loss);
            }
            losses.push(loss);
        }
        let least = losses.into_iter().min_by_key(Loss::severity);
        Ok(least.unwrap_or_else(|| Loss::narrowed_type(path)))
    }

    fn reads_scalar(&self, old: &Value, new: &Value) -> bool {
        let reads_format = match (format_of(old), format_of(new)) {
            (before, after) if before == after => true,
            (Some("bigint"), _) => !matches!(self.reader_sdk, "go" | "javascript"),
            _ if new["type"] != "string" => true,
            // Python does not read a tagged value, such as a time, as a plain string.
            (before, None) => before != Some("byte") && self.reader_sdk != "python",
            _ => false,
        };
        let (before, after) = (range_of(old), range_of(new));
        (old["type"].as_str() == new["type"].as_str()
            || (old["type"] == "integer" && new["type"] == "number"))
            && reads_format
            && after.0 <= before.0
            && after.1 >= before.1
    }

    /// Whether the reader accepts the representation that another language has for the same value.
    fn reads_foreign(&self, old: &Value, new: &Value) -> bool {
        match (self.reader_sdk, format_of(old)) {
            ("go", Some("octets")) => format_of(new) == Some("byte"),
            ("rust", Some("byte")) => format_of(new) == Some("octets"),
            ("rust", Some("seconds")) => new["title"] == "Duration",
            ("rust", Some("date-time")) => new["title"] == "SystemTime",
            _ => false,
        }
    }

    fn compare_items(&mut self, old: &Value, new: &Value, path: &str) -> Result<Loss, TooComplex> {
        let (before, after) = (list(&old["prefixItems"]), list(&new["prefixItems"]));
        if !after.is_empty() && after.len() != before.len() {
            return Ok(Loss::narrowed_type(path));
        }
        let path = format!("{path}[]");
        let mut loss = Loss::default();
        for position in 0..before.len().max(1) {
            let old = before.get(position).unwrap_or(&old["items"]);
            let new = after.get(position).unwrap_or(&new["items"]);
            loss.add(self.compare_types(old, new, &path)?);
        }
        Ok(loss)
    }

    fn fields(&mut self, old: &Value, new: &Value, path: &str) -> Result<Loss, TooComplex> {
        let mut loss = self.compare_map_entries(old, new, path)?;
        for (name, before) in fields_of(old) {
            if let Some(written) = new[UNWRITTEN][name].as_str()
                && is_written(old, name)
            {
                loss.renamed
                    .insert(format!("{path}.{name}"), format!("{path}.{written}"));
            }
            let path = format!("{path}.{name}");
            self.step(&path)?;
            if !is_written(old, name) {
                continue;
            }
            if new[UNWRITTEN].get(name).is_some_and(Value::is_null) {
                loss.discarded.insert(path.clone());
            }
            let Some(after) = new["properties"].get(name).or_else(|| map_values(new)) else {
                loss.dropped.insert(path);
                continue;
            };
            loss.add(self.compare_types(before, after, &path)?);
            if before[OPTIONAL] == true && before[DEFAULT] != after[DEFAULT] {
                loss.refuse(&path, CHANGED_DEFAULT);
                loss.changed_default.get_or_insert(path);
            }
        }
        for name in list(&new["required"]) {
            let name = name.as_str().unwrap_or_default();
            let path = format!("{path}.{name}");
            self.step(&path)?;
            match old["properties"]
                .get(name)
                .filter(|_| is_written(old, name))
            {
                None => loss.refuse(&path, "is new and has no default"),
                Some(before) if before[OPTIONAL] == true => {
                    loss.refuse(&path, "is no longer optional")
                }
                Some(_) => {}
            }
        }
        Ok(loss)
    }

    /// Compares the members that `old` allows besides its named fields.
    fn compare_map_entries(
        &mut self,
        old: &Value,
        new: &Value,
        path: &str,
    ) -> Result<Loss, TooComplex> {
        let Some(before) = map_values(old) else {
            return Ok(Loss::default());
        };
        let Some(after) = map_values(new) else {
            return Ok(Loss::narrowed_type(path));
        };
        let mut loss = self.compare_types(before, after, &format!("{path}[]"))?;
        for (name, after) in fields_of(new) {
            if old["properties"].get(name).is_none() {
                loss.add(self.compare_types(before, after, &format!("{path}.{name}"))?);
            }
        }
        // Only the JavaScript SDK describes every type of key.
        if let ("javascript", Some(keys)) = (self.reader_sdk, old.get("propertyNames")) {
            loss.add(self.compare_types(keys, &new["propertyNames"], &format!("{path}[key]"))?);
        }
        Ok(loss)
    }
}

fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

/// Whether stored values of a record or an enum can have this field or variant.
fn is_written(shape: &Value, name: &str) -> bool {
    shape[UNWRITTEN].get(name).is_none()
}

/// A variant with data is a record whose only required field is the variant's name.
fn is_unwritten_variant(shape: &Value) -> bool {
    matches!(list(&shape["required"]), [Value::String(name)] if !is_written(shape, name))
}

fn fields_of(object: &Value) -> impl Iterator<Item = (&String, &Value)> {
    object["properties"].as_object().into_iter().flatten()
}

/// The type of the members that are not named fields, if the object can have such members.
fn map_values(object: &Value) -> Option<&Value> {
    let values = &object["additionalProperties"];
    (values.is_object() || object.get("properties").is_none()).then_some(values)
}

fn format_of(shape: &Value) -> Option<&str> {
    match shape["format"].as_str() {
        Some("base64") => Some("byte"),
        format => format,
    }
}

/// Returns a number's range. Ignores the bounds of 64-bit integers, which only some SDKs declare.
fn range_of(shape: &Value) -> (f64, f64) {
    let bound = |name: &str| {
        shape[name]
            .as_f64()
            .filter(|bound| bound.abs() < i64::MAX as f64)
    };
    (
        bound("minimum").unwrap_or(f64::MIN),
        bound("maximum").unwrap_or(f64::MAX),
    )
}

fn type_of(constant: &Value) -> Value {
    let name = match constant {
        Value::Null => "null",
        Value::Bool(_) => "boolean",
        Value::String(_) => "string",
        Value::Array(_) => "array",
        Value::Object(_) => "object",
        Value::Number(number) => {
            let is_whole = number.as_f64().is_some_and(|number| number.fract() == 0.0);
            let name = if is_whole { "integer" } else { "number" };
            return json!({"type": name, "minimum": number, "maximum": number});
        }
    };
    json!({"type": name})
}
