//! A node's TOML configuration. Cluster-wide state, such as fsms and plugins, is in the replicated directory.

mod ceilings;
mod check;
mod defaults;
mod load;
mod settings;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::Duration;

use coracle_client::DigestHex;
use coracle_transport::{Address, AuthorityFiles};
use serde::{Deserialize, Serialize};

use crate::address::{LOCAL_HOSTS, for_clients};
pub(crate) use ceilings::highest;
#[doc(hidden)]
pub use ceilings::within_ceilings;
#[doc(hidden)]
pub use check::zone_name;
pub use defaults::new_fsm_limits;
pub use load::ConfigError;
#[doc(hidden)]
pub use settings::distance;
pub(crate) use settings::is_hot;
pub use settings::{HOT, SettingError, parse_value};

/// One node's settings.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Config {
    /// The cluster's name, as in the certificates.
    pub cluster: String,
    /// This node's id.
    pub node: u64,
    /// This node's failure domain, such as a rack, a building or an availability zone.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub zone: Option<String>,
    /// The data directory, relative to the configuration file.
    pub data_dir: PathBuf,
    /// The cache of compiled plugins. Nodes on one machine can share it to compile each plugin only once. If unset or
    /// unusable, the cache is in the data directory.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub compiled_dir: Option<PathBuf>,
    /// The listen addresses.
    pub listen: Listen,
    /// The node's certificates and keys. Paths are relative to the configuration file.
    pub tls: Tls,
    /// The initial admin credential.
    #[serde(default)]
    pub access: Access,
    /// The web origins that may use this node, each as `https://HOST` or `https://HOST:PORT`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub allowed_origins: Vec<String>,
    /// The members when this node was initialised or joined, including itself. Current addresses are in the replicated
    /// directory.
    pub peers: Vec<Peer>,
    /// Whether this node joined with a ticket. Such a node never founds a cluster.
    #[serde(default)]
    pub joined: bool,
    /// Consensus timing and flow control.
    #[serde(default)]
    pub raft: Raft,
    /// The tolerance for clock errors.
    #[serde(default)]
    pub clock: Clock,
    /// The log on disk.
    #[serde(default)]
    pub storage: Storage,
    /// The rows of tables on disk.
    #[serde(default)]
    pub store: Store,
    /// Checkpoint thresholds and retention.
    #[serde(default)]
    pub snapshot: Snapshot,
    /// This node's resource limits.
    #[serde(default)]
    pub limits: NodeLimits,
    /// Overrides for the default limits of new fsms.
    #[serde(default)]
    pub fsm: BTreeMap<String, u64>,
    /// Overrides for the maximum limits that an fsm may request.
    #[serde(default)]
    pub ceilings: BTreeMap<String, u64>,
    /// The process that compiles plugins.
    #[serde(default)]
    pub compiler: Compiler,
    /// Logging settings.
    #[serde(default)]
    pub log: Log,
    /// Settings for `/metrics`.
    #[serde(default)]
    pub metrics: Metrics,
    /// The file that this was read from.
    #[serde(skip)]
    pub path: PathBuf,
    /// Names of the settings that the file sets.
    #[serde(skip)]
    pub named: BTreeSet<String>,
    /// Where a trace for the specification is written, if one is asked for on the command line.
    #[serde(skip)]
    pub trace_events: Option<PathBuf>,
    /// Whether the command line asks for the log file to be rewritten at startup.
    #[serde(skip)]
    pub rewrite_log: bool,
    /// Whether this is a development node, whose plugins are rebuilt frequently.
    #[serde(skip)]
    pub for_author: bool,
}

/// A node's listen addresses. Its announced addresses are in its entry in `peers`.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Listen {
    /// The address for peers, which use QUIC with mutual TLS.
    pub quic: Address,
    /// The address for clients, which use HTTPS, or plain HTTP on this machine.
    pub http: Address,
}

/// The paths of the node's PEM files, and additional certificate names.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Tls {
    /// This node's certificate.
    pub cert: PathBuf,
    /// This node's private key.
    pub key: PathBuf,
    /// The cluster's CA certificate.
    pub ca: PathBuf,
    /// The authority's key, with which a voter signs the certificates of nodes that join; `ca.key`
    /// beside the certificate if not given.
    #[serde(default)]
    pub ca_key: Option<PathBuf>,
    /// Names and addresses under which clients reach this node by HTTPS, besides those that it listens on and
    /// announces.
    #[serde(default)]
    pub names: Vec<String>,
}

/// The initial admin credential, used until the cluster has access tokens.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Deserialize, Serialize)]
#[serde(deny_unknown_fields, default)]
pub struct Access {
    /// The SHA-256 digest of the first admin token. The first leader registers it. Ignored once the cluster has any
    /// token.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub admin: Option<DigestHex>,
}

/// One node of the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Peer {
    /// The node's id.
    pub id: u64,
    /// The address announced to peers.
    pub quic: Address,
    /// The address announced to clients.
    pub http: Address,
}

