//! Terminal output of `coracle-sim`.

use std::fmt;
use std::io::Write;

/// The environment variable in which the caller may pass the git commit under test.
const COMMIT: &str = "CORACLE_COMMIT";

/// Prints a line of data. A closed pipe is ignored.
pub(crate) fn data(line: impl fmt::Display) {
    let _ = writeln!(std::io::stdout(), "{line}");
}

/// Prints a human-readable status line.
pub(crate) fn say(line: impl fmt::Display) {
    let _ = writeln!(std::io::stderr(), "{line}");
}

/// Prints a failure, with the git commit if it is known.
pub(crate) fn failed(line: &str) {
    match std::env::var(COMMIT) {
        Ok(commit) if !commit.is_empty() => say(format_args!("FAILED {line} (at commit {commit})")),
        _ => say(format_args!("FAILED {line}")),
    }
}
