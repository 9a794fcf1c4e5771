//! Tests that an idempotency key is remembered for its period, whatever the load and the clocks.

use std::collections::BTreeMap;
use std::time::Duration;

use coracle_contract::{Limits, MachineSpec};
use coracle_doubles::store::MemoryStore;
use coracle_proto::EntryKind;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::rig::{GROUP, Rig, command, outcome, spec};
use crate::fsm::{KEY_GRACE, MAX_ARCHIVED_OUTCOME_BYTES, SnapshotHeader, WorkerOptions};
use crate::payload::{Body, encode_commands};
use crate::task::{Answer, NotApplied, Outcome};
use crate::{Section, SnapshotRef, SnapshotStore as _};

const HOUR: Duration = Duration::from_secs(3600);

/// The number of keys in memory.
const RESIDENT: usize = 2;

/// Flush thresholds at which all or no archived keys are flushed.
const FLUSH_BYTES: [u64; 2] = [1, 1 << 20];

fn switched(flush_bytes: u64) -> Rig {
    let mut rig = Rig::empty(WorkerOptions {
        resident_keys: RESIDENT,
        ..WorkerOptions::default()
    });
    rig.machines.set_store(MemoryStore::new(flush_bytes));
    rig.monotonic = Some(0);
    rig.host(Body::Create(spec(&[])));
    rig
}

impl Rig {
    fn pass(&mut self, time: Duration) {
        self.monotonic = self.monotonic.map(|now| now + time.as_nanos() as u64);
    }

    fn send(&mut self, key: &str) -> Answer {
        self.keyed(&[("put a 1", Some(key))]).remove(0)
    }

    fn is_retry(&mut self, key: &str) -> bool {
        match self.send(key) {
            Answer::Applied { replayed, .. } => replayed,
            other => panic!("{other:?}"),
        }
    }

    /// Pushes all earlier keys out of the memory.
    fn displace(&mut self) {
        for _ in 0..RESIDENT {
            assert!(!self.is_retry(&format!("other-{}", self.status().applied)));
        }
    }

    fn limit(&mut self, limits: Limits) {
        self.host(Body::Activate(MachineSpec {
            limits,
            ..spec(&[])
        }));
    }

    fn header_of(&self, snapshot: &SnapshotRef) -> SnapshotHeader {
        let file = self.snapshots.open(GROUP, snapshot.last, &snapshot.digest);
        SnapshotHeader::decode(file.unwrap().header()).unwrap()
    }
}

#[test]
fn an_archived_key_gives_the_first_answer_also_after_a_restart() {
    let chains = FLUSH_BYTES.map(|flush_bytes| {
        let mut rig = switched(flush_bytes);
        let Answer::Applied {
            position, outcome, ..
        } = rig.send("k")
        else {
            panic!("it was not applied");
        };
        rig.displace();
        rig.displace();
        let snapshot = rig.checkpoint();
        assert!(rig.header_of(&snapshot).keys.bytes() > 0);
        rig.restart();

        let (replayed, detail) = (true, None);
        assert_eq!(
            rig.send("k"),
            Answer::Applied {
                position,
                outcome,
                replayed,
                detail
            }
        );
        let reused = rig.keyed(&[("put a 2", Some("k"))]);
        assert_eq!(reused, [Answer::NotApplied(NotApplied::KeyReused)]);
        rig.status().chain
    });
    assert_eq!(chains[0], chains[1]);
}

#[test]
fn the_retry_of_a_large_answer_is_told_that_the_answer_is_forgotten() {
    let mut rig = switched(1);
    rig.commands(&[&format!("put a {}", "x".repeat(MAX_ARCHIVED_OUTCOME_BYTES))]);
    let append = [("append a y", Some("k"))];
    rig.keyed(&append);
    rig.displace();

    assert_eq!(rig.keyed(&append), [Answer::Forgotten { below: 0 }]);
    assert_eq!(rig.ask("get a"), "1", "the retry did not append");
}

#[test]
fn a_wall_clock_that_jumps_ahead_expires_nothing() {
    let mut rig = switched(1);
    rig.send("k");
    rig.displace();
    for year in 1..=5 {
        let time = (HOUR * 24 * 365 * year).as_nanos() as u64;
        let payload = encode_commands(time, [0; 32], &[command("put b 1", None)]);
        let position = rig.append(EntryKind::Normal, payload);
        rig.apply(position, 1);
    }
    assert!(rig.is_retry("k"));
}

#[test]
fn a_full_budget_refuses_only_new_keys_until_old_ones_expire() {
    let mut rig = switched(1);
    rig.limit(Limits {
        key_bytes: 1,
        ..Limits::default()
    });
    rig.send("k");
    rig.displace();

    let full = Answer::NotApplied(NotApplied::KeysFull { limit: 1 });
    assert_eq!(
        rig.keyed(&[("put b 1", Some("new")); 2]),
        [full.clone(), full]
    );
    assert!(rig.is_retry("k"));
    assert!(matches!(
        rig.commands(&["put c 1"])[0],
        Answer::Applied { .. }
    ));

    for _ in 0..2 {
        rig.pass(HOUR + KEY_GRACE);
        rig.commands(&["put c 1"]);
    }
    assert!(!rig.is_retry("new"));
    assert_eq!(rig.worker.status().totals.key_bytes, 0);
}

