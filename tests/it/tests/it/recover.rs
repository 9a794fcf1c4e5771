//! Tests recovery after the permanent loss of a majority.

use std::os::unix::fs::{MetadataExt as _, lchown};
use std::path::{Path, PathBuf};
use std::process::Output;

use coracle_client::MemberRole;
use coracle_it::{Cluster, Load, plugin, skip};

use crate::advice::{follow, last_index, remedy};
use crate::backups::schedule::{listed, run_once};
use crate::backups::{has, json, ok};

fn recover(cluster: &Cluster, nodes: &[u64], more: &[&str]) -> Output {
    let folders: Vec<String> = nodes
        .iter()
        .map(|id| cluster.data(*id).display().to_string())
        .collect();
    let mut arguments = vec!["recover", "-o", "json"];
    arguments.extend(folders.iter().map(String::as_str));
    arguments.extend(more);
    cluster.coracle(&arguments)
}

fn report(output: &Output) -> serde_json::Value {
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{stderr}");
    serde_json::from_slice(&output.stdout).unwrap()
}

/// Every file below a directory, with what is in it.
fn content(folder: &Path) -> Vec<(String, Vec<u8>)> {
    let mut found = Vec::new();
    let mut folders = vec![folder.to_path_buf()];
    while let Some(folder) = folders.pop() {
        for entry in std::fs::read_dir(&folder).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() {
                folders.push(path);
            } else {
                found.push((path.display().to_string(), std::fs::read(&path).unwrap()));
            }
        }
    }
    found.sort();
    found
}

#[test]
fn one_of_three_nodes_goes_on_alone_with_everything_that_was_acknowledged() {
    let mut cluster = Cluster::start(3);
    cluster.create_fsm("kv", "kv", &[]);
    let load = Load::start(&cluster, "kv");
    load.wait_for(200);
    cluster.coracle_ok(&["snapshot", "kv"]);
    load.wait_for(50);
    load.pause();
    cluster.converged_chain("kv");
    for id in 1..=3 {
        cluster.kill(id);
    }

    // Inspecting changes nothing, and a running node is not touched.
    let before = content(&cluster.data(2));
    let dry = report(&recover(&cluster, &[2], &[]));
    assert_eq!(dry["written"], false);
    assert_eq!(dry["survivors"], serde_json::json!([2]));
    assert_eq!(dry["removed"], serde_json::json!([1, 3]));
    assert!(
        before == content(&cluster.data(2)),
        "a dry run wrote something"
    );
    cluster.start_node(2);
    coracle_it::eventually("node 2 to run", || cluster.status(2).map(drop));
    let busy = recover(&cluster, &[2], &["--yes"]);
    assert!(String::from_utf8_lossy(&busy.stderr).contains("in use by a running node"));
    cluster.kill(2);

    let done = report(&recover(&cluster, &[2], &["--yes"]));
    let copy = done["copies"][0].as_str().unwrap().to_owned();
    cluster.start_node(2);
    cluster.wait_for_leader();

    let status = cluster.status(2).unwrap();
    assert_eq!(status.recovered.unwrap().removed, [1, 3]);
    assert!(Path::new(&copy).join("log/log.redb").exists());
    load.resume();
    load.wait_for(50);
    assert!(load.check(&cluster) > 300);
    // The survivor alone can now commit cluster changes.
    cluster.create_fsm("other", "counter", &[]);
    cluster.coracle_ok(&["snapshot", "kv"]);
    // And again after a restart.
    cluster.kill(2);
    cluster.start_node(2);
    cluster.wait_for_leader();
    cluster.coracle_ok(&["apply", "kv", "put", "last", "1"]);
}

