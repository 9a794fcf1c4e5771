//! Summaries of an fsm's link ends, without the messages. They are sent as JSON so that fields can be added.
//!
//! A *link* is a queue on which an fsm sends messages to one receiver. The link's *ends* are its state inside the
//! sending and the receiving fsm. A link's *generation* increases when the link is recreated or resumed. A *dormant
//! answer* is a delivery result that is kept because the sender's callback failed.

use std::collections::BTreeMap;

use coracle_contract::MessageOutcome;
use coracle_driver::links::{LinkState, LinkView, Outgoing, Route, Sender, Span};
use coracle_proto::Index;
use serde::{Deserialize, Serialize};

use crate::server::time::NANOS_PER_MILLI;

/// The link ends of one fsm. All maps are keyed by link name.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Ends {
    /// The index of the last applied entry.
    pub(crate) index: Index,
    pub(crate) outgoing: BTreeMap<String, SendingEnd>,
    pub(crate) incoming: Vec<ReceivingEnd>,
    /// The number of pending answers, and how many of those are dormant.
    pub(crate) answers: BTreeMap<String, (u64, u64)>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) answer_bytes: BTreeMap<String, u64>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) failed_messages: BTreeMap<String, u64>,
    pub(crate) last_errors: BTreeMap<String, String>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_paused: bool,
    /// If the request for this summary named a queue: the range of its unacknowledged messages.
    pub(crate) window: Option<Span>,
    /// If the request included a sender's range of messages: whether the receiving end is consistent with that range.
    pub(crate) continues: bool,
    /// What the fsm remembers of removed links with the name in the request. Older releases omit and ignore this.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) ended: Option<EndedLinks>,
}

/// The last generations of the removed links of one name.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct EndedLinks {
    pub(crate) outgoing: Option<u64>,
    /// The generations of incoming links, keyed by the sender's name within its tenant.
    pub(crate) incoming: BTreeMap<String, u64>,
}

/// A summary of an [`Outgoing`] queue.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SendingEnd {
    pub(crate) generation: u64,
    pub(crate) state: LinkState,
    pub(crate) is_hook: bool,
    pub(crate) is_full: bool,
    pub(crate) sent: u64,
    pub(crate) backlog: u64,
    pub(crate) bytes: u64,
    pub(crate) queue_bytes: u64,
    pub(crate) age_ms: Option<u64>,
    pub(crate) outcomes: BTreeMap<String, u64>,
    pub(crate) last_reason: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) retry_not_found_ms: Option<u64>,
}

/// A summary of an [`Incoming`](coracle_driver::links::Incoming) end.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ReceivingEnd {
    pub(crate) sender: Sender,
    pub(crate) generation: u64,
    pub(crate) is_held: bool,
    pub(crate) acknowledged: u64,
    pub(crate) applied: u64,
}

impl Ends {
    /// Summarizes `view` at `time`, in nanoseconds since the Unix epoch.
    pub(super) fn of(view: &LinkView, time: u64) -> Self {
        let outgoing = view.links.all_outgoing();
        let incoming = view.links.all_incoming().map(|(sender, end)| ReceivingEnd {
            sender: sender.clone(),
            generation: end.generation,
            is_held: end.is_held,
            acknowledged: end.acknowledged,
            applied: end.applied(),
        });
        let (answers, failed) = (view.answers.iter(), view.links.failed().totals());
        Self {
            index: view.index,
            is_paused: view.is_paused,
            outgoing: outgoing
                .map(|(link, queue)| {
                    let answer_bytes = view.answers.get(link).map_or(0, |pending| pending.bytes);
                    (link.clone(), SendingEnd::of(queue, answer_bytes, time))
                })
                .collect(),
            incoming: incoming.collect(),
            failed_messages: failed
                .map(|(link, failed)| (link.clone(), failed.count))
                .collect(),
            answer_bytes: answers
                .clone()
                .map(|(link, answers)| (link.clone(), answers.bytes))
                .collect(),
            answers: answers
                .map(|(link, answers)| (link.clone(), (answers.count, answers.dormant)))
                .collect(),
            ..Self::default()
        }
    }

    pub(crate) fn incoming(&self, sender: &Sender) -> Option<&ReceivingEnd> {
        self.incoming.iter().find(|end| end.sender == *sender)
    }

    pub(crate) fn backlog(&self, link: &str) -> u64 {
        self.outgoing.get(link).map_or(0, |queue| queue.backlog)
    }

    /// Returns the distinct names of the links that have a queue or pending answers.
    pub(crate) fn names(&self) -> impl Iterator<Item = &String> {
        let closed = self
            .answers
            .keys()
            .filter(|link| !self.outgoing.contains_key(*link));
        self.outgoing.keys().chain(closed)
    }
}

impl SendingEnd {
    /// Returns true if the relay has begun, or is about to begin, a handshake for `route`.
    pub(crate) fn awaits_handshake(&self, route: &Route) -> bool {
        match self.state {
            LinkState::Opening { .. } => true,
            LinkState::Held { since, .. } if since > route.seen => false,
            LinkState::Open | LinkState::Held { .. } => self.generation < route.generation,
        }
    }

    fn of(queue: &Outgoing, answer_bytes: u64, time: u64) -> Self {
        // An incoming message waits at its sender, so the queue has no record of it.
        let defers_messages =
            queue.policy.defers_incoming && queue.bytes() + answer_bytes > queue.queue_bytes;
        let oldest = queue.messages(0).next();
        let outcomes = MessageOutcome::ALL.map(|outcome| outcome.name().to_owned());
        Self {
            generation: queue.generation,
            state: queue.state,
            is_hook: queue.is_hook,
            is_full: queue.is_full || defers_messages,
            sent: queue.sent,
            backlog: queue.backlog() as u64,
            bytes: queue.bytes(),
            queue_bytes: queue.queue_bytes,
            age_ms: oldest.map(|(_, message)| time.saturating_sub(message.time) / NANOS_PER_MILLI),
            outcomes: outcomes.into_iter().zip(queue.outcomes).collect(),
            last_reason: queue.last_reason.clone(),
            retry_not_found_ms: queue.is_hook.then_some(queue.policy.retry_not_found_ms),
        }
    }

    pub(crate) fn is_held(&self) -> bool {
        matches!(self.state, LinkState::Held { .. })
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    const GOLDEN: &str = "../../golden/link-ends.v1.json";

    /// A held queue `savings`, the answers of a closed link `old`, and the open end of `shop`'s link `bank`.
    pub(crate) fn ends() -> Ends {
        serde_json::from_str(&std::fs::read_to_string(GOLDEN).unwrap()).unwrap()
    }

    #[test]
    fn ended_links_have_their_golden_text() {
        let ended = EndedLinks {
            outgoing: Some(7),
            incoming: [("shop".into(), 9)].into(),
        };
        let text = serde_json::to_string(&ended).unwrap() + "\n";
        coracle_golden::text("../../golden/ended-links.v1.json", &text);
    }

    #[test]
    fn ends_have_their_golden_text() {
        let ends = ends();
        assert_eq!(Vec::from_iter(ends.names()), ["savings", "old"]);
        coracle_golden::text(GOLDEN, &(serde_json::to_string(&ends).unwrap() + "\n"));
    }
}
