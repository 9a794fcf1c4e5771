//! Polls each node's reconciler as a host does, and executes its actions.

use std::collections::BTreeMap;

use coracle_driver::Event;
use coracle_driver::fsm::Worker;
use coracle_driver::payload::Attachment;
use coracle_driver::steward::{Peer, ReconcileAction, has_left};
use coracle_driver::task::Task;
use coracle_proto::{GroupId, NodeId};

use super::{Action, World};
use crate::invariants::Check;
use crate::plan::MS;

/// The maximum delay between an event and the next reconciler pass, in nanoseconds.
const MAX_LOOK_DELAY: u64 = 50 * MS;

/// The minimum interval between passes, in nanoseconds.
const SHORTEST_PAUSE: u64 = 5 * MS;

/// The probability of a delay between two phases of a pass.
const SLOW_PER_MILLE: u64 = 60;

/// The maximum delay between two phases of a pass, in nanoseconds.
const MAX_LOOK_TIME: u64 = 400 * MS;

/// A phase of a reconciler pass. Each phase reads part of the node's state, possibly at a different time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Part {
    Workers,
    Groups,
    Directory,
}

impl World {
    /// Schedules a reconciler pass after a relevant event.
    pub(super) fn look_soon(&mut self, node: NodeId) {
        let at = self.now + self.random.below(MAX_LOOK_DELAY);
        self.look_at(node, at);
    }

    fn look_at(&mut self, node: NodeId, at: u64) {
        let life = self.life(node);
        let Some(running) = self.running(node) else {
            return;
        };
        if running.watch.next.is_none_or(|planned| at < planned) {
            running.watch.next = Some(at);
            let part = Part::Workers;
            self.at(at, Action::Look { node, life, part });
        }
    }

    /// Runs a reconciler pass, starting at the phase `part`.
    pub(super) fn look(&mut self, node: NodeId, life: u64, part: Part) -> Check {
        let now = self.now;
        let paused = self.processes[&node].paused_until;
        if self.life(node) != life {
            return Ok(());
        }
        if part == Part::Workers {
            if self.begins_to_look(node, paused) {
                return self.see(node, part);
            }
            return Ok(());
        }
        if paused > now {
            self.at(paused, Action::Look { node, life, part });
            return Ok(());
        }
        self.see(node, part)
    }

    /// Returns whether this is the most recently scheduled pass and can start now.
    fn begins_to_look(&mut self, node: NodeId, paused: u64) -> bool {
        let now = self.now;
        let Some(running) = self.running(node) else {
            return false;
        };
        let watch = &mut running.watch;
        if watch.next != Some(now) {
            return false;
        }
        watch.next = None;
        if paused > now {
            self.look_at(node, paused);
            return false;
        }
        if watch.looks {
            self.look_at(node, now + SHORTEST_PAUSE);
            return false;
        }
        watch.looks = true;
        true
    }

    /// Collects the reconciler's view phase by phase, and sometimes lets other events run in between.
    fn see(&mut self, node: NodeId, mut part: Part) -> Check {
        let (life, is_focused) = (self.life(node), self.plan.settings.focused);
        if part == Part::Workers
            && let Some(process) = self.processes.get_mut(&node)
        {
            process.show_plugins();
            // Changed groups are deliberately not reported, so that the reconciler must find them itself.
            if let Some(running) = process.running.as_mut().filter(|_| is_focused) {
                let (watch, now) = (&mut running.watch, process.clock.at(self.now));
                let directory = running.directory.state();
                watch.view.only = watch.steward.focus(now, directory, [], &watch.view.ended);
            }
        }
        loop {
            let Some(running) = self.running(node) else {
                return Ok(());
            };
            let view = &mut running.watch.view;
            let only = view.only.clone();
            let is_seen = |group: &GroupId| only.as_ref().is_none_or(|only| only.contains(group));
            part = match part {
                Part::Workers => {
                    let workers = running.workers.iter().filter(|worker| is_seen(worker.0));
                    view.workers = workers.map(|(id, worker)| (*id, worker.status())).collect();
                    Part::Groups
                }
                Part::Groups => {
                    let groups = running
                        .node
                        .statuses()
                        .into_iter()
                        .filter(|status| is_seen(&status.group));
                    view.groups = groups.map(|status| (status.group, status)).collect();
                    Part::Directory
                }
                Part::Directory => {
                    view.directory = running.directory.latest();
                    running.watch.looks = false;
                    return self.decide(node);
                }
            };
            if self.random.chance(SLOW_PER_MILLE) {
                let time = self.random.below(MAX_LOOK_TIME);
                self.after(time, Action::Look { node, life, part });
                return Ok(());
            }
        }
    }

