//! Requests and types for leadership, settings, draining and metrics.

use std::collections::BTreeMap;

use bytes::Bytes;
use http::Method;
use schemars::JsonSchema;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::send::Call;
use super::{Client, fsm_path};
use crate::{ClientError, FSM_NAME_PATTERN, check_fsm_name};

impl Client {
    /// Lists the leader of one fsm or of all groups, as seen by the first node that responds.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn leaders(&self, fsm: Option<&str>) -> Result<Leaders, ClientError> {
        let Some(name) = fsm else {
            return self.get("/v1/leader".into()).await;
        };
        check_fsm_name(name).map_err(|e| ClientError::Request(e.to_string()))?;
        self.get(format!("/v1/leader?fsm={name}")).await
    }

    /// Transfers the leadership of an fsm or of the cluster directory (group 0), and waits for the new leader.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn transfer_leader(&self, order: &LeaderOrder) -> Result<Leadership, ClientError> {
        self.leader_order("transfer", order).await
    }

    /// Makes the leader step down in favour of the best candidate.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn step_down(&self, order: &LeaderOrder) -> Result<Leadership, ClientError> {
        self.leader_order("step-down", order).await
    }

    /// Makes the contacted node start an election, and waits until that node is the leader.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn campaign(&self, order: &LeaderOrder) -> Result<Leadership, ClientError> {
        self.leader_order("campaign", order).await
    }

    /// Makes the contacted node forget its leader until it next receives a message from a leader.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn forget_leader(&self, order: &LeaderOrder) -> Result<Leadership, ClientError> {
        self.leader_order("forget", order).await
    }

    /// Verifies that a majority still recognises the leader.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn verify_leader(&self, order: &LeaderOrder) -> Result<Leadership, ClientError> {
        self.leader_order("verify", order).await
    }

    async fn leader_order(
        &self,
        what: &str,
        order: &LeaderOrder,
    ) -> Result<Leadership, ClientError> {
        let path = format!("/v1/leader/{what}");
        self.send_json(Method::POST, path, order).await
    }

    /// Balances the leaders of all fsms across the nodes.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn spread_leaders(&self) -> Result<Spread, ClientError> {
        self.post("/v1/leader/spread".into(), false).await
    }

    /// Drains the contacted node if `on` is true, and undrains it otherwise. A drained node transfers all its
    /// leaderships and accepts no new ones.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn drain(&self, on: bool) -> Result<Drained, ClientError> {
        let word = if on { "drain" } else { "undrain" };
        self.post(format!("/v1/node/{word}"), true).await
    }

    /// Waits until the contacted node has applied all previously acknowledged commands of an fsm.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn barrier(&self, fsm: &str) -> Result<Barrier, ClientError> {
        self.post(fsm_path(fsm, "/barrier")?, true).await
    }

    /// Returns the version of the first node that responds.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn version(&self) -> Result<Version, ClientError> {
        self.get("/v1/version".into()).await
    }

    /// Lists the settings of the first node that responds.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn config(&self) -> Result<ConfigView, ClientError> {
        self.get("/v1/config".into()).await
    }

    /// Changes settings at run time. A null value reverts an earlier change.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn set_config(
        &self,
        set: BTreeMap<String, serde_json::Value>,
        all_nodes: bool,
    ) -> Result<ConfigChanged, ClientError> {
        let change = ConfigChange { set, all_nodes };
        self.send_json(Method::PATCH, "/v1/config".into(), &change)
            .await
    }

    /// Fetches the metrics of the first node that responds, as OpenMetrics text.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn metrics(&self) -> Result<String, ClientError> {
        let mut call = Call::new(Method::GET, "/metrics".into(), self.inner.timeout);
        call.repeatable = true;
        call.read_only = true;
        let reply = self.send(&call).await?;
        let text = String::from_utf8(reply.body.to_vec());
        text.map_err(|_| reply.protocol_error("the metrics are not valid UTF-8".into()))
    }

    async fn post<T: DeserializeOwned>(
        &self,
        path: String,
        repeatable: bool,
    ) -> Result<T, ClientError> {
        let mut call = Call::new(Method::POST, path, self.inner.admin_timeout);
        call.body = Bytes::new();
        call.repeatable = repeatable;
        self.send(&call).await?.json()
    }
}

