//! Builds the schema, which describes a machine's methods, events and tables to the host.

use serde_json::json;

use super::shape::FIELD_ORDER;
use super::{Kind, Methods, Parameter, Shape, Signature, all};
use crate::table::convert;

/// Returns the schema of a machine as JSON.
///
/// # Panics
/// Panics if a table declaration is invalid.
pub fn schema<M: Methods>() -> String {
    let mut methods: Vec<_> = all::<M>().map(|entry| method(&entry.signature)).collect();
    let event = |(topic, shape)| json!({"topic": topic, "type": shape});
    let events: Shape = M::events().into_iter().map(event).collect();
    let mut schema = json!({"events": events, "timers_by_value": true});
    if let Some(tables) = M::TABLES {
        methods.push(json!({"name": convert::METHOD, "kind": "table_conversion"}));
        schema["tables"] = (tables.schema)(&tables).unwrap_or_else(|why| panic!("{why}"));
    }
    schema["methods"] = methods.into();
    to_json(&schema)
}

/// Writes the properties of each record in their declared order, which generated clients compare with their own.
fn to_json(shape: &Shape) -> String {
    let member = |name: &str, json: String| format!("{}:{json}", Shape::from(name));
    let object = |members: Vec<String>| format!("{{{}}}", members.join(","));
    match shape {
        Shape::Array(items) => format!("[{}]", Vec::from_iter(items.iter().map(to_json)).join(",")),
        Shape::Object(members) => {
            let mut written = Vec::new();
            for (name, value) in members {
                match (name.as_str(), shape[FIELD_ORDER].as_array()) {
                    (FIELD_ORDER, Some(_)) => {}
                    ("properties", Some(order)) => {
                        let names = order.iter().filter_map(Shape::as_str);
                        let fields = names.map(|field| member(field, to_json(&value[field])));
                        written.push(member(name, object(fields.collect())));
                    }
                    _ => written.push(member(name, to_json(value))),
                }
            }
            object(written)
        }
        scalar => scalar.to_string(),
    }
}

fn method(signature: &Signature) -> Shape {
    let kind = match signature.kind {
        Kind::Command => "command",
        Kind::Query => "query",
        Kind::Timer => "timer",
    };
    let describe = |param| parameter(param, signature.kind);
    let params: Shape = signature.params.iter().map(describe).collect();
    let result = (signature.result)();
    let mut method =
        json!({"name": signature.name, "kind": kind, "params": params, "result": result});
    let lines = signature.doc.iter();
    let lines: Vec<_> = lines
        .map(|line| line.strip_prefix(' ').unwrap_or(line))
        .collect();
    if !lines.is_empty() {
        method["doc"] = lines.join("\n").trim().into();
    }
    method
}

fn parameter(parameter: &Parameter, kind: Kind) -> Shape {
    let mut described = json!({"name": parameter.name, "type": (parameter.shape)()});
    if (parameter.is_optional)() {
        described["optional"] = true.into();
    }
    // The host uses defaults only to compare timers, which cannot call a query.
    if let Some(default) = (kind != Kind::Query).then(parameter.default).flatten() {
        described["default"] = default;
    }
    described
}
