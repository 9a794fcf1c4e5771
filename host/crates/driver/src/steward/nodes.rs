//! Reconciles the cluster's nodes: role changes, removals, and this node's own address, priority and key.
//!
//! The *directory* is the cluster's replicated metadata, kept by Raft group 0.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use coracle_contract::Gate;
use coracle_proto::{DEFAULT_PRIORITY, GroupId, Index, Instant, NodeId, Role};

use crate::directory::{DirectoryCommand, DirectoryState, Wanted};
use crate::features::Feature;
use crate::fsm::WorkerStatus;
use crate::{Event, GroupStatus};

use super::condition_timer::ConditionTimer;
use super::orphans::Orphans;
use super::plan::has_caught_up;
use super::{
    Address, Fetch, Peer, ReconcileAction, ReconcileTask, ReconcilerConfig, Stop, View, command,
    members,
};

/// How long a learner must keep up before it is promoted.
const PROMOTION_DELAY: Duration = Duration::from_secs(2);

/// How long a removed node stays in group 0, so that it learns of its removal.
const REMOVAL_GRACE: Duration = Duration::from_secs(1);

/// The state about cluster nodes that persists between turns.
#[derive(Debug)]
pub(super) struct NodeReconciler {
    /// Learners that keep up.
    caught_up: ConditionTimer,
    /// Members of group 0 that the directory has dropped.
    dropped: ConditionTimer,
    orphans: Orphans,
    /// The election priority last given to the node.
    priority: u8,
    /// This node's new address, until the directory has it.
    moved: Option<Address>,
}

impl NodeReconciler {
    pub(super) fn new(moved: Option<Address>) -> Self {
        Self {
            caught_up: ConditionTimer::default(),
            dropped: ConditionTimer::default(),
            orphans: Orphans::default(),
            priority: DEFAULT_PRIORITY,
            moved,
        }
    }

    /// Returns true if no promotion, removal or address change is pending.
    pub(super) fn are_settled(&self) -> bool {
        let waiting = [&self.caught_up, &self.dropped];
        waiting.iter().all(|since| since.is_empty()) && self.moved.is_none()
    }

    /// Returns the task that announces this node's new address. It must not depend on the directory, which peers cannot
    /// replicate to this node until they know the address.
    pub(super) fn announce_address(&self, view: &View) -> Option<ReconcileAction> {
        let to = view.peers.keys().copied().collect();
        let quic = self.moved.as_ref()?.quic.clone();
        Some(ReconcileAction::Begin(ReconcileTask::TellAddress {
            to,
            quic,
        }))
    }

    /// Returns the actions of a member of group 0. The directory must be trusted.
    pub(super) fn turn(
        &mut self,
        now: Instant,
        config: &ReconcilerConfig,
        view: &View,
    ) -> Vec<ReconcileAction> {
        let directory = &*view.directory.1;
        let Some(system) = view.groups.get(&GroupId::SYSTEM) else {
            return Vec::new();
        };
        let mut actions = Vec::new();
        actions.extend(stop_if_removed(config.node, view));
        actions.extend(self.sync_priority(config.node, directory));
        actions.extend(fetch_authority_key(config.node, view));
        let node_command = self.next_command(now, config, view, system);
        let leader_commands = node_command.into_iter().chain(self.orphans.turn(now, view));
        actions.extend(leader_commands.filter(|_| system.raft.role == Role::Leader));
        actions.extend(self.orphans.drop_blocked(now, view));
        actions.extend(self.sync_address(config.node, directory, system));
        let wanted = self.wanted_system(now, directory, system);
        actions.extend(members::next_member_change(system, &wanted));
        actions
    }

