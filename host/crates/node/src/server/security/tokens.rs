//! Authenticates callers, and creates and revokes access tokens.

use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

use coracle_client::{AccessCreated, AccessInfo, AccessRevoked, AccessRole, Code, Grant};
use coracle_contract::Digest;
use coracle_driver::directory::{AccessToken, DirectoryCommand, Refusal, Role, Scope};
use coracle_driver::features::Feature;
use coracle_driver::timekeeper::ClockStatus;
use coracle_transport::identity::{IdentityError, request_from_pem, spki_pin};

use tokio::time::{Instant, sleep};

use crate::access;
use crate::api::access::{AccessList, ListedAccess};
use crate::api::admission::unauthorized;
use crate::api::{ApiError, Caller};
use crate::server::cluster::ClusterView;
use crate::server::components::Components;
use crate::server::features::Features;
use crate::server::router::Router;
use crate::server::rpc::{Failure, FailureKind, request};
use crate::server::security::certificates::Certificates;
use crate::server::security::logged_tokens::LoggedTokens;
use crate::server::security::tokenless::Tokenless;
use crate::server::settings::Settings;

/// How long to wait for a newly created token to replicate to this node.
const REPLICATION_TIMEOUT: Duration = Duration::from_millis(500);

/// The timeout and retry delay for catching up on revocations after startup.
const CATCH_UP_TIMEOUT: (Duration, Duration) = (Duration::from_secs(5), Duration::from_millis(50));

const NANOS_PER_SECOND: u64 = 1_000_000_000;

/// The maximum lifetime of an expiring token, in seconds (100 years).
const MAX_TTL: u64 = 100 * 365 * 24 * 3600;

/// The access tokens.
#[derive(Debug)]
pub(crate) struct Tokens {
    cluster: Arc<ClusterView>,
    router: Arc<Router>,
    settings: Arc<Settings>,
    features: Arc<Features>,
    certificates: Arc<Certificates>,
    tokenless: Arc<Tokenless>,
    logged: LoggedTokens,
}

impl Tokens {
    pub(crate) fn new(
        parts: &Components,
        features: &Arc<Features>,
        certificates: &Arc<Certificates>,
        tokenless: &Arc<Tokenless>,
    ) -> Arc<Self> {
        Arc::new(Self {
            cluster: Arc::clone(&parts.cluster),
            router: Arc::clone(&parts.router),
            settings: Arc::clone(&parts.settings),
            features: Arc::clone(features),
            certificates: Arc::clone(certificates),
            tokenless: Arc::clone(tokenless),
            logged: LoggedTokens::new(parts.artifacts.log.clone()),
        })
    }

    pub(crate) async fn caller(
        &self,
        token: Digest,
        alone: bool,
        deadline: Instant,
    ) -> Result<Caller, ApiError> {
        if token == Caller::LOCAL {
            // Boxed, or every request would allocate room for it.
            return Box::pin(self.tokenless.local_caller(deadline)).await;
        }
        let current = || self.cluster.contact.is_recent().then_some(());
        if !alone
            && self
                .cluster
                .changes
                .wait_for(deadline, current)
                .await
                .is_none()
        {
            return Err(isolated_error());
        }
        let access = self.find(token, deadline).await;
        let access = access.ok_or_else(|| {
            let id = access::id(&token);
            match self.cluster.contact.is_recent() {
                true if self.cluster.directory().has_token_ended(&token) => unauthorized(&format!(
                    "the access token {id} ended when its fsm was removed"
                ))
                .with_hint("restore that fsm, or create a new token with `coracle token create access`"),
                true => unauthorized(&format!(
                    "the access token {id} is unknown to this node, or was revoked"
                )),
                false => ApiError::new(
                    Code::Unavailable,
                    format!("this node cannot reach a majority of the cluster, and does not know the access token \
                         {id} yet"),
                )
                .with_hint("start the other nodes, or send the request to another node"),
            }
        })?;
        if alone
            && !self.cluster.contact.is_recent()
            && Box::pin(self.logged.may_be_revoked(&self.cluster, token)).await
        {
            return Err(isolated_error());
        }
        match access.expires.is_some() && access.has_ended(self.cluster.time.now()) {
            true => Err(unauthorized("the access token has expired")),
            false => Ok(Caller {
                token,
                access: Arc::new(access),
            }),
        }
    }

