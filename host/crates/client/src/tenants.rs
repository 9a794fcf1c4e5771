//! Types for tenants, which own fsms and have resource quotas.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::DigestHex;

/// Body of `PUT /v1/tenants/{tenant}`, which replaces a tenant's quotas.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SetTenant {
    /// The quotas by name. Resources without a quota are unlimited.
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

/// Body of `PUT /v1/tenants/{tenant}/signers`, which replaces a tenant's trusted signers.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SetSigners {
    /// Public ed25519 keys in hex. The tenant runs only plugins signed with one of these keys. An empty list allows all
    /// plugins.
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
    /// A lower bound on the tenant's creation time, in microseconds since the Unix epoch.
    pub created: Option<u64>,
}

/// A tenant.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TenantInfo {
    /// The tenant's name, which prefixes the names of its fsms.
    pub name: String,
    /// The tenant's quotas, by name.
    pub quotas: BTreeMap<String, u64>,
    /// The tenant's current usage. Rates are measured on the responding node over a few seconds.
    pub used: BTreeMap<String, u64>,
    /// The public keys trusted to sign the tenant's plugins. An empty list allows all plugins.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub signers: Vec<String>,
}

/// Response to `GET /v1/tenants`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TenantList {
    /// The tenants, sorted by name.
    pub tenants: Vec<TenantInfo>,
}

/// Response to `DELETE /v1/tenants/{tenant}`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TenantRemoved {
    /// The name of the tenant that was removed.
    pub name: String,
}
