//! The client API for replica counts and placement rules (docs/operators/placement.md).

pub(super) mod mover;
mod remaining;
pub(super) mod report;
pub(super) mod rollback_data;

use std::sync::Arc;

use coracle_client::{
    ClusterPlacement, Code, Expected, FsmReplicas, NodeCapacity, ReplicaMove, ReplicaRule,
};
use coracle_driver::directory::{
    self, DirectoryCommand, DirectoryState, Fsm, PlacementStep, Role, Scope, tenant_of,
};
use coracle_driver::features::Feature;
use coracle_proto::NodeId;
use tokio::time::Instant;

use self::mover::Mover;
use crate::api::Caller;
use crate::server::cluster::ClusterView;
use crate::server::components::Components;
use crate::server::features::Features;
use crate::server::replicas::halfway;
use crate::server::router::Router;
use crate::server::rpc::{Failure, FailureKind};
use crate::server::settings::Settings;

/// Shows and changes how many replicas fsms have.
#[derive(Debug)]
pub(crate) struct Placements {
    cluster: Arc<ClusterView>,
    router: Arc<Router>,
    settings: Arc<Settings>,
    features: Arc<Features>,
    mover: Arc<Mover>,
}

impl Placements {
    pub(crate) fn new(
        parts: &Components,
        features: &Arc<Features>,
        mover: &Arc<Mover>,
    ) -> Arc<Self> {
        Arc::new(Self {
            cluster: Arc::clone(&parts.cluster),
            router: Arc::clone(&parts.router),
            settings: Arc::clone(&parts.settings),
            features: Arc::clone(features),
            mover: Arc::clone(mover),
        })
    }

    pub(crate) async fn overview(&self, deadline: Instant) -> Result<ClusterPlacement, Failure> {
        self.router.catch_up(deadline).await?;
        Ok(self.survey(deadline).await)
    }

    pub(crate) async fn replicas(
        &self,
        name: String,
        deadline: Instant,
    ) -> Result<FsmReplicas, Failure> {
        self.router.catch_up(deadline).await?;
        replicas(&self.cluster.directory(), name)
    }

    pub(crate) async fn set_replicas(
        &self,
        caller: Caller,
        name: String,
        count: u8,
        deadline: Instant,
    ) -> Result<FsmReplicas, Failure> {
        self.router.catch_up(deadline).await?;
        let group = self.router.group_of(&name, deadline).await?;
        self.check_count(&name, count)?;
        let by_admin = caller.access.allows(Role::Admin, &Scope::Cluster);
        self.record(
            PlacementStep::SetCount {
                group,
                count,
                by_admin,
            },
            None,
            deadline,
        )
        .await?;
        replicas(&self.cluster.directory(), name).map_err(Failure::in_doubt)
    }

    pub(crate) async fn set_cluster_rule(
        &self,
        rule: ReplicaRule,
        replace_after_seconds: Option<u64>,
        expected: Option<Expected>,
        deadline: Instant,
    ) -> Result<ClusterPlacement, Failure> {
        let rule = rule_from_api(rule);
        self.record(
            PlacementStep::SetClusterRule {
                rule,
                replace_after_seconds,
            },
            expected,
            deadline,
        )
        .await?;
        Ok(self.survey(deadline).await)
    }

    pub(crate) async fn set_tenant_rule(
        &self,
        tenant: String,
        rule: ReplicaRule,
        expected: Option<Expected>,
        deadline: Instant,
    ) -> Result<ClusterPlacement, Failure> {
        let rule = rule_from_api(rule);
        self.router.catch_up(deadline).await?;
        self.record(
            PlacementStep::SetTenantRule { tenant, rule },
            expected,
            deadline,
        )
        .await?;
        Ok(self.survey(deadline).await)
    }

    /// Refuses a number of replicas that an fsm may not have, or that the cluster cannot give it.
    pub(crate) fn check_count(&self, name: &str, count: u8) -> Result<(), Failure> {
        let directory = self.cluster.directory();
        let rule = directory.placement.of(tenant_of(name));
        rule.check_count(count).map_err(FailureKind::Directory)?;
        let mut nodes = self.cluster.nodes.fsm_hosts();
        nodes.retain(|id| {
            directory
                .members
                .nodes
                .get(id)
                .is_none_or(|node| !node.leaving)
        });
        let (nodes, zones) = (nodes.len(), self.settings.get().raft.commit_zones as usize);
        let message = match usize::from(count) {
            count if count > nodes => format!(
                "{count} replicas require as many nodes that run fsms, but the cluster has {nodes}: request fewer \
                 replicas, or add nodes"
            ),
            count if count < zones => format!(
                "commits wait for {zones} zones, so an fsm needs at least as many replicas, not {count}"
            ),
            _ => return Ok(()),
        };
        Err(Failure::not_applied(Code::Conflict, message))
    }