    pub(crate) async fn create(
        &self,
        caller: Caller,
        wanted: Grant,
        deadline: Instant,
    ) -> Result<AccessCreated, ApiError> {
        if caller.token == Caller::LOCAL {
            let error = ApiError::new(Code::Conflict, "access tokens are off in this cluster");
            return Err(error.with_hint("enable tokens first with `coracle token enable`"));
        }
        if wanted
            .ttl_seconds
            .is_some_and(|ttl| ttl == 0 || ttl > MAX_TTL)
        {
            return Err(Failure::from(FailureKind::BadTtl { most: MAX_TTL }).into());
        }
        let (role, scope) = (role(wanted.role)?, scope(wanted.fsm, wanted.tenant)?);
        if role == Role::Monitor {
            if scope != Scope::Cluster {
                let detail = "the role monitor applies to the whole cluster: do not specify an fsm or a tenant";
                return Err(ApiError::new(Code::BadRequest, detail));
            }
            // An unauthorized request must not enable the feature, which would prevent a downgrade.
            if !caller.access.allows(role, &scope) || caller.access.parent.is_some() {
                return Err(Failure::from(FailureKind::Directory(Refusal::MoreAccess)).into());
            }
            self.features
                .use_feature_soon(Feature::Monitor, deadline)
                .await?;
        }
        let internal = |error: std::io::Error| ApiError::new(Code::Internal, error.to_string());
        let (digest, token, certificate) = match &wanted.csr {
            None => {
                let token = access::draw().map_err(internal)?;
                (access::digest(&token), Some(token), None)
            }
            Some(csr) => {
                let certificate = self.client_certificate(csr, deadline).await?;
                let key = spki_pin(&certificate).map_err(|e| malformed(&e))?;
                (Digest(key), None, Some(certificate))
            }
        };
        let ttl = wanted.ttl_seconds.map(|ttl| ttl * NANOS_PER_SECOND);
        let command = DirectoryCommand::CreateAccess {
            digest,
            by: caller.token,
            token: AccessToken {
                principal: wanted.principal,
                role,
                scope,
                expires: ttl.map(|ttl| self.cluster.time.now().saturating_add(ttl)),
                parent: None,
            },
        };
        self.tokenless.founded(deadline).await?;
        self.router.enact(command, deadline).await?;
        let id = access::id(&digest);
        Ok(AccessCreated {
            id,
            token,
            certificate,
        })
    }

    pub(crate) async fn list(
        &self,
        caller: Caller,
        deadline: Instant,
    ) -> Result<AccessList, ApiError> {
        let tokens = self.revocable(&caller, deadline).await?;
        let directory = self.cluster.directory();
        let tokens = tokens
            .iter()
            .map(|(digest, token)| info(digest, token, directory.has_token_ended(digest)));
        Ok(AccessList {
            tokens: tokens.collect(),
        })
    }

    pub(crate) async fn revoke(
        &self,
        caller: Caller,
        id: String,
        deadline: Instant,
    ) -> Result<AccessRevoked, ApiError> {
        let tokens = self.revocable(&caller, deadline).await?;
        let found = tokens.iter().find(|(digest, _)| access::id(digest) == id);
        let Some((digest, _)) = found else {
            let detail = format!("access token {id:?} does not exist, or you may not revoke it");
            let error = ApiError::new(Code::NotFound, detail);
            return Err(error.with_hint("see `coracle token list`"));
        };
        let command = DirectoryCommand::RevokeAccess { digest: *digest };
        self.tokenless.founded(deadline).await?;
        self.router.enact(command, deadline).await?;
        Ok(AccessRevoked { id })
    }

    async fn client_certificate(&self, csr: &str, deadline: Instant) -> Result<String, ApiError> {
        let csr = request_from_pem(csr).map_err(|e| malformed(&e))?;
        let here = |request: request::CertifyClient| {
            ready(self.certificates.certify_client_here(&request.csr))
        };
        let signed = self
            .router
            .at_leader(request::CertifyClient { csr }, deadline, here);
        Ok(signed.await?.0)
    }

