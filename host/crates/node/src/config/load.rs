//! Loads and validates a configuration file. Errors name the file, line and key.

use std::collections::BTreeSet;
use std::fmt;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};

use toml::Spanned;
use toml::de::{DeTable, DeValue};

use super::{Config, check};
use crate::{access, text};

/// The maximum size of a configuration file.
const MAX_FILE_BYTES: u64 = 1 << 20;

/// An error from loading a configuration file.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    /// The file cannot be read.
    #[error("cannot read {}: {source}", path.display())]
    Read {
        /// The file.
        path: PathBuf,
        /// The underlying I/O error.
        source: io::Error,
    },
    /// The file exceeds the size limit.
    #[error("{} exceeds the limit of {MAX_FILE_BYTES} bytes for a configuration file", path.display())]
    TooLarge {
        /// The file.
        path: PathBuf,
    },
    /// The file's contents are invalid.
    #[error("{}", ErrorLocation(path, *line, message, text))]
    Invalid {
        /// The file.
        path: PathBuf,
        /// The 1-based line number, or 0 if no line applies.
        line: usize,
        /// The text of the line.
        text: String,
        /// A description of the problem.
        message: String,
    },
}

struct ErrorLocation<'a>(&'a Path, usize, &'a str, &'a str);

impl fmt::Display for ErrorLocation<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self(path, line, message, text) = self;
        if *line == 0 {
            return write!(f, "{}: {message}", path.display());
        }
        write!(f, "{}:{line}: {message}\n  {line} | {text}", path.display())
    }
}

impl Config {
    /// Reads, completes and checks a file. Paths in it become relative to the working directory.
    ///
    /// # Errors
    ///
    /// See [`ConfigError`].
    pub fn load(path: &Path) -> Result<Self, ConfigError> {
        let bytes = text::read_bytes(path, MAX_FILE_BYTES).map_err(|source| {
            let path = path.into();
            match source.kind() {
                io::ErrorKind::FileTooLarge => ConfigError::TooLarge { path },
                _ => ConfigError::Read { path, source },
            }
        })?;
        let text = text::decode(&bytes).map_err(|e| invalid(path, "", None, e.to_string()))?;
        Self::parse(&text, path)
    }

    /// Parses and validates `text` as if it had been read from `path`.
    ///
    /// # Errors
    ///
    /// See [`ConfigError`].
    pub fn parse(text: &str, path: &Path) -> Result<Self, ConfigError> {
        let mut config: Self = toml::from_str(text)
            .map_err(|e| invalid(path, text, e.span(), e.message().to_owned()))?;
        if let Err(wrong) = check::check(&config) {
            let span = find(text, &wrong.key);
            return Err(invalid(path, text, span, wrong.to_string()));
        }
        config.named = names(text);
        config.path = path.to_owned();
        let folder = path.parent().unwrap_or(Path::new(""));
        for relative in [
            &mut config.data_dir,
            &mut config.tls.cert,
            &mut config.tls.key,
            &mut config.tls.ca,
        ] {
            *relative = folder.join(&*relative);
        }
        for relative in config.tls.ca_key.iter_mut().chain(&mut config.compiled_dir) {
            *relative = folder.join(&*relative);
        }
        Ok(config)
    }
}

fn invalid(path: &Path, text: &str, span: Option<Range<usize>>, message: String) -> ConfigError {
    let start = span.map(|span| span.start.min(text.len()));
    let line = start.map_or(0, |start| text[..start].matches('\n').count() + 1);
    let shown = text.lines().nth(line.saturating_sub(1)).unwrap_or_default();
    ConfigError::Invalid {
        path: path.into(),
        line,
        text: access::hide(shown),
        message: access::hide(&message),
    }
}

/// Returns the names of the settings in a file. A list counts as one setting.
fn names(text: &str) -> BTreeSet<String> {
    let Ok(table) = text.parse::<toml::Table>() else {
        return BTreeSet::new();
    };
    let mut names = BTreeSet::new();
    for (name, value) in table {
        match value {
            toml::Value::Table(section) => {
                names.extend(section.keys().map(|key| format!("{name}.{key}")));
            }
            _ => {
                names.insert(name);
            }
        }
    }
    names
}

