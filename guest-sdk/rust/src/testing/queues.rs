//! Queues the messages that a machine sends in a harness, and lets the test answer them.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use serde::Serialize;

use super::{Failure, Firing, Harness, Machine, Value, json, parsed};
use crate::Error;
use crate::messages::{Answer, Outcome};
use crate::methods::native::{self, Callback, Effect};
use crate::methods::timer::with_answer;
use crate::methods::{Kind, Signature};

/// The maximum size of a result, reason or body that a node includes in an answer.
const MAX_ANSWER_BYTES: usize = 64 << 10;

/// The 4xx HTTP statuses that a node retries.
const RETRIED: [u16; 7] = [401, 403, 408, 409, 425, 429, 499];

/// A sent message that is awaiting its answer in a unit test.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Message {
    /// The name of the link that the message was sent on.
    pub link: String,
    /// The receiver's method.
    pub method: String,
    /// The arguments, as an object keyed by parameter name.
    pub arguments: Value,
    /// The message id, which the answer will also carry.
    pub id: String,
    pub(super) command: String,
    callback: Option<Callback>,
}

/// The messages of all links, in the order of sending.
#[derive(Debug, Clone, Default)]
pub(super) struct Queues {
    pub(super) messages: VecDeque<Message>,
    sent: u64,
    /// The link and the dormant timer's command for each answer whose callback failed.
    failed_callbacks: Vec<(String, String)>,
    full_links: BTreeSet<String>,
    /// The timers that last failed because a queue was full, each with the link of that queue.
    pub(super) blocked: BTreeMap<Vec<u8>, String>,
}

impl Queues {
    /// Fails if the effects of a call send on a link whose queue is full.
    pub(super) fn check_space(
        &mut self,
        effects: &[Effect],
        timer: Option<&[u8]>,
    ) -> Result<(), Failure> {
        for effect in effects {
            if let Effect::Send { link, .. } = effect
                && self.full_links.contains(link)
            {
                self.blocked
                    .extend(timer.map(|command| (command.to_vec(), link.clone())));
                return Err(Failure::NotYet(format!("coracle/links/{link}")));
            }
        }
        Ok(())
    }

    pub(super) fn push(&mut self, link: String, command: String, callback: Option<Callback>) {
        self.sent += 1;
        let (method, arguments) = split(&command);
        self.messages.push_back(Message {
            link,
            method: method.to_owned(),
            arguments: parsed(arguments),
            id: format!("msg_{:032x}", self.sent),
            command,
            callback,
        });
    }

    /// Returns whether the timer is a failed callback, which is retained until it succeeds.
    pub(super) fn is_failed_callback(&self, timer: &str) -> bool {
        self.failed_callbacks.iter().any(|entry| entry.1 == timer)
    }

    pub(super) fn remove_failed_callback(&mut self, timer: &str) {
        self.failed_callbacks.retain(|entry| entry.1 != timer);
    }

    /// Rejects an upgrade if `methods` lacks a callback that a pending message or answer needs.
    pub(super) fn check_upgrade(&self, methods: &[&Signature]) -> Result<(), Error> {
        let awaited = self
            .messages
            .iter()
            .filter_map(|message| message.callback.as_ref());
        let calls = awaited
            .map(|callback| &callback.command)
            .chain(self.failed_callbacks.iter().map(|entry| &entry.1));
        for (name, _) in calls.map(|call| split(call)) {
            if !methods
                .iter()
                .any(|method| method.name == name && method.kind == Kind::Timer)
            {
                return Err(Error::new(format!(
                    "a pending answer still needs the timer method `{name}`: keep that method"
                )));
            }
        }
        Ok(())
    }
}

fn split(call: &str) -> (&str, &str) {
    call.split_once(' ')
        .expect("an encoded call must include arguments")
}

impl<M: Machine> Harness<M> {
    /// Returns the unanswered messages in the order of sending. A harness accepts messages on any link name.
    pub fn messages(&self) -> Vec<Message> {
        self.queues.messages.clone().into()
    }

    /// Simulates a full queue. While it is full, a call that sends on the link is rolled back with [`Failure::NotYet`],
    /// and a timer that does so becomes dormant.
    pub fn set_queue_full(&mut self, link: &str, full: bool) {
        if full {
            self.queues.full_links.insert(link.to_owned());
        } else if self.queues.full_links.remove(link) {
            let blocked = &self.queues.blocked;
            self.timers.revive_if(|command| {
                blocked
                    .get(command.as_bytes())
                    .is_some_and(|other| other == link)
            });
        }
    }

