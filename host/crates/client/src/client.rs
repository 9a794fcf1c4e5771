//! The client, its builder, and the basic requests for fsms and plugins.

mod access;
mod authority;
mod backups;
mod body;
mod collect;
mod conditional;
mod connect;
pub(crate) mod console;
mod decode;
mod destinations;
pub(crate) mod events;
mod exact;
mod failed_work;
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
pub(crate) mod pause;
mod placement;
mod pool;
mod proxy;
mod recovery;
mod releases;
mod retry;
mod saved;
pub(crate) mod send;
mod session;
pub(crate) mod slow;
mod snapshots;
mod tenants;
mod time;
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
use destinations::TokenSource;
pub use events::EventStream;
pub use exact::ExactClient;
use leaders::Leaders;
pub use methods::{Called, Fsm};
use native::{Connections, Lanes};
use pool::Pool;
pub use proxy::PROXY_BODY_BYTES;
use send::{Call, Reply};
pub use session::{Session, SessionOptions};
pub use watch::{Watch, WatchFrom};

/// How long an idle connection is kept.
const IDLE_TIMEOUT: Duration = Duration::from_secs(20);
/// The default timeout for commands and queries, including all retries.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(10);
/// The default timeout for uploads, fsm creation and upgrades, which compile a plugin on every node.
const DEFAULT_ADMIN_TIMEOUT: Duration = Duration::from_secs(300);

/// A client for a cluster. Cloning is cheap, and clones share connections.
#[derive(Debug, Clone)]
pub struct Client {
    inner: Arc<Inner>,
    /// The batching tasks of the native protocol, or `None` if only HTTP is used. The tasks hold `inner`, so their
    /// queues are stored outside it. Dropping the last clone then stops the tasks.
    lanes: Option<Arc<Lanes>>,
}

#[derive(Debug)]
struct Inner {
    http: Pool,
    /// The initial endpoints. `connections` has the current ones, which change with the cluster's membership.
    endpoints: Vec<Endpoint>,
    connections: Connections,
    leaders: Leaders,
    /// Whether requests are sent directly to leaders. This requires the native protocol, in which nodes report their
    /// ids, and retries, in case the leader has failed.
    routes_to_leaders: bool,
    /// The `Authorization` header of every HTTP request.
    authorization: Option<HeaderValue>,
    /// The index of the endpoint to use when no leader is known.
    current: AtomicUsize,
    timeout: Duration,
    admin_timeout: Duration,
    retries: bool,
    /// Counts the open watches and waits, each of which holds a clone. The member list is refreshed more often while
    /// any exist.
    open_waits: Arc<()>,
    /// Whether a request has started since the member list was last refreshed. This shortens the refresh interval.
    is_busy: AtomicBool,
    /// The task that refreshes the member list. Dropping the set aborts the task.
    member_refresher: OnceLock<JoinSet<Option<()>>>,
}

/// Configures and creates a [`Client`].
#[derive(Debug, Clone)]
pub struct ClientBuilder {
    endpoints: Vec<Endpoint>,
    token: Option<Token>,
    /// Set if the token comes from a context, and may therefore go only to that context's cluster.
    token_source: Option<TokenSource>,
    authority: Option<String>,
    timeout: Duration,
    admin_timeout: Duration,
    retries: bool,
    native: bool,
}

/// An access token, redacted in `Debug` output.
#[derive(Clone)]
struct Token(String);

impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("hidden")
    }
}

impl ClientBuilder {
    /// Sets the access token that authenticates requests. It is sent only over HTTPS, or to this machine.
    #[must_use]
    pub fn token(mut self, token: impl Into<String>) -> Self {
        self.token = Some(Token(token.into()));
        self.token_source = None;
        self
    }

    /// Sets the CA certificates, in PEM, that are trusted for HTTPS. Pass the contents of the cluster's `ca.crt`.
    #[must_use]
    pub fn authority(mut self, pem: impl Into<String>) -> Self {
        self.authority = Some(pem.into());
        self
    }

