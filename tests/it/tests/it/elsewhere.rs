//! Tests requests to nodes without a replica, and requests during replica moves.

use std::collections::BTreeSet;

use coracle_client::{LeaderOrder, PlaceFsm, WatchFrom};
use coracle_it::{Cluster, eventually};

use crate::probe::{self, Answer, http, metric, next, send, until_watchers, watch};

const ADD: &str = "POST /v1/fsms/probe/call/add";
const FSMS: [&str; 2] = ["a", "b"];

/// Moves an fsm, and waits until the other nodes have no replica.
pub(crate) fn place(cluster: &Cluster, fsm: &str, nodes: &[u64]) {
    let wanted = PlaceFsm {
        nodes: Some(nodes.to_vec()),
    };
    cluster
        .run(cluster.client().place_fsm(fsm, &wanted))
        .unwrap();
    for node in cluster.ids() {
        eventually("the replicas to move", || {
            let status = cluster.fsm_status(node, fsm)?;
            let has_moved = (status.applied_index > 0) == nodes.contains(&node);
            has_moved.then_some(()).ok_or(format!("{status:?}"))
        });
    }
}

pub(crate) fn let_lead(cluster: &Cluster, fsm: &str, node: u64) {
    let order = LeaderOrder {
        fsm: Some(fsm.into()),
        to: Some(node),
    };
    eventually("the transfer", || {
        let led = cluster.run(cluster.client().transfer_leader(&order));
        led.map_err(|error| error.to_string())
    });
}

/// The requests are plain HTTP, because a client library would hide a failure by trying again.
#[test]
fn no_request_fails_while_a_replica_leaves_the_asked_node_and_comes_back() {
    let cluster = probe::start(3, "");
    let mut totals = watch(&cluster, &[3], "total", WatchFrom::Now);
    let head = "POST /v1/fsms/probe/call/wait_for\r\nCoracle-Wait: 300s";
    let waiter = send(&cluster, 3, head, "{\"total\":1000000}");
    until_watchers(&cluster, 3, 2);
    let mut total = 0;
    std::thread::scope(|scope| {
        let mover = scope.spawn(|| {
            for nodes in [&[1, 2][..], &[3], &[1], &[2]] {
                place(&cluster, "probe", nodes);
            }
        });
        while !mover.is_finished() {
            total += 1;
            let head = format!("{ADD}\r\nIdempotency-Key: k{total}");
            assert_eq!(http(&cluster, 3, &head, "{\"n\":1}").body, total);
            assert_eq!(next(&cluster, &mut totals).data, total);
            for how in ["linearizable", "stale"] {
                let head = format!("POST /v1/fsms/probe/call/state\r\nCoracle-Consistency: {how}");
                let answer = http(&cluster, 3, &head, "");
                assert_eq!(answer.status, 200, "{how}: {answer:?}");
            }
        }
    });
    http(
        &cluster,
        3,
        ADD,
        &format!("{{\"n\":{}}}", 1_000_000 - total),
    );
    assert_eq!(Answer::read(waiter).body, 1_000_000);
}

#[test]
fn a_call_takes_one_hop_from_a_node_without_a_replica() {
    let cluster = probe::start(3, "[raft]\nspread_after_ms = 0\n");
    place(&cluster, "probe", &[1, 2]);
    let_lead(&cluster, "probe", 2);
    let hops = || metric(&cluster, 3, "coracle_forwarded_total ") as u64;
    eventually("a call with one hop", || {
        let before = hops();
        assert_eq!(http(&cluster, 3, ADD, "{\"n\":1}").status, 200);
        match hops() - before {
            1 => Ok(()),
            count => Err(format!("it took {count}")),
        }
    });
}

#[test]
fn a_node_without_replicas_names_and_spreads_the_leaders() {
    let cluster = Cluster::start_with(3, "[raft]\nspread_after_ms = 0\n");
    let client = cluster.client_of(&[3]);
    for fsm in FSMS {
        cluster.create_fsm(fsm, "kv", &[]);
        place(&cluster, fsm, &[1, 2]);
        let_lead(&cluster, fsm, 2);
    }
    eventually("node 3 to name the leader", || {
        let last = |fsm| {
            cluster
                .run(client.leaders(fsm))
                .unwrap()
                .groups
                .pop()
                .unwrap()
                .leader
        };
        let named = [
            last(None),
            last(Some("b")),
            cluster.fsm_status(3, "b")?.leader,
        ];
        let leader = Some(cluster.wait_for_fsm_leader("b"));
        (named == [leader; 3])
            .then_some(())
            .ok_or(format!("{named:?}"))
    });
    eventually("two nodes to lead one each", || {
        let spread = cluster.run(client.spread_leaders()).unwrap();
        (spread.leaders.len() == 2)
            .then_some(())
            .ok_or(format!("{spread:?}"))
    });
}

