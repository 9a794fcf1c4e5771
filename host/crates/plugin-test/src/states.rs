//! Compares states and classifies their differences, using the same comparison as the node's upgrade plans.

use std::collections::BTreeSet;

use coracle_contract::Fault;
use coracle_contract::rows::Rows;
use coracle_driver::fsm::{ValueDifference, compare_states};

use crate::rows;

/// The maximum number of differences recorded between two states. One data loss may be recorded beyond this limit.
pub(crate) const MAX_DIFFERENCES: usize = 100_000;

/// A path, such as `/users/ann/name`, with an excerpt of each state's value at that path.
pub(crate) type Difference = ValueDifference<String, String>;

/// The complete saved state of a machine.
#[derive(Debug, Clone, Default)]
pub(crate) struct State {
    /// The snapshot that the plugin wrote.
    pub(crate) bytes: Vec<u8>,
    /// The table rows, or `None` if the plugin does not use tables.
    pub(crate) rows: Option<Rows>,
}

impl State {
    pub(crate) fn rows(&self) -> Rows {
        self.rows.clone().unwrap_or_default()
    }
}

/// Compares tables by checksum, without reading any rows.
impl PartialEq for State {
    fn eq(&self, other: &Self) -> bool {
        self.bytes == other.bytes && rows::tables(&self.rows()) == rows::tables(&other.rows())
    }
}

/// Returns the differences between the snapshots, then between the rows. A map that became a table is not a difference.
pub(crate) fn differences(first: &State, second: &State) -> Result<Vec<Difference>, Fault> {
    differences_since(first, second, &State::default())
}

/// Like [`differences`], but ignores the values of rows in `second` that are unchanged from `older`.
pub(crate) fn differences_since(
    first: &State,
    second: &State,
    older: &State,
) -> Result<Vec<Difference>, Fault> {
    let (mut all, later) = (Vec::new(), second.rows());
    let of_rows = rows::differences(&first.rows(), &later, &older.rows());
    let mut of_rows = of_rows.map_err(|error| Fault::from(&error))?;
    for difference in json_differences(&first.bytes, &second.bytes) {
        let is_table = rows::is_declared(&later, difference.at.trim_start_matches('/'));
        match is_table.map_err(|error| Fault::from(&error))? {
            true => of_rows.retain(|table| table.at != difference.at),
            false => all.push(difference),
        }
    }
    all.append(&mut of_rows);
    Ok(all)
}

/// Compares two JSON values, ignoring item order. Returns an empty list if either is not JSON.
pub(crate) fn json_differences(first: &[u8], second: &[u8]) -> Vec<Difference> {
    let mut all = Vec::new();
    compare_states(first, second, &mut |difference| keep(&mut all, difference));
    all
}

/// Records a difference, up to [`MAX_DIFFERENCES`]. One extra slot ensures that other differences cannot hide data
/// loss.
pub(crate) fn keep(all: &mut Vec<Difference>, difference: Difference) {
    if all.len() < MAX_DIFFERENCES + usize::from(is_gone(&difference)) {
        all.push(difference);
    }
}

fn is_gone(difference: &Difference) -> bool {
    let has_parts = |value: &str| value.starts_with(['[', '{']) && value.len() > "[]".len();
    difference.would_be.is_none() || difference.was.as_deref().is_some_and(has_parts)
}

/// Returns the first path whose value or contents were removed.
pub(crate) fn gone(differences: &[Difference]) -> Option<&str> {
    differences
        .iter()
        .find(|difference| is_gone(difference))
        .map(|difference| &*difference.at)
}

/// Returns the paths that exist only in the second state.
pub(crate) fn added(differences: &[Difference]) -> impl Iterator<Item = &str> {
    let added = differences
        .iter()
        .filter(|difference| difference.was.is_none());
    added.map(|difference| &*difference.at)
}

/// Returns the first changed value whose path also occurs in `later`.
pub(crate) fn first_corrupted<'a>(
    changes: &'a [Difference],
    later: &[Difference],
) -> Option<&'a Difference> {
    let later: BTreeSet<_> = later.iter().map(|difference| &difference.at).collect();
    let mut changed = changes.iter().filter(|change| change.was.is_some());
    changed.find(|change| later.contains(&change.at))
}

