//! The configuration of one node: a TOML file. What is the cluster's (fsms, plugins) is in the
//! replicated directory, not here.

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
    /// This node.
    pub node: u64,
    /// What this node may fail together with: a rack, a building, a provider's zone.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub zone: Option<String>,
    /// Where everything is stored; relative to the file.
    pub data_dir: PathBuf,
    /// Where compiled plugins are kept. Nodes of one machine that share it compile each plugin once. Without it, or if this
    /// node may not use it, they are with the data.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub compiled_dir: Option<PathBuf>,
    /// Where this node listens.
    pub listen: Listen,
    /// Who this node is; paths relative to the file.
    pub tls: Tls,
    /// Who may ask this node for anything before the cluster knows its access tokens.
    #[serde(default)]
    pub access: Access,
    /// Web pages that may use this node, each as `https://HOST` or `https://HOST:PORT`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub allowed_origins: Vec<String>,
    /// Every node of the initial cluster, this one included; on a node that joined later, where
    /// the others were then. Where they are now is in the replicated directory.
    pub peers: Vec<Peer>,
    /// This node came with a ticket: it waits for the cluster and never begins one of its own.
    #[serde(default)]
    pub joined: bool,
    /// Timing of the consensus.
    #[serde(default)]
    pub raft: Raft,
    /// When a clock is wrong.
    #[serde(default)]
    pub clock: Clock,
    /// The log on disk.
    #[serde(default)]
    pub storage: Storage,
    /// The rows of tables on disk.
    #[serde(default)]
    pub store: Store,
    /// When checkpoints are due, and what is kept below them.
    #[serde(default)]
    pub snapshot: Snapshot,
    /// Bounds of this node.
    #[serde(default)]
    pub limits: NodeLimits,
    /// Where the default limits of new fsms differ from the built-in ones.
    #[serde(default)]
    pub fsm: BTreeMap<String, u64>,
    /// The most that anybody may ask for, where it differs from the built-in ceilings.
    #[serde(default)]
    pub ceilings: BTreeMap<String, u64>,
    /// The process that compiles plugins.
    #[serde(default)]
    pub compiler: Compiler,
    /// What the log of this process shows.
    #[serde(default)]
    pub log: Log,
    /// What `/metrics` shows.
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
    /// It runs for the author of its plugins, who builds them again and again.
    #[serde(skip)]
    pub for_author: bool,
}

/// Where a node listens. What it announces is its entry among the peers.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Listen {
    /// For its peers: QUIC, always with mutual TLS.
    pub quic: Address,
    /// For its clients: HTTPS, and plain HTTP for those on this machine.
    pub http: Address,
}

/// PEM files.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Tls {
    /// This node's certificate.
    pub cert: PathBuf,
    /// Its private key.
    pub key: PathBuf,
    /// The cluster's authority.
    pub ca: PathBuf,
    /// The authority's key, with which a voter signs the certificates of nodes that join; `ca.key`
    /// beside the certificate if not given.
    #[serde(default)]
    pub ca_key: Option<PathBuf>,
    /// Names and addresses under which clients reach this node by HTTPS, besides those that it listens on and announces.
    #[serde(default)]
    pub names: Vec<String>,
}

/// Who may ask a node for anything before the cluster knows its access tokens.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Deserialize, Serialize)]
#[serde(deny_unknown_fields, default)]
pub struct Access {
    /// SHA-256 of the first admin's token. The first leader registers it; it means nothing once the
    /// cluster has any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub admin: Option<DigestHex>,
}

/// One node of the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Peer {
    /// Its id.
    pub id: u64,
    /// Where its peers reach it.
    pub quic: Address,
    /// Where its clients reach it.
    pub http: Address,
}

/// Timing of the consensus.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize, Serialize)]
#[serde(deny_unknown_fields, default)]
pub struct Raft {
    /// Without a leader for this long, a node stands for election; the real time is drawn between
    /// this and twice this.
    pub election_timeout_ms: u64,
    /// How often a leader speaks.
    pub heartbeat_ms: u64,
    /// How far clocks may drift apart within an election timeout: a lease is shorter by this.
    pub clock_drift_ms: u64,
    /// Messages with entries that may be unanswered, per peer and group.
    pub max_inflight_appends: u64,
    /// Bytes in them.
    pub max_inflight_bytes: u64,
    /// Bytes of a leader's log that may be uncommitted; beyond, commands are refused as busy.
    pub max_uncommitted_bytes: u64,
    /// Heartbeats without anything to do after which the group of an fsm falls silent: no timer, no
    /// message, until something happens. 0: never.
    pub quiesce_after: u32,
    /// So long after a node is back, it spreads the leaders of fsms over the nodes. 0: never.
    pub spread_after_ms: u64,
    /// As a leader, this node commits only what voters of so many zones have on their disks; below 2, zones play no part.
    pub commit_zones: u64,
}

