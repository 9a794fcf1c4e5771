//! Finds, replaces and removes fields in a state that a plugin has saved as JSON.
//!
//! A rollback uses this to remove the fields that the old plugin does not know. Every replica computes [`without`] when
//! it applies the rollback, so that function's output must never change between releases.

use std::collections::BTreeMap;

use coracle_contract::Digest;

use super::json::{Json, Value};
use crate::rollback::Field;
use crate::{Section, SnapshotError, SnapshotWriter};

/// The maximum depth of a field. Each level rescans its contents.
pub(super) const MAX_STEPS: usize = 16;

/// The maximum number of fields that one search returns.
const MAX_FOUND: usize = 256;

/// The maximum length of a key in a field's path. A longer key becomes a wildcard.
const MAX_KEY_BYTES: usize = 128;

/// A path of object keys, in which `None` is a wildcard that matches any key or list item.
pub(super) type PathPattern = [Option<Vec<u8>>];

/// Returns the state without `fields`. A state that is not JSON is returned unchanged.
pub(super) fn without(state: &[u8], fields: &[Field]) -> Vec<u8> {
    replace_fields(state, fields, None)
}

/// Returns the state with `fields` set to `with`, or removed if that is `None`.
pub(super) fn replace_fields(state: &[u8], fields: &[Field], with: Option<&[u8]>) -> Vec<u8> {
    rewrite(state, fields, with, None)
}

/// Returns the state without `fields`, except for the member whose value starts at the offset `kept`.
pub(super) fn without_all_but(state: &[u8], fields: &[Field], kept: usize) -> Vec<u8> {
    rewrite(state, fields, None, Some(kept))
}

fn rewrite(state: &[u8], fields: &[Field], with: Option<&[u8]>, kept: Option<usize>) -> Vec<u8> {
    let Some(json) = Json::read(state) else {
        return state.to_vec();
    };
    let paths = fields.iter().map(|field| &field.0[..]);
    let paths: Vec<_> = paths.filter(|path| path.len() <= MAX_STEPS).collect();
    let mut out = Vec::with_capacity(state.len());
    out.extend(&state[..json.state.span.start]);
    copy(&json, &json.state, &paths, with, kept, &mut out);
    out.extend(&state[json.state.span.end..]);
    out
}

fn copy(
    json: &Json<'_>,
    value: &Value,
    paths: &[&PathPattern],
    with: Option<&[u8]>,
    kept: Option<usize>,
    out: &mut Vec<u8>,
) {
    if paths.is_empty() || !has_parts(json, value) {
        return out.extend(&json.bytes[value.span.clone()]);
    }
    out.push(json.opening(value));
    let contents_start = out.len();
    for part in json.parts(value) {
        let key = part.key.map(|key| &json.bytes[key.span]);
        let below = paths.iter().filter_map(|path| path.split_first());
        let below = below.filter(|(step, _)| step.is_none() || step.as_deref() == key);
        let below: Vec<_> = below.map(|(_, rest)| rest).collect();
        let is_match =
            below.iter().any(|rest| rest.is_empty()) && kept != Some(part.value.span.start);
        if is_match && with.is_none() {
            continue;
        }
        out.extend((out.len() > contents_start).then_some(b','));
        if let Some(key) = key {
            out.extend([b"\"", key, b"\":"].into_iter().flatten());
        }
        match with.filter(|_| is_match) {
            Some(with) => out.extend(with),
            None => copy(json, &part.value, &below, with, kept, out),
        }
    }
    out.push(json.bytes[value.span.end - 1]);
}

/// Returns true if the object at `steps` has a key too long for a field name, which implies that it is a map.
pub(super) fn has_long_key(json: &Json<'_>, value: &Value, steps: &PathPattern) -> bool {
    let mut parts = has_parts(json, value)
        .then(|| json.parts(value))
        .into_iter()
        .flatten();
    parts.any(|part| {
        let key = part.key.map(|key| &json.bytes[key.span]);
        match steps.split_first() {
            None => key.is_some_and(|key| key.len() > MAX_KEY_BYTES),
            Some((step, rest)) => {
                (step.is_none() || step.as_deref() == key) && has_long_key(json, &part.value, rest)
            }
        }
    })
}

