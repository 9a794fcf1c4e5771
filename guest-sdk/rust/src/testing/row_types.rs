//! Checks that a new row type can read every value of an old row type.
//!
//! A node applies the same rules, and additional rules for other SDKs.

use crate::methods::Shape;
use crate::methods::shape::{OPAQUE, choices, list, member};
use crate::table::defaults::{DEFAULT, OPTIONAL};
use crate::table::unwritten::UNWRITTEN;

/// Fails if `new` would lose or misread a value of type `old`. `path` identifies the value in the error.
pub(super) fn check(old: &Shape, new: &Shape, path: &str) -> Result<(), String> {
    choices(old).into_iter().try_for_each(|old| {
        let tried = choices(new)
            .into_iter()
            .map(|new| check_one(old, new, path));
        tried.reduce(|first, next| next.or(first)).unwrap_or(Ok(()))
    })
}

fn check_one(old: &Shape, new: &Shape, path: &str) -> Result<(), String> {
    let takes_all = match (old["type"].as_str(), new["type"].as_str()) {
        _ if old[OPAQUE] == true || is_unwritten_variant(old) => true,
        (_, None) | (Some("integer"), Some("number")) => true,
        (Some("object"), Some("object")) => return check_fields(old, new, path),
        (Some("array"), Some("array")) => return check_items(old, new, path),
        (before, after) if before == after => is_as_wide(old, new),
        _ => old["format"] == "date-time" && new["title"] == "SystemTime",
    };
    takes_all.then_some(()).ok_or_else(|| narrower(path))
}

fn writes(shape: &Shape, name: &str) -> bool {
    shape[UNWRITTEN].get(name).is_none()
}

/// Returns whether the shape is an alias of a variant with data: a record whose only required field is never written.
fn is_unwritten_variant(shape: &Shape) -> bool {
    matches!(list(&shape["required"]), [Shape::String(name)] if !writes(shape, name))
}

fn narrower(path: &str) -> String {
    format!("`{path}` takes fewer values than before")
}

fn is_as_wide(old: &Shape, new: &Shape) -> bool {
    let min = |shape: &Shape| shape["minimum"].as_f64().unwrap_or(f64::MIN);
    let max = |shape: &Shape| shape["maximum"].as_f64().unwrap_or(f64::MAX);
    let has_names = match (list(&old["enum"]), list(&new["enum"])) {
        (_, []) => true,
        (before, after) => {
            let is_alias = |name: &Shape| name.as_str().is_some_and(|name| !writes(old, name));
            !before.is_empty()
                && before
                    .iter()
                    .all(|name| after.contains(name) || is_alias(name))
        }
    };
    let was_bytes = matches!(old["format"].as_str(), Some("byte" | "base64"));
    has_names
        && min(new) <= min(old)
        && max(new) >= max(old)
        && new
            .get("format")
            .map_or(!was_bytes, |new_format| *new_format == old["format"])
}

fn check_items(old: &Shape, new: &Shape, path: &str) -> Result<(), String> {
    let item = |old, new| check(old, new, &format!("{path}[]"));
    match (list(&old["prefixItems"]), list(&new["prefixItems"])) {
        ([], []) => item(&old["items"], &new["items"]),
        (before, []) => before
            .iter()
            .try_for_each(|shape| item(shape, &new["items"])),
        (before, after) if before.len() == after.len() => before
            .iter()
            .zip(after)
            .try_for_each(|pair| item(pair.0, pair.1)),
        _ => Err(narrower(path)),
    }
}

fn check_fields(old: &Shape, new: &Shape, path: &str) -> Result<(), String> {
    let others = &old["additionalProperties"];
    if others.is_object() || old.get("properties").is_none() {
        if new.get("properties").is_some() {
            return Err(narrower(path));
        }
        check(others, &new["additionalProperties"], &format!("{path}[]"))?;
    }
    let Some(fields) = old["properties"].as_object() else {
        return Ok(());
    };
    for (name, before) in fields.iter().filter(|(name, _)| writes(old, name)) {
        let path = format!("{path}.{name}");
        let after = member(new, name).ok_or_else(|| format!("`{path}` is gone"))?;
        check(before, after, &path)?;
        if before[OPTIONAL] == true && before[DEFAULT] != after[DEFAULT] {
            return Err(format!(
                "`{path}` has a different default, which would change the rows that omit the field"
            ));
        }
    }
    let mut required = list(&new["required"]).iter().filter_map(Shape::as_str);
    match required.find(|name| {
        fields
            .get(*name)
            .is_none_or(|field| field[OPTIONAL] == true)
    }) {
        Some(name) if fields.contains_key(name) && writes(old, name) => {
            Err(format!("`{path}.{name}` is no longer optional"))
        }
        Some(name) => Err(format!(
            "`{path}.{name}` is new, and has no `#[serde(default)]`"
        )),
        None => Ok(()),
    }
}
