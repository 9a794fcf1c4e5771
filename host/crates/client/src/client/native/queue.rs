//! Queues commands or queries for a background sender task (lane), and groups them into batches.

use std::time::Duration;

use bytes::Bytes;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, timeout, timeout_at};

use crate::wire::{MAX_BATCH, MAX_BATCH_BYTES};
use crate::{ClientError, QueryOptions};

/// How long a job may wait for its batch to fill while other batches are in flight.
const BATCH_DELAY: Duration = Duration::from_millis(2);
/// The maximum difference between the arrival times of jobs in a batch, which share one deadline.
const MAX_BATCH_SPAN: Duration = Duration::from_millis(250);
/// The idle time after which a lane stops.
const LANE_IDLE_TIMEOUT: Duration = Duration::from_secs(60);

/// The result of a job. `None` means that the job was not applied and must fall back to HTTP.
pub(in crate::client) type JobResult<T> = Option<Result<T, ClientError>>;

/// A command or query, and the channel for its result.
#[derive(Debug)]
pub(in crate::client) struct Job<T> {
    pub(super) body: Bytes,
    pub(super) options: QueryOptions,
    pub(super) queued_at: Instant,
    pub(super) waits_until: Option<Instant>,
    caller: oneshot::Sender<JobResult<T>>,
}

impl<T> Job<T> {
    pub(in crate::client) fn new(
        body: Bytes,
        options: QueryOptions,
        queued_at: Instant,
    ) -> (Self, oneshot::Receiver<JobResult<T>>) {
        let (caller, result) = oneshot::channel();
        (
            Self {
                body,
                options,
                queued_at,
                waits_until: None,
                caller,
            },
            result,
        )
    }

    pub(super) fn is_wanted(&self) -> bool {
        !self.caller.is_closed()
    }

    pub(super) fn complete(self, result: JobResult<T>) {
        // The caller may have stopped waiting.
        let _ = self.caller.send(result);
    }
}

/// The unsent jobs of a lane.
#[derive(Debug)]
pub(in crate::client) struct Queue<T> {
    receiver: mpsc::Receiver<Job<T>>,
    /// The oldest jobs, which have already been taken from the channel.
    buffered: Vec<Job<T>>,
    ends_when_idle: bool,
}

impl<T> Queue<T> {
    pub(in crate::client) fn new(capacity: usize) -> (mpsc::Sender<Job<T>>, Self) {
        let (lane, receiver) = mpsc::channel(capacity);
        (
            lane,
            Self {
                receiver,
                buffered: Vec::new(),
                ends_when_idle: false,
            },
        )
    }

    pub(super) fn ending_when_idle(self) -> Self {
        Self {
            ends_when_idle: true,
            ..self
        }
    }

    /// Waits for a batch of up to `max_jobs` jobs. Returns `None` once the queue is closed and empty. This method is
    /// cancel safe.
    pub(super) async fn next(
        &mut self,
        max_jobs: usize,
        has_batches_in_flight: bool,
    ) -> Option<Vec<Job<T>>> {
        while self.buffered.is_empty() {
            match timeout(LANE_IDLE_TIMEOUT, self.receive()).await {
                Ok(false) => return None,
                Err(_) if self.ends_when_idle => self.receiver.close(),
                _ => {}
            }
        }
        // Callers that were woken by the same response tend to submit together. Yield so that they share a batch.
        while self.buffered.len() < max_jobs {
            tokio::task::yield_now().await;
            if self.receiver.is_empty() || !self.receive().await {
                break;
            }
        }
        if has_batches_in_flight {
            let until = self.buffered[0].queued_at + BATCH_DELAY;
            let fill = async { while self.buffered.len() < max_jobs && self.receive().await {} };
            let _timed_out = timeout_at(until, fill).await;
        }
        Some(self.take(max_jobs))
    }

    /// Closes the queue and returns the remaining jobs.
    pub(super) fn close(&mut self) -> Vec<Job<T>> {
        self.receiver.close();
        self.buffered
            .extend(std::iter::from_fn(|| self.receiver.try_recv().ok()));
        std::mem::take(&mut self.buffered)
    }

    async fn receive(&mut self) -> bool {
        self.receiver.recv_many(&mut self.buffered, MAX_BATCH).await > 0
    }

    fn take(&mut self, max_jobs: usize) -> Vec<Job<T>> {
        let (first, mut bytes) = (&self.buffered[0], 0);
        let latest = first.queued_at + MAX_BATCH_SPAN;
        let fits = |job: &&Job<T>| {
            bytes += job.body.len();
            bytes <= MAX_BATCH_BYTES && job.options == first.options && job.queued_at <= latest
        };
        let count = self.buffered.iter().take(max_jobs).take_while(fits).count();
        self.buffered.drain(..count.max(1)).collect()
    }
}
