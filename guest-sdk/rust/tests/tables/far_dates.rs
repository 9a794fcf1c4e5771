//! Keys with naive dates outside the years 0 to 9999, compared with a sorted list.

use coracle_guest::testing::{Harness, json};
use coracle_guest::{Table, methods, store};
use serde::{Deserialize, Serialize};

use crate::mocks::chrono::{NaiveDate, NaiveDateTime};

/// Dates in chronological order.
const DAYS: [&str; 9] = [
    "-262143-01-01",
    "-0100-06-01",
    "-0044-03-15",
    "-0044-12-01",
    "2026-01-01",
    "9999-12-31",
    "+10000-01-01",
    "+99999-01-01",
    "+262142-12-31",
];

#[derive(Serialize, Deserialize)]
struct Row {
    position: usize,
    class: u8,
}

#[test]
fn a_row_that_never_expires_is_not_in_the_range_of_expired_rows() {
    let times = DAYS.map(|day| format!("{day}T00:00:00"));
    let harness = table!(<NaiveDateTime, u8>, Vec::from_iter(times.iter().zip(0..)));
    let scan = || harness.state().rows.iter();
    assert_eq!(scan().to_vec(), Vec::from_iter(0..9));
    assert_eq!(scan().end("2027-01-01T00:00:00").to_vec(), [0, 1, 2, 3, 4]);
    assert_eq!(scan().start(&times[6]).end(&times[8]).to_vec(), [6, 7]);
    assert_eq!(scan().reverse().limit(1).to_vec(), [8]);
    assert_eq!(scan().prefix("-0044").to_vec(), [2, 3]);
    assert_eq!(scan().prefix("+").to_vec(), [6, 7, 8]);
    // Earlier SDKs must find the same row after a rollback.
    assert!(store::get("rows", b"\x07+262142-12-31T00:00:00\0\x01").is_some());
}

#[test]
fn scans_of_tuples_follow_the_order_of_their_dates() {
    let mut seed = 1_usize;
    let mut below = |limit: usize| {
        seed = seed.wrapping_mul(1_103_515_245).wrapping_add(12_345);
        (seed >> 16) % limit
    };
    let spelled = |[owner, from, to]: [usize; 3]| (owner, DAYS[from], DAYS[to]);
    for round in 0..40 {
        let mut keys = Vec::from_iter((0..round * 3).map(|_| {
            // Every second table has few signed years.
            let is_usual = round % 2 == 0 && below(8) > 0;
            let [from, to] = [(); 2].map(|()| if is_usual { 4 + below(2) } else { below(9) });
            [below(1 + round % 7), from, to]
        }));
        keys.sort_unstable();
        keys.dedup();
        let rows = keys
            .iter()
            .enumerate()
            .map(|(position, key)| (spelled(*key), Row { position, class: 0 }));
        let harness =
            table!(#[index(class)] <(u8, NaiveDate, NaiveDate), Row>, Vec::from_iter(rows));
        for _ in 0..100 {
            let [start, end, after, prefix] = [(); 4].map(|()| {
                let key = [below(1 + round % 7), below(9), below(9)];
                let length = below(6).saturating_sub(2);
                (
                    key[..length].to_vec(),
                    json!(json!(spelled(key)).as_array().unwrap()[..length]),
                )
            });
            let (is_reversed, limit) = (below(2) == 0, [1, 2, 5, 1000][below(4)]);
            let mut scan = harness.state().rows.iter().limit(limit);
            let mut expected = Vec::from_iter(0..keys.len());
            if below(2) == 0 {
                scan = scan.by("class", 0);
            }
            if !start.0.is_empty() {
                scan = scan.start(&start.1);
                expected.retain(|&at| keys[at][..] >= start.0[..]);
            }
            if !end.0.is_empty() {
                scan = scan.end(&end.1);
                expected.retain(|&at| keys[at][..] < end.0[..]);
            }
            if !after.0.is_empty() {
                scan = scan.after(Some(&after.1));
                expected.retain(|&at| {
                    !keys[at].starts_with(&after.0) && (keys[at][..] < after.0[..]) == is_reversed
                });
            }
            if !prefix.0.is_empty() {
                scan = scan.prefix(&prefix.1);
                expected.retain(|&at| keys[at].starts_with(&prefix.0));
            }
            if is_reversed {
                scan = scan.reverse();
                expected.reverse();
            }
            expected.truncate(limit);
            let found = Vec::from_iter(scan.map(|(_, row)| row.position));
            assert_eq!(
                found, expected,
                "{keys:?}: {start:?} {end:?} {after:?} {prefix:?} {is_reversed}"
            );
        }
    }
}

#[test]
fn a_mutable_scan_visits_each_date_once() {
    methods! {
        struct Diary { rows: Table<(u8, NaiveDate), u8> }

        impl Diary {
            #[command]
            fn thin_out(&mut self, keys: Vec<(u8, NaiveDate)>) -> Vec<u8> {
                for (key, position) in keys.into_iter().zip(0..) {
                    self.rows.insert(key, position);
                }
                let mut visited = Vec::new();
                self.rows.iter_mut().retain(|_, position| {
                    visited.push(*position);
                    *position % 3 == 0
                });
                visited
            }
        }
    }
    let keys = Vec::from_iter((0..9).flat_map(|owner| DAYS.map(|day| (owner, day))));
    let visited = Harness::<Diary>::new().call("thin_out", [keys]);
    assert_eq!(visited, Ok(json!(Vec::from_iter(0..81))));
}
