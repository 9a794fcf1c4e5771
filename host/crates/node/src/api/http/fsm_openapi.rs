//! `/v1/fsms/{fsm}/openapi.json`: an fsm's methods, in the subset of OpenAPI that code generators support.

use std::collections::{BTreeMap, BTreeSet};

use coracle_client::{Problem, header};
use coracle_contract::{Method, MethodKind, Schema};
use serde_json::{Map, Value, json};

use super::openapi::{generator, header_parameter};
use super::query;

const COMMAND_HEADERS: &[&str] = &[header::TIMEOUT, header::IDEMPOTENCY_KEY, header::WAIT];

/// Names reserved by generated code, in lower case.
const RESERVED: &str = "any array bool client dict enum error exception false file float int list map none object \
    promise response self set str string t true type union unset";

/// The maximum length of a type name. Generators use it as a file name.
const MAX_NAME_LETTERS: usize = 60;

pub(super) fn describe(fsm: &str, schema: &Schema) -> Value {
    let mut own = generator();
    let problem = own.subschema_for::<Problem>();
    let mut types = Types::with_schemas(own.take_definitions(true));
    let mut paths = Map::new();
    for method in schema.public() {
        let path = format!("/v1/fsms/{}/call/{}", fsm.replace('/', "%2F"), method.name);
        paths.insert(path, json!({ "post": operation(method, &mut types) }));
    }
    json!({
        "openapi": "3.1.0",
        "info": { "title": fsm, "version": "1" },
        "servers": [{ "url": "/" }],
        "security": [{ "token": [] }],
        "paths": paths,
        "components": {
            "schemas": types.schemas,
            "securitySchemes": { "token": { "type": "http", "scheme": "bearer" } },
            "responses": { "Problem": {
                "description": "The call was refused or failed. `outcome` indicates whether it was applied.",
                "content": { header::PROBLEM_MEDIA_TYPE: { "schema": problem } },
            }},
        },
    })
}

fn operation(method: &Method, types: &mut Types) -> Value {
    let (role, headers) = match method.kind {
        MethodKind::Query => ("read", query::HEADERS),
        _ => ("write", COMMAND_HEADERS),
    };
    let header =
        |name: &&str| json!({ "name": name, "in": "header", "schema": header_parameter(name) });
    let params = || method.params.iter().flatten();
    let mut typed = |place: &str, shape| types.convert(&format!("{} {place}", method.name), shape);
    let properties: Map<_, _> = params()
        .map(|param| (param.name.clone(), typed(&param.name, json!(param.shape))))
        .collect();
    let result = typed("result", json!(method.result));
    let required: Vec<_> = params()
        .filter(|param| !param.optional)
        .map(|param| &param.name)
        .collect();
    json!({
        "operationId": method.name,
        "summary": method.doc,
        "description": format!("Requires the role `{role}`."),
        "parameters": headers.iter().map(header).collect::<Vec<_>>(),
        "requestBody": {
            "required": !required.is_empty(),
            "content": { "application/json": { "schema": {
                "type": "object",
                "properties": properties,
                "required": required,
                "additionalProperties": method.params.is_none(),
            }}},
        },
        "responses": {
            "200": { "description": "The method's result.", "content": { "application/json": { "schema": result } } },
            "default": { "$ref": "#/components/responses/Problem" },
        },
    })
}

/// The deduplicated named types. An fsm's schema repeats a record at every use, and a generator drops a method that
/// repeats a title.
struct Types {
    schemas: Map<String, Value>,
    /// The assigned names, by title and definition.
    names: BTreeMap<(Option<String>, String), String>,
    /// The names in use, in lower case because some file systems are case-insensitive.
    taken: BTreeSet<String>,
}

impl Types {
    fn with_schemas(schemas: Map<String, Value>) -> Self {
        let taken = schemas
            .keys()
            .map(String::as_str)
            .chain(RESERVED.split(' '));
        Self {
            taken: taken.map(str::to_lowercase).collect(),
            names: BTreeMap::new(),
            schemas,
        }
    }

