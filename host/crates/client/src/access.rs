//! Who may do what: access tokens and their roles.

use std::fmt;
use std::str::FromStr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{FSM_NAME_PATTERN, NAME_PATTERN};

/// What a token lets its bearer do. Each role includes those before it.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum Role {
    /// Look, and query fsms.
    Read,
    /// Apply commands.
    Write,
    /// Create, upgrade, restore and remove fsms.
    Deploy,
    /// Everything.
    Admin,
}

impl Role {
    /// Every one there is, the least first.
    pub const ALL: [Self; 4] = [Self::Read, Self::Write, Self::Deploy, Self::Admin];

    /// Its word, in JSON and on the command line.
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

/// Error for a word that is no role.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is no role: want read, write, deploy or admin")]
pub struct UnknownRole(String);

impl FromStr for Role {
    type Err = UnknownRole;

    fn from_str(text: &str) -> Result<Self, UnknownRole> {
        let found = Self::ALL.into_iter().find(|role| role.word() == text);
        found.ok_or_else(|| UnknownRole(text.to_owned()))
    }
}

/// Body of `POST /v1/access`: a token for a client. It may do no more than the one it is asked with.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct CreateAccess {
    /// Whom it names.
    #[schemars(regex(pattern = NAME_PATTERN))]
    pub principal: String,
    /// What it lets its bearer do.
    pub role: Role,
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

/// Reply of `POST /v1/access`: the new token, which is not shown again, or the certificate.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AccessCreated {
    /// Its id, 16 hex digits.
    pub id: String,
    /// What its bearer sends: `Authorization: Bearer TOKEN`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token: Option<String>,
    /// What its bearer shows at `https://`, in PEM.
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
    /// Its id, 16 hex digits.
    pub id: String,
    /// Whom it names.
    pub principal: String,
    /// What it lets its bearer do.
    #[serde(deserialize_with = "crate::nearest::word")]
    pub role: Role,
    /// The only fsm for which it is good; none for the whole cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fsm: Option<String>,
    /// The only tenant for which it is good.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tenant: Option<String>,
    /// Time at which it ends, in seconds since the Unix epoch; none if it does not.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires: Option<u64>,
}

/// Reply of `GET /v1/access`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AccessList {
    /// The tokens, sorted by id.
    pub tokens: Vec<AccessInfo>,
}

/// Reply of `DELETE /v1/access/{id}`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AccessRevoked {
    /// The id of the token that is revoked.
    pub id: String,
}
