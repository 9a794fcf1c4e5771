//! The actions that the reconciler requests.
//!
//! The *image* of a restore is an uploaded snapshot file. To *retire* an fsm is to record its removal in its own log,
//! before its replicas are deleted. An engine *epoch* is a numbered, immutable set of rules for running plugins, under
//! which old logs replay identically. The *reconciler* runs on each node and moves its groups toward the state that the
//! cluster metadata specifies.

use coracle_contract::Digest;
use coracle_proto::{ConfigurationChange, GroupId, Index, Instant, NodeId};

use crate::Event;
use crate::directory::DirectoryCommand;
use crate::operations::OperationEntry;
use crate::payload::Attachment;

/// An action that the reconciler's caller performs.
///
/// The state may change before an action is performed, so harmful actions carry a precondition and are refused if it no
/// longer holds. A removal names the replica and its configuration ([`Event::Remove`]), a membership change the current
/// configuration, a node command the membership index, and a discard the time of last use.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ReconcileAction {
    /// Give this event to the node.
    Tell(Event),
    /// Have the group's worker try again ([`Task::Retry`](crate::task::Task::Retry)).
    Retry(GroupId),
    /// Close the connections to a node that is no longer a member.
    Disconnect(NodeId),
    /// Stop this node.
    Stop(Stop),
    /// Remove the bytes of a plugin or an image, unless it was stored or asked for since.
    Discard {
        what: Attachment,
        /// As in [`View::stored`](super::View::stored).
        since: Instant,
    },
    /// Start a background task.
    Begin(ReconcileTask),
}

/// A background task. Its result is reported once in [`View::ended`](super::View::ended). Until then, the reconciler
/// starts no other task on the same subject.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ReconcileTask {
    /// Change the members of a group that this node leads ([`Event::ChangeMembers`]).
    ChangeMembers {
        group: GroupId,
        /// The change, which names the configuration that it is for.
        change: ConfigurationChange,
    },
    /// Hand the leadership of a group over ([`Event::Transfer`]).
    HandOver { group: GroupId, to: NodeId },
    /// Retire a group that this node leads ([`Body::Retire`](crate::payload::Body::Retire)).
    Retire(GroupId),
    /// Switch an fsm that this node leads to a newer engine epoch ([`Body::Epoch`](crate::payload::Body::Epoch)).
    Epoch {
        /// The group.
        group: GroupId,
        /// The epoch.
        epoch: u32,
    },
    /// Propose the entry of an operation in a group that this node leads. An upload must reach a majority first.
    Operation {
        group: GroupId,
        entry: OperationEntry,
    },
    /// Submit a directory command to the leader of group 0.
    Command(DirectoryCommand),
    /// Fetch an item from another node.
    Fetch {
        /// The item to fetch.
        what: Fetch,
        /// The nodes to try, in order.
        from: Vec<NodeId>,
    },
    /// Announce this node's current QUIC address to these nodes.
    TellAddress { to: Vec<NodeId>, quic: String },
}

/// An item to fetch from another node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fetch {
    /// A plugin. Once it has arrived, tell the group's worker to retry.
    Plugin {
        /// The group whose worker needs the plugin.
        group: GroupId,
        plugin: Digest,
    },
    /// An image. Once it has arrived, tell the group's worker to retry.
    Image {
        /// The group whose worker needs the image.
        group: GroupId,
        image: Digest,
    },
    /// The peer's newest snapshot. Report its arrival with [`Event::SnapshotFetched`].
    Snapshot {
        /// The group whose worker needs the snapshot.
        group: GroupId,
        /// The minimum acceptable snapshot index.
        at_least: Index,
    },
    /// The certificate authority's key, which is needed to admit nodes.
    AuthorityKey,
}

/// Why a node has to stop.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stop {
    /// The directory has removed the node, and no group needs it any more.
    Removed,
    /// The given peer reports that the node was removed while it was unreachable.
    RefusedBy(NodeId),
}
