//! Checks that a replica serving watchers and waiters is current, because they interpret silence as "no events".
//!
//! A follower with a stalled disk or network cannot tell that it is missing entries. While an fsm has local readers,
//! this node therefore polls the leader's event position once a second. The poll does not wake the group.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use coracle_client::Code;
use coracle_driver::events::Start;
use coracle_driver::fsm::WorkerStatus;
use coracle_proto::{GroupId, Index};
use tokio::time::Instant;

use crate::server::cluster::ClusterView;
use crate::server::components::Components;
use crate::server::peers::{Peers, is_answer};
use crate::server::rpc::{Failure, FailureKind, request};

/// The interval at which the leader is asked, and at which a reader checks the answer.
pub(super) const PROBE_INTERVAL: Duration = Duration::from_secs(1);

/// How long the leader may be silent before readers get an error.
pub(super) const LEADER_SILENCE_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub(super) struct LivenessProbes {
    cluster: Arc<ClusterView>,
    peers: Arc<Peers>,
    groups: Mutex<BTreeMap<GroupId, Probe>>,
}

#[derive(Debug, Clone, Copy)]
struct Probe {
    probed_at: Instant,
    /// The time of the oldest unanswered poll.
    silent_since: Option<Instant>,
}

impl LivenessProbes {
    pub(super) fn new(parts: &Components) -> Arc<Self> {
        Arc::new(Self {
            cluster: Arc::clone(&parts.cluster),
            peers: Arc::clone(&parts.peers),
            groups: Mutex::default(),
        })
    }

    /// Fails if the replica lags or its leader is silent, so that the reader switches to another node.
    pub(super) fn check(self: &Arc<Self>, status: &WorkerStatus) -> Result<(), Failure> {
        let now = Instant::now();
        let silent_since = self.probe_if_due(status.group, now);
        if let Some(behind) = self.cluster.lag.lags(status, now) {
            let message = format!(
                "the replica on {} cannot serve requests: {behind}",
                self.cluster.node
            );
            return Err(Failure::not_applied(Code::Unavailable, message));
        }
        match silent_since.is_none_or(|since| now - since < LEADER_SILENCE_TIMEOUT) {
            true => Ok(()),
            false => Err(FailureKind::NoLeader.into()),
        }
    }

    /// Polls the leader if a poll is due. Returns the time of the oldest unanswered poll.
    fn probe_if_due(self: &Arc<Self>, group: GroupId, now: Instant) -> Option<Instant> {
        let mut groups = self.groups();
        // The state of a group without recent readers is stale.
        let is_recent = |probe: &Probe| now - probe.probed_at < LEADER_SILENCE_TIMEOUT;
        let silent_since = match groups.get(&group).copied().filter(is_recent) {
            Some(probe) if now - probe.probed_at < PROBE_INTERVAL => return probe.silent_since,
            Some(probe) => probe.silent_since.or(Some(now)),
            None => {
                // Prune only when adding a group, to avoid quadratic work every second.
                groups.retain(|_, probe| is_recent(probe));
                Some(now)
            }
        };
        let probed_at = now;
        groups.insert(
            group,
            Probe {
                probed_at,
                silent_since,
            },
        );
        tokio::spawn(Arc::clone(self).probe_leader(group));
        silent_since
    }

    async fn probe_leader(self: Arc<Self>, group: GroupId) -> Option<()> {
        let leader = self.cluster.leaders.get(group)?;
        if leader != self.cluster.node {
            let request = request::Events {
                group,
                start: Start::Now,
                topics: Vec::new(),
                stirred: Index::MAX,
                wait_ms: 0,
            };
            let deadline = Instant::now() + LEADER_SILENCE_TIMEOUT;
            match self.peers.request(leader, request, deadline).await {
                Ok(page) if !self.cluster.lag.is_unconfirmed(group) => {
                    let indexes = (page.next.index(), self.cluster.workers.get(group)?.applied);
                    self.cluster.lag.confirm(group, indexes, Instant::now());
                }
                Err(failure) if !is_answer(&failure) => return None,
                // If the fsm has no events, the local replica reports that to the reader.
                _ => {}
            }
        }
        self.groups().get_mut(&group)?.silent_since = None;
        Some(())
    }

    fn groups(&self) -> MutexGuard<'_, BTreeMap<GroupId, Probe>> {
        self.groups.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
