//! Whether one type of rows reads all that another has written. The old type may come from any SDK.

use super::instant::is_system_time;
use crate::methods::Shape;

/// Members of a type that only people and generated clients read.
const REMARKS: [&str; 4] = ["title", "doc", "description", "x-enum-varnames"];

pub(super) fn are_equal(one: &Shape, other: &Shape) -> bool {
    essence(one) == essence(other)
}

fn essence(shape: &Shape) -> Shape {
    match shape {
        Shape::Array(items) => {
            let mut items = Vec::from_iter(items.iter().map(essence));
            // Lists of names are sets, and lists of types keep their order.
            items.sort_by(|a, b| a.as_str().cmp(&b.as_str()));
            items.into()
        }
        Shape::Object(members) => {
            // A field that is called `title` has a type, which is an object.
            let kept = members
                .iter()
                .filter(|(name, it)| it.is_object() || !REMARKS.contains(&name.as_str()));
            kept.map(|(name, it)| (name, essence(it))).collect()
        }
        scalar => scalar.clone(),
    }
}

fn list(shape: &Shape) -> &[Shape] {
    shape.as_array().map_or(&[], Vec::as_slice)
}

fn choices(shape: &Shape) -> Vec<&Shape> {
    match list(&shape["anyOf"]) {
        [] => vec![shape],
        several => several.iter().flat_map(choices).collect(),
    }
}

/// The type of a record's field, or of a map's values.
fn member<'s>(shape: &'s Shape, name: &str) -> Option<&'s Shape> {
    match shape.get("properties") {
        Some(fields) => fields.get(name),
        None => Some(&shape["additionalProperties"]),
    }
}

/// False only if the type shows that the field is missing, or cannot be part of a key.
pub(super) fn can_index(row: &Shape, field: &str) -> bool {
    let is_part = |shape: &Shape| {
        is_system_time(shape)
            || !matches!(shape["type"].as_str(), Some("number" | "array" | "object"))
    };
    matches!(row["type"].as_str(), None | Some("object"))
        && member(row, field).is_some_and(|it| choices(it).into_iter().all(is_part))
}

pub(super) fn may_lack(row: &Shape, field: &str) -> bool {
    row["properties"]
        .get(field)
        .is_none_or(|it| it["x-optional"] == true)
}

/// Whether all SDKs make the same part of an index of it.
pub(super) fn has_plain_field(row: &Shape, field: &str) -> bool {
    let shape = &row["properties"][field];
    list(&row["required"]).iter().any(|it| it == field)
        && shape["type"].is_string()
        && shape["format"].is_null()
}

/// Says what `new` would lose or misread of the value at `path`.
pub(super) fn check(old: &Shape, new: &Shape, path: &str) -> Result<(), String> {
    choices(old).into_iter().try_for_each(|old| {
        let tried = choices(new)
            .into_iter()
            .map(|new| check_one(old, new, path));
        tried.reduce(|first, next| next.or(first)).unwrap_or(Ok(()))
    })
}

fn check_one(old: &Shape, new: &Shape, path: &str) -> Result<(), String> {
    let names = list(&old["enum"]);
    let implied = (!names.is_empty() && names.iter().all(Shape::is_string)).then_some("string");
    let takes_all = match (old["type"].as_str().or(implied), new["type"].as_str()) {
        (_, None) | (Some("integer"), Some("number")) => true,
        (Some("object"), Some("object")) => return check_fields(old, new, path),
        (Some("array"), Some("array")) => return check_items(old, new, path),
        (before, after) if before == after => is_as_wide(old, new),
        // Rust has other forms of these, and reads those of other languages too.
        _ => match old["format"].as_str() {
            Some("byte" | "base64") => new["format"] == "octets",
            Some("seconds") => new["title"] == "Duration",
            Some("date-time") => new["title"] == "SystemTime",
            _ => false,
        },
    };
    takes_all.then_some(()).ok_or_else(|| narrower(path))
}

fn narrower(path: &str) -> String {
    format!("`{path}` takes fewer values than before")
}

fn is_as_wide(old: &Shape, new: &Shape) -> bool {
    let least = |it: &Shape| it["minimum"].as_f64().unwrap_or(f64::MIN);
    let most = |it: &Shape| it["maximum"].as_f64().unwrap_or(f64::MAX);
    let has_names = match (list(&old["enum"]), list(&new["enum"])) {
        (_, []) => true,
        (before, after) => !before.is_empty() && before.iter().all(|it| after.contains(it)),
    };
    let was_bytes = matches!(old["format"].as_str(), Some("byte" | "base64"));
    has_names
        && least(new) <= least(old)
        && most(new) >= most(old)
        && new
            .get("format")
            .map_or(!was_bytes, |it| *it == old["format"])
}

fn check_items(old: &Shape, new: &Shape, path: &str) -> Result<(), String> {
    let item = |old, new| check(old, new, &format!("{path}[]"));
    match (list(&old["prefixItems"]), list(&new["prefixItems"])) {
        ([], []) => item(&old["items"], &new["items"]),
        (before, []) => before.iter().try_for_each(|it| item(it, &new["items"])),
        (before, after) if before.len() == after.len() => {
            before.iter().zip(after).try_for_each(|it| item(it.0, it.1))
        }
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
    for (name, before) in fields {
        let path = format!("{path}.{name}");
        let after = member(new, name).ok_or_else(|| format!("`{path}` is gone"))?;
        check(before, after, &path)?;
    }
    let mut required = list(&new["required"]).iter().filter_map(Shape::as_str);
    match required.find(|it| may_lack(old, it)) {
        Some(name) if fields.contains_key(name) => {
            Err(format!("`{path}.{name}` is no longer optional"))
        }
        Some(name) => Err(format!(
            "`{path}.{name}` is new, and has no `#[serde(default)]`"
        )),
        None => Ok(()),
    }
}
