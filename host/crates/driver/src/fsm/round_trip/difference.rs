//! Finds the differences between two JSON states, ignoring order.

use std::collections::BTreeMap;
use std::ops::{ControlFlow, Range};

use coracle_contract::printable;

use super::json::{Json, Part, Value};

/// The maximum depth of a path. Each level rescans its contents.
const MAX_STEPS: usize = 32;

/// The maximum number of unmatched parts buffered per list or object. Equal parts at the same position do not count.
const MAX_PARTS: usize = 1 << 16;

/// The maximum number of parts of one list or object into which the search descends.
const MAX_FOLLOWED: usize = 256;

/// The maximum length of a key in a path.
const MAX_KEY_BYTES: usize = 64;

#[derive(Debug)]
pub(super) struct Difference {
    /// The path of the difference, such as `/users/ann/tags/0`.
    pub(super) path: String,
    pub(super) steps: usize,
    /// The span of the key in the first state, if the second state lacks this member.
    pub(super) lost: Option<Range<usize>>,
}

/// Calls `pick` on each difference, in the order of the first state, until it returns `Some`.
pub(super) fn find<T>(
    first: &Json<'_>,
    second: &Json<'_>,
    mut pick: impl FnMut(Difference) -> Option<T>,
) -> Option<T> {
    let mut search = Search {
        first,
        second,
        pick: &mut pick,
    };
    let found = search.values(&first.state, &second.state, "", 0);
    found.break_value().or_else(|| {
        let found = match (&first.mark, &second.mark) {
            (Some(one), Some(other)) => search.values(one, other, "", 0),
            (None, None) => return None,
            _ => search.report("/~#state", 1, None),
        };
        found.break_value()
    })
}

struct Search<'a, T> {
    first: &'a Json<'a>,
    second: &'a Json<'a>,
    pick: &'a mut dyn FnMut(Difference) -> Option<T>,
}

/// Corresponding parts of the two states. Either may be missing.
type Pair = (Option<Part>, Option<Part>);

impl<T> Search<'_, T> {
    fn values(&mut self, one: &Value, other: &Value, path: &str, steps: usize) -> ControlFlow<T> {
        if one.print.content == other.print.content {
            return ControlFlow::Continue(());
        }
        let (first, second) = (self.first, self.second);
        let opening = first.opening(one);
        let is_alike = opening == second.opening(other) && matches!(opening, b'[' | b'{');
        if !is_alike || steps == MAX_STEPS || first.is_tag(one) || second.is_tag(other) {
            return self.report(path, steps, None);
        }
        let (pairs, is_cut) = pairs(first.parts(one), second.parts(other));
        let below = |json: &Json<'_>, part: &Part| format!("{path}/{}", step(json, part));
        for pair in pairs {
            match pair {
                (Some(one), Some(other)) => {
                    self.values(&one.value, &other.value, &below(first, &one), steps + 1)?;
                }
                (Some(lost), None) if !is_cut => {
                    self.report(
                        &below(first, &lost),
                        steps + 1,
                        lost.key.map(|key| key.span),
                    )?;
                }
                (None, Some(new)) if !is_cut => {
                    self.report(&below(second, &new), steps + 1, None)?
                }
                // The match may be among the parts that were not examined.
                _ => {}
            }
        }
        match is_cut {
            true => self.report(path, steps, None),
            false => ControlFlow::Continue(()),
        }
    }

    fn report(&mut self, path: &str, steps: usize, lost: Option<Range<usize>>) -> ControlFlow<T> {
        let path = if path.is_empty() { "/" } else { path }.to_owned();
        match (self.pick)(Difference { path, steps, lost }) {
            Some(found) => ControlFlow::Break(found),
            None => ControlFlow::Continue(()),
        }
    }
}

/// Pairs the parts that have no equal on the other side: members by key, and items in order. Also returns whether there
/// were too many to examine.
fn pairs(
    mut first: impl Iterator<Item = Part>,
    mut second: impl Iterator<Item = Part>,
) -> (Vec<Pair>, bool) {
    let (mut ones, mut others) = (Vec::new(), Vec::new());
    let is_cut = loop {
        match (first.next(), second.next()) {
            (None, None) => break false,
            (Some(one), Some(other)) if identity(&one) == identity(&other) => {}
            _ if ones.len().max(others.len()) == MAX_PARTS => break true,
            (one, other) => {
                ones.extend(one);
                others.extend(other);
            }
        }
    };
    // Items have no key, so the first that is left matches.
    let by_key = |part: &Part| (identity(part).0, part.position);
    let left = without(&others, &ones).map(|part| (by_key(part), part));
    let mut left: BTreeMap<_, _> = left.collect();
    let mut pairs = Vec::new();
    for one in without(&ones, &others).take(MAX_FOLLOWED) {
        let key = identity(one).0;
        let place = left.range((key, 0)..=(key, usize::MAX)).next();
        let other = place
            .map(|entry| *entry.0)
            .and_then(|place| left.remove(&place));
        pairs.push((Some(one.clone()), other.cloned()));
    }
    let new = left.into_values().min_by_key(|part| part.position);
    if pairs.len() < MAX_FOLLOWED {
        pairs.extend(new.map(|new| (None, Some(new.clone()))));
    }
    (pairs, is_cut)
}

/// Returns the multiset difference of `parts` and `others`.
fn without<'a>(parts: &'a [Part], others: &[Part]) -> impl Iterator<Item = &'a Part> + use<'a> {
    let mut counts = BTreeMap::new();
    for other in others {
        *counts.entry(identity(other)).or_insert(0) += 1;
    }
    parts.iter().filter(move |part| {
        let count = counts.get_mut(&identity(part)).filter(|count| **count > 0);
        count.map(|count| *count -= 1).is_none()
    })
}

fn identity(part: &Part) -> (u64, u64) {
    let key = part.key.as_ref().map_or(0, |key| key.hash);
    (key, part.value.print.content)
}

fn step(json: &Json<'_>, part: &Part) -> String {
    let Some(key) = &part.key else {
        return part.position.to_string();
    };
    let key = &json.bytes[key.span.clone()];
    let shown = String::from_utf8_lossy(&key[..key.len().min(MAX_KEY_BYTES)]);
    let more = if key.len() > MAX_KEY_BYTES { "..." } else { "" };
    format!("{}{more}", printable(&shown))
}
