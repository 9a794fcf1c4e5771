//! Resizes a hook's *window*: the number of oldest queued messages that the relay may try to deliver.
//!
//! A new term marks the window's messages as in doubt. The window therefore grows in the log before the relay uses
//! the added space, and the relay gives space up before the window shrinks in the log.
//!
//! A message is *in doubt* if it may have been delivered without a recorded result. The *relay* runs on the sender's
//! leader and delivers its queued messages. A *hook* is a webhook: an HTTP endpoint to which an fsm sends messages.

use std::time::Duration;

use coracle_proto::Instant;

use super::action::PollContext;
use super::requests::HookRequests;
use super::slot::backoff;
use crate::links::outgoing::Outgoing;
use crate::links::policy::{HOOK_WINDOW, MAX_DOUBTFUL, WindowChange};

/// The window grows when failing messages leave less space than this to the other messages.
const MIN_FREE: usize = HOOK_WINDOW / 4;

/// The first and the longest delay between two enlargements while every message fails, as in an outage.
const GROWTH_DELAYS: [Duration; 2] = [Duration::from_secs(1), Duration::from_secs(10)];

/// Tracks how many of the oldest queued messages may be attempted.
#[derive(Debug, Default)]
pub(super) struct Window {
    /// The change that is proposed until the log has it. A proposal that seems to have failed may still be applied.
    pending: Option<WindowChange>,
    /// The newest version in the log, and its size.
    version: u64,
    size: usize,
    /// The last seen value of [`HookRequests::decided`]. `growths` counts the enlargements since it changed.
    decided: u64,
    growths: u32,
    grow_at: Instant,
}

impl Window {
    pub(super) fn refresh(&mut self, queue: &Outgoing) {
        if queue.policy.window_version >= self.version {
            (self.version, self.size) = (queue.policy.window_version, queue.policy.window);
        }
        self.pending.take_if(|change| change.version < self.version);
    }

    /// Returns the window size that is safe to use whether or not the pending change is applied.
    pub(super) fn usable(&self) -> usize {
        self.pending
            .as_ref()
            .map_or(self.size, |change| change.size.min(self.size))
    }

    pub(super) fn pending(&self) -> Option<&WindowChange> {
        self.pending.as_ref()
    }

    /// Shrinks the window to zero, so that the next leader treats only the messages that may have arrived as in doubt.
    pub(super) fn close(&mut self, context: &PollContext<'_>, requests: &HookRequests) {
        if self.pending.is_none() && self.size > 0 {
            // Listing one more than `MAX_DOUBTFUL` is enough, because the queue then marks all older messages as in
            // doubt.
            let newest = requests.doubtful().into_iter().rev().take(MAX_DOUBTFUL + 1);
            self.resize(context, 0, newest.collect());
        }
    }

    /// Reopens the window, extends it past failing messages, or shrinks it once they are gone.
    pub(super) fn adjust(
        &mut self,
        context: &mut PollContext<'_>,
        backlog: usize,
        requests: &HookRequests,
    ) {
        if std::mem::replace(&mut self.decided, requests.decided) != requests.decided {
            (self.growths, self.grow_at) = (0, context.now);
        }
        if self.pending.is_some() {
            return;
        }
        let is_blocked = requests.failing() + MIN_FREE > self.size && backlog > self.size;
        let is_oversized = self.size > HOOK_WINDOW && requests.attempted() <= HOOK_WINDOW / 2;
        if is_oversized || (self.size == 0 && backlog > 0) {
            self.resize(context, requests.attempted().max(HOOK_WINDOW), Vec::new());
        } else if is_blocked && !requests.is_unreachable && context.has_reached(self.grow_at) {
            self.growths = self.growths.saturating_add(1);
            self.grow_at = context.now + backoff(self.growths, GROWTH_DELAYS);
            self.resize(context, self.size + HOOK_WINDOW, Vec::new());
        }
    }

    fn resize(&mut self, context: &PollContext<'_>, size: usize, doubtful: Vec<u64>) {
        debug_assert!(
            self.pending.is_none(),
            "at most one window change may be pending"
        );
        self.pending = Some(WindowChange {
            term: context.term,
            version: self.version,
            size,
            doubtful,
        });
    }
}
