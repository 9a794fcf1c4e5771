//! Tests that a snapshot file records its origin, and that log indexes continue above the file's index after a restore.

use std::process::Command;

use coracle_client::{Code, CreateFsm, MAX_INDEX_ABOVE, MemberRole};
use coracle_it::{Cluster, TOKEN, plugin};
use serde_json::Value;

fn path(cluster: &Cluster, name: &str) -> String {
    cluster.folder().join(name).to_str().unwrap().to_owned()
}

fn kv() -> String {
    plugin("kv").to_str().unwrap().to_owned()
}

/// Applies a command and returns its index.
fn put(cluster: &Cluster, fsm: &str) -> u64 {
    let client = cluster.client();
    let applied = cluster.run(client.apply(fsm, "put a 1".into()));
    applied.unwrap().index
}

/// Returns the stderr of a successful command.
fn said(cluster: &Cluster, arguments: &[&str]) -> String {
    let output = cluster.coracle(arguments);
    let said = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(output.status.success(), "{arguments:?}: {said}");
    said
}

fn inspect(cluster: &Cluster, file: &str) -> Value {
    let json = cluster.coracle_ok(&["snapshot", "inspect", file, "-o", "json"]);
    serde_json::from_str(&json).unwrap()
}

/// Returns a cluster with the fsm `kv`, a saved snapshot, and the snapshot's index.
fn backup() -> (Cluster, String, u64) {
    let cluster = Cluster::start(1);
    cluster.create_fsm("kv", "kv", &[]);
    (0..30).for_each(|_| _ = put(&cluster, "kv"));
    let file = path(&cluster, "kv.snapshot");
    cluster.coracle_ok(&["snapshot", "save", "kv", &file]);
    let index = inspect(&cluster, &file)["index"].as_u64().unwrap();
    (cluster, file, index)
}

#[test]
fn a_file_names_its_fsm_cluster_and_plugin_however_it_was_fetched() {
    let (cluster, file, _) = backup();
    let name = std::fs::read_to_string(cluster.data(1).join("cluster")).unwrap();

    let found = inspect(&cluster, &file);
    assert_eq!([&found["fsm"], &found["cluster"]], ["kv", &name]);
    assert!(
        found["plugin_name"].as_str().unwrap().starts_with("kv"),
        "{found}"
    );
    let text = cluster.coracle_ok(&["snapshot", "inspect", &file]);
    assert!(
        text.contains(&format!("kv\ncluster        {name}\n")),
        "{text}"
    );

    let fetched = Command::new("curl")
        .args(["-sf", "-H", &format!("Authorization: Bearer {TOKEN}")])
        .arg(format!("{}/v1/fsms/kv/snapshots/latest", cluster.http(1)))
        .output();
    assert!(fetched.unwrap().stdout == std::fs::read(&file).unwrap());
}

#[test]
fn a_restore_says_when_the_name_is_another_one_and_when_the_index_is_lower() {
    let (cluster, file, index) = backup();
    cluster.create_fsm("other", "kv", &[]);
    let other_name = "saved from another fsm, kv of cluster";

    assert_eq!(said(&cluster, &["snapshot", "restore", "kv", &file]), "");
    let restored = said(&cluster, &["snapshot", "restore", "other", &file]);
    assert!(restored.contains(other_name), "{restored}");
    assert!(
        restored.contains(&format!("saved at {index}, so fencing tokens may repeat")),
        "{restored}"
    );
    let created = said(
        &cluster,
        &["fsm", "create", "new", "--from-snapshot", &file],
    );
    assert!(
        created.contains(other_name) && !created.contains("warning"),
        "{created}"
    );
}

#[test]
fn by_default_the_index_goes_on_above_what_was_issued_after_the_snapshot() {
    let (cluster, file, _) = backup();
    for (old, new) in [("kv", "second"), ("second", "third")] {
        cluster.coracle_ok(&["snapshot", "save", old, &format!("{file}-{old}")]);
        let issued = (0..20).map(|_| put(&cluster, old)).max().unwrap();
        cluster.coracle_ok(&[
            "fsm",
            "create",
            new,
            "--from-snapshot",
            &format!("{file}-{old}"),
        ]);
        assert!(put(&cluster, new) > issued, "{new}");
    }
}

