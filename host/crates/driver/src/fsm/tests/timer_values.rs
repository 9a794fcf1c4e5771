//! Timers with equal arguments are one timer, if both the plugin and the fsm's contract say so.

use coracle_contract::MachineSpec;
use coracle_contract::timer_values::CONTRACT;

use super::methods::{LATER, in_each_mode, with_methods};
use super::rig::{Rig, outcome};
use crate::payload::Body;
use crate::task::Outcome;

fn taking(format: &str, by_value: bool, contract: &str) -> MachineSpec {
    let params = format!(r#"[{{"name":"a","type":{{"format":"{format}"}}}}]"#);
    let methods = format!(r#"[{{"name":"note","kind":"timer","params":{params}}}]"#);
    let schema = format!(r#"{{"methods":{methods},"timers_by_value":{by_value}}}"#);
    MachineSpec {
        contract: contract.into(),
        ..with_methods(&[("schema", &schema)])
    }
}

fn set(number: &str) -> String {
    format!(r#"at {LATER} note {{"a":{number}}}"#)
}

fn cancel(number: &str) -> String {
    format!(r#"cancel note {{"a":{number}}}"#)
}

fn pending_after(rig: &mut Rig, commands: &[&str]) -> u64 {
    rig.call(commands);
    rig.timers().pending
}

#[test]
fn an_equal_timer_is_replaced_within_an_entry_and_after_a_restart() {
    in_each_mode(&taking("decimal", true, CONTRACT), |rig| {
        assert_eq!(
            pending_after(rig, &[&set("1.5"), &set("1.50"), &set("2")]),
            2
        );
        // The refusal undoes the first call, and splits the batch into several calls.
        assert_eq!(
            pending_after(rig, &[&set("1.500"), "refuse", &set("15e-1")]),
            2
        );
        rig.assert_repeatable();
        rig.done(Body::Checkpoint);
        rig.restart();
        assert_eq!(pending_after(rig, &[&cancel("1.5")]), 1);
    });
}

#[test]
fn a_rebuilt_plugin_cancels_its_own_and_its_predecessor_s_equal_timers() {
    in_each_mode(&taking("decimal", true, CONTRACT), |rig| {
        let add = |number| set(number).replacen("at", "also", 1);
        assert_eq!(pending_after(rig, &[&set("1.5"), &add("1.50")]), 2);
        assert_eq!(
            pending_after(rig, &[&add("1.5"), &add("1.50"), &add("2")]),
            5
        );
        assert_eq!(pending_after(rig, &[&cancel("15e-1")]), 1);
    });
}

#[test]
fn a_timer_can_move_an_equal_timer() {
    let mut rig = Rig::running(&taking("decimal", true, CONTRACT), None);
    let moves = format!(r#"at {} at {} note {{"a":1.0}}"#, LATER - 1, 2 * LATER);
    assert_eq!(pending_after(&mut rig, &[&moves, &set("1")]), 2);
    rig.fire(LATER - 1);
    assert_eq!(
        (rig.timers().pending, rig.timers().next),
        (1, Some(2 * LATER))
    );
}

#[test]
fn earlier_plugins_and_contracts_compare_bytes_until_an_upgrade() {
    for old in [
        taking("decimal", false, CONTRACT),
        taking("decimal", true, "0.1.0"),
        taking("other", true, CONTRACT),
    ] {
        let mut rig = Rig::running(&old, None);
        assert_eq!(
            pending_after(&mut rig, &[&set("1.5"), &set("1.50"), &cancel("1.500")]),
            2
        );
        rig.done(Body::Activate(taking("decimal", true, CONTRACT)));
        assert_eq!(pending_after(&mut rig, &[&cancel("1.500")]), 0);
    }
}

#[test]
fn an_upgrade_that_would_misread_a_duration_is_refused() {
    let mut rig = Rig::running(&taking("nanoseconds", false, "0.1.0"), None);
    let spec = taking("seconds", true, CONTRACT);
    let schema = rig.context.machines.schema(&spec).unwrap();
    assert_eq!(rig.worker.misread_duration(&spec, schema.as_deref()), None);
    rig.call(&[&set("5000")]);
    let foreseen = rig.worker.misread_duration(&spec, schema.as_deref());
    assert!(foreseen.unwrap().contains("`note`"));
    let upgrade = Body::Activate(spec);
    assert_ne!(outcome(rig.host(upgrade.clone())), Outcome::Done);
    assert_eq!(pending_after(&mut rig, &[&cancel("5000")]), 0);
    rig.done(upgrade);
}
