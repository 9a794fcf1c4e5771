//! Overrides for a generated configuration file that operators cannot edit, such as one in a container volume.

use std::path::{Path, PathBuf};

use toml::{Table, Value};

use super::BootstrapError;
use crate::config::Config;
use crate::files::{PUBLIC_FILE, replace};
use crate::{access, text};

pub(crate) const EFFECTIVE_FILE: &str = "effective.toml";

/// The keys that define the node's identity and cannot be overridden.
const IDENTITY_KEYS: [&str; 5] = ["cluster", "node", "joined", "peers", "data_dir"];

/// A minimal valid configuration.
const MINIMAL_CONFIG: &str = r#"
cluster = "c"
node = 1
data_dir = "data"
listen = { quic = "[::]:7400", http = "[::]:7401" }
tls = { cert = "node.crt", key = "node.key", ca = "ca.crt" }
peers = [{ id = 1, quic = "node:7400", http = "node:7401" }]
"#;

/// A partial configuration.
#[derive(Debug)]
pub struct Settings(Table);

impl Settings {
    /// Parses and validates the overrides early, because a node that joins but cannot start is still a member.
    pub fn new(text: &str) -> Result<Self, BootstrapError> {
        let settings = Self(parse_table(text)?);
        if let Some(key) = IDENTITY_KEYS
            .iter()
            .find(|key| settings.0.contains_key(**key))
        {
            return Err(BootstrapError::Identity(key));
        }
        settings.merge_and_validate(MINIMAL_CONFIG)?;
        Ok(settings)
    }

    /// Merges the overrides with the configuration file at `path`, writes the result to `effective.toml` in the same
    /// directory, and returns the new file's path. The original file does not change, so removing an override restores
    /// the original value.
    pub fn beside(&self, path: &Path) -> Result<PathBuf, BootstrapError> {
        let failed = |source| BootstrapError::Copy {
            path: path.into(),
            source,
        };
        let text = self.merge_and_validate(&text::read(path).map_err(failed)?)?;
        let copy = path.with_file_name(EFFECTIVE_FILE);
        // Write only if the contents have changed, so that a node can also start on a full disk.
        if text::read(&copy).ok().as_ref() != Some(&text) {
            replace(&copy, &text, PUBLIC_FILE).map_err(failed)?;
        }
        Ok(copy)
    }

    fn merge_and_validate(&self, configuration: &str) -> Result<String, BootstrapError> {
        let mut merged = parse_table(configuration)?;
        merge(&mut merged, self.0.clone());
        let text = format!(
            "# Generated at each start from coracle.toml and CORACLE_SETTINGS. Do not edit.\n{merged}"
        );
        Config::parse(&text, Path::new(EFFECTIVE_FILE)).map_err(BootstrapError::Settings)?;
        Ok(text)
    }
}

fn parse_table(text: &str) -> Result<Table, BootstrapError> {
    text.parse::<Table>()
        .map_err(|error| BootstrapError::Toml(access::hide(&error.to_string())))
}

fn merge(into: &mut Table, from: Table) {
    for (key, value) in from {
        match (into.get_mut(&key), value) {
            (Some(Value::Table(into)), Value::Table(from)) => merge(into, from),
            (_, value) => drop(into.insert(key, value)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Overrides merge into existing sections, and removing an override restores the original value.
    #[test]
    fn settings_join_their_section_and_can_be_taken_back() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("coracle.toml");
        std::fs::write(&file, MINIMAL_CONFIG).unwrap();
        let with =
            |text| Config::load(&Settings::new(text).unwrap().beside(&file).unwrap()).unwrap();
        assert_eq!(with("tls.names = ['db']").tls.names, ["db"]);
        assert_eq!(with("").tls.names, [""; 0]);
    }

    /// The error for an invalid override names the cause.
    #[test]
    fn wrong_ones_are_named() {
        for (text, named) in [
            ("node = 2", "`node`"),
            ("raft.hartbeat_ms = 5", "hartbeat_ms"),
            ("a b", "not valid TOML"),
        ] {
            let refusal = Settings::new(text).unwrap_err().to_string();
            assert!(refusal.contains(named), "{refusal}");
        }
    }
}
