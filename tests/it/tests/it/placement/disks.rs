//! Moves that meet full disks and damaged files, or are cancelled.

use std::fs;

use coracle_it::{Cluster, eventually, plugin};

use super::{create, names, until_placed, upload};
use crate::backups::files;
use crate::rollback::{expect, ok};

#[test]
fn a_full_node_is_relieved_and_a_drain_names_what_remains() {
    let mut cluster = Cluster::start(2);
    create(&cluster, &upload(&cluster), 2, 1);
    cluster.create_fsm("everywhere", "kv", &[]);
    until_placed(&cluster, &[2, 2]);
    cluster.stop(2);
    let config = fs::read_to_string(cluster.config(2)).unwrap();
    fs::write(
        cluster.config(2),
        config + "\n[storage]\nlow_water_bytes = 1125899906842624\n",
    )
    .unwrap();
    cluster.start_node(2);
    until_placed(&cluster, &[3, 1]);
    for name in names(2) {
        ok(&cluster, &format!("apply {name} put a 1"));
    }
    let lines = [
        "n1 is drained and still has f0, f1: no other node has enough free disk",
        "n1 is drained and still has everywhere: the fsm runs on all nodes",
    ];
    expect(
        &cluster,
        &format!("node drain --endpoint {}", cluster.http(1)),
        0,
        &lines,
    );
    expect(
        &cluster,
        "placement show",
        0,
        &[lines[0], "n2 is full and still has everywhere"],
    );
}

#[test]
fn a_cancelled_move_leaves_no_files_on_its_destination() {
    let cluster = Cluster::start_with(2, "[snapshot]\nretained_entries = 0\nrate_bytes = 65536\n");
    ok(&cluster, "fsm create t @rows --replicas 1");
    ok(&cluster, "call t fill table=t from=0 count=1024 bytes=8192");
    ok(&cluster, "snapshot take t");
    until_placed(&cluster, &[1, 0]);
    for (replicas, has_files) in [(2, true), (1, false)] {
        cluster
            .run(cluster.client().set_replicas("t", replicas))
            .unwrap();
        eventually("the files on n2 to change", || {
            let mut files = files(&cluster.data(2).join("snapshots"));
            files.retain(|file| {
                !file
                    .file_name()
                    .unwrap()
                    .to_string_lossy()
                    .starts_with("g0-")
            });
            (files.is_empty() != has_files)
                .then_some(())
                .ok_or(format!("{files:?}"))
        });
    }
    until_placed(&cluster, &[1, 0]);
}

#[test]
fn the_last_replica_repairs_its_plugin_before_the_other_is_deleted() {
    let cluster = Cluster::start(2);
    let spec = upload(&cluster);
    create(&cluster, &spec, 1, 2);
    ok(&cluster, "apply f0 put a 1");
    cluster.converged_chain("f0");
    let file = cluster
        .data(1)
        .join(format!("plugins/{}.wasm", spec.plugin));
    fs::write(&file, "damaged").unwrap();
    ok(&cluster, "fsm place f0 --node n1");
    until_placed(&cluster, &[1, 0]);
    assert!(fs::read(file).unwrap() == fs::read(plugin("kv")).unwrap());
}
