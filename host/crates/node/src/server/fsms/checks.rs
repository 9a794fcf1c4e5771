//! Checks on dedicated threads that states survive a snapshot round trip: before exports and upgrades, and
//! periodically.
//!
//! A check performs a *round trip*: the plugin serializes the state, a new instance restores it, and the results are
//! compared. Exports and upgrades depend on the same steps.

mod measure;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant as StdInstant};

use coracle_contract::Digest;
use coracle_driver::SnapshotReader;
use coracle_driver::directory::DirectoryHandle;
use coracle_driver::fsm::{
    Finding, MemoryApproval, Published, RoundTrip, RoundTripError, Unverified, WorkerContext,
    WorkerOptions, WorkerStatus,
};
use coracle_proto::GroupId;
use coracle_runtime::{Engine, STACK_BYTES, Urgency, time_beside};
use tokio::sync::{Mutex as AsyncMutex, Semaphore, oneshot};
use tokio::time::{Instant, timeout_at};
use tracing::warn;

use crate::events::ExtendedEvent;
use crate::metrics::Metrics;
use crate::server::artifacts::ArtifactStore;
use crate::server::artifacts::machines::Sandboxes;
use crate::server::cluster::ClusterView;
use crate::server::fsms::Fsms;
use crate::server::fsms::pool::processor_time;
use crate::server::fsms::record::StateVersion;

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
pub(crate) struct CheckContext<'a> {
    pub(crate) context: &'a WorkerContext,
    pub(crate) published: &'a Published,
    /// Reserves guest memory. It also fails once the caller has stopped waiting.
    pub(crate) allowance: MemoryApproval<'a>,
}

#[derive(Debug)]
pub(crate) struct Checks {
    fsms: Arc<Fsms>,
    cluster: Arc<ClusterView>,
    context: WorkerContext,
    sandboxes: Sandboxes,
    engine: Arc<Engine>,
    metrics: Arc<Metrics>,
    permits: Arc<Semaphore>,
    /// Per-fsm locks, which limit each fsm to one permit.
    group_locks: Mutex<BTreeMap<GroupId, Arc<AsyncMutex<()>>>>,
}

impl Checks {
    pub(in crate::server) fn new(
        fsms: Arc<Fsms>,
        cluster: Arc<ClusterView>,
        artifacts: &ArtifactStore,
        metrics: Arc<Metrics>,
    ) -> Self {
        // Use throwaway metrics, so that low-priority checks do not distort the latencies of guest calls.
        let unused_metrics = Arc::new(Metrics::new());
        let sandboxes = Sandboxes::new(Arc::clone(&artifacts.plugins), unused_metrics);
        let context = WorkerContext {
            log: Arc::new(artifacts.log.clone()),
            snapshots: Arc::new(artifacts.files.clone()),
            machines: Arc::new(sandboxes.clone()),
            // A check writes no file, so it needs no label.
            directory: DirectoryHandle::default(),
            options: WorkerOptions::default(),
        };
        Self {
            fsms,
            cluster,
            context,
            sandboxes,
            engine: Arc::clone(&artifacts.plugins.engine),
            metrics,
            permits: Arc::new(Semaphore::new(MAX_CHECKS)),
            group_locks: Mutex::default(),
        }
    }

    /// Runs a check for a client. A check that misses the deadline counts as unverified.
    pub(crate) async fn check(
        self: &Arc<Self>,
        group: GroupId,
        subject: Subject,
        deadline: Instant,
    ) -> Finding {
        self.run_on_copy(group, deadline, self.checking(group, subject))
            .await?
    }

    /// Runs `work` for a client under the concurrency limits of checks, and charges the fsm's tenant.
    pub(crate) async fn run_on_copy<T: Send + 'static>(
        self: &Arc<Self>,
        group: GroupId,
        deadline: Instant,
        work: impl FnOnce(CheckContext<'_>) -> T + Send + 'static,
    ) -> Result<T, Unverified> {
        let group_lock = {
            let mut group_locks = self
                .group_locks
                .lock()
                .unwrap_or_else(PoisonError::into_inner);
            group_locks.retain(|_, group_lock| Arc::strong_count(group_lock) > 1);
            Arc::clone(group_locks.entry(group).or_default())
        };
        let checked = timeout_at(deadline, async {
            let group_lock = group_lock.lock_owned().await;
            let permit = Arc::clone(&self.permits).acquire_owned().await;
            self.run_in_background(group, work, (group_lock, permit))
                .await
        });
        let timeout_error = |_| Err(Unverified::Host("the check took too long".into()));
        checked.await.unwrap_or_else(timeout_error)
    }

    /// Checks the fsms that are awake and due, one at a time, for as long as the node runs.
    pub(in crate::server) async fn watch(self: Arc<Self>, interval: Duration) {
        let mut awake = self.fsms.awake.subscribe();
        while !interval.is_zero() && awake.changed().await.is_ok() {
            let all = awake.borrow_and_update().clone();
            for (group, idle) in all {
                if self.try_begin(group, idle, interval) {
                    let check = self.checking(group, Subject::Running(None));
                    if let Ok(Err(objection)) = self.run_in_background(group, check, ()).await
                        && let Some(hit) = objection.limit()
                    {
                        let measure = self.measuring(group, None, hit.clone());
                        let _noted = self.run_in_background(group, measure, ()).await;
                    }
                }
            }
        }
    }