#[test]
fn two_of_five_survive_and_the_one_that_was_behind_gets_the_better_log() {
    let mut cluster = Cluster::start_with(
        5,
        "\n[snapshot]\nretained_entries = 5\nretained_bytes = 4096\n",
    );
    cluster.create_fsm("kv", "kv", &[]);
    cluster.coracle_ok(&["apply", "kv", "put", "early", "1"]);
    cluster.converged_chain("kv");
    cluster.kill(5);
    for number in 0..30 {
        cluster.coracle_ok(&["apply", "kv", "put", &format!("k{number}"), "v"]);
    }
    cluster.coracle_ok(&["snapshot", "kv"]);
    cluster.coracle_ok(&["apply", "kv", "put", "late", "2"]);
    cluster.converged_chain("kv");
    for id in 1..=4 {
        cluster.kill(id);
    }

    let done = report(&recover(
        &cluster,
        &[4, 5],
        &["--survivors", "n4,n5", "--yes"],
    ));
    assert_eq!(done["survivors"], serde_json::json!([4, 5]));
    let behind = &done["folders"][1]["groups"][1];
    assert_eq!(behind["action"], "replace", "{behind}");
    assert!(behind["behind"].as_u64().unwrap() > 30, "{behind}");

    cluster.start_node(4);
    cluster.start_node(5);
    cluster.wait_for_leader();
    cluster.wait_for_fsm_leader("kv");
    cluster.coracle_ok(&["apply", "kv", "put", "after", "3"]);
    for (key, value) in [("early", "1"), ("k29", "v"), ("late", "2"), ("after", "3")] {
        let found = cluster.coracle_ok(&["query", "kv", "get", key]);
        assert_eq!(found.trim_end(), value, "{key}");
    }
    cluster.converged_chain("kv");
}

/// The row of a node's replica of `kv` in a report.
fn row_of_kv(report: &serde_json::Value, node: u64) -> &serde_json::Value {
    let mut folders = report["folders"].as_array().unwrap().iter();
    let folder = folders.find(|directory| directory["node"] == node).unwrap();
    let mut groups = folder["groups"].as_array().unwrap().iter();
    groups.find(|group| group["fsm"] == "kv").unwrap()
}

#[test]
fn a_witness_gives_its_directory_and_no_log_of_an_fsm() {
    let mut cluster = Cluster::start(2);
    cluster.create_fsm("kv", "kv", &[]);
    cluster.join(MemberRole::Witness);
    // With the witness down, these need node 2.
    cluster.kill(3);
    cluster.coracle_ok(&["apply", "kv", "put", "old", "safe"]);
    cluster.start_node(3);
    cluster.wait_for_node(3);
    // And these need the witness, whose logs are then the best that are left.
    cluster.kill(2);
    cluster.coracle_ok(&["apply", "kv", "put", "new", "gone"]);
    cluster.coracle_ok(&["tenant", "create", "late"]);
    cluster.kill(1);
    cluster.kill(3);

    let alone = report(&recover(&cluster, &[3], &[]));
    assert_eq!(alone["lost"][0]["fsm"], "kv", "{alone}");
    let both = report(&recover(&cluster, &[2, 3], &[]));
    assert_eq!(both["survivors"], serde_json::json!([2]));
    assert_eq!(row_of_kv(&both, 2)["action"], "continue", "{both}");
    assert_eq!(row_of_kv(&both, 3)["unusable"], "a witness stores no data");

    let more = ["--survivors", "n2,n3", "--yes"];
    let done = report(&recover(&cluster, &[2, 3], &more));
    assert_eq!(row_of_kv(&done, 3)["action"], "replace", "{done}");
    cluster.start_node(2);
    cluster.start_node(3);
    cluster.wait_for_leader();
    cluster.wait_for_fsm_leader("kv");
    assert_eq!(cluster.coracle_ok(&["query", "kv", "get", "old"]), "safe\n");
    cluster.converged_chain("kv");
    assert!(cluster.coracle_ok(&["tenant", "list"]).contains("late"));
}

#[test]
fn a_log_that_is_behind_the_directory_goes_on_above_what_that_knows() {
    let mut cluster = Cluster::start(3);
    cluster.create_fsm("kv", "kv", &[]);
    cluster.coracle_ok(&["apply", "kv", "put", "old", "safe"]);
    let (behind, _) = cluster.converged_chain("kv");
    // Node 3 never learns that its replica has left, and node 2 keeps only the directory that says so.
    cluster.kill(3);
    for _ in 0..20 {
        cluster.coracle_ok(&["apply", "kv", "put", "new", "gone"]);
    }
    cluster.coracle_ok(&["fsm", "place", "kv", "--node", "n1"]);
    coracle_it::eventually("node 2 to be without kv", || {
        match cluster.fsm_status(2, "kv")?.applied_index {
            0 => Ok(()),
            index => Err(format!("it is at {index}")),
        }
    });
    // This commit needs node 2, so node 2 then has all earlier entries of the cluster directory.
    cluster.coracle_ok(&["tenant", "create", "late"]);
    cluster.kill(1);
    cluster.kill(2);

    report(&recover(&cluster, &[2, 3], &["--survivors", "n3", "--yes"]));
    cluster.start_node(3);
    cluster.wait_for_leader();
    cluster.wait_for_fsm_leader("kv");
    assert_eq!(cluster.coracle_ok(&["query", "kv", "get", "old"]), "safe\n");
    let index = cluster.run(cluster.client().barrier("kv")).unwrap().index;
    assert!(index > behind + 20, "{index} after {behind}");
}