    /// Returns the placement overview, including the capacity that each node reports.
    async fn survey(&self, deadline: Instant) -> ClusterPlacement {
        let reports = self.mover.reports(halfway(deadline)).await;
        let directory = self.cluster.directory();
        let mut all = overview(&directory);
        for node in directory.members.nodes.keys() {
            let free = reports
                .get(node)
                .and_then(|report| Some(report.capacity?.free));
            let mut capacity = NodeCapacity::default();
            (capacity.free_disk_bytes, capacity.free_memory_bytes) =
                free.map(|free| (free.disk, free.memory)).unzip();
            all.capacity.insert(node.0, capacity);
        }
        all.remaining = remaining::list(&directory, &reports);
        all
    }

    async fn record(
        &self,
        step: PlacementStep,
        expected: Option<Expected>,
        deadline: Instant,
    ) -> Result<(), Failure> {
        let command = DirectoryCommand::Placement(step);
        // Validate first: a rejected command must not enable the feature, which would prevent a downgrade.
        let mut trial = DirectoryState::clone(&self.cluster.directory());
        trial
            .apply(0, 0, command.clone())
            .map_err(FailureKind::Directory)?;
        let command = self.router.conditional(command, expected, deadline).await?;
        self.features
            .use_feature_soon(Feature::Placement, deadline)
            .await?;
        self.router.record(command, deadline).await
    }
}

/// Returns the moves in progress, ordered by fsm name.
pub(crate) fn moves(directory: &DirectoryState) -> Vec<ReplicaMove> {
    directory
        .fsms
        .iter()
        .filter_map(|(name, fsm)| move_of(name, fsm))
        .collect()
}

fn move_of(name: &str, fsm: &Fsm) -> Option<ReplicaMove> {
    let set = fsm.replica_set().filter(|_| fsm.is_moving())?;
    let ids = |nodes: Vec<NodeId>| nodes.into_iter().map(|node| node.0).collect();
    let mut shown = ReplicaMove::default();
    (shown.fsm, shown.reason) = (name.to_owned(), set.reason.word().to_owned());
    (shown.from, shown.to) = (ids(fsm.going()), ids(fsm.coming()));
    Some(shown)
}

/// Returns the nodes that have an fsm's state. A newly chosen learner may not have received the state yet.
fn holders(fsm: &Fsm) -> impl Iterator<Item = u64> {
    let mut present = fsm.present();
    if fsm.replica_set().is_none() {
        present.voters.append(&mut present.learners);
    }
    present.voters.into_iter().map(|node| node.0)
}

fn overview(directory: &DirectoryState) -> ClusterPlacement {
    let (rules, mut all) = (&directory.placement, ClusterPlacement::default());
    all.rule = rule_to_api(rules.cluster);
    all.tenants = rules
        .tenants
        .iter()
        .map(|(name, rule)| (name.clone(), rule_to_api(*rule)))
        .collect();
    all.replace_after_seconds = rules.replace_after_seconds;
    all.replicas = directory
        .members
        .nodes
        .keys()
        .map(|node| (node.0, 0))
        .collect();
    for node in directory.fsms.values().flat_map(holders) {
        all.replicas.entry(node).and_modify(|count| *count += 1);
    }
    all.moves = moves(directory);
    all
}

fn replicas(directory: &DirectoryState, name: String) -> Result<FsmReplicas, Failure> {
    let Some(fsm) = directory.fsm(&name) else {
        return Err(FailureKind::NoFsm { name }.into());
    };
    let mut response = FsmReplicas::default();
    response.replicas = fsm.replica_set().map(|set| set.count);
    response.nodes = holders(fsm).collect();
    response.moving = move_of(&name, fsm);
    response.rule = rule_to_api(directory.placement.of(tenant_of(&name)));
    Ok(response)
}

fn rule_from_api(
    ReplicaRule {
        replicas, min, max, ..
    }: ReplicaRule,
) -> directory::ReplicaRule {
    directory::ReplicaRule { replicas, min, max }
}

fn rule_to_api(stored: directory::ReplicaRule) -> ReplicaRule {
    let mut rule = ReplicaRule::default();
    (rule.replicas, rule.min, rule.max) = (stored.replicas, stored.min, stored.max);
    rule
}
