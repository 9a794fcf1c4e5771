//! The consensus state of a replica, which all components of a group consult.
//!
//! A replica is *born* at the index of the configuration entry that added it, which distinguishes it from other
//! replicas of the group on that node. A *worker* applies one group's committed entries to its state machine.

use coracle_proto::{
    Configuration, Envelope, GroupId, Index, Initial, LogId, NodeId, PersistId, Raft, ReplicaId,
    Term,
};

use super::Turn;
use super::availability::{Availability, Health};
use super::indexes::Indexes;
use super::members::ReplicaKind;
use crate::task::{NotApplied, Task};
use crate::{Write, WriteKind};

/// A replica's identity, Raft core and position in the log.
#[derive(Debug)]
pub(in crate::node) struct Replica {
    pub(super) group: GroupId,
    pub(in crate::node) id: ReplicaId,
    pub(super) kind: ReplicaKind,
    pub(super) raft: Raft,
    pub(super) term: Term,
    pub(super) leader: Option<ReplicaId>,
    /// The index before the log's original first entry. A compacted log does not record it.
    pub(super) base: Option<Index>,
    pub(super) indexes: Indexes,
    /// The last configuration that is known to be committed.
    pub(super) committed: Configuration,
    pub(super) health: Health,
}

impl Replica {
    pub(super) fn new(
        turn: &mut Turn<'_>,
        group: GroupId,
        born: Index,
        initial: Initial,
        indexes: Indexes,
    ) -> Self {
        let id = ReplicaId {
            node: turn.config.id,
            born,
        };
        let term = initial.hard_state.term;
        let config = turn.config.replica(group, id);
        let raft = Raft::new(config, initial, turn.now, turn.shared.jitter.next());
        let raft = raft.in_zones(turn.shared.zones.clone());
        let committed = raft.configuration_at(indexes.commit());
        let committed = committed.cloned().unwrap_or_default();
        Self {
            group,
            id,
            kind: ReplicaKind::Full,
            raft,
            term,
            leader: None,
            base: None,
            indexes,
            committed,
            health: Health::default(),
        }
    }

    /// Sets the log's base index, as recorded in the directory.
    pub(in crate::node) fn set_base(&mut self, base: Index) {
        self.base = Some(base);
    }

    /// Index of the configuration in force.
    pub(in crate::node) fn configuration_index(&self) -> Index {
        self.raft.configuration().index
    }

    /// Returns true if this replica runs the state machine.
    pub(in crate::node) fn has_worker(&self) -> bool {
        self.kind == ReplicaKind::Full
    }

    /// The last entry that an earlier run of this node may have applied.
    pub(in crate::node) fn inherited(&self) -> Index {
        self.indexes.inherited()
    }

    pub(in crate::node) fn contacts(&self) -> Vec<NodeId> {
        self.raft.contacts()
    }

    /// Whether this replica is known to lead.
    pub(super) fn leads(&self) -> bool {
        !self.health.is_stopped() && self.leader == Some(self.id)
    }

    /// Returns true if `envelope`, addressed to another replica of the group on this node, proves this replica
    /// obsolete.
    pub(in crate::node) fn gives_way_to(&self, envelope: &Envelope) -> bool {
        self.raft.gives_way_to(envelope)
    }

    pub(super) fn write(&mut self, turn: &mut Turn<'_>, id: Option<PersistId>, kind: WriteKind) {
        let resets_known_in = kind.resets_known_in();
        turn.out.writes.push(Write {
            group: self.group,
            id,
            kind,
        });
        if resets_known_in {
            self.store_known_in(turn);
        }
    }

    /// Returns true if a snapshot may arrive without a file. Leaders send such snapshots only to witnesses, and this
    /// replica may not know its kind yet.
    pub(in crate::node) fn takes_bare_snapshots(&self) -> bool {
        self.kind != ReplicaKind::Full
    }

    /// Persists the latest term in which this replica was known to be a member. Until its log contains the entry that
    /// added it, the replica needs that term to tell whether a newer replica supersedes it.
    pub(in crate::node) fn store_known_in(&mut self, turn: &mut Turn<'_>) {
        if turn.shared.stores_known_in
            && let Some(term) = self.raft.known_in_to_store()
        {
            self.write(turn, None, WriteKind::KnownIn { term });
        }
    }

    /// Returns true if a committed configuration has removed this replica's node. Configurations from before the
    /// replica's birth do not count. If another replica of the node is a member, it replaces this one when the leader
    /// contacts it.
    pub(in crate::node) fn is_evicted(&self) -> bool {
        let committed = &self.committed;
        let node = self.id.node;
        committed.index > self.id.born
            && committed.members().iter().all(|member| member.node != node)
    }

    /// Sets the replica's kind, if still unknown, once the log has a configuration that includes it.
    pub(super) fn learn_kind(&mut self, turn: &mut Turn<'_>) {
        if self.kind == ReplicaKind::Unknown
            && let Some(configuration) = self.raft.configuration_at(self.indexes.last())
            && let Some(kind) = ReplicaKind::of(self.id, configuration)
        {
            self.set_kind(turn, kind);
        }
    }

    /// Sets the replica's kind if it is unknown, and starts the worker of a full replica.
    pub(super) fn set_kind(&mut self, turn: &mut Turn<'_>, kind: ReplicaKind) {
        debug_assert_ne!(kind, ReplicaKind::Unknown, "the new kind must be known");
        if self.kind != ReplicaKind::Unknown {
            return;
        }
        self.kind = kind;
        if kind == ReplicaKind::Full {
            turn.out.started.push(self.group);
            let through = self.indexes.announced();
            if through > 0 {
                self.send_task(turn, Task::Apply { through });
            }
        }
    }

    /// Passes `task` to the worker. Without a worker, refuses reads and drops other tasks.
    pub(super) fn send_task(&self, turn: &mut Turn<'_>, task: Task) {
        if self.kind == ReplicaKind::Full {
            turn.task(self.group, task);
            return;
        }
        if let Task::Read { waiter, .. } = task {
            let leader = self.leader;
            turn.refuse(waiter, NotApplied::NotLeader { leader });
        }
    }

    /// Returns true if this replica needs the snapshot that a peer offers.
    pub(in crate::node) fn wants_snapshot(&self, to: ReplicaId, term: Term, last: LogId) -> bool {
        !self.health.is_stopped() && to == self.id && self.raft.wants_snapshot(term, last)
    }

    /// Returns the reason why the replica refuses both commands and reads, regardless of leadership.
    pub(super) fn unavailable(&self) -> Option<NotApplied> {
        self.refusal()
            .filter(|_| self.health.availability >= Availability::Halted)
    }

    /// Returns the reason why a leader refuses commands, if any.
    pub(super) fn refusal(&self) -> Option<NotApplied> {
        let reason = || self.health.reason.clone();
        match self.health.availability {
            Availability::Open | Availability::Uncommitted => {
                let reason = self.health.suspended.clone();
                reason.map(|reason| NotApplied::Suspended { reason })
            }
            Availability::NoRoom => Some(NotApplied::DiskFull),
            Availability::Starved => Some(NotApplied::Starved { reason: reason() }),
            Availability::Quarantined if !self.leads() => Some(NotApplied::NotLeader {
                leader: self.leader,
            }),
            Availability::Halted | Availability::Quarantined | Availability::Stopped => {
                Some(NotApplied::Unavailable { reason: reason() })
            }
        }
    }
}
