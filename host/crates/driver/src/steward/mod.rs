//! The reconciler of a node: decides which groups the node hosts, their members, and what to fetch from peers.
//!
//! The directory (group 0) holds the desired state. The reconciler on each node compares that with the observed state,
//! and returns a list of [`ReconcileAction`]s. It has no thread, clock or randomness, so the host and the
//! simulator make the same decisions.
//!
//! The caller runs this loop:
//!
//! 1. Capture a [`View`], in the order of its fields, and call [`Reconciler::turn`]. The view may be limited to the
//!    groups that [`Reconciler::focus`] returns.
//! 2. Perform the actions in order. Run each [`ReconcileTask`] in the background, and report its result in
//!    [`View::ended`].
//! 3. Wait until [`Reconciler::deadline`], or until a task finishes, a leader contacts an unhosted replica, group 0
//!    applies an entry, or a group changes its leader or configuration.
//!
//! For example, node 4 has joined a cluster of three, and an fsm runs in group 9, which node 1 leads:
//!
//! ```text
//! n1  directory: n4 is a learner   groups: g9 has n1 n2 n3      -> ChangeMembers g9: add learner n4
//! n4  strangers: n1 contacts the replica of g9 that it added    -> Tell: Host g9
//! n1  ended: ChangeMembers g9, done   groups: g9 has n1 n2 n3 and the learner n4
//!                                                               -> Command: ReportMembers g9
//! n1  directory: n4 votes   groups: g9, n4 has caught up        -> ChangeMembers g9: n4 votes
//! ```
//!
//! An engine *epoch* is a numbered, immutable set of rules for running plugins, under which old logs replay
//! identically.

mod action;
mod condition_timer;
mod discards;
mod hosting;
mod members;
mod moves;
mod nodes;
mod operations;
mod orphans;
mod plan;
mod recoveries;
mod repair;
mod scan_scheduler;
mod spread;
mod task_limiter;
#[cfg(test)]
mod tests;
mod view;

use std::collections::BTreeSet;
use std::sync::Arc;

use coracle_contract::Digest;
use coracle_proto::{GroupId, Index, Instant, NodeId};

use crate::directory::{DirectoryCommand, DirectoryState, Founder};
use crate::fsm::WorkerState;

use nodes::NodeReconciler;
use operations::Coordinator;
use repair::WorkerRepair;
use scan_scheduler::ScanScheduler;
use task_limiter::TaskLimiter;

pub use action::{Fetch, ReconcileAction, ReconcileTask, Stop};
pub use members::leaves_few_copies;
pub use nodes::has_left;
pub use plan::is_active;
pub use spread::{LedGroup, Move, spread};
pub use view::{Peer, TaskOutcome, View};

/// The settings of a reconciler, fixed at startup.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReconcilerConfig {
    pub node: NodeId,
    /// Group 0's applied index before the restart, or 0 on the first start. The directory is not trusted until it
    /// reaches this index again, because the node has already acted on newer states.
    pub mark: Index,
    /// The name of the cluster, if this node has to found it.
    pub cluster: String,
    /// The first nodes of the cluster, if this node has to found it.
    pub founders: Vec<Founder>,
    /// SHA-256 of the first access token, if this node has to found the cluster.
    pub admin: Option<Digest>,
    /// This node's current address, if peers may know a different one.
    pub moved: Option<Address>,
    /// The contract of new fsms.
    pub contract: String,
    /// The newest engine epoch assumed for a node that has not reported its epochs.
    pub epoch: u32,
}

/// The network addresses of a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Address {
    pub quic: String,
    pub http: String,
}

/// Reconciles one node with the directory. See the [module](self).
#[derive(Debug)]
pub struct Reconciler {
    config: ReconcilerConfig,
    task_limiter: TaskLimiter,
    scan_scheduler: ScanScheduler,
    repair: WorkerRepair,
    nodes: NodeReconciler,
    coordinator: Coordinator,
    deadline: Instant,
}

impl Reconciler {
    /// Creates the reconciler of a starting node.
    pub fn new(config: ReconcilerConfig) -> Self {
        Self {
            nodes: NodeReconciler::new(config.moved.clone()),
            config,
            task_limiter: TaskLimiter::default(),
            scan_scheduler: ScanScheduler::default(),
            repair: WorkerRepair::default(),
            coordinator: Coordinator::default(),
            deadline: Instant::default(),
        }
    }

