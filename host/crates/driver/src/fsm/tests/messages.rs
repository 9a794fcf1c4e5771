//! Fixtures for the message tests: an fsm with a link, and a pair of fsms with an outbox relay.

mod answers;
mod couriers;
mod deliveries;
mod drains;
mod failed;
mod fairness;
mod hooks;
mod restores;
mod rollbacks;
mod seals;
mod sends;

use std::sync::Arc;
use std::time::Duration;

use coracle_contract::{MachineSpec, MessageAnswer, MessageOutcome};
use coracle_proto::{EntryKind, Instant};

use super::methods::{in_each_mode, with_methods};
use super::rig::{GROUP, Rig, outcome};
use crate::links::{
    Action, DEFAULT_QUEUE_BYTES, HoldReason, Incoming, LinkEntry, LinkRequest, LinkResponse,
    LinkState, LinkView, MIN_QUEUE_BYTES, OutboxRelay, Outgoing, Receipt, Receiver, Resumption,
    Route, Routes, Sender,
};
use crate::payload::Body;
use crate::task::Outcome;

const LINK: &str = "out";

/// The rig's text for a command that waits for queue space on the link.
const FULL: &str = "?coracle/links/out";

/// Sends a message that increments `got` at the receiver, and a key named after the outcome at the sender. The smallest
/// queue holds three such messages.
const PAY: &str = "ask out (add got 1)(add $ 1)";

/// Sends a message that the receiver refuses if its key `paid` has a value other than `no`.
const PAY_ONCE: &str = "ask out (cas paid no yes)(add $ 1)";

const HOOK: Receiver = Receiver::Hook { is_ordered: false };

fn sending() -> MachineSpec {
    with_methods(&[("messages", "")])
}

fn sender() -> Sender {
    Sender {
        fsm: "bank".into(),
        link: LINK.into(),
    }
}

fn first_route(receiver: Receiver, queue_bytes: u64) -> Route {
    Route {
        generation: 1,
        receiver,
        queue_bytes,
        resumption: Resumption::Exact,
        seen: 0,
    }
}

/// Runs a test on fsms with the smallest queue. The test settles the messages manually.
fn with_link(test: impl Fn(&mut Rig)) {
    in_each_mode(&sending(), |rig| {
        rig.open(first_route(HOOK, MIN_QUEUE_BYTES));
        test(rig);
    });
}

impl Rig {
    fn change(&mut self, entry: LinkEntry) {
        self.done(Body::Link(entry));
    }

    fn open(&mut self, route: Route) {
        self.change(LinkEntry::Open {
            link: LINK.into(),
            route,
        });
    }

    fn view(&self) -> Arc<LinkView> {
        self.worker.published().links().expect("it runs")
    }

    fn queue(&self) -> Outgoing {
        self.view().links.outgoing(LINK).expect("it sends").clone()
    }

    fn end(&self) -> Incoming {
        self.view()
            .links
            .incoming(&sender())
            .expect("it receives")
            .clone()
    }

    fn hold_reason(&self) -> Option<HoldReason> {
        match self.queue().state {
            LinkState::Held { reason, .. } => Some(reason),
            _ => None,
        }
    }

    /// Returns the numbers of pending and of dormant answers.
    fn pending(&self) -> (u64, u64) {
        self.view()
            .answers
            .get(LINK)
            .map_or((0, 0), |pending| (pending.count, pending.dormant))
    }

    /// Returns the numbers stored under the given keys.
    fn counts<const N: usize>(&mut self, keys: [&str; N]) -> [u64; N] {
        keys.map(|key| self.ask(&format!("get {key}")).parse().unwrap_or(0))
    }

    fn receipts(&self, numbers: &[u64], outcome: MessageOutcome) -> LinkEntry {
        let receipt = |&number| Receipt {
            number,
            digest: self
                .queue()
                .messages(number)
                .next()
                .map_or(0, |message| message.1.digest()),
            answer: MessageAnswer::because(outcome, ""),
        };
        LinkEntry::Receipts {
            link: LINK.into(),
            generation: self.queue().generation,
            term: self.term,
            receipts: numbers.iter().map(receipt).collect(),
        }
    }

    fn settle(&mut self, numbers: &[u64], outcome: MessageOutcome) {
        self.change(self.receipts(numbers, outcome));
    }

    fn deliver(&mut self, parcel: &LinkRequest) -> LinkResponse {
        LinkResponse::of(&self.host(parcel.clone().into_body().unwrap())).expect("it runs")
    }

