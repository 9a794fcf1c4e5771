use serde_json::{Value, json};

use super::{are_equal, check, check_dropping, is_opaque, without_defaults};

const ALL: &str = "go javascript python rust";

fn plain(name: &str) -> Value {
    json!({"type": name})
}

fn text(format: &str) -> Value {
    json!({"type": "string", "format": format})
}

fn record(fields: Value, required: &[&str]) -> Value {
    json!({"type": "object", "properties": fields, "required": required})
}

fn nullable(shape: Value) -> Value {
    json!({"anyOf": [{"type": "null"}, shape]})
}

#[test]
fn equality_ignores_remarks_but_not_fields_or_data_of_the_same_name() {
    let mut titled = record(
        json!({"b": {"enum": [2, 1], "doc": "B"}, "a": {}}),
        &["b", "a"],
    );
    titled["title"] = "Order".into();
    assert!(are_equal(
        &titled,
        &record(json!({"a": {}, "b": {"enum": [1, 2]}}), &["a", "b"])
    ));
    assert!(!are_equal(
        &record(json!({"title": {}}), &[]),
        &record(json!({}), &[])
    ));
    let default = |title| json!({"x-default": {"title": title}});
    assert!(!are_equal(&default("Dr"), &default("Ms")));
}

#[test]
fn each_sdk_reads_the_types_that_its_decoder_accepts() {
    let byte = json!({"type": "integer", "minimum": 0, "maximum": 255});
    let octets = json!({"type": "array", "items": byte, "format": "octets"});
    let pair = json!({"type": "array", "prefixItems": [byte, byte]});
    let map = json!({"type": "object", "additionalProperties": byte});
    let point = record(json!({"x": byte}), &[]);
    let cases = [
        (byte.clone(), plain("number"), ALL),
        (plain("number"), plain("integer"), ""),
        (plain("integer"), byte.clone(), ""),
        (
            plain("integer"),
            json!({"type": "integer", "maximum": i64::MAX}),
            ALL,
        ),
        (plain("string"), nullable(plain("string")), ALL),
        (nullable(plain("string")), plain("string"), ""),
        (plain("string"), json!({}), ALL),
        (json!({}), plain("string"), ""),
        (
            json!({"enum": ["a", null]}),
            nullable(json!({"enum": ["b", "a"]})),
            ALL,
        ),
        (
            nullable(json!({"enum": ["a"]})),
            json!({"enum": ["a", null]}),
            ALL,
        ),
        (json!({"enum": ["a", "b"]}), json!({"enum": ["a"]}), ""),
        (plain("string"), json!({"enum": ["a"]}), ""),
        (json!({"enum": [1, 255]}), byte.clone(), ALL),
        (json!({"enum": [1, 256]}), byte, ""),
        (text("base64"), text("byte"), ALL),
        (text("byte"), plain("string"), ""),
        (plain("string"), text("uuid"), ""),
        (text("uuid"), plain("string"), "go javascript rust"),
        (
            json!({"type": "integer", "format": "bigint"}),
            plain("integer"),
            "python rust",
        ),
        (text("byte"), octets.clone(), "rust"),
        (octets.clone(), text("byte"), "go"),
        (
            text("seconds"),
            json!({"type": "object", "title": "Duration"}),
            "rust",
        ),
        (pair.clone(), octets.clone(), ALL),
        (octets, pair, ""),
        (point.clone(), map.clone(), ALL),
        (map, point, ""),
    ];
    for (old, new, expected) in cases {
        let readers = Vec::from_iter(ALL.split(' ').filter(|sdk| check(&old, &new, sdk).is_ok()));
        assert_eq!(readers.join(" "), expected, "from {old} to {new}");
    }
}

#[test]
fn an_error_names_the_field_inside_a_union() {
    let old = nullable(record(json!({"a": {"x-optional": true}}), &[]));
    let error =
        |fields, required| check(&old, &nullable(record(fields, required)), "go").unwrap_err();
    assert_eq!(error(json!({}), &[]), "`row.a` is gone");
    assert_eq!(
        error(json!({"a": {}}), &["a"]),
        "`row.a` is no longer optional"
    );
    assert_eq!(
        error(json!({"a": {}, "b": {}}), &["b"]),
        "`row.b` is new and has no default"
    );
    assert_eq!(
        error(json!({"a": plain("null")}), &[]),
        "`row.a` takes fewer values than before"
    );
}

