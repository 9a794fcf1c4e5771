//! The metadata in a backup: everything except states and plugin files.
//!
//! A *link* is a queue of messages from an fsm to another fsm or to a webhook (a *hook*).

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::Hash;

/// The part of a cluster that a backup covers, or that a token grants access to.
#[derive(
    Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum Scope {
    #[default]
    Cluster,
    Tenant(String),
    Fsm(String),
}

impl fmt::Display for Scope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Cluster => f.write_str("the cluster"),
            Self::Tenant(name) => write!(f, "tenant {}", name.escape_debug()),
            Self::Fsm(name) => write!(f, "fsm {}", name.escape_debug()),
        }
    }
}

/// The cluster metadata within a backup's scope, as of one log index. Only the inventory of a whole cluster includes
/// tokens, settings and all features.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Inventory {
    pub cluster: String,
    pub scope: Scope,
    /// The log index of the cluster directory at which the inventory was taken.
    pub index: u64,
    /// The cluster time at which the inventory was taken, in microseconds since 1970.
    pub time: u64,
    /// The nodes that could run fsms, in ascending order.
    pub nodes: Vec<u64>,
    /// The highest node id ever assigned.
    pub last_node: u64,
    pub fsms: BTreeMap<String, FsmRecord>,
    pub plugins: BTreeMap<Hash, PluginRecord>,
    pub tenants: BTreeMap<String, TenantRecord>,
    /// The access tokens, keyed by their SHA-256 hashes. A hash cannot be used to authenticate.
    pub tokens: BTreeMap<Hash, TokenRecord>,
    /// The non-default settings of the node that served the request, excluding host-specific settings.
    pub settings: BTreeMap<String, serde_json::Value>,
    pub features: BTreeSet<String>,
    /// Distinguishes the cluster from other clusters with the same name. Requires the feature `verified-backups`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lineage: Option<LineageRecord>,
    /// The replica placement rules. Absent if no rules apply to the scope.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub placement: Option<PlacementRecord>,
    /// The links whose sender or receiver is within the scope.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub links: Vec<LinkRecord>,
    /// For each fsm, a number that increases with each new link between it and another fsm. A change reveals a new link
    /// even if that link has since been removed.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub last_joined: BTreeMap<String, u64>,
}

/// A link from an fsm to another fsm or a webhook. Its messages are stored in the states of the linked fsms.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LinkRecord {
    /// The sending fsm. Null if the caller is not permitted to see it.
    pub from: Option<String>,
    pub name: String,
    /// The receiving fsm. Null for a webhook, or if the caller is not permitted to see it.
    pub to: Option<String>,
    /// The scheme, host and port of a webhook. The rest of the URL is omitted because it may contain a secret.
    pub origin: Option<String>,
    pub queue_bytes: u64,
    /// Whether both ends were captured at a consistent point, and neither is held (paused). A restore reconnects the
    /// link only if this is true.
    pub is_open: bool,
    /// Whether a webhook receives one request at a time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub is_ordered: Option<bool>,
}

impl LinkRecord {
    /// Returns whether the link is a hook. Checks both fields: a restored hook has no origin until it is linked again,
    /// and backups of 0.3.0 do not record the order.
    pub fn is_hook(&self) -> bool {
        self.origin.is_some() || self.is_ordered.is_some()
    }

    /// The sender and the receiver, if both are known fsms.
    pub fn ends(&self) -> Option<[&str; 2]> {
        Some([self.from.as_deref()?, self.to.as_deref()?])
    }
}

impl fmt::Display for LinkRecord {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ends = [
            self.from.as_deref(),
            self.to.as_deref().or(self.origin.as_deref()),
        ];
        let [from, to] = ends.map(|name| name.unwrap_or("another fsm").escape_debug());
        write!(f, "link {} from {from} to {to}", self.name.escape_debug())
    }
}

/// The replica placement rules. A backup of part of a cluster includes only the rule of its tenant.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PlacementRecord {
    pub cluster: RuleRecord,
    pub tenants: BTreeMap<String, RuleRecord>,
    /// How long a node may be down before its replicas are replaced.
    pub replace_after_seconds: Option<u64>,
}

