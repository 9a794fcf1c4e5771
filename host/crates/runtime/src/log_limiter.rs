//! Rate-limits a plugin's log output and attributes it to an fsm.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

/// The length of the rate limit's window.
const PERIOD: Duration = Duration::from_secs(10);

/// The maximum output per window of one plugin's instances in one tenant. `log_bytes` limits only single calls.
const MAX_BYTES: u64 = 256 << 10;

/// The bytes charged per line for its time, level and target. Otherwise, a plugin that writes one character per line
/// could log fifty times as much.
const LINE_BYTES: u64 = 80;

/// The level of a warning, as guests number it.
const WARN: u8 = 3;

/// Identifies the fsm of an instance. It is queried for each line, because a starting node may not know the names yet.
pub trait Speaker: Debug + Send + Sync {
    /// Returns the id of the fsm's group.
    fn group(&self) -> u64;

    /// Returns the fsm's name, if known.
    fn fsm(&self) -> Option<&str>;

    /// Returns the fsm's tenant, if known.
    fn tenant(&self) -> Option<&str>;

    /// Receives each line from the fsm's guests, regardless of the node's log level. Levels are 0 (trace) to 4 (error).
    fn hear(&self, _level: u8, _line: &str) {}
}

/// A plugin's log rate limiter, per tenant. Guests cannot observe it.
#[derive(Debug, Default)]
pub(crate) struct LogLimiter {
    window: Mutex<BTreeMap<String, Window>>,
}

#[derive(Debug)]
struct Window {
    since: Instant,
    written: u64,
    is_cut: bool,
}

/// An instance's handle to the node's log.
#[derive(Debug, Default)]
pub(crate) struct LogHandle {
    pub(crate) log_limiter: Arc<LogLimiter>,
    pub(crate) speaker: Option<Arc<dyn Speaker>>,
    /// Whether output is suppressed because the calls are replays.
    pub(crate) is_silent: bool,
}

impl LogHandle {
    /// Returns true if a line of `text` bytes is within the rate limit. Logs a warning for the first dropped line.
    pub(crate) fn admits(&self, text: usize) -> bool {
        let bytes = (text + self.names().0.map_or(0, str::len)) as u64 + LINE_BYTES;
        let tenant = self.speaker.as_ref().and_then(|speaker| speaker.tenant());
        let mut all = self
            .log_limiter
            .window
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        all.retain(|_, window| window.since.elapsed() < PERIOD);
        let window = all.entry(tenant.unwrap_or_default().to_owned());
        let window = window.or_insert_with(|| Window {
            since: Instant::now(),
            written: 0,
            is_cut: false,
        });
        if window.written + bytes <= MAX_BYTES {
            window.written += bytes;
            return true;
        }
        if !std::mem::replace(&mut window.is_cut, true) {
            let warning = format!(
                "a plugin logged more than {MAX_BYTES} bytes in {PERIOD:?}; the rest is not shown"
            );
            self.log(WARN, &warning);
        }
        false
    }

    /// Logs a line. The fsm's name precedes the text, so that a guest cannot impersonate another.
    pub(crate) fn log(&self, level: u8, line: &str) {
        if let Some(speaker) = &self.speaker {
            speaker.hear(level, line);
        }
        let (fsm, group) = self.names();
        match level {
            0 => tracing::trace!(target: "coracle::guest", fsm, group, message = %line),
            1 => tracing::debug!(target: "coracle::guest", fsm, group, message = %line),
            2 => tracing::info!(target: "coracle::guest", fsm, group, message = %line),
            3 => tracing::warn!(target: "coracle::guest", fsm, group, message = %line),
            _ => tracing::error!(target: "coracle::guest", fsm, group, message = %line),
        }
    }

    fn names(&self) -> (Option<&str>, Option<u64>) {
        let speaker = self.speaker.as_deref();
        (speaker.and_then(Speaker::fsm), speaker.map(Speaker::group))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MOST: usize = (MAX_BYTES - LINE_BYTES) as usize;

    #[derive(Debug)]
    struct Of(&'static str);

    impl Speaker for Of {
        fn group(&self) -> u64 {
            1
        }

        fn fsm(&self) -> Option<&str> {
            None
        }

        fn tenant(&self) -> Option<&str> {
            Some(self.0)
        }
    }

    #[test]
    fn a_plugin_that_writes_without_end_is_cut_off_for_that_tenant_only() {
        let log_limiter = Arc::default();
        let log_handle = |tenant| LogHandle {
            log_limiter: Arc::clone(&log_limiter),
            speaker: Some(Arc::new(Of(tenant))),
            is_silent: false,
        };
        assert!(log_handle("mallory").admits(MOST));
        assert!(!log_handle("mallory").admits(1));
        assert!(log_handle("alice").admits(1));
    }

    #[test]
    fn short_lines_count_with_all_that_is_written_of_them() {
        let log_handle = LogHandle::default();
        let lines = (0..MAX_BYTES).take_while(|_| log_handle.admits(1)).count();
        assert!(lines as u64 <= MAX_BYTES / LINE_BYTES, "{lines}");
    }
}
