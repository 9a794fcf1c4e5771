//! Deleted rows cost no fuel, so scans must not step over them again and again.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

use bytes::Bytes;
use coracle_contract::rows::{
    Changes, Entries, Live, Rows, Store, StoreError, Tree, TreeFile, TreeFiles,
};

use crate::fixture::*;

const ROWS: u32 = 10_000;

/// Entries that a scan may take on average, beside one pass over all.
const STEPS: u32 = 64;

/// Counts the entries that scans take from trees.
#[derive(Debug)]
struct Counted<T: ?Sized>(Arc<T>, Arc<AtomicU32>);

impl<T: ?Sized> Counted<T> {
    fn wrap(&self, tree: Result<Arc<dyn Tree>, StoreError>) -> Result<Arc<dyn Tree>, StoreError> {
        Ok(Arc::new(Counted(tree?, Arc::clone(&self.1))))
    }
}

impl Store for Counted<dyn Store> {
    fn flush_bytes(&self) -> u64 {
        self.0.flush_bytes()
    }

    fn create(&self) -> Result<Arc<dyn Tree>, StoreError> {
        self.wrap(self.0.create())
    }

    fn open(&self, manifest: &[u8], files: &[TreeFile]) -> Result<Arc<dyn Tree>, StoreError> {
        self.wrap(self.0.open(manifest, files))
    }
}

impl Tree for Counted<dyn Tree> {
    fn get(&self, place: &[u8]) -> Result<Option<Bytes>, StoreError> {
        self.0.get(place)
    }

    fn range(&self, start: &[u8], end: &[u8], is_reverse: bool) -> Entries {
        let steps = Arc::clone(&self.1);
        Box::new(self.0.range(start, end, is_reverse).inspect(move |_| {
            steps.fetch_add(1, Relaxed);
        }))
    }

    fn with(&self, changes: Changes<'_, '_>, live: &Live) -> Result<Arc<dyn Tree>, StoreError> {
        self.wrap(self.0.with(changes, live))
    }

    fn files(&self) -> Result<TreeFiles, StoreError> {
        self.0.files()
    }

    fn check(&self) -> Result<(), StoreError> {
        self.0.check()
    }
}

/// Runs rounds of one scan each, on a table in a tree from which these rows are deleted.
fn assert_bounded(deleted: std::ops::Range<u32>, rounds: u32, round: impl Fn(&mut Rows, u32)) {
    let (fixture, steps) = (Fixture::new(8 << 20), Arc::new(AtomicU32::new(0)));
    let mut rows = Rows::new(Some(Arc::new(Counted(
        Arc::clone(&fixture.store),
        Arc::clone(&steps),
    ))));
    put(&mut rows, "t", 0..ROWS, b"job");
    rows.flush().unwrap();
    remove(&mut rows, "t", deleted);
    for number in 0..rounds {
        if number == rounds / 2 {
            rows.flush().unwrap();
        }
        round(&mut rows, number);
    }
    let steps = steps.load(Relaxed);
    assert!((rounds..ROWS + rounds * STEPS).contains(&steps), "{steps}");
}

#[test]
fn a_queue_does_not_step_over_the_jobs_that_are_done() {
    assert_bounded(0..0, 3000, |rows, number| {
        assert_eq!(scan(rows, "t", all(false), 1).unwrap()[0].0, key(number));
        remove(rows, "t", [number]);
        put(rows, "t", [ROWS + number], b"job");
    });
}

#[test]
fn deletions_in_the_middle_are_passed_once_for_both_directions() {
    assert_bounded(2..ROWS - 2, 100, |rows, number| {
        assert_eq!(scan(rows, "t", all(number % 2 == 0), 9).unwrap().len(), 4);
    });
}

#[test]
fn rows_that_come_back_at_the_edge_of_a_gap_do_not_wear_it_out() {
    assert_bounded(1..ROWS, 3000, |rows, number| {
        put(rows, "t", [number], b"pushed");
        assert_eq!(scan(rows, "t", all(true), 1).unwrap()[0].0, key(number));
    });
    assert_bounded(0..ROWS - 1, 3000, |rows, number| {
        put(rows, "t", [ROWS - number - 1], b"urgent");
        assert_eq!(
            scan(rows, "t", all(false), 1).unwrap()[0].0,
            key(ROWS - number - 1)
        );
    });
}

#[test]
fn a_queue_that_only_queries_scan_is_no_slower() {
    assert_bounded(0..0, 3000, |rows, number| {
        let first = scan(&mut rows.clone(), "t", all(false), 1).unwrap();
        assert_eq!(first[0].0, key(number));
        remove(rows, "t", [number]);
    });
}
