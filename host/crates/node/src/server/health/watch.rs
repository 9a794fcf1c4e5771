//! Polls leaders for their read index, for [`lag`](crate::server::cluster::lag). Only groups with activity are polled,
//! because a request wakes a quiescent group.
//!
//! A group is *quiescent* if it is idle and has stopped sending heartbeats.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use coracle_driver::directory::{DEFAULT_TENANT, tenant_of};
use coracle_proto::{GroupId, Index, NodeId};
use futures_util::{StreamExt as _, stream};
use tokio::time::{Instant, sleep};

use crate::server::cluster::ClusterView;
use crate::server::cluster::lag::loads;
use crate::server::cluster::work_list::WorkList;
use crate::server::cluster::workers::Subscriber;
use crate::server::components::Components;
use crate::server::consensus::Inbox;
use crate::server::peers::Peers;
use crate::server::replicas::Replicas;
use crate::server::rpc::request;
use crate::server::settings::Settings;

/// The pause between two rounds, and the shorter one while a replica waits for its first answer.
const ROUND_INTERVAL: Duration = Duration::from_secs(1);
const STARTUP_INTERVAL: Duration = Duration::from_millis(50);

/// How long a leader may take to answer.
const READ_POINT_TIMEOUT: Duration = Duration::from_secs(1);

/// The maximum number of concurrent polls. `MAX_POLLS_PER_ROUND` limits the repeat polls per round.
const MAX_CONCURRENT_POLLS: usize = 32;
const MAX_POLLS_PER_ROUND: usize = 64;

/// The maximum number of groups checked for quiescence at once. Consensus is blocked during the check.
const MAX_QUIESCENCE_CHECKS: usize = 1024;

/// The number of election timeouts to wait for a group's leader after startup. Without a leader, no other node is
/// better off, so the replica's own log is used.
const LEADERLESS_TIMEOUTS: u32 = 5;

/// The replica's applied index, the leader and the term at the last successful poll.
type PolledPosition = (Index, NodeId, Option<u64>);

/// Finds out which replicas here are behind.
#[derive(Debug)]
pub(crate) struct Watcher {
    node: NodeId,
    cluster: Arc<ClusterView>,
    inbox: Inbox,
    peers: Arc<Peers>,
    replicas: Arc<Replicas>,
    settings: Arc<Settings>,
}

impl Watcher {
    pub(crate) fn new(parts: &Components) -> Arc<Self> {
        Arc::new(Self {
            node: parts.node,
            cluster: Arc::clone(&parts.cluster),
            inbox: parts.inbox.clone(),
            peers: Arc::clone(&parts.peers),
            replicas: Arc::clone(&parts.replicas),
            settings: Arc::clone(&parts.settings),
        })
    }

    /// Watches until the node stops.
    pub(crate) async fn run(self: Arc<Self>) {
        while !self.cluster.contact.is_recent() {
            sleep(STARTUP_INTERVAL).await;
        }
        let kinds = [(false, Subscriber::OwnLag), (true, Subscriber::TenantLag)];
        let mut watches = kinds.map(|(of_tenants, subscriber)| Watch {
            watcher: &self,
            of_tenants,
            work_list: WorkList::new(subscriber),
            seen: BTreeMap::new(),
            next: GroupId::SYSTEM,
        });
        let groups = watches.each_mut().map(Watch::groups);
        self.cluster.lag.begin(groups.into_iter().flatten());
        // Run separately, so that a tenant's slow fsms do not delay `/readyz`.
        let [own, tenants] = watches;
        tokio::join!(own.run(), tenants.run());
    }

    /// Polls a group's leader for a read index, which the leader returns once it has applied that index.
    async fn poll_leader(
        &self,
        group: GroupId,
        seen: PolledPosition,
    ) -> Option<(GroupId, PolledPosition)> {
        let (leader, deadline) = (seen.1, Instant::now() + READ_POINT_TIMEOUT);
        let point = request::ReadPoint {
            group,
            lease: false,
        };
        let answer = match leader == self.node {
            true => self.replicas.read_point_here(point, deadline).await,
            false => self.peers.request(leader, point, deadline).await,
        };
        let index = answer.ok()?;
        let applied = self.cluster.workers.get(group)?.applied;
        self.cluster
            .lag
            .confirm(group, (index, applied), Instant::now());
        Some((group, seen))
    }

