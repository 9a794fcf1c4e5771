//! Decides which replicas this node creates and removes.
//!
//! To *retire* an fsm is to record its removal in its own log, before its replicas are deleted. The *founders* are a
//! group's initial members. The *directory* is the cluster's replicated metadata, kept by Raft group 0.

use coracle_contract::MachineSpec;
use coracle_proto::{Configuration, GroupId, Index, NodeId, ReplicaId, Role};

use crate::directory::{DirectoryState, Fsm};
use crate::fsm::WorkerState;
use crate::{Event, GroupStatus, Stranger};

use super::members::first_epoch;
use super::{ReconcileAction, Reconciler, ReconcilerConfig, View};

impl Reconciler {
    /// Returns the actions that host new fsms, or resupply a first entry that a leader lost in a restart.
    pub(super) fn host_new_fsms(&self, view: &View) -> Vec<ReconcileAction> {
        let epoch = first_epoch(view, self.config.epoch);
        let fsms = view.fsms().into_iter();
        let wanted = fsms.filter(|fsm| match view.groups.get(&fsm.group) {
            // Host even a retiring fsm: its log must record the retirement, which needs a majority.
            None => is_founder(self.config.node, fsm),
            Some(_) if view.directory.1.is_for_restore(fsm.group) => false,
            Some(status) => status.raft.role == Role::Leader && is_starting(view, fsm.group),
        });
        let host = |fsm| self.host(&view.directory.1, fsm, 0, epoch);
        wanted.map(host).collect()
    }

    /// Returns the actions that host replicas which a leader has added and contacted. An unhosted replica is reported
    /// again while its leader keeps sending messages.
    pub(super) fn host_added_replicas(&self, view: &View) -> Vec<ReconcileAction> {
        let strangers = view.strangers.iter();
        let host_action = |stranger| self.host_added_replica(&view.directory.1, stranger);
        strangers.filter_map(host_action).collect()
    }

    fn host_added_replica(
        &self,
        directory: &DirectoryState,
        stranger: &Stranger,
    ) -> Option<ReconcileAction> {
        let Stranger { group, replica, .. } = *stranger;
        if replica.node != self.config.node {
            return None;
        }
        if group == GroupId::SYSTEM {
            // A founder has group 0 from the beginning.
            return (replica.born > 0).then(|| host(group, replica.born, &[], 0, None));
        }
        // Ignore a group that the directory lacks. Either it was removed, or it is new and its leader will make contact
        // again.
        let (_, fsm) = directory.fsm_of(group)?;
        // A founder (`born` is 0) must be confirmed by the directory, because no log entry lists the founders.
        (replica.born > 0 || is_founder(replica.node, fsm))
            .then(|| self.host(directory, fsm, replica.born, self.config.epoch))
    }

    fn host(
        &self,
        directory: &DirectoryState,
        fsm: &Fsm,
        born: Index,
        epoch: u32,
    ) -> ReconcileAction {
        let founders = if born == 0 { &fsm.nodes[..] } else { &[] };
        host(
            fsm.group,
            born,
            founders,
            directory.base_of(fsm.group),
            (!directory.is_for_restore(fsm.group))
                .then(|| spec(&self.config, directory, fsm, epoch)),
        )
    }
}

/// Returns the actions that permanently remove replicas.
pub(super) fn remove_replicas(view: &View) -> Vec<ReconcileAction> {
    let (index, directory) = &view.directory;
    let groups = view.groups.values();
    let obsolete = groups.filter(|status| match directory.fsm_of(status.group) {
        Some((_, fsm)) => has_left(status.raft.id, fsm),
        // Keep a group that is newer than this node's copy of the directory.
        None => status.group != GroupId::SYSTEM && status.group.0 <= *index,
    });
    obsolete.map(remove).collect()
}

/// Returns membership inquiries for the local replicas that the directory does not want, and whose addition may never
/// have been committed.
pub(super) fn inquiries(view: &View) -> impl Iterator<Item = ReconcileAction> {
    view.groups
        .values()
        .filter_map(|status| inquiry(&view.directory.1, status))
}

fn inquiry(directory: &DirectoryState, status: &GroupStatus) -> Option<ReconcileAction> {
    let (group, own) = (status.group, status.raft.id);
    let (_, fsm) = directory.fsm_of(status.group)?;
    let reported = fsm.members.as_ref();
    if own.born <= reported.map_or(0, |members| members.index)
        || directory.recovery_of(group).is_some()
    {
        return None;
    }
    let wanted = directory.wanted(fsm);
    if [wanted.voters, wanted.learners, wanted.witnesses]
        .iter()
        .any(|nodes| nodes.contains(&own.node))
    {
        return None;
    }
    let mut voters = match reported {
        Some(members) => members.voters.clone(),
        None => Vec::from_iter(fsm.nodes.iter().map(|&node| ReplicaId { node, born: 0 })),
    };
    voters.retain(|voter| voter.node != own.node);
    Some(ReconcileAction::Tell(Event::InquireMembership {
        group,
        voters,
    }))
}

fn remove(status: &GroupStatus) -> ReconcileAction {
    ReconcileAction::Tell(Event::Remove {
        group: status.group,
        born: status.raft.id.born,
        configuration: status.raft.configuration.index,
    })
}

fn host(
    group: GroupId,
    born: Index,
    founders: &[NodeId],
    base: Index,
    create: Option<MachineSpec>,
) -> ReconcileAction {
    ReconcileAction::Tell(Event::Host {
        group,
        born,
        configuration: Configuration::initial(founders.iter().copied()),
        base,
        create,
    })
}

/// Returns the machine for the first entry of the fsm's log.
fn spec(
    config: &ReconcilerConfig,
    directory: &DirectoryState,
    fsm: &Fsm,
    epoch: u32,
) -> MachineSpec {
    MachineSpec {
        plugin: fsm.plugin,
        config: fsm.config.clone(),
        limits: fsm.limits,
        contract: directory.contract_or(&config.contract),
        epoch,
    }
}

fn is_starting(view: &View, group: GroupId) -> bool {
    let worker = view.workers.get(&group);
    worker.is_none_or(|status| status.state == WorkerState::Starting)
}

/// Returns true if `node` should create its replica without being contacted. A node that was added later waits for the
/// group's leader, and a removed founder does not return.
fn is_founder(node: NodeId, fsm: &Fsm) -> bool {
    let first = ReplicaId { node, born: 0 };
    let members = fsm.members.as_ref();
    fsm.nodes.contains(&node) && members.is_none_or(|members| members.all().any(|id| id == first))
}

/// Returns true if a committed configuration that is newer than `replica` excludes it.
///
/// If the configuration has an earlier replica of the same node, `replica` was added by an overwritten entry, and is
/// replaced when the leader makes contact. Removing it would leave a tombstone that also bars the real member.
fn has_left(replica: ReplicaId, fsm: &Fsm) -> bool {
    let is_same_or_earlier = |id: ReplicaId| id.node == replica.node && id.born <= replica.born;
    fsm.members.as_ref().is_some_and(|members| {
        members.index >= replica.born && members.index > 0 && !members.all().any(is_same_or_earlier)
    })
}
