//! The certificate authority (CA) with which clients authenticate nodes.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Response to `GET /v1/authority`, and to the requests that replace the certificate authority (CA).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AuthorityInfo {
    /// The contents of `ca.crt` for clients, in PEM. Contains both the old and the new CA during a replacement.
    pub certificates: String,
    /// Whether the CA is being replaced.
    pub replacing: bool,
}

/// Body of `POST /v1/authority/finish`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct FinishAuthority {
    /// Finish even if some nodes are unreachable. Those nodes must then join the cluster again.
    #[serde(default)]
    pub force: bool,
}
