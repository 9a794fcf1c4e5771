//! Compares the replicas' outcome chains for the fsms that this node leads, and distributes the verdicts.
//!
//! Each replica keeps an *outcome chain*, a running hash of its commands' results. Replicas have *diverged* if their
//! hashes (*heads*) differ at the same log index. A *verdict* tells a replica whether it may continue or must stop
//! serving.

mod rounds;
mod snapshots;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use coracle_client::{Code, Trust, Trusted};
use coracle_driver::Event;
use coracle_driver::divergence::{
    self, ChainReport, ChainReports, ChainVerdict, Comparisons, Finding, compared_nodes,
};
use coracle_driver::payload::Body;
use coracle_driver::task::Task;
use coracle_proto::{GroupId, Index, NodeId};
use futures_util::future::join_all;
use tokio::time::{Instant, sleep};
use tracing::warn;

use self::rounds::Rounds;
use crate::api::ApiError;
use crate::server::clock::Clock;
use crate::server::cluster::ClusterView;
use crate::server::cluster::workers::Subscriber;
use crate::server::components::Components;
use crate::server::consensus::Inbox;
use crate::server::fsms::Fsms;
use crate::server::peers::Peers;
use crate::server::replicas::Replicas;
use crate::server::router::Router;
use crate::server::rpc::{Failure, FailureKind, request};

/// The maximum number of groups per request.
const MAX_CHAIN_REQUESTS: usize = 1024;
/// How long a node may take to answer. The next round asks again.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);

/// The groups and indexes to request from each node.
type ChainRequests = BTreeMap<NodeId, Vec<(GroupId, Index)>>;

/// Detects diverged replicas and enforces the verdicts.
#[derive(Debug)]
pub(crate) struct Divergence {
    node: NodeId,
    cluster: Arc<ClusterView>,
    inbox: Inbox,
    peers: Arc<Peers>,
    replicas: Arc<Replicas>,
    router: Arc<Router>,
    fsms: Arc<Fsms>,
}

impl Divergence {
    pub(crate) fn new(parts: &Components) -> Arc<Self> {
        Arc::new(Self {
            node: parts.node,
            cluster: Arc::clone(&parts.cluster),
            inbox: parts.inbox.clone(),
            peers: Arc::clone(&parts.peers),
            replicas: Arc::clone(&parts.replicas),
            router: Arc::clone(&parts.router),
            fsms: Arc::clone(&parts.fsms),
        })
    }

    /// Compares outcome chains periodically until the node stops.
    pub(crate) async fn compare_chains(self: Arc<Self>) {
        let (clock, mut comparisons, mut reached) =
            (Clock::start(), Comparisons::default(), Vec::new());
        let mut rounds = Rounds::default();
        loop {
            sleep(Comparisons::INTERVAL).await;
            let mut reaches = self.peers.transport.peers();
            reaches.retain(|node| self.peers.reaches(*node));
            if std::mem::replace(&mut reached, reaches) != reached {
                comparisons.peers_changed();
                rounds.mark_all_active();
            }
            for group in self.cluster.workers.take_changed(Subscriber::Divergence) {
                if self.cluster.leaders.is_local(group) {
                    rounds.mark_active(group);
                } else {
                    rounds.forget(group);
                    comparisons.forget(group);
                }
            }
            let due = rounds.next_round(|group| {
                let own = self.cluster.workers.get(group)?;
                comparisons.due_of(clock.now(), &own)
            });
            for due in due.chunks(MAX_CHAIN_REQUESTS) {
                self.compare(&mut comparisons, clock, due.to_vec()).await;
            }
        }
    }

    async fn compare(
        &self,
        comparisons: &mut Comparisons,
        clock: Clock,
        due: Vec<(GroupId, Index)>,
    ) {
        let with_members = self.inbox.inspect(|node| {
            let add = |(group, index)| Some((group, index, node.status(group)?.raft.configuration));
            due.into_iter().filter_map(add).collect::<Vec<_>>()
        });
        let due = with_members.await.unwrap_or_default();
        let mut requests = ChainRequests::new();
        for (group, index, configuration) in &due {
            for node in compared_nodes(configuration) {
                requests.entry(node).or_default().push((*group, *index));
            }
        }
        let (mut answers, mut deliveries) = (self.collect_reports(requests).await, Vec::new());
        for (group, index, configuration) in due {
            let (Some(own), Some(reports)) =
                (self.cluster.workers.get(group), answers.remove(&group))
            else {
                continue;
            };
            if comparisons.heard(clock.now(), &own, index, &reports) {
                self.inbox.push(Event::ProposeHost {
                    group,
                    entry: Body::Checkpoint,
                    waiter: None,
                });
            }
            let verdicts = divergence::judge(index, &configuration, &reports).into_iter();
            deliveries.extend(verdicts.map(|(node, ruling)| {
                self.send_verdict(node, group, ruling, Instant::now() + ANSWER_TIMEOUT)
            }));
        }
        // The next round detects any undelivered verdicts.
        join_all(deliveries).await;
    }

