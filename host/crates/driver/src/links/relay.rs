//! The outbox relay on an fsm's leader: opens and closes links according to the directory, and delivers messages.
//!
//! Each link has its own `LinkRelay`, so that no link blocks another.
//!
//! A *link* is a queue of messages from an fsm to another fsm or to a webhook (a *hook*). A *route* is the cluster
//! directory's record of a link. A *held* link is paused until an operator resumes it. The *directory* is the cluster's
//! replicated metadata, kept by Raft group 0.

mod action;
mod deliveries;
mod fairness;
mod link_relay;
mod requests;
mod slot;
mod statuses;
mod throttle;
mod window;

use std::collections::BTreeMap;

use coracle_proto::{Instant, Term};

use self::action::PollContext;
pub use self::action::{Action, ActionId, Attempt, Drain};
pub use self::link_relay::ANSWER_OVERFLOW_BYTES;
use self::link_relay::LinkRelay;
pub use self::requests::HOOK_EXPIRY;
pub use self::slot::MAX_RETRY_DELAY;
use self::slot::Proposer;
pub use self::throttle::HOOK_CONCURRENCY;
use super::entry::LinkEntry;
use super::protocol::LinkResponse;
use super::route::Routes;
use super::table::LinkView;

/// Delivers an fsm's messages. Poll it after each event, when links or routes change, and at its
/// [deadline](Self::deadline).
///
/// An fsm has at most one relay per term, because only that relay knows which of the term's requests may have
/// arrived.
#[derive(Debug)]
pub struct OutboxRelay {
    term: Term,
    link_relays: BTreeMap<String, LinkRelay>,
    /// Ends the incoming links that have lost their route.
    endings: Proposer,
    action_count: u64,
    paused_until: Instant,
    drain: Option<Drain>,
    is_drained: bool,
    deadline: Option<Instant>,
}

impl OutboxRelay {
    /// Creates the relay for the leader of `term`.
    pub fn new(term: Term) -> Self {
        Self {
            term,
            link_relays: BTreeMap::new(),
            endings: Proposer::default(),
            action_count: 0,
            paused_until: Instant::default(),
            drain: None,
            is_drained: false,
            deadline: None,
        }
    }

    /// Returns the actions to perform now. `time` is in nanoseconds since the Unix epoch, and `view` is the replica's
    /// latest published state.
    pub fn poll(
        &mut self,
        now: Instant,
        time: u64,
        view: &LinkView,
        routes: &Routes,
    ) -> Vec<Action> {
        // Ignore a pause while draining for a leader change, which would end the pause anyway.
        self.deadline =
            (now < self.paused_until && self.drain.is_none()).then_some(self.paused_until);
        let links = &view.links;
        // A view from an earlier term may lack other leaders' receipts, and a later term belongs to another relay.
        if self.deadline.is_some() || (!links.is_empty() && links.term() != self.term) {
            return Vec::new();
        }
        let mut context = PollContext::new(now, time, self.term, &mut self.action_count);
        (context.drain, context.answer_overflow) = (self.drain, view.answer_overflow());
        self.link_relays
            .retain(|link, _| routes.outgoing.contains_key(link) || links.outgoing(link).is_some());
        for link in routes
            .outgoing
            .keys()
            .chain(links.all_outgoing().map(|entry| entry.0))
        {
            if !self.link_relays.contains_key(link) {
                self.link_relays.insert(link.clone(), LinkRelay::default());
            }
        }
        for (link, link_relay) in &mut self.link_relays {
            link_relay.poll(&mut context, link, view, routes);
        }
        self.is_drained = self.drain.is_some()
            && !self
                .link_relays
                .values()
                .any(|link_relay| link_relay.needs_draining);
        let unwanted = links.all_incoming().find(|(sender, end)| {
            let is_wanted = routes
                .incoming
                .get(&sender.fsm)
                .is_some_and(|names| names.contains(&sender.link));
            // Keep a held link even without a route. A recovery may have lost the route, and resuming without
            // duplicates needs the stored outcomes.
            !is_wanted && !end.is_held && (1..=routes.generation).contains(&end.generation)
        });
        if let Some((sender, end)) = unwanted {
            let (sender, generation) = (sender.clone(), end.generation);
            self.endings
                .propose_step(&mut context, "", LinkEntry::End { sender, generation });
        }
        self.deadline = context.deadline;
        context.actions
    }

    /// When to poll again if nothing happens.
    pub fn deadline(&self) -> Option<Instant> {
        self.deadline
    }

    /// Reports the result of an [`Action::Propose`].
    pub fn proposed(&mut self, now: Instant, ticket: &ActionId, result: Result<(), String>) {
        match self.link_relays.get_mut(ticket.link()) {
            Some(link_relay) => link_relay.proposed(now, ticket, result),
            None => self.endings.proposed(now, ticket, result),
        }
    }

    /// Reports the result of an [`Action::Deliver`].
    pub fn delivered(
        &mut self,
        now: Instant,
        ticket: &ActionId,
        reply: Result<LinkResponse, String>,
    ) {
        if let Some(link_relay) = self.link_relays.get_mut(ticket.link()) {
            link_relay.delivered(now, ticket, reply);
        }
    }

    /// Reports the result of an [`Action::Request`].
    pub fn tried(&mut self, now: Instant, ticket: &ActionId, attempt: Attempt) {
        if let Some(link_relay) = self.link_relays.get_mut(ticket.link()) {
            link_relay.tried(now, ticket, attempt);
        }
    }

    /// Suspends new actions until `until`. A time in the past ends a pause.
    pub fn pause(&mut self, until: Instant) {
        self.paused_until = until;
    }

    /// Starts or cancels the preparation for a planned leader change. The relay must be polled afterwards.
    pub fn drain(&mut self, drain: Option<Drain>) {
        (self.drain, self.is_drained) = (drain, false);
    }

    /// Returns true once a drain has logged everything that the next leader needs to know about the hooks.
    pub fn is_drained(&self) -> bool {
        self.is_drained
    }

    /// Returns true while a request to a hook is in flight.
    pub fn has_requests(&self) -> bool {
        self.link_relays.values().any(LinkRelay::has_requests)
    }

    /// Returns true if no log entry for an outgoing link is in flight. Requests to hooks may still be.
    pub fn is_quiet(&self) -> bool {
        self.link_relays.values().all(LinkRelay::is_quiet)
    }

    /// Returns the error that blocks a link, if its last attempt failed.
    pub fn last_error(&self, link: &str) -> Option<&str> {
        self.link_relays.get(link)?.last_error()
    }
}
