//! Finds all values that differ between two JSON states.
//!
//! Tags and references are resolved, so that paths match the plugin's view of the state (docs/reference/state-form.md).

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use coracle_contract::printable;

use super::super::difference_summary::DifferenceSummary;
use super::json::{Json, Value};

/// The maximum depth below the root or a shared object. Each level rescans its contents. Deeper data is one value.
const MAX_STEPS: usize = 128;

/// The maximum number of nested tags around one value.
const MAX_TAGS: usize = 16;

/// The maximum number of unmatched parts buffered per container.
const MAX_UNMATCHED: usize = 1 << 16;

/// The maximum number of pairs of shared objects to compare.
const MAX_SHARED: usize = 1 << 18;

/// The lengths at which displayed keys, values and paths are truncated.
const MAX_SHOWN_BYTES: usize = 80;
const MAX_PATH_BYTES: usize = 256;

const TRUNCATION_MARK: &str = "/...";

/// The suffix of a path at which the comparison reached a limit.
pub(super) const UNCOMPARED: &str = ", too large to compare in full";

/// The prefix of a JSON-encoded key in a marked state.
const KEY_ESCAPE: &[u8] = b"~#:";

/// One difference between two states.
#[derive(Debug)]
pub(super) struct Mismatch<'a> {
    /// The path of the difference, such as `/users/ann/tags/0`.
    pub(super) path: &'a str,
    /// The raw JSON of each state at the path.
    pub(super) values: [Option<&'a [u8]>; 2],
    pub(super) kind: Kind,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Value,
    /// Two lists have the same items in another order.
    Order,
    /// One of two objects lacks a member. The hashes of the path's first step, the sibling names and the member's name
    /// identify that field across all items of a collection.
    Member([u64; 3]),
    /// A limit has ended the comparison here, so more may differ than is found.
    Uncompared,
}

impl Mismatch<'_> {
    /// Returns the path and the truncated values as printable text.
    pub(super) fn describe(&self) -> (String, [Option<String>; 2]) {
        let path = if self.path.is_empty() { "/" } else { self.path };
        let note = match self.kind {
            Kind::Uncompared => UNCOMPARED,
            _ => "",
        };
        (
            format!("{path}{note}"),
            self.values.map(|value| value.map(shown)),
        )
    }

    /// Adds this difference to `tally`.
    pub(super) fn count_in(&self, tally: &mut DifferenceSummary<String, String>) {
        match self.kind {
            Kind::Uncompared => tally.add_shown(self.describe()),
            _ => tally.add(|| self.describe()),
        }
    }
}

/// Calls `take` for each difference between two states.
pub(super) fn walk<'a>(
    first: &'a Json<'a>,
    second: &'a Json<'a>,
    take: &mut dyn FnMut(Mismatch<'_>),
) {
    // Return early for identical states, so that they never hit a size limit.
    if first.bytes == second.bytes {
        return;
    }
    let mut walk = DiffWalker {
        sides: [Side::new(first), Side::new(second)],
        take,
        found: 0,
        visited: BTreeSet::from([[first.state.span.start, second.state.span.start]]),
        has_left_out: false,
        shared: Vec::new(),
    };
    walk.values([&first.state, &second.state], &Location::default());
    while let Some((both, place)) = walk.shared.pop() {
        walk.contents(&both, &place);
    }
}

/// Traverses two JSON states in parallel and reports their differences.
struct DiffWalker<'a, 't> {
    sides: [Side<'a>; 2],
    take: &'t mut dyn FnMut(Mismatch<'_>),
    found: u64,
    /// The start offsets of the visited pairs of shared objects.
    visited: BTreeSet<[usize; 2]>,
    /// Whether `MAX_SHARED` was exceeded, which is reported once.
    has_left_out: bool,
    /// The shared objects still to compare. A work list avoids recursion on long chains.
    shared: Vec<([UntaggedValue; 2], Location)>,
}

#[derive(Debug, Clone, Default)]
struct Location {
    path: String,
    steps: usize,
    /// The id of the path's first step.
    top: Option<u64>,
}

/// One of the two states.
#[derive(Debug)]
struct Side<'a> {
    json: &'a Json<'a>,
    shared: Vec<Value>,
}

