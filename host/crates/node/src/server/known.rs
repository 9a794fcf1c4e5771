//! What this node knows: the directory, who leads which group, and how its own fsms are. Anybody may
//! look; who waits for something is woken by the next change.

pub(super) mod agenda;
mod freshness;
pub(super) mod lag;
mod link_news;
mod narrator;
pub(super) mod output;
pub(super) mod recent;
mod usage;
pub(super) mod workers;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use coracle_client::{Happening, RecoveredInfo};
use coracle_contract::Gate;
use coracle_contract::migration::{MigrationStatus, Operation};
use coracle_driver::LeaderChange;
use coracle_driver::directory::{
    DirectoryHandle, DirectoryState, Fsm, NodeRole, Placement, Refusal,
};
use coracle_driver::divergence::Quarantine;
use coracle_driver::fsm::{WorkerState, WorkerStatus};
use coracle_driver::rollback::Replica;
use coracle_proto::{GroupId, Index, NodeId};
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

use self::freshness::Freshness;
use self::lag::Lag;
use self::link_news::LinkNews;
use self::narrator::Narrator;
use self::output::Output;
use self::usage::Usage;
use self::workers::{Subscriber, Workers};
use crate::config::Config;
use crate::events::Events;
use crate::metrics::Metrics;
use crate::recover;
use crate::server::rpc::Hints;
use crate::server::time::Time;

#[derive(Debug)]
pub(super) struct Known {
    pub(super) node: NodeId,
    /// What `coracle recover` did to this node's folder, if it did.
    pub(super) recovered: Option<RecoveredInfo>,
    /// What to say of a limit that is too small.
    pub(super) hints: Hints,
    /// What time it is.
    pub(super) time: Arc<Time>,
    /// The read points that leaders have confirmed.
    pub(super) freshness: Freshness,
    /// Which replicas are behind.
    pub(super) lag: Lag,
    /// Where a courier may have to begin or end.
    pub(super) link_news: LinkNews,
    /// What has happened here, for those who follow it.
    pub(super) events: Events,
    /// What guests have written.
    pub(super) output: Arc<Output>,
    /// What tenants use by the second.
    pub(super) usage: Usage,
    /// The nodes that the configuration names, this one included, in ascending order.
    founders: Vec<NodeId>,
    directory: DirectoryHandle,
    leaders: Mutex<BTreeMap<GroupId, LeaderChange>>,
    workers: Mutex<Workers>,
    /// The groups that the steward has to look at again; each that was ever hosted here at most once.
    changed: Mutex<BTreeSet<GroupId>>,
    changes: watch::Sender<u64>,
    touch: Mutex<Touch>,
    narrator: Mutex<Narrator>,
}

/// Whether this node hears from a majority.
#[derive(Debug)]
struct Touch {
    /// Since the start it has once known everything that was acknowledged before.
    current: bool,
    /// Since when group 0 has had no leader, as far as this node knows.
    leaderless: Option<Instant>,
    /// Since when this node's copy of the directory has been behind.
    behind: Option<Instant>,
}

/// Without a leader of group 0 for so long, or behind it, a node lets nobody in any more: it would not hear that an
/// access token was revoked. Until then, stale queries are served.
const SERVES_ALONE: Duration = Duration::from_secs(30);

/// A connection that counts for a tenant for as long as this lives.
#[derive(Debug)]
pub(super) struct Connection {
    known: Arc<Known>,
    tenant: String,
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.known
            .usage
            .with(|shares, _, _| shares.disconnect(&self.tenant));
    }
}

impl Known {
    pub(super) fn new(config: &Config, directory: DirectoryHandle, metrics: Arc<Metrics>) -> Self {
        let recovered: Option<RecoveredInfo> = recover::marker(&config.data_dir).map(Into::into);
        // Whom a recovery left behind may still stand in the configuration.
        let left_behind = recovered.iter().flat_map(|recovered| &recovered.removed);
        let left_behind: Vec<u64> = left_behind.copied().collect();
        let peers = config.peers.iter().map(|peer| peer.id);
        let mut founders: Vec<NodeId> = peers
            .filter(|peer| !left_behind.contains(peer))
            .map(NodeId)
            .collect();
        founders.sort_unstable();
        let time = Arc::new(Time::new(config));
        Self {
            node: NodeId(config.node),
            recovered,
            hints: Hints {
                ceilings: config.most_limits(),
            },
            output: Arc::new(Output::new(Arc::clone(&time))),
            time,
            freshness: Freshness::start(),
            lag: Lag::default(),
            link_news: LinkNews::default(),
            events: Events::new(config.node, metrics),
            usage: Usage::new(directory.clone()),
            founders,
            directory,
            leaders: Mutex::default(),
            workers: Mutex::default(),
            changed: Mutex::default(),
            changes: watch::Sender::new(0),
            touch: Mutex::new(Touch {
                current: false,
                leaderless: None,
                behind: None,
            }),
            narrator: Mutex::default(),
        }
    }

