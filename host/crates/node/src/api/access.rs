//! The service interface for authentication, access tokens and auditing.
//!
//! A token's *principal* is the name of its user. A *deed*, in method names, is an audit record.

use std::sync::Arc;

use bytes::Bytes;
use coracle_client::{
    AccessCreated, AccessInfo, AccessRevoked, AuditTrail, Code, EnableTokens, Grant, TokensEnabled,
};
use coracle_contract::Digest;
use coracle_driver::directory::{
    AccessToken, AuditedOperation, Author, FIRST_PRINCIPAL, Role, Scope,
};
use schemars::JsonSchema;
use serde::Serialize;
use tokio::time::Instant;

use super::service::not_served;
use super::{ApiError, Future, Message};

/// An authenticated client.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Caller {
    /// The SHA-256 digest of the presented token.
    pub token: Digest,
    /// The token's permissions.
    pub access: Arc<AccessToken>,
}

impl Caller {
    /// The placeholder digest of a local client that sent no token. No token or key has this digest.
    pub const LOCAL: Digest = Digest([0; 32]);

    /// Wraps `body` in a message from this caller.
    pub fn message(&self, body: Bytes) -> Message {
        Message {
            body,
            caller: Some(self.access.principal.clone()),
        }
    }

    /// The caller, for the history of an fsm.
    pub fn author(&self) -> Author {
        Author::Principal(self.access.principal.clone())
    }

    /// Redacts the parts of an fsm's error that the caller may not see.
    pub fn may_see(&self, fsm: &str, error: ApiError) -> ApiError {
        self.may_see_in(&Scope::Fsm(fsm.to_owned()), error)
    }

    /// Whether the caller may see more of an fsm than its queries, events and status show.
    pub(crate) fn may_deploy(&self, fsm: &str) -> bool {
        self.access
            .allows(Role::Deploy, &Scope::Fsm(fsm.to_owned()))
    }

    /// Checks that the caller may create a link to `fsm`. The error reveals neither its name nor whether it exists.
    ///
    /// # Errors
    /// Fails if the caller lacks the role `write` on `fsm`.
    pub fn check_receiver(&self, fsm: &str) -> Result<(), ApiError> {
        if self.access.allows(Role::Write, &Scope::Fsm(fsm.to_owned())) {
            return Ok(());
        }
        let detail = "a link also requires the role `write` on its receiver";
        let hint = "use a token with the role `deploy` for the whole tenant";
        Err(ApiError::new(Code::Forbidden, detail).with_hint(hint))
    }

    pub(super) fn may_see_in(&self, fsm: &Scope, error: ApiError) -> ApiError {
        match self.access.allows(Role::Deploy, fsm) {
            true => error,
            false => error.for_clients(),
        }
    }

    /// Scopes an idempotency key to the caller's principal. The first principal's keys stay unprefixed, for
    /// compatibility.
    pub fn own_key(&self, key: String) -> String {
        match self.access.principal.as_str() {
            FIRST_PRINCIPAL => key,
            // Neither a principal nor a key can contain a space.
            principal => format!("{principal} {key}"),
        }
    }
}

/// Response to `GET /v1/access`.
#[derive(Debug, Serialize, JsonSchema)]
pub struct AccessList {
    /// The tokens, sorted by id.
    pub tokens: Vec<ListedAccess>,
}

/// An access token, without its secret.
#[derive(Debug, Serialize, JsonSchema)]
#[schemars(rename = "AccessInfo")]
pub struct ListedAccess {
    /// The fields that clients of every release can read.
    #[serde(flatten)]
    pub info: AccessInfo,
    /// The actual role, if older clients do not know it (`monitor`). In that case, `role` is `read`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub exact_role: Option<&'static str>,
    /// Whether the token has ended because its fsm was removed. A restore of that fsm makes the token valid again.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub fsm_removed: bool,
}

/// Manages access tokens and the audit trail.
#[expect(unused_variables, reason = "default methods ignore arguments")]
pub trait AccessService: Send + Sync {
    /// Authenticates a token digest. A node that may have missed revocations waits and then fails, unless `alone`
    /// allows it to answer from local state.
    fn caller(self: Arc<Self>, token: Digest, alone: bool, deadline: Instant) -> Future<Caller>;

    /// Gives a cluster that has no tokens its first one.
    fn enable_tokens(
        self: Arc<Self>,
        wanted: EnableTokens,
        deadline: Instant,
    ) -> Future<TokensEnabled> {
        not_served()
    }

    /// Records the start of an audited operation. Returns its id, or `None` if the cluster has no audit trail yet.
    fn begin_deed(
        self: Arc<Self>,
        deed: AuditedOperation,
        deadline: Instant,
    ) -> Future<Option<u64>> {
        Box::pin(std::future::ready(Ok(None)))
    }

    /// Records the outcome of an audited operation.
    fn end_deed(self: Arc<Self>, id: u64, outcome: String, deadline: Instant) -> Future<()> {
        Box::pin(std::future::ready(Ok(())))
    }

    /// Returns the audit records of the scopes that the caller administers.
    fn audit_trail(self: Arc<Self>, caller: Caller, deadline: Instant) -> Future<AuditTrail> {
        not_served()
    }

    /// Creates a token with at most the caller's permissions.
    fn create_access(
        self: Arc<Self>,
        caller: Caller,
        access: Grant,
        deadline: Instant,
    ) -> Future<AccessCreated> {
        not_served()
    }

    /// The tokens that the caller may revoke, by id.
    fn list_access(self: Arc<Self>, caller: Caller, deadline: Instant) -> Future<AccessList> {
        not_served()
    }

    /// Revokes a token, and those that were made with it.
    fn revoke_access(
        self: Arc<Self>,
        caller: Caller,
        id: String,
        deadline: Instant,
    ) -> Future<AccessRevoked> {
        not_served()
    }
}
