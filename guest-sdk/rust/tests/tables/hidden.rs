//! Indexes on fields whose types serde hides, through `flatten`, a tagged enum or a custom format.

use std::cell::Cell;
use std::collections::BTreeMap;

use coracle_guest::testing::{Harness, Value, json};
use coracle_guest::{Table, methods, store};
use serde::{Deserialize, Serialize};

use crate::mocks::chrono::NaiveDate;
use crate::refused;

#[derive(Debug, Serialize, Deserialize)]
struct Flat<T> {
    #[serde(flatten)]
    inner: T,
}

#[derive(Debug, Serialize, Deserialize)]
struct At<T> {
    at: T,
}

/// Declares a type with a custom format. The function returns the canonical form of a valid text.
macro_rules! custom {
    ($Name:ident, $canonical:expr) => {
        #[derive(Debug, PartialEq, Serialize, Deserialize)]
        #[serde(try_from = "String")]
        struct $Name(String);

        impl TryFrom<String> for $Name {
            type Error = &'static str;

            fn try_from(text: String) -> Result<Self, Self::Error> {
                let canonical: fn(&str) -> Option<String> = $canonical;
                canonical(&text).map(Self).ok_or("invalid text")
            }
        }
    };
}

thread_local! {
    static MAX_PRICE: Cell<f64> = const { Cell::new(f64::MAX) };
}

custom!(Price, |text| {
    let scale = text.split_once('.').unwrap_or_default().1.len();
    let price = text.parse::<f64>().ok()?;
    (price <= MAX_PRICE.get()).then(|| format!("{price:.scale$}"))
});
custom!(Hex, |text| u32::from_str_radix(text, 16)
    .ok()
    .map(|number| format!("{number:x}")));
custom!(Version, |text| {
    let parts = text
        .split('.')
        .map(|part| Some(part.parse::<u8>().ok()?.to_string()));
    Some(parts.collect::<Option<Vec<_>>>()?.join("."))
});
custom!(Day, |text| text.contains(['/', ':']).then(|| text.into()));

fn rows_at(values: &[&str]) -> Vec<(u32, Value)> {
    (0..)
        .zip(values.iter().map(|at| json!({"at": at})))
        .collect()
}

fn ids<V>(rows: impl Iterator<Item = (u32, V)>) -> Vec<u32> {
    rows.map(|(id, _)| id).collect()
}

