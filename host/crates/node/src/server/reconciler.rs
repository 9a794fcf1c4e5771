//! The task that polls this node's reconciler.
//!
//! The *reconciler* compares this node's replicas with the desired state in the cluster directory (the replicated
//! metadata), and decides what to start, change or remove.

pub(super) mod actions;
pub(super) mod address_book;
mod local_replica;
mod operations;
pub(super) mod reclaimer;
mod rollback_guard;
pub(super) mod scrubber;
mod successor_guard;

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use coracle_contract::Digest;
use coracle_driver::directory::Founder;
use coracle_driver::features::Feature;
use coracle_driver::steward::{
    Address, Peer, ReconcileAction, ReconcileTask, Reconciler, ReconcilerConfig, TaskOutcome, View,
};
use coracle_driver::version::ClusterVersion;
use coracle_driver::{Event, Node, Stranger};
use coracle_proto::{Index, NodeId};
use coracle_runtime::CONTRACTS;
use coracle_transport::{PeerFailure, PeerState, Refusal};
use tokio::sync::mpsc;
use tokio::task::{Id, JoinSet};
use tracing::{debug, info, warn};

use self::actions::{Executor, removed_message};
use self::address_book::{AddressBookUpdater, entry};
use crate::server::alarm::Alarm;
use crate::server::artifacts::ArtifactStore;
use crate::server::cluster::ClusterView;
use crate::server::components::Components;
use crate::server::consensus::Inbox;
use crate::server::consensus::eligibility::LeaderEligibility;
use crate::server::epochs::epochs;
use crate::server::peers::Peers;
use crate::server::rpc::Failure;
use crate::server::security::certificates::Certificates;
use crate::server::settings::Settings;
use crate::server::settings::required::RequiredFeatures;

/// The tracing target. It keeps this module's former path, because operators' log filters depend on it.
const LOG_TARGET: &str = "coracle_node::server::steward";

/// The newest engine epoch of the second release (commit 944e5cb), which is the oldest release that can share a cluster
/// with this one.
const EPOCH_OF_ALL_RELEASES: u32 = 4;

/// The minimum delay before a timed poll, so that an overloaded node is not polled continuously.
const MIN_INTERVAL: Duration = Duration::from_millis(20);

/// The maximum number of task failures remembered to deduplicate log messages.
const MAX_FAILED: usize = 256;

/// Feeds the node's state to the reconciler and executes the resulting actions.
#[derive(Debug)]
pub(crate) struct Poller {
    node: NodeId,
    cluster: Arc<ClusterView>,
    inbox: Inbox,
    peers: Arc<Peers>,
    artifacts: Arc<ArtifactStore>,
    eligibility: Arc<LeaderEligibility>,
    settings: Arc<Settings>,
    alarm: Alarm,
    certificates: Arc<Certificates>,
    executor: Arc<Executor>,
}

impl Poller {
    pub(crate) fn new(
        parts: &Components,
        certificates: &Arc<Certificates>,
        executor: &Arc<Executor>,
    ) -> Arc<Self> {
        Arc::new(Self {
            node: parts.node,
            cluster: Arc::clone(&parts.cluster),
            inbox: parts.inbox.clone(),
            peers: Arc::clone(&parts.peers),
            artifacts: Arc::clone(&parts.artifacts),
            eligibility: Arc::clone(&parts.eligibility),
            settings: Arc::clone(&parts.settings),
            alarm: parts.alarm.clone(),
            certificates: Arc::clone(certificates),
            executor: Arc::clone(executor),
        })
    }

