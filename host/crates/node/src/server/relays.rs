//! Runs an outbox relay for each linked fsm that this node leads (docs/internals/design-messages.md).
//!
//! A *link* is a queue on which an fsm sends messages to one receiver. A *route* is a link's record in the cluster
//! directory (the replicated metadata). An *outbox relay* runs on an fsm's leader and delivers the messages that the
//! fsm has queued.

mod deferrals;
pub(super) mod ends;
mod executor;
pub(super) mod listing;
mod pauses;
mod task;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use coracle_client::{Code, FsmLinks};
use coracle_driver::features::Feature;
use coracle_driver::links::{LinkEntry, LinkView, OutboxRelay};
use coracle_proto::{GroupId, Index};
use tokio::time::{Instant, timeout_at};
use tracing::warn;

use self::ends::Ends;
use self::executor::RelayExecutor;
pub(super) use self::executor::error_at;
pub(crate) use self::task::DrainGuard;
use self::task::RelayTask;
use crate::server::alarm::Alarm;
use crate::server::cluster::ClusterView;
use crate::server::components::Components;
use crate::server::data::throttle::Throttle;
use crate::server::fsms::Fsms;
use crate::server::hooks::{Hooks, RESPONSE_TIMEOUT};
use crate::server::replicas::Replicas;
use crate::server::router::Router;
use crate::server::rpc::{Failure, FailureKind, request};
use crate::server::storage::fill_random;

/// The tracing target. It keeps this module's former path, because operators' log filters depend on it.
const LOG_TARGET: &str = "coracle_node::server::couriers";

/// The maximum pause of an outbox relay, in case the requester never resumes it.
pub(crate) const MAX_PAUSE: Duration = Duration::from_secs(60);

/// The timeout for telling a leader to resume its outbox relay.
const RESUME_TIMEOUT: Duration = Duration::from_secs(2);

/// How long a drain waits for its last entries, once no request is in flight.
const DRAIN_COMMIT_TIMEOUT: Duration = Duration::from_secs(5);

/// With this much time, [`RelayManager::drain`] outlasts every request and leaves time for the leader change.
pub(crate) const FULL_DRAIN: Duration = Duration::from_secs(RESPONSE_TIMEOUT.as_secs() * 3 / 2);

/// Manages this node's outbox relays, and forwards requests to outbox relays on other nodes.
#[derive(Debug)]
pub(crate) struct RelayManager {
    cluster: Arc<ClusterView>,
    fsms: Arc<Fsms>,
    replicas: Arc<Replicas>,
    router: Arc<Router>,
    alarm: Alarm,
    /// The last entry of group 0 that `coracle recover` forced. Relays wait until it is applied, because older routes
    /// could resume links that the recovery has suspended.
    forced_until: Index,
    pub(crate) executor: Arc<RelayExecutor>,
    tasks: Mutex<BTreeMap<GroupId, RelayTask>>,
}

/// A guard that keeps an outbox relay from starting work until it is dropped, the pause expires, or the leader changes.
#[derive(Debug)]
#[must_use]
pub(crate) struct Pause(Option<(Arc<RelayManager>, request::PauseCourier)>);

impl Drop for Pause {
    fn drop(&mut self) {
        if let Some((relays, pause)) = self.0.take()
            && let Ok(runtime) = tokio::runtime::Handle::try_current()
        {
            let end = request::PauseCourier { for_ms: 0, ..pause };
            runtime.spawn(async move {
                // If this fails, the pause expires by itself.
                tokio::select! {
                    _ = relays.request_pause(end, Instant::now() + RESUME_TIMEOUT) => {}
                    () = relays.alarm.stopped() => {}
                }
            });
        }
    }
}

impl RelayManager {
    pub(crate) fn new(parts: &Components, throttle: &Arc<Throttle>, hooks: Hooks) -> Arc<Self> {
        Arc::new(Self {
            cluster: Arc::clone(&parts.cluster),
            fsms: Arc::clone(&parts.fsms),
            replicas: Arc::clone(&parts.replicas),
            router: Arc::clone(&parts.router),
            alarm: parts.alarm.clone(),
            executor: RelayExecutor::new(parts, throttle, hooks),
            forced_until: crate::recover::forced_until(&parts.settings.file.data_dir),
            tasks: Mutex::default(),
        })
    }

    /// Reconciles the outbox relays whenever a leadership or the directory changes.
    pub(crate) async fn run(self: Arc<Self>) {
        loop {
            let mut groups = self.cluster.link_changes.take().await;
            if groups.remove(&GroupId::SYSTEM) {
                groups.extend(self.cluster.directory().linked_groups());
                groups.extend(self.tasks().keys());
            }
            for group in groups {
                self.reconcile(group);
                tokio::task::consume_budget().await;
            }
        }
    }

    /// Starts, wakes or stops a group's outbox relay.
    ///
    /// Within a term, an outbox relay stops only if its fsm has no route. A relay that starts later in the same term
    /// therefore serves only newly created links, and needs no state from the previous relay.
    fn reconcile(&self, group: GroupId) {
        let mut tasks = self.tasks();
        let is_linked = || self.cluster.directory().is_linked(group) || self.fsms.has_links(group);
        let term = self.cluster.leaders.led_term(group).filter(|_| is_linked());
        if let Some(task) = tasks.get(&group).filter(|task| Some(task.term) == term) {
            return task.wake();
        }
        tasks.remove(&group);
        let started = term.and_then(|term| RelayTask::start(self, group, term));
        tasks.extend(started.map(|task| (group, task)));
    }

