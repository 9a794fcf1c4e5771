//! Arguments, refusals, timers and events.

use std::time::Duration;

use coracle_guest::{Ending, MethodHost, Refusal, Value, methods};
use serde::{Deserialize, Serialize};
use serde_json::json;

#[derive(Serialize, Deserialize)]
struct Line {
    count: u8,
}

methods! {
    struct Shop { total: u64, voters: Vec<u64> }

    impl Shop {
        /// Adds lines up.
        ///
        /// At most 100.
        #[command]
        #[inline]
        fn order(&mut self, mut lines: Vec<Line>, note: Option<&str>, r#type: u8 = 7, context: &Context) -> Result<String, Refusal> {
            self.total += lines.drain(..).map(|line| u64::from(line.count)).sum::<u64>();
            context.emit("total", self.total);
            context.after(1, "ring", [self.total]);
            if self.total > Self::most() {
                return Err("too much".into());
            }
            Ok(format!("{note:?} {type} {:?}", context.caller()))
        }

        #[command]
        fn set(&mut self, method: String, arguments: Value, ms: u64 = 0, context: &Context) {
            context.after(Duration::from_millis(ms), &method, arguments);
        }

        #[command]
        fn unset(&mut self, what: Value, context: &Context) {
            context.cancel("ring", [what]);
        }

        #[command]
        fn shout(&mut self, topic: String, context: &Context) {
            context.emit(topic, ());
        }

        #[timer]
        fn ring(&mut self, what: Value, _loud: Option<bool>, context: &Context) {
            context.emit("rang", (what, context.due()));
        }

        #[timer]
        fn on_start(&mut self, context: &Context) {
            context.emit("started", self.total);
        }

        #[timer]
        fn on_members(&mut self, voters: Vec<u64>) {
            self.voters = voters;
        }

        #[query]
        fn total(&self) -> &u64 {
            &self.total
        }

        #[query]
        fn noisy(&self, context: &Context) {
            context.emit("noise", ());
        }

        fn most() -> u64 {
            100
        }
    }

    events { "total": u64 }
}

fn shop() -> MethodHost<Shop> {
    let mut host = MethodHost::new();
    assert_eq!(host.take_events(), [("started".into(), "0".into())]);
    host
}

