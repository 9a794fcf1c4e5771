//! The task that polls this node's steward (reconciler).

pub(super) mod address_book;
mod operations;
mod own_copy;
pub(super) mod reclaimer;
mod rollback_guard;
pub(super) mod scrubber;
mod successor_guard;
pub(super) mod wishes;

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use coracle_contract::Digest;
use coracle_driver::directory::Founder;
use coracle_driver::features::Feature;
use coracle_driver::steward::{Address, TaskOutcome, ReconcileTask, Peer, Reconciler, ReconcilerConfig, View, ReconcileAction};
use coracle_driver::{Event, Node, Stranger};
use coracle_proto::{Index, NodeId};
use coracle_runtime::CONTRACTS;
use coracle_transport::{PeerFailure, PeerState, Refusal};
use tokio::sync::mpsc;
use tokio::task::{Id, JoinSet};
use tracing::{debug, info, warn};

use self::address_book::{BookKeeper, entry};
use self::wishes::{Executor, removed_message};
use crate::server::alarm::Alarm;
use crate::server::consensus::Inbox;
use crate::server::consensus::fitness::Fitness;
use crate::server::epochs::epochs;
use crate::server::known::Known;
use crate::server::library::Library;
use crate::server::parts::Parts;
use crate::server::peers::Peers;
use crate::server::rpc::Failure;
use crate::server::security::certificates::Certificates;
use crate::server::settings::Settings;
use crate::server::settings::required::RequiredFeatures;

/// The newest engine epoch of 944e5cb, which is the oldest release that can be in a cluster with this one.
const EPOCH_OF_ALL_RELEASES: u32 = 4;

/// The minimum delay before a timed poll, so that an overloaded node is not polled continuously.
const SHORTEST_PAUSE: Duration = Duration::from_millis(20);

/// The maximum number of task failures remembered to deduplicate log messages.
const MAX_FAILED: usize = 256;

/// Feeds the node's state to the steward and executes the resulting actions.
#[derive(Debug)]
pub(crate) struct Poller {
    node: NodeId,
    known: Arc<Known>,
    inbox: Inbox,
    peers: Arc<Peers>,
    library: Arc<Library>,
    fitness: Arc<Fitness>,
    settings: Arc<Settings>,
    alarm: Alarm,
    certificates: Arc<Certificates>,
    executor: Arc<Executor>,
}

impl Poller {
    pub(crate) fn new(
        parts: &Parts,
        certificates: &Arc<Certificates>,
        executor: &Arc<Executor>,
    ) -> Arc<Self> {
        Arc::new(Self {
            node: parts.node,
            known: Arc::clone(&parts.known),
            inbox: parts.inbox.clone(),
            peers: Arc::clone(&parts.peers),
            library: Arc::clone(&parts.library),
            fitness: Arc::clone(&parts.fitness),
            settings: Arc::clone(&parts.settings),
            alarm: parts.alarm.clone(),
            certificates: Arc::clone(certificates),
            executor: Arc::clone(executor),
        })
    }

