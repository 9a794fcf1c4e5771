//! Tests that a paused fsm runs no command or timer, and that nothing but a resumption ends the pause.

use bytes::Bytes;

use super::methods::{LATER, in_each_mode, shown, with_methods};
use super::reruns::{OTHER, rerun};
use super::rig::{Rig, spec};
use crate::fsm::{Pause, WorkerOptions};
use crate::operations::OperationAction::{self, Abort, Commit, Prepare};
use crate::operations::Preparation;
use crate::payload::Body;
use crate::rollback::{Rollback, StateAfter};
use crate::task::Outcome;
use crate::{Proposal, Run, Sequence, SnapshotRef};

const PAUSE: Body = Body::SetPaused(true);
const RESUME: Body = Body::SetPaused(false);
const NOTHING: [&str; 0] = [];

/// Returns a session's first `count` commands.
fn run(count: usize) -> Proposal {
    Proposal::Run(Run {
        sequence: Sequence {
            session: [1; 16],
            since: 1,
            first: 0,
            acknowledged: 0,
            strict: true,
        },
        bodies: vec![Bytes::from_static(b"add n 1"); count].into(),
        caller: None,
    })
}

fn keyed(rig: &mut Rig, keys: &[&str]) -> Vec<String> {
    let commands = Vec::from_iter(keys.iter().map(|key| ("add n 1", Some(*key))));
    rig.keyed(&commands).iter().map(shown).collect()
}

fn restore(upload: &SnapshotRef, pauses: bool) -> OperationAction {
    Prepare(Preparation::Restore {
        image: upload.digest,
        fresh: false,
        fills_indexes: false,
        spec: Some(Box::new(with_methods(&[]))),
        unreserved_queues: [].into(),
        routes: [].into(),
        pauses,
    })
}

#[track_caller]
fn assert_paused(rig: &mut Rig) {
    assert_eq!(rig.status().pause, Pause::Paused);
    assert_eq!(rig.worker.applier().next_timer().0, None);
    assert_eq!(rig.call(&["put a changed"]), ["Paused"]);
    assert_eq!(rig.fire(LATER), NOTHING);
}

#[test]
fn retries_are_answered_and_a_refusal_uses_up_no_key_or_sequence_number() {
    for spec in [spec(&[]), with_methods(&[])] {
        in_each_mode(&spec, |rig| {
            assert_eq!(keyed(rig, &["old"]), ["1"]);
            assert_eq!(rig.propose(&[run(1)]), ["2"]);
            rig.done(PAUSE);

            assert_eq!(
                keyed(rig, &["old", "new", "new"]),
                ["1*", "Paused", "Paused"]
            );
            assert_eq!(rig.propose(&[run(3)]), ["2*"]);
            assert!(rig.ask("get n").ends_with('2'));
            rig.assert_repeatable();

            rig.done(RESUME);
            assert_eq!(keyed(rig, &["new"]), ["3"]);
            assert_eq!(rig.propose(&[run(3)]), ["2* 4 5"]);
            rig.assert_repeatable();
        });
    }
}

#[test]
fn timers_wait_across_snapshots_restarts_upgrades_rollbacks_and_restores() {
    let schema =
        r#"{"methods":[{"name":"emit","kind":"timer"},{"name":"on_start","kind":"timer"}]}"#;
    let first = with_methods(&[("hooks", ""), ("schema", schema)]);
    in_each_mode(&first, |rig| {
        rig.call(&["at 1 emit t due"]);
        let running = rig.export();
        rig.done(PAUSE);
        assert_paused(rig);

        rig.checkpoint();
        rig.restart();
        assert_paused(rig);

        let mut second = first.clone();
        second.plugin = OTHER;
        rig.done(Body::Activate(second));
        assert_paused(rig);

        let (image, plugin, after) = (running.digest, first.plugin, rig.status().applied);
        let present = StateAfter::Present {
            dropped: Vec::new(),
            drops_timers: false,
        };
        for state in [StateAfter::Replayed { image, after }, present] {
            rig.done(Body::Rollback(Rollback { plugin, state }));
            rig.restart();
            assert_paused(rig);
        }

        assert_eq!(rig.restore(&running), Outcome::Done);
        assert_paused(rig);

        rig.done(RESUME);
        rig.checkpoint();
        rig.restart();
        assert_eq!(rig.status().pause, Pause::Resumed(LATER));
        let fired = rig.fire(LATER);
        for timer in ["t due", "on_start"] {
            assert_eq!(
                fired.iter().filter(|event| *event == timer).count(),
                1,
                "{fired:?}"
            );
        }
    });
}

#[test]
fn a_restore_pauses_in_the_entry_that_commits_it_and_not_if_it_aborts() {
    in_each_mode(&with_methods(&[]), |rig| {
        rig.call(&["at 1 emit t due"]);
        let upload = rig.export();
        rig.operate(1, restore(&upload, true));
        rig.operate(1, Abort);
        assert_eq!(rig.status().pause, Pause::Never);

        rig.operate(2, restore(&upload, true));
        rig.restart();
        rig.operate(2, Commit);
        assert_paused(rig);
        rig.restart();
        assert_paused(rig);
        rig.done(RESUME);
        assert_eq!(rig.fire(LATER), ["t due"]);
    });
}

#[test]
fn a_state_that_was_saved_during_a_pause_pauses_only_a_new_fsm() {
    let mut source = Rig::running(&with_methods(&[]), None);
    // The store in memory identifies a file by its position, which must differ from those of the new fsm.
    for _ in 0..20 {
        source.call(&["at 1 emit t due"]);
    }
    source.done(PAUSE);
    let upload = source.export();

    let mut new = Rig::empty(WorkerOptions::default());
    new.monotonic = Some(0);
    source.snapshots.copy_to(&new.snapshots);
    new.snapshots.add_image(&upload);
    new.operate(1, restore(&upload, false));
    new.operate(1, Commit);
    assert_paused(&mut new);

    source.done(RESUME);
    source.operate(1, restore(&upload, false));
    source.operate(1, Commit);
    assert!(!source.status().pause.is_paused());
}

#[test]
fn a_replay_with_another_plugin_leaves_out_what_a_pause_refused() {
    in_each_mode(&with_methods(&[]), |rig| {
        rig.call(&["at 1 add n 10"]);
        rig.done(PAUSE);
        assert_paused(rig);
        rig.done(RESUME);
        rig.call(&["add n 1"]);
        rig.fire(LATER);

        let (comparison, _) = rerun(rig, "none");
        assert_eq!((comparison.commands, comparison.differences), (2, 0));
    });
}
