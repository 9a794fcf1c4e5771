//! This node's view of the cluster: the directory, the leaders, and the status of local fsms. Any component can read it
//! or wait for a change.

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
    /// The changes that `coracle recover` made to this node's data directory, if any.
    pub(super) recovered: Option<RecoveredInfo>,
    /// Produces hints for limits that are too small.
    pub(super) hints: Hints,
    /// The node's time source.
    pub(super) time: Arc<Time>,
    /// The read points that leaders have confirmed.
    pub(super) freshness: Freshness,
    /// Tracks which local replicas are lagging.
    pub(super) lag: Lag,
    /// The groups whose courier may need to start or stop.
    pub(super) link_news: LinkNews,
    /// The node's event stream.
    pub(super) events: Events,
    /// The recent log output of guests.
    pub(super) output: Arc<Output>,
    /// The resource usage rates of tenants.
    pub(super) usage: Usage,
    /// The nodes that the configuration names, this one included, in ascending order.
    founders: Vec<NodeId>,
    directory: DirectoryHandle,
    leaders: Mutex<BTreeMap<GroupId, LeaderChange>>,
    workers: Mutex<Workers>,
    /// The groups that the steward must reexamine. Bounded by the number of groups ever hosted here.
    changed: Mutex<BTreeSet<GroupId>>,
    changes: watch::Sender<u64>,
    touch: Mutex<Touch>,
    narrator: Mutex<Narrator>,
}

/// The state of this node's contact with a majority.
#[derive(Debug)]
struct Touch {
    /// True once the node has caught up with everything acknowledged before it started.
    current: bool,
    /// Since when group 0 has had no leader, as far as this node knows.
    leaderless: Option<Instant>,
    /// Since when this node's copy of the directory has been behind.
    behind: Option<Instant>,
}

/// How long a node admits clients while group 0 is leaderless or lagging here. Until then it serves stale queries. The
/// limit exists because an isolated node does not learn of revoked tokens.
const SERVES_ALONE: Duration = Duration::from_secs(30);