    /// Returns the next directory command that founds the cluster, or promotes or drops a node. Only the leader of
    /// group 0 submits it.
    fn next_command(
        &mut self,
        now: Instant,
        config: &ReconcilerConfig,
        view: &View,
        system: &GroupStatus,
    ) -> Option<ReconcileAction> {
        let directory = &*view.directory.1;
        if directory.members.nodes.is_empty() {
            // A new cluster has no release to return to. The directory refuses this command once it has members.
            if !directory.uses(Feature::Version5) {
                let name = Feature::Version5.name().to_owned();
                return Some(command(DirectoryCommand::UseFeature { name, members: 0 }));
            }
            return Some(command(DirectoryCommand::FoundCluster {
                cluster: config.cluster.clone(),
                founders: config.founders.clone(),
            }));
        }
        // Wait until all nodes support access tokens, because an older node could not apply `FoundAccess`.
        let supports_tokens = || Gate::Access.is_open_in(members::common_epoch(view));
        if let Some(token) = config.admin.filter(|_| directory.access.is_empty())
            && supports_tokens()
        {
            return Some(command(DirectoryCommand::FoundAccess { token }));
        }
        let expected = Some(directory.members.index);
        let staged = self.promotable_learner(now, directory, system);
        let staged = staged.map(|node| DirectoryCommand::CompleteStaging { node, expected });
        let departed = || {
            // Only the leader checks, because this may scan all fsms in every turn.
            if system.raft.role != Role::Leader {
                return None;
            }
            let node = removable_node(directory)?;
            Some(DirectoryCommand::DropNode { node, expected })
        };
        staged.or_else(departed).map(command)
    }

    /// Returns a learner that awaits another role and has kept up for long enough.
    fn promotable_learner(
        &mut self,
        now: Instant,
        directory: &DirectoryState,
        system: &GroupStatus,
    ) -> Option<NodeId> {
        let learners = system.raft.configuration.learners.iter();
        let ready = learners.map(|id| id.node).filter(|node| {
            let known = directory.members.nodes.get(node);
            known.is_some_and(|node| node.staged.is_some() && !node.leaving)
                && has_caught_up(&system.raft, *node)
        });
        let lasting = self.caught_up.update(now, ready, PROMOTION_DELAY);
        lasting.first().copied()
    }

    /// Returns the desired members of group 0. A removed node stays a little longer.
    fn wanted_system(
        &mut self,
        now: Instant,
        directory: &DirectoryState,
        system: &GroupStatus,
    ) -> Wanted {
        let configuration = &system.raft.configuration;
        let members = configuration.members();
        let dropped: BTreeSet<NodeId> = members
            .iter()
            .map(|id| id.node)
            .filter(|node| directory.members.is_removed(*node))
            .collect();
        let notified = self
            .dropped
            .update(now, dropped.iter().copied(), REMOVAL_GRACE);
        let stays = |node: &NodeId| dropped.contains(node) && !notified.contains(node);
        let mut wanted = directory.wanted_system();
        if !wanted.voters.is_empty() {
            let voters = configuration.voters.iter().map(|id| id.node);
            wanted.voters.extend(voters.filter(stays));
            let learners = configuration.learners.iter().map(|id| id.node);
            wanted.learners.extend(learners.filter(stays));
        }
        wanted
    }

    /// Returns the action that applies this node's election priority, if the directory has changed it.
    fn sync_priority(
        &mut self,
        node: NodeId,
        directory: &DirectoryState,
    ) -> Option<ReconcileAction> {
        let priority = directory.members.nodes.get(&node)?.priority;
        let changed = priority != self.priority;
        self.priority = priority;
        changed.then_some(ReconcileAction::Tell(Event::SetPriority(priority)))
    }

