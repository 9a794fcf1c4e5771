//! Checks the disk space for a restore before any fsm stops serving.
//!
//! A committed restore cannot abort, so an fsm whose voters cannot store its state would stay frozen.

use std::collections::{BTreeMap, BTreeSet};

use coracle_client::Code;
use coracle_driver::directory::DirectoryState;
use coracle_driver::operations::RestoreTarget;
use coracle_proto::NodeId;
use coracle_proto::quorum::majority;
use futures_util::future::join_all;
use tokio::time::{Duration, Instant};

use crate::server::artifacts::disk_space::SpaceChecker;
use crate::server::peers::Peers;
use crate::server::replicas::halfway;
use crate::server::rpc::{Failure, request};

/// How long a node may take to report its free space.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);

/// The voters of each fsm of a restore, and the size of its upload.
#[derive(Debug, Default)]
pub(super) struct RequiredSpace(Vec<(BTreeSet<NodeId>, u64)>);

impl RequiredSpace {
    pub(super) fn add(&mut self, directory: &DirectoryState, target: &RestoreTarget, bytes: u64) {
        let voters = match target {
            RestoreTarget::New { fsm, .. } => fsm.nodes.iter().copied().collect(),
            RestoreTarget::Existing { group, .. } | RestoreTarget::Halted { group, .. } => {
                directory
                    .fsm_of(*group)
                    .map(|(_, fsm)| fsm.present().voters)
                    .unwrap_or_default()
            }
        };
        self.0.push((voters, bytes));
    }

    /// Fails if full disks leave some fsm without a majority. This node must have all uploads.
    ///
    /// A connected node that does not report its space, such as one of an earlier release, is assumed to have enough.
    pub(super) async fn check(
        &self,
        local: &SpaceChecker,
        peers: &Peers,
        deadline: Instant,
    ) -> Result<(), Failure> {
        let deadline = halfway(deadline).min(Instant::now() + ANSWER_TIMEOUT);
        let (needed, mut checks) = (self.bytes_by_node(local.node), Vec::new());
        for (&node, bytes) in &needed {
            // The check keeps twice the low-water mark free, but the mark itself is enough to accept commands.
            let bytes = bytes.saturating_sub(local.low_water_bytes);
            checks.push(async move {
                let checked = match node == local.node {
                    true => local.check_copy(bytes, 0).map_err(Failure::from),
                    false if !peers.reaches(node) => Ok(()),
                    false => {
                        peers
                            .request(node, request::CheckRoom { bytes }, deadline)
                            .await
                    }
                };
                let failure = checked.err()?;
                (failure.code() == Code::DiskFull).then_some(node)
            });
        }
        let full: BTreeSet<NodeId> = join_all(checks).await.into_iter().flatten().collect();
        for (voters, _) in &self.0 {
            let usable = voters
                .difference(&full)
                .filter(|node| peers.reaches(**node));
            if !voters.is_disjoint(&full) && usable.count() < majority(voters.len()) {
                let nodes = voters
                    .intersection(&full)
                    .map(|node| format!("{} bytes on {node}", needed[node]));
                let message = format!(
                    "the restore needs {}, in addition to the disk's reserve; nothing was changed: free some space",
                    Vec::from_iter(nodes).join(" and ")
                );
                return Err(Failure::not_applied(Code::DiskFull, message));
            }
        }
        Ok(())
    }

    /// Every voter writes a snapshot, and every voter except `local` must fetch the upload first.
    fn bytes_by_node(&self, local: NodeId) -> BTreeMap<NodeId, u64> {
        let mut totals = BTreeMap::<NodeId, u64>::new();
        for (voters, bytes) in &self.0 {
            for &node in voters {
                let copies = if node == local { 1 } else { 2 };
                let total = totals.entry(node).or_default();
                *total = total.saturating_add(bytes.saturating_mul(copies));
            }
        }
        totals
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_needs_space_for_all_of_its_fsms_and_for_no_others() {
        let [first, second, third] = [1, 2, 3].map(NodeId);
        let space = RequiredSpace(vec![
            ([first, second].into(), 100),
            ([second, third].into(), 7),
        ]);
        assert_eq!(
            space.bytes_by_node(first),
            BTreeMap::from([(first, 100), (second, 214), (third, 14)])
        );
    }
}