/// A guard that counts toward a tenant's connections until it is dropped.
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
        // The configuration may still list nodes that a recovery removed.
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

    /// Returns the cluster's founding nodes.
    pub(super) fn founders(&self) -> &[NodeId] {
        &self.founders
    }

    /// Returns the nodes that the cluster relies on, including witnesses, in ascending order. A leaving node is
    /// included until its replicas have moved, which may take hours.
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

    /// Returns the applied index of group 0, and the directory at that index.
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
        leaders.get(&group).filter(|change| change.leads).map(|change| change.term)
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

    /// Records that this node has caught up with everything acknowledged before it started.
    pub(super) fn set_current(&self) {
        self.touch().current = true;
        self.announce();
    }

    /// Notes whether this node's copy of the directory is behind now.
    pub(super) fn set_behind(&self, is_behind: bool) {
        let mut touch = self.touch();
        touch.behind = is_behind.then(|| touch.behind.unwrap_or_else(Instant::now));
    }

    /// Returns true if this node has caught up since startup, and has not been isolated or lagging for `SERVES_ALONE`.
    pub(super) fn is_in_touch(&self) -> bool {
        let touch = self.touch();
        let mut alone = touch.leaderless.iter().chain(&touch.behind);
        touch.current && alone.all(|since| since.elapsed() < SERVES_ALONE)
    }

    /// Returns the latest status of a group's worker, or `None` if the group is not hosted here.
    pub(super) fn worker(&self, group: GroupId) -> Option<Arc<WorkerStatus>> {
        let workers = self.workers();
        workers.get(group).map(|worker| worker.borrow().clone())
    }

    /// Returns true if the replica's fsm is waiting for its first restore, as of the replica's applied index.
    pub(super) fn awaits_restore(&self, status: &WorkerStatus) -> bool {
        status.spec.is_none() && status.state == WorkerState::Starting && {
            let directory = self.directory();
            // A replica that has applied no entry may be about to load a snapshot.
            directory.is_for_restore(status.group)
                && status.applied > directory.base_of(status.group)
        }
    }

    /// Summarizes the local replica for rollback decisions, if it runs a plugin.
    pub(super) fn replica(&self, group: GroupId) -> Option<Replica> {
        let (status, leads) = (self.worker(group)?, self.leader(group) == Some(self.node));
        Some(Replica::of(&status, status.spec.as_ref()?.plugin, leads))
    }

    /// Returns whether the fsm's epoch enables `gate`, or `None` if this node does not know.
    pub(super) fn fsm_has(&self, group: GroupId, gate: Gate) -> Option<bool> {
        Some(self.worker(group)?.spec.as_ref()?.has(gate))
    }

    /// Returns the latest status of every worker.
    pub(super) fn all_workers(&self) -> BTreeMap<GroupId, WorkerStatus> {
        // Clone the statuses outside the lock, which every command needs.
        let statuses: Vec<_> = self.workers().statuses().collect();
        let copy = |(group, status)| (group, Arc::unwrap_or_clone(status));
        statuses.into_iter().map(copy).collect()
    }

    /// Returns the local groups whose log time is after `time`, with their log times.
    pub(super) fn later_than(&self, time: u64) -> Vec<(GroupId, u64)> {
        self.workers().later_than(time)
    }

    /// Returns the workers that are [stuck](workers::stands_still), in group order, without scanning the others.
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
        self.leaders().get(&group).is_some_and(|change| change.leads)
    }

    /// The quarantine of this node's replica of a group, if it is in one.
    pub(super) fn quarantine(&self, group: GroupId) -> Option<Quarantine> {
        self.worker(group)?.quarantine()
    }

    /// Subscribes to the status of a group's worker.
    pub(super) fn watch_worker(
        &self,
        group: GroupId,
    ) -> Option<watch::Receiver<Arc<WorkerStatus>>> {
        self.workers().get(group).map(watch::Sender::subscribe)
    }

    /// Registers the worker of a newly hosted group.
    pub(super) fn add_worker(&self, group: GroupId, status: WorkerStatus) {
        self.workers().add(group, status);
        self.note_change(group);
    }

    /// Publishes a worker's new status. It is ignored if the group was removed while the worker was still running.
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

    /// Discards the state of a group that is no longer hosted here.
    pub(super) fn forget(&self, group: GroupId) {
        self.workers().remove(group);
        self.leaders().remove(&group);
        self.freshness.forget(group);
        self.output.forget(group);
        self.lag.forget(group);
        self.usage.with(|shares, _, _| shares.forget(group));
        self.note_change(group);
    }

    /// Marks a group for the steward's next pass, which [`announce`](Self::announce) triggers.
    pub(super) fn note_change(&self, group: GroupId) {
        self.changed().insert(group);
        self.link_news.add(group);
        self.add_news(group);
    }

    /// Marks a group for the next pass of the periodic tasks. Call this after the change.
    pub(super) fn add_news(&self, group: GroupId) {
        self.workers().add_news(group);
    }

    /// Returns the groups that have changed or been removed since the subscriber's last call.
    pub(super) fn take_news(&self, subscriber: Subscriber) -> BTreeSet<GroupId> {
        self.workers().take_news(subscriber)
    }

    /// Returns the groups marked for the steward since the last call.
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

    /// Subscribes to change announcements.
    pub(super) fn changes(&self) -> watch::Receiver<u64> {
        self.changes.subscribe()
    }

    /// Wakes all tasks that are waiting for a change.
    pub(super) fn announce(&self) {
        self.changes.send_modify(|count| *count += 1);
    }

    /// Calls `look` after every change until it returns a value. Returns `None` at the deadline.
    pub(super) async fn until<T>(
        &self,
        deadline: Instant,
        mut look: impl FnMut() -> Option<T>,
    ) -> Option<T> {
        // Fast path: the condition usually holds already, so avoid creating a timer.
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

    /// Publishes an event about a group.
    pub(super) fn tell(&self, group: GroupId, what: Happening) {
        let mut narrator = self.narrator();
        narrator.add(group, what);
        self.publish(narrator);
    }

    /// Publishes the events whose fsm name is known. Holding the lock keeps each group's events in order.
    fn publish(&self, mut narrator: MutexGuard<'_, Narrator>) {
        let (index, directory) = self.latest_directory();
        for (group, fsm, what) in narrator.take((index, &directory)) {
            self.events.tell(Some(group.0), fsm, what);
        }
    }

    /// Returns the fsm name of a local group, even after the directory has dropped the fsm.
    pub(super) fn name_of(&self, group: GroupId) -> Option<String> {
        let narrated = self.narrator().name(group)?.to_owned();
        // A restore may have renamed the group since its last event.
        Some(
            self.directory()
                .fsm_of(group)
                .map_or(narrated, |(name, _)| name.to_owned()),
        )
    }

    /// Publishes an event about the node as a whole.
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
