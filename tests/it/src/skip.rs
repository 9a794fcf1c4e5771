//! Skips tests that need a tool which is not installed.

use std::io::Write as _;

/// Reports that the current test skips a check, with the reason.
///
/// # Panics
/// In CI, which has to have every tool.
pub fn skip(why: &str) {
    assert!(std::env::var_os("CI").is_none(), "CI skips nothing: {why}");
    let thread = std::thread::current();
    let test = thread.name().unwrap_or("a test");
    // What `eprintln!` writes is hidden when a test passes.
    let _ = writeln!(std::io::stderr(), "skipped in {test}: {why}");
}
