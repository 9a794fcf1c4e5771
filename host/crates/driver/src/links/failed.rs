//! The messages without a callback whose outcome was not `ok`. They stay until an operator retries or drops them.
//!
//! They are kept apart from the queues, so they delay no other message and outlive the removal of their link.

use std::sync::Arc;

use coracle_contract::MessageOutcome;
use rpds::RedBlackTreeMapSync;
use serde::{Deserialize, Serialize};

use super::outgoing::{MESSAGE_OVERHEAD, MessageId};

/// A message that has ended without success.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FailedMessage {
    pub link: String,
    pub id: MessageId,
    /// The time at which the message was first sent, in nanoseconds since the Unix epoch.
    pub time: u64,
    #[serde(with = "serde_bytes")]
    pub command: Vec<u8>,
    pub outcome: MessageOutcome,
    /// The truncated reason of the answer.
    pub reason: String,
}

impl FailedMessage {
    /// Returns the size that the message has in a queue.
    pub(super) fn size(&self) -> u64 {
        MESSAGE_OVERHEAD + self.command.len() as u64
    }
}

/// The failed messages of one fsm, numbered in the order in which they have failed. Cheap to clone.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct FailedMessages {
    by_number: RedBlackTreeMapSync<u64, Arc<FailedMessage>>,
    by_link: RedBlackTreeMapSync<String, FailedTotals>,
}

/// The totals of the failed messages of one link.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct FailedTotals {
    pub count: u64,
    pub bytes: u64,
}

impl FailedMessages {
    /// Iterates over the messages and their numbers, the oldest first.
    pub fn all(&self) -> impl Iterator<Item = (u64, &FailedMessage)> {
        let all = self.by_number.iter();
        all.map(|(number, message)| (*number, &**message))
    }

    /// Iterates over the totals of the links that have failed messages. Such a link may be closed by now.
    pub fn totals(&self) -> impl Iterator<Item = (&String, FailedTotals)> {
        self.by_link.iter().map(|(link, totals)| (link, *totals))
    }

    pub fn on_link(&self, link: &str) -> FailedTotals {
        self.by_link.get(link).copied().unwrap_or_default()
    }

    pub fn count(&self) -> u64 {
        self.by_number.size() as u64
    }

    pub fn bytes(&self) -> u64 {
        self.by_link.values().map(|totals| totals.bytes).sum()
    }

    pub(super) fn get(&self, number: u64) -> Option<&FailedMessage> {
        self.by_number.get(&number).map(|message| &**message)
    }

    pub(crate) fn push(&mut self, message: FailedMessage) {
        let last = self.by_number.last();
        let number = last.map_or(0, |(last, _)| last.saturating_add(1));
        self.insert(number, message);
    }

    pub(super) fn insert(&mut self, number: u64, message: FailedMessage) {
        self.remove(number);
        let mut totals = self.on_link(&message.link);
        totals.count += 1;
        totals.bytes += message.size();
        self.by_link.insert_mut(message.link.clone(), totals);
        self.by_number.insert_mut(number, Arc::new(message));
    }

    pub(crate) fn remove(&mut self, number: u64) {
        let Some(message) = self.by_number.get(&number).cloned() else {
            return;
        };
        self.by_number.remove_mut(&number);
        let mut totals = self.on_link(&message.link);
        totals.count -= 1;
        totals.bytes -= message.size();
        if totals.count == 0 {
            debug_assert_eq!(
                totals.bytes, 0,
                "a link without failed messages must count no bytes"
            );
            self.by_link.remove_mut(&message.link);
        } else {
            self.by_link.insert_mut(message.link.clone(), totals);
        }
    }

    /// Changes the outcome of a link's messages to `unknown`, because a history that the sender has lost may include
    /// their retry.
    pub(super) fn mark_in_doubt(&mut self, link: &str) {
        for (number, message) in self.clone().all() {
            if message.link == link && message.outcome != MessageOutcome::Unknown {
                let doubted = FailedMessage {
                    outcome: MessageOutcome::Unknown,
                    ..message.clone()
                };
                self.insert(number, doubted);
            }
        }
    }

    /// Returns true if the numbers leave room for further messages. An uploaded file may violate this.
    pub(super) fn is_sound(&self) -> bool {
        let is_valid = |message: &FailedMessage| {
            coracle_contract::is_link_name(&message.link)
                && message.command.len() <= coracle_contract::MAX_MESSAGE_BYTES
                && message.outcome != MessageOutcome::Ok
        };
        self.all()
            .all(|(number, message)| number < u64::MAX / 2 && is_valid(message))
    }
}
