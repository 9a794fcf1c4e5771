//! Scenarios for mutants of the cluster directory: joins and desired membership.

use coracle_contract::{Digest, Limits};
use coracle_driver::directory::{
    DirectoryCommand, DirectoryState, Founder, GroupMembers, JoinToken, MoveReason, NewFsm,
    NewNode, NodeRole, Placement, PlacementStep, Plugin,
};
use coracle_driver::features::{Feature, FeatureSupport};
use coracle_driver::tokenless::{Entry, LocalAccess, came_by_migration, entry};
use coracle_proto::{GroupId, Index, NodeId, ReplicaId};

use super::Outcome;

const PLUGIN: Digest = Digest([3; 32]);

/// The only token, and when it expires.
const TOKEN: u64 = 5;
const EXPIRES: u64 = 1000;

/// A cluster directory and the first violation found.
pub(super) struct Directory {
    pub(super) state: DirectoryState,
    pub(super) index: Index,
}

impl Directory {
    /// Creates the directory of a cluster with `nodes` voters.
    pub(super) fn of(nodes: u64) -> Self {
        let mut directory = Self {
            state: DirectoryState::default(),
            index: 0,
        };
        directory.apply(0, found(nodes));
        directory
    }

    /// Applies a command at `time`, and returns whether it was accepted.
    pub(super) fn apply(&mut self, time: u64, command: DirectoryCommand) -> bool {
        self.index += 1;
        self.state.apply(self.index, time, command).is_ok()
    }

    /// An fsm is created on all nodes.
    pub(super) fn create(&mut self, name: &str) {
        let plugin = Plugin {
            name: "kv".into(),
            version: "1".into(),
            bytes: 1,
        };
        let digest = PLUGIN;
        self.apply(0, DirectoryCommand::RegisterPlugin { digest, plugin });
        let new = NewFsm {
            name: name.into(),
            plugin: PLUGIN,
            config: Vec::new(),
            limits: Limits::default(),
            nodes: self.state.members.nodes.keys().copied().collect(),
        };
        self.apply(0, DirectoryCommand::CreateFsm(new));
    }

    /// Reports that the group has had these voters since entry `index` of its log.
    pub(super) fn reports(&mut self, group: GroupId, index: Index, voters: &[u64]) {
        let voters = voters.iter().copied().map(replica).collect();
        let members = GroupMembers {
            index,
            voters,
            ..GroupMembers::default()
        };
        let report = DirectoryCommand::ReportMembers { group, members };
        self.apply(0, report);
    }

    /// The fsm is to have its replicas on these nodes, as if the cluster had chosen them.
    pub(super) fn wants(&mut self, group: GroupId, nodes: &[u64]) {
        let count = u8::try_from(nodes.len()).expect("are few");
        let step = PlacementStep::SetCount {
            group,
            count,
            by_admin: true,
        };
        self.apply(0, DirectoryCommand::Placement(step));
        let step = PlacementStep::Move {
            group,
            before: self.goal(group),
            after: nodes.iter().copied().map(NodeId).collect(),
            reason: MoveReason::Count,
        };
        self.apply(0, DirectoryCommand::Placement(step));
    }

    /// The nodes on which an fsm is to vote.
    pub(super) fn goal(&self, group: GroupId) -> Vec<NodeId> {
        let (_, fsm) = self.state.fsm_of(group).expect("is there");
        self.state.wanted(fsm).voters.into_iter().collect()
    }

    fn has(&self, node: u64) -> bool {
        self.state.members.nodes.contains_key(&NodeId(node))
    }
}

pub(super) fn replica(node: u64) -> ReplicaId {
    ReplicaId {
        node: NodeId(node),
        born: 0,
    }
}

fn found(nodes: u64) -> DirectoryCommand {
    let founder = |node| Founder {
        node: NodeId(node),
        quic: format!("10.0.0.{node}:1"),
        http: format!("http://10.0.0.{node}:2"),
    };
    DirectoryCommand::FoundCluster {
        cluster: "c".into(),
        founders: (1..=nodes).map(founder).collect(),
    }
}

fn token() -> DirectoryCommand {
    token_for(1)
}

fn token_for(uses_left: u32) -> DirectoryCommand {
    let token = JoinToken {
        verifier: [7; 32],
        role: NodeRole::Learner,
        expires: EXPIRES,
        uses_left,
    };
    DirectoryCommand::CreateToken { id: TOKEN, token }
}

