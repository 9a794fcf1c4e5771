//! What a steward is shown.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use coracle_proto::{GroupId, Index, Instant, NodeId};

use crate::directory::{DirectoryState, Fsm};
use crate::fsm::WorkerStatus;
use crate::payload::Attachment;
use crate::{GroupStatus, Stranger};

use super::Errand;

/// Everything that a steward sees in one turn. The parts are pictures of different moments: take
/// them in the order in which they stand here, so that nothing looks unwanted only because the
/// directory is older than the group.
#[derive(Debug, Clone, Default)]
pub struct View {
    /// The groups that `workers` and `groups` are about ([`Steward::focus`](super::Steward::focus)); none if they
    /// are about all. With some, `stored` and `named` are not looked at.
    pub only: Option<BTreeSet<GroupId>>,
    /// The plugins and images that are here, and when each was last stored or asked for, by the clock of
    /// [`Steward::turn`](super::Steward::turn).
    pub stored: BTreeMap<Attachment, Instant>,
    /// Those that the logs here name, and whether this node needs them if it starts again now.
    pub named: BTreeMap<Attachment, bool>,
    /// What the workers say of themselves ([`Worker::status`](crate::fsm::Worker::status)).
    pub workers: BTreeMap<GroupId, WorkerStatus>,
    /// What the node says of its groups ([`Node::statuses`](crate::Node::statuses)).
    pub groups: BTreeMap<GroupId, GroupStatus>,
    /// The directory as this node has it, and the index of the entry that it is the state after
    /// ([`DirectoryHandle::latest`](crate::directory::DirectoryHandle::latest)).
    pub directory: (Index, Arc<DirectoryState>),
    /// The other nodes that this one knows, and how it stands with them.
    pub peers: BTreeMap<NodeId, Peer>,
    /// The engine epochs that each node runs, this one included, as far as it has said so.
    pub epochs: BTreeMap<NodeId, BTreeSet<u32>>,
    /// Replicas of this node that leaders speak to and that it does not host
    /// ([`Outbox::strangers`](crate::Outbox::strangers)). Each is shown once.
    pub strangers: Vec<Stranger>,
    /// How errands ended. Each is shown once.
    pub ended: Vec<Ended>,
    /// This node has not got the key with which new nodes are let in.
    pub lacks_authority: bool,
}

impl View {
    /// Whether it says anything of this group, if only that it is not here.
    pub(super) fn shows(&self, group: GroupId) -> bool {
        self.only.as_ref().is_none_or(|only| only.contains(&group))
    }

    /// The fsms of the groups that it shows.
    pub(super) fn fsms(&self) -> Vec<&Fsm> {
        let directory = &self.directory.1;
        let Some(only) = &self.only else {
            return directory.fsms.values().collect();
        };
        let found = only.iter().filter_map(|group| directory.fsm_of(*group));
        found.map(|(_, fsm)| fsm).collect()
    }
}

/// How this node stands with another.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Peer {
    /// It answers.
    Connected,
    /// It cannot be reached.
    Away,
    /// It refuses this node, which was removed from the cluster.
    RefusesRemoved,
}

/// How an errand ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Ended {
    pub errand: Errand,
    /// Whether it was done. If not, it may have been done all the same.
    pub done: bool,
}
