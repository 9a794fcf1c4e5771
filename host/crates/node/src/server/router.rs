//! Runs a request locally or forwards it, in one hop, to its group's leader. The caller supplies the local handler, so
//! the router does not depend on higher layers.
//!
//! The *cluster directory* is the cluster's metadata (nodes, fsms, tenants and tokens), replicated by Raft group 0. A
//! *read point* is a commit index at which the leader confirmed its leadership (Raft's read index).

mod conditional;
mod remote;
mod retry;

use std::sync::Arc;
use std::time::{Duration, Instant as StdInstant};

use coracle_client::{Code, Outcome};
use coracle_driver::directory::{DirectoryCommand, Fsm};
use coracle_driver::features::Feature;
use coracle_proto::{GroupId, Index, NodeId};
use tokio::time::{Instant, timeout_at};

use self::remote::{RemoteLeaders, is_rejected, search};
use self::retry::{may_retry, no_leader};
use crate::metrics::Metrics;
use crate::server::cluster::ClusterView;
use crate::server::peers::Peers;
use crate::server::replicas::{AWAITS_RESTORE, Replicas, directory_refusal, halfway};
use crate::server::rpc::reply::{Applied, CallReply};
use crate::server::rpc::request::Question;
use crate::server::rpc::{
    Attempts, Call, Done, Failure, FailureKind, Reply as _, Request, request,
};

/// The delay between retries while no leader is known or reachable.
const RETRY_PAUSE: Duration = Duration::from_millis(30);

/// The minimum time left for a retry. A shorter attempt would probably end with an unknown outcome.
const MIN_ATTEMPT_TIME: Duration = Duration::from_millis(250);

/// The maximum time to search for a leader, regardless of the client's deadline. A longer outage needs an operator.
const LEADERLESS_TIMEOUT: Duration = Duration::from_secs(15);

/// How long a replica without a state may take to show that it is current.
const AWAITS_RESTORE_TIMEOUT: Duration = Duration::from_secs(3);

/// Routes requests to group leaders, and performs up-to-date lookups.
#[derive(Debug)]
pub(crate) struct Router {
    node: NodeId,
    cluster: Arc<ClusterView>,
    peers: Arc<Peers>,
    replicas: Arc<Replicas>,
    metrics: Arc<Metrics>,
    remote: RemoteLeaders,
}

impl Router {
    pub(crate) fn new(
        node: NodeId,
        cluster: Arc<ClusterView>,
        peers: Arc<Peers>,
        replicas: Arc<Replicas>,
        metrics: Arc<Metrics>,
    ) -> Arc<Self> {
        Arc::new(Self {
            node,
            cluster,
            peers,
            replicas,
            metrics,
            remote: RemoteLeaders::default(),
        })
    }

    /// Runs a read-only request on the leader, retrying transient failures until the deadline. `here` is the local
    /// handler, and must fail with `NotLeader` if another node should handle the request.
    pub(crate) async fn at_leader<R, F>(
        &self,
        request: R,
        deadline: Instant,
        here: impl Fn(R) -> F,
    ) -> Result<R::Reply, Failure>
    where
        R: Question,
        F: Future<Output = Result<R::Reply, Failure>>,
    {
        self.retry_loop(request, None, deadline, here).await
    }

    /// Runs a write on the leader. Retries only if the write was certainly not applied or is idempotent.
    pub(crate) async fn change<R, F>(
        &self,
        request: R,
        deadline: Instant,
        here: impl Fn(R) -> F,
    ) -> Result<Done<R::Reply>, Failure>
    where
        R: Request,
        F: Future<Output = Result<R::Reply, Failure>>,
    {
        self.retry_loop(request, None, deadline, here)
            .await
            .map(Done::new)
    }

    /// Like [`change`](Self::change), with a fast path for commands that arrive at the leader and succeed at once.
    pub(crate) async fn propose<R, F>(
        &self,
        group: GroupId,
        request: R,
        deadline: Instant,
        here: impl Fn(R) -> F,
    ) -> Result<R::Reply, Failure>
    where
        R: Request,
        F: Future<Output = Result<R::Reply, Failure>>,
    {
        let mut first = None;
        if self.cluster.leaders.get(group) == Some(self.node) {
            match here(request.clone()).await {
                Ok(reply) => return Ok(reply),
                Err(failure) => first = Some(failure),
            }
        }
        Box::pin(self.retry_loop(request, first, deadline, here)).await
    }

