//! Retries the first campaign of a new group quickly.
//!
//! One founder campaigns as soon as it hosts the group. Founders that start a moment later miss its vote request.
//! Without quick retries, creating an fsm would then take an election timeout.
//!
//! The *founders* are a group's initial members.

use std::time::Duration;

use coracle_proto::Instant;

use super::replica::Replica;
use super::{Group, Turn};

/// The delay before the first retry. The delay doubles until it reaches the election timeout.
const FIRST_PAUSE: Duration = Duration::from_millis(10);

/// The retry schedule of a new group's first campaign.
#[derive(Debug, Default)]
pub(super) struct Founding {
    /// The time of the next retry, and the pause that precedes it.
    retry: Option<(Instant, Duration)>,
}

impl Founding {
    /// Returns the time of the next retry, or `None` once a term has begun, since a majority then hosts the group.
    pub(super) fn deadline(&self, replica: &Replica) -> Option<Instant> {
        let retry = self.retry.filter(|_| replica.term == 0);
        retry.map(|(at, _)| at)
    }

    /// Returns true if the campaign should be retried now, and then schedules the following retry.
    pub(super) fn poll_retry(&mut self, replica: &Replica, turn: &Turn<'_>) -> bool {
        let is_due = self.deadline(replica).is_some_and(|at| at <= turn.now);
        if is_due && let Some((_, pause)) = self.retry {
            self.schedule_retry(turn, pause * 2);
        }
        is_due
    }

    fn schedule_retry(&mut self, turn: &Turn<'_>, pause: Duration) {
        let is_quicker = pause < turn.config.raft.election_timeout;
        self.retry = is_quicker.then_some((turn.now + pause, pause));
    }
}

impl Group {
    /// Starts the first campaign of a new group.
    pub(in crate::node) fn campaign_as_founder(&mut self, turn: &mut Turn<'_>) {
        self.founding.schedule_retry(turn, FIRST_PAUSE);
        self.campaign(turn);
    }
}