#[test]
fn the_index_goes_on_above_the_file_or_above_what_is_asked_for() {
    let (cluster, file, index) = backup();
    let most = MAX_INDEX_ABOVE;
    for (fsm, asked, above) in [("a", 0, index), ("b", 3, index), ("c", most, most)] {
        let asked = asked.to_string();
        cluster.coracle_ok(&[
            "fsm",
            "create",
            fsm,
            "--from-snapshot",
            &file,
            "--index-above",
            &asked,
        ]);
        assert_eq!(cluster.coracle_ok(&["query", fsm, "get", "a"]).trim(), "1");
        assert!(
            (above + 1..above + 10).contains(&put(&cluster, fsm)),
            "{fsm}"
        );
    }

    let high = path(&cluster, "c.snapshot");
    cluster.coracle_ok(&["snapshot", "save", "c", &high]);
    let last = (0..20).map(|_| put(&cluster, "c")).max().unwrap();
    cluster.coracle_ok(&["fsm", "create", "d", "--from-snapshot", &high]);
    assert!(
        put(&cluster, "d") > last,
        "a file may be above what a user may ask for"
    );

    let too_high = (most + 1).to_string();
    let refused = cluster.coracle(&["fsm", "create", "e", &kv(), "--index-above", &too_high]);
    assert_eq!(refused.status.code(), Some(2));
    let client = cluster.client();
    let spec = CreateFsm {
        plugin: cluster.run(client.get_fsm("kv")).unwrap().plugin,
        config: Default::default(),
        limits: Default::default(),
    };
    let refused = cluster.run(client.create_fsm_above("e", &spec, u64::MAX));
    assert_eq!(refused.unwrap_err().code(), Some(Code::BadRequest));
    cluster
        .run(client.create_fsm_above("e", &spec, 5000))
        .unwrap();
    assert!(put(&cluster, "e") > 5000);
}

#[test]
fn a_backup_of_a_log_that_begins_at_the_maximum_is_restored() {
    let cluster = Cluster::start(1);
    let (above, saved) = (MAX_INDEX_ABOVE.to_string(), path(&cluster, "saved"));
    cluster.coracle_ok(&["fsm", "create", "kv", &kv(), "--index-above", &above]);
    let last = put(&cluster, "kv");
    cluster.coracle_ok(&["backup", &saved]);
    cluster.coracle_ok(&["restore", &saved, "--fsm", "kv", "--as", "copy"]);
    cluster.coracle_ok(&["fsm", "resume", "copy"]);
    assert!(put(&cluster, "copy") > last);
}

#[test]
fn a_log_that_begins_high_is_joined_restarted_and_replayed_like_any_other() {
    let mut cluster = Cluster::start(3);
    let above = MAX_INDEX_ABOVE.to_string();
    let created = said(
        &cluster,
        &["fsm", "create", "kv", &kv(), "--index-above", &above],
    );
    assert!(!created.contains("warning"), "{created}");
    let mut last = MAX_INDEX_ABOVE;
    // First without any snapshot.
    for role in [MemberRole::Learner, MemberRole::Voter] {
        cluster.join(role);
        for id in cluster.ids() {
            cluster.kill(id);
        }
        for id in cluster.ids() {
            cluster.start_node(id);
        }
        cluster.wait_for_fsm_leader("kv");
        let index = put(&cluster, "kv");
        assert!(index > last);
        last = index;
        assert!(cluster.converged_chain("kv").0 >= last);

        let history = path(&cluster, &format!("history-{last}"));
        cluster.coracle_ok(&["log", "kv", "--save", &history]);
        cluster.coracle_ok(&["replay", &history, "--plugin", &kv()]);
        cluster.coracle_ok(&["snapshot", "take", "kv"]);
    }
}

#[test]
fn while_a_node_is_down_the_first_such_fsm_is_created_as_before_with_a_warning() {
    let (_old, file, index) = backup();
    let cluster = Cluster::start_without_features();

    let created = said(
        &cluster,
        &["fsm", "create", "kv", &kv(), "--from-snapshot", &file],
    );

    let (_, rest) = created.split_once("does not begin above ").expect(&created);
    let wanted: u64 = rest.split(',').next().unwrap().parse().expect(&created);
    assert!(wanted > index, "{created}");
    assert!(created.contains("start or remove n3"), "{created}");
    assert_eq!(cluster.coracle_ok(&["query", "kv", "get", "a"]).trim(), "1");
}

#[test]
fn a_new_fsm_that_has_served_stays_when_its_restore_fails() {
    let (_old, file, _) = backup();
    // Beside a node that is down, the first such fsm cannot be made to wait.
    let cluster = Cluster::start_without_features();

    // `counter` cannot read the state of `kv`.
    let counter = plugin("counter");
    let counter = counter.to_str().unwrap();
    let output = cluster.coracle(&["fsm", "create", "new", counter, "--from-snapshot", &file]);

    let told = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(9), "{told}");
    assert!(told.contains("fsm new was not removed"), "{told}");
    cluster.run(cluster.client().get_fsm("new")).unwrap();
}