    /// Learns the time and any missed revocations from a majority after startup. Until then, requests that need current
    /// tokens are not admitted.
    pub(crate) async fn catch_up_on_tokens(self: Arc<Self>) {
        while self
            .router
            .catch_up(Instant::now() + CATCH_UP_TIMEOUT.0)
            .await
            .is_err()
            || self.cluster.time.read().standing == ClockStatus::Comparing
        {
            sleep(CATCH_UP_TIMEOUT.1).await;
        }
        self.cluster.set_caught_up();
    }

    async fn find(&self, token: Digest, deadline: Instant) -> Option<AccessToken> {
        let access = || {
            let directory = self.cluster.directory();
            let found = directory.access.get(&token);
            found
                .filter(|_| !directory.has_token_ended(&token))
                .cloned()
        };
        // A new cluster registers its first token only once it has a leader.
        let first = self.settings.file.access.admin.map(|admin| Digest(admin.0));
        if first == Some(token) && self.cluster.directory().access.is_empty() {
            return Some(AccessToken::first());
        }
        let patience = deadline.min(Instant::now() + REPLICATION_TIMEOUT);
        self.cluster.changes.wait_for(patience, access).await
    }

    /// Returns the tokens that `caller` may revoke, sorted by digest: all for a cluster admin, and otherwise the
    /// caller's token and its children.
    async fn revocable(
        &self,
        caller: &Caller,
        deadline: Instant,
    ) -> Result<Vec<(Digest, AccessToken)>, Failure> {
        self.router.catch_up(deadline).await?;
        let all = caller.access.allows(Role::Admin, &Scope::Cluster);
        let directory = self.cluster.directory();
        // A new cluster accepts its first token before registering it, which has to wait for all founders.
        if directory.access.is_empty() && caller.token != Caller::LOCAL {
            return Ok(vec![(caller.token, AccessToken::first())]);
        }
        let tokens = directory.access.iter().filter(|(digest, token)| {
            all || **digest == caller.token || token.parent == Some(caller.token)
        });
        let tokens = tokens.map(|(digest, token)| (*digest, token.clone()));
        Ok(tokens.collect())
    }
}

fn malformed(error: &IdentityError) -> ApiError {
    ApiError::new(Code::BadRequest, error.to_string())
}

fn isolated_error() -> ApiError {
    ApiError::new(
        Code::Unavailable,
        "this node cannot reach a majority of the cluster, so it does not know which access tokens were revoked",
    )
    .with_hint("send the request to another node; `coracle status` shows this node's view of the cluster")
}

fn scope(fsm: Option<String>, tenant: Option<String>) -> Result<Scope, ApiError> {
    match (fsm, tenant) {
        (None, None) => Ok(Scope::Cluster),
        (Some(fsm), None) => Ok(Scope::Fsm(fsm)),
        (None, Some(tenant)) => Ok(Scope::Tenant(tenant)),
        (Some(_), Some(_)) => Err(ApiError::new(
            Code::BadRequest,
            "a token can be restricted to an fsm or to a tenant, not both",
        )),
    }
}

fn info(digest: &Digest, token: &AccessToken, fsm_removed: bool) -> ListedAccess {
    let (fsm, tenant) = match token.scope.clone() {
        Scope::Cluster => (None, None),
        Scope::Fsm(name) => (Some(name), None),
        Scope::Tenant(name) => (None, Some(name)),
    };
    let info = AccessInfo {
        id: access::id(digest),
        principal: token.principal.clone(),
        role: match token.role {
            Role::Monitor | Role::Read => coracle_client::Role::Read,
            Role::Write => coracle_client::Role::Write,
            Role::Deploy => coracle_client::Role::Deploy,
            Role::Admin => coracle_client::Role::Admin,
        },
        fsm,
        tenant,
        expires: token.expires.map(|expires| expires / NANOS_PER_SECOND),
    };
    let exact_role = Some(token.role.word()).filter(|word| *word != info.role.word());
    ListedAccess {
        info,
        exact_role,
        fsm_removed,
    }
}

/// Converts an API role to a directory role.
fn role(role: AccessRole) -> Result<Role, ApiError> {
    let found = Role::ALL
        .into_iter()
        .find(|candidate| candidate.word() == role.word());
    found.ok_or_else(|| {
        ApiError::new(
            Code::BadRequest,
            format!("this node does not support the role {role}"),
        )
    })
}
