//! Compares states that are JSON, as the SDKs write them, field by field.

use serde_json::Value;

/// A state as JSON; none if it has another form.
pub(crate) fn read(state: &[u8]) -> Option<Value> {
    str::from_utf8(state).ok()?.parse().ok()
}

/// The way to the first part of `one` that `other` lacks, such as `/users/ann/name`.
pub(crate) fn lacking(one: &Value, other: &Value) -> Option<String> {
    parts(one).into_iter().find_map(|(name, inner)| {
        let rest = match part(other, &name) {
            Some(other) => lacking(inner, other)?,
            None => String::new(),
        };
        Some(format!("/{name}{rest}"))
    })
}

/// Whether two states are the same in all values that `known` has a place for.
pub(crate) fn agree(known: &Value, one: Option<&Value>, other: Option<&Value>) -> bool {
    match (one, other) {
        (Some(one), Some(other)) if known.is_object() || known.is_array() => {
            let mut parts = parts(known).into_iter();
            parts.all(|(name, known)| agree(known, part(one, &name), part(other, &name)))
        }
        _ => one == other,
    }
}

fn parts(value: &Value) -> Vec<(String, &Value)> {
    match value {
        Value::Object(fields) => fields.keys().cloned().zip(fields.values()).collect(),
        Value::Array(items) => (0..items.len()).map(|n| n.to_string()).zip(items).collect(),
        _ => Vec::new(),
    }
}

fn part<'a>(value: &'a Value, name: &str) -> Option<&'a Value> {
    value
        .get(name)
        .or_else(|| value.get(name.parse::<usize>().ok()?))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_field_that_is_gone_is_found_however_deep_it_was() {
        let old = json!({ "users": [{ "name": "ann" }] });
        let new = json!({ "users": [{ "label": null }] });
        assert_eq!(lacking(&old, &new).as_deref(), Some("/users/0/name"));
        assert_eq!(lacking(&old, &old), None);
    }

    #[test]
    fn states_may_differ_in_fields_that_are_new() {
        let state = |price, sold| json!({ "goods": [{ "price": price, "sold": sold }] });
        let old = json!({ "goods": [{ "price": 1 }] });
        assert!(agree(&old, Some(&state(2, 0)), Some(&state(2, 5))));
        assert!(!agree(&old, Some(&state(2, 5)), Some(&state(200, 5))));
    }
}
