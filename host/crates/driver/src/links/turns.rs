//! Makes a backlog of incoming messages take turns with the commands that wait for the same full queue.
//!
//! An incoming message may overfill a queue and a command may not, so a backlog of messages would never leave space for
//! a command. During the commands' turn, the receiver's leader therefore proposes no deliveries from the *deferred*
//! links, whose last delivery was cut short. This state is not replicated.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use coracle_proto::Instant;

use super::entry::Sender;
use super::table::LinkView;

/// The minimum length of a turn.
const MIN_TURN: Duration = Duration::from_secs(1);

/// The time after which the commands lose a turn that they have not used.
const MAX_TURN: Duration = Duration::from_secs(60);

/// The turns at the full queues of one fsm.
#[derive(Debug, Default)]
pub struct Turns {
    deferred: BTreeSet<Sender>,
    by_queue: BTreeMap<String, Turn>,
}

#[derive(Debug, Clone, Copy)]
enum Turn {
    /// `sent` is the queue's message count when it was last found overfilled.
    Commands {
        since: Instant,
        sent: u64,
    },
    Messages {
        until: Instant,
    },
}

impl Turns {
    /// Returns true if the next delivery from `sender` must be answered as deferred, without a proposal.
    pub fn must_wait(&mut self, now: Instant, view: &LinkView, sender: &Sender) -> bool {
        self.by_queue
            .retain(|link, _| view.links.outgoing(link).is_some_and(|queue| queue.is_full));
        if !self.deferred.contains(sender) {
            return false;
        }
        let mut must_wait = false;
        for (link, turn) in &mut self.by_queue {
            // An overfilled queue stops its own messages. The delivery proceeds, because it may need only other queues.
            if let Turn::Commands { since, sent } = *turn
                && let Some(queue) = view.links.outgoing(link)
                && !is_overfilled(view, link)
            {
                let length = if queue.sent == sent {
                    MAX_TURN
                } else {
                    MIN_TURN
                };
                if now < since + length {
                    must_wait = true;
                } else {
                    *turn = Turn::Messages {
                        until: now + MIN_TURN,
                    };
                }
            }
        }
        must_wait
    }

    /// Records that all messages of a delivery were applied.
    pub fn record_complete(&mut self, sender: &Sender) {
        self.deferred.remove(sender);
    }

    /// Records that a delivery was cut short. `view` must include its entry.
    pub fn record_deferred(&mut self, now: Instant, view: &LinkView, sender: Sender) {
        self.deferred.insert(sender);
        self.deferred
            .retain(|sender| view.links.incoming(sender).is_some());
        for (link, queue) in view.links.all_outgoing() {
            if !queue.is_full || !is_overfilled(view, link) {
                continue;
            }
            let since = match self.by_queue.get(link) {
                Some(Turn::Messages { until }) if now < *until => continue,
                Some(Turn::Commands { since, .. }) => *since,
                _ => now,
            };
            let sent = queue.sent;
            self.by_queue
                .insert(link.clone(), Turn::Commands { since, sent });
        }
    }
}

/// Returns true if the queue defers even the incoming messages that have priority.
fn is_overfilled(view: &LinkView, link: &str) -> bool {
    let answers = view.answers.get(link).map_or(0, |pending| pending.bytes);
    view.links.outgoing(link).is_some_and(|queue| {
        queue.policy.defers_incoming && queue.bytes() + answers > queue.queue_bytes
    })
}
