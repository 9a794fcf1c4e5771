//! Tests that a refusal undoes its own command without affecting other commands.

use coracle_contract::Limits;

use super::methods::{in_each_mode, limited, with_methods};
use super::rig::{Rig, ok, outcome, spec};
use crate::events::Start;
use crate::fsm::MAX_FAILURES;
use crate::payload::Body;
use crate::{Proposal, Run, Sequence};

const ADD: &str = "add n 1";
const UNDONE: &str = "add n 100;emit t lost;after 5 note lost;refuse";

fn run(session: u8, strict: bool, bodies: &[&'static str]) -> Proposal {
    Proposal::Run(Run {
        sequence: Sequence {
            session: [session; 16],
            since: 1,
            first: 0,
            acknowledged: 0,
            strict,
        },
        bodies: bodies.iter().map(|body| (*body).into()).collect(),
        caller: None,
    })
}

#[test]
fn every_mixture_of_endings_leaves_what_its_successes_alone_would() {
    let kinds = [
        "add n 1;emit t x;get n",
        UNDONE,
        "take none",
        "add n 9;trap",
    ];
    in_each_mode(&with_methods(&[]), |rig| {
        let mut sum = 0;
        for mixture in 0..4usize.pow(4) {
            let picked = [0, 2, 4, 6].map(|shift| mixture >> shift & 3);
            let wanted = picked.map(|kind| {
                sum += u64::from(kind == 0);
                [&*sum.to_string(), "no", "?none", "Trap"][kind].to_owned()
            });
            assert_eq!(rig.call(&picked.map(|kind| kinds[kind])), wanted);
            if mixture % 16 == 15 {
                rig.assert_repeatable();
                rig.checkpoint();
            }
        }
        assert_eq!(rig.heard(Start::Index(0)), Ok(vec!["t x".into(); 256]));
        assert_eq!(rig.timers().pending, 0);
    });
}

#[test]
fn commands_around_a_refusal_draw_the_same_numbers_whenever_they_are_repeated() {
    let draw = "draw dice";
    let batch = [
        draw,
        draw,
        "draw dice;refuse",
        draw,
        draw,
        draw,
        "trap",
        draw,
        UNDONE,
        draw,
    ];
    let answers = Rig::running(&with_methods(&[]), None).call(&batch);
    in_each_mode(&with_methods(&[]), |rig| {
        assert_eq!(rig.call(&batch), answers);
        assert_eq!(rig.ask("get dice"), answers[9]);
        let last = rig.call(&[draw, draw, UNDONE, draw, draw]).remove(4);
        assert_eq!(rig.call(&[UNDONE, "get dice"]), ["no", &last]);
        rig.assert_repeatable();
        assert_eq!(rig.ask("get dice"), last);
    });
}

#[test]
fn a_refusal_is_judged_again_if_a_command_before_it_fails_when_it_is_repeated() {
    let spec = limited(Limits {
        command_fuel: 100,
        ..Limits::default()
    });
    in_each_mode(&spec, |rig| {
        rig.call(&["put lock free"]);
        // The first command has enough fuel only while it shares a call with the second.
        let answers = rig.call(&["cas lock free a;burn 150", "cas lock free b", "get lock"]);
        assert_eq!(answers, ["Fuel", "", "b"]);
        rig.assert_repeatable();
    });
}

#[test]
fn refusals_and_waits_are_no_failures_and_traps_still_are() {
    let many = 2 * MAX_FAILURES as usize;
    in_each_mode(&with_methods(&[]), |rig| {
        for (command, answer) in [(UNDONE, "no"), ("add n 1;take none", "?none")] {
            let answers = rig.call(&[vec![command; many], vec!["add m 1;time"]].concat());
            assert_eq!(answers[..many], vec![answer; many]);
            assert_eq!(answers[many], (1000 * rig.status().applied).to_string());
        }
        assert_eq!(rig.status().failures, 0);
        assert_eq!(rig.worker.status().totals.undone, 2 * many as u64);
        let answers = rig.call(&vec!["trap"; many]);
        let trapped = answers.iter().filter(|answer| *answer == "Trap").count();
        assert_eq!(trapped, MAX_FAILURES as usize);
        assert!(answers[many - 1].starts_with("Suspended"), "{answers:?}");
    });
}

#[test]
fn a_batch_is_one_call_unless_something_must_be_undone() {
    let rig = &mut Rig::running(&with_methods(&[]), Some(0));
    let named = [
        ("ann", "who"),
        ("ann", "take none"),
        ("bo", "get none"),
        ("bo", "who"),
    ];
    let answers = rig.named(&named).into_iter().map(outcome);
    let answers: Vec<_> = answers.collect();
    assert_eq!([&answers[0], &answers[3]], [&ok("ann"), &ok("bo")]);
    assert_eq!(rig.machines.calls(), 1);
    rig.assert_repeatable();
}

#[test]
fn no_command_is_called_more_than_a_few_times_however_many_are_undone() {
    let rig = &mut Rig::running(&with_methods(&[]), Some(0));
    rig.call(&[ADD, UNDONE].repeat(200));
    assert!(rig.machines.calls() <= 3 * 400, "{}", rig.machines.calls());
    assert_eq!(rig.ask("get n"), "200");
}

#[test]
fn an_undo_after_a_recent_one_repeats_no_earlier_entry() {
    let rig = &mut Rig::running(&with_methods(&[]), Some(1000));
    rig.call(&[UNDONE]);
    let before = rig.machines.calls();
    for _ in 0..5 {
        rig.call(&[ADD]);
        rig.call(&[UNDONE]);
    }
    assert_eq!(rig.machines.calls() - before, 10);
    assert_eq!(rig.ask("get n"), "5");
}

#[test]
fn an_undo_in_place_and_a_rebuild_lead_to_the_same_outcomes_state_and_chain() {
    let kinds = [
        ADD,
        UNDONE,
        "draw dice",
        "draw dice;refuse",
        "add n 1;take none",
        ADD,
        "trap",
    ];
    // The first replica is not imaged, so it rebuilds its instance for every undo.
    let mut rigs =
        [None, Some(0), Some(1000)].map(|freezes| Rig::running(&with_methods(&[]), freezes));
    for entry in 0..40 {
        let batch =
            Vec::from_iter((0..=entry % 9).map(|at| kinds[(entry * 3 + at * at) % kinds.len()]));
        let [rebuilt, frozen, in_place] = rigs.each_mut().map(|rig| {
            let answers = rig.call(&batch);
            assert_eq!(rig.machines.leak(), None);
            (answers, rig.status().chain, rig.ask("history"))
        });
        assert_eq!([&frozen, &in_place], [&rebuilt; 2], "entry {entry}");
    }
}

#[test]
fn a_strict_session_ends_where_it_does_not_succeed_and_its_neighbours_go_on() {
    let endings = [
        (UNDONE, "no"),
        ("get none", "no"),
        ("take none", "?none"),
        ("on_start", "bad"),
        ("trap", "Trap"),
    ];
    for (command, answer) in endings {
        in_each_mode(&with_methods(&[]), |rig| {
            let bodies = [ADD, command, "emit t x;add n 1"];
            let answers = rig.propose(&[run(1, true, &bodies), run(2, false, &bodies)]);
            assert_eq!(answers, [format!("1 {answer}"), format!("2 {answer} 3")]);
            let again = rig.propose(&[run(1, true, &bodies)]);
            assert_eq!(again, [format!("1* {answer}*")]);
            assert_eq!(rig.heard(Start::Index(0)), Ok(vec!["t x".into()]));
            rig.assert_repeatable();
        });
    }
}

#[test]
fn a_plain_machine_gets_methods_by_an_upgrade_and_keeps_its_state() {
    in_each_mode(&spec(&[]), |rig| {
        rig.call(&[ADD]);
        assert_eq!(rig.status().tables, None);
        rig.done(Body::Activate(with_methods(&[])));
        assert_eq!(rig.call(&[ADD, UNDONE, ADD]), ["2", "no", "3"]);
        rig.assert_repeatable();
    });
}

#[test]
fn a_refusal_of_apply_is_undone_with_or_without_images_and_batches() {
    let kinds = ["add n 1", "del none", "trap"];
    for config in [&[("undo", "")][..], &[("undo", ""), ("caller", "ask")]] {
        in_each_mode(&spec(config), |rig| {
            let mut sum = 0;
            for mixture in 0..3usize.pow(3) {
                let picked = [1, 3, 9].map(|unit| mixture / unit % 3);
                let wanted = picked.map(|kind| {
                    sum += u64::from(kind == 0);
                    [&*sum.to_string(), "no", "Trap"][kind].to_owned()
                });
                assert_eq!(rig.call(&picked.map(|kind| kinds[kind])), wanted);
                assert_eq!(rig.call(&["get none"]), ["no"]);
                if mixture % 3 == 2 {
                    rig.assert_repeatable();
                    rig.checkpoint();
                }
            }
        });
    }
}