    /// Polls the reconciler and executes its actions until the node stops. `mark` is the index that group 0 had applied
    /// in the previous run.
    pub(crate) async fn run(
        self: Arc<Self>,
        mark: Index,
        mut book: AddressBookUpdater,
        mut required: RequiredFeatures,
        mut strangers: mpsc::Receiver<Stranger>,
    ) {
        let mut reconciler = Reconciler::new(self.config(mark));
        let clock = self.artifacts.uses.clock;
        let mut changes = self.cluster.changes.subscribe();
        let mut running_tasks = RunningTasks::default();
        let mut view = View::default();
        let (mut last_save_failed, mut sent_order_timers) = (false, false);
        let (mut sent_store_known_in, mut sent_version) = (false, false);
        while !self.alarm.is_stopping() {
            let (directory, changed) =
                (self.cluster.directory(), self.cluster.changes.take_marked());
            self.peers.transport.require(&directory.features);
            let saved = required.add(&directory.features);
            if let (Err(error), false) = (&saved, last_save_failed) {
                tracing::warn!(
                    target: LOG_TARGET, %error,
                    "cannot record the required features in the data directory, so older releases can still open \
                     it"
                );
            }
            last_save_failed = saved.is_err();
            // Tell consensus, once each, when the next three features come into use. Check `required`, the list on disk,
            // because after a restart it is available before the cluster directory is loaded.
            let is_in_use =
                required.has(Feature::TimerOrder) || directory.uses(Feature::TimerOrder);
            if is_in_use && !std::mem::replace(&mut sent_order_timers, true) {
                self.inbox.push(Event::OrderTimers);
            }
            if required.has(Feature::Progress) && !std::mem::replace(&mut sent_store_known_in, true)
            {
                self.inbox.push(Event::StoreKnownIn);
            }
            let is_adopted = required.has(Feature::Version5) || directory.uses(Feature::Version5);
            if is_adopted && !std::mem::replace(&mut sent_version, true) {
                self.inbox.push(Event::Adopted(ClusterVersion::V0_5));
            }
            self.cluster.usage.forget_removed();
            view.only = reconciler.focus(clock.now(), directory, changed, &view.ended);
            if self.refresh_view(&mut view).await {
                let members = reconciler
                    .trusts(&view)
                    .then_some(&view.directory.1.members);
                book.follow(&self.peers, members);
                for action in reconciler.turn(clock.now(), &view) {
                    self.execute_action(&mut running_tasks, &mut book, action);
                }
                view.strangers.clear();
                view.ended.clear();
                // These take about a kilobyte per group, and the next poll replaces them.
                view.workers.clear();
                view.groups.clear();
            }
            let pause = reconciler.deadline().since(clock.now()).max(MIN_INTERVAL);
            tokio::select! {
                changed = changes.changed() => if changed.is_err() { return },
                Some(stranger) = strangers.recv() => view.strangers.push(stranger),
                Some(ended) = running_tasks.next() => view.ended.push(ended),
                () = tokio::time::sleep(pause) => {}
            }
            while let Ok(stranger) = strangers.try_recv() {
                view.strangers.push(stranger);
            }
        }
    }

    fn config(&self, mark: Index) -> ReconcilerConfig {
        let file = &self.settings.file;
        let founders = file.peers.iter().map(entry).map(|peer| Founder {
            node: NodeId(peer.id),
            quic: peer.quic,
            http: peer.http,
        });
        ReconcilerConfig {
            node: self.node,
            mark,
            cluster: file.cluster.clone(),
            founders: founders.collect(),
            admin: file.access.admin.map(|admin| Digest(admin.0)),
            moved: file.own_peer().map(entry).map(|own| Address {
                quic: own.quic,
                http: own.http,
            }),
            contract: CONTRACTS[0].to_owned(),
            epoch: EPOCH_OF_ALL_RELEASES,
        }
    }

    /// Refreshes the reconciler's view. Returns false if the node is overloaded or stopping.
    async fn refresh_view(&self, view: &mut View) -> bool {
        let groups = match view.only.clone() {
            None => {
                view.stored = self.artifacts.uses.idle();
                view.named = self.artifacts.log.attachments();
                view.workers = self.cluster.workers.all();
                self.inbox.inspect(Node::statuses).await
            }
            Some(only) => {
                let worker =
                    |group: &_| Some((*group, (*self.cluster.workers.get(*group)?).clone()));
                view.workers = only.iter().filter_map(worker).collect();
                let selected_statuses = move |node: &Node| {
                    only.iter()
                        .filter_map(|group| node.status(*group))
                        .collect()
                };
                self.inbox.inspect(selected_statuses).await
            }
        };
        let Some(groups) = groups else {
            return false;
        };
        view.groups = groups
            .into_iter()
            .map(|status| (status.group, status))
            .collect();
        view.directory = self.cluster.latest_directory();
        let transport = &self.peers.transport;
        let own = epochs().iter().map(|epoch| epoch.number);
        view.epochs = [(self.node, own.collect())].into();
        view.peers.clear();
        for peer in transport.peers() {
            if let Some(state) = transport.peer_state(peer) {
                view.peers.insert(peer, peer_status(&state));
                view.epochs.insert(peer, state.epochs.into_iter().collect());
            }
        }
        // A removed node may have connected before this node replayed the removal.
        for (caller, _) in transport.callers() {
            view.peers.entry(caller).or_insert(Peer::Connected);
        }
        view.lacks_authority = self.certificates.lacks_authority();
        true
    }

