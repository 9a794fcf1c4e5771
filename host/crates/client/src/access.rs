//! Access tokens and their roles.

use std::fmt;
use std::str::FromStr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{FSM_NAME_PATTERN, NAME_PATTERN};

/// The permissions of an access token. Each role includes the permissions of the preceding roles.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum Role {
    /// View information and query fsms.
    Read,
    /// Apply commands.
    Write,
    /// Create, upgrade, restore and remove fsms.
    Deploy,
    /// Perform any operation.
    Admin,
}

impl Role {
    /// All roles, from the least to the most privileged.
    pub const ALL: [Self; 4] = [Self::Read, Self::Write, Self::Deploy, Self::Admin];

    /// Returns the role's name, as used in JSON and on the command line.
    pub fn word(self) -> &'static str {
        match self {
            Self::Read => "read",
            Self::Write => "write",
            Self::Deploy => "deploy",
            Self::Admin => "admin",
        }
    }
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.word())
    }
}

/// The error from parsing an unknown role name.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not a role: expected read, write, deploy or admin")]
pub struct UnknownRole(String);

impl FromStr for Role {
    type Err = UnknownRole;

    fn from_str(text: &str) -> Result<Self, UnknownRole> {
        let found = Self::ALL.into_iter().find(|role| role.word() == text);
        found.ok_or_else(|| UnknownRole(text.to_owned()))
    }
}

/// Body of `POST /v1/access`, which creates an access token. The token's permissions cannot exceed the caller's.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct CreateAccess {
    /// The name of the user or service that the token identifies.
    #[schemars(regex(pattern = NAME_PATTERN))]
    pub principal: String,
    /// The token's role.
    pub role: Role,
    /// Restricts the token to this fsm. Without `fsm` and `tenant`, the token covers the whole cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(regex(pattern = FSM_NAME_PATTERN))]
    pub fsm: Option<String>,
    /// Restricts the token to this tenant, if `fsm` is not set.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(regex(pattern = NAME_PATTERN))]
    pub tenant: Option<String>,
    /// The token's lifetime in seconds. By default, the token does not expire.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 3_153_600_000_u64))]
    pub ttl_seconds: Option<u64>,
    /// A certificate signing request (PKCS#10 in PEM). If set, a client certificate is issued instead of a token.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 8192))]
    pub csr: Option<String>,
}

/// Response to `POST /v1/access`: the new token or certificate. The token cannot be retrieved again.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AccessCreated {
    /// The credential's id, as 16 hex digits.
    pub id: String,
    /// The secret to send in the header `Authorization: Bearer TOKEN`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token: Option<String>,
    /// The client certificate for HTTPS connections, in PEM.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub certificate: Option<String>,
}

impl fmt::Debug for AccessCreated {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AccessCreated")
            .field("id", &self.id)
            .finish_non_exhaustive()
    }
}

/// An access token, without its secret.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AccessInfo {
    /// The token's id, as 16 hex digits.
    pub id: String,
    /// The name of the user or service that the token identifies.
    pub principal: String,
    /// The token's role.
    #[serde(deserialize_with = "crate::nearest::word")]
    pub role: Role,
    /// The fsm to which the token is restricted, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fsm: Option<String>,
    /// The tenant to which the token is restricted, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tenant: Option<String>,
    /// The expiry time in seconds since the Unix epoch. Absent if the token does not expire.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires: Option<u64>,
}

/// Response to `GET /v1/access`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AccessList {
    /// The tokens, sorted by id.
    pub tokens: Vec<AccessInfo>,
}

/// Response to `DELETE /v1/access/{id}`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AccessRevoked {
    /// The id of the revoked token.
    pub id: String,
}
