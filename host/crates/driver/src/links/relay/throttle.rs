//! How many requests a hook may have in flight, depending on how its server has responded.
//!
//! A *hook* is a webhook: an HTTP endpoint to which an fsm sends messages.

use std::time::Duration;

use coracle_proto::Instant;

use super::action::{Attempt, PollContext};
use super::slot::{MAX_RETRY_DELAY, backoff};
use super::statuses::TOO_MANY_REQUESTS;

/// The maximum number of requests in flight per hook.
pub const HOOK_CONCURRENCY: usize = 16;

/// The limit after an attempt without a response, so that hanging hooks leave the node's capacity to other hooks.
const SILENT_CONCURRENCY: usize = 2;

/// The first and the longest pause after a 429. Only `Retry-After` makes a pause longer.
const PAUSES: [Duration; 2] = [Duration::from_millis(500), Duration::from_secs(30)];

/// Limits a webhook's concurrent requests.
#[derive(Debug, Default)]
pub(super) struct Throttle {
    /// The last attempt got no response.
    pub(super) is_silent: bool,
    paused_until: Instant,
    /// The number of pauses since the last response other than 429.
    pauses: u32,
    /// How far a 429 has lowered the limit. Each later response raises the limit by one.
    reduction: usize,
}

impl Throttle {
    pub(super) fn limit(&self, round: &mut PollContext<'_>) -> usize {
        let limit = HOOK_CONCURRENCY - self.reduction;
        debug_assert!(
            limit > 0,
            "an unpaused hook must be allowed at least one request"
        );
        match round.has_reached(self.paused_until) {
            false => 0,
            true if self.is_silent => limit.min(SILENT_CONCURRENCY),
            true => limit,
        }
    }

    pub(super) fn record(&mut self, now: Instant, attempt: &Attempt) {
        if !matches!(attempt, Attempt::Malformed(_)) {
            self.is_silent = attempt.status().is_none();
        }
        // A response during a pause belongs to a request from before the pause.
        let is_current = now >= self.paused_until;
        match attempt.status() {
            Some(TOO_MANY_REQUESTS) => {
                self.pauses = self.pauses.saturating_add(is_current.into());
                let pause = attempt
                    .retry_after()
                    .clamp(backoff(self.pauses, PAUSES), MAX_RETRY_DELAY);
                self.paused_until = self.paused_until.max(now + pause);
                self.reduction = HOOK_CONCURRENCY - 1;
            }
            Some(_) if is_current => {
                (self.pauses, self.reduction) = (0, self.reduction.saturating_sub(1))
            }
            _ => {}
        }
    }

    pub(super) fn end_pause(&mut self) {
        (self.paused_until, self.pauses) = (Instant::default(), 0);
    }
}
