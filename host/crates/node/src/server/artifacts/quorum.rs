//! Decides whether enough nodes have a plugin or an image for a log entry to name it.
//!
//! Here, an *image* is a snapshot file that a user has uploaded for a restore.

use std::collections::BTreeSet;

use coracle_driver::directory::NodeRole;
use coracle_proto::quorum::majority;
use coracle_proto::{Configuration, GroupId, NodeId, ReplicaId};

use super::ArtifactStore;
use crate::server::peers::BroadcastResult;
use crate::server::rpc::Failure;

impl ArtifactStore {
    /// Requires copies on a majority of the asked nodes, or on a quorum of the group. Returns the other nodes' errors.
    pub(super) fn check_copies(
        &self,
        responses: BroadcastResult,
        group: Option<GroupId>,
        what: &str,
    ) -> Result<Vec<String>, Failure> {
        let configuration = group.and_then(|group| self.configuration_of(group));
        let is_up = |node| self.peers.reaches(node);
        match configuration.is_some_and(|members| is_quorum(&members, &responses.have, is_up)) {
            true => Ok(responses.missing),
            false => responses.by_a_majority(what),
        }
    }

    fn configuration_of(&self, group: GroupId) -> Option<Configuration> {
        let mut configuration = self.cluster.workers.get(group)?.configuration.clone();
        if group == GroupId::SYSTEM {
            // A witness node is a full voter of the directory, but is not asked to store files.
            let witnesses = self
                .cluster
                .directory()
                .members
                .with_role(NodeRole::Witness);
            configuration.witnesses = configuration.all_voters();
            configuration
                .witnesses
                .retain(|voter| witnesses.contains(&voter.node));
        }
        Some(configuration)
    }
}

/// Returns true if a file on the nodes `have` is as durable as an entry that the group commits now.
///
/// Witnesses count only if every reachable voter has the file. Otherwise a voter could store the entry without the
/// file, and be unable to take over.
fn is_quorum(
    configuration: &Configuration,
    have: &[NodeId],
    is_up: impl Fn(NodeId) -> bool,
) -> bool {
    let is_majority = |voters: &BTreeSet<ReplicaId>| {
        let full_voters = voters - &configuration.witnesses;
        let (with_file, without_file): (Vec<NodeId>, Vec<NodeId>) = full_voters
            .iter()
            .map(|voter| voter.node)
            .partition(|node| have.contains(node));
        let witnesses = match with_file.is_empty() || without_file.into_iter().any(&is_up) {
            true => 0,
            false => voters.len() - full_voters.len(),
        };
        with_file.len() + witnesses >= majority(voters.len())
    };
    is_majority(&configuration.voters)
        && (!configuration.is_joint() || is_majority(&configuration.outgoing))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_witness_counts_only_in_place_of_an_unreachable_voter() {
        let [one, two, three] = [1, 2, 3].map(NodeId);
        let mut configuration = Configuration::initial([one, two, three]);
        assert!(is_quorum(&configuration, &[one, two], |_| true));
        assert!(!is_quorum(&configuration, &[one], |node| node == one));

        configuration.witnesses.insert(ReplicaId {
            node: three,
            born: 0,
        });
        assert!(is_quorum(&configuration, &[one], |node| node != two));
        assert!(!is_quorum(&configuration, &[one], |_| true));
        assert!(!is_quorum(&configuration, &[three], |node| node == three));
    }
}
