//! Withholds the vote and the leadership from a new replica until it has applied enough of the log.
//!
//! Consensus knows only what a replica has stored. A new replica stores a short log long before it has compiled the
//! plugins and applied the entries. The new replica, called the *successor*, waits as a non-voting learner, so that
//! draining a node cannot make it the leader either.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use coracle_client::Code;
use coracle_driver::features::Feature;
use coracle_driver::fsm::WorkerState;
use coracle_driver::payload::Attachment;
use coracle_driver::placement::NodeReport;
use coracle_proto::{GroupId, Index, NodeId};
use tokio::time::{Instant, sleep};
use tracing::warn;

use crate::server::artifacts::ArtifactStore;
use crate::server::cluster::ClusterView;
use crate::server::components::Components;
use crate::server::consensus::eligibility::LeaderEligibility;
use crate::server::peers::Peers;
use crate::server::placement::mover::request_report;
use crate::server::rpc::{Failure, request};

/// The tracing target. It keeps this module's former path, because operators' log filters depend on it.
const LOG_TARGET: &str = "coracle_node::server::steward::successor_guard";

/// A successor has caught up if it reaches the leader's applied index within this time.
const MAX_LAG: Duration = Duration::from_millis(250);

const POLL_INTERVAL: Duration = Duration::from_millis(25);

const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

/// How long a move waits for a successor that applies nothing and reports no fault.
///
/// A move without progress is cancelled after two minutes, and retried on another node. This timeout must be shorter,
/// or an fsm that is slow to start could never move anywhere.
const IDLE_TIMEOUT: Duration = Duration::from_secs(90);

/// How long a move waits in total. Under full load, a slower node never catches up.
const TOTAL_TIMEOUT: Duration = Duration::from_secs(300);

/// A wait is forgotten once the reconciler has not asked about the successor for so long.
const WAIT_EXPIRY: Duration = Duration::from_secs(60);

/// How long additional voters on one node wait. All fsms share this time, because a joining node gets all its replicas
/// at once, and their waits delay other membership changes.
const GROWTH_TIMEOUT: Duration = Duration::from_secs(30);

/// [`GROWTH_TIMEOUT`] starts again once no additional voter on the node has been behind for so long.
const GROWTH_EXPIRY: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(super) struct SuccessorGuard {
    cluster: Arc<ClusterView>,
    artifacts: Arc<ArtifactStore>,
    peers: Arc<Peers>,
    eligibility: Arc<LeaderEligibility>,
    waits: Mutex<BTreeMap<(GroupId, NodeId), Wait>>,
    growth_waits: Mutex<GrowthWaits>,
}

/// The first and the latest time at which an additional voter on each node was found to be behind.
#[derive(Debug, Default)]
struct GrowthWaits(BTreeMap<NodeId, (Instant, Instant)>);

impl GrowthWaits {
    fn has_timed_out(&mut self, node: NodeId, (checked_at, now): (Instant, Instant)) -> bool {
        // Measure the gap up to the start of the check, so that slow answers cannot restart the timeout.
        self.0
            .retain(|_, (_, latest)| checked_at < *latest + GROWTH_EXPIRY);
        let (first, latest) = self.0.entry(node).or_insert((now, now));
        *latest = now;
        now - *first >= GROWTH_TIMEOUT
    }
}

#[derive(Debug)]
struct Wait {
    applied: Index,
    began_at: Instant,
    advanced_at: Instant,
    requested_at: Instant,
}

impl SuccessorGuard {
    pub(super) fn new(parts: &Components) -> Self {
        Self {
            cluster: Arc::clone(&parts.cluster),
            artifacts: Arc::clone(&parts.artifacts),
            peers: Arc::clone(&parts.peers),
            eligibility: Arc::clone(&parts.eligibility),
            waits: Mutex::default(),
            growth_waits: Mutex::default(),
        }
    }

    /// Fails while the learner on `node` could not rebuild the state without the present replicas.
    ///
    /// A restore or replay refers to a file outside the log, as does an entry whose plugin has been deleted. A majority
    /// of replicas that have only stored such an entry would stop for good if the other replicas were lost.
    pub(super) async fn check_self_sufficient(
        &self,
        group: GroupId,
        node: NodeId,
    ) -> Result<(), Failure> {
        let Some(local_status) = self.cluster.workers.get(group) else {
            return Ok(());
        };
        // Do not wait if the local replica is not running: it may be unable to supply the file or a snapshot, so the
        // learner might never catch up.
        if local_status.state != WorkerState::Running
            || node == self.cluster.node
            || self.is_older_release(node)
        {
            return Ok(());
        }
        let attachments = self.artifacts.log.attachments_of(group);
        let last = attachments
            .range(..=local_status.applied)
            .rfind(|(_, attachment)| match attachment {
                Attachment::Image(_) => true,
                Attachment::Plugin(plugin) => !self.cluster.directory().wants_plugin(plugin),
            });
        if let Some((&index, _)) = last
            && self.poll_applied(group, node, index).await < index
        {
            let message =
                format!("{node} cannot become a voter until it has applied entry {index}");
            return Err(Failure::not_applied(Code::Unavailable, message));
        }
        Ok(())
    }

