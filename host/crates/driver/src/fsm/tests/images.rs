//! Tests imaged fsms: the cost of failures and checkpoints, and the behaviour when idle.

use coracle_contract::{Digest, FailureClass, Limits, MachineSpec};

use super::memory::Stage;
use super::rig::{GROUP, Rig, ok, outcome, spec};
use crate::fsm::{
    ConvertError, MAX_FAILURES, Mode, SnapshotHeader, WorkerOptions, WorkerState, convert,
};
use crate::payload::Body;
use crate::task::{Answer, NotApplied, Outcome, Progress, Report, Task};
use crate::{SnapshotRef, SnapshotStore as _};

const TRAP: Outcome = Outcome::Failed(FailureClass::Trap);

fn header(rig: &Rig, snapshot: &SnapshotRef) -> SnapshotHeader {
    let file = rig.snapshots.open(GROUP, snapshot.last, &snapshot.digest);
    SnapshotHeader::decode(file.unwrap().header()).unwrap()
}

fn wants_checkpoint(rig: &mut Rig) -> bool {
    let is_due =
        |report: &Report| matches!(report, Report::Progress(Progress::CheckpointDue { .. }));
    rig.take_reports().iter().any(is_due)
}

fn add(rig: &mut Rig, times: usize) {
    (0..times).for_each(|_| drop(rig.commands(&["add n 1"])));
}

#[test]
fn a_trap_repeats_only_the_entries_since_the_last_freeze_and_asks_for_no_checkpoint() {
    let mut rig = Rig::imaged(4, &[]);
    add(&mut rig, 102);
    let before = rig.machines.calls();

    assert_eq!(rig.outcomes(&["trap"]), [TRAP]);
    // The instance was frozen after 5 entries, after 9 more, and then after every 17.
    assert_eq!(rig.machines.calls() - before, 1 + 3);
    assert_eq!(rig.outcomes(&["trap"]), [TRAP]);
    assert_eq!(
        rig.machines.calls() - before,
        1 + 3 + 1,
        "the next one repeats nothing"
    );

    assert!(!wants_checkpoint(&mut rig));
    assert_eq!(rig.outcomes(&["get n"]), [ok("102")]);
}

#[test]
fn freezes_become_rare_while_nothing_fails_and_frequent_again_behind_a_failure() {
    let mut rig = Rig::imaged(4, &[]);
    let repeated = [98, 7, 18, 35].map(|entries| {
        add(&mut rig, entries);
        let before = rig.machines.calls();
        assert_eq!(rig.outcomes(&["trap"]), [TRAP]);
        rig.machines.calls() - before - 1
    });
    assert_eq!(repeated, [16, 2, 8, 16]);
}

#[test]
fn commands_that_touch_many_pages_are_frozen_sooner() {
    let mut rig = Rig::imaged(1000, &[]);
    rig.worker.set_options(WorkerOptions {
        freeze_pages: 9,
        ..WorkerOptions::default()
    });
    // The instance is frozen after 10 pages, after 19 more, and after 37 more.
    add(&mut rig, 69);
    let before = rig.machines.calls();

    assert_eq!(rig.outcomes(&["trap"]), [TRAP]);

    assert_eq!(rig.machines.calls() - before, 1 + 3);
}

#[test]
fn the_other_measures_of_a_freeze_follow_its_bytes() {
    let repeated = |freeze_bytes| {
        let mut rig = Rig::imaged(0, &[]);
        let options = WorkerOptions::default().freezing_after(freeze_bytes);
        rig.worker.set_options(options);
        add(&mut rig, 1100);
        let before = rig.machines.calls();
        rig.commands(&["trap"]);
        rig.machines.calls() - before - 1
    };
    assert!(repeated(1 << 20) < 100);
    assert!(repeated(2 << 20) > 1024);
}

