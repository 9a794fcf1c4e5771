//! The metadata in a backup: everything except states and plugin files.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::Hash;

/// What a backup is of, or where a token holds.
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

/// A part of the directory at one index. Only that of the whole cluster has tokens, settings and all features.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Inventory {
    pub cluster: String,
    pub scope: Scope,
    /// Of the directory.
    pub index: u64,
    /// The cluster's, in microseconds since 1970.
    pub time: u64,
    /// The nodes that could run fsms, in ascending order.
    pub nodes: Vec<u64>,
    /// The highest id that a node ever had.
    pub last_node: u64,
    pub fsms: BTreeMap<String, FsmRecord>,
    pub plugins: BTreeMap<Hash, PluginRecord>,
    pub tenants: BTreeMap<String, TenantRecord>,
    /// By their SHA-256, with which nobody gets in.
    pub tokens: BTreeMap<Hash, TokenRecord>,
    /// Those of the asked node that are not the defaults, and do not describe its machine.
    pub settings: BTreeMap<String, serde_json::Value>,
    pub features: BTreeSet<String>,
    /// Tells the cluster from others of its name. Only with the feature `verified-backups`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lineage: Option<LineageRecord>,
    /// Only if there are rules for its scope.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub placement: Option<PlacementRecord>,
    /// Those with an end in its scope.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub links: Vec<LinkRecord>,
    /// By fsm, a number that grows with each new link from or to an fsm. It shows links that have come and gone.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub last_joined: BTreeMap<String, u64>,
}

/// A link. Its messages are in the states of its two ends.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LinkRecord {
    /// The sender. None if the caller may not know it.
    pub from: Option<String>,
    pub name: String,
    /// The receiver. None for a hook, or if the caller may not know it.
    pub to: Option<String>,
    /// The scheme, host and port of a hook. The rest of its address may be a secret.
    pub origin: Option<String>,
    pub queue_bytes: u64,
    /// Both ends are in one cut, and neither is held. Only then does a restore link them again.
    pub is_open: bool,
    /// For a hook, whether it gets one request at a time.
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
        let [from, to] = ends.map(|it| it.unwrap_or("another fsm").escape_debug());
        write!(f, "link {} from {from} to {to}", self.name.escape_debug())
    }
}

/// The rules for replicas. A backup of a part of the cluster has only that of its tenant.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PlacementRecord {
    pub cluster: RuleRecord,
    pub tenants: BTreeMap<String, RuleRecord>,
    /// How long a node may be down before its replicas are replaced.
    pub replace_after_seconds: Option<u64>,
}

/// The default and the bounds for numbers of replicas.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RuleRecord {
    pub replicas: Option<u8>,
    pub min: Option<u8>,
    pub max: Option<u8>,
}

/// When a cluster got its identity, and from which clusters it was restored.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LineageRecord {
    /// Of the directory.
    pub index: u64,
    /// In microseconds since 1970.
    pub time: u64,
    /// The nearest first.
    pub ancestors: Vec<PartingRecord>,
}

/// An ancestor, as it was when its successor was restored.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PartingRecord {
    pub cluster: String,
    /// The time of its lineage; 0 or 1 without one.
    pub born: u64,
    /// Of the backup that was restored.
    pub index: u64,
    /// Of the backup that was restored.
    pub time: u64,
    /// Of the backup that was restored.
    pub sequence: u64,
}

/// An fsm. Its plugin, config and limits are in its state, because they change with its own log.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct FsmRecord {
    /// The nodes that were named for it. Without these and `replicas`, it runs on all.
    pub placement: Option<Vec<u64>>,
    /// Its number of replicas, whose nodes the cluster chooses.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replicas: Option<u8>,
}

/// A plugin.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PluginRecord {
    pub name: String,
    pub version: String,
    /// The tenants that alone may use it; if there is none, all may.
    pub owners: BTreeSet<String>,
    /// Whose signatures the cluster had verified.
    pub signers: BTreeSet<Hash>,
    /// Whether the caller may fetch its file. A tenant may only run what was uploaded for all.
    pub is_readable: bool,
}

/// A tenant.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TenantRecord {
    pub quotas: BTreeMap<String, u64>,
    /// Whom it trusts.
    pub signers: BTreeSet<Hash>,
    /// Distinguishes the tenant from others with its name. Only with the feature `operations`.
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
    /// In nanoseconds since 1970.
    pub expires: Option<u64>,
    /// The token with which it is revoked.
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
