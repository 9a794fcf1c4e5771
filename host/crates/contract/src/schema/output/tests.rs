//! Results and events that have their declared types, and those that do not.

use serde_json::json;

use super::*;

fn type_of(shape: Value) -> Type {
    serde_json::from_value(shape).expect("a type")
}

fn orders() -> Type {
    let order = json!({"type": "object", "required": ["id", "total"], "properties": {
        "id": {"type": "integer", "minimum": 0},
        "total": {"type": "string", "format": "decimal"},
        "rate": {"type": "number"},
        "size": {"enum": ["s", "\u{e9}", 2, null]},
        "place": {"type": "array", "prefixItems": [{"type": "boolean"}, {}]},
        "counts": {"type": "object", "additionalProperties": {"type": "integer"}},
    }});
    type_of(json!({"type": "array", "items": {"anyOf": [order, {"type": "null"}]}}))
}

#[test]
fn every_spelling_of_a_declared_value_passes() {
    let (huge, deep) = ("9".repeat(400), "[".repeat(5000) + &"]".repeat(5000));
    for json in [
        "[]",
        r#"[{"id":1,"total":"1","size":""},{"id":1,"total":"1","size":0}]"#,
        r#" [ null , { "total" : "1.5" , "id" : 1.0 } ] "#,
        r#"[{"\u0069d":1e3,"total":0,"newer":{"id":"]\"\\"}}]"#,
        r#"[{"id":1,"total":"\ud83d","rate":"NaN","size":"\u00e9"}]"#,
        "[{\"id\":1\t,\"total\":\"\",\"rate\":-1,\"size\":2.0,\"counts\":{\"a\"\t:1}}]",
        &format!(r#"[{{"id":{huge},"total":"1","size":null,"place":[true,{deep}]}}]"#),
    ] {
        assert_eq!(orders().check_output(json.as_bytes()), Ok(()), "{json:.80}");
    }
    assert_eq!(Type::default().check_output(b"\xff"), Ok(()));
}

#[test]
fn a_mismatch_names_its_place_and_value() {
    for (fields, path, found) in [
        (r#""id":"12.5","total":"1""#, "[1].id", r#""12.5""#),
        (r#""id":1.5,"total":"1""#, "[1].id", "1.5"),
        (r#""id":-1,"total":"1""#, "[1].id", "-1"),
        (r#""id":1,"total":0.5"#, "[1].total", "0.5"),
        (r#""total":"1","total":"1""#, "[1].id", "missing"),
        (r#""id":1"#, "[1].total", "missing"),
        (r#""rate":"1""#, "[1].rate", r#""1""#),
        (r#""size":"m""#, "[1].size", r#""m""#),
        (r#""size":true"#, "[1].size", "true"),
        (r#""place":[true]"#, "[1].place", "[true]"),
        (r#""place":[1,1]"#, "[1].place[0]", "1"),
        (r#""counts":{"a":1,"b":null}"#, "[1].counts.b", "null"),
        ("id", "", "not JSON"),
    ] {
        let json = format!("[null,{{{fields}}}]");
        let mismatch = orders().check_output(json.as_bytes()).expect_err(&json);
        assert_eq!((&*mismatch.path, &*mismatch.found), (path, found));
    }
}

#[test]
fn the_last_item_of_a_large_result_is_checked() {
    let items = r#"{"id":1,"total":"1"},"#.repeat(100_000);
    let checked = orders().check_output(format!("[{items}7]").as_bytes());
    assert_eq!(checked.expect_err("mistyped").path, "[100000]");
}

#[test]
fn a_union_that_reads_the_value_too_often_exhausts_the_limit() {
    let integers = json!({"type": "array", "items": {"type": "integer"}});
    let json = format!("[{}null]", "1,".repeat(5000));
    let check =
        |count| type_of(json!({"anyOf": vec![&integers; count]})).check_output(json.as_bytes());
    assert!(check(200).is_err());
    assert_eq!(check(2000), Ok(()));
}

#[test]
fn the_method_or_the_longest_covering_topic_gives_the_type() {
    let schema = json!({
        "methods": [
            {"name": "total", "kind": "query", "result": {"type": "integer"}},
            {"name": "touch", "kind": "command", "result": {"type": "null"}},
        ],
        "events": [
            {"topic": "sold", "type": {"type": "integer"}},
            {"topic": "sold/out", "type": {"type": "string"}},
        ],
    });
    let schema = Schema::decode(schema.to_string().as_bytes()).expect("a schema");
    let wrong = schema.check_result(b"total {}", b"\"12.5\"");
    assert_eq!(
        wrong.expect_err("mistyped").to_string(),
        "the result of `total` does not have its declared type: `result` is \"12.5\": expected integer; \
         convert the value, or change the type"
    );
    assert_eq!(schema.check_result(b"touch", b"1"), Ok(()));
    let fits = |topic: &str| schema.check_event(topic.as_bytes(), b"\"x\"").is_ok();
    let topics = ["sold", "sold/7", "sold/outside", "sold/out/7", "soldier"];
    assert_eq!(topics.map(fits), [false, false, false, true, true]);
}
