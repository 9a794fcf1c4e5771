//! Dispatches a turn's events to the groups.

use std::collections::{BTreeMap, BTreeSet};

use coracle_contract::MachineSpec;
use coracle_proto::{Envelope, GroupId, Index, Input, Message, NodeId, PersistId, Zones};

use crate::Floor;
use crate::task::{NotApplied, Progress, WaiterId};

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
            } => self.handle_request(turn, group, waiter, |replica, turn| {
                replica.enqueue(turn, proposal, waiter);
            }),
            Event::ProposeHost {
                group,
                entry,
                waiter,
            } => {
                let found = self.with(turn, group, |replica, turn| {
                    replica.propose_host(turn, &entry, waiter);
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
            } => self.handle_request(turn, group, waiter, |replica, turn| {
                replica.propose_revision(turn, &entry, seen, waiter);
            }),
            Event::PauseWrites {
                group,
                id,
                is_paused,
                waiter,
            } => self.handle_request(turn, group, waiter, |replica, turn| {
                replica.pause_writes(turn, id, is_paused, waiter);
            }),
            Event::Skip {
                group,
                index,
                waiter,
            } => self.handle_request(turn, group, waiter, |replica, turn| {
                replica.hold(turn, index, Proposer::This, waiter);
            }),
            Event::Hold {
                group,
                index,
                waiter,
            } => self.handle_request(turn, group, waiter, |replica, turn| {
                replica.hold(turn, index, Proposer::Another, waiter);
            }),
            Event::ChangeMembers {
                group,
                change,
                waiter,
            } => self.handle_request(turn, group, waiter, |replica, turn| {
                replica.change_members(turn, change, waiter);
            }),
            Event::Transfer { group, to, waiter } => {
                self.handle_request(turn, group, waiter, |replica, turn| {
                    replica.transfer(turn, to, waiter);
                });
            }
            Event::ForgetLeader { group } => {
                self.with(turn, group, Group::forget_leader);
            }
            Event::SetPriority(priority) => self.set_priority(turn, priority),
            Event::Tune(config) => self.tune(turn, *config),
            Event::Zone { node, zone } => self.set_zones(turn, turn.shared.zones.with(node, zone)),
            Event::Read {
                group,
                mode,
                waiter,
            } => self.handle_request(turn, group, waiter, |replica, turn| {
                replica.read(turn, mode, waiter);
            }),
            Event::Worker { group, progress } => self.on_progress(turn, group, progress),
            Event::SnapshotOffered {
                offer,
                group,
                to,
                term,
                last,
            } => {
                let replica = self.all.get(&group);
                let wanted = replica.is_some_and(|replica| replica.wants_snapshot(to, term, last));
                turn.out.offers.push((offer, wanted));
            }
            Event::SnapshotArrived {
                group,
                from,
                to,
                term,
                snapshot,
            } => {
                let is_hosted = self.with(turn, group, |replica, turn| {
                    replica.snapshot_arrived(turn, from, to, term, snapshot);
                });
                if !is_hosted {
                    turn.out.retain.push((group, Vec::new()));
                }
            }
            Event::SnapshotFetched { group, snapshot } => {
                let is_hosted = self.with(turn, group, |replica, turn| {
                    replica.snapshot_fetched(turn, snapshot);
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
                self.with(turn, group, |replica, turn| {
                    replica.snapshot_sent(turn, to, delivered);
                });
            }
            Event::SnapshotDamaged { group, last } => {
                self.with(turn, group, |replica, turn| {
                    replica.snapshot_damaged(turn, last)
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
                self.with(turn, group, |replica, turn| {
                    replica.force(turn, configuration, &entries)
                });
            }
            Event::Campaign { group } => {
                self.with(turn, group, Group::campaign);
            }
            Event::Unfit(why, on) => self.set_unfit(turn, why, on),
            Event::LowSpace(on) => self.set_unfit(turn, Unfit::Disk, on),
            Event::Unwilling(nodes) => turn.shared.fitness.unwilling = nodes,
            Event::InquireMembership { group, voters } => {
                self.with(turn, group, |replica, turn| replica.inquire(turn, voters));
            }
            Event::StoreKnownIn => self.store_known_in(turn),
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
        set_membership(self.proposing, id, group.wants_to_propose());
        set_membership(self.reading, id, group.wants_log());
        true
    }

    fn step(&mut self, turn: &mut Turn<'_>, group: GroupId, input: Input) {
        self.with(turn, group, |replica, turn| replica.step(turn, input));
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
        let Some(replica) = self.all.get(&envelope.group) else {
            if !self.hosting.knows(envelope.group, envelope.to) {
                turn.report_unhosted(&envelope);
            }
            return;
        };
        if replica.gives_way_to(&envelope)
            && !self.hosting.was_removed(envelope.group, envelope.to.born)
        {
            match replica.inherited_state(&envelope) {
                Some(inherited_state) => {
                    self.replace(turn, envelope.group, envelope.to.born, inherited_state)
                }
                // The steward answers with the base, and the sender repeats its message.
                None => turn.report_unhosted(&envelope),
            }
            return;
        }
        // A full replica accepts a snapshot only once the file has arrived: see `SnapshotArrived`.
        let bare = matches!(envelope.message, Message::Snapshot { .. });
        if !bare || replica.takes_bare_snapshots() {
            self.step(turn, envelope.group, Input::Received(envelope));
        }
    }

    fn store_known_in(&mut self, turn: &mut Turn<'_>) {
        turn.shared.stores_known_in = true;
        for id in self.ids() {
            self.with(turn, id, Group::store_known_in);
        }
    }

    fn set_priority(&mut self, turn: &mut Turn<'_>, given: u8) {
        turn.shared.fitness.configured_priority = given;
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
            self.with(turn, id, Group::tune);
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
            Some(replica) => {
                if replica.has_worker() {
                    turn.out.started.push(group);
                }
                self.all.insert(group, Box::new(replica));
                for node in turn.shared.down.clone() {
                    self.step(turn, group, Input::PeerDown(node));
                }
                self.with(turn, group, |_, _| {});
            }
            None => {
                self.with(turn, group, |replica, turn| replica.persisted(turn, id));
            }
        }
    }

    fn on_progress(&mut self, turn: &mut Turn<'_>, group: GroupId, progress: Progress) {
        self.with(turn, group, |replica, turn| match progress {
            Progress::Applied(index) => replica.applied(turn, index),
            Progress::Checkpointed(snapshot) => replica.checkpointed(turn, snapshot),
            Progress::IndexRaised(snapshot) => replica.index_raised(turn, snapshot),
            Progress::CheckpointDue { urgent } => replica.checkpoint_due(urgent),
            Progress::CheckpointFailed { tail } => replica.checkpoint_failed(turn, tail),
            Progress::NextTimer(due) => replica.next_timer(turn, due),
            Progress::TimersChained => replica.timers_chained(),
            Progress::IgnoresCallers(index) => replica.ignores_callers(index),
            Progress::Keep(from) => replica.keep(turn, from),
            Progress::Held { waiter, applied } => replica.held(turn, waiter, applied),
            Progress::NotCreated => replica.not_created(),
            Progress::NoRoom => replica.no_room(turn),
            Progress::Starved(reason) => replica.starved(turn, reason),
            Progress::RowBytes(bytes) => replica.set_row_bytes(bytes),
            Progress::Halted(reason) => replica.halt(turn, reason),
            Progress::Quarantined(quarantine) => replica.quarantine(turn, quarantine.to_string()),
        });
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
            self.with(turn, id, |replica, turn| replica.peer_up(turn, node));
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
            self.with(turn, group, |replica, _| {
                replica.set_base(floor.last.index);
                replica.set_create(create);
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
        self.with(turn, group, Group::end);
        self.all.remove(&group);
        self.hosting.replace(turn, group, born, inherited_state);
        self.with(turn, group, |_, _| {});
    }

    /// Removes a replica permanently, unless the replica or its configuration has changed since the decision.
    fn remove(&mut self, turn: &mut Turn<'_>, group: GroupId, born: Index, configuration: Index) {
        let as_decided = |replica: &Group| {
            replica.replica().born == born && replica.configuration_index() == configuration
        };
        if !self
            .all
            .get(&group)
            .is_some_and(|replica| as_decided(replica))
        {
            return;
        }
        self.with(turn, group, Group::end);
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
                self.with(turn, id, Group::became_unfit);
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
