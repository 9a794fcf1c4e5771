//! Tests client generation for a schema with every shape, keywords as names, and text that looks like code.

use coracle_contract::Schema;
use serde_json::{Value, json};

fn shop() -> Schema {
    Schema::decode(include_bytes!("shop.json")).expect("a schema")
}

fn all(fsm: &str, schema: &Schema) -> [String; 3] {
    [
        coracle_stubs::python(fsm, schema),
        coracle_stubs::typescript(fsm, schema),
        coracle_stubs::go(fsm, schema, None),
    ]
}

fn has(source: &str, parts: &[&str]) {
    for part in parts {
        assert!(source.contains(part), "{part}\nis not in\n{source}");
    }
}

#[test]
fn python_has_dataclasses_and_two_classes() {
    has(
        &coracle_stubs::python("acme/shop", &shop()),
        &[
            "class Shop:",
            "class AsyncShop:",
            r#"= "acme/shop")"#,
            "@dataclass(frozen=True, kw_only=True)\nclass Line(_Tracked):\n    count: builtins.int\n",
            "def order(self, lines: builtins.list[Line], *, seconds: builtins.float | None = None, ",
            "def watch_(self, wait_2: builtins.str, wait_: builtins.str, class_: builtins.str, type: ",
            r#"{"wait": wait_2, "wait_": wait_, "class": class_, "#,
            "async def stock_at_(",
            "-> AsyncWatch[Line]:",
        ],
    );
}

#[test]
fn python_names_the_methods_that_it_renames() {
    let source = coracle_stubs::python("shop", &shop());
    has(&source, &["\n# The method \"close\" is named close_ here"]);
    assert!(!source.contains("# The method \"order\""));
}

#[test]
fn typescript_has_interfaces_and_is_no_promise() {
    has(
        &coracle_stubs::typescript("shop", &shop()),
        &[
            "export class Shop {",
            "  size?: \"m\" | \"s\";\n",
            "async order(args: { lines: Line[]; seconds?: number; note?: string | null; by: string }, ",
            "async findShapeAt(",
            "async then_(",
            "async constructor_(",
            "_StartingWatch<Event<Line>>",
        ],
    );
}

#[test]
fn go_has_structs_with_the_names_of_the_schema_in_tags() {
    has(
        &coracle_stubs::go("my-shop", &shop(), None),
        &[
            "\npackage myshop\n",
            "type MyShop struct",
            "\tSeconds *float64   `json:\"seconds,omitempty\"`\n",
            "(result Tuple2[int64, Line], err error)",
            "type XTuple2 struct",
            ") Watch_(ctx ",
            "(*Watcher[Line], error)",
        ],
    );
    has(
        &coracle_stubs::go("type", &shop(), None),
        &["\npackage type_\n"],
    );
    has(
        &coracle_stubs::go("shop", &shop(), Some("main")),
        &["\npackage main\n"],
    );
}

#[test]
fn timers_are_left_out() {
    for source in all("shop", &shop()) {
        assert!(!source.to_lowercase().contains("expire"));
    }
}

#[test]
fn text_ends_no_comment_and_no_literal() {
    let [python, typescript, go] = all("shop\n*/", &shop());
    for source in [&python, &typescript, &go] {
        assert!(!source.contains(['\0', '\r', '\u{2028}', '\u{feff}']));
        assert!(!source.contains("\n//go:") && !source.contains("\n*/"));
    }
    has(
        &python,
        &[
            r#""""\"\"\"\\ */ `x` ''' ${x} $fsm $class //go:generate x # type"#,
            r#"\U0001f6f6\\""#,
        ],
    );
    has(
        &typescript,
        &[
            r#"/** The command "watch". """\ *\/ `x`"#,
            r" \@ts-ignore ",
            r#"\u{1f6f6}\\""#,
        ],
    );
    has(&go, &["(result Map[any], err error)"]);
}

