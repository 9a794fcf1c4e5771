//! The client: a handle on a cluster with any number of endpoints.

mod access;
mod authority;
mod backups;
mod body;
mod collect;
mod connect;
pub(crate) mod console;
mod decode;
pub(crate) mod events;
mod exact;
mod history;
mod https;
mod inspection;
mod leaders;
mod links;
mod members;
mod methods;
mod native;
pub(crate) mod operate;
mod operations;
mod placement;
mod pool;
mod proxy;
mod recovery;
mod releases;
mod saved;
pub(crate) mod send;
mod session;
pub(crate) mod slow;
mod snapshots;
mod tenants;
mod time;
mod tries;
mod upgrades;
mod verification;
mod waiter;
mod watch;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Method};
use serde::Serialize;
use serde::de::DeserializeOwned;
use sha2::{Digest as _, Sha256};
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::model::{
    CreateFsm, DigestHex, FsmInfo, FsmList, LimitsSet, PluginInfo, PluginList, Probe, Removed,
    SetLimits, SignPlugin, Skip, Skipped, Snapshotted, Staging, Status, Trust, Trusted, Upgrade,
    Upgraded, check_fsm_name,
};
use crate::{ClientError, Code, Endpoint, header, random_key};
pub use events::EventStream;
pub use exact::ExactClient;
use leaders::Leaders;
pub use methods::{Called, Fsm};
use native::{Lanes, Links};
use pool::Pool;
pub use proxy::PROXY_BODY_BYTES;
use send::{Call, Reply};
pub use session::{Session, SessionOptions};
pub use watch::{Watch, WatchFrom};

/// How long an idle connection is kept.
const IDLE_TIMEOUT: Duration = Duration::from_secs(20);
/// Default for applies and queries, all attempts together.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(10);
/// Default for uploads, creation and upgrades, which compile a plugin on every node.
const DEFAULT_ADMIN_TIMEOUT: Duration = Duration::from_secs(300);

/// A handle on a cluster. Cheap to clone; clones share connections.
#[derive(Debug, Clone)]
pub struct Client {
    inner: Arc<Inner>,
    /// Apart from the rest, which their tasks hold: they end with the last clone. None if everything goes by HTTP.
    lanes: Option<Arc<Lanes>>,
}

#[derive(Debug)]
struct Inner {
    http: Pool,
    /// Those at the beginning. The links follow the members.
    endpoints: Vec<Endpoint>,
    links: Links,
    leaders: Leaders,
    /// Whether requests go to the leaders. That takes the native protocol, in which nodes say who they are, and a retry if
    /// the leader is gone.
    seeks_leaders: bool,
    /// Goes with every request.
    authorization: Option<HeaderValue>,
    /// Position of the endpoint that answered last.
    current: AtomicUsize,
    timeout: Duration,
    admin_timeout: Duration,
    retries: bool,
    /// Each open watch and wait has a clone, so that the members are asked for more often.
    followed: Arc<()>,
    /// A request has begun since they were last asked for. They are asked for more often then, too.
    is_busy: AtomicBool,
    /// The task that asks for them, which ends with this.
    follower: OnceLock<JoinSet<Option<()>>>,
}

/// Settings of a [`Client`].
#[derive(Debug, Clone)]
pub struct ClientBuilder {
    endpoints: Vec<Endpoint>,
    token: Option<Token>,
    authority: Option<String>,
    timeout: Duration,
    admin_timeout: Duration,
    retries: bool,
    native: bool,
}

/// An access token, which no log may show.
#[derive(Clone)]
struct Token(String);

impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("hidden")
    }
}

impl ClientBuilder {
    /// The access token that says who asks.
    #[must_use]
    pub fn token(mut self, token: impl Into<String>) -> Self {
        self.token = Some(Token(token.into()));
        self
    }

    /// Certificates in PEM of those whose word is taken for who a node is, if it is reached by HTTPS: the file `ca.crt` of
    /// the cluster.
    #[must_use]
    pub fn authority(mut self, pem: impl Into<String>) -> Self {
        self.authority = Some(pem.into());
        self
    }

