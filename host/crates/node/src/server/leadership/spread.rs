//! Spreads the leaders of fsms over the nodes: when an operator asks, when a node is back, and when replicas have
//! moved.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use coracle_client::{Moved, NotMoved, Spread};
use coracle_driver::directory::{DirectoryState, Fsm, Placement};
use coracle_driver::fsm::WorkerState;
use coracle_driver::steward::{self, LedGroup, Move};
use coracle_proto::{Configuration, GroupId, NodeId, ReplicaId};
use tokio::task::JoinSet;
use tokio::time::{Duration, Instant, sleep};
use tracing::info;

use crate::server::cluster::ClusterView;
use crate::server::components::Components;
use crate::server::consensus::Inbox;
use crate::server::consensus::eligibility::LeaderEligibility;
use crate::server::health::Monitor;
use crate::server::leadership::LeadershipManager;
use crate::server::settings::Settings;

/// The maximum number of concurrent transfers. A group accepts no writes during its transfer.
const MAX_CONCURRENT_TRANSFERS: usize = 4;

/// The interval between checks whether this node has returned, or leads an fsm that it cannot run yet.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// The timeout of one automatic round of transfers.
const ROUND_TIMEOUT: Duration = Duration::from_secs(60);

/// The minimum remaining time for starting a transfer, so that the caller still gets a report.
const MIN_TRANSFER_TIME: Duration = Duration::from_millis(250);

/// The maximum number of rounds after an absence. The delay doubles each time, giving replicas time to become ready.
const MAX_ROUNDS: u32 = 6;

/// Keeps the leaders of fsms spread over the nodes.
#[derive(Debug)]
pub(crate) struct LeaderBalancer {
    node: NodeId,
    cluster: Arc<ClusterView>,
    inbox: Inbox,
    eligibility: Arc<LeaderEligibility>,
    settings: Arc<Settings>,
    monitor: Arc<Monitor>,
    leaderships: Arc<LeadershipManager>,
}

impl LeaderBalancer {
    pub(crate) fn new(
        parts: &Components,
        monitor: &Arc<Monitor>,
        leaderships: &Arc<LeadershipManager>,
    ) -> Arc<Self> {
        Arc::new(Self {
            node: parts.node,
            cluster: Arc::clone(&parts.cluster),
            inbox: parts.inbox.clone(),
            eligibility: Arc::clone(&parts.eligibility),
            settings: Arc::clone(&parts.settings),
            monitor: Arc::clone(monitor),
            leaderships: Arc::clone(leaderships),
        })
    }

    /// Moves leaderships from busier nodes to other eligible voters, until their numbers of led groups differ by at
    /// most one.
    pub(crate) async fn spread_leaders(self: &Arc<Self>, deadline: Instant) -> Spread {
        let directory = self.cluster.directory();
        let survey = self.monitor.survey(deadline).await;
        let mut drained: BTreeSet<_> = self.cluster.nodes.fsm_hosts().into_iter().collect();
        drained.retain(|node| survey.get(node).is_none_or(|report| report.unwilling));
        // The final counts use this list, because this node may not know the new leaders by then.
        let led = self.led_fsms(&directory, deadline).await;
        // A transfer to a replica that cannot take over would hold the group's commands up.
        let is_ready = |step: &Move| {
            survey
                .get(&step.to)
                .is_some_and(|report| report.could_lead(step.group))
        };
        let moves = steward::spread(&directory, &drained, &led);
        let (moves, not_ready): (Vec<_>, Vec<_>) = moves.into_iter().partition(is_ready);
        let not_ready = not_ready.into_iter().map(|step| NotMoved {
            reason: format!("{} is not ready to lead the fsm", step.to),
            fsm: step.fsm,
        });
        let mut spread = Spread {
            leaders: BTreeMap::new(),
            moved: Vec::new(),
            failed: not_ready.collect(),
        };
        for batch in moves.chunks(MAX_CONCURRENT_TRANSFERS) {
            if Instant::now() + MIN_TRANSFER_TIME >= deadline {
                spread.failed.extend(batch.iter().map(|step| NotMoved {
                    fsm: step.fsm.clone(),
                    reason: "timed out before this transfer: spread the leaders again".to_owned(),
                }));
                continue;
            }
            let mut transfers = JoinSet::new();
            for step in batch.iter().cloned() {
                let this = Arc::clone(self);
                transfers.spawn(async move {
                    let moved = this
                        .leaderships
                        .transfer(step.group, Some(step.to), deadline)
                        .await;
                    (step, moved)
                });
            }
            while let Some(Ok((Move { fsm, from, to, .. }, result))) = transfers.join_next().await {
                let (from, to) = (from.0, to.0);
                match result {
                    Ok(_) => spread.moved.push(Moved { fsm, from, to }),
                    Err(failure) => spread.failed.push(NotMoved {
                        fsm,
                        reason: failure.to_string(),
                    }),
                }
            }
        }
        let moved: BTreeMap<_, _> = spread
            .moved
            .iter()
            .map(|moved| (moved.fsm.clone(), moved.to))
            .collect();
        for led in led {
            let leader = moved.get(&led.fsm).copied().unwrap_or(led.leader.0);
            *spread.leaders.entry(leader).or_default() += 1;
        }
        spread
    }

