//! Compares timers as a node does: by the values of their arguments, with the types that the schema declares.

use super::timers::method_of;
use super::{Value, json, parsed};
use crate::json::instant;
use crate::methods::native::Effect;
use crate::methods::{Shape, Signature};

/// Returns the pending timers whose arguments equal those of the timer that `effect` cancels.
pub(crate) fn equal_timers<'a>(
    signatures: &[&Signature],
    effect: &Effect,
    pending: impl Iterator<Item = &'a String>,
) -> Vec<String> {
    let Effect::Cancel { command } = effect else {
        return Vec::new();
    };
    let method = method_of(command);
    let params = signatures
        .iter()
        .filter(|signature| signature.name == method)
        .flat_map(|signature| signature.params);
    let defaults = params
        .clone()
        .filter_map(|param| Some((param.name, (param.default)()?)));
    let defaults = Vec::from_iter(defaults);
    let properties: Shape = params.map(|param| (param.name, (param.shape)())).collect();
    let described = properties.to_string();
    let words = ["date-time", "decimal", "x-set"];
    if defaults.is_empty() && !words.iter().any(|word| described.contains(word)) {
        return Vec::new();
    }
    let shape = json!({"properties": properties});
    let key = |command: &str| {
        let (_, arguments) = command
            .split_once(' ')
            .filter(|(name, _)| *name == method)?;
        let mut arguments = parsed(arguments);
        for (name, default) in &defaults {
            let members = arguments.as_object_mut()?;
            members.entry(*name).or_insert_with(|| default.clone());
        }
        Some(comparable(&shape, &arguments))
    };
    let wanted = key(command);
    pending
        .filter(|other| wanted.is_some() && key(other) == wanted)
        .cloned()
        .collect()
}

fn comparable(shape: &Shape, value: &Value) -> String {
    if let Some(options) = shape["anyOf"].as_array() {
        // The alternatives are those of an `Option` or an enum, whose variants each require their own name.
        let fits = |option: &&Shape| {
            let mut required = option["required"]
                .as_array()
                .into_iter()
                .flatten()
                .filter_map(Value::as_str);
            option["enum"].is_null() && required.all(|name| value.get(name).is_some())
        };
        return comparable(options.iter().find(fits).unwrap_or(&Shape::Null), value);
    }
    match value {
        Value::String(text) if shape["format"] == "date-time" => {
            instant(text).map_or_else(|| value.to_string(), |nanos| format!("@{nanos}"))
        }
        Value::String(text) if shape["format"] == "decimal" => {
            match text.contains('.') && !text.contains(['e', 'E']) {
                true => text.trim_end_matches('0').trim_end_matches('.').to_owned(),
                false => text.clone(),
            }
        }
        Value::Array(items) => {
            let part = |(index, item)| {
                comparable(
                    shape["prefixItems"].get(index).unwrap_or(&shape["items"]),
                    item,
                )
            };
            let mut parts = Vec::from_iter(items.iter().enumerate().map(part));
            if shape["x-set"] == true {
                parts.sort();
                parts.dedup();
            }
            format!("[{}]", parts.join(","))
        }
        Value::Object(members) => {
            let mut parts = Vec::from_iter(members.iter().map(|(name, member)| {
                let inner = shape["properties"]
                    .get(name)
                    .unwrap_or(&shape["additionalProperties"]);
                format!(
                    "{}:{}",
                    comparable(&shape["x-keys"], &json!(name)),
                    comparable(inner, member)
                )
            }));
            parts.sort();
            format!("{{{}}}", parts.join(","))
        }
        _ => value.to_string(),
    }
}
