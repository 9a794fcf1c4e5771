//! Collects the proposals of a production reconciler whose node has just become the leader of all groups.

use std::time::Duration;

use coracle_contract::MachineSpec;
use coracle_driver::directory::DirectoryState;
use coracle_driver::fsm::{WorkerState, WorkerStatus};
use coracle_driver::operations::{OperationAction, OperationKind, Preparation, member_step};
use coracle_driver::payload::{Attachment, Body};
use coracle_driver::steward::{ReconcileAction, ReconcileTask, Reconciler, ReconcilerConfig, View};
use coracle_driver::{Event, GroupStatus, SnapshotCondition};
use coracle_proto::{GroupId, HardState, Instant, LogId, NodeId, ReplicaId, Role, Status};

use super::cluster::{Cluster, DirectoryId, Engine, Proposal, ProposalId};
use super::logs::TERM;
use crate::invariants::{Violation, violated};

pub(super) const NODE: NodeId = NodeId(1);

/// Longer than the timeout of any operation, and than the time for which an unused upload is kept.
const LONG_WAIT: Duration = Duration::from_secs(24 * 60 * 60);

#[derive(Debug, Clone)]
pub(super) struct ReconcilerProposals {
    pub(super) immediate: Vec<ProposalId>,
    /// What the reconciler proposes in addition if nothing happens for a long time.
    pub(super) after_timeout: Vec<ProposalId>,
}

impl Engine {
    pub(super) fn wishes(&mut self, cluster: &Cluster) -> Result<ReconcilerProposals, Violation> {
        if let Some(known) = self.wishes.get(cluster) {
            return Ok(known.clone());
        }
        let view = self.view(cluster);
        let MachineSpec {
            contract, epoch, ..
        } = crate::spec();
        let mut steward = Reconciler::new(ReconcilerConfig {
            node: NODE,
            mark: 0,
            cluster: String::new(),
            founders: Vec::new(),
            admin: None,
            moved: None,
            contract,
            epoch,
        });
        let immediate = self.turn(&mut steward, Instant(0), &view)?;
        let mut after_timeout = self.turn(&mut steward, Instant(0) + LONG_WAIT, &view)?;
        after_timeout.retain(|proposal| !immediate.contains(proposal));
        let wishes = ReconcilerProposals {
            immediate,
            after_timeout,
        };
        self.wishes.insert(cluster.clone(), wishes.clone());
        Ok(wishes)
    }

    /// What the leaders of the fsms propose if their copy of the directory is out of date.
    pub(super) fn stale_wishes(
        &mut self,
        cluster: &Cluster,
        stale: DirectoryId,
    ) -> Vec<ProposalId> {
        let mut proposals = Vec::new();
        for &(group, prefix) in &cluster.logs {
            if let Some(known) = self.stale_wishes.get(&(stale, prefix)) {
                proposals.extend(*known);
                continue;
            }
            let (directory, status) = (&self.directories[stale].1, &self.logs.get(prefix).status);
            let errand = member_step(directory, group, status.operation.as_ref());
            let proposal = errand.and_then(|errand| proposal_of(errand, directory));
            let proposal = proposal.map(|proposal| self.intern(proposal));
            self.stale_wishes.insert((stale, prefix), proposal);
            proposals.extend(proposal);
        }
        proposals
    }

    fn turn(
        &mut self,
        steward: &mut Reconciler,
        now: Instant,
        view: &View,
    ) -> Result<Vec<ProposalId>, Violation> {
        let mut proposals = Vec::new();
        for wish in steward.turn(now, view) {
            match wish {
                ReconcileAction::Begin(errand) => {
                    proposals.extend(proposal_of(errand, &view.directory.1))
                }
                ReconcileAction::Tell(Event::Host {
                    group,
                    create: Some(spec),
                    ..
                }) => {
                    proposals.push(Proposal::Entry(group, Body::Create(spec)));
                }
                ReconcileAction::Discard { what, .. } => {
                    violated("a restore keeps its uploads", what.to_string())?
                }
                _ => {}
            }
        }
        Ok(proposals
            .into_iter()
            .map(|proposal| self.intern(proposal))
            .collect())
    }

    fn view(&mut self, cluster: &Cluster) -> View {
        let mut view = View {
            directory: self.directories[cluster.directory].clone(),
            ..View::default()
        };
        let system = self.logs.empty(GroupId(u64::MAX));
        let system = WorkerStatus {
            group: GroupId::SYSTEM,
            state: WorkerState::Running,
            ..self.logs.get(system).status.clone()
        };
        let workers = cluster
            .logs
            .iter()
            .map(|(_, prefix)| self.logs.get(*prefix).status.clone());
        for worker in workers.chain([system]) {
            view.groups.insert(worker.group, leader_status(&worker));
            view.workers.insert(worker.group, worker);
        }
        for operation in view.directory.1.active_operations() {
            if let OperationKind::Restore { states, .. } = &operation.kind {
                view.stored.extend(
                    states
                        .iter()
                        .map(|state| (Attachment::Image(state.image), Instant(0))),
                );
            }
        }
        view
    }
}

fn proposal_of(errand: ReconcileTask, directory: &DirectoryState) -> Option<Proposal> {
    match errand {
        ReconcileTask::Command(command) => Some(Proposal::Directory(command)),
        ReconcileTask::Retire(group) => Some(Proposal::Entry(group, Body::Retire)),
        ReconcileTask::Operation { group, mut entry } => {
            if let OperationAction::Prepare(Preparation::Restore { spec, .. }) = &mut entry.action
                && directory.is_for_restore(group)
            {
                let (_, fsm) = directory.fsm_of(group)?;
                *spec = Some(Box::new(MachineSpec {
                    plugin: fsm.plugin,
                    config: fsm.config.clone(),
                    limits: fsm.limits,
                    ..crate::spec()
                }));
            }
            Some(Proposal::Entry(group, Body::Operation(entry)))
        }
        _ => None,
    }
}

fn leader_status(worker: &WorkerStatus) -> GroupStatus {
    let id = ReplicaId {
        node: NODE,
        born: 0,
    };
    GroupStatus {
        group: worker.group,
        raft: Status {
            id,
            role: Role::Leader,
            hard_state: HardState::default(),
            leader: Some(id),
            commit: worker.applied,
            last: LogId {
                term: TERM,
                index: worker.applied,
            },
            floor: LogId::default(),
            configuration: worker.configuration.clone(),
            configuration_committed: true,
            transferee: None,
            uncommitted_bytes: 0,
            quiet: true,
            peers: Vec::new(),
        },
        applied: worker.applied,
        snapshot: None,
        snapshot_condition: SnapshotCondition::Intact,
        floor: LogId::default(),
        queued: 0,
        stopped: None,
    }
}
