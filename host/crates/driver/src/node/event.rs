//! The input events of a node.
//!
//! A *host entry* is a log entry that carries no client commands, such as a checkpoint or an upgrade. A node is *unfit*
//! while it should not lead, for example because its disk is nearly full. A replica is *born* at the index of the
//! configuration entry that added it, which distinguishes it from other replicas of the group on that node. A *worker*
//! applies one group's committed entries to its state machine.

use std::collections::BTreeSet;

use coracle_contract::MachineSpec;
use coracle_proto::{
    Configuration, ConfigurationChange, Envelope, GroupId, Index, LogId, NodeId, PersistId,
    ReadMode, ReplicaId, Term,
};

use crate::payload::Body;
use crate::recovery::ForcedEntries;
use crate::task::{Progress, WaiterId};
use crate::version::ClusterVersion;
use crate::{Proposal, SnapshotRef};

use super::{NodeConfig, Unfit};

/// An event for [`Node::turn`](super::Node::turn).
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Event {
    /// Messages of one peer, whose identity the transport has checked.
    Received(Vec<Envelope>),
    /// A [`Write`](crate::Write) that carried an id is durable. In the order of the writes.
    Persisted {
        /// The group.
        group: GroupId,
        /// The write's id.
        id: PersistId,
    },
    /// A client's command, or a run of them. Ends in exactly one answer to `waiter`, from here or from the worker.
    Propose {
        /// The group.
        group: GroupId,
        /// The commands to apply.
        proposal: Proposal,
        /// The waiting client.
        waiter: WaiterId,
    },
    /// Propose a host entry.
    ProposeHost {
        /// The group.
        group: GroupId,
        /// The entry.
        entry: Body,
        /// The waiting client, if any.
        waiter: Option<WaiterId>,
    },
    /// Skip an entry at which the group's state machines, including this node's, are stalled. Answered by
    /// [`Answer::Changed`](crate::task::Answer::Changed) once the skip is committed.
    Skip {
        /// The group.
        group: GroupId,
        /// The entry.
        index: Index,
        /// The waiting client.
        waiter: WaiterId,
    },
    /// A change of a group's members. Answered by
    /// [`Answer::Changed`](crate::task::Answer::Changed) once its configuration is committed.
    ChangeMembers {
        /// The group.
        group: GroupId,
        /// The requested change.
        change: ConfigurationChange,
        /// The waiting client.
        waiter: WaiterId,
    },
    /// Hand the leadership of a group over. Answered by
    /// [`Answer::Transferred`](crate::task::Answer::Transferred).
    Transfer {
        /// The group.
        group: GroupId,
        /// The new leader, or `None` for the most suitable voter.
        to: Option<NodeId>,
        /// The waiting client.
        waiter: WaiterId,
    },
    /// Forget the group's leader until a leader makes contact. See
    /// [`Input::ForgetLeader`](coracle_proto::Input::ForgetLeader).
    ForgetLeader {
        /// The group.
        group: GroupId,
    },
    /// Set this node's election priority in all its groups.
    SetPriority(u8),
    /// Replace this node's settings in all groups, except the election priority.
    Tune(Box<NodeConfig>),
    /// A node, possibly this one, reported its zone. The zone is valid until the next report, even while the node is
    /// down.
    Zone { node: NodeId, zone: Option<String> },
    /// Request a read index. The worker answers [`Answer::ReadAt`](crate::task::Answer::ReadAt).
    Read {
        /// The group.
        group: GroupId,
        /// How the leader confirms its leadership.
        mode: ReadMode,
        /// The waiting client.
        waiter: WaiterId,
    },
    /// A worker reported progress.
    Worker {
        /// The group.
        group: GroupId,
        /// The worker's report.
        progress: Progress,
    },
    /// A peer would like to send a snapshot; answered in [`Outbox::offers`](super::Outbox::offers)
    /// before its data is received.
    SnapshotOffered {
        /// The host's id for the offer.
        offer: u64,
        /// The group.
        group: GroupId,
        /// The addressee, which must be the replica of this node.
        to: ReplicaId,
        /// The sender's term.
        term: Term,
        /// The snapshot's last entry.
        last: LogId,
    },
    /// A snapshot has been received from a leader and its file is durable here.
    SnapshotArrived {
        /// The group.
        group: GroupId,
        /// The leader's replica.
        from: ReplicaId,
        /// The addressee.
        to: ReplicaId,
        /// The leader's term.
        term: Term,
        /// The received snapshot.
        snapshot: SnapshotRef,
    },
    /// A snapshot was fetched from a peer because this replica's own is gone or damaged; its file
    /// is durable here.
    SnapshotFetched {
        /// The group.
        group: GroupId,
        /// The fetched snapshot.
        snapshot: SnapshotRef,
        /// See [`SnapshotHeader::last_skipped`](crate::fsm::SnapshotHeader::last_skipped).
        last_skipped: Index,
    },
    /// A transfer of [`Outbox::snapshots`](super::Outbox::snapshots) ended.
    SnapshotSent {
        /// The group.
        group: GroupId,
        /// The addressee.
        to: ReplicaId,
        /// Whether the whole file arrived.
        delivered: bool,
    },
    /// A file in [`Outbox::snapshots`](super::Outbox::snapshots) is corrupt or missing locally, and cannot be sent. If
    /// it is still the newest snapshot, a checkpoint replaces it.
    SnapshotDamaged {
        /// The group.
        group: GroupId,
        /// The snapshot's last entry.
        last: LogId,
    },
    /// The connection to a node is lost.
    PeerDown(NodeId),
    /// A connection to a node was established.
    PeerUp(NodeId),
    /// Start hosting a replica, once its record in the log is durable. If the group is already hosted, only `create` is
    /// used. A removed replica never returns: only a replica that was born later can be hosted.
    Host {
        /// The group.
        group: GroupId,
        /// Index of the configuration entry that added this node, 0 if it is in the initial one.
        born: Index,
        /// The initial configuration.
        configuration: Configuration,
        /// The log begins right above this index; the same for all replicas of the group.
        base: Index,
        /// The machine that the leader proposes in the first entry. Not needed for group 0.
        create: Option<MachineSpec>,
    },
    /// Stop and permanently delete a replica. Deletion is irreversible, so the event is ignored if the replica or its
    /// configuration has changed since the decision. The caller must then decide again.
    Remove {
        /// The group.
        group: GroupId,
        /// The index of the configuration entry that added the replica.
        born: Index,
        /// Index of the configuration in force at the replica
        /// ([`GroupStatus::raft`](super::GroupStatus::raft)).
        configuration: Index,
    },
    /// Campaign now in this group, as if the election timer had run out.
    Campaign {
        /// The group.
        group: GroupId,
    },
    /// Set or clear a reason why this node must not lead. An unfit node transfers its leaderships and campaigns late.
    Unfit(Unfit, bool),
    /// The peers that would not take over leadership from this unfit node, because they are unfit, drained or
    /// unreachable.
    Unwilling(BTreeSet<NodeId>),
    /// This node sends webhooks for a group that it leads. If the node becomes unfit in this term, it delays the
    /// group's transfer until [`HooksDrained`](Self::HooksDrained).
    HooksStarted(GroupId),
    /// The group has no webhook request in flight, and its log has the results of earlier requests.
    HooksDrained(GroupId),
    /// Whether the node is still [comparing](crate::timekeeper::Standing::Comparing) its clock. Commands wait
    /// meanwhile.
    Comparing(bool),
    /// The equivalent of [`Unfit::Disk`] in earlier releases.
    #[doc(hidden)]
    LowSpace(bool),
    /// Temporarily keep the state machine from applying an entry that the leader is about to skip. Answered by
    /// [`Answer::Changed`](crate::task::Answer::Changed) with the entry's index once the hold is in place.
    Hold {
        /// The group.
        group: GroupId,
        /// The entry.
        index: Index,
        /// The waiting client.
        waiter: WaiterId,
    },
    /// The feature [`timer-order`](crate::features::Feature::TimerOrder) is in use.
    OrderTimers,
    /// The cluster has adopted this [version](crate::version).
    Adopted(ClusterVersion),
    /// The feature `progress` is in use, so the log may store [`WriteKind::KnownIn`](crate::WriteKind::KnownIn).
    StoreKnownIn,
    /// Send an [inquiry](Envelope::membership_inquiry) to these voters, because this node's replica may be a stray.
    InquireMembership {
        group: GroupId,
        voters: Vec<ReplicaId>,
    },
    /// Force entries into the log of a [recovery](crate::recovery)'s source.
    Recover {
        group: GroupId,
        /// The index of the configuration that this was decided on. With another configuration, nothing happens.
        configuration: Index,
        entries: Box<ForcedEntries>,
    },
    /// Like `ProposeHost`, but refused if another term or the abort of a schema change has followed `seen` in the log.
    /// A rewind and a link's `Accept` or `End` conflict with the entries of operations instead of aborts.
    ProposeRevision {
        group: GroupId,
        entry: Body,
        seen: LogId,
        waiter: WaiterId,
    },
    /// Begin, renew or end a short pause of a leader's commands and timers. Answered by
    /// [`Answer::Changed`](crate::task::Answer::Changed) with the last index of the log.
    PauseWrites {
        group: GroupId,
        id: u64,
        is_paused: bool,
        waiter: WaiterId,
    },
}
