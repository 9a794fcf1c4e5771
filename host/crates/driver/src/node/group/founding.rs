//! Retries the first campaign of a new group quickly.
//!
//! One founder campaigns as soon as it hosts the group. Founders that start a moment later miss its vote request.
//! Without quick retries, creating an fsm would then take an election timeout.

use std::time::Duration;

use coracle_proto::Instant;

use super::{Group, Turn};

/// The delay before the first retry. The delay doubles until it reaches the election timeout.
const FIRST_PAUSE: Duration = Duration::from_millis(10);

/// When the first campaign is tried again, and the pause before that.
#[derive(Debug, Clone, Copy)]
pub(super) struct Founding {
    until: Instant,
    pause: Duration,
}

impl Group {
    /// Campaigns in a group that is new.
    pub(in super::super) fn found(&mut self, turn: &mut Turn<'_>) {
        self.campaign_and_pause(turn, FIRST_PAUSE);
    }

    /// Returns the time of the next retry, or `None` once a term has begun, since a majority then hosts the group.
    pub(super) fn founding_deadline(&self) -> Option<Instant> {
        let founding = self.founding.filter(|_| self.term == 0);
        founding.map(|retry| retry.until)
    }

    pub(super) fn found_again(&mut self, turn: &mut Turn<'_>) {
        let is_due = self.founding_deadline().is_some_and(|at| at <= turn.now);
        if let Some(founding) = self.founding.filter(|_| is_due) {
            self.campaign_and_pause(turn, founding.pause * 2);
        }
    }

    fn campaign_and_pause(&mut self, turn: &mut Turn<'_>, pause: Duration) {
        let until = turn.now + pause;
        let is_quicker = pause < turn.config.raft.election_timeout;
        self.founding = is_quicker.then_some(Founding { until, pause });
        self.campaign(turn);
    }
}
