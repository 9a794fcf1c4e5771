//! The fsms that this node runs: for each a worker, which applies the log, and a reader, which answers
//! queries. They run on pools of threads.

mod bundles;
pub(super) mod freshness;
pub(super) mod machines;
pub(super) mod pool;
pub(super) mod quarantines;
pub(super) mod workers;

use std::collections::BTreeMap;
use std::num::NonZero;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant as StdInstant};

use bytes::Bytes;
use coracle_client::Code;
use coracle_contract::Reply;
use coracle_driver::divergence::Testimony;
use coracle_driver::fsm::{Published, QueryError};
use coracle_driver::task::Task;
use coracle_proto::{GroupId, Index};
use coracle_runtime::{STACK_BYTES, Urgency};
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout_at};

use super::alarm::Alarm;
use super::calls::failure::{Failure, Why};
use super::fsms::pool::{Pool, Threads};
use super::fsms::workers::{Query, ReaderActor, ReaderTask, WorkerActor};

/// Queries that came together, and who asks them.
pub(super) type Queries = (Arc<[Bytes]>, Option<String>);

/// The index that a query has seen, and its reply.
pub(super) type Found = Result<(Index, Bytes), Failure>;

/// Fsms that apply commands, or answer queries, at the same time. More of them wait for each other.
const MAX_THREADS: usize = 512;

/// Tasks that may wait for one worker. The node asks for no more than its own limits allow; this
/// is far above them.
const MAX_WAITING_TASKS: usize = 1 << 20;

/// Queries that may wait for one fsm's reader.
const MAX_WAITING_QUERIES: usize = 4096;

/// How often readers are asked whether they are idle.
const SWEEP_INTERVAL: Duration = Duration::from_secs(30);

#[derive(Debug)]
pub(super) struct Fsms {
    /// Group 0 has a thread of its own, which no tenant can hold up.
    system: Pool<WorkerActor>,
    workers: Pool<WorkerActor>,
    readers: Pool<ReaderActor>,
    /// What can be asked of the workers without waiting for their turn.
    published: Mutex<BTreeMap<GroupId, Published>>,
    /// Looked up once: the system reads several files for it.
    processors: usize,
}

impl Fsms {
    /// None runs yet.
    pub(super) fn new(alarm: &Alarm) -> Self {
        let threads = |name, limit, urgency| Threads {
            name,
            limit,
            stack: STACK_BYTES,
            urgency,
        };
        Self {
            system: Pool::new(threads("system", 1, Urgency::Node), alarm),
            workers: Pool::new(threads("fsm", MAX_THREADS, Urgency::Guest), alarm),
            readers: Pool::new(threads("reader", MAX_THREADS, Urgency::Guest), alarm),
            published: Mutex::default(),
            processors: std::thread::available_parallelism().map_or(1, NonZero::get),
        }
    }

    /// Begins to run the fsm of a group.
    pub(super) fn add(&self, group: GroupId, worker: WorkerActor, reader: ReaderActor) {
        self.published().insert(group, worker.published());
        self.workers(group).add(group, worker);
        self.readers.add(group, reader);
    }

    /// Runs it no more.
    pub(super) fn remove(&self, group: GroupId) {
        self.published().remove(&group);
        self.workers(group).remove(group);
        self.readers.remove(group);
    }

    /// Gives the worker of a group something to do; gives it back if the group is not here.
    pub(super) fn tell(&self, group: GroupId, task: Task) -> Option<Task> {
        self.workers(group)
            .tell(group, task, MAX_WAITING_TASKS)
            .err()
    }

    /// What the replica of a group says of its chain at this index.
    pub(super) fn testimony(&self, group: GroupId, index: Index) -> Option<Testimony> {
        self.published().get(&group)?.testimony(index)
    }

    fn published(&self) -> MutexGuard<'_, BTreeMap<GroupId, Published>> {
        self.published
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether no processor is left for one more.
    pub(super) fn are_busy(&self) -> bool {
        self.workers.working() + self.readers.working() >= self.processors
    }

    /// Has readers that nobody asked for long give their memory back, again and again.
    pub(super) async fn sweep(self: Arc<Self>) {
        loop {
            tokio::time::sleep(SWEEP_INTERVAL).await;
            for group in self.readers.groups() {
                // One that is busy needs no sweeping.
                let _ = self.readers.tell(group, ReaderTask::Sweep, 1);
            }
        }
    }

    /// Answers the first of these queries, at least one, from a state that has applied `min_index`.
    pub(super) async fn query(
        &self,
        group: GroupId,
        queries: Queries,
        min_index: Index,
        deadline: Instant,
    ) -> Result<Vec<Found>, Failure> {
        let (answer, receiver) = oneshot::channel();
        let query = ReaderTask::Query(Query {
            came: StdInstant::now(),
            min_index,
            queries,
            answer,
        });
        let asked = self.readers.tell(group, query, MAX_WAITING_QUERIES);
        if asked.is_err() {
            return Err(Why::Busy.into());
        }
        match timeout_at(deadline, receiver).await {
            Ok(Ok(results)) => Ok(results.into_iter().map(found).collect()),
            Ok(Err(_)) => Err(Why::NotHosted.into()),
            Err(_) => Err(Why::Late.into()),
        }
    }

    /// Stops the threads after what they are doing now.
    pub(super) fn stop(&self) {
        self.system.stop();
        self.workers.stop();
        self.readers.stop();
    }

    fn workers(&self, group: GroupId) -> &Pool<WorkerActor> {
        match group {
            GroupId::SYSTEM => &self.system,
            _ => &self.workers,
        }
    }
}

fn found(result: Result<(Index, Reply), QueryError>) -> Found {
    match result.map_err(query_failed)? {
        (index, Reply::Ok(reply)) => Ok((index, reply)),
        (_, Reply::Refused(reply)) => Err(Why::Refused {
            reply: reply.into(),
        }
        .into()),
    }
}

fn query_failed(error: QueryError) -> Failure {
    match error {
        QueryError::Failed { class, detail } => Failure {
            detail: Some(Box::new(detail)),
            ..Why::Failed { class }.into()
        },
        QueryError::Busy { .. } => Failure::not_applied(Code::Busy, error.to_string()),
        error => Failure::not_applied(Code::Unavailable, error.to_string()),
    }
}
