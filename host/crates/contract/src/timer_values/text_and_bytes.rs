//! Finds the parameters that change between text and bytes.
//!
//! Bytes travel as base64, so a plugin would accept the other kind of string in a pending call, and misread it.
//! A value without a declared type counts as text, because a method receives any string in that value unchanged.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use super::scalars::Format;
use crate::{Method, MethodKind, Primitive, Schema, Type};

/// The size limit of a schema bounds the number of paths.
type Paths<'a> = BTreeSet<Vec<Step<'a>>>;

/// A part of the path to a value. `None` stands for every item of a list, or every value of a map.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Step<'a> {
    /// The value itself and everything inside it, which ends the path to a value without a declared type.
    Anything,
    Key,
    Item(Option<usize>),
    Field(Option<&'a str>),
}

impl Step<'_> {
    /// A tuple has the same JSON as a list, and a record has the same JSON as a map.
    fn overlaps(self, other: Self) -> bool {
        match (self, other) {
            (Self::Item(None), Self::Item(_))
            | (Self::Item(_), Self::Item(None))
            | (Self::Field(None), Self::Field(_))
            | (Self::Field(_), Self::Field(None)) => true,
            _ => self == other,
        }
    }
}

impl fmt::Display for Step<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Anything => Ok(()),
            Self::Key => f.write_str("{}"),
            Self::Item(None) | Self::Field(None) => f.write_str("[]"),
            Self::Item(Some(index)) => write!(f, "[{index}]"),
            Self::Field(Some(name)) => write!(f, ".{name:.80}"),
        }
    }
}

/// Maps the name of each affected method to the path of one such parameter or field.
pub fn retyped_parameters(old: &Schema, new: &Schema) -> BTreeMap<String, String> {
    // Only the SDKs that compare timers by value are known to mark all bytes in their schemas.
    if !old.timers_by_value || !new.timers_by_value {
        return BTreeMap::new();
    }
    let retyped = old.methods.iter().filter_map(|before| {
        let after = new.method(before.name.as_bytes())?;
        let is_unchanged = before.params == after.params && before.open_params == after.open_params;
        if before.kind == MethodKind::Query || is_unchanged {
            return None;
        }
        let ([old_text, old_bytes], [text, bytes]) = (strings(before)?, strings(after)?);
        let path =
            misread(&old_text, &text, &bytes).or_else(|| misread(&old_bytes, &bytes, &text))?;
        Some((before.name.clone(), path))
    });
    retyped.collect()
}

/// Returns a path in `written` at which the new plugin reads the `other` kind of string, but not the `same` kind.
fn misread<'a>(written: &Paths<'a>, same: &Paths<'a>, other: &Paths<'a>) -> Option<String> {
    let only_other = Vec::from_iter(other.difference(same));
    let path = written.difference(same).find_map(|path| {
        let read = only_other.iter().find(|read| overlap(path, read))?;
        // The path to an untyped value ends early, so the other path is the one that names the affected field.
        let is_untyped = path.last() == Some(&Step::Anything);
        Some(if is_untyped { *read } else { path })
    })?;
    let path = String::from_iter(path.iter().map(Step::to_string));
    Some(path.strip_prefix('.').unwrap_or(&path).to_owned())
}

/// Returns true if the new plugin can read a value at the path `read` that was written at the path `written`.
fn overlap(written: &[Step<'_>], read: &[Step<'_>]) -> bool {
    use Step::{Anything, Field, Item, Key};

    match (written, read) {
        ([], []) | ([Anything], _) | (_, [Anything]) => true,
        // JavaScript also reads a map from a list of pairs.
        ([Item(_), Item(None | Some(0)), written @ ..], [Key, read @ ..])
        | ([Item(_), Item(None | Some(1)), written @ ..], [Field(None), read @ ..]) => {
            overlap(written, read)
        }
        ([a, written @ ..], [b, read @ ..]) => a.overlaps(*b) && overlap(written, read),
        _ => false,
    }
}

/// Returns the paths of the text and of the bytes in a method's parameters, unless the schema omits their types.
fn strings(method: &Method) -> Option<[Paths<'_>; 2]> {
    let mut found = [Paths::new(), Paths::new()];
    match &method.params {
        Some(params) => {
            for param in params {
                collect(&param.shape, &[Step::Field(Some(&param.name))], &mut found);
            }
        }
        None => collect(method.open_params.as_ref()?, &[], &mut found),
    }
    Some(found)
}

/// Returns the steps from a value to a string inside it that `shape` allows but does not describe.
fn undeclared_text(shape: &Type) -> Option<&'static [Step<'static>]> {
    let has_keys = shape.keys.is_some() || shape.property_names.is_some();
    let has_items = shape.items.is_some() || !shape.prefix_items.is_empty();
    let is_record = shape.title.is_some() || !shape.properties.is_empty();
    let has_options = !shape.any_of.is_empty() || !shape.values.is_empty();
    match shape.primitive {
        _ if has_options || has_items || is_record || shape.format.is_some() => None,
        _ if shape.additional_properties.is_some() => (!has_keys).then_some(&[Step::Key]),
        Some(Primitive::Array) => Some(&[Step::Item(None), Step::Anything]),
        Some(Primitive::Object) => Some(&[Step::Field(None), Step::Anything]),
        Some(_) => None,
        None => Some(&[Step::Anything]),
    }
}

fn collect<'a>(shape: &'a Type, path: &[Step<'a>], found: &mut [Paths<'a>; 2]) {
    let is_bytes = Format::of(shape) == Some(Format::Bytes);
    if is_bytes || shape.primitive == Some(Primitive::String) {
        found[usize::from(is_bytes)].insert(path.to_vec());
        return;
    }
    if let Some(steps) = undeclared_text(shape) {
        found[0].insert([path, steps].concat());
    }
    for option in &shape.any_of {
        collect(option, path, found);
    }
    let mut enter = |step, inner: &'a Type| collect(inner, &[path, &[step]].concat(), found);
    if let Some(keys) = shape.keys.as_ref().or(shape.property_names.as_ref()) {
        enter(Step::Key, keys);
    }
    if let Some(item) = &shape.items {
        enter(Step::Item(None), item);
    }
    if let Some(value) = &shape.additional_properties {
        enter(Step::Field(None), value);
    }
    for (index, item) in shape.prefix_items.iter().enumerate() {
        enter(Step::Item(Some(index)), item);
    }
    for (name, field) in &shape.properties {
        enter(Step::Field(Some(name)), field);
    }
}