#[test]
fn a_placement_that_another_command_replaces_is_a_conflict() {
    let mut cluster = Cluster::start(3);
    cluster.create_fsm("kv", "kv", &[]);
    // Enables the feature for replica counts, which needs all nodes.
    cluster.coracle_ok(&["fsm", "place", "kv", "--replicas", "3"]);
    let move_back = ["fsm", "place", "kv", "--node=n1"];
    cluster.coracle_ok(&move_back);
    cluster.stop(3);
    let client = cluster.client_of(&[1]);
    for target in ["--node=n3", "--all", "--replicas=3"] {
        let mut command = cluster.command(&["fsm", "place", "kv", target, "--timeout=60s"]);
        let mut waiting = command.spawn().unwrap();
        eventually("the move to begin", || {
            let members = cluster
                .run(client.members())
                .map_err(|error| error.to_string())?;
            let replicas = cluster
                .run(client.replicas("kv"))
                .map_err(|error| error.to_string())?;
            let has_begun =
                members.pending.iter().any(|name| name == "kv") || replicas.replicas.is_some();
            has_begun.then_some(()).ok_or(format!("{replicas:?}"))
        });
        cluster.coracle_ok(&move_back);
        assert_eq!(waiting.wait().unwrap().code(), Some(6), "{target}");
    }
}

#[test]
fn a_node_that_gets_replicas_gets_leaders() {
    let cluster = Cluster::start_with(2, "[raft]\nspread_after_ms = 200\n");
    for fsm in FSMS {
        cluster.create_fsm(fsm, "kv", &[]);
        place(&cluster, fsm, &[1]);
    }
    for fsm in FSMS {
        cluster.coracle_ok(&["fsm", "place", fsm, "--replicas", "2"]);
    }
    eventually("each node to lead one", || {
        let leaders = BTreeSet::from(FSMS.map(|fsm| cluster.wait_for_fsm_leader(fsm)));
        (leaders.len() == 2)
            .then_some(())
            .ok_or(format!("{leaders:?}"))
    });
}

#[test]
fn a_node_without_the_state_sends_the_client_on_also_while_a_replica_moves_to_it() {
    let mut cluster = Cluster::start(3);
    cluster.create_fsm("kv", "kv", &[]);
    place(&cluster, "kv", &[1]);
    let client = cluster.client_of(&[2]);
    let plugin = cluster.run(client.get_fsm("kv")).unwrap().plugin;
    let body = format!("{{\"plugin\":\"{plugin}\"}}");
    let refused = http(&cluster, 2, "POST /v1/fsms/kv/upgrade", &body);
    assert!(
        refused.body.to_string().contains("ask one of n1"),
        "{refused:?}"
    );

    // With the source node down, the move cannot progress.
    cluster.kill(1);
    let wanted = PlaceFsm {
        nodes: Some(vec![1, 2]),
    };
    eventually("the move to be recorded", || {
        let placed = cluster.run(client.place_fsm("kv", &wanted));
        placed.map_err(|error| error.to_string())
    });
    let listed = http(&cluster, 2, "GET /v1/fsms/kv/snapshots", "");
    assert_eq!(listed.code(), (503, "unavailable"));
}

#[test]
fn a_state_is_saved_and_restored_through_a_node_without_a_replica() {
    let cluster = Cluster::start(2);
    cluster.create_fsm("kv", "kv", &[]);
    place(&cluster, "kv", &[1]);
    assert_eq!(
        http(&cluster, 2, "GET /v1/fsms/kv/snapshots", "").code(),
        (503, "unavailable")
    );
    let run =
        |words: &[&str]| cluster.coracle_ok(&[words, &["--endpoint", cluster.http(2)]].concat());
    let barrier = cluster.coracle(&["barrier", "kv", "--endpoint", cluster.http(2)]);
    let said = String::from_utf8_lossy(&barrier.stderr);
    assert!(said.contains("has a replica of kv"), "{said}");
    let file = cluster.folder().join("saved").display().to_string();
    run(&["apply", "kv", "put", "a", "1"]);
    run(&["snapshot", "save", "kv", &file]);
    run(&["apply", "kv", "put", "a", "2"]);
    run(&["snapshot", "restore", "kv", &file]);
    assert_eq!(run(&["query", "kv", "get", "a", "--stale"]), "1\n");
}
