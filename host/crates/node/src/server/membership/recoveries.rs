//! Plans and begins the recovery of one fsm on behalf of an operator. The reconciler of the source carries it out.
//!
//! A *recovery* restarts an fsm that has lost its majority from the best remaining replica, the *source*.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use coracle_client::{Code, FsmRecovery};
use coracle_driver::GroupStatus;
use coracle_driver::directory::{DirectoryCommand, DirectoryState, History};
use coracle_driver::features::Feature;
use coracle_driver::recovery::{
    PlanError, RecoveryPlan, RecoveryStep, Survey, Survivor, has_first_state, stranded_voters,
};
use coracle_log::Reader;
use coracle_proto::{GroupId, NodeId};
use futures_util::future::join_all;
use tokio::time::Instant;

use crate::api::ApiError;
use crate::server::artifacts::transfers::blocking;
use crate::server::cluster::ClusterView;
use crate::server::components::Components;
use crate::server::consensus::Inbox;
use crate::server::features::Features;
use crate::server::fsms::Fsms;
use crate::server::membership::zones::check_recovery;
use crate::server::peers::Peers;
use crate::server::router::Router;
use crate::server::rpc::reply::JsonReply;
use crate::server::rpc::{Failure, FailureKind, request};

/// How long a node may take to describe its replica.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);

/// Recovers fsms that have lost their majority.
#[derive(Debug)]
pub(crate) struct Recoveries {
    cluster: Arc<ClusterView>,
    fsms: Arc<Fsms>,
    inbox: Inbox,
    log: Reader,
    peers: Arc<Peers>,
    router: Arc<Router>,
    features: Arc<Features>,
}

impl Recoveries {
    pub(crate) fn new(parts: &Components, features: &Arc<Features>) -> Arc<Self> {
        Arc::new(Self {
            cluster: Arc::clone(&parts.cluster),
            fsms: Arc::clone(&parts.fsms),
            inbox: parts.inbox.clone(),
            log: parts.artifacts.log.clone(),
            peers: Arc::clone(&parts.peers),
            router: Arc::clone(&parts.router),
            features: Arc::clone(features),
        })
    }

    pub(crate) async fn preview(
        &self,
        name: String,
        deadline: Instant,
    ) -> Result<FsmRecovery, ApiError> {
        let (group, plan) = self.plan(&name, deadline).await?;
        Ok(describe(&self.cluster.directory(), group, &plan))
    }

    pub(crate) async fn recover(
        &self,
        name: String,
        deadline: Instant,
    ) -> Result<FsmRecovery, ApiError> {
        let (group, plan) = self.plan(&name, deadline).await?;
        check_recovery(&self.inbox, &name).await?;
        let mut description = describe(&self.cluster.directory(), group, &plan);
        let RecoveryPlan { recovery, lost, .. } = plan;
        self.features
            .use_feature_without(Feature::Operations, &lost, deadline)
            .await?;
        let begin = RecoveryStep::Begin {
            group,
            recovery,
            lost,
        };
        self.router
            .record(DirectoryCommand::Recovery(begin), deadline)
            .await?;
        let has_ended = || {
            self.cluster
                .directory()
                .recovery_of(group)
                .is_none()
                .then_some(())
        };
        if self
            .cluster
            .changes
            .wait_for(deadline, has_ended)
            .await
            .is_none()
        {
            let message = format!(
                "the recovery of {name} was recorded and continues in the background: see `coracle health`"
            );
            return Err(Failure::unknown(message).into());
        }
        if self
            .cluster
            .directory()
            .fsm_of(group)
            .is_none_or(|(_, fsm)| fsm.retiring)
        {
            return Err(
                Failure::unknown(format!("fsm {name} was removed during its recovery")).into(),
            );
        }
        description.recovered = true;
        Ok(description)
    }

    /// Returns true if a running node prevents every recovery, because its release is too old.
    pub(crate) fn needs_upgrade(&self) -> bool {
        self.features.is_known_to_lack(Feature::Operations)
    }

