//! Reads the cluster directory from a stopped node's log, and builds the commands that a recovery applies to it.
//!
//! The *cluster directory* is the cluster's metadata (nodes, fsms, tenants and tokens), replicated by Raft group 0.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use coracle_contract::{Digest, Environment, Fault, Machine, MachineSpec, Machines, Source};
use coracle_driver::directory::{
    DirectoryCommand, DirectoryHandle, DirectoryState, Fsm, MoveReason, NativeMachines, NewFsm,
    NodeRole, Placement, PlacementStep, tenant_of,
};
use coracle_driver::features::Feature;
use coracle_driver::fsm::{Worker, WorkerContext, WorkerOptions, WorkerState};
use coracle_driver::operations::OperationStep;
use coracle_driver::payload::MAX_GROUP_COMMANDS;
use coracle_driver::recovery::{OperationEvidence, RecoveryStep, unused_index};
use coracle_driver::task::Task;
use coracle_proto::{GroupId, Index, NodeId};

use super::folder::DataDir;
use super::hosts::Hosts;
use super::links::KnownLinks;

/// Number of entries that are applied at once.
const APPLY_BATCH_ENTRIES: usize = 1024;

/// Replays the best log of group 0 to its end. Returns `None` if no data directory yields a cluster directory.
pub(super) fn best(folders: &[DataDir]) -> Option<DirectoryState> {
    let mut folders: Vec<&DataDir> = folders.iter().collect();
    folders.sort_by_key(|folder| std::cmp::Reverse(last(folder)));
    folders.into_iter().find_map(replay_log)
}

/// Last entry of a data directory's group 0.
fn last(folder: &DataDir) -> Option<(u64, u64)> {
    let found = folder.recovered.groups.get(&GroupId::SYSTEM)?;
    let last = super::plan::last(found);
    Some((last.term, last.index))
}

fn replay_log(folder: &DataDir) -> Option<DirectoryState> {
    let found = folder.recovered.groups.get(&GroupId::SYSTEM)?;
    let handle = DirectoryHandle::default();
    let context = WorkerContext {
        log: Arc::new(folder.reader.clone()),
        snapshots: Arc::new(folder.snapshots.clone()),
        machines: Arc::new(NativeMachines::new(handle.clone(), Arc::new(NoPlugins))),
        directory: handle.clone(),
        options: WorkerOptions::default(),
    };
    let mut worker = Worker::new(GroupId::SYSTEM, context, &found.floor);
    worker.push(Task::Apply {
        through: found.initial.last,
    });
    while worker.run(APPLY_BATCH_ENTRIES).1 {}
    let is_running = worker.status().state == WorkerState::Running;
    is_running.then(|| (*handle.state()).clone())
}

/// Returns the ids of all members.
pub(super) fn nodes(state: &DirectoryState) -> Vec<NodeId> {
    state.members.nodes.keys().copied().collect()
}

/// Returns the commands that enable the features of a recovery and decide the unfinished operations, and applies them.
pub(super) fn settle(
    state: &mut DirectoryState,
    evidence: &OperationEvidence,
) -> Vec<DirectoryCommand> {
    let features = [Feature::IndexAbove, Feature::Restores, Feature::Operations];
    let missing = features.into_iter().filter(|feature| !state.uses(*feature));
    let mut commands = Vec::from_iter(missing.map(|feature| DirectoryCommand::UseFeature {
        name: feature.name().to_owned(),
        members: state.members.index,
    }));
    commands.extend(
        evidence
            .decisions(state)
            .into_iter()
            .map(DirectoryCommand::Operation),
    );
    for command in &commands {
        // Ignore a rejection: the nodes will reject the same command, and so reach the same state.
        let _refused = state.apply(state.members.index + 1, 0, command.clone());
    }
    commands
}

