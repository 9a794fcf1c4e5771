//! Nodes with small file systems, which are mounted in a private namespace.

use std::fs::{self, File};
use std::path::PathBuf;
use std::process::Command;

use coracle_it::{Cluster, TOKEN, binary, eventually, plugin, skip};

use crate::backups::{by, has, ok};

const MIB: u64 = 1 << 20;
const SETTINGS: &str =
    "\n[storage]\nlow_water_bytes = 67108864\nballast_bytes = 0\n[store]\nflush_bytes = 1048576\n";

/// Starts a node with a file system on each of these directories, relative to its data directory.
fn start_with_volumes(folders: &str) -> Option<Cluster> {
    let mut cluster = Cluster::init(1);
    let data = cluster.data(1);
    let script = format!(
        r#"for folder in {folders}; do
            mkdir -p "$0/$folder"; mount -t tmpfs -o size=192m disk "$0/$folder"; mkdir "$0/$folder/lost+found"
        done; exec "$@""#
    );
    let mounted = || {
        let mut command = Command::new("unshare");
        command
            .args(["--mount", "--map-root-user", "sh", "-ec", &script])
            .arg(&data);
        command
    };
    if !mounted()
        .arg("true")
        .output()
        .is_ok_and(|output| output.status.success())
    {
        skip("`unshare` cannot mount a disk here");
        return None;
    }
    fs::write(
        cluster.config(1),
        fs::read_to_string(cluster.config(1)).unwrap() + SETTINGS,
    )
    .unwrap();
    let log = File::create(cluster.log_path(1)).unwrap();
    cluster.start_node_by(1, mounted().arg(binary()).stderr(log));
    cluster.wait_for_leader();
    Some(cluster)
}

/// A path in the data directory, as the node sees it.
fn seen_by_node(cluster: &Cluster, path: &str) -> PathBuf {
    format!(
        "/proc/{}/root{}/{path}",
        cluster.process_id(1).unwrap(),
        cluster.data(1).display()
    )
    .into()
}

fn free_bytes(cluster: &Cluster, folder: &str) -> u64 {
    let stat = Command::new("stat")
        .args(["-f", "-c", "%a %S"])
        .arg(seen_by_node(cluster, folder))
        .output()
        .unwrap();
    let numbers = String::from_utf8(stat.stdout).unwrap();
    numbers
        .split_whitespace()
        .map(|number| number.parse::<u64>().unwrap())
        .product()
}

/// Fills a file system until `left` bytes are free, and waits for the node to notice.
fn fill(cluster: &Cluster, folder: &str, left: u64) {
    let filler = vec![0; usize::try_from(free_bytes(cluster, folder) - left).unwrap()];
    fs::write(seen_by_node(cluster, folder).join("filler"), filler).unwrap();
    wait_until_full(cluster, true);
}

fn wait_until_full(cluster: &Cluster, is_full: bool) {
    eventually("the node to notice its free space", || {
        let status = ok(cluster, "status");
        (status.contains("; free disk space, take a snapshot or remove an fsm") == is_full)
            .then_some(())
            .ok_or(status)
    });
}

#[test]
fn every_subdirectory_may_be_a_mount_point() {
    let folders = "log rows snapshots snapshots/rows rollback rollback/rows rollback/scratch plugins audit diverged \
        upload-owners";
    let Some(cluster) = start_with_volumes(folders) else {
        return;
    };
    cluster.create_fsm("rows", "rows", &[]);
    ok(
        &cluster,
        "call rows fill table=t from=0 count=200 bytes=10000",
    );
    ok(&cluster, "snapshot save rows saved");
    cluster.coracle_ok(&["upgrade", "rows", plugin("rows").to_str().unwrap()]);
    assert_eq!(ok(&cluster, "call rows count table=t"), "200");
    ok(&cluster, "call rows clear table=t");
    ok(&cluster, "snapshot restore rows saved");
    assert_eq!(ok(&cluster, "call rows count table=t"), "200");
    for folder in folders.split(' ') {
        assert!(
            seen_by_node(&cluster, folder).join("lost+found").exists(),
            "{folder}"
        );
    }
    for folder in ["log", "rows", "snapshots"] {
        fill(&cluster, folder, 40 * MIB);
        fs::remove_file(seen_by_node(&cluster, folder).join("filler")).unwrap();
        wait_until_full(&cluster, false);
    }
}

#[test]
fn rows_can_be_deleted_on_a_full_node_that_has_no_space_for_a_merge() {
    let Some(cluster) = start_with_volumes(".") else {
        return;
    };
    cluster.create_fsm("rows", "rows", &[]);
    for from in (0..3000).step_by(200) {
        ok(
            &cluster,
            &format!("call rows fill table=t from={from} count=200 bytes=10000"),
        );
    }
    ok(&cluster, "snapshot rows");
    fill(&cluster, ".", 22 * MIB);
    let delete = "call rows remove_range table=t from=0 count=1000";
    has(
        &by(&cluster, TOKEN, &format!("{delete} --timeout 2s"), 7),
        "storage.use_reserve",
    );

    ok(&cluster, "config set storage.use_reserve true --all-nodes");
    wait_until_full(&cluster, false);
    ok(&cluster, delete);

    eventually("the space of the deleted rows", || {
        let free = free_bytes(&cluster, ".");
        (free > 28 * MIB)
            .then_some(())
            .ok_or(format!("{free} bytes are free"))
    });
    assert_eq!(ok(&cluster, "call rows count table=t"), "2000");
    ok(&cluster, "config unset storage.use_reserve --all-nodes");
    wait_until_full(&cluster, true);
}

#[test]
fn linked_fsms_can_be_removed_while_they_wait_for_space() {
    let Some(cluster) = start_with_volumes(".") else {
        return;
    };
    for fsm in ["a", "b"] {
        cluster.create_fsm(fsm, "teller", &[]);
    }
    ok(&cluster, "fsm link a savings --to b");
    ok(&cluster, "fsm link b savings --to a");
    fill(&cluster, ".", 3 * MIB);
    for fsm in ["a", "b"] {
        let refused = cluster.coracle(&["snapshot", "take", fsm, "--timeout", "10s"]);
        has(
            &String::from_utf8_lossy(&refused.stderr),
            "no room for the snapshot",
        );
    }

    ok(&cluster, "fsm remove a --timeout 30s");
    ok(&cluster, "fsm remove b --timeout 30s");
}
