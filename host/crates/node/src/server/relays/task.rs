//! The task that polls the outbox relay of one fsm in one term.
//!
//! A *link* is a queue on which an fsm sends messages to one receiver. A *route* is a link's record in the cluster
//! directory (the replicated metadata). An *outbox relay* runs on an fsm's leader and delivers the messages that the
//! fsm has queued.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use coracle_driver::fsm::WorkerStatus;
use coracle_driver::links::{Drain, LinkView, OutboxRelay, Route, Routes};
use coracle_proto::{GroupId, Index, Term};
use tokio::sync::{Notify, watch};
use tokio::task::{AbortHandle, JoinError, JoinSet};
use tokio::time::sleep;

use super::RelayManager;
use super::executor::{Completion, RelayExecutor};
use super::pauses::Pauses;
use crate::server::alarm::Alarm;
use crate::server::clock::Clock;
use crate::server::cluster::ClusterView;
use crate::server::fsms::Fsms;
use crate::server::rpc::FailureKind;

/// A handle to an outbox relay's task. Dropping it aborts the task and all actions in flight.
#[derive(Debug)]
pub(super) struct RelayTask {
    pub(super) term: Term,
    shared: Arc<Shared>,
    polled: watch::Receiver<()>,
    task: AbortHandle,
}

#[derive(Debug)]
struct Shared {
    clock: Clock,
    state: Mutex<State>,
    wake: Notify,
    /// True while a [`DrainGuard`] exists.
    draining: watch::Sender<bool>,
}

#[derive(Debug)]
struct State {
    relay: OutboxRelay,
    pauses: Pauses,
    routes: Arc<Routes>,
    drain_guards: usize,
}

/// The outbox relay starts no request to a hook until all of its guards are dropped.
#[derive(Debug)]
#[must_use]
pub(crate) struct DrainGuard {
    shared: Arc<Shared>,
    polled: watch::Receiver<()>,
}

impl DrainGuard {
    /// Waits until the condition holds or the outbox relay has ended.
    pub(super) async fn until(&mut self, condition: fn(&OutboxRelay) -> bool) {
        while !condition(&self.shared.state().relay) {
            if self.polled.changed().await.is_err() {
                return;
            }
        }
    }

    /// Stops waiting for the requests in flight.
    pub(super) fn abandon_requests(&self) {
        self.shared
            .set_drain(&mut self.shared.state(), Some(Drain::Immediate));
    }
}

impl Drop for DrainGuard {
    fn drop(&mut self) {
        let mut state = self.shared.state();
        state.drain_guards -= 1;
        if state.drain_guards == 0 {
            self.shared.set_drain(&mut state, None);
        }
    }
}

/// The state that is private to the outbox relay's task.
struct Poller {
    group: GroupId,
    shared: Arc<Shared>,
    cluster: Arc<ClusterView>,
    fsms: Arc<Fsms>,
    executor: Arc<RelayExecutor>,
    alarm: Alarm,
    /// The last directory entry written by `coracle recover`. Routes are unreliable until that entry is applied.
    forced_until: Index,
    worker: watch::Receiver<Arc<WorkerStatus>>,
    polled: watch::Sender<()>,
    /// The directory index from which the routes were computed.
    routes_index: Option<Index>,
    /// True while [`RelayExecutor::finish_removals`] is running.
    is_removing: bool,
    /// The actions in flight. The outbox relay limits their number per link.
    actions: JoinSet<Completion>,
}

impl Drop for RelayTask {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl RelayTask {
    /// Starts the task, unless the group has no worker here.
    pub(super) fn start(relays: &RelayManager, group: GroupId, term: Term) -> Option<Self> {
        let shared = Arc::new(Shared {
            clock: Clock::start(),
            state: Mutex::new(State {
                relay: OutboxRelay::new(term),
                pauses: Pauses::default(),
                routes: Arc::default(),
                drain_guards: 0,
            }),
            wake: Notify::new(),
            draining: watch::Sender::new(false),
        });
        let poller = Poller {
            group,
            shared: Arc::clone(&shared),
            cluster: Arc::clone(&relays.cluster),
            fsms: Arc::clone(&relays.fsms),
            executor: Arc::clone(&relays.executor),
            alarm: relays.alarm.clone(),
            worker: relays.cluster.workers.watch(group)?,
            polled: watch::Sender::new(()),
            forced_until: relays.forced_until,
            routes_index: None,
            is_removing: false,
            actions: JoinSet::new(),
        };
        Some(Self {
            term,
            shared,
            polled: poller.polled.subscribe(),
            task: tokio::spawn(poller.run()).abort_handle(),
        })
    }

    pub(super) fn wake(&self) {
        self.shared.wake.notify_one();
    }

