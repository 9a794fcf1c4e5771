//! Rows answer as plain maps do, wherever they are kept.

use std::collections::BTreeMap;
use std::{fs, ops};

use coracle_contract::rows::{MAX_KEY_BYTES, MAX_VALUE_BYTES, Range, Row, Rows};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use xxhash_rust::xxh3::xxh3_128;

use crate::fixture::*;

const TABLES: [&str; 3] = ["a", "ab", "b"];
const KEYS: u32 = 600;
const COPIES: usize = 3;

#[derive(Debug, Clone)]
enum Step {
    Put(ops::Range<u32>, usize, u8),
    Remove(ops::Range<u32>),
    Scan(u32, Option<u32>, bool, usize),
    Clear,
    Flush,
    Linked,
    Plain,
    CopyTo(usize),
    GoOnWith(usize),
}

#[derive(Clone)]
struct Twins {
    rows: Rows,
    maps: [BTreeMap<Vec<u8>, Row>; TABLES.len()],
}

/// In the order of their numbers. The first is empty, and some follow each other directly, as the ends of gaps do.
fn dense_key(number: u32) -> Vec<u8> {
    let stem = key(number / 3);
    let stem = if number < 3 { &[][..] } else { &stem };
    [stem, &vec![0; number as usize % 3]].concat()
}

fn steps() -> impl Strategy<Value = Vec<(usize, Step)>> {
    let keys = || {
        (1..KEYS, prop_oneof![1..4_u32, 1..250_u32])
            .prop_map(|(end, len)| end.saturating_sub(len)..end)
    };
    let step = prop_oneof![
        16 => (keys(), 1..4_usize, any::<u8>()).prop_map(|(keys, stride, fill)| Step::Put(keys, stride, fill)),
        10 => keys().prop_map(Step::Remove),
        16 => (0..KEYS / 2, prop::option::of(0..KEYS), any::<bool>(), 1..300_usize)
            .prop_map(|(start, end, is_reverse, most)| Step::Scan(start, end, is_reverse, most)),
        1 => Just(Step::Clear),
        6 => Just(Step::Flush),
        2 => Just(Step::Linked),
        1 => Just(Step::Plain),
        3 => (1..COPIES).prop_map(Step::CopyTo),
        2 => (1..COPIES).prop_map(Step::GoOnWith),
    ];
    prop::collection::vec((prop_oneof![Just(1), 0..TABLES.len()], step), 1..200)
}

fn take(step: Step, table: usize, copies: &mut [Twins], fixture: &Fixture) {
    let Twins { rows, maps } = &mut copies[0];
    let (name, map) = (TABLES[table], &mut maps[table]);
    match step {
        Step::Put(keys, stride, fill) => {
            let row = Row::new(u32::from(fill % 3), &vec![fill; fill.into()]);
            for key in keys.step_by(stride).map(dense_key) {
                rows.put(name, &key, row.clone(), u64::MAX).unwrap();
                map.insert(key, row.clone());
            }
        }
        Step::Remove(keys) => {
            for key in keys.map(dense_key) {
                assert_eq!(rows.remove(name, &key).unwrap(), map.remove(&key).is_some());
            }
        }
        Step::Scan(start, end, is_reverse, most) => {
            let (start, end) = (dense_key(start), end.map(dense_key));
            let mut wanted = Vec::from_iter(map.clone());
            wanted.retain(|(key, _)| *key >= start && end.as_ref().is_none_or(|end| key < end));
            if is_reverse {
                wanted.reverse();
            }
            wanted.truncate(most);
            let range = Range {
                start: &start,
                end: end.as_deref(),
                is_reverse,
            };
            assert_eq!(scan(rows, name, range, most).unwrap(), wanted);
        }
        Step::Clear => {
            rows.clear(name);
            map.clear();
        }
        Step::Flush => rows.flush().unwrap(),
        Step::Linked => {
            let saved = Saved::of(rows);
            for file in &saved.files {
                assert_eq!(xxh3_128(&fs::read(&file.path).unwrap()), file.checksum);
            }
            *rows = fixture.open(&saved).unwrap();
        }
        Step::Plain => {
            let store = Some(fixture.store.clone());
            *rows = Rows::read_plain(store, &mut &plain(rows)[..], rows.bytes()).unwrap();
        }
        Step::CopyTo(other) => copies[other] = copies[0].clone(),
        Step::GoOnWith(other) => copies.swap(0, other),
    }
}

