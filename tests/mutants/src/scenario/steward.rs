//! Scenarios for mutants of the reconciler, which aligns a node's groups with the cluster directory.

use std::sync::Arc;

use coracle_contract::Digest;
use coracle_driver::directory::DirectoryCommand;
use coracle_driver::fsm::{Totals, WorkerState, WorkerStatus};
use coracle_driver::steward::{
    Peer, ReconcileAction, ReconcileTask, Reconciler, ReconcilerConfig, View,
};
use coracle_driver::{Event, GroupStatus, SnapshotCondition};
use coracle_proto::{
    Configuration, GroupId, HardState, Index, Instant, LogId, NodeId, PeerStatus, ProgressState,
    Role, Status,
};

use super::Outcome;
use super::directory::{Directory, remove, replica};

/// The node whose reconciler is tested.
const OWN: u64 = 1;

const LAST: Index = 100;

/// What one node sees. Nodes 1 to 3 are the cluster, and node 1 leads whatever it hosts.
struct Rig {
    directory: Directory,
    view: View,
}

impl Rig {
    fn new() -> Self {
        let mut rig = Self {
            directory: Directory::of(3),
            view: View::default(),
        };
        rig.hosts(GroupId::SYSTEM, WorkerState::Running);
        rig
    }

    /// Creates a fixture with one fsm, and returns it with the fsm's group.
    fn with_fsm() -> (Self, GroupId) {
        let mut rig = Self::new();
        rig.directory.create("kv");
        let group = rig.directory.state.fsm("kv").expect("is there").group;
        (rig, group)
    }

    fn hosts(&mut self, group: GroupId, state: WorkerState) -> &mut Status {
        self.view.workers.insert(group, worker(group, state));
        let status = self.view.groups.entry(group);
        &mut status.or_insert_with(|| leader(group)).raft
    }

    fn retires(&mut self) {
        let name = "kv".into();
        self.directory
            .apply(0, DirectoryCommand::RetireFsm { name });
    }

    /// Makes a cluster of four, with an fsm on the first three that is wanted on these nodes.
    fn moving(goal: &[u64]) -> (Self, GroupId) {
        let mut rig = Self {
            directory: Directory::of(4),
            ..Self::new()
        };
        rig.directory.create("kv");
        let group = GroupId(rig.directory.index);
        rig.directory.wants(group, goal);
        rig.directory.reports(group, 6, &[1, 2, 3]);
        rig.hosts(group, WorkerState::Running).configuration.index = 6;
        rig.view.peers = [2, 3, 4].map(|node| (NodeId(node), Peer::Connected)).into();
        (rig, group)
    }

    /// Node 4 is a learner of the group.
    fn has_learner(&mut self, group: GroupId) -> &mut PeerStatus {
        let raft = self.hosts(group, WorkerState::Running);
        raft.configuration.learners.insert(replica(4));
        raft.peers.extend_from_within(..1);
        let learner = raft.peers.last_mut().expect("was added");
        learner.id = replica(4);
        learner
    }

    fn keeps_members(&mut self, of: GroupId, broken: &str) -> Outcome {
        self.expect(broken, |wish| !matches!(wish, ReconcileAction::Begin(ReconcileTask::ChangeMembers { group, .. }) if *group == of))
    }

    fn wishes(&mut self) -> Vec<ReconcileAction> {
        let state = self.directory.state.clone();
        self.view.directory = (self.directory.index, Arc::new(state));
        let config = ReconcilerConfig {
            node: NodeId(OWN),
            mark: 0,
            cluster: "c".into(),
            founders: Vec::new(),
            admin: None,
            moved: None,
            contract: "0.1.0".into(),
            epoch: 1,
        };
        Reconciler::new(config).turn(Instant(1), &self.view)
    }

    fn expect(&mut self, broken: &str, holds: impl Fn(&ReconcileAction) -> bool) -> Outcome {
        let wishes = self.wishes();
        match wishes.iter().all(holds) {
            true => Ok(()),
            false => Err(format!("steward: {broken}: {wishes:?}")),
        }
    }

    fn deletes_nothing(&mut self, broken: &str) -> Outcome {
        self.expect(broken, |wish| {
            !matches!(wish, ReconcileAction::Tell(Event::Remove { .. }))
        })
    }
}

fn leader(group: GroupId) -> GroupStatus {
    let peer = |node| PeerStatus {
        id: replica(node),
        matched: LAST,
        next: LAST + 1,
        state: ProgressState::Replicate,
        active: true,
        inflight_appends: 0,
        inflight_bytes: 0,
    };
    let last = LogId {
        term: 1,
        index: LAST,
    };
    let raft = Status {
        id: replica(OWN),
        role: Role::Leader,
        hard_state: HardState::default(),
        leader: Some(replica(OWN)),
        commit: LAST,
        last,
        floor: LogId::default(),
        configuration: Configuration::initial((1..=3).map(NodeId)),
        peers: [2, 3].map(peer).into(),
        configuration_committed: true,
        transferee: None,
        uncommitted_bytes: 0,
        quiet: false,
    };
    GroupStatus {
        group,
        raft,
        applied: LAST,
        snapshot: None,
        snapshot_condition: SnapshotCondition::Intact,
        floor: LogId::default(),
        queued: 0,
        stopped: None,
    }
}

