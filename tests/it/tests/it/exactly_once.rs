//! A command with an idempotency key is applied once, whatever happens in between.

use coracle_client::Code;
use coracle_it::{Cluster, eventually};
use tokio::task::JoinSet;

use crate::backups::ok;

/// More keys than an fsm holds in memory.
const FLOOD: usize = 16_384 + 1024;
const CLIENTS: usize = 128;

fn count(cluster: &Cluster) -> String {
    cluster
        .coracle_ok(&["query", "c", "sum"])
        .trim_end()
        .to_owned()
}

#[test]
fn a_retry_is_applied_once_across_leader_change_snapshot_and_restart() {
    let mut cluster = Cluster::start(3);
    cluster.create_fsm("c", "counter", &[]);
    let first = cluster
        .run(cluster.client().apply_with_key("c", "5".into(), "k1"))
        .unwrap();
    assert!(!first.replayed);

    let again = cluster
        .run(cluster.client().apply_with_key("c", "5".into(), "k1"))
        .unwrap();
    assert!(again.replayed);
    assert_eq!(
        (again.index, again.reply),
        (first.index, first.reply.clone())
    );

    let leader = cluster.wait_for_fsm_leader("c");
    cluster.kill(leader);
    let again = eventually("the others to serve", || {
        let others: Vec<u64> = cluster
            .ids()
            .into_iter()
            .filter(|id| *id != leader)
            .collect();
        cluster
            .run(
                cluster
                    .client_of(&others)
                    .apply_with_key("c", "5".into(), "k1"),
            )
            .map_err(|error| error.to_string())
    });
    assert!(again.replayed, "after a leader change");
    cluster.start_node(leader);

    cluster.coracle_ok(&["snapshot", "c"]);
    for id in cluster.ids() {
        cluster.kill(id);
    }
    for id in cluster.ids() {
        cluster.start_node(id);
    }
    cluster.wait_for_leader();
    let again = cluster
        .run(cluster.client().apply_with_key("c", "5".into(), "k1"))
        .unwrap();
    assert!(again.replayed, "after a snapshot and a restart");
    assert_eq!(again.index, first.index);
    assert_eq!(count(&cluster), "5");
}

#[test]
fn a_key_used_again_with_another_body_is_a_conflict() {
    let cluster = Cluster::start(3);
    cluster.create_fsm("c", "counter", &[]);
    cluster.coracle_ok(&["apply", "c", "--key", "k", "1"]);

    let output = cluster.coracle(&["apply", "c", "--key", "k", "2"]);

    assert_eq!(
        output.status.code(),
        Some(6),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    assert_eq!(count(&cluster), "1");
}

#[test]
fn a_failed_command_is_remembered_with_its_failure() {
    let cluster = Cluster::start(3);
    cluster.create_fsm("h", "hostile", &[]);
    for _ in 0..2 {
        let output = cluster.coracle(&["apply", "h", "--key", "k", "panic"]);
        assert_eq!(output.status.code(), Some(9));
    }
    cluster.converged_chain("h");
}

/// Sends so many keyed commands that all earlier keys leave the memory, and some reach files.
fn flood(cluster: &Cluster, fsm: &'static str) {
    let client = cluster.client();
    cluster.run(async {
        let mut clients = JoinSet::new();
        for number in 0..CLIENTS {
            let client = client.clone();
            clients.spawn(async move {
                for command in 0..FLOOD / CLIENTS {
                    let key = format!("{number}-{command}");
                    let sent = client.apply_with_key(fsm, "put other 1".into(), &key);
                    sent.await.unwrap();
                }
            });
        }
        clients.join_all().await;
    });
}

#[test]
fn a_key_outlives_any_load_and_travels_with_snapshots_and_backups() {
    let mut cluster = Cluster::start_with(1, "\n[store]\nflush_bytes = 16384\n");
    cluster.create_fsm("kv", "kv", &[]);
    let send = |cluster: &Cluster, fsm: &str, command: &str, key: &str| {
        cluster.run(
            cluster
                .client()
                .apply_with_key(fsm, command.to_owned().into(), key),
        )
    };
    let first = send(&cluster, "kv", "put a 0", "small").unwrap();
    cluster.coracle_ok(&["apply", "kv", "put a 1"]);
    cluster.coracle_ok(&["apply", "kv", &format!("put large {}", "x".repeat(2000))]);
    send(&cluster, "kv", "get large", "large").unwrap();
    flood(&cluster, "kv");
    let assert_remembered = |cluster: &Cluster, fsm: &str| {
        let again = send(cluster, fsm, "put a 0", "small").unwrap();
        assert_eq!((again.replayed, again.index), (true, first.index), "{fsm}");
        let large = send(cluster, fsm, "get large", "large").unwrap_err();
        assert_eq!(large.exact_code(), Some("forgotten"), "{fsm}: {large}");
        assert_eq!(cluster.coracle_ok(&["query", fsm, "get a"]).trim_end(), "1");
    };
    assert_remembered(&cluster, "kv");

    cluster.coracle_ok(&["snapshot", "kv"]);
    cluster.kill(1);
    cluster.start_node(1);
    cluster.wait_for_fsm_leader("kv");
    assert_remembered(&cluster, "kv");

    ok(&cluster, "snapshot save kv kv.snapshot");
    ok(&cluster, "snapshot restore kv kv.snapshot");
    assert_remembered(&cluster, "kv");
    ok(&cluster, "backup backups");
    ok(&cluster, "backup verify backups");
    ok(&cluster, "restore backups --fsm kv --as copy");
    assert_remembered(&cluster, "copy");

    ok(&cluster, "fsm limits kv key_bytes=1000");
    let refused = send(&cluster, "kv", "put a 2", "new").unwrap_err();
    assert_eq!(refused.code(), Some(Code::Quota), "{refused}");
    assert_remembered(&cluster, "kv");
    let health = cluster.coracle(&["health"]);
    let health = String::from_utf8_lossy(&health.stdout);
    assert!(health.contains("kv: its idempotency keys take"), "{health}");
    ok(&cluster, "fsm limits kv key_ms=0");
    send(&cluster, "kv", "put a 2", "new").unwrap();
}
