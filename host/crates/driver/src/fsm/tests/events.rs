//! Tests the events that a watcher reads across snapshots, sleep, restores and upgrades.

use coracle_contract::Limits;

use super::methods::{in_each_mode, limited, with_methods};
use super::rig::{Rig, spec};
use crate::events::{FeedError, Start};
use crate::fsm::Mode;
use crate::payload::Body;
use crate::task::{Outcome, Progress, Report, Task};

/// Returns the position after all existing events, both as a cursor and as an index.
fn here(rig: &Rig) -> [Start; 2] {
    let cursor = rig.page(Start::Now).expect("it has methods").next;
    [Start::After(cursor), Start::Index(rig.status().applied)]
}

fn assert_heard(rig: &Rig, starts: [Start; 2], wanted: Result<&[&str], FeedError>) {
    let wanted = wanted.map(|all| all.iter().map(|text| (*text).to_owned()).collect());
    for start in starts {
        assert_eq!(rig.heard(start), wanted, "{start:?}");
    }
}

#[test]
fn a_watcher_goes_on_without_a_gap_or_a_repeat_behind_a_snapshot_and_an_upgrade() {
    in_each_mode(&with_methods(&[]), |rig| {
        rig.call(&["emit t 1"]);
        let starts = here(rig);
        rig.keyed(&[
            ("emit t 2;emit t 3", Some("key")),
            ("emit t no;refuse", None),
        ]);
        rig.checkpoint();
        rig.keyed(&[("emit t 2;emit t 3", Some("key")), ("emit t 4", None)]);
        rig.restart();
        rig.done(Body::Activate(with_methods(&[])));
        let upgraded = rig.status().applied;
        rig.call(&["emit t 5", "trap"]);
        assert_heard(rig, starts, Ok(&["t 2", "t 3", "t 4", "t 5"]));
        let page = rig.page(starts[0]).expect("kept");
        assert_eq!((page.stirred, page.next.index()), (upgraded, upgraded + 1));
        let within = Start::After(page.events[0].0);
        assert_eq!(rig.heard(within).expect("kept"), ["t 3", "t 4", "t 5"]);
    });
}

#[test]
fn a_watcher_is_told_when_its_next_events_are_gone() {
    let room = |event_bytes| {
        limited(Limits {
            event_bytes,
            ..Limits::default()
        })
    };
    in_each_mode(&room(200), |rig| {
        let first = here(rig);
        rig.call(&["emit t 1"]);
        let second = here(rig);
        rig.call(&["emit t 2", "emit t 3"]);
        assert_heard(rig, first, Err(FeedError::Compacted));
        assert_heard(rig, second, Ok(&["t 2", "t 3"]));
        rig.done(Body::Activate(room(100)));
        assert_heard(rig, second, Err(FeedError::Compacted));
        rig.restart();
        assert_heard(rig, second, Err(FeedError::Compacted));
    });
}

#[test]
fn a_restore_resets_every_watcher_and_brings_no_events() {
    in_each_mode(&with_methods(&[]), |rig| {
        rig.call(&["emit t 1"]);
        let saved = rig.export();
        let before = here(rig);
        assert_eq!(rig.restore(&saved), Outcome::Done);
        let behind = here(rig);
        rig.call(&["emit t 2"]);
        for _ in 0..2 {
            assert_heard(rig, before, Err(FeedError::Reset));
            assert_heard(rig, behind, Ok(&["t 2"]));
            rig.restart();
        }
    });
}

#[test]
fn a_watcher_is_told_of_events_that_were_lost_with_a_plugin_without_methods() {
    in_each_mode(&with_methods(&[]), |rig| {
        let before = here(rig);
        rig.call(&["emit t 1"]);
        rig.done(Body::Activate(spec(&[])));
        assert_heard(rig, before, Err(FeedError::NoMethods));
        rig.done(Body::Activate(with_methods(&[])));
        let behind = here(rig);
        rig.call(&["emit t 2"]);
        assert_heard(rig, before, Err(FeedError::Reset));
        assert_heard(rig, behind, Ok(&["t 2"]));
    });
}

#[test]
fn a_watcher_that_has_heard_an_entry_which_is_skipped_later_is_reset() {
    in_each_mode(&with_methods(&[]), |rig| {
        let before = here(rig);
        rig.call(&["emit t 1"]);
        let (index, [heard, _]) = (rig.status().applied, here(rig));
        rig.call(&["emit t 2"]);
        rig.host(Body::Skip { index });
        assert_eq!(rig.heard(heard), Err(FeedError::Reset));
        assert_heard(rig, before, Ok(&["t 2"]));
    });
}

#[test]
fn an_fsm_sleeps_only_once_its_events_are_saved_and_has_them_again_when_it_wakes() {
    let large = format!("t {}", "x".repeat(20_000));
    for wakes_by_entry in [false, true] {
        let rig = &mut Rig::running(&with_methods(&[]), Some(1000));
        rig.checkpoint();
        let before = here(rig);
        rig.call(&[&format!("emit {large}")]);
        let behind = here(rig);
        rig.tell(Task::Sleep);
        assert_eq!(rig.status().mode, Mode::Imaged);
        let due = Report::Progress(Progress::CheckpointDue { urgent: false });
        assert_eq!(rig.reports.last(), Some(&due));

        rig.checkpoint();
        rig.tell(Task::Sleep);
        assert_eq!(rig.status().mode, Mode::Asleep);
        assert!(rig.worker.remembered_bytes() < 10_000);
        assert_heard(rig, before, Err(FeedError::Asleep));
        assert_heard(rig, behind, Ok(&[]));

        match wakes_by_entry {
            true => drop(rig.checkpoint()),
            false => drop(rig.tell(Task::Wake)),
        }
        assert_heard(rig, before, Ok(&[&large]));
        rig.call(&["emit t 2"]);
        rig.restart();
        assert_heard(rig, before, Ok(&[&large, "t 2"]));
    }
}