#[test]
fn hidden_decimals_are_compared_by_value() {
    macro_rules! check {
        ($Row:ty) => {{
            let old = table!(#[unique(at)] <u32, $Row>, rows_at(&["-10", "-9", "1.50", "9", "10"]));
            let upgraded = old.upgrade().unwrap();
            for mut harness in [old, upgraded] {
                let rows = &harness.state().rows;
                assert_eq!(ids(rows.iter().index("at")), [0, 1, 2, 3, 4]);
                assert_eq!(ids(rows.by("at", "1.5")), [2]);
                assert_eq!(ids(rows.iter().index("at").start("2").end("100")), [3, 4]);
                assert_eq!(ids(rows.iter().index("at").after(Some(("9", 3)))), [4]);
                refused(harness.call("add", [rows_at(&["1.5"])]), "1.5");
                harness.call("add", [rows_at(&["11"])]).unwrap();
                assert_eq!(ids(harness.state().rows.iter().index("at")), [1, 2, 3, 4, 0]);
            }
        }};
    }
    check!(At<Price>);
    check!(At<Option<Price>>);
    check!(Flat<At<Price>>);
}

#[test]
fn texts_that_only_look_like_decimals_stay_distinct() {
    macro_rules! check {
        ($Row:ty, $texts:expr) => {
            let harness = table!(#[unique(at)] <u32, $Row>, rows_at(&$texts));
            for (id, text) in (0..).zip($texts) {
                assert_eq!(ids(harness.state().rows.by("at", text)), [id]);
            }
        };
    }
    check!(
        Flat<At<String>>,
        ["1.5", "1.50", "01.5", "+1-555", "0001-555"]
    );
    check!(At<Version>, ["1.1", "1.10"]);
    check!(At<Hex>, ["1e2", "100", "ff"]);
}

#[test]
fn replacing_an_unreadable_row_removes_its_entry() {
    let mut harness = table!(#[index(at)] <u32, At<Price>>, rows_at(&["50"]));
    MAX_PRICE.set(20.0);
    harness.call("add", [rows_at(&["5"])]).unwrap();
    assert_eq!(store::count("rows.at"), 1);
}

#[test]
#[should_panic = "both decimals and other values"]
fn a_range_cannot_compare_decimals_with_strings() {
    #[derive(Serialize, Deserialize)]
    #[serde(tag = "kind")]
    enum Row {
        Number { at: Price },
        Text { at: String },
    }
    let rows = json!([[0, {"kind": "Number", "at": "1"}], [1, {"kind": "Text", "at": "2"}]]);
    let harness = table!(#[index(at)] <u32, Row>, rows);
    harness.state().rows.iter().index("at").end("3").count();
}

#[test]
fn a_field_with_decimals_and_other_types_is_looked_up_and_paged() {
    #[derive(Serialize, Deserialize)]
    #[serde(tag = "kind")]
    enum Row {
        Count { at: u8 },
        Number { at: Price },
        Text { at: String },
    }
    let kinds = ["Count", "Count", "Number", "Number", "Text", "Text"];
    let values = [
        json!(2),
        json!(30),
        json!("1.5"),
        json!("10"),
        json!("1a"),
        json!("7"),
    ];
    let rows = kinds
        .iter()
        .zip(&values)
        .map(|(kind, at)| json!({"kind": kind, "at": at}));
    let rows = Vec::from_iter((0..).zip(rows));
    for count in [4, 6] {
        let harness = table!(#[index(at)] <u32, Row>, rows[..count as usize]);
        let scan = || harness.state().rows.iter().index("at");
        for (id, value) in (0..count).zip(&values) {
            assert_eq!(ids(scan().by("at", value)), [id]);
            assert_eq!(
                ids(scan().after(Some((value, id)))),
                Vec::from_iter(id + 1..count)
            );
        }
        assert_eq!(ids(scan().start(1).end(10)), [0]);
        if count == 4 {
            assert_eq!(ids(scan().start("2").end("20")), [3]);
        }
    }
}

#[test]
fn flattened_dates_of_all_years_sort_chronologically() {
    let days = ["-0100-01-01", "-0044-03-15", "2026-01-01", "+262142-12-31"];
    let harness = table!(#[index(at)] <u32, Flat<At<NaiveDate>>>, rows_at(&days));
    let scan = || harness.state().rows.iter().index("at");
    assert_eq!(ids(scan()), [0, 1, 2, 3]);
    assert_eq!(ids(scan().end(days[3])), [0, 1, 2]);
}

#[test]
fn a_custom_time_in_rfc_3339_is_compared_as_an_instant() {
    let harness = table!(#[index(at)] <u32, At<Day>>, rows_at(&["2026-02-01T09:00:00+01:00"]));
    assert_eq!(
        ids(harness.state().rows.by("at", "2026-02-01T08:00:00Z")),
        [0]
    );
}

#[test]
fn dates_that_end_with_the_year_are_paged_in_text_order() {
    let harness = table!(#[index(at)] <u32, At<Day>>, rows_at(&["01/02/2026", "31/01/2026"]));
    assert_eq!(
        ids(harness.state().rows.iter().index("at").start("31/01/2026")),
        [1]
    );
}

#[test]
fn decimals_and_words_are_paged_together() {
    custom!(Limit, |text| Some(
        text.parse::<u8>()
            .map_or(text.into(), |limit| limit.to_string())
    )
    .filter(|_| text != "1a"));
    let limits = ["", "9", "10", "unlimited"];
    let harness = table!(#[index(at)] <u32, At<Limit>>, rows_at(&limits));
    for (id, limit) in (0..).zip(limits) {
        let rows = &harness.state().rows;
        assert_eq!(ids(rows.by("at", limit)), [id]);
        assert_eq!(
            ids(rows.iter().index("at").start(limit)),
            Vec::from_iter(id..4)
        );
    }
}

#[test]
#[should_panic = "cannot be compared"]
fn a_lookup_needs_the_custom_format_of_a_time() {
    let harness = table!(#[index(at)] <u32, At<Day>>, rows_at(&["01/02/2026 08:00"]));
    harness
        .state()
        .rows
        .by("at", "2026-02-01T08:00:00Z")
        .count();
}

#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum Status {
    Done,
    #[default]
    InProgress,
}

impl Default for Price {
    fn default() -> Self {
        Self("2.50".into())
    }
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

#[derive(Debug, Serialize, Deserialize)]
struct Skipped<T: Default + PartialEq> {
    #[serde(default, skip_serializing_if = "is_default")]
    at: T,
}

#[test]
fn a_flattened_field_is_indexed_as_its_omitted_default() {
    macro_rules! check {
        ($Field:ty, $other:expr) => {
            check!(index, $Field, $other);
            check!(unique, $Field, $other);
        };
        ($kind:ident, $Field:ty, $other:expr) => {
            let mut harness = table!(#[$kind(at)] <u32, Flat<Skipped<$Field>>>, json!([[0, {}], [1, {}]]));
            assert_eq!(ids(harness.state().rows.by("at", <$Field>::default())), [0, 1]);
            assert_eq!(harness.state().rows.by("at", $other).count(), 0);
            harness.call("add", [json!([[0, {"at": $other}]])]).unwrap();
            assert_eq!(ids(harness.state().rows.by("at", <$Field>::default())), [1]);
        };
    }
    check!(bool, true);
    check!(i64, -1);
    check!(String, "a");
    check!(Status, "done");
    check!(Price, "10");
}

#[test]
#[should_panic = "cannot find the rows that omit \"2.50\""]
fn an_unknown_default_fails_only_its_own_lookup() {
    // Without `Debug`, nothing shows the default price.
    #[derive(Serialize, Deserialize)]
    struct Row(Flat<Skipped<Price>>);
    let mut harness = table!(#[index(at)] <u32, Row>, rows_at(&["1"]));
    harness.call("add", [json!([[1, {}]])]).unwrap();
    let rows = &harness.state().rows;
    assert_eq!(ids(rows.by("at", "1")), [0]);
    assert_eq!(rows.by("at", "2").count(), 0);
    rows.by("at", Price::default()).count();
}

#[test]
fn a_lookup_of_a_unique_default_skips_variants_without_the_field() {
    #[derive(Debug, Serialize, Deserialize)]
    #[serde(tag = "kind")]
    enum Row {
        With(Skipped<u8>),
        Without {},
    }
    let mut rows = Vec::from_iter((0..20).map(|id| (id, json!({"kind": "Without"}))));
    for (id, at) in [(9, 0), (10, 1), (12, 0)] {
        rows[id].1 = json!({"kind": "With", "at": at});
    }
    let harness = table!(#[unique(at)] <u32, Row>, rows);
    assert_eq!(ids(harness.state().rows.by("at", 0).limit(2)), [9, 12]);
}

#[test]
fn a_unique_default_is_found_in_variants_that_declare_the_field_differently() {
    #[derive(Debug, Serialize, Deserialize)]
    #[serde(tag = "kind")]
    enum Row {
        Omits(Skipped<Status>),
        Writes { at: Status },
        Without {},
    }
    let mut rows = Vec::from_iter((0..20).map(|id| (id, json!({"kind": "Without"}))));
    for id in [9, 12] {
        rows[id].1 = json!({"kind": "Omits"});
    }
    let mut harness = table!(#[unique(at)] <u32, Row>, rows);
    assert_eq!(
        ids(harness.state().rows.by("at", Status::InProgress)),
        [9, 12]
    );

    let written = |id: u32| [[(id, json!({"kind": "Writes", "at": Status::InProgress}))]];
    harness.call("add", written(10)).unwrap();
    refused(harness.call("add", written(11)), "`at` is unique");
    let upgraded = harness.upgrade().unwrap();
    for harness in [harness, upgraded] {
        let rows = &harness.state().rows;
        assert_eq!(ids(rows.by("at", Status::InProgress)), [9, 10, 12]);
        assert_eq!(
            ids(rows.iter().index("at").after(Some((Status::InProgress, 9)))),
            [10, 12]
        );
    }
}

#[test]
fn a_row_without_a_value_is_indexed_as_null() {
    #[derive(Debug, Serialize, Deserialize)]
    #[serde(tag = "kind", deny_unknown_fields)]
    enum Tagged {
        With { at: u8 },
        Without {},
    }
    #[derive(Debug, Serialize, Deserialize)]
    #[serde(untagged)]
    enum Untagged {
        With { at: u8 },
        Without {},
    }
    macro_rules! check {
        ($Row:ty, $row:tt) => {
            let harness = table!(#[unique(at)] <u32, $Row>, json!([[0, $row], [1, $row]]));
            assert_eq!(ids(harness.state().rows.by("at", None::<u8>)), [0, 1]);
        };
    }
    check!(Flat<Skipped<Option<u8>>>, {});
    check!(Flat<BTreeMap<String, String>>, {});
    check!(Flat<BTreeMap<String, Value>>, {});
    check!(Flat<BTreeMap<String, Day>>, {});
    check!(Tagged, {"kind": "Without"});
    check!(Untagged, {});
}

#[test]
fn a_flattened_field_is_found_by_its_alias_or_its_rust_name() {
    #[derive(Serialize, Deserialize)]
    #[serde(rename_all = "camelCase")]
    struct Row {
        #[serde(alias = "owner")]
        user_id: u8,
    }
    let rows = json!([[0, {"userId": 7}]]);
    let harness = table!(#[index(owner)] #[index(user_id)] <u32, Flat<Row>>, rows);
    for index in ["owner", "user_id"] {
        assert_eq!(ids(harness.state().rows.by(index, 7)), [0]);
    }
}
