//! Tests that overdue timers fire in order of due time, including timers that other timers set.

use coracle_proto::EntryKind;

use super::methods::{LATER, in_each_mode, with_methods};
use super::rig::Rig;
use crate::fsm::options::MAX_FIRED_TIMERS;
use crate::payload::{Body, encode_host};

const MS: u64 = 1_000_000;
const SECOND: u64 = 1000 * MS;

/// Sets a timer at the given offset from [`LATER`].
fn set(rig: &mut Rig, after: u64, command: &str) {
    rig.call(&[&format!("at {} {command}", LATER + after)]);
}

fn charges_until_a_close(rig: &mut Rig, close: u64) {
    set(rig, SECOND, &format!("emit t charge,every {SECOND}"));
    set(rig, close, "emit t close");
}

#[test]
fn a_charge_each_second_and_a_close_at_five_and_a_half_give_five_charges() {
    in_each_mode(&with_methods(&[]), |rig| {
        charges_until_a_close(rig, 5500 * MS);
        let fired = rig.fire_in_order(LATER + 6500 * MS, 0);
        assert_eq!(fired[..5], ["t charge"; 5]);
        assert_eq!(fired[5..], ["t close", "t charge"]);
        assert_eq!(rig.timers().next, Some(LATER + 7 * SECOND));
        rig.assert_repeatable();
    });
}

#[test]
fn the_entries_of_older_logs_fire_as_they_did() {
    in_each_mode(&with_methods(&[]), |rig| {
        charges_until_a_close(rig, 5500 * MS);
        assert_eq!(rig.fire(LATER + 6500 * MS), ["t charge", "t close"]);
    });
}

#[test]
fn the_order_holds_over_several_entries_and_a_restart() {
    let rig = &mut Rig::running(&with_methods(&[]), Some(0));
    let charges = MAX_FIRED_TIMERS as u64 + 3;
    set(rig, SECOND, &format!("add n 1,every {SECOND}"));
    set(rig, charges * SECOND + MS, "trap");
    rig.fire_in_order(LATER + 9000 * SECOND, 0);
    rig.checkpoint();
    rig.restart();
    rig.fire_in_order(LATER + 9999 * SECOND, 0);
    assert_eq!(rig.ask("get n"), charges.to_string());
}

#[test]
fn one_that_is_set_on_the_way_can_be_cancelled_on_the_way_and_comes_behind_its_equals() {
    in_each_mode(&with_methods(&[]), |rig| {
        let at = |after, name| format!("at {} emit t {name}", LATER + after * MS);
        set(
            rig,
            MS,
            &[at(3, "gone"), at(4, "second"), at(0, "past")].join(","),
        );
        set(rig, 2 * MS, "cancel emit t gone");
        set(rig, 4 * MS, "emit t first");
        let fired = rig.fire_in_order(LATER + SECOND, 0);
        assert_eq!(fired, ["t past", "t first", "t second"]);
        assert_eq!(rig.timers().pending, 0);
        rig.assert_repeatable();
    });
}

#[test]
fn a_timer_whose_steps_are_too_small_goes_behind_all_that_are_due() {
    for (step, least_step) in [(0, 0), (MS - 1, 0), (5 * MS, 6 * MS)] {
        in_each_mode(&with_methods(&[]), |rig| {
            set(rig, 0, &format!("emit t again,every {step}"));
            set(rig, SECOND, "emit t other");
            let fired = rig.fire_in_order(LATER + 2 * SECOND, least_step);
            assert_eq!(fired, ["t again", "t other"]);
            assert_eq!(rig.timers().next, Some(LATER + 2 * SECOND));
        });
    }
}

#[test]
fn a_step_of_a_millisecond_keeps_its_place_once_it_is_a_millisecond_overdue() {
    for (late, times) in [(2 * MS - 1, 1), (2 * MS, 2)] {
        let rig = &mut Rig::running(&with_methods(&[]), Some(0));
        set(rig, 0, &format!("emit t again,every {MS}"));
        assert_eq!(rig.fire_in_order(LATER + late, 0).len(), times, "{late}");
    }
}

#[test]
fn hooks_and_what_was_set_into_the_past_follow_a_rewind() {
    for (rewind, fired) in [(Body::Rewind, 0), (Body::RewindWithHooks, 3)] {
        let rig = &mut Rig::running(&with_methods(&[]), Some(0));
        let host = |rig: &mut Rig, time, body: &Body| {
            let position = rig.append(EntryKind::Normal, encode_host(time, [0; 32], body));
            rig.apply(position, 1);
        };
        host(
            rig,
            9 * LATER,
            &Body::Activate(with_methods(&[("hooks", "")])),
        );
        rig.call(&["at 1 emit t past;after 1 emit t ahead"]);
        host(rig, LATER, &rewind);
        assert_eq!(rig.fire_in_order(LATER + 1, 0).len(), fired);
        assert_eq!(rig.timers().pending, 4 - fired as u64);
        rig.assert_repeatable();
    }
}
