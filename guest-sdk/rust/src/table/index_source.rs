//! Finds where a stored row has the value of an indexed field, which may be an alias or have an omitted default.

use super::defaults::{Probe, accepted_example, omitted_default, with};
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
}

impl Source {
    pub(super) fn of(name: &str, row: &Shape, probe: Probe<'_>) -> Self {
        Self::probed(name, row, probe).unwrap_or_else(|| Self {
            member: name.to_owned(),
            default: None,
        })
    }

    /// Returns `None` if the example row has the member, or if the row type cannot be probed.
    fn probed(name: &str, row: &Shape, probe: Probe<'_>) -> Option<Self> {
        let field = row["properties"].get(name)?;
        if list(&row["required"]).contains(&name.into()) {
            return None;
        }
        let (echo, base) = accepted_example(row, probe)?;
        if echo.written.get(name).is_some() {
            return None;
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
        Some(Self {
            member: member.to_owned(),
            default: default
                .map(|value| key::value(&value))
                .filter(|value| key::encode(std::slice::from_ref(value)).is_ok()),
        })
    }
}