/// A value without its tags.
#[derive(Debug)]
struct UntaggedValue {
    value: Value,
    form: Form,
    /// The name of its class, if it has one.
    class: Option<Value>,
    is_shared: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Form {
    Scalar,
    Object,
    Map,
    List,
    Set,
}

/// A part of a container.
#[derive(Debug)]
struct Entry {
    /// The id by which entries of the two states are matched.
    id: u64,
    position: usize,
    /// The span of the entry's key.
    name: Option<Range<usize>>,
    /// The map key or set item, if it is not a scalar. Its id changes whenever a field is added or removed.
    compound: Option<Value>,
    value: Value,
}

impl<'a> DiffWalker<'a, '_> {
    fn values(&mut self, both: [&Value; 2], place: &Location) {
        let both = [self.sides[0].open(both[0]), self.sides[1].open(both[1])];
        if !both.iter().any(|side| side.is_shared) {
            return self.contents(&both, place);
        }
        let starts = both.each_ref().map(|side| side.value.span.start);
        if self.visited.contains(&starts) {
            return;
        }
        if self.visited.len() < MAX_SHARED {
            self.visited.insert(starts);
            let mut place = place.clone();
            place.steps = 0;
            self.shared.push((both, place));
        } else if !self.has_left_out {
            self.has_left_out = true;
            let values = both.each_ref().map(|side| Some(&side.value));
            self.report(place, values, Kind::Uncompared);
        }
    }

    fn contents(&mut self, [one, other]: &[UntaggedValue; 2], place: &Location) {
        if let (Some(first), Some(second)) = (&one.class, &other.class)
            && first.print != second.print
        {
            self.report(place, [Some(first), Some(second)], Kind::Value);
        }
        let both = [&one.value, &other.value];
        if self.is_same(both) {
            return;
        }
        let is_alike = one.value.print.content == other.value.print.content;
        let is_equal = is_alike && !self.contain_references(both);
        let is_deep = place.steps >= MAX_STEPS;
        match (one.form, other.form) {
            _ if is_deep && is_equal => self.report(place, both.map(Some), Kind::Order),
            _ if is_deep && is_alike => self.report(place, both.map(Some), Kind::Uncompared),
            _ if is_deep => self.report(place, both.map(Some), Kind::Value),
            (Form::List, Form::List) if is_equal => self.report(place, both.map(Some), Kind::Order),
            (Form::List, Form::List) => self.parts(both, [Form::List; 2], place),
            (Form::List | Form::Set, Form::List | Form::Set) => {
                self.parts(both, [Form::Set; 2], place);
            }
            (Form::Object | Form::Map, Form::Object | Form::Map) => {
                self.parts(both, [one.form, other.form], place);
            }
            _ => self.report(place, both.map(Some), Kind::Value),
        }
    }

    fn is_same(&self, both: [&Value; 2]) -> bool {
        both[0].print == both[1].print && !self.contain_references(both)
    }

    /// Returns true if the values contain references, whose targets a fingerprint does not cover.
    fn contain_references(&self, both: [&Value; 2]) -> bool {
        self.sides.iter().zip(both).any(|(side, value)| {
            let bytes = &side.json.bytes[value.span.clone()];
            !side.shared.is_empty() && bytes.windows(5).any(|window| window == b"~#ref")
        })
    }

    fn parts(&mut self, both: [&Value; 2], forms: [Form; 2], place: &Location) {
        let mut parts = [0, 1].map(|side| self.sides[side].parts(both[side], forms[side]));
        let mut unmatched: [BTreeMap<(u64, usize), Entry>; 2] = Default::default();
        let (found, mut names, mut is_cut) = (self.found, 0_u64, false);
        loop {
            let next = parts.each_mut().map(|side| side.next());
            if next.iter().all(Option::is_none) {
                break;
            }
            for (side, part) in next.into_iter().enumerate() {
                let Some((position, key, value)) = part else {
                    continue;
                };
                let entry = self.sides[side].entry(forms[side], position, key, value);
                names = names.wrapping_add(entry.id);
                let waiting = &mut unmatched[1 - side];
                let counterpart = waiting.range((entry.id, 0)..=(entry.id, usize::MAX)).next();
                match counterpart
                    .map(|entry| *entry.0)
                    .and_then(|at| waiting.remove(&at))
                {
                    Some(counterpart) if side == 0 => self.entries(&entry, &counterpart, place),
                    Some(counterpart) => self.entries(&counterpart, &entry, place),
                    None if unmatched[side].len() == MAX_UNMATCHED => is_cut = true,
                    None => drop(unmatched[side].insert((entry.id, position), entry)),
                }
            }
        }
        if !is_cut {
            let names = (forms == [Form::Object; 2]).then_some(names);
            self.report_unmatched(
                unmatched.map(|entries| entries.into_values().collect()),
                names,
                place,
            );
        } else if both[0].print.content != both[1].print.content || self.contain_references(both) {
            self.report(place, both.map(Some), Kind::Uncompared);
        } else if self.found == found && forms == [Form::Object; 2] {
            // Fingerprints ignore the order of members, so a nested list must have been reordered.
            self.report(place, both.map(Some), Kind::Order);
        }
    }

