//! Forwards the warnings of `lsm-tree`, such as a file that could not be deleted, from `log` to `tracing`.

use log::{Level, LevelFilter, Log, Metadata, Record};

struct Forwarder;

/// Installs the global logger of the `log` crate, unless the process already has a logger.
pub fn forward_library_warnings() {
    if log::set_logger(&Forwarder).is_ok() {
        log::set_max_level(LevelFilter::Warn);
    }
}

impl Log for Forwarder {
    /// Accepts only warnings. The library also returns each error that it logs, and some of those errors are routine,
    /// like a cancelled merge.
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.level() == Level::Warn && metadata.target().starts_with("lsm_tree")
    }

    fn log(&self, record: &Record<'_>) {
        if self.enabled(record.metadata()) {
            tracing::warn!(source = record.target(), "{}", record.args());
        }
    }

    fn flush(&self) {}
}
