//! The interface `rows`, with the plugin `pages`.

use std::collections::BTreeMap;

use coracle_contract::catalog::key::{Part, encode};
use serde_json::{Value, json};

use super::*;

fn pages_plugin() -> &'static Plugin {
    static PLUGIN: OnceLock<Plugin> = OnceLock::new();
    PLUGIN.get_or_init(|| engine().stage(&plugin_file("pages")).unwrap())
}

fn empty(spec: &MachineSpec) -> Instance {
    pages_plugin()
        .start(spec, &ENVIRONMENT, None, false)
        .unwrap()
}

fn latin1(bytes: &[u8]) -> String {
    bytes.iter().copied().map(char::from).collect()
}

fn query(live: &mut Instance, method: &str, arguments: &Value) -> Result<Value, Fault> {
    match live.query(&ENVIRONMENT, format!("{method} {arguments}").as_bytes())? {
        Reply::Ok(bytes) => Ok(serde_json::from_slice(&bytes).unwrap()),
        refused @ Reply::Refused(_) => panic!("{method}: {refused:?}"),
    }
}

fn everything(fields: Option<u32>) -> Value {
    json!({"fields": fields, "start": "", "end": "", "reverse": false, "limit": u32::MAX})
}

fn set(table: &str, key: &str, value: Option<&str>) -> String {
    format!(
        "set {}",
        json!({"table": table, "key": key, "value": value})
    )
}

fn with_row(key: &[u8], row: Row) -> Instance {
    let mut rows = Rows::default();
    rows.put("t", key, row, u64::MAX).unwrap();
    restore(pages_plugin(), rows).unwrap()
}

#[test]
fn only_a_plugin_that_calls_the_interface_needs_its_feature() {
    on_guest_stack(|| assert!(pages_plugin().imports_rows() && !rows_plugin().imports_rows()));
}

#[test]
fn a_text_is_encoded_as_utf8() {
    on_guest_stack(|| {
        let bytes = query(
            &mut empty(&spec(NEWEST)),
            "encode",
            &json!({"text": "\0\u{e9}"}),
        );
        assert_eq!(bytes.unwrap(), json!([0, 0xc3, 0xa9]));
    });
}

#[test]
fn a_value_that_cannot_be_an_item_of_the_array_is_null() {
    on_guest_stack(|| {
        let cases: [(u32, &[u8], &str); 7] = [
            (1, "\"\u{e9}\"".as_bytes(), "[\"\u{e9}\"]"),
            (
                1,
                b"{\"~#state\":1}\n{\"~#int\":\"1\"}",
                r#"[{"~#int":"1"}]"#,
            ),
            (
                1,
                b"{\"~#int\":\"1\"}\n{\"~#state\":1}",
                r#"[{"~#int":"1"}]"#,
            ),
            (
                1,
                b"{\"~#state\":1,\"shared\":[[]]}\n{\"~#ref\":0}",
                "[null]",
            ),
            (1, b"\"\xff\"", "[null]"),
            (1, b"", "[null]"),
            (2, b"1", "[null]"),
        ];
        for (version, value, expected) in cases {
            let mut live = with_row(b"\x03", Row::new(version, value));
            let page = query(&mut live, "page", &everything(None)).unwrap();
            assert_eq!(
                page,
                json!([expected, "[true]", "\x03", "", expected.contains('~'), null])
            );
            let text = str::from_utf8(value).ok().filter(|_| version == 1);
            let found = query(&mut live, "get", &json!({"table": "t", "key": "\x03"}));
            assert_eq!(found.unwrap(), text.unwrap_or_default());
        }
    });
}

#[test]
fn a_key_without_an_exact_json_value_is_null() {
    on_guest_stack(|| {
        let text = Part::String("\0\"\n\u{100}".into());
        for (parts, expected) in [
            (
                vec![text, Part::Negative(-1)],
                "[[\"\\u0000\\\"\\n\u{100}\",-1]]",
            ),
            (vec![Part::Unsigned((1 << 53) - 1)], "[9007199254740991]"),
            (vec![Part::Unsigned(1 << 53)], "[null]"),
            (vec![Part::Negative(i64::MIN)], "[null]"),
            (vec![Part::Boolean(true), Part::Bytes(vec![255])], "[null]"),
            (vec![Part::Raw(vec![7, b'a'])], "[null]"),
            (vec![], "[[]]"),
        ] {
            let key = encode(&parts);
            let page = query(
                &mut with_row(&key, Row::new(1, b"1")),
                "page",
                &everything(None),
            );
            assert_eq!(
                page.unwrap(),
                json!(["[1]", expected, latin1(&key), "", false, null])
            );
        }
    });
}

