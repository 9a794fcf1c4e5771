//! Tables, as an author uses them.

mod calls; // limits, refusals and misuse
#[macro_use]
mod conversion; // validation of all rows, and stable values
mod decimal_keys; // equal decimals as keys
mod far_dates; // the order of years outside 0 to 9999 in keys
mod hidden; // indexes on flattened fields and custom formats
mod key_types; // prefixes, cursors, and times and enums as keys
mod keys; // the bytes that all SDKs share
mod mocks; // types of other crates
mod model; // random commands beside a plain map
mod omitted; // indexes on skipped fields
mod times; // their order in an index
mod upgrades; // restore, migration and new indexes

#[path = "../../templates/shop.rs"]
mod shop;

use coracle_guest::messages::Answer;
use coracle_guest::testing::{Failure, Harness, Value};
use shop::Shop;

include!("../../templates/tests/shop.rs");

#[track_caller]
fn refused(result: Result<Value, Failure>, words: &str) {
    assert!(
        matches!(&result, Err(Failure::Refused(why)) if why.contains(words)),
        "{result:?}"
    );
}

#[test]
fn shop_follows_its_script() {
    let mut shop = Harness::<Shop>::new();
    let script = include_str!("../../../scripts/shop.txt").lines();
    let mut lines = script
        .filter(|line| !line.starts_with('#') && !line.starts_with("fill"))
        .peekable();
    while let Some(step) = lines.next() {
        let mut said = Vec::new();
        match Vec::from_iter(step.split(' '))[..] {
            ["restore"] => shop = shop.upgrade().unwrap(),
            ["wait", time] => shop
                .advance(time.trim_end_matches('s').parse::<u64>().unwrap())
                .unwrap(),
            ["call", method, ref arguments @ ..] => {
                let named = arguments
                    .iter()
                    .map(|argument| argument.split_once('=').unwrap());
                let named =
                    named.map(|(name, value)| (name, value.parse().unwrap_or(Value::from(value))));
                let result = shop.call(method, Value::from_iter(named));
                said.push(
                    result.map_or_else(|why| format!("  ! {why}"), |reply| format!("  = {reply}")),
                );
            }
            ["answer", link, status, ref body @ ..] => {
                let response = Answer::response(status.parse().unwrap(), &body.join(" "));
                shop.answer(link, response).unwrap();
            }
            _ => panic!("{step} is no step"),
        }
        said.extend(
            shop.take_events()
                .iter()
                .map(|event| format!("  ~ {} {}", event.0, event.1)),
        );
        let expected = std::iter::from_fn(|| lines.next_if(|line| line.starts_with(' ')));
        let expected = Vec::from_iter(expected);
        if expected.iter().any(|line| line.starts_with("  >")) {
            let sent = shop.messages().into_iter();
            said.extend(sent.map(|message| {
                format!(
                    "  > {} {} {}",
                    message.link, message.method, message.arguments
                )
            }));
        }
        assert_eq!(said, expected, "{step}");
    }
}

#[test]
fn the_shop_has_no_bounds_that_would_refuse_the_rows_of_other_sdks() {
    let _shop = Harness::<Shop>::new();
    for table in ["stock", "orders"] {
        let entry = coracle_guest::store::get(".catalog", table.as_bytes()).unwrap();
        let entry: Value = serde_json::from_slice(&entry.value).unwrap();
        let fields = entry["layouts"]["1"]["type"]["properties"].as_object();
        for shape in fields.unwrap().values() {
            assert!(shape.as_object().unwrap().keys().eq(["type"]), "{shape}");
        }
    }
}
