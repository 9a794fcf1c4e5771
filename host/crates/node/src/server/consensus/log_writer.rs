//! The thread that owns the log: one transaction and one fsync for all groups that are waiting.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use coracle_driver::{Event, Log, LogError, Unfit, Write};
use coracle_log::Level;
use tracing::error;

use crate::metrics::Metrics;
use crate::server::alarm::Alarm;
use crate::server::consensus::Inbox;
use crate::server::consensus::eligibility::LeaderEligibility;
use crate::server::consensus::log_batches::Batches;
use crate::server::queue::Queue;

/// The maximum number of writes in one transaction.
const MAX_BATCH: usize = 4096;

/// The interval between checks of the free disk space while the log is idle.
const SPACE_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// A log that also manages its disk space.
pub(crate) trait Store: Log {
    /// Returns the level of free disk space.
    fn room(&self) -> Level;
    /// Reclaims disk space if it is low.
    fn tend(&mut self) -> Result<(), LogError>;
}

/// The log writes that are queued or in progress.
#[derive(Debug)]
pub(crate) struct Backlog {
    queue: Queue<Write>,
    bytes: AtomicUsize,
    /// When the thread began its current work. None while it is idle.
    began: Mutex<Option<Instant>>,
}

impl Backlog {
    pub(crate) fn new() -> Self {
        Self {
            queue: Queue::new(),
            bytes: AtomicUsize::new(0),
            began: Mutex::default(),
        }
    }

    /// Moves all of `writes` into the queue.
    pub(crate) fn add(&self, writes: &mut Vec<Write>, metrics: &Metrics) {
        let bytes: usize = writes.iter().map(Write::bytes).sum();
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
        metrics.store.waiting.inc_by(bytes as i64);
        self.queue.push_all(writes.drain(..));
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes.load(Ordering::Relaxed)
    }

    /// Returns how long the thread has waited for the disk.
    pub(crate) fn stall(&self) -> Duration {
        let began = *self.began.lock().unwrap_or_else(PoisonError::into_inner);
        began.map(|start| start.elapsed()).unwrap_or_default()
    }

    fn set_write_start(&self, began: Option<Instant>) {
        *self.began.lock().unwrap_or_else(PoisonError::into_inner) = began;
    }
}

/// A handle to the log thread.
#[derive(Debug)]
pub(crate) struct LogWriter {
    backlog: Arc<Backlog>,
    thread: Option<JoinHandle<()>>,
}

impl LogWriter {
    /// Starts the log thread. A log error raises the alarm, which stops the node.
    pub(in crate::server) fn start<S: Store + 'static>(
        store: S,
        backlog: Arc<Backlog>,
        inbox: Inbox,
        eligibility: Arc<LeaderEligibility>,
        metrics: Arc<Metrics>,
        alarm: Alarm,
    ) -> std::io::Result<Self> {
        let writes = Arc::clone(&backlog);
        report_disk_space(store.room(), &inbox, &eligibility, &metrics);
        let thread = std::thread::Builder::new()
            .name("log".to_owned())
            .spawn(move || {
                let _guard = alarm.guard();
                run(store, &writes, &inbox, &eligibility, &metrics, &alarm);
            })?;
        Ok(Self {
            backlog,
            thread: Some(thread),
        })
    }

    /// Flushes the queued writes and closes the log.
    pub(crate) fn stop(&mut self) {
        self.backlog.queue.close();
        self.join();
    }

    /// Stops the thread and discards the queued writes, as a crash would.
    pub(crate) fn abandon(&mut self) {
        self.backlog.queue.abandon();
        self.join();
    }

    fn join(&mut self) {
        if let Some(thread) = self.thread.take() {
            // A panic in the thread was reported when it happened.
            let _ = thread.join();
        }
    }
}

fn run<S: Store>(
    mut store: S,
    backlog: &Backlog,
    inbox: &Inbox,
    eligibility: &LeaderEligibility,
    metrics: &Metrics,
    alarm: &Alarm,
) {
    let queue = &backlog.queue;
    let fail = |error: LogError| {
        error!(%error, "the log failed: stopping the node");
        queue.abandon();
        alarm.raise(error.to_string());
    };
    let (mut batches, mut batch) = (Batches::default(), Vec::new());
    let (mut room, mut last_reclaim) = (store.room(), Instant::now());
    loop {
        let (max_writes, timeout) = match batches.pending.len() {
            0 => (MAX_BATCH, SPACE_CHECK_INTERVAL),
            postponed => (MAX_BATCH - postponed, Duration::ZERO),
        };
        if !queue.take(&mut batches.pending, max_writes, Some(timeout)) {
            break;
        }
        batches.take(&mut batch);
        let began = Instant::now();
        backlog.set_write_start(Some(began));
        if !batch.is_empty() {
            if let Err(error) = store.commit(&batch) {
                return fail(error);
            }
            metrics.timeline.stored(&batch);
            let store_metrics = &metrics.store;
            store_metrics.append.observe(began.elapsed().as_secs_f64());
            store_metrics.commits.inc();
            store_metrics.writes.inc_by(batch.len() as u64);
            let bytes: usize = batch.iter().map(Write::bytes).sum();
            backlog.bytes.fetch_sub(bytes, Ordering::Relaxed);
            store_metrics.waiting.dec_by(bytes as i64);
            metrics.raft.log_thread().since(began);
            inbox.push_and_run(batch.drain(..).filter_map(|write| {
                write.id.map(|id| Event::Persisted {
                    group: write.group,
                    id,
                })
            }));
        }
        // Try to reclaim space from the log before reporting a shortage.
        let before = std::mem::replace(&mut room, store.room());
        if room > before || last_reclaim.elapsed() >= SPACE_CHECK_INTERVAL {
            if let Err(error) = store.tend() {
                return fail(error);
            }
            (room, last_reclaim) = (store.room(), Instant::now());
        }
        report_disk_space(room, inbox, eligibility, metrics);
        backlog.set_write_start(None);
    }
    if let Err(error) = store.close() {
        error!(%error, "the log did not close cleanly; it will be repaired at the next start");
    }
}

fn report_disk_space(
    room: Level,
    inbox: &Inbox,
    eligibility: &LeaderEligibility,
    metrics: &Metrics,
) {
    let problem = match room {
        Level::Ample | Level::Tight => None,
        Level::Low => Some("the free space on its disk is below storage.low_water_bytes"),
        Level::Exhausted => Some("its disk is full, so its replicas are falling behind"),
    };
    metrics.store.low.set(i64::from(problem.is_some()));
    inbox.set_accepts_commands(room < Level::Exhausted);
    let remedy = |problem| format!("{problem}; free disk space, take a snapshot or remove an fsm");
    eligibility.set(Unfit::Disk, problem.map(remedy));
}
