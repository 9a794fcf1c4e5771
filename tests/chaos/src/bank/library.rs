//! The interface through which the bank's clients use a client library, and its Rust implementation.

use std::fmt::Debug;
use std::time::Duration;

use coracle_client::{
    Called, Client, ClientError, Consistency, Fsm, Outcome, QueryOptions, Watch, WatchFrom,
    exact_code,
};
use serde::Serialize;
use serde_json::Value;
use tokio::runtime::Handle;

use super::BANK;
use super::notes::{Answer, Freshness};
use crate::cluster::endpoint;
use crate::failure::Failure;

/// The timeout of a call, including retries but excluding requested waits.
pub(super) const CALL_TIMEOUT: Duration = Duration::from_secs(3);

/// How long a watcher listens before it looks whether the run is over.
pub(super) const LISTEN_TIMEOUT: Duration = Duration::from_millis(100);

/// The topic of the journal's entries.
pub(super) const TOPIC: &str = "entry";

/// The code of a call that has reached no node.
pub(super) const UNREACHABLE: &str = "unreachable";

#[derive(Debug, Serialize)]
#[serde(tag = "call", rename_all = "snake_case")]
pub(super) enum Request<'a> {
    Command {
        method: &'a str,
        arguments: Value,
        wait_seconds: u64,
        key: Option<&'a str>,
    },
    Query {
        method: &'a str,
        arguments: Value,
        freshness: Freshness,
    },
    /// Begins a watch of [`TOPIC`], in place of the last one.
    Watch { index: u64 },
    /// Asks for the next event of the watch; "not yet" after [`LISTEN_TIMEOUT`].
    Next,
}

pub(super) trait Library: Debug + Send {
    /// Performs a request. Returns `Err` only if the library itself is broken.
    fn ask(&mut self, request: Request<'_>) -> Result<Answer<Value>, Failure>;

    /// Returns true if the caller may give a command an idempotency key.
    fn takes_keys(&self) -> bool;
}

/// The adapter for `coracle-client`.
#[derive(Debug)]
pub(super) struct Rust {
    runtime: Handle,
    bank: Fsm,
    watch: Option<Watch>,
}

impl Rust {
    /// Creates a client that tries these nodes in order. A client of a single node does not retry.
    pub(super) fn of(
        runtime: &Handle,
        ids: &[u64],
        token: &str,
        native: bool,
    ) -> Result<Box<dyn Library>, Failure> {
        let endpoints: Result<_, _> = ids.iter().map(|id| endpoint(*id).parse()).collect();
        let endpoints = endpoints.map_err(|error| Failure::harness("make a client", error))?;
        let client = Client::builder(endpoints)
            .token(token)
            .timeout(CALL_TIMEOUT)
            .retries(ids.len() > 1)
            .native(native)
            .build()
            .map_err(|error| Failure::harness("make a client", error))?;
        Ok(Box::new(Self {
            runtime: runtime.clone(),
            bank: client.fsm(BANK),
            watch: None,
        }))
    }

    async fn call(&mut self, request: Request<'_>) -> Result<Answer<Value>, ClientError> {
        let done = |Called { index, value, .. }| Answer::Done { index, value };
        match request {
            Request::Command {
                method,
                arguments,
                wait_seconds,
                key,
            } => {
                let bank = self.bank.waiting(Duration::from_secs(wait_seconds));
                match key {
                    Some(key) => bank.command_with_key(method, arguments, key).await,
                    None => bank.command(method, arguments).await,
                }
                .map(done)
            }
            Request::Query {
                method,
                arguments,
                freshness,
            } => {
                let asked = self.bank.query(method, arguments, options(freshness));
                asked.await.map(done)
            }
            Request::Watch { index } => {
                self.watch = None;
                self.watch = Some(self.bank.watch(&[TOPIC], WatchFrom::Index(index)).await?);
                let value = Value::Null;
                Ok(Answer::Done { index, value })
            }
            Request::Next => {
                let none = || ClientError::Request("no watch has begun".to_owned());
                let next = self.watch.as_mut().ok_or_else(none)?.next();
                let Ok(event) = tokio::time::timeout(LISTEN_TIMEOUT, next).await else {
                    return Ok(Answer::NotYet { index: None });
                };
                event.map(|event| Answer::Done {
                    index: event.index,
                    value: event.data,
                })
            }
        }
    }
}

impl Library for Rust {
    fn ask(&mut self, request: Request<'_>) -> Result<Answer<Value>, Failure> {
        let answer = self.runtime.clone().block_on(self.call(request));
        Ok(answer.unwrap_or_else(|error| failed(&error)))
    }

    fn takes_keys(&self) -> bool {
        true
    }
}

fn options(freshness: Freshness) -> QueryOptions {
    let (consistency, min_index) = match freshness {
        Freshness::Linearizable => (Consistency::Linearizable, None),
        Freshness::Leader => (Consistency::Leader, None),
        Freshness::Stale(index) => (Consistency::Stale, Some(index)),
    };
    QueryOptions {
        consistency,
        min_index,
        max_staleness: None,
    }
}

fn failed(error: &ClientError) -> Answer<Value> {
    let index = error.problem().and_then(|problem| problem.index);
    let code = match error {
        ClientError::Unreachable(_) => UNREACHABLE,
        _ => error.exact_code().unwrap_or("no-answer"),
    };
    let code = code.to_owned();
    match error.outcome() {
        Outcome::Applied if code == exact_code::NOT_YET => Answer::NotYet { index },
        Outcome::Applied if code == "refused" => Answer::Refused { index },
        Outcome::NotApplied => Answer::NotApplied { code },
        _ => Answer::Unknown { code },
    }
}
