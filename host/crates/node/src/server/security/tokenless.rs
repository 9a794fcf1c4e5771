//! Clusters without access tokens: admits callers as [`coracle_driver::tokenless`] allows, warns, and enables tokens.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use coracle_client::{Code, TokensEnabled};
use coracle_contract::Digest;
use coracle_driver::Disk;
use coracle_driver::directory::{
    AccessToken, DirectoryCommand, DirectoryState, Refusal, Role, Scope,
};
use coracle_driver::features::Feature;
use coracle_driver::tokenless::{Entry, LocalAccess, came_by_migration, entry};
use coracle_proto::{GroupId, NodeId};
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep, timeout_at};
use tracing::{debug, info, warn};

use crate::api::admission::unauthorized;
use crate::api::{ApiError, Caller};
use crate::config::Config;
use crate::server::cluster::ClusterView;
use crate::server::components::Components;
use crate::server::features::Features;
use crate::server::peers::Peers;
use crate::server::router::Router;
use crate::server::rpc::{Failure, FailureKind};
use crate::server::settings::Settings;
use crate::server::state_file::{self, StateFileError};
use crate::{access, recover};

/// The name and content of the marker file that a migration leaves in the data directory.
const MARKER: (&str, &[u8]) = ("migrated-from", b"461fb13");

/// How long a node relies on a majority's confirmation that no token exists. Enabling tokens waits twice as long, to
/// allow for clock drift.
const LEASE: Duration = Duration::from_millis(500);

/// How long to wait for the other voters' handshakes, and for a new leader to register the members.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_millis(500);

/// How long after startup to wait for an election before warning that no client has access.
const STARTUP_GRACE: Duration = Duration::from_secs(2);

/// The polling interval of the background task, and the timeout for its requests to the leader.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);

/// Instructions for gaining access to a cluster that has no token.
const REMEDY: &str = "generate a token with `T=cra1$(openssl rand -hex 16)`, set `admin` under `[access]` in \
     every node's configuration to the output of `printf %s $T | sha256sum`, restart the nodes, and set \
     CORACLE_TOKEN=$T";

/// Whether the data directory was created by a migration.
pub(in crate::server) fn is_migrated(disk: &dyn Disk) -> Result<bool, StateFileError> {
    let text = state_file::read(disk, MARKER.0)?;
    Ok(text.is_some_and(|text| text.trim_ascii() == MARKER.1))
}

/// Reads whether this node has a configured admin token and whether it was recovered.
fn read_local_access(config: &Config) -> LocalAccess {
    // A recovery by 461fb13 cannot have lost a token.
    let recovered =
        recover::marker(&config.data_dir).is_some_and(|marker| marker.release.is_some());
    let admin = config.access.admin.is_some();
    LocalAccess { admin, recovered }
}

/// Decides whether local clients are admitted without a token.
#[derive(Debug)]
pub(crate) struct Tokenless {
    node: NodeId,
    cluster: Arc<ClusterView>,
    peers: Arc<Peers>,
    router: Arc<Router>,
    settings: Arc<Settings>,
    features: Arc<Features>,
    own: LocalAccess,
    /// Whether a majority has confirmed that the cluster was migrated. Stays set if those nodes go down.
    confirmed: AtomicBool,
    /// The start time of the last successful catch-up. One request renews this lease for all requests.
    current: Mutex<Option<Instant>>,
}

impl Tokenless {
    pub(crate) fn new(parts: &Components, features: &Arc<Features>) -> Arc<Self> {
        Arc::new(Self {
            node: parts.node,
            cluster: Arc::clone(&parts.cluster),
            peers: Arc::clone(&parts.peers),
            router: Arc::clone(&parts.router),
            settings: Arc::clone(&parts.settings),
            features: Arc::clone(features),
            own: read_local_access(&parts.settings.file),
            confirmed: AtomicBool::new(false),
            current: Mutex::new(None),
        })
    }

    /// Whether this node serves programs on its machine without a token, as far as it last knew.
    pub(crate) fn is_tokenless(&self) -> bool {
        self.entry() == Entry::Tokenless
    }

    /// Waits until the directory has its first token, or the cluster is tokenless. Commands about tokens, tenants or
    /// auditing must wait for this, because older nodes that cannot apply them may remain until then. A migrated
    /// cluster has no such nodes.
    pub(crate) async fn founded(&self, deadline: Instant) -> Result<(), Failure> {
        let has_token = || !self.cluster.directory().access.is_empty();
        let founded = || (has_token() || self.is_tokenless()).then_some(());
        let founded = self.cluster.changes.wait_for(deadline, founded).await;
        founded.ok_or(FailureKind::Directory(Refusal::NotFounded).into())
    }

    fn entry(&self) -> Entry {
        let confirmed = self.confirmed.load(Ordering::SeqCst);
        entry(self.own, &self.cluster.directory(), confirmed)
    }

    /// Authenticates a local client that sent no token. Unlike a token check, this always requires a majority.
    pub(crate) async fn local_caller(&self, deadline: Instant) -> Result<Caller, ApiError> {
        let mut current = Ok(());
        if self.entry() != Entry::Tokens {
            current = self.renew_lease(deadline).await;
        }
        if current.is_ok() {
            let settled = || {
                self.confirm_migration();
                (self.entry() != Entry::Nobody).then_some(())
            };
            self.cluster
                .changes
                .wait_for(deadline.min(Instant::now() + HANDSHAKE_TIMEOUT), settled)
                .await;
        }
        match (self.entry(), current) {
            (Entry::Tokens, _) => Err(unauthorized("the request has no access token")),
            (_, Err(_)) => Err(ApiError::new(
                Code::Unavailable,
                "the request has no access token, and this node cannot reach a majority to check whether a token \
                 is required",
            )
            .with_hint("start a majority of the nodes; /readyz shows why this node is not ready")),
            (Entry::Nobody, Ok(())) => {
                Err(unauthorized("the request has no access token, and the cluster has none").with_hint(REMEDY))
            }
            // Idempotency keys and sessions carry over to the first token.
            (Entry::Tokenless, Ok(())) => Ok(Caller {
                token: Caller::LOCAL,
                access: Arc::new(AccessToken::first()),
            }),
        }
    }

