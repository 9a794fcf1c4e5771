//! A node's stderr output. If stderr is closed, full or unread, lines are dropped and counted without blocking the
//! node.

mod json;
mod lines;
mod targets;

use std::io;
use std::os::fd::AsFd as _;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

pub use json::Json;
pub(crate) use lines::Lines;
pub use targets::{Text, filter_of};

/// How long the last lines may take to be written when the process ends.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

/// The node's non-blocking stderr. Unset in other commands, which block rather than drop lines.
static STDERR: OnceLock<Arc<Lines>> = OnceLock::new();

/// How a line of the log looks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum LogFormat {
    /// For people
    Text,
    /// One object on each line
    Json,
}

/// Makes this process's stderr output non-blocking.
pub fn detach(format: LogFormat) -> io::Result<()> {
    let file = std::fs::File::from(io::stderr().as_fd().try_clone_to_owned()?);
    // A file cannot block on a reader, so write directly, which preserves the last lines before a crash.
    let lines = match file.metadata()?.is_file() {
        true => Lines::direct(file, format),
        false => Lines::queued(file, format)?,
    };
    STDERR.get_or_init(|| lines);
    Ok(())
}

/// Returns the non-blocking stderr, if `detach` was called.
pub fn detached() -> Option<&'static Arc<Lines>> {
    STDERR.get()
}

/// Waits briefly for queued lines to be written.
pub fn finish() {
    STDERR
        .get()
        .inspect(|lines| lines.wait_until_written(FLUSH_TIMEOUT));
}
