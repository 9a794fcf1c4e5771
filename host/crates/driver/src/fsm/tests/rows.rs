//! Tests that rows are saved and restored with the state, whether or not they were flushed.

use std::sync::Arc;

use coracle_contract::rows::{ROW_OVERHEAD, TableSummary};
use coracle_contract::{Digest, FailureClass, MachineSpec, Reply};
use coracle_doubles::store::MemoryStore;

use super::methods::{LATER, shown, with_methods};
use super::rig::{GROUP, Rig, outcome};
use crate::fsm::{Mode, SnapshotHeader, WorkerOptions, WorkerState, convert};
use crate::payload::Body;
use crate::rollback::{Rollback, StateAfter};
use crate::task::{Outcome, Step, Task};
use crate::{Section, SnapshotReader, SnapshotRef, SnapshotStore};

/// Flush thresholds at which all, some or no writes cause a flush.
const FLUSH_BYTES: [u64; 3] = [1, 500, 1 << 20];

/// The modes under test: not imaged, frozen after each entry, and rarely frozen.
const MODES: &[Option<u64>] = &[None, Some(0), Some(1000)];
const IMAGED: &[Option<u64>] = &[Some(0), Some(1000)];

fn with_rows() -> MachineSpec {
    with_methods(&[("rows", "")])
}

fn successor(config: &[(&str, &str)]) -> Body {
    Body::Activate(MachineSpec {
        plugin: Digest([2; 32]),
        ..with_methods(&[config, &[("rows", "")]].concat())
    })
}

/// Limits the tables to the given number of rows written by `fill`.
fn room_for(rows: u64) -> Body {
    let mut spec = with_rows();
    spec.limits.store_bytes = rows * (ROW_OVERHEAD + 4);
    Body::Activate(spec)
}

fn above(store: Arc<MemoryStore>, freeze_entries: Option<u64>) -> Rig {
    let mut rig = Rig::empty(WorkerOptions {
        freeze_entries: freeze_entries.unwrap_or(0),
        layered_pages: 0,
        ..WorkerOptions::default()
    });
    rig.machines.set_imaged(freeze_entries.is_some());
    rig.machines.set_store(store);
    rig.done(Body::Create(with_rows()));
    rig
}

/// Runs a test in each mode with each store. The choice of store must not affect the outcome chain.
fn above_each_store(modes: &[Option<u64>], test: impl Fn(&mut Rig)) {
    for mode in modes {
        let chains = FLUSH_BYTES.map(|bytes| {
            let mut rig = above(MemoryStore::new(bytes), *mode);
            test(&mut rig);
            rig.status().chain
        });
        assert_eq!(chains, [chains[0]; 3], "{mode:?}");
    }
}

/// Asserts that both a reader and a command find these rows in a table, also after a restart.
#[track_caller]
fn assert_rows(rig: &mut Rig, table: &str, rows: &str) {
    let (list, summary) = (format!("list {table}"), rig.status().rows);
    assert_eq!(rig.ask(&list), rows, "of a reader");
    assert_eq!(rig.call(&[&list]), [rows]);
    rig.assert_repeatable();
    assert_eq!(rig.call(&[&list]), [rows], "after a restart");
    assert_eq!(rig.status().rows, summary);
}

#[track_caller]
fn assert_not_restored(outcome: Outcome, wanted: Option<FailureClass>) {
    let Outcome::HostEntryFailed { step, class, .. } = outcome else {
        panic!("{outcome:?}");
    };
    assert_eq!((step, class), (Step::Restore, wanted));
}

fn open(rig: &Rig, file: &SnapshotRef) -> (SnapshotHeader, Box<dyn SnapshotReader>) {
    let reader = rig.snapshots.open(GROUP, file.last, &file.digest).unwrap();
    (SnapshotHeader::decode(reader.header()).unwrap(), reader)
}

/// Returns an upload of a portable snapshot whose header has a wrong summary of the first table.
fn misdescribed(rig: &Rig, mut file: SnapshotRef, change: fn(&mut TableSummary)) -> SnapshotRef {
    let (mut header, mut reader) = open(rig, &file);
    header.image = None;
    change(&mut header.rows.as_mut().unwrap().tables[0]);
    // The in-memory store identifies a file by its position.
    file.last.term += 1;
    let mut writer = rig
        .snapshots
        .create(GROUP, file.last, &header.encode())
        .unwrap();
    for section in [Section::Sessions, Section::Rows, Section::State] {
        while let bytes = reader.read(section, usize::MAX).unwrap()
            && !bytes.is_empty()
        {
            writer.write(section, &bytes).unwrap();
        }
    }
    file.digest = writer.finish().unwrap();
    rig.snapshots.add_image(&file);
    file
}

