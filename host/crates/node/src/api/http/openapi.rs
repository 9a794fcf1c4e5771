//! `/openapi.json`: the description of the interface, made from its [`Operation`]s.

use std::collections::BTreeMap;

use coracle_client::{FSM_NAME_PATTERN, NAME_PATTERN, Problem, header};
use schemars::generate::SchemaSettings;
use schemars::transform::{RecursiveTransform, ReplaceBoolSchemas, Transform as _};
use schemars::{Schema, SchemaGenerator};
use serde_json::{Map, Value, json};

use super::former;
use super::operation::{Content, OCTETS, Operation};
use crate::api::admission::Permission;

/// Builds the OpenAPI 3.1 document.
pub(super) fn describe(operations: &[Operation]) -> Value {
    let mut schemas = generator();
    let mut paths: BTreeMap<&str, Map<String, Value>> = BTreeMap::new();
    for operation in operations {
        let described = describe_operation(operation, &mut schemas);
        let path = paths.entry(operation.path).or_default();
        path.insert(operation.method.to_owned(), described);
    }
    let problem = schemas.subschema_for::<Problem>();
    let mut schemas = schemas.take_definitions(true);
    former::add_schemas(&mut schemas);
    json!({
        "openapi": "3.1.0",
        "info": {
            "title": "Coracle",
            "version": env!("CARGO_PKG_VERSION"),
            "description": "Replicated state machines as WebAssembly plugins.",
            "license": { "name": "Apache 2.0", "identifier": "Apache-2.0" },
        },
        "servers": [{ "url": "/" }],
        "security": [{ "token": [] }],
        "paths": paths,
        "components": {
            "schemas": schemas,
            "securitySchemes": { "token": { "type": "http", "scheme": "bearer" } },
            "responses": { "Problem": {
                "description": "The request failed. `outcome` indicates whether it was applied.",
                "content": { header::PROBLEM_MEDIA_TYPE: { "schema": problem } },
            }},
        },
    })
}

/// Returns the schema generator for the node's API types.
pub(super) fn generator() -> SchemaGenerator {
    let settings = SchemaSettings::draft2020_12().with(|settings| {
        settings.definitions_path = "/components/schemas".into();
        settings.meta_schema = None;
        settings
            .transforms
            .push(Box::new(RecursiveTransform(as_a_choice)));
        settings.transforms.push(Box::new(without_booleans));
    });
    settings.into_generator()
}

/// Rewrites boolean schemas as objects. Code generators accept `{}` as "any value", but reject `true` anywhere except
/// in `additionalProperties`.
fn without_booleans(schema: &mut Schema) {
    let mut replace = ReplaceBoolSchemas::default();
    replace.skip_additional_properties = true;
    replace.transform(schema);
}

/// Rewrites a `oneOf` of string constants as an `enum`. `schemars` emits the former for documented variants, and code
/// generators fail on it.
fn as_a_choice(schema: &mut Schema) {
    let words_of = |branch: &Value| match (&branch["const"], &branch["enum"]) {
        (Value::String(word), _) => Some(vec![json!(word)]),
        (_, Value::Array(words)) if branch["type"] == "string" => Some(words.clone()),
        _ => None,
    };
    let branches = schema.get("oneOf").and_then(Value::as_array);
    let words = branches.and_then(|all| all.iter().map(words_of).collect::<Option<Vec<_>>>());
    if let Some(words) = words {
        schema.remove("oneOf");
        schema.insert("type".into(), json!("string"));
        schema.insert("enum".into(), json!(words.concat()));
    }
}

fn describe_operation(operation: &Operation, schemas: &mut SchemaGenerator) -> Value {
    let names = operation.path.split('/').filter_map(|part| {
        let name = part.strip_prefix('{')?.strip_suffix('}')?;
        Some(
            json!({ "name": name, "in": "path", "required": true, "schema": path_parameter(name) }),
        )
    });
    let headers = operation.headers.iter().map(
        |name| json!({ "name": name, "in": "header", "required": false, "schema": header_parameter(name) }),
    );
    let mut parameters: Vec<Value> = names.chain(headers).collect();
    parameters.extend(query_parameters(operation, schemas));
    let mut described = json!({
        "operationId": operation.policy.name,
        "summary": operation.summary,
        "parameters": parameters,
        "responses": {
            "200": { "description": "The request succeeded.", "content": content(&operation.answer, schemas) },
            "default": { "$ref": "#/components/responses/Problem" },
        },
    });
    match operation.policy.needs {
        Permission::Nothing => described["security"] = json!([]),
        Permission::Role(role) | Permission::Cluster(role) | Permission::InAnyScope(role) => {
            described["description"] = json!(format!("Requires the role `{}`.", role.word()));
        }
    }
    if !matches!(operation.body, Content::Nothing) {
        described["requestBody"] = json!({
            "required": matches!(operation.body, Content::Json(_)),
            "content": content(&operation.body, schemas),
        });
    }
    if let Some(successor) = operation.successor {
        described["deprecated"] = json!(true);
        described["summary"] = json!(format!("Deprecated alias of `{successor}`."));
        former::use_former_names(&mut described);
    }
    described
}