/// The default, minimum and maximum number of replicas per fsm.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RuleRecord {
    pub replicas: Option<u8>,
    pub min: Option<u8>,
    pub max: Option<u8>,
}

/// Records when a cluster was assigned its identity, and which clusters it was restored from.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LineageRecord {
    /// The log index of the cluster directory at which the identity was assigned.
    pub index: u64,
    /// The time at which the identity was assigned, in microseconds since 1970.
    pub time: u64,
    /// The clusters that this cluster descends from through restores, most recent first.
    pub ancestors: Vec<PartingRecord>,
}

/// An ancestor cluster, and the backup of it from which its successor was restored.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PartingRecord {
    pub cluster: String,
    /// The time at which the ancestor was assigned its identity, or 0 or 1 if it had none.
    pub born: u64,
    /// The cluster directory's log index in the restored backup.
    pub index: u64,
    /// The time of the restored backup.
    pub time: u64,
    /// The sequence number of the restored backup.
    pub sequence: u64,
}

/// The placement of an fsm. The fsm's plugin, config and limits are stored with its state, because they are changed
/// through the fsm's own log.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct FsmRecord {
    /// The nodes that the fsm is pinned to. If neither this field nor `replicas` is set, the fsm runs on all nodes.
    pub placement: Option<Vec<u64>>,
    /// The number of replicas, if the cluster chooses their nodes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replicas: Option<u8>,
}

/// The metadata of an uploaded plugin.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PluginRecord {
    pub name: String,
    pub version: String,
    /// The tenants that may use the plugin. If empty, all tenants may use it.
    pub owners: BTreeSet<String>,
    /// The public keys whose signatures of the plugin the cluster has verified.
    pub signers: BTreeSet<Hash>,
    /// Whether the caller may download the plugin. A tenant can run a plugin that was uploaded for all tenants, but
    /// cannot download it.
    pub is_readable: bool,
}

/// The quotas, trusted signers and identity of a tenant.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TenantRecord {
    pub quotas: BTreeMap<String, u64>,
    /// The public keys of the plugin signers that the tenant trusts.
    pub signers: BTreeSet<Hash>,
    /// Distinguishes the tenant from other tenants with the same name. Requires the feature `operations`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub id: Option<Hash>,
    /// A time before which the tenant did not exist, in microseconds since 1970.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub created: Option<u64>,
}

/// An access token, or the key of a client's certificate.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TokenRecord {
    pub principal: String,
    pub role: String,
    pub scope: Scope,
    /// The expiry time, in nanoseconds since 1970.
    pub expires: Option<u64>,
    /// The hash of the parent token. Revoking the parent also revokes this token.
    pub parent: Option<Hash>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn placement_has_its_golden_text() {
        let (replicas, min, max) = (Some(3), Some(2), Some(5));
        let rules = PlacementRecord {
            cluster: RuleRecord { replicas, min, max },
            tenants: [(
                "shop".to_owned(),
                RuleRecord {
                    max,
                    ..RuleRecord::default()
                },
            )]
            .into(),
            replace_after_seconds: Some(1800),
        };
        let inventory = Inventory {
            fsms: [(
                "kv".to_owned(),
                FsmRecord {
                    placement: None,
                    replicas,
                },
            )]
            .into(),
            placement: Some(rules),
            ..Inventory::default()
        };
        let text = serde_json::to_string(&inventory).unwrap();
        let kept = coracle_golden::text("golden/inventory-placement.v1.json", &text);
        assert_eq!(serde_json::from_str::<Inventory>(&kept).unwrap(), inventory);
    }

    #[test]
    fn unused_placement_adds_no_bytes() {
        let fsm = serde_json::to_string(&FsmRecord::default()).unwrap();
        assert_eq!(fsm, r#"{"placement":null}"#);
        let inventory = serde_json::to_string(&Inventory::default()).unwrap();
        assert!(inventory.ends_with(r#""features":[]}"#), "{inventory}");
    }
}
