//! Access tokens of any role, also of those that the closed [`Role`] lacks.

use std::fmt;
use std::str::FromStr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{CreateAccess, FSM_NAME_PATTERN, NAME_PATTERN, Role};

/// What a token lets its bearer do. Each role includes those before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum AccessRole {
    /// Metrics, health and status of the whole cluster, and no data of any fsm.
    Monitor,
    /// Look, and query fsms.
    Read,
    /// Apply commands.
    Write,
    /// Create, upgrade, restore and remove fsms.
    Deploy,
    /// Everything.
    Admin,
}

impl AccessRole {
    /// Every one there is, the least first.
    pub const ALL: &[Self] = &[
        Self::Monitor,
        Self::Read,
        Self::Write,
        Self::Deploy,
        Self::Admin,
    ];

    /// Its word, in JSON and on the command line.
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

/// Error for a word that is no [`AccessRole`].
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is no role: want monitor, read, write, deploy or admin")]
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

/// Body of `POST /v1/access`: a token for a client. It may do no more than the one it is asked with.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "CreateAccess")]
#[non_exhaustive]
pub struct Grant {
    /// Whom it names.
    #[schemars(regex(pattern = NAME_PATTERN))]
    pub principal: String,
    /// What it lets its bearer do.
    pub role: AccessRole,
    /// The only fsm for which it is good; none for the whole cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(regex(pattern = FSM_NAME_PATTERN))]
    pub fsm: Option<String>,
    /// The only tenant for which it is good, if no fsm is named.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(regex(pattern = NAME_PATTERN))]
    pub tenant: Option<String>,
    /// Seconds until it ends; none if it does not.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 3_153_600_000_u64))]
    pub ttl_seconds: Option<u64>,
    /// A certificate request (PKCS#10 in PEM): a certificate for its key takes the place of the token.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 8192))]
    pub csr: Option<String>,
}

impl Grant {
    /// A token for the whole cluster that does not end.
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
