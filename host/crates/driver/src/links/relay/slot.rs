//! Runs one action at a time, with exponential backoff after failures.
//!
//! The *relay* runs on the sender's leader and delivers its queued messages.

use std::time::Duration;

use coracle_proto::Instant;

use super::action::{Action, ActionId, PollContext};
use crate::links::entry::LinkEntry;

/// The maximum retry delay of a request to a hook.
pub const MAX_RETRY_DELAY: Duration = Duration::from_secs(300);

/// The minimum and maximum retry delay of an entry.
const ENTRY_DELAYS: [Duration; 2] = [Duration::from_millis(20), Duration::from_secs(2)];

/// Returns the delay after `failures` consecutive failures, where `failures` is at least 1.
pub(super) fn backoff(failures: u32, [first, longest]: [Duration; 2]) -> Duration {
    let factor = 2u32.saturating_pow(failures.saturating_sub(1));
    first.saturating_mul(factor).min(longest)
}

/// Tracks at most one log entry in flight, and its retry backoff.
#[derive(Debug, Default)]
pub(super) struct ActionSlot {
    running: Option<u64>,
    failures: u32,
    retry_at: Instant,
    pub(super) error: Option<String>,
}

impl ActionSlot {
    pub(super) fn is_running(&self) -> bool {
        self.running.is_some()
    }

    /// Occupies the slot, if it is free and the backoff has expired.
    pub(super) fn begin(&mut self, round: &mut PollContext<'_>, link: &str) -> Option<ActionId> {
        let is_free = !self.is_running() && round.has_reached(self.retry_at);
        is_free
            .then(|| round.ticket(link))
            .inspect(|id| self.running = Some(id.serial))
    }

    /// Frees the slot, and returns the value of a success. Ignores an action from an earlier generation.
    pub(super) fn end<T>(
        &mut self,
        now: Instant,
        ticket: &ActionId,
        result: Result<T, String>,
    ) -> Option<T> {
        self.running.take_if(|serial| *serial == ticket.serial)?;
        match result {
            Ok(value) => {
                *self = Self::default();
                Some(value)
            }
            Err(error) => {
                self.failures = self.failures.saturating_add(1);
                self.retry_at = now + backoff(self.failures, ENTRY_DELAYS);
                self.error = Some(error);
                None
            }
        }
    }
}

/// Proposes entries in the relay's own group.
#[derive(Debug, Default)]
pub(super) struct Proposer {
    pub(super) slot: ActionSlot,
    /// The last step that has not failed, and when it may be repeated.
    last_step: Option<(LinkEntry, Instant)>,
}

impl Proposer {
    /// Proposes a lifecycle entry of a link. Repeats of an ineffective entry are rate-limited, or they would flood the
    /// log.
    pub(super) fn propose_step(
        &mut self,
        round: &mut PollContext<'_>,
        link: &str,
        entry: LinkEntry,
    ) {
        let same = self.last_step.as_ref().filter(|(last, _)| *last == entry);
        if same.is_none_or(|(_, at)| round.has_reached(*at))
            && let Some(ticket) = self.slot.begin(round, link)
        {
            self.last_step = Some((entry.clone(), round.now + ENTRY_DELAYS[1]));
            round.actions.push(Action::Propose { ticket, entry });
        }
    }

    pub(super) fn proposed(&mut self, now: Instant, ticket: &ActionId, result: Result<(), String>) {
        if self.slot.end(now, ticket, result).is_none() {
            self.last_step = None;
        }
    }
}
