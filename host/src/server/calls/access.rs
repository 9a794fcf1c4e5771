//! Who may do what: looks callers up, and makes and revokes their tokens.

use std::sync::Arc;
use std::time::Duration;

use coracle_client::{
    AccessCreated, AccessInfo, AccessRevoked, AccessRole, AuditTrail, Code, EnableTokens, Grant,
    TokensEnabled,
};
use coracle_contract::Digest;
use coracle_driver::directory::{AccessToken, Deed, DirectoryCommand, Refusal, Role, Scope};
use coracle_driver::features::Feature;
use coracle_driver::timekeeper::Standing;
use coracle_proto::GroupId;
use coracle_transport::identity::{IdentityError, request_from_pem, request_key, spki_pin};
use sha2::{Digest as _, Sha256};
use tokio::time::{Instant, sleep};

use crate::access;
use crate::api::access::{AccessList, ListedAccess};
use crate::api::http::unauthorized;
use crate::api::{AccessService, ApiError, Caller, Future};
use crate::server::Calls;
use crate::server::audit::told;
use crate::server::calls::call::{Call, CallReply};
use crate::server::calls::failure::{Failure, Why};
use crate::server::storage::fill_random;

/// For a token to arrive that another node has made a moment ago.
const ARRIVAL: Duration = Duration::from_millis(500);

/// For one try to learn, after the start, what was revoked meanwhile; and between two of them.
const CATCH_UP: (Duration, Duration) = (Duration::from_secs(5), Duration::from_millis(50));

const NANOS: u64 = 1_000_000_000;

/// The most seconds that a token may be good for, if it ends at all: a hundred years.
const MAX_TTL: u64 = 100 * 365 * 24 * 3600;

impl AccessService for Calls {
    fn caller(self: Arc<Self>, token: Digest, alone: bool, deadline: Instant) -> Future<Caller> {
        Box::pin(async move {
            if token == Caller::LOCAL {
                return self.local_caller(deadline).await;
            }
            let current = || self.known.is_in_touch().then_some(());
            if !alone && self.known.until(deadline, current).await.is_none() {
                return Err(cut_off());
            }
            let access = self.find(token, deadline).await;
            let access = access.ok_or_else(|| {
                let id = access::id(&token);
                match self.known.is_in_touch() {
                    true => unauthorized(&format!(
                        "the access token {id} is unknown here, or was revoked"
                    )),
                    false => ApiError::new(
                        Code::Unavailable,
                        format!("this node has not heard from a majority of the cluster, and does not know the access token {id} yet"),
                    )
                    .with_hint("start the other nodes, or ask one of them"),
                }
            })?;
            match access.has_ended(self.known.time.now()) {
                true => Err(unauthorized("the access token has ended")),
                false => Ok(Caller {
                    token,
                    access: Arc::new(access),
                }),
            }
        })
    }

    fn enable_tokens(
        self: Arc<Self>,
        wanted: EnableTokens,
        deadline: Instant,
    ) -> Future<TokensEnabled> {
        Box::pin(async move { self.turn_tokens_on(&wanted.token, deadline).await })
    }

    fn begin_deed(self: Arc<Self>, deed: Deed, deadline: Instant) -> Future<Option<u64>> {
        Box::pin(async move {
            let soon = deadline.min(Instant::now() + ARRIVAL);
            if self.founded(soon).await.is_err() {
                return Ok(None);
            }
            let mut id = [0; 8];
            let drawn = fill_random(&mut id);
            drawn.map_err(|error| ApiError::new(Code::Internal, error.to_string()))?;
            let id = u64::from_le_bytes(id);
            self.directory(&DirectoryCommand::BeginDeed { id, deed }, deadline)
                .await?;
            Ok(Some(id))
        })
    }

    fn end_deed(self: Arc<Self>, id: u64, outcome: String, deadline: Instant) -> Future<()> {
        Box::pin(async move {
            let command = DirectoryCommand::EndDeed { id, outcome };
            self.directory(&command, deadline).await?;
            Ok(())
        })
    }