    /// The directory, as far as this node has applied it.
    pub(super) fn directory(&self) -> Arc<DirectoryState> {
        self.directory.state()
    }

    /// The nodes that found the cluster.
    pub(super) fn founders(&self) -> &[NodeId] {
        &self.founders
    }

    /// The nodes that the cluster counts on, witnesses included, in ascending order. One that leaves counts until its
    /// replicas have moved, which may take hours.
    pub(super) fn serving_nodes(&self) -> Vec<NodeId> {
        let directory = self.directory();
        let nodes = &directory.members.nodes;
        if nodes.is_empty() {
            return self.founders.clone();
        }
        let is_needed = |node: &NodeId| {
            let mut placed = directory
                .fsms
                .values()
                .filter(|fsm| fsm.placement != Placement::All);
            placed.any(|fsm| fsm.present().voters.contains(node))
        };
        let serving = nodes
            .iter()
            .filter(|(id, node)| !node.leaving || is_needed(id));
        serving.map(|(id, _)| *id).collect()
    }

    /// The [serving nodes](Self::serving_nodes) that run fsms.
    pub(super) fn all_nodes(&self) -> Vec<NodeId> {
        let directory = self.directory();
        let role = |id: &NodeId| directory.members.nodes.get(id).map(|node| node.role);
        let mut nodes = self.serving_nodes();
        nodes.retain(|id| role(id) != Some(NodeRole::Witness));
        nodes
    }

    /// Whether an fsm is to run on other nodes and not on this one: it is placed elsewhere, or this
    /// node is a witness.
    pub(super) fn is_elsewhere(&self, directory: &DirectoryState, fsm: &Fsm) -> bool {
        if directory.members.nodes.is_empty() {
            return !fsm.nodes.contains(&self.node);
        }
        let wanted = directory.wanted(fsm);
        !wanted.voters.contains(&self.node) && !wanted.learners.contains(&self.node)
    }

    /// Whether an fsm is to run here, or still does while it moves away.
    pub(super) fn counts_here(&self, directory: &DirectoryState, fsm: &Fsm) -> bool {
        !self.is_elsewhere(directory, fsm)
            || fsm.going().contains(&self.node) && self.worker(fsm.group).is_some()
    }

    /// The directory, and the entry of group 0 that it is the state after.
    pub(super) fn latest_directory(&self) -> (Index, Arc<DirectoryState>) {
        self.directory.latest()
    }

    /// The leader of a group.
    pub(super) fn leader(&self, group: GroupId) -> Option<NodeId> {
        let leaders = self.leaders();
        let leader = leaders.get(&group)?.leader?;
        Some(leader.node)
    }

    /// The term of a group.
    pub(super) fn term(&self, group: GroupId) -> Option<u64> {
        self.leaders().get(&group).map(|change| change.term)
    }

    /// The term of a group, if the replica here leads in it.
    pub(super) fn led_term(&self, group: GroupId) -> Option<u64> {
        let leaders = self.leaders();
        leaders.get(&group).filter(|it| it.leads).map(|it| it.term)
    }

    pub(super) fn set_leader(&self, change: LeaderChange) {
        if change.group == GroupId::SYSTEM {
            let mut touch = self.touch();
            touch.leaderless = match change.leader {
                Some(_) => None,
                None => touch.leaderless.or_else(|| Some(Instant::now())),
            };
        }
        self.leaders().insert(change.group, change);
        self.note_change(change.group);
    }

    /// Since the start, this node has learnt everything that was acknowledged before.
    pub(super) fn set_current(&self) {
        self.touch().current = true;
        self.announce();
    }

