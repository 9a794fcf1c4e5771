//! Finds where a stored row has the value of an indexed field, which may be an alias or have an omitted default.

use super::defaults::{Probe, accepted_example, omitted_default, with};
use super::fields::Typed;
use super::key;
use super::unwritten::{self, UNWRITTEN};
use crate::Value;
use crate::methods::Shape;
use crate::methods::shape::list;

pub(super) struct Source {
    /// The name that serde writes.
    pub(super) member: String,
    /// The value to index if a row lacks the member, or `None` if that value is unknown.
    pub(super) default: Option<Value>,
    /// Whether every row is known to have the member.
    pub(super) is_always_written: bool,
}

impl Source {
    pub(super) fn of(name: &str, row: &Shape, probe: Probe<'_>) -> Self {
        let unresolved = |is_always_written| Self {
            member: name.to_owned(),
            default: None,
            is_always_written,
        };
        if list(&row["required"]).contains(&name.into()) {
            return unresolved(true);
        }
        let Some(field) = row["properties"].get(name) else {
            return unresolved(false);
        };
        let Some((echo, base)) = accepted_example(row, probe) else {
            return unresolved(false);
        };
        if echo.written.get(name).is_some() {
            return unresolved(true);
        }
        let mut marked = row.clone();
        if !echo.may_write(name) {
            unwritten::mark_fields(&mut marked, &base, &echo, probe);
        }
        let member = marked[UNWRITTEN][name].as_str().unwrap_or(name);
        let is_omitted = |value: Shape| {
            if value.is_f64() {
                return None;
            }
            let written = probe(with(&base, member, value))?.written;
            Some(written.get(member).is_none())
        };
        let first = omitted_default(field, &echo.debug, &is_omitted);
        // If several values are omitted, any of them could be the default.
        let second = omitted_default(field, &echo.debug, &|value| {
            Some(Some(&value) != first.as_ref() && is_omitted(value)?)
        });
        let default = first.filter(|value| second.is_none() && !value.is_array());
        Self {
            member: member.to_owned(),
            is_always_written: echo.written.get(member).is_some(),
            default: default
                .map(|value| key::value(&value))
                .filter(|value| key::encode(std::slice::from_ref(value)).is_ok()),
        }
    }

    /// Whether an example row shows that the field keeps a leading zero, and so does not parse numbers.
    pub(super) fn keeps_digits(&self, row: &Shape, probe: Probe<'_>) -> bool {
        accepted_example(row, probe)
            .and_then(|(_, base)| probe(with(&base, &self.member, "01".into())))
            .is_some_and(|echo| echo.written[&self.member] == "01")
    }

    /// Whether the field rejects a text that a `String` would accept.
    pub(super) fn validates_text(&self, table: &dyn Typed) -> bool {
        let example = serde_json::json!({&self.member: "1"}).to_string();
        table
            .reread(example.as_bytes())
            .is_err_and(|why| !why.to_string().starts_with("missing field"))
    }
}
