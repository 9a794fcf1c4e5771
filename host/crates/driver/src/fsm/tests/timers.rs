//! Tests that timers fire once, in order and never early, and that a failed timer blocks nothing else.

use coracle_contract::{Digest, FailureClass, Limits, MachineSpec};
use coracle_proto::EntryKind;

use super::methods::{LATER, in_each_mode, limited, with_methods};
use super::rig::{Rig, command, outcome, spec};
use crate::fsm::options::{MAX_FIRED_TIMERS, MAX_UNDONE_TIMERS, TIMER_OVERHEAD};
use crate::payload::{Body, encode_commands};
use crate::task::{Outcome, Progress, Report, Task};

const NOTHING: [&str; 0] = [];

/// Sets a timer at the given offset from [`LATER`].
fn set(rig: &mut Rig, after: u64, command: &str) {
    assert_eq!(
        rig.call(&[&format!("at {} {command}", LATER + after)]),
        [""]
    );
}

/// Returns the worker's last report of the next timer's due time.
fn told(rig: &Rig) -> Option<u64> {
    rig.reports.iter().rev().find_map(|report| match report {
        Report::Progress(Progress::NextTimer(due)) => Some(*due),
        _ => None,
    })?
}

#[test]
fn timers_come_once_by_their_time_and_then_in_the_order_in_which_they_were_set() {
    in_each_mode(&with_methods(&[]), |rig| {
        for (after, name) in [(30, "d"), (20, "c"), (10, "z"), (20, "a")] {
            set(rig, after, &format!("draw dice,emit t {name}"));
        }
        assert_eq!(told(rig), Some(LATER + 10));
        assert_eq!(rig.fire(LATER + 9), NOTHING);
        assert_eq!(rig.fire(LATER + 20), ["t z", "t c", "t a"]);
        assert_eq!(rig.fire(LATER + 20), NOTHING);
        assert_eq!(told(rig), Some(LATER + 30));
        rig.assert_repeatable();
        assert_eq!(rig.fire(LATER + 99), ["t d"]);
        assert_eq!(told(rig), None);
    });
}

#[test]
fn a_timer_is_moved_or_cancelled_also_by_one_that_fires_just_before_it() {
    in_each_mode(&with_methods(&[]), |rig| {
        for name in ["moved", "cancelled", "put off", "called off", "stays"] {
            set(rig, 10, &format!("emit t {name}"));
        }
        set(rig, 50, "emit t moved");
        rig.call(&["cancel emit t cancelled", "cancel emit t stays;refuse"]);
        set(rig, 5, "cancel emit t called off,after 1 emit t put off");
        assert_eq!(rig.fire(LATER + 10), ["t stays"]);
        assert_eq!(rig.fire(LATER + 50), ["t put off", "t moved"]);
        assert_eq!(rig.timers().pending, 0);
        rig.assert_repeatable();
    });
}

#[test]
fn a_timer_that_sets_itself_again_at_once_comes_once_an_entry_and_overtakes_nobody() {
    in_each_mode(&with_methods(&[]), |rig| {
        set(rig, 0, "emit t again,again 0");
        set(rig, 1, "emit t other");
        assert_eq!(rig.fire(LATER + 1), ["t again", "t other"]);
        rig.take_reports();
        assert_eq!(rig.fire(LATER + 1), ["t again"]);
        assert_eq!(told(rig), Some(LATER + 1));
        let past = [command("at 2 emit t b;at 1 emit t a", None)];
        rig.append(
            EntryKind::Normal,
            encode_commands(LATER + 2, [0; 32], &past),
        );
        assert_eq!(rig.fire(LATER + 2), ["t again", "t a", "t b"]);
    });
}

#[test]
fn a_timer_that_refuses_is_undone_and_used_up_and_shows() {
    in_each_mode(&with_methods(&[]), |rig| {
        set(rig, 1, "add n 1");
        set(rig, 2, "add n 9,emit t lost,again 0,refuse");
        set(rig, 3, "take none");
        set(rig, 4, "add n 1,emit t last");
        assert_eq!(rig.fire(LATER + 9), ["t last"]);
        let timers = rig.timers();
        assert_eq!((timers.pending, timers.dormant, timers.failed), (0, 0, 2));
        let failures = timers
            .failures
            .iter()
            .map(|failure| (&*failure.method, failure.due - LATER));
        assert_eq!(failures.collect::<Vec<_>>(), [("add", 2), ("take", 3)]);
        assert_eq!(rig.ask("get n"), "2");
        rig.assert_repeatable();
    });
}