/// Returns the entries that leave the survivors as the only members, all voters, and place every fsm on them. Removed
/// node ids are never reused. An fsm with no surviving replica is recreated to await a restore. It gets a new group,
/// because the old one may have had unrecorded members.
pub(super) fn removals(
    state: &DirectoryState,
    survivors: &BTreeSet<NodeId>,
    removed_nodes: &BTreeSet<NodeId>,
    lost: &BTreeMap<GroupId, String>,
    links: &KnownLinks,
    now_micros: u64,
) -> Vec<Vec<DirectoryCommand>> {
    let mut commands = promotions(state, survivors);
    let mut hosts = Hosts::after(state, survivors, &commands);
    // A backup may hold data that the recovered logs lack, and the schedule could prune its only copy.
    if state.backups.is_some() {
        commands.push(DirectoryCommand::Recovery(
            RecoveryStep::RequireBackupReview,
        ));
    }
    commands.extend(super::links::fences(state, links));
    for group in lost.keys() {
        let (group, is_replaced) = (*group, true);
        let retire = match state.uses(Feature::Version5) {
            true => OperationStep::Withdraw { group, is_replaced },
            false => OperationStep::Retire { group },
        };
        commands.push(DirectoryCommand::Operation(retire));
        commands.push(DirectoryCommand::DropFsm { group });
    }
    let kept = state
        .fsms
        .iter()
        .filter(|entry| !lost.contains_key(&entry.1.group));
    commands.extend(
        kept.filter_map(|(name, fsm)| move_off_lost_nodes(name, fsm, survivors, &mut hosts)),
    );
    let known = removed_nodes
        .iter()
        .filter(|node| state.members.nodes.contains_key(node));
    for node in known.copied() {
        let expected = None;
        commands.push(DirectoryCommand::RemoveNode { node, expected });
        commands.push(DirectoryCommand::DropNode { node, expected });
    }
    let created = lost.values().filter_map(|name| {
        let fsm = state.fsms.get(name).filter(|fsm| !fsm.retiring)?;
        let known = state
            .base_of(fsm.group)
            .max(state.highest_index_of(fsm.group));
        Some(recreation_commands(
            state,
            (name.as_str(), fsm),
            survivors,
            &mut hosts,
            unused_index(known, now_micros),
        ))
    });
    // An fsm's group id is the index of its creation entry, so each needs its own entry.
    let entries = commands.chunks(MAX_GROUP_COMMANDS).map(<[_]>::to_vec);
    entries
        .chain(created.map(|created| vec![created]))
        .collect()
}

/// The commands that make every survivor a voter.
fn promotions(state: &DirectoryState, survivors: &BTreeSet<NodeId>) -> Vec<DirectoryCommand> {
    let is_voter = |node: &NodeId| {
        let named = state.members.nodes.get(node);
        named.is_none_or(|member| member.role == NodeRole::Voter && member.staged.is_none())
    };
    let non_voters = survivors.iter().copied().filter(|node| !is_voter(node));
    let promoted = non_voters.flat_map(|node| {
        let (role, expected) = (NodeRole::Voter, None);
        [
            DirectoryCommand::SetNodeRole {
                node,
                role,
                expected,
            },
            DirectoryCommand::CompleteStaging { node, expected },
        ]
    });
    promoted.collect()
}

/// Returns the command that removes lost nodes from an fsm's placement, or `None` if the placement lists none.
fn move_off_lost_nodes(
    name: &str,
    fsm: &Fsm,
    survivors: &BTreeSet<NodeId>,
    hosts: &mut Hosts,
) -> Option<DirectoryCommand> {
    let survives = |node: &NodeId| survivors.contains(node);
    let everywhere = DirectoryCommand::PlaceFsm {
        name: name.to_owned(),
        placement: Placement::All,
    };
    let set = match &fsm.placement {
        Placement::Nodes(nodes) if !nodes.iter().all(survives) => return Some(everywhere),
        Placement::Replicas(set) if !set.nodes.iter().all(survives) => set,
        _ => return None,
    };
    let staying = set.nodes.iter().copied().filter(survives).collect();
    Some(match hosts.complete(staying, set.count) {
        after if after.is_empty() => everywhere,
        after => DirectoryCommand::Placement(PlacementStep::Move {
            group: fsm.group,
            before: set.nodes.clone(),
            after,
            reason: MoveReason::Leaving,
        }),
    })
}

fn recreation_commands(
    state: &DirectoryState,
    (name, fsm): (&str, &Fsm),
    survivors: &BTreeSet<NodeId>,
    hosts: &mut Hosts,
    base: Index,
) -> DirectoryCommand {
    let new_fsm_on = |nodes| NewFsm {
        name: name.to_owned(),
        plugin: fsm.plugin,
        config: fsm.config.clone(),
        limits: state.limits_of(fsm),
        nodes,
    };
    let Some(set) = fsm.replica_set() else {
        let fsm = new_fsm_on(survivors.iter().copied().collect());
        return DirectoryCommand::CreateFsmForRestore { fsm, base };
    };
    // The rule may be newer than the fsm, and would then reject its replica count.
    let (min, max) = state.placement.of(tenant_of(name)).bounds().into_inner();
    let replicas = set.count.max(min).min(max);
    DirectoryCommand::CreatePlacedFsm {
        fsm: new_fsm_on(hosts.complete(Vec::new(), replicas)),
        replicas,
        base,
        for_restore: true,
    }
}

/// A runtime without plugins, because group 0 runs only the directory.
#[derive(Debug)]
struct NoPlugins;

impl Machines for NoPlugins {
    fn has(&self, _: &Digest) -> bool {
        false
    }

    fn start(
        &self,
        spec: &MachineSpec,
        _: &Environment,
        _: Option<&mut dyn Source>,
        _: bool,
    ) -> Result<Box<dyn Machine>, Fault> {
        Err(Fault::Host(format!(
            "plugin {} cannot be run during a recovery",
            spec.plugin
        )))
    }
}