#[test]
fn index_scans_agree_with_a_model_and_cost_the_same_fuel_in_memory_and_on_disk() {
    on_guest_stack(|| {
        let stores = [Rows::default(), Rows::new(Some(store()))];
        let mut pair = stores.map(|rows| restore(pages_plugin(), rows).unwrap());
        let key = |id: u64| latin1(&encode(&[Part::Unsigned(id)]));
        let entry =
            |id: u64| latin1(&encode(&[Part::String(format!("\0\x01{}", id % 7))])) + &key(id);
        let (mut model, mut seed) = (BTreeMap::new(), 1_u64);
        let mut random = |below: u64| {
            seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            (seed >> 33) % below
        };
        for step in 0..500 {
            let (id, value) = (random(400), (random(5) > 0).then(|| step.to_string()));
            // Some entries outlive their rows.
            let has_entry = value.is_some() || random(2) == 0;
            model.remove(&entry(id));
            model.extend(has_entry.then(|| (entry(id), (id, value.clone()))));

            let (start, end) = (entry(random(400)), entry(random(400)));
            let (reverse, limit) = (random(2) == 0, random(12) as usize);
            let mut found = Vec::from_iter(
                model
                    .iter()
                    .filter(|(entry, _)| (&start..&end).contains(entry)),
            );
            if reverse {
                found.reverse();
            }
            found.truncate(limit);
            let values = Vec::from_iter(
                found
                    .iter()
                    .map(|(_, (_, value))| value.as_deref().unwrap_or("null")),
            );
            let ids = Vec::from_iter(found.iter().map(|(_, (id, _))| *id));
            let page = json!([
                format!("[{}]", values.join(",\n")),
                json!(ids).to_string(),
                Vec::from_iter(ids.iter().copied().map(key)).join("\u{100}"),
                Vec::from_iter(ids.iter().copied().map(entry)).join("\u{100}"),
                false,
                ids.last()
                    .copied()
                    .filter(|_| ids.len() == limit)
                    .map(entry),
            ]);
            let packed = String::from_iter(
                found
                    .iter()
                    .map(|(entry, (_, value))| packed_row(entry, value.as_deref())),
            );

            let scan = json!({"fields": 1, "start": start, "end": end, "reverse": reverse, "limit": limit});
            let [in_memory, on_disk] = pair.each_mut().map(|live| {
                done(live, &set("t", &key(id), value.as_deref()));
                done(live, &set("t.i", &entry(id), has_entry.then_some("")));
                let row = query(live, "get", &json!({"table": "t", "key": key(id)}));
                assert_eq!(row.unwrap(), json!(value));
                assert_eq!(query(live, "page", &scan).unwrap(), page);
                assert_eq!(query(live, "entries", &scan).unwrap(), packed);
                live.fuel_used()
            });
            assert_eq!(in_memory, on_disk);
        }
        assert_eq!(pair.each_ref().map(has_files), [false, true]);
    });
}

fn packed_row(entry: &str, value: Option<&str>) -> String {
    let word = |number: usize| latin1(&(number as u32).to_le_bytes());
    let sized = |text: &str| word(text.chars().count()) + text;
    sized(entry) + &word(value.is_some().into()) + &sized(value.unwrap_or_default())
}

#[test]
fn many_entries_of_one_large_row_do_not_make_a_large_page() {
    on_guest_stack(|| {
        let mut live = empty(&limited(|limits| limits.reply_bytes = 4 << 20));
        done(&mut live, r#"fan_in {"entries":100,"bytes":400000}"#);
        let page = query(&mut live, "page", &everything(Some(1))).unwrap();
        assert!(page[1] == "[true,true,true]" && page[5].is_string());
        let packed = query(&mut live, "entries", &everything(Some(1))).unwrap();
        assert_eq!(
            packed.as_str().unwrap().chars().count(),
            3 * (12 + 10 + 400_000)
        );

        let page = query(&mut live, "page", &everything(Some(u32::MAX))).unwrap();
        assert_eq!(page[0], format!("[{}]", ["null"; 100].join(",\n")));
    });
}

#[test]
fn a_scan_stops_reading_when_its_fuel_is_gone() {
    on_guest_stack(|| {
        let mut full = restore(pages_plugin(), Rows::new(Some(store()))).unwrap();
        done(&mut full, r#"fan_in {"entries":2000,"bytes":1}"#);
        let (image, spec) = (
            full.freeze().unwrap(),
            limited(|limits| limits.command_fuel = 1_000_000),
        );
        for function in ["scan-json", "scan-index"] {
            let mut live = pages_plugin().fork(&spec, &*image, false).unwrap();
            let before = live.rows().unwrap().accesses();
            let command = format!(r#"repeat {{"function":"{function}","key_bytes":0}}"#);
            assert_eq!(class(call(&mut live, &command)), FailureClass::Fuel);
            let reads = live.rows().unwrap().accesses() - before;
            assert!((50..=100).contains(&reads), "{function}: {reads}");
        }
    });
}

#[test]
fn text_writes_have_the_limits_of_the_store() {
    on_guest_stack(|| {
        let spec = spec(NEWEST);
        let (key, value) = ("\u{ff}".repeat(MAX_KEY_BYTES), "v".repeat(MAX_VALUE_BYTES));
        done(&mut empty(&spec), &set("t", &key, Some(&value)));
        for (command, words) in [
            (set("\x01t", "k", Some("")), "the name of a table"),
            (set("t", &(key + "k"), Some("")), "a key has 1025 bytes"),
            (set("t", "k", Some(&(value + "v"))), "split it"),
            (set("t", "\u{100}", None), "U+0100"),
        ] {
            traps(call(&mut empty(&spec), &command), words);
        }
        for value in [None, Some("v")] {
            let written = query(&mut empty(&spec), "set_in_query", &json!({"value": value}));
            traps(written, "cannot change a table");
        }
        let mut cramped = empty(&limited(|limits| limits.store_bytes = ROW_OVERHEAD));
        assert_eq!(
            class(call(&mut cramped, &set("t", "k", Some("v")))),
            FailureClass::Memory
        );
    });
}
