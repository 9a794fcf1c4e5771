//! Metrics for Raft consensus.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::PoisonError;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use coracle_proto::Role;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::Histogram;

use super::catalogue::{Catalogue, Fraction, Histograms, set};
use super::labels::{Dir, Direction, Ended, Fsm, FsmPeer, FsmRole, Result, Thread};
use super::{GroupSample, NodeSample};

/// The minimum window over which a thread's load is measured.
const LOAD_WINDOW: Duration = Duration::from_secs(1);

/// Threads whose load is shown.
const THREADS: [&str; 2] = ["consensus", "log"];

/// Consensus.
#[derive(Debug)]
pub(crate) struct Raft {
    has_leader: Family<Fsm, Gauge>,
    is_leader: Family<Fsm, Gauge>,
    role: Family<FsmRole, Gauge>,
    term: Family<Fsm, Gauge>,
    commit: Family<Fsm, Gauge>,
    applied: Family<Fsm, Gauge>,
    last: Family<Fsm, Gauge>,
    pending: Family<Fsm, Gauge>,
    matched: Family<FsmPeer, Gauge>,
    lag: Family<FsmPeer, Gauge>,
    inflight: Family<FsmPeer, Gauge>,
    uncommitted: Family<Fsm, Gauge>,
    tolerance: Family<Fsm, Gauge>,
    groups: Gauge,
    quiet: Gauge,
    omitted: Gauge,
    load: Family<Thread, Fraction>,
    busy: [Busy; 2],
    measured: Mutex<(Instant, [u64; 2])>,
    proposals: Family<Result, Counter>,
    snapshot_times: Histograms<Dir>,
    snapshot_bytes: Family<Dir, Counter>,
    snapshots: Family<Dir, Gauge>,
    /// Changes of a group's known leader.
    pub(crate) leader_changes: Counter,
    /// Elections won by this node.
    pub(crate) elections_won: Counter,
    /// Committed changes of a group's configuration.
    pub(crate) config_changes: Counter,
    /// The time from a proposal to its outcome.
    pub(crate) commit_latency: Histogram,
    /// The time until a read's index is confirmed and applied.
    pub(crate) read_index: Histogram,
}

/// Nanoseconds for which a thread was busy.
#[derive(Debug, Default)]
pub(crate) struct Busy(AtomicU64);

impl Busy {
    /// Adds the time since `began`.
    pub(crate) fn since(&self, began: Instant) {
        let nanos = u64::try_from(began.elapsed().as_nanos()).unwrap_or(u64::MAX);
        self.0.fetch_add(nanos, Ordering::Relaxed);
    }
}

impl Raft {
    pub(super) fn new(c: &mut Catalogue) -> Self {
        let raft = Self {
            has_leader: c.gauges("raft_has_leader", "1 if a leader of the group is known"),
            is_leader: c.gauges("raft_is_leader", "1 if this node leads the group"),
            role: c.gauges("raft_role", "1 for the role this node has in the group"),
            term: c.gauges("raft_term", "The group's term"),
            commit: c.gauges("raft_commit_index", "Last committed index"),
            applied: c.gauges("raft_applied_index", "Last index applied on this node"),
            last: c.gauges("raft_last_log_index", "Last index in this node's log"),
            pending: c.gauges(
                "raft_proposals_pending",
                "Commands that wait to be proposed",
            ),
            matched: c.gauges(
                "raft_peer_match_index",
                "Last log index known to be replicated to the peer",
            ),
            lag: c.gauges(
                "raft_peer_lag_entries",
                "Log entries by which the peer lags behind the leader",
            ),
            inflight: c.gauges(
                "raft_peer_inflight",
                "Unacknowledged append messages to the peer",
            ),
            uncommitted: c.gauges(
                "raft_uncommitted_bytes",
                "Bytes of a leader's log that are not committed",
            ),
            tolerance: c.gauges(
                "raft_quorum_tolerance",
                "Additional voter failures that the group can tolerate",
            ),
            groups: c.gauge("raft_groups", "Raft groups on this node"),
            quiet: c.gauge(
                "raft_groups_quiet",
                "Idle Raft groups that have stopped sending heartbeats",
            ),
            omitted: c.gauge(
                "metrics_fsms_omitted",
                "Groups without their own series because metrics.max_fsms is exceeded",
            ),
            load: c.fractions(
                "raft_thread_saturation_ratio",
                "Fraction of the time since the last scrape for which a thread was busy",
            ),
            busy: <[Busy; 2]>::default(),
            measured: Mutex::new((Instant::now(), [0; 2])),
            proposals: c.counters("raft_proposals", "Proposals made on this node, by result"),
            snapshot_times: c.timed("raft_snapshot_seconds", "Time to transfer one snapshot"),
            snapshot_bytes: c.counters("raft_snapshot_bytes", "Bytes of snapshots transferred"),
            snapshots: c.gauges("raft_snapshot_inflight", "Snapshot transfers in progress"),
            leader_changes: c.counter(
                "raft_leader_changes",
                "Leader changes observed by this node",
            ),
            elections_won: c.counter("raft_elections_won", "Elections won by this node"),
            config_changes: c.counter(
                "raft_config_changes",
                "Committed changes of a group's configuration",
            ),
            commit_latency: c.seconds(
                "raft_commit_latency_seconds",
                "Time from a proposal at the leader to its outcome",
            ),
            read_index: c.seconds(
                "raft_read_index_seconds",
                "Time until a read's index is confirmed and applied",
            ),
        };
        for result in Ended::ALL {
            drop(raft.proposals.get_or_create(&Result { result }));
        }
        for dir in [Direction::Sent, Direction::Received] {
            drop(raft.snapshot_times.get_or_create(&Dir { dir }));
            drop(raft.snapshot_bytes.get_or_create(&Dir { dir }));
            drop(raft.snapshots.get_or_create(&Dir { dir }));
        }
        raft
    }

