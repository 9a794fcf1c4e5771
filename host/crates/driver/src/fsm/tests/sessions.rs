//! Tests sessions: ordering, retries, and the retention of outcomes.

use bytes::Bytes;
use coracle_proto::EntryKind;

use super::rig::{Rig, command};
use crate::fsm::{MAX_FAILURES, MAX_SESSIONS};
use crate::payload::encode_proposals;
use crate::task::{Answer, Outcome};
use crate::{Proposal, Run, Sequence};

const ADD: &str = "add n 1";

fn at(session: u128, first: u64) -> Sequence {
    Sequence {
        session: session.to_le_bytes(),
        since: 1,
        first,
        acknowledged: 0,
        strict: false,
    }
}

fn run(sequence: Sequence, bodies: &[&str]) -> Proposal {
    let bodies = bodies
        .iter()
        .map(|body| Bytes::copy_from_slice(body.as_bytes()))
        .collect();
    Proposal::Run(Run {
        sequence,
        bodies,
        caller: None,
    })
}

/// Formats replies, abbreviating long replies as `long`. An asterisk marks a replayed outcome.
fn shown(answer: &Answer) -> String {
    match answer {
        Answer::Run { answers, .. } => answers.iter().map(shown).collect::<Vec<_>>().join(" "),
        Answer::Applied {
            outcome, replayed, ..
        } => {
            let word = match outcome {
                Outcome::Ok(reply) if reply.len() > 9 => "long".into(),
                Outcome::Ok(reply) => String::from_utf8_lossy(reply),
                _ => "no".into(),
            };
            format!("{word}{}", if *replayed { "*" } else { "" })
        }
        Answer::Forgotten { .. } => "forgotten".into(),
        Answer::NotApplied(why) => format!("{why:?}"),
        other => panic!("{other:?}"),
    }
}

fn entry(rig: &mut Rig, proposals: &[Proposal]) -> Vec<String> {
    let position = rig.append(EntryKind::Normal, encode_proposals(0, [0; 32], proposals));
    rig.apply(position, proposals.len())
        .iter()
        .map(shown)
        .collect()
}

fn send(rig: &mut Rig, sequence: Sequence, bodies: &[&str]) -> String {
    entry(rig, &[run(sequence, bodies)]).remove(0)
}

#[test]
fn a_gap_is_refused_and_an_overlap_is_applied_once_also_behind_a_snapshot() {
    let rig = &mut Rig::created(&[]);
    assert_eq!(send(rig, at(1, 1), &[ADD]), "OutOfOrder");
    assert_eq!(send(rig, at(1, 0), &[ADD; 2]), "1 2");
    rig.checkpoint();
    rig.restart();
    assert_eq!(send(rig, at(1, 3), &[ADD]), "OutOfOrder");
    assert_eq!(
        send(
            rig,
            Sequence {
                acknowledged: 1,
                ..at(1, 1)
            },
            &[ADD; 2]
        ),
        "2* 3"
    );
    assert_eq!(send(rig, at(1, 0), &[ADD; 4]), "forgotten 2* 3* 4");
    assert_eq!(send(rig, at(1, u64::MAX), &[ADD; 2]), "OutOfOrder");
    assert_eq!(rig.ask("get n"), "4");
}

#[test]
fn runs_and_single_commands_share_an_entry_and_each_gets_its_own_answer() {
    let rig = &mut Rig::created(&[]);
    let single = Proposal::Command(command(ADD, Some("key")));
    let all = [
        run(at(1, 0), &[ADD, "trap", ADD]),
        single,
        run(at(1, 0), &[ADD]),
        run(at(2, 0), &[ADD]),
    ];
    assert_eq!(entry(rig, &all), ["1 no 2", "3", "OutOfOrder", "4"]);
    assert_eq!(rig.ask("history"), rig.history());
}

#[test]
fn a_strict_session_ends_with_its_first_failure_and_its_neighbour_goes_on() {
    for failing in ["get nothing", "trap", &"x".repeat(2 << 20)] {
        let rig = &mut Rig::created(&[]);
        let strict = |first| Sequence {
            strict: true,
            ..at(1, first)
        };
        let answers = entry(
            rig,
            &[run(strict(0), &[ADD, failing, ADD]), run(at(2, 0), &[ADD])],
        );
        assert!(
            answers[0].starts_with("1 ") && answers[1] == "2",
            "{answers:?}"
        );
        assert_eq!(rig.ask("history"), rig.history());
        rig.checkpoint();
        rig.restart();
        for first in [2, 3] {
            assert_eq!(send(rig, strict(first), &[ADD]), "SessionEnded");
        }
        assert_eq!(
            send(rig, strict(0), &[ADD, failing, ADD]).replace('*', ""),
            answers[0]
        );
        assert_eq!(rig.ask("get n"), "2");
    }
}

#[test]
fn a_session_that_had_to_make_room_never_begins_again() {
    let rig = &mut Rig::created(&[]);
    assert_eq!(send(rig, at(0, 0), &[ADD]), "1");
    let others: Vec<_> = (1..=MAX_SESSIONS as u128)
        .map(|id| run(at(id, 0), &["get n"]))
        .collect();
    entry(rig, &others);
    rig.checkpoint();
    rig.restart();
    assert_eq!(send(rig, at(0, 0), &[ADD]), "SessionEnded");
    assert_eq!(send(rig, at(1, 1), &[ADD]), "2");
    let since = rig.status().applied;
    assert_eq!(
        send(
            rig,
            Sequence {
                since,
                ..at(u128::MAX, 0)
            },
            &[ADD]
        ),
        "3"
    );
}

#[test]
fn large_replies_end_a_run_early_and_are_forgotten_before_their_session_is() {
    let rig = &mut Rig::created(&[]);
    rig.commands(&[&format!("put large {}", "x".repeat(1_000_000))]);
    let strict = |first| Sequence {
        strict: true,
        ..at(1, first)
    };
    for round in 0..5 {
        assert_eq!(
            send(rig, strict(5 * round), &["get large"; 9]),
            ["long"; 5].join(" ")
        );
    }
    assert!(rig.worker.remembered_bytes() < 17 << 20);
    assert_eq!(send(rig, strict(0), &["get large"]), "forgotten");
    assert_eq!(
        send(rig, strict(15), &["get large"; 20]),
        ["long*"; 5].join(" ")
    );
    assert_eq!(send(rig, strict(25), &[ADD]), "1");
}

#[test]
fn a_command_that_meets_a_suspended_fsm_keeps_its_turn() {
    let rig = &mut Rig::created(&[]);
    let mut bodies = vec!["trap"; MAX_FAILURES as usize];
    bodies.push(ADD);
    assert_eq!(
        send(rig, at(1, 0), &bodies),
        ["no"; MAX_FAILURES as usize].join(" ")
    );
    let next = at(1, MAX_FAILURES.into());
    assert!(send(rig, next, &[ADD]).starts_with("Suspended"));
    rig.checkpoint();
    assert_eq!(send(rig, next, &[ADD]), "1");
}
