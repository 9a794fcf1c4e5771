//! Finds the value to index where serde hides a field's type, by reading variations of the stored row.
//!
//! A stored row is the only example that is sure to be valid, and it selects the right variant of an enum.

use super::decimal;
use super::defaults::MAX_CANDIDATES;
use super::fields::Typed;
use super::index::parsed;
use crate::Value;
use crate::json::{Writer, normalize_name};

/// A name that no struct has as a field.
const UNUSED_NAME: &str = " ";

/// The result of deserializing a row and serializing it again.
pub struct Reread {
    pub(super) written: Value,
    /// The `Debug` output of the row, if its type has any.
    pub(super) debug: String,
}

pub(super) struct RowProbe<'a> {
    table: &'a dyn Typed,
    members: Vec<(String, Value)>,
}

impl<'a> RowProbe<'a> {
    /// Returns `None` if the row is not an object.
    pub(super) fn new(table: &'a dyn Typed, json: &[u8]) -> Option<Self> {
        match parsed(json).ok()? {
            Value::Object(members) => Some(Self { table, members }),
            _ => None,
        }
    }

    /// Reads the row with one member of this name for each of the values.
    fn with(&self, name: &str, values: &[&Value]) -> Result<Reread, String> {
        let others = self
            .members
            .iter()
            .filter(|member| member.0 != name)
            .cloned();
        let added = values.iter().map(|&value| (name.to_owned(), value.clone()));
        let (row, mut json) = (Value::Object(others.chain(added).collect()), Vec::new());
        Writer::state(&row, &mut json).map_err(|why| why.to_string())?;
        self.table.reread(&json).map_err(|why| why.to_string())
    }

    pub(super) fn get(&self, name: &str) -> Option<&Value> {
        self.members
            .iter()
            .find_map(|member| (member.0 == name).then_some(&member.1))
    }

    /// Whether the row has this field, and would be written without it if it had this value.
    pub(super) fn omits(&self, name: &str, value: &Value) -> bool {
        let is_dropped = |value: &Value| {
            self.with(name, &[value])
                .is_ok_and(|read| read.written.get(name).is_none())
        };
        // A row that has no such field drops every value.
        is_dropped(value) && !is_dropped(&Value::Null)
    }

    /// Whether the field parses its text as a decimal number, which shows in that it drops a leading zero.
    pub(super) fn is_decimal(&self, name: &str, text: &str) -> bool {
        let rewritten = |text: &str| {
            let row = self.with(name, &[&Value::Text(text.into())]).ok()?.written;
            Some(row.get(name).cloned())
        };
        let becomes = |given, test: fn(&str) -> bool| match rewritten(given).flatten() {
            Some(Value::Text(text)) => test(&text),
            _ => false,
        };
        let is_hexadecimal = || becomes("1a", |text| text.contains(['a', 'A']));
        let is_version = || becomes("1.01", |text| text == "1.1");
        let (sign, digits) = text.split_at(text.starts_with(['-', '+']).into());
        let padded = [sign, "0", digits].concat();
        let Some(read) = rewritten(&padded) else {
            return false;
        };
        // Reading may also change the stored text, as with a negative zero.
        read != Some(Value::Text(padded))
            && (read.as_ref() == self.get(name) || rewritten(text) == Some(read))
            && !is_hexadecimal()
            && !is_version()
    }

    /// Resolves a field that the row lacks to the name that serde uses and the value that the field is read as.
    /// The value is null if the row has no such field. Returns `None` if the field has an unknown default.
    pub(super) fn absent(&self, name: &str) -> Option<(String, Value)> {
        let stored =
            |name: &str| Some((name.to_owned(), self.get(name).cloned().unwrap_or_default()));
        let rejection = match self.with(name, &[&Value::Null]) {
            Ok(read) if self.has_same_members(&read) => return stored(self.in_stored_case(name)),
            Err(why) if why.starts_with("unknown field") => {
                return stored(self.in_stored_case(name));
            }
            read => read.err(),
        };
        if let Some(aliased) = rejection.as_deref().and_then(duplicate_field) {
            return stored(aliased);
        }
        let debug = self.with(name, &[]).ok()?.debug;
        let (mut omitted, mut is_field) = (Vec::new(), false);
        for value in self.candidates(name, &debug) {
            let Ok(read) = self.with(name, &[&value]) else {
                continue;
            };
            if self.has_same_members(&read) {
                if debug.is_empty() {
                    omitted.push(value);
                } else if sorted(&read.debug) == sorted(&debug) {
                    return Some((name.to_owned(), value));
                }
            } else if !is_field {
                // A flattened map accepts a name twice. An untagged enum hides the reason for its rejection.
                match self.with(name, &[&value, &value]) {
                    Ok(twice) if twice.written.get(name).is_some() => return stored(name),
                    twice => is_field = twice.is_err_and(|why| duplicate_field(&why).is_some()),
                }
            }
        }
        // A decimal accepts its default both as a text and as an integer.
        omitted.dedup_by_key(|value| decimal::sortable_part(value).ok_or_else(|| value.clone()));
        match &omitted[..] {
            [value] => Some((name.to_owned(), value.clone())),
            [] if !is_field && self.with(UNUSED_NAME, &[&Value::Null]).err() == rejection => {
                stored(name)
            }
            _ => None,
        }
    }

    fn has_same_members(&self, read: &Reread) -> bool {
        matches!(&read.written, Value::Object(members)
            if members.len() == self.members.len() && members.iter().all(|member| self.get(&member.0).is_some()))
    }

    /// Applies the row's `rename_all`, because the declaration cannot reject the Rust name of a hidden field.
    fn in_stored_case<'n>(&'n self, name: &'n str) -> &'n str {
        let (wanted, mut names) = (
            normalize_name(name),
            self.members.iter().map(|member| &*member.0),
        );
        names
            .find(|other| normalize_name(other) == wanted)
            .unwrap_or(name)
    }

    /// Lists possible defaults: common values, the variants that an error names, and the words of the `Debug` output.
    fn candidates(&self, name: &str, debug: &str) -> Vec<Value> {
        let error = self
            .with(name, &[&Value::Text(String::new())])
            .err()
            .unwrap_or_default();
        let variants = error.split('`').skip(1).step_by(2);
        // Start at the field itself, so that long fields before it cannot use up the limit.
        let wanted = normalize_name(name);
        let start = debug.match_indices(": ").map(|(at, _)| at).find(|&at| {
            debug[..at]
                .rsplit(' ')
                .next()
                .is_some_and(|field| normalize_name(field) == wanted)
        });
        let pieces = debug[start.unwrap_or(0)..]
            .split('"')
            .zip([false, true].into_iter().cycle());
        let words = pieces.flat_map(|(piece, is_quoted)| {
            piece.split(move |at| !is_quoted && " ,()".contains(at))
        });
        let mut candidates = vec![Value::Bool(false), Value::Bool(true)];
        for text in ["", "0", "1"].into_iter().chain(variants).chain(words) {
            let value = Value::Text(text.into());
            if candidates.len() < MAX_CANDIDATES && !candidates.contains(&value) {
                candidates.push(value);
                candidates.extend(text.parse().ok().map(Value::Int));
            }
        }
        candidates
    }
}

fn duplicate_field(error: &str) -> Option<&str> {
    error.strip_prefix("duplicate field `")?.strip_suffix('`')
}

/// Makes two `Debug` outputs comparable, although a `HashMap` has a new order each time.
fn sorted(debug: &str) -> Vec<&str> {
    let mut words = Vec::from_iter(debug.split([' ', ',', '{', '}']));
    words.sort_unstable();
    words
}