    /// Sets the timeout for a command or query, including all retries. The default is 10 seconds.
    #[must_use]
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }

    /// Sets the timeout for uploads, fsm creation, upgrades and snapshots. The default is 5 minutes.
    ///
    /// Unless retries are off, an upgrade or rollback that converts tables times out only after this long without
    /// progress.
    #[must_use]
    pub fn admin_timeout(mut self, timeout: Duration) -> Self {
        self.admin_timeout = timeout;
        self
    }

    /// Sets whether failed requests are retried when that is safe. Enabled by default.
    #[must_use]
    pub fn retries(mut self, retries: bool) -> Self {
        self.retries = retries;
        self
    }

    /// Sets whether commands and queries use the native protocol if the endpoint supports it. Otherwise, each is sent
    /// as an HTTP request. Enabled by default.
    #[must_use]
    pub fn native(mut self, native: bool) -> Self {
        self.native = native;
        self
    }

    /// Builds a client that uses only the configured endpoints, and connects on first use. To discover the cluster's
    /// other members, use [`connect`](Self::connect) instead.
    ///
    /// # Errors
    ///
    /// Fails if there are no endpoints, the token is malformed, or an HTTPS endpoint is given without a CA certificate.
    /// Also fails if the token would go over plain HTTP to another machine, or a context's token to another cluster.
    pub fn build(self) -> Result<Client, ClientError> {
        if self.endpoints.is_empty() {
            return Err(ClientError::Request(
                "at least one endpoint is required".into(),
            ));
        }
        self.check_destinations()?;
        let authorization = self.token.as_ref().map(|Token(token)| {
            let value = HeaderValue::from_str(&format!("Bearer {token}"));
            let none = |_| ClientError::Request("the token contains invalid characters".into());
            let mut value = value.map_err(none)?;
            value.set_sensitive(true);
            Ok::<_, ClientError>(value)
        });
        let authorization = authorization.transpose()?;
        let tls = https::tls(&self.endpoints, self.authority.as_deref())?;
        let connections = Connections::new(&self.endpoints, tls.clone(), self.token.as_ref());
        Ok(Client {
            lanes: self.native.then(Arc::default),
            inner: Arc::new(Inner {
                connections,
                leaders: Leaders::default(),
                routes_to_leaders: self.native && self.retries,
                http: Pool::new(https::connector(tls)),
                open_waits: Arc::default(),
                is_busy: AtomicBool::new(false),
                member_refresher: OnceLock::new(),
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

/// The consistency level of a query.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Consistency {
    /// The result reflects every command that was acknowledged before the query was sent. Any node can serve the query.
    #[default]
    Linearizable,
    /// Like `Linearizable`, but the leader serves the query.
    Leader,
    /// Faster than `Linearizable`, with the same guarantee provided that clock drift stays within the configured bound.
    Lease,
    /// The result reflects the commands that the contacted node has applied so far, and may be out of date.
    Stale,
}

impl Consistency {
    /// All consistency levels.
    pub const ALL: [Self; 4] = [Self::Linearizable, Self::Leader, Self::Lease, Self::Stale];

    /// Returns the level's name, as used in the `Coracle-Consistency` header.
    pub fn word(self) -> &'static str {
        match self {
            Self::Linearizable => "linearizable",
            Self::Leader => "leader",
            Self::Lease => "lease",
            Self::Stale => "stale",
        }
    }
}

/// The options of a query.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct QueryOptions {
    /// The required consistency level.
    pub consistency: Consistency,
    /// Waits until this log index is applied. Pass a command's index to read your own write on any node.
    pub min_index: Option<u64>,
    /// Rejects a stale query if the state is older than this.
    pub max_staleness: Option<Duration>,
}

/// The outcome of a command that was applied.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Applied {
    /// The log index of the command.
    pub index: u64,
    /// The fsm's reply.
    pub reply: Bytes,
    /// Whether this is the recorded result of an earlier attempt, or of an earlier request with the same key.
    pub replayed: bool,
}

/// The result of a query.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Queried {
    /// The last log index that the result reflects.
    pub index: u64,
    /// The node whose state was read.
    pub node: Option<u64>,
    /// The group's Raft term, as known to the node whose state was read.
    pub term: Option<u64>,
    /// An upper bound on the age of the state, if known.
    pub staleness: Option<Duration>,
    /// The fsm's reply.
    pub reply: Bytes,
}

impl Client {
    /// Returns a builder for a client that uses `endpoints`.
    pub fn builder(endpoints: Vec<Endpoint>) -> ClientBuilder {
        ClientBuilder {
            endpoints,
            token: None,
            token_source: None,
            authority: None,
            timeout: DEFAULT_TIMEOUT,
            admin_timeout: DEFAULT_ADMIN_TIMEOUT,
            retries: true,
            native: true,
        }
    }

    /// Returns the initial endpoints, in the order given.
    pub fn endpoints(&self) -> &[Endpoint] {
        &self.inner.endpoints
    }

    /// Applies a command: exactly once if retries are enabled, otherwise at most once.
    ///
    /// Concurrent commands are batched and may be applied in any order. Use a [`Session`] to preserve their order.
    ///
    /// # Errors
    ///
    /// See [`ClientError`]. If the fsm refuses the command, a [`ClientError::Problem`] contains its reply.
    pub async fn apply(&self, fsm: &str, command: Bytes) -> Result<Applied, ClientError> {
        self.apply_until(fsm, command, None).await
    }

