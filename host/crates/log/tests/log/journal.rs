//! The journal in front of redb: merges, power cuts, and what stands in it by accident or by malice.

use std::path::Path;
use std::sync::Arc;

use coracle_doubles::disk::{Fault, MemoryDisk};
use coracle_driver::{Disk, Log, LogError, LogReader};
use coracle_log::{Options, Store};
use coracle_proto::GroupId;

use crate::fixture::*;

const G: GroupId = GroupId(1);
const BLOCK: usize = 4096;

fn read(disk: &MemoryDisk, path: &str) -> Vec<u8> {
    disk.contents(Path::new(path)).unwrap()
}

/// Commits the entries up to `last` one by one, and answers how many were acknowledged.
fn fill(store: &mut Store, last: u64, len: usize) -> u64 {
    let commit = |index: &u64| {
        store
            .commit(&[append(1, vec![entry(1, *index, len)])])
            .is_ok()
    };
    (1..=last).take_while(commit).count() as u64
}

/// A killed node with three entries in its journal, and its anchor as a power cut may leave it.
fn killed() -> (MemoryDisk, Vec<u8>) {
    let disk = MemoryDisk::new();
    let (mut store, _reader) = hosted(&disk);
    let anchor = read(&disk, "log/anchor");
    fill(&mut store, 3, 20);
    disk.restart();
    (disk, anchor)
}

#[test]
fn small_commits_leave_redb_alone_until_the_journal_is_full() {
    let disk = MemoryDisk::new();
    let (mut store, reader) = hosted(&disk);
    let before = read(&disk, LOG);
    fill(&mut store, 15, 900);
    assert!(read(&disk, LOG) == before);
    assert_eq!(
        reader.entries(G, 1, 15, usize::MAX).unwrap(),
        entries(1, 1..=15, 900)
    );
    store
        .commit(&[append(1, entries(1, 16..=16, 900))])
        .unwrap();
    assert!(read(&disk, LOG) != before);
    assert_eq!(read(&disk, JOURNAL).len(), options().journal_bytes);
}

#[test]
fn a_power_cut_at_any_moment_and_another_during_the_next_start_lose_nothing() {
    for at in 0.. {
        let disk = MemoryDisk::new();
        let (mut store, _reader) = hosted(&disk);
        disk.fail_after(at, Fault::Crash);
        let acknowledged = fill(&mut store, 20, 5000);
        disk.crash(at);
        drop(store);
        disk.fail_after(at * 7 % 90, Fault::Crash);
        drop(open(&disk));
        disk.crash(at + 1);
        let (_store, reader, recovered) = open(&disk).unwrap();
        let last = recovered.groups[&G].initial.last;
        assert!(last >= acknowledged, "{at}: {last} of {acknowledged}");
        let found = reader.entries(G, 1, last, usize::MAX).unwrap_or_default();
        assert!(found == entries(1, 1..=last, 5000), "{at}");
        if acknowledged == 20 {
            break;
        }
    }
}

#[test]
fn a_turned_bit_in_any_frame_is_found_out() {
    let (disk, _) = killed();
    let sound = read(&disk, JOURNAL);
    for at in (0..sound.len()).filter(|at| sound[*at] != 0) {
        disk.restore(Path::new(JOURNAL), &sound);
        disk.flip_bit(Path::new(JOURNAL), (at * 8 + at % 8) as u64);
        assert!(
            matches!(open(&disk), Err(LogError::Lost { .. })),
            "byte {at}"
        );
    }
}

#[test]
fn a_gap_is_found_out_without_the_anchor_and_what_follows_it_never_comes_back() {
    let (disk, anchor) = killed();
    disk.restore(Path::new("log/anchor"), &anchor);
    disk.flip_bit(Path::new(JOURNAL), (2 * BLOCK as u64 + 60) * 8);
    assert!(matches!(open(&disk), Err(LogError::Lost { .. })));

    let options = Options {
        accept_loss: true,
        ..options()
    };
    let (mut store, _reader, _) = Store::open(Arc::new(disk.clone()), options).unwrap();
    assert!(store.loss().unwrap().contains("journal"));
    store.commit(&[append(1, entries(1, 2..=2, 30))]).unwrap();
    drop(store);
    assert_eq!(open(&disk).unwrap().2.groups[&G].initial.last, 2);
}

#[test]
fn a_journal_is_missed_after_a_kill_and_not_needed_after_a_stop() {
    let (disk, _) = killed();
    disk.remove(Path::new(JOURNAL)).unwrap();
    assert!(matches!(open(&disk), Err(LogError::Lost { .. })));

    let disk = MemoryDisk::new();
    let (mut store, _reader) = hosted(&disk);
    fill(&mut store, 3, 20);
    store.close().unwrap();
    disk.remove(Path::new(JOURNAL)).unwrap();
    assert_eq!(open(&disk).unwrap().2.groups[&G].initial.last, 3);
}

/// A client can make frames with a store of its own, and send them as a command.
#[test]
fn frames_of_another_store_are_none() {
    let disk = MemoryDisk::new();
    let options = Options {
        store: [8; 16],
        ..options()
    };
    drop(Store::open(Arc::new(disk.clone()), options).unwrap());
    disk.restore(Path::new(JOURNAL), &read(&killed().0, JOURNAL));
    assert!(open(&disk).unwrap().2.groups.is_empty());
}

#[test]
fn a_vote_whose_sync_failed_is_durable_once_a_start_has_read_it() {
    let disk = MemoryDisk::new();
    let (mut store, _reader) = hosted(&disk);
    disk.fail_after(0, Fault::Sync);
    assert!(store.commit(&[vote(1, 9)]).is_err());
    disk.restart();
    for seed in 0..2 {
        let (_store, _reader, recovered) = open(&disk).unwrap();
        assert_eq!(recovered.groups[&G].initial.hard_state, voted(9));
        disk.crash(seed);
    }
}