    /// Time for an apply or a query, all attempts together. Default 10 s.
    #[must_use]
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }

    /// Time for uploads, creation, upgrades and snapshots. Default 5 minutes.
    ///
    /// Unless retries are off, an upgrade or rollback that converts tables times out only after this long without
    /// progress.
    #[must_use]
    pub fn admin_timeout(mut self, timeout: Duration) -> Self {
        self.admin_timeout = timeout;
        self
    }

    /// Whether to ask again where that is safe. Default on.
    #[must_use]
    pub fn retries(mut self, retries: bool) -> Self {
        self.retries = retries;
        self
    }

    /// Whether commands and queries go by the native protocol where an endpoint speaks it. Otherwise each is a request of
    /// HTTP. Default on.
    #[must_use]
    pub fn native(mut self, native: bool) -> Self {
        self.native = native;
        self
    }

    /// Builds a client that asks only these endpoints, and connects when it is first used. One of [`connect`](Self::connect)
    /// follows the members.
    ///
    /// # Errors
    ///
    /// If there is no endpoint, or the token is none; if an endpoint is reached by HTTPS, and no authority is known.
    pub fn build(self) -> Result<Client, ClientError> {
        if self.endpoints.is_empty() {
            return Err(ClientError::Request("no endpoint is given".into()));
        }
        let authorization = self.token.as_ref().map(|Token(token)| {
            let value = HeaderValue::from_str(&format!("Bearer {token}"));
            let none =
                |_| ClientError::Request("the token has characters that no token has".into());
            let mut value = value.map_err(none)?;
            value.set_sensitive(true);
            Ok::<_, ClientError>(value)
        });
        let authorization = authorization.transpose()?;
        let tls = https::tls(&self.endpoints, self.authority.as_deref())?;
        let links = Links::new(&self.endpoints, tls.clone(), self.token.as_ref());
        Ok(Client {
            lanes: self.native.then(Arc::default),
            inner: Arc::new(Inner {
                links,
                leaders: Leaders::default(),
                seeks_leaders: self.native && self.retries,
                http: Pool::new(https::connector(tls)),
                followed: Arc::default(),
                is_busy: AtomicBool::new(false),
                follower: OnceLock::new(),
                endpoints: self.endpoints,
                authorization,
                current: AtomicUsize::new(0),
                timeout: self.timeout,
                admin_timeout: self.admin_timeout,
                retries: self.retries,
            }),
        })
    }
}

/// How fresh a query's answer is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Consistency {
    /// The answer reflects everything acknowledged before the query was sent. Any node answers.
    #[default]
    Linearizable,
    /// Like `Linearizable`, but the leader answers.
    Leader,
    /// Like `Linearizable`, as long as the clocks of the nodes drift no more than they may. Faster.
    Lease,
    /// The answer reflects what the asked node has applied so far.
    Stale,
}

impl Consistency {
    /// Every one there is.
    pub const ALL: [Self; 4] = [Self::Linearizable, Self::Leader, Self::Lease, Self::Stale];

    /// Its word in the header `Coracle-Consistency`.
    pub fn word(self) -> &'static str {
        match self {
            Self::Linearizable => "linearizable",
            Self::Leader => "leader",
            Self::Lease => "lease",
            Self::Stale => "stale",
        }
    }
}

/// Settings of one query.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct QueryOptions {
    /// How fresh the answer must be.
    pub consistency: Consistency,
    /// Answer only once this index is applied: read your own writes on any node.
    pub min_index: Option<u64>,
    /// A stale query is refused if the state is older than this.
    pub max_staleness: Option<Duration>,
}

/// The outcome of a command that was applied.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Applied {
    /// The log index of the command.
    pub index: u64,
    /// The fsm's answer.
    pub reply: Bytes,
    /// True if an earlier attempt, or an earlier request with the same key, did it.
    pub replayed: bool,
}

/// The answer to a query.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Queried {
    /// The last log index that the answer reflects.
    pub index: u64,
    /// The node whose state it was.
    pub node: Option<u64>,
    /// The term of the group, as far as that node knew.
    pub term: Option<u64>,
    /// How old the state may have been, where that is known.
    pub staleness: Option<Duration>,
    /// The fsm's answer.
    pub reply: Bytes,
}

