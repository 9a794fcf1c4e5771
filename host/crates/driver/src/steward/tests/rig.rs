//! A test harness with one node's view of a cluster whose initial members are nodes 1, 2 and 3.

use std::sync::Arc;

use coracle_contract::{Digest, Limits, MachineSpec};
use coracle_proto::{
    Change, Configuration, ConfigurationChange, GroupId, HardState, Index, Instant, LogId, NodeId,
    PeerStatus, ProgressState, ReplicaId, Role, Status, Transition,
};

use crate::directory::{DirectoryCommand, Founder, NewFsm, Plugin};
use crate::fsm::{Totals, WorkerState, WorkerStatus};
use crate::steward::{
    Fetch, Peer, ReconcileAction, ReconcileTask, Reconciler, ReconcilerConfig, TaskOutcome, View,
};
use crate::{Event, GroupStatus, SnapshotCondition};

pub(super) const PLUGIN: Digest = Digest([3; 32]);
pub(super) const LAST: Index = 1000;
pub(super) const MS: u64 = 1_000_000;

/// A node's reconciler, view and clock.
pub(super) struct Rig {
    pub(super) node: u64,
    pub(super) steward: Reconciler,
    pub(super) view: View,
    now: u64,
}

impl Rig {
    pub(super) fn new(node: u64) -> Self {
        let steward = Reconciler::new(config(node));
        let mut rig = Self {
            node,
            steward,
            view: View::default(),
            now: 0,
        };
        let found = DirectoryCommand::FoundCluster {
            cluster: "c".into(),
            founders: [1, 2, 3].map(founder).into(),
        };
        rig.apply(1, found);
        rig.group(0, &[1, 2, 3]);
        rig.worker(0, WorkerState::Running);
        rig.view.peers = [1, 2, 3]
            .into_iter()
            .filter(|peer| *peer != node)
            .map(|peer| (NodeId(peer), Peer::Connected))
            .collect();
        rig
    }

    /// Applies a command to the node's copy of the cluster directory.
    pub(super) fn apply(&mut self, index: Index, command: DirectoryCommand) {
        let directory = Arc::make_mut(&mut self.view.directory.1);
        directory.apply(index, 0, command).expect("is applied");
        self.view.directory.0 = index;
    }

    /// The fsm `kv` is created on nodes 1, 2 and 3.
    pub(super) fn create(&mut self, group: u64) {
        let plugin = Plugin {
            name: "kv".into(),
            version: "1".into(),
            bytes: 1,
        };
        let digest = PLUGIN;
        self.apply(2, DirectoryCommand::RegisterPlugin { digest, plugin });
        let new = NewFsm {
            name: format!("kv{group}"),
            plugin: PLUGIN,
            config: Vec::new(),
            limits: Limits::default(),
            nodes: [1, 2, 3].map(NodeId).into(),
        };
        self.apply(group, DirectoryCommand::CreateFsm(new));
    }

    /// The node hosts a group with these voters, which node 2 leads.
    pub(super) fn group(&mut self, group: u64, voters: &[u64]) -> &mut Status {
        let own = replica(self.node, 0);
        let configuration = Configuration::initial(voters.iter().copied().map(NodeId));
        let status = GroupStatus {
            group: GroupId(group),
            raft: Status {
                id: own,
                role: Role::Follower,
                hard_state: HardState::default(),
                leader: Some(replica(2, 0)),
                commit: LAST,
                last: LogId {
                    term: 1,
                    index: LAST,
                },
                floor: LogId::default(),
                configuration,
                configuration_committed: true,
                transferee: None,
                uncommitted_bytes: 0,
                quiet: true,
                peers: Vec::new(),
            },
            applied: LAST,
            snapshot: None,
            snapshot_condition: SnapshotCondition::Intact,
            floor: LogId::default(),
            queued: 0,
            stopped: None,
        };
        self.view.groups.insert(GroupId(group), status);
        self.raft(group)
    }

    pub(super) fn raft(&mut self, group: u64) -> &mut Status {
        let status = self.view.groups.get_mut(&GroupId(group));
        &mut status.expect("is hosted").raft
    }

    /// The node leads the group; its members are up to date.
    pub(super) fn lead(&mut self, group: u64) {
        let own = replica(self.node, 0);
        let raft = self.raft(group);
        raft.role = Role::Leader;
        raft.leader = Some(own);
        let members = raft.configuration.members();
        let peers = members.into_iter().filter(|id| *id != own);
        raft.peers = peers.map(|id| peer(id, LAST)).collect();
    }