#[test]
fn a_large_memory_is_frozen_more_rarely() {
    let repeated = |memory_mib| {
        let mut rig = Rig::imaged(9, &[("memory_mib", memory_mib)]);
        add(&mut rig, 19);
        let before = rig.machines.calls();
        rig.commands(&["trap"]);
        rig.machines.calls() - before - 1
    };
    assert_eq!(["1023", "1024", "1600"].map(repeated), [9, 0, 19]);

    let rare = WorkerOptions::default().freezing_after(1 << 30);
    let for_large = rare.for_memory(1600 << 20);
    assert_eq!(for_large.freeze_fuel, 3 * rare.freeze_fuel);
}

#[test]
fn many_traps_in_an_entry_do_not_cost_their_square_and_suspend_nobody_behind_it() {
    let mut rig = Rig::imaged(0, &[]);
    let commands = ["add n 1", "trap"].repeat(MAX_FAILURES as usize);
    for round in 1..=2 {
        let before = rig.machines.calls();
        let outcomes = rig.outcomes(&commands);
        assert_eq!(outcomes[126..], [ok(&(64 * round).to_string()), TRAP]);
        assert_eq!(rig.machines.calls() - before, 1 + 128 + 64);
    }
}

#[test]
fn commands_go_on_while_an_image_is_saved_and_who_asked_for_it_waits() {
    let mut rig = Rig::imaged(0, &[]);
    add(&mut rig, 1);
    rig.saver_is_slow = true;
    let position = rig.append_host(&Body::Checkpoint);
    assert_eq!(rig.apply(position, 1), []);
    assert_eq!(rig.outcomes(&["add n 1", "trap"]), [ok("2"), TRAP]);
    assert_eq!(rig.last_snapshot(), None);

    rig.saver_is_slow = false;
    let (_, answer) = rig.run().remove(0);

    assert_eq!(outcome(answer), Outcome::Done);
    let history = rig.history();
    rig.restart();
    assert_eq!(
        (rig.status().snapshot_index, rig.history()),
        (position.index, history)
    );
}

#[test]
fn who_waits_for_the_image_of_an_fsm_that_is_retired_learns_that_none_will_come() {
    let mut rig = Rig::imaged(0, &[]);
    rig.saver_is_slow = true;
    let position = rig.append_host(&Body::Checkpoint);
    assert_eq!(rig.apply(position, 1), []);

    let through = rig.append_host(&Body::Retire).index;
    let (_, answer) = rig.tell(Task::Apply { through }).remove(0);

    assert_eq!(answer, rig.host(Body::Checkpoint));
    assert!(matches!(answer, Answer::NotApplied(_)), "{answer:?}");
}

#[test]
fn a_worker_that_is_too_far_ahead_of_its_saver_writes_itself() {
    let mut rig = Rig::imaged(0, &[]);
    rig.saver_is_slow = true;
    let positions = [(); 3].map(|()| rig.append_host(&Body::Checkpoint));
    rig.apply(positions[2], 0);
    assert_eq!(rig.status().snapshot_index, positions[0].index);
}

#[test]
fn a_saver_may_pause_until_half_of_the_way_to_the_next_history_point() {
    let mut rig = Rig::imaged(0, &[]);
    rig.worker.set_options(WorkerOptions {
        checkpoint_entries: 10,
        ..WorkerOptions::default()
    });
    rig.saver_is_slow = true;
    let mut pauses = |points: usize, entries: usize| {
        for _ in 0..points {
            let position = rig.append_host(&Body::Checkpoint);
            rig.apply(position, 0);
        }
        add(&mut rig, entries);
        let mut has_paused = false;
        rig.worker.saver().run(|| has_paused = true);
        has_paused
    };

    assert!(pauses(1, 4));
    assert!(!pauses(1, 7));
    assert!(!pauses(2, 0), "a further image waits");
}

#[test]
fn a_saver_does_not_pause_over_a_file_that_is_no_longer_wanted() {
    let mut rig = Rig::imaged(0, &[]);
    rig.commands(&[&format!("put long {}", "x".repeat(10_000))]);
    rig.saver_is_slow = true;
    let position = rig.append_host(&Body::Checkpoint);
    rig.apply(position, 0);
    let mut pauses = 0;

    rig.worker.saver().run(|| {
        pauses += 1;
        rig.host(Body::Retire);
    });

    assert_eq!(pauses, 1);
}

