//! Tests commits that require two zones, and recovery from the loss of a zone.

use coracle_it::{Cluster, TOKEN, eventually};

use crate::backups::{by, has, ok};

const CONFLICT: i32 = 6;

/// Nodes 1 and 2, a majority, stand in one zone, and node 3 in another.
fn two_zones() -> Cluster {
    let mut cluster = Cluster::init(3);
    for (id, zone) in [(1, "a"), (2, "a"), (3, "b")] {
        let text = std::fs::read_to_string(cluster.config(id)).unwrap();
        let text = format!("zone = \"{zone}\"\n{text}\n[raft]\ncommit_zones = 2\n");
        std::fs::write(cluster.config(id), text).unwrap();
        cluster.start_node(id);
    }
    cluster.wait_for_leader();
    cluster.create_fsm("kv", "kv", &[]);
    cluster.coracle_ok(&["apply", "kv", "put a 1"]);
    cluster
}

fn status_says(cluster: &Cluster, words: &str) {
    eventually(words, || {
        let status = String::from_utf8(cluster.coracle(&["status"]).stdout).unwrap();
        status.contains(words).then_some(()).ok_or(status)
    });
}

#[test]
fn without_a_second_zone_nothing_is_acknowledged_until_an_operator_ends_the_rule() {
    let mut cluster = two_zones();
    status_says(&cluster, "voters: n1 in a, n2 in a, n3 in b");
    status_says(&cluster, "all voters enforce this rule");

    cluster.kill(3);
    status_says(&cluster, "too few zones to commit for the directory, kv");
    let waits = cluster.coracle(&["apply", "kv", "put a 2", "--timeout", "3s"]);
    assert!(!waits.status.success());

    // No leader has committed anything of its term after this, and nobody knows the zone of node 3.
    for id in [1, 2] {
        cluster.kill(id);
        cluster.start_node(id);
    }
    status_says(&cluster, "n3 in no known zone");
    for id in [1, 2] {
        let off = [
            "config",
            "set",
            "raft.commit_zones",
            "0",
            "--endpoint",
            cluster.http(id),
        ];
        eventually("the rule to end", || {
            let output = cluster.coracle(&off);
            let said = String::from_utf8_lossy(&output.stderr).into_owned();
            output.status.success().then_some(()).ok_or(said)
        });
    }
    cluster.coracle_ok(&["apply", "kv", "put a 3", "--timeout", "30s"]);

    cluster.start_node(3);
    status_says(&cluster, "not in groups led by n1, n2");
}

#[test]
fn the_last_voter_of_the_second_zone_is_not_taken_away() {
    let cluster = two_zones();
    status_says(&cluster, "all voters enforce this rule");
    let changes: [&[&str]; 3] = [
        &["members", "demote", "n3"],
        &["members", "remove", "n3", "--force"],
        &["fsm", "place", "kv", "--node", "n1,n2"],
    ];
    for change in changes {
        let said = String::from_utf8(cluster.coracle(change).stderr).unwrap();
        assert!(said.contains("fewer than 2 zones"), "{change:?}: {said}");
    }
    cluster.coracle_ok(&["fsm", "place", "kv", "--node", "n1,n3"]);
    cluster.coracle_ok(&["apply", "kv", "put a 2"]);
}

#[test]
fn a_lower_number_keeps_the_replica_of_the_second_zone_although_its_node_is_drained() {
    let cluster = two_zones();
    status_says(&cluster, "all voters enforce this rule");
    cluster.coracle_ok(&["node", "drain", "--endpoint", cluster.http(3)]);
    cluster.coracle_ok(&["fsm", "place", "kv", "--replicas", "2"]);
    let client = cluster.client();
    let nodes = eventually("kv to settle on two nodes", || {
        match cluster.run(client.replicas("kv")) {
            Ok(it) if it.nodes.len() == 2 && it.moving.is_none() => Ok(it.nodes),
            other => Err(format!("{other:?}")),
        }
    });
    assert!(nodes.contains(&3), "{nodes:?}");
    cluster.coracle_ok(&["apply", "kv", "put a 2"]);
}

#[test]
fn the_rule_is_refused_while_it_would_stop_an_fsm() {
    let cluster = two_zones();
    status_says(&cluster, "all voters enforce this rule");
    let reload = |id, from: &str, to: &str, expected: &str| {
        let text = std::fs::read_to_string(cluster.config(id)).unwrap();
        std::fs::write(cluster.config(id), text.replace(from, to)).unwrap();
        cluster.hang_up(id);
        eventually(expected, || {
            let log = cluster.log(id);
            log.contains(expected).then_some(()).ok_or(log)
        });
    };
    for id in 1..=3 {
        reload(id, "commit_zones = 2", "commit_zones = 0", "was reloaded");
    }
    let enable = "config set raft.commit_zones 2 --all-nodes";
    for placement in ["--node n1,n2", "--replicas 1"] {
        ok(&cluster, &format!("fsm place kv {placement}"));
        has(&by(&cluster, TOKEN, enable, CONFLICT), "would stop kv,");
    }
    reload(3, "commit_zones = 0", "commit_zones = 2", "would stop kv,");
    ok(&cluster, "apply kv put a 2");

    ok(&cluster, "fsm place kv --node n1,n3");
    ok(&cluster, enable);
    status_says(&cluster, "all voters enforce this rule");
    ok(&cluster, "apply kv put a 3");
}

#[test]
fn a_recovery_lowers_the_rule_only_if_the_survivors_cannot_satisfy_it() {
    let mut cluster = two_zones();
    cluster.converged_chain("kv");
    (1..=3).for_each(|id| cluster.kill(id));
    for (other, is_lowered) in [("n2", true), ("n3", false)] {
        let preview = ok(
            &cluster,
            &format!("recover cluster/n1 cluster/{other} --survivors n1,{other}"),
        );
        assert_eq!(preview.contains("ZONES"), is_lowered, "{preview}");
    }
    has(
        &ok(&cluster, "recover cluster/n1/data --yes"),
        "lowered to 0",
    );
    cluster.start_node(1);
    ok(&cluster, "apply kv put a 2 --timeout 1m");
}

#[test]
fn an_fsm_is_not_recovered_under_a_rule_that_its_only_voter_cannot_satisfy() {
    let mut cluster = two_zones();
    status_says(&cluster, "all voters enforce this rule");
    ok(&cluster, "fsm place kv --node n2,n3");
    cluster.kill(2);
    cluster.wait_for_leader();
    ok(&cluster, "members remove n2 --force --no-wait");
    eventually("a recovery to be possible", || {
        let output = cluster.coracle(&["fsm", "recover", "kv"]);
        output
            .status
            .success()
            .then_some(())
            .ok_or(format!("{output:?}"))
    });
    has(
        &by(&cluster, TOKEN, "fsm recover kv --yes", CONFLICT),
        "commits require 2 zones",
    );

    for id in [1, 3] {
        ok(
            &cluster,
            &format!(
                "config set raft.commit_zones 0 --endpoint {}",
                cluster.http(id)
            ),
        );
    }
    ok(&cluster, "fsm recover kv --yes");
    ok(&cluster, "apply kv put a 2 --timeout 1m");
}