/// Returns whether two states definitely agree at every path that exists in `known`.
pub(crate) fn agree(known: &State, one: &State, other: &State) -> Result<bool, Fault> {
    let grown = [differences(known, one)?, differences(known, other)?];
    let new: BTreeSet<_> = grown.iter().flat_map(|found| added(found)).collect();
    let between = differences(one, other)?;
    if between.len() >= MAX_DIFFERENCES {
        return Ok(false);
    }
    Ok(between.iter().all(|Difference { at, .. }| {
        let mut above = at.match_indices('/').map(|(end, _)| &at[..end]);
        new.contains(at.as_str()) || above.any(|ancestor| new.contains(ancestor))
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn between(first: &str, second: &str) -> Vec<Difference> {
        json_differences(first.as_bytes(), second.as_bytes())
    }

    #[test]
    fn a_field_that_is_gone_is_found_in_each_container_of_a_marked_state() {
        for (container, path) in [
            (r#"[{"~#float":"Infinity"},@]"#, "/1"),
            (r#"{"~#map":[[7,{"~#class":["Bid",@]}]]}"#, "/7"),
            (r#"{"~#set":[{"~#tuple":[@]}]}"#, "/0/0"),
            (r#"[{"~#ref":0},{"~#ref":0},{"~#ref":"root"}]"#, "/0"),
        ] {
            let state = |value: &str| {
                let inner = container.replace('@', value);
                format!("{{\"x\":{inner}}}\n{{\"~#state\":1,\"shared\":[{value}]}}")
            };
            let (old, new) = (state(r#"{"a":1,"b":2}"#), state(r#"{"a":1}"#));
            assert_eq!(gone(&between(&old, &new)), Some(&*format!("/x{path}/b")));
            assert_eq!(gone(&between(&new, &old)), None);
        }
    }

    #[test]
    fn a_loss_is_found_beside_deep_values_and_half_a_surrogate_pair() {
        let deep = format!("{}{}", "[".repeat(300), "]".repeat(300));
        for format_difference in [&*deep, r#""\ud800""#, "1e400"] {
            let state = |bids: &str| format!(r#"{{"x":{format_difference}{bids}}}"#);
            for left in ["", r#","bids":null"#] {
                let found = between(&state(r#","bids":[5]"#), &state(left));
                assert_eq!(gone(&found), Some("/bids"), "{format_difference}{left}");
            }
        }
    }

    #[test]
    fn a_loss_is_found_behind_the_most_differences_that_are_kept() {
        let state = |item: &str, rest: &str| {
            format!(r#"{{"x":[{}0]{rest}}}"#, item.repeat(MAX_DIFFERENCES + 1))
        };
        let found = between(&state("1,", r#","bids":5"#), &state("2,", ""));
        assert_eq!(gone(&found), Some("/bids"));
        assert_eq!(found.len(), MAX_DIFFERENCES + 1);
    }

    #[test]
    fn a_changed_value_is_spoilt_only_if_it_stays_wrong() {
        let rounded = between(r#"{"id":100000000000000000001}"#, r#"{"id":1e20}"#);
        assert_eq!(
            first_corrupted(&rounded, &rounded).map(|change| &*change.at),
            Some("/id")
        );
        let elsewhere = between(r#"{"calls":1}"#, r#"{"calls":2}"#);
        assert_eq!(first_corrupted(&rounded, &elsewhere), None);
    }

    #[test]
    fn states_may_differ_in_fields_that_are_new() {
        let of = |json: &str| State {
            bytes: json.into(),
            rows: None,
        };
        let state = |price: u8, sold: u8| {
            of(&format!(
                r#"{{"goods":[{{"price":{price},"sold":{{"ann":{sold}}}}}]}}"#
            ))
        };
        let old = &of(r#"{"goods":[{"price":1}]}"#);
        assert!(agree(old, &state(2, 0), &state(2, 5)).unwrap());
        assert!(!agree(old, &state(2, 5), &state(200, 5)).unwrap());
    }
}