    /// Spreads the leaders whenever this node is back: after its start, a drain, or a time in which it was unfit or cut
    /// off. Also spreads them when the cluster has moved replicas here, which all begin as followers. At other times
    /// leaders stay where elections and operators have put them.
    pub(crate) async fn rebalance_after_restart(self: Arc<Self>) {
        let spread_delay = Duration::from_millis(self.settings.file.raft.spread_after_ms);
        let cannot_lead = || self.eligibility.is_unwilling() || !self.cluster.contact.is_recent();
        while !spread_delay.is_zero() {
            while cannot_lead() {
                sleep(CHECK_INTERVAL).await;
            }
            let moved_here = self.moved_here();
            // A new cluster has no leaderships to regain.
            let rounds = if self.cluster.directory().fsms.iter().next().is_none() {
                0
            } else {
                MAX_ROUNDS
            };
            // Delay by this node's rank, so that nodes that started together do not all rebalance at once.
            let before = self
                .cluster
                .nodes
                .fsm_hosts()
                .iter()
                .filter(|node| **node < self.node)
                .count();
            sleep(CHECK_INTERVAL * before as u32).await;
            for round in 0..rounds {
                sleep(spread_delay.saturating_mul(1 << round)).await;
                let spread = self.spread_leaders(Instant::now() + ROUND_TIMEOUT).await;
                if !spread.moved.is_empty() {
                    info!(
                        moved = spread.moved.len(),
                        "leaders were spread over the nodes"
                    );
                }
                // Verify with another round: nodes that receive replicas together may spread concurrently, using stale
                // counts.
                let is_checked = moved_here.is_empty() || spread.moved.is_empty();
                if is_checked && spread.failed.is_empty() && self.has_joined_all_groups() {
                    break;
                }
            }
            let (mut last_scan, mut scanned_index) = (Instant::now(), None);
            while !cannot_lead() {
                sleep(CHECK_INTERVAL).await;
                // Rate-limit this check, because it scans all fsms.
                let index = Some(self.cluster.latest_directory().0);
                if index != scanned_index && last_scan.elapsed() >= spread_delay {
                    (last_scan, scanned_index) = (Instant::now(), index);
                    if !self.moved_here().is_subset(&moved_here) {
                        break;
                    }
                }
            }
        }
    }

    /// The voters that the cluster has moved to this node.
    fn moved_here(&self) -> BTreeSet<(GroupId, ReplicaId)> {
        let directory = self.cluster.directory();
        let fsms = directory.fsms.values();
        let placed = fsms.filter(|fsm| matches!(fsm.placement, Placement::Replicas { .. }));
        let moved_here = placed.filter_map(|fsm| {
            let mut voters = fsm.members.as_ref()?.voters.iter();
            let own = voters.find(|voter| voter.node == self.node && voter.born > 0)?;
            Some((fsm.group, *own))
        });
        moved_here.collect()
    }

