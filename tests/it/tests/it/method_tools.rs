//! `coracle test`, `log` and `replay` on machines with methods.

use std::fs;
use std::path::Path;
use std::process::Command;

use coracle_it::{Cluster, binary, plugin};
use serde_json::{Value, json};

use crate::probe::{call, start, try_call, until};

pub(crate) fn text(path: &Path) -> &str {
    path.to_str().unwrap()
}

/// Whether `coracle test` passes a plugin with this script, and its report.
pub(crate) fn test(name: &str, script: &str, more: &[&str]) -> (bool, String) {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("script.txt");
    fs::write(&file, script).unwrap();
    let output = Command::new(binary())
        .args(["test", text(&plugin(name)), "--script", text(&file)])
        .args(more)
        .output()
        .unwrap();
    let report = [output.stdout, output.stderr].concat();
    (output.status.success(), String::from_utf8(report).unwrap())
}

#[track_caller]
pub(crate) fn assert_has(report: &str, parts: &[&str]) {
    for part in parts {
        assert!(report.contains(part), "{part:?} is not in {report}");
    }
}

fn shared_script(name: &str) -> String {
    let scripts = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../guest-sdk/scripts");
    fs::read_to_string(scripts.join(format!("{name}.txt"))).unwrap()
}

#[test]
fn the_templates_pass_their_scripts_and_an_upgrade_from_themselves() {
    for name in ["queue", "lock", "config"] {
        let own = plugin(name);
        let (passed, report) = test(name, &shared_script(name), &["--from", text(&own)]);
        assert!(passed && !report.contains("skipped"), "{name}: {report}");
        let (passed, report) = test(name, &shared_script(&format!("exact/{name}")), &[]);
        assert!(passed, "{name}: {report}");
    }
}

/// Only `answers` is looked at here: the probe has methods that trap.
#[test]
fn a_script_sees_what_a_client_of_a_node_would() {
    let script = r#"
apply add {"n":2}
  = 2
  ~ total 2
apply refuse {"n":5}
  ! no
  ~
apply wait_for {"total":3}
  ? total
apply ring {"id":1}
  ! ...
apply schedule {"method":"ring","id":1,"ms":2000}
apply schedule {"method":"ring","id":2,"ms":1500}
apply schedule {"method":"ring","id":3,"ms":1000}
apply unschedule {"method":"ring","id":3}
apply schedule {"method":"nope","id":4,"ms":1000}
wait 1
  ~
restore
  ~ started 2
  ~ members {"index":0,"learners":[],"voters":[1,2,3],"witnesses":[]}
wait 60
  ~ rang {"due_ms":1700000001500,"id":2,"late_ms":0}
  ~ rang {"due_ms":1700000002000,"id":1,"late_ms":0}
apply schedule {"method":"ring","id":5,"ms":0}
  ~ rang {"due_ms":1700000061000,"id":5,"late_ms":0}
query state
  = {"fired":3,"rang":[2,1,5],"rolls":[],"starts":2,"total":2}
apply roll
apply whoami
  = "test"
"#;
    let (_, report) = test("probe", script, &["--from", text(&plugin("probe"))]);
    let passed = [
        "answers",
        "two instances",
        "restores",
        "queries and refusals",
        "batches",
        "upgrade",
    ];
    for check in passed {
        assert_has(&report, &[&format!("ok       {check}: ")]);
    }
    // The script has no `put`, whose key becomes a topic.
    let odd = r#"at command `put {"key":"a\nb","#;
    assert_has(&report, &["timers that refused: 1", odd]);
}