    async fn collect_reports(&self, requests: ChainRequests) -> BTreeMap<GroupId, ChainReports> {
        let ask = |(node, at): (NodeId, Vec<_>)| async move {
            if node == self.node {
                return (node, self.report_chains(&at));
            }
            match self
                .peers
                .request(
                    node,
                    request::Testify { at },
                    Instant::now() + ANSWER_TIMEOUT,
                )
                .await
            {
                Ok(reports) => (node, reports),
                // The peer is down or runs an older release.
                Err(_) => (node, Vec::new()),
            }
        };
        let reached = requests
            .into_iter()
            .filter(|(node, _)| self.peers.reaches(*node));
        let mut answers = BTreeMap::<_, ChainReports>::new();
        for (node, reports) in join_all(reached.map(ask)).await {
            for (group, report) in reports {
                answers.entry(group).or_default().insert(node, report);
            }
        }
        answers
    }

    pub(crate) fn report_chains(&self, at: &[(GroupId, Index)]) -> Vec<(GroupId, ChainReport)> {
        let report_at = |&(group, index)| Some((group, self.fsms.chain_report(group, index)?));
        at.iter()
            .take(MAX_CHAIN_REQUESTS)
            .filter_map(report_at)
            .collect()
    }

    async fn send_verdict(
        &self,
        node: NodeId,
        group: GroupId,
        ruling: ChainVerdict,
        deadline: Instant,
    ) -> Result<(), Failure> {
        let consequence = match ruling.finding {
            Finding::Right | Finding::Reinstated => "may continue",
            Finding::Outvoted(_) => "is outvoted",
            Finding::Undecided => "must stop its replica",
        };
        warn!(%group, index = ruling.index, "the replicas of an fsm have diverged, and {node} {consequence}");
        match node == self.node {
            true => self.apply_verdict_here(group, ruling, deadline).await,
            false => {
                self.peers
                    .request(node, request::Rule { group, ruling }, deadline)
                    .await
            }
        }
    }

    /// Passes a verdict to the local worker and waits for it to take effect.
    pub(crate) async fn apply_verdict_here(
        &self,
        group: GroupId,
        ruling: ChainVerdict,
        deadline: Instant,
    ) -> Result<(), Failure> {
        if group == GroupId::SYSTEM || self.fsms.send(group, Task::Rule(ruling)).is_some() {
            return Err(FailureKind::NotHosted.into());
        }
        let overruled = || {
            Failure::not_applied(
                Code::Conflict,
                "a concurrent request chose to trust another replica's state: see `coracle status`",
            )
        };
        let ended = || match (
            ruling.finding,
            self.cluster
                .workers
                .quarantine(group)
                .map(|quarantine| quarantine.is_outvoted()),
        ) {
            (Finding::Right | Finding::Reinstated, None)
            | (Finding::Outvoted(_), Some(true))
            | (Finding::Undecided, Some(_)) => Some(Ok(())),
            (Finding::Right, Some(true)) => Some(Err(overruled())),
            (Finding::Outvoted(_), None) if ruling.own.is_none() => Some(Err(overruled())),
            _ => None,
        };
        self.cluster
            .changes
            .wait_for(deadline, ended)
            .await
            .ok_or(FailureKind::Late)?
    }

    pub(crate) async fn trust(
        &self,
        name: String,
        trust: Trust,
        deadline: Instant,
    ) -> Result<Trusted, ApiError> {
        let group = self.router.group_of(&name, deadline).await?;
        let outvoted = self
            .make_authoritative(group, NodeId(trust.node), deadline)
            .await?;
        Ok(Trusted { outvoted })
    }

    /// Makes the state of `chosen` authoritative, and returns the nodes that discard theirs. Works without a leader.
    async fn make_authoritative(
        &self,
        group: GroupId,
        chosen: NodeId,
        deadline: Instant,
    ) -> Result<Vec<u64>, Failure> {
        let configuration = self
            .inbox
            .status(group)
            .await
            .ok_or_else(|| self.replicas.not_hosted(group))?
            .raft
            .configuration;
        let nodes = compared_nodes(&configuration).into_iter();
        let mut answers = self
            .collect_reports(nodes.map(|node| (node, vec![(group, 0)])).collect())
            .await;
        let reports = answers.remove(&group).unwrap_or_default();
        let verdicts = divergence::trust(chosen, &configuration, &reports);
        let verdicts =
            verdicts.map_err(|error| Failure::not_applied(Code::Conflict, error.to_string()))?;
        for (sent_count, (node, ruling)) in verdicts.iter().enumerate() {
            let sent = self.send_verdict(*node, group, *ruling, deadline).await;
            sent.map_err(|failure| {
                if sent_count > 0 {
                    failure.in_doubt()
                } else {
                    failure
                }
            })?;
        }
        Ok(verdicts
            .iter()
            .map(|(node, _)| node.0)
            .filter(|node| *node != chosen.0)
            .collect())
    }
}
