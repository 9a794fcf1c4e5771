//! Tests how the leader of an automatically placed fsm carries out a replica move.

use coracle_proto::Change::{Learner, Remove, Voter};
use coracle_proto::{Change, GroupId, NodeId, PeerStatus};

use super::rig::{Rig, founder, replica};
use crate::directory::{
    DirectoryCommand, Founder, GroupMembers, JoinToken, MoveReason, NewNode, NodeRole, Placement,
    PlacementStep,
};
use crate::fsm::WorkerState;
use crate::steward::{Peer, ReconcileAction, ReconcileTask, leaves_few_copies};

const GROUP: u64 = 9;

/// The index of the group's current configuration. A replica that lacks this recent entry is not far behind.
const CONFIGURED: u64 = 990;

const NEW: NodeId = NodeId(4);

/// Makes node 1 lead a group with these members and the desired placement `goal`. Node 4 is a learner of the cluster.
fn moving(voters: &[u64], learners: &[u64], goal: &[u64]) -> Rig {
    let (mut rig, group) = (Rig::new(1), GroupId(GROUP));
    rig.create(GROUP);
    rig.view.peers.insert(NEW, Peer::Connected);
    let configuration = &mut rig.group(GROUP, voters).configuration;
    configuration.index = CONFIGURED;
    configuration.learners = learners
        .iter()
        .map(|node| replica(*node, CONFIGURED))
        .collect();
    let members = GroupMembers::of(configuration);
    rig.lead(GROUP);
    rig.worker(GROUP, WorkerState::Running);
    let token = JoinToken {
        verifier: [0; 32],
        role: NodeRole::Learner,
        expires: u64::MAX,
        uses_left: 1,
    };
    let Founder { quic, http, .. } = founder(NEW.0);
    let commands = [
        DirectoryCommand::CreateToken { id: 1, token },
        DirectoryCommand::AddNode(NewNode {
            token: 1,
            key: [4; 32],
            name: None,
            quic,
            http,
        }),
        DirectoryCommand::ReportMembers { group, members },
        DirectoryCommand::Placement(PlacementStep::SetCount {
            group,
            count: u8::try_from(goal.len()).unwrap(),
            by_admin: true,
        }),
        DirectoryCommand::Placement(PlacementStep::Move {
            group,
            before: [1, 2, 3].map(NodeId).into(),
            after: goal.iter().copied().map(NodeId).collect(),
            reason: MoveReason::Balance,
        }),
    ];
    for (index, command) in (GROUP + 1..).zip(commands) {
        rig.apply(index, command);
    }
    rig
}

fn changes(rig: &mut Rig) -> Vec<Change> {
    let changes = rig.turn().into_iter().find_map(|action| match action {
        ReconcileAction::Begin(ReconcileTask::ChangeMembers { change, .. }) => Some(change.changes),
        _ => None,
    });
    changes.unwrap_or_default()
}

fn newcomer(rig: &mut Rig) -> &mut PeerStatus {
    let mut peers = rig.raft(GROUP).peers.iter_mut();
    peers.find(|peer| peer.id.node == NEW).unwrap()
}

fn hand_over(to: u64) -> ReconcileAction {
    let (group, to) = (GroupId(GROUP), NodeId(to));
    ReconcileAction::Begin(ReconcileTask::HandOver { group, to })
}

#[test]
fn a_new_replica_begins_without_a_vote() {
    assert_eq!(
        changes(&mut moving(&[1, 2, 3], &[], &[1, 2, 4])),
        [Learner(NEW)]
    );
}

#[test]
fn one_change_swaps_a_voter_for_its_successor_once_that_has_the_log() {
    let mut rig = moving(&[1, 2, 3], &[4], &[1, 2, 4]);
    newcomer(&mut rig).matched = CONFIGURED - 1;
    assert_eq!(changes(&mut rig), []);
    newcomer(&mut rig).matched = CONFIGURED;
    assert_eq!(changes(&mut rig), [Voter(NEW), Remove(NodeId(3))]);
}

#[test]
fn a_successor_that_is_not_connected_gets_no_vote() {
    let mut rig = moving(&[1, 2, 3], &[4], &[1, 2, 4]);
    rig.view.peers.insert(NEW, Peer::Away);
    assert_eq!(changes(&mut rig), []);
}

#[test]
fn even_a_voter_that_is_down_stays_until_its_successor_answers() {
    let mut rig = moving(&[1, 2, 3], &[4], &[1, 2, 4]);
    rig.view.peers.insert(NodeId(3), Peer::Away);
    newcomer(&mut rig).active = false;
    assert_eq!(changes(&mut rig), []);
    newcomer(&mut rig).active = true;
    assert_eq!(changes(&mut rig), [Voter(NEW), Remove(NodeId(3))]);
}

#[test]
fn a_group_shrinks_only_to_current_copies() {
    let mut rig = moving(&[1, 2, 3], &[], &[1, 2]);
    rig.view.peers.insert(NodeId(2), Peer::Away);
    assert_eq!(changes(&mut rig), []);
    rig.view.peers.insert(NodeId(2), Peer::Connected);
    assert_eq!(changes(&mut rig), [Remove(NodeId(3))]);
}

fn halted() -> WorkerState {
    let reason = "a file is damaged".into();
    WorkerState::Halted { reason }
}

/// The fsm of three replicas is to run on these named nodes.
fn named(nodes: &[u64]) -> Rig {
    let mut rig = moving(&[1, 2, 3], &[], &[1, 2, 3]);
    let name = format!("kv{GROUP}");
    let placement = Placement::Nodes(nodes.iter().copied().map(NodeId).collect());
    rig.apply(20, DirectoryCommand::PlaceFsm { name, placement });
    rig
}

