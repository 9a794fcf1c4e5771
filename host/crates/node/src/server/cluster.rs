//! This node's view of the cluster: the directory, the leaders, and the status of local fsms. Any component can read it
//! or wait for a change.
//!
//! The *cluster directory* is the cluster's metadata (nodes, fsms, tenants and tokens), replicated by Raft group 0. A
//! *worker* applies one group's committed log entries to its state machine.

mod changes;
mod contact;
mod damage;
mod events;
mod freshness;
mod labeler;
pub(super) mod lag;
mod leaders;
mod link_changes;
pub(super) mod output;
pub(super) mod recent;
mod registry;
mod topology;
mod usage;
pub(super) mod work_list;
pub(super) mod workers;

use std::sync::Arc;

use coracle_client::RecoveredInfo;
use coracle_driver::LeaderChange;
use coracle_driver::directory::{DirectoryHandle, DirectoryState, Fsm};
use coracle_driver::fsm::{WorkerState, WorkerStatus};
use coracle_driver::rollback::Replica;
use coracle_proto::{GroupId, Index, NodeId};

use self::changes::ChangeNotifier;
use self::contact::QuorumContact;
use self::damage::DamagedSnapshots;
use self::events::EventPublisher;
use self::freshness::Freshness;
use self::lag::Lag;
use self::leaders::LeaderCache;
use self::link_changes::LinkChanges;
use self::output::Output;
use self::registry::WorkerRegistry;
use self::topology::Topology;
use self::usage::Usage;
use crate::config::Config;
use crate::events::Events;
use crate::metrics::Metrics;
use crate::recover;
use crate::server::rpc::Hints;
use crate::server::time::Time;

/// The components of this node's view of the cluster. Each component has its own lock, and callers read it directly.
/// The methods of this type read the directory, or span several components.
#[derive(Debug)]
pub(super) struct ClusterView {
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
    pub(super) damaged_snapshots: DamagedSnapshots,
    /// The groups whose outbox relay may need to start or stop.
    pub(super) link_changes: LinkChanges,
    /// The node's event stream.
    pub(super) events: EventPublisher,
    /// The recent log output of guests.
    pub(super) output: Arc<Output>,
    /// The resource usage rates of tenants.
    pub(super) usage: Arc<Usage>,
    /// The cluster's nodes.
    pub(super) nodes: Topology,
    /// The leader and the term of each local group.
    pub(super) leaders: LeaderCache,
    /// The status of each local fsm worker.
    pub(super) workers: WorkerRegistry,
    /// Wakes the tasks that wait for a change of this view.
    pub(super) changes: ChangeNotifier,
    /// Tracks whether this node is in contact with a majority.
    pub(super) contact: QuorumContact,
    directory: DirectoryHandle,
}

impl ClusterView {
    pub(super) fn new(config: &Config, directory: DirectoryHandle, metrics: Arc<Metrics>) -> Self {
        let recovered: Option<RecoveredInfo> = recover::marker(&config.data_dir).map(Into::into);
        let nodes = Topology::new(config, recovered.as_ref(), directory.clone());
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
            damaged_snapshots: DamagedSnapshots::default(),
            link_changes: LinkChanges::default(),
            events: EventPublisher::new(Events::new(config.node, metrics), directory.clone()),
            usage: Arc::new(Usage::new(directory.clone())),
            nodes,
            leaders: LeaderCache::default(),
            workers: WorkerRegistry::default(),
            changes: ChangeNotifier::default(),
            contact: QuorumContact::default(),
            directory,
        }
    }

    /// Returns the cluster directory, as far as this node has applied it.
    pub(super) fn directory(&self) -> Arc<DirectoryState> {
        self.directory.state()
    }

    /// Returns true if an fsm should run only on other nodes, because it is placed elsewhere, or this
    /// node is a witness.
    pub(super) fn is_elsewhere(&self, directory: &DirectoryState, fsm: &Fsm) -> bool {
        if directory.members.nodes.is_empty() {
            return !fsm.nodes.contains(&self.node);
        }
        let wanted = directory.wanted(fsm);
        !wanted.voters.contains(&self.node) && !wanted.learners.contains(&self.node)
    }

    /// Returns true if an fsm should run on this node, or still does while it moves away.
    pub(super) fn is_placed_here(&self, directory: &DirectoryState, fsm: &Fsm) -> bool {
        !self.is_elsewhere(directory, fsm)
            || fsm.going().contains(&self.node) && self.workers.get(fsm.group).is_some()
    }

    /// Returns the applied index of group 0, and the directory at that index.
    pub(super) fn latest_directory(&self) -> (Index, Arc<DirectoryState>) {
        self.directory.latest()
    }

    /// Records a change of leader or term that consensus has reported.
    pub(super) fn set_leader(&self, change: LeaderChange) {
        if change.group == GroupId::SYSTEM {
            self.contact.set_leaderless(change.leader.is_none());
        }
        self.leaders.set(change);
        self.mark_group_changed(change.group);
    }

    /// Records that this node has caught up with everything acknowledged before it started.
    pub(super) fn set_caught_up(&self) {
        self.contact.set_caught_up();
        self.changes.notify();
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
        let (status, leads) = (
            self.workers.get(group)?,
            self.leaders.get(group) == Some(self.node),
        );
        Some(Replica::of(&status, status.spec.as_ref()?.plugin, leads))
    }

    /// Registers the worker of a newly hosted group.
    pub(super) fn add_worker(&self, group: GroupId, status: WorkerStatus) {
        self.workers.add(group, status);
        self.mark_group_changed(group);
    }

    /// Publishes a worker's new status. It is ignored if the group was removed while the worker was still running.
    pub(super) fn set_worker(&self, group: GroupId, status: Arc<WorkerStatus>) {
        let before = self.workers.set(group, &status);
        if before.is_some_and(|before| {
            before.state != status.state
                || before.operation != status.operation
                || before.pause != status.pause
        }) {
            self.mark_group_changed(group);
        }
        if group == GroupId::SYSTEM {
            self.events.flush();
            self.link_changes.add(group);
        }
    }

    /// Discards the state of a group that is no longer hosted here.
    pub(super) fn forget(&self, group: GroupId) {
        self.workers.forget(group);
        self.leaders.forget(group);
        self.freshness.forget(group);
        self.output.forget(group);
        self.lag.forget(group);
        self.usage.with(|shares, _, _| shares.forget(group));
        self.mark_group_changed(group);
    }

    /// Marks a group for the reconciler, the outbox relays and the periodic tasks. To wake the reconciler, also call
    /// `changes.notify`.
    pub(super) fn mark_group_changed(&self, group: GroupId) {
        self.changes.mark(group);
        self.link_changes.add(group);
        self.workers.mark_changed(group);
    }
}
