//! Kills each backup command before and after each kind of request to S3 or to a node.
//!
//! An uninterrupted run discovers the steps, so new kinds of request are covered automatically.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::process::ExitStatusExt as _;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use coracle_it::Cluster;
use serde_json::Value;

use super::relay::Relay;
use super::store::{Store, outcome};
use super::{
    check_note, check_notes, check_values, note, start_restored, vacancy, with_notebooks,
    with_values,
};
use crate::backups::{has, json, ok};

/// A kind of step and its occurrence number, starting at 1.
type Step = (String, usize);

/// Normalizes a step by replacing digests, ids and numbers with `*`.
fn kind(step: &str) -> String {
    let is_hex = |word: &str| word.len() > 1 && word.chars().all(|digit| digit.is_ascii_hexdigit());
    let varies =
        |word: &str| is_hex(word) || word.starts_with(|first: char| first.is_ascii_digit());
    let step = step.replace("%2F", "/");
    let words = step
        .split(['/', '?', '=', '&', ':'])
        .map(|word| if varies(word) { "*" } else { word });
    Vec::from_iter(words).join("/")
}

/// Runs a command to completion and returns its steps, at most `most` of each kind.
fn steps_of(store: &Store, cluster: &Cluster, line: &str, most: usize) -> Vec<Step> {
    let node = Relay::to(cluster.http(1));
    store.relay.settle();
    let output = store
        .command(cluster, line)
        .env("CORACLE_ENDPOINTS", node.url())
        .output();
    outcome(output.unwrap()).expect(line);
    let (mut counts, mut steps) = (BTreeMap::new(), Vec::new());
    for step in [store.relay.settle(), node.settle()].concat() {
        let count = counts.entry(kind(&step)).or_insert(0);
        *count += 1;
        // A kill before a read is equivalent to a kill after the previous step.
        if *count <= most && !step.starts_with("before GET") {
            steps.push((kind(&step), *count));
        }
    }
    assert!(steps.len() > 5, "{steps:?}");
    steps
}

/// Kills the command at a step, before the proxy forwards that request or response.
#[expect(clippy::print_stdout, reason = "a failure shows at which step it was")]
pub(super) fn kill_at(store: &Store, cluster: &Cluster, line: &str, step: &Step) {
    println!("{line}: {step:?}");
    let (node, process) = (
        Relay::to(cluster.http(1)),
        Arc::new(Mutex::new(None::<std::process::Child>)),
    );
    let seen = Arc::new(AtomicUsize::new(0));
    for relay in [&store.relay, &node] {
        let (process, seen, (wanted, nth)) =
            (Arc::clone(&process), Arc::clone(&seen), step.clone());
        relay.rule(move |step| {
            let mut process = process.lock().unwrap();
            if kind(step) == wanted && seen.fetch_add(1, Ordering::SeqCst) + 1 == nth {
                let process = process.as_mut().unwrap();
                process.kill().and_then(|()| process.wait()).unwrap();
            }
            seen.load(Ordering::SeqCst) < nth
        });
    }
    let mut command = store.command(cluster, line);
    command.env("CORACLE_ENDPOINTS", node.url());
    let said = process
        .lock()
        .unwrap()
        .insert(command.spawn().unwrap())
        .stderr
        .take();
    let said = std::io::read_to_string(said.unwrap()).unwrap();
    let ended = process.lock().unwrap().as_mut().unwrap().wait().unwrap();
    assert_eq!(
        ended.signal(),
        Some(9),
        "{line} never came to {step:?}: {said}"
    );
    store.relay.settle();
    node.settle();
}

#[test]
fn of_a_first_backup_and_of_a_later_one() {
    let Some(store) = Store::start() else { return };
    let cluster = with_notebooks();
    let steps = steps_of(&store, &cluster, "backup s3://bucket/0 --no-encryption", 2);
    for (number, step) in (1..).zip(steps) {
        let place = format!("s3://bucket/{number}");
        kill_at(
            &store,
            &cluster,
            &format!("backup {place} --no-encryption"),
            &step,
        );
        let mut ids = store.whole(&cluster, &place);
        store.unlock(&number.to_string());
        ids.push(store.ok(&cluster, &format!("backup {place} --no-encryption"))["id"].take());
        assert_eq!(store.whole(&cluster, &place), ids);
    }

    let (place, line) = ("s3://bucket/0", "backup s3://bucket/0 --no-encryption");
    note(&cluster, "kayak");
    for (number, step) in steps_of(&store, &cluster, line, 1).iter().enumerate() {
        let before = store.ok(&cluster, line)["id"].take();
        store.ok(&cluster, &format!("backup prune {place} --keep 1"));
        note(&cluster, &format!("punt{number:b}"));
        kill_at(&store, &cluster, line, step);
        assert_eq!(store.whole(&cluster, place)[0], before);
        store.unlock("0");
    }
    store.ok(&cluster, line);
    note(&cluster, "kayak");
    store.ok(&cluster, &format!("restore {place} --replace"));
    check_notes(&cluster, "punt");
}

