//! Lists the cluster's nodes, from the cluster directory or, until that has members, from the configuration.

use coracle_client::RecoveredInfo;
use coracle_driver::directory::{DirectoryHandle, NodeRole, Placement};
use coracle_proto::NodeId;

use crate::config::Config;

/// The nodes of the cluster, as far as this node knows them.
#[derive(Debug)]
pub(crate) struct Topology {
    /// The nodes that the configuration names, including this node, in ascending order.
    founders: Vec<NodeId>,
    directory: DirectoryHandle,
}

impl Topology {
    pub(super) fn new(
        config: &Config,
        recovered: Option<&RecoveredInfo>,
        directory: DirectoryHandle,
    ) -> Self {
        // The configuration may still list nodes that a recovery removed.
        let removed = recovered.iter().flat_map(|recovered| &recovered.removed);
        let removed: Vec<u64> = removed.copied().collect();
        let peers = config.peers.iter().map(|peer| peer.id);
        let mut founders: Vec<NodeId> = peers
            .filter(|peer| !removed.contains(peer))
            .map(NodeId)
            .collect();
        founders.sort_unstable();
        Self {
            founders,
            directory,
        }
    }

    /// Returns the cluster's founding nodes.
    pub(crate) fn founders(&self) -> &[NodeId] {
        &self.founders
    }

    /// Returns the nodes that the cluster relies on, including witnesses, in ascending order. A leaving node is
    /// included until its replicas have moved, which may take hours.
    pub(crate) fn serving(&self) -> Vec<NodeId> {
        let directory = self.directory.state();
        let nodes = &directory.members.nodes;
        if nodes.is_empty() {
            return self.founders.clone();
        }
        let is_needed = |node: &NodeId| {
            let mut placed = directory
                .fsms
                .values()
                .filter(|fsm| fsm.placement != Placement::All);
            placed.any(|fsm| fsm.present().voters.contains(node))
        };
        let serving = nodes
            .iter()
            .filter(|(id, node)| !node.leaving || is_needed(id));
        serving.map(|(id, _)| *id).collect()
    }

    /// Returns the serving nodes that can run fsms, which excludes witnesses.
    pub(crate) fn fsm_hosts(&self) -> Vec<NodeId> {
        let directory = self.directory.state();
        let role = |id: &NodeId| directory.members.nodes.get(id).map(|node| node.role);
        let mut nodes = self.serving();
        nodes.retain(|id| role(id) != Some(NodeRole::Witness));
        nodes
    }
}