    /// Notes whether this node's copy of the directory is behind now.
    pub(super) fn set_behind(&self, is_behind: bool) {
        let mut touch = self.touch();
        touch.behind = is_behind.then(|| touch.behind.unwrap_or_else(Instant::now));
    }

    /// Whether this node knows what a majority has decided, but for the last moments.
    pub(super) fn is_in_touch(&self) -> bool {
        let touch = self.touch();
        let mut alone = touch.leaderless.iter().chain(&touch.behind);
        touch.current && alone.all(|since| since.elapsed() < SERVES_ALONE)
    }

    /// What the worker of a group last said of itself; nothing if the group is not hosted here.
    pub(super) fn worker(&self, group: GroupId) -> Option<Arc<WorkerStatus>> {
        let workers = self.workers();
        workers.get(group).map(|worker| worker.borrow().clone())
    }

    /// Whether a replica here is of an fsm that waits for its first state, as far as it has applied the log.
    pub(super) fn awaits_restore(&self, status: &WorkerStatus) -> bool {
        status.spec.is_none() && status.state == WorkerState::Starting && {
            let directory = self.directory();
            // Before its first entry it may be about to load a snapshot.
            directory.is_for_restore(status.group)
                && status.applied > directory.base_of(status.group)
        }
    }

    /// What decisions about rollbacks need to know of a replica here, if it runs a plugin.
    pub(super) fn replica(&self, group: GroupId) -> Option<Replica> {
        let (status, leads) = (self.worker(group)?, self.leader(group) == Some(self.node));
        Some(Replica::of(&status, status.spec.as_ref()?.plugin, leads))
    }

    /// Whether the fsm of a group has what is behind a gate of epochs; none if this node cannot say that.
    pub(super) fn fsm_has(&self, group: GroupId, gate: Gate) -> Option<bool> {
        Some(self.worker(group)?.spec.as_ref()?.has(gate))
    }

    /// What all workers last said of themselves.
    pub(super) fn all_workers(&self) -> BTreeMap<GroupId, WorkerStatus> {
        // They are copied outside the lock, which every command needs.
        let statuses: Vec<_> = self.workers().statuses().collect();
        let copy = |(group, status)| (group, Arc::unwrap_or_clone(status));
        statuses.into_iter().map(copy).collect()
    }

    /// The groups here whose last entry has a later time, with that.
    pub(super) fn later_than(&self, time: u64) -> Vec<(GroupId, u64)> {
        self.workers().later_than(time)
    }

    /// The workers that [stand still](workers::stands_still), ascending by group. The others cost nothing.
    pub(super) fn standing_still(&self) -> Vec<Arc<WorkerStatus>> {
        self.workers().standing_still()
    }

    /// The schema changes of the replica here, if it has any to report.
    pub(super) fn migration(&self, group: GroupId) -> Option<Arc<MigrationStatus>> {
        self.worker(group)?.migration.clone()
    }

    /// The upgrade or code rollback for which the replica here is converting tables.
    pub(super) fn pending_migration(&self, group: GroupId) -> Option<Operation> {
        self.migration(group)?.pending.clone()
    }

    /// Whether the replica here is converting tables for a code rollback.
    pub(super) fn is_rolling_back(&self, group: GroupId) -> bool {
        self.pending_migration(group)
            .is_some_and(|pending| pending.is_rollback)
    }

    /// Whether the replica here leads its group.
    pub(super) fn leads(&self, group: GroupId) -> bool {
        self.leaders().get(&group).is_some_and(|it| it.leads)
    }

    /// The quarantine of this node's replica of a group, if it is in one.
    pub(super) fn quarantine(&self, group: GroupId) -> Option<Quarantine> {
        self.worker(group)?.quarantine()
    }

    /// Follows the worker of a group.
    pub(super) fn watch_worker(
        &self,
        group: GroupId,
    ) -> Option<watch::Receiver<Arc<WorkerStatus>>> {
        self.workers().get(group).map(watch::Sender::subscribe)
    }

    /// A group begins to be hosted here.
    pub(super) fn add_worker(&self, group: GroupId, status: WorkerStatus) {
        self.workers().add(group, status);
        self.note_change(group);
    }

