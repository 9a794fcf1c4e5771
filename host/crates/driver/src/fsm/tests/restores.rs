//! Tests restoring a running fsm from an upload, also on a corrupt or full disk.

use coracle_contract::{Digest, FailureClass};

use super::memory::Stage;
use super::rig::{Rig, ok, outcome, spec};
use crate::fsm::{WorkerOptions, WorkerState};
use crate::payload::Body;
use crate::rollback::{Rollback, StateAfter};
use crate::task::{Answer, NotApplied, Outcome, Progress, Report, Step, Task};
use crate::{Section, SnapshotRef};

/// An image of a state in which `a` is 1 and the command with the key `k` is remembered.
fn image(rig: &mut Rig) -> SnapshotRef {
    rig.keyed(&[("put a 1", Some("k"))]);
    let snapshot = rig.checkpoint();
    rig.snapshots.add_image(&snapshot);
    snapshot
}

fn restore(image: &SnapshotRef) -> Body {
    Body::Restore {
        image: image.digest,
        fresh: false,
        fills_indexes: false,
    }
}

#[test]
fn state_and_sessions_are_those_of_the_image_and_commands_around_it_have_their_outcomes() {
    let mut rig = Rig::created(&[]);
    let image = image(&mut rig);
    rig.keyed(&[("put b 2", Some("later"))]);
    let chain = rig.status().chain;

    let before = rig.append_commands(&[("put c 3", None)]);
    let entry = rig.append_host(&restore(&image));
    let after = rig.append_commands(&[("get b", None), ("append a 9", None)]);
    let mut answers = rig.apply(before, 1);
    answers.extend(rig.apply(entry, 1));
    answers.extend(rig.apply(after, 2));

    let outcomes: Vec<_> = answers.into_iter().map(outcome).collect();
    assert_eq!(outcomes[1], Outcome::Done);
    assert_eq!(rig.ask("get a"), "19");
    assert!(matches!(outcomes[2], Outcome::Refused(_)), "{outcomes:?}");
    // An idempotency key from before the snapshot is known again, but a later key is not.
    let replayed = rig.keyed(&[("put a 1", Some("k")), ("put b 2", Some("later"))]);
    let was = |at: usize| matches!(&replayed[at], Answer::Applied { replayed: true, .. });
    assert!(was(0) && !was(1), "{replayed:?}");
    assert_ne!(rig.status().chain, chain);

    // A replica that starts later reaches the same state without the upload.
    let status = rig.status();
    rig.restart();
    rig.run();
    assert_eq!(rig.status().chain, status.chain);
}

#[test]
fn a_replica_knows_that_a_refused_restore_has_replaced_nothing_until_a_snapshot_hides_it() {
    let mut rig = Rig::created(&[]);
    let image = image(&mut rig);
    let replaced = |rig: &Rig| rig.worker.status().totals.replaced;
    let refused = Body::Restore {
        image: image.digest,
        fresh: true,
        fills_indexes: false,
    };
    assert_ne!(outcome(rig.host(refused)), Outcome::Done);
    assert_eq!(replaced(&rig), 0);
    rig.host(restore(&image));
    assert_eq!(replaced(&rig), rig.status().applied);
    let last = rig.checkpoint().last.index;
    rig.restart();
    assert_eq!(replaced(&rig), last);
}

#[test]
fn a_replica_without_the_image_waits_and_goes_on_when_it_is_there() {
    let mut rig = Rig::created(&[]);
    rig.keyed(&[("put a 1", None)]);
    let snapshot = rig.checkpoint();
    rig.commands(&["put a 2"]);
    let position = rig.append_host(&restore(&snapshot));

    assert_eq!(rig.apply(position, 1), []);
    assert!(matches!(
        rig.status().state,
        WorkerState::WaitingForSnapshot { image: Some(image), .. } if image == snapshot.digest
    ));

    rig.snapshots.add_image(&snapshot);
    rig.worker.push(Task::Retry);
    let answers = rig.run();
    assert_eq!(outcome(answers[0].1.clone()), Outcome::Done);
    assert_eq!(rig.ask("get a"), "1");
}

#[test]
fn a_restore_that_the_guest_refuses_keeps_the_old_state() {
    for (how, class) in [("refuse", None), ("trap", Some(FailureClass::Trap))] {
        let mut source = Rig::created(&[]);
        let image = image(&mut source);
        let mut rig = Rig::created(&[("restore", how)]);
        source.snapshots.copy_to(&rig.snapshots);
        rig.snapshots.add_image(&image);
        rig.commands(&["put a 2"]);

        let failed = outcome(rig.host(restore(&image)));

        match failed {
            Outcome::HostEntryFailed {
                step, class: found, ..
            } => {
                assert_eq!((step, found), (Step::Restore, class));
            }
            other => panic!("{other:?}"),
        }
        assert_eq!(rig.ask("get a"), "2");
        assert_eq!(rig.outcomes(&["append a 3"]), [ok("23")]);
    }
}

