//! Queues a machine's sent messages until they are answered.

use std::collections::BTreeMap;

use bytes::Bytes;
use coracle_contract::{
    Callback, Message, MessageAnswer, MessageOutcome, Schema, method_of, takes_answers,
};
use coracle_driver::links::{DEFAULT_QUEUE_BYTES, MESSAGE_OVERHEAD};

use crate::flaw::{Flaw, Rule};
use crate::history::excerpt;
use crate::timers::schema_mismatch;

/// The maximum total size of the queued messages on all links.
pub(crate) const MAX_BYTES: u64 = DEFAULT_QUEUE_BYTES;

/// The message queues of all links. Any link name is accepted. There is no backpressure, which would prevent a `fill`
/// from growing the state.
#[derive(Debug, Clone, Default)]
pub(crate) struct Outbox {
    /// The messages by link and sequence number. Empty queues are removed.
    queues: BTreeMap<String, BTreeMap<u64, Message>>,
    /// The messages whose callbacks failed. A node retries these after an upgrade.
    dormant: Vec<Sent>,
    sent: u64,
    bytes: u64,
    is_overrun: bool,
}

/// A queued message with its link and sequence number.
#[derive(Debug, Clone)]
pub(crate) struct Sent {
    pub(crate) link: String,
    /// The number of messages sent earlier, on any link.
    pub(crate) number: u64,
    pub(crate) message: Message,
}

/// The answer to the oldest message of a link.
#[derive(Debug, Clone)]
pub(crate) struct Receipt {
    pub(crate) link: String,
    pub(crate) answer: MessageAnswer,
}

/// Returns the size that a message counts toward [`MAX_BYTES`].
pub(crate) fn size(message: &Message) -> u64 {
    MESSAGE_OVERHEAD + message.size() as u64
}

impl Sent {
    fn new(link: &str, (number, message): (&u64, &Message)) -> Self {
        Self {
            link: link.to_owned(),
            number: *number,
            message: message.clone(),
        }
    }

    pub(crate) fn callback(&self) -> Option<&Callback> {
        self.message.callback.as_ref()
    }

    /// Returns the callback's timer command, or `None` if no callback is registered for the answer's outcome.
    pub(crate) fn timer(&self, answer: &MessageAnswer) -> Option<Vec<u8>> {
        let callback = self
            .callback()
            .filter(|callback| callback.takes(answer.outcome))?;
        Some(callback.timer(&self.link, &format!("msg_{:032x}", self.number), answer))
    }
}

impl Outbox {
    /// Queues a message that has passed [`Message::check`], or drops it if the outbox is full.
    pub(crate) fn push(&mut self, message: &Message) {
        self.sent += 1;
        if self.bytes + size(message) > MAX_BYTES {
            self.is_overrun = true;
            return;
        }
        self.bytes += size(message);
        // Copy the bytes, because a slice would keep the guest's whole output buffer alive.
        let copy = Message {
            link: Bytes::copy_from_slice(&message.link),
            command: Bytes::copy_from_slice(&message.command),
            callback: message.callback.clone(),
        };
        let link = String::from_utf8_lossy(&message.link).into_owned();
        self.queues
            .entry(link)
            .or_default()
            .insert(self.sent - 1, copy);
    }

    /// Returns the sequence number of the next message.
    pub(crate) fn sent(&self) -> u64 {
        self.sent
    }

    /// Returns whether a message was dropped because the outbox was full.
    pub(crate) fn is_overrun(&self) -> bool {
        self.is_overrun
    }

    /// Returns the links that have queued messages.
    pub(crate) fn links(&self) -> impl Iterator<Item = &str> {
        self.queues.keys().map(String::as_str)
    }

    pub(crate) fn oldest(&self, link: &str) -> Option<Sent> {
        Some(Sent::new(link, self.queues.get(link)?.first_key_value()?))
    }

    /// Returns the queued messages whose sequence numbers are at least `number`.
    pub(crate) fn since(&self, number: u64) -> impl Iterator<Item = Sent> {
        let queues = self.queues.iter();
        queues.flat_map(move |(link, queue)| {
            queue.range(number..).map(|entry| Sent::new(link, entry))
        })
    }

    pub(crate) fn remove(&mut self, sent: &Sent) {
        if let Some(queue) = self.queues.get_mut(&sent.link) {
            self.bytes -= queue.remove(&sent.number).as_ref().map_or(0, size);
            if queue.is_empty() {
                self.queues.remove(&sent.link);
            }
        }
    }

    /// Retains a removed message whose callback failed.
    pub(crate) fn keep_dormant(&mut self, sent: Sent) {
        self.bytes += size(&sent.message);
        self.dormant.push(sent);
    }

    /// Returns a flaw if a pending message's callback is missing from `schema` or does not match it.
    pub(crate) fn check_handlers(&self, schema: Option<&Schema>) -> Option<Flaw> {
        let answer = MessageAnswer::because(MessageOutcome::Unknown, "");
        let mut owed = self.since(0).chain(self.dormant.iter().cloned());
        owed.find_map(|sent| {
            let timer = sent.timer(&answer)?;
            let why = match schema.filter(|_| takes_answers(schema, &timer)) {
                Some(schema) => schema_mismatch(schema, &timer)?,
                None => "there is no such timer method".to_owned(),
            };
            let (command, method) = (excerpt(&sent.message.command), excerpt(method_of(&timer)));
            let detail = format!("The answer to `{command}` goes to `{method}`: {why}");
            Some(Flaw::of(Rule::CallbackGone, detail))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message(link: &'static str, command: impl Into<Bytes>) -> Message {
        Message {
            link: link.into(),
            command: command.into(),
            callback: Some(Callback {
                command: br#"refund {"amount":5}"#.into(),
                takes_success: false,
            }),
        }
    }

    #[test]
    fn each_link_has_its_own_order() {
        let mut outbox = Outbox::default();
        for (link, command) in [("a", "first"), ("b", "other"), ("a", "second")] {
            outbox.push(&message(link, command));
        }
        for command in ["first", "second"] {
            let sent = outbox.oldest("a").expect(command);
            assert_eq!(sent.message.command, command);
            outbox.remove(&sent);
        }
        assert_eq!(Vec::from_iter(outbox.links()), ["b"]);
        assert_eq!(outbox.bytes, size(&message("b", "other")));
    }

    #[test]
    fn what_nobody_answers_takes_limited_memory() {
        let (mut outbox, large) = (Outbox::default(), message("a", vec![b'x'; 200_000]));
        (0..100).for_each(|_| outbox.push(&large));
        assert!(outbox.is_overrun());
        assert_eq!(outbox.since(0).count() as u64, MAX_BYTES / size(&large));
    }

    #[test]
    fn a_refused_answer_still_needs_its_timer_method_and_parameters() {
        let mut outbox = Outbox::default();
        outbox.push(&message("a", "deposit {}"));
        let sent = outbox.oldest("a").expect("a message");
        outbox.remove(&sent);
        assert_eq!(outbox.check_handlers(None), None);
        outbox.keep_dormant(sent);
        let fits = |kind: &str, name: &str| {
            let params = format!(r#"[{{"name":"answer"}},{{"name":"{name}"}}]"#);
            let text =
                format!(r#"{{"methods":[{{"name":"refund","kind":"{kind}","params":{params}}}]}}"#);
            let schema = Schema::decode(text.as_bytes()).expect("a schema");
            outbox.check_handlers(Some(&schema)).is_none()
        };
        assert!(fits("timer", "amount"));
        assert!(!fits("timer", "sum") && !fits("command", "amount"));
    }
}
