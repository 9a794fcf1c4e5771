//! Sends commands and queries over the native protocol.
//!
//! A *lane* is a queue with a background task that sends the queued calls in batches. Each fsm has separate lanes for
//! commands and queries.

mod commands;
mod connection;
mod connections;
mod progress;
mod queries;
mod queue;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use bytes::Bytes;
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout_at};

use super::Inner;
use super::retry::GRACE;
use crate::wire::{Answer, MAX_BATCH_BYTES};
use crate::{Applied, AttemptError, ClientError, Problem, Queried, QueryOptions, check_fsm_name};
pub(super) use commands::{Commands, open};
pub(super) use connections::Connections;
pub(super) use queue::{Job, JobResult, Queue};

/// The maximum number of calls queued in a lane. Further callers wait until there is capacity.
const MAX_WAITING: usize = 8192;

type ByFsm<T> = Mutex<BTreeMap<String, mpsc::Sender<Job<T>>>>;

/// A client's lanes, by fsm.
#[derive(Debug, Default)]
pub(super) struct Lanes {
    commands: ByFsm<Applied>,
    /// The lanes for commands that wait on "not yet". These are retried throughout an outage, so they must not share a
    /// batch with commands that have the normal timeout.
    waiting: ByFsm<Applied>,
    queries: ByFsm<Queried>,
}

impl Lanes {
    pub(super) async fn apply(
        &self,
        client: &Arc<Inner>,
        fsm: &str,
        body: &Bytes,
        until: Option<Instant>,
    ) -> JobResult<Applied> {
        let start = |queue| {
            tokio::spawn(Commands::new(client, fsm, queue).run());
        };
        submit(
            until.map_or(&self.commands, |_| &self.waiting),
            client,
            fsm,
            (body, QueryOptions::default(), until),
            start,
            ClientError::Unknown,
        )
        .await
    }

    pub(super) async fn query(
        &self,
        client: &Arc<Inner>,
        fsm: &str,
        body: &Bytes,
        options: QueryOptions,
    ) -> JobResult<Queried> {
        let start = |queue| {
            tokio::spawn(queries::run(Arc::clone(client), fsm.to_owned(), queue));
        };
        submit(
            &self.queries,
            client,
            fsm,
            (body, options, None),
            start,
            ClientError::NoAnswer,
        )
        .await
    }
}

/// Queues a job in the fsm's lane, starting the lane if necessary, and waits for the result.
async fn submit<T>(
    lanes: &ByFsm<T>,
    client: &Inner,
    fsm: &str,
    (body, options, until): (&Bytes, QueryOptions, Option<Instant>),
    start: impl Fn(Queue<T>),
    unanswered: fn(Vec<AttemptError>) -> ClientError,
) -> JobResult<T> {
    // A large body cannot be batched and would delay smaller ones, so fall back to HTTP.
    if body.len() > MAX_BATCH_BYTES {
        return None;
    }
    let lane = {
        let mut lanes = lanes.lock().unwrap_or_else(PoisonError::into_inner);
        match lanes.get(fsm).filter(|lane| !lane.is_closed()) {
            Some(lane) => lane.clone(),
            None => {
                check_fsm_name(fsm).ok()?;
                let (lane, queue) = Queue::new(MAX_WAITING);
                start(queue.ending_when_idle());
                lanes.retain(|_, lane| !lane.is_closed());
                lanes.insert(fsm.to_owned(), lane.clone());
                lane
            }
        }
    };
    let now = Instant::now();
    let (mut job, result) = Job::new(body.clone(), options, now);
    job.waits_until = until;
    let result = async {
        match lane.send(job).await {
            Ok(()) => result.await.ok(),
            Err(_) => Some(None),
        }
    };
    // The lane normally enforces the timeout. This one applies if the lane's runtime has shut down or is blocked.
    let result = timeout_at(
        until.unwrap_or(now).max(now) + client.timeout + 4 * GRACE,
        result,
    )
    .await;
    result
        .ok()
        .flatten()
        .unwrap_or_else(|| Some(Err(unanswered(client.unanswered()))))
}

impl Inner {
    /// Returns the error details for a job whose background task produced no result.
    pub(super) fn unanswered(&self) -> Vec<AttemptError> {
        vec![self.connections.attempt(
            self.current(),
            "the client's background task has stopped or is not responding",
        )]
    }
}

/// Converts a protocol answer to the caller's result.
fn applied(answer: Answer) -> Result<Applied, ClientError> {
    let replayed = matches!(answer, Answer::Replayed(..));
    match answer {
        Answer::Ok(index, reply) | Answer::Replayed(index, reply) => Ok(Applied {
            index,
            reply,
            replayed,
        }),
        Answer::Refused(index, reply) => Err(ClientError::Problem(Box::new(Problem {
            index: (index > 0).then_some(index),
            ..Problem::refused(reply.into())
        }))),
        Answer::Failed(problem) => Err(ClientError::Problem(problem)),
        Answer::Forgotten(_) => Err(ClientError::Forgotten),
    }
}
