//! Tests turns that scan only some of the groups.

use coracle_proto::{GroupId, NodeId};

use super::rig::*;
use crate::directory::{DirectoryCommand, GroupMembers};
use crate::fsm::WorkerState;
use crate::steward::Fetch;

/// Returns node 1 just after a full scan, with the given number of fsms in groups 100 and above.
fn with_fsms(count: u64) -> Rig {
    let mut rig = Rig::new(1);
    for group in 100..100 + count {
        rig.create(group);
        rig.group(group, &[1, 2, 3]);
        rig.worker(group, WorkerState::Running);
    }
    assert_eq!(rig.look(0, &[]), []);
    assert_eq!(rig.view.only, None, "the first look is at all");
    rig
}

/// Makes the node lead a group whose members have not been reported to the cluster directory.
fn lead_changed(rig: &mut Rig, group: u64) {
    rig.lead(group);
    rig.raft(group).configuration.index = 1;
}

fn seen(rig: &Rig) -> Option<Vec<u64>> {
    let only = rig.view.only.as_ref()?;
    Some(only.iter().map(|group| group.0).collect())
}

#[test]
fn a_new_fsm_is_looked_at_until_it_is_hosted_and_the_others_are_left_alone() {
    let mut rig = with_fsms(3);
    rig.create(200);
    assert_eq!(rig.look(1, &[]), [host(200)]);
    assert_eq!(seen(&rig), Some(vec![0, 200]));
    assert_eq!(rig.look(1, &[]), [host(200)]);
    rig.group(200, &[1, 2, 3]);
    assert_eq!(rig.look(1, &[]), []);
    assert_eq!(rig.look(1, &[]), []);
    assert_eq!(seen(&rig), Some(vec![0]));
}

#[test]
fn an_fsm_that_the_directory_drops_ends_at_once() {
    let mut rig = with_fsms(3);
    let (name, group) = ("kv101".into(), GroupId(101));
    rig.apply(200, DirectoryCommand::RetireFsm { name });
    assert_eq!(rig.look(1, &[]), []);
    rig.apply(201, DirectoryCommand::DropFsm { group });
    assert_eq!(rig.look(1, &[]), [removal(101, 0)]);
    assert_eq!(seen(&rig), Some(vec![0, 101]));
}

#[test]
fn the_first_members_of_a_group_are_not_reported() {
    let mut rig = with_fsms(1);
    rig.lead(100);
    assert_eq!(rig.look(1, &[100]), []);
}

#[test]
fn a_change_that_nobody_names_is_seen_by_the_next_look_at_all() {
    let mut rig = with_fsms(2);
    lead_changed(&mut rig, 100);
    lead_changed(&mut rig, 101);
    let members = GroupMembers::of(&rig.raft(100).configuration);
    let report = |group| {
        let (group, members) = (GroupId(group), members.clone());
        command(DirectoryCommand::ReportMembers { group, members })
    };
    assert_eq!(rig.look(1, &[100]), [report(100)]);
    assert_eq!(rig.look(499, &[]), []);
    assert_eq!(rig.look(1, &[]), [report(101)]);
}

#[test]
fn a_wish_that_had_to_wait_is_made_when_there_is_room() {
    let mut rig = with_fsms(17);
    let groups: Vec<u64> = (100..117).collect();
    groups
        .iter()
        .for_each(|group| lead_changed(&mut rig, *group));
    let actions = rig.look(1, &groups);
    assert_eq!(actions.len(), 16);
    rig.end(&actions[0], true);
    assert_eq!(rig.look(1, &[]).len(), 1);
    assert!(seen(&rig).is_some());
}

#[test]
fn all_groups_are_seen_when_a_node_changes() {
    let mut rig = with_fsms(1);
    let change = DirectoryCommand::RemoveNode {
        node: NodeId(3),
        expected: None,
    };
    rig.apply(200, change);
    rig.look(1, &[]);
    assert_eq!(seen(&rig), None);
}

#[test]
fn all_groups_are_seen_when_the_directory_is_trusted_again() {
    let mut rig = with_fsms(1);
    rig.worker(0, WorkerState::Starting);
    rig.create(200);
    assert_eq!(rig.look(1, &[0]), []);
    rig.worker(0, WorkerState::Running);
    assert_eq!(rig.look(1, &[0]), []);
    assert_eq!(rig.rests_for(), 0);
    assert_eq!(rig.look(0, &[]), [host(200)]);
}

#[test]
fn what_was_tried_for_a_group_is_remembered_while_it_is_not_seen() {
    let mut rig = with_fsms(1);
    let reason = "a trap".into();
    rig.worker(100, WorkerState::Halted { reason });
    let (group, at_least) = (GroupId(100), LAST + 1);
    let action = fetch(Fetch::Snapshot { group, at_least }, &[3, 2]);
    for pause in [1, 1000] {
        assert_eq!(rig.look(pause, &[100]), std::slice::from_ref(&action));
        rig.end(&action, false);
        assert_eq!(rig.look(0, &[]), []);
        assert_eq!(rig.look(0, &[]), []);
        assert_eq!(seen(&rig), Some(vec![0]));
    }
    assert_eq!(rig.look(1999, &[100]), [], "the second pause is longer");
    assert_eq!(rig.look(1, &[100]), [action]);
}

#[test]
fn many_groups_are_all_seen_less_often() {
    let mut rig = Rig::new(1);
    for group in 1..10_000 {
        rig.group(group + LAST, &[1, 2, 3]);
    }
    rig.look(0, &[]);
    assert_eq!(rig.rests_for(), 160_000);
    rig.look(1, &[0]);
    assert_eq!(rig.rests_for(), 500);
    rig.look(9999, &[]);
    assert_eq!(seen(&rig), Some(vec![0]));
    rig.look(1, &[]);
    assert_eq!(seen(&rig), None);
}