/// Consensus timing and flow control.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize, Serialize)]
#[serde(deny_unknown_fields, default)]
pub struct Raft {
    /// The minimum election timeout. The actual timeout is random, up to twice this value.
    pub election_timeout_ms: u64,
    /// The leader's heartbeat interval.
    pub heartbeat_ms: u64,
    /// The maximum clock drift within an election timeout. Leases are shortened by this amount.
    pub clock_drift_ms: u64,
    /// The maximum number of in-flight append messages per peer and group.
    pub max_inflight_appends: u64,
    /// The maximum bytes in in-flight append messages per peer and group.
    pub max_inflight_bytes: u64,
    /// The maximum uncommitted bytes in a leader's log. Further commands are refused as busy.
    pub max_uncommitted_bytes: u64,
    /// The number of idle heartbeats after which an fsm's group stops its timers and messages until there is work. Zero
    /// disables quiescence.
    pub quiesce_after: u32,
    /// The delay after which a returning node rebalances fsm leadership. Zero disables rebalancing.
    pub spread_after_ms: u64,
    /// The number of zones whose voters must store an entry before this node commits it. Values below 2 disable the
    /// rule.
    pub commit_zones: u64,
}

/// The tolerance for clock errors.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize, Serialize)]
#[serde(deny_unknown_fields, default)]
pub struct Clock {
    /// The maximum offset from the majority's clocks, and the maximum clock jump.
    pub max_offset_ms: u64,
}

impl Default for Clock {
    fn default() -> Self {
        Self {
            max_offset_ms: 5000,
        }
    }
}

impl Clock {
    /// Returns [`Clock::max_offset_ms`] as a duration.
    pub fn max_offset(&self) -> Duration {
        Duration::from_millis(self.max_offset_ms)
    }
}

/// The log on disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize, Serialize)]
#[serde(deny_unknown_fields, default)]
pub struct Storage {
    /// Memory for redb's pages.
    pub cache_bytes: u64,
    /// Whether to use redb's two-phase commit, which is slower but guards against crafted checksum collisions.
    pub two_phase: bool,
    /// The size of a reserve file that is released when the disk fills, so that the node can still vote.
    pub ballast_bytes: u64,
    /// The free disk space below which commands are refused.
    pub low_water_bytes: u64,
    /// Lets commands, snapshots and merges use most of `low_water_bytes`, so that data can be deleted on a full node.
    pub use_reserve: bool,
}

/// The rows of tables on disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize, Serialize)]
#[serde(deny_unknown_fields, default)]
pub struct Store {
    /// The size of the row cache shared by all fsms.
    pub cache_bytes: u64,
    /// The size at which an fsm's buffered writes are flushed to disk.
    pub flush_bytes: u64,
}

/// Checkpoint thresholds and retention.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize, Serialize)]
#[serde(deny_unknown_fields, default)]
pub struct Snapshot {
    /// A checkpoint is due after this many entries.
    pub entries: u64,
    /// A checkpoint is due after this many bytes of commands.
    pub bytes: u64,
    /// Entries kept below the newest snapshot for peers that are a little behind.
    pub retained_entries: u64,
    /// Bytes of payload kept below the newest snapshot.
    pub retained_bytes: u64,
    /// The outbound rate limit for snapshots and plugins, in bytes per second. Zero means unlimited.
    pub rate_bytes: u64,
    /// Snapshots kept per fsm, the newest included.
    pub keep: u64,
    /// The idle time, per 16 MiB of memory, after which an imaged fsm releases its memory. Zero disables sleep.
    pub sleep_after_ms: u64,
    /// The command bytes, or equivalent work, after which an imaged fsm is frozen. From 1 GiB of memory, the threshold
    /// applies per 512 MiB.
    pub freeze_bytes: u64,
    /// The minimum interval between checks that an fsm's state can be exported. Zero disables the checks.
    pub check_interval_ms: u64,
    /// The pause between two passes that read all snapshots and table files to find damage; 0: never.
    pub scrub_interval_ms: u64,
    /// How long an upgrade can be rolled back. Zero disables rollbacks.
    pub rollback_ms: u64,
    /// The maximum rollback data per fsm: the state before an upgrade and the commands since.
    pub rollback_bytes: u64,
}

/// A node's resource limits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize, Serialize)]
#[serde(deny_unknown_fields, default)]
pub struct NodeLimits {
    /// The maximum size of a command or query.
    pub command_bytes: u64,
    /// The maximum size of a plugin.
    pub plugin_bytes: u64,
    /// The maximum number of in-flight HTTP requests.
    pub http_requests: u64,
    /// The maximum number of open HTTP connections.
    pub http_connections: u64,
    /// The maximum number of event streams and waiting commands.
    pub watchers: u64,
    /// The default request timeout.
    pub request_timeout_ms: u64,
    /// The maximum number of commands queued for proposal, per fsm.
    pub queued_commands: u64,
    /// The maximum bytes of commands queued for proposal, per fsm.
    pub queued_bytes: u64,
    /// The memory limit for all guests and their code. Zero means half of the machine's or cgroup's memory.
    pub guest_memory_bytes: u64,
}

