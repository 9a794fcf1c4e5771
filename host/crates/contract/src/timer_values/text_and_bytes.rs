//! Finds the parameters that change between text and bytes.
//!
//! Bytes travel as base64, so a plugin would accept the other kind of string in a pending call, and misread it.

use std::collections::{BTreeMap, BTreeSet};

use super::scalars::Format;
use crate::{Method, MethodKind, Primitive, Schema, Type};

/// The path of each string in a method's parameters, and whether the string holds bytes.
type Strings = BTreeSet<(String, bool)>;

/// Maps the name of each affected method to the path of one such parameter or field.
pub fn retyped_parameters(old: &Schema, new: &Schema) -> BTreeMap<String, String> {
    // Only the SDKs that compare timers by value are known to mark all bytes in their schemas.
    if !old.timers_by_value || !new.timers_by_value {
        return BTreeMap::new();
    }
    let retyped = old.methods.iter().filter_map(|before| {
        let after = new.method(before.name.as_bytes())?;
        if before.kind == MethodKind::Query || before.params == after.params {
            return None;
        }
        let read = strings(after);
        let (path, _) = strings(before).into_iter().find(|(path, is_bytes)| {
            read.contains(&(path.clone(), !is_bytes)) && !read.contains(&(path.clone(), *is_bytes))
        })?;
        Some((before.name.clone(), path))
    });
    retyped.collect()
}

fn strings(method: &Method) -> Strings {
    let mut found = Strings::new();
    for param in method.params.iter().flatten() {
        collect(&param.shape, &param.name, &mut found);
    }
    found
}

fn collect(shape: &Type, path: &str, found: &mut Strings) {
    let is_bytes = Format::of(shape) == Some(Format::Bytes);
    if is_bytes || shape.primitive == Some(Primitive::String) {
        found.insert((path.to_owned(), is_bytes));
        return;
    }
    for option in &shape.any_of {
        collect(option, path, found);
    }
    if let Some(keys) = shape.keys.as_ref().or(shape.property_names.as_ref()) {
        collect(keys, &format!("{path}{{}}"), found);
    }
    for item in shape.items.iter().chain(&shape.additional_properties) {
        collect(item, &format!("{path}[]"), found);
    }
    for (index, item) in shape.prefix_items.iter().enumerate() {
        collect(item, &format!("{path}[{index}]"), found);
    }
    for (name, field) in &shape.properties {
        collect(field, &format!("{path}.{name:.80}"), found);
    }
}
