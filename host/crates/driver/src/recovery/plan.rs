//! Decides whether an fsm can be recovered in a running cluster, and from which replica.
//!
//! A *recovery* rebuilds a group that has lost its majority from one surviving replica, the *source*.

use std::collections::{BTreeMap, BTreeSet};

use coracle_proto::quorum::majority;
use coracle_proto::{Index, LogId, NodeId, ReplicaId};
use serde::{Deserialize, Serialize};

use super::{Recovery, unused_index};
use crate::directory::{DirectoryState, Fsm};
use crate::fsm::{Mode, WorkerState, WorkerStatus};
use crate::{GroupStatus, SnapshotCondition};

/// The nodes that have answered, each with its replica of the fsm if it has one.
pub type Survey = BTreeMap<NodeId, Option<Survivor>>;

/// What a node reports about its replica.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Survivor {
    pub last: LogId,
    /// The replica has the state, and is neither damaged nor quarantined.
    pub is_usable: bool,
    pub is_witness: bool,
    pub knows_leader: bool,
    /// The voters in its latest configuration. A joint configuration has two sets.
    pub quorums: Vec<BTreeSet<NodeId>>,
    /// The last compacted entry, if the snapshot is corrupt. The replica cannot update a follower that lacks this entry.
    #[serde(default)]
    pub damaged_floor: Option<LogId>,
}

impl Survivor {
    pub fn of(status: &GroupStatus, worker: Option<&WorkerStatus>) -> Self {
        let (raft, configuration) = (&status.raft, &status.raft.configuration);
        let is_damaged = status.snapshot_condition != SnapshotCondition::Intact;
        let has_state = worker.is_some_and(|worker| match worker.state {
            // Without a snapshot, only a loaded instance has the state.
            _ if is_damaged => worker.state == WorkerState::Running && worker.mode != Mode::Asleep,
            WorkerState::Quarantined(_)
            | WorkerState::WaitingForSnapshot { .. }
            | WorkerState::Retired => false,
            // A worker that halted at a skippable entry is usable, since the entry can be skipped once there is a
            // leader.
            WorkerState::Halted { .. } => worker.stuck.is_some(),
            _ => true,
        });
        let nodes =
            |replicas: &BTreeSet<ReplicaId>| replicas.iter().map(|replica| replica.node).collect();
        let quorums = [&configuration.voters, &configuration.outgoing].into_iter();
        Self {
            last: raft.last,
            is_usable: has_state && raft.last.term > 0,
            is_witness: configuration.witnesses.contains(&raft.id),
            knows_leader: raft.leader.is_some(),
            quorums: quorums
                .filter(|voters| !voters.is_empty())
                .map(nodes)
                .collect(),
            damaged_floor: is_damaged.then_some(status.floor),
        }
    }
}

/// Why an fsm cannot be recovered.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PlanError {
    #[error("the fsm is being removed")]
    Retiring,
    #[error("a majority of its voters is reachable, so the fsm needs no recovery")]
    HasMajority,
    #[error("no reachable node has a usable replica")]
    NoSurvivor,
    #[error("the removal of its unreachable nodes has not begun")]
    NotLeaving(BTreeSet<NodeId>),
}

/// A recovery that can begin, or has begun.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecoveryPlan {
    pub recovery: Recovery,
    /// The nodes whose removal becomes final.
    pub lost: BTreeSet<NodeId>,
    /// The last entry of the source.
    pub last_index: Index,
    /// How many later entries are known to have existed. The lost nodes may have had more.
    pub missing_entries: u64,
    /// The nodes with a newer replica that is not usable now. The recovery discards those replicas.
    pub newer_replicas: BTreeSet<NodeId>,
}

