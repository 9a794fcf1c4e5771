//! A relay's work for one outgoing link.
//!
//! A *link* is a queue of messages from an fsm to another fsm or to a webhook (a *hook*). A message is *settled* once
//! the sender has logged its result, the *receipt*. The *relay* runs on the sender's leader and delivers its queued
//! messages.

use std::collections::BTreeMap;

use coracle_contract::MessageAnswer;
use coracle_proto::Instant;

use super::action::{Action, ActionId, Attempt, Drain, PollContext};
use super::deliveries::{Deliveries, NamedQueue};
use super::fairness::Fairness;
use super::requests::HookRequests;
use super::slot::Proposer;
use super::window::Window;
use crate::links::entry::{LinkEntry, Receipt};
use crate::links::outgoing::{LinkState, Outgoing};
use crate::links::policy::PolicyChange;
use crate::links::protocol::LinkResponse;
use crate::links::route::{Receiver, Routes};
use crate::links::table::LinkView;
use crate::payload::MAX_GROUP_BYTES;

/// The total size of unlogged answers at which sending pauses.
const MAX_UNSETTLED_BYTES: usize = 1 << 20;

/// The bytes by which the pending answers of one fsm may exceed the sizes of their queues before delivery stops.
///
/// Some excess is necessary, because a callback may be waiting for queue space that only further deliveries free. The
/// limit stops callbacks that keep sending more messages than they consume.
pub const ANSWER_OVERFLOW_BYTES: u64 = 64 << 20;

const TOO_MANY_ANSWERS: &str = "too many answers are pending: fix their callback method, or raise `--queue-bytes` \
     if the callback is waiting for queue space";

const HALF_REMOVED: &str = "the link's removal is incomplete: unlink it again, or link it again";

/// The delivery state of one outgoing link.
#[derive(Debug, Default)]
pub(super) struct LinkRelay {
    proposer: Proposer,
    /// The generation of the queue, to which all fields below belong.
    generation: u64,
    /// The answers to messages that are still queued, by message number.
    answers: BTreeMap<u64, MessageAnswer>,
    deliveries: Deliveries,
    requests: HookRequests,
    window: Window,
    fairness: Fairness,
    /// A leader change would lose knowledge about this hook's requests. Only maintained during a drain.
    pub(super) needs_draining: bool,
    /// The [digest](Routes::hooks) of the hook, as last seen.
    hook: Option<u64>,
    /// Whether sending is paused by [`ANSWER_OVERFLOW_BYTES`].
    has_too_many_answers: bool,
    /// Whether the queue is closed although its route still exists.
    is_half_removed: bool,
    /// Whether an operator has paused the fsm. The link still opens, closes and records the answers that arrive.
    is_paused: bool,
}