    /// Returns the command that updates this node's address in the directory.
    fn sync_address(
        &mut self,
        node: NodeId,
        directory: &DirectoryState,
        system: &GroupStatus,
    ) -> Option<ReconcileAction> {
        let nodes = &directory.members.nodes;
        let known = nodes.get(&node)?;
        let Address { mut quic, http } = self.moved.clone()?;
        if nodes
            .iter()
            .any(|(id, member)| *id != node && member.quic == quic)
        {
            // Nodes that have swapped addresses would deadlock, so each releases its old address first.
            let placeholder = format!("moving-{node}");
            if known.quic != placeholder {
                quic = placeholder;
            }
        } else if known.quic == quic && known.http == http {
            // The directory has the new address, but an unapplied entry from before the restart could still overwrite
            // it. Keep checking until the whole log is applied.
            let raft = &system.raft;
            let is_current = raft.leader.is_some() && raft.last.term >= raft.hard_state.term;
            if is_current && system.applied >= raft.last.index {
                self.moved = None;
            }
            return None;
        }
        Some(command(DirectoryCommand::SetNodeAddress {
            node,
            quic,
            http,
            expected: None,
        }))
    }
}

/// Returns true if the directory has dropped `node`, and a committed configuration of group 0 excludes it. Until then,
/// the node must keep running and stay connected: group 0 may need its vote, even to remove it.
pub fn has_left(
    node: NodeId,
    directory: &(Index, Arc<DirectoryState>),
    system: &WorkerStatus,
) -> bool {
    let (index, directory) = directory;
    let members = system.configuration.members();
    // A configuration older than the directory proves nothing: the node may have joined since.
    system.applied >= *index
        // An empty configuration proves nothing either: no log entry lists the initial members, so a node that joined
        // later knows none until it applies a membership change.
        && !members.is_empty()
        && directory.members.is_removed(node)
        && members.iter().all(|id| id.node != node)
}

/// Stops this node if a peer refuses it as removed. A node that was removed while down cannot learn this from the
/// directory, which it no longer receives.
pub(super) fn stop_if_refused(view: &View) -> Option<ReconcileAction> {
    let mut peers = view.peers.iter();
    let refusing = peers.find(|(_, peer)| **peer == Peer::RefusesRemoved);
    refusing.map(|(by, _)| ReconcileAction::Stop(Stop::RefusedBy(*by)))
}

/// Returns a leaving node on which no fsm's group depends any more.
fn removable_node(directory: &DirectoryState) -> Option<NodeId> {
    let mut leaving = directory
        .members
        .nodes
        .iter()
        .filter(|(_, member)| member.leaving);
    let is_unused = |node: &NodeId| {
        directory.fsms.values().all(|fsm| match &fsm.members {
            _ if fsm.is_placed_on(*node) => false,
            Some(members) => members.all().all(|id| id.node != *node),
            None => !fsm.nodes.contains(node),
        })
    };
    leaving
        .find(|(node, _)| is_unused(node))
        .map(|(node, _)| *node)
}

/// Returns the task that fetches the certificate authority's key, which any potential leader of group 0 needs to admit
/// nodes. This includes witnesses, which run group 0 in full. Voters are asked first, but a former voter may have the
/// only copy.
fn fetch_authority_key(node: NodeId, view: &View) -> Option<ReconcileAction> {
    let nodes = &view.directory.1.members.nodes;
    let votes = |node: &NodeId| {
        nodes
            .get(node)
            .is_some_and(|member| member.role.votes() && !member.leaving)
    };
    let mut from: Vec<NodeId> = nodes.keys().copied().filter(|peer| *peer != node).collect();
    from.sort_by_key(|peer| !votes(peer));
    let what = Fetch::AuthorityKey;
    let wanted = view.lacks_authority && votes(&node);
    wanted.then_some(ReconcileAction::Begin(ReconcileTask::Fetch { what, from }))
}

/// Stops this node if it has left. Otherwise disconnects the peers that have left, which notifies them.
fn stop_if_removed(own: NodeId, view: &View) -> Vec<ReconcileAction> {
    let Some(system) = view.workers.get(&GroupId::SYSTEM) else {
        return Vec::new();
    };
    let left = |node: &NodeId| has_left(*node, &view.directory, system);
    if left(&own) {
        return vec![ReconcileAction::Stop(Stop::Removed)];
    }
    let gone = view.peers.keys().copied().filter(left);
    gone.map(ReconcileAction::Disconnect).collect()
}
