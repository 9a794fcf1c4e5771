//! Tests the repair of stalled workers.

use std::collections::BTreeSet;

use coracle_contract::Digest;
use coracle_proto::{Configuration, GroupId, LogId, NodeId};

use super::rig::*;
use crate::SnapshotRef;
use crate::directory::DirectoryCommand;
use crate::divergence::{ChainVerdict, Finding, Quarantine};
use crate::fsm::WorkerState;
use crate::steward::{Fetch, Peer, ReconcileAction, ReconcileTask};

const GROUP: GroupId = GroupId(9);

fn waiting(image: Option<Digest>) -> WorkerState {
    let reason = "its snapshot is damaged".to_owned();
    WorkerState::WaitingForSnapshot { reason, image }
}

fn snapshot(at_least: u64) -> Fetch {
    let group = GROUP;
    Fetch::Snapshot { group, at_least }
}

/// Node 1, whose group 9 has lost its snapshot at entry 50.
fn damaged() -> Rig {
    let mut rig = Rig::new(1);
    rig.create(9);
    rig.group(9, &[1, 2, 3]);
    rig.worker(9, waiting(None));
    let status = rig.view.groups.get_mut(&GROUP).expect("is hosted");
    status.snapshot = Some(SnapshotRef {
        last: LogId { term: 1, index: 50 },
        configuration: Configuration::default(),
        digest: Digest([1; 32]),
        plugin: PLUGIN,
    });
    rig
}

#[test]
fn a_lost_snapshot_is_fetched_from_a_follower_first() {
    let mut rig = damaged();
    assert_eq!(rig.turn(), [fetch(snapshot(50), &[3, 2])]);
    assert_eq!(rig.after(5000), [], "it is under way");
}

#[test]
fn a_node_on_its_way_out_is_asked_as_well() {
    let mut rig = damaged();
    let remove = DirectoryCommand::RemoveNode {
        node: NodeId(3),
        expected: None,
    };
    rig.apply(20, remove);
    assert_eq!(rig.turn(), [fetch(snapshot(50), &[2, 3])]);
}

#[test]
fn who_does_not_answer_is_asked_last() {
    let mut rig = damaged();
    rig.view.peers.insert(NodeId(3), Peer::Away);
    assert_eq!(rig.turn(), [fetch(snapshot(50), &[2, 3])]);
}

#[test]
fn a_snapshot_that_did_not_help_is_not_fetched_again() {
    let mut rig = damaged();
    let first = fetch(snapshot(50), &[3, 2]);
    rig.turn();
    rig.end(&first, true);
    assert_eq!(rig.turn(), []);
    let newer = fetch(snapshot(51), &[3, 2]);
    assert_eq!(rig.after(1000), std::slice::from_ref(&newer));
    rig.end(&newer, false);
    rig.turn();
    assert_eq!(rig.after(1000), [first], "nobody has a newer one");
}

#[test]
fn a_directory_that_cannot_be_restored_is_healed_as_well() {
    let mut rig = Rig::new(1);
    rig.view.directory = Default::default();
    rig.worker(0, waiting(None));
    let (group, at_least) = (GroupId::SYSTEM, 0);
    let lost = Fetch::Snapshot { group, at_least };
    assert_eq!(rig.turn(), [fetch(lost, &[3, 2])]);
}

#[test]
fn an_image_is_fetched_and_a_newer_snapshot_would_do_as_well() {
    let mut rig = damaged();
    let image = Digest([5; 32]);
    rig.worker(9, waiting(Some(image)));
    let group = GROUP;
    let image = fetch(Fetch::Image { group, image }, &[3, 2]);
    assert_eq!(rig.turn(), [image, fetch(snapshot(50), &[3, 2])]);
}

#[test]
fn a_missing_plugin_is_fetched_until_it_is_here() {
    let mut rig = damaged();
    rig.worker(9, WorkerState::WaitingForPlugin { plugin: PLUGIN });
    let (group, plugin) = (GROUP, PLUGIN);
    let fetch = fetch(Fetch::Plugin { group, plugin }, &[3, 2]);
    assert_eq!(rig.turn(), std::slice::from_ref(&fetch));
    rig.end(&fetch, false);
    rig.turn();
    assert_eq!(rig.after(500), [fetch]);
}

#[test]
fn a_snapshot_behind_the_entry_takes_the_place_of_a_plugin_that_no_node_has() {
    let mut rig = damaged();
    rig.worker(9, WorkerState::WaitingForPlugin { plugin: PLUGIN });
    let actions = rig.turn();
    rig.end(&actions[0], false);
    let behind = fetch(snapshot(LAST + 1), &[3, 2]);
    assert_eq!(rig.turn(), [behind]);
}

#[test]
fn a_worker_without_room_tries_again_now_and_then() {
    let mut rig = damaged();
    let reason = "the disk is full".to_owned();
    rig.worker(9, WorkerState::WaitingForRoom { reason });
    assert_eq!(rig.turn(), [ReconcileAction::Retry(GROUP)]);
    assert_eq!(rig.after(999), []);
    assert_eq!(rig.after(1), [ReconcileAction::Retry(GROUP)]);
}

#[test]
fn an_undecided_replica_retries_the_work_that_its_vote_needs() {
    let mut rig = damaged();
    let quarantine = Quarantine {
        ruling: ChainVerdict {
            index: 70,
            own: None,
            finding: Finding::Undecided,
        },
        through: 70,
        skipped: 0,
    };
    rig.worker(9, WorkerState::Quarantined(quarantine));
    assert_eq!(rig.turn(), [ReconcileAction::Retry(GROUP)]);
}

#[test]
fn one_that_could_not_apply_an_entry_gets_a_snapshot_of_one_that_could() {
    let mut rig = damaged();
    let reason = "host fault".to_owned();
    rig.worker(9, WorkerState::Halted { reason }).applied = 70;
    assert_eq!(rig.turn(), [fetch(snapshot(71), &[3, 2])]);
}

#[test]
fn nodes_that_cannot_help_are_asked_less_and_less_until_something_happens() {
    let mut rig = damaged();
    let reason = "host fault".to_owned();
    rig.worker(9, WorkerState::Halted { reason }).applied = 70;
    let fetch = fetch(snapshot(71), &[3, 2]);
    let mut tries = Vec::new();
    for second in 0..200 {
        if rig.after(1000).contains(&fetch) {
            tries.push(second);
            rig.end(&fetch, false);
            rig.turn();
        }
    }
    assert_eq!(tries, [0, 1, 3, 7, 15, 31, 63, 127, 191]);
    rig.raft(9).commit += 1;
    assert_eq!(rig.after(1000), [fetch], "a snapshot may have been taken");
}

#[test]
fn groups_that_nobody_can_help_do_not_keep_the_others_waiting() {
    let mut rig = Rig::new(1);
    for group in 100..140 {
        rig.create(group);
        rig.group(group, &[1, 2, 3]);
        rig.worker(group, waiting(None));
    }
    let mut asked = BTreeSet::new();
    for _ in 0..3 {
        let actions = rig.after(2000);
        asked.extend(actions.iter().filter_map(|action| match action {
            ReconcileAction::Begin(ReconcileTask::Fetch {
                what: Fetch::Snapshot { group, .. },
                ..
            }) => Some(*group),
            _ => None,
        }));
        for action in &actions {
            rig.end(action, false);
        }
    }
    assert_eq!(asked.len(), 40);
}
