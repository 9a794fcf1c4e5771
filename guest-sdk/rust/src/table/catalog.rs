//! What the table `.catalog` says of each table, in the form that all SDKs share.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::key::Kind;
use crate::methods::Shape;
use crate::store;

pub(crate) const CATALOG: &str = ".catalog";
pub(super) const SDK: &str = "rust";
/// Marks an index that spells its times in their order, so that any other SDK fills it anew.
pub(super) const SDK_WITH_INSTANTS: &str = "rust-2";

#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Entry {
    pub(super) key: Vec<Kind>,
    /// By the version that the host keeps with a row.
    pub(super) layouts: BTreeMap<u32, Layout>,
    pub(super) indexes: BTreeMap<String, Progress>,
}

#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Layout {
    pub(super) version: u32,
    #[serde(rename = "type")]
    pub(super) shape: Shape,
}

/// How far an index is.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Progress {
    pub(super) unique: bool,
    pub(super) version: u32,
    /// Which SDK maintains the entries.
    #[serde(default)]
    pub(super) sdk: String,
    /// What the entries have for the fields that rows lack.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) defaults: BTreeMap<String, String>,
    pub(super) state: State,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) after: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) reason: Option<String>,
}

#[derive(Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum State {
    Filling,
    Ready,
    Failed,
}

impl Progress {
    /// This index's progress at the beginning of a state.
    pub(super) fn entering(self, state: State) -> Self {
        Self {
            state,
            after: None,
            reason: None,
            ..self
        }
    }
}

impl Entry {
    /// An empty one if the catalog does not have the table.
    pub(super) fn load(table: &str) -> Result<Self, String> {
        let Some(row) = store::get(CATALOG, table.as_bytes()) else {
            return Ok(Self::default());
        };
        serde_json::from_slice(&row.value).map_err(|why| {
            format!("the catalog of `{table}` cannot be read ({why}): take a newer SDK")
        })
    }

    pub(super) fn save(&self, table: &str) {
        let json = serde_json::to_vec(self).expect("an entry is plain JSON");
        store::put(CATALOG, table.as_bytes(), 0, &json);
    }
}
