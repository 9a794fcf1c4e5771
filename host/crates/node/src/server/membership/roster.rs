//! The members as this node sees them.
//!
//! The *cluster directory* is the cluster's metadata (nodes, fsms, tenants and tokens), replicated by Raft group 0.

use std::collections::BTreeSet;
use std::sync::Arc;

use coracle_client::{MemberInfo, MemberList, MemberRole};
use coracle_driver::directory::{DirectoryState, GroupMembers, Node, NodeRole};
use coracle_proto::quorum::majority;
use coracle_proto::{Configuration, NodeId, ReplicaId, Role, Status};

use crate::address::{of_member, url};
use crate::server::cluster::ClusterView;
use crate::server::components::Components;
use crate::server::consensus::Inbox;
use crate::server::peers::Peers;
use crate::server::rpc::{Failure, FailureKind};
use crate::server::settings::Settings;

/// The maximum number of group names in [`MemberList::pending`].
const MAX_PENDING: usize = 32;

/// Lists the members.
#[derive(Debug)]
pub(crate) struct Roster {
    node: NodeId,
    cluster: Arc<ClusterView>,
    inbox: Inbox,
    peers: Arc<Peers>,
    settings: Arc<Settings>,
}

impl Roster {
    pub(crate) fn new(parts: &Components) -> Arc<Self> {
        Arc::new(Self {
            node: parts.node,
            cluster: Arc::clone(&parts.cluster),
            inbox: parts.inbox.clone(),
            peers: Arc::clone(&parts.peers),
            settings: Arc::clone(&parts.settings),
        })
    }

    /// Returns this node's view of the members. Works without a leader.
    pub(crate) async fn members(&self) -> Result<MemberList, Failure> {
        let system = self
            .inbox
            .system_status()
            .await
            .ok_or(FailureKind::Stopping)?;
        let state = self.cluster.directory();
        let raft = system.as_ref().map(|status| &status.raft);
        let leader = raft.and_then(|raft| raft.leader.map(|leader| leader.node));
        let members = state.members.nodes.iter();
        let members = members
            .map(|(id, node)| self.member(&state, *id, node, raft))
            .collect();
        Ok(MemberList {
            view: self.node.0,
            cluster: self.settings.file.cluster.clone(),
            leader: leader.map(|leader| leader.0),
            term: raft.map_or(0, |raft| raft.hard_state.term),
            index: state.members.index,
            tolerance: raft
                .filter(|raft| raft.leader.is_some())
                .map(|raft| tolerance(&raft.configuration, |node| self.peers.reaches(node))),
            pending: pending(&state, raft),
            members,
        })
    }

    fn member(
        &self,
        state: &DirectoryState,
        id: NodeId,
        node: &Node,
        raft: Option<&Status>,
    ) -> MemberInfo {
        let leads = raft.is_some_and(|raft| raft.leader.is_some_and(|leader| leader.node == id));
        let matched = raft.and_then(|raft| matched(raft, id));
        let in_group = |members: &GroupMembers| members.all().any(|member| member.node == id);
        let fsms = state.fsms.values();
        let fsms = fsms.filter(|fsm| match &fsm.members {
            Some(members) => in_group(members),
            None => fsm.nodes.contains(&id),
        });
        MemberInfo {
            node: id.0,
            name: node.name.clone(),
            role: role(node.role),
            becomes: node.staged.map(role),
            replaces: node.replaces.map(|old| old.0),
            leaving: node.leaving,
            quic: node.quic.clone(),
            http: of_member(node).map_or_else(|| node.http.clone(), |http| url(&http)),
            priority: node.priority,
            leads,
            reachable: self.peers.reaches(id),
            matched,
            lag: matched.and_then(|matched| Some(raft?.last.index.saturating_sub(matched))),
            fsms: fsms.count() as u64,
        }
    }
}

/// Converts a directory role to an API role.
pub(super) fn role(role: NodeRole) -> MemberRole {
    match role {
        NodeRole::Voter => MemberRole::Voter,
        NodeRole::Learner => MemberRole::Learner,
        NodeRole::Witness => MemberRole::Witness,
    }
}

/// Converts an API role to a directory role.
pub(super) fn node_role(role: MemberRole) -> NodeRole {
    match role {
        MemberRole::Voter => NodeRole::Voter,
        MemberRole::Learner => NodeRole::Learner,
        MemberRole::Witness => NodeRole::Witness,
    }
}

/// Returns a member's match index, or `None` if this node is not the leader.
fn matched(raft: &Status, node: NodeId) -> Option<u64> {
    if raft.role != Role::Leader {
        return None;
    }
    if node == raft.id.node {
        return Some(raft.last.index);
    }
    let mut peers = raft.peers.iter();
    peers.find(|peer| peer.id.node == node).map(|p| p.matched)
}

/// Returns how many more reachable voters can fail without losing the quorum.
pub(crate) fn tolerance(configuration: &Configuration, reached: impl Fn(NodeId) -> bool) -> u64 {
    let spare = |voters: &BTreeSet<ReplicaId>| {
        let alive = voters.iter().filter(|id| reached(id.node)).count();
        alive.saturating_sub(majority(voters.len())) as u64
    };
    match &configuration.outgoing {
        outgoing if outgoing.is_empty() => spare(&configuration.voters),
        outgoing => spare(&configuration.voters).min(spare(outgoing)),
    }
}

/// Returns the groups whose membership differs from the desired membership.
fn pending(state: &DirectoryState, raft: Option<&Status>) -> Vec<String> {
    let system = raft.filter(|raft| {
        let mut nodes = state.members.nodes.values();
        let configuration = &raft.configuration;
        nodes.any(|node| node.staged.is_some() || node.leaving)
            || !raft.configuration_committed
            || !configuration.outgoing.is_empty()
            || GroupMembers::of(configuration).nodes() != state.wanted_system()
    });
    let fsms = state
        .fsms
        .iter()
        .filter(|(_, fsm)| !fsm.retiring && fsm.present() != state.wanted(fsm));
    let names = fsms.map(|(name, _)| name.clone());
    let system = system.map(|_| "group 0".to_owned());
    system.into_iter().chain(names).take(MAX_PENDING).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_may_still_fail_is_counted_among_those_that_live() {
        let five = Configuration::initial((1..=5).map(NodeId));
        assert_eq!(tolerance(&five, |_| true), 2);
        assert_eq!(tolerance(&five, |node| node.0 > 1), 1);
        assert_eq!(tolerance(&five, |node| node.0 > 3), 0);
        let mut joint = Configuration::initial([NodeId(1)]);
        joint.outgoing = five.voters;
        assert_eq!(tolerance(&joint, |_| true), 0);
    }
}
