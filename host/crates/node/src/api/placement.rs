//! The service interface for replica placement and bulk fsm creation.

use std::sync::Arc;

use coracle_client::{
    ClusterPlacement, CreateFsm, CreateOptions, Expected, FsmInfo, FsmReplicas, FsmsCreated,
    ReplicaRule,
};
use tokio::time::Instant;

use super::service::not_served;
use super::{Caller, Future};

/// The placement of replicas.
#[expect(unused_variables, reason = "default methods ignore arguments")]
pub trait PlacementService: Send + Sync {
    /// Creates an fsm with a number of replicas.
    fn create_placed(
        self: Arc<Self>,
        name: String,
        spec: CreateFsm,
        options: CreateOptions,
        deadline: Instant,
    ) -> Future<FsmInfo> {
        not_served()
    }

    /// Creates one or more identical fsms of one tenant.
    fn create_many(
        self: Arc<Self>,
        names: Vec<String>,
        spec: CreateFsm,
        replicas: Option<u8>,
        deadline: Instant,
    ) -> Future<FsmsCreated> {
        not_served()
    }

    /// Returns the locations of an fsm's replicas.
    fn replicas(self: Arc<Self>, name: String, deadline: Instant) -> Future<FsmReplicas> {
        not_served()
    }

    /// Sets an fsm's replica count. Returns once the change is recorded.
    fn set_replicas(
        self: Arc<Self>,
        caller: Caller,
        name: String,
        count: u8,
        deadline: Instant,
    ) -> Future<FsmReplicas> {
        not_served()
    }

    /// Returns the placement rules, the replicas per node and the moves in progress.
    fn overview(self: Arc<Self>, deadline: Instant) -> Future<ClusterPlacement> {
        not_served()
    }

    /// Replaces the cluster's rule, and the seconds for which a node may be down.
    fn set_cluster_rule(
        self: Arc<Self>,
        rule: ReplicaRule,
        replace_after: Option<u64>,
        deadline: Instant,
    ) -> Future<ClusterPlacement> {
        not_served()
    }

    /// Like `set_cluster_rule`, if the setting has the `expected` value.
    fn set_cluster_rule_if(
        self: Arc<Self>,
        rule: ReplicaRule,
        replace_after: Option<u64>,
        expected: Expected,
        deadline: Instant,
    ) -> Future<ClusterPlacement> {
        not_served()
    }

    /// Replaces a tenant's rule.
    fn set_tenant_rule(
        self: Arc<Self>,
        tenant: String,
        rule: ReplicaRule,
        deadline: Instant,
    ) -> Future<ClusterPlacement> {
        not_served()
    }

    /// Like `set_tenant_rule`, if the setting has the `expected` value.
    fn set_tenant_rule_if(
        self: Arc<Self>,
        tenant: String,
        rule: ReplicaRule,
        expected: Expected,
        deadline: Instant,
    ) -> Future<ClusterPlacement> {
        not_served()
    }
}

/// Stands in for a service that serves no placement.
pub(super) struct NoPlacement;

impl PlacementService for NoPlacement {}
