//! Times in an index.

use coracle_guest::testing::Harness;
use coracle_guest::{Table, methods};
use serde::{Deserialize, Serialize};

use crate::mocks::chrono;
use crate::refused;

#[derive(Serialize, Deserialize)]
struct Visit {
    at: Option<chrono::DateTime>,
}

methods! {
    struct Diary {
        #[unique(at)]
        visits: Table<u32, Visit>,
    }

    impl Diary {
        #[command]
        fn add(&mut self, id: u32, at: Option<chrono::DateTime>) {
            self.visits.insert(id, Visit { at });
        }
    }
}

#[derive(Serialize, Deserialize)]
struct Note {
    at: String,
}

methods! {
    struct Draft {
        #[unique(at)]
        visits: Table<u32, Note>,
    }

    impl Draft {}
}

fn in_order(visits: &Table<u32, Visit>) -> Vec<u32> {
    visits.iter().index("at").map(|entry| entry.0).collect()
}

#[test]
fn an_index_orders_times_as_instants() {
    let mut diary = Harness::<Diary>::new();
    let times = [
        None,
        Some("-0014-01-01T00:00:00Z"),
        Some("-0004-01-01T00:00:00Z"),
        Some("2024-01-01T01:00:00+05:00"),
        Some("2023-12-31T21:00:00Z"),
        Some("2024-02-28T23:00:00-01:00"),
        Some("2024-02-29T00:00:00.500Z"),
        Some("+10026-01-01T00:00:00Z"),
    ];
    for visit in times.into_iter().enumerate() {
        diary.call("add", visit).unwrap();
    }
    refused(diary.call("add", (8, "2024-02-29T00:00:00Z")), "is unique");
    let diary = diary.upgrade::<Diary>().unwrap();
    let visits = &diary.state().visits;
    assert_eq!(in_order(visits), [0, 1, 2, 3, 4, 5, 6, 7]);
    assert!(
        visits
            .by("at", "2023-12-31T20:00:00Z")
            .map(|entry| entry.0)
            .eq([3])
    );
    let range = visits.iter().index("at").start("2024-02-29T03:00:00+03:00");
    assert!(range.end("2025").map(|entry| entry.0).eq([5, 6]));
}

#[test]
fn an_index_of_an_empty_table_follows_a_field_that_becomes_a_time() {
    let mut diary = Harness::<Draft>::new().upgrade::<Diary>().unwrap();
    diary.call("add", (1, "2026-01-01T12:00:00Z")).unwrap();
    diary.call("add", (2, "2026-01-01T12:00:00.500Z")).unwrap();
    assert_eq!(in_order(&diary.state().visits), [1, 2]);
}