    /// Ensures that the local directory is at most one [`LEASE`] out of date.
    async fn renew_lease(&self, deadline: Instant) -> Result<(), Failure> {
        let asked = Instant::now();
        let current = timeout_at(deadline, self.current.lock()).await;
        let mut current = current.map_err(|_| FailureKind::NoLeader)?;
        if current.is_none_or(|since| since + LEASE <= asked) {
            let began = Instant::now();
            self.router.catch_up(deadline).await?;
            *current = Some(began);
        }
        Ok(())
    }

    /// Checks whether a majority of voters was migrated. Call [`renew_lease`](Self::renew_lease) first, because a stale
    /// directory may list different voters.
    fn confirm_migration(&self) {
        let confirmed = &self.confirmed;
        if !confirmed.load(Ordering::SeqCst) && self.seems_migrated(&self.cluster.directory()) {
            confirmed.store(true, Ordering::SeqCst);
        }
    }

    fn seems_migrated(&self, directory: &DirectoryState) -> bool {
        let says_so = |node: &NodeId| {
            self.peers
                .introduction(*node)
                .is_some_and(|peer| peer.migrated)
        };
        let nodes = directory.members.nodes.keys().copied();
        let migrated: BTreeSet<NodeId> = nodes.filter(says_so).collect();
        came_by_migration(directory, &migrated)
    }

    /// Registers `token` as the first admin token. After this returns, every node requires a token.
    pub(crate) async fn enable_access_tokens(
        &self,
        token: &str,
        deadline: Instant,
    ) -> Result<TokensEnabled, ApiError> {
        if !access::is_token(token) {
            let detail = "invalid token: expected `cra1` followed by 32 random hex digits";
            return Err(ApiError::new(Code::BadRequest, detail));
        }
        let token = access::digest(token);
        self.router
            .record(DirectoryCommand::FoundAccess { token }, deadline)
            .await?;
        let directory = self.cluster.directory();
        let found = directory.access.get(&token);
        if !found.is_some_and(|token| token.allows(Role::Admin, &Scope::Cluster)) {
            let error = ApiError::new(
                Code::Conflict,
                "access tokens are already enabled, and the given token is not an admin token",
            );
            return Err(error.with_hint("create further tokens with `coracle token create access`"));
        }
        sleep(2 * LEASE).await;
        Ok(TokensEnabled::new(access::id(&token)))
    }

    /// Logs the access mode and records the migration in the directory, until the cluster has a token.
    pub(crate) async fn watch_tokenless(self: Arc<Self>) {
        let began = Instant::now();
        let mut last_logged: Option<(Entry, bool)> = None;
        while self.cluster.directory().access.is_empty() {
            if let Err(failure) = self.record_migration().await {
                debug!(%failure, "cannot record the cluster's migration yet");
            }
            let now = (self.entry(), self.cluster.contact.is_recent());
            let has_changed =
                last_logged.is_none_or(|(entry, sure)| entry != now.0 || now.1 && !sure);
            if has_changed && (now.0 != Entry::Nobody || began.elapsed() >= STARTUP_GRACE) {
                announce(now);
                last_logged = Some(now);
            }
            sleep(POLL_INTERVAL).await;
        }
        if last_logged.is_some_and(|(entry, _)| entry != Entry::Tokens) {
            info!("access tokens are enabled: every request requires a token");
        }
    }

    async fn record_migration(&self) -> Result<(), Failure> {
        let (directory, deadline) = (self.cluster.directory(), Instant::now() + REQUEST_TIMEOUT);
        if !self.confirmed.load(Ordering::SeqCst) {
            if !self.seems_migrated(&directory) {
                return Ok(());
            }
            self.renew_lease(deadline).await?;
            self.confirm_migration();
            return Ok(());
        }
        // The reconciler registers the token only on the leader. Until then, the other nodes would stay open.
        if let Some(admin) = self.settings.file.access.admin {
            let token = Digest(admin.0);
            return self
                .router
                .record(DirectoryCommand::FoundAccess { token }, deadline)
                .await;
        }
        let leads = self.cluster.leaders.get(GroupId::SYSTEM) == Some(self.node);
        // Avoid futile requests while a node is down, which may last for days.
        let all_there = directory
            .members
            .nodes
            .keys()
            .all(|node| self.peers.reaches(*node));
        match leads && all_there && self.is_tokenless() {
            true => {
                self.features
                    .use_feature(Feature::Tokenless, deadline)
                    .await
            }
            false => Ok(()),
        }
    }
}

/// Logs the access mode. `sure` is whether the node has heard from a majority.
fn announce((entry, sure): (Entry, bool)) {
    match (entry, sure) {
        (Entry::Tokens, _) => {}
        (Entry::Tokenless, _) => warn!(
            "access tokens are off, because this cluster was migrated from 461fb13: every program on this host \
             has full access. `coracle token enable` enables tokens permanently"
        ),
        (Entry::Nobody, true) => warn!(
            "no client can authenticate: the cluster has no access token, and the configuration has no \
             access.admin. To gain access, {REMEDY}"
        ),
        (Entry::Nobody, false) => warn!(
            "no client can authenticate yet: this node knows no access token, has no access.admin, and is waiting \
             for a majority. If the cluster has no token and was not migrated, {REMEDY}"
        ),
    }
}
