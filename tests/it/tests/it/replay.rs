//! Tests inspecting an fsm's log and replaying it on another build of the plugin.

use std::path::Path;

use coracle_it::{Cluster, TOKEN, plugin};
use serde_json::Value;

fn text(path: &Path) -> &str {
    path.to_str().unwrap()
}

/// Replays the available log of `source` with a plugin, and returns the result with the exit code.
fn replay(cluster: &Cluster, source: &str, new: &str, more: &[&str]) -> (Option<i32>, Value) {
    let new = plugin(new);
    let line = ["replay", source, "--plugin", text(&new), "-o", "json"];
    let output = cluster.coracle(&[&line, more].concat());
    let said = String::from_utf8_lossy(&output.stderr).into_owned();
    let json = serde_json::from_slice(&output.stdout);
    (
        output.status.code(),
        json.unwrap_or_else(|e| panic!("{e}: {said}")),
    )
}

/// The first log index of a command that the log shows.
fn index_of(cluster: &Cluster, command: &str) -> u64 {
    let log = cluster.coracle_ok(&["log", "kv"]);
    let line = log.lines().find(|line| line.ends_with(command));
    let line = line.unwrap_or_else(|| panic!("{command} is not in {log}"));
    line.split(' ').next().unwrap().parse().unwrap()
}

#[test]
fn the_same_plugin_makes_of_the_log_what_the_cluster_made_of_it() {
    let cluster = Cluster::start(3);
    // This plugin reads the time and random numbers, and some of its commands fail.
    cluster.create_fsm("h", "hostile", &[]);
    for command in ["ok", "time", "panic", "random", "refuse", "clock", "hash"] {
        cluster.coracle(&["apply", "h", "--key", command, command]);
        cluster.coracle(&["apply", "h", "--key", command, command]);
    }
    cluster.coracle_ok(&["snapshot", "h"]);
    cluster.coracle_ok(&["apply", "h", "random"]);
    let (index, chain) = cluster.converged_chain("h");

    let (code, found) = replay(&cluster, "h", "hostile", &[]);

    assert_eq!(
        (code, &found["differences"]),
        (Some(0), &0.into()),
        "{found}"
    );
    assert_eq!(found["commands"], 15, "{found}");
    assert_eq!(found["to"], index, "{found}");
    assert_eq!(found["chain"], chain, "{found}");
}

#[test]
fn another_build_is_told_apart_at_the_first_command_that_it_answers_otherwise() {
    let cluster = Cluster::start(1);
    cluster.create_fsm("kv", "kv", &[]);
    for command in ["put a 1", "ver a", "put a 2", "ver a"] {
        cluster.coracle(&["apply", "kv", command]);
    }
    let before = cluster.fsm_status(1, "kv").unwrap();
    let history = cluster.folder().join("kv.history");
    cluster.coracle_ok(&["log", "kv", "--save", text(&history)]);

    // The saved log gives the same result without the cluster.
    let nowhere = ["--endpoint", "http://127.0.0.1:1"];
    for (source, more) in [("kv", &[][..]), (text(&history), &nowhere)] {
        let (code, found) = replay(&cluster, source, "kv-v2", more);
        assert_eq!(code, Some(1), "{found}");
        assert_eq!(found["differences"], 2, "{found}");
        assert_eq!(found["first"]["command"], "ver a", "{found}");
        assert_eq!(found["first"]["index"], index_of(&cluster, "ver a"));
        assert_eq!(found["first"]["old"]["outcome"], "refused", "{found}");
        assert_eq!(found["first"]["new"]["reply"], "1", "{found}");
        assert_eq!(found["cannot_restore"], Value::Null, "{found}");
    }

    // A replay from this index starts with the state of the old plugin, which did not count.
    let from = index_of(&cluster, "put a 2").to_string();
    let (_, found) = replay(&cluster, "kv", "kv-v2", &["--from", &from]);
    assert_eq!(found["differences"], 1, "{found}");
    let until = (from.parse::<u64>().unwrap()).to_string();
    let (code, found) = replay(&cluster, "kv", "kv-v2", &["--from", &from, "--to", &until]);
    assert_eq!((code, &found["commands"]), (Some(0), &1.into()), "{found}");
    assert_eq!(
        cluster.fsm_status(1, "kv").unwrap(),
        before,
        "it was touched"
    );
}