    /// Returns the linked fsms that this node leads, including sleeping ones.
    pub(crate) fn led_groups(&self) -> Vec<GroupId> {
        self.tasks().keys().copied().collect()
    }

    /// Returns true if the replica on this node is running and has a hook.
    pub(crate) fn has_hooks(&self, group: GroupId) -> bool {
        let view = self.fsms.links(group);
        view.is_some_and(|view| view.links.all_outgoing().any(|(_, queue)| queue.is_hook))
    }

    /// Prepares the hooks of a group for a leader change that must finish by `deadline`. Keep the guard until then.
    ///
    /// An incomplete drain is safe, because the next leader then treats the change like a crash.
    pub(crate) async fn drain(&self, group: GroupId, deadline: Instant) -> Option<DrainGuard> {
        if !self.has_hooks(group) {
            return None;
        }
        self.reconcile(group);
        let mut guard = self.tasks().get(&group)?.drain();
        // Each wait leaves a third of the remaining time to the later steps.
        let step_deadline = |limit: Duration| {
            let now = Instant::now();
            now + limit.min(deadline.saturating_duration_since(now) * 2 / 3)
        };
        let responded = guard.until(|relay| !relay.has_requests());
        if timeout_at(step_deadline(RESPONSE_TIMEOUT), responded)
            .await
            .is_err()
        {
            guard.abandon_requests();
        }
        let logged = guard.until(OutboxRelay::is_drained);
        if timeout_at(step_deadline(DRAIN_COMMIT_TIMEOUT), logged)
            .await
            .is_err()
        {
            warn!(
                target: LOG_TARGET, %group,
                "timed out recording the state of webhook deliveries: the next leader may report rejected \
                 messages as `unknown`"
            );
        }
        Some(guard)
    }

    /// Returns the local replica's view of an fsm's links, if any, without waking the fsm or contacting a peer.
    pub(crate) fn links_here(&self, group: GroupId) -> Option<FsmLinks> {
        let directory = self.cluster.directory();
        if !directory.is_linked(group) && !self.fsms.has_links(group) {
            return None;
        }
        let (view, (fsm, _)) = (self.fsms.links(group)?, directory.fsm_of(group)?);
        Some(listing::list(
            &directory,
            fsm,
            group,
            &self.ends(group, &view),
        ))
    }

    /// Returns the link ends in `view`, with their last errors if this node is the leader.
    pub(crate) fn ends(&self, group: GroupId, view: &LinkView) -> Ends {
        let errors = self.tasks().get(&group).map(RelayTask::last_errors);
        Ends {
            last_errors: errors.unwrap_or_default(),
            ..Ends::of(view, self.cluster.time.now())
        }
    }

    /// Proposes a link entry at the group's leader. The required feature must be in use.
    pub(crate) async fn propose(
        &self,
        group: GroupId,
        entry: LinkEntry,
        deadline: Instant,
    ) -> Result<Index, Failure> {
        let here = |request| self.executor.propose_here(request, deadline);
        let request = request::ProposeLink { group, entry };
        Ok(self
            .router
            .change(request, deadline, here)
            .await?
            .reply()
            .index)
    }

    /// Pauses a group's outbox relay on its leader. Returns once the outbox relay has no log entry in flight.
    pub(crate) async fn pause(
        self: &Arc<Self>,
        group: GroupId,
        max_duration: Duration,
        deadline: Instant,
    ) -> Result<Pause, Failure> {
        if !self.cluster.directory().uses(Feature::Messages) {
            return Ok(Pause(None));
        }
        let mut id = [0; 8];
        fill_random(&mut id)
            .map_err(|error| Failure::not_applied(Code::Internal, error.to_string()))?;
        let request = request::PauseCourier {
            group,
            id: u64::from_le_bytes(id),
            for_ms: u32::try_from(max_duration.as_millis()).unwrap_or(u32::MAX),
        };
        // Create the guard first, because even a failed request may have paused the outbox relay.
        let pause = Pause(Some((Arc::clone(self), request.clone())));
        self.request_pause(request, deadline).await?;
        Ok(pause)
    }

    async fn request_pause(
        &self,
        request: request::PauseCourier,
        deadline: Instant,
    ) -> Result<(), Failure> {
        let here = |request| self.pause_here(request, deadline);
        self.router.at_leader(request, deadline, here).await
    }

    /// Pauses or resumes the local outbox relay. This node must lead the group.
    pub(crate) async fn pause_here(
        &self,
        request::PauseCourier { group, id, for_ms }: request::PauseCourier,
        deadline: Instant,
    ) -> Result<(), Failure> {
        self.replicas.check_leads(group)?;
        // A newly elected leader may not have started its outbox relay yet.
        self.reconcile(group);
        let duration = Duration::from_millis(for_ms.into()).min(MAX_PAUSE);
        let deadline = deadline.min(Instant::now() + duration);
        let quiet = self
            .tasks()
            .get(&group)
            .map(|task| task.pause(id, duration));
        let Some(quiet) = quiet.transpose()?.filter(|_| !duration.is_zero()) else {
            return Ok(());
        };
        match timeout_at(deadline, quiet).await {
            Ok(quiet) => quiet.ok_or_else(|| FailureKind::NotLeader.into()),
            Err(_) => {
                let message = "messages of the fsm are still under way: `coracle fsm links` shows what holds them up";
                Err(Failure::not_applied(Code::Busy, message))
            }
        }
    }

    fn tasks(&self) -> MutexGuard<'_, BTreeMap<GroupId, RelayTask>> {
        self.tasks.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