/// The log of `kv` begins above this, as that of a restored fsm does.
const BASE: u64 = 1000;

/// Returns a cluster whose node 3 has no replica of `kv`.
fn kv_beside_node_3(base: u64) -> Cluster {
    let cluster = Cluster::start_with(3, "[snapshot]\nretained_entries = 0\n");
    let (file, base) = (plugin("kv").display().to_string(), base.to_string());
    cluster.coracle_ok(&["fsm", "create", "kv", &file, "--index-above", &base]);
    cluster.coracle_ok(&["apply", "kv", "put", "gone", "1"]);
    cluster.coracle_ok(&["fsm", "place", "kv", "--node", "n1,n2"]);
    ok(&cluster, "backup saved");
    coracle_it::eventually("node 3 to be without kv", || {
        match cluster.fsm_status(3, "kv")?.applied_index {
            0 => Ok(()),
            index => Err(format!("it is at {index}")),
        }
    });
    cluster
}

#[test]
fn an_fsm_of_which_nothing_is_left_waits_for_a_restore() {
    assert_kv_waits(kv_beside_node_3(0), 0);
}

#[test]
fn an_fsm_whose_last_replica_waited_for_its_snapshot_is_lost_too() {
    let cluster = kv_beside_node_3(BASE);
    let noise = (0..30_000).map(|_| coracle_client::random_key().unwrap());
    let command = format!("put noise {}", String::from_iter(noise));
    let client = cluster.client();
    cluster.run(client.apply("kv", command.into())).unwrap();
    cluster.coracle_ok(&["snapshot", "take", "kv"]);
    cluster.coracle_ok(&[
        "config",
        "set",
        "snapshot.rate_bytes",
        "16384",
        "--all-nodes",
    ]);
    let mut place = cluster.command(&["fsm", "place", "kv", "--node", "n1,n2,n3"]);
    let mut placing = place.spawn().unwrap();
    coracle_it::eventually("the transfer to begin", || {
        let files = std::fs::read_dir(cluster.data(3).join("snapshots")).unwrap();
        let mut names = files.flatten().map(|entry| entry.path());
        let partial = names.find(|path| {
            path.extension()
                .is_some_and(|extension| extension == "partial")
        });
        partial.map(drop).ok_or_else(|| "it has not".into())
    });
    placing.kill().unwrap();
    placing.wait().unwrap();
    assert_kv_waits(cluster, BASE);
}

fn assert_kv_waits(mut cluster: Cluster, base: u64) {
    let lost_index = last_index(&cluster, "kv").max(base);
    for id in 1..=3 {
        cluster.kill(id);
    }

    let done = report(&recover(&cluster, &[3], &["--yes"]));
    assert_eq!(done["lost"][0]["fsm"], "kv", "{done}");

    cluster.start_node(3);
    cluster.wait_for_leader();
    let hint = remedy(&cluster, "kv: waiting for a restore");
    let write = cluster.coracle(&["apply", "kv", "put", "new", "2", "--timeout", "1s"]);
    assert!(!write.status.success());

    follow(&cluster, &hint);

    assert_eq!(ok(&cluster, "query kv get gone"), "1");
    assert!(last_index(&cluster, "kv") > lost_index);
}

