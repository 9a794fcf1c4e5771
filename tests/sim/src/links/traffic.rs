//! Runs the outbox relays, and drops, delays and duplicates their actions and replies.
//!
//! A relay is polled only when its contract requires it, so a relay that forgets a deadline stalls.

use std::sync::Arc;

use coracle_driver::links::{Action, Attempt, LinkEntry, LinkRequest, LinkResponse};
use coracle_driver::payload::Body;
use coracle_driver::task::{Answer, NotApplied};
use coracle_proto::{Index, Instant, Term};

use super::fsm::{Fsm, Proposed, fsm_of};
use super::hook::amount_of;
use super::{FSMS, Luck, NODES, World};
use crate::invariants::{Check, violated};

#[derive(Debug, Default)]
pub(super) struct Traffic {
    flights: Vec<(Origin, Flight)>,
    /// Actions for which no relay waits any more.
    strays: Vec<Origin>,
}

/// An action and its relay.
#[derive(Debug, Clone)]
pub(super) struct Origin {
    fsm: usize,
    node: usize,
    term: Term,
    action: Arc<Action>,
    /// For an `Accept` that has stalled between the check of its generation and its proposal: the receiver's last
    /// index at the check. For an `End`: the index of the view on which the relay decided.
    checked_at: Option<Index>,
    /// The relay has decided to send a message, although it knew that its fsm was paused.
    ignores_pause: bool,
}

#[derive(Debug)]
enum Flight {
    Out,
    /// The result of a proposal, or `None` if the result is unknown.
    Answered(Option<Answer>),
    Tried(Attempt),
}

impl Traffic {
    pub(super) fn reply(&mut self, origin: Origin, answer: Option<&Answer>) {
        self.flights
            .push((origin, Flight::Answered(answer.cloned())));
    }

    pub(super) fn is_idle(&self) -> bool {
        self.flights.is_empty() && self.strays.is_empty()
    }

    pub(super) fn drop_requests(&mut self) {
        let stays = |origin: &Origin| !matches!(*origin.action, Action::Request { .. });
        self.flights.retain(|flight| stays(&flight.0));
        self.strays.retain(stays);
    }
}

impl World {
    pub(super) fn poll(&mut self, fsm: usize, node: usize) {
        let Fsm { nodes, pauses, .. } = &mut self.fsms[fsm];
        let it = &mut nodes[node];
        let (Some((term, courier)), Some(view)) = (&mut it.courier, it.replica.view()) else {
            return;
        };
        let routes = &self.operator.versions[it.learned].1[fsm];
        for action in courier.poll(Instant(self.now), self.now, &view, routes) {
            // The model cannot represent requests from a history that a restore has discarded.
            if self.restores.is_uncommitted[fsm] && matches!(action, Action::Request { .. }) {
                continue;
            }
            let is_end = matches!(
                action,
                Action::Propose {
                    entry: LinkEntry::End { .. },
                    ..
                }
            );
            let origin = Origin {
                fsm,
                node,
                term: *term,
                ignores_pause: pauses.forbids(view.index, &action),
                action: action.into(),
                checked_at: is_end.then(|| view.position().index),
            };
            self.traffic.flights.push((origin, Flight::Out));
        }
    }

    pub(super) fn wait(&mut self, nanos: u64) {
        self.now += nanos;
        for fsm in 0..FSMS {
            for node in 0..NODES {
                let courier = self.fsms[fsm].nodes[node].courier.as_ref();
                if courier
                    .and_then(|relay| relay.1.deadline())
                    .is_some_and(|deadline| deadline.0 <= self.now)
                {
                    self.poll(fsm, node);
                }
            }
        }
    }

    pub(super) fn move_one(&mut self, which: usize, luck: Luck) -> Check {
        take(&mut self.traffic.flights, which).map_or(Ok(()), |flight| self.land(flight, luck))
    }

    pub(super) fn move_all(&mut self, luck: Luck) -> Check {
        let flights = std::mem::take(&mut self.traffic.flights);
        flights
            .into_iter()
            .try_for_each(|flight| self.land(flight, luck))
    }

    pub(super) fn land_stray(&mut self, which: usize) -> Check {
        let Some(origin) = take(&mut self.traffic.strays, which) else {
            return Ok(());
        };
        self.count("actions late or doubled");
        // No relay has term 0, so the reply is dropped.
        self.arrive(Origin { term: 0, ..origin })
    }

    fn land(&mut self, (origin, flight): (Origin, Flight), luck: Luck) -> Check {
        if origin.ignores_pause {
            return violated("a paused fsm sends nothing", format!("{origin:?}"));
        }
        let is_request = matches!(*origin.action, Action::Request { .. });
        let heard = match (flight, luck) {
            (Flight::Out, Luck::Fine | Luck::Doubled) => {
                if luck == Luck::Doubled && !is_request {
                    self.delay(origin.clone());
                }
                return self.arrive(origin);
            }
            (Flight::Out, Luck::Lost) => Flight::Tried(Attempt::NotSent("no connection".into())),
            (Flight::Out, Luck::Late) => {
                self.delay(origin.clone());
                Flight::Answered(None)
            }
            (reply, Luck::Fine | Luck::Doubled) => reply,
            (_, Luck::Lost | Luck::Late) => {
                self.count("replies lost");
                Flight::Answered(None)
            }
        };
        self.report(&origin, heard)
    }

