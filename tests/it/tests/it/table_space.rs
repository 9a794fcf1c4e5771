//! Tests the disk space limits of tables, and that space is reclaimed.

use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt as _;

use coracle_it::{Cluster, eventually};
use serde_json::{Value, json};

use crate::backups::{files, has, json, ok};

/// What the rows of [`filled`] count toward `store_bytes`.
const BYTES: u64 = 1000 * (10 + 1000 + 32);

fn command(cluster: &Cluster, method: &str, arguments: Value) {
    let fsm = cluster.client().fsm("rows");
    cluster
        .run(fsm.command::<Value>(method, arguments))
        .unwrap();
}

/// One node, whose fsm has a thousand rows in files and the built-in `store_bytes`.
fn filled(settings: &str) -> Cluster {
    let cluster = Cluster::start_with(1, &format!("\n[store]\nflush_bytes = 16384\n{settings}"));
    cluster.create_fsm("rows", "rows", &[]);
    ok(&cluster, "fsm limits rows store_bytes=1073741824");
    for from in (0..1000).step_by(100) {
        let span = json!({"table": "t", "from": from, "count": 100, "bytes": 1000});
        command(&cluster, "fill", span);
    }
    cluster
}

#[test]
fn the_limit_cannot_be_lowered_below_the_rows() {
    let cluster = filled("");
    let lower = format!("store_bytes={}", BYTES - 1);
    let output = cluster.coracle(&["fsm", "limits", "rows", &lower]);
    assert!(!output.status.success());
    has(&String::from_utf8_lossy(&output.stderr), "store_bytes");
    ok(&cluster, &format!("fsm limits rows store_bytes={BYTES}"));
}

#[test]
fn a_snapshot_brings_its_limit_to_a_cluster_with_a_lower_default() {
    let cluster = filled("[fsm]\nstore_bytes = 100000\n");
    ok(&cluster, "snapshot save rows saved");
    ok(&cluster, "fsm create copy --from-snapshot saved");
    eventually("the rows of the copy", || {
        let shown = json(&cluster, "fsm show copy");
        (shown["tables"][0]["bytes"] == BYTES)
            .then_some(())
            .ok_or(shown.to_string())
    });
}

#[test]
fn an_idle_fsm_frees_the_disk_of_a_cleared_table() {
    let cluster = filled("[snapshot]\nsleep_after_ms = 1000\n");
    let taken = || -> u64 {
        let all =
            ["rows", "snapshots/rows"].map(|directory| files(&cluster.data(1).join(directory)));
        all.iter()
            .flatten()
            .filter_map(|path| Some(path.metadata().ok()?.len()))
            .sum()
    };
    // While a row remains the tree is kept, so only a merge frees the space.
    command(
        &cluster,
        "put",
        json!({"table": "u", "key": "a", "value": "b"}),
    );
    ok(&cluster, "snapshot rows");
    ok(&cluster, "snapshot rows");
    assert!(taken() > 2 * BYTES, "the tree and both snapshots");

    command(&cluster, "clear", json!({"table": "t"}));

    eventually("the files to go", || {
        let left = taken();
        (left < BYTES / 4)
            .then_some(())
            .ok_or(format!("{left} bytes"))
    });
}

#[test]
fn every_replica_of_an_fsm_in_use_frees_the_disk_of_deleted_rows() {
    let cluster = Cluster::start_with(
        2,
        "\n[store]\nflush_bytes = 1048576\n[snapshot]\nkeep = 3\n",
    );
    cluster.create_fsm("rows", "rows", &[]);
    command(
        &cluster,
        "fill",
        json!({"table": "t", "from": 0, "count": 600, "bytes": 10_000}),
    );
    ok(&cluster, "snapshot rows");

    command(
        &cluster,
        "remove_range",
        json!({"table": "t", "from": 100, "count": 200}),
    );

    for node in cluster.ids() {
        eventually("a third of the space to be freed", || {
            command(
                &cluster,
                "put",
                json!({"table": "u", "key": "a", "value": "b"}),
            );
            let paths = ["rows", "snapshots"].map(|folder| files(&cluster.data(node).join(folder)));
            let found = paths
                .iter()
                .flatten()
                .filter_map(|path| path.metadata().ok());
            let by_inode: BTreeMap<_, _> = found.map(|file| (file.ino(), file.len())).collect();
            let bytes: u64 = by_inode.values().sum();
            (4_000_000..5_000_000)
                .contains(&bytes)
                .then_some(())
                .ok_or(format!("{bytes} bytes"))
        });
    }
    assert_eq!(ok(&cluster, "call rows count table=t"), "400");
    cluster.converged_chain("rows");
}
