//! Reads the table `.catalog`, which the host writes before it starts the plugin.

use crate::store;

pub(crate) const CATALOG: &str = ".catalog";

/// The number of the layout that all rows of the table have.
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