#[test]
fn other_events_and_timers_that_trap_are_named() {
    let script = r#"apply add {"n":2}
  ~ total 3
apply schedule {"method":"boom","id":7,"ms":1000}
wait 1
apply wait_for {"total":3}
  ! total
"#;
    let (passed, report) = test("probe", script, &[]);
    assert!(!passed, "{report}");
    let events = ["script  ~ total 3", "plugin  ~ total 2"];
    let trap = [
        "at `wait 1` (line 4)",
        r#"The timer `boom {"id":7}`: failed (trap)"#,
    ];
    assert_has(&report, &[events, trap, ["! total", "? total"]].concat());

    let never_waits = r#"apply schedule {"method":"boom","id":8,"ms":9000}"#;
    let (_, report) = test("probe", never_waits, &[]);
    assert_has(&report, &["after the end of the script", "boom 8"]);
}

#[test]
fn a_script_is_compared_as_json_and_fails_where_it_calls_nothing() {
    let script = r#"apply set {"key":"a","value":"b"}
  ~ key/a { "version": 1700000000000001, "key": "a", "value": "b" }
query entries
  = [ {"version": 1700000000000001, "value": "b", "key": "a"} ]
apply sett {"key":"a","value":"c"}
"#;
    let (passed, report) = test("config", script, &[]);
    assert!(!passed, "{report}");
    assert_has(&report, &["Invalid call", "(line 5)"]);
    assert_eq!(report.matches("FAILED").count(), 1, "{report}");
}

#[test]
fn an_upgrade_is_refused_for_timers_whose_method_is_gone_and_a_client_is_written_from_a_plugin() {
    let cluster = start(1, "");
    let mut bytes = fs::read(plugin("lock")).unwrap();
    while let Some(at) = bytes.windows(6).position(|window| window == b"expire") {
        bytes[at..at + 6].copy_from_slice(b"lapsed");
    }
    let renamed = cluster.folder().join("renamed.wasm");
    fs::write(&renamed, bytes).unwrap();
    cluster.coracle_ok(&["fsm", "create", "locks", text(&plugin("lock"))]);
    cluster.coracle_ok(&[
        "call",
        "locks",
        "acquire",
        "lock=a",
        "owner=b",
        "seconds=9999",
    ]);
    let upgraded = cluster.coracle(&["upgrade", "locks", text(&renamed)]);
    let said = String::from_utf8(upgraded.stderr).unwrap();
    assert!(!upgraded.status.success(), "{said}");
    assert_has(&said, &["it has no method `expire`", "--drop-timers"]);
    cluster.coracle_ok(&["upgrade", "locks", text(&renamed), "--drop-timers"]);

    let asked = ["client", "locks", "--lang", "python"];
    let read = cluster.coracle_ok(&[&asked[..], &["--schema", text(&renamed)]].concat());
    assert_has(&read, &["def acquire("]);
    assert_eq!(read, cluster.coracle_ok(&asked));
}

