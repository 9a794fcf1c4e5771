//! Follows the recipe of docs/operators/deleted-data.md, and searches the node's files for the deleted data.

use std::collections::BTreeSet;
use std::fs;

use coracle_it::{Cluster, binary, eventually, plugin};
use serde_json::{Value, json};
use tokio::task::JoinSet;

use crate::backups::{files, ok};

const MANUAL: &str = include_str!("../../../../../docs/operators/deleted-data.md");

/// Memory pages are compressed, so the secret has no repetition that LZ4 could replace.
const SECRET: &str = "qZ7xK2vJ9wB4mY6pXc3T";
const REMEMBERED_KEYS: usize = 16_384;
const CLIENTS: usize = 64;

/// The subdirectories of the data directory in which a file contains the secret.
fn places(cluster: &Cluster) -> BTreeSet<String> {
    let data = cluster.data(1);
    let mut found = files(&data);
    found.retain(|file| {
        String::from_utf8_lossy(&fs::read(file).unwrap_or_default()).contains(SECRET)
    });
    let folders = found
        .iter()
        .map(|file| file.strip_prefix(&data).unwrap().iter().next().unwrap());
    folders
        .map(|folder| folder.to_string_lossy().into_owned())
        .collect()
}

/// Runs the commands of the manual's recipe, which is written for an fsm named `shop`.
fn erase(cluster: &mut Cluster, running_plugin: &str) {
    run_recipe(cluster, running_plugin, MANUAL);
    assert_eq!(places(cluster), BTreeSet::new());
}

fn run_recipe(cluster: &mut Cluster, running_plugin: &str, manual: &str) {
    fs::copy(plugin(running_plugin), cluster.folder().join("shop.wasm")).unwrap();
    let (_, recipe) = manual.split_once("## Erase deleted data").unwrap();
    for line in recipe
        .lines()
        .filter_map(|line| line.trim().strip_prefix("$ coracle "))
    {
        if let Some(flag) = line.strip_prefix("start cluster/n1 ") {
            cluster.stop(1);
            let mut command = std::process::Command::new("sh");
            command
                .args(["-c", &format!(r#"exec "$0" "$@" {flag}"#)])
                .arg(binary());
            command.stderr(fs::File::create(cluster.log_path(1)).unwrap());
            cluster.start_node_by(1, &mut command);
            cluster.wait_for_fsm_leader("shop");
        } else {
            ok(cluster, line);
        }
        // Step 3 begins with a wait, whichever command has restored the snapshot.
        if line.starts_with("snapshot restore") || line.contains("--from-snapshot") {
            eventually("the rollback data to be deleted", || {
                let mut kept = files(&cluster.data(1).join("rollback"));
                kept.retain(|file| {
                    file.extension()
                        .is_some_and(|extension| extension == "snapshot")
                });
                kept.is_empty().then_some(()).ok_or(format!("{kept:?}"))
            });
        }
    }
}

#[test]
fn the_recipe_erases_a_deleted_row() {
    let mut cluster = Cluster::start_with(1, "\n[store]\nflush_bytes = 16384\n");
    cluster.create_fsm("shop", "rows", &[]);
    ok(
        &cluster,
        &format!("call shop put table=t key={SECRET} value={SECRET}"),
    );
    ok(
        &cluster,
        "call shop fill table=t from=0 count=100 bytes=1000",
    );
    ok(&cluster, &format!("call shop remove table=t key={SECRET}"));
    ok(&cluster, "snapshot take shop");
    assert_eq!(
        Vec::from_iter(places(&cluster)),
        ["log", "rows", "snapshots"]
    );

    erase(&mut cluster, "rows");

    assert_eq!(ok(&cluster, "call shop count table=t"), "100");
}

#[test]
fn the_recipe_erases_rollback_data() {
    let mut cluster = Cluster::start(1);
    cluster.create_fsm("shop", "kv", &[]);
    ok(&cluster, &format!("apply shop put a {SECRET}"));
    cluster.coracle_ok(&["upgrade", "shop", plugin("kv-v2").to_str().unwrap()]);
    ok(&cluster, "apply shop put a public");
    assert_eq!(
        Vec::from_iter(places(&cluster)),
        ["log", "rollback", "snapshots"]
    );

    erase(&mut cluster, "kv-v2");
}

#[test]
fn the_recipe_erases_events_and_remembered_answers() {
    let mut cluster = Cluster::start(1);
    cluster.create_fsm("shop", "queue", &[]);
    ok(&cluster, &format!("call shop push job={SECRET}"));
    let taken: Value = serde_json::from_str(&ok(&cluster, "call shop take --key first")).unwrap();
    assert_eq!(taken["job"], SECRET);
    ok(
        &cluster,
        &format!("call shop done ticket={}", taken["ticket"]),
    );

    ok(&cluster, "fsm limits shop event_bytes=1024 key_ms=0");
    let client = cluster.client();
    cluster.run(async {
        let mut clients = JoinSet::new();
        for client_id in 0..CLIENTS {
            let fsm = client.fsm("shop");
            clients.spawn(async move {
                for number in 0..REMEMBERED_KEYS / CLIENTS {
                    let key = format!("{client_id}-{number}");
                    fsm.command_with_key::<Value>("push", json!({"job": "other"}), &key)
                        .await
                        .unwrap();
                }
            });
        }
        clients.join_all().await;
    });
    assert!(places(&cluster).contains("snapshots"));

    erase(&mut cluster, "queue");
}

#[test]
fn recreating_the_fsm_erases_the_answer_of_a_session() {
    let mut cluster = Cluster::start(1);
    cluster.create_fsm("shop", "queue", &[]);
    ok(&cluster, "fsm limits shop event_bytes=1024");
    ok(&cluster, &format!("call shop push job={SECRET}"));
    let taken: Value = serde_json::from_str(&ok(&cluster, "call shop take")).unwrap();
    ok(
        &cluster,
        &format!("call shop done ticket={}", taken["ticket"]),
    );
    for _ in 0..3 {
        ok(&cluster, &format!("call shop push job={}", "x".repeat(500)));
    }

    let recreate = "fsm remove shop\n$ coracle fsm create shop --from-snapshot";
    run_recipe(
        &mut cluster,
        "queue",
        &MANUAL.replace("snapshot restore shop", recreate),
    );

    let saved = fs::read(cluster.folder().join("clean.snapshot")).unwrap();
    assert!(
        String::from_utf8_lossy(&saved).contains(SECRET),
        "the saved snapshot has no session answer to erase"
    );
    // The node would delete the upload after 20 minutes.
    for file in files(&cluster.data(1).join("snapshots")) {
        if file
            .extension()
            .is_some_and(|extension| extension == "image")
        {
            fs::remove_file(file).unwrap();
        }
    }
    assert_eq!(places(&cluster), BTreeSet::new());
}