    /// Returns the reason why a recovery would be refused now. Returns `None` if there is none, or if a node does not
    /// answer.
    pub(crate) async fn obstacle(&self, group: GroupId, deadline: Instant) -> Option<PlanError> {
        let survey = self.survey(group, deadline).await.ok()?;
        let directory = self.cluster.directory();
        let (_, fsm) = directory.fsm_of(group)?;
        RecoveryPlan::make(&directory, fsm, &survey, self.cluster.time.now() / 1000).err()
    }

    /// Returns the voters that wait for a snapshot that no voter can send. Returns none if a node does not answer.
    pub(crate) async fn stranded(&self, group: GroupId, deadline: Instant) -> BTreeSet<NodeId> {
        // If the group is the directory, this node's copy may not list the nodes yet.
        let survey = self.survey_of(self.cluster.nodes.serving(), group, deadline);
        stranded_voters(&survey.await.unwrap_or_default())
    }

    /// Describes this node's replica of a group.
    pub(crate) async fn survivor_here(
        &self,
        group: GroupId,
        deadline: Instant,
    ) -> Result<Option<Survivor>, Failure> {
        // A sleeping replica has its state only on disk, and a recovery cannot change its source if that is corrupt.
        if !self.fsms.wake(&self.cluster, group, deadline).await {
            return Err(FailureKind::Busy.into());
        }
        let status = self.inbox.inspect(move |node| node.status(group)).await;
        let worker = self.cluster.workers.get(group);
        let Some(status) = status.ok_or(FailureKind::Busy)? else {
            return Ok(None);
        };
        let mut survivor = Survivor::of(&status, worker.as_deref());
        survivor.is_usable = survivor.is_usable && !self.would_start_empty(&status).await?;
        Ok(Some(survivor))
    }

    /// Returns true if a replica has not received the creation of its fsm, and would repeat it as the leader.
    async fn would_start_empty(&self, status: &GroupStatus) -> Result<bool, Failure> {
        let (log, group) = (self.log.clone(), status.group);
        if status.snapshot.is_some() || self.cluster.directory().is_for_restore(group) {
            return Ok(false);
        }
        let indexes = status.floor.index + 1..=status.raft.last.index;
        match blocking(move || has_first_state(&log, group, indexes)).await {
            Ok(has_state) => Ok(!has_state),
            Err(reason) => Err(Failure::not_applied(Code::Unavailable, reason)),
        }
    }

    async fn plan(
        &self,
        name: &str,
        deadline: Instant,
    ) -> Result<(GroupId, RecoveryPlan), ApiError> {
        self.router.catch_up(deadline).await?;
        let group = self.router.group_of(name, deadline).await?;
        if self.needs_upgrade() {
            let message =
                "a node runs a release that cannot recover an fsm: upgrade all running nodes first";
            return Err(Failure::not_applied(Code::Conflict, message).into());
        }
        let survey = self.survey(group, deadline).await?;
        let directory = self.cluster.directory();
        let (_, fsm) = directory.fsm_of(group).ok_or_else(|| {
            Failure::from(FailureKind::NoFsm {
                name: name.to_owned(),
            })
        })?;
        let plan = RecoveryPlan::make(&directory, fsm, &survey, self.cluster.time.now() / 1000);
        Ok((
            group,
            plan.map_err(|error| refusal(&directory, name, &error))?,
        ))
    }

    /// Queries the replicas on all members of the cluster.
    async fn survey(&self, group: GroupId, deadline: Instant) -> Result<Survey, Failure> {
        let members = Vec::from_iter(self.cluster.directory().members.nodes.keys().copied());
        self.survey_of(members, group, deadline).await
    }

    /// Queries the replicas on `nodes`. Fails if a connected node does not answer, because it may have the best replica.
    async fn survey_of(
        &self,
        mut nodes: Vec<NodeId>,
        group: GroupId,
        deadline: Instant,
    ) -> Result<Survey, Failure> {
        let deadline = deadline.min(Instant::now() + ANSWER_TIMEOUT);
        let is_connected =
            |node: &NodeId| *node == self.cluster.node || self.peers.introduction(*node).is_some();
        nodes.retain(is_connected);
        let answers = join_all(
            nodes
                .iter()
                .map(|node| self.survivor_on(*node, group, deadline)),
        )
        .await;
        let mut survey = Survey::new();
        for (node, answer) in nodes.into_iter().zip(answers) {
            match answer {
                Ok(replica) => drop(survey.insert(node, replica)),
                Err(failure) if is_connected(&node) => {
                    let message = format!(
                        "{node} did not report the state of its replica; retry the recovery: {failure}"
                    );
                    return Err(Failure::not_applied(Code::Unavailable, message));
                }
                Err(_) => {}
            }
        }
        Ok(survey)
    }

