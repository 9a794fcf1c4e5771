//! Tests that events and log lines appear once and name their subject.

use std::collections::BTreeMap;

use coracle_it::{Cluster, TOKEN, eventually, plugin};
use serde_json::Value;

use super::stream::Stream;
use crate::backups::{by, json, ok};
use crate::rollback::twin_of;

/// The events of a node since its start, up to the first removal of an fsm.
fn events_until_removal(cluster: &Cluster, node: u64) -> Vec<Value> {
    let mut stream = Stream::open(cluster, node, TOKEN, "GET /v1/events?from=0");
    let mut events = vec![stream.data()];
    while events.last().unwrap()["type"] != "fsm_removed" {
        events.push(stream.data());
    }
    events
}

#[test]
fn events_name_their_fsm_after_a_restart_and_at_its_removal() {
    let mut cluster = Cluster::start(3);
    let mut names = BTreeMap::new();
    for name in ["a", "b", "c"] {
        cluster.create_fsm(name, "kv", &[]);
        let group = json(&cluster, &format!("fsm show {name}"))["group"].as_u64();
        names.insert(group.unwrap(), name);
    }
    cluster.kill(1);
    cluster.start_node(1);
    ok(&cluster, "health --wait 1m");
    ok(&cluster, "fsm remove a");

    for node in cluster.ids() {
        let events = events_until_removal(&cluster, node);
        for event in &events {
            let name = event["group"].as_u64().and_then(|group| names.get(&group));
            assert_eq!(event["fsm"].as_str(), name.copied(), "{event}");
        }
        for name in names.values() {
            let is_told =
                |event: &Value| event["fsm"] == *name && event["type"] == "leader_changed";
            assert!(events.iter().any(is_told), "no leader of {name} on n{node}");
        }
    }
}

/// Counts the lines that the `log` command of the `hostile` plugin wrote to a node's log, via the contract and via
/// stdout.
fn lines(cluster: &Cluster, node: u64) -> [usize; 2] {
    let log = cluster.log(node);
    ["told to log", "told to print"].map(|phrase| log.matches(phrase).count())
}

/// Has the fsm `loud` write once, and then has its command repeated. Each node's log must have the lines once.
fn is_written_once(nodes: u64, repeat: impl FnOnce(&mut Cluster)) {
    let mut cluster = Cluster::start(nodes);
    cluster.create_fsm("loud", "hostile", &[]);
    // The upgrade makes a rollback possible.
    cluster.coracle_ok(&["upgrade", "loud", &twin_of(&cluster, "hostile")]);
    ok(&cluster, "apply loud log");
    for node in cluster.ids() {
        eventually("the lines", || match lines(&cluster, node) {
            [0, _] | [_, 0] => Err(cluster.log(node)),
            _ => Ok(()),
        });
    }

    repeat(&mut cluster);

    ok(&cluster, "apply loud log");
    cluster.converged_chain("loud");
    for node in cluster.ids() {
        // Stopping the node flushes its log output.
        cluster.stop(node);
        assert_eq!(lines(&cluster, node), [2, 2], "on n{node}");
    }
}

#[test]
fn no_restart_repeats_the_output_of_a_guest() {
    is_written_once(3, |cluster| {
        cluster.kill(1);
        cluster.stop(2);
        cluster.start_node(1);
        cluster.start_node(2);
        ok(cluster, "health --wait 1m");
    });
}

#[test]
fn no_query_undo_plan_or_rollback_repeats_the_output_of_a_guest() {
    is_written_once(1, |cluster| {
        assert_eq!(ok(cluster, "query loud count"), "1");
        by(cluster, TOKEN, "apply loud panic", 9);
        let first = plugin("hostile");
        ok(cluster, &format!("upgrade loud {} --plan", first.display()));
        ok(cluster, "snapshot save loud saved");
        ok(cluster, "fsm rollback loud --replay --yes");
        let output = Stream::open(cluster, 1, TOKEN, "GET /v1/fsms/loud/output").rest();
        for words in ["told to log", "told to panic"] {
            assert_eq!(output.matches(words).count(), 1, "{output}");
        }
    });
}