/// When a clock is wrong.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize, Serialize)]
#[serde(deny_unknown_fields, default)]
pub struct Clock {
    /// How far the clock may be from those of a majority, and how far it may jump.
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
    /// [`Clock::max_offset_ms`].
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
    /// redb's two-phase commit: slower, and safe against a malicious guest of the disk.
    pub two_phase: bool,
    /// A file that is given back to the disk when it is full, so that the node can still vote.
    pub ballast_bytes: u64,
    /// With less free space than this, commands are refused.
    pub low_water_bytes: u64,
    /// Lets commands, snapshots and merges use most of `low_water_bytes`, so that data can be deleted on a full node.
    pub use_reserve: bool,
}

/// The rows of tables on disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize, Serialize)]
#[serde(deny_unknown_fields, default)]
pub struct Store {
    /// Memory for the rows that were read last, of all fsms together.
    pub cache_bytes: u64,
    /// Memory of an fsm's recent writes at which they go to the disk.
    pub flush_bytes: u64,
}

/// When checkpoints are due, and what is kept below them.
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
    /// Bytes of snapshots and plugins that leave this node in a second; 0: as fast as it goes.
    pub rate_bytes: u64,
    /// Snapshots kept per fsm, the newest included.
    pub keep: u64,
    /// An fsm that is imaged gives up its memory when it has been idle for so long, for each 16 MiB of it; 0: never.
    pub sleep_after_ms: u64,
    /// An fsm that is imaged is frozen after so many bytes of commands, or as much other work. From 1 GiB of memory on, that
    /// counts once for each 512 MiB.
    pub freeze_bytes: u64,
    /// Whether the state of an fsm can still be exported is checked at most so often; 0: never.
    pub check_interval_ms: u64,
    /// The pause between two passes that read all snapshots and table files to find damage; 0: never.
    pub scrub_interval_ms: u64,
    /// For so long an upgrade can be rolled back; 0: never.
    pub rollback_ms: u64,
    /// Bytes of the state from before an upgrade and of the commands since, which are kept per fsm for a rollback.
    pub rollback_bytes: u64,
}

/// Bounds of this node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize, Serialize)]
#[serde(deny_unknown_fields, default)]
pub struct NodeLimits {
    /// Bytes of one command or query.
    pub command_bytes: u64,
    /// Bytes of one plugin.
    pub plugin_bytes: u64,
    /// HTTP requests in progress.
    pub http_requests: u64,
    /// Open HTTP connections.
    pub http_connections: u64,
    /// Streams of events and commands that wait.
    pub watchers: u64,
    /// Time for a request that names none.
    pub request_timeout_ms: u64,
    /// Commands that wait to be proposed, per fsm.
    pub queued_commands: u64,
    /// Bytes of commands that wait to be proposed, per fsm.
    pub queued_bytes: u64,
    /// Memory for all guests together, with their code; 0: half of what the machine or the cgroup has.
    pub guest_memory_bytes: u64,
}

/// The process that compiles plugins.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Deserialize, Serialize)]
#[serde(deny_unknown_fields, default)]
pub struct Compiler {
    /// Where there is no seccomp, it runs with all system calls. Otherwise the node does not start there.
    pub allow_without_seccomp: bool,
}

/// What the log of this process shows.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize, Serialize)]
#[serde(deny_unknown_fields, default)]
pub struct Log {
    /// `error`, `warn`, `info`, `debug`, `trace`, or directives; `CORACLE_LOG` goes before it.
    pub level: String,
}

/// What `/metrics` shows.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize, Serialize)]
#[serde(deny_unknown_fields, default)]
pub struct Metrics {
    /// Fsms with series of their own, the first by name; 0: none but group 0.
    pub max_fsms: u64,
    /// A command that takes so long leaves a record; 0: none does.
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
    /// Where the key of the cluster's authority is, or would be.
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

    /// What this node announces.
    #[doc(hidden)]
    pub fn own_peer(&self) -> Option<&Peer> {
        self.peers.iter().find(|peer| peer.id == self.node)
    }

    /// Names and addresses by which clients may know this node.
    pub(crate) fn names(&self) -> Vec<String> {
        let mut names = self.tls.names.clone();
        let announced = self.own_peer().map(|own| for_clients(&own.quic, &own.http));
        let own = announced.iter().chain([&self.listen.http]);
        let own = own.filter(|it| !it.is_wildcard()).map(Address::host);
        for name in own.chain(LOCAL_HOSTS.map(str::to_owned)) {
            names.extend((!names.contains(&name)).then_some(name));
        }
        names
    }
}

impl Raft {
    /// [`Raft::election_timeout_ms`].
    pub fn election_timeout(&self) -> Duration {
        Duration::from_millis(self.election_timeout_ms)
    }

    /// [`Raft::heartbeat_ms`].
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
