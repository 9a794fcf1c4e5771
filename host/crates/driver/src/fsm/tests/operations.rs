//! The entries of a restore at one member.

use std::collections::BTreeSet;

use coracle_contract::MachineSpec;

use super::memory::Stage;
use super::methods::{LATER, in_each_mode, with_methods};
use super::reruns::rerun;
use super::rig::{Rig, outcome, spec};
use crate::SnapshotRef;
use crate::fsm::sessions::Record;
use crate::fsm::state_file::{decode_mark, encode_mark};
use crate::fsm::{Label, QueryError, WorkerOptions};
use crate::migration::MigrationEntry;
use crate::operations::OperationAction::{self, Abort, Commit, Prepare};
use crate::operations::{FROZEN, Mark, MarkState, Obstacle, OperationEntry, Preparation};
use crate::payload::Body;
use crate::task::{Answer, NotApplied, Outcome, Task};

fn entry(id: u64, action: OperationAction) -> Body {
    Body::Operation(OperationEntry { id, action })
}

fn restore(upload: &SnapshotRef, fresh: bool, spec: Option<MachineSpec>) -> OperationAction {
    Prepare(Preparation::Restore {
        image: upload.digest,
        fresh,
        fills_indexes: false,
        spec: spec.map(Box::new),
        unreserved_queues: BTreeSet::new(),
        routes: [].into(),
        pauses: false,
    })
}

fn frozen() -> Answer {
    Answer::NotApplied(NotApplied::Unavailable {
        reason: FROZEN.into(),
    })
}

impl Rig {
    pub(super) fn operate(&mut self, id: u64, action: OperationAction) -> MarkState {
        self.done(entry(id, action));
        self.status().operation.unwrap().state
    }
}

/// Runs a test with `a` at "live", and with the preparation of an upload that has `a` at "saved".
fn with_upload(test: impl Fn(&mut Rig, OperationAction)) {
    for spec in [spec(&[]), with_methods(&[])] {
        for is_portable in [true, false] {
            in_each_mode(&spec, |rig| {
                rig.call(&["put a saved"]);
                let upload = if is_portable {
                    rig.export()
                } else {
                    rig.checkpoint()
                };
                rig.snapshots.add_image(&upload);
                rig.call(&["put a live"]);
                test(rig, restore(&upload, false, None));
            });
        }
    }
}

#[test]
fn a_frozen_fsm_serves_nothing_and_an_abort_leaves_it_unchanged() {
    with_upload(|rig, prepare| {
        let history = rig.history();
        assert_eq!(rig.operate(5, prepare), MarkState::Frozen);
        assert_eq!(rig.keyed(&[("put a late", Some("key"))]), [frozen()]);
        assert!(matches!(
            rig.query("get a"),
            Err(QueryError::Unavailable { .. })
        ));
        let spec = rig.status().spec.unwrap();
        let migration = MigrationEntry::Release {
            plugin: spec.plugin,
        };
        for body in [
            Body::Checkpoint,
            Body::Export,
            Body::Epoch(2),
            Body::Activate(spec),
            Body::Migration(migration),
        ] {
            assert_eq!(rig.host(body), frozen());
        }
        assert_eq!(rig.operate(5, Abort), MarkState::Aborted);
        assert_eq!((rig.ask("get a"), rig.history()), ("live".into(), history));
        rig.keyed(&[("put a late", Some("key"))]);
        assert_eq!(rig.ask("get a"), "late");
        rig.assert_repeatable();
    });
}

#[test]
fn a_prepared_restore_survives_sleep_and_restart_and_commits_a_repeatable_state() {
    with_upload(|rig, prepare| {
        rig.operate(5, prepare);
        rig.tell(Task::Sleep);
        assert_eq!(rig.commands(&["put a late"]), [frozen()]);
        let chain = rig.status().chain;
        rig.restart();
        assert_eq!(rig.status().chain, chain);
        assert_eq!(
            rig.operate(5, Commit),
            MarkState::Committed(rig.status().applied)
        );
        rig.snapshots.remove_images();
        assert_eq!(rig.ask("get a"), "saved");
        rig.call(&["put b 1"]);
        rig.assert_repeatable();
    });
}

#[test]
fn late_and_repeated_entries_change_nothing_even_after_a_restart() {
    for decision in [Commit, Abort] {
        with_upload(|rig, prepare| {
            rig.operate(5, prepare.clone());
            let decided = rig.operate(5, decision.clone());
            rig.call(&["put a later"]);
            rig.checkpoint();
            rig.restart();
            for id in [4, 5] {
                for action in [prepare.clone(), Commit, Abort] {
                    assert_eq!(rig.operate(id, action), decided);
                }
            }
            assert_eq!(rig.ask("get a"), "later");
        });
    }
}

