//! Spreads the leaders of fsms over the nodes: when an operator asks, and when a node is back.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use coracle_client::{Moved, NotMoved, Spread};
use coracle_driver::directory::DirectoryState;
use coracle_driver::fsm::WorkerState;
use coracle_driver::steward::{self, Led, Move};
use coracle_proto::NodeId;
use tokio::task::JoinSet;
use tokio::time::{Duration, Instant, sleep};
use tracing::info;

use crate::server::consensus::Inbox;
use crate::server::consensus::fitness::Fitness;
use crate::server::health::Monitor;
use crate::server::known::Known;
use crate::server::leadership::Leaderships;
use crate::server::parts::Parts;
use crate::server::settings::Settings;

/// Transfers under way at once: while one is, its group takes no writes.
const TRANSFERS_AT_ONCE: usize = 4;

/// Between two looks whether this node is back, or leads what it cannot run yet.
const LOOK: Duration = Duration::from_millis(500);

/// For the transfers of one round that nobody has asked for.
const ROUND_TIME: Duration = Duration::from_secs(60);

/// Rounds after one absence, each after twice the pause: replicas that were not ready may be by then.
const MAX_ROUNDS: u32 = 6;

/// Keeps the leaders of fsms spread over the nodes.
#[derive(Debug)]
pub(crate) struct Spreader {
    node: NodeId,
    known: Arc<Known>,
    inbox: Inbox,
    fitness: Arc<Fitness>,
    settings: Arc<Settings>,
    monitor: Arc<Monitor>,
    leaderships: Arc<Leaderships>,
}

impl Spreader {
    pub(crate) fn new(
        parts: &Parts,
        monitor: &Arc<Monitor>,
        leaderships: &Arc<Leaderships>,
    ) -> Arc<Self> {
        Arc::new(Self {
            node: parts.node,
            known: Arc::clone(&parts.known),
            inbox: parts.inbox.clone(),
            fitness: Arc::clone(&parts.fitness),
            settings: Arc::clone(&parts.settings),
            monitor: Arc::clone(monitor),
            leaderships: Arc::clone(leaderships),
        })
    }

