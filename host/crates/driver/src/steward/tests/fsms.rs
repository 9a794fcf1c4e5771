//! Tests the creation, removal and membership of fsms.

use coracle_contract::{Digest, Limits, MachineSpec};
use coracle_proto::{Change, GroupId, NodeId};

use super::rig::*;
use crate::directory::{DirectoryCommand, GroupMembers};
use crate::fsm::WorkerState;
use crate::steward::members::first_epoch;
use crate::steward::{ReconcileAction, ReconcileTask};
use crate::{Event, SnapshotCondition, Stranger};

/// The group's own log has these members since entry `index`.
fn report(group: u64, index: u64, voters: &[u64]) -> DirectoryCommand {
    DirectoryCommand::ReportMembers {
        group: GroupId(group),
        members: GroupMembers {
            index,
            voters: voters.iter().map(|node| replica(*node, 0)).collect(),
            ..GroupMembers::default()
        },
    }
}

#[test]
fn a_new_fsm_begins_on_the_nodes_it_was_created_on() {
    let mut rig = Rig::new(1);
    rig.create(9);
    assert_eq!(rig.turn(), [host(9)]);
    rig.group(9, &[1, 2, 3]);
    assert_eq!(rig.turn(), []);

    let mut elsewhere = Rig::new(4);
    elsewhere.create(9);
    assert_eq!(elsewhere.turn(), []);
}

#[test]
fn an_fsm_that_is_removed_before_it_begins_begins_all_the_same() {
    let mut rig = Rig::new(1);
    rig.create(9);
    let name = "kv9".into();
    rig.apply(10, DirectoryCommand::RetireFsm { name });
    assert_eq!(rig.turn(), [host(9)], "its log has to say that it is over");
}

#[test]
fn a_leader_that_has_forgotten_the_first_entry_over_a_restart_is_told_again() {
    let mut rig = Rig::new(1);
    rig.create(9);
    rig.apply(10, report(9, 0, &[1, 2, 3]));
    rig.group(9, &[1, 2, 3]);
    rig.worker(9, WorkerState::Starting);
    assert_eq!(rig.turn(), [], "its leader knows");
    rig.lead(9);
    assert_eq!(rig.turn(), [host(9)]);
}

#[test]
fn a_replica_ends_once_the_directory_knows_a_later_configuration_without_it() {
    let mut rig = Rig::new(3);
    rig.create(9);
    rig.group(9, &[1, 2, 3]);
    rig.apply(10, report(9, 5, &[1, 2, 3]));
    assert_eq!(rig.turn(), []);
    rig.apply(11, report(9, 6, &[1, 2]));
    assert_eq!(rig.turn(), [removal(9, 0)]);
    rig.raft(9).id.born = 8;
    assert_eq!(rig.turn(), [], "it was added again later");
}

#[test]
fn a_replica_whose_addition_was_overwritten_leaves_no_tombstone_above_the_member_of_its_node() {
    let mut rig = Rig::new(3);
    rig.create(9);
    rig.group(9, &[1, 2, 3]);
    rig.raft(9).id.born = 8;
    rig.apply(10, report(9, 12, &[1, 2, 3]));
    assert_eq!(rig.turn(), []);
}

#[test]
fn a_replica_ends_when_its_fsm_is_dropped_but_not_because_the_directory_is_old() {
    let mut rig = Rig::new(1);
    rig.group(9, &[1, 2, 3]);
    assert_eq!(rig.turn(), [], "the directory is as of entry 1");
    rig.create(10);
    rig.group(10, &[1, 2, 3]);
    assert_eq!(rig.turn(), [removal(9, 0)]);
}

#[test]
fn nothing_is_decided_before_what_was_acted_upon_in_the_last_run_is_applied_again() {
    let mut rig = Rig::new(1);
    rig.create(9);
    for applied in [0, 6] {
        rig.worker(0, WorkerState::Running).applied = applied;
        assert_eq!(rig.turn(), [], "{applied}");
    }
    rig.worker(0, WorkerState::Running).applied = 7;
    assert_eq!(rig.turn(), [host(9)]);
}

#[test]
fn a_directory_whose_state_could_not_be_restored_says_nothing_about_what_is_wanted() {
    let reason = || "the snapshot is damaged".to_owned();
    for state in [
        WorkerState::Halted { reason: reason() },
        WorkerState::Starting,
    ] {
        let mut rig = Rig::new(1);
        rig.create(10);
        rig.group(9, &[1, 2, 3]);
        rig.worker(0, state);
        let heals = |action: &ReconcileAction| {
            matches!(action, ReconcileAction::Begin(ReconcileTask::Fetch { .. }))
        };
        assert!(rig.turn().iter().all(heals));
    }
}

