//! Tests that a node with a hung disk disconnects its watchers and waiters, and fails its health probes.

use std::fs::File;
use std::time::Duration;

use coracle_client::{LeaderOrder, WatchFrom};
use coracle_it::{Cluster, TOKEN, can_hang_disks, eventually, eventually_for};
use serde_json::json;

use super::stream::Stream;
use super::until_ready;
use crate::probe::{self, Answer, http, next, send, until_watchers};

/// Starts a cluster whose last node blocks in every sync while the returned file is locked.
fn start(nodes: u64) -> Option<(Cluster, File)> {
    if !can_hang_disks() {
        return None;
    }
    let mut cluster = Cluster::init(nodes);
    (1..nodes).for_each(|node| cluster.start_node(node));
    let gate = cluster.start_node_with_sync_gate(nodes);
    (1..=nodes).for_each(|node| cluster.wait_for_node(node));
    Some((cluster, gate))
}

/// Node 3 has a watcher and a waiter of each kind when its disk begins to hang.
fn lets_go_under(leader: u64) {
    let Some((cluster, disk)) = start(3) else {
        return;
    };
    cluster.create_fsm("probe", "probe", &[]);
    probe::until(&cluster, "starts", &json!(1));
    let (fsm, to) = (Some("probe".into()), Some(leader));
    let order = LeaderOrder { fsm, to };
    eventually("the leader", || {
        let asked = cluster.run(cluster.client().transfer_leader(&order));
        let leads = cluster.wait_for_fsm_leader("probe") == leader;
        leads.then_some(()).ok_or(format!("{asked:?}"))
    });
    until_ready(&cluster, 3, true);
    let index = probe::state(&cluster).index;
    let mut plain = Stream::open(&cluster, 3, TOKEN, "GET /v1/fsms/probe/watch?topic=total");
    let mut library = probe::watch(&cluster, &[3, 1, 2], "total", WatchFrom::Now);
    let waiters = [
        format!("GET /v1/fsms/probe/wait?topic=total&index={index}"),
        "POST /v1/fsms/probe/call/wait_for".to_owned(),
    ];
    let waiters = waiters.map(|line| {
        let body = if line.starts_with("GET") {
            ""
        } else {
            r#"{"total":2}"#
        };
        send(&cluster, 3, &format!("{line}\r\nCoracle-Wait: 500s"), body)
    });
    until_watchers(&cluster, 3, 4);

    disk.lock().unwrap();
    // A follower may still apply the first, which it has in memory.
    for key in ["first", "second"] {
        let others = cluster.client_of(&[1, 2]).fsm("probe");
        eventually("a command", || {
            let added = others.command_with_key::<u64>("add", json!({"n": 1}), key);
            cluster.run(added).map_err(|error| error.to_string())
        });
    }

    plain.through("event: problem");
    assert_eq!(plain.data()["retryable"], true);
    for answer in waiters.map(Answer::read) {
        let is_served = answer.body == 2 || answer.body["woken"] == true;
        assert!(is_served || answer.body["retryable"] == true, "{answer:?}");
    }
    assert_eq!([(); 2].map(|()| next(&cluster, &mut library).data), [1, 2]);
    until_ready(&cluster, 3, false);
    let late = http(&cluster, 3, "GET /v1/fsms/probe/watch", "");
    assert_eq!(late.body["retryable"], true, "{late:?}");
    until_ready(&cluster, 1, true);

    disk.unlock().unwrap();
    until_ready(&cluster, 3, true);
    let mut again = probe::watch(&cluster, &[3], "total", WatchFrom::Index(index));
    assert_eq!(next(&cluster, &mut again).data, 1);
}

#[test]
fn a_follower_lets_go() {
    lets_go_under(1);
}

#[test]
fn a_leader_lets_go() {
    lets_go_under(3);
}

#[test]
fn a_log_that_hangs_fails_readyz_and_later_livez_until_it_goes_on() {
    let Some((cluster, disk)) = start(1) else {
        return;
    };
    cluster.create_fsm("kv", "kv", &[]);
    let until_livez = |wanted| {
        eventually_for(Duration::from_secs(120), "/livez", || {
            let answer = http(&cluster, 1, "GET /livez", "");
            let is_so = answer.status == wanted;
            is_so.then_some(()).ok_or(format!("{answer:?}"))
        });
    };

    disk.lock().unwrap();
    let held = http(&cluster, 1, "POST /v1/fsms/kv/apply", "put a 1");
    assert_eq!(held.body["outcome"], "unknown", "{held:?}");
    until_ready(&cluster, 1, false);
    until_livez(503);

    disk.unlock().unwrap();
    until_livez(200);
    until_ready(&cluster, 1, true);
}