    /// Converts a schema type to OpenAPI. An untitled type is named after `place`.
    fn convert(&mut self, place: &str, shape: Value) -> Value {
        let Value::Object(mut shape) = shape else {
            return shape;
        };
        let title = shape.remove("title");
        let title = title.as_ref().and_then(Value::as_str);
        let name = type_name(title.unwrap_or(place));
        if let Some(Value::Array(values)) = shape.remove("enum") {
            return self.choice((title, &name), &values);
        }
        for (keyword, inner) in &mut shape {
            match (keyword.as_str(), inner) {
                ("items" | "additionalProperties" | "propertyNames", nested) => {
                    *nested = self.convert(&format!("{name} item"), nested.take())
                }
                ("anyOf" | "prefixItems", Value::Array(all)) => {
                    all.iter_mut()
                        .for_each(|item| *item = self.convert(&name, item.take()));
                }
                ("properties", Value::Object(fields)) => {
                    for (field, nested) in fields {
                        *nested = self.convert(&format!("{name} {field}"), nested.take());
                    }
                }
                _ => {}
            }
        }
        let length = shape
            .get("prefixItems")
            .and_then(Value::as_array)
            .map(Vec::len);
        let implied = match (shape.get("type").and_then(Value::as_str), length) {
            (_, Some(length)) => vec![("minItems", json!(length)), ("maxItems", json!(length))],
            (Some("array"), None) => vec![("items", json!({}))],
            // Without a format, generators assume 32 bits.
            (Some("integer"), None) => vec![("format", json!("int64"))],
            (Some("number"), None) => vec![("format", json!("double"))],
            _ => Vec::new(),
        };
        for (keyword, value) in implied {
            shape.entry(keyword).or_insert(value);
        }
        match shape.contains_key("properties") {
            true => self.named((title, &name), shape.into()),
            false => shape.into(),
        }
    }

    /// Converts an enum, split by value type. Generators support only all-string and all-integer enums.
    fn choice(&mut self, name: (Option<&str>, &str), values: &[Value]) -> Value {
        let (texts, others): (Vec<_>, Vec<_>) = values.iter().partition(|value| value.is_string());
        let (integers, others): (Vec<_>, Vec<_>) =
            others.into_iter().partition(|value| value.is_i64());
        let mut all = Vec::new();
        if !texts.is_empty() {
            let mut shape = json!({ "type": "string", "enum": texts });
            let words = texts.iter().filter_map(|text| text.as_str());
            if words
                .map(|word| type_name(word).to_lowercase())
                .collect::<BTreeSet<_>>()
                .len()
                < texts.len()
            {
                // The generated constant names would collide.
                shape["x-enum-varnames"] = (1..=texts.len())
                    .map(|number| format!("VALUE_{number}"))
                    .collect();
            }
            all.push(self.named(name, shape));
        }
        if !integers.is_empty() {
            all.push(self.named(name, json!({ "type": "integer", "enum": integers })));
        }
        all.extend(others.into_iter().map(|value| match value {
            Value::Null => json!({ "type": "null" }),
            Value::Bool(_) => json!({ "type": "boolean", "const": value }),
            Value::Number(_) => json!({ "type": "number", "const": value }),
            _ => json!({}),
        }));
        match <[Value; 1]>::try_from(all) {
            Ok([only]) => only,
            Err(all) => json!({ "anyOf": all }),
        }
    }

    /// Registers a type and returns a reference to it. A conflicting name gets a numeric suffix.
    fn named(&mut self, (title, wanted): (Option<&str>, &str), shape: Value) -> Value {
        let key = (title.map(str::to_owned), shape.to_string());
        let name = self.names.entry(key).or_insert_with(|| {
            let (mut name, mut number) = (wanted.to_owned(), self.schemas.len());
            while !self.taken.insert(name.to_lowercase()) {
                name = format!("{wanted}{number}");
                number += 1;
            }
            self.schemas.insert(name.clone(), shape);
            name
        });
        json!({ "$ref": format!("#/components/schemas/{name}") })
    }
}

/// Converts `text` to a `PascalCase` identifier.
fn type_name(text: &str) -> String {
    let words = text.split(|c: char| !c.is_ascii_alphanumeric());
    let letters = words.flat_map(|word| word.chars().enumerate());
    let letters = letters.map(|(at, letter)| {
        if at == 0 {
            letter.to_ascii_uppercase()
        } else {
            letter
        }
    });
    let name: String = letters.take(MAX_NAME_LETTERS).collect();
    match name.starts_with(|c: char| c.is_ascii_alphabetic()) {
        true => name,
        false => format!("Type{name}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_is_defined_once_and_another_with_its_title_apart() {
        let record =
            |field: &str| json!({"type": "object", "title": "Line", "properties": {field: {}}});
        let mut types = Types::with_schemas(Map::new());
        let [first, other, again] =
            ["a", "b", "a"].map(|field| types.convert("place", record(field)));
        assert_eq!(first, json!({"$ref": "#/components/schemas/Line"}));
        assert_eq!(again, first);
        assert_ne!(other, first);
        assert_eq!(types.schemas.len(), 2);
    }

    #[test]
    fn a_tuple_has_its_length_and_a_list_its_items() {
        let tuple = json!({"type": "array", "prefixItems": [{"type": "array"}]});
        assert_eq!(
            Types::with_schemas(Map::new()).convert("place", tuple),
            json!({"type": "array", "prefixItems": [{"type": "array", "items": {}}], "minItems": 1, "maxItems": 1})
        );
    }
}
