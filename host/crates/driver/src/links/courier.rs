//! The courier of an fsm's leader: opens and closes links as the directory says, and carries their messages.
//!
//! Each link has a lane of its own, so that none waits for another.

mod action;
mod deliveries;
mod lane;
mod requests;
mod slot;
mod statuses;
mod throttle;
mod window;

use std::collections::BTreeMap;

use coracle_proto::{Instant, Term};

use self::action::Round;
pub use self::action::{Action, Attempt, Drain, Ticket};
pub use self::lane::ANSWER_OVERFLOW_BYTES;
use self::lane::Lane;
pub use self::requests::HOOK_EXPIRY;
pub use self::slot::MAX_RETRY_DELAY;
use self::slot::Proposer;
pub use self::throttle::HOOK_CONCURRENCY;
use super::entry::LinkEntry;
use super::parcel::ParcelReply;
use super::route::Routes;
use super::table::LinkView;

/// Polled after each of its events, when the links or routes change, and at its [deadline](Self::deadline).
///
/// An fsm has at most one in a term, because only that one knows which requests of the term may have arrived.
#[derive(Debug)]
pub struct Courier {
    term: Term,
    lanes: BTreeMap<String, Lane>,
    /// Ends the incoming links that have lost their route.
    endings: Proposer,
    tickets: u64,
    paused_until: Instant,
    drain: Option<Drain>,
    is_drained: bool,
    deadline: Option<Instant>,
}

impl Courier {
    /// Makes the courier for the leader of this term.
    pub fn new(term: Term) -> Self {
        Self {
            term,
            lanes: BTreeMap::new(),
            endings: Proposer::default(),
            tickets: 0,
            paused_until: Instant::default(),
            drain: None,
            is_drained: false,
            deadline: None,
        }
    }

    /// What is to be done now. `time`: nanoseconds since the Unix epoch. `view`: what the replica has published last.
    pub fn poll(
        &mut self,
        now: Instant,
        time: u64,
        view: &LinkView,
        routes: &Routes,
    ) -> Vec<Action> {
        // A leader change ends a pause anyway.
        self.deadline =
            (now < self.paused_until && self.drain.is_none()).then_some(self.paused_until);
        let links = &view.links;
        // Before its own term the queues lack what other leaders have settled, and behind it they are another's.
        if self.deadline.is_some() || (!links.is_empty() && links.term() != self.term) {
            return Vec::new();
        }
        let mut round = Round::new(now, time, self.term, &mut self.tickets);
        (round.drain, round.answer_overflow) = (self.drain, view.answer_overflow());
        self.lanes
            .retain(|link, _| routes.outgoing.contains_key(link) || links.outgoing(link).is_some());
        for link in routes
            .outgoing
            .keys()
            .chain(links.all_outgoing().map(|it| it.0))
        {
            if !self.lanes.contains_key(link) {
                self.lanes.insert(link.clone(), Lane::default());
            }
        }
        for (link, lane) in &mut self.lanes {
            lane.poll(&mut round, link, view, routes);
        }
        self.is_drained =
            self.drain.is_some() && !self.lanes.values().any(|lane| lane.needs_draining);
        let unwanted = links.all_incoming().find(|(sender, end)| {
            let is_wanted = routes
                .incoming
                .get(&sender.fsm)
                .is_some_and(|it| it.contains(&sender.link));
            // A recovery may have lost the route of a held end, whose outcomes an exact resumption needs.
            !is_wanted && !end.is_held && (1..=routes.generation).contains(&end.generation)
        });
        if let Some((sender, end)) = unwanted {
            let (sender, generation) = (sender.clone(), end.generation);
            self.endings
                .propose_step(&mut round, "", LinkEntry::End { sender, generation });
        }
        self.deadline = round.deadline;
        round.actions
    }

    /// When to poll again if nothing happens.
    pub fn deadline(&self) -> Option<Instant> {
        self.deadline
    }

    /// An [`Action::Propose`] is applied, or has failed for this reason.
    pub fn proposed(&mut self, now: Instant, ticket: &Ticket, result: Result<(), String>) {
        match self.lanes.get_mut(ticket.link()) {
            Some(lane) => lane.proposed(now, ticket, result),
            None => self.endings.proposed(now, ticket, result),
        }
    }

    /// An [`Action::Deliver`] has its reply, or has failed for this reason.
    pub fn delivered(&mut self, now: Instant, ticket: &Ticket, reply: Result<ParcelReply, String>) {
        if let Some(lane) = self.lanes.get_mut(ticket.link()) {
            lane.delivered(now, ticket, reply);
        }
    }

    /// An [`Action::Request`] has ended.
    pub fn tried(&mut self, now: Instant, ticket: &Ticket, attempt: Attempt) {
        if let Some(lane) = self.lanes.get_mut(ticket.link()) {
            lane.tried(now, ticket, attempt);
        }
    }

    /// Has the courier begin nothing before this moment. An earlier moment ends a pause.
    pub fn pause(&mut self, until: Instant) {
        self.paused_until = until;
    }

    /// Starts or cancels the preparation for a planned leader change. The courier must be polled afterwards.
    pub fn drain(&mut self, drain: Option<Drain>) {
        (self.drain, self.is_drained) = (drain, false);
    }

    /// Returns true once a drain has logged everything that the next leader needs to know about the hooks.
    pub fn is_drained(&self) -> bool {
        self.is_drained
    }

    /// Returns true while a request to a hook is in flight.
    pub fn has_requests(&self) -> bool {
        self.lanes.values().any(Lane::has_requests)
    }

    /// Returns true if no entry for an outgoing link is on its way into a log. Requests to hooks may be under way.
    pub fn is_quiet(&self) -> bool {
        self.lanes.values().all(Lane::is_quiet)
    }

    /// What holds a link up, if its last try has failed.
    pub fn last_error(&self, link: &str) -> Option<&str> {
        self.lanes.get(link)?.last_error()
    }
}