    fn audit_trail(self: Arc<Self>, caller: Caller, deadline: Instant) -> Future<AuditTrail> {
        Box::pin(async move {
            self.catch_up(deadline).await?;
            let directory = self.known.directory();
            let deeds = directory.trail.deeds.iter();
            let deeds = deeds.filter(|it| caller.access.allows(Role::Admin, &it.deed.place));
            Ok(AuditTrail {
                deeds: deeds.map(told).collect(),
            })
        })
    }

    fn create_access(
        self: Arc<Self>,
        caller: Caller,
        wanted: Grant,
        deadline: Instant,
    ) -> Future<AccessCreated> {
        Box::pin(async move {
            if caller.token == Caller::LOCAL {
                let error = ApiError::new(Code::Conflict, "access tokens are off in this cluster");
                return Err(error.with_hint("turn them on first, with `coracle token enable`"));
            }
            if wanted
                .ttl_seconds
                .is_some_and(|ttl| ttl == 0 || ttl > MAX_TTL)
            {
                return Err(Failure::from(Why::BadTtl { most: MAX_TTL }).into());
            }
            let (role, scope) = (role(wanted.role)?, scope(wanted.fsm, wanted.tenant)?);
            if role == Role::Monitor {
                if scope != Scope::Cluster {
                    let detail =
                        "the role monitor is for the whole cluster: name no fsm and no tenant";
                    return Err(ApiError::new(Code::BadRequest, detail));
                }
                // Who may not have it must not end the way back to an earlier release by asking.
                if !caller.access.allows(role, &scope) || caller.access.parent.is_some() {
                    return Err(Failure::from(Why::Directory(Refusal::MoreAccess)).into());
                }
                self.use_feature_soon(Feature::Monitor, deadline).await?;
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
            let ttl = wanted.ttl_seconds.map(|ttl| ttl * NANOS);
            let command = DirectoryCommand::CreateAccess {
                digest,
                by: caller.token,
                token: AccessToken {
                    principal: wanted.principal,
                    role,
                    scope,
                    expires: ttl.map(|ttl| self.known.time.now().saturating_add(ttl)),
                    parent: None,
                },
            };
            self.founded(deadline).await?;
            self.record(command, deadline).await?;
            let id = access::id(&digest);
            Ok(AccessCreated {
                id,
                token,
                certificate,
            })
        })
    }

    fn list_access(self: Arc<Self>, caller: Caller, deadline: Instant) -> Future<AccessList> {
        Box::pin(async move {
            let tokens = self.revocable(&caller, deadline).await?;
            let tokens = tokens.iter().map(|(digest, token)| info(digest, token));
            Ok(AccessList {
                tokens: tokens.collect(),
            })
        })
    }

    fn revoke_access(
        self: Arc<Self>,
        caller: Caller,
        id: String,
        deadline: Instant,
    ) -> Future<AccessRevoked> {
        Box::pin(async move {
            let tokens = self.revocable(&caller, deadline).await?;
            let found = tokens.iter().find(|(digest, _)| access::id(digest) == id);
            let Some((digest, _)) = found else {
                let detail = format!("there is no access token {id:?} that you may revoke");
                let error = ApiError::new(Code::NotFound, detail);
                return Err(error.with_hint("see `coracle token list`"));
            };
            let command = DirectoryCommand::RevokeAccess { digest: *digest };
            self.record(command, deadline).await?;
            Ok(AccessRevoked { id })
        })
    }
}

impl Calls {
    async fn client_certificate(
        self: &Arc<Self>,
        csr: &str,
        deadline: Instant,
    ) -> Result<String, ApiError> {
        let csr = request_from_pem(csr).map_err(|e| malformed(&e))?;
        match self
            .at_leader(Call::CertifyClient { csr }, deadline)
            .await?
        {
            CallReply::Certificate { pem } => Ok(pem),
            _ => Err(Failure::from(Why::Nonsense).into()),
        }
    }