    /// Polls the steward and executes its actions until the node stops. `mark` is the index that group 0 had applied in
    /// the previous run.
    pub(crate) async fn run(
        self: Arc<Self>,
        mark: Index,
        mut book: BookKeeper,
        mut required: RequiredFeatures,
        mut strangers: mpsc::Receiver<Stranger>,
    ) {
        let mut steward = Reconciler::new(self.config(mark));
        let clock = self.library.uses.clock;
        let mut changes = self.known.changes.subscribe();
        let mut errands = Errands::default();
        let mut view = View::default();
        let (mut is_unmarked, mut orders_timers) = (false, false);
        let mut stores_known_in = false;
        while !self.alarm.is_stopping() {
            let (directory, changed) = (self.known.directory(), self.known.changes.take_marked());
            self.peers.transport.require(&directory.features);
            let marked = required.add(&directory.features);
            if let (Err(error), false) = (&marked, is_unmarked) {
                tracing::warn!(%error, "cannot record the required features in the data directory, so older \
                     releases can still open it");
            }
            is_unmarked = marked.is_err();
            // After a restart, `required` has the feature before the cluster directory is loaded.
            let is_in_use =
                required.has(Feature::TimerOrder) || directory.uses(Feature::TimerOrder);
            if is_in_use && !std::mem::replace(&mut orders_timers, true) {
                self.inbox.push(Event::OrderTimers);
            }
            if required.has(Feature::Progress) && !std::mem::replace(&mut stores_known_in, true) {
                self.inbox.push(Event::StoreKnownIn);
            }
            self.known.usage.forget_removed();
            view.only = steward.focus(clock.now(), directory, changed, &view.ended);
            if self.look(&mut view).await {
                let members = steward.trusts(&view).then_some(&view.directory.1.members);
                book.follow(&self.peers, members);
                for wish in steward.turn(clock.now(), &view) {
                    self.fulfil(&mut errands, &mut book, wish);
                }
                view.strangers.clear();
                view.ended.clear();
                // These take about a kilobyte per group, and the next poll replaces them.
                view.workers.clear();
                view.groups.clear();
            }
            let pause = steward.deadline().since(clock.now()).max(SHORTEST_PAUSE);
            tokio::select! {
                changed = changes.changed() => if changed.is_err() { return },
                Some(stranger) = strangers.recv() => view.strangers.push(stranger),
                Some(ended) = errands.next() => view.ended.push(ended),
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

    /// Refreshes the steward's view. Returns false if the node is overloaded or stopping.
    async fn look(&self, view: &mut View) -> bool {
        let groups = match view.only.clone() {
            None => {
                view.stored = self.library.uses.idle();
                view.named = self.library.log.attachments();
                view.workers = self.known.workers.all();
                self.inbox.look(Node::statuses).await
            }
            Some(only) => {
                let worker = |group: &_| Some((*group, (*self.known.workers.get(*group)?).clone()));
                view.workers = only.iter().filter_map(worker).collect();
                let some =
                    move |node: &Node| only.iter().filter_map(|group| node.status(*group)).collect();
                self.inbox.look(some).await
            }
        };
        let Some(groups) = groups else {
            return false;
        };
        view.groups = groups.into_iter().map(|status| (status.group, status)).collect();
        view.directory = self.known.latest_directory();
        let transport = &self.peers.transport;
        let own = epochs().iter().map(|epoch| epoch.number);
        view.epochs = [(self.node, own.collect())].into();
        view.peers.clear();
        for peer in transport.peers() {
            if let Some(state) = transport.peer_state(peer) {
                view.peers.insert(peer, stands(&state));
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

    fn fulfil(&self, errands: &mut Errands, book: &mut BookKeeper, wish: ReconcileAction) {
        match wish {
            // A drained node declines leadership. Its priority is reloaded when the drain ends.
            ReconcileAction::Tell(Event::SetPriority(_)) if self.fitness.is_draining() => {}
            ReconcileAction::Tell(event) => {
                match &event {
                    Event::Remove { group, .. } => info!(%group, "removing this node's replica of the group"),
                    event => debug!(?event, "sending a reconciler event to consensus"),
                }
                self.inbox.push(event);
            }
            ReconcileAction::Retry(group) => self.executor.retry(group),
            ReconcileAction::Disconnect(node) => {
                info!(%node, "disconnecting a removed node");
                book.forget(node);
                self.peers.transport.drop_peer(node);
            }
            ReconcileAction::Discard { what, since } => {
                let library = Arc::clone(&self.library);
                tokio::spawn(async move { library.discard(what, since).await });
            }
            ReconcileAction::Stop(stop) => self.alarm.raise(removed_message(self.node, stop)),
            ReconcileAction::Begin(errand) => errands.begin(&self.executor, errand),
        }
    }
}

fn stands(state: &PeerState) -> Peer {
    match &state.last_error {
        _ if state.connected => Peer::Connected,
        Some(PeerFailure::NotMember(Refusal::Removed)) => Peer::RefusesRemoved,
        _ => Peer::Away,
    }
}

/// The steward's running tasks.
#[derive(Debug, Default)]
struct Errands {
    tasks: JoinSet<Result<(), Failure>>,
    errands: HashMap<Id, ReconcileTask>,
    /// Recently failed tasks and their errors.
    failed: VecDeque<(ReconcileTask, String)>,
}

impl Errands {
    fn begin(&mut self, executor: &Arc<Executor>, errand: ReconcileTask) {
        let task = Arc::clone(executor).carry_out(errand.clone());
        let id = self.tasks.spawn(task).id();
        self.errands.insert(id, errand);
    }

    /// Waits for the next task to finish.
    async fn next(&mut self) -> Option<TaskOutcome> {
        let (id, result) = match self.tasks.join_next_with_id().await? {
            Ok(ended) => ended,
            // A panic was reported when it happened.
            Err(error) => (error.id(), Err(Failure::unknown(error.to_string()))),
        };
        let errand = self.errands.remove(&id)?;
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
            true => debug!(?errand, reason, "a reconciler task failed; will retry"),
            false => warn!(?errand, reason, "a reconciler task failed; will retry"),
        }
        self.failed.push_back((errand.clone(), reason));
        if self.failed.len() > MAX_FAILED {
            self.failed.pop_front();
        }
    }
}
