//! Text prefixes, cursors, and UUIDs, dates, times and enums as keys.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use coracle_guest::table::OldRow;
use coracle_guest::testing::{Harness, Value, json};
use coracle_guest::{Error, Table, methods, store};
use data_encoding::HEXLOWER as HEX;
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use crate::mocks::chrono::{DateTime, NaiveDate};
use crate::mocks::uuid::Uuid;

#[derive(Debug, PartialEq, Serialize, Deserialize)]
enum Status {
    Sent,
    Paid,
    PaidLate,
}

/// Declares a machine with one table, which has keys of the given type.
macro_rules! keyed_by {
    ($($Machine:ident: $Key:ty),+) => {$(
        methods! {
            struct $Machine { rows: Table<$Key, u8> }

            impl $Machine {
                #[command]
                fn add(&mut self, keys: Vec<$Key>) {
                    for key in keys {
                        self.rows.insert(key, 0);
                    }
                }
            }
        }
    )+};
}

keyed_by!(Names: String, Blobs: Vec<u8>, Pairs: (String, u8), Statuses: Status, Times: DateTime, Clocks: SystemTime);
keyed_by!(Visits: (Uuid, NaiveDate), Days: NaiveDate);

fn with_keys<M: coracle_guest::testing::Machine>(keys: impl Serialize) -> Harness<M> {
    let mut harness = Harness::<M>::new();
    harness.call("add", [json!(keys)]).unwrap();
    harness.upgrade().unwrap()
}

fn keys<K, V>(scan: impl Iterator<Item = (K, V)>) -> Vec<K> {
    scan.map(|(key, _)| key).collect()
}

#[test]
fn a_prefix_matches_the_start_of_a_string_or_bytes_key() {
    let names = [
        "",
        "a",
        "a\0",
        "a\0b",
        "a\x01",
        "user",
        "user:",
        "user:1",
        "user:\u{10ffff}",
        "user;",
    ];
    let harness = with_keys::<Names>(names);
    let scan = |prefix| harness.state().rows.iter().prefix(prefix);
    for prefix in names.into_iter().chain(["us", "z"]) {
        let expected = names.into_iter().filter(|name| name.starts_with(prefix));
        assert_eq!(keys(scan(prefix)), Vec::from_iter(expected));
    }
    assert_eq!(
        keys(scan("user:").after(Some("user:")).limit(1)),
        ["user:1"]
    );
    assert_eq!(
        keys(scan("user:").after(Some("user:1")).reverse()),
        ["user:"]
    );

    let blobs: [&[u8]; 6] = [&[], &[0], &[0, 255], &[1], &[255], &[255, 255]];
    let harness = with_keys::<Blobs>(blobs);
    for prefix in blobs {
        let expected = blobs.into_iter().filter(|blob| blob.starts_with(prefix));
        assert_eq!(
            keys(harness.state().rows.iter().prefix(prefix)),
            Vec::from_iter(expected)
        );
    }
}

#[test]
fn tuples_and_enums_match_whole_parts() {
    let pairs = with_keys::<Pairs>([("a", 1), ("ab", 1)]);
    assert_eq!(
        keys(pairs.state().rows.iter().prefix("a")),
        [("a".into(), 1)]
    );
    let names = with_keys::<Names>(["a", "ab"]);
    assert_eq!(keys(names.state().rows.iter().prefix(("a",))), ["a"]);
    let all = [Status::Paid, Status::PaidLate, Status::Sent];
    let statuses = with_keys::<Statuses>(&all);
    assert_eq!(keys(statuses.state().rows.iter()), all);
    assert_eq!(
        keys(statuses.state().rows.iter().prefix(Status::Paid)),
        [Status::Paid]
    );
}

#[test]
fn a_scan_finds_a_date_by_midnight_and_a_uuid_in_upper_case() {
    let id = "ab000000-0000-0000-0000-000000000000";
    let all = [(id, "2026-01-01"), (id, "2026-01-02")];
    let visits = with_keys::<Visits>(all);
    let scan = || visits.state().rows.iter().prefix(id.to_uppercase());
    assert_eq!(
        json!(keys(scan().start((id, "2026-01-02T00:00:00Z")))),
        json!(all[1..])
    );
    assert_eq!(
        json!(keys(scan().end((id, "2026-01-02T00:00:00.5Z")))),
        json!(all)
    );
}

