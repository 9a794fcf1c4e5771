//! Skips a log entry at which an fsm is stalled. Runs on the group's leader.
//!
//! An operator can skip an entry that no replica can apply (`coracle fsm skip`). A *hold* keeps a replica stopped
//! before that entry until the leader has decided, so that no replica applies an entry that the others skip.

use std::sync::Arc;
use std::time::Duration;

use coracle_client::{Code, Skip, Skipped};
use coracle_driver::Event;
use coracle_driver::fsm::WorkerStatus;
use coracle_driver::task::Task;
use coracle_proto::{GroupId, Index, LogId, NodeId};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout_at};
use tracing::{info, warn};

use crate::api::ApiError;
use crate::server::artifacts::skip_holds::{RESUMED_HOLD, SkipHolds};
use crate::server::artifacts::transfers::blocking;
use crate::server::cluster::ClusterView;
use crate::server::components::Components;
use crate::server::consensus::Inbox;
use crate::server::fsms::Fsms;
use crate::server::peers::Peers;
use crate::server::replicas::Replicas;
use crate::server::router::Router;
use crate::server::rpc::{Failure, FailureKind, request};

/// The timeout for a peer to confirm that it is also stalled.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);

/// The minimum duration of a hold. The leader proposes its skip well within this time.
const HOLD_TIME: Duration = Duration::from_secs(20);

const RELEASE_INTERVAL: Duration = Duration::from_secs(2);

/// Skips entries for an operator.
#[derive(Debug)]
pub(crate) struct Skips {
    node: NodeId,
    cluster: Arc<ClusterView>,
    inbox: Inbox,
    peers: Arc<Peers>,
    replicas: Arc<Replicas>,
    router: Arc<Router>,
    fsms: Arc<Fsms>,
    holds: Arc<SkipHolds>,
}

impl Skips {
    pub(crate) fn new(parts: &Components) -> Arc<Self> {
        Arc::new(Self {
            node: parts.node,
            cluster: Arc::clone(&parts.cluster),
            inbox: parts.inbox.clone(),
            peers: Arc::clone(&parts.peers),
            replicas: Arc::clone(&parts.replicas),
            router: Arc::clone(&parts.router),
            fsms: Arc::clone(&parts.fsms),
            holds: Arc::clone(&parts.artifacts.skip_holds),
        })
    }

    pub(crate) async fn skip(
        &self,
        name: String,
        skip: Skip,
        deadline: Instant,
    ) -> Result<Skipped, ApiError> {
        let group = self.router.group_of(&name, deadline).await?;
        let Skip { index, force } = skip;
        let skip = request::Skip {
            group,
            index,
            force,
        };
        self.router
            .change(skip, deadline, |request| self.skip_here(request, deadline))
            .await?
            .reply();
        Ok(Skipped { index })
    }

    /// Skips the entry and waits until the local replica resumes. All replicas must be stalled at the entry, because
    /// clients may have seen anything that a replica applied. `force` ignores replicas that cannot confirm this.
    pub(crate) async fn skip_here(
        &self,
        request::Skip {
            group,
            index,
            force,
        }: request::Skip,
        deadline: Instant,
    ) -> Result<Index, Failure> {
        self.replicas.check_leads(group)?;
        self.hand_over_if_unusable(group, index, deadline).await?;
        self.check_stalled_at(group, index)?;
        // Even a forced skip needs this record. A restarted leader could otherwise save the entry in a snapshot before
        // the skip commits, and no replica might then have a state without the entry.
        self.record_hold(group, index).await?;
        self.check_all_stalled(group, index, force, deadline)
            .await?;
        // The local replica may have resumed while the peers were being asked.
        self.check_stalled_at(group, index)?;
        let skipped = self.inbox.request(deadline, |waiter| Event::Skip {
            group,
            index,
            waiter,
        });
        let skipped = skipped.await?;
        match timeout_at(deadline, self.cluster.workers.wait_applied(group, index)).await {
            Ok(true) => Ok(skipped),
            _ => Err(FailureKind::Unfinished.into()),
        }
    }