    fn entries(&mut self, one: &Entry, other: &Entry, place: &Location) {
        let both = [&one.value, &other.value];
        if !self.is_same(both) {
            self.values(both, &self.sides[0].below(place, one));
        }
    }

    /// Reports the unmatched parts. For objects, `names` is a hash of all member names.
    fn report_unmatched(&mut self, both: [Vec<Entry>; 2], names: Option<u64>, place: &Location) {
        let [(mut compounds, mut gone), (mut counterpart, mut new)] = both.map(|mut entries| {
            entries.sort_by_key(|entry| entry.position);
            let entries = entries.into_iter();
            entries.partition::<Vec<_>, _>(|entry| entry.compound.is_some())
        });
        let pairs = compounds.len().min(counterpart.len());
        gone.extend(compounds.split_off(pairs));
        new.extend(counterpart.split_off(pairs));
        for (one, other) in compounds.iter().zip(&counterpart) {
            if let (Some(_), Some(key), Some(counterpart)) =
                (&one.name, &one.compound, &other.compound)
            {
                self.values([key, counterpart], &self.sides[0].below(place, one));
            }
            self.entries(one, other, place);
        }
        for (side, entries) in [gone, new].into_iter().enumerate() {
            for entry in entries {
                let (below, mut values) = (self.sides[side].below(place, &entry), [None; 2]);
                values[side] = Some(&entry.value);
                let top = below.top.unwrap_or_default();
                let kind = names.map_or(Kind::Value, |names| Kind::Member([top, names, entry.id]));
                self.report(&below, values, kind);
            }
        }
    }

    fn report(&mut self, place: &Location, values: [Option<&Value>; 2], kind: Kind) {
        let written = |side: usize| -> Option<&'a [u8]> {
            let bytes: &'a [u8] = self.sides[side].json.bytes;
            values[side].map(|value| &bytes[value.span.clone()])
        };
        let (path, values) = (&*place.path, [written(0), written(1)]);
        self.found += 1;
        (self.take)(Mismatch { path, values, kind });
    }
}

/// The position, key and value of each part. The key of an object is given as a text without its quotes.
type Parts<'a> = Box<dyn Iterator<Item = (usize, Option<Value>, Value)> + 'a>;

impl<'a> Side<'a> {
    fn new(json: &'a Json<'a>) -> Self {
        let mut members = json.mark.iter().flat_map(|mark| json.parts(mark));
        let list = members.find(|member| {
            let key = member.key.as_ref();
            key.is_some_and(|key| &json.bytes[key.span.clone()] == b"shared")
        });
        let shared = list
            .iter()
            .flat_map(|member| json.items(&member.value))
            .collect();
        Self { json, shared }
    }

    fn open(&self, value: &Value) -> UntaggedValue {
        let (json, mut value, mut form) = (self.json, value.clone(), Form::List);
        let (mut class, mut is_shared) = (None, false);
        for _ in 0..MAX_TAGS {
            let Some((word, member)) = json.tag(&value) else {
                break;
            };
            let inner = match word {
                b"ref" => self.resolve_reference(&member.value),
                b"class" | b"as" => {
                    let mut items = json.items(&member.value);
                    class = items.next().filter(|_| word == b"class").or(class);
                    items.next()
                }
                _ => Some(member.value),
            };
            let Some(inner) = inner else {
                break;
            };
            (value, is_shared) = (inner, is_shared || word == b"ref");
            form = match word {
                b"map" => Form::Map,
                b"set" => Form::Set,
                _ => Form::List,
            };
        }
        let form = match json.opening(&value) {
            b'[' => form,
            b'{' => Form::Object,
            _ => Form::Scalar,
        };
        UntaggedValue {
            value,
            form,
            class,
            is_shared,
        }
    }

    fn resolve_reference(&self, place: &Value) -> Option<Value> {
        match str::from_utf8(&self.json.bytes[place.span.clone()]).ok()? {
            r#""root""# => Some(self.json.state.clone()),
            number => self.shared.get(number.parse::<usize>().ok()?).cloned(),
        }
    }

