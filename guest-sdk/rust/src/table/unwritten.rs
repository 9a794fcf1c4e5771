//! Finds the names that a row type reads but never writes: aliases, and fields with `skip_serializing`.
//!
//! No stored row has such a name, so a later plugin may remove the name from the type.

use super::defaults::{OPTIONAL, Probe, RoundTrip, example, with};
use crate::methods::Shape;
use crate::methods::known::SAMPLE_STRINGS;
use crate::methods::shape::{choices, list};

/// The annotation that maps each read-only name to the name written instead, or to null if the value is discarded.
pub(crate) const UNWRITTEN: &str = "x-unwritten";

/// Marks the aliases among the variants without data.
pub(super) fn mark_variants(shape: &mut Shape, probe: Probe<'_>) {
    let names = list(&shape["enum"]).to_vec();
    for name in names.iter().filter_map(Shape::as_str) {
        if let Some(RoundTrip { written, .. }) = probe(name.into())
            && written != name
            && names.contains(&written)
        {
            shape[UNWRITTEN][name] = written;
        }
    }
}

/// Marks the fields of a record, or the name of a variant with data. `echo` is the result for the example `base`.
pub(super) fn mark_fields(shape: &mut Shape, base: &Shape, echo: &RoundTrip, probe: Probe<'_>) {
    let Some(fields) = shape["properties"].as_object().cloned() else {
        return;
    };
    let (written, absent): (Vec<_>, Vec<_>) = fields.keys().partition(|name| echo.may_write(name));
    for name in absent {
        if base.get(name).is_some() {
            let keys = echo.written.as_object().into_iter().flatten();
            if let (1, [(variant, _)]) = (fields.len(), &Vec::from_iter(keys)[..]) {
                shape[UNWRITTEN][name] = variant.as_str().into();
            }
            continue;
        }
        let values = Vec::from_iter(
            SAMPLE_STRINGS
                .iter()
                .map(|text| example(choices(&fields[name])[0], text)),
        );
        let target = written.iter().find(|target| {
            let mut values = echo.written.get(target).into_iter().chain(&values);
            fields[**target]["type"] == fields[name]["type"]
                && values.any(|value| is_same_field([name, target], value, base, probe))
        });
        if let Some(&target) = target {
            shape[UNWRITTEN][name] = target.as_str().into();
            // Rows that an earlier plugin wrote with this name get the defaults of the renamed field.
            shape["properties"][name] = with(&fields[target], OPTIONAL, true.into());
            continue;
        }
        // A custom `Serialize` may omit an empty value without calling `skip_field`.
        let mut echoes = values
            .into_iter()
            .filter_map(|value| probe(with(base, name, value)));
        if echoes.next().is_some_and(|echo| !echo.may_write(name)) {
            shape[UNWRITTEN][name] = Shape::Null;
        }
    }
}

/// Returns whether two names refer to one field. serde then accepts either name, but rejects both as a duplicate.
fn is_same_field(
    [alias, target]: [&str; 2],
    value: &Shape,
    base: &Shape,
    probe: Probe<'_>,
) -> bool {
    let with_target = with(base, target, value.clone());
    let with_both = with(&with_target, alias, value.clone());
    let mut with_alias = with_both.clone();
    if let Some(fields) = with_alias.as_object_mut() {
        fields.remove(target);
    }
    probe(with_alias).is_some() && probe(with_both).is_none() && probe(with_target).is_some()
}
