//! Checks on dedicated threads that states survive a snapshot round trip: before exports and upgrades, and
//! periodically.

mod measure;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant as StdInstant};

use coracle_contract::Digest;
use coracle_driver::SnapshotReader;
use coracle_driver::directory::DirectoryHandle;
use coracle_driver::fsm::{
    MemoryApproval, Finding, RoundTripError, Published, RoundTrip, Unverified, WorkerContext, WorkerOptions,
    WorkerStatus,
};
use coracle_proto::GroupId;
use coracle_runtime::{Engine, STACK_BYTES, Urgency, time_beside};
use tokio::sync::{Mutex as Turn, Semaphore, oneshot};
use tokio::time::{Instant, timeout_at};
use tracing::warn;

use crate::events::Newer;
use crate::metrics::Metrics;
use crate::server::fsms::Fsms;
use crate::server::fsms::pool::processor_time;
use crate::server::fsms::record::Stamp;
use crate::server::known::Known;
use crate::server::library::Library;
use crate::server::library::machines::Sandboxes;

/// The maximum number of concurrent checks for clients. Each uses a thread and guest memory.
const MAX_CHECKS: usize = 8;

/// A background check starts only if the free guest memory is this multiple of the fsm's memory, so that commands are
/// not starved. A check needs two states and an instance, which counts twice.
const HEADROOM: u64 = 6;

/// The state to check.
#[derive(Debug)]
pub(crate) enum Subject {
    /// The fsm's current state, restored by the given plugin or else by its own.
    Running(Option<Digest>),
    File(Box<dyn SnapshotReader>),
}

/// The context for work on a copy of an fsm.
pub(crate) struct Beside<'a> {
    pub(crate) context: &'a WorkerContext,
    pub(crate) published: &'a Published,
    /// Reserves guest memory. It also fails once the caller has stopped waiting.
    pub(crate) allowance: MemoryApproval<'a>,
}

#[derive(Debug)]
pub(crate) struct Checks {
    fsms: Arc<Fsms>,
    known: Arc<Known>,
    context: WorkerContext,
    sandboxes: Sandboxes,
    engine: Arc<Engine>,
    metrics: Arc<Metrics>,
    places: Arc<Semaphore>,
    /// Per-fsm locks, which limit each fsm to one permit.
    turns: Mutex<BTreeMap<GroupId, Arc<Turn<()>>>>,
}

impl Checks {
    pub(in crate::server) fn new(
        fsms: Arc<Fsms>,
        known: Arc<Known>,
        library: &Library,
        metrics: Arc<Metrics>,
    ) -> Self {
        // Use throwaway metrics, so that low-priority checks do not distort the latencies of guest calls.
        let unread = Arc::new(Metrics::new());
        let sandboxes = Sandboxes::new(Arc::clone(&library.plugins), unread);
        let context = WorkerContext {
            log: Arc::new(library.log.clone()),
            snapshots: Arc::new(library.files.clone()),
            machines: Arc::new(sandboxes.clone()),
            // A check writes no file, so it needs no label.
            directory: DirectoryHandle::default(),
            options: WorkerOptions::default(),
        };
        Self {
            fsms,
            known,
            context,
            sandboxes,
            engine: Arc::clone(&library.plugins.engine),
            metrics,
            places: Arc::new(Semaphore::new(MAX_CHECKS)),
            turns: Mutex::default(),
        }
    }

    /// Runs a check for a client. A check that misses the deadline counts as unverified.
    pub(crate) async fn check(
        self: &Arc<Self>,
        group: GroupId,
        subject: Subject,
        deadline: Instant,
    ) -> Finding {
        self.beside(group, deadline, self.checking(group, subject))
            .await?
    }

