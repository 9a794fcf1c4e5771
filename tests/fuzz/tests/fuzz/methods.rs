//! What a machine with methods declares and answers, and what its clients send.

use std::collections::BTreeMap;

use bytes::Bytes;
use coracle_client::FsmEvent;
use coracle_contract::timer_values::TimerIndex;
use coracle_contract::{Callback, Effect, Ending, Limits, Message, Returned, Schema, read_returns};
use coracle_driver::events::Cursor;
use coracle_fuzz::{Tape, input, within};
use coracle_guest::{MethodHost, methods};
use serde_json::value::RawValue;
use serde_json::{Map, Value};

// This module needs nothing else of the command line, so that crate is not linked for it.
#[path = "../../../../host/crates/cli/src/exact.rs"]
mod exact;

const SLACK: usize = 64 << 10;

pub(crate) const SCHEMA: &str = r#"{"methods":[{"name":"add","kind":"command","doc":"Adds.","checks_first":true,"params":[{"name":"n","type":{"anyOf":[{"type":"integer","minimum":0},{"type":"array","items":{"enum":[1,"a"]}},{"type":"array","prefixItems":[{}]}]}},{"name":"o","optional":true,"type":{"type":"object","title":"O","properties":{"a":{"type":"null"}},"required":["a"]}}],"result":{"type":"object","additionalProperties":{"type":"number"}}},{"name":"ring","kind":"timer"}],"events":[{"topic":"a/","type":{}}]}"#;

fn seeds<const N: usize>(texts: [&str; N]) -> [Vec<u8>; N] {
    texts.map(|text| text.as_bytes().to_vec())
}

#[test]
fn outputs() {
    let schema = Schema::decode(SCHEMA.as_bytes()).expect("a schema");
    let method = &schema.methods[0];
    let types = Vec::from_iter(method.params.iter().flatten().map(|param| &param.shape));
    let values = seeds([
        r#"[1,"a"]"#,
        r#" {"a" : null,"b":[{"\u0061\"":-1.5e3}]} "#,
        "7",
    ]);
    fuzz!(10_000, 200, |tape: &[u8]| {
        let json = input(&mut Tape::new(tape), &values);
        for shape in &types {
            let checked = within(SLACK + 256 * json.len(), || shape.check_output(&json));
            // The check of arguments must agree, except on floats, which its parser may round differently.
            if let (Ok(()), Ok(value)) = (&checked, serde_json::from_slice::<Value>(&json))
                && !value.to_string().contains('.')
            {
                assert_eq!(shape.check(&value), Ok(()));
            }
            let said = checked.err().map(|error| error.to_string());
            assert!(
                !said.unwrap_or_default().contains(char::is_control),
                "it stays text"
            );
        }
    });
}

