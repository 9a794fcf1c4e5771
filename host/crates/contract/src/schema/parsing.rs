//! Parses a schema. The `tables` member is used only if the schema also has a marker method. Older nodes would ignore
//! `tables`, but they do not know the marker's kind and therefore reject the plugin.

use serde::Deserialize;
use serde_json::value::RawValue;

use super::{Schema, Topic};
use crate::catalog::Declaration;
use crate::migration::CONVERT;

const MARKER_KIND: &str = "table_conversion";

#[derive(Deserialize)]
struct WithTables<'a> {
    #[serde(borrow)]
    methods: Vec<&'a RawValue>,
    #[serde(default)]
    events: Vec<Topic>,
    #[serde(default)]
    timers_by_value: bool,
    #[serde(borrow)]
    tables: &'a RawValue,
}

#[derive(Deserialize)]
struct Heading {
    name: String,
    kind: String,
}

pub(super) fn parse(bytes: &[u8]) -> Result<Schema, String> {
    let text = |error: serde_json::Error| error.to_string();
    let parts = serde_json::from_slice::<WithTables<'_>>(bytes).ok();
    let Some(parts) = parts.filter(|parts| parts.methods.iter().any(|method| is_marker(method)))
    else {
        return serde_json::from_slice(bytes).map_err(text);
    };
    let tables: Declaration = serde_json::from_str(parts.tables.get()).map_err(text)?;
    tables.check()?;
    let methods = parts
        .methods
        .into_iter()
        .filter(|method| !is_marker(method));
    let methods = methods.map(|method| serde_json::from_str(method.get()).map_err(text));
    Ok(Schema {
        methods: methods.collect::<Result<_, _>>()?,
        events: parts.events,
        timers_by_value: parts.timers_by_value,
        tables: Some(tables),
    })
}

fn is_marker(method: &RawValue) -> bool {
    serde_json::from_str(method.get())
        .is_ok_and(|Heading { name, kind }| name == CONVERT && kind == MARKER_KIND)
}