    /// Returns the position that the leader of each quiescent group announced when the group went quiet.
    async fn quiescent_positions(&self, groups: &[GroupId]) -> Vec<(GroupId, PolledPosition)> {
        let mut followed = groups.to_vec();
        followed.retain(|group| !self.cluster.leaders.is_local(*group));
        followed.truncate(MAX_QUIESCENCE_CHECKS);
        let found = self.inbox.inspect(move |node| {
            let announced = |group: GroupId| -> Option<(GroupId, PolledPosition)> {
                let raft = node.status(group)?.raft;
                let seen = (raft.commit, raft.leader?.node, Some(raft.hard_state.term));
                raft.quiet.then_some((group, seen))
            };
            followed
                .into_iter()
                .filter_map(announced)
                .collect::<Vec<_>>()
        });
        found.await.unwrap_or_default()
    }

    async fn confirm_from_local_log(&self, group: GroupId) {
        let Some(status) = self.inbox.inspect(move |node| node.status(group)).await else {
            return;
        };
        let (commit, applied) =
            status.map_or((0, 0), |status| (status.raft.commit, status.applied));
        if commit == 0 {
            self.cluster.lag.mark_loaded(group);
        }
        self.cluster
            .lag
            .confirm(group, (commit, applied), Instant::now());
    }
}

struct Watch<'a> {
    watcher: &'a Watcher,
    of_tenants: bool,
    /// The groups to poll. A group remains until its leader has answered.
    work_list: WorkList,
    seen: BTreeMap<GroupId, PolledPosition>,
    /// The group at which the next round starts, if the polls do not fit into one round.
    next: GroupId,
}

impl Watch<'_> {
    /// Returns the groups on the work list that should run here, in polling order.
    fn groups(&mut self) -> Vec<GroupId> {
        let cluster = &self.watcher.cluster;
        let directory = self.work_list.update(cluster);
        self.work_list.groups.retain(|group| {
            let is_watched = match directory.fsm_of(*group) {
                Some((name, fsm)) => {
                    (tenant_of(name) != DEFAULT_TENANT) == self.of_tenants
                        && cluster.is_placed_here(&directory, fsm)
                }
                None => *group == GroupId::SYSTEM && !self.of_tenants,
            };
            if !is_watched {
                self.seen.remove(group);
            }
            is_watched
        });
        let (open, next) = (&self.work_list.groups, self.next);
        let in_turn = open.range(next..).chain(open.range(..next));
        in_turn.copied().collect()
    }

    async fn run(mut self) {
        let (watcher, lag) = (self.watcher, &self.watcher.cluster.lag);
        let give_up =
            Instant::now() + watcher.settings.get().raft.election_timeout() * LEADERLESS_TIMEOUTS;
        loop {
            let groups = self.groups();
            // Skip quiescent groups, or polling would keep waking them for minutes after a burst across many fsms.
            if groups.len() > MAX_POLLS_PER_ROUND {
                let silent = watcher.quiescent_positions(&groups).await;
                self.seen.extend(silent);
            }
            let asked = stream::iter(self.questions(&groups));
            let asked = asked.map(|(group, seen)| watcher.poll_leader(group, seen));
            let answered: Vec<_> = asked.buffer_unordered(MAX_CONCURRENT_POLLS).collect().await;
            self.seen.extend(answered.into_iter().flatten());
            let mut pause = ROUND_INTERVAL;
            for group in groups
                .into_iter()
                .filter(|group| lag.is_unconfirmed(*group))
            {
                match Instant::now() < give_up {
                    true => pause = STARTUP_INTERVAL,
                    false => watcher.confirm_from_local_log(group).await,
                }
            }
            sleep(pause).await;
        }
    }

    /// Returns this round's polls, and removes the groups that need none from the work list.
    fn questions(&mut self, groups: &[GroupId]) -> Vec<(GroupId, PolledPosition)> {
        let cluster = &self.watcher.cluster;
        let (mut first, mut again) = (Vec::new(), Vec::new());
        for &group in groups {
            let Some(status) = cluster.workers.get(group) else {
                continue;
            };
            let loads = loads(&status) && !cluster.awaits_restore(&status);
            if !loads {
                cluster.lag.mark_loaded(group);
            }
            let Some(leader) = cluster.leaders.get(group) else {
                continue;
            };
            let seen = (status.applied, leader, cluster.leaders.term(group));
            if cluster.lag.is_unconfirmed(group) {
                first.push((group, seen));
            } else if leader != cluster.node && (loads || self.seen.get(&group) != Some(&seen)) {
                again.push((group, seen));
            }
        }
        let open = &mut self.work_list.groups;
        open.retain(|group| cluster.lag.is_unconfirmed(*group));
        open.extend(again.iter().map(|(group, _)| *group));
        if let Some((group, _)) = again.get(MAX_POLLS_PER_ROUND) {
            self.next = *group;
        }
        first.extend(again.into_iter().take(MAX_POLLS_PER_ROUND));
        first
    }
}
