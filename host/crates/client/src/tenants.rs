//! Tenants: who owns fsms, and how much of the cluster each may have.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::DigestHex;

/// Body of `PUT /v1/tenants/{tenant}`: what a tenant may have from now on.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SetTenant {
    /// How much of what. Of what is not named, the tenant may have as much as there is.
    #[serde(default)]
    #[schemars(extend(
        "propertyNames" = { "enum": [
            "fsms", "plugins", "memory_bytes", "snapshot_bytes", "commands_per_second", "fuel_per_second", "weight",
            "connections", "store_bytes", "message_bytes"
        ] },
        "properties" = { "weight": { "type": "integer", "minimum": 1, "maximum": 1000 } }
    ))]
    pub quotas: BTreeMap<String, u64>,
}

/// Body of `PUT /v1/tenants/{tenant}/signers`: whom the tenant trusts from now on.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SetSigners {
    /// Public ed25519 keys in hex. The tenant runs only plugins that one of them has signed; if there is none, all.
    #[schemars(inner(regex(pattern = "^[0-9a-f]{64}$")), length(max = 64))]
    pub signers: Vec<String>,
}

/// Body of `POST /v1/tenants/{tenant}/restore`: the identity that the inventory of a backup records for a tenant.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct RestoreTenant {
    /// The tenant's id. If the backup has none, the tenant gets a new id.
    pub id: Option<DigestHex>,
    /// A time before which the tenant did not exist, in microseconds since 1970.
    pub created: Option<u64>,
}

/// A tenant.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TenantInfo {
    /// Its name, with which those of its fsms begin.
    pub name: String,
    /// What it may have.
    pub quotas: BTreeMap<String, u64>,
    /// What it has. What is counted by the second is that of the asked node, over some seconds.
    pub used: BTreeMap<String, u64>,
    /// Whose signature it wants on plugins; if nobody's, it runs all.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub signers: Vec<String>,
}

/// Reply of `GET /v1/tenants`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TenantList {
    /// Sorted by name.
    pub tenants: Vec<TenantInfo>,
}

/// Reply of `DELETE /v1/tenants/{tenant}`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TenantRemoved {
    /// The name of the tenant that was removed.
    pub name: String,
}