/// Returns the span of a key such as `raft.heartbeat_ms` or `peers.1.quic`, or of its nearest ancestor.
fn find(text: &str, key: &str) -> Option<Range<usize>> {
    let table = DeTable::parse(text).ok()?;
    let mut found = None;
    let mut at: Option<&Spanned<DeValue<'_>>> = None;
    for part in key.split('.') {
        let next = match at.map(Spanned::get_ref) {
            None => table.get_ref().get(part),
            Some(DeValue::Table(table)) => table.get(part),
            Some(DeValue::Array(array)) => part.parse().ok().and_then(|i: usize| array.get(i)),
            Some(_) => None,
        };
        let Some(next) = next else { return found };
        found = Some(next.span());
        at = Some(next);
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    const GOOD: &str = r#"cluster = "blue"
node = 1
data_dir = "data"
[listen]
quic = "127.0.0.1:7400"
http = "127.0.0.1:7401"
[tls]
cert = "node.crt"
key = "node.key"
ca = "/etc/ca.crt"
[[peers]]
id = 1
quic = "127.0.0.1:7400"
http = "127.0.0.1:7401"
"#;

    fn parse(text: &str) -> Result<Config, ConfigError> {
        Config::parse(text, Path::new("d/n1/coracle.toml"))
    }

    /// The message and the line it names.
    fn error(text: &str) -> (usize, String) {
        match parse(text).expect_err(text) {
            ConfigError::Invalid { line, message, .. } => (line, message),
            other => panic!("{other}"),
        }
    }

    #[test]
    fn paths_are_relative_to_the_file_and_the_rest_has_defaults() {
        let config = parse(GOOD).expect("good");
        assert_eq!(config.data_dir, Path::new("d/n1/data"));
        assert_eq!(config.tls.cert, Path::new("d/n1/node.crt"));
        assert_eq!(config.tls.ca, Path::new("/etc/ca.crt"));
        assert_eq!(config.raft.election_timeout_ms, 1000);
        assert_eq!(config.limits.command_bytes, 1 << 20);
    }

    #[test]
    fn an_origin_that_no_browser_would_name_is_refused() {
        let with = |origin| format!("allowed_origins = [\"{origin}\"]\n{GOOD}");
        for origin in [
            "*",
            "app.example",
            "https://*.example",
            "https://a.example/app",
            "https://a.example:443",
        ] {
            let (line, message) = error(&with(origin));
            assert!(line == 1 && message.contains(origin), "{line}: {message}");
        }
        for origin in [
            "https://app.example/",
            "http://localhost:5173",
            "http://[::1]:8080",
        ] {
            parse(&with(origin)).expect(origin);
        }
    }

    #[test]
    fn an_unknown_key_is_named_with_its_line() {
        let (line, message) = error(&format!("{GOOD}[raft]\nheartbeat = 1\n"));
        assert_eq!(line, 16);
        assert!(
            message.contains("`heartbeat`") && message.contains("heartbeat_ms"),
            "{message}"
        );
    }

    #[test]
    fn a_value_of_the_wrong_type_is_named_with_its_line() {
        let text = GOOD.replace("node = 1", "node = \"one\"");
        let shown = parse(&text).expect_err("wrong type").to_string();
        assert!(shown.starts_with("d/n1/coracle.toml:2: "), "{shown}");
        assert!(shown.contains("2 | node = \"one\""), "{shown}");
    }

    #[test]
    fn a_node_on_all_addresses_is_known_to_clients_by_what_it_announces() {
        let text = GOOD.replacen("http = \"127.0.0.1", "http = \"0.0.0.0", 1);
        let text = text.replacen("http = \"127.0.0.1", "http = \"db1", 1);
        let names = parse(&text).expect("good").names();
        assert_eq!(names, ["db1", "localhost", "127.0.0.1"]);
    }

    #[test]
    fn values_that_cannot_work_are_refused_where_they_stand() {
        for (from, to, line, part) in [
            ("node = 1", "node = 0", 2, "at least 1"),
            ("node = 1", "node = 2", 11, "this node, 2, is missing"),
            ("\"blue\"", "\"a/b\"", 1, "cluster"),
            (
                "id = 1\nquic = \"127.0.0.1:7400",
                "id = 1\nquic = \"0.0.0.0:7400",
                13,
                "is not a connectable address",
            ),
            (
                "[tls]",
                "[raft]\nelection_timeout_ms = 200\n[tls]",
                8,
                "less than 3 heartbeats",
            ),
            (
                "[tls]",
                "[raft]\nelection_timeout_ms = 9223372036854775807\n[tls]",
                8,
                "more than 600000 ms",
            ),
            (
                "[tls]",
                "[storage]\nballast_bytes = 9000000000000000000\n[tls]",
                8,
                "storage.ballast_bytes",
            ),
            (
                "[tls]",
                "[snapshot]\nfreeze_bytes = 0\n[tls]",
                8,
                "snapshot.freeze_bytes",
            ),
            (
                "[tls]",
                "[limits]\ncommand_bytes = 0\n[tls]",
                8,
                "not between 1 and",
            ),
        ] {
            let (found, message) = error(&GOOD.replacen(from, to, 1));
            assert!(message.contains(part), "{message}");
            assert_eq!(found, line, "{message}");
        }
    }

    #[test]
    fn a_file_without_an_end_is_refused() {
        let shown = Config::load(Path::new("/dev/zero")).expect_err("endless");
        assert!(matches!(shown, ConfigError::TooLarge { .. }), "{shown}");
    }

    #[test]
    fn a_missing_file_is_named() {
        let path = Path::new("/nonexistent/coracle.toml");
        let shown = Config::load(path).expect_err("missing").to_string();
        assert!(shown.contains("/nonexistent/coracle.toml"), "{shown}");
    }
}
