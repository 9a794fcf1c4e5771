//! Tests that an added timer leaves equal timers alone, and that setting or cancelling a timer affects all of them.

use coracle_contract::Limits;

use super::methods::{LATER, in_each_mode, limited, with_methods};
use super::rig::Rig;
use crate::fsm::options::TIMER_OVERHEAD;
use crate::payload::Body;

fn also(command: &str) -> String {
    format!("also {LATER} {command}")
}

#[test]
fn every_added_timer_fires() {
    in_each_mode(&with_methods(&[]), |rig| {
        let add = also("add n 1");
        let (twice, undone) = (format!("{add};{add}"), format!("{add};refuse"));
        rig.call(&[&add, &twice, &undone, &add]);
        rig.call(&[&add]);
        rig.assert_repeatable();
        rig.done(Body::Checkpoint);
        rig.restart();
        rig.call(&[&undone, &twice]);
        assert_eq!(rig.timers().pending, 7);
        while rig.timers().pending > 0 {
            rig.fire(2 * LATER);
        }
        assert_eq!(rig.call(&["get n"]), ["7"]);
    });
}

#[test]
fn the_pending_timers_match_a_count_after_any_three_commands() {
    let (add, set) = (also("note a"), format!("at {LATER} note a"));
    let undone = "cancel note a;refuse";
    let (mut rig, mut count) = (Rig::running(&with_methods(&[]), Some(1000)), 0);
    rig.call(&[&also("note a b")]);
    for mixture in 0..5usize.pow(3) {
        let picked = [1, 5, 25].map(|unit| mixture / unit % 5);
        for kind in picked {
            count = [count + 1, count + 1, 1, 0, count][kind];
        }
        rig.call(&picked.map(|kind| [&*add, &add, &set, "cancel note a", undone][kind]));
        assert_eq!(rig.timers().pending, count + 1, "{picked:?}");
    }
}

#[test]
fn a_timer_cancels_the_equal_timers_that_are_due_with_it() {
    let mut rig = Rig::running(&with_methods(&[]), None);
    let cancels = format!("at {} cancel add n 1", LATER - 1);
    rig.call(&[&also("add n 1"), &also("add n 1"), &cancels]);
    rig.fire(2 * LATER);
    assert_eq!(rig.timers().pending, 0);
    assert_eq!(rig.call(&["get n"]), ["no"]);
}

#[test]
fn equal_timers_take_equal_space() {
    let limits = Limits {
        timer_bytes: 2 * (TIMER_OVERHEAD + "note a".len() as u64),
        ..Limits::default()
    };
    let mut rig = Rig::running(&limited(limits), None);
    for _ in 0..3 {
        rig.call(&[&also("note a")]);
    }
    assert_eq!(rig.timers().pending, 2);
}

#[test]
fn a_start_neither_repeats_nor_postpones_nor_erases_a_timer() {
    let mut rig = Rig::running(&with_methods(&[("hooks", "")]), None);
    rig.monotonic = Some(0);
    rig.fire(LATER);
    let start = |rig: &mut Rig, steps: &str| {
        rig.call(&[&format!("at 1 on_start x,{steps}")]);
        rig.fire(2 * LATER);
        rig.timers()
    };
    let far = 10 * LATER;
    let first = start(&mut rig, &format!("also {far} note a,also 0 refuse"));
    assert_eq!(first.pending, 2);
    rig.fire(2 * LATER);
    let before = rig.timers();
    assert_eq!((before.pending, before.refused), (1, 1));

    let later = format!("also {} note a", 2 * far);
    assert_eq!(start(&mut rig, &format!("{later},also 0 refuse")), before);

    let moved = start(&mut rig, &format!("cancel note a,{later}"));
    assert!(moved.pending == 1 && moved.next > before.next);

    // A timer that has run earlier in the same entry no longer exists.
    rig.call(&["at 1 note b"]);
    assert_eq!(start(&mut rig, &format!("also {far} note b")).pending, 2);
    rig.assert_repeatable();
}