    fn execute_action(
        &self,
        running_tasks: &mut RunningTasks,
        book: &mut AddressBookUpdater,
        action: ReconcileAction,
    ) {
        match action {
            // A drained node declines leadership. Its priority is reloaded when the drain ends.
            ReconcileAction::Tell(Event::SetPriority(_)) if self.eligibility.is_draining() => {}
            ReconcileAction::Tell(event) => {
                match &event {
                    Event::Remove { group, .. } => {
                        info!(target: LOG_TARGET, %group, "removing this node's replica of the group")
                    }
                    event => {
                        debug!(target: LOG_TARGET, ?event, "sending a reconciler event to consensus")
                    }
                }
                self.inbox.push(event);
            }
            ReconcileAction::Retry(group) => self.executor.retry(group),
            ReconcileAction::Disconnect(node) => {
                info!(target: LOG_TARGET, %node, "disconnecting a removed node");
                book.forget(node);
                self.peers.transport.drop_peer(node);
            }
            ReconcileAction::Discard { what, since } => {
                let artifacts = Arc::clone(&self.artifacts);
                tokio::spawn(async move { artifacts.discard(what, since).await });
            }
            ReconcileAction::Stop(stop) => self.alarm.raise(removed_message(self.node, stop)),
            ReconcileAction::Begin(errand) => running_tasks.begin(&self.executor, errand),
        }
    }
}

fn peer_status(state: &PeerState) -> Peer {
    match &state.last_error {
        _ if state.connected => Peer::Connected,
        Some(PeerFailure::NotMember(Refusal::Removed)) => Peer::RefusesRemoved,
        _ => Peer::Away,
    }
}

/// The reconciler's running tasks.
#[derive(Debug, Default)]
struct RunningTasks {
    tasks: JoinSet<Result<(), Failure>>,
    running_tasks: HashMap<Id, ReconcileTask>,
    /// Recently failed tasks and their errors.
    failed: VecDeque<(ReconcileTask, String)>,
}

impl RunningTasks {
    fn begin(&mut self, executor: &Arc<Executor>, errand: ReconcileTask) {
        let task = Arc::clone(executor).execute(errand.clone());
        let id = self.tasks.spawn(task).id();
        self.running_tasks.insert(id, errand);
    }

    /// Waits for the next task to finish.
    async fn next(&mut self) -> Option<TaskOutcome> {
        let (id, result) = match self.tasks.join_next_with_id().await? {
            Ok(ended) => ended,
            // A panic was reported when it happened.
            Err(error) => (error.id(), Err(Failure::unknown(error.to_string()))),
        };
        let errand = self.running_tasks.remove(&id)?;
        let done = result.is_ok();
        self.report(&errand, result.err());
        Some(TaskOutcome { errand, done })
    }

    /// Logs a failure. Repeated failures are logged at debug level, because some tasks retry forever.
    fn report(&mut self, errand: &ReconcileTask, failure: Option<Failure>) {
        let reason = failure.map(|failure| failure.to_string());
        let before = self.failed.iter().position(|(failed, _)| failed == errand);
        let before = before.and_then(|at| self.failed.remove(at));
        let Some(reason) = reason else {
            return;
        };
        match before.is_some_and(|(_, before)| before == reason) {
            true => {
                debug!(target: LOG_TARGET, ?errand, reason, "a reconciler task failed; will retry")
            }
            false => {
                warn!(target: LOG_TARGET, ?errand, reason, "a reconciler task failed; will retry")
            }
        }
        self.failed.push_back((errand.clone(), reason));
        if self.failed.len() > MAX_FAILED {
            self.failed.pop_front();
        }
    }
}
