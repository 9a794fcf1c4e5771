//! Executes the reconciler's actions.
//!
//! The *reconciler* compares this node's replicas with the desired state in the cluster directory (the replicated
//! metadata), and decides what to start, change or remove.

use std::sync::Arc;
use std::time::Duration;

use coracle_client::Code;
use coracle_driver::Event;
use coracle_driver::directory::DirectoryCommand;
use coracle_driver::features::Feature;
use coracle_driver::payload::Body;
use coracle_driver::steward::{Fetch, ReconcileTask, Stop};
use coracle_driver::task::Task;
use coracle_proto::{Change, ConfigurationChange, GroupId, Index, NodeId, ReadMode};
use tokio::time::Instant;
use tracing::{debug, info};

use super::local_replica::LocalReplicaVerifier;
use super::operations::OperationProposer;
use super::rollback_guard::RollbackGuard;
use super::successor_guard::SuccessorGuard;
use crate::server::artifacts::ArtifactStore;
use crate::server::artifacts::transfers::Transfers;
use crate::server::cluster::ClusterView;
use crate::server::components::Components;
use crate::server::consensus::Inbox;
use crate::server::deploy::restores::Restores;
use crate::server::features::Features;
use crate::server::fsms::Fsms;
use crate::server::membership::addresses::allow_names;
use crate::server::peers::Peers;
use crate::server::placement::mover::request_report;
use crate::server::relays::{FULL_DRAIN, RelayManager};
use crate::server::replicas::Replicas;
use crate::server::router::Router;
use crate::server::rpc::{Failure, request};
use crate::server::security::certificates::Certificates;

/// The tracing target. It keeps this module's former path, because operators' log filters depend on it.
const LOG_TARGET: &str = "coracle_node::server::steward::wishes";

/// The timeout for a step that requires consensus.
const STEP_TIMEOUT: Duration = Duration::from_secs(10);

/// How long to wait for a new leader's first commit before returning a rejected change to the reconciler.
const FIRST_COMMIT_TIMEOUT: Duration = Duration::from_millis(200);

/// The timeout for announcing a new address to peers.
const MOVED_TIMEOUT: Duration = Duration::from_secs(2);

/// Runs the reconciler's asynchronous tasks.
#[derive(Debug)]
pub(crate) struct Executor {
    cluster: Arc<ClusterView>,
    inbox: Inbox,
    peers: Arc<Peers>,
    replicas: Arc<Replicas>,
    router: Arc<Router>,
    fsms: Arc<Fsms>,
    artifacts: Arc<ArtifactStore>,
    transfers: Arc<Transfers>,
    features: Arc<Features>,
    certificates: Arc<Certificates>,
    relays: Arc<RelayManager>,
    local_verifier: LocalReplicaVerifier,
    rollback_guard: RollbackGuard,
    successor_guard: SuccessorGuard,
    participants: OperationProposer,
}

impl Executor {
    pub(crate) fn new(
        parts: &Components,
        features: &Arc<Features>,
        certificates: &Arc<Certificates>,
        restores: &Arc<Restores>,
        relays: &Arc<RelayManager>,
    ) -> Arc<Self> {
        Arc::new(Self {
            cluster: Arc::clone(&parts.cluster),
            inbox: parts.inbox.clone(),
            peers: Arc::clone(&parts.peers),
            replicas: Arc::clone(&parts.replicas),
            router: Arc::clone(&parts.router),
            fsms: Arc::clone(&parts.fsms),
            artifacts: Arc::clone(&parts.artifacts),
            transfers: Arc::clone(&parts.transfers),
            features: Arc::clone(features),
            certificates: Arc::clone(certificates),
            relays: Arc::clone(relays),
            local_verifier: LocalReplicaVerifier::new(parts),
            rollback_guard: RollbackGuard::new(parts),
            successor_guard: SuccessorGuard::new(parts),
            participants: OperationProposer::new(parts, restores),
        })
    }

