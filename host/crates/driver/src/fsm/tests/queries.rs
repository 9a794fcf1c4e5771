use coracle_contract::{Digest, FailureClass, Reply};
use coracle_proto::{EntryKind, Instant};

use super::rig::{Rig, ok, spec};
use crate::fsm::{Clocks, QueryError, WorkerOptions, WorkerState};
use crate::payload::{Body, encode_host};
use crate::task::Outcome;

#[test]
fn a_reader_sees_what_the_live_instance_does_and_leaves_it_alone() {
    let mut rig = Rig::created(&[]);
    for round in 0..5 {
        rig.keyed(&[
            ("append a 1", Some("k")),
            ("trap", None),
            ("append a 2", None),
        ]);
        let before = rig.history();

        let (index, _) = rig.query("get a").expect("works");

        assert_eq!(index, rig.status().applied);
        assert_eq!(rig.ask("history"), before, "round {round}");
        assert_eq!(rig.history(), before);
        if round == 2 {
            rig.checkpoint();
        }
    }
    assert_eq!(rig.reader.status().differences, 0);
    assert_eq!(rig.reader.status().starts, 2);
}

#[test]
fn no_query_sees_what_another_has_written() {
    let rigs = [
        Rig::created(&[("undo", "")]),
        Rig::imaged(0, &[]),
        Rig::imaged(1000, &[]),
        Rig::imaged(1000, &[]),
    ];
    for (number, mut rig) in rigs.into_iter().enumerate() {
        rig.commands(&["put a 1"]);
        if number == 3 {
            // The reader gets no image, as when the fsm sleeps.
            let guest = rig.worker.applier().guest_mut();
            guest.unload();
            guest.publish(guest.published().applied(), WorkerState::Running);
            assert!(!rig.worker.published().has_image());
        }
        for _ in 0..3 {
            rig.ask("spoil a");
            let same_batch = rig
                .reader
                .query_too(Clocks::default(), [0; 32], 0, b"get a", None);
            assert_eq!(same_batch.expect("works").1, Reply::Ok(b"1"[..].into()));
        }
        assert_eq!(rig.machines.leak(), None);
        // Only a logical fsm needs an instance for each query.
        assert_eq!(rig.reader.status().starts, if number == 0 { 6 } else { 1 });
    }
}

#[test]
fn a_query_draws_from_the_seed_that_it_is_given() {
    let mut rig = Rig::imaged(1000, &[]);
    for seed in [[1; 32], [2; 32]] {
        let (_, reply) = rig
            .reader
            .query(Clocks::default(), seed, 0, b"random", None)
            .expect("works");
        assert_eq!(reply, Reply::Ok(Digest(seed).to_string().into()));
    }
}

#[test]
fn no_command_is_repeated_on_what_a_query_has_written() {
    for freeze_entries in [0, 1000] {
        let mut rig = Rig::imaged(freeze_entries, &[]);
        for expected in ["1", "11", "111"] {
            rig.commands(&["append a 1"]);
            assert_eq!(rig.ask("get a"), expected);
            rig.ask("spoil a");
        }
    }
}

#[test]
fn a_query_sees_the_clock_of_its_node_and_no_time_before_the_last_entry() {
    for mut rig in [Rig::created(&[]), Rig::imaged(1, &[])] {
        rig.commands(&["put a 1"]);
        for (wall, seen) in [(9000, "9000"), (1999, "2000"), (2001, "2001")] {
            rig.wall = wall;
            assert_eq!(rig.ask("time"), seen);
        }
    }
}

#[test]
fn time_that_was_brought_back_stays_so_for_commands_queries_and_restarts() {
    for mut rig in [Rig::created(&[]), Rig::imaged(1, &[])] {
        let payload = |time, entry| encode_host(time, [0; 32], &entry);
        let ahead = rig.append(EntryKind::Normal, payload(1 << 60, Body::Checkpoint));
        rig.apply(ahead, 1);
        assert_eq!(rig.ask("time"), (1_u64 << 60).to_string());
        let back = rig.append(EntryKind::Normal, payload(7, Body::Rewind));
        rig.apply(back, 1);
        rig.wall = 0;
        assert_eq!(rig.ask("time"), "7");
        rig.restart();
        assert_eq!(rig.ask("time"), "7");
        assert_eq!(rig.outcomes(&["time"]), [ok("4000")]);
    }
}

