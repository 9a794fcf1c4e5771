use serde_json::{Value, json};

use super::*;

fn schema(shape: &Value) -> Arc<Schema> {
    let params = json!([{"name": "a", "type": shape}, {"name": "b", "type": {"type": "number"}}]);
    let schema = json!({"methods": [{"name": "ring", "kind": "timer", "params": params}]});
    Arc::new(Schema::decode(schema.to_string().as_bytes()).unwrap())
}

fn ring(json: &str) -> Bytes {
    format!(r#"ring {{"a":{json}}}"#).into()
}

fn text_of(format: &str) -> Value {
    json!({"type": "string", "format": format})
}

/// Each group lists the spellings of one value, separated by spaces.
#[track_caller]
fn assert_groups(shape: &Value, groups: &[&str]) {
    let commands = |group: &&str| BTreeSet::from_iter(group.split(' ').map(ring));
    let all = Vec::from_iter(groups.iter().flat_map(commands));
    let mut index = TimerIndex::new(&schema(shape), &all);
    for group in groups.iter().map(commands) {
        let key = index.key(group.first().unwrap()).unwrap();
        assert_eq!(BTreeSet::from_iter(index.find(&key)), group);
        for command in &group {
            index.remove(command);
        }
    }
    assert!(index.commands.is_empty());
}

#[test]
fn times_are_compared_as_instants() {
    let groups = [
        r#""2028-02-29T23:30:00Z" "2028-03-01T00:30:00.000+01:00[Europe/Oslo]" "2028-02-29T15:29:30-08:00:30""#,
        r#""2027-01-05T08:30:00.5Z" {"secs_since_epoch":1799137800,"nanos_since_epoch":500000000}"#,
        r#""2027-01-05T08:30:00.500000001Z""#,
        r#""2027-01-05T08:30:00.5""#,
        "null",
    ];
    assert_groups(
        &json!({"anyOf": [text_of("date-time"), {"type": "null"}]}),
        &groups,
    );
    assert_groups(
        &json!({"properties": {"secs_since_epoch": {}, "nanos_since_epoch": {}}}),
        &groups,
    );
    let coarse = [
        r#""1969-12-31T23:59:59.999999Z" "1969-12-31T23:59:59.999Z""#,
        r#""1970-01-01T00:00:00Z""#,
    ];
    assert_groups(
        &json!({"format": "date-time", "x-fraction-digits": 3}),
        &coarse,
    );
}

#[test]
fn durations_and_bytes_are_read_in_the_forms_of_all_sdks() {
    let rust = r#"{"secs":1,"nanos":500000000}"#;
    let seconds = format!("{rust} \"1.5\" \"1.5000009\" 1.5 1500000000\t");
    assert_groups(&text_of("seconds"), &[&seconds, "1500000000", "-1.5"]);
    assert_groups(
        &text_of("nanoseconds"),
        &[&format!(r#"{rust} "1.5" 1500000000"#), "1500000001"],
    );
    assert_groups(
        &text_of("byte"),
        &[r#""AP8=" [0,255]"#, r#""" []"#, "[255,0]", "[256]"],
    );
}

#[test]
fn numbers_are_never_rounded() {
    let decimals = [
        r#""1.5" "1.50" 1.5 "15E-1""#,
        r#""15""#,
        r#""150" "1.5e+02""#,
        r#""0" "-0.00""#,
        r#""NaN""#,
    ];
    assert_groups(&text_of("decimal"), &decimals);
    let numbers = [
        "1e-05 0.00001",
        "6.02e+23 601999999999999995805696",
        "601999999999999995805697",
        "0.1",
        "0.10000000000000000001",
        "1e999",
    ];
    assert_groups(&json!({"type": "number"}), &numbers);
}

#[test]
fn only_the_declared_type_makes_values_equal() {
    let (decimal, text) = (text_of("decimal"), json!({"type": "string"}));
    let texts = [r#""1.5""#, r#""1.50""#, r#""\"1""#, r#""\"2""#];
    assert_groups(&text, &texts);
    assert_groups(&json!({"anyOf": [decimal, text]}), &texts);
    assert_groups(
        &json!({"items": decimal}),
        &[r#"["1","2.0"] ["1.0","2"]"#, r#"["2","1"]"#],
    );
    assert_groups(
        &json!({"items": decimal, "x-set": true}),
        &[r#"["1","2.0"] ["2","1"]"#],
    );
    assert_groups(
        &json!({"propertyNames": decimal}),
        &[r#"{"1":null} {"1.0":null}"#, "{}"],
    );
    let tagged = |tag, shape| json!({"properties": {"t": {"enum": [tag]}, "v": shape}});
    let records = [
        r#"{"t":"d","v":"1"} {"v":"1.0","t":"d"}"#,
        r#"{"t":"s","v":"1"}"#,
        r#"{"t":"s","v":"1.0"}"#,
    ];
    assert_groups(
        &json!({"anyOf": [tagged("d", &decimal), tagged("s", &text)]}),
        &records,
    );
}

#[test]
fn malformed_or_costly_arguments_have_no_key() {
    let index = TimerIndex::new(
        &schema(&json!({"items": {"anyOf": vec![json!({}); 1000]}})),
        [],
    );
    assert!(index.key(&ring("[]")).is_some());
    for json in ["[1]", "1-", "\\\u{e9}", "\"", &"[".repeat(10_000)] {
        assert_eq!(index.key(&ring(json)), None);
    }
}

#[test]
fn a_duration_that_would_change_its_unit_is_named() {
    let [go, python] = ["nanoseconds", "seconds"]
        .map(|unit| schema(&json!({"items": text_of(unit), "x-keys": text_of(unit)})));
    for (json, path) in [
        ("[0,5]", Some("a.1")),
        (r#"{"5":1}"#, Some("a.5")),
        ("[5\t,\"5\"]", None),
    ] {
        let found = path.map(|path| ("ring".to_owned(), path.to_owned()));
        assert_eq!(misread_duration(&go, &python, [&*ring(json)]), found);
        assert_eq!(misread_duration(&python, &go, [&*ring(json)]), found);
        assert_eq!(misread_duration(&go, &go, [&*ring(json)]), None);
    }
}

#[test]
fn a_plugin_needs_the_contract_only_if_it_asks() {
    let mut schema = Schema::clone(&schema(&json!({})));
    assert!(!is_needed(&schema));
    schema.timers_by_value = true;
    assert!(is_needed(&schema));
    schema.methods[0].kind = MethodKind::Command;
    assert!(!is_needed(&schema));
}

fn with_default(shape: &Value, default: &Value) -> Arc<Schema> {
    let params = json!([{"name": "a", "type": shape, "optional": true, "default": default}]);
    let methods = json!([{"name": "ring", "kind": "command", "params": params}]);
    let schema = json!({"methods": methods, "timers_by_value": true});
    Arc::new(Schema::decode(schema.to_string().as_bytes()).unwrap())
}

#[test]
fn an_omitted_argument_equals_its_default() {
    let omitted = Bytes::from("ring {}");
    let long = json!("x".repeat(10_000));
    let long_json = long.to_string();
    for (shape, default, equal, other) in [
        (json!({}), json!("late"), r#""late""#, "null"),
        (json!({}), json!(null), "null", "0"),
        (json!({"type": "number"}), json!(30.0), "30", "30.5"),
        (text_of("decimal"), json!("1.50"), r#""1.5""#, r#""15""#),
        (json!({"x-set": true}), json!([2, 1]), "[1,2]", "[]"),
        (json!({}), long, long_json.as_str(), r#""x""#),
    ] {
        let all = [ring(equal), omitted.clone(), ring(other)];
        let index = TimerIndex::new(&with_default(&shape, &default), &all);
        let key = index.key(&omitted).unwrap();
        assert_eq!(index.find(&key), all[..2].to_vec());
    }
}

#[test]
fn an_omitted_argument_without_a_default_equals_no_value() {
    let index = TimerIndex::new(&schema(&json!({})), []);
    assert_ne!(index.key(b"ring {}"), index.key(&ring("null")));
}

#[test]
fn a_costly_default_is_ignored() {
    let shape = json!({"items": {"anyOf": vec![json!({}); 1000]}});
    let index = TimerIndex::new(&with_default(&shape, &json!([1])), []);
    assert!(index.key(b"ring {}").is_some());
    assert_eq!(index.key(&ring("[1]")), None);
}

#[test]
fn a_default_needs_the_contract_and_is_hidden_from_clients() {
    let schema = with_default(&json!({}), &json!("late"));
    assert!(is_needed(&schema));
    assert!(!serde_json::to_string(&*schema).unwrap().contains("late"));
}

/// Returns the path that prevents a change of the parameter `a` from the first type to the second.
fn retyped(shapes: [&Value; 2]) -> Option<String> {
    let [old, new] = shapes.map(|shape| {
        let mut schema = Schema::clone(&schema(shape));
        schema.timers_by_value = true;
        schema
    });
    retyped_parameters(&old, &new).remove("ring")
}

#[test]
fn a_value_without_a_type_counts_as_text() {
    let (text, bytes) = (json!({"type": "string"}), text_of("base64"));
    let record = json!({"type": "object", "properties": {"key": bytes}});
    let list = json!({"type": "array", "items": bytes});
    for (untyped, typed, path) in [
        (json!({}), &bytes, "a"),
        (json!({}), &record, "a.key"),
        (json!({"type": "object"}), &record, "a.key"),
        (json!({"type": "array"}), &list, "a[]"),
    ] {
        assert_eq!(retyped([&untyped, typed]).as_deref(), Some(path));
        assert_eq!(retyped([typed, &untyped]).as_deref(), Some(path));
        assert_eq!(retyped([&untyped, &text]), None);
        assert_eq!(retyped([&text, &untyped]), None);
    }
    let numbers = json!({"type": "array", "format": "octets"});
    assert_eq!(retyped([&json!({"type": "array"}), &numbers]), None);
    let wider = json!({"type": "object", "properties": {"key": bytes, "note": {}}});
    assert_eq!(retyped([&record, &wider]), None);
    assert_eq!(retyped([&wider, &record]), None);
}

#[test]
fn the_keys_of_a_map_are_text_unless_they_have_a_type() {
    let number = json!({"type": "integer"});
    let by_text = json!({"type": "object", "additionalProperties": number});
    let by_bytes =
        json!({"type": "object", "additionalProperties": number, "x-keys": text_of("base64")});
    let pairs = json!({"type": "array", "items": {"prefixItems": [{"type": "string"}, number]}});
    assert_eq!(retyped([&by_text, &by_bytes]).as_deref(), Some("a{}"));
    assert_eq!(retyped([&by_bytes, &by_text]).as_deref(), Some("a{}"));
    assert_eq!(retyped([&pairs, &by_bytes]).as_deref(), Some("a[][0]"));
    assert_eq!(retyped([&pairs, &by_text]), None);
}

#[test]
fn a_method_that_accepts_unknown_arguments_is_checked() {
    let retyped = |members: [&str; 2]| {
        let [old, new] = members.map(|member| {
            let method = format!(r#"{{"name": "ring", "kind": "timer", {member}}}"#);
            let schema = format!(r#"{{"timers_by_value": true, "methods": [{method}]}}"#);
            Schema::decode(schema.as_bytes()).unwrap()
        });
        retyped_parameters(&old, &new).remove("ring")
    };
    let (text, bytes) = (json!({"type": "string"}), text_of("base64"));
    let open = |shape| format!(r#""open_params": {{"properties": {{"a": {shape}}}}}"#);
    let closed = format!(r#""params": [{{"name": "a", "type": {bytes}}}]"#);
    for old in [&*open(&text), r#""open_params": {}"#] {
        assert_eq!(retyped([old, &open(&bytes)]).as_deref(), Some("a"));
        assert_eq!(retyped([old, &closed]).as_deref(), Some("a"));
    }
    // A rebuild with an SDK that adds `open_params` must not count as a change of type.
    for old in [&*closed, r#""doc": """#, r#""open_params": 1"#] {
        assert_eq!(retyped([old, &open(&bytes)]), None, "{old}");
    }
}

#[test]
fn text_and_bytes_are_compared_across_containers_with_the_same_json() {
    let (text, bytes) = (json!({"type": "string"}), text_of("base64"));
    let tuple = json!({"type": "array", "prefixItems": [bytes, text]});
    let record = json!({"type": "object", "properties": {"key": bytes, "name": text}});
    let list = json!({"type": "array", "items": bytes});
    let map = json!({"type": "object", "additionalProperties": bytes});
    for (fixed, open, path) in [(&tuple, &list, "a[1]"), (&record, &map, "a.name")] {
        assert_eq!(retyped([fixed, open]).as_deref(), Some(path));
        assert_eq!(retyped([open, fixed]).as_deref(), Some("a[]"));
    }
    let fewer_fields = json!({"type": "object", "properties": {"key": bytes}});
    assert_eq!(retyped([&record, &fewer_fields]), None);
    let pairs = |value| json!({"type": "array", "items": {"prefixItems": [text, value]}});
    assert_eq!(retyped([&pairs(&text), &map]).as_deref(), Some("a[][1]"));
    assert_eq!(retyped([&pairs(&bytes), &map]), None);
}

#[test]
fn a_parameter_that_changes_between_text_and_bytes_is_named() {
    let retyped = |shapes: [&Value; 2], timers_by_value| {
        let [old, new] = shapes.map(|shape| {
            let notes = json!({"type": "array", "items": {"anyOf": [{"type": "null"}, shape]}});
            let mut schema = Schema::clone(&schema(&json!({"properties": {"notes": notes}})));
            schema.timers_by_value = timers_by_value;
            schema
        });
        retyped_parameters(&old, &new).remove("ring")
    };
    let (text, bytes) = (json!({"type": "string"}), text_of("base64"));
    let octets = json!({"type": "array", "format": "octets"});
    let either = json!({"anyOf": [text, bytes]});
    for pair in [
        [&text, &bytes],
        [&bytes, &text],
        [&text, &octets],
        [&either, &text],
    ] {
        assert_eq!(
            retyped(pair, true).as_deref(),
            Some("a.notes[]"),
            "{pair:?}"
        );
        assert_eq!(retyped(pair, false), None);
    }
    for pair in [
        [&bytes, &octets],
        [&text, &text_of("uuid")],
        [&text, &either],
    ] {
        assert_eq!(retyped(pair, true), None, "{pair:?}");
    }
}
