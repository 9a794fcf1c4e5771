//! What rows take of the disk, and what happens if it is full.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};
use std::{io, thread};

use coracle_contract::rows::{Compaction, Row, Rows, RowsError};

use crate::fixture::*;

fn with_room(flush_bytes: u64, has_room: impl Fn(u64) -> bool + Send + Sync + 'static) -> Fixture {
    let room = move |bytes| match has_room(bytes) {
        true => Ok(()),
        false => Err(io::ErrorKind::StorageFull.into()),
    };
    Fixture::with(flush_bytes, |options| options.room = Arc::new(room))
}

fn files(rows: &Rows) -> usize {
    rows.linked().unwrap().1.map_or(0, |tree| tree.files.len())
}

fn wait_until(holds: impl Fn() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(60);
    while !holds() {
        assert!(Instant::now() < deadline, "the files have stayed");
        thread::sleep(Duration::from_millis(2));
    }
}

fn filled(fixture: &Fixture) -> Rows {
    let mut rows = fixture.rows();
    put(&mut rows, "kept", 0..10, b"kept");
    put(&mut rows, "t", 0..2000, &[1; 500]);
    rows.flush().unwrap();
    assert!(fixture.bytes() > 900_000);
    rows
}

#[test]
fn few_rows_make_no_file_however_often_they_change() {
    let fixture = Fixture::new(16 << 10);
    let mut rows = fixture.rows();
    for number in 1..2000 {
        put(&mut rows, "t", [0, number], &[1; 100]);
        remove(&mut rows, "t", [number]);
        flush_if_due(&mut rows);
    }
    let read = fixture.open(&Saved::of(&rows)).unwrap();
    assert!(fixture.is_empty());
    assert_eq!(read.count("t"), 1);
}

#[test]
fn a_flush_without_room_loses_nothing_and_leaves_no_file() {
    let grants = Arc::new(AtomicI64::new(i64::MAX));
    let left = Arc::clone(&grants);
    let fixture = with_room(256 << 10, move |_| left.fetch_sub(1, Relaxed) > 0);
    let mut rows = fixture.rows();
    // The first round has no tree yet. Each has room for a part of its file.
    for round in 0..2 {
        put(&mut rows, "t", 0..2, &vec![round; 600_000]);
        let before = (plain(&rows), fixture.sizes());
        grants.store(1, Relaxed);
        assert!(rows.flush().unwrap_err().is_lack());
        assert!(rows.remove("t", &key(0)).unwrap_err().is_lack());
        let refused = rows.put("new", b"", Row::new(1, b""), u64::MAX);
        assert!(matches!(refused, Err(RowsError::Store(error)) if error.is_lack()));
        assert!((plain(&rows), fixture.sizes()) == before);
        grants.store(i64::MAX, Relaxed);
        rows.flush().unwrap();
        assert!(plain(&rows) == before.0);
    }
}

#[test]
fn merges_without_room_leave_no_file_and_are_made_up_for() {
    let most = Arc::new(AtomicU64::new(u64::MAX));
    let limit = Arc::clone(&most);
    let fixture = with_room(1 << 20, move |bytes| bytes <= limit.load(Relaxed));
    let mut rows = fixture.rows();
    // Each merge has to write this row again.
    put(&mut rows, "t", [3], &vec![1; 1 << 20]);
    rows.flush().unwrap();
    most.store(1 << 20, Relaxed);
    // The library lists no more than 255 runs of a level.
    let refused = (0..255).find(|&round| {
        put(&mut rows, "t", [0, 5], &[round]);
        assert_eq!(fixture.sizes().len(), files(&rows));
        rows.flush()
            .inspect_err(|error| assert!(error.is_lack()))
            .is_err()
    });
    assert!(refused > Some(100), "{refused:?}");
    assert_eq!(fixture.sizes().len(), files(&rows));
    let before = plain(&fixture.open(&Saved::of(&rows)).unwrap());
    most.store(u64::MAX, Relaxed);
    rows.flush().unwrap();
    assert!(fixture.sizes().len() <= 2);
    assert!(plain(&rows) == before);
}

