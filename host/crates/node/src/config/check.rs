//! Validates the configuration constraints that its types cannot express.

use std::collections::BTreeSet;
use std::fmt;
use std::ops::RangeInclusive;

use coracle_transport::MIN_BULK_RATE;

use super::{Config, Listen};

/// The maximum number of nodes in a cluster.
const MAX_NODES: usize = coracle_driver::directory::MAX_CLUSTER_NODES;
/// The framing overhead of a command in a log entry, transport frame or forwarded call.
const FRAMING_BYTES: u64 = 64 << 10;
/// The maximum command size. A larger command could be appended but never replicated, stalling its group permanently.
pub(super) const MAX_COMMAND_BYTES: u64 = coracle_transport::MAX_FRAME_BYTES as u64 - FRAMING_BYTES;
/// Longest name of a zone, as for a label of Kubernetes.
const MAX_ZONE_BYTES: usize = 63;
/// Largest plugin.
const MAX_PLUGIN_BYTES: u64 = 256 << 20;
/// The minimum heartbeats per election timeout, which allows for lost heartbeats.
const HEARTBEATS_PER_ELECTION: u64 = 3;
/// The maximum election timeout. A longer one would amount to an outage.
const MAX_ELECTION_TIMEOUT_MS: u64 = 600_000;
/// The valid clock offsets. Clock comparison is no more precise, and beyond a day new certificates are not yet valid.
const CLOCK_OFFSET_MS: RangeInclusive<u64> = 100..=86_400_000;
/// The maximum value of a flow control setting, in messages or bytes.
const MAX_FLOW: u64 = 1 << 30;
/// Largest ballast; it is written in full.
const MAX_BALLAST_BYTES: u64 = 1 << 40;

/// The minimum freeze threshold. Far below it, a history point alone would be too much to replay, so no fsm would
/// sleep.
const MIN_FREEZE_BYTES: u64 = 64 << 10;

/// The valid flush thresholds. Each flush creates a file and blocks its fsm.
const FLUSH_BYTES: RangeInclusive<u64> = 16 << 10..=1 << 30;

/// One key and what is wrong with its value.
#[derive(Debug)]
pub(super) struct InvalidSetting {
    pub(super) key: String,
    reason: String,
}

impl fmt::Display for InvalidSetting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.key, self.reason)
    }
}

fn invalid(key: impl Into<String>, reason: impl Into<String>) -> Result<(), InvalidSetting> {
    Err(InvalidSetting {
        key: key.into(),
        reason: reason.into(),
    })
}

pub(super) fn check(config: &Config) -> Result<(), InvalidSetting> {
    identity(config)?;
    listen(config)?;
    peers(config)?;
    timing(config)?;
    zones(config)?;
    origins(config)?;
    limits(config)?;
    fsm_limits(config)
}

/// Checks that each origin has the form that browsers send: a scheme, a host and only a non-default port.
fn origins(config: &Config) -> Result<(), InvalidSetting> {
    let is_origin = |text: &str| {
        let is_plain = |c: char| c.is_ascii_alphanumeric() || "-._:[]".contains(c);
        let parts = text.trim_end_matches('/').split_once("://");
        parts.is_some_and(|(scheme, host)| {
            let usual = if scheme == "http" { ":80" } else { ":443" };
            !scheme.is_empty()
                && !host.is_empty()
                && !host.ends_with(usual)
                && host.chars().all(is_plain)
        })
    };
    match config
        .allowed_origins
        .iter()
        .find(|origin| !is_origin(origin))
    {
        Some(origin) => invalid(
            "allowed_origins",
            format!(
                "{origin:?} is not an origin: expected a value like https://app.example or http://localhost:5173, \
                 without a path, wildcard or default port"
            ),
        ),
        None => Ok(()),
    }
}

fn fsm_limits(config: &Config) -> Result<(), InvalidSetting> {
    if let Err(reason) = config.ceilings() {
        return invalid("ceilings", reason);
    }
    let limits = config.default_limits();
    match limits.and_then(|limits| config.check_defaults(&limits)) {
        Ok(()) => Ok(()),
        Err(reason) => invalid("fsm", reason),
    }
}

fn identity(config: &Config) -> Result<(), InvalidSetting> {
    if let Err(error) = coracle_transport::identity::ClusterName::new(&config.cluster) {
        return invalid("cluster", error.to_string());
    }
    if config.node == 0 {
        return invalid("node", "node ids must be at least 1");
    }
    if config.log.level.trim().is_empty() {
        return invalid(
            "log.level",
            "must not be empty; use `off` to disable logging",
        );
    }
    if config.data_dir.as_os_str().is_empty() {
        return invalid("data_dir", "must not be empty");
    }
    Ok(())
}

fn listen(config: &Config) -> Result<(), InvalidSetting> {
    let Listen { quic, http } = &config.listen;
    for (key, address) in [("listen.http", http), ("listen.quic", quic)] {
        if address.port() == 0 {
            return invalid(key, "peers and clients need a fixed port, not 0");
        }
    }
    Ok(())
}

fn peers(config: &Config) -> Result<(), InvalidSetting> {
    let count = config.peers.len();
    if count > MAX_NODES {
        return invalid("peers", format!("{count} nodes, the limit is {MAX_NODES}"));
    }
    let mut ids = BTreeSet::new();
    let mut addresses = BTreeSet::new();
    for (i, peer) in config.peers.iter().enumerate() {
        if peer.id == 0 || !ids.insert(peer.id) {
            return invalid(
                format!("peers.{i}.id"),
                format!("{} is zero or used twice", peer.id),
            );
        }
        let quic = &peer.quic;
        if !quic.can_be_dialled() || !addresses.insert(quic) {
            let reason = format!(
                "{quic} is not a connectable address, or is used twice; you can delete the entry of a node that \
                 has moved or was removed"
            );
            return invalid(format!("peers.{i}.quic"), reason);
        }
    }
    if !ids.contains(&config.node) {
        let reason = format!("this node, {}, is missing: list every node", config.node);
        return invalid("peers", reason);
    }
    Ok(())
}