fn content(content: &Content, schemas: &mut SchemaGenerator) -> Value {
    match content {
        Content::Nothing => json!({}),
        Content::Json(schema_fn) | Content::OptionalJson(schema_fn) => {
            let mut schema = schema_fn(schemas);
            without_booleans(&mut schema);
            json!({ "application/json": { "schema": schema } })
        }
        Content::Commands => {
            let bytes = json!({ "schema": { "type": "string", "format": "binary" } });
            let batches = super::batch::MEDIA_TYPES.map(|(name, _)| name);
            let all = [OCTETS].into_iter().chain(batches);
            all.map(|name| (name, bytes.clone())).collect()
        }
        Content::Raw(media_type) => {
            json!({ *media_type: { "schema": { "type": "string", "format": "binary" } } })
        }
    }
}

/// Describes the query parameters, one per field of the query type.
fn query_parameters(operation: &Operation, schemas: &mut SchemaGenerator) -> Vec<Value> {
    let Some(schema_fn) = operation.query else {
        return Vec::new();
    };
    let query_schema = schema_fn(schemas).to_value();
    let fields = query_schema["properties"].as_object().into_iter().flatten();
    let required = query_schema["required"].as_array();
    let parameter = |(name, schema): (&String, &Value)| {
        let mut parameter = json!({ "name": name, "in": "query", "schema": schema });
        if required.is_some_and(|all| all.iter().any(|field| field == name)) {
            parameter["required"] = json!(true);
        }
        parameter
    };
    fields.map(parameter).collect()
}

fn path_parameter(name: &str) -> Value {
    let pattern = match name {
        "fsm" | "sender" => FSM_NAME_PATTERN,
        "link" => "^[A-Za-z0-9_.-]{1,64}$",
        "table" => "^[^.].{0,127}$",
        "tenant" => NAME_PATTERN,
        "method" => "^[A-Za-z_][A-Za-z0-9_]{0,63}$",
        "sha256" | "digest" => "^[0-9a-f]{64}$",
        "index" => "^(latest|[0-9]{1,18})$",
        "node" => "^n?[0-9]{1,15}$",
        "id" => "^[0-9a-f]{16}$",
        "operation" => "^(promote|demote|replace|address|priority)$",
        "action" => "^(transfer|step-down|campaign|forget|verify)$",
        _ => return json!({ "type": "integer", "minimum": 0 }),
    };
    json!({ "type": "string", "pattern": pattern })
}

pub(super) fn header_parameter(name: &str) -> Value {
    match name {
        header::CONSISTENCY => {
            json!({ "type": "string", "enum": ["linearizable", "leader", "lease", "stale"] })
        }
        header::EXPECTED => json!({ "type": "string", "pattern": "^(none|[0-9a-f]{64})$" }),
        header::FIRST_ATTEMPT => json!({ "type": "string", "enum": ["true"] }),
        header::IDEMPOTENCY_KEY => json!({ "type": "string", "pattern": "^[!-~]{1,128}$" }),
        header::SESSION => {
            json!({ "type": "string", "pattern": "^[1-9][0-9]{0,15}-[1-9][0-9]{0,15}-[0-9a-f]{32}$" })
        }
        header::TIMEOUT | header::WAIT => {
            json!({ "type": "string", "pattern": "^([1-9][0-9]{0,4}ms|[1-9][0-9]?s|[1-5][0-9]{2}s|[1-9]m)$" })
        }
        header::MAX_STALENESS => {
            json!({ "type": "string", "pattern": "^[1-9][0-9]{0,4}(ms|s|m)$" })
        }
        _ => json!({ "type": "integer", "minimum": 0, "maximum": 1_u64 << 53 }),
    }
}
