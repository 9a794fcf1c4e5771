//! The fsms that this node runs: for each a worker, which applies the log, readers, which answer queries, and a saver,
//! which writes images. They run on pools of threads.
//!
//! An *image* is a copy of a plugin instance's memory. A *lane* is one of an fsm's parallel readers. An idle fsm
//! *sleeps*: it releases its memory until it is needed again.

mod bundles;
pub(super) mod checks;

use std::collections::BTreeMap;
use std::num::NonZero;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant as StdInstant;

use bytes::Bytes;
use coracle_client::Code;
use coracle_contract::Reply;
use coracle_driver::divergence::ChainReport;
use coracle_driver::events::Feed;
use coracle_driver::fsm::{
    Mode, Published, QueryError, RequiredLimits, Trap, Worker, WorkerState, WorkerStatus,
};
use coracle_driver::links::LinkView;
use coracle_driver::task::Task;
use coracle_proto::{GroupId, Index};
use coracle_runtime::{STACK_BYTES, Urgency};
use tokio::sync::{oneshot, watch};
use tokio::time::{Instant, timeout_at};

use self::idle::{Awake, Idle};
use self::pool::{Pool, Threads};
use self::readers::{BUSY_THRESHOLD, Load, LoadGuard, Query, ReaderActor};
use self::record::{CheckRecord, ExportProblem};
use self::savers::{SaverActor, Savers};
use self::workers::{WorkerActor, WorkerMessage};
use crate::server::alarm::Alarm;
use crate::server::cluster::ClusterView;
use crate::server::rpc::{Failure, FailureKind};

mod busy;
mod growth;
mod idle;

pub(super) mod pace;
pub(super) mod pool;
pub(super) mod quarantines;
pub(super) mod readers;
mod record;
mod savers;
pub(super) mod workers;

/// A batch of queries, and the caller's name.
pub(super) type Batch = (Arc<[Bytes]>, Option<String>);

/// The index that a query has seen, and its reply.
pub(super) type QueryResult = Result<(Index, Bytes), Failure>;

/// The maximum number of threads in each pool. Further fsms queue.
const MAX_THREADS: usize = 512;

/// The capacity of a worker's mailbox. The driver's own limits keep it far below this.
const MAX_WAITING_TASKS: usize = 1 << 20;

/// The maximum number of queries queued for one reader.
const MAX_WAITING_QUERIES: usize = 4096;

/// The maximum number of concurrent queries per fsm, given enough processors.
const MAX_LANES: usize = 8;

#[derive(Debug)]
pub(super) struct Fsms {
    /// Group 0 has a thread of its own, which no tenant can hold up.
    system: Pool<WorkerActor>,
    workers: Pool<WorkerActor>,
    /// One pool for each lane.
    readers: Vec<Pool<ReaderActor>>,
    savers: Arc<Savers>,
    hosted: Mutex<BTreeMap<GroupId, Box<Hosted>>>,
    /// The fsms that had an image at the last sweep.
    awake: watch::Sender<Vec<Awake>>,
    /// The number of processors. It is cached because the lookup reads several files.
    processors: usize,
}

/// The state of a hosted fsm that is accessible without its worker.
#[derive(Debug)]
struct Hosted {
    published: Published,
    /// The reader that is cloned for each lane on first use.
    reader: ReaderActor,
    lanes: Vec<Load>,
    idle: Idle,
    record: CheckRecord,
}

impl Fsms {
    /// Creates the pools, without any fsm.
    pub(super) fn new(alarm: &Alarm) -> Self {
        let threads = |name, limit, urgency| Threads {
            name,
            limit,
            stack: STACK_BYTES,
            urgency,
        };
        let processors = std::thread::available_parallelism().map_or(1, NonZero::get);
        let lanes = processors.clamp(2, MAX_LANES);
        let lane = |_| Pool::new(threads("reader", MAX_THREADS, Urgency::Guest), alarm);
        Self {
            system: Pool::new(threads("system", 1, Urgency::Node), alarm),
            workers: Pool::new(threads("fsm", MAX_THREADS, Urgency::Guest), alarm),
            readers: (0..lanes).map(lane).collect(),
            savers: Arc::new(Pool::new(
                threads("saver", MAX_THREADS, Urgency::Background),
                alarm,
            )),
            hosted: Mutex::default(),
            awake: watch::Sender::default(),
            processors,
        }
    }