impl RecoveryPlan {
    pub fn make(
        directory: &DirectoryState,
        fsm: &Fsm,
        survey: &Survey,
        now_micros: u64,
    ) -> Result<Self, PlanError> {
        if fsm.retiring {
            return Err(PlanError::Retiring);
        }
        let replicas = || {
            survey
                .iter()
                .filter_map(|(node, replica)| Some((*node, replica.as_ref()?)))
        };
        let earlier = directory.recovery_of(fsm.group);
        let running = earlier.filter(|recovery| survey.contains_key(&recovery.source));
        let (source, best) = replicas()
            .filter(|(node, replica)| {
                running.map_or(replica.is_usable, |recovery| recovery.source == *node)
            })
            .max_by_key(|(_, replica)| replica.last)
            .ok_or(PlanError::NoSurvivor)?;
        if earlier.is_none() && can_elect(survey) {
            return Err(PlanError::HasMajority);
        }
        let mut lost = BTreeSet::from_iter(fsm.voters());
        lost.extend(best.quorums.iter().flatten());
        lost.extend(earlier.map(|recovery| recovery.source));
        lost.retain(|node| !survey.contains_key(node));
        let mut staying = lost.clone();
        staying.retain(|node| directory.members.check_staying(*node).is_ok());
        if !staying.is_empty() {
            return Err(PlanError::NotLeaving(staying));
        }
        // Ignore a longer log of an earlier term, which ends in entries that were never committed.
        let newer = replicas()
            .map(|(_, replica)| replica.last)
            .filter(|last| *last >= best.last);
        let known = newer.fold(directory.highest_index_of(fsm.group), |known, last| {
            known.max(last.index)
        });
        // A newer log may have committed entries where the forced entries go, so its replica has to be replaced.
        let learners = replicas()
            .filter(|(node, replica)| {
                *node != source && !replica.is_witness && replica.last <= best.last
            })
            .map(|(node, _)| node);
        let recovery = running.cloned().unwrap_or_else(|| Recovery {
            source,
            learners: learners.collect(),
            index: unused_index(
                known.max(earlier.map_or(0, |recovery| recovery.index)),
                now_micros,
            ),
        });
        Ok(Self {
            recovery,
            lost,
            last_index: best.last.index,
            newer_replicas: replicas()
                .filter(|(_, replica)| !replica.is_witness && replica.last > best.last)
                .map(|(node, _)| node)
                .collect(),
            missing_entries: known - best.last.index,
        })
    }
}

/// Returns the voters that need a snapshot, if every voter that could send one has found its own to be corrupt. Such
/// *stranded* voters still vote, but cannot store new entries.
pub fn stranded_voters(survey: &Survey) -> BTreeSet<NodeId> {
    let replicas = survey
        .iter()
        .filter_map(|(node, replica)| Some((*node, replica.as_ref()?)));
    let voters = replicas.filter(|(node, replica)| {
        !replica.is_witness && replica.quorums.iter().any(|voters| voters.contains(node))
    });
    let lowest_floor = || {
        let (_, newest) = voters.clone().max_by_key(|(_, replica)| replica.last)?;
        let floor = newest.damaged_floor?;
        let mut current = voters.clone().filter(|(_, replica)| replica.last >= floor);
        current.try_fold(floor, |lowest, (_, replica)| {
            Some(lowest.min(replica.damaged_floor?))
        })
    };
    let floor = lowest_floor().unwrap_or_default();
    voters
        .filter(|(_, replica)| replica.last < floor)
        .map(|(node, _)| node)
        .collect()
}

/// Returns true if the nodes that answer have a leader that can commit, or can elect one.
fn can_elect(survey: &Survey) -> bool {
    let full = survey
        .values()
        .flatten()
        .filter(|replica| !replica.is_witness);
    let Some(candidate) = full.max_by_key(|replica| replica.last) else {
        return false;
    };
    let stranded = stranded_voters(survey);
    // A witness with a newer log refuses its vote, and cannot lead either.
    let supports = |node: &&NodeId| match survey.get(*node) {
        _ if stranded.contains(*node) => false,
        Some(Some(replica)) => candidate.knows_leader || replica.last <= candidate.last,
        Some(None) => true,
        None => false,
    };
    let mut quorums = candidate.quorums.iter();
    quorums.all(|voters| voters.iter().filter(supports).count() >= majority(voters.len()))
}
