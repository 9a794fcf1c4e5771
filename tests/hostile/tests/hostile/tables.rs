//! A machine floods the store with rows, tables, scans over deleted rows, and clears.

use std::fs;
use std::path::Path;

use coracle_client::{ClientError, Fsm, QueryOptions};
use coracle_it::{Cluster, eventually};
use serde_json::{Value, json};

use crate::floods::{call, plugin_beside_a_neighbour};
use crate::memory::MIB;

const SMALL_FLUSHES: &str = "[store]\nflush_bytes = 262144\n";

fn fill(
    cluster: &Cluster,
    fsm: &Fsm,
    table: &str,
    [from, count, bytes]: [u64; 3],
) -> Result<Value, ClientError> {
    call(
        cluster,
        fsm,
        "fill",
        json!({"table": table, "from": from, "count": count, "bytes": bytes}),
    )
}

fn count(cluster: &Cluster, fsm: &Fsm, table: &str) -> u64 {
    let asked = fsm.query("count", json!({"table": table}), QueryOptions::default());
    cluster.run(asked).expect("it answers").value
}

fn bytes_below(path: &Path) -> u64 {
    match fs::read_dir(path) {
        Ok(entries) => entries
            .flatten()
            .map(|entry| bytes_below(&entry.path()))
            .sum(),
        Err(_) => path.metadata().map_or(0, |metadata| metadata.len()),
    }
}

fn wait_until_the_disk_is_back(cluster: &Cluster) {
    eventually("the files of dead rows to go", || {
        let bytes = bytes_below(&cluster.data(1).join("rows"));
        (bytes < 8 * MIB)
            .then_some(())
            .ok_or(format!("{bytes} bytes"))
    });
}

#[test]
fn rows_end_at_their_limit_and_do_not_stay_in_memory() {
    plugin_beside_a_neighbour("rows", "", |cluster, fsm| {
        // More than the node's memory may grow by.
        cluster.coracle_ok(&["fsm", "limits", "mallory/rows", "store_bytes=405000000"]);
        let full =
            (0..50).find_map(|round| fill(cluster, fsm, "t", [round * 100, 100, 100_000]).err());
        let full = full.expect("500 MB do not fit").to_string();
        assert!(full.contains("store_bytes"), "{full}");
        assert_eq!(count(cluster, fsm, "t"), 4000);
    });
}

#[test]
fn a_command_that_writes_without_end_leaves_nothing() {
    plugin_beside_a_neighbour("rows", "", |cluster, fsm| {
        // Enough fuel for a flush within the call, but not enough to exceed the client's timeout.
        cluster.coracle_ok(&["fsm", "limits", "mallory/rows", "command_fuel=1500000000"]);
        fill(cluster, fsm, "t", [0, 10, 10]).expect("there is room");
        for bytes in [0, 1000, MIB] {
            let ended = fill(cluster, fsm, "t", [0, 1 << 40, bytes]).expect_err("it ends");
            assert!(ended.to_string().contains("fuel"), "{ended}");
            assert_eq!(count(cluster, fsm, "t"), 10);
        }
        wait_until_the_disk_is_back(cluster);
    });
}

#[test]
fn tables_end_at_their_number() {
    plugin_beside_a_neighbour("rows", SMALL_FLUSHES, |cluster, fsm| {
        let name = |number: u64| format!("{number:0128}");
        let add = |number| fill(cluster, fsm, &name(number), [0, 10, 1000]);
        assert_eq!((0..300).find(|number| add(*number).is_err()), Some(256));
        // The header of a snapshot names them all.
        cluster.coracle_ok(&["snapshot", "mallory/rows"]);
        call(cluster, fsm, "clear", json!({"table": name(0)})).expect("it works");
        add(256).expect("there is a place again");
    });
}

#[test]
fn scans_over_deleted_rows_keep_nobody_waiting() {
    plugin_beside_a_neighbour("rows", SMALL_FLUSHES, |cluster, fsm| {
        for from in (0..150_000).step_by(10_000) {
            fill(cluster, fsm, "t", [from, 10_000, 10]).expect("there is room");
        }
        // Too few to have all files merged.
        let hole = json!({"table": "t", "from": 1, "count": 40_000});
        call(cluster, fsm, "remove_range", hole).expect("it works");
        let clients = [0, 1, 2, 3, 4, 5, 6, 7].map(|client| {
            let fsm = fsm.clone();
            cluster.runtime().spawn(async move {
                for turn in 0..100 {
                    // No two scans begin at the same key.
                    let key = format!("{:010}", 1 + (8 * turn + client) * 7919 % 40_000);
                    for (start, end, wanted) in [(&*key, "", "0000040001"), ("", &*key, "0000000000")] {
                        let scan = json!({"table": "t", "start": start, "end": end, "reverse": start.is_empty(), "most": 1});
                        let found = fsm.query::<Vec<String>>("keys", scan, QueryOptions::default());
                        assert_eq!(found.await.expect("it answers").value, [wanted]);
                    }
                }
            })
        });
        for client in clients {
            cluster.run(client).expect("all scans are right");
        }
    });
}

#[test]
fn cleared_rows_do_not_pile_up_on_the_disk() {
    plugin_beside_a_neighbour("rows", SMALL_FLUSHES, |cluster, fsm| {
        fill(cluster, fsm, "kept", [0, 1000, 1000]).expect("there is room");
        for _ in 0..200 {
            fill(cluster, fsm, "t", [0, 50, 10_000]).expect("there is room");
            call(cluster, fsm, "clear", json!({"table": "t"})).expect("it works");
        }
        assert_eq!(
            ["t", "kept"].map(|table| count(cluster, fsm, table)),
            [0, 1000]
        );
        wait_until_the_disk_is_back(cluster);
    });
}

#[test]
fn endless_calls_of_the_interface_rows_run_out_of_fuel() {
    plugin_beside_a_neighbour("pages", SMALL_FLUSHES, |cluster, fsm| {
        cluster.coracle_ok(&["fsm", "limits", "mallory/pages", "command_fuel=45000000"]);
        for bytes in [1, MIB] {
            let index = json!({"entries": 1000, "bytes": bytes});
            call(cluster, fsm, "fan_in", index).expect("there is room");
            for function in [
                "get-text",
                "set-text",
                "scan-json",
                "scan-index",
                "encode-text",
            ] {
                let arguments = json!({"function": function, "key_bytes": bytes});
                let ended = call(cluster, fsm, "repeat", arguments).expect_err("the loop ends");
                assert!(ended.to_string().contains("fuel"), "{function}: {ended}");
            }
        }
    });
}