#[test]
fn a_full_disk_stops_the_fsm_until_its_image_is_saved() {
    let mut rig = Rig::imaged(0, &[]);
    rig.snapshots.set_full(true);
    let position = rig.append_host(&Body::Checkpoint);
    assert_eq!(rig.apply(position, 1), []);
    assert_eq!(rig.tell(Task::Retry), []);
    assert!(matches!(
        rig.status().state,
        WorkerState::WaitingForRoom { .. }
    ));

    rig.snapshots.set_full(false);

    assert_eq!(rig.tell(Task::Retry).len(), 1);
    let status = rig.status();
    assert_eq!(
        (status.state, status.snapshot_index),
        (WorkerState::Running, position.index)
    );
}

#[test]
fn an_export_for_which_there_is_no_room_is_refused_and_stops_nothing() {
    let mut rig = Rig::imaged(0, &[]);
    rig.snapshots.set_full_at(Some(Stage::State));
    assert_eq!(
        rig.host(Body::Export),
        Answer::NotApplied(NotApplied::DiskFull)
    );
    assert_eq!(rig.outcomes(&["add n 1"]), [ok("1")]);
}

#[test]
fn what_an_entry_had_to_repeat_is_not_repeated_for_a_trap_in_the_next_one() {
    let mut rig = Rig::imaged(100, &[]);
    rig.commands(&["add n 1", "add n 1", "trap"]);
    let before = rig.machines.calls();
    rig.commands(&["trap"]);
    assert_eq!(rig.machines.calls() - before, 1);
}

#[test]
fn a_snapshot_is_a_layer_on_the_last_one_unless_that_is_damaged_or_gone() {
    let mut rig = Rig::imaged(0, &[]);
    let layers = |rig: &mut Rig| {
        add(rig, 1);
        let snapshot = rig.checkpoint();
        let image = header(rig, &snapshot).image.unwrap();
        (image.layers, image.pages)
    };
    assert_eq!([(); 2].map(|()| layers(&mut rig)), [(1, 7), (2, 8)]);
    rig.restart();
    assert_eq!(layers(&mut rig), (3, 9));
    rig.tell(Task::SnapshotDamaged);
    assert_eq!(layers(&mut rig), (1, 7));
    rig.snapshots.remove_all();
    assert_eq!(layers(&mut rig), (1, 7));
    let most = (0..20).map(|_| layers(&mut rig).1).max();
    assert_eq!(most, Some(13), "less than twice the image");
}

#[test]
fn an_fsm_with_a_corrupt_snapshot_stays_awake_until_it_has_another() {
    let mut rig = Rig::imaged(100, &[]);
    add(&mut rig, 1);
    rig.checkpoint();
    rig.tell(Task::SnapshotDamaged);
    rig.tell(Task::Sleep);
    assert_eq!(rig.status().mode, Mode::Imaged);

    rig.checkpoint();
    rig.tell(Task::Sleep);
    assert_eq!(rig.status().mode, Mode::Asleep);
}

#[test]
fn a_sleeping_fsm_notices_that_a_corrupt_snapshot_has_cost_its_state() {
    let mut rig = Rig::imaged(100, &[]);
    add(&mut rig, 1);
    rig.checkpoint();
    rig.tell(Task::Sleep);
    rig.snapshots.remove_all();
    rig.tell(Task::SnapshotDamaged);
    let state = rig.status().state;
    assert!(
        matches!(state, WorkerState::WaitingForSnapshot { .. }),
        "{state:?}"
    );
}

#[test]
fn a_layer_does_not_have_a_page_that_was_changed_and_changed_back() {
    let mut rig = Rig::imaged(1, &[]);
    let mut pages = |commands: &[&str]| {
        commands
            .iter()
            .for_each(|command| drop(rig.commands(&[command])));
        let snapshot = rig.checkpoint();
        header(&rig, &snapshot).image.unwrap().pages
    };
    // The last page has a digest of the history, which changes with each command.
    assert_eq!(
        pages(&["put n 1", &format!("put z {}", "x".repeat(250))]),
        8
    );
    assert_eq!(pages(&["put n 2", "put n 1"]), 8 + 1);
    assert_eq!(pages(&["put n 2"]), 8 + 1 + 2);
    rig.restart();
    assert_eq!(rig.outcomes(&["get n"]), [ok("2")]);
}

