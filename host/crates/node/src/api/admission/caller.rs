//! Who asks: by what a client is known, and whether that is good for what it asks.

use std::net::SocketAddr;
use std::sync::Arc;

use coracle_client::Code;
use coracle_contract::{Digest, printable};
use coracle_driver::directory::{Role, Scope};

use crate::access;
use crate::api::admission::clients::Client;
use crate::api::{ApiError, Caller};

/// How a request has come.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Way {
    /// In clear, and it never left this machine.
    Local,
    Encrypted,
    /// In clear, over a network.
    Exposed,
}

/// How a request has come.
#[derive(Clone)]
pub(crate) struct Came {
    pub(crate) way: Way,
    pub(crate) from: SocketAddr,
    /// SHA-256 of the key for which the client has shown a certificate, or of the token of its session of the console.
    pub(crate) shown: Option<[u8; 32]>,
    pub(crate) client: Arc<Client>,
}

impl Came {
    /// By what the cluster knows a client that has sent this token, or none.
    pub(crate) fn credential(&self, token: Option<&str>) -> Result<Digest, ApiError> {
        // It knows a client's certificate by its key, as it knows a token by its digest.
        let shown = self.shown.map(Digest);
        // Not over TLS: there the header `Host` is not checked, and no program from before the tokens speaks it.
        let local = (self.way == Way::Local).then_some(Caller::LOCAL);
        let known = token.map(access::digest).or(shown).or(local);
        known.ok_or_else(|| unauthorized("no access token came"))
    }
}

/// What the access token that comes with a request must be good for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Needs {
    /// There need not be one.
    Nothing,
    /// This role: on the fsm or tenant that the path names, or on the cluster if it names none.
    Role(Role),
    /// This role on the cluster, whatever the path names.
    Cluster(Role),
    /// This role on any fsm.
    Somewhere(Role),
}

impl Needs {
    /// Refuses a caller who may not do this in `scope`.
    pub(crate) fn check(self, caller: &Caller, scope: &Scope) -> Result<(), ApiError> {
        let access = &caller.access;
        let (role, scope, is_allowed) = match self {
            Self::Nothing => return Ok(()),
            Self::Role(role) => (role, scope, access.allows(role, scope)),
            Self::Cluster(role) => (role, &Scope::Cluster, access.allows(role, &Scope::Cluster)),
            Self::Somewhere(role) => (role, scope, access.role >= role),
        };
        match is_allowed {
            true => Ok(()),
            false => Err(denied(caller, role.word(), scope)),
        }
    }
}

/// Nobody is known by what came, if anything did.
pub(crate) fn unauthorized(detail: &str) -> ApiError {
    ApiError::new(Code::Unauthorized, detail).with_hint(
        "send the header `Authorization: Bearer TOKEN`; `coracle init` has made the first token, and \
         `coracle token create access` makes others",
    )
}

fn denied(caller: &Caller, role: &str, scope: &Scope) -> ApiError {
    let place = scope.to_string();
    let place = printable(&place);
    let access = &caller.access;
    let detail = format!(
        "this takes the role {role} on {place}, and the token {} of {} has only {access}",
        access::id(&caller.token),
        access.principal,
    );
    ApiError::new(Code::Forbidden, detail)
        .with_hint("ask an admin of the cluster for a token that may do it")
}