    /// Starts or ends a pause immediately. The future waits until the outbox relay has no log entry in flight, and
    /// returns `None` if it has stopped.
    pub(super) fn pause(
        &self,
        id: u64,
        duration: Duration,
    ) -> Result<impl Future<Output = Option<()>> + use<>, FailureKind> {
        let mut state = self.shared.state();
        let until = state.pauses.set(self.shared.clock.now(), id, duration)?;
        state.relay.pause(until);
        self.wake();
        let (shared, mut polled) = (Arc::clone(&self.shared), self.polled.clone());
        Ok(async move {
            while !shared.state().relay.is_quiet() {
                polled.changed().await.ok()?;
            }
            Some(())
        })
    }

    pub(super) fn drain(&self) -> DrainGuard {
        let mut state = self.shared.state();
        state.drain_guards += 1;
        if state.drain_guards == 1 {
            self.shared.set_drain(&mut state, Some(Drain::Graceful));
        }
        DrainGuard {
            shared: Arc::clone(&self.shared),
            polled: self.polled.clone(),
        }
    }

    pub(super) fn last_errors(&self) -> BTreeMap<String, String> {
        let state = self.shared.state();
        let error = |link: &String| Some((link.clone(), state.relay.last_error(link)?.to_owned()));
        state.routes.outgoing.keys().filter_map(error).collect()
    }
}

impl Shared {
    fn set_drain(&self, state: &mut State, drain: Option<Drain>) {
        state.relay.drain(drain);
        self.draining.send_replace(drain.is_some());
        self.wake.notify_one();
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    /// Returns the routes to fsms whose queue the outbox relay cannot open, such as partly removed ones.
    ///
    /// Hook routes are left to the operator: their secret cannot be recovered, and they do not block backups.
    fn unopened(&self, view: &LinkView) -> Vec<(String, Route)> {
        let routes = self.routes.outgoing.iter().filter(|(link, route)| {
            !route.receiver.is_hook()
                && view.links.outgoing(link).is_none()
                && self.relay.last_error(link).is_some()
        });
        routes.map(|(link, route)| (link.clone(), *route)).collect()
    }
}

impl Poller {
    async fn run(mut self) {
        let mut stopped = std::pin::pin!(self.alarm.stopped());
        loop {
            while let Some(joined) = self.actions.try_join_next() {
                self.complete(joined);
            }
            self.worker.mark_unchanged();
            let delay = self.poll();
            self.polled.send_replace(());
            tokio::select! {
                biased;
                () = &mut stopped => return,
                Some(joined) = self.actions.join_next() => self.complete(joined),
                changed = self.worker.changed() => if changed.is_err() {
                    return;
                },
                () = self.shared.wake.notified() => {}
                () = sleep(delay.unwrap_or_default()), if delay.is_some() => {}
            }
        }
    }

    fn complete(&mut self, joined: Result<Completion, JoinError>) {
        let (now, relay) = (self.shared.clock.now(), &mut self.shared.state().relay);
        match joined {
            Ok(Completion::Proposed(ticket, result)) => relay.proposed(now, &ticket, result),
            Ok(Completion::Delivered(ticket, reply)) => relay.delivered(now, &ticket, reply),
            Ok(Completion::Tried(ticket, attempt)) => relay.tried(now, &ticket, attempt),
            Ok(Completion::Removals) => self.is_removing = false,
            // Stop the node, or the action's link would stall for the rest of the term.
            Err(error) if error.is_panic() => {
                let reason = format!(
                    "the message delivery task of group {} panicked: this is a bug",
                    self.group
                );
                self.alarm.raise(reason);
            }
            Err(_) => {}
        }
    }

    /// Starts the actions that are due, and returns the time until the outbox relay's next deadline.
    fn poll(&mut self) -> Option<Duration> {
        // The fsm publishes its link state before it answers a proposal, so this view reflects every completed
        // proposal.
        let view = self.fsms.links(self.group)?;
        let (index, directory) = self.cluster.latest_directory();
        if index < self.forced_until {
            return None;
        }
        let (now, time) = (self.shared.clock.now(), self.cluster.time.now());
        let state = &mut *self.shared.state();
        if self.routes_index.replace(index) != Some(index) {
            let had_hooks = !state.routes.hooks.is_empty();
            state.routes = Arc::new(directory.routes(self.group));
            if !had_hooks && !state.routes.hooks.is_empty() {
                self.executor.announce_hooks(self.group);
            }
        }
        for action in state.relay.poll(now, time, &view, &state.routes) {
            let (executor, routes) = (Arc::clone(&self.executor), Arc::clone(&state.routes));
            self.actions.spawn(executor.perform(
                self.group,
                routes,
                view.position(),
                action,
                self.shared.draining.subscribe(),
            ));
        }
        let unopened = state.unopened(&view);
        if !unopened.is_empty() && !std::mem::replace(&mut self.is_removing, true) {
            let executor = Arc::clone(&self.executor);
            self.actions
                .spawn(executor.finish_removals(self.group, unopened));
        }
        state.relay.deadline().map(|at| at.since(now))
    }
}
