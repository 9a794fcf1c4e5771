//! Tests for the exact encoding of a state.

use std::cell::Cell;
use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::{MARK, loaded, marked, refused, saved};

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
enum Shape {
    Unit,
    New(i128),
    Tuple(u128, char),
    Struct { on: bool, small: i8 },
}

#[test]
fn plain_data_has_the_bytes_of_serde_json() {
    let state = (
        BTreeMap::from([
            (-1, Shape::New(i128::MIN)),
            (2, Shape::Tuple(u128::MAX, '"')),
        ]),
        BTreeMap::from([(Shape::Unit, [None, Some(1.5), Some(1e300)])]),
        BTreeMap::from([(
            Some(true),
            Shape::Struct {
                on: true,
                small: -2,
            },
        )]),
        (c"bytes".to_owned(), 0.1_f32, (), "x\n".repeat(50_000)),
        json!({"a": [null, -0.0, {"~": "~#ref"}], "": {}}),
    );
    assert!(saved(&state) == serde_json::to_string(&state).unwrap());
    assert!(loaded(&saved(&state)) == Ok(state));
}

#[test]
fn the_rest_has_tags_and_the_mark_behind_it() {
    let is = |json: String, expected: &str| assert_eq!(json, format!("{expected}\n{MARK}"));
    is(saved(&f64::INFINITY), r#"{"~#float":"Infinity"}"#);
    is(saved(&[f32::NAN]), r#"[{"~#float":"NaN"}]"#);
    let unusual = r#"{"~#as":["nan:ffc00000",{"~#float":"NaN"}]}"#;
    is(saved(&-f32::NAN), unusual);
    let options = [None, Some(None), Some(Some(None)), Some(Some(Some(1)))];
    is(
        saved(&options),
        r#"[null,{"~#some":null},{"~#some":{"~#some":null}},1]"#,
    );
    is(
        saved(&BTreeMap::from([((1, "a"), 2)])),
        r#"{"~#:[1,\"a\"]":2}"#,
    );
    is(saved(&json!({"~#ref": 0})), r#"{"~#:\"~#ref\"":0}"#);
}

#[test]
fn only_a_mark_makes_tags() {
    let nan = r#"{"~#float":"NaN"}"#;
    assert_eq!(loaded(nan), Ok(json!({"~#float": "NaN"})));
    assert_eq!(loaded(&format!("{MARK}\n")), Ok(json!({"~#state": 1})));
    assert_eq!(loaded(&format!("[\n{MARK}]")), Ok(json!([{"~#state": 1}])));
    for state in [format!("{MARK}\n{nan}"), format!("{nan}\n{MARK}\n")] {
        assert!(loaded::<f64>(&state).unwrap().is_nan());
    }
    refused(loaded::<u8>("{\"~#state\":2}\n1"), "its form has version 2");
    refused(
        marked::<Vec<u8>>(r#"[{"~#new":1}]"#),
        "`[0]`: the tag `~#new` is unknown",
    );
}

#[test]
fn a_sharing_is_refused() {
    let shared = "{\"~#state\":1,\"shared\":[{}]}\n{\"a\":[{\"~#ref\":0}],\"b\":{\"~#ref\":0}}";
    let load = loaded::<coracle_guest::Value>;
    refused(
        load(shared),
        "`a[0]`: the state has an object that is reached in two ways",
    );
    refused(
        load(&format!("{MARK}\n{{\"me\":{{\"~#ref\":\"root\"}}}}")),
        "`me`: the state has an object",
    );
}

#[test]
fn serialize_is_called_once() {
    struct Once(Cell<Vec<f64>>);
    impl Serialize for Once {
        fn serialize<S: serde::Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
            to.collect_seq(self.0.take())
        }
    }
    let once = Once(vec![1.0, f64::INFINITY].into());
    assert_eq!(loaded(&saved(&once)), Ok(vec![1.0, f64::INFINITY]));
}

#[test]
fn a_large_state_leaves_in_pieces() {
    struct Largest(usize);
    impl std::io::Write for Largest {
        fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
            self.0 = self.0.max(bytes.len());
            Ok(bytes.len())
        }
        fn flush(&mut self) -> std::io::Result<()> {
            Ok(())
        }
    }
    let (mut sink, state) = (Largest(0), vec![Some(None::<u8>); 30_000]);
    coracle_guest::state::save(&state, &mut sink).unwrap();
    assert!(sink.0 < 2 * coracle_guest::state::CHUNK_BYTES);
    assert!(loaded(&saved(&state)) == Ok(state));
}

#[test]
fn a_double_option_with_its_own_function_comes_back() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Patch(#[serde(deserialize_with = "some")] Option<Option<u8>>, u8);
    fn some<'de, D: serde::Deserializer<'de>>(from: D) -> Result<Option<Option<u8>>, D::Error> {
        Deserialize::deserialize(from).map(Some)
    }
    assert_eq!(
        loaded(&saved(&Patch(Some(None), 1))),
        Ok(Patch(Some(None), 1))
    );
}

#[test]
fn the_binary_form_is_still_read() {
    fn load<K: Ord + serde::de::DeserializeOwned + std::fmt::Debug>() -> Result<String, String> {
        let bytes = b"sdkstate\x01\0\0\0\x0c\x0b\x0c\x09\x06Struct\x0c\x09\x02on\x04\x09\x05small\x06\x03\x0d\x0d\
            \x02\x05\xac\x02\x0d\x0b\x07\x80\x80\x80\xfc\x07\x08\0\x0a\x01b\x03\0\x01\x0d\x0d";
        type Values = (f32, f64, std::ffi::CString, bool, (), Option<u8>);
        let state =
            coracle_guest::state::load::<BTreeMap<(K, Option<u16>), Values>>(&mut &bytes[..]);
        state
            .map(|state| format!("{state:?}"))
            .map_err(|error| error.to_string())
    }
    let state =
        r#"{(Struct { on: true, small: -2 }, Some(300)): (inf, 0.0, "b", false, (), None)}"#;
    assert_eq!(load::<Shape>().unwrap(), state);

    #[derive(Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
    enum Smaller {
        Struct { on: bool },
    }
    assert!(load::<Smaller>().unwrap_err().contains("no field `small`"));
}
