//! Creates and permanently removes this node's replicas.
//!
//! The *founders* are a group's initial members. A replica is *born* at the index of the configuration entry that added
//! it, which distinguishes it from other replicas of the group on that node.

use std::collections::BTreeMap;

use coracle_contract::MachineSpec;
use coracle_proto::{Configuration, Envelope, GroupId, HardState, Index, PersistId, ReplicaId};

use crate::{Floor, Write, WriteKind};

use super::group::Group;
use super::turn::Turn;

/// The replicas whose creation or removal is being written, and those already removed.
#[derive(Debug, Default)]
pub(super) struct Hosting {
    creating: BTreeMap<GroupId, PendingReplica>,
    removing: BTreeMap<PersistId, GroupId>,
    /// By group, the highest `born` that was removed here.
    removed: BTreeMap<GroupId, Index>,
}

#[derive(Debug)]
struct PendingReplica {
    id: PersistId,
    born: Index,
    succession: Option<Succession>,
    floor: Floor,
    create: Option<MachineSpec>,
}

/// The state that a replica inherits from the replica that it replaces.
#[derive(Debug)]
pub(super) struct InheritedState {
    pub(super) succession: Succession,
    pub(super) base: Index,
    pub(super) create: Option<MachineSpec>,
}

/// The consensus state of a replaced replica.
#[derive(Debug)]
pub(super) struct Succession {
    pub(super) hard_state: HardState,
    /// The message that proved the replica dead.
    pub(super) proof: Envelope,
}

impl Hosting {
    pub(super) fn new(removed: &BTreeMap<GroupId, Index>) -> Self {
        Self {
            removed: removed.clone(),
            ..Self::default()
        }
    }

    /// Returns true if `replica` was removed or its group is being created, so that messages for it need no report.
    pub(super) fn knows(&self, group: GroupId, replica: ReplicaId) -> bool {
        self.was_removed(group, replica.born) || self.creating.contains_key(&group)
    }

    /// Returns true if the replica was removed from this node. Removal is permanent.
    pub(super) fn was_removed(&self, group: GroupId, born: Index) -> bool {
        self.removed.get(&group).is_some_and(|gone| born <= *gone)
    }

    /// Writes the record that must be durable before a new replica sends any message. A founder is not created without
    /// the list of founders, because no log entry contains that list.
    pub(super) fn begin(
        &mut self,
        turn: &mut Turn<'_>,
        group: GroupId,
        born: Index,
        floor: Floor,
        create: Option<MachineSpec>,
    ) {
        // The previous replica's removal must complete first.
        let removing = self.removing.values().any(|removing| *removing == group);
        if removing || self.was_removed(group, born) || self.creating.contains_key(&group) {
            return;
        }
        if born == 0 && floor.configuration.voters.is_empty() {
            return;
        }
        let creating = PendingReplica {
            id: write_host(turn, group, born, floor.clone()),
            born,
            succession: None,
            floor,
            create,
        };
        self.creating.insert(group, creating);
    }

    /// Replaces a dead replica with one that has an empty log. The term and vote are inherited, because the dead
    /// replica was never removed (see `Raft::gives_way_to`).
    pub(super) fn replace(
        &mut self,
        turn: &mut Turn<'_>,
        group: GroupId,
        born: Index,
        former: InheritedState,
    ) {
        let floor = Floor::first(former.base, Configuration::default());
        let id = write_host(turn, group, born, floor.clone());
        if turn.shared.stores_known_in
            && let Some(term) = former.succession.proof.addressee_known_in()
            && term < former.succession.hard_state.term
        {
            turn.out.writes.push(Write {
                group,
                id: None,
                kind: WriteKind::KnownIn { term },
            });
        }
        let creating = PendingReplica {
            id,
            born,
            succession: Some(former.succession),
            floor,
            create: former.create,
        };
        self.creating.insert(group, creating);
    }

    /// Returns the new replica, if the durable write `id` is its pending creation record.
    pub(super) fn begun(
        &mut self,
        turn: &mut Turn<'_>,
        group: GroupId,
        id: PersistId,
    ) -> Option<Group> {
        self.creating.get(&group).filter(|begun| begun.id == id)?;
        let begun = self.creating.remove(&group)?;
        let own = ReplicaId {
            node: turn.config.id,
            born: begun.born,
        };
        let first = campaigns_first(group, own, &begun.floor.configuration);
        let PendingReplica {
            born,
            succession,
            floor,
            create,
            ..
        } = begun;
        if succession.is_some() {
            turn.out.removed.push(group);
        }
        let mut replica = Group::first(turn, group, born, succession.as_ref(), floor);
        replica.proposals.set_create(create);
        if first {
            replica.campaign_as_founder(turn);
        }
        Some(replica)
    }

    /// Writes a replica's removal record.
    pub(super) fn end(&mut self, turn: &mut Turn<'_>, group: GroupId, born: Index) {
        let gone = self.removed.entry(group).or_insert(born);
        *gone = born.max(*gone);
        let id = turn.shared.next_write_id();
        turn.out.writes.push(Write {
            group,
            id: Some(id),
            kind: WriteKind::Remove,
        });
        self.removing.insert(id, group);
    }

    /// Completes a removal. Returns false if the durable write `id` is not a removal record.
    pub(super) fn ended(&mut self, turn: &mut Turn<'_>, id: PersistId) -> bool {
        let ended = self.removing.remove(&id);
        turn.out.removed.extend(ended);
        turn.out.started.retain(|group| Some(*group) != ended);
        ended.is_some()
    }
}

fn write_host(turn: &mut Turn<'_>, group: GroupId, born: Index, floor: Floor) -> PersistId {
    let id = turn.shared.next_write_id();
    turn.out.writes.push(Write {
        group,
        id: Some(id),
        kind: WriteKind::Host { floor, born },
    });
    id
}

/// Returns true if this node should campaign immediately in a new group, to avoid an election timeout. The group id
/// selects one initial voter, which spreads the leaders over the nodes.
fn campaigns_first(group: GroupId, own: ReplicaId, configuration: &Configuration) -> bool {
    let voters = &configuration.voters;
    let turn = group.0.checked_rem(voters.len() as u64).unwrap_or(0);
    let first = voters.iter().nth(turn as usize);
    first == Some(&own)
}
