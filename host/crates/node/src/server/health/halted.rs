//! Finds the fsms that no replica can run any further.

use std::collections::{BTreeMap, BTreeSet};

use coracle_driver::fsm::WorkerState;
use coracle_proto::quorum::majority;
use coracle_proto::{GroupId, Index};
use futures_util::future::BoxFuture;
use tokio::time::Instant;

use super::Monitor;
use crate::server::deploy::restore_requests::HaltedFsms;

impl Monitor {
    /// Returns the commit index of each replica on this node that is halted or has lost its snapshot, by group.
    pub(super) fn halted_here(&self) -> BTreeMap<u64, Index> {
        let halted = self.cluster.workers.stuck().into_iter().filter(|status| {
            matches!(
                status.state,
                WorkerState::Halted { .. } | WorkerState::WaitingForSnapshot { .. }
            )
        });
        halted
            .filter_map(|status| {
                Some((
                    status.group.0,
                    self.fsms.chain_report(status.group, 0)?.committed,
                ))
            })
            .collect()
    }
}

impl HaltedFsms for Monitor {
    fn halted_fsms(&self, deadline: Instant) -> BoxFuture<'_, BTreeMap<GroupId, Index>> {
        Box::pin(async move {
            let (survey, directory) = (self.survey(deadline).await, self.cluster.directory());
            let halted_everywhere = |group: GroupId| {
                let replicas = directory.fsm_of(group)?.1.present();
                let voters = replicas.voters.iter().chain(&replicas.witnesses);
                let connected = voters.clone().filter(|node| self.peers.reaches(**node));
                if connected.count() < majority(voters.count()) {
                    return None;
                }
                let reports = replicas.voters.iter().filter_map(|node| survey.get(node));
                let committed: Option<Vec<Index>> = reports
                    .map(|report| report.halted.get(&group.0).copied())
                    .collect();
                Some((group, committed?.into_iter().max()?))
            };
            let groups: BTreeSet<u64> = survey
                .values()
                .flat_map(|report| report.halted.keys().copied())
                .collect();
            groups
                .into_iter()
                .map(GroupId)
                .filter_map(halted_everywhere)
                .collect()
        })
    }
}
