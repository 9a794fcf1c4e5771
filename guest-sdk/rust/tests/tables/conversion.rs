//! An upgrade converts and validates every row, and stored values keep their meaning.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::num::NonZeroU32;

use coracle_guest::testing::{Harness, json};
use coracle_guest::{Ending, MethodHost, Table, methods};
use serde::{Deserialize, Serialize};

use crate::mocks::{chrono, jiff, rust_decimal, time};
use crate::refused;

/// Creates a machine with one table that has the given rows.
macro_rules! table {
    ($(#$attribute:tt)* <$Key:ty, $Row:ty>, $rows:expr) => {{
        methods! {
            struct Old { $(#$attribute)* rows: Table<$Key, $Row> }

            impl Old {
                #[command]
                fn add(&mut self, rows: Vec<($Key, $Row)>) {
                    for (key, row) in rows {
                        self.rows.insert(key, row);
                    }
                }
            }
        }
        let mut harness = Harness::<Old>::new();
        harness.call("add", [json!($rows)]).unwrap();
        harness
    }};
}

/// Upgrades to a table of other types, and returns the error.
macro_rules! refusal {
    ($from:expr, <$Key:ty, $Row:ty>) => {{
        methods! { struct Next { rows: Table<$Key, $Row> } impl Next {} }
        $from.upgrade::<Next>().err().map(|error| error.to_string())
    }};
}

/// Rows of which only number 150 has the `unusual` value.
fn with_outlier<T: Copy>(usual: T, unusual: T) -> Vec<(u32, T)> {
    Vec::from_iter((0..300).map(|key| (key, if key == 150 { unusual } else { usual })))
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(untagged)]
enum Untagged<T> {
    First(T),
    Second(bool),
}

#[test]
fn an_upgrade_finds_the_row_that_a_narrower_type_cannot_read() {
    let texts = table!(<u32, String>, with_outlier("::1", "x"));
    let maps = [json!({"1": 1}), json!({"x": 1})];
    let maps = table!(<u32, BTreeMap<String, u8>>, with_outlier(&maps[0], &maps[1]));
    let keys = with_outlier(1, 256).into_iter().map(|key| (key, 0));
    for error in [
        refusal!(table!(<u32, u64>, with_outlier(1, u64::MAX)), <u32, i64>),
        refusal!(table!(<u32, u32>, with_outlier(1, 0)), <u32, NonZeroU32>),
        refusal!(table!(<u32, Untagged<u32>>, with_outlier(1, 256)), <u32, Untagged<u8>>),
        refusal!(table!(<(u32, u32), u8>, Vec::from_iter(keys)), <(u32, u8), u8>),
        refusal!(texts, <u32, IpAddr>),
        refusal!(maps, <u32, BTreeMap<u8, u8>>),
    ] {
        assert!(error.unwrap().contains("the row 150"));
    }
}

#[test]
fn a_key_that_a_lookup_would_no_longer_find_is_refused() {
    let error = refusal!(table!(<String, u8>, [("0::1", 1)]), <IpAddr, u8>);
    assert!(error.unwrap().contains("writes this key as \"::1\""));
}

const CURRENCIES: [&str; 4] = ["", "EUR", "USD", "never used"];

#[derive(Debug, Serialize, Deserialize)]
struct Price<const DEFAULT: usize, const SKIPPED: usize> {
    cents: u32,
    #[serde(
        default = "currency::<DEFAULT>",
        skip_serializing_if = "is_currency::<SKIPPED>"
    )]
    currency: String,
}

fn currency<const INDEX: usize>() -> String {
    CURRENCIES[INDEX].to_owned()
}

fn is_currency<const INDEX: usize>(name: &str) -> bool {
    name == CURRENCIES[INDEX]
}