    /// Moves leaderships until no node leads two more groups than another that could lead one of
    /// them.
    pub(crate) async fn spread_leaders(self: &Arc<Self>, deadline: Instant) -> Spread {
        let directory = self.known.directory();
        let survey = self.monitor.survey(deadline).await;
        let mut drained: BTreeSet<_> = self.known.all_nodes().into_iter().collect();
        drained.retain(|node| survey.get(node).is_none_or(|it| it.unwilling));
        // They are counted from this list at the end, for this node may not know a group's new leader by then.
        let led = self.led_fsms(&directory);
        // A transfer to a replica that cannot take over would hold the group's commands up.
        let is_ready = |step: &Move| {
            survey
                .get(&step.to)
                .is_some_and(|it| it.could_lead(step.group))
        };
        let moves = steward::spread(&directory, &drained, &led);
        let (moves, early): (Vec<_>, Vec<_>) = moves.into_iter().partition(is_ready);
        let early = early.into_iter().map(|step| NotMoved {
            reason: format!("{} is not ready to lead it", step.to),
            fsm: step.fsm,
        });
        let mut spread = Spread {
            leaders: BTreeMap::new(),
            moved: Vec::new(),
            failed: early.collect(),
        };
        for few in moves.chunks(TRANSFERS_AT_ONCE) {
            let mut transfers = JoinSet::new();
            for step in few.iter().cloned() {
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
        for led in led {
            let moved = spread.moved.iter().find(|moved| moved.fsm == led.fsm);
            let leader = moved.map_or(led.leader.0, |moved| moved.to);
            *spread.leaders.entry(leader).or_default() += 1;
        }
        spread
    }

    /// Spreads the leaders whenever this node is back: after its start, a drain, or a time in which it was unfit or cut
    /// off. At other times they stay where elections and operators have put them.
    pub(crate) async fn spread_after_absence(self: Arc<Self>) {
        let settle = Duration::from_millis(self.settings.file.raft.spread_after_ms);
        let is_away = || self.fitness.is_unwilling() || !self.known.is_in_touch();
        while !settle.is_zero() {
            while is_away() {
                sleep(LOOK).await;
            }
            // In a new cluster there is nothing to get back.
            let rounds = if self.known.directory().fsms.iter().next().is_none() {
                0
            } else {
                MAX_ROUNDS
            };
            // Nodes that have started together take turns.
            let before = self
                .known
                .all_nodes()
                .iter()
                .filter(|it| **it < self.node)
                .count();
            sleep(LOOK * before as u32).await;
            for round in 0..rounds {
                sleep(settle.saturating_mul(1 << round)).await;
                let spread = self.spread_leaders(Instant::now() + ROUND_TIME).await;
                if !spread.moved.is_empty() {
                    info!(
                        moved = spread.moved.len(),
                        "leaders were spread over the nodes"
                    );
                }
                if spread.failed.is_empty() && self.knows_its_place() {
                    break;
                }
            }
            while !is_away() {
                sleep(LOOK).await;
            }
        }
    }

    /// Whether this node has all the votes that it is to have, and knows the leaders of their groups.
    fn knows_its_place(&self) -> bool {
        let directory = self.known.directory();
        let is_staged = directory
            .members
            .nodes
            .get(&self.node)
            .is_some_and(|it| it.staged.is_some());
        let mut fsms = directory
            .fsms
            .values()
            .filter(|fsm| directory.wanted(fsm).voters.contains(&self.node));
        !is_staged
            && fsms.all(|fsm| {
                let worker = self.known.worker(fsm.group);
                let votes = worker.is_some_and(|it| {
                    it.configuration
                        .voters
                        .iter()
                        .any(|id| id.node == self.node)
                });
                votes && self.known.leader(fsm.group).is_some()
            })
    }

    /// An fsm stands still while its leader compiles the plugin, as after an upgrade of the program. Another may have it.
    pub(crate) async fn hand_over_while_compiling(self: Arc<Self>) {
        let mut before = BTreeSet::new();
        loop {
            sleep(LOOK).await;
            let mut waiting = self.known.led_workers();
            waiting.retain(|it| matches!(it.state, WorkerState::WaitingForPlugin { .. }));
            let now = waiting.iter().map(|it| it.group).collect();
            // Code that was compiled before is loaded in a moment.
            waiting.retain(|it| before.contains(&it.group));
            before = now;
            if waiting.is_empty() {
                continue;
            }
            let survey = self.monitor.survey(Instant::now() + LOOK).await;
            for group in waiting.iter().map(|it| it.group) {
                let status = self.inbox.status(group).await;
                let Some(set) = status.map(|it| it.raft.configuration) else {
                    continue;
                };
                let mut able = set.voters.difference(&set.witnesses).map(|it| it.node);
                if let Some(to) =
                    able.find(|it| survey.get(it).is_some_and(|it| it.could_lead(group)))
                {
                    let handed = self
                        .leaderships
                        .transfer_here(group, Some(to), Instant::now() + ROUND_TIME)
                        .await;
                    info!(%group, %to, done = handed.is_ok(), "handing over: the plugin is not compiled here yet");
                }
            }
        }
    }

    /// The groups of fsms whose leader this node knows.
    fn led_fsms(&self, directory: &DirectoryState) -> Vec<Led> {
        let fsms = directory.fsms.iter().filter(|(_, fsm)| !fsm.retiring);
        let led = fsms.filter_map(|(name, fsm)| {
            Some(Led {
                fsm: name.clone(),
                group: fsm.group,
                leader: self.known.leader(fsm.group)?,
                configuration: self.known.worker(fsm.group)?.configuration.clone(),
            })
        });
        led.collect()
    }
}
