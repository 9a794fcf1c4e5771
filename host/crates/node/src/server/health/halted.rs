//! Finds the fsms that no replica can run any further.

use std::collections::{BTreeMap, BTreeSet};

use coracle_driver::fsm::WorkerState;
use coracle_proto::quorum::majority;
use coracle_proto::{GroupId, Index};
use futures_util::future::BoxFuture;
use tokio::time::Instant;

use super::{Monitor, Survey, paused};
use crate::server::deploy::restore_requests::{HaltedFsm, HaltedFsms};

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

    /// Returns the commit index of a group that has a quorum, but no voter that can apply another entry.
    async fn halted_at(&self, group: GroupId, survey: &Survey, deadline: Instant) -> Option<Index> {
        let replicas = self.cluster.directory().fsm_of(group)?.1.present();
        let voters = &replicas.voters | &replicas.witnesses;
        let connected = voters.iter().filter(|node| self.peers.reaches(**node));
        if connected.count() < majority(voters.len()) {
            return None;
        }
        let (mut committed, mut running) = (None, BTreeSet::new());
        for (node, report) in survey {
            match report.halted.get(&group.0) {
                _ if !replicas.voters.contains(node) => {}
                Some(index) => committed = committed.max(Some(*index)),
                None => _ = running.insert(*node),
            }
        }
        let committed = committed?;
        let is_halted = running.is_empty()
            || running.is_subset(&self.recoveries.stranded(group, deadline).await);
        is_halted.then_some(committed)
    }
}

impl HaltedFsms for Monitor {
    fn halted_fsms(
        &self,
        wanted: BTreeSet<GroupId>,
        deadline: Instant,
    ) -> BoxFuture<'_, BTreeMap<GroupId, HaltedFsm>> {
        Box::pin(async move {
            let (survey, mut halted) = (self.survey(deadline).await, BTreeMap::new());
            for group in wanted {
                let committed = self.halted_at(group, &survey, deadline).await;
                let is_paused = paused::is_paused(&survey, group);
                halted.extend(committed.map(|committed| {
                    (
                        group,
                        HaltedFsm {
                            committed,
                            is_paused,
                        },
                    )
                }));
            }
            halted
        })
    }
}
