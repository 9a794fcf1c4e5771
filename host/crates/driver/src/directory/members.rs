//! The list of nodes and how it changes.
//!
//! A *witness* is a replica that votes, but stores no commands and runs no state machine.

use std::collections::{BTreeMap, BTreeSet};

use coracle_proto::{Index, NodeId};
use serde::{Deserialize, Serialize};

use super::fsm::{Fsm, Placement, Wanted};
use super::node::{Founder, NewNode, Node, NodeRole};
use super::refusal::Refusal;
use super::state::CommandResult;
use super::token::JoinToken;

/// The maximum number of nodes in a cluster, including learners and witnesses.
pub const MAX_CLUSTER_NODES: usize = 64;

/// The maximum number of voters in a cluster. Each write waits for a majority of them.
pub const MAX_CLUSTER_VOTERS: usize = 9;

/// The maximum length of a node's name or address, in bytes.
pub const MAX_NODE_TEXT: usize = 255;

/// The upper bound of node ids, which every client language can represent exactly.
const MAX_NODE_ID: u64 = 1 << 53;

/// The cluster's nodes and join tokens.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct ClusterMembers {
    /// Index of the entry that last changed a node; changes may name it as a condition.
    pub index: Index,
    /// The cluster's name; empty until its first leader has registered the founders.
    pub cluster: String,
    /// The highest node id that was ever used.
    pub last_node: u64,
    pub nodes: BTreeMap<NodeId, Node>,
    /// The join tokens, by id.
    pub tokens: BTreeMap<u64, JoinToken>,
}

impl ClusterMembers {
    /// Returns true if `node` is a former member. Ids increase and are never reused, so no list is needed.
    pub fn is_removed(&self, node: NodeId) -> bool {
        node.0 <= self.last_node && !self.nodes.contains_key(&node)
    }

    /// Returns true if `node` is not leaving, and neither is nor is becoming a witness.
    pub fn runs_fsms(&self, node: NodeId) -> bool {
        let witness = NodeRole::Witness;
        self.staying(node)
            .is_ok_and(|member| member.role != witness && member.staged != Some(witness))
    }

    /// Returns the nodes that have `role` and are not leaving.
    pub fn with_role(&self, role: NodeRole) -> BTreeSet<NodeId> {
        let stay = self.nodes.iter().filter(|(_, node)| !node.leaving);
        stay.filter(|(_, node)| node.role == role)
            .map(|(id, _)| *id)
            .collect()
    }

    pub(super) fn found(
        &mut self,
        index: Index,
        cluster: String,
        founders: Vec<Founder>,
    ) -> CommandResult {
        if !self.nodes.is_empty() {
            return Ok(Vec::new());
        }
        if founders.is_empty() || founders.len() > MAX_CLUSTER_NODES {
            return Err(Refusal::BadNodes);
        }
        for founder in &founders {
            check_text(&founder.quic)?;
            check_text(&founder.http)?;
            if !(1..MAX_NODE_ID).contains(&founder.node.0) {
                return Err(Refusal::BadNodes);
            }
        }
        for founder in founders {
            self.last_node = self.last_node.max(founder.node.0);
            let node = Node::new(None, founder.quic, founder.http, NodeRole::Voter);
            self.nodes.insert(founder.node, node);
        }
        self.cluster = cluster;
        self.index = index;
        Ok(Vec::new())
    }

    /// Registers a node as a learner and takes one use of its token. Answered with its id (u64,
    /// little-endian).
    pub(super) fn add(&mut self, index: Index, time: u64, new: NewNode) -> CommandResult {
        let known = self.nodes.iter().find(|(_, n)| n.key == Some(new.key));
        if let Some((id, _)) = known {
            return Ok(id.0.to_le_bytes().to_vec());
        }
        // Refuse until the initial nodes are registered, because the new id would collide with one of theirs.
        if self.nodes.is_empty() {
            return Err(Refusal::NotFounded);
        }
        let role = JoinToken::check(self.tokens.get(&new.token), time)?;
        self.check_new(&new)?;
        if self.nodes.len() >= MAX_CLUSTER_NODES {
            return Err(Refusal::ClusterFull);
        }
        if role.votes() {
            self.check_voters()?;
        }
        if let Some(token) = self.tokens.get_mut(&new.token) {
            token.uses_left -= 1;
        }
        self.last_node += 1;
        self.index = index;
        let node = Node {
            staged: Some(role).filter(|role| role.votes()),
            key: Some(new.key),
            ..Node::new(new.name, new.quic, new.http, NodeRole::Learner)
        };
        self.nodes.insert(NodeId(self.last_node), node);
        Ok(self.last_node.to_le_bytes().to_vec())
    }

