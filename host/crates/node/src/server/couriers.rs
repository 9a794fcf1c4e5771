//! Runs a courier (outbox relay) for each linked fsm that this node leads (docs/internals/design-messages.md).

mod carrier;
pub(super) mod ends;
pub(super) mod listing;
mod pauses;
mod task;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use coracle_client::{Code, FsmLinks};
use coracle_driver::features::Feature;
use coracle_driver::links::{OutboxRelay, LinkEntry, LinkView};
use coracle_proto::{GroupId, Index};
use tokio::time::{Instant, timeout_at};
use tracing::warn;

use self::carrier::Carrier;
pub(super) use self::carrier::error_at;
use self::ends::Ends;
use self::task::CourierTask;
pub(crate) use self::task::DrainGuard;
use crate::server::alarm::Alarm;
use crate::server::data::throttle::Throttle;
use crate::server::fsms::Fsms;
use crate::server::hooks::{Hooks, RESPONSE_TIMEOUT};
use crate::server::known::Known;
use crate::server::parts::Parts;
use crate::server::replicas::Replicas;
use crate::server::router::Router;
use crate::server::rpc::{Failure, Why, request};
use crate::server::storage::fill_random;

/// The maximum pause of a courier, in case the requester never resumes it.
pub(crate) const MAX_PAUSE: Duration = Duration::from_secs(60);

/// The timeout for telling a leader to resume its courier.
const RESUME_TIMEOUT: Duration = Duration::from_secs(2);

/// How long a drain waits for its last entries, once no request is in flight.
const DRAIN_COMMIT_TIMEOUT: Duration = Duration::from_secs(5);

/// With this much time, [`Couriers::drain`] outlasts every request and leaves time for the leader change.
pub(crate) const FULL_DRAIN: Duration = Duration::from_secs(RESPONSE_TIMEOUT.as_secs() * 3 / 2);

/// Manages this node's couriers, and forwards requests to couriers on other nodes.
#[derive(Debug)]
pub(crate) struct Couriers {
    known: Arc<Known>,
    fsms: Arc<Fsms>,
    replicas: Arc<Replicas>,
    router: Arc<Router>,
    alarm: Alarm,
    /// The last entry of group 0 that `coracle recover` forced. Routes from before it could release links that the
    /// recovery holds.
    forced_until: Index,
    pub(crate) carrier: Arc<Carrier>,
    tasks: Mutex<BTreeMap<GroupId, CourierTask>>,
}

/// A guard that keeps a courier from starting work until it is dropped, the pause expires, or the leader changes.
#[derive(Debug)]
#[must_use]
pub(crate) struct Pause(Option<(Arc<Couriers>, request::PauseCourier)>);

impl Drop for Pause {
    fn drop(&mut self) {
        if let Some((couriers, pause)) = self.0.take()
            && let Ok(runtime) = tokio::runtime::Handle::try_current()
        {
            let end = request::PauseCourier { for_ms: 0, ..pause };
            runtime.spawn(async move {
                // If this fails, the pause expires by itself.
                tokio::select! {
                    _ = couriers.ask_pause(end, Instant::now() + RESUME_TIMEOUT) => {}
                    () = couriers.alarm.stopped() => {}
                }
            });
        }
    }
}

impl Couriers {
    pub(crate) fn new(parts: &Parts, throttle: &Arc<Throttle>, hooks: Hooks) -> Arc<Self> {
        Arc::new(Self {
            known: Arc::clone(&parts.known),
            fsms: Arc::clone(&parts.fsms),
            replicas: Arc::clone(&parts.replicas),
            router: Arc::clone(&parts.router),
            alarm: parts.alarm.clone(),
            carrier: Carrier::new(parts, throttle, hooks),
            forced_until: crate::recover::forced_until(&parts.settings.file.data_dir),
            tasks: Mutex::default(),
        })
    }

    /// Reconciles the couriers whenever a leadership or the directory changes.
    pub(crate) async fn run(self: Arc<Self>) {
        loop {
            let mut groups = self.known.link_news.take().await;
            if groups.remove(&GroupId::SYSTEM) {
                groups.extend(self.known.directory().linked_groups());
                groups.extend(self.tasks().keys());
            }
            for group in groups {
                self.reconcile(group);
                tokio::task::consume_budget().await;
            }
        }
    }