/// The process that compiles plugins.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Deserialize, Serialize)]
#[serde(deny_unknown_fields, default)]
pub struct Compiler {
    /// Whether to run the compiler unsandboxed if seccomp is unavailable. If false, the node then refuses to start.
    pub allow_without_seccomp: bool,
}

/// Logging settings.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize, Serialize)]
#[serde(deny_unknown_fields, default)]
pub struct Log {
    /// `error`, `warn`, `info`, `debug`, `trace`, or filter directives. `CORACLE_LOG` takes precedence.
    pub level: String,
}

/// Settings for `/metrics`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize, Serialize)]
#[serde(deny_unknown_fields, default)]
pub struct Metrics {
    /// The maximum number of fsms with their own series, chosen in name order. Group 0 always has its own.
    pub max_fsms: u64,
    /// The threshold of the slow command log. Zero disables it.
    pub slow_command_ms: u64,
}

impl Default for Metrics {
    fn default() -> Self {
        Self {
            max_fsms: 100,
            slow_command_ms: 500,
        }
    }
}

impl Default for Raft {
    fn default() -> Self {
        Self {
            election_timeout_ms: 1000,
            heartbeat_ms: 100,
            clock_drift_ms: 100,
            max_inflight_appends: 64,
            max_inflight_bytes: 8 << 20,
            max_uncommitted_bytes: 32 << 20,
            quiesce_after: 10,
            spread_after_ms: 5000,
            commit_zones: 0,
        }
    }
}

impl Default for Storage {
    fn default() -> Self {
        Self {
            cache_bytes: 64 << 20,
            two_phase: false,
            ballast_bytes: 16 << 20,
            low_water_bytes: 128 << 20,
            use_reserve: false,
        }
    }
}

impl Default for Store {
    fn default() -> Self {
        Self {
            cache_bytes: 32 << 20,
            flush_bytes: 8 << 20,
        }
    }
}

impl Default for Snapshot {
    fn default() -> Self {
        Self {
            entries: 100_000,
            bytes: 256 << 20,
            retained_entries: 10_000,
            retained_bytes: 16 << 20,
            rate_bytes: 0,
            keep: 2,
            sleep_after_ms: 30_000,
            freeze_bytes: 1 << 20,
            check_interval_ms: 3_600_000,
            scrub_interval_ms: 24 * 3_600_000,
            rollback_ms: 7 * 24 * 3_600_000,
            rollback_bytes: 1 << 30,
        }
    }
}

impl Default for NodeLimits {
    fn default() -> Self {
        Self {
            command_bytes: 1 << 20,
            plugin_bytes: 64 << 20,
            http_requests: 1024,
            http_connections: 2048,
            watchers: 4096,
            request_timeout_ms: 5000,
            queued_commands: 8192,
            queued_bytes: 16 << 20,
            guest_memory_bytes: 0,
        }
    }
}

impl Default for Log {
    fn default() -> Self {
        Self {
            level: "info".into(),
        }
    }
}

impl Config {
    /// Returns the path of the CA key, which may not exist.
    pub fn authority_key(&self) -> PathBuf {
        match &self.tls.ca_key {
            Some(path) => path.clone(),
            None => self.tls.ca.with_file_name("ca.key"),
        }
    }
}

impl Config {
    /// The files with which the node makes certificates for its clients.
    pub(crate) fn authority(&self) -> AuthorityFiles {
        AuthorityFiles {
            cert: self.tls.ca.clone(),
            key: self.authority_key(),
        }
    }

    /// Returns this node's entry in `peers`.
    #[doc(hidden)]
    pub fn own_peer(&self) -> Option<&Peer> {
        self.peers.iter().find(|peer| peer.id == self.node)
    }

    /// Names and addresses by which clients may know this node.
    pub(crate) fn names(&self) -> Vec<String> {
        let mut names = self.tls.names.clone();
        let announced = self.own_peer().map(|own| for_clients(&own.quic, &own.http));
        let own = announced.iter().chain([&self.listen.http]);
        let own = own
            .filter(|address| !address.is_wildcard())
            .map(Address::host);
        for name in own.chain(LOCAL_HOSTS.map(str::to_owned)) {
            names.extend((!names.contains(&name)).then_some(name));
        }
        names
    }
}

impl Raft {
    /// Returns [`Raft::election_timeout_ms`] as a duration.
    pub fn election_timeout(&self) -> Duration {
        Duration::from_millis(self.election_timeout_ms)
    }

    /// Returns [`Raft::heartbeat_ms`] as a duration.
    pub fn heartbeat_interval(&self) -> Duration {
        Duration::from_millis(self.heartbeat_ms)
    }
}

impl NodeLimits {
    /// The bounds of the HTTP interface.
    pub fn http(&self) -> crate::api::http::HttpLimits {
        let size = |n: u64| usize::try_from(n).unwrap_or(usize::MAX);
        crate::api::http::HttpLimits {
            command_bytes: size(self.command_bytes),
            plugin_bytes: size(self.plugin_bytes),
            requests: size(self.http_requests),
            connections: size(self.http_connections),
            timeout: Duration::from_millis(self.request_timeout_ms),
            ..Default::default()
        }
    }
}
