//! Tests for reading the output of other SDKs. Third-party types are tested in `tests/languages/state/rust/crates`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, SystemTime};

use coracle_guest::{Encode, Json, Value};
use serde::Deserialize;

use crate::{MARK, loaded, marked, refused, saved};

#[test]
fn a_declared_type_takes_a_tag_and_its_bare_form() {
    #[track_caller]
    fn both<T: serde::de::DeserializeOwned + PartialEq + std::fmt::Debug>(
        tag: &str,
        bare: &str,
        value: T,
    ) {
        assert_eq!(loaded(bare).as_ref(), Ok(&value));
        assert_eq!(marked(&format!("{{\"~#{tag}\": {bare} }}")), Ok(value));
    }
    both("float", r#""-Infinity""#, f32::NEG_INFINITY);
    both(
        "int",
        r#""-170141183460469231731687303715884105728""#,
        i128::MIN,
    );
    both("decimal", r#""1.50""#, "1.50".to_owned());
    both("bytes", r#""AP8=""#, vec![0_u8, 255]);
    both("bytes", r#""AP8=""#, [0_u8, 255]);
    both("text", r#""/w==""#, vec![255_u8]);
    both("duration", r#""1.5""#, Duration::from_millis(1500));
    let time = SystemTime::UNIX_EPOCH + Duration::new(1_709_164_800, 5);
    both("time", r#""2024-02-28T22:30:00.000000005-01:30""#, time);
    both("set", "[2,1]", BTreeSet::from([1, 2]));
    both("tuple", r#"[1,"a"]"#, (1, 'a'));
    both("map", r#"[[[1,2],"a"]]"#, BTreeMap::from([((1, 2), 'a')]));
    both("undefined", "null", None::<u8>);
    assert_eq!(marked(r#"{"~#float":"5"}"#), Ok(5.0));
    assert_eq!(marked(r#"{"~#as":["int32",5]}"#), Ok(Some(5)));
    assert_eq!(
        loaded(r#"{"[1,\"a\"]":2}"#),
        Ok(BTreeMap::from([((1, 'a'), 2)]))
    );
}

#[test]
fn a_class_is_a_struct_or_the_variant_of_its_name() {
    #[derive(Debug, PartialEq, Deserialize)]
    struct Order {
        id: u8,
    }
    #[derive(Debug, PartialEq, Deserialize)]
    enum Step {
        Confirm(Order),
        Cancel { id: u8 },
    }
    let class = r#"{"~#class":["Cancel",{"id":1}]}"#;
    assert_eq!(marked(class), Ok(Order { id: 1 }));
    assert_eq!(marked(class), Ok(Step::Cancel { id: 1 }));
}

#[test]
fn nothing_is_rounded_cut_or_replaced() {
    refused(
        loaded::<[f64; 1]>("[9007199254740993]"),
        "`[0]`: an f64 cannot hold",
    );
    refused(loaded::<f32>("0.123456789012"), "an f32 cannot hold");
    refused(loaded::<f32>("1e39"), "an f32 cannot hold");
    refused(loaded::<u8>("256"), "invalid value");
    refused(
        loaded::<serde_json::Value>("18446744073709551617"),
        "its type cannot hold",
    );
    refused(loaded::<String>(r#""\ud800""#), "the text is not UTF-8");
    refused(
        marked::<String>(r#"{"~#text":"/w=="}"#),
        "the text is not UTF-8",
    );
    refused(
        loaded::<Duration>(r#""0.0000000001""#),
        "\"0.0000000001\" is not seconds",
    );
    refused(
        loaded::<SystemTime>(r#""2026-02-29T00:00:00Z""#),
        "\"2026-02-29",
    );
    refused(
        marked::<serde_json::Value>(r#"{"a":{"~#float":"NaN"}}"#),
        "`a`: a `serde_json::Value` cannot",
    );
    // JavaScript and Go write these floats as integers.
    assert_eq!(loaded("123456789012345680000"), Ok(1.2345678901234568e20));
    assert_eq!(loaded("0.10000000149011612"), Ok(0.1_f32));
}

#[test]
fn a_value_keeps_every_tag() {
    let state = concat!(
        r#"[{"~#int":"5"},{"~#decimal":"1.50"},{"~#bytes":"AP8="},{"~#text":"/w=="},{"~#time":"2026-12-27T10:00:00"},"#,
        r#"{"~#date":"2026-12-27"},{"~#duration":"-1.5"},{"~#set":[{"~#tuple":[1.0]}]},{"~#map":[[1,{"~#float":"NaN"}]]},"#,
        r#"{"~#some":null},{"~#undefined":null},{"~#class":["Job",{"b":1,"~#:\"~#a\"":2}]},{"~#as":["int32",5]}]"#
    );
    let value: Value = marked(state).unwrap();
    assert_eq!(saved(&value), format!("{state}\n{MARK}"));
    let mut answer = Vec::new();
    Json::encode(&value, &mut answer);
    let bare = r#"[5,"1.50","AP8=","/w==","2026-12-27T10:00:00","2026-12-27","-1.5",[[1.0]],[[1,"NaN"]],null,null,{"b":1,"~#a":2},5]"#;
    assert_eq!(String::from_utf8(answer).unwrap(), bare);

    let large = "9".repeat(50);
    let value: Value = loaded(&format!(r#"[{large},"\ud800"]"#)).unwrap();
    assert_eq!(
        saved(&value),
        format!("[{{\"~#int\":\"{large}\"}},{{\"~#text\":\"7aCA\"}}]\n{MARK}")
    );
}

#[test]
fn a_tag_is_not_lost_in_a_buffer_of_serde() {
    #[derive(Deserialize)]
    struct Flat<T> {
        #[serde(flatten)]
        _rest: BTreeMap<String, T>,
    }
    let (date, nan) = (
        r#"{"a":{"~#date":"2026-12-27"}}"#,
        r#"{"a":{"~#float":"NaN"}}"#,
    );
    assert!(marked::<Flat<String>>(date).is_ok());
    assert!(marked::<Flat<Value>>(nan).is_ok());
    refused(marked::<Flat<Value>>(date), "`a`: a `Value` in a flattened");
    refused(
        marked::<Flat<serde_json::Value>>(nan),
        "`a`: a `Value` in a flattened",
    );
}