    /// Changes a node's role. A learner's promotion is staged until it has caught up, and other changes are immediate.
    pub(super) fn set_role(
        &mut self,
        index: Index,
        id: NodeId,
        role: NodeRole,
        expected: Option<Index>,
    ) -> CommandResult {
        let node = self.staying(id)?;
        if node.role == role && node.staged.is_none() || node.staged == Some(role) {
            return Ok(Vec::new());
        }
        self.check_index(expected)?;
        let gains_vote = !node.role.votes() && role.votes();
        if gains_vote && node.staged.is_none() {
            self.check_voters()?;
        }
        if role != NodeRole::Voter {
            self.check_last_voter(id)?;
        }
        let node = self.node_mut(id)?;
        node.replaces = None;
        if gains_vote {
            node.staged = Some(role);
        } else {
            node.role = role;
            node.staged = None;
        }
        self.index = index;
        Ok(Vec::new())
    }

    /// Arranges for `new` to take over the role of `old`, which then leaves.
    pub(super) fn replace(
        &mut self,
        index: Index,
        old: NodeId,
        new: NodeId,
        expected: Option<Index>,
    ) -> CommandResult {
        let role = self.staying(old)?.role;
        if self.staying(new)?.replaces == Some(old) {
            return Ok(Vec::new());
        }
        self.check_index(expected)?;
        if old == new {
            return Err(Refusal::ReplacesItself { node: old.0 });
        }
        let node = self.node_mut(new)?;
        if node.role == NodeRole::Learner {
            node.staged = Some(role);
            node.replaces = Some(old);
        } else {
            self.check_last_voter(old)?;
            self.node_mut(old)?.leaving = true;
        }
        self.index = index;
        Ok(Vec::new())
    }

    /// Gives a learner that has caught up its staged role.
    pub(super) fn complete_staging(
        &mut self,
        index: Index,
        id: NodeId,
        expected: Option<Index>,
    ) -> CommandResult {
        let Node {
            staged, replaces, ..
        } = *self.node_mut(id)?;
        let Some(staged) = staged else {
            return Ok(Vec::new());
        };
        self.check_index(expected)?;
        // Use the old node's current role. If it is now the only voter, replacing it with a learner would leave none.
        let old = replaces.and_then(|old| self.staying(old).ok());
        let role = old.map_or(staged, |old| old.role);
        let node = self.node_mut(id)?;
        node.staged = None;
        node.role = role;
        let replaced = node.replaces.take();
        if let Some(old) = replaced.and_then(|old| self.nodes.get_mut(&old)) {
            old.leaving = true;
        }
        self.index = index;
        Ok(Vec::new())
    }

    pub(super) fn set_address(
        &mut self,
        index: Index,
        id: NodeId,
        (quic, http): (String, String),
        expected: Option<Index>,
    ) -> CommandResult {
        let node = self.staying(id)?;
        if node.quic == quic && node.http == http {
            return Ok(Vec::new());
        }
        self.check_index(expected)?;
        check_text(&quic)?;
        check_text(&http)?;
        self.check_address_free(Some(id), &quic)?;
        let node = self.node_mut(id)?;
        node.quic = quic;
        node.http = http;
        self.index = index;
        Ok(Vec::new())
    }

    pub(super) fn set_priority(
        &mut self,
        index: Index,
        id: NodeId,
        priority: u8,
        expected: Option<Index>,
    ) -> CommandResult {
        if self.staying(id)?.priority == priority {
            return Ok(Vec::new());
        }
        self.check_index(expected)?;
        self.node_mut(id)?.priority = priority;
        self.index = index;
        Ok(Vec::new())
    }

    pub(super) fn remove(
        &mut self,
        index: Index,
        id: NodeId,
        expected: Option<Index>,
    ) -> CommandResult {
        if self.is_removed(id) {
            return Ok(Vec::new());
        }
        if self.node_mut(id)?.leaving {
            return Ok(Vec::new());
        }
        self.check_index(expected)?;
        self.check_last_voter(id)?;
        let node = self.node_mut(id)?;
        node.leaving = true;
        node.staged = None;
        node.replaces = None;
        self.index = index;
        Ok(Vec::new())
    }

    /// Deletes a leaving node on which no group depends. Its id is never reused.
    pub(super) fn drop_node(
        &mut self,
        index: Index,
        id: NodeId,
        expected: Option<Index>,
    ) -> CommandResult {
        match self.nodes.get(&id) {
            Some(node) if !node.leaving => Err(Refusal::NotLeaving { node: id.0 }),
            Some(_) => {
                self.check_index(expected)?;
                self.nodes.remove(&id);
                self.index = index;
                Ok(Vec::new())
            }
            None if self.is_removed(id) => Ok(Vec::new()),
            None => Err(Refusal::UnknownNode { node: id.0 }),
        }
    }

    /// Checks that a node is a member and is not leaving.
    ///
    /// # Errors
    /// Fails if the node is leaving, removed or unknown.
    pub fn check_staying(&self, id: NodeId) -> Result<(), Refusal> {
        self.staying(id).map(|_| ())
    }

    fn staying(&self, id: NodeId) -> Result<&Node, Refusal> {
        match self.nodes.get(&id) {
            Some(node) if node.leaving => Err(Refusal::Leaving { node: id.0 }),
            Some(node) => Ok(node),
            None if self.is_removed(id) => Err(Refusal::RemovedNode { node: id.0 }),
            None => Err(Refusal::UnknownNode { node: id.0 }),
        }
    }