#[test]
fn many_records_of_one_title_each_get_a_name() {
    let record = |at| json!({"type": "object", "title": "R", "properties": {format!("f{at}"): {}}});
    let result = json!({"type": "array", "prefixItems": (0..3000).map(record).collect::<Vec<_>>()});
    let schema = json!({"methods": [{"name": "all", "kind": "query", "result": result}]});
    let schema = Schema::decode(schema.to_string().as_bytes()).expect("a schema");
    for source in all("many", &schema) {
        has(&source, &["R, R_, R_2, ", ", R_2999]"]);
    }
}

#[test]
fn a_parameter_hides_no_type_of_python() {
    let method = json!({"name": "count", "kind": "query", "params": [{"name": "int"}], "result": {"type": "integer"}});
    let schema = Schema::decode(json!({"methods": [method]}).to_string().as_bytes());
    let source = coracle_stubs::python("shop", &schema.expect("a schema"));
    has(&source, &["_result: builtins.int = "]);
}

fn described(params: &Value, result: &Value) -> Schema {
    let method = json!({"name": "pay", "kind": "command", "params": params, "result": result});
    Schema::decode(json!({"methods": [method]}).to_string().as_bytes()).expect("a schema")
}

#[test]
fn a_format_selects_the_type_of_a_key_or_value() {
    let mut noted = json!({"type": "object", "additionalProperties": {"type": "string", "format": "date-time"}});
    noted["propertyNames"] = json!({"type": "string", "format": "uuid"});
    let noted = described(&json!([]), &noted);
    has(
        &coracle_stubs::python("shop", &noted),
        &["-> dict[_uuid.UUID, _datetime.datetime]:"],
    );
    has(
        &coracle_stubs::typescript("shop", &noted),
        &["Promise<{ [key: string]: Date }>"],
    );
    has(
        &coracle_stubs::go("shop", &noted, None),
        &["(result map[coracle.UUID]time.Time, "],
    );
}

#[test]
fn sets_keys_and_the_ranges_of_integers_are_kept() {
    let small = json!({"type": "integer", "minimum": 0, "maximum": 255});
    let set = json!({"type": "array", "items": small, "format": "octets", "x-set": true});
    let noted =
        json!({"type": "object", "additionalProperties": set, "x-keys": {"type": "integer"}});
    let noted = described(&json!([]), &noted);
    has(
        &coracle_stubs::python("shop", &noted),
        &["-> dict[int, set[int]]:"],
    );
    has(
        &coracle_stubs::typescript("shop", &noted),
        &["Promise<Map<number | bigint, Set<number>>>"],
    );
    has(
        &coracle_stubs::go("shop", &noted, None),
        &["(result map[int64][]int64, "],
    );
}

#[test]
fn typescript_keeps_the_digits_of_what_may_not_be_a_float() {
    let params = json!([
        {"name": "rate", "type": {"type": "number"}},
        {"name": "price", "type": {"type": "number", "format": "decimal"}},
        {"name": "id", "type": {"anyOf": [{"type": "number"}, {"type": "integer"}]}},
    ]);
    let source = coracle_stubs::typescript("shop", &described(&params, &json!({})));
    has(&source, &[r#"".rate": { float: true }"#]);
    assert_eq!(source.matches("float: true").count(), 1);
}

#[test]
fn a_note_of_another_form_is_passed_over() {
    let odd =
        json!({"type": "string", "format": 7, "x-fraction-digits": "all", "propertyNames": true});
    has(
        &coracle_stubs::python("shop", &described(&json!([]), &odd)),
        &["-> str:"],
    );
}

#[test]
fn a_parameter_keeps_its_name_beside_the_idempotency_key() {
    let schema = described(&json!([{"name": "idempotency_key"}]), &json!({}));
    has(
        &coracle_stubs::python("shop", &schema),
        &[r#"{"idempotency_key": idempotency_key}), wait=wait, idempotency_key=idempotency_key_)"#],
    );
}

#[test]
fn no_python_watch_has_a_limit_by_default() {
    let source = coracle_stubs::python("shop", &shop());
    has(&source, &["_NO_LIMIT = float(\"inf\")"]);
    let unlimited = source.matches("patience: builtins.float = _NO_LIMIT)");
    assert_eq!(unlimited.count(), source.matches("._fsm.watch(").count());
}