#[test]
fn a_later_operation_supersedes_a_prepared_one() {
    with_upload(|rig, prepare| {
        rig.operate(5, prepare.clone());
        rig.operate(6, prepare);
        assert_eq!(rig.operate(5, Commit), MarkState::Frozen);
        assert_eq!(rig.operate(7, Commit), MarkState::Aborted);
        assert_eq!(rig.ask("get a"), "live");
    });
}

#[test]
fn a_commit_waits_for_disk_space_and_then_succeeds() {
    with_upload(|rig, prepare| {
        rig.operate(5, prepare);
        rig.snapshots.set_full_at(Some(Stage::End));
        let position = rig.append_host(&entry(5, Commit));
        assert_eq!(rig.apply(position, 1), []);
        assert!(rig.status().is_frozen());
        rig.snapshots.set_full_at(None);
        rig.tell(Task::Retry);
        assert_eq!(rig.ask("get a"), "saved");
        rig.assert_repeatable();
    });
}

#[test]
fn a_replay_without_the_upload_leaves_out_the_commands_that_met_a_freeze() {
    for is_refused in [false, true] {
        in_each_mode(&with_methods(&[]), |rig| {
            let upload = rig.export();
            rig.operate(5, restore(&upload, is_refused, None));
            assert_eq!(rig.commands(&["add a 10"]), [frozen()]);
            rig.operate(5, Abort);
            rig.call(&["add a 1"]);
            let (found, _) = rerun(rig, "sound");
            assert_eq!((found.commands, found.differences), (1, 0));
        });
    }
}

#[test]
fn a_restore_starts_only_one_instance() {
    let mut rig = Rig::created(&[]);
    let upload = rig.export();
    rig.operate(5, restore(&upload, false, None));
    assert!(rig.worker.applier().guest().live().is_none());
    // Any further start would now wait for the plugin.
    rig.machines.set_present(upload.plugin, false);
    rig.operate(5, Commit);
    assert!(matches!(rig.outcomes(&["put a 1"])[..], [Outcome::Ok(_)]));
}

#[test]
fn timers_wait_for_the_end_of_a_freeze() {
    in_each_mode(&with_methods(&[]), |rig| {
        let upload = rig.export();
        rig.call(&["at 5 put a rung"]);
        let timers = rig.timers();
        rig.operate(5, restore(&upload, false, None));
        assert_eq!(rig.worker.applier().next_timer().0, None);
        rig.fire(LATER);
        assert_eq!(rig.timers(), timers);
        rig.operate(5, Abort);
        rig.fire(LATER);
        assert_eq!(rig.ask("get a"), "rung");
    });
}

#[test]
fn an_empty_fsm_gets_a_state_only_by_a_commit_and_never_the_mark_of_the_upload() {
    let mut source = Rig::created(&[]);
    // The store in memory identifies a file by its position, which must differ from those below.
    for _ in 0..20 {
        source.call(&["put a saved"]);
    }
    source.operate(900, Abort);
    let upload = source.checkpoint();
    let mut rig = Rig::empty(WorkerOptions::default());
    source.snapshots.copy_to(&rig.snapshots);
    rig.snapshots.add_image(&upload);
    let create = |config| restore(&upload, true, Some(spec(config)));

    let refused = outcome(rig.host(entry(1, create(&[("restore", "refuse")][..]))));
    assert!(matches!(refused, Outcome::HostEntryFailed { .. }));
    assert_eq!(
        rig.operate(1, Commit),
        MarkState::FrozenAfterRefusal(Obstacle::BadState)
    );
    assert_eq!(rig.operate(2, create(&[])), MarkState::Frozen);
    assert_eq!(
        rig.operate(3, Prepare(Preparation::StayEmpty)),
        MarkState::Frozen
    );
    assert_eq!(rig.status().spec, None);

    rig.operate(4, create(&[]));
    rig.operate(4, Commit);
    rig.assert_repeatable();
    assert_eq!(rig.ask("get a"), "saved");
    assert_eq!(
        rig.operate(5, Prepare(Preparation::StayEmpty)),
        MarkState::Refused(Obstacle::HasState)
    );
    assert_eq!(
        rig.operate(6, create(&[])),
        MarkState::FrozenAfterRefusal(Obstacle::NotFresh)
    );
}

#[test]
fn a_mark_has_its_golden_bytes_which_older_programs_ignore() {
    let sealed = MarkState::Sealed {
        links: [("out".into(), 7)].into(),
        give_up: true,
    };
    let marks = [
        ("sealed", sealed),
        ("refused", MarkState::Refused(Obstacle::HasState)),
        ("committed", MarkState::Committed(9)),
        ("aborted", MarkState::Aborted),
    ]
    .map(|(name, state)| (name, Mark { id: 300, state }));
    coracle_golden::check(
        "golden/operation-marks.v1.hex",
        &marks,
        encode_mark,
        |bytes| {
            assert_eq!(postcard::from_bytes(bytes), Ok(Record::Ended(0)));
            assert_eq!(Label::decode(bytes), None);
            decode_mark(bytes).unwrap()
        },
    );
}
