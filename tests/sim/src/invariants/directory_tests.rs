//! Tests the invariants on the directory and on the nodes' resulting actions, each with a valid and an invalid state.

use coracle_contract::Limits;
use coracle_driver::WriteKind;
use coracle_driver::directory::{
    DirectoryCommand, DirectoryState, Founder, JoinToken, NewFsm, NewNode, Node, NodeRole,
    Placement, Plugin,
};
use coracle_driver::payload::{Body, encode_commands, encode_host};
use coracle_proto::EntryKind;

use super::steps::Steps;
use super::tests::{assert_violates, entry, floor};
use super::*;

const PLUGIN: Digest = Digest([7; 32]);

/// Submits a write and makes it durable at once.
fn write(world: &mut Invariants, group: GroupId, node: u64, kind: WriteKind) -> Check {
    let write = Write {
        group,
        id: None,
        kind,
    };
    world.written(NodeId(node), &write)?;
    world.durable(NodeId(node), &[write]);
    Ok(())
}

fn host(world: &mut Invariants, group: GroupId, node: u64) {
    let floor = floor();
    let kind = WriteKind::Host { floor, born: 0 };
    write(world, group, node, kind).unwrap();
}

/// Writes a group's next entry on two nodes and commits it.
fn commit(world: &mut Invariants, group: GroupId, payload: bytes::Bytes) -> Check {
    let index = world.committed_entries(group) + 1;
    let entry = Entry {
        kind: EntryKind::Normal,
        payload,
        ..entry(1, index)
    };
    for node in [1, 2] {
        let kind = WriteKind::Append {
            hard_state: None,
            entries: vec![entry.clone()],
        };
        write(world, group, node, kind)?;
    }
    world.committed(group, NodeId(1), 1, index)
}

/// Commits these directory commands.
fn direct(world: &mut Invariants, commands: &[DirectoryCommand]) -> Check {
    if world.committed_entries(GroupId::SYSTEM) == 0 {
        let create = Body::Create(crate::spec());
        commit(world, GroupId::SYSTEM, encode_host(0, [0; 32], &create))?;
    }
    let command = |command: &DirectoryCommand| Command {
        body: command.encode().into(),
        key: None,
        caller: None,
    };
    let commands: Vec<_> = commands.iter().map(command).collect();
    commit(
        world,
        GroupId::SYSTEM,
        encode_commands(0, [0; 32], &commands),
    )
}

fn founder(node: u64) -> Founder {
    let (quic, http) = crate::watch::addresses(node);
    let node = NodeId(node);
    Founder { node, quic, http }
}

fn found(nodes: u64) -> DirectoryCommand {
    DirectoryCommand::FoundCluster {
        cluster: "c".into(),
        founders: (1..=nodes).map(founder).collect(),
    }
}

fn create(name: &str) -> [DirectoryCommand; 2] {
    let plugin = Plugin {
        name: "kv".into(),
        version: "1".into(),
        bytes: 1,
    };
    let new = NewFsm {
        name: name.into(),
        plugin: PLUGIN,
        config: Vec::new(),
        limits: Limits::default(),
        nodes: [1, 2, 3].map(NodeId).into(),
    };
    let digest = PLUGIN;
    [
        DirectoryCommand::RegisterPlugin { digest, plugin },
        DirectoryCommand::CreateFsm(new),
    ]
}

/// Returns a three-node cluster with an fsm on `nodes`, and the fsm's group.
fn with_fsm_on(nodes: &[u64]) -> (Invariants, GroupId) {
    let mut world = Invariants::new(3, 0, &Settings::default());
    (1..=3).for_each(|node| host(&mut world, GroupId::SYSTEM, node));
    direct(&mut world, &[found(3)]).unwrap();
    direct(&mut world, &create("kv")).unwrap();
    let group = world.fsms()[0];
    nodes.iter().for_each(|node| host(&mut world, group, *node));
    (world, group)
}

fn with_fsm() -> (Invariants, GroupId) {
    with_fsm_on(&[1, 2, 3])
}

fn remove(world: &mut Invariants, group: GroupId, node: u64) -> Check {
    write(world, group, node, WriteKind::Remove)
}

fn configured(world: &mut Invariants, group: GroupId, index: Index, voters: &[u64]) {
    let configuration = Configuration {
        index,
        ..Configuration::initial(voters.iter().copied().map(NodeId))
    };
    world.configured(group, NodeId(1), &configuration).unwrap();
}

#[test]
fn a_member_is_never_deleted() {
    let (mut world, group) = with_fsm();
    assert_violates(remove(&mut world, group, 3), "removal");
    let (mut world, group) = with_fsm();
    configured(&mut world, group, 5, &[1, 2]);
    assert_eq!(remove(&mut world, group, 3), Ok(()));
    assert_violates(remove(&mut world, group, 2), "removal");
}

#[test]
fn a_replica_is_not_deleted_before_a_voter_has_what_it_had() {
    let (mut world, group) = with_fsm_on(&[3]);
    configured(&mut world, group, 5, &[1, 2]);
    assert_violates(remove(&mut world, group, 3), "removal");
    host(&mut world, group, 2);
    assert_eq!(remove(&mut world, group, 3), Ok(()));
}

#[test]
fn an_fsm_is_forgotten_once_its_log_says_that_it_is_over() {
    let retire = DirectoryCommand::RetireFsm { name: "kv".into() };
    let (mut world, group) = with_fsm();
    let drop = DirectoryCommand::DropFsm { group };
    direct(&mut world, std::slice::from_ref(&retire)).unwrap();
    assert_violates(direct(&mut world, std::slice::from_ref(&drop)), "removal");

    let (mut world, group) = with_fsm();
    let over = encode_host(0, [0; 32], &Body::Retire);
    commit(&mut world, group, over).unwrap();
    direct(&mut world, &[retire]).unwrap();
    assert_eq!(direct(&mut world, &[drop]), Ok(()));
    assert_eq!(remove(&mut world, group, 3), Ok(()));
}