impl Client {
    /// Begins to build a client of these nodes.
    pub fn builder(endpoints: Vec<Endpoint>) -> ClientBuilder {
        ClientBuilder {
            endpoints,
            token: None,
            authority: None,
            timeout: DEFAULT_TIMEOUT,
            admin_timeout: DEFAULT_ADMIN_TIMEOUT,
            retries: true,
            native: true,
        }
    }

    /// The endpoints, in the order given.
    pub fn endpoints(&self) -> &[Endpoint] {
        &self.inner.endpoints
    }

    /// Applies a command, exactly once if retries are on, else at most once. Commands that tasks give at the same time
    /// travel together, in no order that is promised; a [`Session`] keeps their order.
    ///
    /// # Errors
    ///
    /// See [`ClientError`]; a refusal is a [`ClientError::Problem`] with the fsm's bytes.
    pub async fn apply(&self, fsm: &str, command: Bytes) -> Result<Applied, ClientError> {
        self.apply_until(fsm, command, None).await
    }

    /// With `until`, a command that may have been applied is repeated for so long.
    async fn apply_until(
        &self,
        fsm: &str,
        command: Bytes,
        until: Option<Instant>,
    ) -> Result<Applied, ClientError> {
        if let Some(lanes) = &self.lanes
            && let Some(applied) = lanes.apply(&self.inner, fsm, &command, until).await
        {
            return applied;
        }
        // Boxed, so that the usual way does not carry the size of this one.
        Box::pin(self.apply_by_http(fsm, command, until)).await
    }

    async fn apply_by_http(
        &self,
        fsm: &str,
        command: Bytes,
        until: Option<Instant>,
    ) -> Result<Applied, ClientError> {
        if !self.inner.retries {
            return self.apply_call(fsm, command, None, None).await;
        }
        let key = random_key().map_err(|e| ClientError::Request(e.to_string()))?;
        self.apply_call(fsm, command, Some(&key), until).await
    }

