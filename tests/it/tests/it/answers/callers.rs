//! Tests that a plugin receives the caller's identity, even if the contacted node does not know the plugin yet.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use coracle_client::{FsmState, MemberRole};
use coracle_it::{Cluster, eventually, plugin};
use serde_json::Value;

use super::{restart_with_memory, until_state};
use crate::probe::{Answer, http, send};

/// The ways in which a command or query can come: the request's head, and its body.
const WAYS: [(&str, &str); 6] = [
    ("POST /v1/fsms/meter/apply", "whoami {}"),
    ("POST /v1/fsms/meter/query", "asker {}"),
    ("POST /v1/fsms/meter/call/whoami", ""),
    ("POST /v1/fsms/meter/call/asker", ""),
    ("POST /v1/fsms/meter/apply\r\nCoracle-Wait: 5s", "whoami {}"),
    (
        "POST /v1/fsms/meter/query\r\nCoracle-Consistency: leader",
        "asker {}",
    ),
];

/// Sends one request. If the plugin replies, the reply must name the caller.
fn ask(cluster: &Cluster, node: u64, (head, body): (&str, &str)) -> Result<(), String> {
    match http(cluster, node, head, body) {
        Answer {
            status: 200, body, ..
        } => {
            assert_eq!(body, "admin", "{head} through n{node}");
            Ok(())
        }
        other => Err(format!("{other:?}")),
    }
}

fn ask_in_every_way(cluster: &Cluster, node: u64) {
    for way in WAYS {
        eventually(way.0, || ask(cluster, node, way));
    }
    let head = "POST /v1/fsms/meter/apply\r\nContent-Type: application/x-ndjson";
    let batch = send(cluster, node, head, "whoami {}\nwhoami {}\n");
    let batch = std::io::read_to_string(batch).unwrap();
    assert_eq!(batch.matches("admin").count(), 2, "{batch}");
}

#[test]
fn through_a_node_that_waits_for_memory() {
    let mut cluster = Cluster::start(3);
    cluster.create_fsm("meter", "meter", &[]);
    restart_with_memory(&mut cluster, 3, 1 << 20);
    until_state(&cluster, 3, "meter", FsmState::Waiting);

    ask_in_every_way(&cluster, 3);
}

#[test]
fn through_a_node_that_is_joining() {
    let mut cluster = Cluster::start(1);
    cluster.create_fsm("meter", "meter", &[]);
    let node = cluster.start_joining(&cluster.ticket(MemberRole::Learner));
    eventually("the new node to listen", || cluster.status(node));

    // The node serves requests while it fetches and compiles the plugin.
    eventually("the new replica to run", || {
        for way in WAYS {
            let _may_be_unavailable = ask(&cluster, node, way);
        }
        let state = cluster.fsm_status(node, "meter")?.state;
        let runs = state == FsmState::Running;
        runs.then_some(()).ok_or(state.to_string())
    });
    ask_in_every_way(&cluster, node);
}

#[test]
fn right_behind_an_upgrade_from_a_plugin_that_does_not_ask() {
    let cluster = Cluster::start(2);
    let meter = plugin("meter");
    cluster.create_fsm("meter", "counter", &[]);
    cluster.coracle_ok(&["plugin", "add", meter.to_str().unwrap()]);
    let is_over = AtomicBool::new(false);

    let upgrade = thread::scope(|scope| {
        let (cluster, is_over) = (&cluster, &is_over);
        for (node, (head, body)) in [1, 2]
            .into_iter()
            .flat_map(|node| [(node, WAYS[0]), (node, WAYS[1])])
        {
            scope.spawn(move || {
                while !is_over.load(Ordering::Relaxed) {
                    // The counter refuses the command, and answers any query with a number.
                    let answer = http(cluster, node, head, body);
                    let is_nameless = answer.status == 200 && answer.body == Value::Null;
                    assert!(!is_nameless, "{head} through n{node}");
                }
            });
        }
        let upgrade = cluster.coracle(&["upgrade", "meter", meter.to_str().unwrap()]);
        is_over.store(true, Ordering::Relaxed);
        upgrade
    });

    assert!(upgrade.status.success(), "{upgrade:?}");
    ask_in_every_way(&cluster, 1);
    ask_in_every_way(&cluster, 2);
}
