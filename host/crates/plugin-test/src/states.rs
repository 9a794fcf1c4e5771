//! What the differences between two states mean to a test. The code of the node's plans finds them.

use std::collections::BTreeSet;

use coracle_contract::Fault;
use coracle_contract::rows::Rows;
use coracle_driver::fsm::{ValueDifference, compare_states};

use crate::rows;

/// Most differences between two states that are kept. Beyond them only a loss is looked for.
pub(crate) const MAX_DIFFERENCES: usize = 100_000;

/// A path, such as `/users/ann/name`, and the beginning of what each state has there.
pub(crate) type Difference = ValueDifference<String, String>;

/// What a machine is restored from.
#[derive(Debug, Clone, Default)]
pub(crate) struct State {
    /// Its portable snapshot.
    pub(crate) bytes: Vec<u8>,
    /// None if its plugin can have no tables.
    pub(crate) rows: Option<Rows>,
}

impl State {
    pub(crate) fn rows(&self) -> Rows {
        self.rows.clone().unwrap_or_default()
    }
}

/// Tables are compared by their sums, so no row is read.
impl PartialEq for State {
    fn eq(&self, other: &Self) -> bool {
        self.bytes == other.bytes && rows::tables(&self.rows()) == rows::tables(&other.rows())
    }
}

/// Those of the snapshots, and then those of the rows. A map that has become a table makes none.
pub(crate) fn differences(first: &State, second: &State) -> Result<Vec<Difference>, Fault> {
    differences_since(first, second, &State::default())
}

/// The [`differences`] without the values of the rows that `second` still has from `older`.
pub(crate) fn differences_since(
    first: &State,
    second: &State,
    older: &State,
) -> Result<Vec<Difference>, Fault> {
    let (mut all, later) = (Vec::new(), second.rows());
    let of_rows = rows::differences(&first.rows(), &later, &older.rows());
    let mut of_rows = of_rows.map_err(|error| Fault::from(&error))?;
    for it in json_differences(&first.bytes, &second.bytes) {
        let is_table = rows::is_declared(&later, it.at.trim_start_matches('/'));
        match is_table.map_err(|error| Fault::from(&error))? {
            true => of_rows.retain(|table| table.at != it.at),
            false => all.push(it),
        }
    }
    all.append(&mut of_rows);
    Ok(all)
}

/// None unless both are JSON. The order of items makes none.
pub(crate) fn json_differences(first: &[u8], second: &[u8]) -> Vec<Difference> {
    let mut all = Vec::new();
    compare_states(first, second, &mut |it| keep(&mut all, it));
    all
}

/// Adds a difference within [`MAX_DIFFERENCES`]. One more place is for a loss, which other differences must not hide.
pub(crate) fn keep(all: &mut Vec<Difference>, it: Difference) {
    if all.len() < MAX_DIFFERENCES + usize::from(is_gone(&it)) {
        all.push(it);
    }
}

fn is_gone(it: &Difference) -> bool {
    let has_parts = |value: &str| value.starts_with(['[', '{']) && value.len() > "[]".len();
    it.would_be.is_none() || it.was.as_deref().is_some_and(has_parts)
}

/// The first place whose value is gone, or whose parts are.
pub(crate) fn gone(differences: &[Difference]) -> Option<&str> {
    differences.iter().find(|it| is_gone(it)).map(|it| &*it.at)
}

/// The places that only the second state has.
pub(crate) fn added(differences: &[Difference]) -> impl Iterator<Item = &str> {
    let added = differences.iter().filter(|it| it.was.is_none());
    added.map(|it| &*it.at)
}

/// The first value that was changed, of those at which there are `later` differences too.
pub(crate) fn spoilt<'a>(
    changes: &'a [Difference],
    later: &[Difference],
) -> Option<&'a Difference> {
    let later: BTreeSet<_> = later.iter().map(|it| &it.at).collect();
    let mut changed = changes.iter().filter(|it| it.was.is_some());
    changed.find(|it| later.contains(&it.at))
}

/// Whether two states are known to be the same in all values that `known` has a place for.
pub(crate) fn agree(known: &State, one: &State, other: &State) -> Result<bool, Fault> {
    let grown = [differences(known, one)?, differences(known, other)?];
    let new: BTreeSet<_> = grown.iter().flat_map(|it| added(it)).collect();
    let between = differences(one, other)?;
    if between.len() >= MAX_DIFFERENCES {
        return Ok(false);
    }
    Ok(between.iter().all(|Difference { at, .. }| {
        let mut above = at.match_indices('/').map(|(end, _)| &at[..end]);
        new.contains(at.as_str()) || above.any(|it| new.contains(it))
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
            let state = |it: &str| {
                let inner = container.replace('@', it);
                format!("{{\"x\":{inner}}}\n{{\"~#state\":1,\"shared\":[{it}]}}")
            };
            let (old, new) = (state(r#"{"a":1,"b":2}"#), state(r#"{"a":1}"#));
            assert_eq!(gone(&between(&old, &new)), Some(&*format!("/x{path}/b")));
            assert_eq!(gone(&between(&new, &old)), None);
        }
    }

    #[test]
    fn a_loss_is_found_beside_deep_values_and_half_a_surrogate_pair() {
        let deep = format!("{}{}", "[".repeat(300), "]".repeat(300));
        for beside in [&*deep, r#""\ud800""#, "1e400"] {
            let state = |bids: &str| format!(r#"{{"x":{beside}{bids}}}"#);
            for left in ["", r#","bids":null"#] {
                let found = between(&state(r#","bids":[5]"#), &state(left));
                assert_eq!(gone(&found), Some("/bids"), "{beside}{left}");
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
        assert_eq!(spoilt(&rounded, &rounded).map(|it| &*it.at), Some("/id"));
        let elsewhere = between(r#"{"calls":1}"#, r#"{"calls":2}"#);
        assert_eq!(spoilt(&rounded, &elsewhere), None);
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
