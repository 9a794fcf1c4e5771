//! Tests the comparison of states. Complete round trips are tested in `fsm::tests::round_trips`.

use proptest::prelude::*;

use super::json::MAX_DEPTH;
use super::trip::compare;
use super::*;

/// `same`, `reordered`, `no JSON`, or the path of the first difference.
fn compared(first: &str, second: &str) -> String {
    match compare(first.as_bytes(), second.as_bytes()) {
        Ok(()) => "same".into(),
        Err(RoundTripError::Differs { path }) => path,
        Err(RoundTripError::Unverified(Unverified::Reordered)) => "reordered".into(),
        Err(_) => "no JSON".into(),
    }
}

fn marked(shared: &str, state: &str) -> String {
    format!("{{\"~#state\":1,\"shared\":{shared}}}\n{state}")
}

#[test]
fn spelling_and_the_order_of_members_make_no_difference() {
    for (first, second) in [
        (r#"{"a":1,"b":[{}]}"#, "{ \"b\" : [ { } ],\n\"a\": 1 }\n"),
        ("[10,0.50,0,-2]", "[1e1,5E-1,0.0e7,-2.000]"),
        (r#"{"\u0061":"\/\n\u00e9"}"#, "{\"a\":\"/\\u000a\u{e9}\"}"),
        (r#""\ud83d\ude00\ud800x""#, "\"\u{1f600}\\uD800x\""),
    ] {
        assert_eq!(compared(first, second), "same", "{first}");
    }
}

#[test]
fn numbers_and_texts_are_exact() {
    for (first, second) in [
        ("1234567890123456789", "1234567890123456800"),
        ("0.1", "0.10000000000000001"),
        ("10", "1"),
        ("0.01", "0.1"),
        ("-0", "0"),
        ("1", r#""1""#),
        ("null", r#""null""#),
        ("[]", "{}"),
        (r#""\ud800""#, r#""\ufffd""#),
    ] {
        assert_eq!(compared(first, second), "/", "{first}");
    }
}

#[test]
fn the_first_difference_is_named_whatever_was_reordered() {
    for (first, second, found) in [
        (
            r#"{"a":1,"b":{"c":7},"d":1}"#,
            r#"{"d":2,"b":{"c":10},"a":1}"#,
            "/b/c",
        ),
        (r#"{"a":1,"b":2}"#, r#"{"a":2,"b":1}"#, "/a"),
        (r#"{"a":1,"b":2}"#, r#"{"b":2}"#, "/a"),
        (r#"{"a":1}"#, r#"{"z":0,"a":1}"#, "/z"),
        (r#"{"k":1,"k":1}"#, r#"{"k":1}"#, "/k"),
        (r#"[1,{"a":false},3]"#, r#"[3,1,{"a":true}]"#, "/1/a"),
        ("[1,1,2]", "[1,2,2]", "/1"),
        ("[[1,2],[3,4]]", "[[1,3],[2,4]]", "/0/1"),
        (r#"{"a":[1,2]}"#, r#"{"a":[2,1]}"#, "reordered"),
    ] {
        assert_eq!(compared(first, second), found, "{first}");
    }
}

#[test]
fn a_marked_state_may_number_its_shared_objects_as_it_likes() {
    let state =
        |a, b, set| format!(r#"{{"a":{{"~#ref":{a}}},"~#:{{\"~#ref\":{b}}}":{{"~#set":{set}}}}}"#);
    let first = marked(r#"[{"n":1},{"n":2}]"#, &state(0, 1, "[1,2]"));
    let second = state(1, 0, "[2,1]");
    let mark_last = format!("{second}\n{}", marked(r#"[{"n":2},{"n":1}]"#, ""));
    assert_eq!(compared(&first, &mark_last), "same");
    let changed = marked(r#"[{"n":3},{"n":1}]"#, &second);
    assert_eq!(compared(&first, &changed), "/shared/1/n");

    let shared = marked("[{}]", r#"{"a":{"~#ref":0}}"#);
    assert_eq!(compared(&shared, r#"{"a":{}}"#), "/a");
    let root = marked("[{}]", r#"{"a":{"~#ref":"root"}}"#);
    assert_eq!(compared(&shared, &root), "/a");
    // In an unmarked state, a tag is ordinary data.
    assert_eq!(compared(r#"{"~#ref":0}"#, r#"{"~#ref":1}"#), "/~#ref");
}

#[test]
fn other_forms_are_no_json() {
    let three = marked("[]", "1 2");
    for text in [
        "", "1 2", "[1,]", "[1", "[1}", "{1:2}", "NaN", "1.", "1e", "-", "\"a", r#""\u12"#,
        r#""\x""#, &three,
    ] {
        assert_eq!(compared(text, "1"), "no JSON", "{text}");
    }
}

#[test]
fn a_deep_state_takes_no_stack_and_its_path_ends() {
    let deep = |depth, inner| format!("{}{inner}{}", "[".repeat(depth), "]".repeat(depth));
    assert_eq!(compared(&deep(100_000, "1"), &deep(100_000, "1.0")), "same");
    let path = compared(&deep(100_000, "1"), &deep(100_000, "2"));
    assert_eq!(path, "/0".repeat(32));
    assert_eq!(compared(&deep(MAX_DEPTH + 1, "1"), "1"), "no JSON");
}

#[test]
fn a_wide_state_is_compared_whole_though_not_all_of_it_is_kept() {
    let object = |keys: &mut dyn Iterator<Item = u32>, odd| {
        let members = keys.map(|key| format!("\"{key}\":{}", key == odd));
        format!("{{\"m\":{{{}}}}}", members.collect::<Vec<_>>().join(","))
    };
    let all = || 0..150_000;
    let first = object(&mut all(), u32::MAX);
    assert_eq!(
        compared(&first, &object(&mut all().rev(), u32::MAX)),
        "same"
    );
    assert_eq!(compared(&first, &object(&mut all(), 149_999)), "/m/149999");
    assert_eq!(compared(&first, &object(&mut all().rev(), 7)), "/m");
}

/// Generates a JSON value, and a copy with all members and items reversed.
fn values() -> impl Strategy<Value = (String, String)> {
    let scalars = "null|true|-?[0-2](\\.[01])?|\"[ab]?\"".prop_map(|text| (text.clone(), text));
    scalars.prop_recursive(4, 24, 4, |inner| {
        let parts = prop::collection::vec(("[abc]", inner), 0..4);
        (any::<bool>(), parts).prop_map(|(is_object, parts)| {
            let part = |key: &str, value: &str| match is_object {
                true => format!("\"{key}\":{value}"),
                false => value.to_owned(),
            };
            let whole = |parts: Vec<String>| match is_object {
                true => format!("{{{}}}", parts.join(",")),
                false => format!("[{}]", parts.join(",")),
            };
            let forwards = parts.iter().map(|(key, value)| part(key, &value.0));
            let backwards = parts.iter().rev().map(|(key, value)| part(key, &value.1));
            (whole(forwards.collect()), whole(backwards.collect()))
        })
    })
}

proptest! {
    #![proptest_config(ProptestConfig {
        rng_seed: prop::test_runner::RngSeed::Fixed(1),
        failure_persistence: None,
        ..ProptestConfig::with_cases(500)
    })]

    #[test]
    fn order_never_refuses_and_a_changed_value_always_does((first, reversed) in values()) {
        prop_assert!(!compared(&first, &reversed).starts_with('/'));
        let changed = reversed.replacen("true", "false", 1);
        prop_assert_eq!(compared(&first, &changed).starts_with('/'), changed != reversed);
    }
}