#[test]
fn a_replica_that_has_not_saved_a_history_point_goes_on_from_the_file_of_another_one() {
    let (mut other, mut rig) = (Rig::imaged(9, &[]), Rig::imaged(9, &[]));
    rig.saver_is_slow = true;
    for rig in [&mut other, &mut rig] {
        add(rig, 1);
        let position = rig.append_host(&Body::Checkpoint);
        rig.apply(position, 0);
        add(rig, 1);
    }
    let snapshot = other.last_snapshot().unwrap();
    other.snapshots.copy_to(&rig.snapshots);
    rig.log.compact(snapshot.last.index);

    rig.tell(Task::Install { snapshot });
    rig.tell(Task::Sleep);

    assert_eq!(rig.status().mode, Mode::Asleep);
    assert_eq!(rig.outcomes(&["add n 1"]), other.outcomes(&["add n 1"]));
    assert_eq!(rig.status(), other.status());
}

#[test]
fn an_image_needs_no_export_of_the_guest() {
    let mut rig = Rig::imaged(0, &[("snapshot", "trap"), ("restore", "trap")]);
    add(&mut rig, 3);
    rig.checkpoint();
    rig.restart();
    assert_eq!(rig.ask("get n"), "3");

    let export = outcome(rig.host(Body::Export));

    assert!(
        matches!(export, Outcome::HostEntryFailed { .. }),
        "{export:?}"
    );
    assert!(!header(&rig, &rig.last_snapshot().unwrap()).has_state());
    assert_eq!(rig.outcomes(&["add n 1"]), [ok("4")]);
}

#[test]
fn an_image_is_restored_by_its_own_plugin_and_an_export_by_any() {
    for (entry, plugin, is_restored) in [
        (Body::Checkpoint, 1, true),
        (Body::Checkpoint, 2, false),
        (Body::Export, 2, true),
    ] {
        let (mut source, mut rig) = (Rig::imaged(0, &[]), Rig::imaged(0, &[]));
        add(&mut source, 9);
        source.host(entry);
        let (file, plugin) = (source.last_snapshot().unwrap(), Digest([plugin; 32]));
        rig.host(Body::Activate(MachineSpec {
            plugin,
            ..spec(&[])
        }));
        add(&mut rig, 1);
        source.snapshots.copy_to(&rig.snapshots);
        rig.snapshots.add_image(&file);

        let (image, fresh) = (file.digest, false);
        let restored = outcome(rig.host(Body::Restore {
            image,
            fresh,
            fills_indexes: false,
        }));

        assert_eq!(restored == Outcome::Done, is_restored, "{restored:?}");
        assert_eq!(rig.ask("get n"), if is_restored { "9" } else { "1" });
    }
}

/// The newest snapshot of `source`, converted into an image of `rig`.
fn converted(source: &Rig, rig: &Rig, limits: Limits) -> Result<Digest, ConvertError> {
    let mut file = source.last_snapshot().unwrap();
    let mut header = header(source, &file);
    header.spec.limits = limits;
    let mut reader = source.snapshots.open(GROUP, file.last, &file.digest)?;
    let create = |header: &[u8]| rig.snapshots.create(GROUP, file.last, header);
    file.digest = convert(&*source.machines, header, reader.as_mut(), create)?;
    rig.snapshots.add_image(&file);
    Ok(file.digest)
}