#[test]
fn a_malformed_date_is_not_a_bound() {
    let is_refused = |count: &dyn Fn() -> usize| {
        let panic = catch_unwind(AssertUnwindSafe(count)).unwrap_err();
        panic.downcast::<String>().unwrap().contains("the bound")
    };
    // The last text is that of chrono's `NaiveDate::MAX`, which is a date but not an instant.
    for text in ["2026-1-5", "01/05/2026", "20260105", "+262142-12-31"] {
        let days = with_keys::<Days>(["2026-01-09"]);
        match text.starts_with('+') {
            true => assert_eq!(days.state().rows.iter().end(text).count(), 1),
            false => assert!(is_refused(&|| days.state().rows.iter().end(text).count())),
        }
        let times = with_keys::<Times>(["2026-01-09T00:00:00Z"]);
        assert!(is_refused(&|| times.state().rows.iter().end(text).count()));
    }
    for (stored, start, end) in [
        ("2026-01-09", "-262143-01-01", "2026-01~"),
        ("20260109", "20260105", "20260110"),
    ] {
        let days = with_keys::<Days>([stored]);
        assert_eq!(days.state().rows.iter().start(start).end(end).count(), 1);
    }
}

fn dump() -> Vec<String> {
    let mut lines = Vec::new();
    for table in store::tables().keys() {
        for row in store::scan(table, &[], &[], false, u32::MAX) {
            let (key, value) = (HEX.encode(&row.key), HEX.encode(&row.value));
            lines.push(
                format!("{table} {key} {} {value}", row.version)
                    .trim()
                    .to_owned(),
            );
        }
    }
    lines
}

#[test]
fn time_keys_have_the_encoding_of_all_sdks() {
    let lines = include_str!("../../../typed-keys.txt").lines();
    let (given, stored): (Vec<_>, Vec<_>) = lines
        .filter_map(|line| line.strip_prefix("instant ")?.split_once(' '))
        .unzip();
    let times = with_keys::<Times>(&given);
    for text in &stored {
        assert!(
            store::get("rows", format!("\x07{text}\0\x01").as_bytes()).is_some(),
            "{text}"
        );
    }
    let catalog: Value =
        serde_json::from_slice(&store::get(".catalog", b"rows").unwrap().value).unwrap();
    assert_eq!(catalog["key"], json!(["instant"]));
    let rows = &times.state().rows;
    assert_eq!(
        json!(keys(rows.iter().after(Some(given[2])))),
        json!(stored[3..])
    );
    assert_eq!(
        json!(keys(rows.iter().prefix("2024-02"))),
        json!(stored[4..6])
    );

    // Serde has no form for a `SystemTime` before 1970.
    let _times = with_keys::<Times>(&given[2..]);
    let expected = dump();
    let clocks = with_keys::<Times>(&given[2..]).upgrade::<Clocks>().unwrap();
    let _clocks = with_keys::<Clocks>(keys(clocks.state().rows.iter()));
    // The first line is the catalog, which names the key type.
    assert_eq!(dump()[1..], expected[1..]);
}

#[test]
fn a_time_key_can_have_any_year() {
    let years = ["-0014", "-0004", "0000", "9999", "+10000"];
    let times = years.map(|year| format!("{year}-01-02T03:04:05.000000006Z"));
    assert_eq!(
        json!(keys(with_keys::<Times>(&times).state().rows.iter())),
        json!(times)
    );
}

#[derive(Serialize, Deserialize)]
struct Job {
    name: String,
    due: Option<SystemTime>,
}

methods! {
    struct Jobs {
        #[index(name)]
        #[index(due)]
        rows: Table<(SystemTime, Vec<u8>), Job>,
    }

    impl Jobs {
        #[command]
        fn fill(&mut self) {
            for (id, name, due) in [(1, "a", Some(1500)), (2, "a", Some(1000)), (3, "ab", None)] {
                self.rows.insert(job_key(id), Job { name: name.into(), due: due.map(at_millis) });
            }
        }
    }
}

fn at_millis(millis: u64) -> SystemTime {
    UNIX_EPOCH + Duration::from_millis(millis)
}

fn job_key(id: u8) -> (SystemTime, Vec<u8>) {
    (at_millis(7), vec![id])
}

#[test]
fn an_index_has_system_times_and_whole_parts() {
    let mut jobs = Harness::<Jobs>::new();
    jobs.call("fill", ()).unwrap();
    let jobs = jobs.upgrade::<Jobs>().unwrap();
    let rows = &jobs.state().rows;
    assert_eq!(keys(rows.iter().index("due")), [3, 2, 1].map(job_key));
    assert_eq!(keys(rows.by("due", at_millis(1500))), [job_key(1)]);
    assert_eq!(
        keys(rows.iter().index("name").prefix("a")),
        [1, 2].map(job_key)
    );
    assert_eq!(
        keys(rows.iter().index("name").after(Some(("a", job_key(1))))),
        [2, 3].map(job_key)
    );
}

#[derive(Serialize, Deserialize)]
struct Invoice {
    due: DateTime,
    status: Status,
}

const SENT: [&str; 2] = ["2026-01-01T11:00:00Z", "2026-01-01T12:00:00+05:00"];
const RELEASE_0_3_0: &str = include_str!("../../../tables-0.3.0/rust.txt");