    /// Runs one task to completion.
    pub(crate) async fn execute(self: Arc<Self>, errand: ReconcileTask) -> Result<(), Failure> {
        debug!(target: LOG_TARGET, ?errand, "starting a reconciler task");
        let deadline = Instant::now() + STEP_TIMEOUT;
        match errand {
            ReconcileTask::ChangeMembers { group, change } => {
                for step in &change.changes {
                    if let Change::Voter(node) = step {
                        self.successor_guard
                            .check_self_sufficient(group, *node)
                            .await?;
                        self.successor_guard.check(group, *node).await?;
                    }
                }
                self.rollback_guard.check(group, &change.changes).await?;
                let verifier = &self.local_verifier;
                if verifier.verify_before(group, &change.changes).await? {
                    // Verification can be slow, so let the reconciler check that the change is still needed.
                    return Ok(());
                }
                info!(target: LOG_TARGET, %group, %change, "changing the group's members");
                self.change_members(group, change, deadline).await
            }
            ReconcileTask::HandOver { group, to } => {
                let to = self.successor(group, to).await?;
                self.successor_guard.check(group, to).await?;
                info!(
                    target: LOG_TARGET, %group, %to,
                    "transferring leadership: this node is about to stop being a voter"
                );
                let _guard = self.relays.drain(group, Instant::now() + FULL_DRAIN).await;
                let (to, deadline) = (Some(to), Instant::now() + STEP_TIMEOUT);
                let transferred =
                    self.inbox
                        .request(deadline, |waiter| Event::Transfer { group, to, waiter });
                transferred.await
            }
            ReconcileTask::Retire(group) => {
                let retired = self.replicas.host_entry(group, Body::Retire, deadline);
                retired.await.map(drop)
            }
            ReconcileTask::Epoch { group, epoch } => {
                info!(target: LOG_TARGET, %group, epoch, "moving an fsm to a newer engine epoch (version of the \
                     rules for running plugins)");
                // Compile first: the fsm keeps serving now, but would stall if the entry had to wait for the compiler.
                if let Some(spec) = self
                    .cluster
                    .workers
                    .get(group)
                    .and_then(|status| status.spec.clone())
                {
                    self.artifacts.stage_here(spec.plugin, &[]).await?;
                }
                let deadline = Instant::now() + STEP_TIMEOUT;
                let moved = self
                    .replicas
                    .host_entry(group, Body::Epoch(epoch), deadline);
                moved.await.map(drop)
            }
            ReconcileTask::Operation { group, entry } => {
                self.participants.propose(group, entry).await
            }
            ReconcileTask::Command(command) => {
                if let DirectoryCommand::SetNodeAddress { quic, http, .. } = &command {
                    let directory = self.cluster.directory();
                    allow_names(&self.features, &directory, [quic, http], deadline).await?;
                }
                let applied = self.router.submit(&command, deadline);
                applied.await.map(drop)
            }
            ReconcileTask::Fetch { what, from } => self.fetch(what, &from).await,
            ReconcileTask::TellAddress { to, quic } => {
                let (moved, deadline) = (request::Moved { quic }, Instant::now() + MOVED_TIMEOUT);
                let broadcast = self.peers.broadcast(&to, moved, deadline, |_| false);
                broadcast.await.map(drop).map_err(|(_, failure)| failure)
            }
        }
    }

    /// Returns the next leader: `chosen`, or another remaining voter if the replica on `chosen` is stalled.
    ///
    /// A stalled leader can neither serve clients nor remove members, so leadership would oscillate.
    async fn successor(&self, group: GroupId, chosen: NodeId) -> Result<NodeId, Failure> {
        let directory = self.cluster.directory();
        let Some((name, fsm)) = directory.fsm_of(group) else {
            return Ok(chosen);
        };
        if self.is_stuck_replica(group, chosen).await != Some(true) {
            return Ok(chosen);
        }
        for node in &directory.wanted(fsm).voters & &fsm.present().voters {
            if node != chosen && self.is_stuck_replica(group, node).await == Some(false) {
                return Ok(node);
            }
        }
        let message = format!(
            "{name} is stuck on {chosen}, its intended leader: see `coracle health`, or place the fsm on other \
             nodes"
        );
        Err(Failure::not_applied(Code::Conflict, message))
    }

    /// Returns whether a peer's replica is stalled, or `None` if that is unknown.
    async fn is_stuck_replica(&self, group: GroupId, node: NodeId) -> Option<bool> {
        let peer_features = self.peers.introduction(node)?.features;
        if node == self.cluster.node || !peer_features.contains(Feature::Placement.name()) {
            return None;
        }
        let report = request_report(&self.peers, node).await?;
        Some(report.stuck.contains(&group))
    }