#[test]
fn only_a_node_that_was_removed_and_is_not_needed_leaves() {
    let (mut world, group) = with_fsm();
    assert_violates(world.left(NodeId(3)), "removal");
    let node = NodeId(3);
    let expected = None;
    let leave = [
        DirectoryCommand::RemoveNode { node, expected },
        DirectoryCommand::DropNode { node, expected },
    ];
    direct(&mut world, &leave).unwrap();
    assert_violates(world.left(node), "removal");
    configured(&mut world, group, 5, &[1, 2]);
    assert_eq!(world.left(node), Ok(()));
}

#[test]
fn nobody_has_a_group_that_was_never_created() {
    let (mut world, group) = with_fsm();
    let other = GroupId(group.0 + 1);
    let kind = WriteKind::Host {
        floor: floor(),
        born: 0,
    };
    assert_violates(write(&mut world, other, 1, kind), "directory");
}

#[test]
fn an_answer_of_the_directory_is_what_its_entry_means() {
    let (world, group) = with_fsm();
    let created = Outcome::Ok(group.0.to_le_bytes().to_vec());
    assert_eq!(world.directed(group.0, &created), Ok(()));
    assert_violates(
        world.directed(group.0, &Outcome::Ok(b"9".to_vec())),
        "directory",
    );
    assert_violates(world.directed(group.0 + 1, &created), "directory");
    let last = world.committed_entries(GroupId::SYSTEM);
    let directory = DirectoryState::clone(world.directory());
    assert_eq!(world.shown(last, &directory), Ok(()));
    assert_violates(world.shown(last, &DirectoryState::default()), "directory");
}

fn node(role: NodeRole) -> Node {
    Node {
        name: None,
        quic: "10.0.0.9:1".into(),
        http: "http://10.0.0.9:2".into(),
        role,
        staged: None,
        replaces: None,
        priority: 4,
        leaving: false,
        key: None,
    }
}

/// Two nodes that vote, and an fsm that runs on both.
fn state() -> DirectoryState {
    let mut state = DirectoryState::default();
    for id in [1, 2] {
        state
            .members
            .nodes
            .insert(NodeId(id), node(NodeRole::Voter));
    }
    let [register, create] = create("kv");
    let create = match create {
        DirectoryCommand::CreateFsm(new) => DirectoryCommand::CreateFsm(NewFsm {
            nodes: [1, 2].map(NodeId).into(),
            ..new
        }),
        other => other,
    };
    state.apply(1, 0, register).unwrap();
    state.apply(2, 0, create).unwrap();
    state
}

/// Checks a command whose effect on the directory is `change`.
fn step(command: &DirectoryCommand, change: impl FnOnce(&mut DirectoryState)) -> Check {
    let before = state();
    let mut after = before.clone();
    change(&mut after);
    Steps::default().applied(5, command, &before, &after)
}

#[test]
fn who_joins_has_a_good_token_and_an_id_of_its_own() {
    let token = |expires, uses_left| DirectoryCommand::CreateToken {
        id: 8,
        token: JoinToken {
            verifier: [0; 32],
            role: NodeRole::Learner,
            expires,
            uses_left,
        },
    };
    let add = DirectoryCommand::AddNode(NewNode {
        token: 8,
        key: [1; 32],
        name: None,
        quic: "10.0.0.9:1".into(),
        http: "http://10.0.0.9:2".into(),
    });
    let join = |steps: &mut Steps, id| {
        let before = state();
        let mut after = before.clone();
        let new = node(NodeRole::Learner);
        after.members.nodes.insert(NodeId(id), new);
        steps.applied(5, &add, &before, &after)
    };
    let with = |made: &DirectoryCommand| {
        let mut steps = Steps::default();
        steps.applied(0, made, &state(), &state()).unwrap();
        steps
    };
    let mut good = with(&token(6, 2));
    assert_eq!(join(&mut good, 3), Ok(()));
    assert_violates(join(&mut good, 3), "directory steps");
    let mut used = with(&token(6, 1));
    assert_eq!(join(&mut used, 3), Ok(()));
    assert_violates(join(&mut used, 4), "directory steps");
    assert_violates(join(&mut with(&token(5, 1)), 3), "directory steps");
    assert_violates(join(&mut Steps::default(), 3), "directory steps");
}

#[test]
fn nothing_goes_that_is_wanted_and_every_fsm_has_a_place() {
    let any = DirectoryCommand::RevokeToken { id: 1 };
    let leaves = |state: &mut DirectoryState, id| {
        state.members.nodes.get_mut(&NodeId(id)).unwrap().leaving = true;
    };
    assert_eq!(step(&any, |state| leaves(state, 2)), Ok(()));
    let wrong: [fn(&mut DirectoryState); 4] = [
        |state| {
            state.members.nodes.remove(&NodeId(2));
        },
        |state| {
            for node in state.members.nodes.values_mut() {
                node.role = NodeRole::Learner;
            }
        },
        |state| {
            state.fsms = Default::default();
        },
        |state| {
            let fsm = state.fsms.get_mut("kv").unwrap();
            fsm.placement = Placement::Nodes(vec![NodeId(9)]);
        },
    ];
    for wrong in wrong {
        assert_violates(step(&any, wrong), "directory steps");
    }
}