    /// Records the start of a background check and returns true, if one should start now. Only the leader, or a node
    /// with a warning that it may need to clear, runs these checks.
    fn try_begin(&self, group: GroupId, idle: Duration, interval: Duration) -> bool {
        let status = self.cluster.workers.get(group);
        let Some((state_version, status)) =
            status.and_then(|status| Some((StateVersion::of(&status)?, status)))
        else {
            return false;
        };
        let leads = self.cluster.leaders.get(group) == Some(self.cluster.node);
        let (mut all, now) = (self.fsms.hosted(), StdInstant::now());
        let Some(hosted) = all.get_mut(&group) else {
            return false;
        };
        let has_warning =
            hosted.record.export_problem().is_some() || hosted.record.growth.is_near(&status);
        let interval = interval.min(hosted.record.growth.interval(&status));
        let should_begin = (leads || has_warning)
            && hosted.record.is_due(state_version, idle, interval, now)
            && hosted.published.has_image()
            && self.has_headroom(status.memory_bytes)
            && self
                .cluster
                .usage
                .with(|shares, now, directory| shares.has_tokens(now, directory, group));
        if should_begin {
            hosted.record.begin(state_version, now);
        }
        should_begin
    }

    fn has_headroom(&self, memory_bytes: u64) -> bool {
        let (used, limit) = self.engine.memory();
        used.saturating_add(HEADROOM * memory_bytes) <= limit
    }

    /// Runs `work` on a new background thread. A guest cannot be interrupted, so the thread keeps `held` even if the
    /// caller gives up.
    async fn run_in_background<T: Send + 'static>(
        self: &Arc<Self>,
        group: GroupId,
        work: impl FnOnce(CheckContext<'_>) -> T + Send + 'static,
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
            let (cluster, fuel) = (&checks.cluster, u64::try_from(took).unwrap_or(u64::MAX));
            cluster.usage.charge(group, (0, fuel));
            let _ignored = answer.send(done);
        });
        spawned.map_err(|error| Unverified::Host(format!("cannot start a thread: {error}")))?;
        let ended = |_| Unverified::Host("the thread of the check has ended".into());
        answered.await.map_err(ended)
    }

    fn run<T>(
        &self,
        (group, published): (GroupId, &Published),
        work: impl FnOnce(CheckContext<'_>) -> T,
        is_cancelled: impl Fn() -> bool,
    ) -> T {
        let (mut share, mut reserved_bytes) = (self.engine.share(), 0);
        let mut allowance = |bytes: u64| {
            let (used, limit) = self.engine.memory();
            if is_cancelled() {
                return Err("nobody waits for the check any more".into());
            }
            if bytes > reserved_bytes && used + (bytes - reserved_bytes) > limit {
                return Err(format!(
                    "the guests of this node have no {bytes} bytes left for the state (limits.guest_memory_bytes)"
                ));
            }
            share.set(bytes);
            reserved_bytes = bytes;
            Ok(())
        };
        let context = WorkerContext {
            machines: Arc::new(self.sandboxes.of(group)),
            ..self.context.clone()
        };
        work(CheckContext {
            context: &context,
            published,
            allowance: &mut allowance,
        })
    }

    fn checking(
        self: &Arc<Self>,
        group: GroupId,
        subject: Subject,
    ) -> impl FnOnce(CheckContext<'_>) -> Finding + use<> {
        let checks = Arc::clone(self);
        move |check_context| {
            let finding = checks.round_trip(group, subject, check_context);
            checks.metrics.fsms.checked(&finding);
            finding
        }
    }

    fn round_trip(
        &self,
        group: GroupId,
        subject: Subject,
        check_context: CheckContext<'_>,
    ) -> Finding {
        let CheckContext {
            context,
            published,
            allowance,
        } = check_context;
        let machines = &*context.machines;
        let successor = match subject {
            Subject::File(mut file) => {
                return RoundTrip::new(machines, None, allowance).of_file(file.as_mut());
            }
            Subject::Running(successor) => successor,
        };
        let status = self
            .cluster
            .workers
            .get(group)
            .ok_or(Unverified::NotRunning)?;
        let now = self.cluster.time.now();
        let trip = RoundTrip::new(machines, successor, allowance);
        let began = StdInstant::now();
        let (finding, needs) = trip.measure_running(context, (group, published), now);
        if is_own(successor, &status) {
            let event = self.fsms.hosted().get_mut(&group).and_then(|hosted| {
                if is_measured(&finding) {
                    hosted.record.growth.record(needs, &status, began.elapsed());
                }
                hosted
                    .record
                    .record_result(StateVersion::of(&status), status.applied, &finding)
            });
            self.cluster.workers.mark_changed(group);
            event
                .into_iter()
                .for_each(|event| self.publish_event(group, event));
        }
        finding
    }

    fn publish_event(&self, group: GroupId, event: ExtendedEvent) {
        if let ExtendedEvent::FsmUnexportable { index, .. } = event {
            warn!(%group, index, "an fsm cannot be exported: `coracle status` shows the reason");
        }
        let directory = self.cluster.directory();
        let fsm = directory.fsm_of(group).map(|(name, _)| name.to_owned());
        self.cluster
            .events
            .stream
            .publish_extended(group.0, fsm, event);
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