    /// Runs the retry loop. `first` is the failure of an attempt that the caller already made.
    async fn retry_loop<R, F>(
        &self,
        request: R,
        mut first: Option<Failure>,
        deadline: Instant,
        here: impl Fn(R) -> F,
    ) -> Result<R::Reply, Failure>
    where
        R: Request,
        F: Future<Output = Result<R::Reply, Failure>>,
    {
        let call: Call = request.clone().into();
        let attempt = || async {
            let result = match self.other_leader(&call) {
                Some(leader) => self.send_to_leader(leader, &call, deadline).await,
                None => match here(request.clone()).await {
                    Ok(reply) => Ok(reply.into_wire()),
                    Err(failure) => self.forward(&call, failure, deadline).await,
                },
            };
            match (result, call.group()) {
                (Err(failure), Some(group)) if self.needs_members(group, &failure) => {
                    let asked = Box::pin(self.send_to_members(group, &call, deadline));
                    asked.await.unwrap_or(Err(failure))
                }
                (result, _) => result,
            }
        };
        let (mut last, mut attempts) = (None, Attempts::of(&call));
        let leaderless_deadline = Instant::now() + LEADERLESS_TIMEOUT;
        loop {
            let attempt = match first.take() {
                Some(failure) => Ok(Err(failure)),
                None => timeout_at(deadline, attempt()).await,
            };
            let failure = match attempt {
                Ok(Ok(reply)) => return R::Reply::from_wire(attempts.answered(reply)),
                Ok(Err(failure)) if may_retry(&call, &failure) => failure,
                Ok(Err(failure)) => return Err(attempts.failed(failure)),
                Err(_) if call.is_read() => return Err(no_leader(last)),
                Err(_) => return Err(FailureKind::TooLong.into()),
            };
            attempts.record_failure(&failure);
            if Instant::now() + RETRY_PAUSE + MIN_ATTEMPT_TIME >= deadline.min(leaderless_deadline)
            {
                return Err(attempts.failed(no_leader(Some(failure))));
            }
            last = Some(failure);
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }

    /// Returns the remote leader to which a call goes without a local attempt, since the local replica may be
    /// unhealthy. A healthy replica instead gets read points through consensus, which batches readers.
    fn other_leader(&self, call: &Call) -> Option<NodeId> {
        let group = call.group()?;
        let leader = self
            .cluster
            .leaders
            .get(group)
            .filter(|leader| *leader != self.node)?;
        let reads_here = matches!(call, Call::ReadPoint(_)) && self.replicas.serves_reads(group);
        (!reads_here).then_some(leader)
    }

    /// Forwards a call that failed locally, if the failure names another leader.
    async fn forward(
        &self,
        call: &Call,
        failure: Failure,
        deadline: Instant,
    ) -> Result<CallReply, Failure> {
        let is_not_leader =
            failure.code() == Code::NotLeader && failure.outcome() == Outcome::NotApplied;
        match failure.leader().filter(|_| is_not_leader) {
            Some(leader) if leader != self.node => {
                self.send_to_leader(leader, call, deadline).await
            }
            _ => Err(failure),
        }
    }

    /// Whether to search the members: the call missed the leader, and no local replica is sure to learn who leads.
    fn needs_members(&self, group: GroupId, failure: &Failure) -> bool {
        let is_missed = self.cluster.leaders.get(group).is_none()
            || matches!(failure.why, FailureKind::NotLeader | FailureKind::NotHosted);
        is_rejected(failure)
            && is_missed
            && (!self.replicas.is_settled(group) || self.replicas.is_elsewhere(group))
    }

    /// Tries an fsm's last known leader, then its other members. Returns `None` if none is reachable.
    async fn send_to_members(
        &self,
        group: GroupId,
        call: &Call,
        deadline: Instant,
    ) -> Option<Result<CallReply, Failure>> {
        let nodes = self
            .remote
            .get(group)
            .into_iter()
            .chain(self.members_of(group));
        let reaches = |node: NodeId| node != self.node && self.peers.reaches(node);
        let ask = |node: NodeId| {
            self.metrics.api.forwarded.inc();
            self.peers.send(node, call, deadline)
        };
        let (leader, result) = search(nodes, reaches, ask).await?;
        // Followers also serve read points, so that reply does not identify the leader.
        if !matches!(call, Call::ReadPoint(_)) {
            self.remote.set(group, leader);
        }
        Some(result)
    }

    /// Returns an fsm's current nodes, followed by its desired voters. May contain duplicates.
    pub(crate) fn members_of(&self, group: GroupId) -> Vec<NodeId> {
        let directory = self.cluster.directory();
        let Some((_, fsm)) = directory.fsm_of(group) else {
            return Vec::new();
        };
        let mut nodes: Vec<NodeId> = match &fsm.members {
            Some(members) => members.all().map(|member| member.node).collect(),
            None => fsm.nodes.clone(),
        };
        nodes.extend(directory.wanted(fsm).voters);
        nodes
    }

    /// Returns the leader known to the local replica, or else the cached remote leader.
    pub(crate) fn last_leader(&self, group: GroupId) -> Option<NodeId> {
        let remote = || {
            self.remote
                .get(group)
                .filter(|_| !self.replicas.is_settled(group))
        };
        self.cluster.leaders.get(group).or_else(remote)
    }

    /// Returns a group's leader. A node without a replica asks the members once.
    pub(crate) async fn find_leader(&self, group: GroupId, deadline: Instant) -> Option<NodeId> {
        if self.cluster.leaders.get(group).is_none() && !self.replicas.is_settled(group) {
            // Only a leader answers this request, even in earlier releases, and it neither writes nor wakes anything.
            let call: Call = request::OpenSession { group }.into();
            let answer = self.send_to_members(group, &call, deadline).await?;
            // A release without sessions cannot read it.
            if answer.is_err_and(|failure| failure.code() == Code::BadRequest) {
                return None;
            }
        }
        self.last_leader(group)
    }

    /// Sends a call to the leader. Detecting a dead leader takes seconds, so an idempotent call gives up as soon as
    /// another leader is known.
    async fn send_to_leader(
        &self,
        leader: NodeId,
        call: &Call,
        deadline: Instant,
    ) -> Result<CallReply, Failure> {
        self.metrics.api.forwarded.inc();
        let asked = self.peers.send(leader, call, deadline);
        match call.group().filter(|_| call.is_idempotent()) {
            None => asked.await,
            Some(group) => {
                let another = || {
                    self.cluster
                        .leaders
                        .get(group)
                        .filter(|next| *next != leader)
                };
                tokio::select! {
                    result = asked => result,
                    Some(next) = self.cluster.changes.wait_for(deadline, another) => {
                        let (asked, leads) = (leader.0, next.0);
                        Err(FailureKind::Succeeded { asked, leads }.into())
                    }
                }
            }
        }
    }

    /// Submits a directory command to the leader of group 0.
    pub(crate) async fn submit(
        &self,
        command: &DirectoryCommand,
        deadline: Instant,
    ) -> Result<Done<Applied>, Failure> {
        let command = command.encode();
        let here = |request| self.replicas.encoded_here(request, deadline);
        let result = self.change(request::Directory { command }, deadline, here);
        result.await.map_err(directory_refusal)
    }

    /// Changes the directory, then waits on a best-effort basis until the change is visible locally.
    pub(crate) async fn enact(
        &self,
        command: DirectoryCommand,
        deadline: Instant,
    ) -> Result<(), Failure> {
        let index = self.submit(&command, deadline).await?.reply().index;
        self.replicas.follow(GroupId::SYSTEM, index, deadline).await;
        Ok(())
    }

    /// Changes the directory, and waits until this node's copy has the change, so that an answer can be read from that.
    pub(crate) async fn record(
        &self,
        command: DirectoryCommand,
        deadline: Instant,
    ) -> Result<(), Failure> {
        let done = self.submit(&command, deadline).await?;
        done.then(|applied| {
            self.replicas
                .wait_applied(GroupId::SYSTEM, applied.index, deadline)
        })
        .await
    }

    /// Changes the directory in preparation for a client's request. On failure, that request has not been applied.
    pub(crate) async fn prepare(
        &self,
        command: DirectoryCommand,
        deadline: Instant,
    ) -> Result<(), Failure> {
        let index = self.submit(&command, deadline).await?.reply().index;
        self.replicas
            .wait_applied(GroupId::SYSTEM, index, deadline)
            .await
    }

    /// Returns a read point: the commit index at which the group's leader confirmed its leadership.
    pub(crate) async fn confirm(
        &self,
        group: GroupId,
        lease: bool,
        deadline: Instant,
    ) -> Result<Index, Failure> {
        let (asked, began) = (self.cluster.freshness.now(), StdInstant::now());
        let here = |request| self.replicas.read_point_here(request, deadline);
        let index = self
            .at_leader(request::ReadPoint { group, lease }, deadline, here)
            .await?;
        self.cluster.freshness.confirmed(group, index, asked);
        let took = began.elapsed().as_secs_f64();
        self.metrics.raft.read_index.observe(took);
        Ok(index)
    }

    /// Waits until this node's copy of the directory holds all that was acknowledged by now.
    pub(crate) async fn catch_up(&self, deadline: Instant) -> Result<(), Failure> {
        let index = self.confirm(GroupId::SYSTEM, false, deadline).await?;
        self.replicas
            .wait_applied(GroupId::SYSTEM, index, deadline)
            .await
    }

    /// Whether an fsm certainly waits for its first state. The replica here may merely be behind, so the leader is
    /// asked.
    pub(crate) async fn awaits_restore(&self, group: GroupId, deadline: Instant) -> bool {
        let has_none = self
            .cluster
            .workers
            .get(group)
            .is_none_or(|status| status.spec.is_none());
        if !has_none || !self.cluster.directory().is_for_restore(group) {
            return false;
        }
        let deadline = halfway(deadline).min(Instant::now() + AWAITS_RESTORE_TIMEOUT);
        if self.cluster.workers.get(group).is_none() && self.replicas.is_elsewhere(group) {
            let here = |_| std::future::ready(Err(FailureKind::NotHosted.into()));
            let described = self.at_leader(request::Describe { group }, deadline, here);
            let why = described.await.err().map(|failure| failure.why);
            return matches!(why, Some(FailureKind::Ended { cause }) if cause == AWAITS_RESTORE);
        }
        let Ok(point) = self.confirm(group, false, deadline).await else {
            return false;
        };
        let is_current = self
            .replicas
            .wait_applied(group, point, deadline)
            .await
            .is_ok();
        is_current && self.replicas.check_filled(group).is_err()
    }

    /// Whether a feature is enabled. Catches up with the leader of group 0 before returning false.
    pub(crate) async fn uses(&self, feature: Feature, deadline: Instant) -> Result<bool, Failure> {
        if !self.cluster.directory().uses(feature) {
            self.catch_up(deadline).await?;
        }
        Ok(self.cluster.directory().uses(feature))
    }

    /// Looks up an fsm by name. Catches up with the leader of group 0 before reporting it missing.
    pub(crate) async fn resolve(&self, name: &str, deadline: Instant) -> Result<Fsm, Failure> {
        if let Some(fsm) = self.cluster.directory().fsm(name) {
            return Ok(fsm.clone());
        }
        self.catch_up(deadline).await?;
        let fsm = self.cluster.directory().fsm(name).cloned();
        let name = name.to_owned();
        fsm.ok_or(FailureKind::NoFsm { name }.into())
    }

    /// The group of an fsm, which is found as in [`resolve`](Self::resolve).
    pub(crate) async fn group_of(&self, name: &str, deadline: Instant) -> Result<GroupId, Failure> {
        match self.cluster.directory().fsm(name) {
            Some(fsm) => Ok(fsm.group),
            None => Ok(Box::pin(self.resolve(name, deadline)).await?.group),
        }
    }
}