#[test]
fn of_a_prune() {
    let Some(store) = Store::start() else { return };
    let cluster = with_notebooks();
    let (place, line) = ("s3://bucket/prod", "backup prune s3://bucket/prod --keep 1");
    let back_up = |number: usize| {
        ok(&cluster, &format!("apply diary {{punt{number:b}}}"));
        store.ok(&cluster, &format!("backup {place} --no-encryption"))["id"].take()
    };
    back_up(0);
    back_up(1);
    for (number, step) in (2..).zip(steps_of(&store, &cluster, line, 3)) {
        // How often the lock is renewed depends on the machine.
        if step.0.contains("locks") && step.1 > 1 {
            continue;
        }
        let newest = back_up(number);
        kill_at(&store, &cluster, line, &step);
        assert_eq!(store.whole(&cluster, place).last(), Some(&newest));
        store.unlock("prod");
        store.ok(&cluster, line);
        assert_eq!(store.whole(&cluster, place), [newest]);
    }
}

/// Returns the metadata that a restore brings back in addition to the states, as recorded in a backup.
fn surroundings(cluster: &Cluster) -> [Value; 4] {
    let mut all: Value = cluster
        .run(cluster.client().backup_inventory(&Default::default()))
        .unwrap();
    let setting = all["settings"]["snapshot.entries"].take();
    let nodes = all["fsms"]["diary"]["placement"].take();
    [
        all["tenants"].take(),
        json(cluster, "plugin list"),
        setting,
        nodes,
    ]
}

#[test]
fn of_a_restore_into_a_running_cluster() {
    let Some(store) = Store::start() else { return };
    let old = with_notebooks();
    let signer = ok(&old, "plugin key signer.pem");
    ok(&old, "plugin sign notebook --key signer.pem");
    ok(&old, "plugin add notebook");
    ok(&old, &format!("tenant trust blog {signer}"));
    ok(&old, "fsm place diary --node n1");
    ok(&old, "config set snapshot.entries 5555");
    store.ok(&old, "backup s3://bucket/prod --no-encryption");
    let (line, wanted) = ("restore s3://bucket/prod", surroundings(&old));
    assert!(!wanted.contains(&Value::Null), "{wanted:?}");
    let mut losses = Vec::new();
    for step in steps_of(&store, &Cluster::start(1), line, 1) {
        let new = Cluster::start(1);
        kill_at(&store, &new, line, &step);
        if let Err(error) = store.run(&new, line) {
            has(&error, "all fsms of the backup exist");
        }
        check_notes(&new, "dinghy");
        let found = surroundings(&new);
        losses.extend((found != wanted).then_some((step, found)));
    }
    assert!(losses.is_empty(), "want {wanted:?}: {losses:?}");
}

#[test]
fn of_a_restore_that_replaces() {
    let Some(store) = Store::start() else { return };
    let cluster = with_notebooks();
    store.ok(&cluster, "backup s3://bucket/prod --no-encryption");
    let line = "restore s3://bucket/prod --fsm diary --replace";
    // Requests to the node are in order, and the command reads the links after the restore.
    let mut is_done = false;
    for step in steps_of(&store, &cluster, line, 1) {
        note(&cluster, "kayak");
        kill_at(&store, &cluster, line, &step);
        is_done |= step.0 == "after POST /v1/operations";
        // The cluster completes a restore that has begun.
        ok(&cluster, "health --wait 2m");
        check_note(&cluster, "diary", if is_done { "dinghy" } else { "kayak" });
        store.ok(&cluster, line);
        check_note(&cluster, "diary", "dinghy");
    }
    check_note(&cluster, "blog/posts", "kayak");
}

#[test]
fn of_a_restore_as_a_new_cluster() {
    let Some(store) = Store::start() else { return };
    store.ok(&with_notebooks(), "backup s3://bucket/prod --no-encryption");
    let (mut new, arguments) = vacancy();
    let line = format!("restore s3://bucket/prod {arguments}");
    let [made, draft] = ["cluster", "cluster.coracle-partial"].map(|name| new.folder().join(name));
    let mut drafts = 0;
    for step in steps_of(&store, &new, &line, usize::MAX) {
        fs::remove_dir_all(&made).unwrap();
        kill_at(&store, &new, &line, &step);
        assert!(!made.exists(), "half a cluster could be started");
        drafts += usize::from(draft.exists());
        store.ok(&new, &line);
        assert!(!draft.exists());
        start_restored(&mut new);
        check_notes(&new, "dinghy");
        new.kill(1);
    }
    assert!(drafts > 0, "no kill came while it wrote");
}

#[test]
fn a_large_backup_and_its_restore_go_on_from_where_they_were() {
    const VALUES: u64 = 128;
    let Some(store) = Store::start() else { return };
    let cluster = with_values(VALUES);
    let written = |line| store.ok(&cluster, line)["written_bytes"].as_u64().unwrap();
    let (fresh, line) = (
        written("backup s3://bucket/fresh --no-encryption"),
        "backup s3://bucket/prod --no-encryption",
    );
    kill_at(
        &store,
        &cluster,
        line,
        &("after PUT /bucket/prod/chunks/*/*".into(), 10),
    );
    let resumed = written(line);
    assert!(resumed < fresh * 3 / 4, "{resumed} of {fresh}");

    let line = "restore s3://bucket/prod --fsm kv --as copy";
    let part = "after PUT /v1/images/*/*";
    kill_at(&store, &cluster, line, &(part.into(), 6));
    let steps = steps_of(&store, &cluster, line, usize::MAX);
    assert!(
        steps.iter().filter(|step| step.0 == part).count() < 6,
        "{steps:?}"
    );
    check_values(&cluster, "copy", VALUES);
}