    fn next_term(&mut self) {
        self.term += 1;
        let position = self.append(EntryKind::Noop, Default::default());
        self.apply(position, 0);
    }

    /// Applies a host entry that must fail, and returns the reason.
    fn refusal_of(&mut self, entry: Body) -> String {
        match outcome(self.host(entry)) {
            Outcome::HostEntryFailed { message, .. } => String::from_utf8(message).unwrap(),
            other => panic!("{other:?}"),
        }
    }
}

/// A sender, its relay and a receiver.
struct Pair {
    from: Rig,
    to: Rig,
    relay: OutboxRelay,
    routes: Routes,
    now: Instant,
    /// All requests that were delivered to the receiver.
    parcels: Vec<LinkRequest>,
}

impl Pair {
    fn new() -> Self {
        Self::of(Receiver::Fsm(GROUP), DEFAULT_QUEUE_BYTES)
    }

    fn of(receiver: Receiver, queue_bytes: u64) -> Self {
        Self::with_feature(receiver, queue_bytes, false)
    }

    fn with_feature(receiver: Receiver, queue_bytes: u64, has_progress: bool) -> Self {
        let mut pair = Self {
            from: Rig::running(&sending(), Some(3)),
            to: Rig::running(&sending(), Some(3)),
            relay: OutboxRelay::new(1),
            routes: Routes {
                fsm: sender().fsm,
                generation: 1,
                outgoing: [(LINK.into(), first_route(receiver, queue_bytes))].into(),
                incoming: [(sender().fsm, [LINK.into()].into())].into(),
                has_progress,
                ..Routes::default()
            },
            now: Instant::default(),
            parcels: Vec::new(),
        };
        pair.to.call(&["put paid no"]);
        pair.carry();
        pair
    }

    fn poll(&mut self) -> Vec<Action> {
        self.relay
            .poll(self.now, self.now.0, &self.from.view(), &self.routes)
    }

    /// Polls the relay once, performs its actions except for webhook requests, and returns all actions.
    fn step(&mut self) -> Vec<Action> {
        let actions = self.poll();
        for action in &actions {
            match action {
                Action::Propose { ticket, entry } => {
                    self.from.change(entry.clone());
                    self.relay.proposed(self.now, ticket, Ok(()));
                }
                Action::Deliver { ticket, parcel, .. } => {
                    self.parcels.push(parcel.clone());
                    self.relay
                        .delivered(self.now, ticket, Ok(self.to.deliver(parcel)));
                }
                Action::Request { .. } => {}
            }
        }
        actions
    }

    /// Polls the relay until it returns no actions.
    fn carry(&mut self) -> Vec<Action> {
        let mut all = Vec::new();
        while let actions = self.step()
            && !actions.is_empty()
        {
            all.extend(actions);
            assert!(all.len() < 1000, "it never rests");
        }
        all
    }

    /// Intercepts the relay's next link request and reports a failure, so that the relay is ready to retry.
    fn intercept(&mut self) -> LinkRequest {
        let Some(Action::Deliver { ticket, parcel, .. }) = self.poll().pop() else {
            panic!("no parcel leaves");
        };
        self.relay.delivered(self.now, &ticket, Err("lost".into()));
        self.wait(2);
        parcel
    }

    /// The receiver applies the next link request, and its reply is lost.
    fn lose_reply(&mut self) -> LinkRequest {
        let parcel = self.intercept();
        self.to.deliver(&parcel);
        parcel
    }

    fn pay(&mut self, commands: &[&str]) {
        self.from.call(commands);
        self.carry();
    }

    fn wait(&mut self, seconds: u64) {
        self.now = self.now + Duration::from_secs(seconds);
    }

    fn elect(&mut self) {
        self.from.next_term();
        self.relay = OutboxRelay::new(self.from.term);
    }

    /// Advances the route to its next generation.
    fn reroute(&mut self, resumption: Resumption) -> &mut Route {
        self.routes.generation += 1;
        let route = self.routes.outgoing.get_mut(LINK).unwrap();
        (route.generation, route.resumption) = (self.routes.generation, resumption);
        route.seen = self.from.view().index;
        route
    }

    fn relink(&mut self, resumption: Resumption) {
        self.reroute(resumption);
        self.carry();
    }

    /// Returns the number of messages that the receiver has applied, and the number of `ok` answers at the sender.
    fn paid(&mut self) -> (u64, u64) {
        (self.to.counts(["got"])[0], self.from.counts(["ok"])[0])
    }
}