    /// A worker has moved on. Nothing, if its group was removed meanwhile: it may be at work still.
    pub(super) fn set_worker(&self, group: GroupId, status: Arc<WorkerStatus>) {
        let before = self.workers().set(group, &status);
        if before.is_some_and(|before| {
            before.state != status.state || before.operation != status.operation
        }) {
            self.note_change(group);
        }
        if group == GroupId::SYSTEM {
            self.publish(self.narrator());
            self.link_news.add(group);
        }
    }

    /// A group is gone from this node.
    pub(super) fn forget(&self, group: GroupId) {
        self.workers().remove(group);
        self.leaders().remove(&group);
        self.freshness.forget(group);
        self.output.forget(group);
        self.lag.forget(group);
        self.usage.with(|shares, _, _| shares.forget(group));
        self.note_change(group);
    }

    /// The steward is to see this group in its next look, which [`announce`](Self::announce) brings about.
    pub(super) fn note_change(&self, group: GroupId) {
        self.changed().insert(group);
        self.link_news.add(group);
        self.add_news(group);
    }

    /// The periodic tasks are to see this group in their next look. Call it after the change.
    pub(super) fn add_news(&self, group: GroupId) {
        self.workers().add_news(group);
    }

    /// The groups in which anything has happened since this subscriber last asked, also those that are gone.
    pub(super) fn take_news(&self, subscriber: Subscriber) -> BTreeSet<GroupId> {
        self.workers().take_news(subscriber)
    }

    /// The groups that have changed since this was last asked.
    pub(super) fn take_changed(&self) -> BTreeSet<GroupId> {
        std::mem::take(&mut self.changed())
    }

    /// Counts one more connection for a tenant.
    pub(super) fn connect(self: &Arc<Self>, tenant: &str) -> Result<Connection, Refusal> {
        self.usage
            .with(|shares, _, directory| shares.connect(directory, tenant))?;
        Ok(Connection {
            known: Arc::clone(self),
            tenant: tenant.to_owned(),
        })
    }

    /// Becomes ready after anything that somebody may wait for.
    pub(super) fn changes(&self) -> watch::Receiver<u64> {
        self.changes.subscribe()
    }

    /// Wakes those who wait for a change.
    pub(super) fn announce(&self) {
        self.changes.send_modify(|count| *count += 1);
    }

    /// Looks again after every change until it finds what it looks for; `None` if that is not so by
    /// the deadline.
    pub(super) async fn until<T>(
        &self,
        deadline: Instant,
        mut look: impl FnMut() -> Option<T>,
    ) -> Option<T> {
        // Most of what is looked for is there, and a clock for it costs something.
        if let Some(found) = look() {
            return Some(found);
        }
        let mut changes = self.changes();
        let found = async {
            loop {
                if let Some(found) = look() {
                    return Some(found);
                }
                changes.changed().await.ok()?;
            }
        };
        timeout_at(deadline, found).await.ok().flatten()
    }

    /// Tells those who follow what happened to a group.
    pub(super) fn tell(&self, group: GroupId, what: Happening) {
        let mut narrator = self.narrator();
        narrator.add(group, what);
        self.publish(narrator);
    }

    /// Under the lock, so that the events of a group keep their order.
    fn publish(&self, mut narrator: MutexGuard<'_, Narrator>) {
        let (index, directory) = self.latest_directory();
        for (group, fsm, what) in narrator.take((index, &directory)) {
            self.events.tell(Some(group.0), fsm, what);
        }
    }

    /// The name of the fsm of a group that is hosted here, also once the directory has dropped it.
    pub(super) fn name_of(&self, group: GroupId) -> Option<String> {
        let narrated = self.narrator().name(group)?.to_owned();
        // A restore may have renamed the group since its last event.
        Some(
            self.directory()
                .fsm_of(group)
                .map_or(narrated, |(name, _)| name.to_owned()),
        )
    }

    /// Tells those who follow what happened to this node.
    pub(super) fn tell_all(&self, what: Happening) {
        self.events.tell(None, None, what);
    }

    fn changed(&self) -> MutexGuard<'_, BTreeSet<GroupId>> {
        self.changed.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn narrator(&self) -> MutexGuard<'_, Narrator> {
        self.narrator.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn touch(&self) -> MutexGuard<'_, Touch> {
        self.touch.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn leaders(&self) -> MutexGuard<'_, BTreeMap<GroupId, LeaderChange>> {
        self.leaders.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn workers(&self) -> MutexGuard<'_, Workers> {
        self.workers.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