#[test]
fn a_command_that_does_not_succeed_leaves_the_rows_as_they_were() {
    above_each_store(MODES, |rig| {
        rig.call(&["count t b 7"]);
        for write in ["count t a 100", "fill t 20", "erase t b", "clear t"] {
            for (end, word) in [("refuse", "no"), ("take x", "?x"), ("trap", "Trap")] {
                let (kept, undone) = ("count t a 1;note", format!("{write};{end}"));
                let answers = rig.call(&[kept, &undone, kept, &undone]);
                assert_eq!(answers, ["", word, "", word]);
            }
        }
        assert_rows(rig, "t", "a=24 b=7");
    });
}

#[test]
fn a_timer_that_refuses_leaves_the_rows_as_they_were() {
    above_each_store(MODES, |rig| {
        rig.call(&["at 1 count t a 1;at 2 clear t,refuse;at 3 count t b 1"]);
        rig.fire(LATER);
        assert_rows(rig, "t", "a=1 b=1");
    });
}

#[test]
fn a_query_sees_the_rows_at_its_index() {
    above_each_store(MODES, |rig| {
        let entries = [(); 6].map(|()| rig.append_commands(&[("count t a 1;fill u 3", None)]));
        for (sum, entry) in (1..).zip(entries) {
            rig.apply(entry, 1);
            let rows = Reply::Ok(format!("a={sum}").into());
            assert_eq!(rig.query("list t"), Ok((entry.index, rows)));
        }
        assert_eq!(rig.reader.status().differences, 0);
    });
}

#[test]
fn the_chain_differs_when_only_a_row_does() {
    for last in ["note", "emit news 1"] {
        let chain = |row: &str| {
            let mut rig = above(MemoryStore::new(1), Some(0));
            assert_eq!(rig.call(&[&format!("count {row};{last}")]), [""]);
            rig.status().chain
        };
        assert_eq!(chain("t a 1"), chain("t a 01"));
        for other in ["t a 2", "t b 1", "u a 1"] {
            assert_ne!(chain("t a 1"), chain(other), "{other};{last}");
        }
    }
}

#[test]
fn an_image_that_is_saved_late_has_the_rows_of_its_entry() {
    above_each_store(IMAGED, |rig| {
        rig.call(&["count t a 1"]);
        rig.saver_is_slow = true;
        let checkpoint = rig.append_host(&Body::Checkpoint);
        rig.apply(checkpoint, 0);
        rig.call(&["count t a 1;fill u 20"]);
        rig.saver_is_slow = false;
        rig.run();
        assert_eq!(rig.last_snapshot().unwrap().last, checkpoint);
        assert_rows(rig, "t", "a=2");
    });
}

#[test]
fn what_the_restore_of_an_upgrade_writes_counts_once_although_a_restart_repeats_it() {
    above_each_store(MODES, |rig| {
        rig.call(&["count meta restores 10"]);
        let before = rig.status().rows;
        rig.done(successor(&[("restores", "")]));
        let (header, _) = open(rig, &rig.last_snapshot().unwrap());
        assert_eq!(header.rows.as_ref(), before.as_deref());
        assert_rows(rig, "meta", "restores=11");
    });
}

#[test]
fn an_upgrade_that_fails_leaves_the_rows_as_they_were() {
    above_each_store(MODES, |rig| {
        rig.call(&["count meta restores 10"]);
        let traps = successor(&[("restores", ""), ("restore", "trap")]);
        assert_not_restored(outcome(rig.host(traps)), Some(FailureClass::Trap));
        let has_no_tables = Body::Activate(with_methods(&[]));
        assert_not_restored(outcome(rig.host(has_no_tables)), None);
        assert_rows(rig, "meta", "restores=10");
    });
}

#[test]
fn a_restore_replaces_all_rows_by_those_of_its_file() {
    above_each_store(MODES, |rig| {
        let empty = rig.export();
        rig.call(&["count t a 1"]);
        let checkpoint = rig.checkpoint();
        rig.snapshots.add_image(&checkpoint);
        rig.call(&["count t a 1"]);
        for (file, rows) in [(rig.export(), "a=2"), (checkpoint, "a=1"), (empty, "")] {
            rig.call(&["fill t 20"]);
            assert_eq!(rig.restore(&file), Outcome::Done);
            assert_rows(rig, "t", rows);
        }
        assert_eq!(rig.status().rows, None);
    });
}

