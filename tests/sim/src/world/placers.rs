//! Polls a placer at each node that believes it leads group 0, as a host does it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use coracle_driver::directory::{DirectoryCommand, MoveReason, PlacementStep};
use coracle_driver::fsm::WorkerState;
use coracle_driver::placement::{Capacity, LOAD_BYTES, NodeReport, Placer, Space};
use coracle_driver::task::{Command, WaiterId};
use coracle_proto::{GroupId, Instant, NodeId, Role, Term};

use super::waiters::Purpose;
use super::{Action, World};
use crate::client::ClientRequest;
use crate::invariants::{Check, moves};
use crate::plan::MS;
use crate::settings::zone_of;

/// The time between two turns, in nanoseconds.
const TURN_INTERVAL: u64 = 50 * MS;

/// The time between two rounds of reports, by the placer's clock.
const REPORT_INTERVAL: Duration = Duration::from_secs(1);

/// The factor by which a placer's clock is accelerated, so that its timeouts expire during the fault phase.
const HASTY_CLOCK_FACTOR: u64 = 30;

/// The space that a node keeps free. Its disk is a multiple of this, and holds all fsms until a fault fills it.
const RESERVE: Space = Space {
    disk: 128 << 20,
    memory: 128 << 20,
};

/// The placers of a run.
#[derive(Debug, Default)]
pub(super) struct Placers {
    at: BTreeMap<NodeId, Polled>,
    /// The time at which a placer last requested a move.
    pub(super) last_move: u64,
}

#[derive(Debug, Default)]
struct Polled {
    placer: Placer,
    term: Term,
    observed: Option<Instant>,
    /// The nodes that are missing from the reports, and for how long each has been missing.
    silent: BTreeMap<NodeId, Duration>,
    reports: BTreeMap<NodeId, NodeReport>,
    /// The placer's commands that have no answer yet.
    waiters: BTreeSet<WaiterId>,
}

impl Placers {
    pub(super) fn answered(&mut self, node: NodeId, waiter: WaiterId) {
        if let Some(polled) = self.at.get_mut(&node) {
            polled.waiters.remove(&waiter);
        }
    }
}

impl World {
    pub(super) fn poll_placers(&mut self) -> Check {
        self.after(TURN_INTERVAL, Action::Place);
        self.remove_lost_nodes();
        for node in self.node_ids() {
            let known = self.placers.at.remove(&node);
            let status = self
                .running(node)
                .and_then(|running| running.node.status(GroupId::SYSTEM));
            let Some(status) = status.filter(|status| status.raft.role == Role::Leader) else {
                continue;
            };
            let term = status.raft.hard_state.term;
            let mut polled = known
                .filter(|polled| polled.term == term)
                .unwrap_or_default();
            polled.term = term;
            if self.processes[&node].paused_until <= self.now && polled.waiters.is_empty() {
                self.poll_placer(node, &mut polled)?;
            }
            self.placers.at.insert(node, polled);
        }
        Ok(())
    }

    fn poll_placer(&mut self, node: NodeId, polled: &mut Polled) -> Check {
        let now = self.placer_time(node);
        let Some(directory) = self.running(node).map(|running| running.directory.state()) else {
            return Ok(());
        };
        let passed = polled
            .observed
            .map_or(REPORT_INTERVAL, |observed| now.since(observed));
        if passed >= REPORT_INTERVAL {
            let nodes = directory.members.nodes.keys().copied();
            let reports = BTreeMap::from_iter(
                nodes
                    .clone()
                    .filter_map(|peer| Some((peer, self.node_report(node, peer)?))),
            );
            let silence = |node| {
                (
                    node,
                    polled
                        .silent
                        .get(&node)
                        .map_or(Duration::ZERO, |duration| *duration + passed),
                )
            };
            polled.silent = nodes
                .filter(|peer| !reports.contains_key(peer))
                .map(silence)
                .collect();
            polled.observed = Some(now);
            polled.placer.observe(now, &directory, &reports);
            polled.reports = reports;
        }
        for command in polled.placer.turn(now, &directory) {
            let waiter = self.waiter(Purpose::Move(node));
            let text = || format!("{node} places: {command:?}");
            self.trace.note(self.now, (40, node, waiter), text);
            if let DirectoryCommand::Placement(PlacementStep::Move {
                group,
                after,
                reason,
                before,
            }) = &command
            {
                moves::decided(&directory, &polled.silent, *group, after)?;
                moves::fits(&directory, &polled.reports, *group, after)?;
                let is_full = |node: &NodeId| {
                    let capacity = polled.reports.get(node).and_then(|report| report.capacity);
                    !after.contains(node)
                        && capacity.is_some_and(|capacity| capacity.free.disk == 0)
                };
                // Without the feature `progress`, such a move is recorded as one for balance.
                let relieves = *reason == MoveReason::Balance && before.iter().any(is_full);
                self.count(counted(if relieves { MoveReason::Full } else { *reason }));
                if directory
                    .fsm_of(*group)
                    .is_some_and(|fsm| fsm.1.is_moving())
                {
                    self.count("moves redirected");
                }
            }
            self.placers.last_move = self.now;
            polled.waiters.insert(waiter);
            let command = Command {
                body: command.encode().into(),
                key: None,
                caller: None,
            };
            self.request(
                node,
                GroupId::SYSTEM,
                waiter,
                ClientRequest::Command(command),
            )?;
        }
        Ok(())
    }