#[test]
fn the_clock_of_a_query_reaches_no_command() {
    let (mut asked, mut alone) = (Rig::created(&[]), Rig::created(&[]));
    asked.wall = u64::MAX;
    asked.ask("time");

    assert_eq!(asked.commands(&["time"]), alone.commands(&["time"]));
    assert_eq!(asked.ask("history"), alone.history());
}

#[test]
fn a_query_asks_for_no_more_than_is_applied() {
    let mut rig = Rig::created(&[]);
    assert_eq!(
        rig.query_at(Instant(0), 5, "len"),
        Err(QueryError::Behind {
            applied: 1,
            wanted: 5
        })
    );
}

#[test]
fn a_query_without_a_state_machine_is_refused_with_the_reason() {
    let mut rig = Rig::empty(WorkerOptions::default());
    assert!(matches!(
        rig.query("len"),
        Err(QueryError::Unavailable { .. })
    ));
    rig.host(Body::Create(spec(&[("init", "trap")])));
    assert!(matches!(
        rig.query("len"),
        Err(QueryError::Unavailable { reason }) if reason.contains("init")
    ));
}

#[test]
fn a_query_that_fails_is_that_clients_error_and_rebuilds_are_rationed() {
    let mut rig = Rig::created(&[]);
    rig.commands(&["put a 1"]);
    let failed = |rig: &mut Rig| {
        matches!(
            rig.query("fuel"),
            Err(QueryError::Failed {
                class: FailureClass::Fuel,
                ..
            })
        )
    };

    assert!(failed(&mut rig) && failed(&mut rig) && failed(&mut rig));
    let busy = rig.query("get a");
    let later = rig.query_at(Instant(1_000_000_000), 0, "get a");

    assert!(matches!(busy, Err(QueryError::Busy { .. })));
    assert_eq!(later, Ok((2, Reply::Ok(b"1"[..].into()))));
    assert_eq!(rig.outcomes(&["get a"]), [Outcome::Ok(b"1".to_vec())]);
}

#[test]
fn a_twin_that_fails_where_the_live_one_did_not_is_counted_and_nothing_else() {
    let mut rig = Rig::created(&[]);
    let snapshot = rig.checkpoint();
    // This affects only readers, because the live instance is not restored again.
    let guest = rig.worker.applier().guest_mut();
    let mut base = guest.base().expect("it runs").clone();
    base.spec.config = vec![("restore".into(), "trap".into())];
    guest.rebase(base);
    rig.run();

    assert!(matches!(
        rig.query("len"),
        Err(QueryError::Unavailable { .. })
    ));
    assert_eq!(rig.reader.status().differences, 1);
    assert_eq!(rig.status().snapshot_index, snapshot.last.index);
}

#[test]
fn a_reader_whose_entries_are_gone_starts_again_from_the_new_checkpoint() {
    let mut rig = Rig::created(&[]);
    rig.commands(&["put a 1"]);
    rig.ask("get a");
    rig.commands(&["append a 2"]);
    let snapshot = rig.checkpoint();
    rig.log.compact(snapshot.last.index);
    rig.commands(&["append a 3"]);

    assert_eq!(rig.ask("get a"), "123");
    assert_eq!(rig.reader.status().differences, 0);
}

#[test]
fn a_reader_without_its_snapshot_file_asks_to_try_again() {
    let mut rig = Rig::created(&[]);
    rig.checkpoint();
    rig.snapshots.remove_all();

    assert!(matches!(rig.query("len"), Err(QueryError::Busy { .. })));
}

#[test]
fn a_twin_that_was_dropped_is_made_again() {
    let mut rig = Rig::created(&[]);
    rig.commands(&["put a 1"]);
    rig.ask("get a");
    rig.worker.published().drop_twins();
    assert_eq!(rig.ask("get a"), "1");
    assert_eq!(rig.reader.status().starts, 2);
}

#[test]
fn a_retired_fsm_answers_no_queries() {
    let mut rig = Rig::created(&[]);
    rig.ask("len");
    rig.host(Body::Retire);
    assert!(matches!(
        rig.query("len"),
        Err(QueryError::Unavailable { reason }) if reason.contains("retired")
    ));
}
