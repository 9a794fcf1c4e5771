//! Generates the clients' workload. Clients contend for a few keys, which change often so that appended values stay
//! short.

use coracle_history::{Action, ReadKind};
use coracle_proto::{GroupId, Index, Instant, NodeId, ReadMode};

use super::Client;
use crate::invariants::Invariants;
use crate::plan::MS;

/// How long all clients use the same set of keys, in nanoseconds.
const GENERATION: u64 = 3000 * MS;

/// The staleness bounds that clients request, in milliseconds. 0 means unbounded.
const BOUNDS: &[u64] = &[0, 0, 20, 200, 2000];

/// The maximum ratio of true time to the time on a slow node clock. Staleness bounds are scaled by this ratio.
const SLOWEST: (u64, u64) = (20, 19);

/// One operation of a client.
#[derive(Debug)]
pub(super) struct Operation {
    pub(super) group: GroupId,
    pub(super) kind: Kind,
    pub(super) key: String,
    pub(super) action: Action,
    /// The id in the recorded history, or `None` if the operation concerns no key.
    pub(super) id: Option<u64>,
    /// The highest index acknowledged to any client when the operation began.
    pub(super) floor: Index,
    /// Whether the operation was already answered and is being resent.
    pub(super) again: bool,
    /// Whether the operation is part of the final liveness check of its group.
    pub(super) owed: bool,
    /// The node that runs the query.
    pub(super) node: NodeId,
    /// The minimum index that a stale query must see.
    pub(super) min_index: Index,
    /// Whether a read index is needed because the state was too old.
    pub(super) confirm: bool,
    /// The clock of `node` when the read index was requested.
    pub(super) asked: Instant,
    /// The granted read index, and the time at which it was requested.
    pub(super) point: Option<(Index, Instant)>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// A command with an idempotency key, which is retried until it is answered.
    Keyed,
    /// A command without an idempotency key, which is sent once.
    Bare,
    /// A linearizable query.
    Read(ReadMode),
    /// A query of a node's local state, with a staleness bound in nanoseconds.
    Stale {
        bound: Option<u64>,
    },
    Trap,
}

impl Client {
    /// Schedules a write and a linearizable read for every group, to check liveness.
    pub(crate) fn must_prove(&mut self, groups: impl IntoIterator<Item = GroupId>) {
        let both = |group| [Kind::Keyed, Kind::Read(ReadMode::Index)].map(|kind| (group, kind));
        self.owed = groups.into_iter().flat_map(both).collect();
    }

    /// Returns whether any operation of the liveness check is unfinished.
    pub(crate) fn owes(&self) -> bool {
        !self.owed.is_empty()
            || self
                .operation
                .as_ref()
                .is_some_and(|operation| operation.owed)
    }

    /// Chooses the next operation. Returns `None` if no fsm exists.
    pub(super) fn begin(&mut self, now: u64, invariants: &Invariants) -> Option<Operation> {
        self.owed.retain(|(group, _)| invariants.is_wanted(*group));
        let fsms = invariants.fsms();
        if fsms.is_empty() {
            return None;
        }
        self.number += 1;
        let owed = self.owed.pop_front();
        let group = match owed {
            Some((group, _)) => group,
            None => *self.random.pick(&fsms),
        };
        let kind = owed.map_or_else(|| self.kind(), |(_, kind)| kind);
        let letter = *self.random.pick(&['a', 'b', 'c']);
        let key = format!("{letter}{}", now / GENERATION);
        self.values.retain(|(_, other), _| other[1..] == key[1..]);
        let seen = self.seen.get(&group).copied().unwrap_or(0);
        let mut operation = Operation {
            group,
            kind,
            action: Action::Get,
            key,
            id: None,
            floor: invariants.acknowledged_index(group),
            again: false,
            owed: owed.is_some(),
            node: match self.random.chance(500) {
                true => self.target,
                false => *self.random.pick(&self.nodes),
            },
            min_index: match kind {
                Kind::Stale { .. } if self.random.chance(500) => seen,
                _ => 0,
            },
            confirm: false,
            asked: Instant::default(),
            point: None,
        };
        if kind != Kind::Trap {
            operation.action = match (operation.owed, kind) {
                (true, Kind::Keyed) => Action::Put((self.number << 8 | self.id).to_string()),
                _ => self.action(letter, &operation),
            };
            let (key, action) = (&operation.key, operation.action.clone());
            let id = self.invoke(now, group, key, action, kind == Kind::Keyed);
            operation.id = Some(id);
        }
        Some(operation)
    }

    fn kind(&mut self) -> Kind {
        match self.random.below(1000) {
            dice if dice < self.traps => Kind::Trap,
            dice if dice < 200 => Kind::Bare,
            dice if dice < 400 && self.random.chance(self.leases) => Kind::Read(ReadMode::Lease),
            dice if dice < 400 => Kind::Read(ReadMode::Index),
            dice if dice < 500 => {
                let bound = *self.random.pick(BOUNDS);
                let bound = (bound > 0).then_some(bound * MS);
                Kind::Stale { bound }
            }
            _ => Kind::Keyed,
        }
    }

    fn action(&mut self, letter: char, operation: &Operation) -> Action {
        let dice = self.random.below(100);
        let (id, number) = (self.id, self.number);
        match operation.kind {
            Kind::Read(ReadMode::Lease) => return Action::Read(ReadKind::Lease),
            Kind::Read(ReadMode::Index) => return Action::Read(ReadKind::Linearizable),
            Kind::Stale { bound } => {
                return Action::Read(ReadKind::Stale {
                    max_staleness: bound.map(|bound| bound * SLOWEST.0 / SLOWEST.1 + MS),
                    min_index: (operation.min_index > 0).then_some(operation.min_index),
                });
            }
            // A command without an idempotency key must write a unique value.
            Kind::Bare | Kind::Keyed | Kind::Trap => {}
        }
        let bare = operation.kind == Kind::Bare;
        match letter {
            'a' if dice < 40 => Action::Put(format!("v{id}.{number}")),
            'a' if dice < 80 || bare => Action::Cas {
                old: self.value(operation),
                new: format!("w{id}.{number}"),
            },
            'b' if dice < 75 || bare => Action::Append(format!("c{id}.{number};")),
            'c' if bare => Action::Put((number << 8 | id).to_string()),
            'c' if dice < 75 => Action::Add(dice as i64 - 30),
            _ if dice < 90 => Action::Get,
            _ => Action::Delete,
        }
    }

    /// Returns the value that the client expects the operation's key to have.
    fn value(&self, operation: &Operation) -> String {
        let place = (operation.group, operation.key.clone());
        let known = self.values.get(&place).cloned();
        known.unwrap_or_else(|| "nothing".into())
    }
}
