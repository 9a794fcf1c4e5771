//! Decides when the calls that wait for a full queue get priority.
//!
//! They are normally woken when a quarter of the queue is free, which never happens if other calls keep taking the
//! freed space. They get priority only after such a call has overtaken them, so that neither side starves the other.
//!
//! Waiting timers react faster than waiting commands, and can take all space whenever both are woken. Commands are
//! therefore also woken alone while the queue drains.

use std::time::Duration;

use coracle_proto::Instant;

use super::action::PollContext;
use crate::links::outgoing::Outgoing;

/// The minimum interval between early wakeups of commands. Each wakeup costs an event, and a write per command.
const WAKE_INTERVAL: Duration = Duration::from_millis(250);

/// The minimum interval between wakeups of commands alone.
const WAKE_ALONE_INTERVAL: Duration = Duration::from_secs(1);

/// Detects that the waiters of one queue are being overtaken.
#[derive(Debug, Default)]
pub(super) struct Fairness {
    /// The queue's message count when it was first found full since the waiters last had priority.
    sent_when_full: Option<u64>,
    next_wakeup: Instant,
    /// The earliest time to wake commands alone, and the number of settled messages when they began to wait.
    waiting: Option<(Instant, u64)>,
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

    /// Returns true if the queue has drained since the commands began to wait, and they are due for a wakeup.
    pub(super) fn should_wake_alone(
        &mut self,
        context: &mut PollContext<'_>,
        queue: &Outgoing,
    ) -> bool {
        if !queue.is_full {
            self.waiting = None;
            return false;
        }
        let settled = settled_count(queue);
        let (due, before) = *self
            .waiting
            .get_or_insert((context.now + WAKE_ALONE_INTERVAL, settled));
        settled != before && queue.bytes() < queue.queue_bytes && context.has_reached(due)
    }

    /// Records that the commands were woken alone, and may have begun to wait again.
    pub(super) fn record_wakeup(&mut self, now: Instant, queue: &Outgoing) {
        self.waiting = Some((now + WAKE_ALONE_INTERVAL, settled_count(queue)));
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

fn settled_count(queue: &Outgoing) -> u64 {
    queue.sent.saturating_sub(queue.backlog() as u64)
}
