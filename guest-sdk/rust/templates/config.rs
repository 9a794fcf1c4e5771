//! A configuration store that clients can watch. Every change gets a higher version number.

use std::collections::BTreeMap;

use coracle_guest::{Environment, Refusal, methods};
use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Serialize, Deserialize)]
struct Entry {
    key: String,
    /// The value, or `None` in the event for a removed key.
    value: Option<String>,
    version: u64,
}

/// Returns a version above `last`. The log index and time keep versions increasing even after a backup is restored.
fn next(last: u64, entry: &Environment) -> u64 {
    (last + 1).max(entry.index() + entry.time() / 1000)
}

methods! {
    pub struct Config {
        values: BTreeMap<String, Entry>,
        version: u64,
    }

    impl Config {
        /// Sets a key and returns its version. If given, `if_version` must match the current version (0 if absent).
        #[command]
        fn set(&mut self, key: String, value: String, if_version: Option<u64>, context: &Context) -> Result<u64, Refusal> {
            // The key becomes part of a topic.
            if key.len() > 200 || key.contains(|c: char| c.is_ascii_control()) {
                return Err("a key has at most 200 bytes, and no control characters".into());
            }
            let version = self.values.get(&key).map_or(0, |entry| entry.version);
            if if_version.is_some_and(|wanted| wanted != version) {
                return Err(format!("{key} has version {version}").into());
            }
            self.version = next(self.version, context);
            let entry = Entry { key: key.clone(), value: Some(value), version: self.version };
            context.emit(format!("key/{key}"), &entry);
            self.values.insert(key, entry);
            Ok(self.version)
        }

        /// Removes a key and returns whether it existed.
        #[command]
        fn remove(&mut self, key: String, context: &Context) -> bool {
            if self.values.remove(&key).is_none() {
                return false;
            }
            self.version = next(self.version, context);
            context.emit(format!("key/{key}"), Entry { key, value: None, version: self.version });
            true
        }

        /// Returns the entry for a key.
        #[query]
        fn get(&self, key: String) -> Option<Entry> {
            self.values.get(&key).cloned()
        }

        /// Returns the entries whose keys start with the prefix, sorted by key.
        #[query]
        fn entries(&self, prefix: String = String::new()) -> Vec<Entry> {
            let from = self.values.range(prefix.clone()..).map(|(_, entry)| entry);
            from.take_while(|entry| entry.key.starts_with(&prefix)).cloned().collect()
        }
    }

    events { "key/": Entry }
}