    /// Transfers the leadership and returns a retryable failure if the local replica must discard its state.
    ///
    /// The replica that proposes a skip must keep a usable state, because the others may have to fetch that state.
    async fn hand_over_if_unusable(
        &self,
        group: GroupId,
        index: Index,
        deadline: Instant,
    ) -> Result<(), Failure> {
        let status = self.cluster.workers.get(group);
        let Some(cause) = status.and_then(|status| why_unusable(&status)) else {
            return Ok(());
        };
        let to = None;
        let transfer = self
            .inbox
            .request::<NodeId>(deadline, |waiter| Event::Transfer { group, to, waiter });
        let progress = match transfer.await {
            Ok(leader) => format!("has transferred its leadership to {leader}; try again"),
            Err(failure) => format!("could not transfer its leadership: {failure}"),
        };
        let text = format!(
            "cannot skip entry {index}: {} {cause}, and {progress}",
            self.node
        );
        Err(Failure::not_applied(Code::Unavailable, text))
    }

    /// Fails unless the local replica is stalled at `index` and cannot have applied it before a restart. A restarted
    /// replica reapplies the entries after its snapshot, and may stall on one that succeeded before.
    async fn check_stuck(&self, group: GroupId, index: Index) -> Result<(), Failure> {
        let nodes = vec![self.node.0];
        let may_pass = FailureKind::MayPass { index, nodes };
        // This replica may have applied the entry to a state that it must discard. The fsm cannot continue from that
        // state, so `force` must be able to override this replica.
        let status = self.cluster.workers.get(group);
        if status.is_some_and(|status| why_unusable(&status).is_some() && status.applied >= index) {
            return Err(may_pass.into());
        }
        self.check_stalled_at(group, index)?;
        let inherited = self.inbox.inspect(move |node| node.inherited(group)).await;
        if index <= inherited.flatten().ok_or(FailureKind::NotHosted)? {
            return Err(may_pass.into());
        }
        Ok(())
    }

    /// As [`check_stuck`](Self::check_stuck), and keeps the fsm there while its leader decides.
    pub(crate) async fn hold(
        &self,
        request::IsStuck { group, index }: request::IsStuck,
        deadline: Instant,
    ) -> Result<(), Failure> {
        self.check_stuck(group, index).await?;
        let held = self.inbox.request::<Index>(deadline, |waiter| Event::Hold {
            group,
            index,
            waiter,
        });
        // If the replica has just resumed, report that: even a forced skip must not drop an applied entry.
        let refused = |failure| self.check_stalled_at(group, index).err().unwrap_or(failure);
        held.await.map_err(refused)?;
        self.record_hold(group, index).await
    }

    async fn record_hold(&self, group: GroupId, index: Index) -> Result<(), Failure> {
        let holds = Arc::clone(&self.holds);
        blocking(move || holds.insert(group, index))
            .await
            .map_err(|reason| {
                let text = format!(
                    "{} cannot record the skip ({reason}): free some space on its disk, repair the disk, or make \
                     another node the leader (`coracle leader transfer`)",
                    self.node
                );
                Failure::not_applied(Code::Conflict, text)
            })
    }

    /// Ends the recorded holds whose skips are decided. Runs for as long as the node does.
    pub(crate) async fn release_holds(self: Arc<Self>) {
        loop {
            sleep(RELEASE_INTERVAL).await;
            for (group, (_, since)) in self.holds.list() {
                if since.elapsed() < HOLD_TIME || !self.is_decided(group).await {
                    continue;
                }
                info!(%group, "the hold for a skip has ended: the replica no longer waits for the decision \
                     whether to skip an entry");
                let refused = self.fsms.send(
                    group,
                    Task::Release {
                        waiter: RESUMED_HOLD,
                    },
                );
                if refused.is_some() && self.cluster.workers.get(group).is_some() {
                    continue;
                }
                let holds = Arc::clone(&self.holds);
                if let Err(reason) = blocking(move || holds.remove(group, since)).await {
                    warn!(%group, reason, "cannot delete the record of a finished skip, which may delay the fsm \
                         after a restart");
                }
            }
        }
    }