impl LinkRelay {
    pub(super) fn poll(
        &mut self,
        context: &mut PollContext<'_>,
        link: &str,
        view: &LinkView,
        routes: &Routes,
    ) {
        let queue = view.links.outgoing(link);
        let generation = queue.map_or(0, |queue| queue.generation);
        if generation != self.generation {
            let proposer = std::mem::take(&mut self.proposer);
            *self = Self {
                proposer,
                generation,
                ..Self::default()
            };
        }
        let hook = routes.hooks.get(link).copied();
        // Retry at once when the URL or secret changes, because earlier failures do not apply to the new settings.
        if std::mem::replace(&mut self.hook, hook) != hook {
            self.requests.retry(context.now);
        }
        // The time of a pause must not count as an outage of the server, after which messages are given up.
        if std::mem::replace(&mut self.is_paused, view.is_paused) && !view.is_paused {
            self.requests.retry(context.now);
        }
        let route = routes.outgoing.get(link).copied();
        self.is_half_removed =
            route.is_some_and(|route| view.links.has_closed(link, route.generation));
        self.needs_draining = false;
        let step = match (route, queue) {
            _ if self.is_half_removed => None,
            (Some(route), _) if queue.is_none_or(|queue| queue.follows(&route)) => {
                Some(LinkEntry::open(link, route, routes.has_progress))
            }
            (None, _) if (1..=routes.generation).contains(&generation) => Some(LinkEntry::Close {
                link: link.to_owned(),
                generation,
            }),
            (Some(route), Some(queue)) if route.generation == generation => {
                let pending = view.answers.get(link).map_or(0, |pending| pending.bytes);
                let fsm = &routes.fsm;
                self.send_messages(
                    context,
                    NamedQueue {
                        fsm,
                        link,
                        queue,
                        may_force: queue.may_force(&route),
                    },
                    (route.receiver, routes),
                    pending,
                )
            }
            _ => None,
        };
        // Propose receipts first, because the step may settle messages as `unknown` whose answers are known.
        if let Some(queue) = queue.filter(|queue| queue.state == LinkState::Open) {
            if routes.may_wake_commands {
                self.propose_wakeup(context, link, queue);
            }
            self.propose_receipts(context, link, queue, routes);
        }
        if let Some(step) = step {
            self.proposer.propose_step(context, link, step);
        } else if self.answers.is_empty() && self.window.pending().is_none() {
            // Nothing is left to propose, so no later success would clear the error.
            self.proposer.slot.error = None;
        }
    }

    /// Sends the eligible messages, and returns the entry that the receiver's reply requires, if any. `pending` is the
    /// size of the answers' timers in bytes.
    fn send_messages(
        &mut self,
        context: &mut PollContext<'_>,
        named: NamedQueue<'_>,
        (receiver, routes): (Receiver, &Routes),
        pending: u64,
    ) -> Option<LinkEntry> {
        self.forget_settled(named.queue);
        let unsettled: usize = self.answers.values().map(MessageAnswer::size).sum();
        self.has_too_many_answers = pending > named.queue.queue_bytes
            && context.answer_overflow > ANSWER_OVERFLOW_BYTES
            && named.queue.backlog() > 0;
        let may_send =
            !self.is_paused && unsettled < MAX_UNSETTLED_BYTES && !self.has_too_many_answers;
        let defers = routes.deferring.contains(named.link);
        if routes.has_progress && defers != named.queue.policy.defers_incoming {
            self.propose_policy(context, named.link, PolicyChange::DeferIncoming(defers));
        }
        match receiver {
            Receiver::Fsm(to) => return self.deliveries.poll(context, named, to, may_send),
            Receiver::Hook { is_ordered } if named.queue.state == LinkState::Open => {
                self.requests.refresh(context, named.queue);
                self.update_window(context, named, routes.has_progress);
                if may_send && context.drain.is_none() {
                    let window = self.window.usable();
                    self.requests
                        .send(context, (named.link, named.queue), window, is_ordered);
                }
            }
            Receiver::Hook { .. } => {}
        }
        None
    }

    fn update_window(
        &mut self,
        context: &mut PollContext<'_>,
        named: NamedQueue<'_>,
        can_resize: bool,
    ) {
        self.window.refresh(named.queue);
        let awaits_responses = context.drain == Some(Drain::Graceful) && !self.requests.is_idle();
        let is_busy = awaits_responses || !self.answers.is_empty();
        match context.drain {
            None if can_resize => {
                self.window
                    .adjust(context, named.queue.backlog(), &self.requests)
            }
            Some(_) if can_resize && !is_busy => self.window.close(context, &self.requests),
            _ => {}
        }
        self.requests.has_fixed_window = !can_resize;
        self.needs_draining = is_busy || self.window.pending().is_some();
        if let Some(change) = self.window.pending().cloned() {
            self.propose_policy(context, named.link, PolicyChange::Window(change));
        }
    }

