//! Tests that an applied change is reported as applied, even by a node whose replica cannot apply it.

use coracle_client::FsmState;
use coracle_it::{Cluster, plugin};

use super::{restart_with_memory, until_state};
use crate::backups::{json, ok};

/// Exit code for "unavailable, not applied".
const NOT_APPLIED: Option<i32> = Some(7);

/// The fsm `kv` is small, and the file `large` has a state of it for which node 3 lacks the memory.
fn cluster_with_a_small_node() -> Cluster {
    let mut cluster = Cluster::start(3);
    cluster.create_fsm("kv", "kv", &[]);
    ok(&cluster, "apply kv put size small");
    ok(&cluster, "snapshot save kv small");
    for key in 0..12 {
        let put = format!("put {key} {}", "x".repeat(1_000_000));
        let applied = cluster.run(cluster.client().apply("kv", put.into()));
        applied.unwrap();
    }
    ok(&cluster, "apply kv put size large");
    ok(&cluster, "snapshot save kv large");
    ok(&cluster, "snapshot restore kv small");
    cluster.converged_chain("kv");
    restart_with_memory(&mut cluster, 3, 16 << 20);
    until_state(&cluster, 3, "kv", FsmState::Running);
    cluster
}

/// Runs a CLI command against node 3 only, and asserts success.
fn at_the_small_node(cluster: &Cluster, line: &str) -> String {
    let endpoint = cluster.http(3);
    ok(
        cluster,
        &format!("{line} --endpoint {endpoint} --timeout 30s"),
    )
}

fn last_change(cluster: &Cluster) -> serde_json::Value {
    let history = json(cluster, "fsm history kv");
    history["changes"].as_array().unwrap().last().unwrap()["kind"].clone()
}

#[test]
fn a_restore_that_the_asked_node_has_no_memory_for_succeeds() {
    let cluster = cluster_with_a_small_node();

    at_the_small_node(&cluster, "snapshot restore kv large");

    assert_eq!(at_the_small_node(&cluster, "query kv get size"), "large");
    until_state(&cluster, 3, "kv", FsmState::Waiting);
}

/// Node 3 waits for memory.
fn cluster_with_a_waiting_node() -> Cluster {
    let cluster = cluster_with_a_small_node();
    ok(&cluster, "snapshot restore kv large");
    until_state(&cluster, 3, "kv", FsmState::Waiting);
    cluster
}

fn upgrade() -> String {
    format!("upgrade kv {}", plugin("kv-v2").display())
}

/// Runs a command that needs a node with a running replica. If node 3 rejects it, nothing may have changed, and a
/// client with more endpoints must fail over.
fn past_the_small_node(cluster: &Cluster, line: &str) {
    let before = last_change(cluster);
    let alone = format!("{line} --endpoint {} --timeout 30s", cluster.http(3));
    let ended = cluster.coracle(&Vec::from_iter(alone.split(' ')));
    if !ended.status.success() {
        assert_eq!(ended.status.code(), NOT_APPLIED, "{ended:?}");
        assert_eq!(last_change(cluster), before, "{ended:?}");
        let endpoints = [3, 1, 2].map(|node| cluster.http(node)).join(",");
        ok(
            cluster,
            &format!("{line} --endpoint {endpoints} --timeout 60s"),
        );
    }
    assert_ne!(last_change(cluster), before);
}

#[test]
fn an_upgrade_new_limits_and_a_restore_are_answered_truly_by_a_node_that_waits_for_memory() {
    let cluster = cluster_with_a_waiting_node();

    past_the_small_node(&cluster, &upgrade());

    at_the_small_node(&cluster, "fsm limits kv log_bytes=1234");
    let shown = json(&cluster, "fsm show kv");
    assert_eq!(shown["limits"]["log_bytes"], 1234);

    at_the_small_node(&cluster, "snapshot restore kv small");
    assert_eq!(at_the_small_node(&cluster, "query kv get size"), "small");
}

#[test]
fn a_rollback_gets_past_a_node_that_waits_for_memory() {
    let cluster = cluster_with_a_waiting_node();
    ok(&cluster, &upgrade());

    past_the_small_node(&cluster, "fsm rollback kv --replay --yes");
}
