//! Tests that a standalone replica produces the same results as a replica in a cluster.

use std::sync::Arc;

use coracle_contract::FailureClass;

use super::memory::MemorySnapshots;
use super::rig::{GROUP, Rig, ok, outcome};
use crate::LogReader as _;
use crate::fsm::{Solo, SoloError, WorkerStatus};
use crate::task::{Answer, Outcome};
use coracle_doubles::kv::NativeKvs;

fn solo(snapshots: &Arc<MemorySnapshots>, snapshot: Option<crate::SnapshotRef>) -> Solo {
    let machines = Arc::new(NativeKvs::new());
    let begun = Solo::begin(GROUP, machines, Arc::clone(snapshots) as _, snapshot);
    begun.expect("begins")
}

/// All answers, in order.
fn finish(solo: &mut Solo) -> Vec<Answer> {
    let mut answers = Vec::new();
    while let Some(applied) = solo.step().expect("goes on") {
        answers.extend(applied.answers);
    }
    answers
}

fn comparable(status: WorkerStatus) -> WorkerStatus {
    WorkerStatus {
        totals: Default::default(),
        configuration: Default::default(),
        ..status
    }
}

#[test]
fn its_answers_and_its_chain_are_those_of_the_cluster() {
    let mut rig = Rig::created(&[]);
    let mut answers = rig.keyed(&[("put a 1", Some("once")), ("trap", None), ("get a", None)]);
    rig.checkpoint();
    answers.extend(rig.keyed(&[("put a 1", Some("once")), ("get b", None)]));
    let Answer::Applied { detail, .. } = &mut answers[1] else {
        panic!("the trap was not applied");
    };
    assert!(detail.take().is_some(), "only a client is told why");

    let mut solo = solo(&Arc::default(), None);
    let through = rig.log.last();
    let entries = rig.log.entries(GROUP, 1, through, usize::MAX);
    solo.commit(entries.expect("all are there"));
    let mut again = finish(&mut solo);
    again.retain(|answer| {
        !matches!(
            answer,
            Answer::Applied {
                outcome: Outcome::Done,
                ..
            }
        )
    });

    assert_eq!(again, answers);
    assert_eq!(comparable(solo.status()), comparable(rig.status()));
}

#[test]
fn a_saved_state_goes_on_at_the_same_index_and_keeps_what_failed() {
    let mut rig = Rig::created(&[]);
    rig.commands(&["put a 1", "trap"]);
    let entries = rig.log.entries(GROUP, 1, rig.log.last(), usize::MAX);
    let snapshots = Arc::default();
    let mut old = solo(&snapshots, None);
    old.commit(entries.expect("all are there"));
    finish(&mut old);
    let before = old.status();

    let saved = old.save().expect("it is saved");

    assert_eq!(saved.last.index, before.applied);
    assert_eq!(
        (old.status().chain, old.status().failures),
        (before.chain, 1)
    );
    let mut new = solo(&snapshots, Some(saved));
    let position = rig.append_commands(&[("get a", None)]);
    let next = rig
        .log
        .entries(GROUP, position.index, position.index, usize::MAX);
    new.commit(next.expect("it is there"));
    let answers: Vec<_> = finish(&mut new).into_iter().map(outcome).collect();
    assert_eq!(answers, [ok("1")]);
}

#[test]
fn a_state_that_the_guest_refuses_is_its_own_fault_and_not_that_of_the_host() {
    let mut rig = Rig::created(&[("restore", "trap")]);
    rig.commands(&["put a 1"]);
    let entries = rig.log.entries(GROUP, 1, rig.log.last(), usize::MAX);
    let mut solo = solo(&Arc::default(), None);
    solo.commit(entries.expect("all are there"));
    finish(&mut solo);

    let failed = solo.save().expect_err("it cannot be restored");

    let class = FailureClass::Trap.to_string();
    assert!(
        matches!(&failed, SoloError::Guest(why) if why.contains(&class)),
        "{failed:?}"
    );
}

#[test]
fn it_goes_through_a_log_that_begins_high() {
    let mut rig = Rig::created(&[]);
    rig.commands(&["put a 1", "get a"]);
    let entries = rig.log.entries(GROUP, 1, rig.log.last(), usize::MAX);
    let mut entries = entries.expect("all are there");
    entries.iter_mut().for_each(|entry| entry.index += 1 << 52);

    let mut solo = solo(&Arc::default(), None);
    solo.commit(entries);

    assert_eq!(finish(&mut solo).pop().map(outcome), Some(ok("1")));
    assert_eq!(solo.status().applied, (1 << 52) + rig.log.last());
}
