//! Selects the items of a collection on which a rollback tests whether the old plugin knows a field.
//!
//! A rollback removes an unknown field from all items, but the items may have different types, and the old plugin may
//! know the field in some of them. A small collection is tested completely. JSON does not name types, so for a larger
//! collection this module selects one item for each value of each property that could determine the type: a tag member,
//! the JSON type of a member, a class name, a key or position, or the set of member names.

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

/// The total size of the states that are restored for optional tests, and the bounds on the number of those restores.
const OPTIONAL_PROBE_BYTES: u64 = 64 << 20;
const MIN_PROBES: u64 = 16;
const MAX_OPTIONAL_PROBES: u64 = 256;

/// The same limits for the tests of all apparent types, without which the check fails.
const REQUIRED_PROBE_BYTES: u64 = 4 << 30;
const MAX_REQUIRED_PROBES: u64 = 1024;

/// The items have more apparent types than can be tested.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct TooManyTypes {
    /// The index of a field that would remain untested.
    pub(super) field: usize,
}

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
    /// The JSON type of the value at this key or position.
    Type(u64),
    /// The string, boolean or null at this key or position.
    Tag(u64),
    /// The number at this key or position. No SDK writes a number as a tag, so these values are tested last.
    Number(u64),
}

/// Returns all occurrences if they are few, and otherwise one for each apparent type of item. Properties with few
/// values come first, because those are the most likely to be tags.
pub(super) fn representatives(
    state: &[u8],
    fields: &[Field],
) -> Result<Vec<Occurrence>, TooManyTypes> {
    let limit =
        |bytes: u64, max| (bytes / state.len().max(1) as u64).clamp(MIN_PROBES, max) as usize;
    let optional = limit(OPTIONAL_PROBE_BYTES, MAX_OPTIONAL_PROBES);
    let mut search = Search::default();
    if fields.iter().any(has_wildcard)
        && let Some(json) = Json::read(state)
    {
        let paths = Vec::from_iter(fields.iter().map(|field| &field.0[..]).enumerate());
        search.visit(&json, &json.state, &paths, 0);
    }
    let is_complete = search.leading.len() <= optional;
    let mut groups = Vec::from_iter(search.first);
    groups.retain(|(_, group)| group.len() <= MAX_VARIANTS);
    groups.sort_by_key(|(_, group)| group.len());
    let (numbers, tags): (Vec<_>, Vec<_>) = groups
        .iter()
        .partition(|((.., property), _)| matches!(property, Property::Number(_)));
    let mut seen = BTreeSet::new();
    let mut is_new = |found: &Occurrence| has_wildcard(&fields[found.field]) && seen.insert(*found);
    let tags = tags.iter().flat_map(|(_, group)| group.values().copied());
    let mut selected = Vec::from_iter(tags.filter(&mut is_new));
    if let Some(untested) = selected.get(limit(REQUIRED_PROBE_BYTES, MAX_REQUIRED_PROBES)) {
        let field = untested.field;
        return Err(TooManyTypes { field });
    }
    let numbers = numbers
        .iter()
        .flat_map(|(_, group)| group.values().copied());
    let others = numbers.chain(search.leading.into_iter().filter(|_| is_complete));
    let room = optional.saturating_sub(selected.len());
    selected.extend(others.filter(is_new).take(room));
    Ok(selected)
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
    /// The occurrences in order, up to one more than can be tested.
    leading: Vec<Occurrence>,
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
        // The outer containers may be maps, in which every key would count as a property.
        let is_item = paths.iter().any(|(_, path)| path.len() == 1);
        let mut names = 0_u64;
        for part in json.parts(value).take(MAX_MEMBERS) {
            names = names.wrapping_add(part.key.as_ref().map_or(0, |key| key.hash));
            let (step, content) = (step_of(&part), part.value.print.content);
            let (kind, scalar) = match json.opening(&part.value) {
                opening @ (b'[' | b'{') => (opening, None),
                b'-' | b'0'..=b'9' => (b'0', Some(Property::Number(step))),
                opening => (opening, Some(Property::Tag(step))),
            };
            self.properties
                .extend(is_item.then_some((depth, Property::Type(step), kind.into())));
            self.properties
                .extend(scalar.map(|property| (depth, property, content)));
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
        if self.leading.len() <= MAX_OPTIONAL_PROBES as usize {
            self.leading.push(occurrence);
        }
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
            let found = representatives(&state, &fields).unwrap();
            assert_eq!(found.len(), 2, "{item}");
            let probe =
                String::from_utf8(without_all_but(&state, &fields, found[1].offset)).unwrap();
            assert_eq!(probe.matches("note").count(), 1);
            assert!(probe.contains(r#""note":700"#), "{item}");
        }
    }

    fn list(count: usize, item: impl Fn(usize) -> String) -> Vec<u8> {
        format!("[{}]", Vec::from_iter((0..count).map(item)).join(",")).into_bytes()
    }

    fn selected(state: &[u8]) -> usize {
        representatives(state, &[field("*/note")]).unwrap().len()
    }

    #[test]
    fn every_item_of_a_small_collection_is_selected() {
        let state = list(200, |id| format!(r#"{{"note":1,"type":"T{id}"}}"#));
        assert_eq!(selected(&state), 200);
    }

    #[test]
    fn an_untagged_variant_is_selected_by_the_type_of_a_member() {
        let state = list(1000, |id| match id {
            700 => r#"{"note":1,"to":"ann"}"#.into(),
            _ => format!(r#"{{"note":1,"to":{id}}}"#),
        });
        assert_eq!(selected(&state), 2);
    }

    #[test]
    fn every_variant_of_a_large_state_is_selected() {
        let note = "x".repeat(50_000);
        let state = list(100, |id| {
            format!(r#"{{"note":"{note}","type":"T{}"}}"#, id % 40)
        });
        assert_eq!(selected(&state), 40);
    }

    #[test]
    fn too_many_apparent_types_fail_the_check() {
        let state = list(1100, |id| {
            format!(r#"{{"note":1,"t{}":"T{}"}}"#, id / 50, id % 50)
        });
        let found = representatives(&state, &[field("*/note")]);
        assert_eq!(found, Err(TooManyTypes { field: 0 }));
    }

    #[test]
    fn a_field_inside_another_dropped_field_is_not_selected() {
        let fields = [field("list/*/note"), field("list")];
        let found = representatives(br#"{"list":[{"note":1}]}"#, &fields);
        assert_eq!(found, Ok(Vec::new()));
    }
}
