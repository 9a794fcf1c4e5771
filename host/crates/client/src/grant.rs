//! Access tokens with any role, including roles that cannot be added to the exhaustive enum [`Role`].

use std::fmt;
use std::str::FromStr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{CreateAccess, FSM_NAME_PATTERN, NAME_PATTERN, Role};

/// The permissions of an access token. Each role includes the permissions of the preceding roles.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum AccessRole {
    /// View the cluster's metrics, health and status, but no fsm data.
    Monitor,
    /// View information and query fsms.
    Read,
    /// Apply commands.
    Write,
    /// Create, upgrade, restore and remove fsms.
    Deploy,
    /// Perform any operation.
    Admin,
}

impl AccessRole {
    /// All roles, from the least to the most privileged.
    pub const ALL: &[Self] = &[
        Self::Monitor,
        Self::Read,
        Self::Write,
        Self::Deploy,
        Self::Admin,
    ];

    /// Returns the role's name, as used in JSON and on the command line.
    pub fn word(self) -> &'static str {
        match self {
            Self::Monitor => "monitor",
            Self::Read => "read",
            Self::Write => "write",
            Self::Deploy => "deploy",
            Self::Admin => "admin",
        }
    }
}

impl From<Role> for AccessRole {
    fn from(role: Role) -> Self {
        match role {
            Role::Read => Self::Read,
            Role::Write => Self::Write,
            Role::Deploy => Self::Deploy,
            Role::Admin => Self::Admin,
        }
    }
}

impl fmt::Display for AccessRole {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.word())
    }
}

/// The error from parsing an unknown [`AccessRole`] name.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not a role: expected monitor, read, write, deploy or admin")]
#[non_exhaustive]
pub struct UnknownAccessRole(String);

impl FromStr for AccessRole {
    type Err = UnknownAccessRole;

    fn from_str(text: &str) -> Result<Self, UnknownAccessRole> {
        let found = Self::ALL.iter().find(|role| role.word() == text);
        found
            .copied()
            .ok_or_else(|| UnknownAccessRole(text.to_owned()))
    }
}

/// Body of `POST /v1/access`, which creates an access token. The token's permissions cannot exceed the caller's.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "CreateAccess")]
#[non_exhaustive]
pub struct Grant {
    /// The name of the user or service that the token identifies.
    #[schemars(regex(pattern = NAME_PATTERN))]
    pub principal: String,
    /// The token's role.
    pub role: AccessRole,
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

impl Grant {
    /// Creates a request for a cluster-wide token that does not expire.
    pub fn new(principal: impl Into<String>, role: AccessRole) -> Self {
        Self {
            principal: principal.into(),
            role,
            fsm: None,
            tenant: None,
            ttl_seconds: None,
            csr: None,
        }
    }
}

impl From<CreateAccess> for Grant {
    fn from(access: CreateAccess) -> Self {
        Self {
            principal: access.principal,
            role: access.role.into(),
            fsm: access.fsm,
            tenant: access.tenant,
            ttl_seconds: access.ttl_seconds,
            csr: access.csr,
        }
    }
}