#[test]
fn the_default_of_a_field_that_rows_may_omit_cannot_change() {
    let row = |default| {
        record(
            json!({"currency": {"x-optional": true, "x-default": default}}),
            &[],
        )
    };
    let (euro, dollar) = (row("EUR"), row("USD"));
    let empty = without_defaults(&euro);
    for (old, new) in [(&euro, &dollar), (&euro, &empty), (&empty, &euro)] {
        let error = check(old, new, "rust").unwrap_err();
        assert!(error.starts_with("`row.currency` has a different default"));
    }
    assert_eq!(check(&empty, &without_defaults(&dollar), "rust"), Ok(()));
    assert_eq!(
        check(&record(json!({"currency": {}}), &[]), &dollar, "rust"),
        Ok(())
    );
}

#[test]
fn an_opaque_part_is_compatible_in_both_directions() {
    let opaque = record(json!({"a": nullable(json!({"x-opaque": true}))}), &[]);
    let known = record(json!({"a": nullable(plain("string"))}), &[]);
    assert!(is_opaque(&opaque) && !is_opaque(&known));
    assert!(!is_opaque(&json!({"x-default": {"x-opaque": true}})));
    assert_eq!(check(&opaque, &known, "rust"), Ok(()));
    assert_eq!(check(&known, &opaque, "rust"), Ok(()));
}

#[test]
fn the_described_fields_of_an_opaque_record_are_compared() {
    let row = |fields| json!({"type": "object", "properties": fields, "x-opaque": true});
    let result = check(&row(json!({"a": {}})), &row(json!({})), "go");
    assert_eq!(result, Err("`row.a` is gone".to_owned()));
}

#[test]
fn a_rollback_lists_all_dropped_fields_even_after_an_error() {
    let address = |fields| nullable(record(fields, &[]));
    let old = record(
        json!({"a": {}, "address": address(json!({"zip": {}})), "note": {}}),
        &[],
    );
    for (first, is_readable) in [(json!({}), true), (plain("string"), false)] {
        let new = record(json!({"a": first, "address": address(json!({}))}), &[]);
        let (dropped, result) = check_dropping(&old, &new, "python");
        assert_eq!(dropped, ["row.address.zip", "row.note"]);
        assert_eq!(result.is_ok(), is_readable);
    }
}

#[test]
fn malformed_types_are_refused_without_a_panic() {
    let new = record(json!({"a": {}}), &["a"]);
    for junk in [json!(null), json!(7), json!("a"), json!([[], 1])] {
        let old = json!({"type": "object", "properties": junk, "anyOf": junk, "enum": junk});
        assert!(check(&junk, &new, "go").is_err() && check(&old, &new, "go").is_err());
    }
}

#[test]
fn the_work_for_large_unions_is_limited() {
    let row = |name| {
        record(
            json!({"a".repeat(64_000): {"anyOf": vec![plain(name); 100]}}),
            &[],
        )
    };
    let error = check(&row("string"), &row("integer"), "go").unwrap_err();
    assert_eq!(error, "`row` has too many alternatives to compare");
}

#[test]
fn names_that_are_never_written_can_be_removed() {
    let email = record(json!({"email": {}}), &["email"]);
    let mut field = record(json!({"email": {}, "mail": {}}), &["email"]);
    field["x-unwritten"] = json!({"mail": "email"});
    let mut variant = record(json!({"mail": {}}), &["mail"]);
    variant["x-unwritten"] = json!({"mail": "email"});
    let constants = json!({"enum": ["email", "mail"], "x-unwritten": {"mail": "email"}});
    for (old, new) in [
        (field, email.clone()),
        (json!({"anyOf": [email, variant]}), email),
        (constants, json!({"enum": ["email"]})),
    ] {
        assert_eq!(check(&old, &new, "rust"), Ok(()), "{old}");
    }
}

#[test]
fn a_rollback_lists_renamed_and_discarded_fields_as_dropped() {
    let original = record(json!({"mail": {}, "note": {}}), &[]);
    let mut renamed = record(json!({"email": {}, "mail": {}, "note": {}}), &[]);
    renamed["x-unwritten"] = json!({"mail": "email", "note": null});
    assert_eq!(check(&original, &renamed, "rust"), Ok(()));
    assert_eq!(
        super::renamed(&original, &renamed, "rust"),
        [("row.mail".to_owned(), "row.email".to_owned())].into()
    );
    assert!(super::renamed(&renamed, &original, "rust").is_empty());
    assert_eq!(check_dropping(&renamed, &original, "rust").0, ["row.email"]);
    assert_eq!(check_dropping(&original, &renamed, "rust").0, ["row.note"]);
}
