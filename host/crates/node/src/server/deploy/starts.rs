//! Finds out whether new fsms have started, on whichever nodes they run.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use coracle_client::Code;
use coracle_driver::directory::DirectoryCommand;
use coracle_driver::features::Feature;
use coracle_driver::fsm::WorkerState;
use coracle_driver::operations::OperationStep;
use coracle_proto::{GroupId, NodeId};
use futures_util::future::join_all;
use tokio::time::{Instant, sleep};

use crate::server::cluster::ClusterView;
use crate::server::components::Components;
use crate::server::peers::Peers;
use crate::server::replicas::Replicas;
use crate::server::router::Router;
use crate::server::rpc::reply::Created;
use crate::server::rpc::{Failure, FailureKind, request};

/// How long one node waits for its replicas to start, before another is asked.
const START_WAIT: Duration = Duration::from_secs(2);

/// The delay between polling rounds.
const RETRY_PAUSE: Duration = Duration::from_millis(50);

type Outcome = Result<GroupId, Failure>;

#[derive(Debug)]
pub(crate) struct StartMonitor {
    cluster: Arc<ClusterView>,
    peers: Arc<Peers>,
    replicas: Arc<Replicas>,
    router: Arc<Router>,
}

impl StartMonitor {
    pub(crate) fn new(parts: &Components) -> Arc<Self> {
        Arc::new(Self {
            cluster: Arc::clone(&parts.cluster),
            peers: Arc::clone(&parts.peers),
            replicas: Arc::clone(&parts.replicas),
            router: Arc::clone(&parts.router),
        })
    }

    /// Waits for the created fsms to start, and updates their outcomes. This node must lead group 0.
    pub(super) async fn settle(&self, results: &mut [Outcome], deadline: Instant) {
        let groups = results.iter().flatten().copied().collect();
        let started = &self.wait(groups, deadline).await;
        let settled = results.iter_mut().map(|outcome| async move {
            let Ok(group) = *outcome else {
                return;
            };
            *outcome = started
                .get(&group)
                .cloned()
                .unwrap_or_else(|| Err(FailureKind::Unfinished.into()));
            if matches!(outcome, Err(failure) if matches!(failure.why, FailureKind::NotStarted { .. }))
                && let Err(failure) = self.remove(group, deadline).await
            {
                *outcome = Err(failure.in_doubt());
            }
        });
        join_all(Vec::from_iter(settled)).await;
    }

    /// Returns the start outcomes that are known by the deadline.
    async fn wait(
        &self,
        mut pending: Vec<GroupId>,
        deadline: Instant,
    ) -> BTreeMap<GroupId, Outcome> {
        let mut ended = BTreeMap::new();
        for round in 0.. {
            let mut by_node = BTreeMap::<NodeId, Vec<GroupId>>::new();
            for group in &pending {
                by_node
                    .entry(self.node_to_query(*group, round))
                    .or_default()
                    .push(*group);
            }
            let requests = by_node
                .into_iter()
                .map(|(node, groups)| self.request_outcomes(node, groups, deadline));
            ended.extend(join_all(requests).await.into_iter().flatten());
            pending.retain(|group| {
                !ended.contains_key(group) && self.cluster.directory().fsm_of(*group).is_some()
            });
            if pending.is_empty() || Instant::now() + RETRY_PAUSE >= deadline {
                break;
            }
            sleep(RETRY_PAUSE).await;
        }
        ended
    }

    /// Chooses the node to ask about a group: this node if it is a voter, or else the group's voters in rotation.
    fn node_to_query(&self, group: GroupId, round: usize) -> NodeId {
        let (local_node, directory) = (self.cluster.node, self.cluster.directory());
        let voters = directory.fsm_of(group).map(|(_, fsm)| fsm.present().voters);
        let supports_request = |node: &NodeId| {
            let introduction = self.peers.introduction(*node);
            introduction.is_some_and(|peer| peer.features.contains(Feature::Placement.name()))
        };
        let others = voters
            .filter(|voters| !voters.contains(&local_node))
            .into_iter()
            .flatten();
        let others = Vec::from_iter(others.filter(supports_request));
        round
            .checked_rem(others.len())
            .map_or(local_node, |at| others[at])
    }

    async fn request_outcomes(
        &self,
        node: NodeId,
        groups: Vec<GroupId>,
        deadline: Instant,
    ) -> Vec<(GroupId, Outcome)> {
        let answer = if node == self.cluster.node {
            Ok(self.started_here(&groups, deadline).await)
        } else {
            let request = request::Started {
                groups: groups.clone(),
            };
            self.peers
                .request(node, request, deadline.min(Instant::now() + 2 * START_WAIT))
                .await
        };
        let outcomes = groups
            .into_iter()
            .zip(answer.into_iter().flat_map(|created| created.0));
        outcomes
            .filter(|(_, outcome)| !matches!(outcome, Err(outcome) if outcome.why == FailureKind::Unfinished))
            .collect()
    }

    /// Returns the outcome of each group's first entry on this node.
    pub(crate) async fn started_here(&self, groups: &[GroupId], deadline: Instant) -> Created {
        let (mut results, until) = (Vec::new(), deadline.min(Instant::now() + START_WAIT));
        for &group in groups {
            if self.router.awaits_restore(group, deadline).await {
                let name = self.cluster.events.fsm_name(group).unwrap_or_default();
                let message = format!(
                    "there is an fsm {name} that is waiting for a restore: repeat the restore, or remove the fsm \
                     first"
                );
                results.push(Err(Failure::not_applied(Code::Conflict, message)));
                continue;
            }
            let started = || match self.cluster.workers.get(group)?.state.clone() {
                WorkerState::Starting | WorkerState::WaitingForPlugin { .. } => None,
                WorkerState::Failed { reason } => {
                    Some(Err(FailureKind::NotStarted { cause: reason }))
                }
                WorkerState::Halted { reason } => {
                    Some(Err(FailureKind::HaltedAtOnce { cause: reason }))
                }
                _ => Some(Ok(group)),
            };
            let started = self.cluster.changes.wait_for(until, started).await;
            results.push(
                started
                    .unwrap_or(Err(FailureKind::Unfinished))
                    .map_err(Failure::from),
            );
        }
        Created(results)
    }

    /// Removes an fsm that failed to start, freeing its name for a retry. The removal continues after the deadline.
    async fn remove(&self, group: GroupId, deadline: Instant) -> Result<(), Failure> {
        let name = || Some(self.cluster.directory().fsm_of(group)?.0.to_owned());
        if let Some(name) = name() {
            // A token that was created for this fsm in advance must still work for the retry.
            let is_replaced = false;
            let retire = match self.cluster.directory().uses(Feature::Version5) {
                true => DirectoryCommand::Operation(OperationStep::Withdraw { group, is_replaced }),
                false => DirectoryCommand::RetireFsm { name },
            };
            self.replicas.directory_here(&retire, deadline).await?;
        }
        self.cluster
            .changes
            .wait_for(deadline, || name().is_none().then_some(()))
            .await;
        Ok(())
    }
}