#[test]
fn the_default_of_a_skipped_field_cannot_change() {
    let rows = json!([[1, [{"cents": 5}]]]);
    let euros = table!(<u32, Vec<Price<1, 1>>>, rows);
    for error in [
        refusal!(euros, <u32, Vec<Price<2, 2>>>),
        refusal!(euros, <u32, Vec<Price<0, 0>>>),
        refusal!(table!(<u32, Vec<Price<0, 0>>>, rows), <u32, Vec<Price<1, 3>>>),
    ] {
        assert!(
            error
                .unwrap()
                .contains("`row[].currency` has a different default")
        );
    }
    assert_eq!(refusal!(euros, <u32, Vec<Price<1, 3>>>), None);
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Strict {
    id: u8,
    inner: Option<Flattened<At<u8>>>,
}

#[derive(Serialize, Deserialize)]
struct Flattened<T> {
    #[serde(flatten)]
    fields: T,
}

#[derive(Serialize, Deserialize)]
struct At<T> {
    at: T,
}

methods! {
    struct Depot {
        #[index(id)]
        rows: Table<bool, Strict>,
        flags: Table<u8, Untagged<bool>>,
    }

    impl Depot {
        #[command]
        fn add_second(&mut self) {
            self.flags.insert(1, Untagged::Second(true));
        }
    }
}

#[test]
fn a_row_that_would_be_read_as_another_value_is_refused() {
    let mut prices = table!(<u32, Price<1, 0>>, json!([]));
    let rows = json!([[1, {"cents": 5, "currency": ""}]]);
    refused(prices.call("add", [rows]), "`currency` would come back");
    refused(
        Harness::<Depot>::new().call("add_second", ()),
        "`Second` would come back as `First`",
    );
}

#[test]
fn only_a_rollback_drops_unknown_fields() {
    let sized = |parts: [&str; 3]| {
        parts
            .map(|part| format!("{}\0\0\0{part}", char::from(part.len() as u8)))
            .concat()
    };
    let row = r#"{"a":[1],"id":7,"inner":{"at":1      },"c":3}"#;
    let command = |flags| {
        format!(
            "coracle_convert {flags}\x01\0\0\0{}",
            sized(["rows", "\x03", row])
        )
    };
    let mut host = MethodHost::<Depot>::new();
    let result = [
        "\x03",
        r#"{"id":7,"inner":{"at":1}}"#,
        "\x05\0\0\0\0\0\0\0\x07\x03",
    ];
    assert_eq!(host.fire(&command('\x01')), Ending::Ok(sized(result)));
    // The host cannot tell the operator about the loss of a flattened field.
    let hidden = command('\x01').replace("      ", r#","b":2"#);
    assert!(matches!(host.fire(&hidden), Ending::Refused(why) if why.contains("b`")));
    assert!(matches!(host.fire(&command('\0')), Ending::Refused(why) if why.contains("`a`")));
    assert!(matches!(
        host.fire("coracle_convert \0"),
        Ending::Refused(_)
    ));
    assert!(matches!(host.apply(&command('\x01')), Ending::BadCall(_)));
}

#[test]
fn times_with_zones_sort_chronologically() {
    let rows = |times: [&'static str; 2]| Vec::from_iter((0..).zip(times.map(|at| At { at })));
    let zoned = [
        "2026-01-01T12:00:00+09:00[Asia/Tokyo]",
        "2026-01-01T08:00:00+01:00[Europe/Paris]",
    ];
    let spaced = [
        "2026-01-01 12:00:15.0 +09:00:15",
        "2026-01-01 8:00:00.0 +01:00:00",
    ];
    macro_rules! check_index {
        ($Row:ty, $times:expr) => {
            let harness = table!(#[index(at)] <u32, $Row>, rows($times));
            let table = &harness.state().rows;
            assert!(table.iter().index("at").map(|(key, _)| key).eq([0, 1]));
            assert_eq!(table.by("at", "2026-01-01T03:00:00Z").count(), 1);
            assert_eq!(table.iter().index("at").start($times[1]).count(), 1);
        };
    }
    check_index!(At<Option<jiff::Zoned>>, zoned);
    check_index!(Flattened<At<jiff::Zoned>>, zoned);
    check_index!(At<time::UtcDateTime>, spaced);

    let harness = table!(<jiff::Zoned, u8>, zoned.map(|key| (key, 0)));
    let keys = Vec::from_iter(harness.state().rows.iter().map(|(key, _)| key));
    let expected = ["03", "07"].map(|hour| format!("2026-01-01T{hour}:00:00.000000000Z[UTC]"));
    assert_eq!(json!(keys), json!(expected));
}

#[test]
fn a_time_cannot_bound_a_range_of_times_in_another_format() {
    let count = |at: &'static str, start: &'static str| {
        std::panic::catch_unwind(|| {
            let harness = table!(#[index(at)] <u32, At<String>>, [(1, At { at })]);
            harness.state().rows.iter().index("at").start(start).count()
        })
    };
    let morning = "2026-01-31T08:00:00Z";
    for at in [
        "2026-01-31 09:00:00",
        "01/02/2026 09:00",
        "1.2.2026",
        "Sat, 31 Jan 2026 09:00:00 +0000",
    ] {
        let error = count(at, morning).unwrap_err();
        assert!(error.downcast_ref::<String>().unwrap().contains(at));
        assert_eq!(count(at, at).unwrap(), 1);
    }
    for at in ["2026-01-31T09:00:00Z", "2026-02-01", "never"] {
        assert_eq!(count(at, morning).unwrap(), 1);
    }
}

#[test]
fn a_range_of_decimals_with_a_fixed_width_works() {
    let rows = [(1, At { at: "0.25" }), (2, At { at: "0.75" })];
    let harness = table!(#[index(at)] <u32, At<rust_decimal::Decimal>>, rows);
    let range = harness.state().rows.iter().index("at").start("0.50");
    assert!(range.map(|(key, _)| key).eq([2]));
}

#[test]
fn an_index_compares_decimals_by_value() {
    let ascending = "-1e3 -10 -9 -1.55 -1.5 -1 -1E-9 -0.00 1e-9 0.5 1 1.50 9 10 1E+3";
    let rows = Vec::from_iter((0..).zip(ascending.split(' ').map(|at| At { at })));
    let mut harness = table!(#[unique(at)] <u32, At<rust_decimal::Decimal>>, rows);
    let scan = || harness.state().rows.iter().index("at");
    assert!(scan().map(|(key, _)| key).eq(0..15));
    assert!(scan().start("1.5").end("10").map(|(key, _)| key).eq(11..13));
    for at in ["1.5", "0", "1000.0", "0.000000001"] {
        assert_eq!(harness.state().rows.by("at", at).count(), 1);
        refused(harness.call("add", [json!([(99, At { at })])]), "is unique");
    }
}

#[test]
fn an_index_sorts_dates_of_all_years_chronologically() {
    let years = ["-262143", "-0001", "2026", "+10000", "+262142"];
    macro_rules! check_index {
        ($Time:ty, $rest:expr) => {
            let rows = years.map(|year| At { at: [year, $rest].concat() });
            let harness = table!(#[index(at)] <u32, At<$Time>>, Vec::from_iter((0..).zip(&rows)));
            let scan = || harness.state().rows.iter().index("at");
            assert!(scan().map(|(key, _)| key).eq(0..5));
            assert_eq!(scan().end(&rows[2].at).count(), 2);
            assert_eq!(scan().after(Some(&rows[3].at)).count(), 1);
            assert_eq!(scan().end(&rows[4].at).count(), 4);
        };
    }
    check_index!(chrono::NaiveDate, "-12-31");
    check_index!(chrono::NaiveDateTime, "-12-31T23:59:59");
}

#[test]
fn a_year_above_9999_is_a_bound_for_naive_keys() {
    let harness = table!(<chrono::NaiveDateTime, u8>, [("2026-01-01T00:00:00", 0)]);
    let scan = harness.state().rows.iter();
    assert_eq!(scan.end("+262142-12-31T23:59:59").count(), 1);
}

#[test]
fn a_date_of_any_year_is_a_key() {
    for (day, is_later) in [("+262142-12-31", true), ("-0044-03-15", false)] {
        let days = table!(<chrono::NaiveDate, u8>, [("9999-12-31", 0), (day, 1)]);
        let key: chrono::NaiveDate = serde_json::from_value(json!(day)).unwrap();
        assert_eq!(*days.state().rows.get(&key).unwrap(), 1);
        let scan = days.state().rows.iter().after(Some(day));
        assert_eq!(if is_later { scan.reverse() } else { scan }.to_vec(), [0]);
        let texts = table!(<String, u8>, [(day, 0)]);
        assert_eq!(refusal!(texts, <chrono::NaiveDate, u8>), None);
    }
}

#[test]
fn decimal_and_address_keys_are_paged_in_text_order() {
    let prices = table!(<rust_decimal::Decimal, u8>, [("1", 0), ("10", 1), ("9", 2)]);
    assert_eq!(prices.state().rows.iter().start("10").to_vec(), [1, 2]);
    let hosts = table!(<IpAddr, u8>, [("::1", 0), ("::10", 1), ("::9", 2)]);
    assert_eq!(hosts.state().rows.iter().start("::10").to_vec(), [1, 2]);
}

#[test]
fn a_stored_zoned_time_is_read_as_an_instant_in_its_zone() {
    methods! {
        struct Diary {}

        impl Diary {
            #[command]
            fn echo(&mut self, at: jiff::Zoned) -> jiff::Zoned { at }
        }
    }
    let local = "2030-07-01T10:00:00-04:00[America/Asuncion]";
    let instant = "2030-07-01T14:00:00.000000000Z[America/Asuncion]";
    let rounded = "1960-01-01T00:00:00-00:45[Africa/Monrovia]";
    let harness = table!(<u32, jiff::Zoned>, [(1, local), (2, rounded)]);
    let rows = harness.state().rows.iter().to_vec();
    assert_eq!(json!(rows), json!([instant, rounded]));

    let mut host = MethodHost::<Diary>::new();
    let command = format!(r#"echo {{"at":"{local}"}}"#);
    assert_eq!(host.apply(&command), Ending::Ok(format!("{local:?}")));
    assert_eq!(host.fire(&command), Ending::Ok(format!("{instant:?}")));
}

#[derive(Serialize, Deserialize)]
struct AliasedUser {
    #[serde(alias = "mail", alias = "address")]
    email: String,
    #[serde(alias = "tel", skip_serializing_if = "Option::is_none")]
    phone: Option<String>,
    #[serde(default, skip_serializing)]
    _fax: serde::de::IgnoredAny,
}

#[derive(Serialize, Deserialize)]
struct User {
    email: String,
    phone: Option<String>,
}

#[derive(Serialize, Deserialize)]
struct UserWithoutPhone {
    email: String,
}

#[test]
fn field_names_that_are_never_written_can_be_removed() {
    let users = table!(<u32, Vec<AliasedUser>>, json!([[1, [{"mail": "a", "_fax": 1}]]]));
    let entry = coracle_guest::store::get(".catalog", b"rows").unwrap();
    assert_eq!(refusal!(users, <u32, Vec<User>>), None);
    let error = refusal!(users, <u32, Vec<UserWithoutPhone>>).unwrap();
    assert!(error.contains("`row[].phone` is gone"), "{error}");
    let entry: serde_json::Value = serde_json::from_slice(&entry.value).unwrap();
    assert_eq!(
        entry["layouts"]["1"]["type"]["items"]["x-unwritten"],
        json!({"mail": "email", "address": "email", "tel": "phone", "_fax": null})
    );
}

#[derive(Serialize, Deserialize)]
enum AliasedPayment {
    #[serde(alias = "Due")]
    Open,
    #[serde(alias = "Done")]
    Paid(u32),
}

#[derive(Serialize, Deserialize)]
enum Payment<T> {
    Open,
    Paid(T),
}

#[test]
fn the_aliases_of_variants_can_be_removed() {
    let rows = json!([[1, {"at": "Due"}], [2, {"at": {"Done": 5}}]]);
    let payments = table!(<u32, At<AliasedPayment>>, rows);
    assert_eq!(refusal!(payments, <u32, At<Payment<u32>>>), None);
    assert!(refusal!(payments, <u32, At<Payment<u8>>>).is_some());
}