    /// Completes the view with the peers, then polls the reconciler and executes its actions.
    fn decide(&mut self, node: NodeId) -> Check {
        let now = self.now;
        self.keep_addresses(node);
        let peers = self.peers(node);
        let Some(process) = self.processes.get_mut(&node) else {
            return Ok(());
        };
        let Some(running) = &mut process.running else {
            return Ok(());
        };
        let watch = &mut running.watch;
        watch.view.peers = peers;
        watch.view.lacks_authority = !process.authority;
        if watch.steward.trusts(&watch.view) {
            let members = &watch.view.directory.1.members;
            process.peers.extend(members.nodes.keys());
        }
        let wishes = watch.steward.turn(process.clock.at(now), &watch.view);
        #[cfg(test)]
        let wishes = super::planted::wished(node, &watch.view, wishes);
        watch.view.strangers.clear();
        watch.view.ended.clear();
        let next = process.clock.when(watch.steward.deadline());
        self.look_at(node, next.max(now + SHORTEST_PAUSE));
        for (number, wish) in wishes.into_iter().enumerate() {
            let text = || format!("{node} wants {wish:?}");
            self.trace.note(now, (18, node, number), text);
            self.fulfil(node, wish)?;
        }
        Ok(())
    }

    fn fulfil(&mut self, node: NodeId, wish: ReconcileAction) -> Check {
        match wish {
            ReconcileAction::Tell(event) => {
                if let Event::Remove { group, .. } = event {
                    self.before_removal(node, group);
                }
                self.tell(node, event);
            }
            ReconcileAction::Retry(group) => {
                if !self.is_quarantined(node, group) {
                    self.count("workers without room");
                }
                self.push(node, group, Task::Retry);
            }
            ReconcileAction::Disconnect(peer) => {
                self.places.forget(node, peer);
                if let Some(process) = self.processes.get_mut(&node) {
                    process.peers.remove(&peer);
                }
                if let Some(running) = self.running(node) {
                    running.accepted.remove(&peer);
                }
                self.tell(node, Event::PeerDown(peer));
            }
            ReconcileAction::Stop(stop) => return self.leave(node, stop),
            ReconcileAction::Discard { what, since } => {
                if let Attachment::Plugin(plugin) = what {
                    self.discard(node, plugin, since);
                }
            }
            ReconcileAction::Begin(errand) => self.begin_errand(node, errand),
        }
        Ok(())
    }

    /// Queues a task for a worker.
    pub(super) fn push(&mut self, node: NodeId, group: GroupId, task: Task) {
        let worker = self
            .running(node)
            .and_then(|running| running.workers.get_mut(&group));
        if let Some(worker) = worker {
            worker.push(task);
            self.work_soon(node, group);
        }
    }

    /// Returns the status of each peer that `node` knows or is connected to.
    fn peers(&self, node: NodeId) -> BTreeMap<NodeId, Peer> {
        let process = self.processes.get(&node);
        let known = process.into_iter().flat_map(|process| &process.peers);
        let running = process.and_then(|process| process.running.as_ref());
        let callers = running
            .into_iter()
            .flat_map(|running| running.accepted.keys());
        let peers = known.chain(callers).filter(|peer| **peer != node);
        let stands = |peer: &NodeId| match self.reaches(node, *peer) {
            false => Peer::Away,
            true if self.refuses(*peer, node) => Peer::RefusesRemoved,
            true => Peer::Connected,
        };
        peers.map(|peer| (*peer, stands(peer))).collect()
    }

    /// Returns whether `peer` is running and reachable from `node`.
    pub(super) fn reaches(&self, node: NodeId, peer: NodeId) -> bool {
        let process = self.processes.get(&peer);
        process.is_some_and(|process| process.running.is_some())
            && !self.network.is_cut(node, peer)
            && !self.network.is_cut(peer, node)
    }

    /// Returns whether `at` rejects new connections from `peer` because the peer has left. Existing connections last
    /// until they are closed.
    fn refuses(&self, at: NodeId, peer: NodeId) -> bool {
        let running = self
            .processes
            .get(&at)
            .and_then(|process| process.running.as_ref());
        running.is_some_and(|running| {
            let system = running.workers.get(&GroupId::SYSTEM);
            let left =
                |system: &Worker| has_left(peer, &running.directory.latest(), &system.status());
            running.accepted.get(&peer) != Some(&self.life(peer)) && system.is_some_and(left)
        })
    }

    /// Returns whether the two nodes have, or can establish, a connection.
    pub(super) fn connect(&mut self, from: NodeId, to: NodeId) -> bool {
        if self.refuses(to, from) || self.refuses(from, to) {
            return false;
        }
        let life = self.life(from);
        if let Some(running) = self.running(to) {
            running.accepted.insert(from, life);
        }
        true
    }
}