    /// Applies a command exactly once under the caller's own key.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn apply_with_key(
        &self,
        fsm: &str,
        command: Bytes,
        key: &str,
    ) -> Result<Applied, ClientError> {
        self.apply_call(fsm, command, Some(key), None).await
    }

    async fn apply_call(
        &self,
        fsm: &str,
        command: Bytes,
        key: Option<&str>,
        until: Option<Instant>,
    ) -> Result<Applied, ClientError> {
        let mut call = Call::new(Method::POST, fsm_path(fsm, "/apply")?, self.inner.timeout);
        (call.body, call.waits_until) = (command, until);
        call.fsm = Some(fsm.to_owned());
        if let Some(key) = key {
            call.set_key(key)?;
        }
        let reply = self.send(&call).await?;
        Ok(Applied {
            index: reply.index()?,
            replayed: reply
                .headers
                .get(header::IDEMPOTENCY_REPLAYED)
                .is_some_and(|v| v == "true"),
            reply: reply.body,
        })
    }

    /// Queries an fsm without changing it.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn query(
        &self,
        fsm: &str,
        request: Bytes,
        options: QueryOptions,
    ) -> Result<Queried, ClientError> {
        if let Some(lanes) = &self.lanes
            && let Some(queried) = lanes.query(&self.inner, fsm, &request, options).await
        {
            return queried;
        }
        Box::pin(self.query_by_http(fsm, request, options)).await
    }

    async fn query_by_http(
        &self,
        fsm: &str,
        request: Bytes,
        options: QueryOptions,
    ) -> Result<Queried, ClientError> {
        let mut call = Call::new(Method::POST, fsm_path(fsm, "/query")?, self.inner.timeout);
        call.body = request;
        call.fsm = options.prefers_leader().then(|| fsm.to_owned());
        call.repeatable = true;
        call.read_only = true;
        call.set_header(header::CONSISTENCY, options.consistency.word())?;
        if let Some(bound) = options.max_staleness {
            let bound = format!("{}ms", bound.as_millis());
            call.set_header(header::MAX_STALENESS, &bound)?;
        }
        if let Some(index) = options.min_index {
            call.set_header(header::MIN_INDEX, &index.to_string())?;
        }
        let reply = self.send(&call).await?;
        let number = |name| header_number(&reply.headers, name);
        Ok(Queried {
            index: reply.index()?,
            node: number(header::NODE),
            term: number(header::TERM),
            staleness: number(header::STALENESS_MS).map(Duration::from_millis),
            reply: reply.body,
        })
    }

    /// Uploads a plugin. `on_progress` is called with the number of bytes sent so far, which begins
    /// at zero again if the upload has to be repeated.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn put_plugin(
        &self,
        plugin: Bytes,
        on_progress: impl Fn(u64) + Send + Sync + 'static,
    ) -> Result<PluginInfo, ClientError> {
        let digest = DigestHex(Sha256::digest(&plugin).into());
        self.upload(plugin, (digest, None), Arc::new(on_progress))
            .await
    }

    /// Vouches for a plugin that the cluster has.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn sign_plugin(
        &self,
        plugin: DigestHex,
        signature: &SignPlugin,
    ) -> Result<PluginInfo, ClientError> {
        let path = format!("/v1/plugins/{plugin}/signatures");
        self.send_json(Method::POST, path, signature).await
    }

    /// How far the nodes are with a plugin, also while it is uploaded.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn staging(&self, plugin: DigestHex) -> Result<Staging, ClientError> {
        self.get(format!("/v1/plugins/{plugin}/staging")).await
    }

    /// Lists the plugins that the cluster has.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn list_plugins(&self) -> Result<PluginList, ClientError> {
        self.get("/v1/plugins".into()).await
    }

    /// Creates an fsm; returns when it serves. If just such an fsm exists, nothing changes.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn create_fsm(&self, name: &str, spec: &CreateFsm) -> Result<FsmInfo, ClientError> {
        let mut call = Call::new(Method::PUT, fsm_path(name, "")?, self.inner.admin_timeout);
        (call.repeatable, call.long) = (true, true);
        call.set_json(spec)?;
        self.send(&call).await?.json()
    }

    /// Looks up one fsm.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn get_fsm(&self, name: &str) -> Result<FsmInfo, ClientError> {
        self.get(fsm_path(name, "")?).await
    }

    /// Lists all fsms.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn list_fsms(&self) -> Result<FsmList, ClientError> {
        self.get("/v1/fsms".into()).await
    }

    /// Removes an fsm and its state.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn remove_fsm(&self, name: &str) -> Result<Removed, ClientError> {
        self.remove_at(name, "").await
    }

    /// Removes an fsm by a route below its own.
    async fn remove_at(&self, name: &str, route: &str) -> Result<Removed, ClientError> {
        let mut call = Call::new(
            Method::DELETE,
            fsm_path(name, route)?,
            self.inner.admin_timeout,
        );
        (call.repeatable, call.long) = (true, true);
        let mut tries = call.tries(&self.inner);
        match self.repeat(&call, &mut tries).await {
            // An attempt whose answer was lost has removed it.
            Err(error) if tries.in_doubt && error.code() == Some(Code::NotFound) => {
                Ok(Removed { name: name.into() })
            }
            sent => sent?.json(),
        }
    }

    /// Replaces the plugin of a running fsm; returns when the new one serves.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn upgrade(&self, name: &str, plugin: DigestHex) -> Result<Upgraded, ClientError> {
        let (path, body) = (fsm_path(name, "/upgrade")?, Upgrade { plugin });
        Ok(self.send_upgrade(name, plugin, path, &body).await?.done)
    }

    /// Changes limits of a running fsm, by name; returns when they are in force. [`get_fsm`](Self::get_fsm) shows all of
    /// them.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn set_limits(
        &self,
        name: &str,
        limits: BTreeMap<String, u64>,
    ) -> Result<LimitsSet, ClientError> {
        let limit = self.inner.admin_timeout;
        let path = fsm_path(name, "/limits")?;
        self.send_json_within(limit, Method::PATCH, path, &SetLimits { limits })
            .await
    }

    /// Skips an entry at which an fsm stands still; returns when it goes on.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn skip(&self, name: &str, skip: Skip) -> Result<Skipped, ClientError> {
        let limit = self.inner.admin_timeout;
        let path = fsm_path(name, "/skip")?;
        self.send_json_within(limit, Method::POST, path, &skip)
            .await
    }

    /// Has the state of one node count, where the replicas of an fsm have diverged; returns when it goes on there.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn trust(&self, name: &str, node: u64) -> Result<Trusted, ClientError> {
        let (limit, path) = (self.inner.admin_timeout, fsm_path(name, "/trust")?);
        self.send_json_within(limit, Method::POST, path, &Trust { node })
            .await
    }

    /// Has every node of an fsm take a snapshot; returns when the leader has it.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn snapshot(&self, name: &str) -> Result<Snapshotted, ClientError> {
        let path = fsm_path(name, "/snapshot")?;
        self.send(&Call::new(Method::POST, path, self.inner.admin_timeout))
            .await?
            .json()
    }

    /// Like [`snapshot`](Self::snapshot), for one that other plugins can restore.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn export(&self, name: &str) -> Result<Snapshotted, ClientError> {
        let (limit, path) = (self.inner.admin_timeout, fsm_path(name, "/snapshot")?);
        let wanted = crate::TakeSnapshot { export: true };
        self.send_json_within(limit, Method::POST, path, &wanted)
            .await
    }

    /// Asks the first node that answers how it sees the cluster.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn status(&self) -> Result<Status, ClientError> {
        self.get("/v1/status".into()).await
    }

    /// Asks the first node that answers whether it is ready.
    ///
    /// # Errors
    ///
    /// See [`ClientError`]; a node that is not ready answers with a [`Probe`], not an error.
    pub async fn ready(&self) -> Result<Probe, ClientError> {
        self.get("/readyz".into()).await
    }

    /// Looks up how the whole cluster is. Nodes of earlier releases answer `not-found`.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn health(&self) -> Result<crate::Health, ClientError> {
        self.get("/v1/health".into()).await
    }

    pub(crate) async fn get<T: DeserializeOwned>(&self, path: String) -> Result<T, ClientError> {
        let mut call = Call::new(Method::GET, path, self.inner.timeout);
        call.repeatable = true;
        call.read_only = true;
        self.send(&call).await?.json()
    }

    pub(crate) async fn send_json<T: DeserializeOwned>(
        &self,
        method: Method,
        path: String,
        body: &impl Serialize,
    ) -> Result<T, ClientError> {
        self.send_json_within(self.inner.timeout, method, path, body)
            .await
    }

    /// Like `send_json`, for what may take longer than a command, for instance to compile.
    pub(crate) async fn send_json_within<T: DeserializeOwned>(
        &self,
        limit: Duration,
        method: Method,
        path: String,
        body: &impl Serialize,
    ) -> Result<T, ClientError> {
        let mut call = Call::new(method, path, limit);
        call.set_json(body)?;
        self.send(&call).await?.json()
    }
}

impl Inner {
    fn current(&self) -> usize {
        self.current.load(Ordering::Relaxed) % self.links.count()
    }

    /// Moves on from `failed`, once however many requests have seen it fail.
    fn move_on(&self, failed: usize) {
        self.links.shun(failed);
        let count = self.links.count();
        let next = |now| (now % count == failed).then_some((failed + 1) % count);
        // Otherwise another request has moved on already.
        let _ = self
            .current
            .fetch_update(Ordering::Relaxed, Ordering::Relaxed, next);
    }
}

fn fsm_path(name: &str, rest: &str) -> Result<String, ClientError> {
    check_fsm_name(name).map_err(|e| ClientError::Request(e.to_string()))?;
    // The tenant's name is in the same part of the path.
    let name = name.replace('/', "%2F");
    Ok(format!("/v1/fsms/{name}{rest}"))
}

impl Reply {
    pub(crate) fn index(&self) -> Result<u64, ClientError> {
        header_number(&self.headers, header::INDEX).ok_or_else(|| {
            self.nonsense(format!("its reply has no valid {} header", header::INDEX))
        })
    }
}

fn header_number(headers: &HeaderMap, name: &str) -> Option<u64> {
    headers.get(name)?.to_str().ok()?.parse().ok()
}
