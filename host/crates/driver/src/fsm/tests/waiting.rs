//! Tests the attempts of a waiting command. Only the last attempt stores "not yet" under the idempotency key.

use super::methods::{in_each_mode, with_methods};
use super::rig::command;
use crate::Proposal;

fn tentative() -> Proposal {
    Proposal::Tentative(command("take jobs", Some("key")))
}

fn last() -> Proposal {
    Proposal::Command(command("take jobs", Some("key")))
}

fn push() -> Proposal {
    Proposal::Command(command("add jobs 5", None))
}

#[test]
fn a_tentative_command_is_tried_until_it_succeeds_and_then_never_again() {
    in_each_mode(&with_methods(&[]), |rig| {
        assert_eq!(rig.propose(&[tentative()]), ["?jobs"]);
        assert_eq!(rig.propose(&[tentative(), push()]), ["?jobs", "5"]);
        assert_eq!(rig.propose(&[tentative(), tentative()]), ["4", "4*"]);
        assert_eq!(rig.propose(&[last(), tentative()]), ["4*", "4*"]);
        rig.assert_repeatable();
    });
}

#[test]
fn no_try_succeeds_behind_the_final_refusal() {
    for tries in [
        vec![last()],
        vec![tentative(), last()],
        vec![last(), tentative()],
    ] {
        in_each_mode(&with_methods(&[]), |rig| {
            assert_eq!(rig.propose(&tries), ["?jobs", "?jobs*"][..tries.len()]);
            rig.checkpoint();
            rig.restart();
            assert_eq!(rig.propose(&[push(), tentative()]), ["5", "?jobs*"]);
        });
    }
}

/// A node treats a replayed "not yet" as final, and returns it to the client.
#[test]
fn two_tentative_tries_in_one_batch_are_no_final_refusal() {
    in_each_mode(&with_methods(&[]), |rig| {
        assert_eq!(rig.propose(&[tentative(), tentative()]), ["?jobs", "?jobs"]);
        assert_eq!(rig.propose(&[push(), tentative()]), ["5", "4"]);
        rig.assert_repeatable();
    });
}

#[test]
fn any_other_refusal_of_a_tentative_command_is_final() {
    in_each_mode(&with_methods(&[]), |rig| {
        let get = || Proposal::Tentative(command("get jobs", Some("key")));
        assert_eq!(rig.propose(&[get()]), ["no"]);
        assert_eq!(rig.propose(&[push(), get()]), ["5", "no*"]);
    });
}