fn compare(Twins { mut rows, maps }: Twins) {
    let mut fresh = Rows::default();
    for (name, map) in TABLES.into_iter().zip(maps) {
        assert_eq!(rows.count(name), map.len() as u64);
        for key in (0..KEYS).map(dense_key) {
            assert_eq!(rows.get(name, &key).unwrap().as_ref(), map.get(&key));
        }
        for (key, row) in map {
            fresh.put(name, &key, row, u64::MAX).unwrap();
        }
    }
    assert_eq!(
        (rows.summary(), rows.bytes()),
        (fresh.summary(), fresh.bytes())
    );
    assert_eq!(plain(&rows), plain(&fresh));
    rows.check().unwrap();
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 32, rng_seed: RngSeed::Fixed(51), failure_persistence: None, max_shrink_iters: 200, ..ProptestConfig::default() })]

    #[test]
    fn every_copy_equals_its_maps(steps in steps(), power in 10..17_u32, in_background: bool) {
        let fixture = Fixture::with(1_u64 << power, |options| options.merges_in_background = in_background);
        let mut copies = vec![Twins { rows: fixture.rows(), maps: Default::default() }; COPIES];
        for (table, step) in steps {
            take(step, table, &mut copies, &fixture);
        }
        copies.into_iter().for_each(compare);
        assert!(in_background || fixture.is_empty());
    }
}

#[test]
fn every_key_is_found_in_a_file_whose_index_and_filter_have_many_parts() {
    let fixture = Fixture::new(8 << 20);
    let mut rows = fixture.rows();
    put(&mut rows, "t", (0..=16_000).step_by(2), &[7; 150]);
    rows.flush().unwrap();
    for number in 1..16_000 {
        let bound = key(number);
        assert_eq!(rows.get("t", &bound).unwrap().is_some(), number % 2 == 0);
        let mut first = |range| scan(&mut rows, "t", range, 1).unwrap().remove(0).0;
        assert_eq!(
            first(Range {
                start: &bound,
                ..all(false)
            }),
            key((number + 1) & !1)
        );
        assert_eq!(
            first(Range {
                end: Some(&bound),
                ..all(true)
            }),
            key((number - 1) & !1)
        );
    }
}

/// See <https://github.com/fjall-rs/lsm-tree/issues/315>.
#[test]
fn a_new_file_does_not_slip_behind_an_older_one_that_overlaps_it() {
    let fixture = Fixture::new(1 << 20);
    let mut rows = fixture.rows();
    for (value, keys) in (0..).zip([0..30, 0..3, 0..30, 12..15]) {
        put(&mut rows, "t", keys, &[value]);
        rows.flush().unwrap();
    }
    assert_eq!(rows.get("t", &key(13)).unwrap().unwrap().value(), [3]);
}

#[test]
fn the_largest_rows_come_back_in_both_forms() {
    let fixture = Fixture::new(1 << 20);
    let (mut rows, row) = (
        fixture.rows(),
        Row::new(u32::MAX, &vec![9; MAX_VALUE_BYTES]),
    );
    rows.put("t", &[255; MAX_KEY_BYTES], row.clone(), u64::MAX)
        .unwrap();
    rows.flush().unwrap();
    rows.put("t", &[0; MAX_KEY_BYTES], row, u64::MAX).unwrap();
    let bytes = plain(&fixture.open(&Saved::of(&rows)).unwrap());
    let read = Rows::read_plain(None, &mut &bytes[..], u64::MAX).unwrap();
    assert_eq!(read.summary(), rows.summary());
}