/// Response to `GET /v1/version`. Nodes report different versions during a rolling upgrade.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Version {
    /// The node.
    pub node: u64,
    /// The release of Coracle.
    pub version: String,
    /// The supported versions of the plugin contract. A plugin must use one of them.
    pub contracts: Vec<String>,
    /// The supported engine epochs, which are versions of the rules for running plugins.
    pub epochs: Vec<u32>,
}

/// Body of `POST /v1/leader/{action}`, which selects the Raft group to act on.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct LeaderOrder {
    /// The fsm. If absent, selects the cluster directory (group 0).
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(regex(pattern = FSM_NAME_PATTERN))]
    pub fsm: Option<String>,
    /// The target node of a transfer. The default is the best candidate.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub to: Option<u64>,
}

/// The leader of a Raft group, as seen by one node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Leadership {
    /// The fsm. Absent for the cluster directory (group 0).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fsm: Option<String>,
    /// The group.
    pub group: u64,
    /// The group's leader, if known.
    pub leader: Option<u64>,
    /// The group's term, as seen by the responding node.
    pub term: u64,
    /// The commit index when a majority confirmed the leader; for `verify` only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub index: Option<u64>,
}

/// Response to `GET /v1/leader`: the leaders of all groups of a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Leaders {
    /// The groups: the cluster directory (group 0) first, then the fsms by name.
    pub groups: Vec<Leadership>,
}

/// Response to `POST /v1/leader/spread`: the transfers that were made, and the result.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Spread {
    /// Number of groups that each node leads now.
    pub leaders: BTreeMap<u64, u64>,
    /// The completed transfers.
    pub moved: Vec<Moved>,
    /// The failed transfers.
    pub failed: Vec<NotMoved>,
}

/// A completed leadership transfer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Moved {
    /// The fsm.
    pub fsm: String,
    /// The previous leader.
    pub from: u64,
    /// The new leader.
    pub to: u64,
}

/// A transfer of leadership that failed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NotMoved {
    /// The fsm.
    pub fsm: String,
    /// A human-readable reason.
    pub reason: String,
}

/// Response to `POST /v1/node/drain` and `POST /v1/node/undrain`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Drained {
    /// The node.
    pub node: u64,
    /// Whether the node is drained, in which case it reports not ready and accepts no leadership.
    pub draining: bool,
    /// Number of groups whose leadership went to another node.
    pub handed_over: u64,
    /// Groups that the node still leads, because no other node could take over.
    pub still_leads: Vec<u64>,
}

/// Response to `GET /v1/config`: the settings of a node.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ConfigView {
    /// The node.
    pub node: u64,
    /// The settings, sorted by name.
    pub settings: Vec<Setting>,
}

/// One setting of a node.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Setting {
    /// The setting's name.
    pub key: String,
    /// The setting's current value.
    pub value: serde_json::Value,
    /// The origin of the value: `default`, `file` or `runtime`.
    pub origin: String,
    /// Whether the setting can be changed at run time.
    pub hot: bool,
}

/// Body of `PATCH /v1/config`: settings to change while the node runs.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ConfigChange {
    /// The new values by name. A null value reverts an earlier change.
    pub set: BTreeMap<String, serde_json::Value>,
    /// Whether to change all nodes, instead of only the contacted node.
    #[serde(default)]
    pub all_nodes: bool,
}

/// Response to `PATCH /v1/config`: the result on each node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ConfigChanged {
    /// The results, sorted by node.
    pub nodes: Vec<NodeChanged>,
}

/// The result of a change of settings on one node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NodeChanged {
    /// The node.
    pub node: u64,
    /// Whether the change took effect.
    pub ok: bool,
    /// The reason for the failure, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

/// Response to `POST /v1/fsms/{fsm}/barrier`, sent once the node has applied all previously acknowledged commands.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Barrier {
    /// The node.
    pub node: u64,
    /// A log index up to which the node has applied everything.
    pub index: u64,
}
