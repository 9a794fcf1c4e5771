//! Tests backups against a real S3 server, with delays, outages and killed processes.

mod damage;
mod folders;
mod kills;
mod outages;
mod relay;
mod rivals;
mod rules;
mod s3;
mod schedule;
mod states;
mod store;
mod uploads;

use std::fmt::Write as _;
use std::fs;
use std::path::Path;

use coracle_hostile::{component, notebook};
use coracle_it::Cluster;

use crate::backups::{has, ok};

/// Fsms whose plugin compiles quickly and stores the last command as its state.
const NOTEBOOKS: [&str; 2] = ["diary", "blog/posts"];

fn add_notebooks(cluster: &Cluster) {
    fs::write(cluster.folder().join("notebook"), component(&notebook())).unwrap();
    ok(cluster, "tenant create blog fsms=2");
    for fsm in NOTEBOOKS {
        ok(cluster, &format!("fsm create {fsm} notebook"));
    }
    note(cluster, "dinghy");
}

/// Starts one node whose notebook fsms contain `dinghy`.
fn with_notebooks() -> Cluster {
    let cluster = Cluster::start(1);
    add_notebooks(&cluster);
    cluster
}

/// Stores a word in the notebooks. It is wrapped in braces, because a leading letter tells the plugin to misbehave.
fn note(cluster: &Cluster, word: &str) {
    for fsm in NOTEBOOKS {
        cluster
            .run(cluster.client().apply(fsm, format!("{{{word}}}").into()))
            .unwrap();
    }
}

/// A notebook shows its state only in a snapshot.
#[track_caller]
fn check_note(cluster: &Cluster, fsm: &str, word: &str) {
    ok(cluster, &format!("snapshot save {fsm} shown"));
    let file = cluster.folder().join("shown");
    has(&String::from_utf8_lossy(&fs::read(&file).unwrap()), word);
    fs::remove_file(file).unwrap();
}

#[track_caller]
fn check_notes(cluster: &Cluster, word: &str) {
    for fsm in NOTEBOOKS {
        check_note(cluster, fsm, word);
    }
}

/// 64 KiB that compress badly.
fn value(key: u64) -> String {
    let (mut text, mut random) = (String::new(), key);
    for _ in 0..4096 {
        random = random
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(2 * key + 1);
        write!(text, "{random:016x}").unwrap();
    }
    text
}

/// Starts one node whose fsm `kv` has `count` values.
fn with_values(count: u64) -> Cluster {
    let cluster = Cluster::start(1);
    cluster.create_fsm("kv", "kv", &[]);
    let client = cluster.client();
    for key in 0..count {
        let put = format!("put k{key} {}", value(key));
        cluster.run(client.apply("kv", put.into())).unwrap();
    }
    cluster
}

fn check_values(cluster: &Cluster, fsm: &str, count: u64) {
    for key in (0..count).rev().step_by(16) {
        assert!(
            ok(cluster, &format!("query {fsm} get k{key}")) == value(key),
            "k{key} of {fsm}"
        );
    }
}

/// Reserves ports and a directory for one node, and returns the `restore` arguments that create the node.
fn vacancy() -> (Cluster, String) {
    let cluster = Cluster::init(1);
    fs::remove_dir_all(cluster.folder().join("cluster")).unwrap();
    let (quic, _) = cluster.addresses(1);
    let port = quic.rsplit(':').next().unwrap();
    (
        cluster,
        format!("--new-cluster cluster --nodes 1 --base-port {port}"),
    )
}

fn start_restored(cluster: &mut Cluster) {
    cluster.start_node(1);
    ok(cluster, "health --wait 2m");
}

/// Returns true if any file under `folder` contains `text`. Files deleted during the search are ignored.
fn is_below(folder: &Path, text: &str) -> bool {
    let holds = |file| String::from_utf8_lossy(&fs::read(file).unwrap_or_default()).contains(text);
    crate::backups::files(folder).into_iter().any(holds)
}