fn join(machine: u8) -> DirectoryCommand {
    DirectoryCommand::AddNode(NewNode {
        token: TOKEN,
        key: [machine; 32],
        name: None,
        quic: format!("10.0.1.{machine}:1"),
        http: format!("http://10.0.1.{machine}:2"),
    })
}

pub(super) fn remove(node: u64) -> DirectoryCommand {
    DirectoryCommand::RemoveNode {
        node: NodeId(node),
        expected: None,
    }
}

fn drop_node(node: u64) -> DirectoryCommand {
    DirectoryCommand::DropNode {
        node: NodeId(node),
        expected: None,
    }
}

fn role(node: u64, role: NodeRole) -> DirectoryCommand {
    DirectoryCommand::SetNodeRole {
        node: NodeId(node),
        role,
        expected: None,
    }
}

fn rule(holds: bool, broken: &str) -> Outcome {
    match holds {
        true => Ok(()),
        false => Err(format!("directory: {broken}")),
    }
}

/// Two nodes try to join with a single-use token.
pub(super) fn token_used_again() -> Outcome {
    let mut directory = Directory::of(3);
    directory.apply(0, token());
    directory.apply(1, join(1));
    let again = directory.apply(1, join(2));
    rule(!again, "a token for one node lets two in")
}

/// A node tries to join with an expired token.
pub(super) fn token_never_expires() -> Outcome {
    let mut directory = Directory::of(3);
    directory.apply(0, token());
    let late = directory.apply(EXPIRES, join(1));
    rule(!late, "a token that has expired lets a node in")
}

/// A node joins, is removed, and another one joins.
pub(super) fn node_id_reused() -> Outcome {
    let mut directory = Directory::of(3);
    directory.apply(0, token_for(2));
    directory.apply(1, join(1));
    directory.apply(2, remove(4));
    directory.apply(3, drop_node(4));
    directory.apply(4, join(2));
    rule(
        !directory.has(4),
        "the id of a removed node is given out again",
    )
}

/// A node tries to join before the first leader has registered the founders.
pub(super) fn join_before_founders() -> Outcome {
    let mut directory = Directory::of(0);
    directory.apply(0, token());
    directory.apply(1, join(1));
    directory.apply(2, found(3));
    let founded = (1..=3).all(|node| directory.has(node));
    rule(founded, "a node that joined keeps the founders out")
}

/// One of three nodes says that it came by migration.
pub(super) fn one_node_migrated() -> Outcome {
    let believed = came_by_migration(&Directory::of(3).state, &[NodeId(1)].into());
    rule(!believed, "a minority opens the cluster")
}

/// A migrated cluster gets its first token.
pub(super) fn open_with_tokens() -> Outcome {
    let mut directory = Directory::of(3);
    let token = Digest([1; 32]);
    directory.apply(0, DirectoryCommand::FoundAccess { token });
    let closed = entry(LocalAccess::default(), &directory.state, true) == Entry::Tokens;
    rule(closed, "a cluster with a token serves without one")
}

/// A node joins between the census for a feature and its first use.
pub(super) fn feature_after_join() -> Outcome {
    let mut directory = Directory::of(3);
    let census = FeatureSupport::take(&directory.state, [], |_| Some(Feature::names()));
    let first_use = census.first_use(Feature::Tokenless);
    directory.apply(0, token());
    directory.apply(1, join(1));
    directory.apply(2, first_use.map_err(|lacking| lacking.to_string())?);
    let waits = !directory.state.uses(Feature::Tokenless);
    rule(waits, "a feature is in use that a member has not named")
}

/// The only node that runs an fsm is to lose its vote.
pub(super) fn last_place_lost() -> Outcome {
    let mut directory = Directory::of(3);
    directory.create("kv");
    let placement = Placement::Nodes(vec![NodeId(2)]);
    let name = "kv".into();
    directory.apply(0, DirectoryCommand::PlaceFsm { name, placement });
    directory.apply(0, role(2, NodeRole::Learner));
    let fsm = directory.state.fsm("kv").expect("is there");
    let runs = !directory.state.wanted(fsm).voters.is_empty();
    rule(runs, "an fsm has no node left to run on")
}

/// Three of five nodes become witnesses.
pub(super) fn mostly_witnesses() -> Outcome {
    let mut directory = Directory::of(5);
    directory.create("kv");
    for node in 3..=5 {
        directory.apply(0, role(node, NodeRole::Witness));
    }
    let wanted = directory
        .state
        .wanted(directory.state.fsm("kv").expect("is there"));
    let able = wanted.witnesses.len() <= wanted.voters.len();
    rule(able, "most members of an fsm are to be witnesses")
}