#[test]
fn a_replica_that_was_added_here_begins_when_its_leader_speaks_to_it() {
    let mut rig = Rig::new(4);
    let stranger = |group, born| Stranger {
        group: GroupId(group),
        replica: replica(4, born),
        from: replica(2, 0),
    };
    rig.view.strangers = vec![stranger(9, 12)];
    assert_eq!(rig.turn(), [], "the directory does not know the group yet");
    rig.create(9);
    rig.view.strangers = vec![stranger(9, 12)];
    assert_eq!(rig.turn(), [hosting(9, 12, &[])]);
    rig.view.strangers = vec![stranger(9, 0)];
    assert_eq!(rig.turn(), [], "it is no founder");
    let name = "kv9".to_owned();
    rig.apply(13, DirectoryCommand::RetireFsm { name });
    rig.view.strangers = vec![stranger(9, 12)];
    let hosted = [hosting(9, 12, &[])];
    assert_eq!(rig.turn(), hosted, "its log needs a majority to end");
}

/// Add node 4 to a group.
fn add(group: u64) -> ReconcileAction {
    change(group, vec![Change::Learner(NodeId(4))])
}

#[test]
fn a_leader_adds_a_node_that_has_joined_and_tells_the_directory() {
    let mut rig = Rig::new(1);
    rig.create(9);
    rig.apply(10, report(9, 0, &[1, 2, 3]));
    rig.group(9, &[1, 2, 3]);
    rig.worker(9, WorkerState::Running);
    rig.lead(9);
    join(&mut rig);

    assert_eq!(rig.turn(), [add(9)]);
    assert_eq!(rig.after(500), [], "it is under way");
    rig.end(&add(9), false);
    assert_eq!(rig.turn(), [], "after a failure it rests");
    assert_eq!(rig.after(300), [add(9)]);

    rig.end(&add(9), true);
    let raft = rig.raft(9);
    raft.configuration.index = 20;
    raft.configuration.learners = [replica(4, 20)].into();
    let DirectoryCommand::ReportMembers { group, mut members } = report(9, 20, &[1, 2, 3]) else {
        unreachable!("it is a report");
    };
    members.learners = vec![replica(4, 20)];
    let report = DirectoryCommand::ReportMembers { group, members };
    assert_eq!(rig.turn(), [command(report)]);
}

#[test]
fn a_learner_gets_its_vote_only_when_the_directory_names_it() {
    let mut rig = Rig::new(1);
    rig.create(9);
    rig.apply(10, report(9, 0, &[1, 2]));
    let raft = rig.group(9, &[1, 2]);
    raft.configuration.index = 20;
    raft.configuration.learners = [replica(3, 20)].into();
    let members = GroupMembers::of(&raft.configuration);
    rig.worker(9, WorkerState::Running);
    rig.lead(9);
    let group = GroupId(9);
    let report = DirectoryCommand::ReportMembers { group, members };
    assert_eq!(rig.turn(), [command(report.clone())]);

    rig.end(&command(report.clone()), true);
    rig.apply(11, report);
    let actions = rig.after(1_000);
    let [ReconcileAction::Begin(ReconcileTask::ChangeMembers { change, .. })] = actions.as_slice()
    else {
        panic!("want one change of members, got {actions:?}");
    };
    assert_eq!(change.changes, [Change::Voter(NodeId(3))]);
}

#[test]
fn only_a_few_groups_change_their_members_at_the_same_time() {
    let mut rig = Rig::new(1);
    for group in 11..=20 {
        rig.create(group);
        rig.apply(group, report(group, 0, &[1, 2, 3]));
        rig.group(group, &[1, 2, 3]);
        rig.worker(group, WorkerState::Running);
        rig.lead(group);
    }
    join(&mut rig);
    assert_eq!(rig.turn(), [11, 12, 13, 14].map(add));
    rig.end(&add(12), false);
    assert_eq!(rig.turn(), [add(15)]);
}

/// Node 4 joins as a learner.
fn join(rig: &mut Rig) {
    super::nodes::join(rig, crate::directory::NodeRole::Learner);
}

#[test]
fn an_fsm_that_is_to_go_is_retired_in_its_own_log_before_the_directory_forgets_it() {
    let mut rig = Rig::new(1);
    rig.create(9);
    rig.group(9, &[1, 2, 3]);
    rig.worker(9, WorkerState::Running);
    rig.lead(9);
    let name = "kv9".to_owned();
    rig.apply(10, DirectoryCommand::RetireFsm { name });
    let (group, retire) = (
        GroupId(9),
        ReconcileAction::Begin(ReconcileTask::Retire(GroupId(9))),
    );
    assert_eq!(rig.turn(), std::slice::from_ref(&retire));
    rig.end(&retire, true);
    rig.worker(9, WorkerState::Retired);
    assert_eq!(rig.turn(), []);
    assert_eq!(
        rig.after(100),
        [command(DirectoryCommand::DropFsm { group })]
    );
}