#[test]
fn the_advice_of_a_recovery_restores_a_lost_fsm_and_the_schedule_continues() {
    let mut cluster = kv_beside_node_3(0);
    let saved = cluster.folder().join("saved").display().to_string();
    let run = run_once(&cluster, &format!("{saved} --every 1h --keep 1"));
    assert_eq!(run.error, None);
    let before = listed(&cluster, &saved);
    let schedule = |cluster: &Cluster| {
        let status = cluster.run(cluster.client_of(&[3]).backup_status());
        status
            .map(|status| status.schedule)
            .map_err(|error| error.to_string())
    };
    coracle_it::eventually("node 3 to know the schedule", || {
        schedule(&cluster)?.ok_or_else(|| "it does not".to_owned())
    });
    for id in 1..=3 {
        cluster.kill(id);
    }

    let whole = report(&recover(&cluster, &[1, 2, 3], &[]));
    assert_eq!(whole["backups"]["ends"], false, "{whole}");
    let folder = cluster.data(3).display().to_string();
    let said = cluster.coracle_ok(&["recover", &folder, "--yes"]);
    has(
        &said,
        &format!("backup schedule {saved} --every 3600s --keep 1"),
    );
    cluster.start_node(3);
    cluster.wait_for_leader();
    remedy(&cluster, "kv: waiting for a restore");

    assert!(schedule(&cluster).unwrap().is_some());
    assert!(listed(&cluster, &saved).starts_with(&before));
    let id = format!("--id {}", run.backup.unwrap());
    for line in said
        .lines()
        .filter_map(|line| line.strip_prefix("  coracle "))
    {
        ok(
            &cluster,
            &line
                .replace("--id ID", &id)
                .replace("NAME --as COPY", "kv --as copy"),
        );
    }
    assert_eq!(ok(&cluster, "query copy get gone"), "1");
    assert_eq!(ok(&cluster, "query kv get gone"), "1");
}

#[test]
fn a_backup_that_is_newer_than_the_recovered_log_stays() {
    let mut cluster = Cluster::start(3);
    cluster.create_fsm("kv", "kv", &[]);
    ok(&cluster, "apply kv put boat 1");
    let saved = cluster.folder().join("saved").display().to_string();
    let run = run_once(&cluster, &format!("{saved} --every 1h --keep 1"));
    assert_eq!(run.error, None);
    let schedule = |cluster: &Cluster| {
        let status = cluster.run(cluster.client_of(&[3]).backup_status());
        status
            .map(|status| status.schedule)
            .map_err(|error| error.to_string())
    };
    coracle_it::eventually("node 3 to know the schedule", || {
        schedule(&cluster)?.ok_or_else(|| "it does not".to_owned())
    });
    cluster.converged_chain("kv");
    cluster.kill(3);
    cluster.wait_for_leader();
    cluster.wait_for_fsm_leader("kv");
    ok(&cluster, "apply kv put boat 2");
    assert_eq!(run_once(&cluster, "--now").error, None);
    let before = listed(&cluster, &saved);
    let lost_index = last_index(&cluster, "kv");
    cluster.kill(1);
    cluster.kill(2);

    let output = recover(&cluster, &[3], &["--yes"]);
    let done = report(&output);
    let told = String::from_utf8_lossy(&output.stderr);
    assert!(told.contains("warning: no backup is pruned"), "{told}");
    assert!(told.contains("check `coracle token list`"), "{told}");
    assert_eq!(done["lost"], serde_json::json!([]), "{done}");
    assert_eq!(done["backups"]["ends"], false, "{done}");
    cluster.start_node(3);
    cluster.wait_for_leader();
    cluster.wait_for_fsm_leader("kv");

    // A read may still report an index of the old log, but no command may be applied at such an index.
    let applied = json(&cluster, "apply kv put oar 1");
    assert!(
        applied["index"].as_u64().unwrap() > lost_index + 1_000_000,
        "{applied}"
    );
    for _ in 0..2 {
        assert_eq!(run_once(&cluster, "--now").error, None);
    }
    assert!(listed(&cluster, &saved).starts_with(&before));
    let newer = before.last().unwrap();
    ok(
        &cluster,
        &format!("restore {saved} --id {newer} --fsm kv --replace"),
    );
    assert_eq!(ok(&cluster, "query kv get boat"), "2");

    let needs_review = |cluster: &Cluster| {
        let metrics = cluster.run(cluster.client().metrics()).unwrap();
        crate::metrics::sum(&metrics, "coracle_backup_schedule_needs_review") > 0.0
    };
    assert!(needs_review(&cluster));
    let status = follow(&cluster, &remedy(&cluster, "pruning is suspended"));
    follow(&cluster, &status);
    assert!(!needs_review(&cluster));
    coracle_it::eventually("pruning to resume", || {
        let ids = listed(&cluster, &saved);
        (!ids.contains(newer))
            .then_some(())
            .ok_or_else(|| ids.join(" "))
    });

    let (restored, _) = Cluster::restore(&[&saved]);
    remedy(&restored, "takes no backups itself");
    assert!(needs_review(&restored));
    ok(&restored, "backup schedule --off");
    assert!(!needs_review(&restored));
}

