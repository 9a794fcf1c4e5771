//! Tests that a data directory written by an earlier commit opens, replays, serves queries and accepts commands.
//!
//! `golden/folder.v1.tar.gz` contains the directory and its plugins, and this file has the expected results. The
//! archive is released data, so it is never regenerated (`docs/internals/formats.md`).

use std::fmt::Write as _;
use std::fs;
use std::path::Path;
use std::process::Command;

use coracle_it::Cluster;

/// The directory, packed.
const FOLDER: &str = "golden/folder.v1.tar.gz";

/// The cluster of the node that wrote it.
const CLUSTER: [&str; 2] = ["--cluster", "golden"];

/// Files excluded from the archive because they are specific to a process or regenerated.
const LEFT_OUT: [&str; 4] = ["lock", "compiled", "compiled.key", "ballast"];

/// Entries before and after the snapshot: the replay passes index 256, where a head of the outcome
/// chain is kept.
const BEFORE: usize = 100;
const AFTER: usize = 200;

/// Generates and archives a data directory with every kind of content.
fn write_folder() {
    let mut cluster = Cluster::init_with(1, &CLUSTER);
    cluster.start_node(1);
    cluster.wait_for_leader();
    cluster.create_fsm("kv", "kv", &[]);
    cluster.create_fsm("count", "counter", &[]);
    let client = cluster.client();
    let apply = |fsm: &str, command: String| {
        cluster.run(client.apply(fsm, command.into())).unwrap();
    };
    let once = client.apply_with_key("kv", "put boat coracle".into(), "once");
    cluster.run(once).unwrap();
    (0..BEFORE).for_each(|at| apply("kv", format!("put before-{at} {at}")));
    apply("count", "40".into());
    cluster.run(client.snapshot("kv")).unwrap();
    (0..AFTER).for_each(|at| apply("kv", format!("put after-{at} {at}")));
    apply("count", "2".into());
    cluster.coracle_ok(&["config", "set", "snapshot.entries", "77000"]);
    assert!(cluster.stop(1).success());

    let excluded = LEFT_OUT.map(|name| format!("--exclude={name}"));
    fs::create_dir_all("golden").unwrap();
    tar(&cluster.data(1), &["-czf", FOLDER], &excluded);
}

/// Starts a node on the archived data directory.
fn open_folder() -> Cluster {
    let mut cluster = Cluster::init_with(1, &CLUSTER);
    fs::create_dir_all(cluster.data(1)).unwrap();
    tar(&cluster.data(1), &["-xzf", FOLDER], &[]);
    cluster.start_node(1);
    cluster.wait_for_fsm_leader("kv");
    cluster.wait_for_fsm_leader("count");
    cluster
}

fn tar(data: &Path, action: &[&str], more: &[String]) {
    let mut tar = Command::new("tar");
    tar.args(action).arg("-C").arg(data).args(more);
    if !more.is_empty() {
        tar.arg(".");
    }
    let status = tar.status().expect("tar runs");
    assert!(status.success(), "tar ended with {status}");
}

/// The kept heads of the outcome chain: the same entries had the same outcomes.
fn heads(cluster: &Cluster) -> String {
    let status = cluster.fsm_status(1, "kv").unwrap();
    let mut text = String::new();
    for head in status.chains {
        writeln!(text, "{} {}", head.index, head.head).unwrap();
    }
    text
}

#[test]
fn the_golden_folder_of_an_earlier_commit_is_opened_answers_and_goes_on() {
    if coracle_golden::replaces() {
        write_folder();
    }
    let mut cluster = open_folder();
    let ask = |cluster: &Cluster, fsm, question| {
        // The fsm does not respond while its plugin is compiled for a newer epoch.
        let answer = cluster.coracle_ok(&["query", fsm, question, "--timeout", "60s"]);
        answer.trim_end().to_owned()
    };

    assert_eq!(ask(&cluster, "kv", "get boat"), "coracle");
    assert_eq!(ask(&cluster, "kv", "get before-99"), "99");
    assert_eq!(ask(&cluster, "kv", "get after-199"), "199");
    assert_eq!(ask(&cluster, "count", "sum"), "42");
    coracle_golden::text("golden/folder.v1.txt", &heads(&cluster));
    let settings = cluster.coracle_ok(&["config", "show", "snapshot.entries"]);
    assert!(settings.contains("77000"), "{settings}");
    let client = cluster.client();
    let again = client.apply_with_key("kv", "put boat coracle".into(), "once");
    assert!(cluster.run(again).unwrap().replayed);

    cluster.run(client.apply("count", "8".into())).unwrap();
    cluster.run(client.snapshot("count")).unwrap();
    cluster.kill(1);
    cluster.start_node(1);
    cluster.wait_for_fsm_leader("count");
    assert_eq!(ask(&cluster, "count", "sum"), "50");
}
