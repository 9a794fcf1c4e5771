//! The input of the reconciler.
//!
//! The *reconciler* runs on each node and moves its groups toward the state that the cluster metadata specifies. The
//! *directory* is the cluster's replicated metadata, kept by Raft group 0.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use coracle_proto::{GroupId, Index, Instant, NodeId};

use crate::directory::{DirectoryState, Fsm};
use crate::fsm::WorkerStatus;
use crate::payload::Attachment;
use crate::{GroupStatus, Stranger};

use super::ReconcileTask;

/// The input of one reconciler turn. The fields are not captured atomically: capture them in declaration order, so that
/// no group appears unwanted merely because the directory is older than the group.
#[derive(Debug, Clone, Default)]
pub struct View {
    /// The groups that `workers` and `groups` cover ([`Reconciler::focus`](super::Reconciler::focus)), or `None` for
    /// all. If set, `stored` and `named` are ignored.
    pub only: Option<BTreeSet<GroupId>>,
    /// The local plugins and images, each with the time when it was last stored or requested, by the clock of
    /// [`Reconciler::turn`](super::Reconciler::turn).
    pub stored: BTreeMap<Attachment, Instant>,
    /// The files that local logs reference, and whether a restart would need each.
    pub named: BTreeMap<Attachment, bool>,
    /// The status of each worker ([`Worker::status`](crate::fsm::Worker::status)).
    pub workers: BTreeMap<GroupId, WorkerStatus>,
    /// The status of each group ([`Node::statuses`](crate::Node::statuses)).
    pub groups: BTreeMap<GroupId, GroupStatus>,
    /// This node's copy of the directory, with its applied index
    /// ([`DirectoryHandle::latest`](crate::directory::DirectoryHandle::latest)).
    pub directory: (Index, Arc<DirectoryState>),
    /// The connection state of each known peer.
    pub peers: BTreeMap<NodeId, Peer>,
    /// The engine epochs that each node has reported, including this node.
    pub epochs: BTreeMap<NodeId, BTreeSet<u32>>,
    /// The replicas that leaders address but this node does not host ([`Outbox::strangers`](crate::Outbox::strangers)).
    /// Each appears in one view.
    pub strangers: Vec<Stranger>,
    /// The finished tasks. Each appears in one view.
    pub ended: Vec<TaskOutcome>,
    /// Whether this node lacks the certificate authority's key, which is needed to admit nodes.
    pub lacks_authority: bool,
}

impl View {
    /// Returns true if the view covers `group`, whether or not the group is hosted.
    pub(super) fn shows(&self, group: GroupId) -> bool {
        self.only.as_ref().is_none_or(|only| only.contains(&group))
    }

    /// Returns the fsms that the view covers.
    pub(super) fn fsms(&self) -> Vec<&Fsm> {
        let directory = &self.directory.1;
        let Some(only) = &self.only else {
            return directory.fsms.values().collect();
        };
        let found = only.iter().filter_map(|group| directory.fsm_of(*group));
        found.map(|(_, fsm)| fsm).collect()
    }
}

/// The state of the connection to a peer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Peer {
    /// The peer is reachable.
    Connected,
    /// The peer is unreachable.
    Away,
    /// The peer refuses this node, because this node was removed from the cluster.
    RefusesRemoved,
}

/// The result of a reconciler's task.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TaskOutcome {
    pub errand: ReconcileTask,
    /// Whether the task succeeded. A failed task may still have taken effect.
    pub done: bool,
}
