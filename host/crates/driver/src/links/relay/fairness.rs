//! Decides when the calls that wait for a full queue get priority.
//!
//! They are normally woken when a quarter of the queue is free, which never happens if other calls keep taking the
//! freed space. They get priority only after such a call has overtaken them, so that neither side starves the other.

use std::time::Duration;

use coracle_proto::Instant;

use crate::links::outgoing::Outgoing;

/// The minimum interval between early wakeups of commands. Each wakeup costs an event, and a write per command.
const WAKE_INTERVAL: Duration = Duration::from_millis(250);

/// Detects that the waiters of one queue are being overtaken.
#[derive(Debug, Default)]
pub(super) struct Fairness {
    /// The queue's message count when it was first found full since the waiters last had priority.
    sent_when_full: Option<u64>,
    next_wakeup: Instant,
}

impl Fairness {
    /// Returns true if the waiters get the space that the next receipts free. Call this once per proposal.
    pub(super) fn take_priority(&mut self, queue: &Outgoing) -> bool {
        let is_overtaken =
            queue.is_full && *self.sent_when_full.get_or_insert(queue.sent) != queue.sent;
        if is_overtaken {
            self.sent_when_full = None;
        }
        is_overtaken
    }

    /// Returns true at most once per [`WAKE_INTERVAL`].
    pub(super) fn take_wakeup(&mut self, now: Instant) -> bool {
        let is_due = now >= self.next_wakeup;
        if is_due {
            self.next_wakeup = now + WAKE_INTERVAL;
        }
        is_due
    }
}
