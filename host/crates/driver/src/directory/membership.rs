//! Changes to the nodes that also affect the placement of fsms.

use std::collections::BTreeSet;

use coracle_proto::{Index, NodeId};

use super::fsm::Placement;
use super::fsms::Fsms;
use super::members::ClusterMembers;
use super::node::NodeRole;
use super::refusal::Refusal;
use super::state::{CommandResult, DirectoryState};

/// Changes, replaces and drops nodes, and keeps the placements of fsms consistent with them.
pub(super) struct Membership<'a> {
    members: &'a mut ClusterMembers,
    fsms: &'a mut Fsms,
}

impl<'a> Membership<'a> {
    pub(super) fn new(state: &'a mut DirectoryState) -> Self {
        Self {
            members: &mut state.members,
            fsms: &mut state.fsms,
        }
    }

    /// Applies `change` to a node, and undoes it if an fsm would be left without a voter.
    fn change_node(
        &mut self,
        node: NodeId,
        change: impl FnOnce(&mut Self) -> CommandResult,
    ) -> CommandResult {
        let before = (self.members.clone(), self.fsms.clone());
        let reply = change(self)?;
        let fsms = self.fsms.iter().filter(|(_, fsm)| !fsm.retiring);
        let without_voter = fsms
            .filter(|(_, fsm)| fsm.placement != Placement::All)
            .find(|(_, fsm)| self.members.wanted(fsm).voters.is_empty());
        let Some((name, _)) = without_voter else {
            return Ok(reply);
        };
        let (name, node) = (name.clone(), node.0);
        (*self.members, *self.fsms) = before;
        Err(Refusal::OnlyPlace { name, node })
    }

    pub(super) fn replace_node(
        &mut self,
        index: Index,
        old: NodeId,
        new: NodeId,
        expected: Option<Index>,
    ) -> CommandResult {
        self.change_node(old, |membership| {
            let reply = membership.members.replace(index, old, new, expected)?;
            membership.add_to_placements(old, new);
            Ok(reply)
        })
    }

    pub(super) fn set_role(
        &mut self,
        index: Index,
        node: NodeId,
        role: NodeRole,
        expected: Option<Index>,
    ) -> CommandResult {
        self.change_node(node, |membership| {
            membership.members.set_role(index, node, role, expected)
        })
    }

    pub(super) fn remove_node(
        &mut self,
        index: Index,
        node: NodeId,
        expected: Option<Index>,
    ) -> CommandResult {
        self.change_node(node, |membership| {
            membership.members.remove(index, node, expected)
        })
    }

    pub(super) fn complete_staging(
        &mut self,
        index: Index,
        node: NodeId,
        expected: Option<Index>,
    ) -> CommandResult {
        let known = self.members.nodes.get(&node);
        let replaces = known.and_then(|known| known.replaces);
        let reply = self.members.complete_staging(index, node, expected)?;
        // Add the node to any fsms that were placed on the old node since the replacement began.
        if let Some(old) = replaces {
            self.add_to_placements(old, node);
        }
        Ok(reply)
    }

    /// Adds `new` to every placement that names `old`.
    fn add_to_placements(&mut self, old: NodeId, new: NodeId) {
        self.fsms.update_named_nodes(|nodes| {
            if nodes.contains(&old)
                && let Err(at) = nodes.binary_search(&new)
            {
                nodes.insert(at, new);
            }
        });
    }

    pub(super) fn drop_node(
        &mut self,
        index: Index,
        node: NodeId,
        expected: Option<Index>,
    ) -> CommandResult {
        self.fsms.check_vacated(node)?;
        let reply = self.members.drop_node(index, node, expected)?;
        self.fsms
            .update_named_nodes(|nodes| nodes.retain(|placed| *placed != node));
        Ok(reply)
    }

    /// Drops all of these nodes or none. Other fsms may still count on them, but they must be refused from now on.
    pub(super) fn drop_lost_nodes(
        &mut self,
        index: Index,
        lost: &BTreeSet<NodeId>,
    ) -> Result<(), Refusal> {
        let mut members = self.members.clone();
        for node in lost {
            members.drop_node(index, *node, None)?;
        }
        *self.members = members;
        self.fsms
            .update_named_nodes(|nodes| nodes.retain(|node| !lost.contains(node)));
        Ok(())
    }
}
