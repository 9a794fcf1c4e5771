//! Methods by name on real nodes: their schema and routes, refusals that are undone, and upgrades to them.

use std::io::Read as _;

use coracle_client::{Code, QueryOptions, WatchFrom};
use coracle_it::{Cluster, plugin};
use serde_json::{Value, json};
use tokio::task::JoinSet;

use crate::probe::{self, call, http, next, probe, state, try_call};

const CALL: &str = "POST /v1/fsms/probe/call";
const QUERIES: &str = "POST /v1/fsms/probe/queries";

#[test]
fn methods_are_listed_and_called_by_the_command_line_and_over_http() {
    let cluster = probe::start(1, "");
    let said = |words: &[&str]| cluster.coracle_ok(words).trim().to_owned();
    assert_eq!(said(&["call", "probe", "add", "n=5"]), "5");
    said(&["call", "probe", "put", "key=007", "value=a b"]);
    assert_eq!(said(&["call", "probe", "get", "key=007"]), "\"a b\"");
    let shown = said(&["fsm", "show", "probe"]);
    assert!(shown.contains("command  add(n: integer)"), "{shown}");
    let named = ["state() -> State  #", "type     Rang = {due_ms: integer, "];
    assert!(named.iter().all(|phrase| shown.contains(phrase)), "{shown}");

    let keyed = format!("{CALL}/add\r\nIdempotency-Key: once");
    // As an editor on Windows saves it.
    for _ in 0..2 {
        assert_eq!(
            http(&cluster, 1, &keyed, "\u{feff}{\r\n\"n\": 2\r\n}\r\n").body,
            7
        );
    }
    assert_eq!(
        http(&cluster, 1, &format!("{CALL}/state"), "").body["total"],
        7
    );

    let described = http(&cluster, 1, "GET /v1/fsms/probe/openapi.json", "").body;
    let add = &described["paths"]["/v1/fsms/probe/call/add"]["post"];
    let takes = &add["requestBody"]["content"]["application/json"]["schema"];
    assert_eq!(takes["required"], json!(["n"]));
    assert_eq!(described["paths"]["/v1/fsms/probe/call/ring"], Value::Null);
}

/// Sends queries as a batch, and again those that are left, until each has its answer. Returns the answers.
fn ask_together(cluster: &Cluster, queries: &[&str]) -> Vec<Value> {
    let mut answers = Vec::new();
    while answers.len() < queries.len() {
        let rest = &queries[answers.len()..];
        // As an editor on Windows saves it.
        let (body, mut text) = (
            format!("\u{feff}{}\r\n\r\n", rest.join("\r\n")),
            String::new(),
        );
        let mut stream = probe::send(cluster, 1, QUERIES, &body);
        stream.read_to_string(&mut text).unwrap();
        let lines = text.split_once("\r\n\r\n").unwrap().1.lines();
        let mut lines = Vec::from_iter(lines.map(|line| line.parse::<Value>().unwrap()));
        let (end, count) = (lines.pop().unwrap(), lines.len());
        assert_eq!(
            end,
            json!({"answered": count.max(1), "done": count == rest.len()})
        );
        assert!(
            lines
                .iter()
                .zip(1..)
                .all(|(answer, at)| answer["line"] == at)
        );
        answers.extend(lines);
    }
    answers
}

#[test]
fn each_query_of_a_batch_has_the_answer_that_it_would_have_alone() {
    let cluster = probe::start(1, "");
    cluster.coracle_ok(&["call", "probe", "put", "key=a", "value=\u{f6}"]);
    let answers = ask_together(
        &cluster,
        &[
            r#"get {"key":"a"}"#,
            r#"reached {"total":9}"#,
            r#"add {"n":1}"#,
            r#"get {"key":7}"#,
            "gut",
            "state",
        ],
    );
    assert_eq!(answers[0]["reply"], "\"\u{f6}\"");
    let codes = answers[1..5]
        .iter()
        .map(|answer| answer["problem"]["type"].as_str());
    let codes = Vec::from_iter(codes.map(|code| code.unwrap().rsplit(':').next().unwrap()));
    assert_eq!(codes, ["not-yet", "bad-call", "bad-call", "unknown-method"]);
    let state: Value = answers[5]["reply"].as_str().unwrap().parse().unwrap();
    assert_eq!(state["total"], 0, "a command was applied");

    let crowd = http(&cluster, 1, QUERIES, &"state\n".repeat(257));
    assert_eq!(crowd.code(), (413, "too-large"));
    let waits = http(
        &cluster,
        1,
        &format!("{QUERIES}\r\nCoracle-Wait: 1s"),
        "state",
    );
    assert_eq!(waits.code(), (400, "bad-request"));
    let absent = http(&cluster, 1, "POST /v1/fsms/absent/queries", "state");
    assert_eq!(absent.code(), (404, "not-found"));
}

