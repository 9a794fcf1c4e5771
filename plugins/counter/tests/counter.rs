//! Tests the counter natively, without a WebAssembly runtime.

#![allow(clippy::unwrap_used, reason = "a test says so by failing")]

use coracle_guest::{TestHost, check_restore};
use counter::Counter;

#[test]
fn the_manual_shows_this_plugin_as_it_is() {
    let source = include_str!("../../../guest-sdk/rust/templates/counter.rs");
    let begin = source.find("coracle_guest::").unwrap();
    assert!(include_str!("../../../docs/authors/rust.md").contains(source[begin..].trim()));
}

#[test]
fn counter_adds_up() {
    let mut host = TestHost::<Counter>::new().unwrap();
    assert_eq!(host.apply("40"), Ok(b"40".to_vec()));
    assert_eq!(host.apply("2"), Ok(b"42".to_vec()));
    assert_eq!(host.query(""), Ok(b"42".to_vec()));
}

#[test]
fn overflow_and_what_is_no_number_are_refused_and_change_nothing() {
    let mut host = TestHost::<Counter>::new().unwrap();
    host.apply("1").unwrap();
    for refused in ["18446744073709551615", "-2", "one", ""] {
        assert!(host.apply(refused).is_err(), "{refused}");
    }
    assert_eq!(host.query(""), Ok(b"1".to_vec()));
}

#[test]
fn counter_goes_on_after_restore() {
    check_restore::<Counter>(&["3", "4"], &["5", "x", "6"]);
}