#[test]
fn a_checkpoint_follows_a_refused_restore_so_that_nobody_needs_the_image_again() {
    let mut source = Rig::created(&[]);
    let image = image(&mut source);
    source.snapshots.damage(Section::State);
    let mut rig = Rig::created(&[]);
    source.snapshots.copy_to(&rig.snapshots);
    rig.snapshots.add_image(&image);
    rig.commands(&["put a 2"]);

    let refused = outcome(rig.host(restore(&image)));
    assert!(
        matches!(refused, Outcome::HostEntryFailed { .. }),
        "{refused:?}"
    );
    let due = Report::Progress(Progress::CheckpointDue { urgent: true });
    assert!(rig.reports.contains(&due), "{:?}", rig.reports);

    rig.checkpoint();
    rig.snapshots.remove_images();
    rig.restart();
    assert_eq!(rig.status().state, WorkerState::Running);
    assert_eq!(rig.ask("get a"), "2");
}

#[test]
fn a_fresh_start_from_an_image_is_refused_once_a_command_was_applied() {
    let mut rig = Rig::created(&[]);
    let image = image(&mut rig);
    let fresh = || Body::Restore {
        image: image.digest,
        fresh: true,
        fills_indexes: false,
    };
    assert!(matches!(
        outcome(rig.host(fresh())),
        Outcome::HostEntryFailed { .. }
    ));

    let mut other = Rig::created(&[]);
    rig.snapshots.copy_to(&other.snapshots);
    other.snapshots.add_image(&image);
    assert_eq!(outcome(other.host(fresh())), Outcome::Done);
    assert_eq!(other.ask("get a"), "1");
    assert!(matches!(
        outcome(other.host(fresh())),
        Outcome::HostEntryFailed { .. }
    ));
}

#[test]
fn an_fsm_that_is_created_from_an_image_has_that_state_or_takes_no_command() {
    let mut first = Rig::created(&[]);
    // The in-memory store identifies a file by its position, which must differ from those of the entries below.
    for _ in 0..10 {
        first.commands(&["put b 1"]);
    }
    let saved = image(&mut first);
    let create = |config| Body::CreateFrom {
        image: saved.digest,
        spec: spec(config),
        fills_indexes: false,
    };
    let mut rig = Rig::empty(WorkerOptions::default());
    first.snapshots.copy_to(&rig.snapshots);
    rig.snapshots.add_image(&saved);
    for flaw in [&[("init", "refuse")], &[("restore", "refuse")]] {
        let failed = outcome(rig.host(create(flaw)));
        assert!(
            matches!(failed, Outcome::HostEntryFailed { .. }),
            "{failed:?}"
        );
        let answers = rig.commands(&["put a 2"]);
        assert!(
            matches!(answers[..], [Answer::NotApplied(_)]),
            "{answers:?}"
        );
        assert_eq!(rig.status().spec, None);
    }

    assert_eq!(outcome(rig.host(create(&[]))), Outcome::Done);
    assert_eq!(rig.ask("get a"), "1");
    rig.commands(&["put a 3"]);
    let again = outcome(rig.host(create(&[])));
    assert!(
        matches!(again, Outcome::HostEntryFailed { .. }),
        "{again:?}"
    );
    rig.restart();
    assert_eq!(rig.ask("get a"), "3");
}

#[test]
fn nothing_is_restored_before_creation_or_after_the_end() {
    let image = Body::Restore {
        image: Digest([1; 32]),
        fresh: false,
        fills_indexes: false,
    };
    let mut rig = Rig::created(&[]);
    rig.host(Body::Retire);
    let answer = rig.host(image);
    assert!(
        matches!(&answer, Answer::NotApplied(NotApplied::Unavailable { .. })),
        "{answer:?}"
    );
}

#[test]
fn a_checkpoint_without_room_waits_and_is_taken_when_there_is_some() {
    let mut rig = Rig::created(&[]);
    rig.commands(&["put a 1"]);
    rig.snapshots.set_full(true);
    let position = rig.append_host(&Body::Checkpoint);
    let behind = rig.append_commands(&[("append a 2", None)]);

    assert_eq!(rig.apply(position, 1), []);
    assert!(matches!(
        rig.status().state,
        WorkerState::WaitingForRoom { .. }
    ));
    assert!(rig.reports.contains(&Report::Progress(Progress::NoRoom)));
    rig.worker.push(Task::Retry);
    assert_eq!(rig.run(), []);

    rig.snapshots.set_full(false);
    rig.worker.push(Task::Retry);
    let answers = rig.run();
    assert_eq!(outcome(answers[0].1.clone()), Outcome::Done);
    assert_eq!(rig.apply(behind, 1).len(), 1);
    assert_eq!(rig.ask("get a"), "12");
}

