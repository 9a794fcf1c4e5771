//! The settings of a node, including the limits of all its queues and loops.
//!
//! A *quiescent* group is idle and has stopped its heartbeats and election timers. A *turn* is one iteration of the
//! node's event loop. The *directory* is the cluster's replicated metadata, kept by Raft group 0.

use std::time::Duration;

use coracle_proto::{Config, GroupId, NodeId, ReplicaId};

use crate::payload::{MAX_GROUP_BYTES, MAX_GROUP_COMMANDS};

/// The maximum number of group 0's heartbeats per election timeout. Group 0 never quiesces, so its heartbeats are most
/// of an idle cluster's work.
const SYSTEM_HEARTBEATS: u32 = 4;

/// Settings of one node, the same for all its groups.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeConfig {
    /// This node.
    pub id: NodeId,
    /// The Raft settings of every replica. Each replica sets its own `group` and `id`, and group 0 never quiesces.
    pub raft: Config,
    /// The number of zones in which an entry must be durable before this node commits it. Values below 2 ignore zones.
    pub commit_zones: usize,

    /// The maximum size of a command. Larger commands are refused.
    pub max_command_bytes: usize,
    /// The maximum number of commands in an entry.
    pub max_group_commands: usize,
    /// The maximum total size of an entry's commands. A larger command gets its own entry.
    pub max_group_bytes: usize,
    /// The maximum number of queued commands per group. Further commands are refused as busy.
    pub max_queued_commands: usize,
    /// The maximum total size of queued commands per group.
    pub max_queued_bytes: usize,
    /// The maximum number of unapplied entries at a leader. Further commands are queued, and so form larger batches.
    pub max_inflight_groups: u64,
    /// The maximum time that commands wait to be batched while many others are in flight.
    pub gather_time: Duration,
    /// The maximum time that a commit notice waits to be piggybacked on an entry.
    pub notice_time: Duration,
    /// The maximum number of log reads for lagging peers per turn.
    pub max_log_reads: usize,
    /// The payload bytes read for lagging peers per turn. Further reads are deferred, so that events and timers go
    /// first.
    pub max_log_read_bytes: usize,
    /// Entries kept below the newest snapshot, so that a peer that is a little behind does not
    /// need the snapshot.
    pub retained_entries: u64,
    /// Bytes of payload kept below the newest snapshot.
    pub retained_bytes: u64,
    /// The maximum number of entries after the last checkpoint while checkpoints fail. Further commands are refused.
    pub max_tail_entries: u64,
    /// The number of applied entries between two hints of the applied index in the log.
    pub applied_hint_entries: u64,
    /// How far the time of the last entry may be ahead of this node's clock; a leader further
    /// behind refuses commands, because time would stand still for them.
    pub max_clock_lag: Duration,
    /// The minimum interval between two entries that fire an fsm's timers.
    pub timer_interval: Duration,
    /// Entries that a leader keeps below its newest snapshot for a follower that catches up from an older one.
    pub max_catch_up_entries: u64,
    /// Bytes of payload that a leader keeps for such a follower.
    pub max_catch_up_bytes: u64,
}

impl NodeConfig {
    /// Default settings for node `id`.
    pub fn new(id: NodeId) -> Self {
        Self {
            id,
            raft: Config::new(GroupId::SYSTEM, ReplicaId { node: id, born: 0 }),
            commit_zones: 0,
            max_command_bytes: 1 << 20,
            max_group_commands: MAX_GROUP_COMMANDS,
            max_group_bytes: MAX_GROUP_BYTES,
            max_queued_commands: 8192,
            max_queued_bytes: 16 << 20,
            max_inflight_groups: 256,
            gather_time: Duration::from_millis(15),
            notice_time: Duration::from_millis(2),
            max_log_reads: 16,
            max_log_read_bytes: 2 << 20,
            retained_entries: 10_000,
            retained_bytes: 16 << 20,
            max_tail_entries: 1_000_000,
            applied_hint_entries: 256,
            max_clock_lag: Duration::from_secs(24 * 3600),
            timer_interval: Duration::from_millis(5),
            max_catch_up_entries: 10_000_000,
            max_catch_up_bytes: 4 << 30,
        }
    }

    /// The settings of one replica.
    pub(super) fn replica(&self, group: GroupId, id: ReplicaId) -> Config {
        let mut config = Config {
            group,
            id,
            // Group 0 runs in full on every node.
            witnesses_born_apart: group != GroupId::SYSTEM,
            ..self.raft.clone()
        };
        if group == GroupId::SYSTEM {
            let min_interval = config.election_timeout / SYSTEM_HEARTBEATS;
            config.heartbeat_interval = config.heartbeat_interval.max(min_interval);
            config.quiesce_after = 0;
        }
        config
    }
}