#[test]
fn schemas() {
    let schemas = seeds([SCHEMA, r#"{"methods":[]}"#]);
    let arguments = seeds([r#"{"n":1}"#, r#"{"n":[1,"a"],"o":{"a":null}}"#]);
    Schema::decode(&schemas[0]).expect("the seed is sound");
    fuzz!(10_000, 200, |tape: &[u8]| {
        let mut tape = Tape::new(tape);
        let text = if tape.flag() {
            schemas[0].clone()
        } else {
            input(&mut tape, &schemas)
        };
        let Ok(schema) = within(SLACK + 256 * text.len(), || Schema::decode(&text)) else {
            return;
        };
        let again = serde_json::to_vec(&schema).expect("it is JSON");
        assert_eq!(
            Schema::decode(&again).ok().as_ref(),
            Some(&schema),
            "it comes back"
        );
        let given = serde_json::from_slice::<Map<String, Value>>(&input(&mut tape, &arguments));
        for method in &schema.methods {
            let said = given
                .iter()
                .filter_map(|arguments| method.check(arguments).err());
            let said: String = said.map(|error| error.to_string()).collect();
            assert!(
                !format!("{method}{said}").contains(char::is_control),
                "it stays text"
            );
        }
    });
}

#[test]
fn timer_arguments() {
    let formats = ["date-time", "seconds", "decimal", "byte", "other"];
    let items = formats.map(|format| serde_json::json!({"format": format}));
    let params = serde_json::json!([{"name": "a", "type": {"prefixItems": items}}]);
    let schema = format!(r#"{{"methods":[{{"name":"ring","kind":"timer","params":{params}}}]}}"#);
    let schema = Schema::decode(schema.as_bytes()).expect("a schema").into();
    let commands = seeds([
        r#"ring {"a":["2027-01-05T08:30:00.5+05:30",1.5,"1.50E+3",[0,255],6.02e23]}"#,
        r#"ring {"a":[null,{"secs":1,"nanos":2},-0.0,"AP8=",{"\"\u00e9":[]}]}"#,
    ]);
    fuzz!(10_000, 200, |tape: &[u8]| {
        let command = Bytes::from(input(&mut Tape::new(tape), &commands));
        let most = SLACK + 1024 * command.len();
        let index = within(most, || TimerIndex::new(&schema, [&command]));
        if let Some(key) = index.key(&command) {
            assert_eq!(index.find(&key), [command]);
        }
    });
}

/// A frame as a guest answers it.
fn frame(all: &[Returned]) -> Vec<u8> {
    let counted = |bytes: &[u8]| [&(bytes.len() as u32).to_le_bytes(), bytes].concat();
    let mut frame = (all.len() as u32).to_le_bytes().to_vec();
    for returned in all {
        let (status, bytes) = match &returned.ending {
            Ending::Ok(bytes) => (0, bytes),
            Ending::Refused(bytes) => (1, bytes),
            Ending::NotYet(bytes) => (2, bytes),
            Ending::BadCall(bytes) => (3, bytes),
        };
        frame.push(status + 128 * u8::from(returned.needs_undo));
        frame.extend(counted(bytes));
        if status == 0 {
            frame.extend((returned.effects.len() as u32).to_le_bytes());
        }
        frame.extend(returned.effects.iter().flat_map(|effect| match effect {
            Effect::Emit { topic, data } => [vec![0], counted(topic), counted(data)].concat(),
            Effect::Set { due, command } => {
                [vec![1], due.to_le_bytes().into(), counted(command)].concat()
            }
            Effect::Add { due, command } => {
                [vec![4], due.to_le_bytes().into(), counted(command)].concat()
            }
            Effect::Cancel { command } => [vec![2], counted(command)].concat(),
            Effect::Send(it) => {
                let callback = it.callback.as_ref().map_or(vec![0], |callback| {
                    [
                        vec![1 + u8::from(callback.takes_success)],
                        counted(&callback.command),
                    ]
                    .concat()
                });
                [vec![3], counted(&it.link), counted(&it.command), callback].concat()
            }
        }));
    }
    frame
}

#[test]
fn returns() {
    let a = || Bytes::from_static(b"a");
    let returned = |ending, needs_undo, effects| Returned {
        ending,
        needs_undo,
        effects,
    };
    let effects = vec![
        Effect::Emit {
            topic: a(),
            data: a(),
        },
        Effect::Set {
            due: 7,
            command: a(),
        },
        Effect::Cancel { command: a() },
        Effect::Add {
            due: 8,
            command: a(),
        },
    ];
    let sends = [None, Some(false), Some(true)].map(|when| {
        Effect::Send(Message {
            link: a(),
            command: a(),
            callback: when.map(|takes_success| Callback {
                command: a().into(),
                takes_success,
            }),
        })
    });
    let all = [
        returned(Ending::Ok(a()), false, effects),
        returned(Ending::Ok(a()), false, sends.into()),
        returned(Ending::NotYet(a()), false, Vec::new()),
        returned(Ending::BadCall(a()), false, Vec::new()),
        returned(Ending::Refused(a()), true, Vec::new()),
    ];
    let seeds = [frame(&all[..1]), frame(&all)];
    let limits = Limits {
        reply_bytes: 200,
        ..Limits::default()
    };
    assert_eq!(
        read_returns(&frame(&all).into(), 9, &limits),
        Ok(all.to_vec())
    );
    fuzz!(60_000, 256, |tape: &[u8]| {
        let mut tape = Tape::new(tape);
        let commands = *tape.pick(&[0usize, 1, 5, 9]);
        let bytes = Bytes::from(input(&mut tape, &seeds));
        let read = within(SLACK + 64 * bytes.len(), || {
            read_returns(&bytes, commands, &limits)
        });
        if let Ok(all) = read {
            let again = read_returns(&frame(&all).into(), commands, &limits);
            assert_eq!(again, Ok(all), "it comes back");
        }
    });
}

#[test]
fn cursors_and_events() {
    let cursors = seeds([
        "9-300-7-00000000000000ff",
        "0-18446744073709551615-0-ffffffffffffffff",
    ]);
    let events = seeds([r#"{"topic":"a","data":[1],"index":3,"time_ms":4,"cursor":"c"}"#]);
    fuzz!(20_000, 100, |tape: &[u8]| {
        let mut tape = Tape::new(tape);
        let text = String::from_utf8_lossy(&input(&mut tape, &cursors)).into_owned();
        if let Ok(cursor) = within(SLACK, || text.parse::<Cursor>()) {
            assert_eq!(cursor.to_string(), text, "one spelling only");
        }
        let event = input(&mut tape, &events);
        within(SLACK + 256 * event.len(), || {
            serde_json::from_slice::<FsmEvent>(&coracle_contract::well_formed(&event)).is_ok()
        });
    });
}

/// The numbers of a JSON value as they are written, with its fields taken by name. A `Value` would round them.
fn numbers(json: &str) -> Vec<&str> {
    if json.starts_with(|first: char| first == '-' || first.is_ascii_digit()) {
        return vec![json];
    }
    let parts = match serde_json::from_str::<BTreeMap<String, &RawValue>>(json) {
        Ok(fields) => Vec::from_iter(fields.into_values()),
        Err(_) => serde_json::from_str::<Vec<&RawValue>>(json).unwrap_or_default(),
    };
    parts
        .into_iter()
        .flat_map(|part| numbers(part.get()))
        .collect()
}

#[test]
fn printed_results() {
    let results = seeds([
        "{\"b\": [18446744073709551617, 0.1, {}],\n\"a\": \"\\u00e9\"}",
        "[\"\\ud83d\",\r\n1e999]",
    ]);
    fuzz!(20_000, 100, |tape: &[u8]| {
        let bytes = input(&mut Tape::new(tape), &results);
        if let Ok(json) = serde_json::from_slice::<&RawValue>(&bytes) {
            let line = within(SLACK + 1024 * bytes.len(), || exact::line(json));
            assert!(!line.contains(['\n', '\r']), "one line: {line}");
            let value = |text: &str| serde_json::from_str::<Value>(text).ok();
            assert_eq!(value(&line), value(json.get()), "the same value");
            assert_eq!(numbers(&line), numbers(json.get()), "the same digits");
        }
    });
}

methods! {
    pub struct Notes {
        notes: BTreeMap<String, Vec<u64>>,
    }

    impl Notes {
        #[command]
        fn note(&mut self, name: String, numbers: Vec<u64>, seconds: u64 = 1, context: &Context) {
            context.after(seconds, "forget", [&name]);
            self.notes.insert(name, numbers);
        }

        #[timer]
        fn forget(&mut self, name: String) {
            self.notes.remove(&name);
        }
    }
}

#[test]
fn calls_in_a_guest() {
    let calls = seeds([
        r#"note {"name":"a\u00e9","numbers":[1,2],"seconds":3}"#,
        "note",
        "forget {}",
    ]);
    fuzz!(20_000, 200, |tape: &[u8]| {
        let call = String::from_utf8_lossy(&input(&mut Tape::new(tape), &calls)).into_owned();
        let mut host = MethodHost::<Notes>::new();
        let ending = within((1 << 20) + SLACK, || host.apply(&call));
        let has_noted = matches!(ending, coracle_guest::Ending::Ok(_));
        assert_eq!(host.machine().notes.len(), usize::from(has_noted));
        host.wait(u64::MAX);
        assert!(host.machine().notes.is_empty(), "its timer names it");
    });
}
