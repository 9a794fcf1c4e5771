//! Compares this node's clock with the voters' clocks, and reports the result (docs/operators/clocks.md).
//!
//! A group's *log time* is the timestamp of its latest entry. It normally never decreases, so a leader with a fast
//! clock leaves it in the future. A node *holds* its time when it ignores a jump of its system clock.

pub(super) mod rewind;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use coracle_client::{Check, ClockInfo, TimeAhead};
use coracle_driver::features::Feature;
use coracle_driver::timekeeper::{ClockPeers, ClockStatus, INTERVAL};
use coracle_driver::{Event, Unfit};
use coracle_proto::{GroupId, NodeId};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};
use tracing::{info, warn};

use crate::metrics::Metrics;
use crate::server::cluster::ClusterView;
use crate::server::components::Components;
use crate::server::consensus::Inbox;
use crate::server::consensus::eligibility::LeaderEligibility;
use crate::server::peers::Peers;
use crate::server::rpc::request;
use crate::server::settings::Settings;
use crate::server::time::NANOS_PER_MILLI;

/// The timeout for reading a peer's clock.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);

/// The shortest pause between two rounds, and the pause while commands wait for the first answer.
const MIN_INTERVAL: Duration = Duration::from_millis(25);

/// The most recently reported clock state.
#[derive(Debug)]
struct LoggedState {
    standing: ClockStatus,
    is_log_ahead: bool,
}

/// Compares this node's clock with its peers' clocks.
#[derive(Debug)]
pub(crate) struct Clocks {
    cluster: Arc<ClusterView>,
    inbox: Inbox,
    peers: Arc<Peers>,
    eligibility: Arc<LeaderEligibility>,
    settings: Arc<Settings>,
    metrics: Arc<Metrics>,
}

impl Clocks {
    pub(crate) fn new(parts: &Components) -> Arc<Self> {
        Arc::new(Self {
            cluster: Arc::clone(&parts.cluster),
            inbox: parts.inbox.clone(),
            peers: Arc::clone(&parts.peers),
            eligibility: Arc::clone(&parts.eligibility),
            settings: Arc::clone(&parts.settings),
            metrics: Arc::clone(&parts.metrics),
        })
    }

    /// Compares clocks until the node stops. The caller must have sent [`Event::Comparing`] to consensus.
    pub(crate) async fn compare_clocks(self: Arc<Self>) {
        let time = &self.cluster.time;
        let mut logged_state = LoggedState {
            standing: ClockStatus::Comparing,
            is_log_ahead: false,
        };
        loop {
            let mut answers = self.request_peer_times().await;
            self.log_clock_status(&mut logged_state);
            while answers.join_next().await.is_some() {
                self.log_clock_status(&mut logged_state);
            }
            sleep(MIN_INTERVAL).await;
            if logged_state.standing != ClockStatus::Comparing {
                self.log_groups_ahead(&mut logged_state);
                let _or_due = timeout(INTERVAL - MIN_INTERVAL, time.changed.notified()).await;
            }
        }
    }

    async fn request_peer_times(&self) -> JoinSet<()> {
        let mut answers = JoinSet::new();
        let Some(peer_set) = self.clock_peers().await else {
            return answers;
        };
        let time = &self.cluster.time;
        for node in time.with(|keeper, now| keeper.poll(now, peer_set)) {
            let (peers, time) = (Arc::clone(&self.peers), Arc::clone(time));
            answers.spawn(async move {
                let sent_at = time.with(|_, now| now.monotonic);
                let answer = peers.request(node, request::Clock, Instant::now() + ANSWER_TIMEOUT);
                if let Ok(response) = answer.await {
                    time.with(|keeper, now| keeper.heard(now, node, sent_at, response));
                }
            });
        }
        answers
    }

    async fn clock_peers(&self) -> Option<ClockPeers> {
        // Ask consensus, because the worker's membership is stale while it replays the log.
        let system = self.inbox.system_status().await??;
        let voters = system.raft.configuration.voters.iter();
        let voters: BTreeSet<NodeId> = voters.map(|voter| voter.node).collect();
        let voters_where = |predicate: fn(Option<bool>) -> bool| {
            let voters = voters.iter().copied();
            voters
                .filter(|voter| predicate(self.compares(*voter)))
                .collect()
        };
        let directory = self.cluster.workers.get(GroupId::SYSTEM);
        Some(ClockPeers {
            connected: voters_where(|compares| compares.is_some()),
            older: voters_where(|compares| compares == Some(false)),
            has_leader: system.raft.leader.is_some(),
            logged: directory.map_or(0, |status| status.totals.time),
            voters,
        })
    }

