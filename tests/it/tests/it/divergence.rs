//! Tests that diverged replicas are detected, quarantined and repaired, or else that the fsm stops.

use coracle_client::{FsmState, QueryOptions};
use coracle_it::{Cluster, Load, eventually, failpoints_binary};
use serde_json::Value;

/// Each of these nodes reads `astray~` with its own id for the last letter.
fn with_flaws(flawed: &[u64]) -> Cluster {
    let mut cluster = Cluster::init(3);
    for id in 1..=3 {
        match flawed.contains(&id) {
            true => cluster.start_node_from(
                id,
                &failpoints_binary(),
                &[("CORACLE_TEST_ASTRAY", &id.to_string())],
            ),
            false => cluster.start_node(id),
        }
    }
    cluster.wait_for_leader();
    cluster.create_fsm("kv", "kv", &[]);
    cluster
}

/// Returns the index of the first entry whose outcome differs.
fn diverge(cluster: &Cluster) -> u64 {
    let client = cluster.client();
    cluster
        .run(client.apply("kv", "put a astray~".into()))
        .unwrap();
    cluster
        .run(client.apply("kv", "get a".into()))
        .unwrap()
        .index
}

fn wait_for(cluster: &Cluster, nodes: &[u64], wanted: FsmState) {
    for node in nodes {
        eventually(&format!("n{node} to be {wanted}"), || {
            let state = cluster.fsm_status(*node, "kv")?.state;
            (state == wanted).then_some(()).ok_or(state.to_string())
        });
    }
}

fn all_have(cluster: &Cluster, value: &str) {
    wait_for(cluster, &[1, 2, 3], FsmState::Running);
    cluster.converged_chain("kv");
    for node in 1..=3 {
        let found = cluster.run(cluster.client_of(&[node]).query(
            "kv",
            "get a".into(),
            QueryOptions::default(),
        ));
        assert_eq!(found.unwrap().reply, value, "n{node}");
    }
}

fn wait_for_a_quarantine(cluster: &Cluster, node: u64) {
    eventually("a quarantine to have come and gone", || {
        let log = cluster.log(node);
        log.contains("the quarantine of an fsm has ended")
            .then_some(())
            .ok_or(log)
    });
}

fn replay(cluster: &Cluster, node: u64) -> Value {
    let files = std::fs::read_dir(cluster.data(node).join("diverged")).unwrap();
    let bundle = files
        .map(|entry| entry.unwrap().path())
        .find(|path| path.is_dir())
        .unwrap();
    let out = cluster
        .coracle(&["replay", bundle.to_str().unwrap(), "-o", "json"])
        .stdout;
    serde_json::Deserializer::from_slice(&out)
        .into_iter()
        .next()
        .unwrap()
        .unwrap()
}

#[test]
fn a_leader_that_diverges_hands_over_heals_and_leaves_a_bundle_that_names_the_entry() {
    let mut cluster = with_flaws(&[1]);
    if cluster.wait_for_fsm_leader("kv") != 1 {
        cluster.coracle_ok(&["leader", "transfer", "n1", "--fsm", "kv"]);
    }
    let load = Load::start_calm(&cluster, "kv", std::time::Duration::from_millis(50));
    let index = diverge(&cluster);
    wait_for_a_quarantine(&cluster, 1);
    assert_ne!(cluster.wait_for_fsm_leader("kv"), 1);
    assert_eq!(load.failures(), [""; 0]);
    load.check(&cluster);
    all_have(&cluster, "astray~");
    let metrics = cluster.run(cluster.client_of(&[1]).metrics()).unwrap();
    assert!(metrics.contains("coracle_fsm_quarantines_total 1"));

    (1..=3).for_each(|node| cluster.kill(node));
    let found = replay(&cluster, 1);
    assert!(
        found["differs_at"] == index && found["agrees_with_majority"] == true,
        "{found}"
    );
}

#[test]
fn a_state_that_differs_without_any_outcome_is_found_at_the_next_snapshot() {
    let cluster = with_flaws(&[3]);
    cluster.coracle_ok(&["apply", "kv", "put", "a", "astray~"]);
    cluster.coracle_ok(&["snapshot", "kv"]);
    wait_for_a_quarantine(&cluster, 3);
    all_have(&cluster, "astray~");
}