    /// Lets an action arrive at any later time. An `Accept` passes the receiver's check before it stalls, if it can.
    fn delay(&mut self, mut origin: Origin) {
        if let Action::Deliver {
            to,
            parcel: LinkRequest::Accept(accept),
            ..
        } = &*origin.action
        {
            let directory = &self.operator.directory;
            let is_current = directory.has_incoming_generation(*to, accept.generation);
            origin.checked_at = is_current.then(|| self.fsms[fsm_of(*to)].last());
        }
        self.traffic.strays.push(origin);
    }

    fn arrive(&mut self, origin: Origin) -> Check {
        match &*Arc::clone(&origin.action) {
            Action::Propose { .. }
                if origin
                    .checked_at
                    .is_some_and(|index| self.fsms[origin.fsm].has_operation_after(index)) =>
            {
                self.count("outdated ends refused");
                self.traffic.reply(origin, None);
            }
            Action::Propose { entry, .. } if self.fsms[origin.fsm].leader == origin.node => {
                let proposed = &mut self.fsms[origin.fsm].proposed;
                proposed.push(Proposed::Host(Body::Link(entry.clone()), Some(origin)));
            }
            Action::Propose { .. } => self.traffic.reply(origin, None),
            // A node refuses every outdated `Accept`. Until a restore, the receiver's own checks must be sufficient.
            Action::Deliver {
                to,
                parcel: LinkRequest::Accept(accept),
                ..
            } if self.restores.has_committed
                && !self
                    .operator
                    .directory
                    .has_incoming_generation(*to, accept.generation)
                && origin
                    .checked_at
                    .is_none_or(|index| self.fsms[fsm_of(*to)].has_operation_after(index)) =>
            {
                self.count("outdated accepts refused");
                self.traffic.reply(origin, None);
            }
            Action::Deliver { to, parcel, .. } => {
                let body = parcel
                    .clone()
                    .into_body()
                    .expect("invariant: a courier's parcels are sound");
                // Nodes learn of the feature `corrections` at different times, so a log can mix both kinds of delivery.
                let body = match origin.node {
                    0 => body.with_priority(),
                    _ => body,
                };
                let receiver = &mut self.fsms[fsm_of(*to)];
                receiver.proposed.push(Proposed::Host(body, Some(origin)));
            }
            Action::Request { message, .. } => {
                self.bank.check_request(amount_of(message))?;
                self.bank.server.check_id(message)?;
                let attempt = self.bank.server.respond(amount_of(message));
                self.traffic.flights.push((origin, Flight::Tried(attempt)));
                self.count("requests to hooks");
            }
        }
        Ok(())
    }

    fn report(&mut self, origin: &Origin, heard: Flight) -> Check {
        let (fsm, node, term, now) = (origin.fsm, origin.node, origin.term, Instant(self.now));
        if matches!(
            (&*origin.action, &heard),
            (Action::Propose { .. }, Flight::Answered(Some(_)))
        ) {
            // A node answers only for what it has applied.
            self.apply(fsm, node)?;
        }
        if let Flight::Answered(Some(Answer::NotApplied(NotApplied::OutOfOrder))) = &heard {
            self.count("incoming messages deferred");
        }
        let courier = self.fsms[fsm].nodes[node].courier.as_mut();
        let Some((_, courier)) = courier.filter(|relay| relay.0 == term) else {
            return Ok(());
        };
        let lost = || "timed out".to_owned();
        match (&*origin.action, heard) {
            (Action::Propose { ticket, .. }, Flight::Answered(Some(_))) => {
                courier.proposed(now, ticket, Ok(()))
            }
            (Action::Propose { ticket, .. }, _) => courier.proposed(now, ticket, Err(lost())),
            (Action::Deliver { ticket, .. }, Flight::Answered(Some(answer))) => {
                courier.delivered(now, ticket, LinkResponse::of(&answer).ok_or_else(lost));
            }
            (Action::Deliver { ticket, .. }, _) => courier.delivered(now, ticket, Err(lost())),
            (Action::Request { ticket, .. }, Flight::Tried(attempt)) => {
                courier.tried(now, ticket, attempt)
            }
            (Action::Request { ticket, message }, _) => {
                courier.tried(now, ticket, self.bank.server.time_out(amount_of(message)));
            }
        }
        self.poll(fsm, node);
        Ok(())
    }
}

pub(super) fn take<T>(all: &mut Vec<T>, which: usize) -> Option<T> {
    which.checked_rem(all.len()).map(|at| all.remove(at))
}