#[test]
fn an_fsm_is_dropped_once_a_corrupt_snapshot_has_blocked_its_retirement_for_a_while() {
    for (condition, is_dropped) in [
        (SnapshotCondition::Damaged, false),
        (SnapshotCondition::BlocksCommits, true),
    ] {
        let (mut rig, group) = (Rig::new(1), GroupId(9));
        rig.create(9);
        rig.group(9, &[1, 2, 3]);
        rig.worker(9, WorkerState::Running);
        rig.lead(9);
        rig.view.groups.get_mut(&group).unwrap().snapshot_condition = condition;
        let drop = command(DirectoryCommand::DropFsm { group });
        assert!(!rig.turn().contains(&drop) && !rig.after(60_000).contains(&drop));

        let name = "kv9".to_owned();
        rig.apply(10, DirectoryCommand::RetireFsm { name });
        let retire = ReconcileAction::Begin(ReconcileTask::Retire(group));
        assert_eq!(rig.turn(), std::slice::from_ref(&retire));
        rig.end(&retire, false);
        assert_eq!(rig.after(39_900), []);
        assert_eq!(rig.after(1_000).contains(&drop), is_dropped);
    }
}

#[test]
fn the_directory_is_told_of_an_upgrade() {
    let mut rig = Rig::new(1);
    rig.create(9);
    rig.apply(10, report(9, 0, &[1, 2, 3]));
    rig.group(9, &[1, 2, 3]);
    rig.lead(9);
    let ReconcileAction::Tell(Event::Host { create, .. }) = host(9) else {
        unreachable!("it hosts");
    };
    let plugin = Digest([4; 32]);
    let mut spec = create.expect("an fsm");
    spec.plugin = plugin;
    rig.worker(9, WorkerState::Running).spec = Some(spec);
    let group = GroupId(9);
    let upgraded = DirectoryCommand::SetFsmPlugin { group, plugin };
    assert_eq!(rig.turn(), [command(upgraded)]);
}

#[test]
fn a_silent_node_does_not_make_a_new_fsm_begin_in_the_first_epoch() {
    let mut rig = Rig::new(1);
    let runs = |newest: u32| (1..=newest).collect();
    rig.view.epochs = [(NodeId(1), runs(5)), (NodeId(2), runs(5))].into();
    assert_eq!(first_epoch(&rig.view, 4), 4);
    rig.view.epochs.insert(NodeId(3), runs(5));
    assert_eq!(first_epoch(&rig.view, 4), 5);
    rig.view.epochs.insert(NodeId(3), runs(2));
    assert_eq!(first_epoch(&rig.view, 4), 2);
}

#[test]
fn an_fsm_goes_on_under_a_newer_engine_epoch_once_every_node_runs_it() {
    let mut rig = Rig::new(1);
    rig.create(9);
    rig.apply(10, report(9, 0, &[1, 2, 3]));
    rig.group(9, &[1, 2, 3]);
    rig.lead(9);
    let spec = |epoch| {
        Some(MachineSpec {
            plugin: PLUGIN,
            config: Vec::new(),
            limits: Limits::default(),
            contract: String::new(),
            epoch,
        })
    };
    rig.worker(9, WorkerState::Running).spec = spec(1);
    let runs = [(1, 2), (2, 2), (3, 1)];
    rig.view.epochs = runs
        .map(|(node, newest)| (NodeId(node), (1..=newest).collect()))
        .into();
    assert_eq!(rig.turn(), [], "node 3 is not upgraded yet");

    rig.view.epochs.insert(NodeId(3), [1, 2].into());
    let (group, epoch) = (GroupId(9), 2);
    let action = ReconcileAction::Begin(ReconcileTask::Epoch { group, epoch });
    assert_eq!(rig.turn(), std::slice::from_ref(&action));
    rig.worker(9, WorkerState::Running).spec = spec(2);
    rig.end(&action, true);
    assert_eq!(rig.after(1000), []);
}

#[test]
fn a_stray_replica_inquires_until_a_configuration_covers_its_addition() {
    let (mut rig, group) = (Rig::new(4), GroupId(9));
    rig.create(9);
    rig.group(9, &[1, 2, 3]).id.born = 40;
    let voters = [1, 2, 3].map(|node| replica(node, 0)).into();
    let inquiry = [ReconcileAction::Tell(Event::InquireMembership {
        group,
        voters,
    })];
    assert_eq!(rig.turn(), inquiry);
    assert_eq!(rig.after(500), []);
    rig.apply(10, report(9, 39, &[1, 2, 3]));
    assert_eq!(rig.after(2000), inquiry);

    rig.apply(11, report(9, 40, &[1, 2, 3]));

    let removal = Event::Remove {
        group,
        born: 40,
        configuration: 0,
    };
    assert_eq!(rig.after(2000), [ReconcileAction::Tell(removal)]);
}
