//! Reads the table `.catalog`, which the host writes before it starts the plugin.

use serde_json::Value;

use crate::store;

pub(crate) const CATALOG: &str = ".catalog";

/// Returns the number of the table's current layout, which all its rows use.
pub(super) fn current_layout(table: &str) -> Result<u32, String> {
    #[derive(serde::Deserialize)]
    struct Entry {
        current: u32,
    }

    let row = store::get(CATALOG, table.as_bytes());
    match row.map(|row| serde_json::from_slice(&row.value)) {
        Some(Ok(Entry { current })) => Ok(current),
        _ => Err(format!(
            "table `{table}`: the catalog has no current layout: run this plugin on Coracle 0.4.0 or later"
        )),
    }
}

/// Whether an earlier plugin has declared this version of a table that is being converted. Release 0.3.0 migrated rows
/// only when it read them, so a row's lower version does not show that this upgrade raises the version.
pub(super) fn had_version(table: &str, version: u32) -> bool {
    let entry: Value = store::get(CATALOG, table.as_bytes())
        .and_then(|row| serde_json::from_slice(&row.value).ok())
        .unwrap_or_default();
    let current = entry["current"].to_string();
    let mut layouts = entry["layouts"].as_object().into_iter().flatten();
    layouts.any(|(number, layout)| *number != current && layout["version"] == version)
}