    /// Fails while the replica on `node` is not ready to take a vote or the leadership from a working replica. Only
    /// routine moves and additions wait. A change that repairs the group proceeds at once.
    pub(super) async fn check(&self, group: GroupId, node: NodeId) -> Result<(), Failure> {
        let directory = self.cluster.directory();
        let (Some((name, fsm)), Some(local_status)) =
            (directory.fsm_of(group), self.cluster.workers.get(group))
        else {
            return Ok(());
        };
        let (voters, wanted) = (fsm.present().voters, directory.wanted(fsm).voters);
        let is_routine = local_status.state == WorkerState::Running
            && self.eligibility.reasons().is_empty()
            && voters.iter().all(|voter| self.peers.reaches(*voter));
        if !is_routine || self.is_older_release(node) {
            return Ok(());
        }
        let checked_at = Instant::now();
        let applied = self.poll_applied(group, node, local_status.applied).await;
        if applied >= local_status.applied {
            self.waits().remove(&(group, node));
        } else if !self.needs_repair(group, &voters, node).await {
            let has_timed_out = if voters.is_subset(&wanted) {
                self.growth_waits
                    .lock()
                    .unwrap_or_else(PoisonError::into_inner)
                    .has_timed_out(node, (checked_at, Instant::now()))
            } else {
                let report = self.report(node).await;
                let is_stuck = report.is_some_and(|report| report.stuck.contains(&group));
                self.has_timed_out((group, node), applied, is_stuck)
            };
            if !has_timed_out {
                let message = format!("the move of {name} waits until {node} has applied the log");
                return Err(Failure::not_applied(Code::Unavailable, message));
            }
            warn!(target: LOG_TARGET, %group, %node, "the move continues although the new replica has not caught up");
        }
        // The move may have been cancelled while the other nodes were asked.
        let latest = self.cluster.directory();
        if latest
            .fsm_of(group)
            .is_some_and(|(_, fsm)| latest.wanted(fsm).voters == wanted)
        {
            return Ok(());
        }
        Err(Failure::not_applied(
            Code::Conflict,
            format!("the placement of {name} has changed"),
        ))
    }

    /// Returns a node's applied index once it reaches `goal`, or after [`MAX_LAG`]. No answer counts as 0.
    ///
    /// This reuses `Testify`, the request with which replicas are compared, because its reply has the applied index.
    async fn poll_applied(&self, group: GroupId, node: NodeId, goal: Index) -> Index {
        let deadline = Instant::now() + MAX_LAG;
        loop {
            let question = request::Testify {
                at: vec![(group, goal)],
            };
            let answer = self
                .peers
                .request(node, question, Instant::now() + REQUEST_TIMEOUT)
                .await
                .unwrap_or_default();
            let applied = answer.first().map_or(0, |(_, reply)| reply.applied);
            if applied >= goal || Instant::now() >= deadline {
                return applied;
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Whether a voter other than the leader and its successor is stuck, or its node is unfit to lead for a reason
    /// other than a drain.
    async fn needs_repair(
        &self,
        group: GroupId,
        voters: &BTreeSet<NodeId>,
        successor: NodeId,
    ) -> bool {
        for voter in voters {
            if ![self.cluster.node, successor].contains(voter)
                && let Some(report) = self.report(*voter).await
                && (report.stuck.contains(&group) || (report.is_unfit && !report.is_drained))
            {
                return true;
            }
        }
        false
    }

    async fn report(&self, node: NodeId) -> Option<NodeReport> {
        if self.is_older_release(node) {
            return None;
        }
        request_report(&self.peers, node).await
    }

    fn is_older_release(&self, node: NodeId) -> bool {
        self.peers
            .introduction(node)
            .is_some_and(|hello| !hello.features.contains(Feature::Placement.name()))
    }

    fn has_timed_out(&self, successor: (GroupId, NodeId), applied: Index, is_stuck: bool) -> bool {
        let (now, mut waits) = (Instant::now(), self.waits());
        waits.retain(|_, wait| now - wait.requested_at < WAIT_EXPIRY);
        let wait = waits.entry(successor).or_insert(Wait {
            applied,
            began_at: now,
            advanced_at: now,
            requested_at: now,
        });
        wait.requested_at = now;
        if applied > wait.applied {
            (wait.applied, wait.advanced_at) = (applied, now);
        }
        now - wait.began_at >= TOTAL_TIMEOUT
            || (!is_stuck && now - wait.advanced_at >= IDLE_TIMEOUT)
    }

    fn waits(&self) -> MutexGuard<'_, BTreeMap<(GroupId, NodeId), Wait>> {
        self.waits.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
