//! Distinguishes a slow fsm from one that has stopped, when a run of an ordered session times out.

use std::time::Duration;

use tokio::time::Instant;

use super::commands::open;
use crate::Code;
use crate::client::Inner;
use crate::client::retry::Failed;

/// The longest time for which a run waits while the fsm finishes no log entry.
const MAX_STALL: Duration = Duration::from_secs(600);

/// The progress of an fsm while one run waits for its answers.
pub(super) struct ProgressCheck<'a> {
    client: &'a Inner,
    /// How long one log entry may take. An entry shows no progress until its last command has run, so each command of
    /// the run gets the client's timeout.
    max_stall: Duration,
    /// The leader's applied index at the last check.
    applied: Option<u64>,
    advanced_at: Instant,
}

impl<'a> ProgressCheck<'a> {
    pub(super) fn new(client: &'a Inner, commands: usize) -> Self {
        let commands = u32::try_from(commands).unwrap_or(u32::MAX);
        Self {
            client,
            max_stall: client.timeout.saturating_mul(commands).min(MAX_STALL),
            applied: None,
            advanced_at: Instant::now(),
        }
    }

    /// Returns whether a slow fsm can cause this failure.
    pub(super) fn applies_to(failed: &Failed) -> bool {
        match failed {
            Failed::Lost(_) => true,
            Failed::Problem(problem) => {
                let codes = [Code::Busy, Code::Timeout, Code::OutcomeUnknown];
                problem.retryable && codes.contains(&problem.code)
            }
            Failed::NotSent(_) | Failed::Protocol(_) => false,
        }
    }

    /// Returns whether the fsm has a leader that serves it, and has applied an entry recently enough.
    pub(super) async fn is_working(&mut self, fsm: &str) -> bool {
        if !self.client.retries {
            return false;
        }
        // A new session begins at the leader's applied index. Opening one writes nothing, and does not wait for the fsm.
        let deadline = Instant::now() + self.client.start_timeout();
        let Ok(Some(session)) = open(self.client, fsm, deadline).await else {
            return false;
        };
        if self.applied < Some(session.since) {
            (self.applied, self.advanced_at) = (Some(session.since), Instant::now());
            return true;
        }
        self.advanced_at.elapsed() < self.max_stall
    }
}