fn timing(config: &Config) -> Result<(), InvalidSetting> {
    let offset = config.clock.max_offset_ms;
    if !CLOCK_OFFSET_MS.contains(&offset) {
        let (minimum, maximum) = CLOCK_OFFSET_MS.into_inner();
        let reason = format!("{offset} ms is not between {minimum} and {maximum} ms");
        return invalid("clock.max_offset_ms", reason);
    }
    let raft = &config.raft;
    if raft.heartbeat_ms == 0 {
        return invalid("raft.heartbeat_ms", "must not be zero");
    }
    if raft.election_timeout_ms > MAX_ELECTION_TIMEOUT_MS {
        let reason = format!(
            "{} ms is more than {MAX_ELECTION_TIMEOUT_MS} ms",
            raft.election_timeout_ms
        );
        return invalid("raft.election_timeout_ms", reason);
    }
    if raft.election_timeout_ms < raft.heartbeat_ms.saturating_mul(HEARTBEATS_PER_ELECTION) {
        let reason = format!(
            "{} ms is less than {HEARTBEATS_PER_ELECTION} heartbeats of {} ms, so a single lost message could \
             trigger an election",
            raft.election_timeout_ms, raft.heartbeat_ms
        );
        return invalid("raft.election_timeout_ms", reason);
    }
    let flow = [
        ("raft.max_inflight_appends", raft.max_inflight_appends),
        ("raft.max_inflight_bytes", raft.max_inflight_bytes),
        ("raft.max_uncommitted_bytes", raft.max_uncommitted_bytes),
    ];
    for (key, value) in flow {
        if value == 0 || value > MAX_FLOW {
            return invalid(key, format!("{value} is not between 1 and {MAX_FLOW}"));
        }
    }
    if raft.clock_drift_ms >= raft.election_timeout_ms {
        let reason =
            "must be less than the election timeout, or leader leases would never be valid";
        return invalid("raft.clock_drift_ms", reason);
    }
    Ok(())
}

fn zones(config: &Config) -> Result<(), InvalidSetting> {
    let needed = config.raft.commit_zones;
    if needed > MAX_NODES as u64 {
        let reason = format!("{needed} zones, but a cluster has at most {MAX_NODES} nodes");
        return invalid("raft.commit_zones", reason);
    }
    match config.zone.as_deref().map(zone_name) {
        Some(Err(reason)) => invalid("zone", reason),
        _ => Ok(()),
    }
}

/// Validates a zone name.
pub fn zone_name(name: &str) -> Result<String, String> {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
    if (1..=MAX_ZONE_BYTES).contains(&name.len()) && name.chars().all(is_plain) {
        return Ok(name.to_owned());
    }
    Err(format!(
        "invalid zone {name:?}: expected 1 to {MAX_ZONE_BYTES} letters, digits, dots, underscores and hyphens"
    ))
}

fn limits(config: &Config) -> Result<(), InvalidSetting> {
    let l = &config.limits;
    let s = &config.snapshot;
    let ranges = [
        ("limits.command_bytes", l.command_bytes, MAX_COMMAND_BYTES),
        ("limits.plugin_bytes", l.plugin_bytes, MAX_PLUGIN_BYTES),
        ("limits.http_requests", l.http_requests, 1 << 20),
        ("limits.http_connections", l.http_connections, 1 << 20),
        ("limits.watchers", l.watchers, 1 << 20),
        ("limits.request_timeout_ms", l.request_timeout_ms, 600_000),
        ("limits.queued_commands", l.queued_commands, 1 << 20),
        ("limits.queued_bytes", l.queued_bytes, 1 << 30),
        ("snapshot.entries", s.entries, u64::MAX),
        ("snapshot.bytes", s.bytes, u64::MAX),
        ("storage.cache_bytes", config.storage.cache_bytes, 1 << 40),
        ("store.cache_bytes", config.store.cache_bytes, 1 << 40),
    ];
    for (key, value, max) in ranges {
        if value == 0 || value > max {
            return invalid(key, format!("{value} is not between 1 and {max}"));
        }
    }
    if s.rate_bytes > 0 && s.rate_bytes < MIN_BULK_RATE {
        let rate = s.rate_bytes;
        let reason = format!("{rate} is neither 0 (no limit) nor at least {MIN_BULK_RATE}");
        return invalid("snapshot.rate_bytes", reason);
    }
    if s.freeze_bytes < MIN_FREEZE_BYTES {
        let reason = format!("{} is less than {MIN_FREEZE_BYTES}", s.freeze_bytes);
        return invalid("snapshot.freeze_bytes", reason);
    }
    let flush = config.store.flush_bytes;
    if !FLUSH_BYTES.contains(&flush) {
        let (minimum, maximum) = FLUSH_BYTES.into_inner();
        let reason = format!("{flush} is not between {minimum} and {maximum}");
        return invalid("store.flush_bytes", reason);
    }
    if config.storage.ballast_bytes > MAX_BALLAST_BYTES {
        let ballast = config.storage.ballast_bytes;
        return invalid(
            "storage.ballast_bytes",
            format!("{ballast} is more than {MAX_BALLAST_BYTES}"),
        );
    }
    if l.queued_bytes < l.command_bytes {
        return invalid(
            "limits.queued_bytes",
            "must not be less than limits.command_bytes",
        );
    }
    Ok(())
}
