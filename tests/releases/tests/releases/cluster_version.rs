//! An upgraded cluster keeps serving by the old rules until it adopts the cluster version.

use std::fs;

use coracle_it::release::V0_3_0;
use coracle_it::{Cluster, eventually, plugin};
use coracle_releases::cli::{ok, run, wait_for};
use coracle_releases::folder::unpack_release;

#[track_caller]
fn refusal(cluster: &Cluster, line: &str) -> String {
    let output = run(cluster, line);
    assert_eq!(output.status.code(), Some(6), "coracle {line}: {output:?}");
    String::from_utf8_lossy(&output.stderr).into_owned()
}

/// Whether 0.4.0 would refuse to open the node's data directory.
fn needs_version(cluster: &Cluster, id: u64) -> bool {
    let settings = fs::read_to_string(cluster.data(id).join("settings.toml"));
    settings.unwrap_or_default().contains("version-5")
}

#[test]
fn a_delay_survives_restarts_and_a_dead_node_blocks_the_adoption_only_until_it_is_removed() {
    let mut cluster = unpack_release(V0_3_0);
    cluster
        .ids()
        .into_iter()
        .for_each(|id| cluster.start_node(id));
    wait_for(&cluster, "cluster-version", "adopts 0.5 by itself in");
    // This call also waits while the sender's plugin compiles.
    ok(&cluster, "call sender confirmed");
    wait_for(&cluster, "call far received", "[5,6,7]");
    let early = refusal(&cluster, "fsm limits sender key_ms=5000");
    assert!(early.contains("coracle cluster-version adopt"), "{early}");
    let add_rebuilt = format!("plugin add {}", plugin("counter").display());
    let early = refusal(&cluster, &add_rebuilt);
    assert!(early.contains("an SDK from 0.5 on"), "{early}");

    ok(&cluster, "cluster-version delay");
    cluster.ids().into_iter().for_each(|id| cluster.kill(id));
    cluster
        .ids()
        .into_iter()
        .for_each(|id| cluster.start_node(id));
    wait_for(
        &cluster,
        "cluster-version",
        "a delay is recorded on n1, n2, n3",
    );
    ok(&cluster, "backup backups");
    assert!(
        cluster
            .ids()
            .into_iter()
            .all(|id| !needs_version(&cluster, id))
    );

    // With two replicas, this fsm would lose its majority along with the node.
    ok(&cluster, "fsm remove shop/pair");
    cluster.kill(2);
    wait_for(&cluster, "cluster-version", "there was no answer from n2");
    let blocked = refusal(&cluster, "cluster-version adopt");
    assert!(blocked.contains("start or remove n2"), "{blocked}");
    ok(&cluster, "members remove n2");
    wait_for(&cluster, "cluster-version adopt", "has adopted version 0.5");

    ok(&cluster, "fsm limits sender key_ms=5000");
    ok(&cluster, &add_rebuilt);
    let late = refusal(&cluster, "cluster-version delay");
    assert!(late.contains("already adopted"), "{late}");
    eventually("the data directories to name the version", || {
        let is_named = needs_version(&cluster, 1) && needs_version(&cluster, 3);
        is_named.then_some(()).ok_or("not yet".to_owned())
    });
}

#[test]
fn a_new_cluster_has_the_version_even_while_a_founder_is_missing() {
    let cluster = Cluster::start_without_features();
    wait_for(&cluster, "cluster-version", "has adopted version 0.5");
}