    pub(super) fn worker(&mut self, group: u64, state: WorkerState) -> &mut WorkerStatus {
        let group = GroupId(group);
        let hosted = self.view.groups.get(&group);
        let configuration = hosted.map(|status| status.raft.configuration.clone());
        let status = WorkerStatus {
            group,
            state,
            applied: LAST,
            stuck: None,
            spec: None,
            chain: Digest([0; 32]),
            chains: Vec::new(),
            snapshot_index: 0,
            snapshot_has_skipped_entry: false,
            configuration: configuration.unwrap_or_default(),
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
        };
        self.view.workers.insert(group, status);
        self.view.workers.get_mut(&group).expect("was inserted")
    }

    /// Runs one turn and returns its actions. Unknown groups and task outcomes are reported only once.
    pub(super) fn turn(&mut self) -> Vec<ReconcileAction> {
        let actions = self.steward.turn(Instant(self.now), &self.view);
        self.view.strangers.clear();
        self.view.ended.clear();
        actions
    }

    /// Advances the clock by the given milliseconds, and runs one turn.
    pub(super) fn after(&mut self, millis: u64) -> Vec<ReconcileAction> {
        self.now += millis * MS;
        self.turn()
    }

    /// Runs one turn after the given groups have changed, with a view of only the groups that the reconciler requests.
    pub(super) fn look(&mut self, millis: u64, changed: &[u64]) -> Vec<ReconcileAction> {
        self.now += millis * MS;
        let (now, view) = (Instant(self.now), &mut self.view);
        let (directory, changed) = (view.directory.1.clone(), changed.iter().copied());
        view.only = self
            .steward
            .focus(now, directory, changed.map(GroupId), &view.ended);
        let mut shown = view.clone();
        shown.groups.retain(|group, _| view.shows(*group));
        shown.workers.retain(|group, _| view.shows(*group));
        view.ended.clear();
        self.steward.turn(now, &shown)
    }

    /// Reports that the task of an action has finished.
    pub(super) fn end(&mut self, action: &ReconcileAction, done: bool) {
        let ReconcileAction::Begin(errand) = action.clone() else {
            panic!("{action:?} takes no time");
        };
        self.view.ended.push(TaskOutcome { errand, done });
    }

    pub(super) fn rests_for(&self) -> u64 {
        self.steward.deadline().0.saturating_sub(self.now) / MS
    }
}

pub(super) fn config(node: u64) -> ReconcilerConfig {
    ReconcilerConfig {
        node: NodeId(node),
        mark: 7,
        cluster: "c".into(),
        founders: [1, 2, 3].map(founder).into(),
        admin: None,
        moved: None,
        contract: "0.1.0".into(),
        epoch: 1,
    }
}

pub(super) fn founder(node: u64) -> Founder {
    Founder {
        node: NodeId(node),
        quic: format!("127.0.0.1:{node}"),
        http: format!("http://127.0.0.1:{node}"),
    }
}

pub(super) fn replica(node: u64, born: Index) -> ReplicaId {
    ReplicaId {
        node: NodeId(node),
        born,
    }
}

pub(super) fn peer(id: ReplicaId, matched: Index) -> PeerStatus {
    PeerStatus {
        id,
        matched,
        next: matched + 1,
        state: ProgressState::Replicate,
        active: true,
        inflight_appends: 0,
        inflight_bytes: 0,
    }
}

/// Returns the action that hosts the fsm created on nodes 1, 2 and 3.
pub(super) fn host(group: u64) -> ReconcileAction {
    hosting(group, 0, &[1, 2, 3])
}

pub(super) fn hosting(group: u64, born: Index, founders: &[u64]) -> ReconcileAction {
    ReconcileAction::Tell(Event::Host {
        group: GroupId(group),
        born,
        configuration: Configuration::initial(founders.iter().copied().map(NodeId)),
        base: 0,
        create: Some(MachineSpec {
            plugin: PLUGIN,
            config: Vec::new(),
            limits: Limits::default(),
            contract: "0.1.0".into(),
            epoch: 1,
        }),
    })
}

pub(super) fn removal(group: u64, configuration: Index) -> ReconcileAction {
    ReconcileAction::Tell(Event::Remove {
        group: GroupId(group),
        born: 0,
        configuration,
    })
}

pub(super) fn command(command: DirectoryCommand) -> ReconcileAction {
    ReconcileAction::Begin(ReconcileTask::Command(command))
}

/// Returns the action that changes the group's initial members.
pub(super) fn change(group: u64, changes: Vec<Change>) -> ReconcileAction {
    ReconcileAction::Begin(ReconcileTask::ChangeMembers {
        group: GroupId(group),
        change: ConfigurationChange {
            expect: Some(0),
            changes,
            transition: Transition::Auto,
        },
    })
}

pub(super) fn fetch(what: Fetch, from: &[u64]) -> ReconcileAction {
    let from = from.iter().copied().map(NodeId).collect();
    ReconcileAction::Begin(ReconcileTask::Fetch { what, from })
}
