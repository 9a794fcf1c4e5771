//! Client credentials and permission checks.

use std::net::SocketAddr;
use std::sync::Arc;

use coracle_client::Code;
use coracle_contract::{Digest, printable};
use coracle_driver::directory::{Role, Scope};

use crate::access;
use crate::api::admission::clients::Client;
use crate::api::{ApiError, Caller};

/// The transport security of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ConnectionSecurity {
    /// Plaintext over loopback.
    Local,
    Encrypted,
    /// Plaintext over a network.
    Exposed,
}

/// The connection on which a request arrived.
#[derive(Clone)]
pub(crate) struct ConnectionInfo {
    pub(crate) security: ConnectionSecurity,
    pub(crate) from: SocketAddr,
    /// The SHA-256 digest of the client certificate's key, or of the console session's token.
    pub(crate) shown: Option<[u8; 32]>,
    pub(crate) client: Arc<Client>,
}

impl ConnectionInfo {
    /// Returns the digest that identifies the client. An explicit token takes precedence.
    pub(crate) fn credential(&self, token: Option<&str>) -> Result<Digest, ApiError> {
        // The cluster looks up a certificate's key digest like a token digest.
        let shown = self.shown.map(Digest);
        // TLS never counts as local: `Host` is not checked there, and clients that predate tokens do not use it.
        let local = (self.security == ConnectionSecurity::Local).then_some(Caller::LOCAL);
        let known = token.map(access::digest).or(shown).or(local);
        known.ok_or_else(|| unauthorized("the request has no access token"))
    }
}

/// The permission that an operation requires.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Permission {
    /// No token is required.
    Nothing,
    /// This role: on the fsm or tenant that the path names, or on the cluster if it names none.
    Role(Role),
    /// This role on the cluster, whatever the path names.
    Cluster(Role),
    /// This role on any fsm.
    InAnyScope(Role),
}

impl Permission {
    /// Fails unless `caller` has this permission in `scope`.
    pub(crate) fn check(self, caller: &Caller, scope: &Scope) -> Result<(), ApiError> {
        let access = &caller.access;
        let (role, scope, is_allowed) = match self {
            Self::Nothing => return Ok(()),
            Self::Role(role) => (role, scope, access.allows(role, scope)),
            Self::Cluster(role) => (role, &Scope::Cluster, access.allows(role, &Scope::Cluster)),
            Self::InAnyScope(role) => (role, scope, access.role >= role),
        };
        match is_allowed {
            true => Ok(()),
            false => Err(denied(caller, role.word(), scope)),
        }
    }
}

/// Returns the error for missing or unknown credentials.
pub(crate) fn unauthorized(detail: &str) -> ApiError {
    ApiError::new(Code::Unauthorized, detail).with_hint(
        "send the header `Authorization: Bearer TOKEN`; `coracle init` creates the first token, and `coracle \
         token create access` creates more",
    )
}

fn denied(caller: &Caller, role: &str, scope: &Scope) -> ApiError {
    let place = scope.to_string();
    let place = printable(&place);
    let access = &caller.access;
    let detail = format!(
        "this request requires the role {role} on {place}, but the token {} of {} has only {access}",
        access::id(&caller.token),
        access.principal,
    );
    ApiError::new(Code::Forbidden, detail)
        .with_hint("ask an admin of the cluster for a token with the required role")
}
