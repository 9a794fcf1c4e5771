//! Node settings for simulated runs. The limits are deliberately small so that runs reach them.

use std::time::Duration;

use coracle_driver::NodeConfig;
use coracle_proto::{Config, NodeId};
use serde::{Deserialize, Serialize};

use crate::random::Random;

/// The [`NodeConfig`] and log settings that a run overrides. All others keep their production values.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Settings {
    /// The election timeout, in milliseconds.
    pub election_timeout: u64,
    /// The heartbeat interval, in milliseconds.
    pub heartbeat_interval: u64,
    /// Whether pre-vote is enabled.
    pub pre_vote: bool,
    /// Milliseconds by which a lease is shortened.
    pub clock_drift: u64,
    /// The number of idle heartbeats after which a group stops sending them.
    pub quiesce_after: u32,
    /// See [`Config::max_append_bytes`].
    pub max_append_bytes: usize,
    /// See [`Config::max_append_entries`].
    pub max_append_entries: usize,
    /// See [`Config::max_inflight_appends`].
    pub max_inflight_appends: usize,
    /// See [`Config::max_inflight_bytes`].
    pub max_inflight_bytes: usize,
    /// See [`Config::max_uncommitted_bytes`].
    pub max_uncommitted_bytes: usize,
    /// See [`Config::cache_bytes`].
    pub cache_bytes: usize,
    /// See [`Config::max_pending_reads`].
    pub max_pending_reads: usize,
    /// See [`NodeConfig::max_group_commands`].
    pub max_group_commands: usize,
    /// See [`NodeConfig::max_queued_commands`].
    pub max_queued_commands: usize,
    /// See [`NodeConfig::max_inflight_groups`].
    pub max_inflight_groups: u64,
    /// See [`NodeConfig::max_log_reads`].
    pub max_log_reads: usize,
    /// See [`NodeConfig::max_log_read_bytes`].
    pub max_log_read_bytes: usize,
    /// See [`NodeConfig::retained_entries`].
    pub retained_entries: u64,
    /// See [`NodeConfig::applied_hint_entries`].
    pub applied_hint_entries: u64,
    /// Entries after which a checkpoint is due.
    pub checkpoint_entries: u64,
    /// Commits after which the anchor is written although no hard state changed.
    pub anchor_commits: u64,
    /// Milliseconds; see [`NodeConfig::notice_time`].
    pub notice_time: u64,
    /// Whether the fsms use memory images as snapshots.
    pub images: bool,
    /// Whether most reconciler passes inspect only some of the groups.
    pub focused: bool,
    /// Whether commits wait for two zones.
    pub zones: bool,
    /// Whether the fsms have methods, and with them timers, watchers and commands that wait.
    pub methods: bool,
    /// Whether fsms with methods keep rows.
    pub rows: bool,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            election_timeout: 300,
            heartbeat_interval: 30,
            pre_vote: true,
            clock_drift: 37,
            quiesce_after: 0,
            max_append_bytes: 1 << 20,
            max_append_entries: 64,
            max_inflight_appends: 32,
            max_inflight_bytes: 1 << 20,
            max_uncommitted_bytes: 1 << 20,
            cache_bytes: 1 << 20,
            max_pending_reads: 64,
            max_group_commands: 256,
            max_queued_commands: 256,
            max_inflight_groups: 256,
            max_log_reads: 16,
            max_log_read_bytes: 1 << 20,
            retained_entries: 40,
            applied_hint_entries: 16,
            checkpoint_entries: 60,
            anchor_commits: 8,
            notice_time: 0,
            images: false,
            focused: false,
            zones: false,
            methods: false,
            rows: false,
        }
    }
}

impl Settings {
    pub(crate) fn draw(random: &mut Random) -> Self {
        let election = *random.pick(&[150, 300, 600]);
        Self {
            election_timeout: election,
            heartbeat_interval: election / 10,
            pre_vote: !random.chance(150),
            // Clocks run up to five per cent too fast or too slow.
            clock_drift: election / 8,
            quiesce_after: *random.pick(&[0, 0, 1, 4]),
            max_append_bytes: *random.pick(&[64, 1000, 1 << 20]),
            max_append_entries: *random.pick(&[1, 4, 64]),
            max_inflight_appends: *random.pick(&[1, 3, 32]),
            max_inflight_bytes: *random.pick(&[256, 1 << 20]),
            max_uncommitted_bytes: *random.pick(&[600, 1 << 20]),
            cache_bytes: *random.pick(&[0, 500, 1 << 20]),
            max_pending_reads: *random.pick(&[1, 64]),
            max_group_commands: *random.pick(&[1, 3, 256]),
            max_queued_commands: *random.pick(&[1, 256]),
            max_inflight_groups: *random.pick(&[1, 4, 256]),
            max_log_reads: *random.pick(&[1, 16]),
            max_log_read_bytes: *random.pick(&[1, 1 << 20]),
            retained_entries: *random.pick(&[0, 5, 40]),
            applied_hint_entries: *random.pick(&[1, 16]),
            checkpoint_entries: *random.pick(&[12, 25, 60, 10_000]),
            anchor_commits: 8,
            notice_time: 0,
            images: false,
            focused: false,
            zones: false,
            methods: false,
            rows: false,
        }
    }

    /// Returns the configuration of the node `id`.
    pub(crate) fn config(&self, id: NodeId) -> NodeConfig {
        let default = NodeConfig::new(id);
        NodeConfig {
            raft: Config {
                election_timeout: Duration::from_millis(self.election_timeout),
                heartbeat_interval: Duration::from_millis(self.heartbeat_interval),
                pre_vote: self.pre_vote,
                check_quorum: true,
                clock_drift: Duration::from_millis(self.clock_drift),
                quiesce_after: self.quiesce_after,
                max_append_bytes: self.max_append_bytes,
                max_append_entries: self.max_append_entries,
                max_inflight_appends: self.max_inflight_appends,
                max_inflight_bytes: self.max_inflight_bytes,
                max_uncommitted_bytes: self.max_uncommitted_bytes,
                cache_bytes: self.cache_bytes,
                max_pending_reads: self.max_pending_reads,
                ..default.raft
            },
            commit_zones: if self.zones { 2 } else { 0 },
            max_group_commands: self.max_group_commands,
            max_queued_commands: self.max_queued_commands,
            max_inflight_groups: self.max_inflight_groups,
            max_log_reads: self.max_log_reads,
            max_log_read_bytes: self.max_log_read_bytes,
            retained_entries: self.retained_entries,
            applied_hint_entries: self.applied_hint_entries,
            notice_time: Duration::from_millis(self.notice_time),
            ..default
        }
    }
}

/// Returns the zone of a node. The first zone contains a majority in clusters of three and five nodes, so a majority
/// alone does not span two zones.
pub(crate) fn zone_of(node: NodeId) -> Option<&'static str> {
    match node.0 {
        1 | 2 | 5 => Some("a"),
        3 | 4 => Some("b"),
        6 => None,
        _ => Some("c"),
    }
}
