//! Tests skipping an entry that halts replicas. The skipped entry is always the third.

use coracle_contract::{Digest, MachineSpec};
use coracle_proto::Index;

use super::rig::{Rig, ok, outcome, spec};
use crate::fsm::WorkerState;
use crate::payload::Body;
use crate::task::{Answer, Outcome, Progress, Report, Task, WaiterId};

const SKIP: Body = Body::Skip { index: 3 };

/// Returns a replica whose only command has set `a`.
fn begun() -> Rig {
    let mut rig = Rig::created(&[]);
    rig.keyed(&[("put a 1", Some("first"))]);
    rig
}

/// Returns a replica that is halted at a batch of two commands, one of which causes the fault.
fn halted() -> Rig {
    let mut rig = begun();
    rig.keyed(&[("host-fault", Some("bad")), ("append a 2", Some("good"))]);
    assert!(matches!(rig.status().state, WorkerState::Halted { .. }));
    assert_eq!((rig.status().applied, rig.status().stuck), (2, Some(3)));
    rig
}

/// Returns a replica that has applied the same batch without a fault.
fn passed() -> Rig {
    let mut rig = begun();
    rig.machines.set_immune(true);
    let answers = rig.keyed(&[("host-fault", Some("bad")), ("append a 2", Some("good"))]);
    assert_eq!(outcome(answers[1].clone()), ok("12"));
    rig
}

fn urgent(rig: &Rig) -> bool {
    let urgent = Report::Progress(Progress::CheckpointDue { urgent: true });
    rig.reports.contains(&urgent)
}

#[test]
fn a_replica_that_stands_still_goes_on_without_the_entry() {
    let mut rig = halted();
    rig.commands(&["append a 3"]);
    assert_eq!(rig.status().applied, 2);

    rig.host(SKIP);

    assert_eq!(rig.status().state, WorkerState::Running);
    assert_eq!((rig.status().applied, rig.status().stuck), (5, None));
    assert_eq!(rig.ask("get a"), "13");
    assert!(urgent(&rig), "nobody should come by that entry again");
    assert_eq!(rig.outcomes(&["append a 4"]), [ok("134")]);
}

#[test]
fn a_command_that_is_repeated_after_it_was_skipped_is_not_tried_again() {
    let mut rig = halted();
    rig.host(SKIP);

    let again = rig.keyed(&[("host-fault", Some("bad")), ("append a 2", Some("good"))]);

    for answer in again {
        let Answer::Applied {
            position,
            outcome,
            replayed,
            ..
        } = answer
        else {
            panic!("{answer:?}")
        };
        assert_eq!((position.index, outcome), (3, Outcome::Skipped));
        assert!(replayed);
    }
    assert_eq!(rig.ask("get a"), "1");
}

#[test]
fn a_repetition_within_the_skipped_entry_is_told_what_came_of_the_first_time() {
    let mut rig = begun();
    rig.keyed(&[("put a 1", Some("first")), ("host-fault", Some("bad"))]);
    rig.host(SKIP);

    let again = rig.keyed(&[("put a 1", Some("first"))]).remove(0);

    assert!(matches!(again, Answer::Applied { position, outcome, .. }
        if position.index == 2 && outcome == ok("")));
}

#[test]
fn a_replica_that_had_applied_the_entry_begins_again_without_it() {
    let mut passed = passed();
    passed.commands(&["append a 3"]);
    assert_eq!(passed.ask("get a"), "123");
    let mut halted = halted();
    halted.commands(&["append a 3"]);

    for rig in [&mut passed, &mut halted] {
        rig.host(SKIP);
    }

    assert_eq!(passed.status(), halted.status());
    assert_eq!(passed.history(), halted.history());
    assert_eq!(passed.ask("get a"), "13", "the twin has begun again too");
}

#[test]
fn nobody_is_answered_twice_and_nothing_goes_back_while_a_replica_begins_again() {
    let mut rig = passed();
    rig.commands(&["append a 3"]);
    rig.take_reports();
    let reader = rig.worker.published();

    let position = rig.append_host(&SKIP);
    let through = position.index;
    rig.worker.push(Task::Apply { through });
    let answers = rig.run();

    assert_eq!(answers, []);
    assert_eq!(reader.applied(), 5);
    let applied = |report: &Report| match report {
        Report::Progress(Progress::Applied(index)) => Some(*index),
        _ => None,
    };
    let applied: Vec<Index> = rig.reports.iter().filter_map(applied).collect();
    assert_eq!(applied, [5]);
}