#[test]
fn the_disk_comes_back_after_a_clear_or_deletions_once_no_copy_needs_it() {
    for (clears, in_background) in [(false, false), (false, true), (true, false), (true, true)] {
        let fixture = Fixture::with(16 << 10, |options| {
            options.merges_in_background = in_background
        });
        let mut rows = filled(&fixture);
        let (copy, before) = (rows.clone(), plain(&rows));
        match clears {
            true => rows.clear("t"),
            false => remove(&mut rows, "t", 1..2000),
        }
        flush_if_due(&mut rows);
        assert!(plain(&copy) == before);
        drop(copy);
        wait_until(|| fixture.bytes() < 60_000);
        rows.clear("t");
        rows.clear("kept");
        wait_until(|| fixture.is_empty());
    }
}

#[test]
fn the_disk_comes_back_although_a_restart_came_before_the_merge() {
    let fixture = Fixture::new(16 << 10);
    let mut rows = filled(&fixture);
    rows.clear("t");
    rows = fixture.open(&Saved::of(&rows)).unwrap();
    flush_if_due(&mut rows);
    assert!(fixture.bytes() < 60_000);
}

/// The library merges a file into the next level only if that level's keys enclose its own.
#[test]
fn flushes_are_merged_also_if_the_library_finds_no_merge() {
    let fixture = Fixture::new(1 << 10);
    let mut rows = fixture.rows();
    put(&mut rows, "t", [5], &vec![1; 1 << 20]);
    rows.flush().unwrap();
    for round in 0..60 {
        put(&mut rows, "t", [0], &[round]);
        put(&mut rows, "t", (round == 0).then_some(9), &vec![1; 1 << 20]);
        rows.flush().unwrap();
        assert!(files(&rows) < 25);
    }
}

#[test]
fn clears_and_refills_cannot_outrun_a_merger_that_is_busy_elsewhere() {
    // It counts 1 while the merger stands still, and 2 to let it go.
    let phase = Arc::new(AtomicU64::new(0));
    let seen = Arc::clone(&phase);
    let fixture = Fixture::with(64 << 10, |options| {
        options.merges_in_background = true;
        options.room = Arc::new(move |_| {
            if thread::current().name() == Some("merger") {
                wait_until(|| seen.fetch_max(1, Relaxed) == 2);
            }
            Ok(())
        });
    });
    let refill = |rows: &mut Rows| {
        put(rows, "kept", 0..u32::from(rows.is_empty()), b"kept");
        rows.clear("t");
        put(rows, "t", 0..100, &[1; 500]);
        rows.flush().unwrap();
    };
    let (mut neighbour, mut rows) = (fixture.rows(), fixture.rows());
    (0..7).for_each(|_| refill(&mut neighbour));
    wait_until(|| phase.load(Relaxed) == 1);
    (0..100).for_each(|_| refill(&mut rows));
    let bytes = fixture.bytes();
    phase.store(2, Relaxed);
    assert!(bytes < 1_500_000, "{bytes} bytes are left of 5 MB");
}

#[test]
fn a_compaction_frees_deleted_rows_even_without_space_for_a_merge() {
    for (space, outcome) in [
        (u64::MAX, Compaction::Done),
        (1 << 20, Compaction::Incomplete),
    ] {
        let fixture = with_room(32 << 10, move |bytes| bytes <= space);
        let mut rows = fixture.rows();
        put(&mut rows, "cleared", 0..400, &[1; 1000]);
        put(&mut rows, "t", 0..2600, &[2; 1000]);
        rows.flush().unwrap();
        rows.clear("cleared");
        remove(&mut rows, "t", (0..700).filter(|number| *number != 300));
        let (contents, bytes) = (plain(&rows), fixture.bytes());

        rows.compact().unwrap();

        assert_eq!(rows.compaction(), outcome);
        assert!(
            fixture.bytes() < bytes - 600_000,
            "{} of {bytes}",
            fixture.bytes()
        );
        assert!(plain(&fixture.open(&Saved::of(&rows)).unwrap()) == contents);
    }
}

#[test]
fn a_panic_in_one_merge_does_not_end_the_merges_of_other_trees() {
    let calls = AtomicU64::new(0);
    let fixture = Fixture::with(8 << 20, |options| {
        options.merges_in_background = true;
        options.room = Arc::new(move |_| {
            let is_merger = thread::current().name() == Some("merger");
            assert!(
                !is_merger || calls.fetch_add(1, Relaxed) > 0,
                "an injected panic"
            );
            Ok(())
        });
    });
    let compacted = || {
        let mut rows = filled(&fixture);
        rows.clear("t");
        rows.compact().unwrap();
        rows
    };
    let first = compacted();
    wait_until(|| first.check().is_err());
    let second = compacted();
    wait_until(|| second.compaction() == Compaction::Done);
    second.check().unwrap();
}