    /// Answers the oldest message on a link, and runs the sender's callback if one is registered for the outcome.
    ///
    /// # Errors
    /// Fails if the callback fails. The answer is then retained as a dormant timer.
    ///
    /// # Panics
    /// Panics if the link has no unanswered message.
    #[track_caller]
    pub fn answer(&mut self, link: &str, answer: Answer) -> Result<(), Failure> {
        let messages = &mut self.queues.messages;
        let at = messages.iter().position(|message| message.link == link);
        let Some(Message {
            link, id, callback, ..
        }) = at.and_then(|at| messages.remove(at))
        else {
            panic!("the link {link:?} has no message to answer");
        };
        let Some(callback) = callback.filter(|callback| callback.takes_success || !answer.is_ok())
        else {
            return Ok(());
        };
        let (method, arguments) = split(&callback.command);
        let arguments = with_answer(arguments, &answer.into_json(&link, &id));
        // First deliver older answers whose callbacks failed and were rescheduled by an upgrade.
        self.fire_through(|harness, command| harness.queues.is_failed_callback(command));
        self.call_back(link, format!("{method} {arguments}"))
    }

    /// Retries the failed callbacks of a link, as `coracle fsm link --retry` does. Other dormant timers fire again in
    /// [`advance`](Self::advance).
    ///
    /// # Errors
    /// Returns the failure of the first callback that fails again.
    pub fn retry_answers(&mut self, link: &str) -> Result<(), Failure> {
        let mut first = Ok(());
        self.timers.revive();
        for (link, command) in Vec::from_iter(
            self.queues
                .failed_callbacks
                .extract_if(.., |entry| entry.0 == link),
        ) {
            self.timers.cancel(&command);
            first = first.and(self.call_back(link, command));
        }
        first
    }

    fn call_back(&mut self, link: String, command: String) -> Result<(), Failure> {
        let timer = Firing::at(self.now());
        let ran = self.run(command.as_bytes(), Some(timer));
        if ran.is_err() {
            self.timers.keep_dormant(command.clone(), timer);
            self.queues.failed_callbacks.push((link, command));
        }
        ran.map(drop)
    }
}

impl Answer {
    /// Creates a successful answer with the given result, for unit tests.
    pub fn ok(result: impl Serialize) -> Self {
        Self::of_call(Ok(native::json(&result)))
    }

    /// Creates the answer of a receiver that refused the message, for unit tests.
    pub fn refused(reason: &str) -> Self {
        Self::new(Outcome::Refused, reason)
    }

    /// Creates the answer of a receiver that could not process the message, for unit tests.
    pub fn failed(reason: &str) -> Self {
        Self::new(Outcome::Failed, reason)
    }

    /// Creates the answer to a message that may or may not have been applied, for unit tests.
    pub fn unknown(reason: &str) -> Self {
        Self::new(Outcome::Unknown, reason)
    }

    /// Creates the answer for a webhook's HTTP response, for unit tests. A status that a node would retry produces
    /// `Outcome::Unknown`, as it does after the last attempt.
    pub fn response(status: u16, body: &str) -> Self {
        let reason = format!("the server has answered {status}");
        let answer = match status {
            200..300 => Self::ok(()),
            400..500 if !RETRIED.contains(&status) => Self::refused(&reason),
            _ => Self::unknown(&reason),
        };
        Self {
            status,
            body: body.to_owned(),
            ..answer
        }
    }

    pub(super) fn of_call(called: Result<String, Failure>) -> Self {
        match called {
            Ok(result) => Self {
                result,
                ..Self::new(Outcome::Ok, "")
            },
            Err(Failure::Refused(reason)) => Self::refused(&reason),
            Err(Failure::NotYet(topic)) => Self::refused(&format!("not yet: {topic}")),
            Err(Failure::BadCall(why)) => Self::refused(&format!("bad call: {why}")),
            // A node hides the details from the sender. The panic handler has already printed them.
            Err(Failure::Trap(_)) => Self::failed("the receiver's method has failed: trap"),
        }
    }

    fn into_json(mut self, link: &str, id: &str) -> String {
        // Check the depth limit with two extra levels, which the callback's arguments will add.
        let is_json = format!("[[{}]]", self.result).parse::<Value>().is_ok();
        if self.result.len() > MAX_ANSWER_BYTES || !is_json {
            (self.result, self.truncated) = ("null".to_owned(), true);
        }
        for text in [&mut self.reason, &mut self.body] {
            if text.len() > MAX_ANSWER_BYTES {
                *text = String::from_utf8_lossy(&text.as_bytes()[..MAX_ANSWER_BYTES]).into_owned();
                self.truncated = true;
            }
        }
        let others = json!({
            "link": link, "id": id, "outcome": self.outcome, "reason": self.reason,
            "status": self.status, "body": self.body, "truncated": self.truncated,
        });
        format!(r#"{{"result":{},{}"#, self.result, &others.to_string()[1..])
    }
}
