//! Tests nodes that join, leave or change their address.

use std::collections::BTreeSet;

use coracle_contract::Digest;
use coracle_proto::{Change, GroupId, NodeId};

use super::rig::*;
use crate::Event;
use crate::directory::{DirectoryCommand, JoinToken, NewNode, NodeRole};
use crate::fsm::WorkerState;
use crate::steward::{
    Address, Fetch, Peer, ReconcileAction, ReconcileTask, Reconciler, ReconcilerConfig, Stop,
    has_left,
};

/// Node 4 joins with a ticket for this role, and is a learner of group 0 already.
pub(super) fn join(rig: &mut Rig, role: NodeRole) {
    let token = JoinToken {
        verifier: [7; 32],
        role,
        expires: u64::MAX,
        uses_left: 1,
    };
    rig.apply(30, DirectoryCommand::CreateToken { id: 5, token });
    let new = NewNode {
        token: 5,
        key: [1; 32],
        name: None,
        quic: "127.0.0.1:4".into(),
        http: "http://127.0.0.1:4".into(),
    };
    rig.apply(31, DirectoryCommand::AddNode(new));
    rig.raft(0).configuration.learners = [replica(4, 32)].into();
}

#[test]
fn a_cluster_is_founded_by_the_first_leader_of_group_0() {
    let mut rig = Rig::new(1);
    rig.view.directory = Default::default();
    assert_eq!(rig.turn(), []);
    rig.lead(0);
    let adopt = DirectoryCommand::UseFeature {
        name: "version-5".into(),
        members: 0,
    };
    assert_eq!(rig.turn(), [command(adopt.clone())]);

    let mut rig = Rig::new(1);
    rig.view.directory = Default::default();
    rig.apply(2, adopt);
    rig.lead(0);
    let found = command(DirectoryCommand::FoundCluster {
        cluster: "c".into(),
        founders: [1, 2, 3].map(founder).into(),
    });
    assert_eq!(rig.turn(), [found]);
}

#[test]
fn the_first_leader_registers_the_first_access_token() {
    let token = Digest([5; 32]);
    let mut rig = Rig::new(1);
    rig.steward = Reconciler::new(ReconcilerConfig {
        admin: Some(token),
        ..config(1)
    });
    assert_eq!(rig.turn(), [], "it does not lead");
    rig.lead(0);
    let runs = |epochs: &[u32]| {
        let epochs: BTreeSet<u32> = epochs.iter().copied().collect();
        [1, 2, 3].map(|node| (NodeId(node), epochs.clone())).into()
    };
    rig.view.epochs = runs(&[1, 2]);
    rig.view.epochs.insert(NodeId(3), [1].into());
    assert_eq!(rig.turn(), [], "node 3 could not apply it");
    rig.view.epochs = runs(&[1, 2]);
    let found = DirectoryCommand::FoundAccess { token };
    assert_eq!(rig.turn(), [command(found.clone())]);
    rig.apply(9, found);
    assert_eq!(rig.turn(), []);
}

#[test]
fn a_node_gets_its_vote_when_it_has_kept_up_for_a_while() {
    let mut rig = Rig::new(1);
    join(&mut rig, NodeRole::Voter);
    rig.lead(0);
    assert_eq!(rig.turn(), []);
    assert_eq!(rig.after(1500), []);
    rig.raft(0).peers.retain(|peer| peer.id.node.0 != 4);
    assert_eq!(rig.after(100), [], "it is lost from sight");
    rig.lead(0);
    assert_eq!(rig.after(1000), []);
    assert_eq!(rig.after(1999), [], "the time begins anew");
    let staged = command(DirectoryCommand::CompleteStaging {
        node: NodeId(4),
        expected: Some(31),
    });
    assert_eq!(rig.after(1), [staged]);
    rig.apply(
        40,
        DirectoryCommand::CompleteStaging {
            node: NodeId(4),
            expected: None,
        },
    );
    assert_eq!(rig.turn(), [change(0, vec![Change::Voter(NodeId(4))])]);
}

/// Node 3 is leaving, and no fsm depends on it.
fn leaving(rig: &mut Rig) {
    let (node, expected) = (NodeId(3), None);
    rig.apply(40, DirectoryCommand::RemoveNode { node, expected });
}

/// Group 0 has committed and applied a configuration without node 3.
fn lets_go(rig: &mut Rig) {
    let configuration = &mut rig.raft(0).configuration;
    configuration.index = 42;
    configuration.voters.remove(&replica(3, 0));
    rig.worker(0, WorkerState::Running);
}

#[test]
fn a_node_that_is_dropped_stays_in_group_0_until_it_has_heard_of_it() {
    let mut rig = Rig::new(1);
    rig.lead(0);
    leaving(&mut rig);
    let drop = DirectoryCommand::DropNode {
        node: NodeId(3),
        expected: Some(40),
    };
    assert_eq!(rig.turn(), [command(drop.clone())]);
    rig.apply(41, drop);
    assert_eq!(rig.turn(), []);
    assert_eq!(rig.after(999), []);
    assert_eq!(rig.after(1), [change(0, vec![Change::Remove(NodeId(3))])]);

    lets_go(&mut rig);
    assert_eq!(rig.turn(), [ReconcileAction::Disconnect(NodeId(3))]);
}