#[test]
fn the_keys_in_memory_outlive_their_period() {
    let mut rig = switched(1);
    rig.limit(Limits {
        key_ms: 0,
        ..Limits::default()
    });
    rig.send("old");
    rig.send("k");
    rig.pass(HOUR);
    rig.send("new");

    assert!(rig.is_retry("k"));
    assert!(!rig.is_retry("old"));
}

#[test]
fn keys_from_before_the_switch_get_the_period_and_an_unstamped_entry_does_not_switch_back() {
    let mut rig = Rig::empty(WorkerOptions {
        resident_keys: RESIDENT,
        ..WorkerOptions::default()
    });
    rig.host(Body::Create(spec(&[])));
    rig.send("before");
    let snapshot = rig.checkpoint();
    assert_eq!(
        rig.header_of(&snapshot).encode()[0],
        1,
        "0.4 can read the file"
    );

    rig.monotonic = Some(5);
    rig.checkpoint();
    rig.restart();
    rig.monotonic = None;
    rig.send("after");
    rig.displace();

    assert_eq!(rig.status().sessions, RESIDENT);
    assert!(rig.is_retry("before") && rig.is_retry("after"));
}

#[test]
fn a_restore_brings_back_the_archived_keys_of_its_snapshot() {
    let mut rig = switched(1 << 20);
    rig.send("saved");
    rig.displace();
    let snapshot = rig.checkpoint();
    rig.snapshots.add_image(&snapshot);
    rig.send("later");
    rig.displace();

    rig.host(Body::Restore {
        image: snapshot.digest,
        fresh: false,
        fills_indexes: false,
    });
    rig.restart();

    assert!(rig.is_retry("saved"));
    assert!(!rig.is_retry("later"));
}

#[test]
fn an_upload_with_a_key_in_memory_and_in_its_archive_is_refused() {
    let mut rig = switched(1 << 20);
    for key in ["archived", "second", "third"] {
        rig.send(key);
    }
    let snapshot = rig.checkpoint();
    let [old, new] = ["third", "archived"].map(|key| command("", Some(key)).key.unwrap());
    rig.snapshots
        .replace(&snapshot, Section::Sessions, &old, &new);
    rig.snapshots.add_image(&snapshot);

    let restored = outcome(rig.host(Body::Restore {
        image: snapshot.digest,
        fresh: false,
        fills_indexes: false,
    }));

    assert!(
        matches!(restored, Outcome::HostEntryFailed { .. }),
        "{restored:?}"
    );
    assert!(rig.is_retry("third"));
}

#[test]
fn a_key_that_a_batch_has_twice_is_archived_once() {
    let mut rig = switched(1);
    let keys = ["k", "a", "b", "c", "k"].map(|key| ("put a 1", Some(key)));
    rig.keyed(&keys);
    rig.displace();

    let snapshot = rig.checkpoint();
    let archived = rig.header_of(&snapshot).keys.rows.unwrap();
    let count: u64 = archived
        .tables
        .iter()
        .flat_map(|table| table.versions.values())
        .sum();
    assert_eq!(count, 4);
}

#[derive(Debug, Clone)]
enum Step {
    Send(u8),
    Minutes(u32),
    /// A new leader, whose clock has this reading.
    Elect(u32),
    Restart,
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 64,
        rng_seed: RngSeed::Fixed(5),
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn no_key_is_applied_twice_within_its_period(
        flush_bytes in prop::sample::select(&FLUSH_BYTES[..]),
        steps in prop::collection::vec(prop_oneof![
            8 => (0..12_u8).prop_map(Step::Send),
            4 => (0..50_u32).prop_map(Step::Minutes),
            1 => (0..9000_u32).prop_map(Step::Elect),
            1 => Just(Step::Restart),
        ], 0..120),
    ) {
        let (mut rig, minute) = (switched(flush_bytes), Duration::from_secs(60));
        let (mut now, mut applied_at) = (Duration::ZERO, BTreeMap::new());
        for step in steps {
            match step {
                Step::Send(key) if rig.is_retry(&key.to_string()) => prop_assert!(applied_at.contains_key(&key)),
                Step::Send(key) => {
                    let first = applied_at.insert(key, now);
                    prop_assert!(first.is_none_or(|first| now - first >= HOUR + KEY_GRACE));
                }
                Step::Minutes(minutes) => {
                    now += minute * minutes;
                    rig.pass(minute * minutes);
                }
                Step::Elect(minutes) => {
                    rig.term += 1;
                    rig.monotonic = Some((minute * minutes).as_nanos() as u64);
                }
                Step::Restart => {
                    rig.checkpoint();
                    rig.restart();
                }
            }
        }
    }
}