    /// Starts running a group's fsm.
    pub(super) fn add(self: &Arc<Self>, group: GroupId, worker: WorkerActor, reader: ReaderActor) {
        let hosted = Hosted {
            published: worker.published(),
            reader,
            lanes: Vec::new(),
            idle: Idle::default(),
            record: CheckRecord::default(),
        };
        self.hosted().insert(group, Box::new(hosted));
        let saver = SaverActor {
            group,
            saver: worker.saver(),
            published: worker.published(),
            files: worker.reports.bundles.files.clone(),
            fsms: Arc::downgrade(self),
            metrics: Arc::clone(&worker.reports.metrics),
        };
        self.savers.add(group, saver);
        self.workers(group).add(group, worker);
    }

    /// Returns the recent timer traps of the local replica.
    pub(super) fn traps(&self, group: GroupId) -> Vec<Trap> {
        let published = self
            .hosted()
            .get(&group)
            .map(|hosted| hosted.published.clone());
        published.map_or_else(Vec::new, |published| published.traps())
    }

    /// Stops running a group's fsm.
    pub(super) fn remove(&self, group: GroupId) {
        let _hosted = self.hosted().remove(&group);
        self.workers(group).remove(group);
        self.readers.iter().for_each(|lane| lane.remove(group));
        self.savers.remove(group);
    }

    /// Sends a task to a group's worker. Returns the task if the group is not hosted here or its mailbox is full.
    pub(super) fn send(&self, group: GroupId, task: Task) -> Option<Task> {
        match self
            .workers(group)
            .send(group, WorkerMessage::Task(task), MAX_WAITING_TASKS)
        {
            Err(WorkerMessage::Task(task)) => Some(task),
            _ => None,
        }
    }

    /// Wakes a sleeping fsm, and waits until it has loaded its state or failed to. Returns false if it still sleeps.
    pub(super) async fn wake(
        &self,
        cluster: &ClusterView,
        group: GroupId,
        deadline: Instant,
    ) -> bool {
        let sleeps = |status: &Arc<WorkerStatus>| {
            status.mode == Mode::Asleep && status.state == WorkerState::Running
        };
        let is_asleep = || cluster.workers.get(group).as_ref().is_some_and(sleeps);
        if !is_asleep() {
            return true;
        }
        if let Some(mut status) = cluster.workers.watch(group)
            && self.send(group, Task::Wake).is_none()
        {
            let _awake = timeout_at(deadline, status.wait_for(|status| !sleeps(status))).await;
        }
        !is_asleep()
    }

