//! The task that polls this node's steward.

pub(super) mod address_book;
pub(super) mod wishes;

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use coracle_contract::Digest;
use coracle_driver::directory::Founder;
use coracle_driver::steward::{Address, Ended, Errand, Peer, Steward, StewardConfig, View, Wish};
use coracle_driver::{Event, Node, Stranger};
use coracle_proto::{Index, NodeId};
use coracle_runtime::{CONTRACTS, EPOCHS};
use coracle_transport::{PeerFailure, PeerState, Refusal};
use tokio::sync::mpsc;
use tokio::task::{Id, JoinSet};
use tracing::{debug, info, warn};

use super::Calls;
use super::calls::failure::Failure;
use super::fsms::machines::epochs;
use super::steward::wishes::{carry_out, removed_message, retry};
use address_book::{BookKeeper, entry};

/// Between two looks at least, so that a node that is too busy to be looked at is not asked all the
/// time.
const SHORTEST_PAUSE: Duration = Duration::from_millis(20);

/// Errands whose failures are remembered, so that each is logged once.
const MAX_FAILED: usize = 256;

/// Polls the steward of a node and has its wishes carried out, until the node stops. Group 0 had
/// applied `mark` in the last run.
pub(super) async fn run(
    calls: Arc<Calls>,
    mark: Index,
    mut book: BookKeeper,
    mut strangers: mpsc::Receiver<Stranger>,
) {
    let mut steward = Steward::new(config(&calls, mark));
    let clock = calls.library.uses.clock;
    let mut changes = calls.known.changes();
    let mut errands = Errands::default();
    let mut view = View::default();
    let mut is_unmarked = false;
    while !calls.alarm.is_stopping() {
        let (directory, changed) = (calls.known.directory(), calls.known.take_changed());
        calls.peers.transport.require(&directory.features);
        let marked = calls.settings.require(&directory.features);
        if let (Err(error), false) = (&marked, is_unmarked) {
            tracing::warn!(%error, "the data folder cannot be closed to older releases yet");
        }
        is_unmarked = marked.is_err();
        view.only = steward.focus(clock.now(), directory, changed, &view.ended);
        if look(&calls, &mut view).await {
            let members = steward.trusts(&view).then_some(&view.directory.1.members);
            book.follow(&calls.peers, members);
            for wish in steward.turn(clock.now(), &view) {
                fulfil(&calls, &mut errands, &mut book, wish);
            }
            view.strangers.clear();
            view.ended.clear();
            // They are about a kilobyte for each group, and the next look takes new ones.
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

fn config(calls: &Calls, mark: Index) -> StewardConfig {
    let file = &calls.settings.file;
    let founders = file.peers.iter().map(entry).map(|peer| Founder {
        node: NodeId(peer.id),
        quic: peer.quic,
        http: peer.http,
    });
    StewardConfig {
        node: calls.node,
        mark,
        cluster: file.cluster.clone(),
        founders: founders.collect(),
        admin: file.access.admin.map(|admin| Digest(admin.0)),
        moved: file.own_peer().map(entry).map(|own| Address {
            quic: own.quic,
            http: own.http,
        }),
        contract: CONTRACTS[0].to_owned(),
        epoch: EPOCHS[0].number,
    }
}

/// Renews what the steward sees. False if the node is too busy, or stops.
async fn look(calls: &Calls, view: &mut View) -> bool {
    let groups = match view.only.clone() {
        None => {
            view.stored = calls.library.uses.idle();
            view.named = calls.library.log.attachments();
            view.workers = calls.known.all_workers();
            calls.inbox.look(Node::statuses).await
        }
        Some(only) => {
            let worker = |group: &_| Some((*group, (*calls.known.worker(*group)?).clone()));
            view.workers = only.iter().filter_map(worker).collect();
            let some = move |node: &Node| only.iter().filter_map(|it| node.status(*it)).collect();
            calls.inbox.look(some).await
        }
    };
    let Some(groups) = groups else {
        return false;
    };
    view.groups = groups.into_iter().map(|it| (it.group, it)).collect();
    view.directory = calls.known.latest_directory();
    let transport = &calls.peers.transport;
    let own = epochs().iter().map(|epoch| epoch.number);
    view.epochs = [(calls.node, own.collect())].into();
    view.peers.clear();
    for peer in transport.peers() {
        if let Some(state) = transport.peer_state(peer) {
            view.peers.insert(peer, stands(&state));
            view.epochs.insert(peer, state.epochs.into_iter().collect());
        }
    }
    // A node that has left may have got in before this one knew that again.
    for (caller, _) in transport.callers() {
        view.peers.entry(caller).or_insert(Peer::Connected);
    }
    view.lacks_authority = calls.lacks_authority();
    true
}

fn stands(state: &PeerState) -> Peer {
    match &state.last_error {
        _ if state.connected => Peer::Connected,
        Some(PeerFailure::NotMember(Refusal::Removed)) => Peer::RefusesRemoved,
        _ => Peer::Away,
    }
}

fn fulfil(calls: &Arc<Calls>, errands: &mut Errands, book: &mut BookKeeper, wish: Wish) {
    match wish {
        // A drained node does not want to lead; the end of the drain looks the priority up.
        Wish::Tell(Event::SetPriority(_)) if calls.is_draining() => {}
        Wish::Tell(event) => {
            match &event {
                Event::Remove { group, .. } => info!(%group, "its replica here is removed"),
                event => debug!(?event, "for the node"),
            }
            calls.inbox.push(event);
        }
        Wish::Retry(group) => retry(calls, group),
        Wish::Disconnect(node) => {
            info!(%node, "a removed node is disconnected");
            book.forget(node);
            calls.peers.transport.drop_peer(node);
        }
        Wish::Discard { what, since } => {
            let calls = Arc::clone(calls);
            tokio::spawn(async move { calls.library.discard(what, since).await });
        }
        Wish::Stop(stop) => calls.alarm.raise(removed_message(calls.node, stop)),
        Wish::Begin(errand) => errands.begin(calls, errand),
    }
}

/// What is under way.
#[derive(Debug, Default)]
struct Errands {
    tasks: JoinSet<Result<(), Failure>>,
    errands: HashMap<Id, Errand>,
    /// What has failed lately, and why.
    failed: VecDeque<(Errand, String)>,
}

impl Errands {
    fn begin(&mut self, calls: &Arc<Calls>, errand: Errand) {
        let task = carry_out(Arc::clone(calls), errand.clone());
        let id = self.tasks.spawn(task).id();
        self.errands.insert(id, errand);
    }

    /// The next that ends.
    async fn next(&mut self) -> Option<Ended> {
        let (id, result) = match self.tasks.join_next_with_id().await? {
            Ok(ended) => ended,
            // A panic was reported when it happened.
            Err(error) => (error.id(), Err(Failure::unknown(error.to_string()))),
        };
        let errand = self.errands.remove(&id)?;
        let done = result.is_ok();
        self.report(&errand, result.err());
        Some(Ended { errand, done })
    }

    /// Logs a failure, unless the same has failed for the same reason before: some errands are tried for ever.
    fn report(&mut self, errand: &Errand, failure: Option<Failure>) {
        let reason = failure.map(|failure| failure.to_string());
        let before = self.failed.iter().position(|(it, _)| it == errand);
        let before = before.and_then(|at| self.failed.remove(at));
        let Some(reason) = reason else {
            return;
        };
        match before.is_some_and(|(_, before)| before == reason) {
            true => debug!(?errand, reason, "is wanted again"),
            false => warn!(?errand, reason, "is wanted again"),
        }
        self.failed.push_back((errand.clone(), reason));
        if self.failed.len() > MAX_FAILED {
            self.failed.pop_front();
        }
    }
}