#[test]
fn a_build_that_cannot_read_the_state_is_refused_with_its_reason() {
    let cluster = Cluster::start(1);
    cluster.create_fsm("kv", "kv", &[]);
    cluster.coracle_ok(&["apply", "kv", "put", "a", "1"]);
    let snapshot = cluster.folder().join("kv.snapshot");
    cluster.coracle_ok(&["snapshot", "save", "kv", text(&snapshot)]);

    for source in ["kv", text(&snapshot)] {
        let (code, found) = replay(&cluster, source, "counter", &[]);
        assert_eq!(code, Some(1), "{found}");
        let reason = found["cannot_restore"].as_str().unwrap();
        assert!(reason.starts_with("restore "), "{reason}");
        let (code, found) = replay(&cluster, source, "kv-v2", &[]);
        assert_eq!((code, &found["cannot_restore"]), (Some(0), &Value::Null));
    }
}

#[test]
fn a_history_begins_after_the_last_upgrade_and_the_log_shows_what_was_before() {
    let cluster = Cluster::start(1);
    cluster.create_fsm("kv", "kv", &[]);
    cluster.coracle_ok(&["apply", "kv", "put", "a", "1"]);
    cluster.coracle_ok(&["upgrade", "kv", text(&plugin("kv-v2"))]);
    cluster.coracle_ok(&["apply", "kv", "put", "a", "2"]);

    let log = cluster.coracle_ok(&["log", "kv", "--outcomes"]);
    assert!(log.ends_with("put a 2  => ok: ok\n"), "{log}");
    assert!(!log.contains("put a 1"), "{log}");
    let all = cluster.coracle_ok(&["log", "kv"]);
    assert!(all.contains("(created with plugin "), "{all}");
    assert!(all.contains("put a 1\n"), "{all}");
    assert!(all.contains("(request to activate plugin "), "{all}");
    let (code, found) = replay(&cluster, "kv", "kv-v2", &[]);
    assert_eq!((code, &found["commands"]), (Some(0), &1.into()), "{found}");
}

#[test]
fn whoever_may_not_deploy_an_fsm_does_not_see_its_log() {
    let cluster = Cluster::start(1);
    cluster.create_fsm("kv", "kv", &[]);
    for (role, code) in [("write", 4), ("deploy", 0)] {
        let made = [
            "token", "create", "access", role, "--role", role, "--fsm", "kv",
        ];
        let token = cluster.coracle_ok(&made);
        assert_ne!(token.trim(), TOKEN);
        let mut log = cluster.command(&["log", "kv"]);
        let output = log.env("CORACLE_TOKEN", token.trim()).output().unwrap();
        let said = String::from_utf8_lossy(&output.stderr).into_owned();
        assert_eq!(output.status.code(), Some(code), "{role}: {said}");
    }
}

#[test]
fn a_history_goes_on_across_new_limits_and_an_upgrade_that_failed() {
    let cluster = Cluster::start(1);
    cluster.create_fsm("kv", "kv", &[]);
    cluster.coracle_ok(&["apply", "kv", "put", "a", "1"]);
    cluster.coracle_ok(&["fsm", "limits", "kv", "log_bytes=7"]);
    let refused = cluster.coracle(&["upgrade", "kv", text(&plugin("counter")), "--force"]);
    assert_eq!(refused.status.code(), Some(9));
    cluster.coracle_ok(&["apply", "kv", "put", "a", "2"]);

    let (code, found) = replay(&cluster, "kv", "kv-v2", &[]);

    assert_eq!((code, &found["commands"]), (Some(0), &2.into()), "{found}");
    let log = cluster.coracle_ok(&["log", "kv", "--outcomes"]);
    assert_eq!(log.matches("log_bytes=7)  => done").count(), 1, "{log}");
}

#[test]
fn two_builds_that_trap_with_other_words_do_not_differ() {
    let cluster = Cluster::start(1);
    cluster.create_fsm("h", "hostile", &[]);
    cluster.coracle(&["apply", "h", "panic"]);
    let mut bytes = std::fs::read(plugin("hostile")).unwrap();
    let at = bytes
        .windows(13)
        .position(|window| window == b"told to panic");
    bytes[at.unwrap()] = b'T';
    let other = cluster.folder().join("other.wasm");
    std::fs::write(&other, bytes).unwrap();

    cluster.coracle_ok(&["replay", "h", "--plugin", text(&other)]);
}