    /// Returns the consensus thread's busy-time counter.
    pub(crate) fn consensus_thread(&self) -> &Busy {
        &self.busy[0]
    }

    /// Returns the log thread's busy-time counter.
    pub(crate) fn log_thread(&self) -> &Busy {
        &self.busy[1]
    }

    /// Counts the commands of a completed proposal.
    pub(crate) fn proposed(&self, ended: Ended, commands: usize) {
        self.proposals
            .get_or_create(&Result { result: ended })
            .inc_by(commands as u64);
    }

    /// Records the start of a snapshot transfer.
    pub(crate) fn snapshot_begins(&self, dir: Direction) {
        self.snapshots.get_or_create(&Dir { dir }).inc();
    }

    /// Records the end of a snapshot transfer. `bytes` is `None` if it failed.
    pub(crate) fn snapshot_ends(&self, dir: Direction, began: Instant, bytes: Option<u64>) {
        self.snapshots.get_or_create(&Dir { dir }).dec();
        if let Some(bytes) = bytes {
            self.snapshot_bytes
                .get_or_create(&Dir { dir })
                .inc_by(bytes);
            self.snapshot_times
                .get_or_create(&Dir { dir })
                .observe(began.elapsed().as_secs_f64());
        }
    }

    pub(super) fn update(&self, sample: &NodeSample) {
        self.clear();
        for group in &sample.groups {
            self.update_group(group);
        }
        let count = |n: usize| i64::try_from(n).unwrap_or(i64::MAX);
        self.groups.set(count(sample.hosted));
        self.quiet.set(count(sample.quiet));
        self.omitted
            .set(count(sample.hosted.saturating_sub(sample.groups.len())));
        self.update_load();
    }

    fn clear(&self) {
        for family in [
            &self.has_leader,
            &self.is_leader,
            &self.term,
            &self.commit,
            &self.applied,
            &self.last,
            &self.pending,
            &self.tolerance,
            &self.uncommitted,
        ] {
            family.clear();
        }
        self.role.clear();
        self.matched.clear();
        self.lag.clear();
        self.inflight.clear();
    }

    fn update_group(&self, group: &GroupSample) {
        let fsm = Fsm {
            fsm: group.fsm.clone(),
        };
        let status = &group.status;
        let raft = &status.raft;
        set(&self.has_leader, &fsm, u64::from(raft.leader.is_some()));
        set(&self.is_leader, &fsm, u64::from(raft.role == Role::Leader));
        set(&self.term, &fsm, raft.hard_state.term);
        set(&self.commit, &fsm, raft.commit);
        set(&self.applied, &fsm, status.applied);
        set(&self.last, &fsm, raft.last.index);
        set(&self.pending, &fsm, status.queued as u64);
        for role in [
            Role::Follower,
            Role::PreCandidate,
            Role::Candidate,
            Role::Leader,
        ] {
            let labels = FsmRole {
                fsm: group.fsm.clone(),
                role: word(role),
            };
            set(&self.role, &labels, u64::from(role == raft.role));
        }
        if raft.role == Role::Leader {
            self.update_followers(group, &fsm);
        }
    }

    fn update_followers(&self, group: &GroupSample, fsm: &Fsm) {
        let raft = &group.status.raft;
        let mut peers = BTreeMap::new();
        for peer in &raft.peers {
            peers.insert(peer.id.node.0, raft.last.index.saturating_sub(peer.matched));
            let labels = FsmPeer {
                fsm: group.fsm.clone(),
                peer: peer.id.node.0,
            };
            set(&self.matched, &labels, peer.matched);
            set(&self.inflight, &labels, peer.inflight_appends as u64);
        }
        for (peer, lag) in peers {
            let fsm = group.fsm.clone();
            set(&self.lag, &FsmPeer { fsm, peer }, lag);
        }
        set(&self.uncommitted, fsm, raft.uncommitted_bytes as u64);
        set(&self.tolerance, fsm, group.tolerance);
    }

    fn update_load(&self) {
        let mut measured = self.measured.lock().unwrap_or_else(PoisonError::into_inner);
        let (since, before) = *measured;
        let elapsed = since.elapsed();
        let known = self.load.get(&Thread { thread: THREADS[0] }).is_some();
        if elapsed < LOAD_WINDOW && known {
            return;
        }
        let now = [0, 1].map(|i: usize| self.busy[i].0.load(Ordering::Relaxed));
        for (i, thread) in THREADS.into_iter().enumerate() {
            let busy = now[i].saturating_sub(before[i]) as f64;
            let share = busy / (elapsed.as_nanos() as f64).max(1.0);
            self.load
                .get_or_create(&Thread { thread })
                .set(share.min(1.0));
        }
        *measured = (Instant::now(), now);
    }
}

fn word(role: Role) -> &'static str {
    match role {
        Role::Follower => "follower",
        Role::PreCandidate => "pre_candidate",
        Role::Candidate => "candidate",
        Role::Leader => "leader",
    }
}