    /// Proposes a policy change. Call this before proposing receipts: only one proposal is in flight per link, so on a
    /// busy link the change would otherwise never get a turn.
    fn propose_policy(&mut self, context: &mut PollContext<'_>, link: &str, change: PolicyChange) {
        let entry = LinkEntry::SetPolicy {
            link: link.to_owned(),
            generation: self.generation,
            change,
        };
        self.proposer.propose_step(context, link, entry);
    }

    pub(super) fn has_requests(&self) -> bool {
        !self.requests.is_idle()
    }

    fn forget_settled(&mut self, queue: &Outgoing) {
        match queue.is_hook {
            true => self
                .answers
                .retain(|number, _| queue.message(*number).is_some()),
            false => self.answers = self.answers.split_off(&queue.settled()),
        }
    }

    /// Proposes a wakeup of the waiting commands, if one is due. Like a policy change, it must precede receipts.
    fn propose_wakeup(&mut self, context: &mut PollContext<'_>, link: &str, queue: &Outgoing) {
        if self.fairness.should_wake_alone(context, queue)
            && let Some(ticket) = self.proposer.slot.begin(context, link)
        {
            self.fairness.record_wakeup(context.now, queue);
            let entry = LinkEntry::WakeCommands {
                link: link.to_owned(),
            };
            context.actions.push(Action::Propose { ticket, entry });
        }
    }

    fn propose_receipts(
        &mut self,
        context: &mut PollContext<'_>,
        link: &str,
        queue: &Outgoing,
        routes: &Routes,
    ) {
        self.forget_settled(queue);
        if self.answers.is_empty() {
            return;
        }
        let Some(ticket) = self.proposer.slot.begin(context, link) else {
            return;
        };
        let (mut receipts, mut bytes) = (Vec::new(), 0);
        for (&number, answer) in &self.answers {
            let Some(message) = queue.message(number) else {
                continue;
            };
            let (callback, digest) = (message.callback.as_ref(), message.digest());
            let answer = match callback.is_some_and(|callback| callback.takes(answer.outcome)) {
                true => answer.clone(),
                false => MessageAnswer::because(answer.outcome, &answer.reason),
            };
            bytes += answer.size();
            receipts.push(Receipt {
                number,
                digest,
                answer,
            });
            if bytes >= MAX_GROUP_BYTES {
                break;
            }
        }
        let (link, generation, term) = (link.to_owned(), self.generation, context.term);
        let entry = match routes.has_safeguards && self.fairness.take_priority(queue) {
            true => LinkEntry::PriorityReceipts {
                link,
                generation,
                term,
                receipts,
                wakes_commands: self.fairness.take_wakeup(context.now),
                founders: Vec::new(),
            },
            false => LinkEntry::Receipts {
                link,
                generation,
                term,
                receipts,
            },
        };
        context.actions.push(Action::Propose { ticket, entry });
    }

    pub(super) fn proposed(&mut self, now: Instant, ticket: &ActionId, result: Result<(), String>) {
        self.proposer.proposed(now, ticket, result);
    }

    pub(super) fn delivered(
        &mut self,
        now: Instant,
        ticket: &ActionId,
        reply: Result<LinkResponse, String>,
    ) {
        self.answers
            .extend(self.deliveries.delivered(now, ticket, reply));
    }

    pub(super) fn tried(&mut self, now: Instant, ticket: &ActionId, attempt: Attempt) {
        self.answers
            .extend(self.requests.tried(now, ticket, &attempt));
    }

    pub(super) fn is_quiet(&self) -> bool {
        !self.proposer.slot.is_running() && !self.deliveries.slot.is_running()
    }

    pub(super) fn last_error(&self) -> Option<&str> {
        if self.is_half_removed {
            return Some(HALF_REMOVED);
        }
        let errors = [
            &self.deliveries.slot.error,
            &self.requests.error,
            &self.proposer.slot.error,
        ];
        let error = errors.into_iter().find_map(Option::as_deref);
        self.has_too_many_answers
            .then_some(TOO_MANY_ANSWERS)
            .or(error)
    }
}