    async fn survivor_on(
        &self,
        node: NodeId,
        group: GroupId,
        deadline: Instant,
    ) -> Result<Option<Survivor>, Failure> {
        if node == self.cluster.node {
            return self.survivor_here(group, deadline).await;
        }
        request_survivor(&self.peers, node, group, deadline).await
    }
}

/// Asks a peer to describe its replica of `group`. The peer must support the feature `operations`.
pub(in crate::server) async fn request_survivor(
    peers: &Peers,
    node: NodeId,
    group: GroupId,
    deadline: Instant,
) -> Result<Option<Survivor>, Failure> {
    let JsonReply(json) = peers
        .request(node, request::Survivor { group }, deadline)
        .await?;
    serde_json::from_str(&json)
        .map_err(|error| Failure::not_applied(Code::Unavailable, error.to_string()))
}

fn refusal(directory: &DirectoryState, name: &str, error: &PlanError) -> ApiError {
    let hint = match error {
        PlanError::NotLeaving(nodes) => {
            let needs_force = directory.loses_named_voters(|node| nodes.contains(node));
            let removals = nodes.iter().map(|node| match needs_force {
                true => format!("`coracle members remove {node} --no-wait --force`"),
                false => format!("`coracle members remove {node} --no-wait`"),
            });
            let removals = Vec::from_iter(removals).join(" and ");
            format!(
                "start those nodes, which loses nothing; only if they are permanently lost, run {removals} first"
            )
        }
        PlanError::NoSurvivor => {
            "start the fsm's nodes, and restart any node on which it is halted; otherwise restore the fsm from a \
             backup"
                .to_owned()
        }
        PlanError::Retiring | PlanError::HasMajority => "see `coracle health`".to_owned(),
    };
    let failure = Failure::not_applied(
        Code::Conflict,
        format!("cannot recover fsm {name}: {error}"),
    );
    ApiError::from(failure).with_hint(hint)
}

fn describe(directory: &DirectoryState, group: GroupId, plan: &RecoveryPlan) -> FsmRecovery {
    let outgoing = directory
        .links_of(group)
        .map(|(link, _)| (group, link.as_str()));
    let incoming = directory
        .links_to(group)
        .filter(|(sender, _)| *sender != group);
    let links = outgoing.chain(incoming).filter_map(|(sender, link)| {
        Some((directory.fsm_of(sender)?.0.to_owned(), link.to_owned()))
    });
    let others = directory.fsms.iter().filter(|(_, fsm)| {
        fsm.group != group
            && !fsm.retiring
            && directory.has_lost_majority(fsm, |node| plan.lost.contains(&node))
    });
    let without_survivor = directory.fsms.iter().filter(|(_, fsm)| {
        let present = fsm.present();
        let is_lost =
            |node: &NodeId| plan.lost.contains(node) || directory.members.is_removed(*node);
        fsm.group != group && !fsm.retiring && present.voters.union(&present.learners).all(is_lost)
    });
    let mut description = FsmRecovery::default();
    description.fsms_without_survivor = without_survivor.map(|(name, _)| name.clone()).collect();
    description.source = plan.recovery.source.0;
    description.last_index = plan.last_index;
    description.missing_entries = plan.missing_entries;
    description.newer_replicas = plan.newer_replicas.iter().map(|node| node.0).collect();
    description.closes_replay = directory
        .histories
        .get(group)
        .is_some_and(History::keeps_a_state);
    description.index_above = plan.recovery.index;
    description.lost_nodes = plan.lost.iter().map(|node| node.0).collect();
    description.held_links = links.collect();
    description.other_fsms = others.map(|(name, _)| name.clone()).collect();
    description.suspends_pruning = directory.backups.is_some();
    description
}
