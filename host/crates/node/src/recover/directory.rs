//! The directory, read from a log without a running node.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use coracle_contract::{
    Digest, Environment, Fault, Limits, Machine, MachineSpec, Machines, Source,
};
use coracle_driver::directory::{
    DirectoryCommand, DirectoryHandle, DirectoryState, Fsm, NativeMachines, NewFsm, NodeRole,
    Placement,
};
use coracle_driver::fsm::{Worker, WorkerContext, WorkerOptions, WorkerState};
use coracle_driver::payload::MAX_GROUP_COMMANDS;
use coracle_driver::task::{Command, Task};
use coracle_proto::{GroupId, NodeId};

use super::folder::Folder;

/// Number of entries that are applied at once.
const BUDGET: usize = 1024;

/// The directory after everything in the best log of group 0; none if it cannot be restored from
/// any folder.
pub(super) fn best(folders: &[Folder]) -> Option<DirectoryState> {
    let mut folders: Vec<&Folder> = folders.iter().collect();
    folders.sort_by_key(|folder| std::cmp::Reverse(last(folder)));
    folders.into_iter().find_map(read)
}

/// Last entry of a folder's group 0.
fn last(folder: &Folder) -> Option<(u64, u64)> {
    let found = folder.recovered.groups.get(&GroupId::SYSTEM)?;
    let last = super::plan::last(found);
    Some((last.term, last.index))
}

fn read(folder: &Folder) -> Option<DirectoryState> {
    let found = folder.recovered.groups.get(&GroupId::SYSTEM)?;
    let handle = DirectoryHandle::default();
    let context = WorkerContext {
        log: Arc::new(folder.reader.clone()),
        snapshots: Arc::new(folder.snapshots.clone()),
        machines: Arc::new(NativeMachines::new(handle.clone(), Arc::new(NoOthers))),
        directory: handle.clone(),
        options: WorkerOptions::default(),
    };
    let mut worker = Worker::new(GroupId::SYSTEM, context, &found.floor);
    worker.push(Task::Apply {
        through: found.initial.last,
    });
    while worker.run(BUDGET).1 {}
    let runs = worker.status().state == WorkerState::Running;
    runs.then(|| (*handle.state()).clone())
}

/// The nodes it names.
pub(super) fn nodes(state: &DirectoryState) -> Vec<NodeId> {
    state.members.nodes.keys().copied().collect()
}

/// The entries after which it names the survivors only, as voters, and every fsm has somewhere to
/// run. Those who were left are gone for ever: their ids are not given out again. An fsm whose
/// replicas are all lost is created once more, without data: its old group may have had members that
/// nobody remembers, so it gets another.
pub(super) fn removals(
    state: &DirectoryState,
    survivors: &BTreeSet<NodeId>,
    left: &BTreeSet<NodeId>,
    lost: &BTreeMap<GroupId, String>,
) -> Vec<Vec<Command>> {
    let mut commands = promotions(state, survivors);
    for (group, name) in lost {
        let name = name.clone();
        commands.push(DirectoryCommand::RetireFsm { name });
        commands.push(DirectoryCommand::DropFsm { group: *group });
    }
    let kept = state
        .fsms
        .iter()
        .filter(|it| !lost.contains_key(&it.1.group));
    for (name, fsm) in kept {
        let stays = |nodes: &[NodeId]| nodes.iter().all(|node| survivors.contains(node));
        if matches!(&fsm.placement, Placement::Nodes(nodes) if !stays(nodes)) {
            commands.push(DirectoryCommand::PlaceFsm {
                name: name.clone(),
                placement: Placement::All,
            });
        }
    }
    let known = left
        .iter()
        .filter(|node| state.members.nodes.contains_key(node));
    for node in known.copied() {
        let expected = None;
        commands.push(DirectoryCommand::RemoveNode { node, expected });
        commands.push(DirectoryCommand::DropNode { node, expected });
    }
    let created = lost.values().filter_map(|name| {
        let fsm = state.fsms.get(name).filter(|fsm| !fsm.retiring)?;
        Some(created_again(name, fsm, state.limits_of(fsm), survivors))
    });
    let command = |command: &DirectoryCommand| Command {
        body: Bytes::from(command.encode()),
        key: None,
        caller: None,
    };
    // The group of an fsm is the index of its entry, so each has one to itself.
    let entries = commands.chunks(MAX_GROUP_COMMANDS).map(<[_]>::to_vec);
    let entries = entries.chain(created.map(|created| vec![created]));
    entries.map(|it| it.iter().map(command).collect()).collect()
}

/// The commands that make every survivor a voter.
fn promotions(state: &DirectoryState, survivors: &BTreeSet<NodeId>) -> Vec<DirectoryCommand> {
    let votes = |node: &NodeId| {
        let named = state.members.nodes.get(node);
        named.is_none_or(|it| it.role == NodeRole::Voter && it.staged.is_none())
    };
    let others = survivors.iter().copied().filter(|node| !votes(node));
    let promoted = others.flat_map(|node| {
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

fn created_again(
    name: &str,
    fsm: &Fsm,
    limits: Limits,
    survivors: &BTreeSet<NodeId>,
) -> DirectoryCommand {
    DirectoryCommand::CreateFsm(NewFsm {
        name: name.to_owned(),
        plugin: fsm.plugin,
        config: fsm.config.clone(),
        limits,
        nodes: survivors.iter().copied().collect(),
    })
}

/// Group 0 runs nothing but the directory.
#[derive(Debug)]
struct NoOthers;

impl Machines for NoOthers {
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
            "plugin {} is not run here",
            spec.plugin
        )))
    }
}
