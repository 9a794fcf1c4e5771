//! Tests that JSON commands are decoded exactly or rejected.
#![allow(dead_code, reason = "only what is refused counts")]

use std::collections::BTreeMap;

use coracle_guest::{Decode, Encode, Json, Value};
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::refused;

fn command<'a, T: Deserialize<'a>>(text: &'a str) -> Result<T, String> {
    Json::decode(text.as_bytes()).map_err(String::from)
}

#[derive(Debug, PartialEq, Deserialize)]
#[serde(tag = "op", rename_all = "lowercase")]
enum Tagged<'a> {
    Take {
        lock: &'a str,
        seconds: Option<u64>,
    },
    Weigh {
        coarse: Option<f32>,
        fine: Option<f64>,
    },
    Reset,
}

#[test]
fn an_unknown_field_is_malformed() {
    #[derive(Deserialize)]
    struct Take {
        seconds: Option<u64>,
    }
    refused(
        command::<Vec<Take>>(r#"[{"second":60}]"#),
        "malformed: unknown field `[0].second`",
    );
    let take = Tagged::Take {
        lock: "a",
        seconds: Some(60),
    };
    assert_eq!(
        command(r#" {"lock": "a", "op": "take", "seconds": 60} "#),
        Ok(take)
    );
    refused(
        command::<Tagged<'_>>(r#"{"op":"take","lock":"a","second":60}"#),
        "malformed: unknown field `second`",
    );
    refused(
        command::<Tagged<'_>>(r#"{"op":"reset","lock":"a"}"#),
        "malformed: unknown field `lock`",
    );
}

#[test]
fn an_author_can_allow_unknown_fields() {
    #[derive(Deserialize)]
    struct Open<T> {
        id: u8,
        #[serde(flatten)]
        rest: BTreeMap<String, T>,
    }
    let text = r#"{"id":1,"trace":{"a":[{"b":1}]}}"#;
    assert!(command::<Open<IgnoredAny>>(text).is_ok());
    assert_eq!(command::<Open<Value>>(text).unwrap().rest.len(), 1);
}

#[test]
fn an_untagged_union_does_not_take_a_variant_that_fits_a_part() {
    #[derive(Debug, PartialEq, Deserialize)]
    #[serde(untagged)]
    enum Union {
        Confirm { id: u8 },
        Cancel { id: u8, reason: String },
        Text(String),
    }
    assert_eq!(command(r#"{"id":1}"#), Ok(Union::Confirm { id: 1 }));
    assert_eq!(command("help"), Ok(Union::Text("help".into())));
    refused(
        command::<Union>(r#"{"id":1,"reason":"late"}"#),
        "malformed: unknown field `reason`",
    );
}

#[test]
fn a_struct_with_a_tag_takes_only_its_own_name() {
    #[derive(Deserialize)]
    #[serde(tag = "op", rename = "confirm_order")]
    struct ConfirmOrder {
        id: u8,
    }
    #[derive(Deserialize)]
    #[serde(untagged)]
    enum Union {
        Confirm(ConfirmOrder),
    }
    assert!(command::<Union>(r#"{"op":"confirm_order","id":1}"#).is_ok());
    let other = command::<Union>(r#"{"op":"cancel","id":1}"#);
    refused(other, "malformed: unknown field `op`");
}

#[test]
fn a_whole_number_is_never_rounded() {
    assert_eq!(command("9007199254740992"), Ok(9_007_199_254_740_992.0));
    assert_eq!(command("0.123456789012"), Ok(0.123_456_79_f32));
    refused(
        command::<f64>("9007199254740993"),
        "malformed: an f64 cannot hold 9007199254740993 exactly",
    );
    refused(command::<f32>("-16777217"), "malformed: an f32 cannot hold");
    refused(
        command::<serde_json::Value>("123456789012345678901"),
        "malformed: its type cannot hold",
    );
    let weigh = command::<Tagged<'_>>;
    assert!(weigh(r#"{"op":"weigh","coarse":16777216,"fine":16777217}"#).is_ok());
    assert!(weigh(r#"{"op":"take","lock":"a","seconds":9007199254740993}"#).is_ok());
    refused(
        weigh(r#"{"op":"weigh","coarse":16777217}"#),
        "malformed: `coarse`: an f32 cannot",
    );
    refused(
        weigh(r#"{"op":"weigh","fine":9007199254740993}"#),
        "malformed: `fine`: an f64 cannot",
    );
    let digits = "1".repeat(50);
    assert_eq!(command(&digits), Ok(digits.clone()));
}

#[test]
fn a_command_has_no_tags_and_a_limited_depth() {
    assert_eq!(command(r#"{"~#ref":0}"#), Ok(json!({"~#ref": 0})));
    #[derive(Deserialize)]
    struct Nested(Vec<Self>);
    let nested = |depth| "[".repeat(depth) + &"]".repeat(depth);
    assert!(command::<Nested>(&nested(127)).is_ok());
    assert!(command::<Nested>(&nested(128)).is_err());
}

#[test]
fn the_syntax_is_that_of_serde_json() {
    let texts = r#"[1,] [,1] {"a":1,} {1:2} 01 1. -.5 1e +1 - nul ? "\x" "\u12" "\ud83d\ude00\/" [1}  -0 1E+2 {"a":{}} [[],{}] 1e999"#;
    for text in texts.split(' ').map(|text| format!("[{text}]")) {
        let expected = serde_json::from_str::<Vec<serde_json::Value>>(&text);
        assert_eq!(command(&text).ok(), expected.ok(), "{text}");
        let skipped = serde_json::from_str::<[IgnoredAny; 1]>(&text);
        assert_eq!(
            command::<[IgnoredAny; 1]>(&text).is_ok(),
            skipped.is_ok(),
            "{text}"
        );
    }
}

#[test]
fn an_answer_has_the_bare_form_of_any_float_and_key() {
    fn answer(value: impl Serialize) -> String {
        let mut out = Vec::new();
        Json::encode(&value, &mut out);
        String::from_utf8(out).unwrap()
    }
    assert_eq!(answer(-f64::NAN), "NaN");
    assert_eq!(answer([f32::INFINITY, 0.5]), r#"["Infinity",0.5]"#);
    assert_eq!(
        answer(BTreeMap::from([((1, 2), Some(()))])),
        r#"{"[1,2]":null}"#
    );
}

/// The SDK recognizes the type of `serde_bytes` by its name.
struct ByteBuf(Vec<u8>);

impl serde::de::Visitor<'_> for ByteBuf {
    type Value = Self;

    fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("bytes")
    }

    fn visit_bytes<E>(self, bytes: &[u8]) -> Result<Self, E> {
        Ok(Self(bytes.to_vec()))
    }
}

impl<'de> Deserialize<'de> for ByteBuf {
    fn deserialize<D: serde::Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_byte_buf(Self(Vec::new()))
    }
}

coracle_guest::methods! {
    struct Files {}

    impl Files {
        #[command]
        fn put(&mut self, data: ByteBuf) -> usize {
            data.0.len()
        }
    }
}

#[test]
fn a_byte_buffer_does_not_take_padded_base64_as_text() {
    let mut files = coracle_guest::testing::Harness::<Files>::new();
    for text in ["", "hello", "test", "a = b ="] {
        assert_eq!(files.call("put", [text]).unwrap(), text.len());
    }
    let error = files.call("put", ["AP/+gA=="]).unwrap_err().to_string();
    assert!(
        error.contains("data") && error.contains("base64"),
        "{error}"
    );
}
