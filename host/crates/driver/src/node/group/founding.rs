//! The first campaign of a new group is repeated soon.
//!
//! One founder campaigns as soon as it has the group. The others may begin a moment later, and have dropped its request
//! then. Without this, whoever creates the fsm would wait for an election timeout.

use std::time::Duration;

use coracle_proto::Instant;

use super::{Group, Turn};

/// Until the second try. Each further pause is twice as long, until the election timer is as quick.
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

    /// None once a term has begun: a majority has the group then.
    pub(super) fn founding_deadline(&self) -> Option<Instant> {
        let founding = self.founding.filter(|_| self.term == 0);
        founding.map(|it| it.until)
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