    fn parts(&self, of: &Value, form: Form) -> Parts<'a> {
        let json = self.json;
        Box::new(json.parts(of).map(move |part| {
            let mut pair = (form == Form::Map).then(|| json.items(&part.value));
            let pair = pair
                .as_mut()
                .and_then(|items| items.next().zip(items.next()));
            match pair {
                Some((key, value)) => (part.position, Some(key), value),
                None => (part.position, part.key.map(Value::from), part.value),
            }
        }))
    }

    fn entry(&self, form: Form, position: usize, key: Option<Value>, value: Value) -> Entry {
        let opened = match form {
            Form::Map => key.as_ref().map(|key| self.open(key)),
            Form::Set => Some(self.open(&value)),
            _ => None,
        };
        let is_compound = opened.as_ref().is_some_and(|key| key.form != Form::Scalar);
        let known_by = opened.map(|key| key.value).or(key);
        let name = known_by.as_ref().filter(|_| form != Form::Set);
        Entry {
            id: known_by
                .as_ref()
                .map_or(position as u64, |value| value.print.content),
            position,
            name: name.map(|name| name.span.clone()),
            compound: known_by.filter(|_| is_compound),
            value,
        }
    }

    fn below(&self, place: &Location, entry: &Entry) -> Location {
        let name = entry.name.clone().map(|span| &self.json.bytes[span]);
        let escaped = name.and_then(|name| name.strip_prefix(KEY_ESCAPE));
        let bare = escaped.filter(|_| self.json.mark.is_some());
        let bare = bare.and_then(bare_key);
        let step = match bare.as_deref().or(name) {
            Some([b'"', text @ .., b'"']) => shown(text),
            Some(other) => shown(other),
            None => entry.position.to_string(),
        };
        let start = &place.path[..place.path.floor_char_boundary(MAX_PATH_BYTES)];
        let cut = if start.len() < place.path.len() {
            TRUNCATION_MARK
        } else {
            ""
        };
        Location {
            path: format!("{start}{cut}/{step}"),
            steps: place.steps + 1,
            top: place.top.or(Some(entry.id)),
        }
    }
}

