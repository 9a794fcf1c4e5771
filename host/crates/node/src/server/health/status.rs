//! Reports this node's view of the cluster.

use std::sync::Arc;

use coracle_client::{ChainHead, FsmState, FsmStatus, Status, StatusReport, Unexportable};
use coracle_driver::GroupStatus;
use coracle_driver::directory::{DirectoryState, Fsm};
use coracle_driver::fsm::TimerStatus;
use coracle_proto::{GroupId, NodeId};

use crate::metrics::Metrics;
use crate::server::clocks::Clocks;
use crate::server::cluster::ClusterView;
use crate::server::components::Components;
use crate::server::consensus::Inbox;
use crate::server::consensus::eligibility::LeaderEligibility;
use crate::server::data::methods::timers_of;
use crate::server::fsms::Fsms;
use crate::server::membership::zones::zone_status;
use crate::server::operations::outcome::describe;
use crate::server::peers::Peers;
use crate::server::placement::moves;
use crate::server::relays::RelayManager;
use crate::server::replicas::state_of;
use crate::server::rpc::{Failure, FailureKind};

/// Answers `coracle status`.
#[derive(Debug)]
pub(crate) struct Reporter {
    node: NodeId,
    cluster: Arc<ClusterView>,
    inbox: Inbox,
    peers: Arc<Peers>,
    fsms: Arc<Fsms>,
    relays: Arc<RelayManager>,
    eligibility: Arc<LeaderEligibility>,
    metrics: Arc<Metrics>,
    clocks: Arc<Clocks>,
}

impl Reporter {
    pub(crate) fn new(
        parts: &Components,
        clocks: &Arc<Clocks>,
        relays: &Arc<RelayManager>,
    ) -> Arc<Self> {
        Arc::new(Self {
            node: parts.node,
            cluster: Arc::clone(&parts.cluster),
            inbox: parts.inbox.clone(),
            peers: Arc::clone(&parts.peers),
            fsms: Arc::clone(&parts.fsms),
            relays: Arc::clone(relays),
            eligibility: Arc::clone(&parts.eligibility),
            metrics: Arc::clone(&parts.metrics),
            clocks: Arc::clone(clocks),
        })
    }

    /// Builds the status report. Works without a leader.
    pub(crate) async fn status(&self) -> Result<StatusReport, Failure> {
        let statuses = self
            .inbox
            .inspect(|node| node.statuses())
            .await
            .ok_or(FailureKind::Stopping)?;
        let of = |group: GroupId| {
            let at = statuses.binary_search_by_key(&group, |status| status.group);
            statuses.get(at.ok()?)
        };
        let system = of(GroupId::SYSTEM);
        let directory = self.cluster.directory();
        let fsms = directory.fsms.iter();
        let status = Status {
            node: self.node.0,
            leader: system.and_then(leader),
            term: system.map_or(0, |status| status.raft.hard_state.term),
            fsms: fsms
                .map(|(name, fsm)| self.fsm_status(&directory, (name, fsm), of(fsm.group)))
                .collect(),
            fsyncs: Some(self.metrics.store.commits.get()),
            recovered: self.cluster.recovered.clone(),
        };
        let unexportable = directory.fsms.iter().filter_map(|(name, fsm)| {
            let export_problem = self.fsms.export_problem(fsm.group)?;
            Some(Unexportable::new(
                name.to_owned(),
                export_problem.index,
                export_problem.reason,
            ))
        });
        let mut report = StatusReport::new(status, unexportable.collect());
        let timers = directory.fsms.iter().filter_map(|(name, fsm)| {
            let status = self.cluster.workers.get(fsm.group)?;
            let timers = &status.tables.as_ref()?.timers;
            let mut timers =
                (*timers != TimerStatus::default()).then(|| timers_of(name, timers))?;
            // The monitor role may not read text from guests.
            timers
                .failures
                .iter_mut()
                .for_each(|timer| timer.reason = None);
            Some(timers)
        });
        report.timers = timers.collect();
        let links = directory.fsms.iter().filter_map(|(_, fsm)| {
            let mut links = self.relays.links_here(fsm.group)?;
            links
                .outgoing
                .iter_mut()
                .for_each(|link| link.last_reason = None);
            (!links.is_empty()).then_some(links)
        });
        report.links = links.collect();
        report.moves = moves(&directory);
        report.operations = directory.active_operations().map(describe).collect();
        report.unfit = self.eligibility.reasons();
        report.clock = self.clocks.clock_info();
        report.zones = zone_status(&self.inbox, &self.cluster, &self.peers, &statuses).await;
        Ok(report)
    }

    fn fsm_status(
        &self,
        directory: &DirectoryState,
        (name, fsm): (&str, &Fsm),
        group: Option<&GroupStatus>,
    ) -> FsmStatus {
        let worker = self.cluster.workers.get(fsm.group);
        let plugin = worker.as_ref().and_then(|status| status.spec.as_ref());
        let state = match &worker {
            _ if fsm.retiring => FsmState::Retired,
            None if self.cluster.is_elsewhere(directory, fsm) => FsmState::Elsewhere,
            None => FsmState::Starting,
            Some(status) => state_of(&self.cluster, status),
        };
        FsmStatus {
            name: name.to_owned(),
            group: fsm.group.0,
            state,
            leader: group.and_then(leader),
            term: group.map_or(0, |status| status.raft.hard_state.term),
            plugin: plugin.map_or(fsm.plugin, |spec| spec.plugin).to_string(),
            applied_index: worker.as_ref().map_or(0, |status| status.applied),
            stuck_index: worker.as_ref().and_then(|status| status.stuck),
            first_index: group.map_or(0, |status| status.floor.index + 1),
            snapshot_index: group
                .and_then(|status| status.snapshot.as_ref())
                .map_or(0, |snapshot| snapshot.last.index),
            chain: worker
                .as_ref()
                .map_or_else(String::new, |status| status.chain.to_string()),
            chains: worker
                .iter()
                .flat_map(|status| &status.chains)
                .map(|head| ChainHead {
                    index: head.index,
                    head: head.head.to_string(),
                })
                .collect(),
        }
    }
}

fn leader(status: &GroupStatus) -> Option<u64> {
    status.raft.leader.map(|replica| replica.node.0)
}