#[test]
fn a_replica_that_begins_again_stops_where_it_was_if_it_cannot() {
    let mut rig = passed();
    let plugin = spec(&[]).plugin;
    let position = rig.append_host(&SKIP);
    rig.machines.set_present(plugin, false);
    assert_eq!(rig.apply(position, 1), []);
    let waits = WorkerState::WaitingForPlugin { plugin };
    assert_eq!((rig.status().state, rig.status().applied), (waits, 3));

    rig.machines.set_present(plugin, true);
    rig.worker.push(Task::PluginArrived { plugin });
    rig.run();

    assert_eq!(rig.status().applied, 4);
    assert_eq!(rig.ask("get a"), "1");
}

#[test]
fn a_restart_before_or_after_it_is_skipped_changes_nothing() {
    let mut steady = halted();
    steady.host(SKIP);
    for immune in [false, true] {
        let mut before = halted();
        before.machines.set_immune(immune);
        before.restart();
        assert_eq!(before.status().applied, if immune { 3 } else { 2 });
        before.host(SKIP);
        assert_eq!(before.status(), steady.status());

        let mut after = halted();
        after.host(SKIP);
        after.machines.set_immune(immune);
        after.restart();
        assert_eq!(after.status(), steady.status());
        assert_eq!(after.history(), steady.history());
    }
}

#[test]
fn the_entry_stays_skipped_for_those_that_begin_from_a_later_snapshot() {
    let mut rig = halted();
    rig.host(SKIP);
    rig.checkpoint();
    rig.host(SKIP);
    let before = rig.status();

    rig.restart();

    assert_eq!(rig.status(), before);
    assert_eq!(rig.ask("get a"), "1");
}

#[test]
fn a_checkpoint_between_the_two_entries_is_that_of_a_state_without_the_first() {
    let mut rig = halted();
    rig.host(Body::Checkpoint);
    rig.host(SKIP);
    assert_eq!(rig.last_snapshot().unwrap().last.index, 4);
    let before = rig.status();

    rig.restart();

    assert_eq!(rig.status(), before);
    assert_eq!(rig.ask("get a"), "1");
}

#[test]
fn a_replica_whose_snapshot_has_the_effect_waits_for_that_of_another() {
    let mut passed = passed();
    passed.checkpoint();
    let mut halted = halted();
    halted.host(Body::Checkpoint);
    for rig in [&mut passed, &mut halted] {
        rig.host(SKIP);
    }
    assert!(matches!(passed.status().state, WorkerState::Halted { .. }));
    assert_eq!((passed.status().applied, passed.status().stuck), (4, None));
    assert!(
        urgent(&halted),
        "an idle fsm would take no further checkpoint"
    );
    assert_eq!(passed.status().repairs_replicas_through(), 0);
    assert_eq!(halted.status().repairs_replicas_through(), 4);
    let through = passed.append_commands(&[("append a 3", None)]).index;
    passed.worker.push(Task::Apply { through });
    passed.run();
    assert_eq!(passed.status().applied, 4);

    halted.commands(&["append a 3"]);
    let snapshot = halted.checkpoint();
    halted.snapshots.copy_to(&passed.snapshots);
    passed.worker.push(Task::Install { snapshot });
    passed.run();

    assert_eq!(passed.status(), halted.status());
    assert_eq!(passed.ask("get a"), "13");
}

#[test]
fn a_snapshot_of_a_replica_that_passed_gets_one_going_that_stands_still() {
    let mut passed = passed();
    let mut halted = halted();
    let snapshot = passed.checkpoint();
    passed.snapshots.copy_to(&halted.snapshots);

    halted.worker.push(Task::Install { snapshot });
    halted.run();

    assert_eq!(halted.status(), passed.status());
    assert_eq!(halted.outcomes(&["get a"]), [ok("12")]);
}

#[test]
fn one_entry_after_the_other_can_be_skipped() {
    let mut rig = halted();
    rig.commands(&["host-fault"]);
    rig.host(SKIP);
    assert_eq!((rig.status().applied, rig.status().stuck), (3, Some(4)));
    rig.host(Body::Skip { index: 4 });
    // This request arrives late.
    rig.host(SKIP);
    assert_eq!(rig.status().applied, 7);

    let mut immune = Rig::created(&[]);
    immune.machines.set_immune(true);
    immune.keyed(&[("put a 1", Some("first"))]);
    for commands in [
        &[("host-fault", Some("bad")), ("append a 2", Some("good"))][..],
        &[("host-fault", None)],
    ] {
        immune.keyed(commands);
    }
    for index in [3, 4, 3] {
        immune.host(Body::Skip { index });
    }

    assert_eq!(immune.status(), rig.status());
    assert_eq!(immune.history(), rig.history());
}

