//! Settings for a configuration that the node has written itself, in a volume where nobody can edit it.

use std::io;
use std::path::Path;

use toml::{Table, Value};

use super::BootstrapError;
use crate::config::Config;
use crate::files::{PUBLIC_FILE, replace};
use crate::{access, text};

/// What the cluster has given the node.
const IDENTITY: [&str; 5] = ["cluster", "node", "joined", "peers", "data_dir"];

/// A configuration with nothing but what it must have.
const LEAST: &str = r#"
cluster = "c"
node = 1
data_dir = "data"
listen = { quic = "[::]:7400", http = "[::]:7401" }
tls = { cert = "node.crt", key = "node.key", ca = "ca.crt" }
peers = [{ id = 1, quic = "node:7400", http = "node:7401" }]
"#;

/// A part of a configuration.
#[derive(Debug)]
pub(crate) struct Settings(Table);

impl Settings {
    /// They are tried at once: a node that joined and then could not start would be a member all the same.
    pub(crate) fn new(text: &str) -> Result<Self, BootstrapError> {
        let settings = Self(table(text)?);
        if let Some(key) = IDENTITY.iter().find(|key| settings.0.contains_key(**key)) {
            return Err(BootstrapError::Identity(key));
        }
        settings.over(LEAST)?;
        Ok(settings)
    }

    /// Writes them into a configuration file, unless it has them.
    pub(crate) fn write_to(&self, path: &Path) -> Result<(), BootstrapError> {
        let failed = |source: io::Error| BootstrapError::Update {
            path: path.into(),
            source,
        };
        match self.over(&text::read(path).map_err(failed)?)? {
            Some(text) => replace(path, &text, PUBLIC_FILE).map_err(failed),
            None => Ok(()),
        }
    }

    /// That configuration with them, if they change it.
    fn over(&self, configuration: &str) -> Result<Option<String>, BootstrapError> {
        let before = table(configuration)?;
        let mut after = before.clone();
        merge(&mut after, self.0.clone());
        let text = after.to_string();
        Config::parse(&text, Path::new(crate::init::CONFIGURATION))
            .map_err(BootstrapError::Settings)?;
        Ok((after != before).then_some(text))
    }
}

fn table(text: &str) -> Result<Table, BootstrapError> {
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

    #[test]
    fn settings_join_their_section_once() {
        let settings = Settings::new("tls.names = ['db']").unwrap();
        let text = settings.over(LEAST).unwrap().unwrap();
        let tls = Config::parse(&text, Path::new("")).unwrap().tls;
        assert_eq!(
            (tls.names, tls.key),
            (vec!["db".to_owned()], "node.key".into())
        );
        assert_eq!(settings.over(&text).unwrap(), None);
    }

    #[test]
    fn wrong_ones_are_named() {
        for (text, named) in [
            ("node = 2", "`node`"),
            ("raft.hartbeat_ms = 5", "hartbeat_ms"),
            ("a b", "not TOML"),
        ] {
            let refusal = Settings::new(text).unwrap_err().to_string();
            assert!(refusal.contains(named), "{refusal}");
        }
    }
}