    /// Returns the groups that the next view must include, for [`View::only`], or `None` for all groups.
    ///
    /// `changed` lists the groups that were created or removed locally, or whose leader, configuration or worker state
    /// has changed, since the last call. `ended` lists the finished tasks that the view will report.
    pub fn focus(
        &mut self,
        now: Instant,
        directory: Arc<DirectoryState>,
        changed: impl IntoIterator<Item = GroupId>,
        ended: &[TaskOutcome],
    ) -> Option<BTreeSet<GroupId>> {
        let ended = ended
            .iter()
            .filter_map(|outcome| task_limiter::group_of(&outcome.errand));
        self.scan_scheduler
            .next(now, directory, changed.into_iter().chain(ended))
    }

    /// Returns the actions that `view` calls for, in the order in which to perform them.
    pub fn turn(&mut self, now: Instant, view: &View) -> Vec<ReconcileAction> {
        self.task_limiter.record_outcomes(now, &view.ended);
        let mut actions = Vec::new();
        actions.extend(nodes::stop_if_refused(view));
        actions.extend(self.nodes.announce_address(view));
        actions.extend(self.repair.turn(now, view));
        actions.extend(self.host_added_replicas(view));
        if self.trusts(view) {
            actions.extend(self.host_new_fsms(view));
            actions.extend(hosting::remove_replicas(view));
            actions.extend(hosting::inquiries(view));
            actions.extend(self.nodes.turn(now, &self.config, view));
            actions.extend(recoveries::next_steps(view));
            actions.extend(members::reconcile_led_fsms(view));
            actions.extend(self.coordinator.turn(now, view));
            actions.extend(operations::member_steps(view));
            actions.extend(discards::discard_unneeded(now, view));
        }
        self.scan_scheduler.record_actions(&actions);
        actions.retain(|action| self.task_limiter.admit(now, action));
        self.scan_scheduler.set_trusted(now, self.trusts(view));
        let next_scan = self
            .scan_scheduler
            .finish_scan(now, view, self.is_idle(view));
        let next_scan = self
            .scan_scheduler
            .follow(now, moves::moving_groups(view))
            .map_or(next_scan, |soon| soon.min(next_scan));
        self.deadline = self
            .task_limiter
            .deadline()
            .map_or(next_scan, |due| due.min(next_scan));
        actions
    }

    /// Returns the latest time for the next call of `turn`, even without events.
    pub fn deadline(&self) -> Instant {
        self.deadline
    }

    /// Returns true if it is safe to act on the directory. A halted or waiting replica of group 0 may have an applied
    /// index but no state. Every fsm would then appear unwanted, and be removed permanently.
    pub fn trusts(&self, view: &View) -> bool {
        let system = view.workers.get(&GroupId::SYSTEM);
        system.is_some_and(|system| {
            let applied = system.applied;
            system.state == WorkerState::Running && applied > 0 && applied >= self.config.mark
        })
    }

    /// Returns true if no task is running or scheduled, group 0 has a leader, and all other groups are quiescent.
    fn is_idle(&self, view: &View) -> bool {
        let silent = view.groups.values().all(|status| match status.group {
            GroupId::SYSTEM => status.raft.leader.is_some(),
            _ => status.raft.quiet,
        });
        silent
            && self.task_limiter.is_empty()
            && self.nodes.are_settled()
            && self.coordinator.is_idle()
    }
}

fn command(command: DirectoryCommand) -> ReconcileAction {
    ReconcileAction::Begin(ReconcileTask::Command(command))
}

/// The former name of `LedGroup`.
#[deprecated(note = "renamed to `LedGroup`")]
pub use LedGroup as Led;
/// The former name of `ReconcileAction`.
#[deprecated(note = "renamed to `ReconcileAction`")]
pub use ReconcileAction as Wish;
/// The former name of `ReconcileTask`.
#[deprecated(note = "renamed to `ReconcileTask`")]
pub use ReconcileTask as Errand;
/// The former name of `Reconciler`.
#[deprecated(note = "renamed to `Reconciler`")]
pub use Reconciler as Steward;
/// The former name of `ReconcilerConfig`.
#[deprecated(note = "renamed to `ReconcilerConfig`")]
pub use ReconcilerConfig as StewardConfig;
/// The former name of `TaskOutcome`.
#[deprecated(note = "renamed to `TaskOutcome`")]
pub use TaskOutcome as Ended;