    /// Applies a command. If `until` is set, retries for an unknown outcome continue until that time.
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
        // Boxing the fallback keeps the future small in the common case.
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

    /// Applies a command exactly once, using the caller's idempotency key.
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

    /// Uploads a plugin. `on_progress` receives the number of bytes sent so far, which restarts at zero if the upload
    /// is retried.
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

    /// Adds a signature to an uploaded plugin.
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

    /// Returns each node's progress in storing and compiling a plugin. Can be called during the upload.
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

    /// Creates an fsm and waits until it is ready. Does nothing if the fsm exists with the same specification.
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

    /// Removes an fsm by sending `DELETE` to its path with `route` appended.
    async fn remove_at(&self, name: &str, route: &str) -> Result<Removed, ClientError> {
        let mut call = Call::new(
            Method::DELETE,
            fsm_path(name, route)?,
            self.inner.admin_timeout,
        );
        (call.repeatable, call.long) = (true, true);
        let mut retry = call.retry(&self.inner);
        match self.repeat(&call, &mut retry).await {
            // Assume that an earlier attempt removed the fsm, and that its response was lost.
            Err(error) if retry.outcome_unknown && error.code() == Some(Code::NotFound) => {
                Ok(Removed { name: name.into() })
            }
            sent => {
                let response = sent?;
                let removed: Removed = response.json()?;
                // A proxy may send its own page with status 200. The tenant is not compared, because it may be implied.
                if removed.name.rsplit('/').next() != name.rsplit('/').next() {
                    let reason = format!("the response names {:.80?}, not {name}", removed.name);
                    return Err(response.protocol_error(reason));
                }
                Ok(removed)
            }
        }
    }

    /// Replaces the plugin of a running fsm, and waits until the new plugin serves requests.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn upgrade(&self, name: &str, plugin: DigestHex) -> Result<Upgraded, ClientError> {
        let (path, body) = (fsm_path(name, "/upgrade")?, Upgrade { plugin });
        Ok(self.send_upgrade(name, plugin, path, &body).await?.done)
    }

    /// Changes the named limits of a running fsm, and waits until they take effect. [`get_fsm`](Self::get_fsm) returns
    /// all limits.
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

    /// Skips a log entry at which an fsm is stuck, and waits until the fsm resumes.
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

    /// Resolves a divergence between an fsm's replicas in favour of `node`, and waits until the fsm resumes on that
    /// node.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn trust(&self, name: &str, node: u64) -> Result<Trusted, ClientError> {
        let (limit, path) = (self.inner.admin_timeout, fsm_path(name, "/trust")?);
        self.send_json_within(limit, Method::POST, path, &Trust { node })
            .await
    }

    /// Takes a snapshot on every replica of an fsm, and waits for the leader's snapshot.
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

    /// Takes a portable [snapshot](Self::snapshot), which other plugins can restore.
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

    /// Returns the cluster's status, as seen by the first node that responds.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn status(&self) -> Result<Status, ClientError> {
        self.get("/v1/status".into()).await
    }

    /// Returns the readiness of the first node that responds.
    ///
    /// # Errors
    ///
    /// See [`ClientError`]. A node that is not ready returns a [`Probe`], not an error.
    pub async fn ready(&self) -> Result<Probe, ClientError> {
        self.get("/readyz".into()).await
    }

    /// Returns the health of the whole cluster. Nodes of earlier releases return `not-found`.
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

    /// Sends a JSON request with the timeout `limit`, for slow operations such as compilation.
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
        self.current.load(Ordering::Relaxed) % self.connections.count()
    }

    /// Switches to the endpoint after `failed`. Concurrent failures of the same endpoint cause only one switch.
    fn fail_over(&self, failed: usize) {
        self.connections.mark_failed(failed);
        let count = self.connections.count();
        let next = |now| (now % count == failed).then_some((failed + 1) % count);
        // The update fails if another request has already switched.
        let _ = self
            .current
            .fetch_update(Ordering::Relaxed, Ordering::Relaxed, next);
    }
}

fn fsm_path(name: &str, rest: &str) -> Result<String, ClientError> {
    check_fsm_name(name).map_err(|e| ClientError::Request(e.to_string()))?;
    // `tenant/fsm` is a single path segment.
    let name = name.replace('/', "%2F");
    Ok(format!("/v1/fsms/{name}{rest}"))
}

impl Reply {
    pub(crate) fn index(&self) -> Result<u64, ClientError> {
        header_number(&self.headers, header::INDEX).ok_or_else(|| {
            self.protocol_error(format!(
                "the response has no valid {} header",
                header::INDEX
            ))
        })
    }
}

fn header_number(headers: &HeaderMap, name: &str) -> Option<u64> {
    headers.get(name)?.to_str().ok()?.parse().ok()
}
