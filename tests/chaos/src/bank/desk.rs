//! Makes calls on behalf of one caller, and records each call with its response.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use serde_json::json;

use super::library::{Library, Request};
use super::notes::{
    Answer, Command, Entry, Freshness, Heard, Note, Notebook, Order, Page, Query, Statement,
    Watched,
};
use crate::failure::Failure;
use crate::timeline::Timeline;

/// The maximum number of attempts with one idempotency key before the outcome counts as unknown.
const MAX_ATTEMPTS: u32 = 4;

/// How a command is sent.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Way {
    /// The order's id is the idempotency key, if the library takes one.
    pub(super) keyed: bool,
    /// The command was acknowledged before.
    pub(super) again: bool,
    pub(super) wait_seconds: u64,
}

/// A caller that records its calls. Clones share the same identity.
#[derive(Debug, Clone)]
pub(super) struct Desk {
    /// The name of the caller's token.
    pub(super) name: &'static str,
    notebook: Notebook,
    timeline: Timeline,
    orders: Arc<AtomicU64>,
    reached: Arc<AtomicU64>,
}

impl Desk {
    pub(super) fn new(name: &'static str, notebook: &Notebook, timeline: &Timeline) -> Self {
        Self {
            name,
            notebook: notebook.clone(),
            timeline: timeline.clone(),
            orders: Arc::default(),
            reached: Arc::default(),
        }
    }

    /// Returns the highest index at which this client completed its task.
    pub(super) fn reached(&self) -> u64 {
        self.reached.load(Ordering::Relaxed)
    }

    pub(super) fn reach(&self, index: u64) {
        self.reached.fetch_max(index, Ordering::Relaxed);
    }

    /// Returns an empty order with a new id.
    pub(super) fn order(&self) -> Order {
        let number = self.orders.fetch_add(1, Ordering::Relaxed);
        Order {
            id: format!("{}-{number}", self.name),
            ..Order::default()
        }
    }

    pub(super) fn command(
        &self,
        library: &mut dyn Library,
        method: &str,
        order: &Order,
        way: Way,
    ) -> Result<Answer<Entry>, Failure> {
        let key = (way.keyed && library.takes_keys()).then_some(order.id.as_str());
        let mut attempt = || {
            library.ask(Request::Command {
                method,
                arguments: json!(order),
                wait_seconds: way.wait_seconds,
                key,
            })
        };
        let begin = self.timeline.now();
        let mut answer = attempt()?;
        for _ in 1..MAX_ATTEMPTS {
            if key.is_none() || way.wait_seconds > 0 || !matches!(answer, Answer::Unknown { .. }) {
                break;
            }
            answer = match attempt()? {
                // This attempt was not applied, but the outcome of earlier attempts is still unknown.
                Answer::NotApplied { code } => Answer::Unknown { code },
                answer => answer,
            };
        }
        let answer = answer.typed()?;
        self.notebook.write(&Note::Command(Command {
            client: self.name.to_owned(),
            begin,
            end: self.timeline.now(),
            method: method.to_owned(),
            order: order.clone(),
            again: way.again,
            answer: answer.clone(),
        }));
        Ok(answer)
    }

    pub(super) fn statement(
        &self,
        library: &mut dyn Library,
        freshness: Freshness,
        scribble: bool,
    ) -> Result<Answer<Statement>, Failure> {
        let begin = self.timeline.now();
        let answer = library.ask(Request::Query {
            method: "statement",
            arguments: json!({ "scribble": scribble }),
            freshness,
        });
        let answer = answer?.typed()?;
        self.notebook.write(&Note::Query(Query {
            client: self.name.to_owned(),
            begin,
            end: self.timeline.now(),
            freshness,
            answer: answer.clone(),
        }));
        Ok(answer)
    }

    /// Reads the whole journal.
    pub(super) fn journal(
        &self,
        library: &mut dyn Library,
        freshness: Freshness,
    ) -> Result<(), String> {
        let mut after = 0;
        loop {
            let answer = library.ask(Request::Query {
                method: "journal",
                arguments: json!({ "after": after }),
                freshness,
            });
            let answer = answer.and_then(Answer::typed::<(usize, Vec<Entry>)>);
            let (index, (length, entries)) = match answer.map_err(|error| error.to_string())? {
                Answer::Done { index, value } => (index, value),
                other => return Err(format!("{other:?}")),
            };
            let read = after + entries.len();
            self.notebook.write(&Note::Page(Page {
                index,
                length,
                after,
                entries,
            }));
            if read >= length {
                return Ok(());
            }
            after = read;
        }
    }

    pub(super) fn heard(&self, heard: Heard) {
        self.notebook.write(&Note::Watched(Watched {
            client: self.name.to_owned(),
            at: self.timeline.now(),
            heard,
        }));
    }
}
