//! Tests that a replica fetches no snapshot with the effects of an entry that its log skips.

use coracle_proto::{
    Configuration, Entry, EntryKind, Envelope, HardState, Index, Initial, LogId, Message, NodeId,
};

use super::rig::*;
use crate::node::{Event, NodeConfig};
use crate::payload::{Body, encode_host};
use crate::task::Task;
use crate::{Floor, Recovered, RecoveredGroup};

/// Returns four checkpoints, followed by a `Skip` entry for each target.
fn log(targets: &[Index]) -> Vec<Entry> {
    let skips = targets.iter().map(|index| Body::Skip { index: *index });
    let bodies = std::iter::repeat_n(Body::Checkpoint, 4).chain(skips);
    let entry = |(index, body)| Entry {
        term: 1,
        index,
        kind: EntryKind::Normal,
        payload: encode_host(0, [0; 32], &body),
    };
    (1..).zip(bodies).map(entry).collect()
}

/// Appends entries after `prev`, and commits the first four entries.
fn append(bench: &mut Bench, term: u64, prev: LogId, entries: Vec<Entry>) {
    let out = bench.turn([Event::Received(vec![Envelope {
        group: GROUP,
        from: replica(term + 1),
        to: replica(1),
        term,
        message: Message::Append {
            prev,
            entries,
            commit: 4,
        },
    }])]);
    bench.persist(&out);
}

fn follower(entries: Vec<Entry>) -> Bench {
    let mut bench = Bench::new(&[1, 2, 3]);
    let out = bench.turn([bench.host()]);
    bench.persist(&out);
    append(&mut bench, 1, LogId::default(), entries);
    bench
}

fn restarted_follower(entries: Vec<Entry>) -> Bench {
    let last = entries.last().unwrap().id();
    let configuration = Configuration::initial([1, 2, 3].map(NodeId));
    let group = RecoveredGroup {
        initial: Initial {
            hard_state: HardState {
                term: 1,
                vote: None,
            },
            terms: vec![entries[0].id()],
            last: last.index,
            configurations: vec![configuration.clone()],
            ..Initial::default()
        },
        born: 0,
        floor: Floor::first(0, configuration),
        applied: 0,
        known_in: None,
    };
    let found = Recovered {
        groups: [(GROUP, group)].into(),
        ..Recovered::default()
    };
    let mut bench = Bench::new(&[]);
    bench.node = node_with_log(NodeConfig::new(NodeId(1)), &found, entries, 1);
    append(&mut bench, 1, last, Vec::new());
    bench
}

/// Returns whether the replica installs a snapshot at entry 3 that omits the entry `last_skipped`.
fn installs(bench: &mut Bench, last_skipped: Index) -> bool {
    let out = bench.turn([fetched(snapshot(LogId { term: 1, index: 3 }), last_skipped)]);
    out.tasks
        .iter()
        .any(|(_, task)| matches!(task, Task::Install { .. }))
}

#[test]
fn a_snapshot_is_rejected_exactly_if_the_log_skips_an_entry_in_it() {
    for (targets, last_skipped, is_installed) in [
        (&[][..], 0, true),
        (&[2], 0, false),
        (&[3], 1, false),
        (&[2], 2, true),
        (&[4], 0, true),
        (&[2, 3], 2, false),
        // The second skip is late, and has no effect.
        (&[4, 2], 0, true),
    ] {
        for start in [follower, restarted_follower] {
            let mut bench = start(log(targets));
            assert_eq!(
                installs(&mut bench, last_skipped),
                is_installed,
                "{targets:?}, {last_skipped}"
            );
        }
    }
}

#[test]
fn a_lost_file_is_not_replaced_by_one_with_the_skipped_entry() {
    let mut bench = follower(log(&[2]));
    assert!(installs(&mut bench, 2));
    assert!(!installs(&mut bench, 0));
}

#[test]
fn an_overwritten_skip_rules_out_no_snapshot() {
    let mut bench = follower(log(&[2]));
    assert!(!installs(&mut bench, 0));
    let noop = Entry {
        term: 2,
        index: 5,
        kind: EntryKind::Noop,
        payload: bytes::Bytes::new(),
    };

    append(&mut bench, 2, LogId { term: 1, index: 4 }, vec![noop]);

    assert!(installs(&mut bench, 0));
}