    /// Signs a certificate for a client's key. Its name says nothing: the cluster knows the key.
    pub(super) fn certify_client_here(&self, csr: &[u8]) -> Result<CallReply, Failure> {
        self.check_leads(GroupId::SYSTEM)?;
        let bad = |e: IdentityError| Failure::not_applied(Code::BadRequest, e.to_string());
        let key = request_key(csr).map_err(bad)?;
        let name = access::id(&Digest(Sha256::digest(key).into()));
        let signed = self.signing_authority()?.sign_client(&name, csr);
        let pem = signed.map_err(bad)?;
        Ok(CallReply::Certificate { pem })
    }

    /// After the start, learns from a majority what was revoked while the node was down, and what time it is.
    /// Until then it lets nobody in.
    pub(in super::super) async fn learn_access(self: Arc<Self>) {
        while self.catch_up(Instant::now() + CATCH_UP.0).await.is_err()
            || self.known.time.read().standing == Standing::Comparing
        {
            sleep(CATCH_UP.1).await;
        }
        self.known.set_current();
    }

    /// Waits until the directory has the first token. Whatever else is about tokens, tenants or the audit trail must not
    /// come before it: until then, nodes of an older release may be left that could not apply it. A migrated
    /// cluster has none of those.
    pub(super) async fn founded(&self, deadline: Instant) -> Result<(), Failure> {
        let has_token = || !self.known.directory().access.is_empty();
        let founded = || (has_token() || self.is_tokenless()).then_some(());
        let founded = self.known.until(deadline, founded).await;
        founded.ok_or(Why::Directory(Refusal::NotFounded).into())
    }

    async fn find(&self, token: Digest, deadline: Instant) -> Option<AccessToken> {
        let access = || self.known.directory().access.get(&token).cloned();
        // A new cluster registers the first token as soon as somebody leads it.
        let first = self.settings.file.access.admin.map(|admin| Digest(admin.0));
        if first == Some(token) && self.known.directory().access.is_empty() {
            return Some(AccessToken::first());
        }
        let patience = deadline.min(Instant::now() + ARRIVAL);
        self.known.until(patience, access).await
    }

    /// The tokens that a caller may revoke, sorted by digest: an admin of the cluster all, others their own
    /// and what they have made with it.
    async fn revocable(
        self: &Arc<Self>,
        caller: &Caller,
        deadline: Instant,
    ) -> Result<Vec<(Digest, AccessToken)>, Failure> {
        self.catch_up(deadline).await?;
        let all = caller.access.allows(Role::Admin, &Scope::Cluster);
        let directory = self.known.directory();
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

fn cut_off() -> ApiError {
    ApiError::new(
        Code::Unavailable,
        "this node has not heard from a majority of the cluster, so it does not know which access tokens \
         were revoked",
    )
    .with_hint("ask another node; `coracle status` shows what this one sees")
}

fn scope(fsm: Option<String>, tenant: Option<String>) -> Result<Scope, ApiError> {
    match (fsm, tenant) {
        (None, None) => Ok(Scope::Cluster),
        (Some(fsm), None) => Ok(Scope::Fsm(fsm)),
        (None, Some(tenant)) => Ok(Scope::Tenant(tenant)),
        (Some(_), Some(_)) => Err(ApiError::new(
            Code::BadRequest,
            "a token is good for an fsm or for a tenant: name one of them",
        )),
    }
}

fn info(digest: &Digest, token: &AccessToken) -> ListedAccess {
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
        expires: token.expires.map(|expires| expires / NANOS),
    };
    let exact_role = Some(token.role.word()).filter(|word| *word != info.role.word());
    ListedAccess { info, exact_role }
}

/// The word of the interface in the directory's.
fn role(role: AccessRole) -> Result<Role, ApiError> {
    let found = Role::ALL.into_iter().find(|it| it.word() == role.word());
    found.ok_or_else(|| ApiError::new(Code::BadRequest, format!("there is no role {role} here")))
}