#[test]
fn wrong_methods_arguments_and_cursors_get_typed_errors_and_write_nothing() {
    let cluster = probe::start(1, "");
    cluster.create_fsm("kv", "kv", &[]);
    probe::until(&cluster, "starts", &json!(1));
    let before = cluster.converged_chain("probe");
    let cases = [
        (
            "POST /v1/fsms/probe/call/ad",
            "{}",
            (404, "unknown-method"),
            "add",
        ),
        (
            "POST /v1/fsms/probe/call/ring",
            "{\"id\":1}",
            (404, "unknown-method"),
            "ring",
        ),
        (
            "POST /v1/fsms/probe/call/add",
            "{}",
            (400, "bad-call"),
            "`n`",
        ),
        (
            "POST /v1/fsms/probe/call/add",
            "{\"n\":\"1\"}",
            (400, "bad-call"),
            "integer",
        ),
        (
            "POST /v1/fsms/probe/call/add",
            "{\"n\":1,\"m\":1}",
            (400, "bad-call"),
            "m",
        ),
        (
            "POST /v1/fsms/probe/call/add",
            "[1]",
            (400, "bad-call"),
            "JSON object",
        ),
        (
            "POST /v1/fsms/kv/call/put",
            "{}",
            (400, "no-methods"),
            "apply",
        ),
        ("GET /v1/fsms/kv/watch", "", (400, "no-methods"), "apply"),
        (
            "GET /v1/fsms/probe/watch?after=1-2",
            "",
            (400, "bad-request"),
            "not a valid cursor",
        ),
        (
            "GET /v1/fsms/probe/watch?index=x",
            "",
            (400, "bad-request"),
            "log index",
        ),
        (
            "GET /v1/fsms/probe/watch?index=99999",
            "",
            (409, "reset"),
            "Query again",
        ),
        (
            "GET /v1/fsms/probe/wait?topic=&index=1",
            "",
            (400, "bad-request"),
            "topic",
        ),
    ];
    for (head, body, code, word) in cases {
        let answer = http(&cluster, 1, head, body);
        assert_eq!(answer.code(), code, "{head}: {answer:?}");
        assert!(
            answer.body["detail"].to_string().contains(word),
            "{answer:?}"
        );
    }
    assert_eq!(cluster.converged_chain("probe"), before);

    // The state machine itself rejects invalid calls that bypass the schema check, including calls of timer methods.
    for (method, arguments) in [("add", json!({"n": 0.5})), ("ring", json!({"id": 1}))] {
        let error = try_call(&cluster, method, arguments).unwrap_err();
        assert_eq!(error.exact_code(), Some("bad-call"), "{error}");
    }
}

