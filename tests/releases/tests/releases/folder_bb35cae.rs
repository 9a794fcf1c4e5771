//! Tests that the data directory and backups of 0.2.0 still open. `bb35cae/make-folder.sh` describes the contents.

use std::fs::{self, File};
use std::path::PathBuf;
use std::process::Command;

use coracle_it::{Cluster, binary, eventually};
use coracle_releases::cli::ok;
use coracle_releases::folder::{check_answers, extract, unpack_release};
use coracle_releases::kept;
use serde_json::Value;
use tempfile::TempDir;

fn file(name: &str) -> PathBuf {
    kept("bb35cae").join(name)
}

/// The backups, and what else was saved beside the cluster.
struct Saved(TempDir);

impl Saved {
    fn unpack() -> Self {
        let folder = tempfile::tempdir().unwrap();
        extract(&file("backups.tar.gz"), folder.path());
        Self(folder)
    }

    fn path(&self, name: &str) -> String {
        self.0.path().join(name).display().to_string()
    }

    fn text(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).unwrap().trim().into()
    }
}

/// Starts the nodes as they were left. Their schedule finds the backup `plain` in its directory.
fn old_cluster(saved: &Saved) -> Cluster {
    let mut cluster = unpack_release("bb35cae");
    fs::rename(saved.path("plain"), saved.path("scheduled")).unwrap();
    for id in cluster.ids() {
        // The schedule writes below the directory in which a node runs.
        let mut node = Command::new(binary());
        node.stderr(File::create(cluster.log_path(id)).unwrap());
        node.current_dir(saved.0.path());
        cluster.start_node_by(id, &mut node);
    }
    cluster.wait_for_leader();
    cluster
}

fn documents(text: &str) -> Vec<Value> {
    let documents = serde_json::Deserializer::from_str(text).into_iter();
    documents.map(Result::unwrap).collect()
}

/// Whether today's value has all that the released one had. Objects may have gained members.
fn includes(today: &Value, released: &Value) -> bool {
    match (today, released) {
        (Value::Object(_), Value::Object(released)) => released
            .iter()
            .all(|(name, value)| includes(&today[name], value)),
        (Value::Array(today), Value::Array(released)) => {
            let mut pairs = today.iter().zip(released);
            today.len() == released.len() && pairs.all(|(today, value)| includes(today, value))
        }
        _ => today == released,
    }
}

#[track_caller]
fn assert_prints(cluster: &Cluster, line: &str, released: Vec<Value>) {
    let today = Value::from(documents(&ok(cluster, &format!("{line} -o json"))));
    let released = Value::from(released);
    assert!(includes(&today, &released), "{today}\nwas {released}");
}

/// Checks the states and timers that both the data directory and the backups contain.
fn check_states_and_timers(cluster: &Cluster) {
    check_answers(cluster, &file("answers.txt"));
    assert!(ok(cluster, "fsm show jobs").contains("timers: 2"));
    // The first is in the snapshot. Each job cancels its own.
    for (ticket, left) in [(1, "timers: 1"), (3, "timers: 0")] {
        ok(cluster, &format!("call jobs done ticket={ticket}"));
        eventually(left, || {
            let shown = ok(cluster, "fsm show jobs");
            shown.contains(left).then_some(()).ok_or(shown)
        });
    }
}

fn check_the_tenants_token(cluster: &Cluster, saved: &Saved) {
    let is_served = |words: &[&str]| {
        let mut command = cluster.command(words);
        command.env("CORACLE_TOKEN", saved.text("shop.token"));
        command.output().unwrap().status.success()
    };
    assert!(is_served(&["apply", "shop/orders", "put", "order", "18"]));
    assert!(!is_served(&["query", "up", "get", "a"]));
}

#[test]
fn the_folder_opens_with_its_timers_events_history_and_schedule() {
    let saved = Saved::unpack();
    let cluster = old_cluster(&saved);

    let events = documents(&saved.text("events.ndjson"));
    assert_prints(&cluster, "watch jobs --index 0 --count 4", events.clone());
    let cursor = events[1]["cursor"].as_str().unwrap();
    let resumed = format!("watch jobs --after {cursor} --count 2");
    assert_prints(&cluster, &resumed, events[2..].to_vec());
    check_states_and_timers(&cluster);
    check_the_tenants_token(&cluster, &saved);
    let again = ok(&cluster, "call late take --wait 100s");
    assert_eq!(again, r#"{"job":"overdue","ticket":2,"tries":2}"#);

    let mut history = documents(&saved.text("history.json"));
    // The size of the log after the upgrade is measured again.
    history[0]["kept"].as_object_mut().unwrap().remove("bytes");
    // 0.2.0 reported this rollback option as available without trying it, but the old plugin cannot read the state.
    history[0]["ways"][0]["open"] = false.into();
    eventually("the replay to be tried", || {
        let today = Value::from(documents(&ok(&cluster, "fsm history up -o json")));
        let is_as_released = includes(&today, &Value::from(history.clone()));
        is_as_released.then_some(()).ok_or(today.to_string())
    });
    ok(&cluster, "fsm rollback up --replay --yes");
    assert_eq!(ok(&cluster, "query up get a"), "2");
    assert!(
        !cluster
            .coracle(&["query", "up", "ver", "a"])
            .status
            .success()
    );

    let scheduled = saved.path("scheduled");
    eventually("a backup by the schedule", || {
        // The command is rejected while an overdue run is in progress.
        cluster.coracle(&["backup", "schedule", "--now"]);
        // The kept backup lacks this fsm.
        let verified = cluster.coracle(&["backup", "verify", &scheduled, "--fsm", "late"]);
        let is_sound = verified.status.success().then_some(());
        is_sound.ok_or(format!("{verified:?}"))
    });
    for fsm in ["jobs", "late", "shop/orders", "up"] {
        cluster.converged_chain(fsm);
    }
}

#[test]
fn the_backup_without_a_key_becomes_a_new_cluster() {
    let saved = Saved::unpack();
    let (cluster, _) = Cluster::restore(&[&saved.path("plain"), "--nodes", "1"]);
    check_states_and_timers(&cluster);
    check_the_tenants_token(&cluster, &saved);
}

#[test]
fn the_backup_with_a_key_is_verified_and_restored_into_a_running_cluster() {
    let (cluster, saved) = (Cluster::start(1), Saved::unpack());
    let location = saved.path("encrypted");
    assert!(!cluster.coracle(&["restore", &location]).status.success());
    let with_key = format!("{location} --key {}", saved.path("backup.key"));
    ok(&cluster, &format!("backup verify {with_key}"));
    ok(&cluster, &format!("restore {with_key}"));
    check_states_and_timers(&cluster);
}
