//! `settings.toml` in the data directory, which stores runtime overrides and required features.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use coracle_driver::Disk;
use toml::{Table, Value};

use crate::server::state_file::{self, StateFileError};

/// The file in the data directory.
pub(super) const FILE: &str = "settings.toml";

/// The key prefix for an enabled feature. Every release rejects and prints an unknown key before applying any entry.
/// This is the only way to stop 944e5cb from opening the directory without reporting corruption.
const FEATURE_KEY_PREFIX: &str =
    "keep this line and start the newer release, this folder needs the feature ";

const COMMIT_ZONES: &str = "raft.commit_zones";

/// The parsed file.
#[derive(Debug, Clone, Default, PartialEq)]
pub(super) struct Contents {
    /// The settings that were changed at run time.
    pub(super) changes: BTreeMap<String, Value>,
    /// The features that a release needs to open the directory.
    pub(super) features: BTreeSet<String>,
}

#[derive(Debug)]
pub(crate) struct SettingsFile {
    disk: Arc<dyn Disk>,
    contents: Mutex<Contents>,
}

impl SettingsFile {
    pub(crate) fn open(disk: Arc<dyn Disk>) -> Result<Arc<Self>, StateFileError> {
        let bytes = state_file::read(&*disk, FILE)?;
        let contents = bytes.map(|bytes| Contents::decode(&bytes)).transpose()?;
        let contents = Mutex::new(contents.unwrap_or_default());
        Ok(Arc::new(Self { disk, contents }))
    }

    pub(super) fn contents(&self) -> Contents {
        self.lock().clone()
    }

    /// Returns the runtime override of `raft.commit_zones`.
    pub(crate) fn commit_zones(&self) -> Option<u64> {
        self.lock()
            .changes
            .get(COMMIT_ZONES)?
            .as_integer()?
            .try_into()
            .ok()
    }

    /// Overrides `raft.commit_zones` for a stopped node.
    pub(crate) fn set_commit_zones(&self, zones: u64) -> io::Result<()> {
        let value = Value::try_from(zones).map_err(io::Error::other)?;
        self.update(|contents| contents.changes.extend([(COMMIT_ZONES.to_owned(), value)]))
    }

    /// Updates the contents atomically and durably.
    pub(super) fn update(&self, change: impl FnOnce(&mut Contents)) -> io::Result<()> {
        let mut contents = self.lock();
        let mut next = contents.clone();
        change(&mut next);
        state_file::replace(&*self.disk, FILE, &next.encode())?;
        *contents = next;
        Ok(())
    }

    fn lock(&self) -> MutexGuard<'_, Contents> {
        self.contents.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Contents {
    pub(super) fn decode(bytes: &[u8]) -> Result<Self, StateFileError> {
        let damaged = |reason: String| StateFileError::Damaged { name: FILE, reason };
        let text = std::str::from_utf8(bytes).map_err(|error| damaged(error.to_string()))?;
        let table = text
            .parse::<Table>()
            .map_err(|error| damaged(error.to_string()))?;
        let mut contents = Self::default();
        for (key, value) in table {
            match key.strip_prefix(FEATURE_KEY_PREFIX) {
                Some(feature) => contents.features.extend([feature.to_owned()]),
                None => contents.changes.extend([(key, value)]),
            }
        }
        Ok(contents)
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let mut keys = self.changes.clone();
        let needs = |name| (format!("{FEATURE_KEY_PREFIX}{name}"), Value::Boolean(true));
        keys.extend(self.features.iter().map(needs));
        let table: Table = keys.into_iter().collect();
        let text = format!("# Changed at run time; goes before the configuration file.\n{table}");
        text.into_bytes()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_has_its_golden_text() {
        let changes = BTreeMap::from([
            ("log.level".to_owned(), Value::String("debug".to_owned())),
            ("raft.heartbeat_ms".to_owned(), Value::Integer(40)),
        ]);
        let contents = Contents {
            changes,
            ..Contents::default()
        };
        let text = String::from_utf8(contents.encode()).unwrap();
        let kept = coracle_golden::text("../../golden/settings.v1.toml", &text);
        assert_eq!(Contents::decode(kept.as_bytes()).unwrap(), contents);
    }
}