#[test]
fn an_image_that_was_converted_is_restored_by_another_plugin_with_its_keys() {
    let (mut source, mut rig) = (Rig::imaged(0, &[]), Rig::imaged(0, &[]));
    source.keyed(&[("add n 9", Some("k"))]);
    source.checkpoint();
    let plugin = Digest([2; 32]);
    rig.host(Body::Activate(MachineSpec {
        plugin,
        ..spec(&[])
    }));

    let (image, fresh) = (converted(&source, &rig, Limits::default()).unwrap(), false);

    assert_eq!(
        outcome(rig.host(Body::Restore {
            image,
            fresh,
            fills_indexes: false
        })),
        Outcome::Done
    );
    rig.keyed(&[("add n 9", Some("k"))]);
    assert_eq!(rig.ask("get n"), "9");
}

#[test]
fn an_image_whose_plugin_fails_or_writes_too_much_is_not_converted() {
    let usual = Limits::default().snapshot_bytes;
    for (config, snapshot_bytes) in [(&[("snapshot", "trap")][..], usual), (&[], 1)] {
        let (mut source, rig) = (Rig::imaged(0, config), Rig::imaged(0, &[]));
        add(&mut source, 1);
        source.checkpoint();

        let refused = converted(
            &source,
            &rig,
            Limits {
                snapshot_bytes,
                ..Limits::default()
            },
        );

        assert!(matches!(refused, Err(ConvertError::Save(_))), "{refused:?}");
        assert!(rig.snapshots.is_empty());
    }
}

#[test]
fn the_first_query_and_one_after_a_failed_query_repeat_only_the_entries_since_the_last_freeze() {
    let mut rig = Rig::imaged(4, &[]);
    add(&mut rig, 102);
    let before = rig.machines.calls();
    for round in 1..=10 {
        assert_eq!(rig.ask("get n"), "102");
        assert_eq!(rig.machines.calls() - before, 3 * round);
        rig.query("trap").unwrap_err();
    }
}

#[test]
fn entries_are_applied_twice_only_for_as_long_as_somebody_queries() {
    let mut rig = Rig::imaged(4, &[]);
    rig.ask("len");
    // The last of these entries is followed by a freeze.
    add(&mut rig, 99);
    let before = rig.machines.calls();
    assert_eq!(rig.ask("get n"), "99");
    assert_eq!(rig.machines.calls(), before);
}

#[test]
fn an_fsm_that_rests_keeps_the_twin_that_is_in_use() {
    let mut rig = Rig::imaged(100, &[]);
    add(&mut rig, 1);
    rig.ask("len");

    rig.tell(Task::Rest);

    rig.ask("len");
    assert_eq!(rig.reader.status().starts, 1);
}

#[test]
fn an_fsm_sleeps_behind_a_history_point_and_a_command_wakes_it() {
    let mut rig = Rig::imaged(4, &[]);
    add(&mut rig, 9);
    rig.tell(Task::Sleep);
    assert_eq!(
        rig.status().mode,
        Mode::Imaged,
        "it would take long to wake"
    );
    assert!(wants_checkpoint(&mut rig));
    rig.checkpoint();

    rig.tell(Task::Sleep);
    let noop = rig.append(coracle_proto::EntryKind::Noop, Default::default());
    rig.apply(noop, 0);

    let status = rig.status();
    assert_eq!(
        (status.mode, status.state),
        (Mode::Asleep, WorkerState::Running)
    );
    assert!(rig.worker.applier().guest().live().is_none() && !rig.worker.published().has_image());
    assert_eq!(rig.outcomes(&["add n 1"]), [ok("10")]);
}

#[test]
fn an_image_with_the_effect_of_an_entry_that_is_skipped_is_given_up() {
    let mut rig = Rig::imaged(0, &[]);
    add(&mut rig, 1);
    let index = rig.status().applied;
    rig.saver_is_slow = true;
    let position = rig.append_host(&Body::Checkpoint);
    rig.apply(position, 0);
    rig.worker.saver().run(|| {});
    let skip = rig.append_host(&Body::Skip { index });

    let answers = rig.apply(skip, 1);

    assert!(matches!(answers[..], [Answer::Applied { .. }]));
    rig.restart();
    assert_eq!(
        (rig.status().snapshot_index, &*rig.ask("len")),
        (position.index, "0")
    );
}