#[test]
fn a_timer_that_never_rests_ends_the_step() {
    let script = r#"apply schedule {"method":"again","id":1,"ms":1000}
wait 4000000000
query state
  = {"fired":0,...
"#;
    let (_, report) = test("probe", script, &[]);
    assert_has(&report, &["Too many timers fire in one step"]);
    assert_eq!(report.matches("FAILED   answers").count(), 1, "{report}");
}

fn replay(cluster: &Cluster, new: &str, more: &[&str]) -> (Option<i32>, Value) {
    let new = plugin(new);
    let line = ["replay", "probe", "--plugin", text(&new), "-o", "json"];
    let output = cluster.coracle(&[&line, more].concat());
    let found = serde_json::from_slice(&output.stdout);
    let found = found.unwrap_or_else(|error| panic!("{error}: {output:?}"));
    (output.status.code(), found)
}

fn schedule(cluster: &Cluster, method: &str, id: u64, ms: u64) {
    call(
        cluster,
        "schedule",
        json!({"method": method, "id": id, "ms": ms}),
    );
}

#[test]
fn log_and_replay_show_timers_and_reach_the_state_of_the_node() {
    let cluster = start(1, "");
    until(&cluster, "starts", &json!(1));
    call(&cluster, "add", json!({"n": 2}));
    try_call(&cluster, "refuse", json!({"n": 5})).unwrap_err();
    try_call(&cluster, "wait_for", json!({"total": 3})).unwrap_err();
    call(&cluster, "roll", json!({}));
    schedule(&cluster, "ring", 9, 3_600_000);
    call(&cluster, "unschedule", json!({"method": "ring", "id": 9}));
    for (method, id) in [("nope", 1), ("boom", 2), ("ring", 3)] {
        schedule(&cluster, method, id, 0);
    }
    until(&cluster, "rang", &json!([3]));
    call(&cluster, "add", json!({"n": 1}));
    let (index, chain) = cluster.converged_chain("probe");

    assert_has(&cluster.coracle_ok(&["log", "probe"]), &["(timers)\n"]);
    let log = cluster.coracle_ok(&["log", "probe", "--outcomes"]);
    let lines = [
        "(timer) on_start  => ok: null\n",
        "  event started 1\n",
        "refuse {\"n\":5}  => refused: no\n",
        "=> not-yet: total\n",
        "  timer ring {\"id\":9} is set to 20",
        "  timer ring {\"id\":9} is cancelled\n",
        "(timer) nope {\"id\":1}  => refused: no\n",
        "(timer) boom {\"id\":2}  => trap\n",
        "  event total 3\n",
    ];
    assert_has(&log, &lines);
    assert!(!log.contains("event total 7"), "it was undone: {log}");

    let entries = cluster.coracle_ok(&["log", "probe", "--outcomes", "-o", "json"]);
    let entries: Vec<Value> = entries.lines().map(|line| line.parse().unwrap()).collect();
    let timers = entries
        .iter()
        .filter_map(|entry| entry["timers"].as_array());
    let rang = timers.flatten().last().unwrap();
    assert_eq!(rang["timer"], r#"ring {"id":3}"#);
    assert_eq!(rang["effects"][0]["topic"], "rang");
    let added = &entries.last().unwrap()["commands"][0]["effects"];
    assert_eq!(
        *added,
        json!([{"kind": "event", "topic": "total", "data": "3"}])
    );

    let (code, found) = replay(&cluster, "probe", &[]);
    assert_eq!(
        (code, &found["differences"]),
        (Some(0), &json!(0)),
        "{found}"
    );
    assert_eq!(
        (&found["to"], &found["chain"]),
        (&json!(index), &json!(chain))
    );
    assert_eq!(found["timers"], 5, "{found}");

    // The new build takes the timers over with the state.
    let first_timer = log
        .lines()
        .find(|line| line.contains("(timer) nope"))
        .unwrap();
    let from = first_timer.split(' ').next().unwrap();
    let (code, found) = replay(&cluster, "probe", &["--from", from]);
    assert_eq!((code, &found["timers"]), (Some(0), &json!(3)), "{found}");
}

#[test]
fn a_replay_with_the_first_build_that_has_methods_shows_its_events() {
    let cluster = Cluster::start(1);
    cluster.create_fsm("probe", "probe-plain", &[]);
    for value in ["1", "2"] {
        let put = format!(r#"put {{"key":"a","value":"{value}"}}"#);
        cluster.coracle_ok(&["apply", "probe", &put]);
    }
    let (last, _) = cluster.converged_chain("probe");

    let (code, found) = replay(&cluster, "probe", &["--from", &last.to_string()]);

    assert_eq!(
        (code, &found["differences"]),
        (Some(1), &json!(1)),
        "{found}"
    );
    let (old, new) = (&found["first"]["old"], &found["first"]["new"]);
    assert_eq!(*old, json!({"outcome": "ok", "reply": "null"}));
    let event = json!({"kind": "event", "topic": "key/a", "data": "\"2\""});
    assert_eq!(
        *new,
        json!({"outcome": "ok", "reply": "null", "effects": [event]})
    );
}