#[test]
fn two_that_differ_stand_still_until_the_third_is_back() {
    let mut cluster = with_flaws(&[1]);
    cluster.stop(3);
    diverge(&cluster);
    wait_for(&cluster, &[1, 2], FsmState::Diverged);
    cluster.start_node(3);
    all_have(&cluster, "astray~");
}

#[test]
fn a_replica_that_is_killed_before_it_knows_its_chain_head_still_completes_a_majority() {
    let mut cluster = with_flaws(&[1]);
    cluster.stop(3);
    diverge(&cluster);
    wait_for(&cluster, &[1, 2], FsmState::Diverged);
    cluster.kill(2);
    // A replica that is stopped while it saves the compared checkpoint records a quarantine without its own head.
    let files = std::fs::read_dir(cluster.data(2).join("diverged")).unwrap();
    let file = files
        .map(|entry| entry.unwrap().path())
        .find(|path| path.extension().is_some_and(|end| end == "quarantine"))
        .unwrap();
    let mut quarantine: Value = serde_json::from_slice(&std::fs::read(&file).unwrap()).unwrap();
    assert!(!quarantine["ruling"]["own"].take().is_null());
    std::fs::write(file, quarantine.to_string()).unwrap();

    cluster.start_node(2);
    cluster.start_node(3);

    all_have(&cluster, "astray~");
}

#[test]
fn three_that_differ_stand_still_through_kills_until_an_operator_trusts_one() {
    let mut cluster = with_flaws(&[1, 2]);
    assert!(
        !cluster
            .coracle(&["fsm", "trust", "kv", "n1"])
            .status
            .success()
    );
    diverge(&cluster);
    wait_for(&cluster, &[1, 2, 3], FsmState::Diverged);
    for node in 1..=3 {
        cluster.kill(node);
        let said = cluster
            .coracle(&["recover", cluster.data(node).to_str().unwrap()])
            .stderr;
        assert!(String::from_utf8_lossy(&said).contains("is quarantined on"));
        cluster.start_node(node);
    }
    wait_for(&cluster, &[1, 2, 3], FsmState::Diverged);
    for how in ["apply", "query"] {
        eventually("a client to be told the remedy", || {
            let refused = cluster.coracle(&[how, "--timeout", "2s", "kv", "get", "a"]);
            assert!(!refused.status.success());
            let said = String::from_utf8_lossy(&refused.stderr).into_owned();
            said.contains("coracle fsm trust").then_some(()).ok_or(said)
        });
    }
    assert!(replay(&cluster, 3)["differs_at"].is_null());
    cluster.coracle_ok(&["fsm", "trust", "kv", "n3"]);
    all_have(&cluster, "astray~");
}

#[test]
fn an_fsm_without_a_majority_loses_no_replica_to_a_placement_and_can_be_removed() {
    let cluster = with_flaws(&[1, 2]);
    diverge(&cluster);
    wait_for(&cluster, &[1, 2, 3], FsmState::Diverged);
    let placed = cluster.coracle(&["fsm", "place", "kv", "--node", "n2", "--timeout", "3s"]);
    assert!(!placed.status.success());
    wait_for(&cluster, &[1, 2, 3], FsmState::Diverged);
    cluster.coracle_ok(&["fsm", "remove", "kv"]);
    cluster.create_fsm("kv", "kv", &[]);
}

#[test]
fn a_backup_through_a_diverged_node_saves_the_state_of_the_majority() {
    let cluster = with_flaws(&[1]);
    let saved = cluster.folder().join("saved").display().to_string();
    cluster.coracle_ok(&["apply", "kv", "put", "a", "astray~"]);

    let mut backup = cluster.command(&["backup", &saved]);
    let output = backup
        .env("CORACLE_ENDPOINTS", cluster.http(1))
        .output()
        .unwrap();

    assert!(output.status.success(), "{output:?}");
    cluster.coracle_ok(&["restore", &saved, "--fsm", "kv", "--as", "copy"]);
    assert_eq!(
        cluster.coracle_ok(&["query", "copy", "get", "a"]).trim(),
        "astray~"
    );
}
