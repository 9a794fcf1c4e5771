//! The entry with which an operator retries or drops failed work (docs/operators/failed-work.md).
//!
//! *Failed work* is what an fsm keeps because it has not succeeded: the timers that have refused or failed, and the
//! messages without a callback whose outcome was not `ok`.

use std::collections::BTreeSet;

use bytes::Bytes;
use coracle_contract::{MessageOutcome, method_of};
use serde::{Deserialize, Serialize};

/// Retries or drops the selected work. Requires the cluster version 0.5.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FailedWorkEntry {
    pub action: WorkAction,
    pub selection: WorkSelection,
}

/// What happens to the selected work. New variants go to the end.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum WorkAction {
    /// Makes timers due again, and appends messages to their queues.
    Retry {
        /// Whether to include the messages that may already have been applied.
        resends_unknown: bool,
    },
    Drop,
}

/// Selects the work that meets all the given conditions. The default selects everything.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WorkSelection {
    /// The ids of the items, or empty for any id.
    pub ids: BTreeSet<String>,
    /// Selects the messages of a link, and no timers.
    pub link: Option<String>,
    pub method: Option<String>,
}

impl WorkSelection {
    /// Returns true if an item is selected. `link` is `None` for a timer. The id is computed only if it is needed.
    pub(crate) fn includes(
        &self,
        link: Option<&str>,
        command: &[u8],
        id: impl FnOnce() -> String,
    ) -> bool {
        let is_on_link = |wanted: &str| link == Some(wanted);
        let calls = |wanted: &str| method_of(command) == wanted.as_bytes();
        self.link.as_deref().is_none_or(is_on_link)
            && self.method.as_deref().is_none_or(calls)
            && (self.ids.is_empty() || self.ids.contains(&id()))
    }
}

/// What a [`FailedWorkEntry`] has done. The entry's outcome carries it, so it enters the outcome chain.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct WorkCounts {
    /// The timers that were retried or dropped.
    pub timers: u64,
    /// The messages that were retried or dropped.
    pub messages: u64,
    /// The selected messages that stay because they may already have been applied.
    pub unknown: u64,
    /// The selected messages that stay because their link is missing or held, or has no space.
    pub blocked: u64,
}

impl WorkCounts {
    pub(crate) fn encode(self) -> Vec<u8> {
        let counts = [self.timers, self.messages, self.unknown, self.blocked];
        counts.map(u64::to_le_bytes).concat()
    }

    /// Reads the result of an applied entry.
    pub fn from_result(result: &[u8]) -> Option<Self> {
        let (&[timers, messages, unknown, blocked], []) = result.as_chunks() else {
            return None;
        };
        Some(Self {
            timers: u64::from_le_bytes(timers),
            messages: u64::from_le_bytes(messages),
            unknown: u64::from_le_bytes(unknown),
            blocked: u64::from_le_bytes(blocked),
        })
    }
}

/// An item's position in a listing. A page resumes after such a position, even if that item is gone.
pub type WorkPosition = [u64; 4];

/// An item of failed work in a listing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FailedItem {
    pub position: WorkPosition,
    pub id: String,
    /// The link of a message, or `None` for a timer.
    pub link: Option<String>,
    /// The method and its arguments.
    pub command: Bytes,
    /// When the timer was due or the message was sent, in nanoseconds since the Unix epoch.
    pub time: u64,
    /// Never `Ok`. A dormant timer counts as `Failed`.
    pub outcome: MessageOutcome,
    /// Empty for a dormant timer, whose failure is not part of the replicated state.
    pub reason: String,
}

/// The start of the selected work after some position.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct FailedItems {
    pub items: Vec<FailedItem>,
    /// The number of selected items, including those on other pages.
    pub total: u64,
}