#[test]
fn arguments_come_by_name_and_results_are_json() {
    let mut host = shop();
    let ending = host.apply(r#"order {"lines":[]}"#);
    assert_eq!(ending, Ending::Ok(r#""None 7 None""#.into()));
    let call = "order {\n \"type\": 1, \"note\": \"a\",\n \"lines\": [{\"count\": 2}] } ";
    let said = r#""Some(\"a\") 1 Some(\"ann\")""#;
    assert_eq!(host.apply_as("ann", call), Ending::Ok(said.into()));
    assert_eq!(host.query("total"), Ok("2".into()));
    assert_eq!(host.query("total {}"), Ok("2".into()));
}

#[test]
fn a_bad_call_is_explained_and_runs_nothing() {
    let mut host = shop();
    let known = "there are order, set, unset, shout";
    for name in ["ring", "total", "most", "on_start", ""] {
        let said = format!("there is no command {name:?}; {known}");
        assert_eq!(host.apply(name), Ending::BadCall(said));
    }
    for (arguments, said) in [
        ("", " needs the argument `lines`"),
        ("[]", ": the arguments are no JSON object"),
        (
            r#"{"line":1}"#,
            r#" has no parameter "line"; it has lines, note, type"#,
        ),
        (r#"{"lines":[],"lines":[]}"#, " has got `lines` twice"),
        (
            r#"{"lines":[{"count":256}]}"#,
            ": `lines[0].count`: invalid value: integer `256`, expected u8",
        ),
        (
            r#"{"lines":[{"count":1,"size":2}]}"#,
            ": unknown field `lines[0].size`",
        ),
        (r#"{"lines":[]} 1"#, ": more follows the value"),
    ] {
        let ending = host.apply(&format!("order {arguments}"));
        assert_eq!(ending, Ending::BadCall(format!("order{said}")));
    }
    let whole = r#"order {"lines":[{"count":1}],"note":"a",}"#;
    for end in 0..=whole.len() {
        assert!(matches!(host.apply(&whole[..end]), Ending::BadCall(_)));
    }
    let said = r#"there is no query "order"; there are total, noisy"#;
    assert_eq!(host.query("order"), Err(said.into()));
    assert_eq!((host.machine().total, host.take_events()), (0, vec![]));
}

#[test]
fn a_refusal_undoes_state_timers_and_events() {
    let mut host = shop();
    let ending = host.apply(r#"order {"lines":[{"count":101}]}"#);
    assert_eq!(ending, Ending::Refused("too much".into()));
    assert_eq!((host.machine().total, host.take_events()), (0, vec![]));
    assert_eq!(host.timers(), []);
}

#[test]
fn a_timer_has_one_spelling() {
    let mut host = shop();
    host.apply(r#"set {"method":"ring","arguments":[{"b":2.0,"a":["\u00e4\n",0.5]},true]}"#);
    host.apply(r#"set {"method":"ring","ms":5,"arguments":{"what":{"a":["\u00e4\n",0.5],"b":2},"loud":true}}"#);
    let command = "ring {\"loud\":true,\"what\":{\"a\":[\"\u{e4}\\n\",0.5],\"b\":2}}";
    assert_eq!(host.timers(), [(command, 1), (command, 5_000_000)]);
}

#[test]
fn timers_fire_in_order_unless_they_are_cancelled() {
    let mut host = shop();
    for (what, ms) in [(1, 30), (2, 10), (3, 20), (4, 2000)] {
        host.apply(&format!(
            r#"set {{"method":"ring","arguments":[{what}],"ms":{ms}}}"#
        ));
    }
    host.apply(r#"unset {"what":3}"#);
    assert_eq!(host.wait(1).len(), 2);
    let data: Vec<_> = host
        .take_events()
        .into_iter()
        .map(|event| event.1)
        .collect();
    assert_eq!(data, ["[2,10000000]", "[1,30000000]"]);
    assert_eq!(host.timers(), [(r#"ring {"what":4}"#, 2_000_000_000)]);
}

#[test]
fn a_hook_names_only_the_arguments_that_it_wants() {
    let mut host = shop();
    host.fire(r#"on_members {"index":3,"learners":[],"voters":[1,2],"witnesses":[]}"#);
    assert_eq!(host.machine().voters, [1, 2]);
}

#[test]
fn the_state_of_a_plain_machine_is_taken_over() {
    let mut host = MethodHost::<Shop>::restore(br#"{"total":5}"#).expect("it fits");
    assert_eq!(host.take_events(), [("started".into(), "5".into())]);
    assert_eq!(host.snapshot(), Ok(br#"{"total":5,"voters":[]}"#.to_vec()));
}

#[test]
#[should_panic(expected = "there is no command or timer method \"total\"")]
fn a_timer_for_a_query_is_a_bug() {
    shop().apply(r#"set {"method":"total","arguments":null}"#);
}

#[test]
#[should_panic(expected = "ring: `loud`: invalid type: a number")]
fn a_timer_with_a_wrong_argument_is_a_bug() {
    shop().apply(r#"set {"method":"ring","arguments":[1,2]}"#);
}

#[test]
#[should_panic(expected = "pass a tuple or an array")]
fn a_timer_with_a_bare_argument_is_a_bug() {
    shop().apply(r#"set {"method":"ring","arguments":1}"#);
}

#[test]
#[should_panic(expected = "is not a valid topic")]
fn a_topic_with_a_line_break_is_a_bug() {
    shop().apply(r#"shout {"topic":"a\nb"}"#);
}

#[test]
#[should_panic(expected = "a query cannot use events, timers")]
fn an_event_in_a_query_is_a_bug() {
    let _ = shop().query("noisy");
}

#[test]
fn the_schema_has_the_signatures() {
    let schema: serde_json::Value = methods::schema::<Shop>().parse().expect("JSON");
    let byte = json!({"type": "integer", "minimum": 0, "maximum": 255});
    let line = json!({"type": "object", "title": "Line", "properties": {"count": byte}, "required": ["count"]});
    let params = json!([
        {"name": "lines", "type": {"type": "array", "items": line}},
        {"name": "note", "optional": true, "default": null, "type": {"anyOf": [{"type": "string"}, {"type": "null"}]}},
        {"name": "type", "optional": true, "default": 7, "type": byte},
    ]);
    let doc = "Adds lines up.\n\nAt most 100.";
    let order = json!({"name": "order", "kind": "command", "doc": doc, "params": params, "result": {"type": "string"}});
    let start =
        json!({"name": "on_start", "kind": "timer", "params": [], "result": {"type": "null"}});
    let total = json!({"name": "total", "kind": "query", "params": [], "result": {}});
    let methods = schema["methods"].as_array().expect("a list");
    assert_eq!(methods.len(), 9);
    assert_eq!(
        [&methods[0], &methods[5], &methods[7]],
        [&order, &start, &total]
    );
    let events = json!([{"topic": "total", "type": {"type": "integer", "minimum": 0}}]);
    assert_eq!(schema["events"], events);
}