    /// Whether the whole log is committed, up to an entry of the current leader. No earlier skip can commit after that.
    async fn is_decided(&self, group: GroupId) -> bool {
        match self.inbox.status(group).await.map(|status| status.raft) {
            Some(raft) => {
                raft.leader.is_some()
                    && raft.last.term == raft.hard_state.term
                    && self.has_committed(group, raft.last).await
            }
            None => self.cluster.workers.get(group).is_none(),
        }
    }

    /// Returns true if `entry` is committed after a short wait. Without the wait, the last entry of a busy log would
    /// never be found committed.
    async fn has_committed(&self, group: GroupId, entry: LogId) -> bool {
        sleep(RELEASE_INTERVAL).await;
        let status = self.inbox.status(group).await;
        status.is_some_and(|status| status.raft.commit >= entry.index)
    }

    fn check_stalled_at(&self, group: GroupId, index: Index) -> Result<(), Failure> {
        let status = self
            .cluster
            .workers
            .get(group)
            .ok_or(FailureKind::NotHosted)?;
        let (applied, stuck) = (status.applied, status.stuck);
        match stuck == Some(index) {
            true => Ok(()),
            false => Err(FailureKind::NotStuck {
                index,
                applied,
                stuck,
            }
            .into()),
        }
    }

    async fn check_all_stalled(
        &self,
        group: GroupId,
        index: Index,
        force: bool,
        deadline: Instant,
    ) -> Result<(), Failure> {
        let (mut passed, mut unsure) = (Vec::new(), Vec::new());
        match self.check_stuck(group, index).await {
            Err(failure) if matches!(failure.why, FailureKind::MayPass { .. }) => {
                unsure.push(self.node.0)
            }
            own => own?,
        }
        let deadline = deadline.min(Instant::now() + ANSWER_TIMEOUT);
        let mut requests = JoinSet::new();
        for node in self.other_replicas(group).await? {
            let peers = Arc::clone(&self.peers);
            let is_stuck = request::IsStuck { group, index };
            requests.spawn(async move { (node.0, peers.request(node, is_stuck, deadline).await) });
        }
        for (node, answer) in requests.join_all().await {
            match answer.map_err(|failure| failure.why) {
                Ok(()) => {}
                Err(FailureKind::NotStuck { applied, .. }) if applied >= index => passed.push(node),
                Err(_) => unsure.push(node),
            }
        }
        passed.sort_unstable();
        unsure.sort_unstable();
        if !passed.is_empty() {
            let nodes = passed;
            return Err(FailureKind::Passed { index, nodes }.into());
        }
        if !unsure.is_empty() && !force {
            let nodes = unsure;
            return Err(FailureKind::MayPass { index, nodes }.into());
        }
        Ok(())
    }

    /// Returns the other nodes that run the group's state machine.
    async fn other_replicas(&self, group: GroupId) -> Result<Vec<NodeId>, Failure> {
        let configuration = self
            .inbox
            .status(group)
            .await
            .ok_or(FailureKind::NotHosted)?
            .raft
            .configuration;
        let members = configuration.members();
        let full = members.difference(&configuration.witnesses);
        let nodes = full.map(|replica| replica.node);
        Ok(nodes.filter(|node| *node != self.node).collect())
    }
}

/// Describes the replica's condition if the replica must discard its state, because an earlier forced skip has halted
/// the replica or because the replica has diverged from the majority.
fn why_unusable(status: &WorkerStatus) -> Option<&'static str> {
    if status.snapshot_has_skipped_entry {
        return Some("is halted after an earlier skip");
    }
    let is_outvoted = status.quarantine().is_some_and(|kept| kept.is_outvoted());
    is_outvoted.then_some("is quarantined")
}