    /// Chooses the nodes for a new fsm. Returns `None` if no placer knows a suitable node.
    pub(super) fn choose(&mut self, name: &str, count: u8) -> Option<Vec<NodeId>> {
        let (&node, _) = self
            .placers
            .at
            .iter()
            .max_by_key(|(_, polled)| polled.term)?;
        let (now, directory) = (
            self.placer_time(node),
            self.running(node)?.directory.state(),
        );
        let placer = &mut self.placers.at.get_mut(&node)?.placer;
        let nodes = placer
            .choose(now, &directory, &[name.to_owned()], count)
            .pop();
        nodes.filter(|nodes| !nodes.is_empty())
    }

    fn placer_time(&self, node: NodeId) -> Instant {
        let pace = if self.plan.placing.hasty {
            HASTY_CLOCK_FACTOR
        } else {
            1
        };
        Instant(self.processes[&node].clock.at(self.now).0 * pace)
    }

    /// Returns the report that `node` sends to `asker`, or `None` if it does not respond.
    fn node_report(&self, asker: NodeId, node: NodeId) -> Option<NodeReport> {
        let (process, placing) = (self.processes.get(&node)?, self.plan.placing);
        let answers =
            process.paused_until <= self.now && (node == asker || self.reaches(asker, node));
        let running = process.running.as_ref().filter(|_| answers)?;
        let large = running.workers.keys().filter(|_| placing.sizes);
        let stuck = running.workers.iter().filter(|(_, worker)| {
            matches!(
                worker.status().state,
                WorkerState::Halted { .. } | WorkerState::Quarantined(_)
            )
        });
        let need = |group: &GroupId| Space {
            disk: group.0 % 4 * LOAD_BYTES,
            memory: LOAD_BYTES,
        };
        let used: u64 = large.clone().map(|group| need(group).disk).sum();
        let disk = if running.low {
            0
        } else {
            RESERVE.disk * (3 + node.0 % 3)
        };
        let free = Space {
            disk: disk.saturating_sub(used),
            memory: u64::MAX,
        };
        let progress = running
            .workers
            .iter()
            .map(|(group, worker)| (*group, worker.status().applied));
        let directory = running.directory.state();
        let is_coming = |group| {
            directory
                .fsm_of(group)
                .is_some_and(|(_, fsm)| fsm.coming().contains(&node))
        };
        Some(NodeReport {
            // Runs without sizes stand for releases that report no capacity.
            capacity: placing.sizes.then_some(Capacity {
                free,
                reserve: RESERVE,
            }),
            needs: large.clone().map(|group| (*group, need(group))).collect(),
            starved: BTreeSet::new(),
            progress: progress.filter(|(group, _)| is_coming(*group)).collect(),
            zone: zone_of(node).filter(|_| placing.zones).map(str::to_owned),
            commit_zones: if self.awaits_zones() { 2 } else { 0 },
            is_drained: self.is_drained(node),
            is_unfit: running.low,
            sizes: large
                .map(|group| (*group, group.0 % 4 * LOAD_BYTES))
                .collect(),
            stuck: stuck.map(|(group, _)| *group).collect(),
        })
    }
}

fn counted(reason: MoveReason) -> &'static str {
    match reason {
        MoveReason::Leaving => "moves from a leaving node",
        MoveReason::Down => "moves from a node that is down",
        MoveReason::Count => "moves for a number",
        MoveReason::Drained => "moves from a drained node",
        MoveReason::Zone => "moves for a zone",
        MoveReason::Balance => "moves for balance",
        MoveReason::Full => "moves from a full node",
    }
}
