//! Everything that can happen to a node.

use std::collections::BTreeSet;

use coracle_contract::MachineSpec;
use coracle_proto::{
    Configuration, ConfigurationChange, Envelope, GroupId, Index, LogId, NodeId, PersistId,
    ReadMode, ReplicaId, Term,
};

use crate::payload::Body;
use crate::recovery::ForcedEntries;
use crate::task::{Progress, WaiterId};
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
        /// Its id.
        id: PersistId,
    },
    /// A client's command, or a run of them. Ends in exactly one answer to `waiter`, from here or from the worker.
    Propose {
        /// The group.
        group: GroupId,
        /// What is to be applied.
        proposal: Proposal,
        /// Whom to answer.
        waiter: WaiterId,
    },
    /// An entry of the host itself.
    ProposeHost {
        /// The group.
        group: GroupId,
        /// The entry.
        entry: Body,
        /// Whom to answer, if anybody waits.
        waiter: Option<WaiterId>,
    },
    /// Have an entry skipped at which the state machines of the group stand still, this node's among
    /// them. Answered by [`Answer::Changed`](crate::task::Answer::Changed) once that is committed.
    Skip {
        /// The group.
        group: GroupId,
        /// The entry.
        index: Index,
        /// Whom to answer.
        waiter: WaiterId,
    },
    /// A change of a group's members. Answered by
    /// [`Answer::Changed`](crate::task::Answer::Changed) once its configuration is committed.
    ChangeMembers {
        /// The group.
        group: GroupId,
        /// What is to change.
        change: ConfigurationChange,
        /// Whom to answer.
        waiter: WaiterId,
    },
    /// Hand the leadership of a group over. Answered by
    /// [`Answer::Transferred`](crate::task::Answer::Transferred).
    Transfer {
        /// The group.
        group: GroupId,
        /// To whom; `None`: to the voter that is best placed.
        to: Option<NodeId>,
        /// Whom to answer.
        waiter: WaiterId,
    },
    /// Follow nobody in this group until a leader speaks again, see
    /// [`Input::ForgetLeader`](coracle_proto::Input::ForgetLeader).
    ForgetLeader {
        /// The group.
        group: GroupId,
    },
    /// The election priority of this node in all its groups.
    SetPriority(u8),
    /// The settings of this node from now on, for all groups. The election priority stays as
    /// `SetPriority` left it.
    Tune(Box<NodeConfig>),
    /// What a node, this one or another, says of its zone. It holds until the node says otherwise, also while it is down.
    Zone { node: NodeId, zone: Option<String> },
    /// A read point: the worker answers [`Answer::ReadAt`](crate::task::Answer::ReadAt).
    Read {
        /// The group.
        group: GroupId,
        /// How the leader makes sure that it leads.
        mode: ReadMode,
        /// Whom to answer.
        waiter: WaiterId,
    },
    /// What a worker reports to its group's consensus.
    Worker {
        /// The group.
        group: GroupId,
        /// What it says.
        progress: Progress,
    },
    /// A peer would like to send a snapshot; answered in [`Outbox::offers`](super::Outbox::offers)
    /// before its data is received.
    SnapshotOffered {
        /// The host's name for the offer.
        offer: u64,
        /// The group.
        group: GroupId,
        /// The addressee, which must be the replica of this node.
        to: ReplicaId,
        /// The sender's term.
        term: Term,
        /// The last entry it covers.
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
        /// What arrived.
        snapshot: SnapshotRef,
    },
    /// A snapshot was fetched from a peer because this replica's own is gone or damaged; its file
    /// is durable here.
    SnapshotFetched {
        /// The group.
        group: GroupId,
        /// What was fetched.
        snapshot: SnapshotRef,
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
    /// A file of [`Outbox::snapshots`](super::Outbox::snapshots) is damaged or gone on this node's
    /// own disk. Nobody can be given it: if it is still the newest, a checkpoint takes its place.
    SnapshotDamaged {
        /// The group.
        group: GroupId,
        /// The last entry it covers.
        last: LogId,
    },
    /// The connection to a node is lost.
    PeerDown(NodeId),
    /// There is a connection to a node (again).
    PeerUp(NodeId),
    /// Start to host a replica. A record of it goes into the log first; the replica starts when
    /// that is durable. For a group that is hosted already only `create` is taken. What was
    /// removed here does not come back: only a replica that was born later does.
    Host {
        /// The group.
        group: GroupId,
        /// Index of the configuration entry that added this node, 0 if it is in the initial one.
        born: Index,
        /// The initial configuration.
        configuration: Configuration,
        /// The log begins right above this index; the same for all replicas of the group.
        base: Index,
        /// What its leader proposes as first entry. Not needed for group 0.
        create: Option<MachineSpec>,
    },
    /// Stop and forget a replica, for good. It names the replica and the configuration that this was
    /// decided on. If either has changed since, nothing happens: a deletion cannot be taken back, and
    /// whoever wants it looks again.
    Remove {
        /// The group.
        group: GroupId,
        /// When the replica was born.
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
    /// A reason for which this node must not lead begins, or ends. While there is any, it hands its leaderships over
    /// and stands for election late.
    Unfit(Unfit, bool),
    /// The other nodes that would not take over from this one while it is unfit: they are unfit too, drained or silent.
    Unwilling(BTreeSet<NodeId>),
    /// Whether the node is still [comparing](crate::timekeeper::Standing::Comparing) its clock: for so long, commands wait.
    Comparing(bool),
    /// What earlier releases had for [`Unfit::Disk`].
    #[doc(hidden)]
    LowSpace(bool),
    /// Keep the state machine from applying an entry for a while, because its leader is about to have that skipped.
    /// Answered by [`Answer::Changed`](crate::task::Answer::Changed), with the entry, once that holds.
    Hold {
        /// The group.
        group: GroupId,
        /// The entry.
        index: Index,
        /// Whom to answer.
        waiter: WaiterId,
    },
    /// The feature [`timer-order`](crate::features::Feature::TimerOrder) is in use.
    OrderTimers,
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
    /// A rewind conflicts with the entries of operations instead of aborts.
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