#[test]
fn a_checkpoint_whose_file_has_no_room_is_taken_again_by_an_instance_that_was_never_asked() {
    for stage in [Stage::State, Stage::End] {
        let mut rig = Rig::created(&[]);
        rig.commands(&["put a 1"]);
        let mut elsewhere = rig.twin();
        rig.snapshots.set_full_at(Some(stage));
        let position = rig.append_host(&Body::Checkpoint);
        assert_eq!(rig.apply(position, 1), []);
        let state = rig.status().state;
        assert!(
            matches!(state, WorkerState::WaitingForRoom { .. }),
            "{state:?}"
        );

        rig.snapshots.set_full_at(None);
        rig.worker.push(Task::Retry);
        let answers = rig.run();

        assert_eq!(outcome(answers[0].1.clone()), Outcome::Done, "{stage:?}");
        elsewhere.checkpoint();
        assert_eq!(rig.status().chain, elsewhere.status().chain, "{stage:?}");
    }
}

#[test]
fn a_damaged_snapshot_is_waited_out_and_replaced_by_a_newer_one() {
    let mut rig = Rig::created(&[]);
    rig.commands(&["put a 1"]);
    rig.checkpoint();
    rig.commands(&["append a 2"]);
    let mut sound = rig.twin();
    let newer = sound.checkpoint();
    rig.snapshots.damage(Section::Sessions);

    rig.restart();
    rig.run();
    assert!(
        matches!(rig.status().state, WorkerState::WaitingForSnapshot { .. }),
        "{:?}",
        rig.status().state
    );
    let waiting = Report::Progress(Progress::WaitingForSnapshot);
    assert!(rig.reports.contains(&waiting));

    sound.snapshots.copy_to(&rig.snapshots);
    rig.worker.push(Task::Install { snapshot: newer });
    rig.run();
    assert_eq!(rig.status().state, WorkerState::Running);
    assert_eq!(rig.ask("get a"), "12");
}

#[test]
fn the_result_of_a_replay_counts_only_right_behind_it_and_leaves_the_keys() {
    let mut rig = Rig::created(&[]);
    let SnapshotRef {
        digest: image,
        plugin,
        last,
        ..
    } = image(&mut rig);
    rig.keyed(&[("put a 2", Some("later"))]);
    let roll_back = |rig: &mut Rig, after| {
        let state = StateAfter::Replayed { image, after };
        let entry = rig.append_host(&Body::Rollback(Rollback { plugin, state }));
        outcome(rig.apply(entry, 1).remove(0))
    };

    let late = roll_back(&mut rig, last.index);
    assert!(
        matches!(
            late,
            Outcome::HostEntryFailed {
                step: Step::Begin,
                ..
            }
        ),
        "{late:?}"
    );
    assert_eq!(rig.ask("get a"), "2");

    assert_eq!(roll_back(&mut rig, last.index + 2), Outcome::Done);
    rig.keyed(&[("put a 2", Some("later"))]);
    assert_eq!(rig.ask("get a"), "1");
}

#[test]
fn after_an_upgrade_snapshots_carry_the_calls_and_the_outcomes_of_restores() {
    let mut rig = Rig::created(&[]);
    let image = image(&mut rig);
    let upgrade = |plugin, config| {
        Body::Activate(coracle_contract::MachineSpec {
            plugin: Digest([plugin; 32]),
            ..spec(config)
        })
    };
    let after_restart = |rig: &mut Rig| {
        rig.checkpoint();
        rig.restart();
        let totals = rig.worker.status().totals;
        (totals.plugin_calls, totals.plugin_failures, totals.replaced)
    };
    assert_eq!(outcome(rig.host(upgrade(2, &[]))), Outcome::Done);
    rig.commands(&["put a 2", "trap"]);
    let fresh = Body::Restore {
        image: image.digest,
        fresh: true,
        fills_indexes: false,
    };
    for refused in [fresh, upgrade(3, &[("restore", "refuse")])] {
        assert_ne!(outcome(rig.host(refused)), Outcome::Done);
        assert_eq!(after_restart(&mut rig), (2, 1, 0));
    }
    rig.host(restore(&image));
    let index = rig.status().applied;
    assert_eq!(after_restart(&mut rig), (2, 1, index));
}