#[test]
fn a_worker_that_waits_for_disk_space_still_lists_its_timers_for_an_upgrade() {
    in_each_mode(&with_methods(&[]), |rig| {
        set(rig, 1, "emit t pending");
        rig.snapshots.set_full(true);
        let position = rig.append_host(&Body::Checkpoint);
        rig.apply(position, 1);

        assert_eq!(rig.worker.timers(None, 1), None);
        let commands = Vec::from_iter(
            rig.worker
                .all_timers()
                .into_iter()
                .map(|timer| timer.command),
        );
        assert_eq!(commands, ["emit t pending"]);
    });
}

#[test]
fn a_timer_that_traps_or_is_gone_lies_dormant_until_an_upgrade() {
    for how in ["trap", "gone"] {
        in_each_mode(&with_methods(&[("frail", how)]), |rig| {
            set(rig, 1, "emit t before");
            set(rig, 2, "add n 1,frail,emit t mended");
            set(rig, 3, "frail,emit t cancelled");
            set(rig, 4, "emit t behind");
            let heard = [(); 4].map(|()| rig.fire(LATER + 9)).concat();
            assert_eq!(heard, ["t before", "t behind"]);
            rig.assert_repeatable();
            rig.checkpoint();
            rig.restart();
            let refusing = with_methods(&[("restore", "refuse")]);
            assert_ne!(outcome(rig.host(Body::Activate(refusing))), Outcome::Done);
            let timers = rig.timers();
            assert_eq!((timers.next, timers.dormant, timers.failed), (None, 2, 2));

            rig.call(&["cancel frail,emit t cancelled"]);
            rig.done(Body::Activate(with_methods(&[])));
            assert_eq!((told(rig), rig.timers().failed), (Some(LATER + 2), 0));
            assert_eq!(rig.fire(LATER + 9), ["t mended"]);
            assert_eq!(rig.ask("get n"), "1");
        });
    }
}

#[test]
fn a_plugin_answers_for_the_timers_that_it_makes_dormant_and_not_for_those_that_were() {
    for how in ["trap", "gone"] {
        let frail = with_methods(&[("frail", how)]);
        in_each_mode(&frail, |rig| {
            let counts = |rig: &Rig| {
                let totals = rig.worker.status().totals;
                (totals.made_dormant, totals.dormant_due)
            };
            set(rig, 1, "frail,note old");
            set(rig, 20, "frail,note new");
            rig.fire(LATER + 9);
            let plugin = Digest([2; 32]);
            rig.done(Body::Activate(MachineSpec {
                plugin,
                ..frail.clone()
            }));
            rig.fire(LATER + 10);
            assert_eq!((rig.timers().dormant, counts(rig)), (1, (0, 0)));
            rig.fire(LATER + 20);
            assert_eq!((rig.timers().dormant, counts(rig)), (2, (1, 0)));

            let traps = rig.worker.published().traps();
            let last = traps.last().map(|trap| trap.due);
            assert_eq!(last, (how == "trap").then_some(LATER + 20));

            // Restart from the upgrade's snapshot, and then from a later snapshot.
            for _ in 0..2 {
                rig.restart();
                assert_eq!(counts(rig), (1, 0));
                rig.checkpoint();
            }
        });
    }
}

#[test]
fn a_command_fails_if_its_timers_have_no_room_and_new_limits_revive_a_timer_that_did() {
    let room = |timers: u64| {
        limited(Limits {
            timer_bytes: timers * (TIMER_OVERHEAD + "note a".len() as u64),
            ..Limits::default()
        })
    };
    in_each_mode(&room(2), |rig| {
        let at = |name: &str| format!("at {} note {name};add n 1", 9 * LATER);
        let batch = [
            &at("a"),
            &at("b"),
            &at("c"),
            &at("a"),
            "cancel note b",
            &at("d"),
        ];
        assert_eq!(rig.call(&batch), ["1", "2", "Memory", "3", "", "4"]);
        rig.assert_repeatable();

        // A table that is above its limit may shrink and change, but not grow.
        rig.done(Body::Activate(room(1)));
        assert_eq!(rig.call(&[&at("a"), &at("e")]), ["5", "Memory"]);

        rig.done(Body::Activate(room(4)));
        set(rig, 0, "after 1 note x,after 1 note y,after 1 note z");
        rig.fire(LATER);
        let timers = rig.timers();
        assert_eq!((timers.pending, timers.dormant), (2, 1));
        assert_eq!(
            timers.failures[0].outcome,
            Outcome::Failed(FailureClass::Memory)
        );
        rig.done(Body::Activate(room(5)));
        rig.fire(LATER);
        assert_eq!((rig.timers().pending, rig.timers().dormant), (5, 0));
        rig.assert_repeatable();
    });
}