#[test]
fn a_leader_removes_no_replica_until_its_own_runs() {
    let reason = String::new;
    for state in [
        halted(),
        WorkerState::Starting,
        WorkerState::WaitingForRoom { reason: reason() },
        WorkerState::WaitingForSnapshot {
            reason: reason(),
            image: None,
        },
    ] {
        for mut rig in [moving(&[1, 2, 3], &[], &[1, 2]), named(&[1, 2])] {
            rig.worker(GROUP, state.clone()).applied = CONFIGURED;
            assert_eq!(changes(&mut rig), [], "{state:?}");
            rig.worker(GROUP, WorkerState::Running);
            assert_eq!(changes(&mut rig), [Remove(NodeId(3))], "{state:?}");
        }
    }
}

/// Whether the leader has to verify its copy before the reconciler's next change.
fn verifies(mut rig: Rig, is_given_up: bool) -> bool {
    let wanted = changes(&mut rig);
    assert_ne!(wanted, []);
    leaves_few_copies(&rig.raft(GROUP).configuration, &wanted, |_| is_given_up)
}

#[test]
fn a_leader_verifies_its_copy_only_before_a_deletion_that_leaves_fewer_than_three() {
    assert!(verifies(moving(&[1, 2, 3], &[], &[1, 2]), false));
    assert!(verifies(moving(&[1, 2], &[4], &[1, 4]), false));
    assert!(verifies(named(&[1]), false));

    assert!(!verifies(named(&[1]), true));
    assert!(!verifies(moving(&[1], &[], &[4]), false));
    assert!(!verifies(moving(&[1, 2, 3], &[4], &[1, 2, 4]), false));
    assert!(!verifies(moving(&[1, 2, 3], &[4], &[1, 2, 3]), false));
    let mut rig = moving(&[1, 2, 3], &[], &[1, 2, 3]);
    rig.raft(GROUP).configuration.witnesses = [replica(3, 0)].into();
    assert!(!verifies(rig, false));
}

#[test]
fn a_halted_leader_adds_a_successor_and_gives_it_a_vote() {
    for goal in [[1, 2, 4], [2, 3, 4]] {
        for (learners, change) in [(&[][..], Learner(NEW)), (&[4][..], Voter(NEW))] {
            let mut rig = moving(&[1, 2, 3], learners, &goal);
            rig.worker(GROUP, halted());
            rig.view.groups.get_mut(&GroupId(GROUP)).unwrap().applied = CONFIGURED - 1;
            assert_eq!(changes(&mut rig), [change], "{goal:?}");
        }
    }
}

#[test]
fn an_fsm_that_has_no_state_yet_moves() {
    let mut rig = moving(&[1, 2, 3], &[], &[1, 2]);
    rig.worker(GROUP, WorkerState::Starting);
    assert_eq!(changes(&mut rig), [Remove(NodeId(3))]);
}

#[test]
fn a_halted_leader_lets_a_removed_node_go_only_if_that_is_down() {
    let mut rig = named(&[1, 2, 3]);
    let (node, expected) = (NodeId(3), None);
    rig.apply(21, DirectoryCommand::RemoveNode { node, expected });
    rig.worker(GROUP, halted());
    assert_eq!(changes(&mut rig), []);
    rig.view.peers.insert(node, Peer::Away);
    assert_eq!(changes(&mut rig), [Remove(node)]);
}

#[test]
fn a_directory_that_is_older_than_the_members_takes_no_vote() {
    let mut rig = moving(&[1, 2, 3], &[], &[1, 2]);
    rig.raft(GROUP).configuration.index += 1;
    assert_eq!(changes(&mut rig), []);
}

#[test]
fn the_learner_of_a_move_that_was_given_up_goes() {
    let mut rig = moving(&[1, 2, 3], &[4], &[1, 2, 3]);
    rig.view.peers.insert(NEW, Peer::Away);
    assert_eq!(changes(&mut rig), [Remove(NEW)]);
}

#[test]
fn a_witness_makes_way_for_a_full_replica_on_its_node() {
    let mut rig = moving(&[1, 2, 3], &[], &[1, 2, 3]);
    rig.raft(GROUP).configuration.witnesses = [replica(3, 0)].into();
    assert_eq!(changes(&mut rig), [Remove(NodeId(3))]);
}

#[test]
fn a_leader_that_is_to_go_first_hands_over() {
    assert_eq!(moving(&[1, 2], &[], &[2, 4]).turn(), [hand_over(2)]);
}

#[test]
fn the_only_replica_leads_until_its_successor_votes() {
    assert_eq!(changes(&mut moving(&[1], &[], &[4])), [Learner(NEW)]);
    assert_eq!(changes(&mut moving(&[1], &[4], &[4])), [Voter(NEW)]);
    assert_eq!(moving(&[1, 4], &[], &[4]).turn(), [hand_over(4)]);
}

#[test]
fn a_group_that_waits_for_its_learner_is_looked_at_sooner() {
    let mut waiting = moving(&[1, 2, 3], &[4], &[1, 2, 4]);
    let mut settled = moving(&[1, 2, 3], &[], &[1, 2, 3]);
    newcomer(&mut waiting).matched = 0;
    assert_eq!((waiting.turn(), settled.turn()), (vec![], vec![]));
    assert!(waiting.rests_for() < settled.rests_for());
}