    fn node_mut(&mut self, id: NodeId) -> Result<&mut Node, Refusal> {
        let unknown = Refusal::UnknownNode { node: id.0 };
        self.nodes.get_mut(&id).ok_or(unknown)
    }

    pub(super) fn check_index(&self, expected: Option<Index>) -> Result<(), Refusal> {
        match expected {
            Some(expected) if expected != self.index => Err(Refusal::OtherIndex {
                expected,
                actual: self.index,
            }),
            _ => Ok(()),
        }
    }

    /// Checks that the cluster may have another voter.
    fn check_voters(&self) -> Result<(), Refusal> {
        let votes = |node: &&Node| {
            !node.leaving && (node.role.votes() || node.staged.is_some() && node.replaces.is_none())
        };
        if self.nodes.values().filter(votes).count() >= MAX_CLUSTER_VOTERS {
            return Err(Refusal::TooManyVoters);
        }
        Ok(())
    }

    fn check_last_voter(&self, id: NodeId) -> Result<(), Refusal> {
        let voters = self.with_role(NodeRole::Voter);
        if voters.contains(&id) && voters.len() == 1 {
            return Err(Refusal::LastVoter { node: id.0 });
        }
        Ok(())
    }

    fn check_new(&self, new: &NewNode) -> Result<(), Refusal> {
        check_text(&new.quic)?;
        check_text(&new.http)?;
        if let Some(name) = &new.name {
            check_text(name)?;
            let named = |node: &Node| node.name.as_ref() == Some(name);
            if let Some((id, _)) = self.nodes.iter().find(|(_, node)| named(node)) {
                return Err(Refusal::NodeNameTaken {
                    name: name.clone(),
                    node: id.0,
                });
            }
        }
        self.check_address_free(None, &new.quic)
    }

    fn check_address_free(&self, own: Option<NodeId>, quic: &str) -> Result<(), Refusal> {
        let mut others = self.nodes.iter().filter(|(id, _)| own != Some(**id));
        match others.find(|(_, node)| node.quic == quic) {
            Some((id, _)) => Err(Refusal::AddressTaken {
                address: quic.to_owned(),
                node: id.0,
            }),
            None => Ok(()),
        }
    }

    /// Returns the desired members of group 0. Every node has a full replica, and a leaving node stays until it is
    /// dropped.
    pub(super) fn wanted_system(&self) -> Wanted {
        let nodes = self.nodes.iter();
        let (voters, learners): (Vec<_>, Vec<_>) = nodes.partition(|(_, node)| node.role.votes());
        let ids = |nodes: Vec<(&NodeId, _)>| nodes.into_iter().map(|(id, _)| *id).collect();
        Wanted {
            voters: ids(voters),
            learners: ids(learners),
            witnesses: BTreeSet::new(),
        }
    }

    /// Returns the desired members of an fsm's group.
    pub(super) fn wanted(&self, fsm: &Fsm) -> Wanted {
        // Node roles do not apply to a replica set. A leaving node stays until a replacement is chosen.
        if let Some(set) = fsm.replica_set() {
            let voters = set.nodes.iter().copied().collect();
            return Wanted {
                voters,
                ..Wanted::default()
            };
        }
        let here = |role| {
            let mut nodes = self.with_role(role);
            if let Placement::Nodes(placed) = &fsm.placement {
                nodes.retain(|node| placed.contains(node));
            }
            nodes
        };
        let voters = here(NodeRole::Voter);
        // Use fewer witnesses than voters. More would add no fault tolerance, and a single voter with a witness would
        // need both nodes to be up.
        let useful = voters.len().saturating_sub(1);
        let witnesses = here(NodeRole::Witness).into_iter().take(useful);
        Wanted {
            learners: here(NodeRole::Learner),
            witnesses: witnesses.collect(),
            voters,
        }
    }

    /// Refuses nodes that are unknown or leaving.
    pub(super) fn check_nodes(&self, nodes: &[NodeId]) -> Result<(), Refusal> {
        let stays = |node: &NodeId| self.nodes.get(node).is_some_and(|n| !n.leaving);
        match nodes.iter().find(|node| !stays(node)) {
            Some(node) => Err(Refusal::BadPlacement { node: node.0 }),
            None => Ok(()),
        }
    }

    /// Refuses nodes that cannot host a replica, unless they had one `before`.
    pub(super) fn check_hosts(&self, nodes: &[NodeId], before: &[NodeId]) -> Result<(), Refusal> {
        if nodes.is_empty() || !nodes.is_sorted_by(|a, b| a < b) {
            return Err(Refusal::BadNodes);
        }
        let mut new = nodes.iter().filter(|node| !before.contains(node));
        match new.find(|node| !self.runs_fsms(**node)) {
            Some(node) => Err(Refusal::BadPlacement { node: node.0 }),
            None => Ok(()),
        }
    }
}

fn check_text(text: &str) -> Result<(), Refusal> {
    let plain = text.bytes().all(|byte| byte.is_ascii_graphic());
    if text.is_empty() || text.len() > MAX_NODE_TEXT || !plain {
        let text = text.chars().take(MAX_NODE_TEXT).collect();
        return Err(Refusal::BadNodeText { text });
    }
    Ok(())
}