/// A file or directory, and all below it.
fn tree(path: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(path).into_iter().flatten();
    let below = entries.flat_map(|entry| tree(&entry.unwrap().path()));
    below.chain([path.to_owned()]).collect()
}

#[test]
fn what_root_writes_belongs_to_the_owner_of_the_folder() {
    const USER: u32 = 4242;
    let give = |path: &Path| lchown(path, Some(USER), Some(USER));
    if give(tempfile::tempdir().unwrap().path()).is_err() {
        return skip("giving a file away needs root");
    }
    let mut cluster = kv_beside_node_3(0);
    cluster.coracle_ok(&["snapshot", "take", "kv"]);
    for id in 1..=3 {
        cluster.kill(id);
    }
    let data = cluster.data(3);
    std::fs::remove_file(data.join("lock")).unwrap();
    std::fs::remove_dir_all(data.join("plugins")).unwrap();
    for path in tree(&data) {
        give(&path).unwrap();
    }
    std::fs::write(data.join("secret"), "of root").unwrap();

    let more = ["--survivors", "n3", "--yes"];
    let done = report(&recover(&cluster, &[1, 2, 3], &more));

    assert!(tree(&data.join("plugins")).len() > 1);
    let copy = Path::new(done["copies"][0].as_str().unwrap());
    for folder in [data.as_path(), copy] {
        let mut others = tree(folder);
        others.retain(|path| path.metadata().unwrap().uid() != USER);
        assert_eq!(others, [folder.join("secret")]);
    }
}

#[test]
fn folders_that_do_not_belong_together_are_refused() {
    let mut one = Cluster::start(1);
    let mut other = Cluster::start(2);
    one.kill(1);
    for id in 1..=2 {
        other.kill(id);
    }
    let (a, b) = (one.data(1), other.data(2));
    let (a, b) = (a.to_str().unwrap(), b.to_str().unwrap());

    let foreign = one.coracle(&["recover", a, b, "--yes"]);
    let twice = one.coracle(&["recover", a, a]);
    let absent = one.coracle(&["recover", a, "--survivors", "n2"]);
    let empty = one.folder().to_str().unwrap().to_owned();
    let nothing = one.coracle(&["recover", &empty]);

    let said = |output: &Output| String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(
        said(&foreign).contains("different clusters"),
        "{}",
        said(&foreign)
    );
    assert_eq!(foreign.status.code(), Some(6));
    assert!(said(&twice).contains("in use"), "{}", said(&twice));
    assert!(said(&absent).contains("survivor n2"), "{}", said(&absent));
    assert_eq!(absent.status.code(), Some(2));
    assert!(
        said(&nothing).contains("not contain a node's log"),
        "{}",
        said(&nothing)
    );
}

#[test]
fn a_node_whose_log_lost_data_says_what_to_do_and_can_be_recovered_when_it_is_alone() {
    let mut cluster = Cluster::start(1);
    cluster.create_fsm("kv", "kv", &[]);
    cluster.coracle_ok(&["apply", "kv", "put", "a", "1"]);
    cluster.stop(1);
    std::fs::remove_file(cluster.data(1).join("log/anchor")).unwrap();

    cluster.start_node(1);
    assert!(!cluster.wait_for_exit(1).success());
    let log = cluster.log(1);
    assert!(log.contains("acknowledged data is missing"), "{log}");
    assert!(log.contains("coracle recover"), "{log}");
    assert!(log.contains("coracle members replace n1"), "{log}");

    let done = report(&recover(&cluster, &[1], &["--yes"]));
    let loss = done["folders"][0]["loss"].as_str().unwrap();
    assert!(loss.contains("log/anchor is missing"), "{loss}");
    cluster.start_node(1);
    cluster.wait_for_fsm_leader("kv");
    assert_eq!(
        cluster.coracle_ok(&["query", "kv", "get", "a"]).trim_end(),
        "1"
    );
}
