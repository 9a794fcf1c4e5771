//! The directory's record of an fsm: its settings, placement and members.
//!
//! A *witness* is a replica that votes, but stores no commands and runs no state machine. The *directory* is the
//! cluster's replicated metadata, kept by Raft group 0.

use std::collections::BTreeSet;

use coracle_contract::{Digest, Limits};
use coracle_proto::{Configuration, GroupId, Index, NodeId, ReplicaId};
use serde::{Deserialize, Serialize};

use super::replicas::ReplicaSet;

/// A request to create an fsm.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewFsm {
    pub name: String,
    pub plugin: Digest,
    /// The plugin's settings, sorted by key.
    pub config: Vec<(String, String)>,
    pub limits: Limits,
    /// The initial voters. Afterwards, the members follow the cluster's nodes.
    pub nodes: Vec<NodeId>,
}

/// An active or retiring fsm.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fsm {
    /// The fsm's group, whose id is the index of the entry that created the fsm.
    pub group: GroupId,
    /// The current plugin, as last reported by the fsm's leader.
    pub plugin: Digest,
    /// The initial plugin.
    pub created: Digest,
    /// The target plugin of the last planned upgrade, whether or not it succeeded.
    pub planned: Option<Digest>,
    /// The plugin's settings, sorted by key.
    pub config: Vec<(String, String)>,
    /// The initial limits. [`DirectoryState::limits_of`](super::DirectoryState::limits_of) returns the current ones.
    pub limits: Limits,
    /// The initial voters.
    pub nodes: Vec<NodeId>,
    /// Whether the fsm's removal was requested.
    pub retiring: bool,
    pub placement: Placement,
    /// The members, as last reported by the fsm's leader, or `None` while they are the initial voters.
    pub members: Option<GroupMembers>,
}

impl Fsm {
    /// Returns the replica set, if the cluster chooses the fsm's nodes.
    pub fn replica_set(&self) -> Option<&ReplicaSet> {
        match &self.placement {
            Placement::Replicas(set) => Some(set),
            Placement::All | Placement::Nodes(_) => None,
        }
    }

    /// Returns the member nodes, as last reported by the fsm's leader.
    pub fn present(&self) -> Wanted {
        let founders = || Wanted {
            voters: self.nodes.iter().copied().collect(),
            ..Wanted::default()
        };
        self.members
            .as_ref()
            .map_or_else(founders, GroupMembers::nodes)
    }

    /// Returns the voting nodes, including witnesses.
    pub(crate) fn voters(&self) -> Vec<NodeId> {
        let present = self.present();
        present
            .voters
            .into_iter()
            .chain(present.witnesses)
            .collect()
    }

    /// Returns true if the cluster has chosen `node` for one of the fsm's replicas.
    pub(crate) fn is_placed_on(&self, node: NodeId) -> bool {
        !self.retiring
            && self
                .replica_set()
                .is_some_and(|set| set.nodes.contains(&node))
    }

    /// Returns the nodes chosen for the fsm that do not vote yet.
    pub fn coming(&self) -> Vec<NodeId> {
        let Some(set) = self.replica_set() else {
            return Vec::new();
        };
        let voters = self.present().voters;
        set.nodes
            .iter()
            .copied()
            .filter(|node| !voters.contains(node))
            .collect()
    }

    /// Returns the nodes from which the cluster is moving the fsm away.
    pub fn going(&self) -> Vec<NodeId> {
        let Some(set) = self.replica_set() else {
            return Vec::new();
        };
        let Wanted {
            voters,
            learners,
            witnesses,
        } = self.present();
        let all = voters.into_iter().chain(learners).chain(witnesses);
        all.filter(|node| !set.nodes.contains(node)).collect()
    }

    /// Returns true if its members are not yet on the nodes that the cluster has chosen.
    pub fn is_moving(&self) -> bool {
        let is_settled = self.coming().is_empty() && self.going().is_empty();
        !self.retiring && !is_settled
    }
}

/// Where an fsm is to run.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub enum Placement {
    /// On all nodes of the cluster, also those that come later.
    #[default]
    All,
    /// On these nodes, ascending.
    Nodes(Vec<NodeId>),
    /// On nodes that the cluster chooses. Requires the feature `placement`.
    Replicas(ReplicaSet),
}

/// A group's committed configuration.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct GroupMembers {
    /// Index of the entry in the group's own log.
    pub index: Index,
    /// The full voters, in ascending order.
    pub voters: Vec<ReplicaId>,
    /// The learners, in ascending order.
    pub learners: Vec<ReplicaId>,
    /// The witnesses, in ascending order.
    pub witnesses: Vec<ReplicaId>,
}

impl GroupMembers {
    /// The members in a group's configuration.
    pub fn of(configuration: &Configuration) -> Self {
        let witnesses = &configuration.witnesses;
        let voters = configuration.voters.difference(witnesses);
        Self {
            index: configuration.index,
            voters: voters.copied().collect(),
            learners: configuration.learners.iter().copied().collect(),
            witnesses: witnesses.iter().copied().collect(),
        }
    }

    /// Returns the members' nodes.
    pub fn nodes(&self) -> Wanted {
        let nodes = |ids: &[ReplicaId]| ids.iter().map(|id| id.node).collect();
        Wanted {
            voters: nodes(&self.voters),
            learners: nodes(&self.learners),
            witnesses: nodes(&self.witnesses),
        }
    }

    /// Returns all voters, learners and witnesses.
    pub fn all(&self) -> impl Iterator<Item = ReplicaId> + '_ {
        let parts = [&self.voters, &self.learners, &self.witnesses];
        parts.into_iter().flatten().copied()
    }
}

/// The desired members of a group.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Wanted {
    /// Nodes that vote and run the state machine.
    pub voters: BTreeSet<NodeId>,
    /// Nodes that run the state machine without a vote.
    pub learners: BTreeSet<NodeId>,
    /// Nodes that vote and do not run the state machine.
    pub witnesses: BTreeSet<NodeId>,
}
