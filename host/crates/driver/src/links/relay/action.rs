//! The actions that a relay requests from its host, and their results.
//!
//! A *link* is a queue of messages from an fsm to another fsm or to a webhook (a *hook*). A message is *in doubt* if it
//! may have been delivered without a recorded result. The *relay* runs on the sender's leader and delivers its queued
//! messages.

use std::sync::Arc;
use std::time::Duration;

use coracle_proto::{GroupId, Instant, Term};

use crate::links::entry::LinkEntry;
use crate::links::outgoing::Queued;
use crate::links::protocol::LinkRequest;

/// Identifies an action. The host reports each action's result exactly once, even after a timeout.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct ActionId {
    pub(super) serial: u64,
    link: String,
}

impl ActionId {
    /// Returns the name of the action's outgoing link, or an empty string if it has none.
    pub fn link(&self) -> &str {
        &self.link
    }
}

/// An action for the host to perform.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Action {
    /// Propose an entry in the fsm's own group, without forwarding it to another node.
    Propose { ticket: ActionId, entry: LinkEntry },
    /// Send a link request to the leader of another group.
    Deliver {
        ticket: ActionId,
        to: GroupId,
        parcel: LinkRequest,
    },
    /// Send one request to the hook of the link that `ticket` names, and never repeat it.
    Request {
        ticket: ActionId,
        message: Arc<Queued>,
    },
}

/// The result of one request to a hook.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Attempt {
    /// The server responded. A body that is one byte over the answer limit was truncated.
    Response {
        status: u16,
        body: Vec<u8>,
        retry_after: Option<Duration>,
    },
    /// No part of the request was sent. Holds the reason.
    NotSent(String),
    /// The request may have arrived, but got no response. Holds the reason.
    Lost(String),
    /// The message can never be turned into a valid request. Holds the reason.
    Malformed(String),
}

/// How a relay prepares its hooks for a planned leader change. No new request starts in either mode.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Drain {
    /// Waits for the requests in flight.
    Graceful,
    /// Marks the messages of the requests in flight as in doubt.
    Immediate,
}

/// One poll of a relay.
#[derive(Debug)]
pub(super) struct PollContext<'a> {
    pub(super) now: Instant,
    /// Nanoseconds since the Unix epoch.
    pub(super) time: u64,
    pub(super) term: Term,
    pub(super) actions: Vec<Action>,
    pub(super) deadline: Option<Instant>,
    pub(super) drain: Option<Drain>,
    /// The bytes by which the pending answers of all links exceed the sizes of their queues.
    pub(super) answer_overflow: u64,
    action_count: &'a mut u64,
}

impl<'a> PollContext<'a> {
    pub(super) fn new(now: Instant, time: u64, term: Term, action_count: &'a mut u64) -> Self {
        Self {
            now,
            time,
            term,
            actions: Vec::new(),
            deadline: None,
            drain: None,
            answer_overflow: 0,
            action_count,
        }
    }

    pub(super) fn ticket(&mut self, link: &str) -> ActionId {
        *self.action_count += 1;
        ActionId {
            serial: *self.action_count,
            link: link.to_owned(),
        }
    }

    /// Returns true if `moment` has been reached. Otherwise schedules a poll for that time.
    pub(super) fn has_reached(&mut self, moment: Instant) -> bool {
        if moment > self.now {
            self.deadline = Some(
                self.deadline
                    .map_or(moment, |deadline| deadline.min(moment)),
            );
        }
        moment <= self.now
    }
}