    /// Runs `read` on the worker's thread between two entries, so it must be quick. `wakes`: wake a sleeping fsm first.
    pub(super) async fn visit<T: Send + 'static>(
        &self,
        group: GroupId,
        wakes: bool,
        read: impl FnOnce(&Worker) -> T + Send + 'static,
        deadline: Instant,
    ) -> Result<T, Failure> {
        if wakes && let Some(hosted) = self.hosted().get_mut(&group) {
            hosted.idle.queried();
        }
        let (sender, receiver) = oneshot::channel();
        let read = Box::new(move |worker: &Worker| {
            if !sender.is_closed() {
                let _ignored = sender.send(read(worker));
            }
        });
        let visit = WorkerMessage::Visit { wakes, read };
        self.workers(group)
            .send(group, visit, MAX_WAITING_QUERIES)
            .map_err(|_| FailureKind::Busy)?;
        let answer = timeout_at(deadline, receiver)
            .await
            .map_err(|_| FailureKind::Late)?;
        Ok(answer.map_err(|_| FailureKind::NotHosted)?)
    }

    /// Returns the local replica's report on its outcome chain at `index`.
    pub(super) fn chain_report(&self, group: GroupId, index: Index) -> Option<ChainReport> {
        self.hosted().get(&group)?.published.testimony(index)
    }

    /// Returns the event feed of a group's fsm.
    pub(super) fn feed(&self, group: GroupId) -> Option<Feed> {
        Some(self.hosted().get(&group)?.published.feed().clone())
    }

    /// Returns the links of a group's fsm, if it is running here.
    pub(super) fn links(&self, group: GroupId) -> Option<Arc<LinkView>> {
        self.hosted().get(&group)?.published.links()
    }

    /// Returns the links of a group's fsm, if it is running here or only waiting for space.
    pub(super) fn links_for_inspection(&self, group: GroupId) -> Option<Arc<LinkView>> {
        self.hosted().get(&group)?.published.links_for_inspection()
    }

    /// Returns true if a group's fsm has links or pending answers.
    pub(super) fn has_links(&self, group: GroupId) -> bool {
        let hosted = self.hosted();
        hosted
            .get(&group)
            .is_some_and(|hosted| hosted.published.has_links())
    }

    /// Returns the reason that a group's fsm cannot be exported, if this node has found one.
    pub(super) fn export_problem(&self, group: GroupId) -> Option<ExportProblem> {
        self.hosted().get(&group)?.record.export_problem().cloned()
    }

    /// Returns the resources that a group's state needed in its last local check.
    pub(super) fn needs(&self, group: GroupId) -> Option<RequiredLimits> {
        self.hosted().get(&group)?.record.growth.needs()
    }

    /// Like [`needs`](Self::needs), but extrapolated if the state has grown towards a limit since the check.
    pub(super) fn expected_needs(&self, status: &WorkerStatus) -> Option<RequiredLimits> {
        self.hosted()
            .get(&status.group)?
            .record
            .growth
            .expected_needs(status)
    }

    fn hosted(&self) -> MutexGuard<'_, BTreeMap<GroupId, Box<Hosted>>> {
        self.hosted.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns true if workers and readers occupy all processors.
    pub(super) fn are_busy(&self) -> bool {
        let readers: usize = self.readers.iter().map(Pool::working).sum();
        self.workers.working() + readers >= self.processors
    }

    /// Picks the first lightly loaded lane, adding one if allowed, or else the least loaded lane.
    fn lane(&self, group: GroupId) -> Option<(&Pool<ReaderActor>, LoadGuard)> {
        let mut all = self.hosted();
        let hosted = all.get_mut(&group)?;
        hosted.idle.queried();
        if !hosted.idle.is_swept {
            hosted.reader.cluster.workers.mark_changed(group);
        }
        // Without an image, each lane would restore a copy of the state.
        let max_lanes = match hosted.published.has_image() {
            true => self.readers.len(),
            false => 1,
        };
        let waits = hosted
            .lanes
            .iter()
            .take(max_lanes)
            .map(|lane| lane.wait().max(BUSY_THRESHOLD));
        let lane = match waits.zip(0..).min() {
            Some((wait, lane)) if wait == BUSY_THRESHOLD || hosted.lanes.len() >= max_lanes => lane,
            _ => {
                let lane = hosted.lanes.len();
                self.readers[lane].add(group, hosted.reader.clone());
                hosted.lanes.push(Load::default());
                lane
            }
        };
        Some((&self.readers[lane], hosted.lanes[lane].count()))
    }

    /// Answers a non-empty prefix of `queries` from a state that has applied `min_index`.
    pub(super) async fn query(
        &self,
        group: GroupId,
        queries: Batch,
        min_index: Index,
        deadline: Instant,
    ) -> Result<Vec<QueryResult>, Failure> {
        let (answer, receiver) = oneshot::channel();
        let (pool, lane) = self.lane(group).ok_or(FailureKind::NotHosted)?;
        let query = Query {
            lane,
            received_at: StdInstant::now(),
            min_index,
            queries,
            answer,
        };
        let asked = pool.send(group, query, MAX_WAITING_QUERIES);
        if asked.is_err() {
            return Err(FailureKind::Busy.into());
        }
        match timeout_at(deadline, receiver).await {
            Ok(Ok(results)) => Ok(results.into_iter().map(to_query_result).collect()),
            Ok(Err(_)) => Err(FailureKind::NotHosted.into()),
            Err(_) => Err(FailureKind::Late.into()),
        }
    }

    /// Stops the threads after their current work.
    pub(super) fn stop(&self) {
        self.system.stop();
        self.workers.stop();
        self.readers.iter().for_each(Pool::stop);
        self.savers.stop();
    }

    fn workers(&self, group: GroupId) -> &Pool<WorkerActor> {
        match group {
            GroupId::SYSTEM => &self.system,
            _ => &self.workers,
        }
    }
}

fn to_query_result(result: Result<(Index, Reply), QueryError>) -> QueryResult {
    match result.map_err(query_failed)? {
        (index, Reply::Ok(reply)) => Ok((index, reply)),
        (index, Reply::Refused(reply)) => Err(Failure {
            index: Some(index),
            ..FailureKind::Refused {
                reply: reply.into(),
            }
            .into()
        }),
    }
}

fn query_failed(error: QueryError) -> Failure {
    match error {
        QueryError::Failed { class, detail } => Failure {
            detail: Some(Box::new(detail)),
            ..FailureKind::Failed { class }.into()
        },
        QueryError::Busy { .. } => Failure::not_applied(Code::Busy, error.to_string()),
        error => Failure::not_applied(Code::Unavailable, error.to_string()),
    }
}