    /// Proposes a membership change, retrying once because a new leader rejects it until its first commit.
    ///
    /// Otherwise, every move that starts with a leadership transfer would wait for the reconciler's retry delay.
    async fn change_members(
        &self,
        group: GroupId,
        change: ConfigurationChange,
        deadline: Instant,
    ) -> Result<(), Failure> {
        let refusal = match self.propose_change(group, change.clone(), deadline).await {
            // The change names its expected configuration, so a retry is safe.
            Err(failure) if failure.code() == Code::Conflict && change.expect.is_some() => failure,
            ended => return ended,
        };
        let commit_deadline = Instant::now() + FIRST_COMMIT_TIMEOUT;
        let point = self
            .replicas
            .read_point(group, ReadMode::Index, commit_deadline)
            .await;
        if point.is_err() {
            return Err(refusal);
        }
        self.propose_change(group, change, deadline).await
    }

    async fn propose_change(
        &self,
        group: GroupId,
        change: ConfigurationChange,
        deadline: Instant,
    ) -> Result<(), Failure> {
        let changed = self.inbox.request(deadline, |waiter| Event::ChangeMembers {
            group,
            change,
            waiter,
        });
        changed.await
    }

    async fn fetch(&self, what: Fetch, from: &[NodeId]) -> Result<(), Failure> {
        match what {
            Fetch::Plugin { group, plugin } => {
                self.artifacts.stage_here(plugin, from).await?;
                self.retry(group);
                Ok(())
            }
            Fetch::Image { group, image } => {
                self.artifacts.intact_image_here(image, from).await?;
                self.retry(group);
                Ok(())
            }
            Fetch::Snapshot { group, at_least } => self.snapshot(group, at_least, from).await,
            Fetch::AuthorityKey => {
                let mut last = no_peer_error();
                for peer in from {
                    match self.certificates.fetch_authority(*peer).await {
                        Ok(()) if !self.certificates.lacks_authority() => return Ok(()),
                        // During a CA rotation, only some nodes have the new key.
                        Ok(()) => {}
                        Err(failure) => last = failure,
                    }
                }
                Err(last)
            }
        }
    }

    /// Fetches a snapshot from the first peer that has one, and stores it durably.
    async fn snapshot(
        &self,
        group: GroupId,
        at_least: Index,
        from: &[NodeId],
    ) -> Result<(), Failure> {
        let mut last = no_peer_error();
        for peer in from {
            match self.transfers.fetch(*peer, group, at_least).await {
                Ok((snapshot, last_skipped)) => {
                    info!(
                        target: LOG_TARGET, %group, from = %peer, last = %snapshot.last,
                        "a lost snapshot was fetched"
                    );
                    self.inbox.push(Event::SnapshotFetched {
                        group,
                        snapshot,
                        last_skipped,
                    });
                    return Ok(());
                }
                Err(reason) => {
                    last = Failure::not_applied(Code::Unavailable, format!("{peer}: {reason}"));
                }
            }
        }
        Err(last)
    }

    /// Tells a group's worker to retry. Does nothing if the worker was removed.
    pub(crate) fn retry(&self, group: GroupId) {
        let _ = self.fsms.send(group, Task::Retry);
    }
}

fn no_peer_error() -> Failure {
    Failure::not_applied(Code::Unavailable, "no other node is known")
}

/// Returns the exit message of a node that was removed from the cluster.
pub(crate) fn removed_message(node: NodeId, stop: Stop) -> String {
    let reporter = match stop {
        Stop::Removed => String::new(),
        Stop::RefusedBy(peer) => format!(" (reported by {peer})"),
    };
    format!(
        "{node} was removed from the cluster{reporter} and cannot rejoin: keep its data directory until `coracle \
         health` reports no unavailable fsm, because the directory may hold an fsm's only copy (see \"Salvage an \
         fsm\" in docs/operators/placement.md). To reuse this host, join as a new node: \
         run `coracle ticket create` on a \
         member, then `coracle start NEW_FOLDER --join TICKET` here"
    )
}