#[test]
fn one_entry_fires_only_so_many() {
    let fuel = format!("burn {}", Limits::default().command_fuel / 2);
    for (step, most) in [
        ("due", MAX_FIRED_TIMERS),
        ("refuse", MAX_UNDONE_TIMERS as usize),
        (&fuel, 2),
    ] {
        let rig = &mut Rig::running(&with_methods(&[]), Some(0));
        let timers = (0..most + 3).map(|number| format!("at 1 note {number},{step}"));
        rig.call(&[&timers.collect::<Vec<_>>().join(";")]);
        rig.fire(LATER);
        assert_eq!(rig.timers().pending, 3, "{step}");
    }
}

#[test]
fn timers_outlast_a_snapshot_an_upgrade_and_a_sleep() {
    in_each_mode(&with_methods(&[]), |rig| {
        set(rig, 1, "emit t b");
        set(rig, 1, "emit t a");
        rig.checkpoint();
        rig.reports
            .retain(|report| matches!(report, Report::Progress(Progress::Checkpointed(_))));
        rig.restart();
        assert_eq!(told(rig), Some(LATER + 1));
        rig.done(Body::Activate(with_methods(&[("version", "2")])));
        set(rig, 1, "emit t c");
        rig.checkpoint();
        rig.tell(Task::Sleep);
        assert_eq!(rig.fire(LATER + 1), ["t b", "t a", "t c"]);
    });
}

#[test]
fn a_restore_brings_the_timers_of_its_file_if_the_fsm_can_have_them() {
    in_each_mode(&with_methods(&[]), |rig| {
        set(rig, 1, "emit t saved");
        let saved = rig.export();
        assert_eq!(rig.fire(LATER + 1), ["t saved"]);
        set(rig, 2, "emit t later");
        assert_eq!(rig.restore(&saved), Outcome::Done);
        assert_eq!(rig.fire(LATER + 9), ["t saved"]);
        rig.assert_repeatable();

        let small = limited(Limits {
            timer_bytes: 1,
            ..Limits::default()
        });
        for unfit in [small, spec(&[])] {
            rig.done(Body::Activate(unfit));
            let refused = rig.restore(&saved);
            assert!(
                matches!(refused, Outcome::HostEntryFailed { .. }),
                "{refused:?}"
            );
        }
    });
}

#[test]
fn a_plugin_without_methods_is_refused_while_there_are_timers() {
    in_each_mode(&with_methods(&[]), |rig| {
        set(rig, 1, "add n 1");
        let Outcome::HostEntryFailed { message, .. } = outcome(rig.host(Body::Activate(spec(&[]))))
        else {
            panic!("it is upgraded");
        };
        assert!(String::from_utf8_lossy(&message).contains("has 1 timers"));
        rig.fire(LATER + 1);
        rig.done(Body::Activate(spec(&[])));
        assert_eq!(rig.status().tables, None);
        assert_eq!(rig.call(&["add n 1"]), ["2"]);
        rig.assert_repeatable();
    });
}

#[test]
fn the_timers_of_an_entry_that_is_skipped_lie_dormant() {
    in_each_mode(&with_methods(&[]), |rig| {
        set(rig, 1, "host-fault");
        let founders = Vec::new();
        rig.call(&["at 1 host-fault"]);
        let position = rig.append_host(&Body::Timers { founders });
        rig.apply(position, 0);
        let index = rig.status().stuck.expect("it stands still");
        let skip = rig.append_host(&Body::Skip { index });
        rig.apply(skip, 0);
        assert_eq!((rig.timers().pending, rig.timers().dormant), (0, 1));
        assert_eq!(rig.call(&["add n 1"]), ["1"]);
    });
}
