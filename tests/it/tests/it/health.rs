//! Tests health reports and automatic leader balancing.

mod displays;

use std::collections::BTreeSet;
use std::fmt::Write as _;

use coracle_client::{Condition, random_key};
use coracle_it::{Cluster, eventually};

/// The checks of `/readyz` that fail.
fn failing(cluster: &Cluster, id: u64) -> Result<Vec<String>, String> {
    let probe = cluster.run(cluster.client_of(&[id]).ready());
    let checks = probe.map_err(|error| error.to_string())?.checks.into_iter();
    Ok(checks
        .filter(|check| !check.ok)
        .map(|check| check.name)
        .collect())
}

fn wait_until_ready(cluster: &Cluster, id: u64) {
    eventually("the node to be ready", || match failing(cluster, id)? {
        none if none.is_empty() => Ok(()),
        some => Err(format!("{some:?}")),
    });
}

/// Waits until `coracle health` exits with `code` and prints all of `words`.
fn wait_for_health(cluster: &Cluster, code: i32, words: &[&str]) {
    eventually("the verdict", || {
        let output = cluster.coracle(&["health"]);
        let said = String::from_utf8_lossy(&output.stdout);
        let is_so =
            output.status.code() == Some(code) && words.iter().all(|word| said.contains(word));
        is_so.then_some(()).ok_or_else(|| format!("{output:?}"))
    });
}

/// Node 3 comes back, and needs a snapshot of this fsm that takes minutes.
fn far_behind_in(fsm: &str) -> Cluster {
    let mut cluster = Cluster::start_with(3, "[snapshot]\nretained_entries = 0\n");
    cluster.coracle_ok(&["tenant", "create", "shop"]);
    cluster.create_fsm(fsm, "kv", &[]);
    cluster.converged_chain(fsm);
    cluster.coracle_ok(&[
        "config",
        "set",
        "snapshot.rate_bytes",
        "16384",
        "--all-nodes",
    ]);
    cluster.stop(3);
    let client = cluster.client_of(&[1, 2]);
    for key in 0..4 {
        let mut command = format!("put k{key} ");
        (0..30_000).for_each(|_| write!(command, "{}", random_key().unwrap()).unwrap());
        cluster.run(client.apply(fsm, command.into())).unwrap();
    }
    cluster.coracle_ok(&["snapshot", "take", fsm]);
    let leader = cluster.wait_for_fsm_leader(fsm);
    eventually("the log to be compacted", || {
        let status = cluster.fsm_status(leader, fsm)?;
        (status.first_index > 5)
            .then_some(())
            .ok_or_else(|| format!("{status:?}"))
    });
    cluster.start_node(3);
    cluster
}

#[test]
fn a_node_is_not_ready_until_it_has_the_snapshot_that_it_needs() {
    let cluster = far_behind_in("kv");
    eventually("nothing but the fsm to be missing", || {
        let failing = failing(&cluster, 3)?;
        assert!(!failing.is_empty(), "it is ready");
        (failing == ["fsm kv"])
            .then_some(())
            .ok_or_else(|| format!("{failing:?}"))
    });
    wait_for_health(&cluster, 1, &["kv: catching up on n3", "survives 0 more"]);
    assert!(!failing(&cluster, 3).unwrap().is_empty());

    cluster.coracle_ok(&["config", "set", "snapshot.rate_bytes", "0", "--all-nodes"]);
    wait_until_ready(&cluster, 3);
    cluster.coracle_ok(&[
        "query",
        "kv",
        "get",
        "k3",
        "--stale",
        "--endpoint",
        cluster.http(3),
    ]);
}

#[test]
fn a_tenants_fsm_that_is_behind_shows_in_health_and_not_in_readyz() {
    let cluster = far_behind_in("shop/kv");
    wait_until_ready(&cluster, 3);
    wait_for_health(&cluster, 1, &["shop/kv: catching up on n3"]);
}

#[test]
fn health_counts_the_failures_that_are_left_also_for_an_idle_fsm() {
    let mut cluster = Cluster::start(3);
    cluster.create_fsm("kv", "kv", &[]);
    let said = cluster.coracle_ok(&["health", "--wait", "1m"]);
    assert!(said.contains("survives 1 more failure"), "{said}");
    let leader = cluster.wait_for_fsm_leader("kv");
    let client = cluster.client_of(&[leader]);
    let wait_for_metric = |cluster: &Cluster, line: &str| {
        eventually(line, || {
            let text = cluster
                .run(client.metrics())
                .map_err(|error| error.to_string())?;
            text.lines()
                .any(|sample| sample == line)
                .then_some(())
                .ok_or(text)
        });
    };
    wait_for_metric(&cluster, "coracle_raft_groups_quiet 1");
    wait_for_metric(&cluster, r#"coracle_raft_quorum_tolerance{fsm="kv"} 1"#);

    let (second, third) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    cluster.kill(second);
    wait_for_metric(&cluster, r#"coracle_raft_quorum_tolerance{fsm="kv"} 0"#);
    let down = format!("n{second} does not answer");
    wait_for_health(&cluster, 1, &[&down, "survives 0 more", "what to do"]);
    cluster.kill(third);
    wait_for_health(&cluster, 7, &["the directory, kv: no majority"]);
    assert_eq!(
        cluster.run(client.health()).unwrap().condition,
        Condition::Unavailable
    );
    cluster.kill(leader);
    wait_for_health(&cluster, 3, &[]);
}

#[test]
fn a_node_that_is_back_gets_its_share_of_the_leaders() {
    let mut cluster = Cluster::start_with(3, "[raft]\nspread_after_ms = 200\n");
    let fsms = ["a", "b", "c"];
    fsms.iter()
        .for_each(|fsm| cluster.create_fsm(fsm, "kv", &[]));
    cluster.stop(3);
    cluster.start_node(3);
    eventually("each node to lead one", || {
        let leaders: BTreeSet<_> = fsms
            .iter()
            .map(|fsm| cluster.wait_for_fsm_leader(fsm))
            .collect();
        (leaders.len() == 3)
            .then_some(())
            .ok_or_else(|| format!("{leaders:?}"))
    });
}
