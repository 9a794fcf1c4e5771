//! Dispatches a turn's events to the groups.
//!
//! A *turn* is one iteration of the node's event loop.

use std::collections::{BTreeMap, BTreeSet};

use coracle_contract::MachineSpec;
use coracle_proto::{Envelope, GroupId, Index, Input, Message, NodeId, PersistId, Zones};

use crate::Floor;
use crate::task::{NotApplied, WaiterId};

use super::group::{Group, Proposer};
use super::hosting::{Hosting, InheritedState};
use super::timers::Timers;
use super::turn::Turn;
use super::{Event, NodeConfig, Unfit};

/// The groups during one turn.
pub(super) struct Groups<'a> {
    pub(super) all: &'a mut BTreeMap<GroupId, Box<Group>>,
    pub(super) hosting: &'a mut Hosting,
    pub(super) timers: &'a mut Timers,
    pub(super) proposing: &'a mut BTreeSet<GroupId>,
    pub(super) reading: &'a mut BTreeSet<GroupId>,
}

impl Groups<'_> {
    pub(super) fn handle_event(&mut self, turn: &mut Turn<'_>, event: Event) {
        match event {
            Event::Received(envelopes) => {
                for envelope in envelopes {
                    self.on_message(turn, envelope);
                }
            }
            Event::Persisted { group, id } => self.persisted(turn, group, id),
            Event::Propose {
                group,
                proposal,
                waiter,
            } => self.handle_request(turn, group, waiter, |hosted, turn| {
                hosted.proposals.enqueue(
                    &hosted.replica,
                    &hosted.hand_over,
                    turn,
                    proposal,
                    waiter,
                );
            }),
            Event::ProposeHost {
                group,
                entry,
                waiter,
            } => {
                let found = self.with(turn, group, |hosted, turn| {
                    hosted.propose_host(turn, &entry, waiter);
                });
                if let (false, Some(waiter)) = (found, waiter) {
                    turn.refuse(waiter, NotApplied::NoGroup);
                }
            }
            Event::ProposeRevision {
                group,
                entry,
                seen,
                waiter,
            } => self.handle_request(turn, group, waiter, |hosted, turn| {
                hosted.propose_revision(turn, &entry, seen, waiter);
            }),
            Event::PauseWrites {
                group,
                id,
                is_paused,
                waiter,
            } => self.handle_request(turn, group, waiter, |hosted, turn| {
                hosted
                    .proposals
                    .pause_writes(&hosted.replica, turn, id, is_paused, waiter);
            }),
            Event::Skip {
                group,
                index,
                waiter,
            } => self.handle_request(turn, group, waiter, |hosted, turn| {
                hosted.skips.hold(
                    &hosted.replica,
                    &hosted.snapshots,
                    turn,
                    index,
                    Proposer::This,
                    waiter,
                );
            }),
            Event::Hold {
                group,
                index,
                waiter,
            } => self.handle_request(turn, group, waiter, |hosted, turn| {
                hosted.skips.hold(
                    &hosted.replica,
                    &hosted.snapshots,
                    turn,
                    index,
                    Proposer::Another,
                    waiter,
                );
            }),
            Event::ChangeMembers {
                group,
                change,
                waiter,
            } => self.handle_request(turn, group, waiter, |hosted, turn| {
                hosted.change_members(turn, change, waiter);
            }),
            Event::Transfer { group, to, waiter } => {
                self.handle_request(turn, group, waiter, |hosted, turn| {
                    hosted.transfer(turn, to, waiter);
                });
            }
            Event::ForgetLeader { group } => self.step(turn, group, Input::ForgetLeader),
            Event::SetPriority(priority) => self.set_priority(turn, priority),
            Event::Tune(config) => self.tune(turn, *config),
            Event::Zone { node, zone } => self.set_zones(turn, turn.shared.zones.with(node, zone)),
            Event::Read {
                group,
                mode,
                waiter,
            } => self.handle_request(turn, group, waiter, |hosted, turn| {
                hosted.read(turn, mode, waiter);
            }),
            Event::Worker { group, progress } => {
                self.with(turn, group, |hosted, turn| {
                    hosted.on_progress(turn, progress)
                });
            }
            Event::SnapshotOffered {
                offer,
                group,
                to,
                term,
                last,
            } => {
                let hosted = self.all.get(&group);
                let wanted =
                    hosted.is_some_and(|hosted| hosted.replica.wants_snapshot(to, term, last));
                turn.out.offers.push((offer, wanted));
            }
            Event::SnapshotArrived {
                group,
                from,
                to,
                term,
                snapshot,
            } => {
                let is_hosted = self.with(turn, group, |hosted, turn| {
                    hosted.on_snapshot_arrived(turn, from, to, term, snapshot);
                });
                if !is_hosted {
                    turn.out.retain.push((group, Vec::new()));
                }
            }
            Event::SnapshotFetched {
                group,
                snapshot,
                last_skipped,
            } => {
                let is_hosted = self.with(turn, group, |hosted, turn| {
                    hosted.snapshots.on_fetched(
                        &mut hosted.replica,
                        &hosted.skips,
                        &mut hosted.proposals,
                        turn,
                        snapshot,
                        last_skipped,
                    );
                });
                if !is_hosted {
                    turn.out.retain.push((group, Vec::new()));
                }
            }
            Event::SnapshotSent {
                group,
                to,
                delivered,
            } => {
                self.with(turn, group, |hosted, turn| {
                    hosted.on_snapshot_sent(turn, to, delivered);
                });
            }
            Event::SnapshotDamaged { group, last } => {
                self.with(turn, group, |hosted, turn| {
                    hosted.on_snapshot_damaged(turn, last);
                });
            }
            Event::PeerDown(node) => self.on_peer_down(turn, node),
            Event::PeerUp(node) => self.peer_up(turn, node),
            Event::Host {
                group,
                born,
                configuration,
                base,
                create,
            } => self.host(turn, group, born, Floor::first(base, configuration), create),
            Event::Remove {
                group,
                born,
                configuration,
            } => self.remove(turn, group, born, configuration),
            Event::Recover {
                group,
                configuration,
                entries,
            } => {
                self.with(turn, group, |hosted, turn| {
                    hosted.force(turn, configuration, &entries)
                });
            }
            Event::Campaign { group } => {
                self.with(turn, group, Group::campaign);
            }
            Event::Unfit(why, on) => self.set_unfit(turn, why, on),
            Event::LowSpace(on) => self.set_unfit(turn, Unfit::Disk, on),
            Event::Unwilling(nodes) => turn.shared.fitness.unwilling = nodes,
            Event::HooksStarted(group) => {
                self.with(turn, group, |hosted, _| hosted.hand_over.on_hooks_started());
            }
            Event::HooksDrained(group) => {
                self.with(turn, group, |hosted, turn| {
                    hosted.hand_over.on_hooks_drained(turn.now)
                });
            }
            Event::InquireMembership { group, voters } => {
                self.with(turn, group, |hosted, turn| hosted.inquire(turn, voters));
            }
            Event::StoreKnownIn => self.store_known_in(turn),
            Event::Adopted(version) => turn.shared.version = version,
            Event::OrderTimers => turn.shared.orders_timers = true,
            Event::Comparing(on) => turn.shared.is_comparing = on,
        }
    }

    /// Runs `call` on a group, and updates its deadline and pending work. Returns false if the group is not hosted.
    pub(super) fn with(
        &mut self,
        turn: &mut Turn<'_>,
        id: GroupId,
        call: impl FnOnce(&mut Group, &mut Turn<'_>),
    ) -> bool {
        let Some(group) = self.all.get_mut(&id) else {
            self.timers.arm(id, None);
            self.proposing.remove(&id);
            self.reading.remove(&id);
            return false;
        };
        call(group, turn);
        self.timers.arm(id, group.deadline());
        set_membership(self.proposing, id, group.proposals.has_work(&group.replica));
        set_membership(self.reading, id, group.wants_log());
        true
    }

    fn step(&mut self, turn: &mut Turn<'_>, group: GroupId, input: Input) {
        self.with(turn, group, |hosted, turn| hosted.step(turn, input));
    }

    /// Passes a client's request to its group, or refuses it if the group is not hosted.
    fn handle_request(
        &mut self,
        turn: &mut Turn<'_>,
        group: GroupId,
        waiter: WaiterId,
        call: impl FnOnce(&mut Group, &mut Turn<'_>),
    ) {
        if !self.with(turn, group, call) {
            turn.refuse(waiter, NotApplied::NoGroup);
        }
    }

    fn on_message(&mut self, turn: &mut Turn<'_>, envelope: Envelope) {
        turn.shared.down.remove(&envelope.from.node);
        let Some(hosted) = self.all.get(&envelope.group) else {
            if !self.hosting.knows(envelope.group, envelope.to) {
                turn.report_unhosted(&envelope);
            }
            return;
        };
        if hosted.replica.gives_way_to(&envelope)
            && !self.hosting.was_removed(envelope.group, envelope.to.born)
        {
            match hosted.inherited_state(&envelope) {
                Some(inherited_state) => {
                    self.replace(turn, envelope.group, envelope.to.born, inherited_state)
                }
                // The log's base index is unknown. Report the message, so that the reconciler supplies the base from
                // the cluster metadata before the sender retries.
                None => turn.report_unhosted(&envelope),
            }
            return;
        }
        // A full replica accepts a snapshot only once the file has arrived: see `SnapshotArrived`.
        let is_snapshot_without_file = matches!(envelope.message, Message::Snapshot { .. });
        if !is_snapshot_without_file || hosted.replica.takes_bare_snapshots() {
            self.step(turn, envelope.group, Input::Received(envelope));
        }
    }

    fn store_known_in(&mut self, turn: &mut Turn<'_>) {
        turn.shared.stores_known_in = true;
        for id in self.ids() {
            self.with(turn, id, |hosted, turn| hosted.replica.store_known_in(turn));
        }
    }

    fn set_priority(&mut self, turn: &mut Turn<'_>, configured: u8) {
        turn.shared.fitness.configured_priority = configured;
        let priority = turn.shared.fitness.priority();
        turn.config.raft.priority = priority;
        for id in self.ids() {
            self.step(turn, id, Input::SetPriority(priority));
        }
    }

    fn tune(&mut self, turn: &mut Turn<'_>, mut config: NodeConfig) {
        config.raft.priority = turn.config.raft.priority;
        *turn.config = config;
        for id in self.ids() {
            self.with(turn, id, Group::reconfigure);
        }
        self.set_zones(turn, turn.shared.zones.needing(turn.config.commit_zones));
    }

    fn set_zones(&mut self, turn: &mut Turn<'_>, zones: Zones) {
        if zones == turn.shared.zones {
            return;
        }
        turn.shared.zones = zones.clone();
        for id in self.ids() {
            self.step(turn, id, Input::SetZones(zones.clone()));
        }
    }

    fn ids(&self) -> Vec<GroupId> {
        self.all.keys().copied().collect()
    }

    fn persisted(&mut self, turn: &mut Turn<'_>, group: GroupId, id: PersistId) {
        if self.hosting.ended(turn, id) {
            return;
        }
        match self.hosting.begun(turn, group, id) {
            Some(hosted) => {
                if hosted.replica.has_worker() {
                    turn.out.started.push(group);
                }
                self.all.insert(group, Box::new(hosted));
                for node in turn.shared.down.clone() {
                    self.step(turn, group, Input::PeerDown(node));
                }
                self.with(turn, group, |_, _| {});
            }
            None => {
                self.with(turn, group, |hosted, turn| hosted.on_persisted(turn, id));
            }
        }
    }

    fn on_peer_down(&mut self, turn: &mut Turn<'_>, node: NodeId) {
        turn.shared.down.insert(node);
        for id in self.ids() {
            self.step(turn, id, Input::PeerDown(node));
        }
    }

    fn peer_up(&mut self, turn: &mut Turn<'_>, node: NodeId) {
        turn.shared.down.remove(&node);
        for id in self.ids() {
            self.with(turn, id, |hosted, turn| {
                hosted.hand_over.on_peer_up(turn);
                hosted.step(turn, Input::PeerUp(node));
            });
        }
    }

    fn host(
        &mut self,
        turn: &mut Turn<'_>,
        group: GroupId,
        born: Index,
        floor: Floor,
        create: Option<MachineSpec>,
    ) {
        if self.all.contains_key(&group) {
            self.with(turn, group, |hosted, _| {
                hosted.replica.set_base(floor.last.index);
                hosted.proposals.set_create(create);
            });
        } else {
            self.hosting.begin(turn, group, born, floor, create);
        }
    }

    /// Replaces a dead replica with a new replica of this node.
    fn replace(
        &mut self,
        turn: &mut Turn<'_>,
        group: GroupId,
        born: Index,
        inherited_state: InheritedState,
    ) {
        self.with(turn, group, Group::shut_down);
        self.all.remove(&group);
        self.hosting.replace(turn, group, born, inherited_state);
        self.with(turn, group, |_, _| {});
    }

    /// Removes a replica permanently, unless the replica or its configuration has changed since the decision.
    fn remove(&mut self, turn: &mut Turn<'_>, group: GroupId, born: Index, configuration: Index) {
        let is_unchanged = |hosted: &Group| {
            hosted.replica.id.born == born && hosted.replica.configuration_index() == configuration
        };
        if !self
            .all
            .get(&group)
            .is_some_and(|hosted| is_unchanged(hosted))
        {
            return;
        }
        self.with(turn, group, Group::shut_down);
        self.all.remove(&group);
        self.with(turn, group, |_, _| {});
        // The replica may have been elected in this turn, and must not be announced as leader.
        turn.out.leadership.retain(|change| change.group != group);
        self.hosting.end(turn, group, born);
    }

    fn set_unfit(&mut self, turn: &mut Turn<'_>, why: Unfit, on: bool) {
        turn.shared.fitness.set(why, on);
        self.set_priority(turn, turn.shared.fitness.configured_priority);
        if on {
            for id in self.ids() {
                self.with(turn, id, Group::on_unfit);
            }
        }
    }
}

fn set_membership(set: &mut BTreeSet<GroupId>, id: GroupId, wanted: bool) {
    if wanted {
        set.insert(id);
    } else {
        set.remove(&id);
    }
}