/// Decodes an escaped key and strips its tags.
fn bare_key(escaped: &[u8]) -> Option<Vec<u8>> {
    let (mut text, mut bytes) = (br#"{"~#state":1} "#.to_vec(), escaped.iter());
    while let Some(byte) = bytes.next() {
        text.push(match byte {
            b'\\' => *bytes.next().filter(|escaped| b"\"\\/".contains(escaped))?,
            other => *other,
        });
    }
    let json = Json::read(&text)?;
    let bare = Side::new(&json).open(&json.state).value;
    Some(text[bare.span].to_vec())
}

pub(super) fn shown(bytes: &[u8]) -> String {
    let text = String::from_utf8_lossy(&bytes[..bytes.len().min(MAX_SHOWN_BYTES)]);
    let more = if bytes.len() > MAX_SHOWN_BYTES {
        "..."
    } else {
        ""
    };
    format!("{}{more}", printable(&text))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn marked(shared: &str, state: &str) -> String {
        format!("{{\"~#state\":1,\"shared\":{shared}}}\n{state}")
    }

    /// Formats each difference as `PATH OLD NEW`.
    fn gaps(first: &str, second: &str) -> Vec<String> {
        let [first, second] = [first, second].map(|text| Json::read(text.as_bytes()).unwrap());
        let mut found = Vec::new();
        walk(&first, &second, &mut |gap| {
            let (path, values) = gap.describe();
            let [was, would_be] = values.map(|value| value.unwrap_or_else(|| "-".into()));
            found.push(format!("{path} {was} {would_be}"));
        });
        found
    }

    #[test]
    fn a_new_field_is_seen_in_each_container() {
        for (container, path) in [
            (r#"{"ann":@}"#, "/ann"),
            ("[7,@]", "/1"),
            (r#"{"~#map":[["ann",@]]}"#, "/ann"),
            (r#"{"~#map":[[@,1]]}"#, r#"/{"a":1}"#),
            (r#"{"~#:{\"~#uuid\":\"ca12\"}":@}"#, "/ca12"),
            (r#"{"~#:[1,\"a\"]":@}"#, r#"/[1,"a"]"#),
            (r#"{"~#set":[@]}"#, "/0"),
            (r#"{"~#tuple":[{"~#float":"Infinity"},@]}"#, "/1"),
            (r#"{"~#some":@}"#, ""),
            (r#"{"~#as":["frozen",{"~#class":["Player",@]}]}"#, ""),
            (r#"[{"~#ref":0},{"~#ref":0},{"~#ref":"root"}]"#, "/0"),
        ] {
            let state = |object| {
                marked(
                    &format!("[{object}]"),
                    &format!(r#"{{"x":{}}}"#, container.replace('@', object)),
                )
            };
            let found = gaps(&state(r#"{"a":1}"#), &state(r#"{"a":1,"b":2}"#));
            assert_eq!(found, [format!("/x{path}/b - 2")], "{container}");
        }
    }

    #[test]
    fn the_form_of_a_state_and_the_order_of_sets_and_maps_make_no_difference() {
        let plain = r#"{"m":{"a":{"n":1},"b":{"n":2}},"s":[1,2]}"#;
        let state = r#"{"s":{"~#set":[2,1]},"m":{"~#map":[["b",{"~#ref":0}],["a",{"n":1}]]}}"#;
        assert_eq!(gaps(plain, &marked(r#"[{"n":2}]"#, state)), [""; 0]);
        assert_eq!(gaps(plain, &marked(r#"[{"n":3}]"#, state)), ["/m/b/n 2 3"]);
    }

    #[test]
    fn all_values_that_differ_are_found() {
        let first = r#"{"gone":1,"order":[1,2],"queue":[1,2,3],"total":5}"#;
        let second = r#"{"order":[2,1],"queue":[1,7],"total":5000}"#;
        let found = [
            "/order [1,2] [2,1]",
            "/queue/1 2 7",
            "/queue/2 3 -",
            "/total 5 5000",
            "/gone 1 -",
        ];
        assert_eq!(gaps(first, second), found);
    }

    #[test]
    fn a_deep_state_and_a_long_chain_take_no_stack() {
        let deep = |inner| format!("{}{inner}{}", "[".repeat(2000), "]".repeat(2000));
        assert_eq!(gaps(&deep(1), &deep(2)).len(), 1);
        let chain = |end| {
            let links = (1..20_000).map(|next| format!(r#"{{"next":{{"~#ref":{next}}}}},"#));
            let links: String = links.collect();
            marked(&format!(r#"[{links}{{"end":{end}}}]"#), r#"[{"~#ref":0}]"#)
        };
        let found = gaps(&chain(1), &chain(2));
        assert!(
            matches!(&found[..], [only] if only.ends_with("/.../end 1 2")),
            "{found:?}"
        );
    }

    #[test]
    fn shared_objects_beyond_the_limit_are_not_called_equal() {
        let refs = (0..MAX_SHARED).map(|number| format!(r#"{{"~#ref":{number}}}"#));
        let refs = format!("[{}]", Vec::from_iter(refs).join(","));
        let others = "[],".repeat(MAX_SHARED - 1);
        let state = |last: u8| marked(&format!("[{others}[{last}]]"), &refs);
        let said = format!("/{}{UNCOMPARED} [1] [2]", MAX_SHARED - 1);
        assert_eq!(gaps(&state(1), &state(2)), [said]);
        assert_eq!(gaps(&state(1), &state(1)), [""; 0]);
    }

    #[test]
    fn a_reference_below_the_deepest_step_is_not_called_equal() {
        let (open, close) = ("[".repeat(MAX_STEPS + 1), "]".repeat(MAX_STEPS + 1));
        let deep = format!(r#"{open}{{"~#ref":0}}{close}"#);
        let found = gaps(&marked("[[1]]", &deep), &marked("[[2]]", &deep));
        assert!(
            matches!(&found[..], [only] if only.contains(UNCOMPARED)),
            "{found:?}"
        );
    }

    #[test]
    fn members_that_are_left_unmatched_are_reported_beside_other_differences() {
        let state = |value: u8, prefix: &str| {
            let members = (0..=MAX_UNMATCHED).map(|number| format!(r#","{prefix}{number}":0"#));
            format!(r#"{{"n":{value}{}}}"#, String::from_iter(members))
        };
        let found = gaps(&state(1, "a"), &state(2, "b"));
        let said = format!("/{UNCOMPARED} ");
        assert!(
            matches!(&found[..], [first, last] if first == "/n 1 2" && last.starts_with(&said)),
            "{found:?}"
        );
    }
}