pub(super) fn has_parts(json: &Json<'_>, value: &Value) -> bool {
    matches!(json.opening(value), b'[' | b'{')
}

/// Returns the fields whose names are `wanted`, deepest first. Members with the same name, depth and top-level field
/// count as one field, because they belong to the items of one collection.
pub(super) fn find_by_name(state: &[u8], wanted: &dyn Fn(&[u8]) -> bool) -> Vec<Field> {
    let mut found = Found::new();
    if let Some(json) = Json::read(state) {
        search(&json, &json.state, &mut Vec::new(), wanted, &mut found);
    }
    found.into_values().rev().collect()
}

/// The fields found, keyed by depth, first step and name.
type Found<'a> = BTreeMap<(usize, Option<&'a [u8]>, &'a [u8]), Field>;

fn search<'a>(
    json: &Json<'a>,
    value: &Value,
    path: &mut Vec<Option<&'a [u8]>>,
    wanted: &dyn Fn(&[u8]) -> bool,
    found: &mut Found<'a>,
) {
    if path.len() == MAX_STEPS || !has_parts(json, value) {
        return;
    }
    for part in json.parts(value) {
        let key = part.key.map(|key| &json.bytes[key.span]);
        let key = key.filter(|key| key.len() <= MAX_KEY_BYTES);
        path.push(key);
        if let Some(name) = key.filter(|key| found.len() < MAX_FOUND && wanted(key)) {
            let first = || Field(path.iter().map(|step| step.map(Vec::from)).collect());
            let field = found
                .entry((path.len(), path[0], name))
                .or_insert_with(first);
            for (step, here) in field.0.iter_mut().zip(&*path) {
                step.take_if(|step| Some(&step[..]) != *here);
            }
        }
        search(json, &part.value, path, wanted, found);
        path.pop();
    }
}

/// A snapshot writer that removes fields from the state. It buffers the state only if there are fields to remove.
#[derive(Debug)]
pub(in super::super) struct FieldFilter<'a> {
    fields: &'a [Field],
    file: &'a mut dyn SnapshotWriter,
    state: Vec<u8>,
}

impl<'a> FieldFilter<'a> {
    pub(in super::super) fn new(fields: &'a [Field], file: &'a mut dyn SnapshotWriter) -> Self {
        Self {
            fields,
            file,
            state: Vec::new(),
        }
    }

    /// Writes the buffered state without the dropped fields.
    pub(in super::super) fn end(self) -> Result<(), SnapshotError> {
        match self.state.is_empty() {
            true => Ok(()),
            false => self
                .file
                .write(Section::State, &without(&self.state, self.fields)),
        }
    }
}

impl SnapshotWriter for FieldFilter<'_> {
    fn write(&mut self, section: Section, bytes: &[u8]) -> Result<(), SnapshotError> {
        if self.fields.is_empty() {
            return self.file.write(section, bytes);
        }
        self.state.extend(bytes);
        Ok(())
    }

    fn finish(self: Box<Self>) -> Result<Digest, SnapshotError> {
        unreachable!("invariant: only the owner of the file finishes it")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn drop_age(state: &str) -> (Vec<String>, String) {
        let fields = find_by_name(state.as_bytes(), &|name| name == b"age");
        let rest = String::from_utf8(without(state.as_bytes(), &fields)).unwrap();
        (fields.iter().map(Field::to_string).collect(), rest)
    }

    #[test]
    fn a_field_of_the_items_of_a_collection_is_one_field() {
        let (fields, rest) = drop_age(
            r#"{"age":1,"map":{"ann":{"age":2,"id":"age"},"bo":{"id":[],"age":{}}},"list":[{"age":3}, 4]}"#,
        );
        assert_eq!(fields, ["/map/*/age", "/list/*/age", "/age"]);
        assert_eq!(
            rest,
            r#"{"map":{"ann":{"id":"age"},"bo":{"id":[]}},"list":[{},4]}"#
        );
    }

    /// The mark is the trailing `{"~#state":1}` line, which identifies the format of the state.
    #[test]
    fn the_mark_stays_and_so_does_a_state_that_is_no_json() {
        assert_eq!(
            drop_age("{\"age\":1}\n{\"~#state\":1}").1,
            "{}\n{\"~#state\":1}"
        );
        assert_eq!(drop_age("{\"age\":1").1, "{\"age\":1");
    }
}
