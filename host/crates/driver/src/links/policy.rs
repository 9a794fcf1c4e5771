//! The replicated delivery settings of a queue. Anything but the default needs the feature `progress`.
//!
//! A *link* is a queue of messages from an fsm to another fsm or to a webhook (a *hook*). A message is *in doubt* if it
//! may have been delivered without a recorded result. A *held* link is paused until an operator resumes it.

use std::collections::BTreeSet;
use std::time::Duration;

use coracle_proto::Term;
use serde::{Deserialize, Serialize};

/// The default number of oldest messages that a hook may attempt. Changing this changes replicated behaviour.
pub const HOOK_WINDOW: usize = 256;

/// How long a new hook retries a message that gets a 404 or a similar status.
pub const DEFAULT_RETRY_NOT_FOUND: Duration = Duration::from_secs(15 * 60);

/// The maximum number of messages marked as in doubt individually. A range covers older messages. Changing this changes
/// replicated behaviour.
pub(super) const MAX_DOUBTFUL: usize = 256;

/// How the messages of one queue are delivered.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeliveryPolicy {
    /// How long a hook retries a message that gets a 404 or a similar status.
    pub retry_not_found_ms: u64,
    /// Whether an incoming message waits at its sender, instead of being refused, if its method finds this queue full.
    pub defers_incoming: bool,
    /// How many of the oldest messages a hook may attempt. A new term marks these messages as in doubt.
    pub(super) window: usize,
    /// How often the window has changed.
    pub(super) window_version: u64,
    /// The messages that may have arrived before the window shrank.
    pub(super) doubtful: BTreeSet<u64>,
}

/// A change of a [`DeliveryPolicy`]. New variants go to the end.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum PolicyChange {
    RetryNotFound { millis: u64 },
    DeferIncoming(bool),
    Window(WindowChange),
}

/// Resizes a hook's window. A late or repeated change has no effect, because its term or version is outdated.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct WindowChange {
    pub term: Term,
    /// The version of the window that this change replaces.
    pub version: u64,
    pub size: usize,
    /// The messages outside the new window that may have arrived.
    pub doubtful: Vec<u64>,
}

impl Default for DeliveryPolicy {
    fn default() -> Self {
        Self {
            retry_not_found_ms: 0,
            defers_incoming: false,
            window: HOOK_WINDOW,
            window_version: 0,
            doubtful: BTreeSet::new(),
        }
    }
}

impl DeliveryPolicy {
    pub(super) fn is_default(&self) -> bool {
        *self == Self::default()
    }

    /// Resets the window. Incoming messages keep waiting for the queue, which fills up while its link is held.
    pub(super) fn reset(&mut self) {
        *self = Self {
            retry_not_found_ms: self.retry_not_found_ms,
            defers_incoming: self.defers_incoming,
            ..Self::default()
        };
    }
}