fn worker(group: GroupId, state: WorkerState) -> WorkerStatus {
    WorkerStatus {
        group,
        state,
        applied: LAST,
        stuck: None,
        spec: None,
        chain: Digest([0; 32]),
        chains: Vec::new(),
        snapshot_index: 0,
        snapshot_has_skipped_entry: false,
        configuration: Configuration::initial((1..=3).map(NodeId)),
        sessions: 0,
        failures: 0,
        totals: Totals::default(),
        memory_bytes: 0,
        asks_caller: None,
        schema: None,
        tables: None,
        rows: None,
        catalog: None,
        migration: None,
        operation: None,
        pause: Default::default(),
        mode: Default::default(),
    }
}

/// An fsm is removed before this node has heard that it was created.
pub(super) fn retiring_not_hosted() -> Outcome {
    let (mut rig, group) = Rig::with_fsm();
    rig.retires();
    let hosted = |wish: &ReconcileAction| matches!(wish, ReconcileAction::Tell(Event::Host { group: of, .. }) if *of == group);
    match rig.wishes().iter().any(hosted) {
        true => Ok(()),
        false => Err("steward: an fsm that is to be removed has no majority to say so".into()),
    }
}

/// This node was removed from a group and added again, which the cluster directory does not know yet.
pub(super) fn old_report_deletes() -> Outcome {
    let (mut rig, group) = Rig::with_fsm();
    rig.directory.reports(group, 6, &[2, 3]);
    rig.hosts(group, WorkerState::Running).id.born = 8;
    rig.deletes_nothing("a replica is deleted that was added later")
}

/// This node has started again, and its directory is from before an fsm was created.
pub(super) fn old_directory_deletes() -> Outcome {
    let mut rig = Rig::new();
    rig.hosts(GroupId(9), WorkerState::Running);
    rig.deletes_nothing("a replica is deleted that the directory does not know yet")
}

/// An fsm is to be removed, and its log does not say so yet.
pub(super) fn retiring_deleted() -> Outcome {
    let (mut rig, group) = Rig::with_fsm();
    rig.hosts(group, WorkerState::Running);
    rig.retires();
    rig.deletes_nothing("a replica is deleted while its log goes on")
}

/// The cluster directory must keep an fsm whose log has not yet recorded its removal.
pub(super) fn forgotten_too_early() -> Outcome {
    let (mut rig, group) = Rig::with_fsm();
    rig.hosts(group, WorkerState::Running);
    rig.retires();
    rig.expect("an fsm is forgotten while its log goes on", |wish| {
        let ReconcileAction::Begin(ReconcileTask::Command(command)) = wish else {
            return true;
        };
        !matches!(command, DirectoryCommand::DropFsm { .. })
    })
}

/// The leader has removed a member, but has not replicated the change.
pub(super) fn reports_uncommitted() -> Outcome {
    let (mut rig, group) = Rig::with_fsm();
    let raft = rig.hosts(group, WorkerState::Running);
    raft.configuration = Configuration {
        index: LAST,
        ..Configuration::initial([1, 2].map(NodeId))
    };
    raft.configuration_committed = false;
    rig.expect("members are reported that are not committed", |wish| {
        let ReconcileAction::Begin(ReconcileTask::Command(command)) = wish else {
            return true;
        };
        !matches!(command, DirectoryCommand::ReportMembers { .. })
    })
}

/// A node is to be removed, and an fsm still counts on it.
pub(super) fn drops_node_in_use() -> Outcome {
    let (mut rig, group) = Rig::with_fsm();
    rig.directory.reports(group, 6, &[1, 2, 3]);
    rig.directory.apply(0, remove(3));
    rig.expect("a node is dropped that an fsm counts on", |wish| {
        let ReconcileAction::Begin(ReconcileTask::Command(command)) = wish else {
            return true;
        };
        !matches!(command, DirectoryCommand::DropNode { .. })
    })
}

/// The directory has dropped this node, which is still a member of group 0.
pub(super) fn leaves_too_early() -> Outcome {
    let mut rig = Rig::new();
    let (node, expected) = (NodeId(OWN), None);
    rig.directory.apply(0, remove(OWN));
    let drop = DirectoryCommand::DropNode { node, expected };
    rig.directory.apply(0, drop);
    rig.expect("a node stops while it has a vote in group 0", |wish| {
        !matches!(wish, ReconcileAction::Stop(_))
    })
}

/// The replica of node 3 moves to node 4, which answers and has no entry yet.
pub(super) fn votes_without_log() -> Outcome {
    let (mut rig, group) = Rig::moving(&[1, 2, 4]);
    rig.has_learner(group).matched = 0;
    rig.keeps_members(group, "a replica votes that has no log")
}

/// The replica of node 3 moves to node 4, while neither of the two answers.
pub(super) fn goes_before_successor() -> Outcome {
    let (mut rig, group) = Rig::moving(&[1, 2, 4]);
    rig.has_learner(group).active = false;
    rig.view.peers.insert(NodeId(3), Peer::Away);
    rig.keeps_members(group, "a voter goes before its successor votes")
}

/// Node 3 is to be removed from the fsm, and then node 2 goes down.
pub(super) fn current_copy_goes() -> Outcome {
    let (mut rig, group) = Rig::moving(&[1, 2]);
    rig.view.peers.insert(NodeId(2), Peer::Away);
    rig.keeps_members(group, "one of two current copies goes")
}

/// The fsm has grown from two replicas to three, but this node's copy of the cluster directory is stale.
pub(super) fn old_goal_takes_votes() -> Outcome {
    let (mut rig, group) = Rig::moving(&[1, 2]);
    rig.hosts(group, WorkerState::Running).configuration.index = 8;
    rig.keeps_members(group, "a voter goes that is newer than the directory")
}