#[test]
fn a_node_that_was_removed_stops_only_when_group_0_is_without_it() {
    let drop = DirectoryCommand::DropNode {
        node: NodeId(3),
        expected: None,
    };
    let mut rig = Rig::new(3);
    leaving(&mut rig);
    assert_eq!(rig.turn(), []);
    rig.apply(41, drop);
    rig.raft(0).leader = None;
    assert_eq!(rig.turn(), []);
    assert_eq!(rig.after(60_000), [], "the next leader may need its vote");
    lets_go(&mut rig);
    assert_eq!(rig.turn(), [ReconcileAction::Stop(Stop::Removed)]);
}

#[test]
fn a_node_that_joined_after_the_members_that_are_known_has_not_left() {
    let mut rig = Rig::new(1);
    lets_go(&mut rig);
    leaving(&mut rig);
    let (node, expected) = (NodeId(3), None);
    rig.apply(LAST + 1, DirectoryCommand::DropNode { node, expected });
    let left = |rig: &Rig| {
        has_left(
            node,
            &rig.view.directory,
            &rig.view.workers[&GroupId::SYSTEM],
        )
    };
    assert!(!left(&rig));
    rig.worker(0, WorkerState::Running).applied = LAST + 1;
    assert!(left(&rig));
}

#[test]
fn nobody_has_left_for_a_node_that_knows_no_members_yet() {
    let mut rig = Rig::new(1);
    leaving(&mut rig);
    let (node, expected) = (NodeId(3), None);
    rig.apply(41, DirectoryCommand::DropNode { node, expected });
    lets_go(&mut rig);
    let mut system = rig.view.workers[&GroupId::SYSTEM].clone();
    assert!(has_left(node, &rig.view.directory, &system));
    system.configuration = Default::default();
    assert!(!has_left(node, &rig.view.directory, &system));
}

#[test]
fn a_node_that_was_removed_while_it_was_away_learns_it_from_those_who_refuse_it() {
    let mut rig = Rig::new(3);
    rig.view.workers.clear();
    rig.view.peers.insert(NodeId(2), Peer::RefusesRemoved);
    assert_eq!(
        rig.turn(),
        [ReconcileAction::Stop(Stop::RefusedBy(NodeId(2)))]
    );
}

#[test]
fn a_node_that_has_moved_tells_the_others_until_the_directory_has_it() {
    let (quic, http) = ("127.0.0.1:30".to_owned(), "http://127.0.0.1:31".to_owned());
    let mut rig = Rig::new(3);
    rig.steward = Reconciler::new(ReconcilerConfig {
        moved: Some(Address {
            quic: quic.clone(),
            http: http.clone(),
        }),
        ..config(3)
    });
    let told = ReconcileAction::Begin(ReconcileTask::TellAddress {
        to: vec![NodeId(1), NodeId(2)],
        quic: quic.clone(),
    });
    let address = DirectoryCommand::SetNodeAddress {
        node: NodeId(3),
        quic,
        http,
        expected: None,
    };
    assert_eq!(rig.turn(), [told, command(address.clone())]);
    rig.apply(9, address);
    assert_eq!(rig.after(1000), []);
}

#[test]
fn a_node_at_the_old_address_of_another_first_gives_up_its_own() {
    let mut rig = Rig::new(3);
    let taken = rig.view.directory.1.members.nodes[&NodeId(2)].quic.clone();
    let (quic, http) = (taken.clone(), "h".to_owned());
    rig.steward = Reconciler::new(ReconcilerConfig {
        moved: Some(Address { quic, http }),
        ..config(3)
    });
    let address = |node, quic: &str| DirectoryCommand::SetNodeAddress {
        node: NodeId(node),
        quic: quic.to_owned(),
        http: "h".to_owned(),
        expected: None,
    };
    let first = command(address(3, "moving-n3"));
    assert!(rig.turn().contains(&first));
    rig.apply(9, address(3, "moving-n3"));
    rig.apply(10, address(2, "elsewhere"));
    rig.steward = Reconciler::new(ReconcilerConfig {
        moved: Some(Address {
            quic: taken.clone(),
            http: "h".to_owned(),
        }),
        ..config(3)
    });
    assert!(rig.turn().contains(&command(address(3, &taken))));
}

#[test]
fn a_node_follows_the_priority_that_the_directory_gives_it() {
    let mut rig = Rig::new(1);
    let (node, priority, expected) = (NodeId(1), 9, None);
    rig.apply(
        9,
        DirectoryCommand::SetPriority {
            node,
            priority,
            expected,
        },
    );
    assert_eq!(rig.turn(), [ReconcileAction::Tell(Event::SetPriority(9))]);
    assert_eq!(rig.turn(), []);
}

#[test]
fn a_voter_without_the_authoritys_key_asks_all_others_and_those_that_vote_first() {
    let mut rig = Rig::new(1);
    rig.view.lacks_authority = true;
    let (node, role, expected) = (NodeId(2), NodeRole::Learner, None);
    let demote = DirectoryCommand::SetNodeRole {
        node,
        role,
        expected,
    };
    rig.apply(9, demote);
    assert_eq!(rig.turn(), [fetch(Fetch::AuthorityKey, &[3, 2])]);
}

#[test]
fn a_steward_looks_rarely_only_while_there_is_nothing_to_do() {
    let mut rig = Rig::new(1);
    rig.turn();
    assert_eq!(rig.rests_for(), 4000);
    rig.raft(0).leader = None;
    rig.turn();
    assert_eq!(rig.rests_for(), 500, "nobody leads group 0");
    rig.lead(0);
    leaving(&mut rig);
    rig.turn();
    assert_eq!(rig.rests_for(), 500, "a wish is under way");
}
