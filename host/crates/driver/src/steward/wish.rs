//! What a steward wants done.

use coracle_contract::Digest;
use coracle_proto::{ConfigurationChange, GroupId, Index, Instant, NodeId};

use crate::Event;
use crate::directory::DirectoryCommand;
use crate::operations::OperationEntry;
use crate::payload::Attachment;

/// Something that a steward wants done: plain data, which whoever polls the steward carries out.
///
/// A wish is made for what was seen, and the world may have moved on until it is carried out. So it
/// names what it was decided on, and those who would be harmed refuse it if that has changed: a
/// removal names the replica and its configuration ([`Event::Remove`]), a change of members the
/// configuration that it changes, a command about a node the index of the members, and what is to be
/// discarded when it was last used.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Wish {
    /// Give this event to the node.
    Tell(Event),
    /// Have the group's worker try again ([`Task::Retry`](crate::task::Task::Retry)).
    Retry(GroupId),
    /// Cut the connections with a node that is no member any more.
    Disconnect(NodeId),
    /// Stop this node.
    Stop(Stop),
    /// Remove the bytes of a plugin or an image, unless it was stored or asked for since.
    Discard {
        what: Attachment,
        /// As in [`View::stored`](super::View::stored).
        since: Instant,
    },
    /// Begin something that takes time, beside whatever else is under way.
    Begin(Errand),
}

/// Something that takes time. How it ended is shown to the steward once
/// ([`View::ended`](super::View::ended)); until then it wants nothing else of the same kind.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Errand {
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
    /// Have an fsm that this node leads go on under a newer engine epoch
    /// ([`Body::Epoch`](crate::payload::Body::Epoch)).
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
    /// Have the directory apply a command, at the leader of group 0.
    Command(DirectoryCommand),
    /// Get something from another node.
    Fetch {
        /// What is needed.
        what: Fetch,
        /// Whom to ask, one after the other.
        from: Vec<NodeId>,
    },
    /// Tell these nodes at which QUIC address this one is reached now.
    TellAddress { to: Vec<NodeId>, quic: String },
}

/// What is fetched from another node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fetch {
    /// A plugin. When it is here, the group's worker is to try again.
    Plugin {
        /// The group whose worker waits for it.
        group: GroupId,
        plugin: Digest,
    },
    /// An image. When it is here, the group's worker is to try again.
    Image {
        /// The group whose worker waits for it.
        group: GroupId,
        image: Digest,
    },
    /// The newest snapshot that the other node has. When it is here, the node is told
    /// ([`Event::SnapshotFetched`]).
    Snapshot {
        /// The group whose worker waits for it.
        group: GroupId,
        /// One that is older than this is of no use.
        at_least: Index,
    },
    /// The key with which new nodes are let in.
    AuthorityKey,
}

/// Why a node has to stop.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stop {
    /// The directory says that it was removed from the cluster, and no group needs it any more.
    Removed,
    /// It was removed while it was away: this node says so.
    RefusedBy(NodeId),
}