    /// Runs `work` for a client under the concurrency limits of checks, and charges the fsm's tenant.
    pub(crate) async fn beside<T: Send + 'static>(
        self: &Arc<Self>,
        group: GroupId,
        deadline: Instant,
        work: impl FnOnce(Beside<'_>) -> T + Send + 'static,
    ) -> Result<T, Unverified> {
        let turn = {
            let mut turns = self.turns.lock().unwrap_or_else(PoisonError::into_inner);
            turns.retain(|_, turn| Arc::strong_count(turn) > 1);
            Arc::clone(turns.entry(group).or_default())
        };
        let checked = timeout_at(deadline, async {
            let turn = turn.lock_owned().await;
            let place = Arc::clone(&self.places).acquire_owned().await;
            self.apart(group, work, (turn, place)).await
        });
        let late = |_| Err(Unverified::Host("the check took too long".into()));
        checked.await.unwrap_or_else(late)
    }

    /// Checks the fsms that are awake and due, one at a time, for as long as the node runs.
    pub(in crate::server) async fn watch(self: Arc<Self>, interval: Duration) {
        let mut awake = self.fsms.awake.subscribe();
        while !interval.is_zero() && awake.changed().await.is_ok() {
            let all = awake.borrow_and_update().clone();
            for (group, idle) in all {
                if self.begins(group, idle, interval) {
                    let check = self.checking(group, Subject::Running(None));
                    if let Ok(Err(objection)) = self.apart(group, check, ()).await
                        && let Some(hit) = objection.limit()
                    {
                        let measure = self.measuring(group, None, hit.clone());
                        let _noted = self.apart(group, measure, ()).await;
                    }
                }
            }
        }
    }

    /// Records the start of a background check and returns true, if one should start now. Only the leader, or a node
    /// with a warning that it may need to clear, runs these checks.
    fn begins(&self, group: GroupId, idle: Duration, interval: Duration) -> bool {
        let status = self.known.workers.get(group);
        let Some((stamp, status)) = status.and_then(|status| Some((Stamp::of(&status)?, status))) else {
            return false;
        };
        let leads = self.known.leaders.get(group) == Some(self.known.node);
        let (mut all, now) = (self.fsms.hosted(), StdInstant::now());
        let Some(hosted) = all.get_mut(&group) else {
            return false;
        };
        let warns = hosted.record.flaw().is_some() || hosted.record.growth.is_near(&status);
        let interval = interval.min(hosted.record.growth.interval(&status));
        let begins = (leads || warns)
            && hosted.record.is_due(stamp, idle, interval, now)
            && hosted.published.has_image()
            && self.has_headroom(status.memory_bytes)
            && self
                .known
                .usage
                .with(|shares, now, directory| shares.has_tokens(now, directory, group));
        if begins {
            hosted.record.begin(stamp, now);
        }
        begins
    }

    fn has_headroom(&self, memory_bytes: u64) -> bool {
        let (used, limit) = self.engine.memory();
        used.saturating_add(HEADROOM * memory_bytes) <= limit
    }

    /// Runs `work` on a new background thread. A guest cannot be interrupted, so the thread keeps `held` even if the
    /// caller gives up.
    async fn apart<T: Send + 'static>(
        self: &Arc<Self>,
        group: GroupId,
        work: impl FnOnce(Beside<'_>) -> T + Send + 'static,
        held: impl Send + 'static,
    ) -> Result<T, Unverified> {
        let published = self
            .fsms
            .hosted()
            .get(&group)
            .map(|hosted| hosted.published.clone());
        let published = published.ok_or(Unverified::NotRunning)?;
        let (checks, (answer, answered)) = (Arc::clone(self), oneshot::channel());
        let thread = std::thread::Builder::new().name("check".into());
        let spawned = thread.stack_size(STACK_BYTES).spawn(move || {
            let _held = held;
            if let Err(error) = Urgency::Background.apply() {
                warn!(%error, "cannot change the thread priority");
            }
            let done = checks.run((group, &published), work, || answer.is_closed());
            // Charge one unit of fuel per nanosecond, as a worker does.
            let took = (processor_time() + time_beside()).as_nanos();
            let (known, fuel) = (&checks.known, u64::try_from(took).unwrap_or(u64::MAX));
            known.usage.charge(group, (0, fuel));
            let _gone = answer.send(done);
        });
        spawned.map_err(|error| Unverified::Host(format!("cannot start a thread: {error}")))?;
        let ended = |_| Unverified::Host("the thread of the check has ended".into());
        answered.await.map_err(ended)
    }

