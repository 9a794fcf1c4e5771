//! The actions that a node asks its caller to perform.
//!
//! The *directory* is the cluster's replicated metadata, kept by Raft group 0. A *worker* applies one group's committed
//! entries to its state machine.

use coracle_proto::{Configuration, Envelope, GroupId, ReplicaId, Term};

use crate::task::{Answer, Task, WaiterId};
use crate::{SnapshotRef, Write};

/// The actions produced by one or more turns. All are safe to perform immediately. The fields are independent unless
/// noted, but the order within a field matters.
#[derive(Debug, Default)]
pub struct Outbox {
    /// Log writes. Acknowledge each one that has an id with [`Event::Persisted`](super::Event::Persisted).
    pub writes: Vec<Write>,
    /// Messages to peers, which may be dropped.
    pub sends: Vec<Envelope>,
    /// Tasks for the workers.
    pub tasks: Vec<(GroupId, Task)>,
    /// Answers to clients.
    pub answers: Vec<(WaiterId, Answer)>,
    /// Snapshots to send over the bulk connections; each is answered by
    /// [`Event::SnapshotSent`](super::Event::SnapshotSent).
    pub snapshots: Vec<SendSnapshot>,
    /// Whether each snapshot of [`Event::SnapshotOffered`](super::Event::SnapshotOffered) is accepted.
    pub offers: Vec<(u64, bool)>,
    /// Snapshot files that are still needed, for [`SnapshotStore::retain`](crate::SnapshotStore::retain). To
    /// be done before later `offers` are answered: a file that arrives after them is not among
    /// these.
    pub retain: Vec<(GroupId, Vec<SnapshotRef>)>,
    /// Replicas whose creation is durable, or that have learned that they are not witnesses. Start their workers before
    /// delivering `tasks`.
    pub started: Vec<GroupId>,
    /// Replicas that were durably removed or replaced. Delete their workers and files before handling `started`.
    pub removed: Vec<GroupId>,
    /// Replicas that a leader has added, but that this node does not host. Send [`Event::Host`](super::Event::Host) for
    /// those that the directory wants. Each is reported again while its leader keeps sending messages.
    pub strangers: Vec<Stranger>,
    /// Configurations that were committed.
    pub configurations: Vec<(GroupId, Configuration)>,
    /// Local replicas that a committed configuration has removed. Send [`Event::Remove`](super::Event::Remove) once the
    /// directory agrees. Each is reported when discovered, and once after each restart.
    pub evicted: Vec<(GroupId, ReplicaId)>,
    /// Changes of role, term or leader.
    pub leadership: Vec<LeaderChange>,
    /// Groups that were stopped because their state, disk or peers violated an invariant.
    pub fatal: Vec<(GroupId, String)>,
}

impl Outbox {
    /// Whether there is nothing to do.
    pub fn is_empty(&self) -> bool {
        self.writes.is_empty()
            && self.sends.is_empty()
            && self.tasks.is_empty()
            && self.answers.is_empty()
            && self.snapshots.is_empty()
            && self.offers.is_empty()
            && self.retain.is_empty()
            && self.started.is_empty()
            && self.removed.is_empty()
            && self.strangers.is_empty()
            && self.configurations.is_empty()
            && self.evicted.is_empty()
            && self.leadership.is_empty()
            && self.fatal.is_empty()
    }
}

/// A snapshot to send. The receiving host passes these values to
/// [`Event::SnapshotArrived`](super::Event::SnapshotArrived).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SendSnapshot {
    /// The group.
    pub group: GroupId,
    /// This node's replica, which leads.
    pub from: ReplicaId,
    /// The addressee.
    pub to: ReplicaId,
    /// The leader's term.
    pub term: Term,
    /// The file.
    pub snapshot: SnapshotRef,
}

/// A replica that a leader addresses on this node, but that is not hosted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Stranger {
    /// The group.
    pub group: GroupId,
    /// The replica: this node, and when it was added.
    pub replica: ReplicaId,
    /// The sender of the message.
    pub from: ReplicaId,
}

/// A change of role, term or known leader of one group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LeaderChange {
    /// The group.
    pub group: GroupId,
    /// The term.
    pub term: Term,
    /// The leader, if known.
    pub leader: Option<ReplicaId>,
    /// Whether this node's replica is the leader.
    pub leads: bool,
}
