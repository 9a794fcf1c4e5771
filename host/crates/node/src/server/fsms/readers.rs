//! Runs the driver's readers as pool actors. An fsm has one reader per *lane*, and uses further lanes only under load,
//! because each lane's query instance must apply every command.
//!
//! A *reader* answers queries on its own instance of the plugin, the *query instance*, which repeats the fsm's commands
//! to stay current. Lanes let several queries run in parallel.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use coracle_contract::Reply;
use coracle_driver::fsm::{Clocks, QueryError, Reader};
use coracle_proto::{GroupId, Index};
use prometheus_client::metrics::histogram::Histogram;
use ring::rand::{SecureRandom as _, SystemRandom};
use tokio::sync::oneshot;

use super::Batch;
use super::pool::{Actor, processor_time};
use crate::server::clock::Clock;
use crate::server::cluster::ClusterView;

/// The maximum number of query batches per turn of a reader.
const QUERIES_PER_TURN: usize = 64;

/// The time limit of a batch. At this limit or at `BATCH_REPLY_BYTES`, the batch returns the replies it has.
const BATCH_TIME: Duration = Duration::from_millis(10);
const BATCH_REPLY_BYTES: usize = 1 << 20;

/// The expected wait above which a lane counts as busy.
pub(super) const BUSY_THRESHOLD: Duration = Duration::from_millis(5);

/// The load of one lane of an fsm.
#[derive(Debug, Clone, Default)]
pub(super) struct Load(Arc<Mutex<Backlog>>);

#[derive(Debug, Default)]
struct Backlog {
    queries: u32,
    /// The moving average of the processor time per batch.
    mean_batch_time: Duration,
    /// The start time of the running batch.
    began: Option<Instant>,
}

/// A guard that counts toward a lane's load until it is dropped.
#[derive(Debug)]
pub(super) struct LoadGuard(Load);

impl Load {
    /// Estimates the wait of a new query. A running query is assumed to need as long again as it has taken so far.
    pub(super) fn wait(&self) -> Duration {
        let backlog = self.backlog();
        let running = backlog
            .began
            .map(|start| start.elapsed())
            .unwrap_or_default();
        running.max(backlog.mean_batch_time * backlog.queries)
    }

    pub(super) fn count(&self) -> LoadGuard {
        self.backlog().queries += 1;
        LoadGuard(self.clone())
    }

    fn measure<T>(&self, answer: impl FnOnce() -> T) -> T {
        self.backlog().began = Some(Instant::now());
        let (before, answered) = (processor_time(), answer());
        let took = processor_time().saturating_sub(before);
        let mut backlog = self.backlog();
        (backlog.mean_batch_time, backlog.began) = ((backlog.mean_batch_time * 7 + took) / 8, None);
        answered
    }

    fn backlog(&self) -> MutexGuard<'_, Backlog> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for LoadGuard {
    fn drop(&mut self) {
        self.0.backlog().queries -= 1;
    }
}

/// A batch of queries sent to a reader.
#[derive(Debug)]
pub(crate) struct Query {
    pub(super) lane: LoadGuard,
    pub(crate) received_at: Instant,
    pub(crate) min_index: Index,
    pub(crate) queries: Batch,
    pub(crate) answer: oneshot::Sender<Vec<Result<(Index, Reply), QueryError>>>,
}

/// A group's reader in one lane.
#[derive(Debug, Clone)]
pub(crate) struct ReaderActor {
    group: GroupId,
    reader: Reader,
    pub(super) cluster: Arc<ClusterView>,
    clock: Clock,
    times: Histogram,
}

impl ReaderActor {
    pub(crate) fn new(
        group: GroupId,
        reader: Reader,
        cluster: Arc<ClusterView>,
        times: Histogram,
    ) -> Self {
        Self {
            group,
            reader,
            cluster,
            clock: Clock::start(),
            times,
        }
    }

    fn run_queries(&mut self, query: &Query) -> Vec<Result<(Index, Reply), QueryError>> {
        let (bodies, caller) = &query.queries;
        let (began, caller) = (self.clock.now(), caller.as_deref().map(str::as_bytes));
        let (mut results, mut bytes) = (Vec::with_capacity(bodies.len()), 0);
        for body in bodies.iter() {
            let now = Clocks {
                monotonic: self.clock.now(),
                wall: self.cluster.time.now(),
            };
            let mut seed = [0; 32];
            if SystemRandom::new().fill(&mut seed).is_err() {
                let reason = "the operating system provides no random numbers".into();
                results.push(Err(QueryError::Unavailable { reason }));
                break;
            }
            let result = match results.last() {
                None => self.reader.query(now, seed, query.min_index, body, caller),
                Some(Ok(_))
                    if bytes < BATCH_REPLY_BYTES && now.monotonic.since(began) < BATCH_TIME =>
                {
                    self.reader
                        .query_too(now, seed, query.min_index, body, caller)
                }
                Some(_) => break,
            };
            if let Ok((_, Reply::Ok(reply) | Reply::Refused(reply))) = &result {
                bytes += reply.len();
            }
            results.push(result);
        }
        results
    }

    fn answer(&mut self, query: Query) {
        if query.answer.is_closed() {
            return;
        }
        let (before, began) = (self.reader.status(), Instant::now());
        let results = query.lane.0.measure(|| self.run_queries(&query));
        if self.group != GroupId::SYSTEM {
            let now = self.reader.status();
            let mut used = (results.len() as u64, now.fuel - before.fuel);
            if now.failed_queries > before.failed_queries {
                // The fuel of a trapped query is unknown, so charge at least one unit per nanosecond.
                used.1 = used
                    .1
                    .max(u64::try_from(began.elapsed().as_nanos()).unwrap_or(u64::MAX));
            }
            self.cluster.usage.charge(self.group, used);
        }
        self.times
            .observe(query.received_at.elapsed().as_secs_f64());
        // The client may have gone meanwhile.
        let _ = query.answer.send(results);
    }
}

impl Actor for ReaderActor {
    type Message = Query;

    fn handle(&mut self, queries: &mut VecDeque<Query>) -> bool {
        let count = queries.len().min(QUERIES_PER_TURN);
        queries.drain(..count).for_each(|query| self.answer(query));
        false
    }

    // Dropping the queries closes their channels, which notifies the callers.
    fn end(&mut self, _: VecDeque<Query>) {}
}