#[test]
fn an_argument_that_only_the_sdk_finds_wrong_is_a_bad_call_in_a_query_too() {
    let cluster = probe::start(1, "");
    // The schema accepts this string, but a Rust string cannot represent it.
    for (method, body) in [
        ("put", r#"{"key":"\ud83d","value":""}"#),
        ("get", r#"{"key":"\ud83d"}"#),
    ] {
        let answer = http(&cluster, 1, &format!("{CALL}/{method}"), body);
        assert_eq!(answer.code(), (400, "bad-call"), "{answer:?}");
        let words = format!("the state machine cannot make this call: {method}");
        assert!(
            answer.body["detail"].as_str().unwrap().starts_with(&words),
            "{answer:?}"
        );
    }
    let exit = |verb, call| cluster.coracle(&[verb, "probe", call]).status.code();
    assert_eq!(exit("query", "get {}"), exit("apply", "put {}"));
}

#[test]
fn half_a_surrogate_pair_is_passed_on_and_stops_no_command_line() {
    let cluster = Cluster::start(1);
    let schema = r#"{"methods":[{"name":"say","kind":"command","doc":"\ud83d"},{"name":"ask","kind":"query"}]}"#;
    let file = probe::create_parrot(&cluster, "p", schema);
    let cut = r#"{"\ude80":"Go \ud83d"}"#;
    assert_eq!(
        http(&cluster, 1, "POST /v1/fsms/p/call/say", cut).status,
        200
    );
    assert_eq!(cluster.coracle_ok(&["call", "p", "ask"]).trim(), cut);
    assert!(
        cluster
            .coracle_ok(&["call", "p", "ask", "-o", "json"])
            .contains(cut)
    );
    cluster.coracle_ok(&["apply", "p", r#"say {"huge":1e999}"#]);
    cluster.coracle_ok(&["call", "p", "say", "word=last"]);

    let events = cluster.coracle_ok(&["watch", "p", "--index", "0", "--count", "3"]);
    assert!(
        events.contains("Go \u{fffd}") && events.contains("last"),
        "{events}"
    );
    cluster.coracle_ok(&["fsm", "show", "p"]);
    cluster.coracle_ok(&["log", "p", "--outcomes"]);
    cluster.coracle_ok(&["upgrade", "p", &file, "--plan"]);

    let wrong = cluster.run(cluster.client().fsm("p").query::<u8>(
        "ask",
        (),
        QueryOptions::default(),
    ));
    let wrong = wrong.unwrap_err().to_string();
    assert!(wrong.starts_with("cannot read the response: "), "{wrong}");
}

#[test]
fn refusals_among_other_commands_leave_no_state_event_or_timer_and_cost_nobody_a_turn() {
    let cluster = probe::start(3, "");
    let mut totals = probe::watch(&cluster, &[2], "total", WatchFrom::Now);
    let fsm = probe(&cluster);
    let mut rolls = cluster.run(async {
        let mut calls = JoinSet::new();
        for method in ["add", "refuse", "roll"].into_iter().cycle().take(300) {
            let fsm = fsm.clone();
            let arguments = if method == "roll" {
                json!({})
            } else {
                json!({"n": 1})
            };
            calls.spawn(async move { (method, fsm.command::<u64>(method, arguments).await) });
        }
        let mut rolls = Vec::new();
        for (method, result) in calls.join_all().await {
            match method {
                "refuse" => assert_eq!(result.unwrap_err().code(), Some(Code::Refused)),
                "roll" => rolls.push(result.unwrap().value),
                _ => assert!((1..=100).contains(&result.unwrap().value)),
            }
        }
        rolls
    });
    call(&cluster, "add", json!({"n": 1}));
    for total in 1..=101 {
        assert_eq!(next(&cluster, &mut totals).data, total);
    }
    let state = state(&cluster).value;
    assert_eq!((&state["total"], &state["fired"]), (&json!(101), &json!(0)));
    let mut kept: Vec<u64> = serde_json::from_value(state["rolls"].clone()).unwrap();
    kept.sort_unstable();
    rolls.sort_unstable();
    assert_eq!(kept, rolls, "what was answered is what was kept");
    cluster.converged_chain("probe");
}

#[test]
fn a_refusal_of_one_apply_is_undone_on_every_replica() {
    let cluster = Cluster::start(3);
    cluster.create_fsm("probe", "probe-plain", &[]);
    let puts = [("a", "1"), ("a", "refuse"), ("b", "refuse"), ("c", "3")];
    let lines = puts.map(|(key, value)| format!("put {}\n", json!({"key": key, "value": value})));
    let file = cluster.folder().join("lines");
    std::fs::write(&file, lines.concat()).unwrap();
    let file = file.to_str().unwrap();
    let applied = cluster.coracle(&["apply", "probe", "--lines", file, "--keep-going"]);
    for (key, value) in [("a", "1"), ("b", "null"), ("c", "3")] {
        let found =
            cluster.coracle_ok(&["query", "probe", &format!("get {}", json!({"key": key}))]);
        assert_eq!(found.trim(), value, "{applied:?}");
    }
    cluster.converged_chain("probe");
}

#[test]
fn a_machine_with_one_apply_is_upgraded_to_methods() {
    let cluster = Cluster::start(1);
    cluster.create_fsm("probe", "probe-plain", &[]);
    call(&cluster, "put", json!({"key": "a", "value": "1"}));
    let upgrade = |to| cluster.coracle_ok(&["upgrade", "probe", plugin(to).to_str().unwrap()]);
    let get = || {
        let fsm = probe(&cluster);
        let found = fsm.query::<String>("get", json!({"key": "a"}), QueryOptions::default());
        cluster.run(found).unwrap().value
    };

    upgrade("probe");
    assert_eq!(get(), "1");
    probe::until(&cluster, "starts", &json!(1));
    let mut keys = probe::watch(&cluster, &[1], "key/", WatchFrom::Now);
    call(&cluster, "put", json!({"key": "a", "value": "2"}));
    assert_eq!(next(&cluster, &mut keys).data, "2");
}

#[test]
fn a_machine_knows_who_calls_and_roles_hold_for_each_method() {
    let cluster = probe::start(1, "");
    let run = |role: &str, words: &[&str]| {
        let create = ["token", "create", "access", role, "--role", role];
        let token = cluster.coracle_ok(&[&create[..], &["--fsm", "probe"]].concat());
        let mut command = cluster.command(&[&["call", "probe"], words].concat());
        command.env("CORACLE_TOKEN", token.trim()).output().unwrap()
    };
    assert_eq!(run("write", &["whoami"]).stdout, b"\"write\"\n");
    assert_eq!(run("read", &["get", "key=a"]).stdout, b"null\n");
    assert_eq!(
        run("read", &["add", "n=1", "--key", "k"]).status.code(),
        Some(4)
    );
}

#[test]
fn only_pages_of_an_allowed_origin_are_let_in() {
    let mut cluster = Cluster::init(1);
    let config = std::fs::read_to_string(cluster.config(1)).unwrap();
    let allowed = "allowed_origins = [\"https://app.example\"]\n";
    std::fs::write(cluster.config(1), format!("{allowed}{config}")).unwrap();
    cluster.start_node(1);
    cluster.wait_for_leader();
    cluster.create_fsm("probe", "probe", &[]);
    let from = |origin| {
        http(
            &cluster,
            1,
            &format!("{CALL}/add\r\nOrigin: {origin}"),
            "{\"n\":1}",
        )
    };

    let stranger = from("https://app.example.org");
    assert_eq!(stranger.status, 403, "{stranger:?}");
    assert!(!stranger.head.contains("access-control"), "{stranger:?}");
    let known = from("https://app.example");
    assert_eq!(known.body, 1);
    assert!(
        known
            .head
            .contains("access-control-allow-origin: https://app.example\r")
    );
}

#[test]
fn a_mistyped_result_or_event_fails_its_call_and_leaves_no_change() {
    let cluster = Cluster::start(1);
    let schema = r#"{"methods":[
        {"name":"say","kind":"command","result":{"type":"object","properties":{"result":{"type":"integer"}}}},
        {"name":"ask","kind":"query","result":{"type":"object","properties":{"asked":{"type":"integer"}}}}],
        "events":[{"topic":"said","type":{"type":"object","properties":{"event":{"type":"integer"}}}}]}"#;
    probe::create_parrot(&cluster, "p", schema);
    let call = |method: &str, arguments: &str| {
        http(
            &cluster,
            1,
            &format!("POST /v1/fsms/p/call/{method}"),
            arguments,
        )
    };
    let fails = |method: &str, arguments: &str, path: &str| {
        let answer = call(method, arguments);
        assert_eq!(answer.code(), (422, "bad-result"));
        assert!(answer.body.to_string().contains(path), "{}", answer.body);
    };
    assert_eq!(call("say", r#"{"result":1}"#).status, 200);
    fails("say", r#"{"result":"12.5"}"#, "`result.result`");
    fails("say", r#"{"event":"12.5"}"#, "`data.event`");
    assert_eq!(call("ask", "{}").body, json!({"result": 1}));
    assert_eq!(call("say", r#"{"asked":"12.5"}"#).status, 200);
    fails("ask", "{}", "`result.asked`");
}