    fn run<T>(
        &self,
        (group, published): (GroupId, &Published),
        work: impl FnOnce(Beside<'_>) -> T,
        is_given_up: impl Fn() -> bool,
    ) -> T {
        let (mut share, mut taken) = (self.engine.share(), 0);
        let mut allowance = |bytes: u64| {
            let (used, limit) = self.engine.memory();
            if is_given_up() {
                return Err("nobody waits for the check any more".into());
            }
            if bytes > taken && used + (bytes - taken) > limit {
                return Err(format!(
                    "the guests of this node have no {bytes} bytes left for the state (limits.guest_memory_bytes)"
                ));
            }
            share.set(bytes);
            taken = bytes;
            Ok(())
        };
        let context = WorkerContext {
            machines: Arc::new(self.sandboxes.of(group)),
            ..self.context.clone()
        };
        work(Beside {
            context: &context,
            published,
            allowance: &mut allowance,
        })
    }

    fn checking(
        self: &Arc<Self>,
        group: GroupId,
        subject: Subject,
    ) -> impl FnOnce(Beside<'_>) -> Finding + use<> {
        let checks = Arc::clone(self);
        move |beside| {
            let finding = checks.round_trip(group, subject, beside);
            checks.metrics.fsms.checked(&finding);
            finding
        }
    }

    fn round_trip(&self, group: GroupId, subject: Subject, beside: Beside<'_>) -> Finding {
        let Beside {
            context,
            published,
            allowance,
        } = beside;
        let machines = &*context.machines;
        let successor = match subject {
            Subject::File(mut file) => {
                return RoundTrip::new(machines, None, allowance).of_file(file.as_mut());
            }
            Subject::Running(successor) => successor,
        };
        let status = self.known.workers.get(group).ok_or(Unverified::NotRunning)?;
        let now = self.known.time.now();
        let trip = RoundTrip::new(machines, successor, allowance);
        let began = StdInstant::now();
        let (finding, needs) = trip.measure_running(context, (group, published), now);
        if is_own(successor, &status) {
            let news = self.fsms.hosted().get_mut(&group).and_then(|hosted| {
                if is_measured(&finding) {
                    hosted.record.growth.note(needs, &status, began.elapsed());
                }
                hosted
                    .record
                    .note(Stamp::of(&status), status.applied, &finding)
            });
            self.known.workers.add_news(group);
            news.into_iter().for_each(|news| self.tell(group, news));
        }
        finding
    }

    fn tell(&self, group: GroupId, news: Newer) {
        if let Newer::FsmUnexportable { index, .. } = news {
            warn!(%group, index, "an fsm cannot be exported: `coracle status` shows the reason");
        }
        let directory = self.known.directory();
        let fsm = directory.fsm_of(group).map(|(name, _)| name.to_owned());
        self.known.events.stream.tell_newer(group.0, fsm, news);
    }
}

/// Returns true if a round trip uses the running plugin. Only then does it predict the result of an export.
fn is_own(successor: Option<Digest>, status: &WorkerStatus) -> bool {
    successor.is_none() || successor == status.spec.as_ref().map(|spec| spec.plugin)
}

/// Returns true if a round trip completed all its calls, so that its resource needs are known.
fn is_measured(finding: &Finding) -> bool {
    use Unverified::{Ignored, OtherBytes, Reordered};
    matches!(
        finding,
        Ok(())
            | Err(RoundTripError::Differs { .. }
                | RoundTripError::Unverified(Reordered | OtherBytes | Ignored { .. }))
    )
}