    /// Returns whether `node` supports clock requests, or `None` if it is not connected.
    pub(crate) fn compares(&self, node: NodeId) -> Option<bool> {
        let features = self.peers.introduction(node)?.features;
        Some(features.contains(Feature::Clocks.name()))
    }

    fn log_clock_status(&self, logged_state: &mut LoggedState) {
        let reading = self.cluster.time.read();
        let is_wrong = reading.standing == ClockStatus::Wrong;
        let detail = is_wrong.then(|| reading.to_string());
        self.eligibility.set(Unfit::Clock, detail);
        let metrics = &self.metrics.clock;
        metrics.update(reading.standing, reading.offset_seconds());
        match (logged_state.standing, reading.standing) {
            (before, now) if before == now => return,
            (_, ClockStatus::Held) => warn!("ignoring a jump of the system clock: {reading}"),
            (ClockStatus::Held, ClockStatus::Trusted) => {
                info!("this node is using its system clock again")
            }
            _ => {}
        }
        logged_state.standing = reading.standing;
        self.inbox.push(Event::Comparing(false));
        self.cluster.changes.notify();
    }

    fn log_groups_ahead(&self, logged_state: &mut LoggedState) {
        let ahead = self.ahead_of(self.cluster.time.now());
        let max_seconds_ahead = ahead.iter().map(|group| group.ahead_ms / 1000).max();
        self.metrics
            .clock
            .log_ahead
            .set(max_seconds_ahead.unwrap_or(0) as f64);
        if let Some(seconds) = max_seconds_ahead.filter(|_| !logged_state.is_log_ahead) {
            let groups = ahead.len();
            warn!(
                groups,
                seconds,
                "the time of some groups is ahead of the system clocks and has stopped advancing: see `coracle \
                 time rewind`"
            );
        }
        logged_state.is_log_ahead = max_seconds_ahead.is_some();
    }

    /// Returns the local groups whose log time is far ahead of `time`.
    fn ahead_of(&self, time: u64) -> Vec<TimeAhead> {
        let later = self.cluster.workers.later_than(self.far_ahead_of(time));
        let ahead = later.into_iter();
        let ahead = ahead.filter_map(|(group, logged)| self.time_ahead(group, logged - time));
        ahead.collect()
    }

    /// Returns the latest reading that a correct clock may have at `time`.
    pub(crate) fn far_ahead_of(&self, time: u64) -> u64 {
        time.saturating_add(self.settings.file.clock.max_offset_ms * NANOS_PER_MILLI)
    }

    /// Describes a group that is `offset_nanos` nanoseconds ahead. Returns `None` for a removed fsm.
    pub(crate) fn time_ahead(&self, group: GroupId, offset_nanos: u64) -> Option<TimeAhead> {
        let fsm = match group {
            GroupId::SYSTEM => None,
            _ => Some(self.cluster.directory().fsm_of(group)?.0.to_owned()),
        };
        Some(TimeAhead::new(fsm, offset_nanos / NANOS_PER_MILLI))
    }

    /// Returns the clock information for `status`, or `None` if there is no problem.
    pub(crate) fn clock_info(&self) -> Option<ClockInfo> {
        let reading = self.cluster.time.read();
        let mut info = ClockInfo::default();
        let standing = match reading.standing {
            ClockStatus::Comparing => "comparing",
            ClockStatus::Trusted => "trusted",
            ClockStatus::Wrong => "wrong",
            ClockStatus::Held => "held",
        };
        (info.standing, info.detail) = (standing.to_owned(), reading.to_string());
        info.clock_ms = reading.clock / NANOS_PER_MILLI;
        info.time_ms = reading.time / NANOS_PER_MILLI;
        if reading.standing != ClockStatus::Comparing {
            info.ahead = self.ahead_of(reading.time);
        }
        (reading.standing != ClockStatus::Trusted || !info.ahead.is_empty()).then_some(info)
    }

    /// Returns a failing `/readyz` check while the first comparison runs. A wrong clock fails the fitness check
    /// instead.
    pub(crate) fn clock_check(&self) -> Option<Check> {
        let reading = self.cluster.time.read();
        (reading.standing == ClockStatus::Comparing).then(|| Check {
            name: Unfit::Clock.name().to_owned(),
            ok: false,
            detail: Some(reading.to_string()),
        })
    }
}
