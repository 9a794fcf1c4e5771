//! Requests for replica counts, placement rules and bulk fsm creation.

use http::Method;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::json;

use super::send::Call;
use super::{Client, ClientError, fsm_path};
use crate::{
    ClusterPlacement, CreateFsm, CreateOptions, FsmInfo, FsmReplicas, FsmsCreated, ReplicaRule,
    check_fsm_name,
};

/// Serializes the fields of two values as one JSON object.
#[derive(Serialize)]
struct Merged<A, B> {
    #[serde(flatten)]
    first: A,
    #[serde(flatten)]
    second: B,
}

impl Client {
    /// Creates an fsm like [`create_fsm`](Self::create_fsm), with options such as a replica count.
    ///
    /// # Errors
    ///
    /// See [`ClientError`]. All nodes must be reachable the first time that a cluster uses a replica count.
    pub async fn create_fsm_with(
        &self,
        name: &str,
        spec: &CreateFsm,
        options: CreateOptions,
    ) -> Result<FsmInfo, ClientError> {
        self.send_merged(Method::PUT, fsm_path(name, "")?, spec, options)
            .await
    }

    /// Creates up to [`MAX_CREATED_FSMS`](crate::MAX_CREATED_FSMS) fsms with the same specification in one tenant, such
    /// as `default`. `names` must not include the tenant.
    ///
    /// Each fsm succeeds or fails independently. An existing fsm with the same specification counts as created.
    ///
    /// # Errors
    ///
    /// See [`ClientError`]. All nodes must be reachable the first time that a cluster creates fsms in bulk.
    pub async fn create_fsms(
        &self,
        tenant: &str,
        names: &[String],
        spec: &CreateFsm,
        replicas: Option<u8>,
    ) -> Result<FsmsCreated, ClientError> {
        let more = json!({ "names": names, "replicas": replicas });
        self.send_merged(Method::POST, tenant_path(tenant)? + "/fsms", spec, more)
            .await
    }

    /// Returns the locations of an fsm's replicas.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn replicas(&self, name: &str) -> Result<FsmReplicas, ClientError> {
        self.get(fsm_path(name, "/replicas")?).await
    }

    /// Sets an fsm's replica count, and returns once the count is recorded. The cluster chooses the nodes.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn set_replicas(&self, name: &str, replicas: u8) -> Result<FsmReplicas, ClientError> {
        let path = fsm_path(name, "/replicas")?;
        self.send_json(Method::PUT, path, &json!({ "replicas": replicas }))
            .await
    }

    /// Returns the placement rules, the number of replicas on each node, and the moves in progress.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn placement(&self) -> Result<ClusterPlacement, ClientError> {
        self.get("/v1/placement".into()).await
    }

    /// Sets the cluster's replica rule, and how long a node may be down before its replicas are replaced.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn set_placement(
        &self,
        rule: ReplicaRule,
        replace_after_seconds: Option<u64>,
    ) -> Result<ClusterPlacement, ClientError> {
        let more = json!({ "replace_after_seconds": replace_after_seconds });
        self.send_merged(Method::PUT, "/v1/placement".into(), rule, more)
            .await
    }

    /// Sets a tenant's replica rule. With an empty rule, the tenant uses the cluster's rule.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn set_tenant_placement(
        &self,
        tenant: &str,
        rule: ReplicaRule,
    ) -> Result<ClusterPlacement, ClientError> {
        self.send_json(Method::PUT, tenant_path(tenant)? + "/placement", &rule)
            .await
    }

    /// Sends the fields of two values as one JSON object, in an idempotent, long-running request.
    async fn send_merged<T: DeserializeOwned>(
        &self,
        method: Method,
        path: String,
        first: impl Serialize,
        second: impl Serialize,
    ) -> Result<T, ClientError> {
        let mut call = Call::new(method, path, self.inner.admin_timeout);
        (call.repeatable, call.long) = (true, true);
        call.set_json(&Merged { first, second })?;
        self.send(&call).await?.json()
    }
}

pub(super) fn tenant_path(tenant: &str) -> Result<String, ClientError> {
    // Tenant names follow the same rules as fsm names.
    check_fsm_name(tenant).map_err(|error| ClientError::Request(error.to_string()))?;
    Ok(format!("/v1/tenants/{tenant}"))
}