    /// Starts, wakes or stops a group's courier.
    ///
    /// Within a term, a courier stops only if its fsm has no route. Its successor therefore serves later generations
    /// and needs none of its state.
    fn reconcile(&self, group: GroupId) {
        let mut tasks = self.tasks();
        let is_linked = || self.known.directory().is_linked(group) || self.fsms.has_links(group);
        let term = self.known.leaders.led_term(group).filter(|_| is_linked());
        if let Some(task) = tasks.get(&group).filter(|task| Some(task.term) == term) {
            return task.wake();
        }
        tasks.remove(&group);
        let started = term.and_then(|term| CourierTask::start(self, group, term));
        tasks.extend(started.map(|task| (group, task)));
    }

    /// Returns the linked fsms that this node leads, including sleeping ones.
    pub(crate) fn led(&self) -> Vec<GroupId> {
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
        let within = |limit: Duration| {
            let now = Instant::now();
            now + limit.min(deadline.saturating_duration_since(now) * 2 / 3)
        };
        let responded = guard.until(|courier| !courier.has_requests());
        if timeout_at(within(RESPONSE_TIMEOUT), responded)
            .await
            .is_err()
        {
            guard.abandon_requests();
        }
        let logged = guard.until(OutboxRelay::is_drained);
        if timeout_at(within(DRAIN_COMMIT_TIMEOUT), logged)
            .await
            .is_err()
        {
            warn!(%group, "timed out recording the state of webhook deliveries: the next leader may report \
                 rejected messages as `unknown`");
        }
        Some(guard)
    }

    /// Returns the local replica's view of an fsm's links, if any, without waking the fsm or contacting a peer.
    pub(crate) fn links_here(&self, group: GroupId) -> Option<FsmLinks> {
        let directory = self.known.directory();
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
        let errors = self.tasks().get(&group).map(CourierTask::last_errors);
        Ends {
            last_errors: errors.unwrap_or_default(),
            ..Ends::of(view, self.known.time.now())
        }
    }

    /// Proposes a link entry at the group's leader. The required feature must be in use.
    pub(crate) async fn propose(
        &self,
        group: GroupId,
        entry: LinkEntry,
        deadline: Instant,
    ) -> Result<Index, Failure> {
        let here = |request| self.carrier.propose_here(request, deadline);
        let request = request::ProposeLink { group, entry };
        Ok(self
            .router
            .change(request, deadline, here)
            .await?
            .reply()
            .index)
    }

    /// Pauses a group's courier on its leader. Returns once the courier has no log entry in flight.
    pub(crate) async fn pause(
        self: &Arc<Self>,
        group: GroupId,
        at_most: Duration,
        deadline: Instant,
    ) -> Result<Pause, Failure> {
        if !self.known.directory().uses(Feature::Messages) {
            return Ok(Pause(None));
        }
        let mut id = [0; 8];
        fill_random(&mut id).map_err(|error| Failure::not_applied(Code::Internal, error.to_string()))?;
        let request = request::PauseCourier {
            group,
            id: u64::from_le_bytes(id),
            for_ms: u32::try_from(at_most.as_millis()).unwrap_or(u32::MAX),
        };
        // Create the guard first, because even a failed request may have paused the courier.
        let pause = Pause(Some((Arc::clone(self), request.clone())));
        self.ask_pause(request, deadline).await?;
        Ok(pause)
    }

    async fn ask_pause(
        &self,
        request: request::PauseCourier,
        deadline: Instant,
    ) -> Result<(), Failure> {
        let here = |request| self.pause_here(request, deadline);
        self.router.at_leader(request, deadline, here).await
    }

    /// Pauses or resumes the local courier. This node must lead the group.
    pub(crate) async fn pause_here(
        &self,
        request::PauseCourier { group, id, for_ms }: request::PauseCourier,
        deadline: Instant,
    ) -> Result<(), Failure> {
        self.replicas.check_leads(group)?;
        // A newly elected leader may not have started its courier yet.
        self.reconcile(group);
        let length = Duration::from_millis(for_ms.into()).min(MAX_PAUSE);
        let deadline = deadline.min(Instant::now() + length);
        let quiet = self.tasks().get(&group).map(|task| task.pause(id, length));
        let Some(quiet) = quiet.transpose()?.filter(|_| !length.is_zero()) else {
            return Ok(());
        };
        match timeout_at(deadline, quiet).await {
            Ok(quiet) => quiet.ok_or_else(|| Why::NotLeader.into()),
            Err(_) => {
                let words = "messages of the fsm are still under way: `coracle fsm links` shows what holds them up";
                Err(Failure::not_applied(Code::Busy, words))
            }
        }
    }

    fn tasks(&self) -> MutexGuard<'_, BTreeMap<GroupId, CourierTask>> {
        self.tasks.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
