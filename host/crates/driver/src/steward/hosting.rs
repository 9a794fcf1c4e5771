//! Which replicas begin on this node, and which end.

use coracle_contract::MachineSpec;
use coracle_proto::{Configuration, GroupId, Index, NodeId, ReplicaId, Role};

use crate::directory::{DirectoryState, Fsm};
use crate::fsm::WorkerState;
use crate::{Event, GroupStatus, Stranger};

use super::members::first_epoch;
use super::{Steward, StewardConfig, View, Wish};

impl Steward {
    /// Fsms that begin on this node, and first entries that a leader has forgotten over a restart.
    pub(super) fn begun(&self, view: &View) -> Vec<Wish> {
        let epoch = first_epoch(view, self.config.epoch);
        let fsms = view.fsms().into_iter();
        let wanted = fsms.filter(|fsm| match view.groups.get(&fsm.group) {
            // Also if it is retiring: its log has to say so first, and that takes a majority.
            None => is_founder(self.config.node, fsm),
            Some(_) if view.directory.1.is_for_restore(fsm.group) => false,
            Some(status) => status.raft.role == Role::Leader && is_starting(view, fsm.group),
        });
        let host = |fsm| self.host(&view.directory.1, fsm, 0, epoch);
        wanted.map(host).collect()
    }

    /// Replicas that a leader has added here: they begin when it speaks to them. One that is not
    /// hosted yet is shown again while its leader goes on asking.
    pub(super) fn welcomed(&self, view: &View) -> Vec<Wish> {
        let strangers = view.strangers.iter();
        let welcome = |stranger| self.welcome(&view.directory.1, stranger);
        strangers.filter_map(welcome).collect()
    }

    fn welcome(&self, directory: &DirectoryState, stranger: &Stranger) -> Option<Wish> {
        let Stranger { group, replica, .. } = *stranger;
        if replica.node != self.config.node {
            return None;
        }
        if group == GroupId::SYSTEM {
            // A founder has group 0 from the beginning.
            return (replica.born > 0).then(|| host(group, replica.born, &[], 0, None));
        }
        // One that the directory does not know yet is told again; one that is gone stays gone.
        let (_, fsm) = directory.fsm_of(group)?;
        // No entry of the log names the founders.
        (replica.born > 0 || is_founder(replica.node, fsm))
            .then(|| self.host(directory, fsm, replica.born, self.config.epoch))
    }

    fn host(&self, directory: &DirectoryState, fsm: &Fsm, born: Index, epoch: u32) -> Wish {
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

/// Replicas that are to go, for good.
pub(super) fn ended(view: &View) -> Vec<Wish> {
    let (index, directory) = &view.directory;
    let groups = view.groups.values();
    let gone = groups.filter(|status| match directory.fsm_of(status.group) {
        Some((_, fsm)) => has_left(status.raft.id, fsm),
        // One that was created after what this node has seen of the directory is not unwanted.
        None => status.group != GroupId::SYSTEM && status.group.0 <= *index,
    });
    gone.map(remove).collect()
}

/// Inquiries for replicas that are not wanted, and whose addition is not known to be committed.
pub(super) fn inquiries(view: &View) -> impl Iterator<Item = Wish> {
    view.groups
        .values()
        .filter_map(|status| inquiry(&view.directory.1, status))
}

fn inquiry(directory: &DirectoryState, status: &GroupStatus) -> Option<Wish> {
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
    Some(Wish::Tell(Event::InquireMembership { group, voters }))
}

fn remove(status: &GroupStatus) -> Wish {
    Wish::Tell(Event::Remove {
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
) -> Wish {
    Wish::Tell(Event::Host {
        group,
        born,
        configuration: Configuration::initial(founders.iter().copied()),
        base,
        create,
    })
}

/// What the first entry of the fsm's log says.
fn spec(config: &StewardConfig, directory: &DirectoryState, fsm: &Fsm, epoch: u32) -> MachineSpec {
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

/// Whether the node is to begin a replica of its own accord. Who was added later begins when the
/// group's leader speaks to it, and who was removed does not begin again.
fn is_founder(node: NodeId, fsm: &Fsm) -> bool {
    let first = ReplicaId { node, born: 0 };
    let members = fsm.members.as_ref();
    fsm.nodes.contains(&node) && members.is_none_or(|members| members.all().any(|id| id == first))
}

/// Whether the group's committed configuration, which is newer than this replica, is without it.
///
/// If that has an earlier replica of the same node, this one was added by an entry that was overwritten. It gives way
/// when the leader speaks. To remove it would leave a tombstone that bars the member too.
fn has_left(replica: ReplicaId, fsm: &Fsm) -> bool {
    let is_it_or_earlier = |id: ReplicaId| id.node == replica.node && id.born <= replica.born;
    fsm.members.as_ref().is_some_and(|members| {
        members.index >= replica.born && members.index > 0 && !members.all().any(is_it_or_earlier)
    })
}