#[test]
fn an_upload_whose_rows_do_not_add_up_to_its_sums_is_refused() {
    let changes: [fn(&mut TableSummary); 5] = [
        |table| table.sum ^= 1,
        |table| table.bytes -= 1,
        |table| table.bytes += 1,
        |table| table.versions.clear(),
        |table| table.name.push('s'),
    ];
    above_each_store(MODES, |rig| {
        rig.call(&["fill t 2"]);
        let file = rig.export();
        rig.call(&["pop t 1"]);
        for change in changes {
            let wrong = misdescribed(rig, file.clone(), change);
            assert_not_restored(rig.restore(&wrong), Some(FailureClass::BadResult));
            assert_eq!(rig.call(&["list t"]), ["001=0"]);
        }
        let unchanged = misdescribed(rig, file, |_| {});
        assert_eq!(rig.restore(&unchanged), Outcome::Done);
        assert_rows(rig, "t", "000=0 001=0");
    });
}

#[test]
fn an_upload_with_more_rows_than_the_limit_is_refused() {
    above_each_store(MODES, |rig| {
        rig.call(&["fill t 2"]);
        let file = rig.export();
        rig.call(&["pop t 1"]);
        rig.done(room_for(1));
        assert_not_restored(rig.restore(&file), Some(FailureClass::Memory));
        assert_rows(rig, "t", "001=0");

        rig.done(room_for(2));
        assert_eq!(rig.restore(&file), Outcome::Done);
        assert_rows(rig, "t", "000=0 001=0");
    });
}

#[test]
fn the_limit_can_be_lowered_to_the_rows_and_not_below() {
    above_each_store(MODES, |rig| {
        rig.call(&["fill t 3"]);
        assert_not_restored(outcome(rig.host(room_for(2))), Some(FailureClass::Memory));
        rig.done(room_for(3));
        let answers = rig.call(&["count t 001 5", "fill t 4", "pop t 1"]);
        assert_eq!(answers, ["5", "Memory", ""]);
        assert_rows(rig, "t", "001=5 002=0");
    });
}

#[test]
fn a_rollback_has_the_present_rows_or_those_of_its_replay() {
    for (is_replayed, rows) in [(false, "b=2"), (true, "a=1")] {
        above_each_store(MODES, |rig| {
            rig.call(&["count t a 1"]);
            let (image, plugin) = (rig.export().digest, with_rows().plugin);
            rig.done(successor(&[]));
            rig.call(&["count t b 2;erase t a"]);
            let after = rig.status().applied;
            let state = match is_replayed {
                true => StateAfter::Replayed { image, after },
                false => StateAfter::Present {
                    dropped: Vec::new(),
                    drops_timers: false,
                },
            };
            rig.done(Body::Rollback(Rollback { plugin, state }));
            rig.snapshots.remove_images();
            assert_rows(rig, "t", rows);
        });
    }
}

#[test]
fn an_image_that_was_converted_brings_its_rows_to_another_plugin() {
    above_each_store(IMAGED, |rig| {
        rig.call(&["fill t 20;pop t 18"]);
        let mut file = rig.checkpoint();
        rig.done(successor(&[]));
        rig.call(&["clear t"]);

        let (header, mut reader) = open(rig, &file);
        let create = |header: &[u8]| rig.snapshots.create(GROUP, file.last, header);
        file.digest = convert(&*rig.machines, header, reader.as_mut(), create).unwrap();
        rig.snapshots.add_image(&file);

        assert_eq!(rig.restore(&file), Outcome::Done);
        assert_rows(rig, "t", "018=0 019=0");
    });
}

#[test]
fn an_fsm_that_sleeps_shows_its_sums_and_wakes_with_its_rows() {
    above_each_store(&[Some(1000)], |rig| {
        rig.call(&["fill t 3"]);
        rig.checkpoint();
        rig.call(&["pop t 1"]);
        rig.tell(Task::Sleep);

        let status = rig.status();
        assert_eq!(status.mode, Mode::Asleep);
        assert_eq!(status.rows.unwrap().tables[0].rows(), 2);
        assert_eq!(rig.call(&["count t 002 1"]), ["1"]);
        assert_rows(rig, "t", "001=0 002=1");
    });
}

#[test]
fn a_flush_without_room_fails_no_command_and_waits() {
    // The first flushes in the middle of its call, and the second before the next image.
    for (command, modes) in [
        ("count t a 1;fill u 3", MODES),
        ("count t a 1;note", IMAGED),
    ] {
        for mode in modes {
            let store = MemoryStore::new(1);
            let mut rig = above(Arc::clone(&store), *mode);
            store.set_full(true);
            let mut answers = rig.call(&[command]);
            let state = rig.status().state;
            assert!(
                matches!(state, WorkerState::WaitingForRoom { .. }),
                "{state:?}"
            );

            store.set_full(false);
            answers.extend(
                rig.tell(Task::Retry)
                    .iter()
                    .map(|(_, answer)| shown(answer)),
            );

            assert_eq!(answers, [""]);
            assert_rows(&mut rig, "t", "a=1");
        }
    }
}