#[test]
fn entries_that_call_the_plugin_for_the_host_can_be_skipped() {
    let mut rig = Rig::created(&[("snapshot", "host-fault")]);
    rig.commands(&["put a 1"]);
    rig.host(Body::Checkpoint);
    assert_eq!(rig.status().stuck, Some(3));
    rig.host(SKIP);
    assert_eq!(rig.outcomes(&["get a"]), [ok("1")]);
    assert!(!urgent(&rig), "another one would end the same");

    let mut rig = Rig::created(&[("restore", "host-fault")]);
    rig.commands(&["put a 1"]);
    rig.host(Body::Checkpoint);
    assert_eq!(rig.status().stuck, Some(3));
    assert!(rig.snapshots.is_empty(), "nobody must go on from it");
    rig.host(SKIP);
    assert_eq!(rig.outcomes(&["get a"]), [ok("1")]);

    let mut rig = begun();
    let plugin = Digest([2; 32]);
    rig.machines.set_present(plugin, false);
    let waiter = rig.waiter();
    let position = rig.append_host(&Body::Activate(MachineSpec {
        plugin,
        ..spec(&[])
    }));
    let waiters = vec![Some(waiter)];
    rig.worker.push(Task::Expect { position, waiters });
    rig.worker.push(Task::Apply { through: 3 });
    assert_eq!(rig.run(), []);
    assert_eq!(rig.status().stuck, Some(3));
    let through = rig.append_host(&SKIP).index;
    rig.worker.push(Task::Apply { through });
    let answers = rig.run();
    assert_eq!(answers.len(), 1);
    assert_eq!(outcome(answers[0].1.clone()), Outcome::Skipped);
    assert_eq!(rig.outcomes(&["get a"]), [ok("1")]);
}

#[test]
fn an_entry_without_which_there_is_no_state_machine_cannot_be_skipped() {
    let rig = Rig::created(&[("init", "host-fault")]);
    assert!(matches!(rig.status().state, WorkerState::Halted { .. }));
    assert_eq!(rig.status().stuck, None);
}

#[test]
fn an_fsm_that_stands_still_can_be_removed() {
    let mut rig = halted();
    rig.commands(&["append a 3"]);
    let end = rig.append_host(&Body::Retire).index;
    rig.worker.push(Task::Apply { through: end });

    rig.run();

    assert_eq!(
        (rig.status().state, rig.status().applied),
        (WorkerState::Retired, end)
    );
    // A replica that never halted reaches the same state.
    let mut other = passed();
    other.commands(&["append a 3"]);
    other.host(Body::Retire);
    assert_eq!(rig.status().chain, other.status().chain);
}

#[test]
fn an_fsm_that_never_began_can_be_removed() {
    let mut rig = Rig::created(&[("init", "host-fault")]);
    let end = rig.append_host(&Body::Retire).index;
    rig.worker.push(Task::Apply { through: end });
    rig.run();
    assert_eq!(
        (rig.status().state, rig.status().applied),
        (WorkerState::Retired, end)
    );
}

/// The worker was asked to pause before the entry, which it could now apply. A checkpoint follows in its log.
fn held() -> Rig {
    let mut rig = begun();
    let waiter = WaiterId(77);
    rig.append_commands(&[("append a 2", None)]);
    let through = rig.append_host(&Body::Checkpoint).index;
    rig.worker.push(Task::Hold { waiter, index: 3 });
    rig.worker.push(Task::Apply { through });
    rig.run();
    let held = Report::Progress(Progress::Held { waiter, applied: 2 });
    assert!(rig.reports.contains(&held));
    rig
}

#[test]
fn a_replica_that_holds_for_a_skip_never_gets_the_effect_into_a_snapshot() {
    let mut rig = held();
    assert_eq!(rig.status().applied, 2);

    let through = rig.append_host(&SKIP).index;
    rig.worker.push(Task::Apply { through });
    rig.run();

    assert_eq!(rig.status().state, WorkerState::Running);
    assert_eq!((rig.status().applied, rig.ask("get a")), (5, "1".into()));
}

#[test]
fn a_replica_applies_the_entry_when_the_skip_has_come_to_nothing() {
    let mut rig = held();

    rig.worker.push(Task::Release {
        waiter: WaiterId(77),
    });
    rig.run();

    assert_eq!((rig.status().applied, rig.ask("get a")), (4, "12".into()));
}
