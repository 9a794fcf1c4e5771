//! The messages that a machine in a harness has sent, and the answers that a test gives them.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use serde::Serialize;

use super::{Failure, Firing, Harness, Machine, Value, json, parsed};
use crate::Error;
use crate::messages::{Answer, Outcome};
use crate::methods::native::{self, Callback, Effect};
use crate::methods::timer::with_answer;
use crate::methods::{Kind, Signature};

/// The most bytes of a result, reason or body that a node passes on.
const MAX_ANSWER_BYTES: usize = 64 << 10;

/// The statuses from 400 to 499 after which a node tries again.
const RETRIED: [u16; 6] = [401, 403, 408, 409, 425, 429];

/// In unit tests: a message that has no answer yet.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Message {
    /// The name of its link.
    pub link: String,
    /// What it calls.
    pub method: String,
    /// By their names.
    pub arguments: Value,
    /// The id that its answer will have.
    pub id: String,
    pub(super) command: String,
    callback: Option<Callback>,
}

/// The messages of all links, in the order of sending.
#[derive(Debug, Clone, Default)]
pub(super) struct Queues {
    pub(super) messages: VecDeque<Message>,
    sent: u64,
    /// The link and the dormant timer of each answer whose method has not succeeded.
    kept: Vec<(String, String)>,
    full_links: BTreeSet<String>,
    /// The timers whose last firing has found a queue full, with the link of that queue.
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

    /// Whether this timer brings an answer, which stays until its method succeeds.
    pub(super) fn keeps_answer(&self, timer: &str) -> bool {
        self.kept.iter().any(|it| it.1 == timer)
    }

    pub(super) fn forget_answer(&mut self, timer: &str) {
        self.kept.retain(|it| it.1 != timer);
    }

    /// Refuses an upgrade to these methods, if an answer would find none.
    pub(super) fn check_upgrade(&self, methods: &[&Signature]) -> Result<(), Error> {
        let awaited = self.messages.iter().filter_map(|it| it.callback.as_ref());
        let calls = awaited
            .map(|it| &it.command)
            .chain(self.kept.iter().map(|it| &it.1));
        for (name, _) in calls.map(|it| split(it)) {
            if !methods
                .iter()
                .any(|it| it.name == name && it.kind == Kind::Timer)
            {
                return Err(Error::new(format!(
                    "an answer still needs the timer method `{name}`: keep it"
                )));
            }
        }
        Ok(())
    }
}

fn split(call: &str) -> (&str, &str) {
    call.split_once(' ').expect("the SDK writes arguments")
}

impl<M: Machine> Harness<M> {
    /// The messages that have no answer yet, in their order. Every link exists here.
    pub fn messages(&self) -> Vec<Message> {
        self.queues.messages.clone().into()
    }

    /// While a queue is full, a call that sends on its link is undone with [`Failure::NotYet`], and a timer is dormant.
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

    /// Answers the oldest message of a link, and calls the method that the sender has named for this outcome.
    ///
    /// # Errors
    /// That method has not succeeded. The answer stays as a dormant timer.
    ///
    /// # Panics
    /// The link has no message.
    #[track_caller]
    pub fn answer(&mut self, link: &str, answer: Answer) -> Result<(), Failure> {
        let messages = &mut self.queues.messages;
        let at = messages.iter().position(|it| it.link == link);
        let Some(Message {
            link, id, callback, ..
        }) = at.and_then(|at| messages.remove(at))
        else {
            panic!("the link {link:?} has no message to answer");
        };
        let Some(callback) = callback.filter(|it| it.takes_success || !answer.is_ok()) else {
            return Ok(());
        };
        let (method, arguments) = split(&callback.command);
        let arguments = with_answer(arguments, &answer.into_json(&link, &id));
        // Older answers that an upgrade has made due again come first.
        self.fire_through(|harness, command| harness.queues.keeps_answer(command));
        self.call_back(link, format!("{method} {arguments}"))
    }

    /// Calls the methods of the answers that have stayed, as `coracle fsm link --retry` does. The other dormant
    /// timers fire again in [`advance`](Self::advance).
    ///
    /// # Errors
    /// The first of those that stay again.
    pub fn retry_answers(&mut self, link: &str) -> Result<(), Failure> {
        let mut first = Ok(());
        self.timers.revive();
        for (link, command) in Vec::from_iter(self.queues.kept.extract_if(.., |it| it.0 == link)) {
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
            self.queues.kept.push((link, command));
        }
        ran.map(drop)
    }
}

impl Answer {
    /// In unit tests: the receiver's method has returned this.
    pub fn ok(result: impl Serialize) -> Self {
        Self::of_call(Ok(native::json(&result)))
    }

    /// In unit tests: the receiver has said no.
    pub fn refused(reason: &str) -> Self {
        Self::new(Outcome::Refused, reason)
    }

    /// In unit tests: the receiver could not take the message.
    pub fn failed(reason: &str) -> Self {
        Self::new(Outcome::Failed, reason)
    }

    /// In unit tests: the message may be applied.
    pub fn unknown(reason: &str) -> Self {
        Self::new(Outcome::Unknown, reason)
    }

    /// In unit tests: a hook's server has responded so. A status that a node would retry is unknown, as after the last try.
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
            // A node does not tell the sender the details. The panic has printed them.
            Err(Failure::Trap(_)) => Self::failed("the receiver's method has failed: trap"),
        }
    }

    fn into_json(mut self, link: &str, id: &str) -> String {
        // Within two lists it is as deep as among the arguments.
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
