//! The room of dead rows goes back to the disk.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use coracle_doubles::disk::{Fault, MemoryDisk};
use coracle_driver::{Disk as _, Log as _, LogReader as _};
use coracle_log::{Level, Options, Reader, Store};
use coracle_proto::GroupId;

use crate::fixture::*;

const MIB: u64 = 1 << 20;
const BALLAST: &str = "log/ballast";

fn open_with(disk: &MemoryDisk, ballast_bytes: u64) -> (Store, Reader) {
    let options = Options {
        ballast_bytes,
        low_water_bytes: MIB,
        ..options()
    };
    let (store, reader, _) = Store::open(Arc::new(disk.clone()), options).unwrap();
    (store, reader)
}

/// Group 2 has written 3 MB and is gone. The few entries of group 1 stand before, between and behind its rows.
fn mostly_dead(disk: &MemoryDisk) -> (Store, Reader) {
    let (mut store, reader) = open_with(disk, 0);
    store.commit(&[host(1, 0), host(2, 0), vote(1, 4)]).unwrap();
    for index in 1..=10 {
        let (small, large) = (entry(1, index, 100), entry(1, index, 300_000));
        store
            .commit(&[append(1, vec![small]), append(2, vec![large])])
            .unwrap();
    }
    store.commit(&[remove(2)]).unwrap();
    (store, reader)
}

fn assert_whole(disk: &MemoryDisk) {
    let (_store, reader, recovered) = open(disk).unwrap();
    let kept = reader.entries(GroupId(1), 1, 10, usize::MAX).unwrap();
    assert_eq!(kept, entries(1, 1..=10, 100)[..]);
    assert_eq!(recovered.groups[&GroupId(1)].initial.hard_state, voted(4));
    assert_eq!((recovered.groups.len(), recovered.removed.len()), (1, 1));
}

#[test]
fn a_disk_that_is_short_of_room_gets_it_back_without_another_commit() {
    let disk = MemoryDisk::new();
    let (mut store, reader) = mostly_dead(&disk);
    let used = disk.used_bytes();
    store.tend().unwrap();
    assert_eq!(disk.used_bytes(), used, "nobody waits while there is room");
    disk.set_capacity(Some(used + MIB - 1));
    assert_eq!(store.room(), Level::Low);

    store.tend().unwrap();

    assert_eq!(store.room(), Level::Ample);
    assert_eq!(
        reader.entries(GroupId(1), 1, 10, usize::MAX).unwrap().len(),
        10
    );
    drop(store);
    assert_whole(&disk);
}

#[test]
fn a_start_gives_the_room_back_and_a_crash_at_any_moment_of_it_loses_nothing() {
    let started = || {
        let disk = MemoryDisk::new();
        drop(mostly_dead(&disk));
        (open_with(&disk, 0).0, disk)
    };
    let (mut store, whole) = started();
    let before = whole.operations();
    store.shrink().unwrap();
    assert!(whole.used_bytes() < MIB, "{}", whole.used_bytes());

    for at in 0..whole.operations() - before {
        let (mut store, disk) = started();
        disk.fail_after(at, Fault::Crash);
        drop(store.shrink());
        match at % 2 {
            0 => disk.crash(at),
            _ => disk.restart(),
        }
        drop(store);
        open_with(&disk, 0).0.shrink().unwrap();
        assert!(disk.used_bytes() < 2 * MIB, "{at}: {}", disk.used_bytes());
        assert_whole(&disk);
    }
}

#[test]
fn the_ballast_repeats_nothing_and_comes_back_with_the_room() {
    let disk = MemoryDisk::new();
    drop(open_with(&disk, 0));
    let zeros = disk.open(Path::new(BALLAST), true).unwrap();
    zeros.set_len(MIB).unwrap();
    let words = || {
        let bytes = disk.contents(Path::new(BALLAST)).unwrap_or_default();
        bytes.chunks(8).collect::<BTreeSet<_>>().len() as u64
    };

    let (mut store, _reader) = open_with(&disk, MIB);
    assert_eq!(words(), MIB / 8);

    disk.set_capacity(Some(disk.used_bytes()));
    store.commit(&[host(1, 0)]).unwrap();
    assert_eq!(words(), MIB / 8 / 8);
    disk.set_capacity(None);
    store.tend().unwrap();
    assert_eq!(words(), MIB / 8);
}

#[test]
fn a_start_finds_room_though_somebody_has_taken_what_the_ballast_gave() {
    let disk = MemoryDisk::new();
    let fill = || disk.set_capacity(Some(disk.used_bytes()));
    let (mut store, mut _reader) = open_with(&disk, 16 * MIB);
    fill();
    store.commit(&[host(1, 0)]).unwrap();
    for term in 2..5 {
        fill();
        disk.restart();
        (store, _reader) = open_with(&disk, 16 * MIB);
        store.commit(&[vote(1, term)]).unwrap();
    }
}

#[test]
fn the_term_that_names_a_replica_outlasts_its_row_but_not_the_next_hard_state() {
    let disk = MemoryDisk::new();
    let (mut store, _reader) = hosted(&disk);
    for group in [2, 3] {
        let known_in = write(group, coracle_driver::WriteKind::KnownIn { term: 2 });
        store
            .commit(&[host(group, 8), vote(group, 9), known_in])
            .unwrap();
    }
    store.commit(&[vote(3, 9)]).unwrap();
    for index in 1..=300 {
        let appended = append(1, vec![entry(1, index, 10_000)]);
        store.commit(&[appended, compact(1, 1, index)]).unwrap();
    }
    drop(store);
    let (_store, _reader, recovered) = open(&disk).unwrap();
    let known_in = [2, 3].map(|group| recovered.groups[&GroupId(group)].known_in);
    assert_eq!(known_in, [Some(2), None]);
}

#[test]
fn a_rewrite_erases_dead_entries_and_a_crash_during_it_loses_nothing() {
    let dead = coracle_proto::Entry {
        payload: "a deleted secret".into(),
        ..entry(1, 1, 0)
    };
    let has_secret = |disk: &MemoryDisk| {
        let mut files = disk
            .files()
            .into_iter()
            .filter_map(|file| disk.contents(&file));
        files.any(|bytes| {
            bytes
                .windows(dead.payload.len())
                .any(|window| window == dead.payload)
        })
    };
    for operations in 0.. {
        let disk = MemoryDisk::new();
        let (mut store, _) = open_with(&disk, 0);
        store.commit(&[host(1, 0), host(2, 0), vote(1, 4)]).unwrap();
        store
            .commit(&[
                append(1, entries(1, 1..=10, 100)),
                append(2, vec![dead.clone()]),
            ])
            .unwrap();
        store.commit(&[remove(2)]).unwrap();
        assert!(operations > 0 || has_secret(&disk));

        disk.fail_after(operations, Fault::Crash);
        let rewritten = store.rewrite(&disk);
        disk.crash(operations);
        disk.clear_fault();

        assert_whole(&disk);
        if rewritten.is_ok() {
            assert!(!has_secret(&disk));
            break;
        }
        assert!(operations < 1000, "{rewritten:?}");
    }
}