    /// Returns true if this node is a voter in every group that it should vote in, and knows their leaders.
    fn has_joined_all_groups(&self) -> bool {
        let directory = self.cluster.directory();
        let is_staged = directory
            .members
            .nodes
            .get(&self.node)
            .is_some_and(|node| node.staged.is_some());
        let mut fsms = directory
            .fsms
            .values()
            .filter(|fsm| directory.wanted(fsm).voters.contains(&self.node));
        !is_staged
            && fsms.all(|fsm| {
                let worker = self.cluster.workers.get(fsm.group);
                let votes = worker.is_some_and(|status| {
                    status
                        .configuration
                        .voters
                        .iter()
                        .any(|id| id.node == self.node)
                });
                votes && self.cluster.leaders.get(fsm.group).is_some()
            })
    }

    /// Transfers leadership to a ready peer while this node compiles an fsm's plugin, as after a Coracle upgrade. The
    /// fsm would otherwise be unavailable meanwhile.
    pub(crate) async fn hand_over_while_compiling(self: Arc<Self>) {
        let mut before = BTreeSet::new();
        loop {
            sleep(CHECK_INTERVAL).await;
            let mut waiting = self.cluster.workers.stuck();
            waiting.retain(|status| self.cluster.leaders.get(status.group) == Some(self.node));
            waiting.retain(|status| matches!(status.state, WorkerState::WaitingForPlugin { .. }));
            let now = waiting.iter().map(|status| status.group).collect();
            // Require two consecutive checks, because cached code loads quickly.
            waiting.retain(|status| before.contains(&status.group));
            before = now;
            if waiting.is_empty() {
                continue;
            }
            let survey = self.monitor.survey(Instant::now() + CHECK_INTERVAL).await;
            for group in waiting.iter().map(|status| status.group) {
                let status = self.inbox.status(group).await;
                let Some(set) = status.map(|status| status.raft.configuration) else {
                    continue;
                };
                let mut candidates = set
                    .voters
                    .difference(&set.witnesses)
                    .map(|voter| voter.node);
                if let Some(to) = candidates.find(|node| {
                    survey
                        .get(node)
                        .is_some_and(|report| report.could_lead(group))
                }) {
                    let handed = self
                        .leaderships
                        .transfer_here(group, Some(to), Instant::now() + ROUND_TIMEOUT)
                        .await;
                    info!(%group, %to, done = handed.is_ok(), "transferring leadership: the plugin is not \
                         compiled on this node yet");
                }
            }
        }
    }

    /// Returns the fsms whose leader is known locally or reported by a peer.
    async fn led_fsms(&self, directory: &DirectoryState, deadline: Instant) -> Vec<LedGroup> {
        let elsewhere = self.leaderships.led_elsewhere(deadline).await;
        let fsms = directory.fsms.iter().filter(|(_, fsm)| !fsm.retiring);
        let led = fsms.filter_map(|(name, fsm)| {
            let reported = elsewhere.get(&fsm.group).map(|(_, leader)| *leader);
            Some(LedGroup {
                fsm: name.clone(),
                group: fsm.group,
                leader: reported.or_else(|| self.cluster.leaders.get(fsm.group))?,
                configuration: self.staying_voters(directory, fsm),
            })
        });
        led.collect()
    }

    /// Returns an fsm's configuration without the departing voters, which would have to transfer leadership again.
    fn staying_voters(&self, directory: &DirectoryState, fsm: &Fsm) -> Configuration {
        let mut set = match (self.cluster.workers.get(fsm.group), &fsm.members) {
            (Some(status), _) => status.configuration.clone(),
            (None, Some(members)) => Configuration::initial(members.nodes().voters),
            (None, None) => Configuration::initial(fsm.nodes.iter().copied()),
        };
        let wanted = directory.wanted(fsm).voters;
        set.voters.retain(|voter| wanted.contains(&voter.node));
        set
    }
}
