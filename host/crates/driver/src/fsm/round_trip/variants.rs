//! Selects the items of a collection on which a rollback tests whether the old plugin knows a field.
//!
//! A rollback removes an unknown field from all items, but the items may have different types, and the old plugin may
//! know the field in some of them. JSON does not name types, so this module selects one item for each value of each
//! property that could determine the type: a tag member, a class name, a key or position, or the set of member names.

use std::collections::{BTreeMap, BTreeSet};

use super::fields::{PathPattern, has_parts};
use super::json::{Json, Part, Value};
use crate::rollback::Field;

/// A property with more distinct values than this is treated as data, such as an id.
const MAX_VARIANTS: usize = 64;

/// The number of leading members of a container that are searched for a tag.
const MAX_MEMBERS: usize = 128;

/// The maximum number of properties that are tracked.
const MAX_PROPERTIES: usize = 1 << 14;

/// One member of the state that a rollback would remove.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Occurrence {
    /// The index of the field that matches the member.
    pub(super) field: usize,
    /// The offset of the member's value in the state.
    pub(super) offset: usize,
}

/// A property of a container on the path to an occurrence.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Property {
    MemberNames,
    /// The key or position at which the path continues.
    Step,
    /// The scalar value at this key or position.
    Scalar(u64),
}

/// Returns one occurrence for each apparent type of item. Properties with few values come first, because those are the
/// most likely to be tags.
pub(super) fn representatives(state: &[u8], fields: &[Field]) -> Vec<Occurrence> {
    let mut search = Search::default();
    if fields.iter().any(has_wildcard)
        && let Some(json) = Json::read(state)
    {
        let paths = Vec::from_iter(fields.iter().map(|field| &field.0[..]).enumerate());
        search.visit(&json, &json.state, &paths, 0);
    }
    let mut groups = Vec::from_iter(search.first.into_values());
    groups.retain(|group| group.len() <= MAX_VARIANTS);
    groups.sort_by_key(BTreeMap::len);
    let mut seen = BTreeSet::new();
    groups
        .into_iter()
        .flat_map(BTreeMap::into_values)
        .filter(|found| has_wildcard(&fields[found.field]) && seen.insert(*found))
        .collect()
}

fn has_wildcard(field: &Field) -> bool {
    field.0.contains(&None)
}

#[derive(Default)]
struct Search {
    /// The depth, kind and hashed value of each property on the current path.
    properties: Vec<(usize, Property, u64)>,
    /// The first occurrence for each value, by field, depth and property.
    first: BTreeMap<(usize, usize, Property), BTreeMap<u64, Occurrence>>,
}

impl Search {
    fn visit(
        &mut self,
        json: &Json<'_>,
        value: &Value,
        paths: &[(usize, &PathPattern)],
        depth: usize,
    ) {
        if paths.is_empty() || !has_parts(json, value) {
            return;
        }
        let outer = self.properties.len();
        let mut names = 0_u64;
        for part in json.parts(value).take(MAX_MEMBERS) {
            names = names.wrapping_add(part.key.as_ref().map_or(0, |key| key.hash));
            if !has_parts(json, &part.value) {
                self.properties.push((
                    depth,
                    Property::Scalar(step_of(&part)),
                    part.value.print.content,
                ));
            }
        }
        self.properties.push((depth, Property::MemberNames, names));
        for part in json.parts(value) {
            let key = part.key.as_ref().map(|key| &json.bytes[key.span.clone()]);
            let below = Vec::from_iter(paths.iter().filter_map(|(field, path)| {
                let (step, rest) = path.split_first()?;
                (step.is_none() || step.as_deref() == key).then_some((*field, rest))
            }));
            self.properties
                .push((depth, Property::Step, step_of(&part)));
            match below.iter().find(|(_, rest)| rest.is_empty()) {
                Some(&(field, _)) => self.record(Occurrence {
                    field,
                    offset: part.value.span.start,
                }),
                None => self.visit(json, &part.value, &below, depth + 1),
            }
            self.properties.pop();
        }
        self.properties.truncate(outer);
    }

    fn record(&mut self, occurrence: Occurrence) {
        for &(depth, property, value) in &self.properties {
            let key = (occurrence.field, depth, property);
            if self.first.len() < MAX_PROPERTIES || self.first.contains_key(&key) {
                let group = self.first.entry(key).or_default();
                if group.len() <= MAX_VARIANTS {
                    group.entry(value).or_insert(occurrence);
                }
            }
        }
    }
}

fn step_of(part: &Part) -> u64 {
    part.key
        .as_ref()
        .map_or(part.position as u64, |key| key.hash)
}

#[cfg(test)]
mod tests {
    use super::super::fields::without_all_but;
    use super::*;

    fn field(path: &str) -> Field {
        Field(
            path.split('/')
                .map(|step| (step != "*").then(|| step.into()))
                .collect(),
        )
    }

    #[test]
    fn a_rare_variant_is_selected_among_many_items() {
        for (path, item) in [
            ("*/note", r#"{"note":ID,"type":"KIND"}"#),
            ("*/note", r#"{"note":ID,"KIND":[]}"#),
            ("*/*/note", r#"{"KIND":{"note":ID}}"#),
            ("*/c/note", r#"{"t":"KIND","c":{"note":ID}}"#),
            ("*/~#class/*/note", r#"{"~#class":["KIND",{"note":ID}]}"#),
        ] {
            let items = (0..1000).map(|id| {
                let kind = if id == 700 { "Mail" } else { "Sms" };
                item.replace("KIND", kind).replace("ID", &id.to_string())
            });
            let state = format!("[{}]", Vec::from_iter(items).join(",")).into_bytes();
            let fields = [field(path)];
            let found = representatives(&state, &fields);
            assert_eq!(found.len(), 2, "{item}");
            let probe =
                String::from_utf8(without_all_but(&state, &fields, found[1].offset)).unwrap();
            assert_eq!(probe.matches("note").count(), 1);
            assert!(probe.contains(r#""note":700"#), "{item}");
        }
    }

    #[test]
    fn a_field_inside_another_dropped_field_is_not_selected() {
        let fields = [field("list/*/note"), field("list")];
        assert_eq!(representatives(br#"{"list":[{"note":1}]}"#, &fields), []);
    }
}
