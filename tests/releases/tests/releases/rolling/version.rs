//! The cluster version waits for the nodes of the last release, and keeps them out once it is adopted.

use std::fs;

use coracle_it::release::LAST;
use coracle_it::{Cluster, binary};
use coracle_releases::cli::{adopt_cluster_version, ok, run, wait_for};
use coracle_releases::kept;

use super::{lead, old_cluster, previous, replace, start};

/// An old cluster whose fsms `kv` and `lock` run plugins of the last release.
fn with_fsms() -> Cluster {
    let cluster = old_cluster();
    ok(&cluster, "health --wait 1m");
    for name in ["kv", "lock"] {
        let file = format!("{name}.wasm");
        let plugin = kept(LAST).join("plugins").join(&file);
        fs::copy(plugin, cluster.folder().join(&file)).unwrap();
        ok(&cluster, &format!("fsm create {name} {file}"));
    }
    ok(&cluster, "apply kv put boat coracle");
    ok(&cluster, "apply kv --key first delete boat");
    cluster
}

/// Applies a retry, a refusal and a rescheduled timer, and checks that all replicas agree on the outcomes.
fn check_fsms(cluster: &Cluster) {
    assert_eq!(ok(cluster, "apply kv --key first delete boat"), "coracle");
    assert!(!run(cluster, "apply kv delete boat").status.success());
    let token = ok(cluster, "call lock acquire lock=a owner=ann seconds=3600");
    ok(
        cluster,
        &format!("call lock renew lock=a token={token} seconds=0.1"),
    );
    wait_for(cluster, "call lock holder lock=a", "null");
    wait_for(cluster, "fsm show lock", "timers: 0");
    for fsm in ["kv", "lock"] {
        ok(cluster, &format!("snapshot take {fsm}"));
        cluster.converged_chain(fsm);
    }
}

#[test]
fn nodes_go_back_until_the_adoption_and_not_afterwards() {
    let (old, new) = (previous(), binary());
    let mut cluster = with_fsms();
    for id in [1, 2] {
        replace(&mut cluster, id, &new);
    }
    let through_n1 = format!("--endpoint {}", cluster.http(1));
    let show = format!("cluster-version {through_n1}");
    wait_for(&cluster, &show, "an earlier release runs on n3");
    let refused = run(&cluster, &format!("cluster-version adopt {through_n1}"));
    let reason = String::from_utf8_lossy(&refused.stderr);
    assert!(
        !refused.status.success() && reason.contains("n3"),
        "{reason}"
    );
    for leader in [1, 3] {
        lead(&cluster, leader);
        check_fsms(&cluster);
    }

    replace(&mut cluster, 3, &new);
    ok(&cluster, "cluster-version delay");
    check_fsms(&cluster);
    replace(&mut cluster, 3, &old);
    lead(&cluster, 3);
    check_fsms(&cluster);
    replace(&mut cluster, 3, &new);
    wait_for(&cluster, &show, "a delay is recorded on n1, n2, n3");

    adopt_cluster_version(&cluster);
    check_fsms(&cluster);
    assert!(cluster.stop(3).success());
    cluster.start_node_from(3, &old, &[]);
    assert!(!cluster.wait_for_exit(3).success());
    start(&mut cluster, 3, &new);
    check_fsms(&cluster);
}

#[test]
fn a_dead_old_node_blocks_the_adoption_only_until_it_is_removed() {
    let mut cluster = with_fsms();
    for id in [1, 2] {
        replace(&mut cluster, id, &binary());
    }
    cluster.kill(3);
    cluster.wait_for_leader();
    assert!(
        !cluster
            .coracle(&["cluster-version", "adopt"])
            .status
            .success()
    );
    ok(&cluster, "backup saved");

    ok(&cluster, "members remove n3");

    adopt_cluster_version(&cluster);
    check_fsms(&cluster);
}
