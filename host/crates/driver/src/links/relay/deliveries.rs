//! Delivers the link requests of one generation of a link to an fsm.
//!
//! One link request is in flight at a time, concurrently with the receipts of the previous one.
//!
//! A *link* is a queue of messages from an fsm to another fsm or to a webhook (a *hook*). A link's *generation*
//! increases each time it is set up again, so that stale traffic can be ignored. A message is *settled* once the sender
//! has logged its result, the *receipt*. The *relay* runs on the sender's leader and delivers its queued messages.

use std::time::Duration;

use coracle_contract::MessageAnswer;
use coracle_proto::{GroupId, Instant};
use serde_bytes::ByteBuf;

use super::action::{Action, ActionId, PollContext};
use super::slot::ActionSlot;
use crate::links::entry::{Accept, DeliveryHeader, LinkEntry, Sender};
use crate::links::outgoing::{DELIVERY_WINDOW, LinkState, Outgoing};
use crate::links::protocol::{LinkRequest, LinkResponse};
use crate::payload::{MAX_GROUP_BYTES, MAX_GROUP_COMMANDS};

/// The idle time after which a link acknowledges its last outcomes, so that the receiver can discard them.
const ACKNOWLEDGE_DELAY: Duration = Duration::from_secs(1);

/// A queue, and the names by which its receiver knows it.
#[derive(Debug, Clone, Copy)]
pub(super) struct NamedQueue<'a> {
    pub(super) fsm: &'a str,
    pub(super) link: &'a str,
    pub(super) queue: &'a Outgoing,
    /// See [`Outgoing::may_force`].
    pub(super) may_force: bool,
}

/// Tracks the requests to a receiving fsm.
#[derive(Debug, Default)]
pub(super) struct Deliveries {
    pub(super) slot: ActionSlot,
    /// The first message without an answer.
    next: u64,
    /// The number of messages in the link request in flight.
    count: usize,
    /// The receiver's `is_exact`, once it has accepted this generation.
    accepted: Option<bool>,
    /// The first message of a link request that the receiver has rejected.
    rejected: Option<u64>,
    acknowledge_at: Option<Instant>,
    /// Whether the receiver accepted no message of the last request. Retries then carry a single message, because each
    /// retry is written to the receiver's log.
    is_deferred: bool,
}

impl Deliveries {
    /// Sends the next link request, or returns the entry that the last reply requires.
    pub(super) fn poll(
        &mut self,
        context: &mut PollContext<'_>,
        named: NamedQueue<'_>,
        to: GroupId,
        may_send: bool,
    ) -> Option<LinkEntry> {
        if self.slot.is_running() {
            return None;
        }
        let (link, queue) = (named.link.to_owned(), named.queue);
        let (generation, settled) = (queue.generation, queue.settled());
        if self.next < settled {
            // An earlier relay settled these messages, but may have stopped before acknowledging them.
            self.next = settled;
            self.acknowledge_at = Some(context.now + ACKNOWLEDGE_DELAY);
        }
        let end = queue.sent.min(settled + DELIVERY_WINDOW as u64);
        let is_due = match (queue.state, self.rejected, self.accepted) {
            (LinkState::Held { .. }, ..) => false,
            (_, Some(first), _) => {
                return Some(LinkEntry::Hold {
                    link,
                    generation,
                    first,
                });
            }
            (LinkState::Opening { .. }, _, Some(is_exact)) => {
                return Some(LinkEntry::Accepted {
                    link,
                    generation,
                    is_exact,
                });
            }
            (LinkState::Opening { .. }, ..) => true,
            _ if queue.backlog() > 0 => may_send && self.next < end,
            _ => self
                .acknowledge_at
                .is_some_and(|deadline| context.has_reached(deadline)),
        };
        if is_due && let Some(ticket) = self.slot.begin(context, &link) {
            let sender = Sender {
                fsm: named.fsm.to_owned(),
                link,
            };
            let parcel = self.parcel(sender, named, end);
            context.actions.push(Action::Deliver { ticket, to, parcel });
        }
        None
    }

    /// Builds the next request: an opening handshake, an acknowledgement, or the messages numbered below `end`.
    fn parcel(&mut self, sender: Sender, named: NamedQueue<'_>, end: u64) -> LinkRequest {
        let queue = named.queue;
        let (generation, settled) = (queue.generation, queue.settled());
        self.count = 0;
        if let LinkState::Opening { is_forced } = queue.state {
            let span = queue.window();
            return LinkRequest::Accept(Accept {
                sender,
                generation,
                span,
                is_forced: is_forced && named.may_force,
            });
        }
        if queue.backlog() == 0 {
            return LinkRequest::Acknowledge {
                sender,
                generation,
                below: settled,
            };
        }
        let (mut commands, mut bytes) = (Vec::new(), 0);
        let max_messages = if self.is_deferred {
            1
        } else {
            MAX_GROUP_COMMANDS
        };
        for (number, message) in queue.messages(self.next).take(max_messages) {
            bytes += message.command.len();
            if !commands.is_empty() && (number >= end || bytes > MAX_GROUP_BYTES) {
                break;
            }
            commands.push(ByteBuf::from(message.command.clone()));
        }
        self.count = commands.len();
        let span = queue.span(self.next, self.count);
        let header = DeliveryHeader {
            sender,
            generation,
            acknowledged: settled,
            span,
        };
        LinkRequest::Delivery { header, commands }
    }

    /// Handles the reply to a link request, and returns the answers by message number.
    pub(super) fn delivered(
        &mut self,
        now: Instant,
        ticket: &ActionId,
        reply: Result<LinkResponse, String>,
    ) -> Vec<(u64, MessageAnswer)> {
        let reply = match reply {
            Ok(LinkResponse::Answers(none)) if none.is_empty() && self.count > 0 => {
                self.is_deferred = true;
                Err(
                    "the receiver has a full queue of its own, or keeps too many unsettled results"
                        .into(),
                )
            }
            reply => reply,
        };
        match self.slot.end(now, ticket, reply) {
            Some(LinkResponse::Answers(answers)) => {
                let numbered: Vec<_> = (self.next..).zip(answers).take(self.count).collect();
                self.is_deferred = false;
                self.next += numbered.len() as u64;
                self.acknowledge_at = (self.count > 0).then(|| now + ACKNOWLEDGE_DELAY);
                return numbered;
            }
            Some(LinkResponse::Accepted { is_exact }) => self.accepted = Some(is_exact),
            Some(LinkResponse::Rejected) => self.rejected = Some(self.next),
            None => {}
        }
        Vec::new()
    }
}