fn time(text: &str) -> DateTime {
    serde_json::from_value(json!(text)).unwrap()
}

methods! {
    struct Billing {
        #[index(status)]
        #[unique(due)]
        rows: Table<(u8, DateTime), Invoice>,
    }

    impl Billing {
        #[command]
        fn fill(&mut self) {
            for sent in SENT {
                self.rows.insert((1, time(sent)), Invoice { due: time(sent), status: Status::Paid });
            }
        }

        #[command]
        fn load(&mut self) {
            for line in RELEASE_0_3_0.lines() {
                let words = Vec::from_iter(line.split(' ').chain([""]));
                let bytes = |at: usize| HEX.decode(words[at].as_bytes()).unwrap();
                store::put(words[0], &bytes(1), words[2].parse().unwrap(), &bytes(3));
            }
        }
    }
}

#[test]
fn a_cursor_can_hold_a_tuple_key() {
    let mut billing = Harness::<Billing>::new();
    billing.call("fill", ()).unwrap();
    let scan = || billing.state().rows.iter().index("status");
    let all = keys(scan());
    assert_eq!(
        json!(keys(scan().after(Some((Status::Paid, &all[0]))))),
        json!(all[1..])
    );
}

#[test]
#[should_panic(expected = "a scan can use one index")]
fn a_second_lookup_does_not_replace_the_first() {
    let billing = Harness::<Billing>::new();
    billing
        .state()
        .rows
        .by("status", Status::Paid)
        .by("due", SENT[0])
        .to_vec();
}

fn unchanged<T: DeserializeOwned>(_: u32, row: OldRow<'_>) -> Result<T, Error> {
    row.read()
}

methods! {
    struct UtcBilling {
        #[index(status)]
        #[unique(due)]
        #[version(2, unchanged)]
        rows: Table<(u8, DateTime), Invoice>,
    }

    impl UtcBilling {}
}

methods! {
    struct UtcTimes {
        #[version(2, unchanged)]
        rows: Table<DateTime, u8>,
    }

    impl UtcTimes {}
}

#[test]
fn a_key_loses_its_offset_or_zone_only_with_a_higher_version() {
    let names = |zone| with_keys::<Names>([format!("2026-01-01T12:00:00{zone}")]);
    for zone in ["+05:00", "-00:30", "+00:00[Europe/London]"] {
        let error = names(zone).upgrade::<Times>().unwrap_err().to_string();
        assert!(error.contains(zone) && error.contains("raise"), "{error}");
        names(zone).upgrade::<UtcTimes>().unwrap();
    }
    for zone in ["Z", ".500+00:00", "+00:00[UTC]"] {
        names(zone).upgrade::<Times>().unwrap();
    }
}

#[test]
fn a_version_that_an_earlier_plugin_raised_does_not_discard_an_offset() {
    methods! {
        struct Lazy { rows: Table<String, u8> }

        impl Lazy {
            #[command]
            fn fill(&mut self) {
                self.rows.insert(SENT[1].to_owned(), 0);
                let layouts = json!({"1": {"version": 1, "type": {}}, "2": {"version": 2, "type": {}}});
                let entry = json!({"key": ["string"], "current": 2, "layouts": layouts});
                store::put(".catalog", b"rows", 0, entry.to_string().as_bytes());
            }
        }
    }
    let mut old = Harness::<Lazy>::new();
    old.call("fill", ()).unwrap();
    let error = old.upgrade::<UtcTimes>().unwrap_err().to_string();
    assert!(error.contains("would lose its offset"), "{error}");
}

#[test]
fn an_upgrade_converts_the_time_keys_of_release_0_3_0() {
    let mut fresh = Harness::<Billing>::new();
    fresh.call("fill", ()).unwrap();
    let _fresh = fresh.upgrade::<UtcBilling>().unwrap();
    let expected = dump();
    let mut old = Harness::<Billing>::new();
    old.call("load", ()).unwrap();
    let error = old.upgrade::<Billing>().unwrap_err().to_string();
    assert!(error.contains("would lose its offset"), "{error}");
    let new = old.upgrade::<UtcBilling>().unwrap();
    assert_eq!(dump(), expected);
    let rows = &new.state().rows;
    assert!(rows.contains_key(&(1, time(SENT[1]))));
    assert_eq!(
        json!(keys(rows.by("due", "2026-01-01T07:00:00Z"))),
        json!([(1, "2026-01-01T07:00:00.000000000Z")])
    );
}

#[test]
fn two_text_keys_for_the_same_instant_stop_an_upgrade() {
    let names = with_keys::<Names>([SENT[1], "2026-01-01T07:00:00Z"]);
    let error = names.upgrade::<UtcTimes>().unwrap_err().to_string();
    assert!(error.contains("two rows would have the key"), "{error}");
}
