//! Classifies the results of requests to hooks.
//!
//! A *hook* is a webhook: an HTTP endpoint to which an fsm sends messages.

use std::time::Duration;

use coracle_contract::{MessageAnswer, MessageOutcome};

use super::action::Attempt;

pub(super) const TOO_MANY_REQUESTS: u16 = 429;

/// The server has not begun to process the request, and may accept it later.
const DEFERRING: [u16; 4] = [401, 403, 425, TOO_MANY_REQUESTS];

/// The handler may still be running: middleware has timed it out, or another request with the same id is in progress.
/// A gRPC gateway returns 499 for a handler that was cancelled, for example by a shutdown.
const UNDECIDED: [u16; 3] = [408, 409, 499];

/// Refusals that a proxy also sends while it has no route to the server.
const NOT_FOUND: [u16; 4] = [404, 405, 407, 421];

impl Attempt {
    /// Returns the answer that this result implies for a first attempt. An `unknown` answer leads to a retry.
    pub fn answer(&self) -> MessageAnswer {
        match self {
            Self::Response { status, body, .. } => {
                let outcome = match status {
                    200..300 => MessageOutcome::Ok,
                    400..500 if !UNDECIDED.contains(status) && !DEFERRING.contains(status) => {
                        MessageOutcome::Refused
                    }
                    _ => MessageOutcome::Unknown,
                };
                MessageAnswer::of_response(outcome, *status, body)
            }
            Self::NotSent(reason) | Self::Lost(reason) => {
                MessageAnswer::because(MessageOutcome::Unknown, reason)
            }
            Self::Malformed(reason) => MessageAnswer::because(MessageOutcome::Failed, reason),
        }
    }

    pub(super) fn status(&self) -> Option<u16> {
        match self {
            Self::Response { status, .. } => Some(*status),
            _ => None,
        }
    }

    pub(super) fn is_not_found(&self) -> bool {
        self.status()
            .is_some_and(|status| NOT_FOUND.contains(&status))
    }

    /// The delay that the server has asked for, or zero.
    pub(super) fn retry_after(&self) -> Duration {
        match self {
            Self::Response { retry_after, .. } => retry_after.unwrap_or_default(),
            _ => Duration::ZERO,
        }
    }

    pub(super) fn may_be_applied(&self) -> bool {
        match self {
            Self::Response {
                status: status @ 400..500,
                ..
            } => UNDECIDED.contains(status),
            Self::Response { .. } | Self::Lost(_) => true,
            Self::NotSent(_) | Self::Malformed(_) => false,
        }
    }
}
